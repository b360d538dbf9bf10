//! One real replica among peers that send and answer anything.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use stator_engine::{EngineError, EngineSnapshot, MemoryEngine};
use stator_kit::clock::ManualWallClock;
use stator_kit::rng::{RandomSource as _, SeededRandom};
use stator_kit::task::TaskOwner;
use stator_kit::testing::seeds;
use tokio::time::{Instant, sleep};

use super::*;
use crate::entry::{LogEntry, Members, Payload};
use crate::peers::wire::{self, Answer, Ask, Request};
use crate::rpc::{Service, Transport, TransportError};
use crate::testing::LossyDirectory;
use crate::{
    Execution, GroupConfig, GroupData, OwnedRange, Replication, ReplicationMetrics,
    ReplicationOptions, Timing, seed_randomness_of_this_thread,
};

const GROUP: GroupId = GroupId(1);

struct NoKeys;

impl GroupData for NoKeys {
    fn ranges(&self, _: &dyn EngineSnapshot, _: GroupId) -> Result<Vec<OwnedRange>, EngineError> {
        Ok(Vec::new())
    }
}

/// Makes messages of small numbers, so that many of them nearly fit the replica's state.
struct Peers(SeededRandom);

impl Peers {
    fn one_in(&self, count: u64) -> bool {
        self.0.below(count) == 0
    }

    fn number(&self, near: u64) -> u64 {
        if self.one_in(200) {
            u64::MAX
        } else {
            near.saturating_add(self.0.below(4)).saturating_sub(2)
        }
    }

    fn vote(&self, term: u64, committed: bool) -> Vote {
        let node = NodeId(1 + self.0.below(3));
        Vote { term: self.number(term), node, committed: committed != self.one_in(10) }
    }

    fn position(&self, (term, log_index): (u64, u64)) -> Option<LogPosition> {
        let position = LogPosition { term: self.number(term), log_index: self.number(log_index) };
        (!self.one_in(6)).then_some(position)
    }

    fn payload(&self) -> Payload {
        let some = || (1..=4).filter(|_| !self.one_in(3)).map(NodeId).collect();
        match self.0.below(12) {
            0 => Payload::Members(Members {
                voters: vec![some()],
                nodes: (1..=4).map(NodeId).collect(),
            }),
            1 => Payload::Members(Members { voters: Vec::new(), nodes: some() }),
            2 => Payload::Command(Bytes::from_static(b"no command")),
            _ => Payload::Blank,
        }
    }

    fn ask(&self, term: u64, end: (u64, u64)) -> Ask {
        let (last, is_handover) = (self.position(end).map(Into::into), self.one_in(2));
        match self.0.below(12) {
            0 => Ask::Vote { vote: self.vote(term, false).into(), last, is_handover },
            1 => Ask::PreVote { vote: self.vote(term, false).into(), last, is_handover },
            2 => Ask::TransferLeader { from: self.vote(term, true).into(), to: 1, last },
            _ => {
                let vote = self.vote(term, true);
                let exact = LogPosition { term: end.0, log_index: end.1 };
                let previous = if self.one_in(2) { Some(exact) } else { self.position(end) };
                let first = previous.map_or(0, |previous| previous.log_index.wrapping_add(1));
                let entry = |number: u64| {
                    let term = if self.one_in(4) { self.number(end.0) } else { vote.term };
                    let log_index = first.wrapping_add(number + u64::from(self.one_in(20)));
                    LogEntry { position: LogPosition { term, log_index }, payload: self.payload() }
                        .into()
                };
                let entries = (0..self.0.below(4)).map(entry).collect();
                Ask::Append {
                    vote: vote.into(),
                    previous: previous.map(Into::into),
                    entries,
                    committed: last,
                }
            }
        }
    }

    fn answer(&self, ask: Ask) -> Answer {
        match ask {
            Ask::Vote { vote, last, .. } | Ask::PreVote { vote, last, .. } if !self.one_in(4) => {
                Answer::Vote { vote, granted: true, last }
            }
            Ask::Vote { vote, last, .. } | Ask::PreVote { vote, last, .. } => {
                let vote = self.vote(Vote::from(vote).term, true).into();
                Answer::Vote { vote, granted: self.one_in(2), last }
            }
            Ask::Append { vote, previous, .. } => {
                let term = Vote::from(vote).term;
                let index = previous.map_or(0, |previous| LogPosition::from(previous).log_index);
                match self.0.below(20) {
                    0..4 => Answer::Conflict,
                    4..7 => Answer::AppendedUpTo(self.position((term, index)).map(Into::into)),
                    7 => Answer::HigherVote(self.vote(term, true).into()),
                    _ => Answer::Appended,
                }
            }
            Ask::SnapshotBlock { .. } => Answer::BlockTaken,
            Ask::SnapshotEnd { vote, .. } => {
                Answer::Installed { vote: self.vote(Vote::from(vote).term, true).into() }
            }
            Ask::TransferLeader { .. } => Answer::TransferAccepted,
            Ask::Probe { .. } => Answer::Standings(Vec::new()),
        }
    }
}

impl Transport for Peers {
    fn call(
        &self,
        _: NodeId,
        _: Service,
        payload: Bytes,
        _: Instant,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let answer = self.answer(wire::decode::<Request>(payload).unwrap().ask);
        sleep(Duration::from_millis(5)).map(move |()| Ok(wire::encode(&answer).unwrap())).boxed()
    }
}

/// Node 1 of a group of three.
async fn start(seed: u64, gate: Gate) -> (Replication, TaskOwner) {
    seed_randomness_of_this_thread(seed);
    let (owner, pause) = (TaskOwner::new("test"), Duration::from_millis(1));
    let voters = (1..=3).map(NodeId).collect();
    let options = ReplicationOptions {
        node_id: NodeId(1),
        groups: vec![GroupConfig { id: GROUP, voters, learners: Vec::new() }],
        engine: Arc::new(MemoryEngine::new()),
        data: Arc::new(NoKeys),
        log: Arc::new(LossyDirectory::new()),
        transport: Arc::new(Peers(SeededRandom::new(seed))),
        clock: Arc::new(ManualWallClock::new(SystemTime::UNIX_EPOCH)),
        seed,
        owner: owner.clone(),
        metrics: ReplicationMetrics::default(),
        timing: Timing::default(),
        execution: Execution::Simulated { sync_time: pause, persist_time: pause },
    };
    (Replication::start_behind(options, Arc::new(gate)).await.unwrap(), owner)
}

async fn send(replication: &Replication, ask: Ask) -> Answer {
    let request = wire::encode(&Request { group: GROUP.0, ask }).unwrap();
    wire::decode(replication.handle_rpc(request).await.unwrap()).unwrap()
}

fn at((term, log_index): (u64, u64)) -> LogPosition {
    LogPosition { term, log_index }
}

/// A message of node 2, which has committed all that it sends.
fn append(term: u64, previous: Option<(u64, u64)>, entries: &[(u64, u64)]) -> Ask {
    let entry = |position: &(u64, u64)| {
        LogEntry { position: at(*position), payload: Payload::Blank }.into()
    };
    Ask::Append {
        vote: Vote { term, node: NodeId(2), committed: true }.into(),
        previous: previous.map(|previous| at(previous).into()),
        entries: entries.iter().map(entry).collect(),
        committed: entries.last().map(|last| at(*last).into()),
    }
}

/// In these histories, a leader contradicts a committed membership or entries that both logs have.
const RARE_SEEDS: [u64; 9] = [102, 106, 119, 124, 177, 331, 363, 404, 426];

#[test]
fn no_message_or_answer_of_a_peer_stops_a_group() {
    let (mut led, mut applied, mut failures) = (0, 0, Vec::new());
    let seeds = seeds(0..40, 40);
    let histories = seeds.end - seeds.start;
    for seed in seeds.chain(RARE_SEEDS) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(async {
            let (replication, owner) = start(seed, Gate::default()).await;
            replication.initialize_group(GROUP).await.unwrap();
            let (group, peers) =
                (replication.group(GROUP).unwrap(), Peers(SeededRandom::new(!seed)));
            for step in 0..150 {
                let (term, last) = group.log_end().map_or((1, (0, 0)), |end| (end.term, end.last));
                let ask = peers.ask(term, last);
                let answer = send(&replication, ask.clone()).await;
                sleep(Duration::from_millis(if peers.one_in(30) { 3_000 } else { 2 })).await;
                if let Some(failure) = owner.failed().now_or_never() {
                    return failures.push(format!(
                        "seed {seed}, step {step}: {failure} after {ask:?}, {answer:?}"
                    ));
                }
                led += u32::from(group.status().is_leader);
            }
            applied += group.status().applied;
        });
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(led > 0 && applied > histories, "led {led} times, applied {applied} entries");
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_a_task_of_raft_fails_the_node() {
    let (replication, owner) = start(1, Gate::default()).await;
    let group = replication.group(GROUP).unwrap();
    assert!(!group.has_failed());
    drop(group.raft().with_raft_state::<_, ()>(|_| panic!("planted")).await);
    let failure = tokio::time::timeout(Duration::from_secs(1), owner.failed()).await.unwrap();
    assert!(failure.to_string().contains("group 1"), "{failure}");
    assert!(group.has_failed());
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_proves_the_log_wrong_closes_the_gate() {
    let (group, leader) = (GROUP, NodeId(2));
    let cases = [
        (append(2, Some((2, 2)), &[]), None),
        // A probe may name any entry.
        (append(2, Some((2, 9)), &[(2, 10)]), None),
        (append(1, Some((0, 0)), &[(1, 1)]), None),
        // A heartbeat names the last entry that the follower has acknowledged.
        (append(2, Some((2, 9)), &[]), Some(LogFinding::Reverted { group, leader })),
        (append(3, Some((2, 1)), &[(3, 2)]), Some(LogFinding::Diverged { group, leader })),
    ];
    for (ask, expected) in cases {
        let (replication, _owner) = start(1, Gate::closed(BTreeMap::new())).await;
        let (gate, first) = (replication.gate(), append(2, None, &[(0, 0), (2, 1), (2, 2)]));
        assert!(matches!(send(&replication, first.clone()).await, Answer::Unavailable(_)));
        gate.open();
        assert_eq!(send(&replication, first).await, Answer::Appended);
        sleep(Duration::from_millis(100)).await;
        send(&replication, ask.clone()).await;
        assert_eq!((gate.finding(), gate.is_closed()), (expected, expected.is_some()), "{ask:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_admitted_candidate_that_reaches_the_floor_gets_a_vote() {
    let (replication, _owner) = start(1, Gate::closed([(GROUP.0, (2, 5))].into())).await;
    replication.gate().block([NodeId(3)]);
    replication.gate().open();
    for (node, last, expected) in [(2, (2, 4), false), (3, (2, 5), false), (2, (2, 5), true)] {
        let vote = Vote { term: 3, node: NodeId(node), committed: false }.into();
        let ask = Ask::Vote { vote, last: Some(at(last).into()), is_handover: false };
        let answer = send(&replication, ask).await;
        assert_eq!(matches!(answer, Answer::Vote { granted: true, .. }), expected, "{answer:?}");
    }
}
