//! Copying the items of one partition into files of the store, as the leader of its group.
//!
//! A copy begins with a closed timestamp ([`stator_group::close`]), so it has every change up to there. Then the leader reads the
//! items in small steps, while clients go on writing. There are two ways:
//!
//! - *Live* items are read as they are then. What clients write meanwhile may be in the copy or not. So a restore also needs the changes
//!   until the copy ended, and the table has to be archived all the time.
//! - *Held* items are read as they were when the copy began ([`stator_engine::Engine::hold`]). Only the changes until then are
//!   needed. But held items are lost when the leader changes, or when they use too much disk space.
//!
//! The requester polls ([`crate::running_copies`]). After a leader change, the copy restarts on the new
//! leader under new file names. The files of an incomplete copy are deleted. After a crash they
//! stay in the folder, but no manifest references them.

use std::sync::Arc;
use std::time::Duration;

use stator_backup_files::FileEntry;
use stator_catalog::message::archive::{CopiedFile, CopyAnswer, CopyMessage, CopyPeriod};
use stator_catalog::message::{Refusal, Route};
use stator_catalog::rows::CopyId;
use stator_kit::task::boxed;
use stator_types::Hlc;
use tokio::time::Instant;

use super::Archive;
use super::copier::Copier;
use super::running_copies::Entered;

/// How long an answer waits for the end of the copy. Small tables are copied meanwhile.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// A partition to copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyPartition {
    /// The table's name.
    pub table: String,
    /// Identifies the partition, as the requester's catalog has it.
    pub route: Route,
    /// The folder in the store.
    pub folder: String,
    /// Identifies the copy across polls. Each job gets its own copy.
    pub job: CopyId,
    /// Whether the leader holds the items, or reads them live.
    pub holds: bool,
    /// Whether the caller knows when the items were held.
    pub knows_period: bool,
}

/// The state of a partition's copy, as a poll finds it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CopyProgress {
    /// The copy is under way, or waits for its turn.
    Running {
        /// Items that are in the store.
        items: u64,
        /// DynamoDB's size of these items.
        bytes: u64,
        /// When the items were held.
        held: Option<CopyPeriod>,
    },
    /// All items are in the store.
    Done(PartitionCopy),
    /// The copy has failed, for this human-readable reason.
    Failed(String),
    /// The leader could not go on holding the items.
    Lost,
}

/// The items of a partition in files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionCopy {
    /// Their paths are relative to the folder that was asked for.
    pub files: Vec<FileEntry>,
    /// When the items were read.
    pub period: CopyPeriod,
    /// The number of items in the files.
    pub items: u64,
    /// DynamoDB's size of the items.
    pub bytes: u64,
}

impl Archive {
    /// Has the partition's leader copy it into files, in small steps. The first call starts the
    /// copy, and later calls poll its progress. The leader abandons the copy after a minute without
    /// a poll.
    ///
    /// # Errors
    /// No leader answers, or the partition is gone.
    #[boxed]
    pub async fn copy_partition(
        &self,
        copy: &CopyPartition,
        deadline: Instant,
    ) -> Result<CopyProgress, Refusal> {
        let CopyPartition { table, route, folder, job, holds, knows_period } = copy.clone();
        let message =
            CopyMessage { table, route, folder, job, holds, knows_period, deadline_millis: 0 };
        Ok(self.cluster.route(&message, deadline).await?.into())
    }

    /// Starts the copy or reports its progress, as the leader of the partition's group.
    #[boxed]
    pub async fn copy_as_leader(
        &self,
        message: &CopyMessage,
        deadline: Instant,
    ) -> Result<CopyAnswer, Refusal> {
        let (table, partition) =
            self.cluster.resolve_route_of_any(&message.table, message.route, deadline).await?;
        let leader = self.cluster.local_group(partition.group_id)?.lead()?;
        leader.check(&partition)?;
        let key = (partition.partition_id, message.job);
        let copying = match self.copies.enter(key, leader.term()) {
            Entered::Known(copying) => copying,
            Entered::Full => return Err(Refusal::NotExecuted),
            Entered::First(copying) => {
                let archive = self.this.upgrade().ok_or(Refusal::NotExecuted)?;
                let (made, folder) = (Arc::clone(&copying), message.folder.clone());
                let holds = message.holds;
                self.cluster.tasks.spawn("copy partition", async move {
                    let mut copier =
                        Copier::new(&archive, &made, &table, &partition, folder, holds);
                    copier.run_to_completion().await;
                    archive.copies.forget(&made);
                });
                copying
            }
        };
        let answer_at = deadline.min(Instant::now() + ANSWER_WITHIN);
        Ok(copying.answer(message.knows_period, answer_at).await)
    }
}

/// Returns a file's entry in the form in which a message carries it.
pub(super) fn copied_file(entry: &FileEntry) -> CopiedFile {
    let FileEntry { path, size_bytes, sha256, items, first, last } = entry.clone();
    CopiedFile { path, size_bytes, sha256, items, first: first.0, last: last.0 }
}

/// The inverse of [`copied_file`].
fn file_entry(file: CopiedFile) -> FileEntry {
    let CopiedFile { path, size_bytes, sha256, items, first, last } = file;
    FileEntry { path, size_bytes, sha256, items, first: Hlc(first), last: Hlc(last) }
}

impl From<CopyAnswer> for CopyProgress {
    fn from(answer: CopyAnswer) -> Self {
        match answer {
            CopyAnswer::Running { items, bytes, held } => Self::Running { items, bytes, held },
            CopyAnswer::Failed(reason) => Self::Failed(reason),
            CopyAnswer::Lost => Self::Lost,
            CopyAnswer::Done { files, period, items, bytes } => {
                let files = files.into_iter().map(file_entry).collect();
                Self::Done(PartitionCopy { files, period, items, bytes })
            }
        }
    }
}
