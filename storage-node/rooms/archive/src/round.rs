//! What one round of the recorder does with the records of a group: it stores and removes them, or only removes them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::StreamExt as _;
use stator_backup_files::manifest::{GroupManifest, PartitionMark};
use stator_backup_files::{ChangeFile, StoreError, names};
use stator_catalog::Table;
use stator_catalog::message::Refusal;
use stator_catalog::message::archive::{Gap, GroupProgress};
use stator_catalog::rows::{ArchiveReaderRow, Row as _};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_engine::{Engine, EngineError, Keyspace};
use stator_group::changes::Changes;
use stator_group::close::Closing;
use stator_group::guard::Known;
use stator_group::leader::{Entry, Leader, LogTarget, Unconfirmed};
use stator_group::state::archived_key;
use stator_replication::{EngineWrite, PartitionId};
use stator_table::change_log::{ChangePosition, change_prefix, key_at, reader_key};
use stator_table::keys::StorageId;
use stator_types::Hlc;
use tokio::sync::{Mutex, OwnedRwLockReadGuard};
use tokio::time::{Instant, sleep, timeout_at};

use super::Archive;
use super::keys::no_key;
use super::permit::Permit;
use super::read::{Batch, Count, Part, PendingPartition, survey};
use super::rows::{ArchivedRow, PositionRow, READER};
use super::stranded::StrandedLock;
use super::uploads::Waiting;

/// Partitions of a group that are processed concurrently.
const PARTITIONS_AT_ONCE: usize = 4;
/// Records that one command removes. It is applied within milliseconds, so the group's writes need not wait for it.
const REMOVED_AT_ONCE: usize = 2_000;
/// Records that one step counts.
const COUNTED_AT_ONCE: u64 = 50_000;

/// The records of a group up to one moment.
pub(super) struct Work<'a> {
    archive: &'a Archive,
    leader: Leader,
    /// Records of later entries belong to the next round.
    pub(super) upto: u64,
    archived: ArchivedRow,
    /// Whether any of the records have to be uploaded.
    pub(super) has_records: bool,
    /// `None` if the round does not write to the store.
    pub(super) permit: Option<Result<Permit, StoreError>>,
    jobs: Vec<Job>,
    /// By storage id.
    tables: BTreeMap<StorageId, Arc<Table>>,
    /// Removals batched for the next command. The lock is held while it is logged, to keep commands
    /// in order.
    removals: Mutex<Removals>,
    /// The store did not answer. The other partitions then need not try.
    is_away: AtomicBool,
}

/// What a command will remove.
#[derive(Default)]
struct Removals {
    by_partition: BTreeMap<PartitionId, Vec<EngineWrite>>,
    count: usize,
}

/// The work on one partition.
struct Job {
    place: PendingPartition,
    count: Count,
    is_done: bool,
}

/// How far a round, or its work on one partition, has come.
#[derive(Debug)]
pub(super) enum Progress {
    /// Every record is in the store, or was dropped.
    Done,
    /// The deadline passed.
    Unfinished,
    /// The store is unavailable, or a data key is missing.
    Away(StoreError),
}

/// The outcome of storing or dropping one batch of a partition's records.
enum Step {
    More,
    Last,
    Away(StoreError),
    /// Only this table waits. The others continue to upload.
    Keyless(StoreError),
}

impl<'a> Work<'a> {
    /// Surveys the group's pending records. `left` lists partitions that are no longer archived but
    /// may still have records.
    pub(super) async fn begin(
        archive: &'a Archive,
        leader: Leader,
        left: &BTreeSet<PartitionId>,
        counts: &BTreeMap<PartitionId, Count>,
    ) -> Result<Self, Refusal> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        // Wait for removals in flight, which would change what the survey reads.
        let settled = timeout_at(deadline, leader.local.archive.removing.write()).await;
        let settled = settled.map_err(|_| Refusal::NotExecuted)?;
        // In this order the rows are at least as new as the last record, so its span is known.
        let upto = *leader.local.replica.applied().borrow();
        let (id, left) = (leader.local.replica.id(), left.clone());
        let found = read(archive, move |engine| survey(engine, id, &left, upto)).await?;
        drop(settled);
        let job = |place: PendingPartition| {
            let known = counts.get(&place.partition.partition_id);
            Job { count: Count::behind(place.position(), known), place, is_done: false }
        };
        let mut work = Self {
            archive,
            leader,
            upto,
            archived: found.archived,
            has_records: found.has_records,
            permit: None,
            jobs: found.places.into_iter().map(job).collect(),
            tables: BTreeMap::new(),
            removals: Mutex::default(),
            is_away: AtomicBool::new(false),
        };
        if !work.finds_tables() {
            archive.cluster.catch_up(deadline).await?;
            if !work.finds_tables() {
                // A table was deleted just now, and its partitions are about to be closed here.
                return Err(Refusal::NotExecuted);
            }
        }
        Ok(work)
    }

    /// Looks up the tables of all archived partitions. Returns whether this node's catalog has them.
    fn finds_tables(&mut self) -> bool {
        let wanted: BTreeSet<StorageId> =
            self.archived_places().map(|place| place.storage_id).collect();
        let state = self.archive.cluster.catalog.current();
        let tables = state.tables.values().filter(|table| wanted.contains(&table.row.storage_id));
        self.tables = tables.map(|table| (table.row.storage_id, Arc::clone(table))).collect();
        self.tables.len() == wanted.len()
    }

    fn archived_places(&self) -> impl Iterator<Item = &PendingPartition> {
        self.jobs.iter().map(|job| &job.place).filter(|place| place.reader.is_some())
    }

    /// The timestamp through which all changes are in the store.
    pub(super) fn through(&self) -> Hlc {
        Hlc(self.archived.through)
    }

    /// Whether the store has failed in this round. After [`Progress::Away`], false means that only a data key is missing.
    pub(super) fn has_failed_upload(&self) -> bool {
        self.is_away.load(Ordering::Relaxed)
    }

    /// Uploads and removes records until `until`. After [`Progress::Unfinished`] or
    /// [`Progress::Away`], the next call resumes the work.
    ///
    /// # Errors
    /// This node cannot write as the leader. What is left must be read anew.
    pub(super) async fn go_on(&mut self, until: Instant) -> Result<Progress, Refusal> {
        self.is_away.store(false, Ordering::Relaxed);
        let (mut jobs, open): (Vec<Job>, Vec<Job>) =
            std::mem::take(&mut self.jobs).into_iter().partition(|job| job.is_done);
        let this = &*self;
        let running = open.into_iter().map(|job| this.work_off(job, until));
        let mut running = futures::stream::iter(running).buffer_unordered(PARTITIONS_AT_ONCE);
        let mut progress = Progress::Done;
        while let Some(ended) = running.next().await {
            let (job, of_job) = ended?;
            jobs.push(job);
            progress = match (progress, of_job) {
                (Progress::Away(problem), _) | (_, Progress::Away(problem)) => {
                    Progress::Away(problem)
                }
                (Progress::Unfinished, _) | (_, Progress::Unfinished) => Progress::Unfinished,
                (Progress::Done, Progress::Done) => Progress::Done,
            };
        }
        drop(running);
        self.jobs = jobs;
        Ok(progress)
    }

    /// Stores or drops the records of one partition, until none is left or `until` has passed.
    async fn work_off(&self, mut job: Job, until: Instant) -> Result<(Job, Progress), Refusal> {
        while Instant::now() < until {
            let reader = job.place.reader.filter(|_| job.place.gap_after().is_none());
            let reader = reader.filter(|reader| !self.is_of_earlier_history(*reader));
            let step = match reader {
                Some(_) if self.is_away.load(Ordering::Relaxed) => break,
                Some(reader) => self.store_next(&mut job, reader, until).await?,
                None => self.drop_next(&mut job).await?,
            };
            match step {
                Step::More => {}
                Step::Last => {
                    job.is_done = true;
                    return Ok((job, Progress::Done));
                }
                Step::Keyless(problem) => return Ok((job, Progress::Away(problem))),
                Step::Away(problem) => {
                    self.is_away.store(true, Ordering::Relaxed);
                    return Ok((job, Progress::Away(problem)));
                }
            }
        }
        Ok((job, Progress::Unfinished))
    }

    fn held_permit(&self) -> Option<&Permit> {
        self.permit.as_ref()?.as_ref().ok()
    }

    /// Whether the reader's span began in an earlier history. Such a span has ended, and its partitions are about to learn of the
    /// next one.
    fn is_of_earlier_history(&self, reader: ArchiveReaderRow) -> bool {
        self.held_permit().is_some_and(|permit| reader.span_millis < permit.began_millis)
    }

    /// Puts the next records of a partition into a file in the store, and removes them.
    async fn store_next(
        &self,
        job: &mut Job,
        reader: ArchiveReaderRow,
        until: Instant,
    ) -> Result<Step, Refusal> {
        let table = self.tables.get(&job.place.storage_id).ok_or(Refusal::NotExecuted)?;
        let Ok(permit) = timeout_at(until, self.archive.files.acquire()).await else {
            return Ok(Step::More);
        };
        let _permit = permit.map_err(|_| Refusal::NotExecuted)?;
        let (part, name) = (Part::of(&job.place, self.upto), table.row.name.clone());
        let key = match self.archive.cluster.catalog.table_key(job.place.storage_id) {
            Ok(key) => key,
            Err(problem) => return self.without_key(job, reader, no_key(problem)).await,
        };
        self.archive.keyless_since.lock().remove(&job.place.storage_id);
        let file = read(self.archive, move |engine| part.to_file(engine, &name, &key)).await?;
        let Some((file, batch)) = file else {
            return Ok(Step::Last);
        };
        let store = match &self.permit {
            Some(Ok(permit)) => &permit.store,
            Some(Err(problem)) => return Ok(Step::Away(problem.clone())),
            None => return Err(Refusal::NotExecuted),
        };
        // Another leader may have replaced the data by a snapshot meanwhile. The file would then lack records that its name promises.
        self.leader.local.check_readable()?;
        if !self.leader.still_leads() {
            return Err(self.leader.local.not_leader());
        }
        let row = job.place.in_span().unwrap_or_else(|| PositionRow {
            span_millis: reader.span_millis,
            // A span's first file starts at the lowest position, so a reader can detect that it is
            // missing.
            position: ChangePosition::default(),
            gap_after: None,
        });
        let through = batch.positions.last().copied().unwrap_or(row.position);
        let table_id = uuid::Uuid::from_u128(table.row.table_id.0).to_string();
        let span = names::span(&table_id, reader.span_millis);
        let folder = names::changes(&span, job.place.partition.partition_id.0);
        let path = |entry| ChangeFile::new(&folder, row.position, through, entry).entry.path;
        let put = async {
            let key = self.archive.file_key(table.storage_id())?;
            let file = key.seal_file(&path(file.entry.clone()), file).await?;
            self.archive.put_in(store, &path(file.entry), file.body).await
        };
        if let Err(problem) = put.await {
            return Ok(Step::Away(problem));
        }
        self.remove(job, &batch, row).await?;
        Ok(Step::More)
    }

    /// Waits for the data key of a partition that has records, or ends its span.
    async fn without_key(
        &self,
        job: &mut Job,
        reader: ArchiveReaderRow,
        problem: StoreError,
    ) -> Result<Step, Refusal> {
        let (part, place) = (Part::of(&job.place, self.upto), &mut job.place);
        if read(self.archive, move |engine| part.to_batch(engine, 1)).await?.positions.is_empty() {
            return Ok(Step::Last);
        }
        if !self.archive.note_missing_key(place.storage_id) {
            return Ok(Step::Keyless(problem));
        }
        place.row = Some(PositionRow {
            span_millis: reader.span_millis,
            position: place.position(),
            gap_after: Some(self.archived.through),
        });
        let table = self.tables.get(&place.storage_id).map(|table| table.row.name.as_str());
        tracing::warn!(table, %problem, "the recovery window ends, and restarts when the key is back");
        Ok(Step::More)
    }

    /// Removes the next records of a partition that nobody needs.
    async fn drop_next(&self, job: &mut Job) -> Result<Step, Refusal> {
        let started = Instant::now();
        let part = Part::of(&job.place, self.upto);
        let batch =
            read(self.archive, move |engine| part.to_batch(engine, REMOVED_AT_ONCE)).await?;
        if batch.positions.is_empty() {
            if job.place.reader.is_none() && job.place.row.take().is_some() {
                let id = job.place.partition.partition_id;
                let key = reader_key(id.0, READER);
                let forget = EngineWrite { keyspace: Keyspace::Changes, key, value: None };
                self.removals.lock().await.add(id, [forget]);
            }
            return Ok(Step::Last);
        }
        let row = job.place.row.unwrap_or_else(|| PositionRow {
            span_millis: 0,
            position: ChangePosition::default(),
            gap_after: None,
        });
        self.remove(job, &batch, row).await?;
        sleep(started.elapsed()).await;
        Ok(Step::More)
    }

    /// Queues the removal of uploaded or unneeded records. `row` is the partition's progress before
    /// this batch.
    async fn remove(&self, job: &mut Job, batch: &Batch, row: PositionRow) -> Result<(), Refusal> {
        let id = job.place.partition.partition_id;
        let prefix = change_prefix(id.0);
        for positions in batch.positions.chunks(REMOVED_AT_ONCE) {
            let write = |key, value| EngineWrite { keyspace: Keyspace::Changes, key, value };
            let removed = positions
                .iter()
                .map(|position| write(key_at(prefix.clone(), *position).into(), None));
            let position = positions.last().copied().unwrap_or(row.position);
            let row = PositionRow { position, ..row };
            let reached = write(reader_key(id.0, READER), Some(row.encode()));
            job.place.row = Some(row);
            let mut removals = self.removals.lock().await;
            removals.add(id, removed.chain([reached]));
            if removals.count >= REMOVED_AT_ONCE {
                self.log(std::mem::take(&mut *removals)).await?;
            }
        }
        let records = u64::try_from(batch.positions.len()).unwrap_or(u64::MAX);
        job.count.remove(job.place.position(), records, batch.bytes);
        Ok(())
    }

    /// Writes `removals` to the group's log as one entry.
    async fn log(&self, removals: Removals) -> Result<(), Refusal> {
        let (writes, held) = self.hold(removals).await?;
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let entry = Entry::maintenance(LogTarget::GROUP, Changes::of_rows(writes, Vec::new()));
        self.leader.log(entry, Unconfirmed::new(()), held, deadline).await
    }

    /// Returns the writes of `removals`, and a guard that keeps their partitions from being closed.
    ///
    /// Leaves out partitions that were closed meanwhile. Nothing may be written for them once they are purged.
    async fn hold(
        &self,
        removals: Removals,
    ) -> Result<(Vec<EngineWrite>, OwnedRwLockReadGuard<()>), Refusal> {
        // The store may have been unmounted while the files were written.
        if let Some(permit) = self.held_permit().filter(|_| removals.count > 0) {
            self.archive.check_permit(permit).await.map_err(|_| Refusal::NotExecuted)?;
        }
        // Whoever closes a partition waits for this guard.
        let held = Arc::clone(&self.leader.local.archive.removing).read_owned().await;
        let mut writes = Vec::with_capacity(removals.count + 1);
        for (id, of_partition) in removals.by_partition {
            if self.leader.known(id)? != Known::Retired {
                writes.extend(of_partition);
            }
        }
        Ok((writes, held))
    }

    /// Makes the partitions `dropped` give up their spans: from now on their records are removed and not stored. The others are left
    /// alone.
    pub(super) fn begin_gaps(&mut self, dropped: &[PartitionId]) {
        let after = self.archived.through;
        for job in &mut self.jobs {
            let place = &mut job.place;
            let is_dropped = dropped.contains(&place.partition.partition_id);
            let Some(reader) = place.reader.filter(|_| is_dropped && place.gap_after().is_none())
            else {
                job.is_done = true;
                continue;
            };
            place.row = Some(PositionRow {
                span_millis: reader.span_millis,
                position: place.position(),
                gap_after: Some(after),
            });
            let table = self.tables.get(&place.storage_id).map(|table| table.row.name.as_str());
            tracing::warn!(
                table,
                partition = place.partition.partition_id.0,
                after = %Hlc(after),
                "too many changes wait for the backup store; dropping them. The recovery window restarts when the store is back"
            );
        }
    }

    /// Logs a gap before each of `locks`, if it concerns the present span of its partition. Returns whether any is new.
    pub(super) async fn end_spans_before(
        &mut self,
        locks: &[StrandedLock],
    ) -> Result<bool, Refusal> {
        let mut gaps = Removals::default();
        for Job { place, .. } in &mut self.jobs {
            let Some(reader) = place.reader.filter(|_| place.gap_after().is_none()) else {
                continue;
            };
            let id = place.partition.partition_id;
            let own = locks.iter().filter(|lock| lock.holder.partition_id == id);
            let own = own.filter(|lock| lock.concerns(reader.span_millis));
            let Some(oldest) = own.map(|lock| lock.holder.hlc).min() else { continue };
            let row = PositionRow {
                span_millis: reader.span_millis,
                position: place.position(),
                gap_after: Some(self.archived.through.min(oldest.saturating_sub(1))),
            };
            place.row = Some(row);
            let key = reader_key(id.0, READER);
            gaps.add(
                id,
                [EngineWrite { keyspace: Keyspace::Changes, key, value: Some(row.encode()) }],
            );
            let table = self.tables.get(&place.storage_id).map(|table| table.row.name.as_str());
            tracing::warn!(
                table,
                "a transaction waits for the table's key; the recovery window ends, and restarts when the key is back"
            );
        }
        if gaps.count == 0 {
            return Ok(false);
        }
        self.log(gaps).await.map(|()| true)
    }

    /// Logs the queued removals.
    pub(super) async fn flush(&self) -> Result<(), Refusal> {
        let removals = std::mem::take(&mut *self.removals.lock().await);
        if removals.count == 0 { Ok(()) } else { self.log(removals).await }
    }

    /// Closes the timestamp, now that everything up to there is in the store.
    pub(super) async fn close(&mut self, closing: Closing) -> Result<(), Refusal> {
        closing.check_not_below(self.through())?;
        let removals = std::mem::take(&mut *self.removals.lock().await);
        let (mut writes, held) = self.hold(removals).await?;
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let key = archived_key(self.leader.local.replica.id());
        let changes = |stamp: Hlc| {
            let row = ArchivedRow { through: stamp.0 };
            writes.push(EngineWrite { keyspace: Keyspace::System, key, value: Some(row.encode()) });
            Changes::of_rows(writes, Vec::new())
        };
        self.archived.through = self.leader.close(closing, changes, held, deadline).await?.0;
        Ok(())
    }

    /// Counts each partition's backlog, including records appended since this round began.
    pub(super) async fn count(&mut self) -> Result<BTreeMap<PartitionId, Waiting>, Refusal> {
        for job in &mut self.jobs {
            loop {
                let started = Instant::now();
                let part = Part { after: job.count.to, ..Part::of(&job.place, u64::MAX) };
                let counted =
                    read(self.archive, move |engine| part.count(engine, COUNTED_AT_ONCE)).await?;
                job.count.add(counted.1, counted.0);
                if counted.0.records < COUNTED_AT_ONCE {
                    break;
                }
                sleep(started.elapsed()).await;
            }
        }
        let waiting = |job: &Job| (job.place.partition.partition_id, job.count.waiting);
        Ok(self.jobs.iter().map(waiting).collect())
    }

    pub(super) fn counts(&self) -> BTreeMap<PartitionId, Count> {
        self.jobs.iter().map(|job| (job.place.partition.partition_id, job.count)).collect()
    }

    /// The partitions that are archived. The next round looks at them even if they are not archived then.
    pub(super) fn archived_partitions(&self) -> BTreeSet<PartitionId> {
        self.archived_places().map(|place| place.partition.partition_id).collect()
    }

    /// Returns the timestamp through which the group is archived, and the gaps of its partitions.
    pub(super) fn progress(&self) -> GroupProgress {
        let gaps = self.archived_places().filter_map(|place| {
            let row = place.in_span()?;
            Some(Gap {
                partition_id: place.partition.partition_id,
                span_millis: row.span_millis,
                after: row.gap_after?,
            })
        });
        GroupProgress { through: self.archived.through, gaps: gaps.collect() }
    }

    /// Returns the progress for the group's file in the store. If a partition dropped changes, its
    /// position lies past its last file, so a reader detects the gap.
    pub(super) fn group_file(&self) -> GroupManifest {
        let marks = self.archived_places().filter_map(|place| {
            let partition = place.partition.partition_id;
            place.reader.filter(|reader| !self.is_of_earlier_history(*reader))?;
            Some(PartitionMark { partition: partition.0, through: place.in_span()?.position })
        });
        GroupManifest { closed: self.through(), partitions: marks.collect() }
    }
}

impl Removals {
    fn add(&mut self, partition_id: PartitionId, writes: impl IntoIterator<Item = EngineWrite>) {
        let of_partition = self.by_partition.entry(partition_id).or_default();
        let before = of_partition.len();
        of_partition.extend(writes);
        self.count += of_partition.len() - before;
    }
}

/// Reads from the engine on a thread of its own.
pub(super) async fn read<T: Send + 'static>(
    archive: &Archive,
    work: impl FnOnce(&dyn Engine) -> Result<T, EngineError> + Send + 'static,
) -> Result<T, Refusal> {
    let engine = Arc::clone(&archive.cluster.engine);
    let done = archive.cluster.tasks.spawn_blocking("read changes", move || work(&*engine));
    Ok(done.await.map_err(|_| Refusal::NotExecuted)??)
}
