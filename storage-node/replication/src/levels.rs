//! Which formats all nodes of the cluster know.

use std::sync::atomic::{AtomicBool, Ordering};

/// What replication may write beyond format level 3.
#[derive(Debug, Default)]
pub(crate) struct Levels {
    has_level_4: AtomicBool,
}

impl Levels {
    pub(crate) fn enable_level_4(&self) {
        self.has_level_4.store(true, Ordering::Relaxed);
    }

    /// Whether a command may add to counters.
    pub(crate) fn has_counters(&self) -> bool {
        self.has_level_4.load(Ordering::Relaxed)
    }

    /// Whether a log entry may have several commands.
    pub(crate) fn shares_entries(&self) -> bool {
        self.has_level_4.load(Ordering::Relaxed)
    }
}
