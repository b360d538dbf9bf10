//! Notes that announce a deletion. The files stay for a day after their note, so that a second writer has time to appear (ADR 0036).

use std::time::Duration;

use serde::{Deserialize, Serialize};
use stator_kit::task::boxed;

use crate::manifest::{Manifest, load};
use crate::read::FileError;
use crate::store::{BackupStore, StoreError};

/// In the folder of a backup or a span: all of it will be deleted.
pub const DELETED: &str = "deleted.json";
/// In the folder of a span: what precedes one of its copies will be deleted.
pub const EXPIRED: &str = "expired.json";

/// The contents of [`DELETED`] and [`EXPIRED`], which announce that files will be deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeletionNote {
    /// When the note was written, milliseconds since 1970.
    pub noted_millis: u64,
    /// In [`EXPIRED`], the name of the oldest copy that stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before_copy: Option<u64>,
}

impl Manifest for DeletionNote {
    const FORMAT: &'static str = "stator-note";
    const IS_PLAIN: bool = true;
}

impl DeletionNote {
    /// A note that cannot be read counts as missing, so its delay begins again.
    ///
    /// # Errors
    /// [`StoreError`], if the store does not answer.
    #[boxed]
    pub async fn find(store: &BackupStore, path: &str) -> Result<Option<Self>, StoreError> {
        match load(store, path).await {
            Ok(note) => Ok(Some(note)),
            Err(FileError::Store(problem)) if problem.may_pass() => Err(problem),
            Err(_) => Ok(None),
        }
    }

    /// How much of `delay` is left.
    #[must_use]
    pub fn remaining(self, delay: Duration, now_millis: u64) -> Duration {
        delay.saturating_sub(Duration::from_millis(now_millis.saturating_sub(self.noted_millis)))
    }
}
