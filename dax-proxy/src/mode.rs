//! What this process is: a single node, a member of a cluster, or a sidecar.

use std::sync::Arc;

use stator_dax_cluster::Cluster;
use tokio::time::Instant;

use crate::sidecar::FeedReader;

/// Decides who may end this process's right to serve hits, and who must learn of its writes.
#[derive(Clone)]
pub(crate) enum Mode {
    /// The only cache node. Every write passes through it.
    Single,
    /// A node of a cluster (`--peers`).
    Member {
        cluster: Arc<Cluster>,
        /// The table of `--lease-table`, which clients may not write.
        lease_table: Option<String>,
    },
    /// A cache in a pod, whose upstream is a cache cluster.
    Sidecar(Arc<FeedReader>),
}

impl Mode {
    /// Whether a hit may be served now. Callers ask this before they look into a cache.
    pub(crate) fn may_hit(&self, now: Instant) -> bool {
        match self {
            Self::Single => true,
            Self::Member { cluster, .. } => cluster.may_hit(now),
            Self::Sidecar(feed_reader) => feed_reader.may_hit(now),
        }
    }

    /// Returns the cluster of a member.
    pub(crate) fn cluster(&self) -> Option<&Arc<Cluster>> {
        match self {
            Self::Member { cluster, .. } => Some(cluster),
            Self::Single | Self::Sidecar(_) => None,
        }
    }

    /// Returns the feed reader of a sidecar.
    pub(crate) fn feed_reader(&self) -> Option<&Arc<FeedReader>> {
        match self {
            Self::Sidecar(feed_reader) => Some(feed_reader),
            Self::Single | Self::Member { .. } => None,
        }
    }

    pub(crate) fn is_sidecar(&self) -> bool {
        matches!(self, Self::Sidecar(_))
    }
}
