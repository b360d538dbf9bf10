//! Delays the writes of clients while a tight disk frees its garbage ([`stator_core::disks`]).

use std::time::Duration;

use stator_replication::GroupId;
use stator_table::WriteAction;
use tokio::time::Instant;

use super::Items;
use super::write::ItemWrite;

/// A write that has waited keeps this much of its request's time.
const TIME_LEFT_MIN: Duration = Duration::from_millis(2_500);
/// The bytes of a write capacity unit.
const UNIT_BYTES: f64 = 1_024.0;

impl Items {
    /// Returns the time until which the writes of one request should wait, if that lies ahead.
    pub fn turn_of<'a>(
        &self,
        writes: impl IntoIterator<Item = &'a ItemWrite>,
        deadline: Instant,
    ) -> Option<Instant> {
        let turn = |write: &ItemWrite| {
            self.cluster.disks.turn_of(write.table.storage_id(), self.paced_group(write)?)
        };
        let latest = writes.into_iter().filter_map(turn).max()?;
        Some(latest.min(deadline.checked_sub(TIME_LEFT_MIN)?)).filter(|turn| *turn > Instant::now())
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
