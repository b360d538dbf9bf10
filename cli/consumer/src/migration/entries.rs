//! What a migration keeps in the state table, besides the entries of the reader, the lease and the segments.

use anyhow::{Result, ensure};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use stator_kit::clock::SharedClock;

use super::description::{Description, Identity};
use super::item::KeyNames;
use super::lease::Lease;
use super::{Failure, Stopped};
use crate::reader;
use crate::state::StateTable;

pub(super) const PLAN: &str = "plan";
pub(super) const PROGRESS: &str = "progress";
pub(super) const FINISH: &str = "finish";

/// The entry `progress`. The operator reads it too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Progress {
    /// How far the migration has got.
    pub phase: Phase,
    /// The name of the table at the source's endpoint.
    pub source_table: String,
    /// The name of the table at the target's endpoint.
    pub table: String,
    /// The items that the scan has written to the target so far.
    pub copied_items: u64,
    /// The source's own count, which may be hours old.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub estimated_items: Option<u64>,
    /// The age of the oldest change that is not in the target. `None` while it is not measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_millis: Option<u64>,
    /// The source's items in the latest comparison.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compared_items: Option<u64>,
    /// The items that all comparisons have corrected in the target. `None` before the first comparison.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repaired_items: Option<u64>,
    /// Notes for the user, or the error that ended the last process.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// When a process last wrote this entry.
    pub updated_at: Timestamp,
}

/// How far a migration has got, as users see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The migration checks the source and creates the target.
    Preparing,
    /// The migration scans the source and writes its items to the target.
    Copying,
    /// The migration applies the source's stream to the target. The lag is large or unknown.
    Replaying,
    /// The migration applies the stream with a small lag, so the user can stop the source's writers.
    ReadyToSwitch,
    /// The migration compares all items of both tables.
    Comparing,
    /// Both tables had equal items, and the application can use the target.
    Done,
    /// The migration has met an error that a retry would meet again.
    Failed,
}

/// The entry `finish`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Finish {
    /// The user says that the source's writers have stopped.
    Requested {
        /// When the user said so.
        at: Timestamp,
    },
    /// A table has changed since then. A pause of a writer proves nothing, so the user has to say it again.
    Withdrawn {
        /// What has changed, in words for the user.
        reason: String,
    },
}

/// The entry `plan`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Plan {
    pub(super) stage: Stage,
    pub(super) source_table: String,
    pub(super) source: Identity,
    pub(super) stream_arn: String,
    pub(super) table: String,
    pub(super) target: Identity,
    pub(super) keys: KeyNames,
    pub(super) segments: u16,
    /// The stream was enabled at this time, and no item had been read. By this side's clock.
    pub(super) noted_at: Timestamp,
    /// How the target's settings differ from the source's.
    pub(super) notes: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stage {
    Copying,
    Replaying,
    Done,
    Expired,
}

impl Progress {
    /// Returns the progress of a migration that has not begun.
    #[must_use]
    pub fn new(source_table: &str, table: &str) -> Self {
        Self {
            phase: Phase::Preparing,
            source_table: source_table.to_owned(),
            table: table.to_owned(),
            copied_items: 0,
            estimated_items: None,
            lag_millis: None,
            compared_items: None,
            repaired_items: None,
            message: None,
            updated_at: Timestamp::UNIX_EPOCH,
        }
    }

    pub(super) fn resumed(self, plan: &Plan) -> Self {
        let phase = match plan.stage {
            Stage::Copying => Phase::Copying,
            Stage::Replaying => Phase::Replaying,
            Stage::Done => Phase::Done,
            Stage::Expired => Phase::Failed,
        };
        let message = plan.message().filter(|_| phase == Phase::Done);
        Self { phase, lag_millis: None, message, ..self }
    }

    /// Records how the process has ended. Clears the lag, and after an error ReadyToSwitch: both need a running process.
    pub(super) fn end(&mut self, outcome: &Result<()>) {
        self.lag_millis = None;
        let Err(error) = outcome else { return };
        if error.is::<Failure>() {
            self.phase = Phase::Failed;
        } else if self.phase == Phase::ReadyToSwitch {
            self.phase = Phase::Replaying;
        }
        let is_interrupted = self.phase != Phase::Failed && !error.is::<Stopped>();
        let prefix = if is_interrupted { "interrupted: " } else { "" };
        self.message = Some(format!("{prefix}{error:#}"));
    }
}

impl Plan {
    pub(super) fn message(&self) -> Option<String> {
        (!self.notes.is_empty()).then(|| self.notes.join("; "))
    }

    /// Fails unless the tables and the stream are those that the migration began with.
    pub(super) fn check(
        &self,
        source: Option<&Description>,
        target: Option<&Description>,
    ) -> Result<(), Failure> {
        let tables = [
            ("source", &self.source_table, &self.source, source),
            ("target", &self.table, &self.target, target),
        ];
        for (side, name, identity, found) in tables {
            let problem = match found.filter(|found| found.table_status != "DELETING") {
                None => "no longer exists",
                Some(found) if found.identity() != *identity => {
                    "is not the one that the migration began with: \
                     it was deleted and created again, or the endpoint is another one"
                }
                Some(_) => continue,
            };
            return Err(Failure::beyond_repair(&format!("the {side} table {name} {problem}")));
        }
        if source.and_then(Description::stream_arn) != Some(self.stream_arn.as_str()) {
            return Err(stream_changed());
        }
        Ok(())
    }
}

pub(super) fn stream_changed() -> Failure {
    Failure::beyond_repair("the source's stream was disabled or replaced, so changes are missing")
}

/// The last progress that a process saved.
///
/// # Errors
/// The state table cannot be used.
pub async fn progress(state: &StateTable) -> Result<Option<Progress>> {
    Ok(state.get(PROGRESS).await?.map(|entry| entry.value))
}

/// # Errors
/// The state table cannot be used.
pub async fn finish(state: &StateTable) -> Result<Option<Finish>> {
    Ok(state.get(FINISH).await?.map(|entry| entry.value))
}

/// Says that the source's writers have stopped.
///
/// # Errors
/// The state table cannot be used.
pub async fn request_finish(state: &StateTable, now: Timestamp) -> Result<()> {
    state.put(FINISH, &Finish::Requested { at: now }).await
}

/// Deletes the migration's entries. Both tables stay.
///
/// # Errors
/// A process runs the migration, or the state table cannot be used.
pub async fn delete(state: &StateTable, clock: &SharedClock) -> Result<()> {
    let refuse = |was_renewed: bool| {
        ensure!(!was_renewed, "a process still runs the migration: stop it first");
        Ok(())
    };
    Lease::acquire(state, clock, refuse).await?;
    // First, so that nobody resumes a migration that has lost some of its checkpoints.
    state.delete(PLAN).await?;
    reader::forget(state).await
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;
    use serde_json::json;

    use super::*;
    use crate::migration::description::tests::described;

    fn source(stream: &str, is_enabled: bool) -> Description {
        let specification = json!({"StreamEnabled": is_enabled});
        described(json!({"LatestStreamArn": stream, "StreamSpecification": specification}))
    }

    fn problem(source: Option<&Description>, target: Option<&Description>) -> String {
        let plan = Plan {
            stage: Stage::Copying,
            source_table: "old".to_owned(),
            source: described(json!({})).identity(),
            stream_arn: "first".to_owned(),
            table: "new".to_owned(),
            target: described(json!({})).identity(),
            keys: described(json!({})).key_names(),
            segments: 1,
            noted_at: Timestamp::UNIX_EPOCH,
            notes: Vec::new(),
        };
        plan.check(source, target).err().map(|failure| failure.0).unwrap_or_default()
    }

    #[test]
    fn a_replaced_table_or_stream_fails_the_check() {
        let (same, again) = (source("first", true), described(json!({"CreationDateTime": 2.5})));
        assert_eq!(problem(Some(&same), Some(&same)), "");
        assert!(problem(None, Some(&same)).contains("source table old no longer exists"));
        assert!(problem(Some(&again), Some(&same)).contains("source table old is not the one"));
        assert!(problem(Some(&same), Some(&again)).contains("target table new is not the one"));
        for changed in [source("first", false), source("second", true)] {
            assert!(problem(Some(&changed), Some(&same)).contains("disabled or replaced"));
        }
    }

    #[test]
    fn a_process_that_ends_leaves_no_claim_of_readiness() {
        let after = |error: anyhow::Error| {
            let new = Progress::new("old", "new");
            let mut progress = Progress { phase: Phase::ReadyToSwitch, lag_millis: Some(0), ..new };
            progress.end(&Err(error));
            (progress.phase, progress.lag_millis)
        };
        assert_eq!(after(Stopped.into()), (Phase::Replaying, None));
        assert_eq!(after(anyhow!("no answer")), (Phase::Replaying, None));
        assert_eq!(after(stream_changed().into()), (Phase::Failed, None));
    }
}
