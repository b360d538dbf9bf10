//! Polls a future again when it has woken itself, without going through the scheduler.
//!
//! A connection and the reader of its body run in one task and wake each other at least once for each request. Tokio treats a task
//! that wakes itself as one that yields: it puts the task into a queue and wakes another worker for it, which costs a system call
//! and often moves the task to another processor.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;

/// The future is not being polled. A wake goes to the task.
const IDLE: u8 = 0;
/// The future is being polled.
const POLLING: u8 = 1;
/// The future was woken while it was being polled.
const AGAIN: u8 = 2;

/// Most polls in a row before other tasks get their turn.
const TURNS_MAX: usize = 8;

/// Handles the wakes of one future.
pub(super) struct OwnWakes {
    shared: Arc<Shared>,
    waker: Waker,
}

#[derive(Default)]
struct Shared {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let noted =
            self.state.compare_exchange(POLLING, AGAIN, Ordering::AcqRel, Ordering::Acquire);
        if noted == Err(IDLE) {
            self.task.wake();
        }
    }
}

impl OwnWakes {
    pub(super) fn new() -> Self {
        let shared = Arc::new(Shared::default());
        let waker = Waker::from(Arc::clone(&shared));
        Self { shared, waker }
    }

    /// Calls `poll`, and calls it again while the future has woken itself. `poll` must poll the same future each time, with the
    /// context that it gets.
    pub(super) fn poll<T>(
        &self,
        cx: &mut Context<'_>,
        mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        let Shared { state, task } = &*self.shared;
        // Registered before the first poll, so that a wake right after the last one is not lost.
        task.register(cx.waker());
        let mut own = Context::from_waker(&self.waker);
        for _ in 0..TURNS_MAX {
            state.store(POLLING, Ordering::Release);
            let polled = poll(&mut own);
            if polled.is_ready() {
                state.store(IDLE, Ordering::Release);
                return polled;
            }
            let end = state.compare_exchange(POLLING, IDLE, Ordering::AcqRel, Ordering::Acquire);
            if end.is_ok() {
                return Poll::Pending;
            }
        }
        state.store(IDLE, Ordering::Release);
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_future_that_wakes_itself_is_polled_again_and_its_task_not_woken() {
        let count = Arc::new(Count::default());
        let task = Waker::from(Arc::clone(&count));
        let mut cx = Context::from_waker(&task);
        let wakes = OwnWakes::new();
        let mut polls = 0;
        let mut last = None;
        let polled = wakes.poll(&mut cx, |cx| {
            polls += 1;
            last = Some(cx.waker().clone());
            if polls < 3 {
                cx.waker().wake_by_ref();
            }
            Poll::<()>::Pending
        });
        assert!(polled.is_pending());
        assert_eq!((polls, count.0.load(Ordering::Relaxed)), (3, 0));
        // Later wakes are the task's.
        last.unwrap().wake();
        assert_eq!(count.0.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn a_future_that_never_rests_lets_others_have_their_turn() {
        let count = Arc::new(Count::default());
        let task = Waker::from(Arc::clone(&count));
        let mut polls = 0;
        let polled = OwnWakes::new().poll(&mut Context::from_waker(&task), |cx| {
            polls += 1;
            cx.waker().wake_by_ref();
            Poll::<()>::Pending
        });
        assert!(polled.is_pending());
        assert_eq!((polls, count.0.load(Ordering::Relaxed)), (TURNS_MAX, 1));
    }
}
