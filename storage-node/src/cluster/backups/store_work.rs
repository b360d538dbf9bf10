//! Pending requests for two tasks of the meta group's leader: `history.rs` and `check.rs`.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::backup_files::check::Depth;
use crate::cluster::catalog::rows::{SubjectRow, TableId};

/// How far the checks of this leader are, in milliseconds since 1970.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::cluster) struct CheckTimes {
    /// When the last complete pass began.
    pub(in crate::cluster) complete: Option<u64>,
    /// Since when a pass is due.
    pub(in crate::cluster) due: Option<u64>,
}

/// Requests that a task serves together. Later ones merge into earlier ones, so they take no more memory.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Inbox<T> {
    waiting: Mutex<T>,
    wake: Notify,
}

impl<T: Default> Inbox<T> {
    pub(in crate::cluster) fn add(&self, change: impl FnOnce(&mut T)) {
        change(&mut self.waiting.lock());
        self.wake.notify_one();
    }

    pub(in crate::cluster) fn take(&self) -> T {
        std::mem::take(&mut self.waiting.lock())
    }

    /// Returns when something was added since it last returned.
    pub(in crate::cluster) async fn woken(&self) {
        self.wake.notified().await;
    }
}

/// What is asked of the task that keeps the history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::cluster) struct Demand {
    /// Somebody waits for a marker with at least this sequence number.
    pub(in crate::cluster) sequence: u64,
    pub(in crate::cluster) reach: u64,
    pub(in crate::cluster) looks: bool,
    /// The number of a history in which a group has found another writer.
    pub(in crate::cluster) other_writer: Option<u32>,
    /// The number of a history whose missing files an administrator has given up.
    pub(in crate::cluster) given_up: Option<u32>,
}

/// What is asked of the task that checks the files.
#[derive(Debug, Default)]
pub(in crate::cluster) struct CheckRequests {
    pub(in crate::cluster) all: Option<Depth>,
    /// When that was requested, by the clock of the node that was asked.
    pub(in crate::cluster) at_millis: u64,
    /// A restore from these has failed.
    pub(in crate::cluster) suspects: BTreeSet<SubjectRow>,
}

pub(in crate::cluster) struct StoreWork {
    pub(in crate::cluster) demands: Inbox<Demand>,
    /// How the task that keeps the history has last served its demands.
    pub(in crate::cluster) outcomes: watch::Sender<Result<(), String>>,
    pub(in crate::cluster) checks: Inbox<CheckRequests>,
    pub(in crate::cluster) checked: Mutex<CheckTimes>,
    /// The current warnings, for the status.
    pub(in crate::cluster) warnings: Mutex<Vec<String>>,
    /// Bytes of the changes since the newest copy, by table, until the driver takes them.
    pub(in crate::cluster) grown: Mutex<BTreeMap<TableId, u64>>,
}

impl Default for StoreWork {
    fn default() -> Self {
        Self {
            demands: Inbox::default(),
            outcomes: watch::Sender::new(Ok(())),
            checks: Inbox::default(),
            checked: Mutex::default(),
            warnings: Mutex::default(),
            grown: Mutex::default(),
        }
    }
}
