//! Marking in a partition's change log where streams begin and end.
//!
//! Shards follow from the order of marks and records. A mark is logged in one command with the partition's new readers
//! (`storage-node/rooms/tables/src/readers.rs`), so a change of leader cannot separate the two. Only records of
//! changes that were under way can lie on
//! the wrong side of a mark, and the shard does not show them.

use stator_catalog::message::Refusal;
use stator_catalog::rows::{PartitionRow, PartitionStateRow, ReadersRow};
use stator_engine::Keyspace;
use stator_group::state::partition_state;
use stator_replication::{Append, Epoch, PartitionId};
use stator_table::change_log::{MarkKind, ShardMark, mark_append_prefix};

use super::Streams;

/// Puts a mark at the end of a partition's change log.
pub fn mark_append(partition_id: PartitionId, epoch: Epoch, mark: ShardMark) -> Append {
    Append {
        keyspace: Keyspace::Changes,
        prefix: mark_append_prefix(partition_id.0, epoch.0),
        value: mark.encode(),
    }
}

impl Streams {
    /// The marks that have to be logged when these partitions get other `readers`.
    pub fn marks(
        &self,
        partitions: &[PartitionRow],
        readers: &ReadersRow,
    ) -> Result<Vec<Append>, Refusal> {
        let wanted = readers.stream.map(|stream| stream.enabled_millis);
        let mut appends = Vec::new();
        for partition in partitions {
            // A partition that no write has opened has no records.
            let Some(row) = self.state_for_older(partition, readers)? else {
                continue;
            };
            let known = row.readers.stream.map(|stream| stream.enabled_millis);
            if known == wanted {
                continue;
            }
            let closed = known.map(|stream| self.mark(partition, stream, MarkKind::Closed));
            let opened = wanted.map(|stream| self.mark(partition, stream, MarkKind::Opened));
            appends.extend(closed.into_iter().chain(opened));
        }
        Ok(appends)
    }

    /// The state of a partition in its group, if its readers are older than these.
    fn state_for_older(
        &self,
        partition: &PartitionRow,
        readers: &ReadersRow,
    ) -> Result<Option<PartitionStateRow>, Refusal> {
        let row = partition_state(&*self.cluster.engine.snapshot(), partition)?;
        Ok(row.filter(|row| row.readers.catalog_version < readers.catalog_version))
    }

    fn mark(&self, partition: &PartitionRow, stream: u64, kind: MarkKind) -> Append {
        let mark =
            ShardMark { stream_enabled_millis: stream, millis: self.cluster.now_millis(), kind };
        mark_append(partition.partition_id, partition.epoch, mark)
    }
}
