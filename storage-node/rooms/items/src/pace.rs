//! Delays the writes of clients while a tight disk frees its garbage ([`stator_core::disks`]).

use std::time::Duration;

use stator_catalog::Table;
use stator_core::stage::{Stage, note_stage};
use stator_model::error::{ApiError, ErrorCode, ThrottlingReason, Usage};
use stator_replication::GroupId;
use stator_table::WriteAction;
use tokio::time::{Instant, sleep_until};

use super::Items;
use super::write::ItemWrite;

/// A write that has waited keeps this much of its request's time.
const TIME_LEFT_MIN: Duration = Duration::from_millis(2_500);
const THROTTLED: &str = "Writes to this table are throttled while a nearly full disk frees the space of deleted and overwritten items";
const REASON: &str = "TableWriteDiskSpaceExceeded";
/// The bytes of a write capacity unit.
const UNIT_BYTES: f64 = 1_024.0;

impl Items {
    /// Waits until the writes of one request may begin.
    ///
    /// # Errors
    /// `ThrottlingException` if they would have to wait too long.
    pub async fn await_disks<'a>(
        &self,
        writes: impl IntoIterator<Item = &'a ItemWrite>,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let Some((turn, table)) = self.latest_turn(writes) else { return Ok(()) };
        note_stage(Stage::Compaction);
        if turn + TIME_LEFT_MIN > deadline {
            return Err(self.throttled_for_disks(table));
        }
        // Boxed, so that the future of every write does not have space for a timer.
        Box::pin(sleep_until(turn)).await;
        note_stage(Stage::Replica);
        Ok(())
    }

    /// Counts a write that has consumed `units`, for [`Self::await_disks`].
    pub fn charge_disks(&self, write: &ItemWrite, units: f64) {
        if let Some(group) = self.paced_group(write) {
            self.cluster.disks.charge(write.table.storage_id(), group, units * UNIT_BYTES);
        }
    }

    /// Returns the latest time that one of `writes` waits for, and its table. `None` if all may begin.
    fn latest_turn<'a>(
        &self,
        writes: impl IntoIterator<Item = &'a ItemWrite>,
    ) -> Option<(Instant, &'a Table)> {
        let turn = |write: &'a ItemWrite| {
            let group = self.paced_group(write)?;
            Some((self.cluster.disks.turn_of(write.table.storage_id(), group)?, &*write.table))
        };
        let latest = writes.into_iter().filter_map(turn).max_by_key(|(turn, _)| *turn);
        latest.filter(|(turn, _)| *turn > Instant::now())
    }

    fn throttled_for_disks(&self, table: &Table) -> ApiError {
        let mut error = ApiError::new(ErrorCode::ThrottlingException, THROTTLED);
        let reason = ThrottlingReason { reason: REASON.to_owned(), resource: table.arn.clone() };
        error.throttling_reasons.push(reason);
        self.cluster.metrics.throttled(table, "", Usage::Write, &error);
        error
    }

    /// A deletion never waits.
    fn paced_group(&self, write: &ItemWrite) -> Option<GroupId> {
        if !self.cluster.disks.is_pacing() || matches!(write.operation.action, WriteAction::Delete)
        {
            return None;
        }
        Some(write.table.partition_for(&write.key).ok()?.group_id)
    }
}
