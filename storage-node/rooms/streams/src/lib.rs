//! DynamoDB Streams. The catalog knows the streams of its tables, and those of deleted tables as long as records are kept.
//!
//! [`read`] gets shards and records from the leaders of the partitions. [`retention`] removes old records and begins new shards.
//! [`trim`] removes records early, and names the [`readers`] that lose them.

pub mod mark;
mod read;
pub mod readers;
mod retention;
mod trim;
pub mod view;
mod wait;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stator_catalog::Table;
use stator_catalog::rows::{
    DroppedRow, FormerRow, KeyRow, PartitionRow, StreamRow, TableRow, TableStatusRow,
};
use stator_catalog::table::key_schema;
use stator_core::Cluster;
use stator_core::options::Upkeep;
use stator_core::room::Room;
use stator_model::key::KeySchema;
use stator_model::operations::{StreamStatus, stream_label};
use stator_replication::PartitionId;
use stator_table::keys::StorageId;
use stator_types::Hlc;

use self::readers::Readers;

/// A stream of a table, which may have been deleted not long ago.
#[derive(Debug, Clone)]
pub struct StreamSource {
    /// The name of the stream's table.
    pub table_name: String,
    /// Of the table.
    pub key_schema: KeySchema,
    /// Of the table. Distinguishes it from another table of the same name.
    pub storage_id: StorageId,
    /// Of the table.
    pub partitions: Vec<PartitionRow>,
    /// Partitions that have ended and may have records of this stream.
    pub former: Vec<FormerRow>,
    /// The stream as the catalog stores it.
    pub row: StreamRow,
    /// The status that DescribeStream reports.
    pub status: StreamStatus,
    /// Whether the table was deleted.
    pub is_deleted: bool,
}

impl StreamSource {
    /// Returns `StreamLabel`, which is the time at which the stream was enabled.
    #[must_use]
    pub fn label(&self) -> String {
        stream_label(self.row.enabled_millis)
    }

    /// The partition whose last shard is the parent of the first one of `partition_id`.
    #[must_use]
    pub fn predecessor_of(&self, partition_id: PartitionId) -> Option<&FormerRow> {
        self.former.iter().find(|former| former.successors.contains(&partition_id))
    }

    /// Whether the stream was disabled before the partition began. Within a minute, which covers the difference between the clocks
    /// of two nodes, the partition rather shows an empty shard.
    fn ended_before(&self, partition_id: PartitionId) -> bool {
        let began = self.predecessor_of(partition_id).map(|former| Hlc(former.ended).millis());
        began.zip(self.row.disabled_millis).is_some_and(|(began, ended)| ended + 60_000 < began)
    }

    /// Whether the stream gets no more records in this partition.
    #[must_use]
    pub fn has_ended_in(&self, partition_id: u64) -> bool {
        self.is_closed() || self.partitions.iter().all(|row| row.partition_id.0 != partition_id)
    }

    /// Whether it gets no more records.
    fn is_closed(&self) -> bool {
        self.status == StreamStatus::Disabled
    }

    fn of_table(row: &TableRow, stream: &StreamRow) -> Self {
        let is_newest = row.streams.last() == Some(stream);
        let settled = row.stream_and_indexes_are_settled() || !is_newest;
        let status = match (stream.is_enabled(), settled) {
            (true, _) if row.status == TableStatusRow::Deleting => StreamStatus::Disabling,
            (true, false) => StreamStatus::Enabling,
            (true, true) => StreamStatus::Enabled,
            (false, false) => StreamStatus::Disabling,
            (false, true) => StreamStatus::Disabled,
        };
        Self {
            table_name: row.own_name().to_owned(),
            key_schema: key_schema(&row.partition_key, row.sort_key.as_ref()),
            storage_id: row.storage_id,
            partitions: row.partitions.clone(),
            former: with_records(&row.extras.layout.former, stream),
            row: stream.clone(),
            status,
            is_deleted: row.status == TableStatusRow::Deleting,
        }
    }

    fn of_dropped(row: &DroppedRow, partition_key: &KeyRow, stream: &StreamRow) -> Self {
        Self {
            table_name: row.name.clone(),
            key_schema: key_schema(partition_key, row.sort_key.as_ref()),
            storage_id: row.storage_id,
            partitions: row.partitions.clone(),
            former: with_records(&row.former, stream),
            row: stream.clone(),
            status: StreamStatus::Disabled,
            is_deleted: true,
        }
    }
}

fn with_records(former: &[FormerRow], stream: &StreamRow) -> Vec<FormerRow> {
    former.iter().filter(|former| former.had_stream(stream)).cloned().collect()
}

/// The room that reads streams, and trims the change logs behind them.
pub struct Streams {
    cluster: Arc<Cluster>,
    upkeep: Upkeep,
    /// The callers of GetRecords.
    pub readers: Readers,
    /// The time before which records go, for each partition with an unfinished trim. Held during each removal, so that a
    /// partition's trimmed position only rises.
    trims: tokio::sync::Mutex<BTreeMap<PartitionId, u64>>,
}

impl Room for Streams {
    fn start(self: Arc<Self>) {
        self.cluster
            .run("maintain change logs", &self, async |room| room.maintain_change_logs().await);
    }
}

impl Streams {
    /// Creates the room. `upkeep` says how long records are kept.
    pub fn new(cluster: &Arc<Cluster>, upkeep: Upkeep) -> Arc<Self> {
        let (readers, trims) = Default::default();
        Arc::new(Self { cluster: Arc::clone(cluster), upkeep, readers, trims })
    }

    /// Returns how long a record stays readable.
    #[must_use]
    pub fn retention(&self) -> Duration {
        self.upkeep.stream_retention
    }

    /// The streams whose records can be read, of one table or of all tables, in no order. This node's catalog may be old.
    pub fn streams(&self, table_name: Option<&str>) -> Vec<StreamSource> {
        let state = self.cluster.catalog.current();
        let horizon = self.stream_horizon_millis();
        let is_kept = |stream: &&StreamRow| stream.is_readable(horizon);
        let mut found = Vec::new();
        let tables: Vec<&Arc<Table>> = match table_name {
            Some(name) => state.tables_named(name).collect(),
            None => state.tables.values().collect(),
        };
        for table in tables {
            let streams = table.row.streams.iter().filter(is_kept);
            found.extend(streams.map(|stream| StreamSource::of_table(&table.row, stream)));
        }
        for dropped in state.dropped.values() {
            if let Some(key) = &dropped.partition_key
                && table_name.is_none_or(|name| name == dropped.name)
            {
                let streams = dropped.streams.iter().filter(is_kept);
                found.extend(streams.map(|stream| StreamSource::of_dropped(dropped, key, stream)));
            }
        }
        found
    }

    /// A stream by its table and label. This node's catalog may be old.
    pub fn stream(&self, table_name: &str, label: &str) -> Option<StreamSource> {
        let streams = self.streams(Some(table_name));
        streams.into_iter().find(|source| source.label() == label)
    }
}
