//! Tests of behaviour that is specific to streams. The client's tests run on both wires.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::{BoxFuture, join_all};
use proptest::prelude::*;
use stator_kit::memory::Budget;
use stator_kit::task::TaskOwner;
use tokio::io::{AsyncReadExt as _, duplex};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use super::frame::{Header, Status, decode, encode};
use super::*;
use crate::{
    AddressBook, NodeId, RpcClient, RpcError, RpcHandler, Service, Transport as _, TransportError,
    serve,
};

const NODE: NodeId = NodeId(1);
const TIMEOUT: Duration = Duration::from_secs(20);

/// Answers with 64 copies of the payload once the semaphore has a permit. The `Arc`'s count shows how many calls are running.
struct Repeater(Arc<Semaphore>);

impl RpcHandler for Repeater {
    fn handle(
        &self,
        _: Option<NodeId>,
        _: Service,
        payload: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, RpcError>> {
        let gate = Arc::clone(&self.0);
        Box::pin(async move {
            drop(gate.acquire().await);
            Ok(payload.repeat(64).into())
        })
    }
}

struct Pair {
    client: RpcClient,
    server: TaskOwner,
    budget: Budget,
    gate: Arc<Semaphore>,
}

impl Pair {
    async fn start(permits: usize) -> Self {
        let (server, budget) = (TaskOwner::new("server"), Budget::new(256 << 20));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addresses = AddressBook::new();
        addresses.set(NODE, listener.local_addr().unwrap().to_string());
        addresses.set_cluster(7);
        addresses.enable_streams();
        let gate = Arc::new(Semaphore::new(permits));
        serve(listener, None, Arc::new(Repeater(Arc::clone(&gate))), budget.clone(), &server);
        Self {
            client: RpcClient::new(addresses, None, TaskOwner::new("client")),
            server,
            budget,
            gate,
        }
    }

    async fn call(&self, service: Service, payload: &[u8]) -> Result<Bytes, TransportError> {
        self.client
            .call(NODE, service, Bytes::copy_from_slice(payload), Instant::now() + TIMEOUT)
            .await
    }

    fn running(&self) -> usize {
        Arc::strong_count(&self.gate) - 2
    }
}

async fn until(holds: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(5);
    while !holds() {
        assert!(Instant::now() < deadline, "the condition never held");
        sleep(Duration::from_millis(2)).await;
    }
}

/// The burst congests both directions, and some answers are too large for a frame.
#[tokio::test]
async fn each_call_of_a_burst_gets_its_own_answer_and_frees_its_memory() {
    let pair = Pair::start(1).await;
    pair.call(Service::Data, b"connect").await.unwrap();
    let call = async |number: u8| {
        let payload = vec![number; usize::from(number) * 16];
        assert!(
            pair.call(Service::Data, &payload).await.unwrap() == payload.repeat(64),
            "{number}"
        );
    };
    join_all((0..=u8::MAX).map(call)).await;
    until(|| pair.budget.used_bytes() == 0 && pair.server.running() <= 3).await;
}

#[tokio::test]
async fn dropping_a_call_cancels_its_handler() {
    let pair = Pair::start(0).await;
    tokio::select! {
        answer = pair.call(Service::Data, b"a") => panic!("{answer:?}"),
        () = until(|| pair.running() == 1) => {}
    }
    until(|| pair.running() == 0).await;
}

#[tokio::test]
async fn a_stopping_node_finishes_its_calls_and_an_answer_that_cannot_be_fetched_is_lost() {
    let pair = Pair::start(0).await;
    let stop = async {
        until(|| pair.running() == 2).await;
        pair.server.token().cancel();
        until(|| pair.server.running() == 3).await;
        let late = pair.call(Service::Data, b"late").await;
        pair.gate.add_permits(1);
        late
    };
    let (small, large, late) =
        tokio::join!(pair.call(Service::Data, b"a"), pair.call(Service::Data, &[0; 4096]), stop);
    assert_eq!(small.unwrap().len(), 64);
    assert!(matches!(large, Err(TransportError::Lost { .. })), "{large:?}");
    assert!(matches!(late, Err(TransportError::NotSent { .. })), "{late:?}");
    until(|| pair.server.running() == 0).await;
}

#[tokio::test]
async fn without_memory_data_calls_are_refused_and_raft_is_served() {
    let pair = Pair::start(1).await;
    let others = pair.budget.reservation();
    others.force(pair.budget.limit_bytes() - (1 << 20));
    let executed = pair.call(Service::Data, &[0; 4096]).await;
    assert!(matches!(executed, Err(TransportError::Lost { .. })), "{executed:?}");
    others.force(pair.budget.limit_bytes());
    let refused = pair.call(Service::Data, b"a").await;
    assert!(matches!(refused, Err(TransportError::NotSent { .. })), "{refused:?}");
    pair.call(Service::Raft, b"a").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_hangs_gets_a_bounded_queue_and_is_disconnected() {
    let (socket, _peer) = duplex(1024);
    let caller = Caller::start(Box::new(socket), 7, &TaskOwner::new("test")).await.unwrap();
    let payload = vec![0; PAYLOAD_BYTES_MAX];
    let mut calls: Vec<_> =
        (0..100).map_while(|_| caller.try_call(NODE, Service::Data, &payload)).collect();
    assert_eq!(calls.len(), 2);
    let reply = timeout(Duration::from_secs(7), calls[0].reply()).await.unwrap();
    assert!(matches!(reply, Err(RpcError::Failed(_))));
    assert!(caller.is_closed());
}

#[tokio::test(start_paused = true)]
async fn pings_keep_an_idle_stream_open() {
    let (socket, mut peer) = duplex(1024);
    let caller = Caller::start(Box::new(socket), 7, &TaskOwner::new("test")).await.unwrap();
    let mut opening = [0; 24];
    peer.read_exact(&mut opening).await.unwrap();
    assert_eq!(&opening, b"STATOR/3\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x07");
    timeout(TIMEOUT, pipe::Pipe::default().run(Box::new(peer), &|_, _| Ok(()), &|| false))
        .await
        .unwrap_err();
    assert!(!caller.is_closed());
}

#[test]
fn frames_have_the_bytes_of_level_3_and_may_arrive_in_pieces() {
    let call = |service, trace| Header::Call { id: 300, to: NodeId(5), service, trace };
    let answer = |status| Header::Answer { id: 9, status };
    for (header, frozen) in [
        (Header::Ping, b"\0\0\0\x02\0p".as_slice()),
        (call(Service::Raft, None), b"\0\0\0\x07\x01\xac\x02\x05\0\0p"),
        (call(Service::Data, Some("T".to_owned())), b"\0\0\0\x09\x01\xac\x02\x05\x01\x01\x01Tp"),
        (Header::Cancel { id: 9 }, b"\0\0\0\x03\x02\x09p"),
        (answer(Status::Ok), b"\0\0\0\x04\x03\x09\0p"),
        (answer(Status::Refused), b"\0\0\0\x04\x03\x09\x01p"),
        (answer(Status::Failed), b"\0\0\0\x04\x03\x09\x02p"),
        (answer(Status::Parked), b"\0\0\0\x04\x03\x09\x03p"),
    ] {
        let (mut encoded, mut buffer) = (Vec::new(), BytesMut::new());
        encode(&header, b"p", &mut encoded);
        assert_eq!(encoded, frozen);
        for byte in encoded {
            assert_eq!(decode(&mut buffer).unwrap(), None);
            buffer.extend([byte]);
        }
        assert_eq!(decode(&mut buffer).unwrap(), Some((header, "p".into())));
        assert!(buffer.is_empty());
    }
    decode(&mut BytesMut::from(&[0, 3, 0, 0][..])).unwrap_err();
}

proptest! {
    #[test]
    fn a_complete_frame_of_any_bytes_is_taken_or_refused(kind in 0..5_u8, rest in any::<Vec<u8>>()) {
        let length = u32::try_from(rest.len() + 1).unwrap().to_be_bytes();
        let mut buffer = BytesMut::from(&*[&length[..], &[kind], &rest].concat());
        prop_assert!(decode(&mut buffer).is_err() || buffer.is_empty());
    }
}
