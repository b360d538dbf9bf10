//! Three nodes of replication in one process, with real sockets and syncs. Each leads one group, and commands write no row.

use std::ops::Bound::Unbounded;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use futures::future::{BoxFuture, try_join_all};
use stator_engine::{DiskEngine, EngineError, EngineOptions, EngineSnapshot, Journal, Keyspace};
use stator_kit::clock::SystemWallClock;
use stator_kit::memory::Budget;
use stator_kit::task::TaskOwner;
use stator_replication::rpc::{AddressBook, RpcClient, RpcError, RpcHandler, Service, serve};
use stator_replication::{
    DiskDirectory, Execution, GroupConfig, GroupData, GroupHandle, GroupId, Images, LogCommand,
    NodeId, OwnedRange, PartitionId, Replication, ReplicationMetrics, ReplicationOptions,
    RequestId, Timing,
};
use stator_types::{Cause, ChangeKind};
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep, timeout};

use crate::{Usage, VALUE_BYTES};

const NODES: [u32; 3] = [1, 2, 3];
const WRITERS: [usize; 3] = [1, 32, 256];
const TIMEOUT: Duration = Duration::from_secs(30);

static REQUESTS: AtomicU64 = AtomicU64::new(0);
static VALUE: [u8; VALUE_BYTES] = [1; VALUE_BYTES];

struct AllItems;

impl GroupData for AllItems {
    fn ranges(&self, _: &dyn EngineSnapshot, _: GroupId) -> Result<Vec<OwnedRange>, EngineError> {
        Ok(vec![(Keyspace::Items, Unbounded, Unbounded)])
    }
}

struct Handler(Replication);

impl RpcHandler for Handler {
    fn handle(
        &self,
        _: Option<NodeId>,
        _: Service,
        payload: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, RpcError>> {
        let replication = self.0.clone();
        Box::pin(async move { replication.handle_rpc(payload).await })
    }
}

pub(crate) async fn run(duration: Duration) -> Result<()> {
    let (folder, owner, addresses) =
        (tempfile::tempdir()?, TaskOwner::new("layers"), AddressBook::new());
    addresses.enable_streams();
    let mut nodes = Vec::new();
    for node in NODES {
        nodes.push(start(node, folder.path(), &addresses, &owner).await?);
    }
    let lead = NODES.into_iter().zip(&nodes).map(|(group, node)| lead(node, GroupId(group)));
    let groups = timeout(TIMEOUT, try_join_all(lead)).await.context("no leaders")??;
    for writers in WRITERS {
        let (before, first) = (Usage::now()?, REQUESTS.load(Ordering::Relaxed));
        let writer = |group: &GroupHandle| {
            owner.spawn_with_result("writer", write(group.clone(), before.at + duration))
        };
        try_join_all(groups.iter().cycle().take(writers).map(writer))
            .await?
            .into_iter()
            .collect::<Result<()>>()?;
        before
            .report(&format!("replication x{writers}"), REQUESTS.load(Ordering::Relaxed) - first)?;
    }
    futures::future::join_all(nodes.into_iter().map(Replication::shutdown)).await;
    owner.shutdown(Duration::from_secs(1)).await;
    Ok(())
}

async fn start(
    node: u32,
    folder: &Path,
    addresses: &AddressBook,
    owner: &TaskOwner,
) -> Result<Replication> {
    let (node_id, folder) = (NodeId(node.into()), folder.join(node.to_string()));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    addresses.set(node_id, listener.local_addr()?.to_string());
    let voters = NODES.map(|node| NodeId(node.into())).to_vec();
    let group = |id| GroupConfig { id: GroupId(id), voters: voters.clone(), learners: Vec::new() };
    let options = ReplicationOptions {
        node_id,
        groups: NODES.map(group).to_vec(),
        engine: Arc::new(DiskEngine::open(
            &folder.join("engine"),
            &EngineOptions::default(),
            Journal::Log,
        )?),
        data: Arc::new(AllItems),
        log: Arc::new(DiskDirectory::open(&folder.join("log"))?),
        transport: Arc::new(RpcClient::new(addresses.clone(), None, owner.clone())),
        clock: Arc::new(SystemWallClock),
        seed: node.into(),
        owner: owner.clone(),
        metrics: ReplicationMetrics::default(),
        timing: Timing::default(),
        execution: Execution::Threads,
    };
    let replication = Replication::start(options).await?;
    replication.enable_level_3();
    replication.enable_level_4();
    serve(listener, None, Arc::new(Handler(replication.clone())), Budget::default(), owner);
    Ok(replication)
}

/// Founds a group, and waits until this node leads it.
async fn lead(node: &Replication, group: GroupId) -> Result<GroupHandle> {
    node.initialize_group(group).await?;
    let group = node.group(group).context("no such group")?;
    while group.leadership().is_none() {
        sleep(Duration::from_millis(10)).await;
    }
    Ok(group)
}

async fn write(group: GroupHandle, end: Instant) -> Result<()> {
    while Instant::now() < end {
        let command = LogCommand {
            request_id: RequestId(REQUESTS.fetch_add(1, Ordering::Relaxed).into()),
            partition: PartitionId(1),
            epoch: 1,
            evaluation_term: group.leadership().context("the leader has changed")?.term,
            hlc: group.next_hlc(),
            previous_hlc: None,
            writes: Vec::new(),
            appends: Vec::new(),
            change: ChangeKind::None,
            cause: Cause::Client,
            origin_region: String::new(),
            images: Images { old: None, new: Some(Bytes::from_static(&VALUE)) },
            outcome: Bytes::new(),
        };
        group.propose(command, end + TIMEOUT).await?;
    }
    Ok(())
}
