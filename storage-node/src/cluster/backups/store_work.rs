//! Pending requests for two tasks of the meta group's leader: `history.rs` and `check.rs`.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::backup_files::check::Depth;
use crate::cluster::catalog::rows::{SubjectRow, TableId};

/// The progress of this leader's checks. Times are in milliseconds since 1970.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::cluster) struct CheckTimes {
    /// When the last complete pass began.
    pub(in crate::cluster) complete: Option<u64>,
    /// When the pending pass became due.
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

    /// Waits until a request has been added since the previous wake-up.
    pub(in crate::cluster) async fn woken(&self) {
        self.wake.notified().await;
    }
}

/// The merged requests for the history task.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::cluster) struct Demand {
    /// A caller waits for a marker with at least this sequence number.
    pub(in crate::cluster) sequence: u64,
    pub(in crate::cluster) reach: u64,
    pub(in crate::cluster) looks: bool,
    /// The number of a history in which a group has found another writer.
    pub(in crate::cluster) other_writer: Option<u32>,
    /// The number of a history whose missing files an administrator has given up.
    pub(in crate::cluster) given_up: Option<u32>,
}

/// The merged requests for the task that checks the files.
#[derive(Debug, Default)]
pub(in crate::cluster) struct CheckRequests {
    pub(in crate::cluster) all: Option<Depth>,
    /// When the full check was requested, by the clock of the node that received the request.
    pub(in crate::cluster) at_millis: u64,
    /// Backups and spans from which a restore has failed.
    pub(in crate::cluster) suspects: BTreeSet<SubjectRow>,
}

pub(in crate::cluster) struct StoreWork {
    pub(in crate::cluster) demands: Inbox<Demand>,
    /// The outcome of the history task's latest round.
    pub(in crate::cluster) outcomes: watch::Sender<Result<(), String>>,
    pub(in crate::cluster) checks: Inbox<CheckRequests>,
    pub(in crate::cluster) checked: Mutex<CheckTimes>,
    /// The current warnings, for the status.
    pub(in crate::cluster) warnings: Mutex<Vec<String>>,
    /// The schedule's contribution to `warnings`.
    pub(in crate::cluster) schedule_warnings: Mutex<Vec<String>>,
    /// Why the last check could not decrypt these backups and spans. It is no defect, so the catalog does not record it.
    pub(in crate::cluster) lacking_keys: Mutex<BTreeMap<SubjectRow, String>>,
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
            schedule_warnings: Mutex::default(),
            lacking_keys: Mutex::default(),
            grown: Mutex::default(),
        }
    }
}
