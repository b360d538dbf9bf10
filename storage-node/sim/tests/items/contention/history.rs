//! Invariants 2 to 4 for one hot item, while leaders are cut off, crash and hand over.
//!
//! Source: ARCHITECTURE.md, "Invariants"; ADR 0068.
//!
//! Each write counts, and stores its own id and that of the write before it. So the stream names the only order in which the writes can
//! have happened. The history is linearizable if each answer shows a state of that order, and if no request sees an older state than one
//! that had ended before it began.

use std::cell::{Cell, RefCell};
use std::ops::Bound;
use std::time::Duration;

use futures::future::{join_all, join3};
use stator_database::Database;
use stator_engine::{Direction, Keyspace};
use stator_formats::FormatLevel;
use stator_group::faults::{self, Fault};
use stator_kit::rng::RandomSource as _;
use stator_kit::testing::assert_caught;
use stator_kit::testing::seeds;
use stator_table::change_log::{StreamRecord, position_of, stream_prefix};
use stator_table::codec::decode_attributes;
use stator_table::keys::after_prefix;
use tokio::time::{Instant, sleep};

use super::{Counter, Counters, number, soon};
use stator_harness::{GROUPS, assert_repeats, simulate, write};

const SEEDS: u64 = 6;
const CLIENTS: usize = 24;
const HISTORY: Duration = Duration::from_secs(6);
/// It is often false, because the writes arrive in another order than that of their ids.
const CONDITION: &str = "prev < id AND id < :id";

/// A request that has got an answer.
#[derive(Debug)]
struct Answered {
    began: Instant,
    ended: Instant,
    seen: Counter,
    kind: Kind,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    Read,
    Written(u64),
    Refused(u64),
}

/// A record of the stream.
#[derive(Debug, PartialEq)]
struct Change {
    counter: Counter,
    prev: u64,
    log_index: u64,
}

struct History {
    counters: Counters,
    pk: String,
    until: Instant,
    last_id: Cell<u64>,
    answered: RefCell<Vec<Answered>>,
}

impl History {
    fn random(&self, bound: u64) -> u64 {
        self.counters.nodes.random.below(bound)
    }

    async fn client(&self) {
        while Instant::now() < self.until {
            let (node, began) = (self.counters.nodes.any_node().await, Instant::now());
            let crashed = node.cluster.tasks.token();
            let answer = crashed.run_until_cancelled(self.request(&node)).await.flatten();
            let answered = |(kind, seen)| Answered { began, ended: Instant::now(), seen, kind };
            self.answered.borrow_mut().extend(answer.map(answered));
            // All clients act at the same ticks, so that a few requests make full rounds.
            let to_tick = (self.until - Instant::now()).subsec_millis() % 100;
            sleep(Duration::from_millis(u64::from(to_tick) + 1 + self.random(4))).await;
        }
    }

    async fn request(&self, node: &Database) -> Option<(Kind, Counter)> {
        if self.random(5) == 0 {
            return Some((Kind::Read, self.counters.read(node, &self.pk).await.ok()?));
        }
        let id = self.last_id.replace(self.last_id.get() + 1) + 1;
        let write =
            self.counters.count(&self.pk, id, Some(CONDITION).filter(|_| id.is_multiple_of(2)));
        let answer = node.items.write(&write, soon()).await;
        let kind = if answer.is_ok() { Kind::Written(id) } else { Kind::Refused(id) };
        Some((kind, Counter::seen_by(&answer)?))
    }

    /// Takes the item's leader away while it has a round in flight, again and again.
    async fn depose(&self) {
        let nodes = &self.counters.nodes;
        while Instant::now() < self.until {
            sleep(Duration::from_millis(300 + self.random(500))).await;
            let Some(leader) = nodes.leader_of(GROUPS[0]) else { continue };
            let (id, local) = (leader.cluster.node_id(), leader.cluster.groups.get(GROUPS[0]));
            let at = usize::try_from(id.0 - 1).unwrap();
            let mut applied = local.unwrap().replica.applied();
            applied.mark_unchanged();
            drop(tokio::time::timeout(Duration::from_secs(1), applied.changed()).await);
            match self.random(4) {
                0 => {
                    nodes.crash(&[id]).await;
                    sleep(Duration::from_millis(self.random(1_500))).await;
                    nodes.restart(id).await;
                }
                1 => {
                    let next = stator_replication::NodeId(id.0 % 3 + 1);
                    leader.health.yield_leader(GROUPS[0], next).await;
                }
                _ => {
                    nodes.cut_off(at, true);
                    sleep(Duration::from_millis(self.random(2_500))).await;
                    nodes.cut_off(at, false);
                }
            }
        }
    }

    fn stream_of(&self, node: &Database) -> Vec<Change> {
        let table = &self.counters.table;
        let partition = table.partition_for(&write(table, &self.pk, None).key).unwrap();
        let first = stream_prefix(partition.partition_id.0);
        let end = after_prefix(first.clone());
        let (first, end) = (Bound::Included(&*first), Bound::Excluded(&*end));
        let rows = node.cluster.engine.scan(Keyspace::Changes, first, end, Direction::Forward);
        let change = |(key, record): (bytes::Bytes, bytes::Bytes)| {
            let image = StreamRecord::decode(&record).unwrap().new_image.unwrap();
            let item = decode_attributes(&image).unwrap();
            let log_index = position_of(&key).unwrap().log_index;
            Change { counter: Counter::of(&item), prev: number(&item["prev"]), log_index }
        };
        rows.map(Result::unwrap).map(change).collect()
    }
}

/// Checks that the stream is one chain of distinct writes, and that it explains all answers.
fn check(stream: &[Change], answered: &[Answered]) -> Result<(), String> {
    let mut states = vec![Counter::default()];
    for change in stream {
        let (last, Counter { count, id }) = (states[states.len() - 1], change.counter);
        let follows = count == last.count + 1 && (last.count == 0 || change.prev == last.id);
        if !follows || states.iter().any(|state| state.id == id) {
            return Err(format!("the stream has {change:?} after {last:?}"));
        }
        states.push(change.counter);
    }
    for one in answered {
        let (has_existed, floor) = (states.contains(&one.seen), one.seen.count);
        let (is_explained, floor) = match one.kind {
            Kind::Read => (has_existed, floor),
            Kind::Written(id) => (has_existed && one.seen.id == id, floor - 1),
            Kind::Refused(id) => (has_existed && states.iter().all(|it| it.id != id), floor),
        };
        if !is_explained {
            return Err(format!("the stream does not explain {one:?}"));
        }
        if let Some(newer) =
            answered.iter().find(|it| it.ended < one.began && it.seen.count > floor)
        {
            return Err(format!("{one:?} misses {newer:?}"));
        }
    }
    Ok(())
}

/// Returns the number of writes, and that of their log entries.
async fn run(seed: u64) -> Result<(usize, usize), String> {
    let counters = Counters::begin(FormatLevel::NEWEST, seed).await;
    let pk = counters.keys_in(GROUPS[0]).next().unwrap();
    let (until, (last_id, answered)) = (Instant::now() + HISTORY, Default::default());
    let history = History { counters, pk, until, last_id, answered };
    let nodes = &history.counters.nodes;
    let clients = join_all((0..CLIENTS).map(|_| history.client()));
    Box::pin(join3(clients, history.depose(), nodes.disturb_calls(until))).await;
    sleep(Duration::from_secs(4)).await;
    let began = Instant::now();
    let seen = history.counters.read(&*nodes.any_node().await, &history.pk).await.unwrap();
    let last = Answered { began, ended: Instant::now(), seen, kind: Kind::Read };
    history.answered.borrow_mut().push(last);
    let mut streams = Vec::from_iter(nodes.running().iter().map(|node| history.stream_of(node)));
    history.counters.nodes.stop().await;
    streams.dedup();
    let [stream] = &mut streams[..] else { return Err("the replicas differ".to_owned()) };
    check(stream, &history.answered.borrow())?;
    let writes = stream.len();
    if seen.count != writes as u64 {
        return Err(format!("{writes} records end in {seen:?}"));
    }
    stream.dedup_by_key(|change| change.log_index);
    Ok((writes, stream.len()))
}

fn assert_linearizable(seed: u64) {
    let (writes, entries) = simulate(run(seed)).unwrap_or_else(|it| panic!("seed {seed}: {it}"));
    assert!(writes > 2 * entries, "seed {seed} has {writes} writes in {entries} entries");
}

#[test]
fn a_hot_item_is_linearizable() {
    assert_linearizable(0);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_hot_item_is_linearizable_in_every_history() {
    seeds(1..SEEDS, 24).for_each(assert_linearizable);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_history_repeats_from_its_seed() {
    assert_repeats(|| simulate(run(1)));
}

fn is_caught(fault: Fault, pinned: u64) {
    faults::set(Some(fault));
    assert_caught(pinned, 0..40, |seed| simulate(run(seed)).is_err());
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_write_that_misses_the_one_before_it_is_caught() {
    is_caught(Fault::RoundNotRead, 0);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_failed_condition_that_is_answered_before_its_round_is_caught() {
    is_caught(Fault::AnsweredBeforeRound, 0);
}
