//! Item collections: their limit, and their sizes for `ItemCollectionMetrics`. The leader of the partition knows the sizes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::message::Refusal;
use stator_catalog::message::figures::CollectionMessage;
use stator_catalog::rows::PartitionRow;
use stator_core::routing::deadline_in;
use stator_formats::FormatLevel;
use stator_group::collections::{CollectionSize, Growth, collection_of};
use stator_group::leader::Leader;
use stator_model::error::{ApiError, ErrorCode};
use tokio::time::{Instant, timeout_at};

use super::Items;
use super::write::ItemWrite;

/// How long requests wait for a measurement, from its beginning. Later they go on with what it has found so far, because a new
/// leader must not hold up writes while it reads 10 GB. It is shorter than one attempt of a router.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// `SizeEstimateRangeGB` counts in tenths of the limit. With DynamoDB's limit those are gigabytes.
const STEPS: u64 = 10;

/// The size limit of an item collection: the items that share a partition key, with their entries in local indexes.
#[derive(Debug, Clone, Copy)]
pub struct CollectionLimit {
    /// The size that a collection may reach. `SizeEstimateRangeGB` counts in tenths of it.
    pub bytes: u64,
    /// Whether the leader refuses writes that take a collection beyond `bytes`.
    pub is_enforced: bool,
}

impl Items {
    /// `SizeEstimateRangeGB` of the collection that `write` has changed. It cannot fail, because the write has taken effect.
    /// The range is wide if the size is unknown.
    pub async fn collection_range(&self, write: &ItemWrite, deadline: Instant) -> (u64, u64) {
        let step = (self.collections.bytes / STEPS).max(1);
        match self.collection_bytes(write, deadline).await {
            Some((bytes, true)) => (bytes / step, bytes / step + 1),
            Some((bytes, false)) => (bytes / step, STEPS.max(bytes / step + 1)),
            None => (0, STEPS),
        }
    }

    /// Asks the partition's leader for the collection's size, and whether that is complete. `None` if it cannot be found out.
    async fn collection_bytes(&self, write: &ItemWrite, deadline: Instant) -> Option<(u64, bool)> {
        let newest = self.cluster.catalog.table(&write.table.row.name);
        let table = newest.filter(|newest| newest.storage_id() == write.table.storage_id())?;
        let partition = table.partition_for(&write.key).ok()?;
        let message = CollectionMessage {
            table: table.row.name.clone(),
            route: table.route(partition),
            key: table.stored_key(partition, &write.key).into(),
            deadline_millis: 0,
        };
        if self.cluster.format_level() < FormatLevel::FIGURES {
            // Another leader cannot be asked yet. Earlier releases always report the lowest range.
            let leader = self.cluster.local_group(partition.group_id).and_then(|one| one.lead());
            let Ok(leader) = leader else { return Some((0, true)) };
            return self.measured(&leader, &table, partition, &message.key, deadline).await.ok();
        }
        self.cluster.route(&message, deadline).await.ok()
    }

    /// The size of a collection, and whether it is complete.
    pub async fn collection_as_leader(
        &self,
        message: &CollectionMessage,
    ) -> Result<(u64, bool), Refusal> {
        let deadline = deadline_in(message.deadline_millis);
        let (table, partition) =
            self.cluster.resolve_route(&message.table, message.route, deadline).await?;
        let leader = self.cluster.local_group(partition.group_id)?.lead()?;
        self.measured(&leader, &table, &partition, &message.key, deadline).await
    }

    /// Waits briefly for the size of the item's collection, so that [`Self::check_collection`] finds it.
    /// Call it before a write takes its latch.
    pub async fn await_collection(
        &self,
        table: &Table,
        partition: &PartitionRow,
        key: &Bytes,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        if self.limits_collections_of(table) {
            let leader = self.cluster.local_group(partition.group_id)?.lead()?;
            Box::pin(self.measured(&leader, table, partition, key, deadline)).await?;
        }
        Ok(())
    }

    /// Whether the limit applies to `table`: it is enforced, and the table has a local index.
    pub fn limits_collections_of(&self, table: &Table) -> bool {
        self.collections.is_enforced && !table.local_indexes.is_empty()
    }

    /// The client's error if `growth` takes its collection beyond the limit. `all` are the growths of the same request, with
    /// this one.
    pub fn check_collection<'g>(
        &self,
        leader: &Leader,
        table: &Table,
        growth: &Growth,
        all: impl Iterator<Item = &'g Growth>,
    ) -> Result<Option<ApiError>, Refusal> {
        if growth.bytes <= 0 || !self.limits_collections_of(table) {
            return Ok(None);
        }
        let collection = collection_of(&growth.key);
        let net: i64 = all.filter(|one| one.key.starts_with(collection)).map(|one| one.bytes).sum();
        let size = self.collection(leader, table, &growth.key)?.bytes();
        let is_beyond = net > 0 && size.saturating_add_signed(net) > self.collections.bytes;
        let code = ErrorCode::ItemCollectionSizeLimitExceededException;
        Ok(is_beyond.then(|| ApiError::new(code, "Collection size exceeded.")))
    }

    /// Returns the collection's size, and whether its measurement has finished within [`WAIT_MAX`].
    async fn measured(
        &self,
        leader: &Leader,
        table: &Table,
        partition: &PartitionRow,
        key: &[u8],
        deadline: Instant,
    ) -> Result<(u64, bool), Refusal> {
        // A partition that has ended may have lost its items. Its writes are refused later, unless they are repetitions.
        if leader.check(partition).is_err() {
            return Ok((0, false));
        }
        let size = self.collection(leader, table, key)?;
        let until = deadline.min(size.began + WAIT_MAX);
        let is_complete = timeout_at(until, size.measured.cancelled()).await.is_ok();
        Ok((size.bytes(), is_complete))
    }

    /// Measures a small collection at once, and a large one in a task.
    fn collection(
        &self,
        leader: &Leader,
        table: &Table,
        key: &[u8],
    ) -> Result<Arc<CollectionSize>, Refusal> {
        let (engine, local) = (&*self.cluster.engine, &table.local_indexes);
        let (size, measurement) =
            leader.local.collections.size_of(engine, leader.term(), local, key)?;
        if let Some(mut measurement) = measurement
            && measurement.step()?
        {
            self.cluster.tasks.spawn_background("measure item collection", async move {
                // A failed step has logged its cause, and the next request measures again.
                while measurement.step() == Ok(true) {
                    tokio::task::yield_now().await;
                }
            });
        }
        Ok(size)
    }
}
