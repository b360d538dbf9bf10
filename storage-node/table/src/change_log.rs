//! Records of a partition's change log, in `Keyspace::Changes`.
//!
//! ```text
//! key                                                       record
//! 0x01 | partition 8 | epoch 8 | log index 8 | number 2     StreamRecord: for the table's stream
//! 0x02 | partition 8 | epoch 8 | log index 8 | number 2     OutboxRecord: for a global secondary index
//! 0x03 | partition 8 | epoch 8 | log index 8 | number 2     ShardMark: where a shard of a stream begins or ends
//! 0x04 | partition 8                                        ChangePosition: of the last record trimmed
//! 0x05 | partition 8 | epoch 8 | log index 8 | number 2     ChangeRecord (change_record.rs): since format level 2
//! 0x06 | partition 8 | reader 8                             how far a reader of ChangeRecords is
//! ```
//! The last two parts are added when the change is applied ([`stator_types::Append`]). So the records of a partition lie
//! in commit order. If the partition moves to another group, whose log has other indexes, the epoch keeps the order. A record
//! is a format version byte and postcard.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use stator_types::APPEND_SUFFIX_LEN;

use crate::codec::CodecError;

pub(crate) const STREAM: u8 = 0x01;
pub(crate) const OUTBOX: u8 = 0x02;
const MARK: u8 = 0x03;
const TRIMMED: u8 = 0x04;
pub(crate) const CHANGE: u8 = 0x05;
const READER: u8 = 0x06;
const RECORD_VERSION: u8 = 1;

/// The position of a record in its partition's change log. Positions ascend in commit order.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct ChangePosition {
    /// Of the partition. It grows when the items are copied to a successor.
    pub epoch: u64,
    /// Index of the entry in its group's log.
    pub log_index: u64,
    /// Number within the entry.
    pub number: u16,
}

impl ChangePosition {
    /// Before every record. Epochs begin with 1, and the first entry of a log holds no change.
    pub const FIRST: Self = Self { epoch: 1, log_index: 0, number: 0 };

    /// The next position.
    #[must_use]
    pub fn next(self) -> Self {
        match self.number.checked_add(1) {
            Some(number) => Self { number, ..self },
            None => Self { log_index: self.log_index.saturating_add(1), number: 0, ..self },
        }
    }
}

/// The `eventName` of a stream record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamEvent {
    /// `INSERT`.
    Insert,
    /// `MODIFY`.
    Modify,
    /// `REMOVE`.
    Remove,
}

/// One change of one item, for the stream of its table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamRecord {
    /// The stream's identity within its table.
    pub stream_enabled_millis: u64,
    /// Stamp of the change.
    pub hlc: u64,
    /// Whether the item was created, changed or removed.
    pub event: StreamEvent,
    /// Whether the item expired, instead of being changed by a request.
    pub is_expiry: bool,
    /// The key attributes, as `codec` writes them.
    pub keys: Bytes,
    /// The item before, if the stream's view has it.
    pub old_image: Option<Bytes>,
    /// The item after, if the stream's view has it.
    pub new_image: Option<Bytes>,
    /// `SizeBytes`: of the key and the images by DynamoDB's item size.
    pub size_bytes: u64,
}

/// A change of one entry of a global secondary index, on its way there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutboxRecord {
    /// Storage id of the index.
    pub index: u64,
    /// Key of the entry to remove, before the put.
    pub remove: Option<Bytes>,
    /// Key and stored item of the entry to put.
    pub put: Option<(Bytes, Bytes)>,
}

/// What happens to a stream at a position of a partition's change log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MarkKind {
    /// The stream begins here. Earlier records of it are from changes that were under way, and do not count.
    Opened,
    /// One shard ends and the next begins.
    Rolled,
    /// The stream ends here. Later records of it do not count.
    Closed,
    /// The partition begins here, and continues the stream of another one. Since format level 2.
    Inherited,
}

/// Where a shard of a stream begins or ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardMark {
    /// The stream's identity within its table.
    pub stream_enabled_millis: u64,
    /// Time of the mark, milliseconds since 1970.
    pub millis: u64,
    /// Whether the stream begins or ends here, goes on in a new shard, or continues that of another partition.
    pub kind: MarkKind,
}

macro_rules! record {
    ($name:ident) => {
        impl $name {
            /// The record as stored.
            #[must_use]
            pub fn encode(&self) -> Bytes {
                encode(self)
            }

            /// Reads a stored record.
            ///
            /// # Errors
            /// A newer format version, or bytes that are no such record.
            pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
                decode(bytes)
            }
        }
    };
}
record!(StreamRecord);
record!(OutboxRecord);
record!(ShardMark);
record!(ChangePosition);

pub(crate) fn encode<T: Serialize>(record: &T) -> Bytes {
    let encoded = postcard::to_extend(record, vec![RECORD_VERSION]);
    assert!(encoded.is_ok(), "records hold only types that postcard can write");
    Bytes::from(encoded.unwrap_or_default())
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    Ok(decode_with_rest(bytes)?.0)
}

pub(crate) fn decode_with_rest<'a, T: Deserialize<'a>>(
    bytes: &'a [u8],
) -> Result<(T, &'a [u8]), CodecError> {
    let (&version, body) =
        bytes.split_first().ok_or(CodecError::Corrupt("an empty change record"))?;
    if version > RECORD_VERSION {
        return Err(CodecError::NewerVersion { found: version, known: RECORD_VERSION });
    }
    postcard::take_from_bytes(body).map_err(|_| CodecError::Corrupt("a change record"))
}

/// Whom a row of the changes keyspace is kept for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeptFor {
    /// The table's streams.
    Stream,
    /// Its global indexes.
    Index,
    /// The archive and other Regions.
    Readers,
}

/// Returns the partition of a key of the changes keyspace, and whom its row is kept for.
#[must_use]
pub fn owner_of(key: &[u8]) -> Option<(u64, KeptFor)> {
    let (kind, rest) = key.split_first()?;
    let kept_for = match *kind {
        STREAM | MARK | TRIMMED => KeptFor::Stream,
        OUTBOX => KeptFor::Index,
        CHANGE | READER => KeptFor::Readers,
        _ => return None,
    };
    Some((u64::from_be_bytes(*rest.first_chunk()?), kept_for))
}

/// Prefix of all stream records of a partition, of every epoch.
#[must_use]
pub fn stream_prefix(partition_id: u64) -> Vec<u8> {
    prefix(STREAM, partition_id)
}

/// Prefix of all shard marks of a partition, of every epoch.
#[must_use]
pub fn mark_prefix(partition_id: u64) -> Vec<u8> {
    prefix(MARK, partition_id)
}

/// Prefix of new shard marks of this partition and epoch.
#[must_use]
pub fn mark_append_prefix(partition_id: u64, epoch: u64) -> Bytes {
    append_prefix(MARK, partition_id, epoch)
}

/// Key of the position of the last stream record that was trimmed from a partition.
#[must_use]
pub fn trimmed_key(partition_id: u64) -> Vec<u8> {
    prefix(TRIMMED, partition_id)
}

/// Prefix of all outbox records of a partition, of every epoch.
#[must_use]
pub fn outbox_prefix(partition_id: u64) -> Vec<u8> {
    prefix(OUTBOX, partition_id)
}

/// Prefix of new stream records of this partition and epoch.
#[must_use]
pub fn stream_append_prefix(partition_id: u64, epoch: u64) -> Bytes {
    append_prefix(STREAM, partition_id, epoch)
}

/// Prefix of new outbox records of this partition and epoch.
#[must_use]
pub fn outbox_append_prefix(partition_id: u64, epoch: u64) -> Bytes {
    append_prefix(OUTBOX, partition_id, epoch)
}

/// Prefix of all [`ChangeRecord`](crate::change_record::ChangeRecord)s of a partition, of every epoch.
#[must_use]
pub fn change_prefix(partition_id: u64) -> Vec<u8> {
    prefix(CHANGE, partition_id)
}

/// Prefix of new [`ChangeRecord`](crate::change_record::ChangeRecord)s of this partition and epoch.
#[must_use]
pub fn change_append_prefix(partition_id: u64, epoch: u64) -> Bytes {
    append_prefix(CHANGE, partition_id, epoch)
}

/// The partition of the [`ChangeRecord`](crate::change_record::ChangeRecord) under `key`. `None` for any other key.
#[must_use]
pub fn change_partition(key: &[u8]) -> Option<u64> {
    let rest = key.strip_prefix(&[CHANGE])?;
    rest.first_chunk().map(|id| u64::from_be_bytes(*id))
}

/// Prefix of the rows that say how far the readers of a partition's changes are.
#[must_use]
pub fn reader_prefix(partition_id: u64) -> Vec<u8> {
    prefix(READER, partition_id)
}

/// Key of the row that says how far one reader of a partition's changes is.
#[must_use]
pub fn reader_key(partition_id: u64, reader: u64) -> Bytes {
    append_prefix(READER, partition_id, reader)
}

/// The partition whose new outbox records have this prefix. `None` for any other prefix.
#[must_use]
pub fn outbox_partition(prefix: &[u8]) -> Option<u64> {
    let rest = prefix.strip_prefix(&[OUTBOX])?;
    rest.first_chunk().map(|id| u64::from_be_bytes(*id))
}

fn prefix(kind: u8, partition_id: u64) -> Vec<u8> {
    let mut key = Vec::with_capacity(17 + APPEND_SUFFIX_LEN);
    key.push(kind);
    key.extend_from_slice(&partition_id.to_be_bytes());
    key
}

fn append_prefix(kind: u8, partition_id: u64, epoch: u64) -> Bytes {
    let mut key = prefix(kind, partition_id);
    key.extend_from_slice(&epoch.to_be_bytes());
    Bytes::from(key)
}

/// The position in a record's key. `None` for bytes that are no such key.
#[must_use]
pub fn position_of(key: &[u8]) -> Option<ChangePosition> {
    position_in(key.get(9..)?)
}

/// The position that these 18 bytes encode. `None` for other bytes.
#[must_use]
pub fn position_in(bytes: &[u8]) -> Option<ChangePosition> {
    let rest = bytes;
    let (epoch, rest) = rest.split_first_chunk::<8>()?;
    let (log_index, rest) = rest.split_first_chunk::<8>()?;
    let number: [u8; 2] = rest.try_into().ok()?;
    Some(ChangePosition {
        epoch: u64::from_be_bytes(*epoch),
        log_index: u64::from_be_bytes(*log_index),
        number: u16::from_be_bytes(number),
    })
}

/// The key of the record at `position` under `prefix` ([`stream_prefix`] or [`outbox_prefix`]).
#[must_use]
pub fn key_at(mut prefix: Vec<u8>, position: ChangePosition) -> Vec<u8> {
    prefix.extend_from_slice(&position.epoch.to_be_bytes());
    prefix.extend_from_slice(&position.log_index.to_be_bytes());
    prefix.extend_from_slice(&position.number.to_be_bytes());
    prefix
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use stator_types::{Append, Keyspace};

    use super::*;

    proptest! {
        #[test]
        fn a_position_is_read_from_the_key_and_orders_as_the_keys_do(
            left in any::<(u64, u64, u16)>(),
            right in any::<(u64, u64, u16)>(),
        ) {
            let at = |(epoch, log_index, number)| ChangePosition { epoch, log_index, number };
            let (left, right) = (at(left), at(right));
            let key = |position| key_at(stream_prefix(7), position);
            prop_assert_eq!(position_of(&key(left)), Some(left));
            prop_assert_eq!(key(left).cmp(&key(right)), left.cmp(&right));
        }

        #[test]
        fn arbitrary_bytes_are_no_record_and_no_panic(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
            let _stream = StreamRecord::decode(&bytes);
            let _outbox = OutboxRecord::decode(&bytes);
            let _mark = ShardMark::decode(&bytes);
            let _trimmed = ChangePosition::decode(&bytes);
            let _position = position_of(&bytes);
        }
    }

    #[test]
    fn an_append_makes_the_key_that_a_position_names() {
        let append = Append {
            keyspace: Keyspace::Changes,
            prefix: outbox_append_prefix(3, 2),
            value: Bytes::new(),
        };
        let position = ChangePosition { epoch: 2, log_index: 9, number: 4 };
        assert_eq!(append.key(9, 4), key_at(outbox_prefix(3), position));
        assert_eq!(outbox_partition(&append.prefix), Some(3));
        assert_eq!(outbox_partition(&stream_append_prefix(3, 2)), None);
    }

    #[test]
    fn records_are_those_of_every_release() {
        macro_rules! hold {
            ($($kind:literal $record:ident,)*) => {
                $(stator_frozen::hold::<$record>(1,
                    $kind,
                    |record| record.encode().to_vec(),
                    |bytes| $record::decode(bytes).ok(),
                );)*
            };
        }
        hold! {
            "stream record" StreamRecord,
            "outbox record" OutboxRecord,
            "shard mark" ShardMark,
            "change position" ChangePosition,
        }
    }

    #[test]
    fn a_record_of_a_newer_version_is_refused() {
        let record = OutboxRecord { index: 1, remove: None, put: None };
        let mut bytes = record.encode().to_vec();
        assert_eq!(OutboxRecord::decode(&bytes), Ok(record));
        bytes[0] += 1;
        assert!(matches!(OutboxRecord::decode(&bytes), Err(CodecError::NewerVersion { .. })));
    }
}
