use std::pin::pin;

use futures::future::join_all;
use futures::poll;
use proptest::prelude::*;
use tokio::time::{Instant, sleep};

use super::*;

const MIB: usize = 1 << 20;

fn holding(budget: &Budget, bytes: usize) -> Reservation {
    let reservation = budget.reservation();
    assert!(reservation.try_reserve(bytes), "{bytes} more in {budget:?}");
    reservation
}

/// Reservations of one size, as many as the budget gives.
fn fill(budget: &Budget, bytes: usize) -> Vec<Reservation> {
    let next = || Some(budget.reservation()).filter(|next| next.try_reserve(bytes));
    std::iter::from_fn(next).collect()
}

#[tokio::test(start_paused = true)]
async fn smaller_requests_pass_larger_ones_that_hold_the_budget_and_wait_for_it() {
    let budget = Budget::new(64 * MIB);
    let large = fill(&budget, 8 * MIB);
    let waiter = budget.reservation();
    let mut waiting = pin!(waiter.reserve(8 * MIB));
    assert!(poll!(&mut waiting).is_pending());
    let medium = fill(&budget, MIB);
    let small = fill(&budget, 64 * 1024);
    assert_eq!((large.len(), medium.len(), small.len()), (6, 8, 128));
    assert_eq!(budget.used_bytes(), budget.limit_bytes());
}

#[tokio::test(start_paused = true)]
async fn a_class_is_served_in_order_and_a_waiter_that_leaves_lets_the_next_one_in() {
    let budget = Budget::new(64 * MIB);
    let _running = holding(&budget, 30 * MIB);
    let (first, second) = (budget.reservation(), budget.reservation());
    let mut first = Box::pin(first.reserve(40 * MIB));
    assert!(poll!(&mut first).is_pending());
    let mut next = pin!(second.reserve(8 * MIB));
    assert!(poll!(&mut next).is_pending(), "it would fit, but it is not its turn");
    drop(first);
    assert_eq!(poll!(&mut next), std::task::Poll::Ready(Ok(())));
    assert_eq!((budget.used_bytes(), budget.waiting()), (38 * MIB, 0));
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_at_its_deadline_and_a_full_queue_refuses_at_once() {
    let budget = Budget::new(64 * MIB);
    let _running = holding(&budget, 40 * MIB);
    let started = Instant::now();
    let refused_after = |_| async {
        assert_eq!(budget.reservation().reserve(20 * MIB).await, Err(Exhausted));
        started.elapsed()
    };
    let times = join_all((0..QUEUE_LENGTH_MAX + 3).map(refused_after)).await;
    assert_eq!(times.iter().filter(|time| time.is_zero()).count(), 3);
    assert_eq!(times.iter().filter(|time| **time == WAIT_MAX).count(), QUEUE_LENGTH_MAX);
    assert_eq!((budget.used_bytes(), budget.waiting()), (40 * MIB, 0));
    assert_eq!(budget.counters().refusals.get(), times.len() as u64);
}

#[tokio::test(start_paused = true)]
async fn a_payer_that_fills_the_queue_holds_up_another_for_one_turn_and_gets_the_refusal() {
    let budget = Budget::new(64 * MIB);
    let (started, turn) = (Instant::now(), Duration::from_millis(1));
    let request = async |payer| {
        let reservation = budget.reservation();
        reservation.set_payer(Payer(payer));
        reservation.reserve(40 * MIB).await?;
        let waited = started.elapsed();
        sleep(turn).await;
        Ok::<_, Exhausted>(waited)
    };
    let payers = std::iter::repeat_n(1, QUEUE_LENGTH_MAX + 1).chain([2]);
    let mut waits = join_all(payers.map(request)).await;
    assert_eq!(waits.pop(), Some(Ok(2 * turn)));
    assert_eq!(waits.pop(), Some(Err(Exhausted)));
    assert!(waits.iter().all(Result::is_ok));
    assert_eq!((budget.used_bytes(), budget.waiting()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_grant_that_nobody_collects_is_released() {
    let budget = Budget::new(64 * MIB);
    let running = holding(&budget, 40 * MIB);
    let waiter = budget.reservation();
    let mut waiting = Box::pin(waiter.reserve(20 * MIB));
    assert!(poll!(&mut waiting).is_pending());
    drop(running);
    drop(waiting);
    drop(waiter);
    assert_eq!(budget.used_bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn answers_that_exist_already_wait_only_within_the_bound_of_the_queues() {
    let budget = Budget::new(64 * MIB);
    let _running = fill(&budget, MIB);
    let (first, second) = (budget.reservation(), budget.reservation());
    let mut waiting = pin!(first.keep(5 * MIB));
    assert!(poll!(&mut waiting).is_pending());
    assert_eq!(poll!(pin!(second.keep(5 * MIB))), std::task::Poll::Ready(Err(Exhausted)));
}

#[test]
fn an_answer_holds_its_bytes_until_its_last_slice_is_freed() {
    let budget = Budget::new(64 * MIB);
    let answer = holding(&budget, 10 * MIB).attach(Bytes::from(vec![0; MIB]));
    let rest = answer.slice(MIB - 1..);
    drop(answer);
    assert_eq!(budget.used_bytes(), MIB);
    drop(rest);
    assert_eq!(budget.used_bytes(), 0);
}

#[test]
fn a_request_larger_than_the_budget_runs_alone_and_what_is_forced_never_waits() {
    let budget = Budget::new(64 * MIB);
    assert_eq!(fill(&budget, 500 * MIB).len(), 1);
    let forced = budget.reservation();
    forced.force(100 * MIB);
    assert_eq!(budget.used_bytes(), 100 * MIB);
    assert!(!budget.reservation().try_reserve(1));
}

proptest! {
    /// Each step takes a millisecond, so only a deadlock can make a wait reach its deadline.
    #[test]
    fn requests_that_hold_a_part_and_wait_for_more_never_deadlock(
        requests in prop::collection::vec(prop::collection::vec(0_u32..27, 1..5), 1..40),
    ) {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        let budget = Budget::new(64 * MIB);
        let run = async |steps: &Vec<u32>| {
            let reservation = budget.reservation();
            for step in steps {
                if reservation.reserve(reservation.bytes() + (1 << step)).await.is_err() {
                    return false;
                }
                assert!(budget.used_bytes() <= budget.limit_bytes());
                sleep(Duration::from_millis(1)).await;
            }
            true
        };
        let (served, elapsed) = runtime.unwrap().block_on(async {
            let started = Instant::now();
            (join_all(requests.iter().map(&run)).await, started.elapsed())
        });
        prop_assert!(elapsed < WAIT_MAX);
        prop_assert!(served.contains(&true));
        prop_assert_eq!((budget.used_bytes(), budget.waiting()), (0, 0));
    }
}
