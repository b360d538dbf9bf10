//! Wrapped data keys, under `0x09 | storage id 8`. Since format level 3 (ADR 0042).

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_keys::WrappedKey;
use stator_table::keys::StorageId;

use super::{Row, prefixed};

const DATA_KEY: u8 = 0x09;
pub const DATA_KEY_PREFIX: &[u8] = &[DATA_KEY];
/// Names the cluster's own data key. No table has this storage id.
pub const CLUSTER_KEY_ID: StorageId = StorageId(0);

/// The row outlives its table as long as streams of the table can be read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataKeyRow {
    pub storage_id: StorageId,
    pub wrapped: WrappedKey,
    pub created_millis: u64,
    /// When `wrapped` last changed.
    pub wrapped_millis: u64,
    pub access: KeyAccess,
    /// Whether there were unencrypted tables before this key.
    pub follows_plain_data: bool,
    /// The position from which the table may still have unencrypted items.
    pub sweep_from: Option<Bytes>,
}

/// What the key service last answered about a customer managed key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyAccess {
    Granted,
    /// The table serves until the grace period ends.
    Unreachable {
        since_millis: u64,
    },
    /// The table refuses requests with this message.
    Closed {
        since_millis: u64,
        message: String,
    },
}

impl KeyAccess {
    #[must_use]
    pub fn is_unreachable(&self) -> bool {
        matches!(self, Self::Unreachable { .. })
    }

    #[must_use]
    pub fn is_closed(&self) -> bool {
        matches!(self, Self::Closed { .. })
    }
}

impl Row for DataKeyRow {
    const KIND: &'static str = "data key";
}

impl DataKeyRow {
    #[must_use]
    pub fn new(storage_id: StorageId, wrapped: WrappedKey, now_millis: u64) -> Self {
        Self {
            storage_id,
            wrapped,
            created_millis: now_millis,
            wrapped_millis: now_millis,
            access: KeyAccess::Granted,
            follows_plain_data: false,
            sweep_from: None,
        }
    }

    pub fn rewrapped(&self, wrapped: WrappedKey, now_millis: u64) -> Self {
        Self { wrapped, wrapped_millis: now_millis, access: KeyAccess::Granted, ..self.clone() }
    }

    pub fn put(&self) -> (Bytes, Option<Bytes>) {
        (data_key_key(self.storage_id), Some(self.encode()))
    }
}

pub fn data_key_key(storage_id: StorageId) -> Bytes {
    prefixed(DATA_KEY, &storage_id.0.to_be_bytes())
}
