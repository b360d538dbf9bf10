//! Copies one partition, until the copy is complete or must be restarted.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_admin_api::DiskStatus;
use stator_backup_files::envelope::ANY_NAME;
use stator_backup_files::{FileEntry, FinishedFile, StoreError, names};
use stator_catalog::Table;
use stator_catalog::message::archive::{CopyAnswer, CopyPeriod};
use stator_catalog::rows::PartitionRow;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_engine::{EngineError, Keyspace};
use stator_group::changes::Changes;
use stator_group::faults;
use stator_group::faults::Fault;
use stator_group::leader::Leader;
use stator_group::locks::Holder;
use stator_table::TableKey;
use stator_table::change_log::ChangePosition;
use stator_table::codec::CodecError;
use stator_types::Hlc;
use stator_volume::disk::Disk;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::Archive;
use super::partition_copy::copied_file;
use super::quiet::{FILE_SIZE_BYTES_MAX, FileOfItems, ItemScan, Priority, next_file};
use super::running_copies::Copying;

/// Pause after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// How long a copy retries while the store is unavailable. Jobs retry for as long.
const AWAY_MAX: Duration = Duration::from_secs(3_600);
/// How long a copy waits for its data key. It holds up the copies of other tables meanwhile.
const KEYLESS_MAX: Duration = Duration::from_secs(10);
/// How long polls report a failed copy. After that, the next poll restarts it.
const FAILED_FOR: Duration = Duration::from_secs(5);
/// How often the leader checks whether the held items use too much disk space.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// Why a copy ended early.
#[derive(Debug)]
pub(super) enum Stop {
    /// This node does not lead any more, or nobody wants the copy.
    Abandoned,
    /// The items that were held take too much of the disk.
    Lost,
    /// A human-readable reason.
    Failed(String),
}

impl From<EngineError> for Stop {
    fn from(problem: EngineError) -> Self {
        Self::unreadable(&problem)
    }
}

impl From<CodecError> for Stop {
    fn from(problem: CodecError) -> Self {
        match problem {
            // The table got its key during the scan. The next poll restarts the copy.
            CodecError::Encrypted => Self::Abandoned,
            _ => Self::unreadable(&problem),
        }
    }
}

impl Stop {
    /// Logs that an item cannot be read, and returns the failure that ends the copy.
    fn unreadable(problem: &dyn std::error::Error) -> Self {
        tracing::error!(%problem, "an item cannot be copied");
        Self::Failed(format!("an item cannot be read: {problem}"))
    }
}

/// The state of one partition's copy on its leader.
pub(super) struct Copier<'a> {
    archive: &'a Arc<Archive>,
    copying: &'a Arc<Copying>,
    table: &'a Arc<Table>,
    partition: &'a PartitionRow,
    folder: String,
    holds: bool,
    /// When the items were held.
    held: Option<CopyPeriod>,
    /// The files uploaded so far.
    files: Vec<FileEntry>,
    /// The paths of all attempted uploads.
    paths: Vec<String>,
    items: u64,
    bytes: u64,
}

impl<'a> Copier<'a> {
    pub(super) fn new(
        archive: &'a Arc<Archive>,
        copying: &'a Arc<Copying>,
        table: &'a Arc<Table>,
        partition: &'a PartitionRow,
        folder: String,
        holds: bool,
    ) -> Self {
        Self {
            archive,
            copying,
            table,
            partition,
            folder,
            holds,
            held: None,
            files: Vec::new(),
            paths: Vec::new(),
            items: 0,
            bytes: 0,
        }
    }

    /// Makes the copy, and keeps the result available for polls.
    pub(super) async fn run_to_completion(&mut self) {
        let (token, copying) = (self.archive.cluster.tasks.token(), self.copying);
        let made = tokio::select! {
            biased;
            () = token.cancelled() => return,
            () = copying.unwanted() => Err(Stop::Abandoned),
            made = self.copy() => made,
        };
        let has_failed = match made {
            Ok(answer) => {
                copying.report_progress(answer);
                false
            }
            Err(stop) => {
                self.clear().await;
                let answer = match stop {
                    Stop::Abandoned => return,
                    Stop::Lost => CopyAnswer::Lost,
                    Stop::Failed(reason) => CopyAnswer::Failed(reason),
                };
                let table = &self.table.row.name;
                tracing::warn!(table, reason = ?answer, "the snapshot of a partition failed");
                copying.report_progress(answer);
                true
            }
        };
        tokio::select! {
            biased;
            () = token.cancelled() => {}
            () = sleep(FAILED_FOR), if has_failed => {}
            () = copying.unwanted() => {}
        }
    }

    /// Deletes the files of an incomplete copy, which no manifest will reference.
    async fn clear(&self) {
        if let Ok(store) = self.archive.history_store(&self.archive.cluster.catalog.current())
            && let Err(problem) = store.delete(&self.paths).await
        {
            tracing::debug!(%problem, "cannot delete the files of an incomplete snapshot");
        }
    }

    /// Copies the partition. A copy that holds its items stops with `Stop::Lost` if the disk gets crowded.
    async fn copy(&mut self) -> Result<CopyAnswer, Stop> {
        if !self.holds {
            return self.copy_items(None).await;
        }
        let archive = self.archive;
        let (disk, before) = (&archive.cluster.disks.own, archive.cluster.disks.own.status());
        // Holding the items is cheap, so it does not wait for other copies.
        let items = self.hold().await?;
        tokio::select! {
            biased;
            () = crowded(disk, &before) => Err(Stop::Lost),
            copied = self.copy_items(Some(items)) => copied,
        }
    }

    /// Holds the items as they are now.
    async fn hold(&mut self) -> Result<ItemScan, Stop> {
        let (from, began) = self.begin().await?;
        let engine = Arc::clone(&self.archive.cluster.engine);
        let (lower, upper) = self.range();
        let held = self.archive.cluster.tasks.spawn_blocking("hold items", move || {
            let bounds = (lower.as_ref().map(|key| &**key), upper.as_ref().map(|key| &**key));
            engine.hold(Keyspace::Items, bounds.0, bounds.1)
        });
        let items = held.await.map_err(|_| Stop::Abandoned)?;
        let ended = self.readable()?.local.replica.next_hlc().0;
        self.held = Some(CopyPeriod { from, began: began.0, ended });
        self.report_progress();
        Ok(if faults::has(Fault::NothingHeld) { self.live() } else { ItemScan::Held(items) })
    }

    /// Returns a scan that may see concurrent writes.
    fn live(&self) -> ItemScan {
        let (lower, upper) = self.range();
        ItemScan::Live { engine: Arc::clone(&self.archive.cluster.engine), lower, upper }
    }

    /// Waits for its turn among the node's copies, and then uploads the items file by file. Without `held`, it reads the live items.
    async fn copy_items(&mut self, held: Option<ItemScan>) -> Result<CopyAnswer, Stop> {
        let permit = self.archive.copies.made.acquire().await;
        let _permit = permit.map_err(|_| Stop::Abandoned)?;
        let (mut items, from, began) = match (held, self.held) {
            (Some(items), Some(period)) => (items, period.from, Hlc(period.began)),
            _ => {
                let (from, began) = self.begin().await?;
                (self.live(), from, began)
            }
        };
        // Another copy of the partition may be under way in the same folder, and remove its files later than this one writes. It may
        // also have begun at the same timestamp, if a transaction keeps later ones open.
        let attempt = format!("{}-{:08x}", began.0, self.archive.cluster.random.below(1 << 32));
        let mut priority = Priority::default();
        loop {
            let made;
            (made, items, priority) = self.next_file(items, priority).await?;
            if let Some(file) = made.file {
                let number = self.files.len() as u64 + 1;
                let name = names::items_file(self.partition.partition_id.0, number);
                let file = file.named(format!("{attempt}/{name}"));
                let path = format!("{}/{}", self.folder, file.entry.path);
                self.paths.push(path.clone());
                let entry = self.put(&path, &file).await?;
                self.items += entry.items;
                self.bytes += made.size_bytes;
                self.files.push(entry);
                self.report_progress();
            }
            if !made.has_more {
                break;
            }
        }
        let ended = match self.held {
            Some(period) => period.ended,
            // After every timestamp that was applied here. An item that was removed meanwhile has left no timestamp in the copy.
            None => self.readable()?.local.replica.next_hlc().0,
        };
        Ok(CopyAnswer::Done {
            files: self.files.iter().map(copied_file).collect(),
            period: CopyPeriod { from, began: began.0, ended },
            items: self.items,
            bytes: self.bytes,
        })
    }

    fn report_progress(&self) {
        let (items, bytes, held) = (self.items, self.bytes, self.held);
        self.copying.report_progress(CopyAnswer::Running { items, bytes, held });
    }

    /// The keys of the partition's items.
    fn range(&self) -> (Bound<Bytes>, Bound<Bytes>) {
        let (lower, upper) = self.partition.stored_range(self.table.storage_id());
        (lower.map(Bytes::from), upper.map(Bytes::from))
    }

    /// Returns the group's leader if this node still leads in the copy's term, or else `Stop::Abandoned`.
    fn leader(&self) -> Result<Leader, Stop> {
        let local = self.archive.cluster.local_group(self.partition.group_id);
        let leader = local.and_then(|local| local.lead_in(self.copying.term));
        leader.map_err(|_| Stop::Abandoned)
    }

    /// Returns the leader if its replica is readable and the partition has not ended. Once another node leads, a snapshot may
    /// replace the items.
    fn readable(&self) -> Result<Leader, Stop> {
        let leader = self.leader()?;
        leader.local.check_readable().map_err(|_| Stop::Abandoned)?;
        // The successors take the later writes, and nodes remove the items of a partition that has moved.
        let (state, row) = (self.archive.cluster.engine.snapshot(), self.partition);
        stator_group::stage::check_whole(&*state, row.group_id, row.partition_id, row.epoch)
            .map_err(|_| Stop::Abandoned)?;
        Ok(leader)
    }

    /// Closes a timestamp, and returns it with a change-log position. The copy will contain every
    /// change up to both.
    async fn begin(&self) -> Result<(ChangePosition, Hlc), Stop> {
        loop {
            let leader = self.leader()?;
            let deadline = Instant::now() + REQUEST_TIMEOUT;
            let is_own = |lock: &Holder| lock.partition_id == self.partition.partition_id;
            let closed = match leader.begin_closing(&is_own, deadline).await {
                Ok(closing) => leader.close(closing, |_| Changes::default(), (), deadline).await,
                Err(refusal) => Err(refusal),
            };
            match closed {
                Ok(closed) => {
                    let log_index = *leader.local.replica.applied().borrow();
                    let epoch = self.partition.epoch;
                    return Ok((
                        ChangePosition { epoch: epoch.0, log_index, number: u16::MAX },
                        closed,
                    ));
                }
                Err(refusal) => tracing::debug!(?refusal, "cannot start a snapshot; will retry"),
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Makes the next file. Returns the items that are left, too.
    async fn next_file(
        &self,
        mut items: ItemScan,
        mut priority: Priority,
    ) -> Result<(FileOfItems, ItemScan, Priority), Stop> {
        let (archive, term) = (Arc::clone(self.archive), self.copying.term);
        let (table, group) = (Arc::clone(self.table), self.partition.group_id);
        let key = self.table_key().await?;
        let stopped = CancellationToken::new();
        let _guard = stopped.clone().drop_guard();
        let made = self.archive.cluster.tasks.spawn_blocking("copy items", move || {
            let check = || {
                let local = archive.cluster.local_group(group);
                // Once another node leads, a snapshot may replace the items.
                let may_read = local.and_then(|local| {
                    local.check_readable()?;
                    local.lead_in(term).map(|_| ())
                });
                if may_read.is_ok() && !stopped.is_cancelled() {
                    Ok(())
                } else {
                    Err(Stop::Abandoned)
                }
            };
            let name = &table.row.name;
            let (size, copies) = (FILE_SIZE_BYTES_MAX, || archive.copies.being_made());
            let made = next_file(
                &mut items,
                &mut priority,
                name,
                &key,
                size,
                (copies, archive.cluster.engine.budget()),
                check,
            )?;
            Ok((made, items, priority))
        });
        made.await.map_err(|_| Stop::Abandoned)?
    }

    /// Waits for the table's data key, unless it was revoked.
    async fn table_key(&self) -> Result<TableKey, Stop> {
        let (catalog, id) = (&self.archive.cluster.catalog, self.table.storage_id());
        let started = Instant::now();
        loop {
            let problem = match catalog.table_key(id) {
                Ok(key) => return Ok(key),
                Err(problem) => problem,
            };
            catalog
                .current()
                .check_accessible(id)
                .map_err(|error| Stop::Failed(error.to_string()))?;
            if started.elapsed() >= KEYLESS_MAX {
                return Err(Stop::Failed(problem.to_string()));
            }
            sleep(RETRY_AFTER).await;
            self.leader()?;
        }
    }

    /// Uploads a file, and returns the entry of the stored bytes. Retries transient errors for up to `AWAY_MAX`.
    async fn put(&self, path: &str, file: &FinishedFile) -> Result<FileEntry, Stop> {
        let started = Instant::now();
        loop {
            self.leader()?;
            let put = async {
                let permit = self.archive.standing_permit().await?;
                let key = self.archive.file_key(self.table.storage_id())?;
                let FinishedFile { body, entry } = key.seal_file(ANY_NAME, file.clone()).await?;
                self.archive.put_in(&permit.store, path, body).await?;
                Ok::<_, StoreError>(entry)
            };
            let problem = match put.await {
                Ok(entry) => return Ok(entry),
                Err(problem) => problem,
            };
            if !problem.may_pass() || started.elapsed() >= AWAY_MAX {
                return Err(Stop::Failed(problem.to_string()));
            }
            sleep(RETRY_AFTER).await;
        }
    }
}

/// Returns when too little disk space is left for the held items.
async fn crowded(disk: &Disk, before: &DiskStatus) {
    while !is_crowded(before, &disk.status()) {
        sleep(LOOK_EVERY).await;
    }
}

/// Clients need disk space more than a backup does, so half of the initial free space must remain.
fn is_crowded(before: &DiskStatus, now: &DiskStatus) -> bool {
    let room = |disk: &DiskStatus| disk.free_bytes.saturating_sub(disk.reserved_bytes);
    now.is_short || room(now) < room(before) / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_items_leave_half_of_the_budget_to_clients() {
        let disk = |free_bytes, is_short| DiskStatus {
            size_bytes: 1_000,
            free_bytes,
            reserved_bytes: 100,
            is_short,
        };
        let before = disk(500, false);
        assert!(!is_crowded(&before, &disk(300, false)));
        assert!(is_crowded(&before, &disk(299, false)));
        assert!(is_crowded(&disk(100, false), &disk(100, true)));
        assert!(!is_crowded(&DiskStatus::default(), &DiskStatus::default()), "a node in memory");
    }
}
