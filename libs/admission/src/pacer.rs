//! Keeps the requests of one flow from filling the runtime's run queue.
//!
//! The runtime polls its tasks in turn. Behind a hundred long queries, a heartbeat or a small read would wait for a hundred time slices.
//! So a request needs a *turn* of its flow to begin a poll, and a flow has as many turns as the runtime has threads. After a quantum of
//! work, the flow lets the runtime poll its sockets and its other tasks. The flow loses no processor time if nothing else is ready.
//! The turn passes on as the poll begins, because a poll may wait for the disk while another thread takes over its worker.
//!
//! The oldest request gets the next turn. So requests finish one after another, and a waiting one has cost nothing when its client leaves.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::yield_now;
use tokio::time::Instant;

/// A shorter poll is not counted. Such a request costs little more than receiving it does.
const CHEAP: Duration = Duration::from_micros(50);
/// The work between two yields. A yield costs a system call.
const QUANTUM: Duration = Duration::from_micros(250);

/// The turns of one flow.
#[derive(Debug)]
pub struct Pacer {
    next_id: AtomicU64,
    turns: Mutex<Turns>,
}

#[derive(Debug)]
struct Turns {
    /// It is zero while requests wait.
    free: usize,
    /// The work since the last yield.
    spent: Duration,
    waiting: BTreeMap<u64, Waker>,
    /// The requests that were given a turn, and have not woken yet.
    granted: BTreeSet<u64>,
}

/// A request's claim to one turn. Dropping it passes the turn on.
struct Claim<'a> {
    pacer: &'a Pacer,
    id: u64,
    has_turn: bool,
}

impl Pacer {
    /// Returns a pacer for a runtime with this many threads.
    #[must_use]
    pub fn new(threads: usize) -> Self {
        let (waiting, granted) = Default::default();
        let turns = Turns { free: threads.max(1), spent: Duration::ZERO, waiting, granted };
        Self { next_id: AtomicU64::new(0), turns: Mutex::new(turns) }
    }

    /// Runs `work` in this flow's turns. A task may have only one such call at a time, because its calls would keep waking each other.
    ///
    /// After each poll, `polled` gets the time since the request became ready.
    pub async fn run<F: Future>(
        &self,
        mut work: Pin<&mut F>,
        mut polled: impl FnMut(Duration),
    ) -> F::Output {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        loop {
            let ready = Instant::now();
            let mut claim = Claim { pacer: self, id, has_turn: false };
            if poll_fn(|context| claim.poll(context.waker())).await {
                yield_now().await;
            }
            drop(claim);
            let began = Instant::now();
            let progress = poll_fn(|context| Poll::Ready(work.as_mut().poll(context))).await;
            let spent = began.elapsed();
            polled(began - ready + spent);
            if spent >= CHEAP {
                self.turns.lock().spent += spent;
            }
            if let Poll::Ready(output) = progress {
                return output;
            }
            // `work` has registered the task's waker, so the next poll of this future is its wake.
            let mut is_woken = false;
            poll_fn(|_| match std::mem::replace(&mut is_woken, true) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            })
            .await;
        }
    }
}

impl Claim<'_> {
    /// Takes a turn. The result says whether the request must yield before it uses the turn.
    fn poll(&mut self, waker: &Waker) -> Poll<bool> {
        let mut turns = self.pacer.turns.lock();
        if !turns.granted.remove(&self.id) {
            if turns.free == 0 {
                turns.waiting.insert(self.id, waker.clone());
                return Poll::Pending;
            }
            turns.free -= 1;
        }
        self.has_turn = true;
        let must_yield = turns.spent >= QUANTUM;
        if must_yield {
            turns.spent = Duration::ZERO;
        }
        Poll::Ready(must_yield)
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        let mut turns = self.pacer.turns.lock();
        if !self.has_turn && !turns.granted.remove(&self.id) {
            turns.waiting.remove(&self.id);
            return;
        }
        let Some((next, waker)) = turns.waiting.pop_first() else {
            turns.free += 1;
            return;
        };
        turns.granted.insert(next);
        drop(turns);
        waker.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;

    use futures::FutureExt as _;
    use tokio::task::JoinSet;

    use super::*;

    /// Starts 20 requests of 5 slices each. Each slice notes the number of its request in `log`.
    fn long_requests(pacer: &Arc<Pacer>, log: &Arc<Mutex<Vec<usize>>>) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for number in 0..20 {
            let (pacer, log) = (Arc::clone(pacer), Arc::clone(log));
            tasks.spawn(async move {
                let work = async {
                    for _ in 0..5 {
                        std::thread::sleep(QUANTUM);
                        log.lock().push(number);
                        yield_now().await;
                    }
                };
                pacer.run(pin!(work), drop).await;
            });
        }
        tasks
    }

    #[tokio::test]
    async fn another_task_waits_for_few_slices_and_old_requests_finish_first() {
        let (pacer, log) = (Arc::new(Pacer::new(1)), Arc::default());
        let mut tasks = long_requests(&pacer, &log);
        let seen = Arc::clone(&log);
        tasks.spawn(async move {
            let mut before = 0;
            while before < 100 {
                yield_now().await;
                let after = seen.lock().len();
                assert!(after - before <= 3, "{} slices in a row", after - before);
                before = after;
            }
        });
        tasks.join_all().await;
        let log = log.lock();
        let first_done = log.iter().rposition(|number| *number == 0);
        assert!(first_done < log.iter().position(|number| *number == 10), "{log:?}");
    }

    #[tokio::test]
    async fn requests_that_are_dropped_at_any_point_leave_their_turns() {
        let pacer = Arc::new(Pacer::new(2));
        for yields in 0..6 {
            let mut tasks = long_requests(&pacer, &Arc::default());
            for _ in 0..yields {
                yield_now().await;
            }
            tasks.shutdown().await;
            let turns = pacer.turns.lock();
            assert_eq!((turns.free, turns.waiting.len(), turns.granted.len()), (2, 0, 0));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_poll_that_waits_for_the_disk_holds_up_no_other_request() {
        let pacer = Pacer::new(1);
        let meanwhile = async { pacer.run(pin!(async { "done" }), drop).now_or_never() };
        assert_eq!(pacer.run(pin!(meanwhile), drop).await, Some("done"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_cheap_request_does_not_wait() {
        let pacer = Pacer::new(1);
        for number in 0..100 {
            assert_eq!(pacer.run(pin!(async { number }), drop).now_or_never(), Some(number));
        }
    }
}
