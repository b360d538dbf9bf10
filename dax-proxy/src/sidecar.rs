//! A cache in one pod, in front of a cache cluster, which tells it what changes (ADR 0020).
//!
//! # Promise
//!
//! It is weaker than invariant 6, which only the nodes of the cluster keep: no write waits for a sidecar. A hit is at
//! most a second old. A sidecar asks a node that may serve hits itself what has changed, and drops that. Then it may serve
//! hits until one second after it asked.
//!
//! A key that the sidecar is writing itself may be half a second older: until its own write has ended, nobody can say
//! whether that is the change that it was told of. Reads through the sidecar see writes through the sidecar at once, as
//! in any other cache.
//!
//! # How it works
//!
//! Every node keeps the latest changes of its item cache in a [`Feed`]. A [`FeedReader`] asks for them over and over,
//! on the port for clients. The node answers as soon as there is a change.
//!
//! A node reports a change when its own cache changes. The other nodes follow within their lease, in a second at most.
//! Until then, one of them may answer the sidecar's read with the old item. So the sidecar drops each changed entry
//! at once, after a tenth of a second, and then each second until every node must know of the change.
//!
//! A coherent node also names the tables without a progress mark. The sidecar keeps their entries, and serves none.
//!
//! The feed has only a hash of each item. So a sidecar that already holds the new item keeps it. With an issued
//! key, it gets only the changes of items that it may read whole, and serves only those: see [`permits`].

mod feed;
mod feed_reader;
mod message;
mod permits;
mod pod_keys;

pub(crate) use self::feed::Feed;
pub(crate) use self::feed_reader::FeedReader;
pub(crate) use self::message::{
    ENCRYPTED_HEADER, FED_HEADER, FEED_PATH, FRESH_QUERIES_HEADER, FeedRequest, Image,
    Invalidation, PAUSED_HEADER, Permit, SNAPSHOT_HEADER, Scope, TABLE_NAMES_BYTES_MAX,
};
pub(crate) use self::permits::Read;
pub(crate) use self::pod_keys::PodKeys;
pub use self::pod_keys::Role;
