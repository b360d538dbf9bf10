//! Elects the primary: the holder of a lease in Kubernetes or in a table or, without a lease, always the first peer.
//!
//! The lease lasts [`DURATION`], to tolerate a slow API server. Failover is faster, because the lease lists [`Voucher`]s:
//! replicas that repeatedly promise not to take over for [`PROMISE`]. The holder serves only while the promises of all vouchers
//! are valid ([`Mandate`]). So a voucher may take over as soon as its own promise has expired ([`Candidate`]).
//!
//! This module defines the timing and the content of the lease. Its submodules make the decisions, without I/O or a clock.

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
pub(super) use self::mandate::Mandate;

/// How long the lease must stay unchanged before a node that is not a voucher may take it.
pub const DURATION: Duration = Duration::from_secs(15);
/// How long a node holds the lease after it has sent a renewal. It is 5% less than [`DURATION`], to allow for clock drift.
pub(super) const TENURE: Duration = Duration::from_millis(14_250);
/// How often the holder renews the lease, and how often a replica that hears from the holder reads it.
const RENEW_EVERY: Duration = Duration::from_secs(5);
/// The timeout of one call to the API server. Two timeouts, and then a slow read and write, fit into [`TENURE`].
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a replica's promise not to take over is valid.
const PROMISE: Duration = Duration::from_millis(1_500);
/// How long the holder relies on a promise, counted from its request. It is 5% less than [`PROMISE`], to allow for clock drift.
const RELIED_ON: Duration = Duration::from_millis(1_425);
/// How often the holder requests promises. A node without a valid promise reads the lease at the same interval.
pub(super) const ROUND: Duration = Duration::from_millis(250);
/// How long after a primary stops serving all session leases of its replicas have expired: their duration plus 10%.
pub(super) const LEASES_OVER: Duration = Duration::from_millis(1_100);

/// The content of the lease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseRecord {
    /// The primary's peer name; empty if the last holder has released the lease.
    pub holder: String,
    /// The random id of the holder's process; `None` if the holder has released the lease. Valid only in a [`Term::Current`].
    pub process: Option<u64>,
    /// How often a node has taken the lease. It is the epoch of the primary.
    pub transitions: u64,
    /// Which rules the last writer follows.
    pub term: Term,
    /// The holder's lists of the other nodes.
    pub roster: Roster,
}

/// Whether the last writer of the lease follows the rules of this module.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Term {
    /// It does not, so the process and the vouchers do not count. The lease is new, replaces a deleted lease whose holder may
    /// still serve, or was left by a release before 0.4.
    #[default]
    Blank,
    /// It does.
    Current,
}

/// The other nodes, as the holder of the lease lists them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    /// Names of the replicas that have applied every acknowledged write. They keep their cache entries if they take over.
    /// The holder removes a replica from this list before it acknowledges a write without that replica.
    pub in_sync: Vec<String>,
    /// The replicas that may take over as soon as their promise has expired. Valid only in a [`Term::Current`].
    pub vouchers: BTreeSet<Voucher>,
}

/// A replica that promises the holder not to take over, and in return may take over as soon as its promise has expired.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Voucher {
    /// The replica's peer name.
    pub name: String,
    /// Identifies the promises of one process. A restarted replica has forgotten its promise, so it uses a new token.
    pub token: u64,
}

/// Why the lease could not be read or written. A failed write has an unknown outcome: it may still take effect.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the lease: {0}")]
pub struct LeaseError(pub String);

/// Where the lease is kept. A write succeeds only if the lease still has the version that it names.
pub trait LeaseStore: Send + Sync {
    /// The record and its version; `None`: there is no lease.
    fn read(&self) -> BoxFuture<'_, Result<Option<(LeaseRecord, String)>, LeaseError>>;

    /// Writes the record if the lease still has `version`. A `version` of `None` creates the lease. Returns the new version, or
    /// `None` on a conflict with another write.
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
pub enum View {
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
    /// Returns the view of a node that does not hold the lease. `read_at` is when it sent the read that returned `record`.
    pub(super) fn of(record: &LeaseRecord, read_at: Instant) -> Self {
        Self::Other {
            holder: record.holder.clone(),
            read_at: Some(read_at),
            in_sync: record.roster.in_sync.clone(),
            wants_vouchers: record.term == Term::Current,
        }
    }

    /// Returns the view of a node that follows `holder` without reading a lease.
    pub(super) fn without_lease(holder: String) -> Self {
        Self::Other { holder, read_at: None, in_sync: Vec::new(), wants_vouchers: false }
    }

    /// The primary and the replicas that may take over with their entries, as the lease names them.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        let (holder, in_sync) = match self {
            Self::Other { holder, in_sync, .. } => (Some(holder), in_sync.as_slice()),
            Self::Mine | Self::Unknown => (None, [].as_slice()),
        };
        holder.into_iter().chain(in_sync)
    }

    /// Whether a peer that refuses connections is surely not the primary: the lease was read after `since`, and names
    /// it neither as the holder nor as in sync. Without a lease the refused connection has to be enough.
    pub fn rules_out(&self, peer: &str, since: Instant) -> bool {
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
