//! The snapshots that a leader sends to members of a group, and how far back its log goes for them.
//!
//! A member that gets a snapshot needs the log from there on. So the log is not cut behind a snapshot that is on its way;
//! `upkeep.rs` asks here. A transfer that breaks off goes on where it was: this keeps the view of the engine for a while, and
//! Raft, which asks for a snapshot at each attempt, gets the same view again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{BlockCursor, SnapshotView};
use crate::ids::NodeId;

/// How long a view is kept for a transfer without progress. While a view lives, the engine cannot free what was replaced
/// since.
const STALLED_MAX: Duration = Duration::from_secs(60);

/// The transfers of one group.
#[derive(Default)]
pub(crate) struct Outbox {
    to: Mutex<BTreeMap<NodeId, Outgoing>>,
    /// Bytes of the snapshots that members have got, as long as they still catch up from them.
    sent: Mutex<BTreeMap<NodeId, u64>>,
    /// Entries up to this index are no longer sent.
    cut_off: AtomicU64,
}

/// A snapshot on its way to one member.
#[derive(Clone)]
pub(crate) struct Outgoing {
    /// The number of the transfer, by which the member knows its blocks.
    pub(crate) number: u64,
    pub(crate) view: Arc<SnapshotView>,
    /// The next block.
    pub(crate) cursor: BlockCursor,
    /// Bytes that the member has taken.
    pub(crate) offset: u64,
    /// When it took the last of them.
    progressed: Instant,
    began: Instant,
}

impl Outgoing {
    fn is_stalled(&self) -> bool {
        self.progressed.elapsed() >= STALLED_MAX
    }

    /// Moves on behind a block that the member has taken.
    pub(crate) fn taken(&mut self, next: BlockCursor, length: u64) {
        self.cursor = next;
        self.offset += length;
        self.progressed = Instant::now();
    }
}

impl Outbox {
    /// The view of an unfinished transfer, if the log still goes on from it.
    pub(crate) fn view(&self) -> Option<Arc<SnapshotView>> {
        let to = self.to.lock();
        let mut usable = to
            .values()
            .filter(|outgoing| !outgoing.is_stalled() && self.reaches(outgoing.view.last_index()));
        usable.next().map(|outgoing| outgoing.view.clone())
    }

    /// The transfer of `view` to a member: the one that broke off, or a new one under `number`. A new transfer counts only
    /// after [`Outbox::note`], so that a member that does not answer holds nothing up.
    pub(crate) fn begin(&self, to: NodeId, view: &Arc<SnapshotView>, number: u64) -> Outgoing {
        let known = self.to.lock().get(&to).cloned();
        let known = known.filter(|outgoing| Arc::ptr_eq(&outgoing.view, view));
        known.unwrap_or_else(|| Outgoing {
            number,
            view: view.clone(),
            cursor: BlockCursor::default(),
            offset: 0,
            progressed: Instant::now(),
            began: Instant::now(),
        })
    }

    /// Notes how far a transfer is.
    pub(crate) fn note(&self, to: NodeId, outgoing: &Outgoing) {
        let mut sent = self.sent.lock();
        let most = sent.entry(to).or_default();
        *most = (*most).max(outgoing.offset);
        self.to.lock().insert(to, outgoing.clone());
    }

    /// Forgets a transfer that has ended, or that the member does not continue.
    pub(crate) fn end(&self, to: NodeId) {
        self.to.lock().remove(&to);
    }

    /// Returns the receiver of each transfer, with the bytes that it has taken and the time since the transfer began.
    pub(crate) fn progress(&self) -> Vec<(NodeId, (u64, Duration))> {
        self.to
            .lock()
            .iter()
            .map(|(to, outgoing)| (*to, (outgoing.offset, outgoing.began.elapsed())))
            .collect()
    }

    /// Forgets all transfers.
    pub(crate) fn end_all(&self) {
        self.to.lock().clear();
    }

    /// Forgets transfers without progress.
    pub(crate) fn expire(&self) {
        self.to.lock().retain(|_, outgoing| !outgoing.is_stalled());
    }

    /// The last log index of the snapshot that is on its way to `to`, if any.
    pub(crate) fn last_index(&self, to: NodeId) -> Option<u64> {
        let all = self.to.lock();
        let outgoing = all.get(&to).filter(|outgoing| !outgoing.is_stalled());
        outgoing.map(|outgoing| outgoing.view.last_index())
    }

    /// Bytes of the snapshot that `to` was sent and has not caught up from.
    pub(crate) fn sent_bytes(&self, to: NodeId) -> u64 {
        self.sent.lock().get(&to).copied().unwrap_or(0)
    }

    /// Notes that a member has caught up, or is gone.
    pub(crate) fn forget_sent(&self, to: NodeId) {
        self.sent.lock().remove(&to);
    }

    /// Stops serving entries up to `log_index` to any member, so that they can be purged.
    pub(crate) fn cut_off(&self, log_index: u64) {
        self.cut_off.fetch_max(log_index, Ordering::AcqRel);
    }

    /// Whether the log still serves a member that has the entries up to `log_index`.
    pub(crate) fn reaches(&self, log_index: u64) -> bool {
        log_index >= self.cut_off.load(Ordering::Acquire)
    }
}
