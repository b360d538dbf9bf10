//! The versions by which the last writer wins in a global table (ADR 0040).

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_types::Hlc;

use crate::change_log::{decode, encode};
use crate::codec::CodecError;

/// XXH3-64 of a Region's name. It is the same in all clusters, so neither messages nor backups need a list of Regions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RegionId(pub u64);

impl RegionId {
    /// Returns the id of the Region with this name.
    #[must_use]
    pub fn of(region: &str) -> Self {
        Self(xxhash_rust::xxh3::xxh3_64(region.as_bytes()))
    }
}

/// When and where a write was made. The greater version wins, so the order of the fields is part of the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version {
    /// An [`Hlc`] of the Region that made the write.
    pub timestamp: u64,
    /// The Region that made the write. It breaks a tie between equal timestamps.
    pub region: RegionId,
    /// Set in the tombstone of an item that expired. The other fields are that item's.
    pub is_expiry: bool,
}

impl Version {
    /// Returns the version of a write that is not an expiry.
    #[must_use]
    pub fn new(timestamp: Hlc, region: RegionId) -> Self {
        Self { timestamp: timestamp.0, region, is_expiry: false }
    }

    /// The version of a local write that commits at `hlc`. It beats `previous`, even if that came from a clock that is ahead.
    #[must_use]
    pub fn after(previous: Option<Self>, hlc: Hlc, region: RegionId) -> Self {
        Self::new(previous.map_or(hlc, |previous| hlc.max(Hlc(previous.timestamp).next())), region)
    }

    /// The version of a deletion that beats this write and no later one.
    #[must_use]
    pub fn expired(self) -> Self {
        Self { is_expiry: true, ..self }
    }

    /// Returns the least version above this write and its expiry. It loses to every later write.
    ///
    /// It steps in the Region's id, because a later write may have the very next timestamp.
    #[must_use]
    pub fn successor(self) -> Self {
        Self::new(Hlc(self.timestamp), RegionId(self.region.0.saturating_add(1)))
    }

    /// Whether `region` made the write that this version, or a chain of its successors, stands for.
    #[must_use]
    pub fn is_from(self, region: RegionId) -> bool {
        self.region.0.wrapping_sub(region.0) <= u64::from(u32::MAX)
    }

    /// Returns the physical part of the timestamp, in milliseconds since 1970.
    #[must_use]
    pub fn millis(self) -> u64 {
        Hlc(self.timestamp).millis()
    }
}

/// What a deleted item of a global table leaves, under [`tombstone_key`](crate::keys::tombstone_key).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tombstone {
    /// The version of the deletion. A write with a lesser version does not bring the item back.
    pub version: Version,
    /// When this Region stored it. The version of an expiry may be years older.
    pub written_millis: u64,
}

impl Tombstone {
    /// Returns the stored form, which [`Self::decode`] reads.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// # Errors
    /// A newer format version, or bytes that are no tombstone.
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        decode(bytes)
    }

    /// Whether the time of storing and the version both lie before `millis`, in milliseconds since 1970.
    #[must_use]
    pub fn is_before(&self, millis: u64) -> bool {
        self.written_millis.max(self.version.millis()) < millis
    }
}
