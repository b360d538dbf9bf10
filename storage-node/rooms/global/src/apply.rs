//! Writes the items of another Region into their partitions, where they beat what is there.
//!
//! Each gets a commit timestamp of its group like any other write, so indexes, streams and backups need no special case.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use stator_catalog::Table;
use stator_catalog::message::Refusal;
use stator_catalog::message::global::{GlobalAnswer, GlobalAsk, Target};
use stator_catalog::rows::PartitionRow;
use stator_core::routing::RouteError;
use stator_group::changes::Changes;
use stator_group::faults;
use stator_group::faults::Fault;
use stator_group::leader::{Entry, Leader, Unconfirmed};
use stator_group::partition::{DecidedChange, LedPartition};
use stator_model::capacity::write_units;
use stator_model::error::ApiError;
use stator_model::value::{Item, item_size_bytes};
use stator_table::StoredItem;
use stator_table::codec::decode_attributes;
use stator_table::replicated::VersionedItem;
use stator_table::version::{RegionId, Version};
use stator_types::Cause;
use tokio::time::{Instant, sleep};

use super::scan::{holder, target};
use super::{GlobalTables, soon, unexpected};

/// The most items in one log entry. Local writes that share a latch with one of them wait for the entry.
const BATCH_ITEMS_MAX: usize = 256;
const BATCH_SIZE_BYTES_MAX: usize = 1 << 20;
/// The size limit of a log entry, with its index entries and stream records. The last item may exceed it.
const ENTRY_SIZE_BYTES_MAX: usize = 4 << 20;
/// The longest position that another Region may send. The longest keys, with every byte escaped, are shorter.
const POSITION_LEN_MAX: usize = 8 << 10;
/// The pause before resending items that a transaction had locked.
const RETRY_AFTER: Duration = Duration::from_millis(5);

/// What a key has: an item, the version of a tombstone, or neither.
type Held = (Option<StoredItem>, Option<Version>);

impl GlobalTables {
    /// Writes the fetched `items` that beat the local versions, and returns when all are done. The changes of each item keep their
    /// order.
    pub(super) async fn apply(
        &self,
        table: &Table,
        mut items: Vec<VersionedItem>,
    ) -> Result<(), ApiError> {
        let mut deadline = soon();
        while !items.is_empty() {
            let (table, count) = (self.newest(table)?, items.len());
            let mut by_partition = BTreeMap::new();
            for item in items {
                let partition = holder(&table, &item.position)?;
                by_partition
                    .entry(partition.partition_id)
                    .or_insert_with(|| (partition, Vec::new()))
                    .1
                    .push(item);
            }
            let mut sends = Vec::new();
            for (partition, items) in by_partition.into_values() {
                sends.push(self.apply_in(&table, partition, items));
            }
            items = try_join_all(sends).await?.concat();
            if items.len() < count {
                deadline = soon();
            } else if Instant::now() >= deadline {
                return Err(ApiError::unavailable(
                    "an item stays locked, or its partition is moving",
                ));
            } else {
                sleep(RETRY_AFTER).await;
            }
        }
        Ok(())
    }

    /// Sends `items` to the leader of `partition` in batches. Returns the items that have to be sent again.
    async fn apply_in(
        &self,
        table: &Table,
        partition: &PartitionRow,
        items: Vec<VersionedItem>,
    ) -> Result<Vec<VersionedItem>, ApiError> {
        let mut rest = items.as_slice();
        while !rest.is_empty() {
            let mut size_bytes = 0;
            let fitting = rest.iter().take(BATCH_ITEMS_MAX).take_while(|item| {
                size_bytes += item.size_bytes();
                size_bytes <= self.cluster.batch_bytes(BATCH_SIZE_BYTES_MAX)
            });
            let (batch, later) = rest.split_at(fitting.count().max(1));
            match self
                .ask_group(
                    partition.group_id,
                    GlobalAsk::Apply(target(table, partition), batch.to_vec()),
                    soon(),
                )
                .await
            {
                Ok(GlobalAnswer::Deferred(deferred)) if deferred.is_empty() => rest = later,
                Ok(GlobalAnswer::Deferred(deferred)) => {
                    return Ok(deferred
                        .iter()
                        .filter_map(|at| batch.get(*at))
                        .chain(later)
                        .cloned()
                        .collect());
                }
                Ok(_) => return Err(unexpected()),
                Err(RouteError::Stale) => {
                    self.cluster.renewed(table, soon()).await?;
                    break;
                }
                Err(RouteError::Api(error)) => return Err(error),
            }
        }
        Ok(rest.to_vec())
    }

    /// Writes the winning `items` in one log entry, as the leader of their partition. The request is idempotent.
    ///
    /// Returns the indexes of the items that it has deferred, because a transaction locks them or the entry is full.
    pub(super) async fn apply_as_leader(
        &self,
        leader: &Leader,
        target: &Target,
        items: &[VersionedItem],
        deadline: Instant,
    ) -> Result<Vec<usize>, Refusal> {
        let (table, partition) =
            self.cluster.resolve_route(&target.table, target.route, deadline).await?;
        let storage = table.storage_id().in_epoch(partition.epoch.0);
        let keys: Vec<Bytes> =
            items.iter().map(|item| storage.key(&item.position).into()).collect();
        let latches = leader.local.latch_all(keys.iter().map(Bytes::as_ref), deadline).await?;
        self.cluster.serving_key(&table)?;
        let led = leader.admit(&partition)?.with_readers(&self.cluster.catalog, &table)?;
        led.global().ok_or(Refusal::NotExecuted)?;
        let has_room = leader
            .local
            .backlog
            .check(&table, partition.partition_id)
            .and_then(|()| self.cluster.check_disk_space(&table, &partition));
        has_room.map_err(|error| Refusal::api(&error))?;
        let (mut changes, mut size_bytes, mut deferred) = (Changes::default(), 0, Vec::new());
        let mut written: BTreeMap<&Bytes, Held> = BTreeMap::new();
        for (at, (item, key)) in items.iter().zip(&keys).enumerate() {
            if at >= BATCH_ITEMS_MAX
                || size_bytes >= self.cluster.batch_bytes(ENTRY_SIZE_BYTES_MAX)
                || leader.holder(key)?.is_some()
            {
                deferred.push(at);
                continue;
            }
            let mut held = match written.remove(key) {
                Some(held) => held,
                None => {
                    let old = led.item(&*self.cluster.engine, key)?;
                    let tombstone = led.tombstone(&*self.cluster.engine, key, old.as_ref())?;
                    (old, tombstone)
                }
            };
            if self.wins(item, &held) {
                let one = self.replace(leader, &led, key, item, &mut held)?;
                size_bytes += one.size_bytes();
                changes.extend(one);
            }
            written.insert(key, held);
        }
        // Versions only rise, so even a deposed leader is right that an item has lost.
        if !changes.is_empty() {
            if written.len() + deferred.len() < items.len() {
                changes.keep_last_write_of_each_key();
            }
            let entry = Entry { cause: Cause::Replication, ..Entry::new(led.place(), changes) };
            leader.log(entry, Unconfirmed::new(()), latches, deadline).await?;
        }
        Ok(deferred)
    }

    /// Whether `item` beats the local item or tombstone under its key.
    fn wins(&self, item: &VersionedItem, (old, tombstone): &Held) -> bool {
        let tombstone = tombstone.filter(|_| !faults::has(Fault::TombstonesIgnored));
        let version =
            old.as_ref().map(|old| old.version(RegionId::of(self.cluster.region()))).or(tombstone);
        let attributes = old.as_ref().map(StoredItem::attributes);
        item.beats(
            version
                .map(|version| VersionedItem { position: Bytes::new(), version, attributes })
                .as_ref(),
        )
    }

    /// Returns the changes that replace `held` with `item`, and updates `held`.
    ///
    /// Also charges the table, which never throttles a replicated write.
    fn replace(
        &self,
        leader: &Leader,
        led: &LedPartition,
        key: &Bytes,
        item: &VersionedItem,
        held: &mut Held,
    ) -> Result<Changes, Refusal> {
        let new = validated(led, key, item).ok_or_else(|| {
            Refusal::api(&ApiError::validation("another Region sent a malformed item"))
        })?;
        let (hlc, origin, partition_id) =
            (leader.local.replica.next_hlc(), Some(item.version), led.partition().partition_id);
        let old = held.0.as_ref();
        let writes = led.item_writes(&DecidedChange {
            key,
            old,
            new: new.as_ref(),
            hlc,
            cause: Cause::Replication,
            in_transaction: false,
            tombstone: held.1,
            origin,
        })?;
        let units = write_units(
            old.map_or(0, |old| old.size_bytes),
            new.as_ref().map_or(0, item_size_bytes),
        );
        self.throughput.charge_write(&led.table, partition_id, units, &writes.index_units);
        let all_units = (units, writes.index_units.as_slice());
        self.throughput.hot_keys.count_write(&led.table, key, (old, new.as_ref()), all_units);
        self.throughput.traffic.wrote(partition_id, key, writes.changes.size_bytes());
        let stored =
            writes.changes.value_of(key).map(|value| led.key.open_item(key, value)).transpose()?;
        *held = (stored, origin.filter(|_| new.is_none()));
        Ok(writes.changes)
    }
}

/// Checks a fetched item, and decodes its attributes. Returns `Some(None)` for a deletion.
///
/// Returns `None` if the item is malformed, does not belong under `key`, or does not belong in the partition.
fn validated(led: &LedPartition, key: &Bytes, item: &VersionedItem) -> Option<Option<Item>> {
    let is_here =
        holder(&led.table, &item.position).ok()?.partition_id == led.partition().partition_id;
    if !is_here || item.position.len() > POSITION_LEN_MAX {
        return None;
    }
    let Some(attributes) = &item.attributes else { return Some(None) };
    let new = decode_attributes(attributes).ok()?;
    let own_key =
        led.table.stored_key(led.partition(), &led.table.key_schema.key_of_item(&new).ok()?);
    (own_key == *key
        && !item.version.is_expiry
        && item_size_bytes(&new) <= stator_model::limits::ITEM_SIZE_BYTES_MAX)
        .then_some(Some(new))
}
