//! What this node knows as the leader of an item's partition, for [`decide`](super::decide::decide).

use std::slice;
use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::message::Refusal;
use stator_catalog::message::transactions::Attempt;
use stator_catalog::rows::PartitionRow;
use stator_engine::EngineError;
use stator_group::leader::Leader;
use stator_group::leader::round::Round;
use stator_group::partition::{Checked, ItemRows, LedPartition};
use stator_group::space::{Footprint, SpaceGrant};
use stator_model::error::{ApiError, Usage};
use stator_replication::GroupId;
use stator_table::version::Version;
use stator_table::{IndexUnits, StoredItem};
use stator_throughput::hot_keys::{Access, Images};
use stator_types::Hlc;

use super::Items;
use super::decide::Knowledge;

/// The leader's knowledge of one item, whose latch the caller holds.
pub struct Known<'a> {
    items: &'a Items,
    leader: &'a Leader,
    table: &'a Arc<Table>,
    checked: Checked,
    key: &'a Bytes,
    /// The writes that come before this one, and that the engine does not have yet.
    round: Option<&'a Round<'a>>,
}

impl Items {
    /// Checks the item's partition, and offers what the decision about the item needs.
    ///
    /// # Errors
    /// [`Refusal::StaleRoute`] if the partition is closed or has another epoch.
    pub fn known<'a>(
        &'a self,
        leader: &'a Leader,
        table: &'a Arc<Table>,
        partition: &PartitionRow,
        key: &'a Bytes,
    ) -> Result<Known<'a>, Refusal> {
        let checked = leader.admit(partition)?;
        Ok(Known { items: self, leader, table, checked, key, round: None })
    }
}

impl<'a> Known<'a> {
    /// Returns the knowledge of the item as it is after the writes of `round`.
    pub fn after(self, round: Option<&'a Round<'a>>) -> Self {
        Self { round, ..self }
    }

    fn count_throttled(&self, led: &LedPartition) {
        self.items.throughput.hot_keys.count_item(&led.table, self.key, Access::Throttled);
    }
}

impl ItemRows for Known<'_> {
    fn item_row(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        match self.round {
            Some(round) => round.item_row(key),
            None => (*self.items.cluster.engine).item_row(key),
        }
    }
}

impl Knowledge for Known<'_> {
    fn key_access(&self) -> Result<(), ApiError> {
        self.items.cluster.catalog.accessible_key(self.table.storage_id()).map(drop)
    }

    fn lock_holder(&self) -> Result<Option<(Attempt, GroupId)>, Refusal> {
        Ok(self.leader.holder(self.key)?.map(|holder| (holder.attempt, holder.coordinator)))
    }

    fn partition(&self) -> Result<LedPartition, Refusal> {
        self.checked.with_readers(&self.items.cluster.catalog, self.table)
    }

    fn capacity(&self, led: &LedPartition) -> Result<(), ApiError> {
        let partition_id = led.partition().partition_id;
        let admitted = self.items.throughput.admit(&led.table, Usage::Write, partition_id);
        admitted.inspect_err(|_| self.count_throttled(led))
    }

    fn backlog(&self, led: &LedPartition) -> Result<(), ApiError> {
        let checked = self.leader.local.backlog.check(&led.table, led.partition().partition_id);
        checked.inspect_err(|error| {
            self.items.throughput.count_backlog_refusal(&led.table, error);
            self.count_throttled(led);
        })
    }

    fn item(&self, led: &LedPartition) -> Result<Option<StoredItem>, Refusal> {
        led.item(self, self.key)
    }

    fn quota(&self) -> Result<(), ApiError> {
        let cluster = &self.items.cluster;
        cluster.sizes().check_quota(&cluster.catalog.current(), &self.table.row.name)
    }

    fn is_space_limited(&self) -> bool {
        self.items.cluster.disks.is_limiting()
    }

    fn tombstone(
        &self,
        led: &LedPartition,
        item: Option<&StoredItem>,
    ) -> Result<Option<Version>, Refusal> {
        led.tombstone(self, self.key, item)
    }

    fn next_hlc(&self) -> Hlc {
        self.leader.local.replica.next_hlc()
    }

    fn index_capacity(
        &self,
        led: &LedPartition,
        units: &[IndexUnits],
        images: Images<'_>,
    ) -> Result<(), ApiError> {
        let (throughput, partition_id) = (&self.items.throughput, led.partition().partition_id);
        units.iter().try_for_each(|arm| {
            let admitted =
                throughput.admit_index_writes(&led.table, partition_id, slice::from_ref(arm));
            admitted.inspect_err(|_| {
                self.count_throttled(led);
                throughput.hot_keys.count_entries(&led.table, &arm.name, images, Access::Throttled);
            })
        })
    }

    fn space(&self, led: &LedPartition, footprint: Footprint) -> Result<SpaceGrant, ApiError> {
        let cluster = &self.items.cluster;
        let granted = cluster.grant_space(&led.table, led.partition(), footprint);
        granted.map_err(|refusal| cluster.space_error(refusal))
    }
}
