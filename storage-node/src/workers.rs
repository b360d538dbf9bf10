//! The node's runtime, which uses one worker while one is enough (ADR 0084).
//!
//! tokio wakes a parked worker whenever a task wakes two others. Under light load that worker finds nothing to do, and costs a third of
//! a write's system calls. So an idle worker goes into the *reserve*: it blocks inside a task, where tokio does not try to wake it.
//! The whole reserve returns as soon as a worker stays busy.

use std::cell::Cell;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicIsize, AtomicU64};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::Instant;

/// A worker compares its busy time with [`Timing::busy_max`] after this many polls.
const POLLS_PER_CHECK: u64 = 64;

thread_local! {
    /// The polls of this worker since it was last parked. Only a build with `tokio_unstable` counts them, so no other has a reserve.
    static POLLS: Cell<u64> = const { Cell::new(0) };
    /// When this worker was last unparked.
    static UNPARKED_AT: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// A runtime with a reserve.
#[derive(Debug)]
pub struct Workers {
    runtime: Runtime,
    reserve: Arc<Reserve>,
}

#[derive(Clone, Copy, Debug)]
struct Timing {
    /// A worker that polls for this long without a park releases the reserve.
    busy_max: Duration,
    /// If a worker is awake, and none parks or unparks for this long, the reserve is released. This detects a task that blocks its worker.
    watch: Duration,
    /// After a release for load, no worker goes into the reserve for this long.
    pause: Duration,
    /// The longest stay in the reserve. It bounds the delay of a task, should a later tokio leave one with such a worker.
    stay_max: Duration,
}

#[derive(Debug)]
struct Reserve {
    timing: Timing,
    /// The workers that are neither parked nor in the reserve. It is too low while the runtime starts.
    awake: AtomicIsize,
    /// The number of parks and unparks so far.
    transitions: AtomicU64,
    /// Whether a task for [`Reserve::enter`] waits for its poll.
    is_offered: AtomicBool,
    state: Mutex<State>,
    released: Condvar,
}

#[derive(Debug)]
struct State {
    phase: Phase,
    /// The workers in the reserve.
    members: usize,
    releases: u64,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// Workers may go into the reserve from this time on.
    OpenFrom(Instant),
    /// The runtime shuts down.
    Closed,
}

impl Timing {
    const DEFAULT: Self = Self {
        busy_max: Duration::from_millis(2),
        watch: Duration::from_millis(10),
        pause: Duration::from_secs(1),
        stay_max: Duration::from_secs(1),
    };
}

impl Workers {
    /// Starts as many workers as tokio's default.
    ///
    /// # Errors
    /// If the process has no file descriptors left.
    pub fn start() -> io::Result<Self> {
        Self::start_with(Builder::new_multi_thread(), Timing::DEFAULT)
    }

    /// Runs `future` on this thread until it ends.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        self.runtime.block_on(future)
    }

    fn start_with(mut builder: Builder, timing: Timing) -> io::Result<Self> {
        let reserve = Arc::new(Reserve::new(timing));
        #[cfg(tokio_unstable)]
        {
            let [parks, unparks, polls] = [(); 3].map(|()| Arc::clone(&reserve));
            builder
                .on_thread_park(move || parks.before_park())
                .on_thread_unpark(move || unparks.after_unpark())
                .on_before_task_poll(move |_| polls.before_poll());
        }
        let runtime = builder.enable_all().build()?;
        reserve.awake.fetch_add(runtime.metrics().num_workers().cast_signed(), SeqCst);
        Ok(Self { runtime, reserve })
    }
}

impl Drop for Workers {
    /// The runtime's shutdown waits for all workers.
    fn drop(&mut self) {
        self.reserve.release(&mut self.reserve.state.lock(), Phase::Closed);
    }
}

impl State {
    fn is_open(&self) -> bool {
        matches!(self.phase, Phase::OpenFrom(from) if from <= Instant::now())
    }
}

#[cfg_attr(not(tokio_unstable), expect(dead_code, reason = "tokio calls no hook"))]
impl Reserve {
    fn new(timing: Timing) -> Self {
        let state = State { phase: Phase::OpenFrom(Instant::now()), members: 0, releases: 0 };
        let (awake, transitions, is_offered, released) = Default::default();
        Self { timing, awake, transitions, is_offered, state: Mutex::new(state), released }
    }

    /// Offers a place in the reserve, if another worker is awake. The hook itself must not block, because tokio counts this worker
    /// as searching for tasks, and wakes no other one meanwhile.
    fn before_park(self: &Arc<Self>) {
        self.transitions.fetch_add(1, Relaxed);
        let has_company = self.awake.fetch_sub(1, SeqCst) > 1;
        if has_company && self.state.lock().is_open() && !self.is_offered.swap(true, Relaxed) {
            let reserve = Arc::clone(self);
            drop(Handle::current().spawn(async move { reserve.enter() }));
        }
    }

    fn after_unpark(&self) {
        self.transitions.fetch_add(1, Relaxed);
        self.awake.fetch_add(1, SeqCst);
        POLLS.set(0);
        UNPARKED_AT.set(Some(Instant::now()));
    }

    fn before_poll(&self) {
        POLLS.set(POLLS.get() + 1);
        if POLLS.get().is_multiple_of(POLLS_PER_CHECK)
            && UNPARKED_AT.get().is_some_and(|at| at.elapsed() > self.timing.busy_max)
        {
            self.release_for_load(&mut self.state.lock());
        }
    }

    /// Blocks this worker until the next release, if that delays no task.
    fn enter(&self) {
        self.is_offered.store(false, Relaxed);
        // A task that has yielded in an earlier poll waits in a list that only this worker empties.
        if POLLS.get() != 1 {
            return;
        }
        // No other worker can steal from the LIFO slot. This empty task moves the slot's task into the run queue.
        drop(Handle::current().spawn(async {}));
        let mut state = self.state.lock();
        // Before the other worker parks, it steals from this run queue and takes over the I/O driver.
        let leave = |awake: isize| (awake > 1).then(|| awake - 1);
        if !state.is_open() || self.awake.fetch_update(SeqCst, SeqCst, leave).is_err() {
            return;
        }
        state.members += 1;
        let (is_first, releases, entered_at) = (state.members == 1, state.releases, Instant::now());
        while state.releases == releases {
            if !is_first {
                self.released.wait(&mut state);
                continue;
            }
            let transitions = self.transitions.load(Relaxed);
            if !self.released.wait_for(&mut state, self.timing.watch).timed_out() {
                continue;
            }
            if self.awake.load(SeqCst) > 0 && self.transitions.load(Relaxed) == transitions {
                self.release_for_load(&mut state);
            } else if entered_at.elapsed() >= self.timing.stay_max {
                let phase = state.phase;
                self.release(&mut state, phase);
            }
        }
        drop(state);
        self.awake.fetch_add(1, SeqCst);
        UNPARKED_AT.set(Some(Instant::now()));
    }

    fn release_for_load(&self, state: &mut State) {
        if let Phase::OpenFrom(_) = state.phase {
            self.release(state, Phase::OpenFrom(Instant::now() + self.timing.pause));
        }
    }

    fn release(&self, state: &mut State, phase: Phase) {
        *state = State { phase, members: 0, releases: state.releases + 1 };
        self.released.notify_all();
    }
}

#[cfg(test)]
#[cfg(tokio_unstable)]
mod tests;
