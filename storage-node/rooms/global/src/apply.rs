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
use stator_core::disks::SpaceRefusal;
use stator_core::routing::RouteError;
use stator_formats::FormatLevel;
use stator_group::changes::Changes;
use stator_group::faults;
use stator_group::faults::Fault;
use stator_group::leader::{Entry, Leader};
use stator_group::log_queue::Payer;
use stator_group::partition::{DecidedChange, LedPartition};
use stator_model::capacity::write_units;
use stator_model::error::ApiError;
use stator_model::value::{Item, item_size_bytes};
use stator_table::StoredItem;
use stator_table::codec::decode_attributes;
use stator_table::expiry::is_expired;
use stator_table::replicated::VersionedItem;
use stator_table::version::{RegionId, Version};
use stator_types::Cause;
use tokio::time::{Instant, sleep};

use super::scan::{holder, target};
use super::settings::ttl_attribute;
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

/// Replication pauses while a partition owes its global indexes more changes than this. Clients are refused only at twice as many.
const INDEX_BACKLOG_MAX: u64 = stator_group::backlog::WAITING_MAX / 2;

/// How items have come from another Region.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// From its change log. They count as consumed capacity.
    Log,
    /// From a comparison, for a first copy or a repair. They cost nothing.
    Comparison,
}

/// What a key has: an item, the version of a tombstone, or neither.
type Held = (Option<StoredItem>, Option<Version>);

impl GlobalTables {
    /// Writes the fetched `items` that beat the local versions, and returns when all are done. The changes of each item keep their
    /// order.
    pub(super) async fn apply(
        &self,
        table: &Table,
        mut items: Vec<VersionedItem>,
        origin: Origin,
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
                sends.push(self.apply_in(&table, partition, items, origin));
            }
            items = try_join_all(sends).await?.concat();
            if items.len() < count {
                deadline = soon();
            } else if Instant::now() >= deadline {
                return Err(ApiError::unavailable(
                    "an item stays locked, its partition is moving, or a global index is far behind",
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
        origin: Origin,
    ) -> Result<Vec<VersionedItem>, ApiError> {
        let is_repair = origin == Origin::Comparison
            && self.cluster.format_level() >= FormatLevel::REPLICA_LIFE;
        let ask = if is_repair { GlobalAsk::Repair } else { GlobalAsk::Apply };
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
                    ask(target(table, partition), batch.to_vec()),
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
    /// Returns the indexes of the items that it has deferred, because a transaction locks them, the entry is full, or an index is behind.
    /// It defers all while the table is ahead of the pace of its disks.
    pub(super) async fn apply_as_leader(
        &self,
        leader: &Leader,
        target: &Target,
        items: &[VersionedItem],
        origin: Origin,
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
        if leader.local.backlog.waiting(partition.partition_id) > INDEX_BACKLOG_MAX {
            return Ok((0..items.len()).collect());
        }
        let (mut changes, mut size_bytes, mut deferred) = (Changes::default(), 0, Vec::new());
        let mut replacements = Vec::new();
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
                let (one, replacement) = match self.kept_from_expiry(&led, item, &held)? {
                    Some(kept) => self.replace(leader, &led, key, &kept, None, &mut held)?,
                    None => self.replace(leader, &led, key, item, Some(origin), &mut held)?,
                };
                size_bytes += one.size_bytes();
                changes.extend(one);
                replacements.push(replacement);
            }
            written.insert(key, held);
        }
        // Versions only rise, so even a deposed leader is right that an item has lost.
        if !changes.is_empty() {
            if written.len() + deferred.len() < items.len() {
                changes.keep_last_write_of_each_key();
            }
            let grant = match self.cluster.grant_space(&table, &partition, changes.footprint()) {
                Err(SpaceRefusal::Paced(_)) => return Ok((0..items.len()).collect()),
                granted => granted?,
            };
            replacements.iter().for_each(|replacement| self.count(&led, replacement));
            let entry = Entry::new_write(grant, led.place(), changes);
            let entry = Entry { cause: Cause::Replication, ..entry };
            leader
                .log_in_turn(Payer::Acknowledged(table.storage_id()), entry, latches, deadline)
                .await?;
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

    /// If `item` is the expiry of an item that has not expired by this Region's clock and setting, returns that item with a version
    /// that beats the expiry. The other Region's clock may be wrong, or its TTL setting outdated.
    ///
    /// The expiry of a later version counts in any case, because a client's write has replaced the local item.
    fn kept_from_expiry(
        &self,
        led: &LedPartition,
        item: &VersionedItem,
        (old, _): &Held,
    ) -> Result<Option<VersionedItem>, Refusal> {
        let region = RegionId::of(self.cluster.region());
        let old = old.as_ref().filter(|old| {
            item.version.is_expiry && old.version(region).timestamp == item.version.timestamp
        });
        let Some(old) = old.filter(|_| !faults::has(Fault::ExpiriesTrusted)) else {
            return Ok(None);
        };
        let value = ttl_attribute(&led.table.row)
            .map(|attribute| old.attribute(&attribute))
            .transpose()?
            .flatten();
        let now_seconds = i64::try_from(self.cluster.now_millis() / 1_000).unwrap_or(i64::MAX);
        if value.is_some_and(|value| is_expired(&value, now_seconds)) {
            return Ok(None);
        }
        self.metrics.refused_expiry();
        let (position, version) = (item.position.clone(), item.version.successor());
        Ok(Some(VersionedItem { position, version, attributes: Some(old.attributes()) }))
    }

    /// Returns the changes that replace `held` with `item`, and updates `held`.
    ///
    /// Without an `origin` the change is this Region's own, so the other Regions fetch it.
    fn replace(
        &self,
        leader: &Leader,
        led: &LedPartition,
        key: &Bytes,
        item: &VersionedItem,
        origin: Option<Origin>,
        held: &mut Held,
    ) -> Result<(Changes, Replacement), Refusal> {
        let new = validated(led, key, item).ok_or_else(|| {
            Refusal::api(&ApiError::validation("another Region sent a malformed item"))
        })?;
        let hlc = leader.local.replica.next_hlc();
        let version = Some(item.version);
        let old = held.0.as_ref();
        let writes = led.item_writes(&DecidedChange {
            key,
            old,
            new: new.as_ref(),
            hlc,
            cause: if origin.is_some() { Cause::Replication } else { Cause::Client },
            in_transaction: false,
            tombstone: held.1,
            origin: version,
        })?;
        let stored =
            writes.changes.value_of(key).map(|value| led.key.open_item(key, value)).transpose()?;
        let (old, _) = std::mem::replace(held, (stored, version.filter(|_| new.is_none())));
        let replacement = Replacement {
            key: key.clone(),
            old,
            new,
            index_units: writes.index_units,
            size_bytes: writes.changes.size_bytes(),
            is_billed: origin == Some(Origin::Log),
        };
        Ok((writes.changes, replacement))
    }

    /// Counts the traffic and the units of a write. A refused batch comes again, so it must not.
    fn count(&self, led: &LedPartition, replacement: &Replacement) {
        let Replacement { key, old, new, index_units, size_bytes, is_billed } = replacement;
        if *is_billed {
            let units = write_units(
                led.table.item_rules().metered_stored_bytes(old.as_ref()),
                led.table.item_rules().metered_bytes(new.as_ref()),
            );
            self.throughput.count_replicated_write(&led.table, units, index_units);
            let images = (old.as_ref(), new.as_ref());
            self.throughput.hot_keys.count_write(&led.table, key, images, (units, index_units));
        }
        self.throughput.traffic.wrote(led.partition().partition_id, key, *size_bytes);
    }
}

/// A write of another Region, as it is counted once its batch has the disk space.
struct Replacement {
    key: Bytes,
    old: Option<StoredItem>,
    new: Option<Item>,
    index_units: Vec<stator_table::IndexUnits>,
    size_bytes: usize,
    is_billed: bool,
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
