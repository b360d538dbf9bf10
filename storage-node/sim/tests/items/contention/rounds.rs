//! Waiting writes of one item share a round (ADR 0068). Each test holds the item's latch until its writes wait.

use std::time::Duration;

use futures::future::{join, join_all};
use stator_catalog::message::finality::{Finality, FinalizeMessage};
use stator_catalog::message::transactions::{ActionMessage, RunMessage, TransactionRequest};
use stator_catalog::message::{Refusal, WriteMessage, WriteOutcome};
use stator_formats::FormatLevel;
use stator_group::faults::{self, Fault};
use stator_group::outcome::REFUSED;
use stator_items::write::ItemWrite;
use stator_model::error::ApiError;
use stator_replication::RequestId;
use tokio::time::{sleep, timeout};

use super::{Counter, Counters, soon};
use stator_harness::{GROUPS, simulate, write};

const FALSE: Option<&str> = Some("n < :one");
const MOMENT: Duration = Duration::from_millis(20);

/// One item on the leader of its group.
struct Hot {
    counters: Counters,
    pk: String,
}

impl Hot {
    async fn begin(level: FormatLevel) -> Self {
        let counters = Counters::begin(level, 1).await;
        let pk = counters.keys_in(GROUPS[0]).next().unwrap();
        Self { counters, pk }
    }

    fn count(&self, id: u64, condition: Option<&str>) -> ItemWrite {
        self.counters.count(&self.pk, id, condition)
    }

    /// Runs `writes`, and holds the latch for a moment. Returns their output, and the number of log entries meanwhile.
    async fn queued<T>(&self, writes: impl Future<Output = T>) -> (T, u64) {
        let (table, (_, local)) = (&self.counters.table, self.counters.leader(GROUPS[0]));
        let key = write(table, &self.pk, None).key;
        let key = table.stored_key(table.partition_for(&key).unwrap(), &key);
        let latch = local.latch(&key, soon()).await.unwrap();
        let before = *local.replica.applied().borrow();
        let release = async {
            sleep(MOMENT).await;
            drop(latch);
        };
        let (output, ()) = join(writes, release).await;
        (output, *local.replica.applied().borrow() - before)
    }

    async fn write_all(&self, writes: &[ItemWrite]) -> (Vec<Result<WriteOutcome, ApiError>>, u64) {
        let (node, _) = self.counters.leader(GROUPS[0]);
        self.queued(join_all(writes.iter().map(|write| node.items.write(write, soon())))).await
    }

    /// Sends a write to the first node, as another node's router does.
    async fn send(&self, write: &ItemWrite, request_id: u128) -> Result<WriteOutcome, Refusal> {
        let (request_id, deadline_millis) = (RequestId(request_id), 3_000);
        let message = WriteMessage { request_id, deadline_millis, ..self.counters.message(write) };
        self.counters.nodes.nodes[0].items.write_for_router(message).await?.into_outcome()
    }

    /// Counts in the item and in `other`, in a transaction that their own group coordinates.
    async fn transact(&self, other: &str, request_id: u128) -> Result<(), Refusal> {
        let action = |pk| {
            let write = self.counters.message(&self.counters.count(pk, 0, None));
            ActionMessage { write, check_only: false }
        };
        let run = TransactionRequest::Run(RunMessage {
            request_id: RequestId(request_id),
            record: request_id,
            fingerprint: 0,
            coordinator: GROUPS[0],
            actions: vec![action(other), action(&self.pk)],
            deadline_millis: 3_000,
        });
        self.counters.nodes.nodes[0].transactions.transaction_for_router(run).await.map(drop)
    }

    async fn end(self) -> Counter {
        let last = self.counters.read(&self.counters.nodes.nodes[1], &self.pk).await.unwrap();
        self.counters.nodes.stop().await;
        last
    }
}

#[test]
fn waiting_writes_share_an_entry_and_each_sees_the_one_before() {
    simulate(async {
        for (level, entries) in [(FormatLevel::NEWEST, 1), (FormatLevel::FIGURES, 3)] {
            let hot = Hot::begin(level).await;
            let conditions = [FALSE, None, FALSE, Some("n = :one"), Some("n = :one"), None];
            let writes = Vec::from_iter((1..).zip(conditions).map(|(id, it)| hot.count(id, it)));
            let (answers, logged) = hot.write_all(&writes).await;
            let seen = |answer| {
                let Counter { count, id } = Counter::seen_by(answer).unwrap();
                (answer.is_ok(), count, id)
            };
            let (no, yes) = (false, true);
            assert_eq!(
                Vec::from_iter(answers.iter().map(seen)),
                [(no, 0, 0), (yes, 1, 2), (no, 1, 2), (yes, 2, 4), (no, 2, 4), (yes, 3, 6)]
            );
            assert_eq!(logged, entries);
            assert_eq!(hot.end().await, Counter { count: 3, id: 6 });
        }
    });
}

#[test]
fn a_round_is_bounded_in_writes_and_in_bytes() {
    simulate(async {
        let hot = Hot::begin(FormatLevel::NEWEST).await;
        let small = Vec::from_iter((0..400).map(|id| hot.count(id, None)));
        let (answers, entries) = hot.write_all(&small).await;
        let mut counts =
            Vec::from_iter(answers.iter().flat_map(Counter::seen_by).map(|it| it.count));
        counts.sort_unstable();
        assert_eq!((counts, entries), (Vec::from_iter(1..=400), 4));
        // With its stream record, each write has 20 KB.
        let put = |number| {
            let value = format!("{number}").repeat(10_000);
            write(&hot.counters.table, &hot.pk, Some(&[("v", &value)]))
        };
        let (answers, entries) = hot.write_all(&Vec::from_iter((0..9).map(put))).await;
        assert!(answers.iter().all(Result::is_ok));
        assert_eq!(entries, 3);
        hot.counters.nodes.stop().await;
    });
}

/// The state machine would skip the second attempt, and the third write would keep its effect.
async fn count_after_a_retry_beside_its_first_attempt() -> u64 {
    let hot = Hot::begin(FormatLevel::NEWEST).await;
    let (retried, other) = (hot.count(1, None), hot.count(2, None));
    let attempts = [(&retried, 7), (&retried, 7), (&other, 8)];
    let (answers, _) = hot.queued(join_all(attempts.map(|(it, id)| hot.send(it, id)))).await;
    assert_eq!(answers[0], answers[1]);
    hot.end().await.count
}

#[test]
fn a_retry_that_waits_beside_its_first_attempt_counts_once() {
    assert_eq!(simulate(count_after_a_retry_beside_its_first_attempt()), 2);
    faults::set(Some(Fault::RetryInSameRound));
    let count = simulate(count_after_a_retry_beside_its_first_attempt());
    assert_eq!(count, 3, "the planted bug is not caught");
}

#[test]
fn a_write_whose_caller_has_gone_is_dropped_and_holds_nobody_up() {
    simulate(async {
        let hot = Hot::begin(FormatLevel::NEWEST).await;
        let writes = [1, 2, 3].map(|id| hot.count(id, None));
        // The first caller leaves while it waits. The second leaves while its round is in flight.
        let time_limit = [MOMENT / 2, MOMENT + Duration::from_millis(1), MOMENT * 100];
        let send = |at: usize| timeout(time_limit[at], hot.send(&writes[at], at as u128));
        let (answers, entries) = hot.queued(join_all([0, 1, 2].map(send))).await;
        assert!(matches!(answers[..], [Err(_), Err(_), Ok(Ok(_))]), "{answers:?}");
        assert_eq!((entries, hot.end().await), (1, Counter { count: 2, id: 3 }));
    });
}

#[test]
fn a_lost_round_has_no_effect_and_answers_nobody() {
    simulate(async {
        let hot = Hot::begin(FormatLevel::NEWEST).await;
        let writes = [hot.count(1, None), hot.count(2, FALSE), hot.count(3, None)];
        hot.counters.nodes.cut_off(0, true);
        let attempts = join_all((1..).zip(&writes).map(|(id, write)| hot.send(write, id)));
        let (answers, _) = hot.queued(attempts).await;
        let refusals = [Refusal::Unknown, Refusal::NotExecuted, Refusal::Unknown];
        assert_eq!(answers, refusals.map(Err));
        hot.counters.nodes.cut_off(0, false);
        sleep(Duration::from_secs(1)).await;
        assert_eq!(hot.end().await, Counter::default());
    });
}

#[test]
fn transactions_and_single_writes_of_a_hot_item_share_an_entry() {
    simulate(async {
        let hot = Hot::begin(FormatLevel::NEWEST).await;
        let orders = Vec::from_iter(hot.counters.keys_in(GROUPS[0]).skip(1).take(8));
        // Two transactions have each order, so the round also has to share those items.
        let transactions = (1..=16).zip(orders.iter().cycle()).map(|(id, it)| hot.transact(it, id));
        let single = hot.count(0, None);
        let all = join(join_all(transactions), hot.send(&single, 99));
        let ((answers, written), entries) = hot.queued(all).await;
        assert!(answers.iter().all(Result::is_ok) && written.is_ok(), "{answers:?}");
        assert_eq!(entries, 1);
        for order in &orders {
            let counter = hot.counters.read(&hot.counters.nodes.nodes[2], order).await.unwrap();
            assert_eq!(counter.count, 2);
        }
        assert_eq!(hot.end().await.count, 17);
    });
}

/// Replicas would skip the refused transaction, and the single write would keep its effect.
async fn count_after_a_refusal_beside_a_waiting_transaction() -> (u64, bool) {
    let hot = Hot::begin(FormatLevel::NEWEST).await;
    let (order, single) = (hot.counters.keys_in(GROUPS[0]).nth(1).unwrap(), hot.count(0, None));
    let refusal = async {
        // The refusal is in the log, and not yet applied, when the round begins.
        sleep(MOMENT - Duration::from_millis(1)).await;
        let (group, request_id) = (GROUPS[0], RequestId(7));
        let message =
            FinalizeMessage { group, request_id, item: None, outcome: REFUSED, deadline_millis: 0 };
        hot.counters.nodes.nodes[0].cluster.finalize_as_leader(&message, soon()).await
    };
    let writes = async {
        let later = async {
            sleep(MOMENT / 2).await;
            hot.send(&single, 8).await
        };
        join(hot.transact(&order, 7), later).await
    };
    let ((_, finality), _) = hot.queued(join(writes, refusal)).await;
    (hot.end().await.count, finality == Ok(Finality::Final))
}

#[test]
fn a_transaction_whose_refusal_is_final_leaves_no_trace_in_a_round() {
    let (count, is_refused) = simulate(count_after_a_refusal_beside_a_waiting_transaction());
    assert_eq!(count, if is_refused { 1 } else { 2 });
    faults::set(Some(Fault::CallNotLatched));
    let caught = simulate(count_after_a_refusal_beside_a_waiting_transaction());
    assert_eq!(caught, (2, true), "the planted bug is not caught");
}
