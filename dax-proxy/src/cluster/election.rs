//! Which node is the primary: the holder of a lease in Kubernetes, or always the first peer.
//!
//! The lease lasts [`DURATION`], so that the API server may be slow. A failover need not wait that long: the lease lists
//! [`Voucher`]s, replicas that keep promising not to take over for [`PROMISE`]. The holder serves only while all their promises
//! run ([`Mandate`]), and each of them may take over when its own has expired ([`Candidate`]).
//!
//! Nodes of release 0.3 promise nothing, and take any lease that has not changed for [`FORMER_DURATION`]. While one of them may
//! run, the holder is *cautious*: it keeps to that time.
//!
//! This module has the times and the content of the lease. Its submodules decide, without I/O or a clock.

mod candidate;
mod mandate;
mod promise;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::Instant;

pub(super) use self::candidate::{Attempt, Candidate, Step};
pub(super) use self::mandate::{Mandate, Probe, Wish};

/// How long the lease must stay unchanged before a node that it does not list may take it.
pub const DURATION: Duration = Duration::from_secs(15);
/// How long a node holds the lease after it has sent a renewal: a twentieth less than [`DURATION`].
pub(super) const TENURE: Duration = Duration::from_millis(14_250);
/// How often the holder renews the lease, and how often a replica that hears from the holder reads it.
const RENEW_EVERY: Duration = Duration::from_secs(5);
/// How long one call to the API server may take. [`TENURE`] has room for two that time out, and then for a slow read and write.
pub(super) const CALL_PATIENCE: Duration = Duration::from_secs(3);

/// How long a replica that has vouched does not take over.
const PROMISE: Duration = Duration::from_millis(1_500);
/// How long the holder relies on a promise after it has asked for it: a twentieth less than [`PROMISE`].
const RELIED_ON: Duration = Duration::from_millis(1_425);
/// How often the holder asks for promises, and how often a node reads the lease while no holder asks it.
pub(super) const ROUND: Duration = Duration::from_millis(250);
/// After this, no replica has a lease of a process that has stopped serving: it is a tenth longer than such a lease.
pub(super) const LEASES_OVER: Duration = Duration::from_millis(1_100);

/// How long a silent primary of release 0.3 keeps the lease.
const BRIEF_DURATION: Duration = Duration::from_millis(1_500);
/// The same for release f6d6e16 or earlier. All releases up to 0.3 also wait this long for a [`Term::Long`].
const FORMER_DURATION: Duration = Duration::from_secs(2);
/// How long a cautious holder serves after it has sent a renewal: a twentieth less than [`FORMER_DURATION`].
const CAUTIOUS_TENURE: Duration = Duration::from_millis(1_900);
/// How often a cautious holder renews the lease.
const CAUTIOUS_RENEW_EVERY: Duration = Duration::from_millis(500);

/// The content of the lease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseRecord {
    /// Name of the primary among the peers; empty if the last one has given the lease back.
    pub holder: String,
    /// A random number of the holder's process; `None` if it has given the lease back. It counts only in a [`Term::Long`].
    pub process: Option<u64>,
    /// How often a node has taken the lease. It is the epoch of the primary.
    pub transitions: u64,
    /// Which rules the last writer follows.
    pub term: Term,
    /// What the holder says of the other nodes.
    pub roster: Roster,
}

/// The rules of the node that has last written the lease.
///
/// Earlier releases write back the parts of a lease that they do not know. So only the term tells whether those parts are current.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Term {
    /// No node has written it. It is new, or replaces one that was deleted while a node held it.
    #[default]
    Blank,
    /// Release f6d6e16 or earlier.
    Former,
    /// Release 0.3.
    Brief,
    /// The rules of this module.
    Long,
}

/// The other nodes, as the holder of the lease lists them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    /// Names of the replicas that have carried out every acknowledged write, and keep their entries if they take over.
    /// Before the holder acknowledges a write without one of them, it takes that one off the list.
    pub in_sync: Vec<String>,
    /// The replicas that may take over as soon as their promise has expired. It counts only in a [`Term::Long`].
    pub vouchers: BTreeSet<Voucher>,
    /// Names of the peers that may run release 0.3, for the next holder. It counts only in a [`Term::Long`].
    pub doubted: BTreeSet<String>,
}

/// A replica that vouches for the holder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Voucher {
    /// Name among the peers.
    pub name: String,
    /// The number under which it promises. A restarted replica has forgotten its promise, so it has another number.
    pub token: u64,
}

/// Why the lease could not be read or written. After a write, its outcome is unknown, and it may still take effect.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the lease: {0}")]
pub struct LeaseError(pub String);

/// Where the lease is kept. A write succeeds only if the lease still has the version that it names.
pub trait LeaseStore: Send + Sync {
    /// The record and its version; `None`: there is no lease.
    fn read(&self) -> BoxFuture<'_, Result<Option<(LeaseRecord, String)>, LeaseError>>;

    /// Writes the record if its version is still `version`; `None`: if there is no lease. Returns the new version, or `None` if
    /// another write was faster.
    fn write(
        &self,
        record: LeaseRecord,
        version: Option<String>,
    ) -> BoxFuture<'_, Result<Option<String>, LeaseError>>;
}

/// How the nodes find their primary.
pub enum Electorate {
    /// It is the holder of the lease in this store.
    Lease(Box<dyn LeaseStore>),
    /// It is always the node of this name.
    Fixed(String),
}

/// What a node knows about the primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum View {
    /// This node was the last to write the lease, or is the fixed primary.
    Mine,
    /// Another node is the primary, as far as this one knows.
    Other {
        holder: String,
        /// A moment before the lease was last read. `None`: there is no lease, and the primary never changes.
        read_at: Option<Instant>,
        /// The replicas that may take over with their entries.
        in_sync: Vec<String>,
        /// Whether the holder asks its replicas to vouch.
        wants_vouchers: bool,
    },
    /// The lease has never been read.
    Unknown,
}

impl View {
    /// The view of a node that has read `record` after `read_at`, and does not hold the lease.
    pub(super) fn of(record: &LeaseRecord, read_at: Instant) -> Self {
        Self::Other {
            holder: record.holder.clone(),
            read_at: Some(read_at),
            in_sync: record.roster.in_sync.clone(),
            wants_vouchers: record.term == Term::Long,
        }
    }

    /// The primary and the replicas that may take over with their entries, as the lease names them.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        let (holder, in_sync) = match self {
            Self::Other { holder, in_sync, .. } => (Some(holder), in_sync.as_slice()),
            Self::Mine | Self::Unknown => (None, [].as_slice()),
        };
        holder.into_iter().chain(in_sync)
    }

    /// Whether a peer that refuses connections is surely not the primary: the lease was read after `since`, and names
    /// it neither as the holder nor as in sync. Without a lease the refused connection has to be enough.
    pub(crate) fn rules_out(&self, peer: &str, since: Instant) -> bool {
        match self {
            Self::Other { read_at: None, .. } => true,
            // The holder of a deleted lease may serve on.
            Self::Other { holder, wants_vouchers: false, .. } if holder.is_empty() => false,
            Self::Other { read_at: Some(read_at), .. } => {
                *read_at >= since && !self.names().any(|name| name == peer)
            }
            Self::Mine | Self::Unknown => false,
        }
    }
}
