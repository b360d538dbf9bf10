//! How far the archive is in one group, as the group's leader knows it. The room `archive` does the uploads.

use std::sync::Arc;

use stator_catalog::message::archive::GroupProgress;
use stator_kit::task::boxed;
use stator_types::Hlc;
use tokio::sync::{RwLock, watch};
use tokio::time::Instant;

use crate::faults::{self, Fault};

/// What the archive's tasks for one group share on its leader.
#[derive(Default)]
pub struct GroupArchive {
    /// The latest timestamp that somebody waits for.
    pub wanted: watch::Sender<Hlc>,
    /// How far the group's changes are in the backup store.
    pub reached: watch::Sender<Reached>,
    /// Commands that remove records hold it for reading until their outcome is settled. Whoever reads anew what is left, or closes a
    /// partition for ever, holds it for writing.
    pub removing: Arc<RwLock<()>>,
    /// Until when this node admits no write, so that a stopping cluster can complete its archive.
    paused_until: watch::Sender<Option<Instant>>,
}

impl GroupArchive {
    /// Makes this node admit no write before `until`, also if it becomes the leader only later.
    pub fn pause_writes(&self, until: Instant) {
        self.paused_until.send_modify(|held| *held = Some(until).max(*held));
    }

    /// Waits until writes are paused.
    #[boxed]
    pub async fn writes_paused(&self) {
        // `self` has the sender, so the channel is open.
        let _is_open = self.paused_until.subscribe().wait_for(is_ahead).await.is_ok();
    }

    pub(crate) fn are_writes_paused(&self) -> bool {
        is_ahead(&self.paused_until.borrow()) && !faults::has(Fault::WritesNotPaused)
    }
}

fn is_ahead(until: &Option<Instant>) -> bool {
    until.is_some_and(|until| Instant::now() < until)
}

/// How far a group is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reached {
    /// The term of this node in which it was found out. No leader's term is 0.
    pub term: u64,
    /// The progress that the group has published.
    pub progress: GroupProgress,
    /// The group has had no change between its published progress and this timestamp. It publishes this only on request.
    pub idle_through: Hlc,
    /// Set during a leader's first round, in which it does not know the idle time that earlier leaders have reported.
    /// Until this moment, requests for the idle time wait for that round.
    pub idle_unknown_until: Option<Instant>,
}
