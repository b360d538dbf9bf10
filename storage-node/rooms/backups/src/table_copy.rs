//! Copying all partitions of a table into a folder of the store.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};
use stator_archive::{CopyPartition, CopyProgress, PartitionCopy};
use stator_backup_files::manifest::PartitionFiles;
use stator_catalog::Table;
use stator_catalog::message::archive::CopyPeriod;
use stator_catalog::rows::{CopyId, PartitionRow};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_replication::PartitionId;
use stator_types::Hlc;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Backups;
use super::retry::{Failure, RetryBudget};

/// How many partition copies are requested concurrently. Each node runs two copies at a time, across all requesters.
const PARTITIONS_AT_ONCE: usize = 8;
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

impl Backups {
    /// Copies all partitions of a table. Another call with the same folder and job resumes the same copies. With `held`, the partition
    /// leaders hold the items, and `None` means that one of them had to restart its copy.
    pub(super) async fn copy_table(
        &self,
        table: &Arc<Table>,
        folder: &str,
        job: CopyId,
        held: Option<&Held>,
    ) -> Result<Option<TableCopy>, Failure> {
        let copies = table.row.partitions.iter().map(|partition| {
            let copy = CopyPartition {
                table: table.row.name.clone(),
                route: table.route(partition),
                folder: folder.to_owned(),
                job,
                holds: held.is_some(),
                knows_period: false,
            };
            self.copy_until_done(partition, copy, held)
        });
        let copies: Vec<_> = copies.collect();
        let at_once = if held.is_some() { PARTITIONS_HELD_MAX } else { PARTITIONS_AT_ONCE };
        let copies = futures::stream::iter(copies).buffered(at_once);
        let copies: Vec<_> = match copies.try_collect().await {
            Ok(copies) => copies,
            Err(None) => return Ok(None),
            Err(Some(failure)) => return Err(failure),
        };
        let mut whole = TableCopy::default();
        for (partition, copy) in copies {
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

    /// Polls the copy of one partition until it is complete.
    ///
    /// # Errors
    /// `None` if the partition's hold was lost or taken again, which invalidates the holds of the other partitions.
    async fn copy_until_done(
        &self,
        partition: &PartitionRow,
        mut copy: CopyPartition,
        all_held: Option<&Held>,
    ) -> Result<(PartitionId, PartitionCopy), Option<Failure>> {
        let id = partition.partition_id;
        let is_held = |period| all_held.is_none_or(|held| held.note(id, period));
        let mut retry_budget = RetryBudget::new();
        let mut copied = 0;
        loop {
            let deadline = Instant::now() + REQUEST_TIMEOUT;
            match self.archive.copy_partition(&copy, deadline).await {
                Ok(CopyProgress::Done(done)) if is_held(done.period) => return Ok((id, done)),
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
