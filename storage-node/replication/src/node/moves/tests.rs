//! Groups that leave a node and come back, with crashes at every point of it.

use std::ops::Bound;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::storage::RaftLogStorage as _;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use stator_engine::{Direction, Engine, EngineError, EngineSnapshot, Keyspace, MemoryEngine};
use stator_kit::clock::ManualWallClock;
use stator_kit::task::TaskOwner;

use super::*;
use crate::entry::Vote;
use crate::node::tests::leadership_of;
use crate::peers::wire::{self, Answer, Ask, Request};
use crate::raft::to_vote;
use crate::rpc::{Service, Transport, TransportError};
use crate::snapshot::install::tests::Failing;
use crate::testing::{Loss, LossyDirectory};
use crate::{
    Cause, ChangeKind, EngineWrite, Execution, GroupData, Images, LogCommand, NodeId, PartitionId,
    ProposeError, ReadError, ReplicationMetrics, ReplicationOptions, RequestId, Timing,
    seed_randomness_of_this_thread,
};

const STAYS: GroupId = GroupId(1);
const LEAVES: GroupId = GroupId(2);
const WRITES: u128 = 5;

/// Each group owns the items that begin with its number.
struct OwnsItems;

impl GroupData for OwnsItems {
    fn ranges(&self, _: &dyn EngineSnapshot, of: GroupId) -> Result<Vec<OwnedRange>, EngineError> {
        let first = |group: u32| group.to_be_bytes().to_vec();
        let (lower, upper) = (Bound::Included(first(of.0)), Bound::Excluded(first(of.0 + 1)));
        Ok(vec![(Keyspace::Items, lower, upper)])
    }
}

struct NoOthers;

impl Transport for NoOthers {
    fn call(
        &self,
        to: NodeId,
        _: Service,
        _: Bytes,
        _: Instant,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        Box::pin(async move { Err(TransportError::NotSent { to, reason: "alone".to_owned() }) })
    }
}

/// What a node keeps through a crash.
struct Volume {
    disk: LossyDirectory,
    engine: Arc<MemoryEngine>,
}

impl Volume {
    fn new() -> Self {
        Self { disk: LossyDirectory::new(), engine: Arc::new(MemoryEngine::crashable()) }
    }

    /// Starts node 1, whose plan has both groups.
    async fn start(&self, engine: Arc<dyn Engine>) -> Result<Replication, StartError> {
        let config = |id| GroupConfig { id, voters: vec![NodeId(1)], learners: Vec::new() };
        let replication = Replication::start(ReplicationOptions {
            node_id: NodeId(1),
            groups: [STAYS, LEAVES].map(config).into(),
            engine,
            data: Arc::new(OwnsItems),
            log: Arc::new(self.disk.clone()),
            transport: Arc::new(NoOthers),
            clock: Arc::new(ManualWallClock::new(SystemTime::UNIX_EPOCH)),
            seed: 1,
            owner: TaskOwner::new("test"),
            metrics: ReplicationMetrics::default(),
            timing: Timing::default(),
            execution: Execution::Simulated {
                sync_time: Duration::from_millis(1),
                persist_time: Duration::from_millis(1),
            },
        });
        let replication = replication.await?;
        for group in [STAYS, LEAVES] {
            replication.initialize_group(group).await.unwrap();
        }
        Ok(replication)
    }

    /// The number of items of a group, and of replication's own rows about it.
    fn rows(&self, group: GroupId) -> (usize, usize) {
        let view = self.engine.snapshot();
        let count = |keyspace, first: &[u8]| {
            let rows = view.scan(keyspace, Bound::Unbounded, Bound::Unbounded, Direction::Forward);
            rows.filter(|row| row.as_ref().unwrap().0.starts_with(first)).count()
        };
        let id = group.0.to_be_bytes();
        (count(Keyspace::Items, &id), count(Keyspace::System, &[&[1][..], &id].concat()))
    }
}

/// Runs a part of a node's life. All its tasks end with it.
fn live<T>(life: impl Future<Output = T>) -> T {
    seed_randomness_of_this_thread(1);
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true);
    runtime.build().unwrap().block_on(life)
}

fn command(group: &GroupHandle, number: u128, term: u64) -> LogCommand {
    let key = [&group.id().0.to_be_bytes()[..], &number.to_be_bytes()].concat();
    LogCommand {
        request_id: RequestId(number),
        partition: PartitionId(1),
        epoch: 1,
        evaluation_term: term,
        hlc: group.next_hlc(),
        previous_hlc: None,
        writes: vec![EngineWrite {
            keyspace: Keyspace::Items,
            key: key.into(),
            value: Some("item".into()),
        }],
        appends: Vec::new(),
        change: ChangeKind::Insert,
        cause: Cause::Client,
        origin_region: String::new(),
        images: Images::default(),
        outcome: Bytes::new(),
    }
}

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

/// Lets the node write some items to both groups.
async fn write(replication: &Replication) {
    for group in [STAYS, LEAVES] {
        let group = replication.group(group).unwrap();
        let term = leadership_of(&group).await;
        for number in 0..WRITES {
            group.propose(command(&group, number, term), soon()).await.unwrap();
        }
    }
}

#[test]
fn a_group_leaves_and_comes_back_empty() {
    let volume = Volume::new();
    live(async {
        let replication = volume.start(volume.engine.clone()).await.unwrap();
        write(&replication).await;
        let old = replication.group(LEAVES).unwrap();
        let term = leadership_of(&old).await;
        assert!(old.is_readable());
        assert!(replication.close_group(LEAVES, ready(true)).await.unwrap().is_none());
        // Nobody asks about a replica that is gone.
        assert!(replication.close_group(LEAVES, ready(false)).await.unwrap().is_none());
        assert_eq!(volume.rows(LEAVES), (0, 1), "only the row that says that it is gone");
        assert_eq!(replication.held_groups(), [STAYS].into());
        assert!(replication.group(LEAVES).is_none());

        // Who still has the handle learns that nobody leads here, and takes it for no failure.
        assert!(!old.is_readable() && !old.has_failed() && old.leadership().is_none());
        let refused = old.propose(command(&old, 9, term), soon()).await;
        assert_eq!(refused, Err(ProposeError::NotLeader { hint: None }));
        assert_eq!(old.read_index(soon()).await, Err(ReadError::NotLeader { hint: None }));

        let config = GroupConfig { id: LEAVES, voters: Vec::new(), learners: Vec::new() };
        let back = replication.open_group(config.clone()).await.unwrap();
        assert_eq!((back.status().last_log, back.status().applied), (0, 0));
        assert!(
            replication.open_group(config).await.unwrap().applied().same_channel(&back.applied())
        );
        // It has begun elsewhere, so nobody begins it here once more.
        replication.initialize_group(LEAVES).await.unwrap();
        back.elect().await.unwrap();
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!((back.status().last_log, back.leader()), (0, None));

        let stays = replication.group(STAYS).unwrap();
        stays.read_index(soon()).await.unwrap();
        replication.shutdown().await;
    });
    live(async {
        let replication = volume.start(volume.engine.clone()).await.unwrap();
        assert_eq!(replication.held_groups(), [STAYS, LEAVES].into());
        assert_eq!(replication.group(LEAVES).unwrap().status().last_log, 0);
        replication.close_group(STAYS, ready(true)).await.unwrap();
        replication.close_group(LEAVES, ready(true)).await.unwrap();
        // Without any group, too, the log and the engine are closed.
        replication.shutdown().await;
    });
    live(async {
        let replication = volume.start(volume.engine.clone()).await.unwrap();
        assert!(replication.held_groups().is_empty());
        assert_eq!((volume.rows(STAYS), volume.rows(LEAVES)), ((0, 1), (0, 1)));
    });
}

#[test]
fn a_replica_that_somebody_may_count_on_starts_again_with_its_data() {
    let volume = Volume::new();
    live(async {
        let replication = volume.start(volume.engine.clone()).await.unwrap();
        write(&replication).await;
        let (old, before) = (replication.group(LEAVES).unwrap(), volume.rows(LEAVES));
        let (asked, stopped) = (replication.clone(), old.clone());
        let is_left_out = async move {
            assert!(asked.group(LEAVES).is_none() && stopped.leadership().is_none());
            assert_eq!((asked.whole_groups(), asked.held_groups().len()), (None, 2));
            // Whoever asks now learns nothing of the log.
            let Answer::Unavailable(_) = answer(&asked, transfer_to_me()).await else {
                panic!("a replica that has stopped answers");
            };
            false
        };
        let stays = Box::pin(replication.close_group(LEAVES, is_left_out)).await.unwrap();
        let stays = stays.expect("nobody has made sure that it is left out");
        assert!(!stays.applied().same_channel(&old.applied()));
        assert!(stays.status().applied >= old.status().applied);
        assert_eq!(volume.rows(LEAVES), before);

        // It takes part as before.
        let term = leadership_of(&stays).await;
        stays.propose(command(&stays, WRITES, term), soon()).await.unwrap();
        assert_eq!(volume.rows(LEAVES).0, before.0 + 1);
        assert!(replication.close_group(LEAVES, ready(true)).await.unwrap().is_none());
        assert_eq!(volume.rows(LEAVES), (0, 1));
    });
}

/// Whether node 1 votes for a candidate whose log ends at `last`.
async fn votes(
    replication: &Replication,
    candidate: u64,
    last: (u64, u64),
    is_handover: bool,
) -> bool {
    let vote = Vote { term: 60 + candidate, node: NodeId(candidate), committed: false };
    let last = Some(LogPosition { term: last.0, log_index: last.1 }.into());
    let ask = Ask::Vote { vote: vote.into(), last, is_handover };
    matches!(answer(replication, ask).await, Answer::Vote { granted: true, .. })
}

async fn answer(replication: &Replication, ask: Ask) -> Answer {
    let request = wire::encode(&Request { group: LEAVES.0, ask }).unwrap();
    wire::decode(replication.handle_rpc(request).await.unwrap()).unwrap()
}

#[test]
fn a_replica_that_comes_back_keeps_what_the_node_has_promised() {
    let volume = Volume::new();
    live(async {
        let replication = volume.start(volume.engine.clone()).await.unwrap();
        write(&replication).await;
        replication.close_group(LEAVES, ready(true)).await.unwrap();
        let Answer::Unavailable(_) = answer(&replication, transfer_to_me()).await else {
            panic!("a group that is not here answers");
        };
        // As if the node had followed node 2 before the group left.
        let leader = to_vote(Vote { term: 50, node: NodeId(2), committed: true });
        replication.starter.keeper.group(LEAVES).save_vote(&leader).await.unwrap();
        tokio::time::sleep(Duration::from_secs(3600)).await;

        let config = GroupConfig { id: LEAVES, voters: Vec::new(), learners: Vec::new() };
        replication.open_group(config).await.unwrap();
        let (short, long) = ((1, 2), (51, 2));
        assert!(!votes(&replication, 3, long, false).await, "node 2 may have a lease");
        for is_handover in [false, true] {
            assert!(!votes(&replication, 2, short, is_handover).await, "its log is too short");
        }
        tokio::time::sleep(Timing::default().promise_after_start).await;
        assert!(!votes(&replication, 3, short, false).await, "its log is too short");
        let Answer::Unavailable(reason) = answer(&replication, transfer_to_me()).await else {
            panic!("the node takes over without the entries that it had");
        };
        assert!(reason.contains("lacks entries"), "{reason}");
        assert!(votes(&replication, 3, long, false).await);
    });
}

fn transfer_to_me() -> Ask {
    let from = Vote { term: 50, node: NodeId(2), committed: true }.into();
    Ask::TransferLeader { from, to: 1, last: None }
}

/// What a crash left of the group.
#[derive(Debug, Eq, PartialEq)]
enum Left {
    Everything,
    Remains,
    Nothing,
}

/// Cuts the power of the engine or of the log after `budget` operations while a group leaves, and starts the node again.
fn crash(budget: u64, is_engine: bool, loss: Loss) -> Left {
    let what =
        format!("{budget} operations of {}, {loss:?}", if is_engine { "engine" } else { "log" });
    let volume = Volume::new();
    let failing =
        Arc::new(Failing { inner: volume.engine.clone(), budget: AtomicI64::new(i64::MAX) });
    let is_closed = live(async {
        let replication = volume.start(failing.clone()).await.unwrap();
        write(&replication).await;
        if is_engine {
            failing.budget.store(budget.cast_signed(), Ordering::SeqCst);
        } else {
            volume.disk.cut_power_after(budget);
        }
        replication.close_group(LEAVES, ready(true)).await.is_ok()
    });
    let mut random = StdRng::seed_from_u64(budget);
    volume.disk.crash(loss, &mut || random.next_u64());
    let unpersisted = volume.engine.unpersisted_batches();
    volume.engine.crash(match loss {
        Loss::All => 0,
        Loss::Nothing => unpersisted,
        _ => usize::try_from(random.next_u64()).unwrap() % (unpersisted + 1),
    });
    let left = match Presence::read(&*volume.engine.snapshot(), LEAVES).unwrap() {
        None => Left::Everything,
        Some(Presence::Ending(_)) => Left::Remains,
        Some(_) => Left::Nothing,
    };
    assert!(!is_closed || left == Left::Nothing, "{what}: it had left durably");
    live(async {
        let replication = volume.start(volume.engine.clone()).await.unwrap();
        let stays = replication.group(STAYS).unwrap();
        leadership_of(&stays).await;
        assert_eq!(volume.rows(STAYS).0, 5, "{what}: the other group");
        if left == Left::Everything {
            leadership_of(&replication.group(LEAVES).unwrap()).await;
            assert_eq!(volume.rows(LEAVES).0, 5, "{what}: the group that did not leave");
            replication.close_group(LEAVES, ready(true)).await.unwrap();
        }
        while replication.held_groups().contains(&LEAVES) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(volume.rows(LEAVES), (0, 1), "{what}");
        let log = replication.starter.keeper.group(LEAVES);
        assert!(log.vote().is_some() && !log.may_stand(), "{what}: it has forgotten itself");
    });
    left
}

#[test]
fn a_crash_leaves_the_whole_replica_or_remains_that_the_next_start_removes() {
    let mut seen = Vec::new();
    for loss in [Loss::All, Loss::Random, Loss::Nothing] {
        for budget in 0..10 {
            seen.push(crash(budget, true, loss));
            seen.push(crash(budget, false, loss));
        }
    }
    for left in [Left::Everything, Left::Remains, Left::Nothing] {
        assert!(seen.contains(&left), "no crash left {left:?}");
    }
}
