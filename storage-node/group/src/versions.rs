//! What a change writes in addition if its table is global: its version, a tombstone, and the trailer of its stream record.

use bytes::Bytes;
use stator_catalog::message::Refusal;
use stator_catalog::rows::StreamViewRow;
use stator_catalog::rows::global::GlobalRow;
use stator_engine::Keyspace;
use stator_model::value::Item;
use stator_table::StoredItem;
use stator_table::change_log::stream_append_prefix;
use stator_table::keys::{position_of_key, tombstone_key};
use stator_table::replicated::Trailer;
use stator_table::version::{RegionId, Tombstone, Version};
use stator_types::{Append, Cause, EngineWrite, Hlc};

use super::changes::Changes;
use super::faults::{self, Fault};
use super::partition::{DecidedChange, ItemRows, LedPartition};

/// A commit timestamp that is further ahead of the wall clock does not become a version.
const AHEAD_MILLIS_MAX: u64 = 250;

impl LedPartition {
    /// Returns the table's global row. `None` until the partition has been told that its table is global.
    pub fn global(&self) -> Option<&GlobalRow> {
        self.table
            .row
            .global()
            .filter(|_| self.readers.indexes.contains(&self.table.storage_id().tombstones()))
    }

    /// Returns the version of the tombstone under `key`. Reads nothing if the item exists, or if the table is not global.
    pub fn tombstone(
        &self,
        rows: &(impl ItemRows + ?Sized),
        key: &Bytes,
        item: Option<&StoredItem>,
    ) -> Result<Option<Version>, Refusal> {
        if item.is_some() || self.global().is_none() {
            return Ok(None);
        }
        let bytes = rows.item_row(&tombstone_key(key))?;
        Ok(bytes
            .map(|bytes| Tombstone::decode(&bytes))
            .transpose()?
            .map(|tombstone| tombstone.version))
    }

    pub(super) fn version_of(&self, change: &DecidedChange<'_>) -> Option<Version> {
        let (None, Some(global)) = (change.origin, self.global()) else { return change.origin };
        let region = RegionId::of(&global.region);
        let previous = change.old.map(|old| old.version(region)).or(change.tombstone);
        if change.cause == Cause::Ttl {
            return previous.map(Version::expired);
        }
        // A group's timestamps stay in the future after a wrong clock was corrected. They would beat later writes of other Regions.
        let is_ahead = change.hlc.millis() > self.wall_time.millis() + AHEAD_MILLIS_MAX;
        let is_ahead = is_ahead && !faults::has(Fault::VersionsFromTheFuture);
        let now = if is_ahead { self.wall_time } else { change.hlc };
        // The write must beat a tombstone that is gone here, and must not look like one that has been delivered.
        let floor = global.horizon_millis.max(global.member(&global.region).delivered_millis);
        Some(Version::after(previous, now.max(Hlc::of_millis(floor)), region))
    }

    /// Encodes an item for the engine. Leaves out a version that follows from the commit timestamp.
    pub(super) fn stored(
        &self,
        item: &Item,
        hlc: Hlc,
        version: Option<Version>,
    ) -> Result<StoredItem, Refusal> {
        let stored = StoredItem::open(StoredItem::encode(item, hlc))?;
        let implied = self.global().map(|global| Version::new(hlc, RegionId::of(&global.region)));
        Ok(match version {
            Some(version) if Some(version) != implied => stored.with_version(version),
            _ => stored,
        })
    }

    /// Returns the trailer of a change's stream record. `None` without the stream that replication reads.
    /// Only a table that has lost its last replica can be without that stream.
    pub(super) fn trailer<'a>(
        &self,
        change: &DecidedChange<'a>,
        version: Version,
    ) -> Option<Trailer<'a>> {
        let is_logged = self.global().is_some()
            && self
                .readers
                .stream
                .is_some_and(|stream| stream.view == StreamViewRow::NewAndOldImages);
        is_logged.then(|| Trailer {
            position: position_of_key(change.key),
            version,
            is_replicated: change.cause == Cause::Replication,
        })
    }

    /// Adds the new version of a write that leaves the attributes as they are. It has to beat earlier writes that have not arrived.
    /// Indexes, stream and archive see no change, and the item keeps its commit timestamp.
    pub(super) fn write_version(
        &self,
        change: &DecidedChange<'_>,
        version: Version,
        trailer: Option<Trailer<'_>>,
        changes: &mut Changes,
    ) {
        changes.writes.extend(change.old.map(|old| EngineWrite {
            keyspace: Keyspace::Items,
            key: change.key.clone(),
            value: Some(old.with_version(version).as_bytes().clone()),
        }));
        changes.appends.extend(trailer.map(|trailer| Append {
            keyspace: Keyspace::Changes,
            prefix: stream_append_prefix(self.partition().partition_id.0, self.partition().epoch.0),
            value: trailer.alone(change.hlc, change.old.map(StoredItem::attributes)),
        }));
    }
}

/// Returns the write that sets or removes the item's tombstone, if one is needed. A key never has both an item and a tombstone.
pub(super) fn tombstone_write(change: &DecidedChange<'_>, version: Version) -> Option<EngineWrite> {
    let value = change
        .new
        .is_none()
        .then(|| Tombstone { version, written_millis: change.hlc.millis() }.encode());
    (value.is_some() || change.tombstone.is_some()).then(|| EngineWrite {
        keyspace: Keyspace::Items,
        key: tombstone_key(change.key),
        value,
    })
}
