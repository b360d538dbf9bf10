//! The task that reads the versions of one period from the archive.
//!
//! A thread merges the files, and asks the task for each one that it needs. The task ends when its [`Listing`] is dropped.

use std::sync::Arc;
use std::time::Duration;

use stator_archive::give_way;
use stator_backup_files::envelope::Opener;
use stator_backup_files::merge::versions::{ItemVersion, Period, Position, Reader, list};
use stator_backup_files::{FileEntry, FinishedFile};
use stator_catalog::Table;
use stator_catalog::rows::TableId;
use stator_kit::task::blocking;
use stator_model::key::PrimaryKey;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, sleep};

use super::IDLE_MAX;
use crate::Backups;
use crate::retry::JobError;
use crate::source::{Source, last_of};

/// How many versions wait for the next page. An item has at most 400 KB.
const VERSIONS_AHEAD: usize = 64;
/// How long a listing waits until the archive has the last changes of its period.
const ARCHIVED_WITHIN: Duration = Duration::from_secs(20);
/// The nice(2) value of the thread that merges. Requests preempt it, and on a saturated node it gets a tenth of a processor.
const NICE: i32 = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// What a listing lists.
#[derive(Clone, PartialEq)]
pub(super) struct Subject {
    pub(super) table_id: TableId,
    /// The first and the last millisecond of the period.
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) key: Option<PrimaryKey>,
}

/// The receiving end of a task that lists versions.
pub(super) struct Listing {
    pub(super) subject: Subject,
    pub(super) events: mpsc::Receiver<Event>,
    /// The position of the last version that was received.
    pub(super) passed: Option<Position>,
    /// What [`Event::Regions`] has said.
    pub(super) regions: Vec<String>,
}

/// What the task sends, in this order.
pub(super) enum Event {
    /// The other Regions of a global table.
    Regions(Vec<String>),
    Version(ItemVersion),
    /// Only this event says that the list is complete.
    End(Result<(), JobError>),
}

/// The thread's side of the channels.
struct Channels {
    wanted: mpsc::Sender<FileEntry>,
    files: mpsc::Receiver<FinishedFile>,
    events: mpsc::Sender<Event>,
}

impl Reader for Channels {
    type Error = JobError;

    fn fetch(&mut self, entry: &FileEntry) -> Result<FinishedFile, JobError> {
        blocking::send(&self.wanted, entry.clone()).map_err(|_| ended())?;
        blocking::recv(&mut self.files).ok_or_else(ended)
    }

    fn take(&mut self, version: ItemVersion) -> Result<(), JobError> {
        blocking::send(&self.events, Event::Version(version)).map_err(|_| ended())
    }
}

fn ended() -> JobError {
    JobError::Transient("the storage node is stopping".to_owned())
}

impl Backups {
    pub(super) fn start_listing(
        self: &Arc<Self>,
        table: Arc<Table>,
        subject: Subject,
        permit: OwnedSemaphorePermit,
    ) -> Listing {
        let (sender, events) = mpsc::channel(VERSIONS_AHEAD);
        let period = Period {
            schema: table.key_schema.clone(),
            since: last_of(subject.from - 1),
            cut: last_of(subject.to),
            key: subject.key.clone(),
        };
        let (room, stopping) = (Arc::clone(self), self.cluster.tasks.token());
        self.cluster.tasks.spawn("list versions", async move {
            let _permit = permit;
            let work = async {
                let outcome = room.send_versions(&table, period, &sender).await;
                let _is_wanted = sender.send(Event::End(outcome)).await.is_ok();
            };
            // This goes on after the work, because the last versions may still wait in the channel.
            let watch = async {
                loop {
                    sleep(IDLE_MAX / 4).await;
                    room.listings.drop_abandoned();
                }
            };
            tokio::select! {
                biased;
                () = stopping.cancelled() => room.listings.idle.lock().clear(),
                () = sender.closed() => {}
                _ = async { tokio::join!(work, watch) } => {}
            }
        });
        Listing { subject, events, passed: None, regions: Vec::new() }
    }

    async fn send_versions(
        &self,
        table: &Table,
        period: Period,
        events: &mpsc::Sender<Event>,
    ) -> Result<(), JobError> {
        let Source { store, table, partitions, .. } = self.archived_source(table, &period).await?;
        events.send(Event::Regions(table.replica_regions)).await.map_err(|_| ended())?;
        let (wanted, mut entries) = mpsc::channel(1);
        let (fetched, files) = mpsc::channel(1);
        let mut channels = Channels { wanted, files, events: events.clone() };
        let scratch = self.new_scratch();
        let merging = self.cluster.tasks.spawn_blocking("merge versions", move || {
            let merge = || {
                give_way(NICE);
                let mut partitions = partitions.iter();
                partitions
                    .try_for_each(|files| list(&period, files, scratch.clone(), &mut channels))
            };
            // A thread cannot get its priority back, so this is none of the runtime's.
            let merged = std::thread::scope(|scope| scope.spawn(merge).join());
            merged.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
        let mut opener = Opener::new(&store);
        while let Some(entry) = entries.recv().await {
            let body = store.get(&entry.path).await?;
            let file = opener.open_file(FinishedFile { body, entry }).await?;
            fetched.send(file).await.map_err(|_| ended())?;
        }
        merging.await.map_err(|_| ended())?
    }

    /// Waits until the archive has the whole period, and returns its files. It fails if a file of changes is missing.
    async fn archived_source(&self, table: &Table, period: &Period) -> Result<Source, JobError> {
        let Period { since, cut, .. } = *period;
        let deadline = Instant::now() + ARCHIVED_WITHIN;
        loop {
            let is_closed = self
                .window_bounds(table)
                .into_iter()
                .flatten()
                .any(|(first, last)| first <= since && last.is_some_and(|last| cut <= last));
            let is_archived = is_closed
                || self.archived(table, cut.next()).await.is_ok_and(|through| through >= cut);
            let found = match is_archived {
                true => self.source_of_table(table.row.table_id, since, cut).await,
                false => Err(JobError::Transient(
                    "the last changes have not reached the backup store; `stator status` says why"
                        .into(),
                )),
            };
            match found {
                Err(JobError::Transient(_)) if Instant::now() < deadline => {
                    sleep(RETRY_PAUSE).await
                }
                found => return found,
            }
        }
    }
}
