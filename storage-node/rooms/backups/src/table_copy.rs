//! Copying all partitions of a table into a folder of the store.
//!
//! A partition does not hand over while it is being copied ([`Pins`]). If it has ended before its turn, a live copy takes its successors.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use stator_archive::{CopyPartition, CopyProgress, PartitionCopy};
use stator_backup_files::manifest::PartitionFiles;
use stator_catalog::Table;
use stator_catalog::bounds::holders_of;
use stator_catalog::message::archive::CopyPeriod;
use stator_catalog::rows::{CopyId, PartitionRow};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_replication::PartitionId;
use stator_table::keys::common;
use stator_types::Hlc;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Backups;
use super::retry::{Failure, RetryBudget};

/// The least number of partition copies that are requested concurrently.
const PARTITIONS_AT_ONCE: usize = 8;
/// The number of copies that each node runs at a time, across all requesters.
const COPIES_PER_NODE: usize = 2;
/// The most partitions in a held copy, which holds all of a table's partitions at once. A node can track four times as many copies.
pub(super) const PARTITIONS_HELD_MAX: usize = 256;

/// The files of a complete copy of a table.
#[derive(Debug, Default)]
pub(super) struct TableCopy {
    /// In key order. Paths are relative to the folder.
    pub(super) partitions: Vec<PartitionFiles>,
    pub(super) items: u64,
    /// DynamoDB's size of the items.
    pub(super) bytes: u64,
}

/// When each partition's leader took its hold on the items. A second hold on any partition invalidates the copies of all.
#[derive(Debug, Default)]
pub(super) struct Held(watch::Sender<BTreeMap<PartitionId, CopyPeriod>>);

impl Held {
    /// Starts from the partitions whose copy periods are already known.
    pub(super) fn known(periods: impl Iterator<Item = (PartitionId, CopyPeriod)>) -> Self {
        Self(watch::Sender::new(periods.collect()))
    }

    /// Notes when a partition was held. Returns `false` if it was also held at another time.
    fn note(&self, partition: PartitionId, period: CopyPeriod) -> bool {
        let mut is_same = true;
        self.0.send_if_modified(|known| {
            let is_new = !known.contains_key(&partition);
            is_same = *known.entry(partition).or_insert(period) == period;
            is_new
        });
        is_same
    }

    /// Waits until `count` partitions are held.
    pub(super) async fn all(&self, count: usize) -> BTreeMap<PartitionId, CopyPeriod> {
        let mut known = self.0.subscribe();
        // The channel stays open, because `self` owns the sender.
        let all = known.wait_for(|known| known.len() >= count).await;
        all.map(|known| known.clone()).unwrap_or_default()
    }
}

/// The partitions that this node is having copied, once for each copy.
///
/// Pins only avoid repeated work. Another leader of the meta group does not know them, and a copy stops if its partition ends.
#[derive(Debug, Default)]
pub(super) struct Pins(Mutex<Vec<PartitionId>>);

/// Keeps a partition in [`Pins`] until it is dropped.
struct Pin<'a>(&'a Pins, PartitionId);

impl Pins {
    pub(super) fn all(&self) -> BTreeSet<PartitionId> {
        self.0.lock().iter().copied().collect()
    }

    fn add(&self, partition: PartitionId) -> Pin<'_> {
        self.0.lock().push(partition);
        Pin(self, partition)
    }
}

impl Drop for Pin<'_> {
    fn drop(&mut self) {
        let mut all = self.0.0.lock();
        if let Some(at) = all.iter().position(|partition| *partition == self.1) {
            all.swap_remove(at);
        }
    }
}

impl Backups {
    /// Returns `table` as this node's catalog has it now, also under a hidden name.
    pub(super) fn newest_of(&self, table: &Table) -> Result<Arc<Table>, Failure> {
        let state = self.cluster.catalog.current();
        let newest = state
            .tables_named(table.row.own_name())
            .find(|newest| newest.storage_id() == table.storage_id());
        newest.cloned().ok_or_else(|| Failure("the table was deleted".to_owned()))
    }

    /// Copies all partitions of a table. Another call with the same folder and job resumes the same copies. With `held`, the partition
    /// leaders hold the items, and `None` means that one of them had to restart its copy.
    pub(super) async fn copy_table(
        &self,
        table: &Arc<Table>,
        folder: &str,
        job: CopyId,
        held: Option<&Held>,
    ) -> Result<Option<TableCopy>, Failure> {
        let at_once = match held {
            Some(_) => PARTITIONS_HELD_MAX,
            None => PARTITIONS_AT_ONCE.max(COPIES_PER_NODE * self.cluster.nodes().len()),
        };
        let copies =
            in_turns(&table.row.partitions).into_iter().map(|(at, partition)| async move {
                self.copy_keys_of(table, partition, (folder, job), held)
                    .await
                    .map(|copies| (at, copies))
            });
        let copies = futures::stream::iter(copies).buffer_unordered(at_once);
        let copies: BTreeMap<_, _> = match copies.try_collect().await {
            Ok(copies) => copies,
            Err(None) => return Ok(None),
            Err(Some(failure)) => return Err(failure),
        };
        let mut whole = TableCopy::default();
        for (partition, copy) in copies.into_values().flatten() {
            whole.items += copy.items;
            whole.bytes += copy.bytes;
            whole.partitions.push(PartitionFiles {
                partition: partition.0,
                from: copy.period.from,
                began: Hlc(copy.period.began),
                ended: Hlc(copy.period.ended),
                items: copy.files,
                changes: Vec::new(),
            });
        }
        Ok(Some(whole))
    }

    /// Copies `partition`, or the successors that have its keys by now, in key order.
    async fn copy_keys_of(
        &self,
        table: &Table,
        partition: PartitionRow,
        (folder, job): (&str, CopyId),
        held: Option<&Held>,
    ) -> Result<Vec<(PartitionId, PartitionCopy)>, Option<Failure>> {
        let (mut left, mut copies) = (vec![partition], Vec::new());
        while let Some(partition) = left.pop() {
            let copy = CopyPartition {
                table: table.row.name.clone(),
                route: table.route(&partition),
                folder: folder.to_owned(),
                job,
                holds: held.is_some(),
                knows_period: false,
            };
            match self.copy_until_done(table, copy, held).await? {
                Some(done) => copies.push((partition.partition_id, done)),
                None if held.is_some() => return Err(None),
                None => left.extend(
                    successors(&*self.newest_of(table)?, &partition).ok_or(None)?.into_iter().rev(),
                ),
            }
        }
        Ok(copies)
    }

    /// Polls the copy of one partition until it is complete. Returns `None` if the partition has ended.
    ///
    /// # Errors
    /// `None` if the partition's hold was lost or taken again, which invalidates the holds of the other partitions.
    async fn copy_until_done(
        &self,
        table: &Table,
        mut copy: CopyPartition,
        all_held: Option<&Held>,
    ) -> Result<Option<PartitionCopy>, Option<Failure>> {
        let id = copy.route.partition_id;
        let _pin = self.pins.add(id);
        let is_held = |period| all_held.is_none_or(|held| held.note(id, period));
        let mut retry_budget = RetryBudget::new();
        let mut copied = 0;
        loop {
            if self.newest_of(table)?.partition_at(copy.route).is_none() {
                return Ok(None);
            }
            let deadline = Instant::now() + REQUEST_TIMEOUT;
            match self.archive.copy_partition(&copy, deadline).await {
                Ok(CopyProgress::Done(done)) if is_held(done.period) => return Ok(Some(done)),
                Ok(CopyProgress::Done(_) | CopyProgress::Lost) => return Err(None),
                Ok(CopyProgress::Running { bytes, held, .. }) => {
                    if !held.is_none_or(is_held) {
                        return Err(None);
                    }
                    copy.knows_period = held.is_some();
                    // A queued copy reports 0 bytes, possibly for hours. That is not a stall.
                    if bytes != copied || bytes == 0 {
                        retry_budget.renew();
                    }
                    copied = bytes;
                }
                Ok(CopyProgress::Failed(reason)) => return Err(Some(Failure(reason))),
                Err(refusal) => retry_budget.wait(refusal).await.map_err(Some)?,
            }
        }
    }
}

/// Returns the partitions with their positions, one of each group in turn. Neighbours often share a group, and so a leader.
fn in_turns(partitions: &[PartitionRow]) -> Vec<(usize, PartitionRow)> {
    let (mut all, mut turns) = (BTreeMap::new(), BTreeMap::new());
    for (at, row) in partitions.iter().enumerate() {
        let turn = turns.entry(row.group_id).and_modify(|turn| *turn += 1).or_insert(0_usize);
        all.insert((*turn, at), (at, row.clone()));
    }
    all.into_values().collect()
}

/// Returns the partitions of `table` that have the keys of `ended`. `None` if one has other keys too, after a merge.
fn successors(table: &Table, ended: &PartitionRow) -> Option<Vec<PartitionRow>> {
    let range = |row: &PartitionRow| row.range(table.storage_id());
    let near = holders_of(&table.row.partitions, (ended.first_hash, ended.last_hash)).iter();
    let overlapping = near.filter_map(|row| Some((row, common(&range(row), &range(ended))?)));
    overlapping.map(|(row, shared)| (shared == range(row)).then(|| row.clone())).collect()
}
