//! Contended transactions wait for their turn (ADR 0069).

use std::time::Duration;

use futures::future::{join, join_all};
use stator_catalog::message::transactions::{
    ActionMessage, Attempt, PrepareMessage, Prepared, TransactionAnswer, TransactionRequest,
};
use stator_formats::FormatLevel;
use stator_group::faults::{self, Fault};
use stator_kit::rng::RandomSource as _;
use stator_kit::testing::assert_caught;
use stator_model::error::{ApiError, CancellationCode, ErrorCode};
use stator_replication::GroupId;
use stator_transactions::{TransactAction, TransactWrite, TransactionToken};
use tokio::time::{Instant, sleep};

use super::{Counters, soon};
use stator_harness::{GROUPS, simulate, write};

impl Counters {
    /// Counts in all `keys` at once, with a token as an SDK does.
    async fn transact(&self, keys: &[&str], condition: Option<&str>) -> Result<(), ApiError> {
        let action =
            |pk: &&str| TransactAction { write: self.count(pk, 0, condition), check_only: false };
        let token = TransactionToken::new(self.nodes.random.next_u64().to_string(), b"");
        let request =
            TransactWrite { actions: keys.iter().map(action).collect(), token: Some(token) };
        self.nodes.any_node().await.transactions.transact_write(&request, soon()).await.map(drop)
    }

    async fn counts(&self, keys: &[&str]) -> Vec<u64> {
        let reads = keys.iter().map(|pk| self.read(&self.nodes.nodes[0], pk));
        join_all(reads).await.into_iter().map(|read| read.unwrap().count).collect()
    }

    /// Asks for a lock as a coordinator of release 0.4 does. Nobody ever decides the transaction.
    async fn prepare(&self, group: GroupId, pk: &str, record: u128) -> Prepared {
        let write = self.message(&self.count(pk, 0, None));
        let request = TransactionRequest::Prepare(PrepareMessage {
            group,
            attempt: Attempt { record, term: 1, number: 1 },
            coordinator: group,
            actions: vec![ActionMessage { write, check_only: false }],
            deadline_millis: 3_000,
        });
        match self.leader(group).0.transactions.transaction_for_router(request).await {
            Ok(TransactionAnswer::Prepared(prepared)) => prepared,
            other => panic!("{other:?}"),
        }
    }
}

fn codes(cancelled: Result<(), ApiError>) -> Vec<CancellationCode> {
    cancelled.unwrap_err().cancellation_reasons.iter().map(|reason| reason.code).collect()
}

#[test]
fn transactions_on_one_item_all_commit_although_they_have_tokens() {
    simulate(async {
        let counters = Counters::begin(FormatLevel::NEWEST, 1).await;
        let answers = join_all((0..16).map(|_| counters.transact(&["hot"], None))).await;
        assert_eq!(answers.iter().filter(|answer| answer.is_err()).count(), 0);
        assert_eq!(counters.counts(&["hot"]).await, [16]);
        counters.nodes.stop().await;
    });
}

/// Twelve clients count in two or three of four items, which lie in three groups. Returns how many transactions have failed.
async fn failures_among_rivals(seed: u64) -> usize {
    let counters = Counters::begin(FormatLevel::NEWEST, seed).await;
    let in_groups = GROUPS.into_iter().zip([2, 1, 1]);
    let keys = Vec::from_iter(in_groups.flat_map(|(id, count)| counters.keys_in(id).take(count)));
    let keys = Vec::from_iter(keys.iter().map(String::as_str));
    let client = async |_: u32| {
        let mut done = Vec::new();
        for _ in 0..4 {
            let mut own = keys.clone();
            own.rotate_left(usize::try_from(counters.nodes.random.below(4)).unwrap());
            own.truncate(2 + usize::from(counters.nodes.random.below(3) == 0));
            done.push(counters.transact(&own, None).await.ok().map(|()| own));
        }
        done
    };
    let done = join_all((0..12).map(&client)).await.concat();
    let commits = |pk| done.iter().flatten().filter(|own| own.contains(pk)).count() as u64;
    assert_eq!(counters.counts(&keys).await, Vec::from_iter(keys.iter().map(commits)));
    let failures = done.iter().filter(|own| own.is_none()).count();
    counters.nodes.stop().await;
    failures
}

#[test]
fn rivals_over_several_groups_all_commit() {
    assert_eq!(simulate(failures_among_rivals(1)), 0);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn rivals_that_deadlock_or_do_not_wait_are_caught() {
    for fault in [Fault::LocksInAnyOrder, Fault::LocksNotAwaited] {
        faults::set(Some(fault));
        assert_caught(1, 0..10, |seed| simulate(failures_among_rivals(seed)) > 0);
    }
}

#[test]
fn of_two_rivals_with_the_same_condition_exactly_one_wins() {
    simulate(async {
        let counters = Counters::begin(FormatLevel::NEWEST, 2).await;
        for (one, other) in counters.keys_in(GROUPS[0]).zip(counters.keys_in(GROUPS[1])).take(12) {
            let orders = [[&*one, &*other], [&*other, &*one]];
            let rivals =
                orders.iter().map(|it| counters.transact(it, Some("attribute_not_exists(n)")));
            let mut answers = join_all(rivals).await;
            answers.retain(Result::is_err);
            assert_eq!(answers.len(), 1, "{answers:?}");
            assert!(codes(answers.remove(0)).contains(&CancellationCode::ConditionalCheckFailed));
            assert_eq!(counters.counts(&orders[0]).await, [1, 1]);
        }
        counters.nodes.stop().await;
    });
}

#[test]
fn every_failed_condition_is_reported_after_contention() {
    simulate(async {
        let counters = Counters::begin(FormatLevel::NEWEST, 4).await;
        let keys = GROUPS.map(|group| counters.keys_in(group).next().unwrap());
        let keys = Vec::from_iter(keys.iter().map(String::as_str));
        join_all((0..12).map(|_| counters.transact(&keys, None))).await;
        for _ in 0..6 {
            let cancelled = counters.transact(&keys, Some("attribute_not_exists(n)")).await;
            assert_eq!(codes(cancelled), [CancellationCode::ConditionalCheckFailed; 3]);
        }
        counters.nodes.stop().await;
    });
}

#[test]
fn a_lock_that_stays_cancels_its_waiters_and_an_older_coordinator_waits_for_none() {
    simulate(async {
        let counters = Counters::begin(FormatLevel::NEWEST, 3).await;
        let [free, held] = [0, 1].map(|at| counters.keys_in(GROUPS[at]).next().unwrap());
        assert!(matches!(counters.prepare(GROUPS[1], &held, 1).await, Prepared::Locked { .. }));
        let began = Instant::now();
        assert!(matches!(counters.prepare(GROUPS[1], &held, 2).await, Prepared::Failed(_)));
        assert!(began.elapsed() < Duration::from_millis(100));
        let (alone, both) = ([&*held], [&*free, &*held]);
        let (alone, both) =
            tokio::join!(counters.transact(&alone, None), counters.transact(&both, None));
        assert_eq!(codes(alone), [CancellationCode::TransactionConflict]);
        assert_eq!(codes(both), [CancellationCode::None, CancellationCode::TransactionConflict]);
        // Recovery frees the lock while this transaction waits.
        counters.transact(&[&free, &held], None).await.unwrap();
        assert_eq!(counters.counts(&[&free, &held]).await, [1, 1]);
        counters.nodes.stop().await;
    });
}

/// Two waits for locks take longer than the usual timeout of an attempt. Without `Routed::waits_max`, the router times out, and
/// the client gets a 500 in place of the conflict.
#[test]
fn a_transaction_that_waits_in_two_groups_ends_in_a_conflict() {
    simulate(async {
        let counters = Counters::begin(FormatLevel::NEWEST, 3).await;
        let pairs = counters.keys_in(GROUPS[0]).zip(counters.keys_in(GROUPS[1]));
        let mut longest = Duration::ZERO;
        // In some rounds, recovery frees the first lock shortly before the transaction would give it up.
        for (round, (first, second)) in (0..12_u32).zip(pairs) {
            let record = u128::from(round) * 2;
            counters.prepare(GROUPS[0], &first, record + 1).await;
            sleep(Duration::from_millis(200) * round).await;
            let lock_second = async {
                sleep(Duration::from_millis(500)).await;
                counters.prepare(GROUPS[1], &second, record + 2).await
            };
            let began = Instant::now();
            let (answer, _) = join(counters.transact(&[&first, &second], None), lock_second).await;
            if let Err(error) = answer {
                assert_eq!(error.code, ErrorCode::TransactionCanceledException, "{error:?}");
                longest = longest.max(began.elapsed());
            }
        }
        assert!(longest > Duration::from_millis(1_600), "no conflict came late: {longest:?}");
        counters.nodes.stop().await;
    });
}

/// Runs `others` while eight clients order from the item `hot` in transactions over two groups.
async fn beside_a_queue<T>(counters: &Counters, hot: &str, others: impl Future<Output = T>) -> T {
    let client = async |order: String| {
        for _ in 0..12 {
            counters.transact(&[hot, &order], None).await.unwrap();
        }
    };
    let orders = join_all(counters.keys_in(GROUPS[1]).take(8).map(client));
    join(orders, others).await.1
}

async fn single_writes_that_fail_beside_a_queue() -> u64 {
    let counters = Counters::begin(FormatLevel::NEWEST, 5).await;
    let hot = counters.keys_in(GROUPS[0]).next().unwrap();
    let mut failures = 0;
    let writes = async {
        sleep(Duration::from_millis(30)).await;
        for id in 0..10 {
            let (node, write) = (counters.nodes.any_node().await, counters.count(&hot, id, None));
            failures += u64::from(node.items.write(&write, soon()).await.is_err());
        }
    };
    beside_a_queue(&counters, &hot, writes).await;
    assert_eq!(counters.counts(&[&hot]).await, [8 * 12 + 10 - failures]);
    counters.nodes.stop().await;
    failures
}

#[test]
fn single_writes_take_their_turn_in_a_queue_of_transactions() {
    assert_eq!(simulate(single_writes_that_fail_beside_a_queue()), 0);
}

#[test]
fn transactional_reads_take_their_turn_in_a_queue_of_transactions() {
    simulate(async {
        let counters = Counters::begin(FormatLevel::NEWEST, 6).await;
        let [hot, quiet] = [0, 2].map(|at| counters.keys_in(GROUPS[at]).next().unwrap());
        let key = |pk: &String| (counters.table.clone(), write(&counters.table, pk, None).key);
        let reads = async |keys: Vec<_>| {
            sleep(Duration::from_millis(30)).await;
            for _ in 0..5 {
                let node = counters.nodes.any_node().await;
                let items = node.transactions.transact_get(&keys, soon()).await.unwrap();
                assert!(items[0].is_some());
            }
        };
        let both = join(reads(vec![key(&hot)]), reads(vec![key(&hot), key(&quiet)]));
        beside_a_queue(&counters, &hot, both).await;
        counters.nodes.stop().await;
    });
}

#[test]
fn a_lock_that_stays_is_a_conflict_for_single_writes_and_transactional_reads() {
    simulate(async {
        let counters = Counters::begin(FormatLevel::NEWEST, 3).await;
        let (held, (node, _)) =
            (counters.keys_in(GROUPS[1]).next().unwrap(), counters.leader(GROUPS[1]));
        assert!(matches!(counters.prepare(GROUPS[1], &held, 1).await, Prepared::Locked { .. }));
        let write = counters.count(&held, 0, None);
        let keys = [(counters.table.clone(), write.key.clone())];
        let (written, read) =
            join(node.items.write(&write, soon()), node.transactions.transact_get(&keys, soon()))
                .await;
        assert_eq!(written.unwrap_err().code, ErrorCode::TransactionConflictException);
        assert_eq!(codes(read.map(drop)), [CancellationCode::TransactionConflict]);
        assert_eq!(node.cluster.metrics.conflicts_so_far(&counters.table.row.name), 2);
        counters.nodes.stop().await;
    });
}
