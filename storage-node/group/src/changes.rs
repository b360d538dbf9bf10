//! What one log entry writes.

use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::message::Refusal;
use stator_catalog::rows::ReadersRow;
use stator_engine::Keyspace;
use stator_replication::{Append, EngineWrite, Epoch, PartitionId};
use stator_types::Hlc;

use super::collections::Growth;
use super::guard::Known;
use super::space::Footprint;
use super::state::is_deletion_mark;
use super::tally::Tallied;

/// Everything that one log entry writes.
///
/// Items and entries of indexes get in only through a partition that the leader has checked
/// ([`Checked`](super::partition::Checked), [`LedPartition`](super::partition::LedPartition)). Rows beside them, such as
/// marks, locks and the catalog, are added by whoever keeps them.
#[derive(Debug, Default)]
pub struct Changes {
    pub(super) writes: Vec<EngineWrite>,
    pub(super) appends: Vec<Append>,
    /// Partitions that the group holds from this entry on.
    pub(super) opened: Vec<Opened>,
    pub(super) written: Vec<WrittenPartition>,
    pub(super) tallied: Vec<Tallied>,
    /// What the entry adds to item collections.
    pub growths: Vec<Growth>,
    /// Whether all of it deletes items, or replaces them by less than they took.
    pub(super) frees_space: bool,
}

/// A partition in which an entry writes items or index entries.
#[derive(Debug)]
pub(super) struct WrittenPartition {
    partition_id: PartitionId,
    /// The greatest timestamp that these items get. Zero if all came encoded, with their timestamps.
    newest: Hlc,
}

/// A partition that its first write makes known to its group.
#[derive(Debug)]
pub(super) struct Opened {
    pub(super) partition_id: PartitionId,
    pub(super) epoch: Epoch,
    pub(super) readers: Arc<ReadersRow>,
    /// The row that makes it known.
    pub(super) row: EngineWrite,
}

impl Changes {
    /// Rows that are no items, and records of the change log.
    ///
    /// # Panics
    /// If a write touches an item or an entry of an index.
    pub fn of_rows(writes: Vec<EngineWrite>, appends: Vec<Append>) -> Self {
        writes.iter().for_each(assert_is_no_item);
        Self { writes, appends, ..Self::default() }
    }

    /// Adds a row that is no item.
    ///
    /// # Panics
    /// As [`Changes::of_rows`].
    pub fn add_row(&mut self, write: EngineWrite) {
        assert_is_no_item(&write);
        self.writes.push(write);
    }

    /// Adds what another part of the same entry writes. Several changes may open the same partition: one row does.
    pub fn extend(&mut self, other: Self) {
        if !other.is_empty() {
            self.frees_space = other.frees_space && (self.frees_space || self.is_empty());
        }
        self.writes.extend(other.writes);
        self.appends.extend(other.appends);
        self.growths.extend(other.growths);
        self.tallied.extend(other.tallied);
        for opened in other.opened {
            if self.opened.iter().all(|held| held.partition_id != opened.partition_id) {
                self.opened.push(opened);
            }
        }
        for written in other.written {
            self.note_written(written.partition_id, written.newest);
        }
    }

    pub(super) fn note_written(&mut self, partition_id: PartitionId, newest: Hlc) {
        match self.written.iter_mut().find(|held| held.partition_id == partition_id) {
            Some(held) => held.newest = held.newest.max(newest),
            None => self.written.push(WrittenPartition { partition_id, newest }),
        }
    }

    /// Checks that the group still holds every partition in which these changes write.
    ///
    /// # Errors
    /// [`Refusal::NotExecuted`] if a written partition has ended since the leader checked it. A deposed leader can see that.
    pub(super) fn check_not_ended(
        &self,
        known: impl Fn(PartitionId) -> Result<Known, Refusal>,
    ) -> Result<(), Refusal> {
        // No item escapes the check below. Only `Checked` and `LedPartition` add items, and they always note their partition.
        if self.written.is_empty() {
            self.writes.iter().for_each(assert_is_no_item);
        }
        for written in &self.written {
            if matches!(known(written.partition_id)?, Known::Ended(_)) {
                return Err(Refusal::NotExecuted);
            }
        }
        Ok(())
    }

    /// Panics unless the log entry's timestamp `entry` is after `previous`, and at or after that of every written item.
    /// Every later leader's clock starts from `entry`.
    pub(super) fn assert_timestamps_rise(&self, previous: Option<Hlc>, entry: Hlc) {
        // Only the write of a single item has a previous timestamp. `item_writes` has refused it unless these two values rise.
        assert!(previous < Some(entry), "an item's timestamps must rise: {previous:?}, {entry:?}");
        // An entry has the timestamp of its items, or a later reading of the group's clock, which never falls. That clock has
        // observed a peer's commit timestamp by then, and it caps the timestamp of a restored item.
        assert!(
            self.written.iter().all(|written| written.newest <= entry),
            "an item must not be newer than its log entry: {:?}, {entry:?}",
            self.written
        );
    }

    /// The stored item that these changes put under `key`.
    pub fn value_of(&self, key: &[u8]) -> Option<Bytes> {
        self.writes
            .iter()
            .rfind(|write| write.keyspace == Keyspace::Items && write.key == key)?
            .value
            .clone()
    }

    /// Drops all but the last write of each key, for an entry that changes one item several times.
    /// The writes of an entry reach the engine in one batch.
    pub fn keep_last_write_of_each_key(&mut self) {
        let mut later = std::collections::BTreeSet::new();
        self.writes.reverse();
        self.writes.retain(|write| later.insert((write.keyspace, write.key.clone())));
    }

    /// Leaves out the deletion mark, because the group has a newer one.
    pub fn drop_deletion_mark(&mut self) {
        self.writes.retain(|write| !is_deletion_mark(write));
    }

    /// Whether these changes write no row, append no record and open no partition.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.appends.is_empty() && self.opened.is_empty()
    }

    /// Returns the disk space that these changes take.
    pub fn footprint(&self) -> Footprint {
        let adds_data = !self.is_empty() && !self.frees_space;
        Footprint { appended_bytes: self.size_bytes(), adds_data }
    }

    /// Bytes of keys and values, for the limit on one command.
    pub fn size_bytes(&self) -> usize {
        let writes = self.writes.iter();
        let appends = self.appends.iter();
        writes
            .map(|write| write.key.len() + write.value.as_ref().map_or(0, Bytes::len))
            .chain(appends.map(|append| append.prefix.len() + append.value.len()))
            .sum()
    }
}

fn assert_is_no_item(write: &EngineWrite) {
    assert!(write.keyspace != Keyspace::Items, "items are written through a checked partition");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(keyspace: Keyspace) -> EngineWrite {
        EngineWrite { keyspace, key: "key".into(), value: None }
    }

    #[test]
    #[should_panic(expected = "items are written through a checked partition")]
    fn an_item_is_no_row_that_anybody_may_add() {
        Changes::default().add_row(row(Keyspace::Items));
    }

    #[test]
    fn an_entry_adds_data_if_any_part_does() {
        let adds_data = |parts: &[bool]| {
            let mut all = Changes::default();
            for frees_space in parts.iter().copied() {
                let writes = vec![row(Keyspace::System)];
                all.extend(Changes { writes, frees_space, ..Changes::default() });
                all.extend(Changes::default());
            }
            all.footprint().adds_data
        };
        assert!(!adds_data(&[]) && !adds_data(&[true, true]));
        assert!(adds_data(&[false, true]) && adds_data(&[true, false]));
    }

    #[test]
    fn a_partition_is_opened_once() {
        let opening = |partition_id| Changes {
            opened: vec![Opened {
                partition_id,
                epoch: Epoch(1),
                readers: Arc::default(),
                row: row(Keyspace::System),
            }],
            ..Changes::default()
        };
        let mut changes = opening(PartitionId(1));
        changes.extend(opening(PartitionId(2)));
        changes.extend(opening(PartitionId(1)));
        let opened: Vec<PartitionId> =
            changes.opened.iter().map(|opened| opened.partition_id).collect();
        assert_eq!(opened, [PartitionId(1), PartitionId(2)]);
    }

    /// One item for each pair of partition id and timestamp.
    fn items(pairs: &[(u64, u64)]) -> Changes {
        let mut all = Changes::default();
        for (partition_id, hlc) in pairs {
            let mut one = Changes { writes: vec![row(Keyspace::Items)], ..Changes::default() };
            one.note_written(PartitionId(*partition_id), Hlc(*hlc));
            all.extend(one);
        }
        all
    }

    #[test]
    fn an_entry_is_refused_if_any_of_its_partitions_has_ended() {
        let check = |ended: u64| {
            let known = |id: u64| if id == ended { Known::Ended(Hlc(3)) } else { Known::New };
            items(&[(1, 5), (2, 5)]).check_not_ended(|id| Ok(known(id.0)))
        };
        assert_eq!(check(1), Err(Refusal::NotExecuted));
        assert_eq!(check(2), Err(Refusal::NotExecuted));
        assert_eq!(check(3), Ok(()));
    }

    #[test]
    #[should_panic(expected = "items are written through a checked partition")]
    fn an_item_without_a_partition_panics() {
        let changes = Changes { writes: vec![row(Keyspace::Items)], ..Changes::default() };
        changes.check_not_ended(|_| Ok(Known::New)).unwrap();
    }

    #[test]
    #[should_panic(expected = "an item's timestamps must rise")]
    fn a_repeated_timestamp_panics() {
        items(&[(1, 5)]).assert_timestamps_rise(Some(Hlc(5)), Hlc(5));
    }

    #[test]
    #[should_panic(expected = "an item must not be newer than its log entry")]
    fn an_item_newer_than_its_entry_panics() {
        items(&[(1, 4), (1, 6), (1, 5)]).assert_timestamps_rise(None, Hlc(5));
    }
}
