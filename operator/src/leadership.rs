//! Whether this operator leads. The election sets it, and every client checks it before a write.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// The time until which this operator leads. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Leadership {
    until: Arc<Mutex<Option<Instant>>>,
}

impl Leadership {
    /// How much longer this operator leads; nothing if it does not.
    pub fn remaining(&self) -> Option<Duration> {
        let until = (*self.until.lock())?;
        until.checked_duration_since(Instant::now()).filter(|remaining| !remaining.is_zero())
    }

    /// Notes that this operator leads up to `until`.
    pub fn extend(&self, until: Instant) {
        *self.until.lock() = Some(until);
    }

    /// Notes that this operator no longer leads, so its clients refuse to write.
    pub fn end(&self) {
        *self.until.lock() = None;
    }
}
