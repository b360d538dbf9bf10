//! One node on threads, a real directory and a real clock.

use std::ops::Bound;
use std::path::Path;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use stator_engine::{Engine, EngineError, EngineSnapshot, Keyspace, MemoryEngine};
use stator_kit::clock::SystemWallClock;
use stator_kit::task::TaskOwner;
use tokio::time::Instant;

use super::*;
use crate::rpc::{Service, Transport, TransportError};
use crate::{
    Applied, Cause, ChangeKind, DiskDirectory, EngineWrite, Execution, GroupConfig, GroupData,
    Images, LogCommand, NodeId, OwnedRange, PartitionId, ProposeError, ReplicationMetrics,
    ReplicationOptions, RequestId, Timing, inspect_log,
};

const GROUP: GroupId = GroupId(1);

struct AllItems;

impl GroupData for AllItems {
    fn ranges(&self, _: &dyn EngineSnapshot, _: GroupId) -> Result<Vec<OwnedRange>, EngineError> {
        Ok(vec![(Keyspace::Items, Bound::Unbounded, Bound::Unbounded)])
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
        let reason = "alone".to_owned();
        Box::pin(async move { Err(TransportError::NotSent { to, reason }) })
    }
}

async fn start(
    log: &Path,
    engine: Arc<dyn Engine>,
    metrics: ReplicationMetrics,
    owner: &TaskOwner,
) -> GroupHandle {
    let replication = start_replication(log, engine, metrics, owner).await;
    replication.group(GROUP).unwrap()
}

fn options(
    log: &Path,
    engine: Arc<dyn Engine>,
    metrics: ReplicationMetrics,
    owner: &TaskOwner,
) -> ReplicationOptions {
    ReplicationOptions {
        node_id: NodeId(1),
        groups: vec![GroupConfig { id: GROUP, voters: vec![NodeId(1)], learners: Vec::new() }],
        engine,
        data: Arc::new(AllItems),
        log: Arc::new(DiskDirectory::open(log).unwrap()),
        transport: Arc::new(NoOthers),
        clock: Arc::new(SystemWallClock),
        seed: 1,
        owner: owner.clone(),
        metrics,
        timing: Timing::default(),
        execution: Execution::Threads,
    }
}

async fn start_replication(
    log: &Path,
    engine: Arc<dyn Engine>,
    metrics: ReplicationMetrics,
    owner: &TaskOwner,
) -> Replication {
    let replication = Replication::start(options(log, engine, metrics, owner)).await.unwrap();
    replication.initialize_group(GROUP).await.unwrap();
    leadership_of(&replication.group(GROUP).unwrap()).await;
    replication
}

/// Waits until the node leads, and returns the term.
pub(super) async fn leadership_of(group: &GroupHandle) -> u64 {
    loop {
        let changed = group.leadership_changed();
        if let Some(leadership) = group.leadership() {
            return leadership.term;
        }
        tokio::time::timeout(Duration::from_secs(60), changed).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_leadership_before_the_first_poll_is_not_missed() {
    let directory = tempfile::tempdir().unwrap();
    let owner = TaskOwner::new("test");
    let engine = Arc::new(MemoryEngine::new());
    let options = options(directory.path(), engine, ReplicationMetrics::default(), &owner);
    let replication = Replication::start(options).await.unwrap();
    let group = replication.group(GROUP).unwrap();
    let changed = group.leadership_changed();
    replication.initialize_group(GROUP).await.unwrap();
    leadership_of(&group).await;
    assert!(changed.now_or_never().is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_group_logs_no_error_when_its_election_is_due() {
    let directory = tempfile::tempdir().unwrap();
    let owner = TaskOwner::new("test");
    let engine = Arc::new(MemoryEngine::new());
    let replication =
        start_replication(directory.path(), engine, ReplicationMetrics::default(), &owner).await;
    let group = replication.group(GROUP).unwrap();
    replication.shutdown().await;
    let errors = directory.path().join("errors");
    let log = tracing_subscriber::fmt().with_max_level(tracing::Level::ERROR);
    let log = log.with_writer(std::fs::File::create(&errors).unwrap()).finish();
    let _guard = tracing::subscriber::set_default(log);
    // The node does not stand while its promise to the last leader holds.
    let is_refused = async {
        while group.elect().await.is_ok() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), is_refused).await.unwrap();
    assert_eq!(std::fs::read_to_string(errors).unwrap(), "");
}

fn command(group: &GroupHandle, request: u128, term: u64) -> LogCommand {
    LogCommand {
        request_id: RequestId(request),
        partition: PartitionId(1),
        epoch: 1,
        evaluation_term: term,
        hlc: group.next_hlc(),
        previous_hlc: None,
        writes: vec![EngineWrite {
            keyspace: Keyspace::Items,
            key: Bytes::copy_from_slice(&request.to_be_bytes()),
            value: Some(vec![1; 1000].into()),
        }],
        appends: Vec::new(),
        change: ChangeKind::Insert,
        cause: Cause::Client,
        origin_region: "us-east-1".to_owned(),
        images: Images::default(),
        outcome: Bytes::copy_from_slice(&request.to_be_bytes()),
    }
}

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(30)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writers_that_wait_together_share_syncs() {
    let directory = tempfile::tempdir().unwrap();
    let owner = TaskOwner::new("test");
    let metrics = ReplicationMetrics::default();
    let engine = Arc::new(MemoryEngine::new());
    let group = start(directory.path(), engine, metrics.clone(), &owner).await;
    let term = group.leadership().unwrap().term;
    let before = metrics.fsyncs();
    let writers: Vec<_> = (0..32_u128)
        .map(|writer| {
            let group = group.clone();
            owner.spawn_with_result("writer", async move {
                for number in 0..40 {
                    let command = command(&group, (writer << 32) | number, term);
                    group.propose(command, soon()).await.unwrap();
                }
            })
        })
        .collect();
    for writer in writers {
        writer.await.unwrap();
    }
    let syncs = metrics.fsyncs() - before;
    assert!(syncs * 8 <= 32 * 40, "{syncs} syncs for {} writes", 32 * 40);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_counts_once_and_only_in_its_term() {
    let directory = tempfile::tempdir().unwrap();
    let owner = TaskOwner::new("test");
    let engine = Arc::new(MemoryEngine::new());
    let metrics = ReplicationMetrics::default();
    let group = start(directory.path(), engine.clone(), metrics, &owner).await;
    let term = group.leadership().unwrap().term;
    let first = group.propose(command(&group, 7, term), soon()).await.unwrap();
    assert_eq!(first.repeated, None);
    let outcome = Bytes::copy_from_slice(&7_u128.to_be_bytes());
    assert_eq!(group.remembered(RequestId(7)), Some(outcome.clone()));
    assert_eq!(group.remembered(RequestId(8)), None);
    let again: Applied = group.propose(command(&group, 7, term), soon()).await.unwrap();
    assert_eq!(again.repeated, Some(outcome));

    // Evaluated in another term: refused, and nothing of it is written.
    let refused = group.propose(command(&group, 9, term + 1), soon()).await;
    assert!(matches!(refused, Err(ProposeError::NotLeader { .. } | ProposeError::NotExecuted)));
    assert_eq!(engine.get(Keyspace::Items, &9_u128.to_be_bytes()).unwrap(), None);

    // Keys of replication's own are refused at the door.
    let mut own = command(&group, 10, term);
    own.writes = vec![EngineWrite {
        keyspace: Keyspace::System,
        key: Bytes::from_static(&[1, 0]),
        value: None,
    }];
    assert_eq!(group.propose(own, soon()).await, Err(ProposeError::NotExecuted));
    // The only voter is a majority by itself: it answers without a round.
    assert_eq!(group.read_index(soon()).now_or_never(), Some(Ok(())), "a round of one");
    let status = group.status();
    assert!(status.is_leader && status.applied >= again.log_index);
    assert_eq!(status.voters.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_outcome_stays_off_the_disk_and_its_request_still_counts_once() {
    let directory = tempfile::tempdir().unwrap();
    let engine = Arc::new(MemoryEngine::new());
    let large = Bytes::from(vec![7; 100_000]);
    // A restart loses the outcome, and keeps the id.
    for expected in [large.clone(), Bytes::new()] {
        let owner = TaskOwner::new("test");
        let group =
            start(directory.path(), engine.clone(), ReplicationMetrics::default(), &owner).await;
        let term = group.leadership().unwrap().term;
        let request = || LogCommand { outcome: large.clone(), ..command(&group, 7, term) };
        group.propose(request(), soon()).await.unwrap();
        let retry = group.propose(request(), soon()).await.unwrap();
        assert!(
            retry.repeated.as_ref() == Some(&expected)
                && group.remembered(RequestId(7)) == Some(expected)
        );
        owner.shutdown(Duration::from_secs(5)).await;
    }
    let rows = engine.scan(
        Keyspace::System,
        Bound::Unbounded,
        Bound::Unbounded,
        stator_engine::Direction::Forward,
    );
    assert!(rows.map(|row| row.unwrap().1.len()).sum::<usize>() < 1_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_clock_ascends_through_a_restart_and_all_is_there() {
    let directory = tempfile::tempdir().unwrap();
    let engine = Arc::new(MemoryEngine::crashable());
    let metrics = ReplicationMetrics::default();
    let owner = TaskOwner::new("first");
    let replication =
        start_replication(directory.path(), engine.clone(), metrics.clone(), &owner).await;
    let group = replication.group(GROUP).unwrap();
    let term = group.leadership().unwrap().term;
    let mut latest = command(&group, 1, term);
    // A clock that was an hour ahead.
    latest.hlc = stator_types::Hlc(latest.hlc.0 + (3_600_000 << 16));
    let latest_hlc = latest.hlc;
    group.propose(latest, soon()).await.unwrap();
    drop(group);
    // The process dies: no last persist, the engine forgets all.
    owner.shutdown(Duration::from_secs(5)).await;
    drop(replication);
    engine.crash(0);
    assert_eq!(engine.get(Keyspace::Items, &1_u128.to_be_bytes()).unwrap(), None);

    let owner = TaskOwner::new("second");
    let group = start(directory.path(), engine.clone(), metrics, &owner).await;
    group.read_index(soon()).await.unwrap();
    assert!(engine.get(Keyspace::Items, &1_u128.to_be_bytes()).unwrap().is_some());
    assert!(group.remembered(RequestId(1)).is_some());
    assert!(group.next_hlc() > latest_hlc);
    assert!(group.leadership().unwrap().term > term);
}

/// Without the record of the commit, the node would start with an old catalog, and learn the rest only from a majority.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_engine_without_a_journal_is_brought_back_by_the_start_itself() {
    let (directory, engine) =
        (tempfile::tempdir().unwrap(), Arc::new(MemoryEngine::crashable().without_journal()));
    let (owner, metrics) = (TaskOwner::new("first"), ReplicationMetrics::default());
    let replication =
        start_replication(directory.path(), engine.clone(), metrics.clone(), &owner).await;
    let group = replication.group(GROUP).unwrap();
    let term = group.leadership().unwrap().term;
    group.propose(command(&group, 1, term), soon()).await.unwrap();
    group.note_committed().await;
    group.propose(command(&group, 2, term), soon()).await.unwrap();
    drop(group);
    owner.shutdown(Duration::from_secs(5)).await;
    drop(replication);
    engine.crash(0);
    let has = |number: u128| engine.get(Keyspace::Items, &number.to_be_bytes()).unwrap().is_some();
    assert!(!has(1));
    let owner = TaskOwner::new("second");
    let _replication =
        Replication::start(options(directory.path(), engine.clone(), metrics, &owner))
            .await
            .unwrap();
    assert!(has(1));
}

#[tokio::test]
async fn commands_that_wait_together_share_entries_only_at_level_4() {
    let (directory, engine) = (tempfile::tempdir().unwrap(), Arc::new(MemoryEngine::new()));
    let (owner, metrics) = (TaskOwner::new("test"), ReplicationMetrics::default());
    let replication =
        start_replication(directory.path(), engine.clone(), metrics.clone(), &owner).await;
    let group = replication.group(GROUP).unwrap();
    let term = group.leadership().unwrap().term;
    let together = async |numbers: &[u128]| {
        let proposals =
            numbers.iter().map(|number| group.propose(command(&group, *number, term), soon()));
        let applied = futures::future::try_join_all(proposals).await.unwrap();
        let first = applied[0].log_index;
        applied
            .into_iter()
            .map(|it| (it.log_index - first, it.repeated.is_some()))
            .collect::<Vec<_>>()
    };
    assert_eq!(together(&[1, 2]).await, [(0, false), (1, false)]);
    replication.enable_level_4();
    // Request 1 is in an earlier entry, and the second request 3 is in its own.
    assert_eq!(together(&[3, 1, 4, 3]).await, [(0, false), (0, true), (0, false), (0, true)]);
    assert!([3, 4].iter().all(|number| group.remembered(RequestId(*number)).is_some()));
    assert_eq!(together(&[4, 5]).await, [(0, true), (0, false)]);
}

/// Segments of 256 KiB, of which a few stay.
fn short_log() -> Timing {
    Timing {
        persist_interval: Duration::from_millis(100),
        log_kept_bytes: 1 << 20,
        log_bytes_max: 2 << 20,
        segment_size_bytes: 256 << 10,
        ..Timing::default()
    }
}

const QUIET: GroupId = GroupId(2);
/// Its other voters are never there.
const HALTED: GroupId = GroupId(3);

async fn start_three_groups(log: &Path, engine: Arc<dyn Engine>, owner: &TaskOwner) -> Replication {
    let group = |id, voters: &[u64]| GroupConfig {
        id,
        voters: voters.iter().map(|node| NodeId(*node)).collect(),
        learners: Vec::new(),
    };
    let replication = Replication::start(ReplicationOptions {
        node_id: NodeId(1),
        groups: vec![group(GROUP, &[1]), group(QUIET, &[1]), group(HALTED, &[1, 2, 3])],
        engine,
        data: Arc::new(AllItems),
        log: Arc::new(DiskDirectory::open(log).unwrap()),
        transport: Arc::new(NoOthers),
        clock: Arc::new(SystemWallClock),
        seed: 1,
        owner: owner.clone(),
        metrics: ReplicationMetrics::default(),
        timing: short_log(),
        execution: Execution::Threads,
    });
    let replication = replication.await.unwrap();
    for group in [GROUP, QUIET, HALTED] {
        replication.initialize_group(group).await.unwrap();
    }
    for group in [GROUP, QUIET] {
        leadership_of(&replication.group(group).unwrap()).await;
    }
    replication
}

fn size_of(log: &Path) -> u64 {
    let files = std::fs::read_dir(log).unwrap();
    // A segment may go between the listing and the look.
    let sizes = files.map(|file| file.unwrap().metadata().map_or(0, |file| file.len()));
    sizes.sum()
}

/// Seen failing: the log kept every segment since the last entries of the quiet group.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_has_a_bound_beside_groups_that_are_quiet_or_halted() {
    let directory = tempfile::tempdir().unwrap();
    let engine = Arc::new(MemoryEngine::crashable());
    let owner = TaskOwner::new("first");
    let replication = start_three_groups(directory.path(), engine.clone(), &owner).await;
    let quiet = replication.group(QUIET).unwrap();
    let term = quiet.leadership().unwrap().term;
    quiet.propose(command(&quiet, 1 << 64, term), soon()).await.unwrap();
    let busy = replication.group(GROUP).unwrap();
    let term = busy.leadership().unwrap().term;
    // The limit, and what may be written between two looks.
    let limit = 4 << 20;
    for round in 0..40_u128 {
        // 32 entries of 8 KB: 10 MB in all.
        let proposals = (0..32).map(|number| {
            let mut command = command(&busy, round * 32 + number, term);
            let key = Bytes::copy_from_slice(&number.to_be_bytes());
            command.writes[0].key = key;
            command.writes[0].value = Some(vec![1; 8000].into());
            busy.propose(command, soon())
        });
        for proposed in futures::future::join_all(proposals).await {
            proposed.unwrap();
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let began = Instant::now();
    while size_of(directory.path()) > limit {
        assert!(
            began.elapsed() < Duration::from_secs(20),
            "{} bytes of log",
            size_of(directory.path())
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    drop((quiet, busy));
    owner.shutdown(Duration::from_secs(5)).await;
    drop(replication);
    engine.crash(0);

    let halted = inspect_log(&DiskDirectory::open(directory.path()).unwrap()).unwrap()[&HALTED];
    assert_eq!(halted.purged, None, "its members were never applied");
    assert!(halted.last.is_some());
    let owner = TaskOwner::new("second");
    let replication = start_three_groups(directory.path(), engine.clone(), &owner).await;
    for group in [GROUP, QUIET] {
        let group = replication.group(group).unwrap();
        group.read_index(soon()).await.unwrap();
    }
    assert!(engine.get(Keyspace::Items, &(1_u128 << 64).to_be_bytes()).unwrap().is_some());
}
