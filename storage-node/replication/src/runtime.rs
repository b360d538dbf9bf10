//! The runtime that openraft runs on: tokio, with random numbers that a simulation can seed.
//!
//! Openraft does not report a panic in one of its tasks, so [`supervise`] does. Everything else but the random numbers is openraft's own tokio runtime. On a thread with a seed, random numbers follow from the
//! seed, so that election timeouts repeat in a simulation.

use std::cell::RefCell;
use std::convert::Infallible;
use std::future::Future;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use openraft::type_config::AsyncRuntime;
use openraft::{OptionalSend, TokioRuntime};
use rand::rngs::StdRng;
use rand::{SeedableRng as _, TryRng};

thread_local! {
    static SEEDED: RefCell<Option<StdRng>> = const { RefCell::new(None) };
}

type OnPanic = Arc<dyn Fn() + Send + Sync>;

tokio::task_local! {
    static ON_PANIC: OnPanic;
}

/// Runs `start`. Calls `on_panic` when a task panics that openraft spawns from there, directly or through other tasks.
pub(crate) async fn supervise<T>(
    on_panic: impl Fn() + Send + Sync + 'static,
    start: impl Future<Output = T>,
) -> T {
    ON_PANIC.scope(Arc::new(on_panic), start).await
}

/// Makes Raft's random timeouts on this thread follow from `seed`. For simulations, which run on one thread.
pub fn seed_randomness_of_this_thread(seed: u64) {
    SEEDED.with_borrow_mut(|seeded| *seeded = Some(StdRng::seed_from_u64(seed)));
}

#[derive(Debug)]
pub(crate) struct RaftRuntime(TokioRuntime);

pub(crate) struct ThreadRandom;

impl ThreadRandom {
    fn with<T>(act: impl FnOnce(&mut dyn rand::Rng) -> T) -> T {
        SEEDED.with_borrow_mut(|seeded| match seeded {
            Some(seeded) => act(seeded),
            None => act(&mut unseeded()),
        })
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "openraft draws from a thread, it takes no parameter"
)]
fn unseeded() -> rand::rngs::ThreadRng {
    rand::rng()
}

impl TryRng for ThreadRandom {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(Self::with(|random| random.next_u32()))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(Self::with(|random| random.next_u64()))
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        Self::with(|random| random.fill_bytes(bytes));
        Ok(())
    }
}

type Tokio = TokioRuntime;

impl AsyncRuntime for RaftRuntime {
    type JoinError = <Tokio as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <Tokio as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <Tokio as AsyncRuntime>::Sleep;
    type Instant = <Tokio as AsyncRuntime>::Instant;
    type TimeoutError = <Tokio as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <Tokio as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = ThreadRandom;
    type Mpsc = <Tokio as AsyncRuntime>::Mpsc;
    type Watch = <Tokio as AsyncRuntime>::Watch;
    type Oneshot = <Tokio as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <Tokio as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let Ok(on_panic) = ON_PANIC.try_with(Arc::clone) else { return Tokio::spawn(future) };
        let task = AssertUnwindSafe(Box::pin(future)).catch_unwind().map(|ended| {
            ended.unwrap_or_else(|panic| {
                ON_PANIC.with(|on_panic| on_panic());
                resume_unwind(panic)
            })
        });
        Tokio::spawn(ON_PANIC.scope(on_panic, task))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Tokio::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        Tokio::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        Tokio::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        Tokio::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        Tokio::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        ThreadRandom
    }

    fn new(threads: usize) -> Self {
        Self(Tokio::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}
