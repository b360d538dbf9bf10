//! Bulk loading: fills a table with log entries of many items each, bypassing the request path.
//!
//! Restores and imports gather rows in [`Batches`], each for one partition, and hand them to [`Backups::load`]. The leader of the
//! partition writes them as any other change: with the entries of local indexes, and with records for global ones. Nobody else writes
//! the table, because it is still being created. So one latch for each partition is enough, and no capacity is consumed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use stator_catalog::Table;
use stator_catalog::message::Refusal;
use stator_catalog::message::load::{LoadAnswer, LoadMessage, LoadedItem};
use stator_catalog::rows::{ContentsRow, LoadId, PartitionRow, TableStatusRow};
use stator_core::disks::SpaceRefusal;
use stator_core::routing::{REQUEST_TIMEOUT, RouteError};
use stator_group::changes::Changes;
use stator_group::leader::Entry;
use stator_group::log_queue::Payer;
use stator_group::partition::{DecidedChange, LedPartition};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_model::key::PrimaryKey;
use stator_model::value::{Item, item_size_bytes};
use stator_replication::{Cause, PartitionId};
use stator_table::StoredItem;
use stator_table::codec::{attributes_to_bytes, decode_attributes};
use stator_table::keys::{hash_prefix, item_key};
use stator_table::version::Version;
use stator_types::Hlc;
use stator_types::counter::Count;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use xxhash_rust::xxh3::xxh3_64;

use super::Backups;
use super::retry::{Failure, JobError, RetryBudget};

/// The size of the items at which a batch is full.
const BATCH_SIZE_BYTES: usize = 1 << 20;
/// The most bytes of a batch in one log entry: half of the log's smallest window (ADR 0103). A client's write waits for the entries
/// in flight, so the fair queue could not protect it from a larger one.
const ENTRY_SIZE_BYTES: usize = 128 << 10;
/// The size limit for the unfinished batches of all partitions together.
const GATHERED_SIZE_BYTES: usize = 16 << 20;
/// The size limit for a batch including its index entries.
const WRITTEN_SIZE_BYTES: usize = 4 << 20;
/// The most items and index entries in a batch. Even a slow leader must prepare them well before the router retries, or the load would
/// never make progress.
const WRITTEN_MAX: usize = 2_048;
/// Partitions that get a batch at the same time, for each call of [`Backups::load`].
const PARTITIONS_AT_ONCE: usize = 4;
/// Loading pauses while the backlog for a global index exceeds this many changes. Client writes are refused only at more than twice as
/// many.
const WAITING_MAX: u64 = 20_000;
/// The pause before resending a batch that was refused because of that backlog.
const PAUSE: Duration = Duration::from_millis(50);

/// An item to load. With a timestamp, the newest version of a key wins. Without one, the later row wins.
#[derive(Debug, Clone, PartialEq)]
pub struct LoadRow {
    /// The item's primary key, which selects its partition.
    pub key: PrimaryKey,
    /// All attributes of the item, including those of its key.
    pub item: Item,
    /// The timestamp of the item's write, if the source records one.
    pub hlc: Option<Hlc>,
    /// The version that the item had in a global table. Needs format level 3.
    pub origin: Option<Version>,
}

/// Items with distinct keys, all for one partition.
#[derive(Debug)]
pub struct Batch {
    partition: PartitionRow,
    items: Vec<LoadedItem>,
    size_bytes: usize,
    /// Hashes of their keys.
    keys: BTreeSet<u64>,
}

/// Gathers rows until there are enough for a log entry. Pure.
#[derive(Debug)]
pub struct Batches {
    table: Arc<Table>,
    size_bytes_max: usize,
    items_max: usize,
    by_partition: BTreeMap<PartitionId, Batch>,
    /// The count, size and checksum of all added rows.
    contents: ContentsRow,
}

impl Batches {
    /// Begins with no rows. The more indexes `table` has, the smaller its batches are.
    pub fn new(table: Arc<Table>) -> Self {
        let indexes = table.local_indexes.len() + table.global_indexes.len();
        // Compressing a byte takes much longer than logging it.
        let cost = if table.row.infrequent_access == Some(true) { 8 } else { 1 };
        Self {
            size_bytes_max: (BATCH_SIZE_BYTES / cost)
                .min(WRITTEN_SIZE_BYTES / (indexes + 1))
                .min(GATHERED_SIZE_BYTES / table.row.partitions.len().max(1)),
            items_max: WRITTEN_MAX / (indexes + 1),
            table,
            by_partition: BTreeMap::new(),
            contents: ContentsRow::default(),
        }
    }

    /// Adds a row. If the partition's batch is full or already has this key, returns that batch and puts the row into a new one.
    ///
    /// # Errors
    /// Only an internal error, because the partitions of a table cover all keys.
    pub fn add(&mut self, row: &LoadRow) -> Result<Option<Batch>, ApiError> {
        let partition = self.table.partition_for(&row.key)?;
        let size = item_size_bytes(&row.item);
        let item = LoadedItem {
            key: Bytes::from(item_key(self.table.storage_id(), &row.key)),
            size_bytes: u32::try_from(size).unwrap_or(u32::MAX),
            attributes: attributes_to_bytes(&row.item),
            hlc: row.hlc.map(|hlc| hlc.0),
            origin: row.origin,
        };
        let begin = || Batch {
            partition: partition.clone(),
            items: Vec::new(),
            size_bytes: 0,
            keys: BTreeSet::new(),
        };
        self.contents.add(&item.attributes, size);
        let hash = xxh3_64(&item.key);
        let batch = self.by_partition.entry(partition.partition_id).or_insert_with(begin);
        let is_full = batch.size_bytes >= self.size_bytes_max
            || batch.items.len() >= self.items_max
            || batch.keys.contains(&hash);
        let full = is_full.then(|| std::mem::replace(batch, begin()));
        batch.size_bytes += size + item.key.len();
        batch.keys.insert(hash);
        batch.items.push(item);
        Ok(full)
    }

    /// Returns the count, size and checksum of the rows added so far.
    pub(crate) fn contents(&self) -> ContentsRow {
        self.contents
    }

    /// Returns the remaining batches.
    pub fn rest(self) -> impl Iterator<Item = Batch> {
        self.by_partition.into_values()
    }
}

impl Backups {
    /// Puts batches into the table that `job` fills, until the sender is dropped. A partition gets its batches one after the other, in
    /// their order. Returns the number of items.
    ///
    /// # Errors
    /// The table is gone, or a partition has accepted nothing for an hour.
    #[boxed]
    pub async fn load(
        &self,
        table: &Table,
        job: LoadId,
        mut batches: mpsc::Receiver<Batch>,
    ) -> Result<u64, Failure> {
        let (mut loading, mut busy) = (FuturesUnordered::new(), BTreeSet::new());
        let (mut next, mut items) = (None::<Batch>, 0);
        loop {
            let can_begin = |batch: &Batch| !busy.contains(&batch.partition.partition_id);
            if let Some(batch) = next.take_if(|batch| can_begin(batch)) {
                busy.insert(batch.partition.partition_id);
                loading.push(self.load_batch(table, job, batch));
            }
            let may_take = next.is_none() && loading.len() < PARTITIONS_AT_ONCE;
            tokio::select! {
                biased;
                Some(loaded) = loading.next() => {
                    let (partition, count) = loaded?;
                    busy.remove(&PartitionId(partition));
                    items += count;
                }
                batch = batches.recv(), if may_take => match batch {
                    Some(batch) => next = Some(batch),
                    None if loading.is_empty() => return Ok(items),
                    // No more batches will arrive. Wait for those in flight.
                    None => {
                        while let Some(loaded) = loading.next().await {
                            items += loaded?.1;
                        }
                        return Ok(items);
                    }
                },
            }
        }
    }

    /// Returns the partition and the number of items.
    async fn load_batch(
        &self,
        table: &Table,
        job: LoadId,
        batch: Batch,
    ) -> Result<(u64, u64), Failure> {
        let Batch { partition, items, .. } = batch;
        let (id, count) = (partition.partition_id, items.len() as u64);
        let (mut left, mut retry_budget) = (items.as_slice(), RetryBudget::new());
        while !left.is_empty() {
            // Each attempt limits its batch to what the links can currently carry in time.
            let (limit, mut size_bytes) = (self.cluster.batch_bytes(ENTRY_SIZE_BYTES), 0);
            let fits = |item: &&LoadedItem| {
                size_bytes += item.key.len() + item.attributes.len();
                size_bytes <= limit
            };
            let fitting = left.iter().take_while(fits).count().max(1);
            let (piece, rest) = left.split_at(fitting);
            let message = LoadMessage {
                table: table.row.name.clone(),
                route: table.route(&partition),
                job,
                items: piece.to_vec(),
                deadline_millis: 0,
            };
            match self.try_to_load(&message).await {
                Ok(answer) if answer.taken => {
                    left = rest;
                    retry_budget.renew();
                }
                Ok(_) => sleep(PAUSE).await,
                Err(obstacle) => retry_budget.wait(obstacle).await?,
            }
        }
        Ok((id.0, count))
    }

    /// Waits until the global indexes of a table have everything that was loaded.
    #[boxed]
    pub async fn until_indexed(&self, table: &Table, job: LoadId) -> Result<(), Failure> {
        for partition in table.row.partitions.iter().filter(|_| !table.global_indexes.is_empty()) {
            let message = LoadMessage {
                table: table.row.name.clone(),
                route: table.route(partition),
                job,
                items: Vec::new(),
                deadline_millis: 0,
            };
            let (mut retry_budget, mut waiting) = (RetryBudget::new(), u64::MAX);
            while waiting > 0 {
                let left = self.ask_to_load(&message, &mut retry_budget).await?.waiting;
                if left == waiting {
                    let reason = "a global index is not applying changes".to_owned();
                    retry_budget.wait(JobError::Transient(reason)).await?;
                } else {
                    retry_budget.renew();
                    sleep(PAUSE).await;
                }
                waiting = left;
            }
        }
        Ok(())
    }

    /// Sends `message` to its partition, and retries transient errors within `retry_budget`.
    async fn ask_to_load(
        &self,
        message: &LoadMessage,
        retry_budget: &mut RetryBudget,
    ) -> Result<LoadAnswer, Failure> {
        loop {
            match self.try_to_load(message).await {
                Ok(answer) => return Ok(answer),
                Err(obstacle) => retry_budget.wait(obstacle).await?,
            }
        }
    }

    /// Sends `message` once. A stale route is a permanent error, and all other errors are transient.
    async fn try_to_load(&self, message: &LoadMessage) -> Result<LoadAnswer, JobError> {
        let answer = self.cluster.route(message, Instant::now() + REQUEST_TIMEOUT).await;
        answer.map_err(|error| match error {
            RouteError::Stale => JobError::Permanent("the table is gone".to_owned()),
            // This includes a lack of disk space.
            RouteError::Api(error) => JobError::Transient(error.to_string()),
        })
    }

    /// Puts a batch, as the leader of the partition's group.
    #[boxed]
    pub async fn load_as_leader(
        &self,
        message: &LoadMessage,
        deadline: Instant,
    ) -> Result<LoadAnswer, Refusal> {
        if self.loaded_partition(message).is_err() {
            self.cluster.catch_up(deadline).await?;
        }
        let (table, partition) = self.loaded_partition(message)?;
        let local = self.cluster.local_group(partition.group_id)?;
        // A late batch must not overwrite a client's write. Catching up reveals that an earlier leader may have taken one. This
        // leader takes one only after its catalog shows that the load is over.
        let leader = local.lead()?;
        self.cluster.catch_up(deadline).await?;
        let id = partition.partition_id;
        let first = hash_prefix(table.storage_id(), partition.first_hash);
        let latch = local.latch(&first, deadline).await?;
        self.loaded_partition(message)?;
        let led = leader.check(&partition)?.with_readers(&self.cluster.catalog, &table)?;
        let waiting = local.backlog.waiting(id);
        if message.items.is_empty() {
            // The backlog's counter may lag, so check the stored records too.
            let is_left = local.backlog.oldest(&*self.cluster.engine, id)?.is_some();
            return Ok(LoadAnswer { taken: true, waiting: waiting.max(u64::from(is_left)) });
        }
        if waiting > WAITING_MAX {
            return Ok(LoadAnswer { taken: false, waiting });
        }
        let changes = self.loaded(&led, &message.items, local.replica.next_hlc())?;
        let grant = match self.cluster.grant_space(&table, &partition, changes.footprint()) {
            Err(SpaceRefusal::Paced(_)) => return Ok(LoadAnswer { taken: false, waiting }),
            granted => granted?,
        };
        let entry = Entry::new_write(grant, &partition, changes);
        leader.log_in_turn(Payer::Background, entry, latch, deadline).await?;
        Ok(LoadAnswer { taken: true, waiting })
    }

    /// Resolves the message's table and partition, provided that its job is loading that table.
    fn loaded_partition(
        &self,
        message: &LoadMessage,
    ) -> Result<(Arc<Table>, PartitionRow), Refusal> {
        let table = self.cluster.catalog.table(&message.table).ok_or(Refusal::StaleRoute)?;
        let is_loaded = table.row.extras.loading == Some(message.job)
            && table.row.status == TableStatusRow::Creating;
        let partition = table
            .partition_at(message.route)
            .filter(|_| is_loaded)
            .ok_or(Refusal::StaleRoute)?
            .clone();
        Ok((table, partition))
    }

    /// Converts a batch into the changes of a log entry.
    fn loaded(
        &self,
        led: &LedPartition,
        items: &[LoadedItem],
        hlc: Hlc,
    ) -> Result<Changes, Refusal> {
        let has_readers = !led.item_readers().is_empty();
        if !has_readers && items.iter().all(|item| item.hlc.is_none()) {
            let puts = items.iter().map(|item| {
                (
                    item.key.clone(),
                    StoredItem::with_origin(&item.attributes, item.size_bytes, hlc, item.origin),
                )
            });
            // Reading the old values would slow the load down. So all items count as new, until the leader has scanned the partition.
            let (mut changes, mut count) = (led.puts(puts)?, Count::default());
            items
                .iter()
                .for_each(|item| count += Count { items: 1, bytes: item.size_bytes.into() });
            changes.tally(led.partition().partition_id, led.table.storage_id(), count);
            return Ok(changes);
        }
        let mut changes = led.opening();
        for item in items {
            let old = led.item(&*self.cluster.engine, &item.key)?;
            // Cap the timestamp at the group's clock, so that a later write always has a later timestamp.
            let hlc = item.hlc.map_or(hlc, |own| Hlc(own).min(hlc));
            if item.hlc.is_some() && old.as_ref().is_some_and(|old| old.hlc >= hlc) {
                continue;
            }
            let new = decode_attributes(&item.attributes)?;
            let change = DecidedChange {
                key: &item.key,
                old: old.as_ref(),
                new: Some(&new),
                hlc,
                cause: Cause::Client,
                in_transaction: false,
                tombstone: None,
                origin: item.origin,
            };
            changes.extend(led.item_writes(&change)?.changes);
        }
        Ok(changes)
    }
}

#[cfg(test)]
mod tests;
