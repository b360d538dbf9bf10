//! Delays the writes of clients while a tight disk frees its garbage ([`stator_core::disks`]).

use std::time::Duration;

use stator_model::error::{ApiError, ErrorCode};
use stator_replication::GroupId;
use stator_table::WriteAction;
use tokio::time::Instant;

use super::Items;
use super::write::ItemWrite;

/// A write that has waited keeps this much of its request's time.
const TIME_LEFT_MIN: Duration = Duration::from_millis(2_500);
const THROTTLED: &str = "Writes to this table are throttled while a nearly full disk frees the space of deleted and overwritten items";
/// The bytes of a write capacity unit.
const UNIT_BYTES: f64 = 1_024.0;

impl Items {
    /// Returns the time until which the writes of one request should wait, if that lies ahead.
    ///
    /// # Errors
    /// `ThrottlingException` if they would have to wait too long.
    pub fn turn_of<'a>(
        &self,
        writes: impl IntoIterator<Item = &'a ItemWrite>,
        deadline: Instant,
    ) -> Result<Option<Instant>, ApiError> {
        let turn = |write: &ItemWrite| {
            self.cluster.disks.turn_of(write.table.storage_id(), self.paced_group(write)?)
        };
        match writes.into_iter().filter_map(turn).max().filter(|turn| *turn > Instant::now()) {
            Some(turn) if turn + TIME_LEFT_MIN > deadline => {
                Err(ApiError::new(ErrorCode::ThrottlingException, THROTTLED))
            }
            turn => Ok(turn),
        }
    }

    /// Counts a write that has consumed `units`, for [`Self::turn_of`].
    pub fn charge_disks(&self, write: &ItemWrite, units: f64) {
        if let Some(group) = self.paced_group(write) {
            self.cluster.disks.charge(write.table.storage_id(), group, units * UNIT_BYTES);
        }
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
