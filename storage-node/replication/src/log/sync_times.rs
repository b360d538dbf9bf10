//! How long the writer of the log waits for its disk.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Measures how long batches of the log take to become durable.
#[derive(Debug, Default)]
pub struct SyncTimes {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// When the batch began that is not durable yet.
    began: Option<Instant>,
    /// The time of the last batch that has ended.
    last: Duration,
    /// The batches that have ended since the last [`SyncTimes::take_mean`], and their time.
    batches: u32,
    total: Duration,
    /// What a test adds to each simulated sync.
    delay: Duration,
}

impl SyncTimes {
    pub(super) fn begin(&self) {
        self.state.lock().began = Some(Instant::now());
    }

    pub(super) fn end(&self) {
        let mut state = self.state.lock();
        if let Some(began) = state.began.take() {
            state.batches = state.batches.saturating_add(1);
            state.last = began.elapsed();
            state.total = state.total.saturating_add(state.last);
        }
    }

    /// How long the present batch has taken so far.
    pub fn waiting(&self) -> Option<Duration> {
        self.state.lock().began.map(|began| began.elapsed())
    }

    /// Returns the time of the last batch, or that of the present one if it is longer already.
    pub(crate) fn latest(&self) -> Duration {
        let state = self.state.lock();
        state.last.max(state.began.map(|began| began.elapsed()).unwrap_or_default())
    }

    /// The mean time of the batches since the last call. If none has ended, the time of the present one, so that a disk that
    /// hangs counts as slow.
    pub fn take_mean(&self) -> Option<Duration> {
        let mut state = self.state.lock();
        let (total, batches) =
            (std::mem::take(&mut state.total), std::mem::take(&mut state.batches));
        total.checked_div(batches).or_else(|| state.began.map(|began| began.elapsed()))
    }

    pub(super) fn simulated_delay(&self) -> Duration {
        self.state.lock().delay
    }

    /// Makes each simulated sync take `delay` longer, as on a slow disk.
    #[cfg(any(test, feature = "testing"))]
    pub fn simulate_delay(&self, delay: Duration) {
        self.state.lock().delay = delay;
    }
}
