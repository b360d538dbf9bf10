//! Writing changes to a global secondary index, as the leader of one of its partitions.
//!
//! An index batch holds changes from one partition of the table for one partition of the index, in order. The group of the index
//! partition keeps a mark for each source: the position of the last change that it has taken. It raises the mark in the
//! command that writes the entries, and skips changes up to the mark. So an index batch may come twice, or late from a leader that
//! was deposed. A latch lets in one index batch of a source at a time, so marks never run backwards.

use std::collections::BTreeMap;

use bytes::Bytes;
use stator_catalog::message::{IndexBatch, IndexBatchChange, Refusal};
use stator_catalog::rows::PartitionRow;
use stator_catalog::table::route_to;
use stator_core::routing::deadline_in;
use stator_engine::Keyspace;
use stator_group::leader::Entry;
use stator_group::log_queue::Payer;
use stator_group::state::{delivery_mark, delivery_mark_key, read_delivery_mark};
use stator_kit::task::boxed;
use stator_replication::{EngineWrite, PartitionId};
use stator_table::change_log::ChangePosition;
use stator_table::keys::StorageId;
use tokio::time::Instant;

use super::Indexes;
use super::outbox::EntryChange;

/// An empty index batch from `source` to `partition` of the index.
pub(super) fn empty_index_batch(
    table: &str,
    index: StorageId,
    partition: &PartitionRow,
    source: PartitionId,
) -> IndexBatch {
    IndexBatch {
        table: table.to_owned(),
        route: route_to(index, partition),
        source,
        deadline_millis: 0,
        changes: Vec::new(),
    }
}

/// Adds the next change.
pub(super) fn add_to_index_batch(
    index_batch: &mut IndexBatch,
    position: ChangePosition,
    (remove, put): EntryChange,
) {
    index_batch.changes.push(IndexBatchChange { position, remove, put });
}

/// The changes behind `mark`: the last write of each key, and the position of the last change. `None` if there are none.
fn remaining_changes(
    index_batch: IndexBatch,
    mark: Option<ChangePosition>,
) -> Option<(Vec<EngineWrite>, ChangePosition)> {
    let mut entries: BTreeMap<Bytes, Option<Bytes>> = BTreeMap::new();
    let mut last = None;
    for change in index_batch.changes {
        if mark.is_some_and(|mark| change.position <= mark) {
            continue;
        }
        if let Some(key) = change.remove {
            entries.insert(key, None);
        }
        if let Some((key, value)) = change.put {
            entries.insert(key, Some(value));
        }
        last = Some(change.position);
    }
    let writes = entries
        .into_iter()
        .map(|(key, value)| EngineWrite { keyspace: Keyspace::Items, key, value })
        .collect();
    Some((writes, last?))
}

impl Indexes {
    /// Sends an index batch to the leader of its index partition. The partition has the changes when this returns.
    pub(super) async fn send_index_batch(
        &self,
        index_batch: &IndexBatch,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        Ok(self.cluster.route(index_batch, deadline).await?)
    }

    /// Writes the changes of an index batch, as the leader of the group that holds the index partition.
    #[boxed]
    pub async fn take_index_batch(&self, index_batch: IndexBatch) -> Result<(), Refusal> {
        let deadline = deadline_in(index_batch.deadline_millis);
        let (table, partition) =
            self.cluster.resolve_route(&index_batch.table, index_batch.route, deadline).await?;
        let local = self.cluster.local_group(partition.group_id)?;
        let mark_key = delivery_mark_key(partition.partition_id, index_batch.source);
        let latch = local.latch(&mark_key, deadline).await?;
        let leader = local.lead()?;
        let checked = leader.admit(&partition)?;
        let mark = read_delivery_mark(&*self.cluster.engine, &mark_key)?;
        let (source, storage_id) = (index_batch.source, index_batch.route.storage_id);
        let Some((entries, last)) = remaining_changes(index_batch, mark) else {
            // The applied state says so. That was committed, whoever leads now.
            return Ok(());
        };
        for EngineWrite { key, value, .. } in &entries {
            self.throughput.traffic.wrote(
                partition.partition_id,
                key,
                value.as_ref().map_or(0, Bytes::len),
            );
        }
        let mut changes = checked.index_entries(storage_id, entries);
        changes.add_row(delivery_mark(partition.partition_id, source, last));
        let entry = Entry::maintenance(&partition, changes);
        leader.log_in_turn(Payer::Acknowledged(table.storage_id()), entry, latch, deadline).await
    }
}

#[cfg(test)]
mod tests {
    use stator_catalog::message::Route;
    use stator_replication::{Epoch, GroupId};

    use super::*;

    fn at(log_index: u64) -> ChangePosition {
        ChangePosition { epoch: 1, log_index, number: 0 }
    }

    /// Position, key to remove, entry to put.
    type Given = (u64, Option<&'static str>, Option<(&'static str, &'static str)>);

    fn index_batch(changes: &[Given]) -> IndexBatch {
        let route = Route {
            storage_id: StorageId(9),
            partition_id: PartitionId(1),
            group_id: GroupId(1),
            epoch: Epoch(1),
        };
        IndexBatch {
            table: "t".to_owned(),
            route,
            source: PartitionId(2),
            deadline_millis: 0,
            changes: changes
                .iter()
                .map(|(log_index, remove, put)| IndexBatchChange {
                    position: at(*log_index),
                    remove: remove.map(Bytes::from),
                    put: put.map(|(key, value)| (key.into(), value.into())),
                })
                .collect(),
        }
    }

    #[test]
    fn old_changes_are_skipped_and_the_last_write_of_a_key_wins() {
        let index_batch = index_batch(&[
            (1, None, Some(("a", "1"))),
            (2, Some("a"), Some(("b", "2"))),
            (3, Some("b"), Some(("a", "3"))),
        ]);
        let written = |mark: Option<u64>| {
            let text = |bytes: &Bytes| String::from_utf8(bytes.to_vec()).unwrap();
            let (writes, last) = remaining_changes(index_batch.clone(), mark.map(at))?;
            let writes: Vec<(String, Option<String>)> = writes
                .iter()
                .map(|write| (text(&write.key), write.value.as_ref().map(text)))
                .collect();
            Some((writes, last.log_index))
        };
        let all = vec![("a".to_owned(), Some("3".to_owned())), ("b".to_owned(), None)];
        assert_eq!(written(None), Some((all.clone(), 3)));
        assert_eq!(written(Some(2)), Some((all, 3)));
        assert_eq!(written(Some(3)), None);
    }
}
