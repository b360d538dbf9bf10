//! The archive: a reader that brings the changes of tables to the object store, for backups and recovery (ADR 0025).
//!
//! A table is archived while its row in the catalog says so (`TableRow::set_archive`). Its partitions are told like those of any new
//! reader. From then on every change appends a `ChangeRecord` to the change log of its partition. One task for each group, the
//! [`recorder`], works while this node leads the group. It goes in rounds ([`round`]):
//!
//! 1. It begins to close a stamp (`group/close.rs`). Every change at or below it is now in the change logs, or never comes.
//! 2. It gets a [`permit`], writes the records of each partition into files and puts them into the store.
//! 3. It removes them from the change logs, by commands of the group. The last one closes the stamp, and says that all changes up to
//!    there are in the store.
//! 4. It writes the same to the group's file in the store, for whoever finds the store without the cluster. A leader that was deposed
//!    may write an older file over a newer one. What that says is true as well: nothing that was in the store is missing later.
//!
//! Since format level 3 a group without changes takes only the first step, unless another group has written or somebody asks. So an
//! idle cluster sends no requests to the store.
//!
//! After a crash, or on another leader, a round begins anew with what is left in the change logs. A change may then be in two files,
//! which does not matter. A leader that was deposed can still put files, with committed changes, but remove nothing.
//!
//! While the store is away, records wait on disk up to a limit. Beyond it the leader drops those of the largest partitions
//! ([`overflow`]) and notes the *gap*: the stamp up to which the partition's changes are in the store. The table's *span* ends
//! there. The archive heals when the table begins another span.
//!
//! [`progress`] has what other rooms ask, [`copy`] and [`copier`] make copies of the items of a partition.

mod clock;
mod copier;
mod copy;
mod overflow;
mod permit;
mod progress;
mod quiet;
mod read;
mod recorder;
mod round;
mod rows;

pub use self::copy::{CopyPartition, CopyProgress, PartitionCopy};
pub use self::progress::TableArchived;

use crate::cluster::handle::Cluster;
use crate::cluster::message::Refusal;
use crate::cluster::message::archive::{ArchiveAnswer, ArchiveRequest};
use crate::cluster::routing::deadline_in;

impl Cluster {
    /// Answers another node.
    pub(in crate::cluster) async fn archive_for_router(
        &self,
        request: ArchiveRequest,
    ) -> Result<ArchiveAnswer, Refusal> {
        match request {
            ArchiveRequest::SetReaders(mut message, archive) => {
                message.readers.archive = Some(archive);
                let deadline = deadline_in(message.deadline_millis);
                self.set_readers_as_leader(&message, deadline).await?;
                Ok(ArchiveAnswer::ReadersSet)
            }
            ArchiveRequest::Progress(message) => {
                let deadline = deadline_in(message.deadline_millis);
                self.progress_as_leader(message, deadline).await.map(ArchiveAnswer::Progress)
            }
            ArchiveRequest::Copy(message) => {
                let deadline = deadline_in(message.deadline_millis);
                self.copy_as_leader(&message, deadline).await.map(ArchiveAnswer::Copy)
            }
            ArchiveRequest::Clock(message) => {
                let deadline = deadline_in(message.deadline_millis);
                self.clock_as_leader(message.group, deadline).await.map(ArchiveAnswer::Clock)
            }
        }
    }
}

#[cfg(test)]
mod tests;
