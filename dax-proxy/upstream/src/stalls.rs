//! Notices that the process has stood still, as when it is frozen or its virtual machine is paused.
//!
//! Requests wait in their sockets meanwhile. Their clients give up, and write newer items through other nodes. So after a stall,
//! the node sends no write that may be from before it.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stator_kit::task::TaskOwner;
use tokio::time::{Instant, sleep};
use tracing::warn;

/// A pause of this length is a stall. By then another node has taken over, if there is one.
pub const STALL: Duration = Duration::from_secs(3);
const TICK: Duration = Duration::from_millis(100);
/// The ticks of the runtime that the node needs after a stall to read the requests that have waited. They are counted instead
/// of timed, because a node that wakes up may be short of processor time.
const DRAINING_TICKS: u32 = 3;

/// Tells whether a request may be from before a stall. It has no state unless [`Stalls::watch`] runs.
#[derive(Default)]
pub struct Stalls(Mutex<Option<Watch>>);

struct Watch {
    /// When the watching thread last ran.
    beat: Instant,
    backlog: Backlog,
}

/// The requests that have waited through the last stall.
#[derive(Clone, Copy)]
enum Backlog {
    /// There was no stall.
    None,
    Draining {
        ticks_left: u32,
    },
    /// They had all been read at this moment.
    Drained(Instant),
}

impl Stalls {
    /// Watches for stalls until the future is dropped.
    ///
    /// A thread of its own notices them. A task would also be late while a large request is parsed, and that request would
    /// then be refused at every attempt.
    pub async fn watch(self: Arc<Self>, tasks: TaskOwner) {
        struct Watching(Arc<Stalls>);
        impl Drop for Watching {
            fn drop(&mut self) {
                *self.0.0.lock() = None;
            }
        }
        *self.0.lock() = Some(Watch { beat: Instant::now(), backlog: Backlog::None });
        let watching = Watching(Arc::clone(&self));
        let _thread = tasks.spawn_blocking("stall detector", move || {
            while self.beat(Instant::now()) {
                std::thread::sleep(TICK);
            }
        });
        loop {
            sleep(TICK).await;
            watching.0.tick(Instant::now());
        }
    }

    /// Whether a request that the node began to read at `received` may have waited through a stall.
    pub fn has_delayed(&self, received: Instant, now: Instant) -> bool {
        self.0.lock().as_ref().is_some_and(|watch| {
            now >= watch.beat + STALL
                || match watch.backlog {
                    Backlog::None => false,
                    Backlog::Draining { .. } => true,
                    Backlog::Drained(drained) => received < drained,
                }
        })
    }

    /// Records that the process runs. Returns `false` when the watch has ended.
    fn beat(&self, now: Instant) -> bool {
        let mut watch = self.0.lock();
        let Some(watch) = watch.as_mut() else { return false };
        let pause = now - std::mem::replace(&mut watch.beat, now);
        if pause >= STALL {
            warn!(?pause, "the process has stalled: it refuses the writes that have waited");
            watch.backlog = Backlog::Draining { ticks_left: DRAINING_TICKS };
        }
        true
    }

    /// Records that the runtime has polled its sockets.
    fn tick(&self, now: Instant) {
        if let Some(Watch { backlog, .. }) = self.0.lock().as_mut()
            && let Backlog::Draining { ticks_left } = *backlog
        {
            *backlog = match ticks_left {
                1 => Backlog::Drained(now),
                _ => Backlog::Draining { ticks_left: ticks_left - 1 },
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_delayed_from_the_start_of_a_stall_until_its_backlog_is_read() {
        let start = Instant::now();
        let stalls = Stalls(Mutex::new(Some(Watch { beat: start, backlog: Backlog::None })));
        assert!(!stalls.has_delayed(start, start + STALL - TICK));
        let mut now = start + STALL;
        for _ in 0..DRAINING_TICKS {
            assert!(stalls.has_delayed(now, now), "also before the thread has noticed");
            now += TICK;
            stalls.beat(now);
            stalls.tick(now);
        }
        assert!(stalls.has_delayed(start, now) && !stalls.has_delayed(now, now));
    }
}
