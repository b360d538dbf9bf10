//! Reads a partition of a [`Source`]: merges its copy with the changes up to the source's timestamp.
//!
//! A task prefetches files while a dedicated thread merges them. So I/O and merging overlap, and few files are in memory.

use bytes::Bytes;
use stator_backup_files::envelope::Opener;
use stator_backup_files::manifest::PartitionFiles;
use stator_backup_files::merge::{Merge, Merged, Row, Scratch};
use stator_backup_files::{FileEntry, FinishedFile};
use stator_keys::DataKey;
use stator_kit::task::blocking;
use tokio::sync::mpsc;

use super::Backups;
use super::retry::{Failure, JobError, RetryBudget, retry};
use super::source::Source;

/// Files that are read ahead.
const FILES_AHEAD: usize = 2;
/// The memory for sorting the changes of each partition being read. Any excess spills to disk.
const SORTED_BYTES: usize = 64 << 20;

/// Takes the rows of a partition. It is called on a thread that may block.
pub trait Rows: Send + 'static {
    /// What [`Self::end`] returns after the last row.
    type Output: Send + 'static;

    /// Consumes the next row, in key order.
    fn take(&mut self, row: Row) -> Result<(), Failure>;

    /// Called after the last row.
    fn end(self) -> Result<Self::Output, Failure>;
}

/// A file on its way to the thread that merges.
enum Read {
    Changes(FileEntry, Bytes),
    Items(FileEntry, Bytes),
    /// All files have been sent.
    End,
}

impl Backups {
    /// Reads a partition to its end. `merge` begins a merge, such as `Merge::until`.
    ///
    /// # Errors
    /// [`JobError::Transient`] if the disk has no space for the changes. Then everything has to be read again.
    pub async fn read_partition<R: Rows>(
        &self,
        source: &Source,
        files: &PartitionFiles,
        merge: impl FnOnce(Scratch) -> Merge,
        rows: R,
    ) -> Result<R::Output, JobError> {
        let (read, to_merge) = mpsc::channel(FILES_AHEAD);
        let merge = merge(self.new_scratch());
        let merging = self
            .cluster
            .tasks
            .spawn_blocking("merge files", move || merge_files(merge, to_merge, rows));
        let merging = async {
            let stopped = || Err(JobError::Permanent("the storage node is stopping".to_owned()));
            merging.await.unwrap_or_else(|_| stopped())
        };
        let reading = async { read_files(source, files, read).await.map_err(JobError::from) };
        let (output, ()) = tokio::try_join!(merging, reading)?;
        Ok(output)
    }

    /// Returns where to sort changes, with a key of its own if the cluster encrypts.
    pub(super) fn new_scratch(&self) -> Scratch {
        let key = self.has_master_key().then(|| DataKey::generate(&self.cluster.random).into());
        Scratch { directory: self.scratch.clone(), memory_bytes: SORTED_BYTES, key }
    }
}

/// Reads the files of a partition: first its changes, then its items in their order.
async fn read_files(
    source: &Source,
    files: &PartitionFiles,
    read: mpsc::Sender<Read>,
) -> Result<(), Failure> {
    let changes = files.changes.iter().map(|entry| (entry, true));
    let items = files.items.iter().map(|entry| (entry, false));
    let mut opener = Opener::new(&source.store);
    for (entry, is_change) in changes.chain(items) {
        let body = retry(|| source.store.get(&entry.path)).await?;
        let (stored, mut retry_budget) =
            (FinishedFile { body, entry: entry.clone() }, RetryBudget::new());
        let FinishedFile { body, entry } = loop {
            match opener.open_file(stored.clone()).await {
                Ok(plain) => break plain,
                Err(problem) => retry_budget.wait(problem).await?,
            }
        };
        let file = if is_change { Read::Changes(entry, body) } else { Read::Items(entry, body) };
        if read.send(file).await.is_err() {
            // The merge has ended early, and reports its own error.
            return Ok(());
        }
    }
    let _merge_is_there = read.send(Read::End).await.is_ok();
    Ok(())
}

/// Merges the change files and then the item files from `files`, and passes each resulting row to `rows`. It blocks the thread.
/// It fails if the channel closes before `Read::End`, so that a partial read cannot pass for a complete one.
fn merge_files<R: Rows>(
    mut merge: Merge,
    mut files: mpsc::Receiver<Read>,
    mut rows: R,
) -> Result<R::Output, JobError> {
    let mut next = blocking::recv(&mut files);
    while let Some(Read::Changes(entry, body)) = next {
        merge.add_changes(&entry, body)?;
        next = blocking::recv(&mut files);
    }
    let mut merged = merge.merge()?;
    while let Some(Read::Items(entry, body)) = next {
        merged.add_items(&entry, body)?;
        take_rows(&mut merged, &mut rows)?;
        next = blocking::recv(&mut files);
    }
    let Some(Read::End) = next else {
        return Err(JobError::Permanent("the files could not be read to the end".to_owned()));
    };
    merged.end_items();
    take_rows(&mut merged, &mut rows)?;
    rows.end().map_err(JobError::from)
}

/// Passes the rows that `merged` has ready to `rows`.
fn take_rows(merged: &mut Merged, rows: &mut impl Rows) -> Result<(), JobError> {
    while let Some(row) = merged.next_row()? {
        rows.take(row)?;
    }
    Ok(())
}
