//! Filling a new table from files.
//!
//! The unit of work is a partition of the source table. A dedicated thread merges its copy with the changes up to the restore's timestamp.
//! [`Backups::load`] writes the rows into the new table. The job's row records each finished unit, so the next leader of the meta group
//! skips it. Units are idempotent.
//!
//! The table becomes active only when all units are done and its global indexes have caught up. If a file is damaged or missing, the table
//! is removed, and the job's row keeps the reason for some days.

pub mod plan;

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};
use stator_backup_files::manifest::PartitionFiles;
use stator_backup_files::merge::{Merge, Row};
use stator_catalog::Table;
use stator_catalog::message::load::{Part, PartAnswer};
use stator_catalog::rows::{ContentsRow, JobRow, JobStateRow, LoadId, Row as _, job_key};
use stator_core::change::Change;
use stator_formats::FormatLevel;
use stator_kit::task::blocking;
use stator_model::error::ApiError;
use stator_model::key::KeySchema;
use stator_table::version::{RegionId, Version};
use tokio::sync::mpsc;

use self::plan::{failed_restore, finished_restore};
use super::Backups;
use super::delegation::Crew;
use super::driver::Done;
use super::load::{Batch, Batches, LoadRow};
use super::reading::Rows;
use super::retry::{Failure, JobError, RetryLater, retry, retry_long};
use super::source::Source;
use crate::describe::global_region;

/// How many partitions of a table one node restores concurrently. Each takes a thread, and memory for files and changes.
const UNITS_AT_ONCE: usize = 2;
/// Batches that wait for their partition.
const BATCHES_AHEAD: usize = 4;

impl Backups {
    /// Runs or resumes a restore job.
    pub(super) async fn run_job(&self, id: LoadId) -> Result<Done, RetryLater> {
        let state = self.cluster.catalog.current();
        let Some(job) = state.jobs.get(&id) else { return Ok(Done::default()) };
        let Some(restore) = job.restore() else { return Ok(Done::default()) };
        let name = &restore.table_name;
        let filled = self.fill(job, name).await;
        let now = self.cluster.now_millis();
        match filled {
            Ok(items) => {
                self.change_for_backups(|state, counters| {
                    finished_restore(state, id, now, counters.version + 1)
                })
                .await?;
                tracing::info!(table = name, items, "a table is restored");
            }
            Err(Failure(reason)) => {
                tracing::error!(
                    table = name,
                    reason,
                    "a restore has failed, and its table is removed"
                );
                self.suspect(&restore.source);
                self.change_for_backups(|state, _| failed_restore(state, id, now, reason)).await?;
            }
        }
        Ok(Done::default())
    }

    /// Deletes the row of a job that has ended.
    pub(super) async fn forget_job(&self, id: LoadId) -> Result<Done, RetryLater> {
        self.change_for_backups(|_, _| Change::of_rows(vec![(job_key(id), None)], Vec::new()))
            .await?;
        Ok(Done::default())
    }

    /// Loads all remaining units of a restore into its table. Returns the number of items.
    async fn fill(&self, job: &JobRow, table_name: &str) -> Result<u64, Failure> {
        let table = self.cluster.catalog.table(table_name);
        let table = table.filter(|table| table.row.extras.loading == Some(job.id));
        let table = table.ok_or_else(|| Failure("the new table was removed".to_owned()))?;
        let source = retry(|| self.source_of(job)).await?;
        let keys = source.table.request().map_err(Failure)?.settings.key_schema;
        let left = source.partitions.iter();
        let left = left.filter(|files| !job.units_done.contains(&files.partition));
        let (source, keys, table, crew) =
            (&source, &keys, &table, &Crew::of(&self.cluster, UNITS_AT_ONCE));
        let units = left.map(|files| async move {
            let restore = || self.restore_partition(source, files, keys, table, job.id);
            let part = Part::Restore(job.id, serde_json::to_vec(files).unwrap_or_default().into());
            let size_bytes =
                files.items.iter().chain(&files.changes).map(|file| file.size_bytes).sum();
            let result = |answer| match answer {
                PartAnswer::Restored(contents) => Some(Ok(contents)),
                _ => None,
            };
            let contents =
                crew.load((part, size_bytes), result, Box::pin(retry_long(restore))).await?;
            // Retry, because an error here would fail the whole restore and remove its table.
            retry(|| self.note_unit(job.id, files.partition, contents)).await?;
            Ok::<u64, Failure>(contents.items)
        });
        let units: Vec<_> = units.collect();
        let units = futures::stream::iter(units).buffer_unordered(crew.at_once);
        let items: Vec<u64> = units.try_collect().await?;
        self.until_indexed(table, job.id).await?;
        Ok(job.contents.items + items.iter().sum::<u64>())
    }

    /// Loads a unit that the leader has delegated. `files` is its `PartitionFiles` as JSON.
    pub(super) async fn restore_for_leader(&self, id: LoadId, files: &[u8]) -> Option<ContentsRow> {
        let job = Arc::clone(self.cluster.catalog.current().jobs.get(&id)?);
        let table = self.cluster.catalog.table(&job.restore()?.table_name)?;
        let known = self.delegated.source.lock().clone().filter(|(known, _)| *known == id);
        let source = match known {
            Some((_, source)) => source,
            None => Arc::new(Source { partitions: Vec::new(), ..self.source_of(&job).await.ok()? }),
        };
        *self.delegated.source.lock() = Some((id, Arc::clone(&source)));
        let (keys, files) =
            (source.table.request().ok()?.settings.key_schema, serde_json::from_slice(files).ok()?);
        self.restore_partition(&source, &files, &keys, &table, id).await.ok()
    }

    /// Notes that a unit of a job is done.
    async fn note_unit(
        &self,
        job: LoadId,
        unit: u64,
        contents: ContentsRow,
    ) -> Result<(), JobError> {
        self.change_for_backups(|state, _| {
            let held = state.jobs.get(&job).filter(|row| row.state == JobStateRow::Running);
            let Some(held) = held.filter(|row| !row.units_done.contains(&unit)) else {
                return Change::default();
            };
            let mut row = (**held).clone();
            row.units_done.push(unit);
            row.contents += contents;
            Change::of_rows(vec![(job_key(job), Some(row.encode()))], Vec::new())
        })
        .await
    }

    /// Merges the files of one partition into the new table. Returns the count, size and checksum of the items.
    async fn restore_partition(
        &self,
        source: &Source,
        files: &PartitionFiles,
        keys: &KeySchema,
        table: &Arc<Table>,
        job: LoadId,
    ) -> Result<ContentsRow, JobError> {
        let (batches, to_load) = mpsc::channel(BATCHES_AHEAD);
        let state = self.cluster.catalog.current();
        let loader = Loader {
            keys: keys.clone(),
            keeps_versions: state.formats.level >= FormatLevel::GLOBAL_TABLES,
            region: RegionId::of(
                global_region(&state, &source.table)
                    .as_deref()
                    .unwrap_or_else(|| self.cluster.region()),
            ),
            gathered: Batches::new(Arc::clone(table)),
            batches,
        };
        let merge = |scratch| Merge::until(keys.clone(), source.cut, scratch);
        let reading = self.read_partition(source, files, merge, loader);
        let loading = async { self.load(table, job, to_load).await.map_err(JobError::from) };
        let (contents, _items) = tokio::try_join!(reading, loading)?;
        Ok(contents)
    }
}

/// Makes batches of rows.
struct Loader {
    keys: KeySchema,
    keeps_versions: bool,
    /// The Region of the source table if it is global, and otherwise this one.
    region: RegionId,
    gathered: Batches,
    batches: mpsc::Sender<Batch>,
}

fn send(batches: &mpsc::Sender<Batch>, batch: Batch) -> Result<(), Failure> {
    let sent = blocking::send(batches, batch);
    sent.map_err(|_| Failure("the new table has stopped accepting items".to_owned()))
}

impl Rows for Loader {
    type Output = ContentsRow;

    fn take(&mut self, row: Row) -> Result<(), Failure> {
        let Some(item) = row.new else { return Ok(()) };
        let into_failure =
            |error: ApiError| Failure(format!("an item does not fit the table: {error}"));
        let key = self.keys.key_of_item(&item).map_err(into_failure)?;
        // The item gets a new commit timestamp, so a version that the old one implied must be stored.
        // That holds for every table, because it may have become global after its backup.
        let origin = self
            .keeps_versions
            .then(|| row.origin.unwrap_or_else(|| Version::new(row.hlc, self.region)));
        match self.gathered.add(&LoadRow { key, item, hlc: None, origin }).map_err(into_failure)? {
            Some(batch) => send(&self.batches, batch),
            None => Ok(()),
        }
    }

    fn end(self) -> Result<ContentsRow, Failure> {
        let Self { gathered, batches, .. } = self;
        let contents = gathered.contents();
        gathered.rest().try_for_each(|batch| send(&batches, batch))?;
        Ok(contents)
    }
}
