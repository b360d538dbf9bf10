use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::BoxFuture;
use tokio::time::Instant;

use super::*;
use crate::{AddressBook, RpcClient, TransportError};

const MIB: usize = 1 << 20;

/// Answers with as many mebibytes as the first byte of the call says.
#[derive(Default)]
struct Filler {
    calls: AtomicUsize,
}

impl RpcHandler for Filler {
    fn handle(
        &self,
        _: Option<NodeId>,
        _: Service,
        payload: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, RpcError>> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move { Ok(vec![0; usize::from(payload[0]) * MIB].into()) })
    }
}

#[tokio::test]
async fn without_memory_data_calls_are_refused_and_raft_is_served() {
    let (owner, budget) = (TaskOwner::new("test"), Budget::new(32 * MIB));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let handler = Arc::new(Filler::default());
    serve(listener, None, Arc::<Filler>::clone(&handler), budget.clone(), &owner);
    let client = RpcClient::new(AddressBook::new(), None, owner.clone());
    let call = async |service, length: usize, answer_mebibytes: u8| {
        let deadline = Instant::now() + Duration::from_secs(20);
        let payload = vec![answer_mebibytes; length].into();
        client.call_address(&address, service, payload, deadline).await.map(|answer| answer.len())
    };
    assert_eq!(call(Service::Data, 2 * MIB, 6).await.unwrap(), 6 * MIB);

    let others = budget.reservation();
    others.force(28 * MIB);
    let refused = call(Service::Data, 2 * MIB, 0).await;
    assert!(matches!(refused, Err(TransportError::NotSent { .. })), "{refused:?}");
    assert_eq!(handler.calls.load(Ordering::Relaxed), 1);
    let executed = call(Service::Data, 1, 6).await;
    assert!(matches!(executed, Err(TransportError::Lost { .. })), "{executed:?}");
    assert_eq!(call(Service::Data, 1, 0).await.unwrap(), 0, "a small call passes");

    others.force(64 * MIB);
    assert_eq!(call(Service::Raft, 2 * MIB, 1).await.unwrap(), MIB);
    drop(others);
    let freed = async {
        while budget.used_bytes() > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), freed).await.unwrap();
}
