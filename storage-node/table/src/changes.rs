//! What a change of an item writes for its readers. Pure.
//!
//! The entries of local indexes change in the same log entry. A global index, the stream and the archive get a record each in the
//! change log ([`crate::change_log`]). That of the archive is a [`ChangeRecord`].

use bytes::Bytes;
use stator_model::capacity::write_units;
use stator_model::key::KeySchema;
use stator_model::limits::VECTOR_REQUEST_BYTES_MIN;
use stator_model::value::{Item, item_size_bytes, items_data_equal};
use stator_types::{Append, Cause, EngineWrite, Hlc, Keyspace};

use crate::change_log::{
    OutboxRecord, StreamEvent, StreamRecord, change_append_prefix, outbox_append_prefix,
    stream_append_prefix,
};
use crate::change_record::{ChangeRecord, key_attributes};
use crate::codec::{CodecError, attributes_to_bytes};
use crate::index::IndexDefinition;
use crate::keys::in_epoch;
use crate::replicated::Trailer;
use crate::stored::StoredItem;

/// The images that the table's stream records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamView {
    /// The stream's identity within its table.
    pub enabled_millis: u64,
    /// Whether records have the item before the change.
    pub old_image: bool,
    /// Whether records have the item after the change.
    pub new_image: bool,
}

/// The readers of a partition's changes.
#[derive(Debug, Clone, Default)]
pub struct Readers<'a> {
    /// The local indexes, whose entries change in the same log entry as the item.
    pub local: &'a [IndexDefinition],
    /// The global indexes. Each gets an outbox record if its entry changes.
    pub global: Vec<&'a IndexDefinition>,
    /// `None` if the table has no stream.
    pub stream: Option<StreamView>,
    /// Whether the changes are archived.
    pub archive: bool,
}

impl Readers<'_> {
    /// Whether nobody reads the changes.
    pub fn is_empty(&self) -> bool {
        !self.need_old_item() && !self.archive
    }

    /// Whether a change costs units of an index.
    pub fn have_indexes(&self) -> bool {
        !self.local.is_empty() || !self.global.is_empty()
    }

    /// Whether a reader needs the item before the change. Otherwise it need not be decoded.
    pub fn need_old_item(&self) -> bool {
        self.have_indexes() || self.stream.is_some()
    }
}

/// A change of one item. Before and after differ.
#[derive(Debug, Clone, Copy)]
pub struct ItemChange<'a> {
    /// The partition that has the item. Its change log gets the records.
    pub partition_id: u64,
    /// Of the partition. It grows when the items are copied to a successor.
    pub epoch: u64,
    /// The table's primary key, which selects the key attributes of the records.
    pub schema: &'a KeySchema,
    /// `None` also if no reader needs it ([`Readers::need_old_item`]).
    pub old: Option<&'a Item>,
    /// The item after the change. `None` if it was removed.
    pub new: Option<&'a Item>,
    /// The items before and after, as they are stored.
    pub stored: (Option<&'a StoredItem>, Option<&'a StoredItem>),
    /// The timestamp of the change.
    pub hlc: Hlc,
    /// What made the change. A stream record tells only whether it was expiry.
    pub cause: Cause,
    /// Whether the change is part of a transaction.
    pub in_transaction: bool,
    /// For a global table.
    pub trailer: Option<Trailer<'a>>,
}

/// What a change writes for its readers.
#[derive(Debug, Default, PartialEq)]
pub struct Owed {
    /// Entries of local indexes.
    pub writes: Vec<EngineWrite>,
    /// Records of the change log.
    pub appends: Vec<Append>,
    /// Write units of each index that changes.
    pub index_units: Vec<IndexUnits>,
}

/// Capacity that a write consumed on one index.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct IndexUnits {
    /// The name of the index.
    pub name: String,
    /// Under which member the answer lists the index.
    pub kind: IndexKind,
    /// Write capacity units, or KiB for a vector index. A changed index key costs a removal and an insertion.
    pub units: f64,
}

/// The kinds of indexes. Earlier releases read the first two as a flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum IndexKind {
    /// A global secondary index.
    Global,
    /// A local secondary index.
    Local,
    /// A vector index. Since format level 4.
    Vector,
}

/// What `change` writes for `readers`.
///
/// # Errors
/// [`CodecError`] if the stored item cannot be read.
pub fn owed(change: ItemChange<'_>, readers: &Readers<'_>) -> Result<Owed, CodecError> {
    let mut owed = Owed::default();
    for index in readers.local {
        let Some(entry) = EntryChange::of(index, change) else {
            continue;
        };
        owed.index_units.push(entry.units(index));
        if let Some(key) = entry.remove {
            owed.writes.push(items_write(in_epoch(key, change.epoch), None));
        }
        if let Some((key, value)) = entry.put {
            owed.writes.push(items_write(in_epoch(key, change.epoch), Some(value)));
        }
    }
    for index in &readers.global {
        let Some(entry) = EntryChange::of(index, change) else {
            continue;
        };
        owed.index_units.push(entry.units(index));
        owed.appends.push(outbox_append(change.partition_id, change.epoch, index, entry));
    }
    if let Some(view) = readers.stream {
        owed.appends.push(stream_append(change, view));
    }
    if readers.archive {
        owed.appends.push(archive_append(change)?);
    }
    Ok(owed)
}

/// The outbox record that carries the entry of an existing item to a new index. `None` if the item has no entry there.
pub fn backfill(
    partition_id: u64,
    epoch: u64,
    index: &IndexDefinition,
    item: &Item,
    hlc: Hlc,
) -> Option<Append> {
    let (key, attributes) = index.entry(item)?;
    let entry = EntryChange {
        remove: None,
        put: Some((key, StoredItem::encode(&attributes, hlc))),
        units: 0.0,
    };
    Some(outbox_append(partition_id, epoch, index, entry))
}

/// The change of an item's entry in one index.
struct EntryChange {
    remove: Option<Bytes>,
    put: Option<(Bytes, Bytes)>,
    units: f64,
}

impl EntryChange {
    /// `None` if the entry stays as it is.
    fn of(index: &IndexDefinition, change: ItemChange<'_>) -> Option<Self> {
        let before = change.old.and_then(|item| Entry::of(index, item));
        let after = change.new.and_then(|item| Entry::of(index, item));
        let stored = |after: &Entry| StoredItem::encode(&after.item, change.hlc);
        let write_units = |old: usize, new| match index.vector {
            Some(_) => old.max(new).max(VECTOR_REQUEST_BYTES_MIN) as f64 / 1_024.0,
            None => write_units(old, new),
        };
        match (before, after) {
            (None, None) => None,
            (None, Some(after)) => Some(Self {
                remove: None,
                units: write_units(0, after.size_bytes()),
                put: Some((after.key.clone(), stored(&after))),
            }),
            (Some(before), None) => Some(Self {
                units: write_units(before.size_bytes(), 0),
                remove: Some(before.key),
                put: None,
            }),
            (Some(before), Some(after)) if before.key == after.key => {
                if items_data_equal(&before.item, &after.item) {
                    return None;
                }
                Some(Self {
                    remove: None,
                    units: write_units(before.size_bytes(), after.size_bytes()),
                    put: Some((after.key.clone(), stored(&after))),
                })
            }
            // A changed key is a removal and an insertion, and costs both (docs/internals/dynamodb.md, "Capacity units").
            (Some(before), Some(after)) => Some(Self {
                units: write_units(before.size_bytes(), 0) + write_units(0, after.size_bytes()),
                remove: Some(before.key),
                put: Some((after.key.clone(), stored(&after))),
            }),
        }
    }

    fn units(&self, index: &IndexDefinition) -> IndexUnits {
        IndexUnits { name: index.name.clone(), kind: index.kind(), units: self.units }
    }
}

struct Entry {
    key: Bytes,
    item: Item,
}

impl Entry {
    fn of(index: &IndexDefinition, item: &Item) -> Option<Self> {
        index.entry(item).map(|(key, item)| Self { key, item })
    }

    fn size_bytes(&self) -> usize {
        item_size_bytes(&self.item)
    }
}

fn items_write(key: Bytes, value: Option<Bytes>) -> EngineWrite {
    EngineWrite { keyspace: Keyspace::Items, key, value }
}

fn outbox_append(
    partition_id: u64,
    epoch: u64,
    index: &IndexDefinition,
    entry: EntryChange,
) -> Append {
    let record = OutboxRecord { index: index.storage_id.0, remove: entry.remove, put: entry.put };
    Append {
        keyspace: Keyspace::Changes,
        prefix: outbox_append_prefix(partition_id, epoch),
        value: record.encode(),
    }
}

fn stream_append(change: ItemChange<'_>, view: StreamView) -> Append {
    let keys: Item = change
        .new
        .or(change.old)
        .into_iter()
        .flat_map(|item| {
            change.schema.attributes().filter_map(|attribute| item.get_key_value(&attribute.name))
        })
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();
    let old = change.old.filter(|_| view.old_image);
    let new = change.new.filter(|_| view.new_image);
    let size =
        item_size_bytes(&keys) + old.map_or(0, item_size_bytes) + new.map_or(0, item_size_bytes);
    let record = StreamRecord {
        stream_enabled_millis: view.enabled_millis,
        hlc: change.hlc.0,
        event: match (change.old, change.new) {
            (None, _) => StreamEvent::Insert,
            (Some(_), Some(_)) => StreamEvent::Modify,
            (Some(_), None) => StreamEvent::Remove,
        },
        is_expiry: change.cause == Cause::Ttl,
        keys: attributes_to_bytes(&keys),
        old_image: old.map(attributes_to_bytes),
        new_image: new.map(attributes_to_bytes),
        size_bytes: size as u64,
    };
    Append {
        keyspace: Keyspace::Changes,
        prefix: stream_append_prefix(change.partition_id, change.epoch),
        value: change.trailer.map_or_else(|| record.encode(), |trailer| trailer.after(&record)),
    }
}

fn archive_append(change: ItemChange<'_>) -> Result<Append, CodecError> {
    let (old, new) = change.stored;
    let record = ChangeRecord {
        hlc: change.hlc,
        previous_hlc: old.map_or(Hlc::ZERO, |old| old.hlc),
        cause: change.cause,
        in_transaction: change.in_transaction,
        keys: key_attributes(change.schema, old, change.new)?,
        new_image: new.map(StoredItem::attributes),
        origin: new.and_then(StoredItem::origin),
    };
    Ok(Append {
        keyspace: Keyspace::Changes,
        prefix: change_append_prefix(change.partition_id, change.epoch),
        value: record.encode(),
    })
}

#[cfg(test)]
mod tests;
