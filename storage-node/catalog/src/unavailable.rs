//! Why the cluster cannot back up. The plans of tables and of backups refuse requests with it.

use stator_model::error::ApiError;

use super::rows::StoreFaultRow;

/// The cause that completes "because", for a store without the cluster's files.
pub const STORE_LACKS_FILES: &str =
    "it lacks the files that this cluster has written: it was emptied, replaced or rolled back";
/// The cause that completes "because", for a store with a second writer.
pub const OTHER_WRITER: &str = "another cluster with the same id has written into it: a copy of these volumes, or this cluster before a rollback";

/// Why the cluster cannot back up at present.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupsUnavailable {
    /// Human-readable.
    pub reason: String,
    /// What has to happen before a retry can succeed.
    pub outlook: Outlook,
}

/// What has to happen before the same request can succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outlook {
    /// Nodes that have just started are about to see the store.
    Settling,
    /// The store has to answer again.
    Passing,
    /// An administrator has to intervene.
    Lasting,
    /// The nodes have to be started with a store.
    Unconfigured,
}

impl BackupsUnavailable {
    /// Describes a fault of the backup store, with its remedy.
    pub fn of_fault(fault: StoreFaultRow) -> Self {
        let (cause, remedy, outlook) = match fault {
            StoreFaultRow::Missing { .. } => (
                STORE_LACKS_FILES,
                "Changes wait on the nodes. Mount or repair the store. If its files are permanently lost, run `stator backup-store \
                 begin-history`; the cluster does that automatically within an hour",
                Outlook::Passing,
            ),
            StoreFaultRow::OtherWriter => (
                OTHER_WRITER,
                "This cluster continues in a history of its own once it has format level 3: run `stator raise-formats`",
                Outlook::Passing,
            ),
        };
        Self {
            reason: format!("Nothing is written to the backup store, because {cause}. {remedy}"),
            outlook,
        }
    }

    /// Returns the client's error: one that SDKs retry if the cause may pass by itself, otherwise a ValidationException.
    pub fn to_error(&self) -> ApiError {
        match self.outlook {
            Outlook::Settling | Outlook::Passing => ApiError::unavailable(self.reason.as_str()),
            Outlook::Lasting | Outlook::Unconfigured => ApiError::validation(self.reason.as_str()),
        }
    }
}
