//! Walks the items and tombstones of a table in key order: to compare them, and to remove old tombstones.

use std::ops::Bound;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::bounds::holder_of;
use stator_catalog::message::Refusal;
use stator_catalog::message::global::{GlobalAnswer, GlobalAsk, ItemPage, Target};
use stator_catalog::rows::PartitionRow;
use stator_catalog::rows::global::Span;
use stator_core::routing::RouteError;
use stator_engine::{Direction, EngineSnapshot, Keyspace};
use stator_group::leader::{Entry, Leader, Unconfirmed};
use stator_group::stage::check_whole;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_table::ItemHeader;
use stator_table::keys::{StorageId, borrowed, common, position_of_key, tombstone_key};
use stator_table::replicated::VersionedItem;
use stator_table::version::{RegionId, Tombstone};
use tokio::time::{Instant, sleep};
use xxhash_rust::xxh3::Xxh3;

use super::{GlobalTables, soon, unexpected};

const PAGE_ROWS_MAX: usize = 2_048;
const PAGE_SIZE_BYTES_MAX: usize = 1 << 20;
/// The most tombstones that one log entry removes. It holds their latches.
const COLLECTED_ROWS_MAX: usize = 128;
pub(super) const FIRST_POSITION: Bytes = Bytes::from_static(&[0; 8]);

/// Positions with their values, and the position up to which they are complete.
type Rows = (Vec<(Bytes, Bytes)>, Option<Bytes>);

impl GlobalTables {
    /// Returns the first page of the items and tombstones in `span`, in key order. A page never crosses the end of a partition.
    #[boxed]
    pub async fn scan(&self, table: &Table, span: &Span) -> Result<ItemPage, ApiError> {
        match self
            .ask_holder(table, &span.from, |target| GlobalAsk::Scan(target, span.clone()))
            .await?
        {
            GlobalAnswer::Scanned(page) => Ok(page),
            _ => Err(unexpected()),
        }
    }

    /// Whether the table has any item or tombstone.
    pub(super) async fn has_items(&self, table: &Table) -> Result<bool, ApiError> {
        let mut next = Some(FIRST_POSITION);
        while let Some(from) = next {
            let page = self.scan(table, &Span { from, before: None }).await?;
            // A tombstone counts, because it could delete an item of the other table.
            if !page.items.is_empty() {
                return Ok(true);
            }
            next = page.next;
        }
        Ok(false)
    }

    /// Removes the table's tombstones from before its horizon. After each step it pauses for as long as the step took.
    pub(super) async fn collect_tombstones(&self, table: &Table) -> Result<(), ApiError> {
        let mut next = Some(FIRST_POSITION);
        while let Some(from) = next {
            let started = Instant::now();
            next = match self
                .ask_holder(table, &from, |target| GlobalAsk::Collect(target, from.clone()))
                .await?
            {
                GlobalAnswer::Collected(next) => next,
                _ => return Err(unexpected()),
            };
            sleep(started.elapsed()).await;
        }
        Ok(())
    }

    /// Sends a request to the leader of the partition that holds `position`, and follows splits and moves.
    async fn ask_holder(
        &self,
        table: &Table,
        position: &[u8],
        ask: impl Fn(Target) -> GlobalAsk,
    ) -> Result<GlobalAnswer, ApiError> {
        let deadline = soon();
        loop {
            let table = self.newest(table)?;
            let partition = holder(&table, position)?;
            match self.ask_group(partition.group_id, ask(target(&table, partition)), deadline).await
            {
                Err(RouteError::Stale) => drop(self.cluster.renewed(&table, deadline).await?),
                answer => return Ok(answer?),
            }
        }
    }

    /// Reads the first page of the items and tombstones in `span`, as the leader of the partition.
    pub(super) async fn scan_as_leader(
        &self,
        leader: &Leader,
        target: &Target,
        span: &Span,
        deadline: Instant,
    ) -> Result<ItemPage, Refusal> {
        let (table, partition) =
            self.cluster.resolve_route(&target.table, target.route, deadline).await?;
        leader.local.replica.read_index(deadline).await?;
        let state = self.cluster.engine.snapshot();
        leader.check(&partition)?;
        leader.local.check_readable()?;
        check_whole(&*state, partition.group_id, partition.partition_id, partition.epoch)?;
        let key = self.cluster.serving_key(&table)?;
        let (stored, before) = rows(&*state, table.storage_id(), &partition, span)?;
        let span = Span { from: span.from.clone(), before };
        let (tombstones, next) = rows(&*state, table.storage_id().tombstones(), &partition, &span)?;
        let (region, mut items) = (RegionId::of(self.cluster.region()), Vec::new());
        for (position, value) in
            stored.into_iter().take_while(|(position, _)| is_before(position, next.as_ref()))
        {
            let item = key.open_item(&table.storage_id().key(&position), value)?;
            items.push(VersionedItem {
                position,
                version: item.version(region),
                attributes: Some(item.attributes()),
            });
        }
        for (position, value) in tombstones {
            items.push(VersionedItem {
                position,
                version: Tombstone::decode(&value)?.version,
                attributes: None,
            });
        }
        items.sort_by(|one, other| one.position.cmp(&other.position));
        Ok(ItemPage { items, next })
    }

    /// Removes one batch of old tombstones from `from` on, as the leader of the partition. Returns where the next batch begins, or
    /// `None` at the end of the table.
    pub(super) async fn collect_as_leader(
        &self,
        leader: &Leader,
        target: &Target,
        from: Bytes,
        deadline: Instant,
    ) -> Result<Option<Bytes>, Refusal> {
        let (table, partition) =
            self.cluster.resolve_route(&target.table, target.route, deadline).await?;
        let (engine, storage) =
            (&self.cluster.engine, table.storage_id().in_epoch(partition.epoch.0));
        let horizon = table.row.global().map_or(0, |global| global.horizon_millis);
        let is_old = |value: &[u8]| {
            Tombstone::decode(value).is_ok_and(|tombstone| tombstone.is_before(horizon))
        };
        let (mut old, mut next) = rows(
            &*engine.snapshot(),
            storage.tombstones(),
            &partition,
            &Span { from, before: None },
        )?;
        old.retain(|(_, value)| is_old(value));
        if let Some((position, _)) = old.get(COLLECTED_ROWS_MAX) {
            next = Some(position.clone());
        }
        let keys: Vec<_> = old
            .iter()
            .take(COLLECTED_ROWS_MAX)
            .map(|(position, _)| storage.key(position))
            .collect();
        let latches = leader.local.latch_all(keys.iter().map(Vec::as_slice), deadline).await?;
        let (checked, mut removals) = (leader.admit(&partition)?, Vec::new());
        for key in keys.iter().map(|key| tombstone_key(key)) {
            // The item may have been deleted again before its latch was free.
            if engine.get(Keyspace::Items, &key)?.is_some_and(|value| is_old(&value)) {
                removals.push((key, None));
            }
        }
        if !removals.is_empty() {
            leader
                .log(
                    Entry::maintenance(&partition, checked.migrated(&removals)),
                    Unconfirmed::new(()),
                    latches,
                    deadline,
                )
                .await?;
        }
        Ok(next)
    }
}

/// Returns the partition that holds `position`.
pub(super) fn holder<'a>(table: &'a Table, position: &[u8]) -> Result<&'a PartitionRow, ApiError> {
    holder_of(&table.row.partitions, position)
        .ok_or_else(|| ApiError::validation("another Region sent a malformed key"))
}

pub(super) fn target(table: &Table, partition: &PartitionRow) -> Target {
    Target { table: table.row.name.clone(), route: table.route(partition) }
}

/// Whether `position` lies before `end`, where `None` is the end of the table.
pub(super) fn is_before(position: &Bytes, end: Option<&Bytes>) -> bool {
    end.is_none_or(|end| position < end)
}

/// Hashes the positions, versions and attributes of a page. Equal pages have equal digests in all Regions.
pub(super) fn digest(items: &[VersionedItem]) -> u64 {
    let mut hasher = Xxh3::new();
    for VersionedItem { position, version, attributes } in items {
        hasher.update(position);
        hasher.update(&version.timestamp.to_be_bytes());
        hasher.update(&version.region.0.to_be_bytes());
        hasher.update(&[u8::from(version.is_expiry)]);
        hasher.update(attributes.as_deref().unwrap_or(&[0]));
    }
    hasher.digest()
}

/// Reads one page of the part of `span` that lies in `partition`.
fn rows(
    state: &dyn EngineSnapshot,
    storage: StorageId,
    partition: &PartitionRow,
    span: &Span,
) -> Result<Rows, Refusal> {
    let prefix = storage.in_epoch(partition.epoch.0);
    let wanted = (
        Bound::Included(prefix.key(&span.from)),
        span.before.as_ref().map_or(Bound::Unbounded, |before| Bound::Excluded(prefix.key(before))),
    );
    let (mut rows, mut size_bytes) = (Vec::new(), 0);
    if let Some(range) = common(&wanted, &partition.range(prefix)) {
        let (lower, upper) = borrowed(&range);
        for row in state.scan(Keyspace::Items, lower, upper, Direction::Forward) {
            let (key, value) = row?;
            let position = key.slice_ref(position_of_key(&key));
            if rows.len() >= PAGE_ROWS_MAX || size_bytes >= PAGE_SIZE_BYTES_MAX {
                return Ok((rows, Some(position)));
            }
            // Without the header of an item, which differs between Regions. Equal tables then have equal pages.
            size_bytes += position.len()
                + if storage == storage.tombstones() {
                    0
                } else {
                    ItemHeader::read(&value)?.size_bytes
                };
            rows.push((position, value));
        }
    }
    Ok((rows, partition.end().into_iter().chain(span.before.clone()).min()))
}
