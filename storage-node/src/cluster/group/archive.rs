//! How far the archive is in one group (`archive`), as the group's leader knows it.

use std::sync::Arc;

use tokio::sync::{RwLock, watch};
use tokio::time::Instant;

use crate::cluster::message::archive::GroupProgress;
use crate::types::Hlc;

#[derive(Default)]
pub(in crate::cluster) struct GroupArchive {
    /// The latest timestamp that somebody waits for.
    pub(in crate::cluster) wanted: watch::Sender<Hlc>,
    pub(in crate::cluster) reached: watch::Sender<Reached>,
    /// Commands that remove records hold it for reading until their outcome is settled. Whoever reads anew what is left, or closes a
    /// partition for ever, holds it for writing.
    pub(in crate::cluster) removing: Arc<RwLock<()>>,
}

/// How far a group is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::cluster) struct Reached {
    /// The term of this node in which it was found out. No leader's term is 0.
    pub(in crate::cluster) term: u64,
    pub(in crate::cluster) progress: GroupProgress,
    /// The group has had no change between its published progress and this timestamp. It publishes this only on request.
    pub(in crate::cluster) idle_through: Hlc,
    /// Set during a leader's first round, in which it does not know the idle time that earlier leaders have reported.
    /// Until this moment, requests for the idle time wait for that round.
    pub(in crate::cluster) idle_unknown_until: Option<Instant>,
}
