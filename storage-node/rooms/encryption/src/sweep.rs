//! Rewrites existing items: encrypts them after a change of the data key, and compresses them after a change of the table class.
//!
//! The leader of the meta group walks the table by position, so splits and moves do not disturb it. The leader of each partition
//! rewrites items and local index entries under the items' latches, with their headers unchanged. Entries of global indexes go
//! through the outbox as in a backfill, in order with the writes of clients. Streams and the archive get no record.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::bounds::holder_of;
use stator_catalog::class::{CompressionRow, compression_key};
use stator_catalog::message::{Refusal, SweepMessage};
use stator_catalog::rows::keys::DataKeyRow;
use stator_catalog::rows::{PartitionRow, Row as _};
use stator_core::routing::calls::Compress;
use stator_core::routing::{REQUEST_TIMEOUT, deadline_in};
use stator_engine::{Direction, Keyspace};
use stator_group::LocalGroup;
use stator_group::changes::Changes;
use stator_group::leader::Entry;
use stator_group::log_queue::Payer;
use stator_group::partition::LedPartition;
use stator_group::space::Footprint;
use stator_kit::task::boxed;
use stator_table::ItemHeader;
use stator_table::changes::backfill;
use stator_table::compression::may_shrink;
use stator_table::keys::{borrowed, in_epoch, position_of_key};
use tokio::time::{Instant, sleep, timeout_at};

use super::Encryption;

/// The most bytes of items in one step.
const STEP_SIZE_BYTES_MAX: usize = 256 << 10;
/// After this time the position is saved, and the next table has its turn.
const TURN: Duration = Duration::from_secs(5);

/// Why the items of a table are rewritten.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sweep {
    /// The table has a new data key.
    Encrypt,
    /// The table has got the class `STANDARD_INFREQUENT_ACCESS`.
    Compress,
}

impl Encryption {
    /// Takes a turn in each table whose items are still to be compressed, and removes the rows of tables that no longer compress.
    pub(super) async fn compress_tables(&self) {
        let seen = self.cluster.catalog.current();
        let mut obsolete = BTreeSet::from_iter(seen.compressions.keys().copied());
        for table in seen.tables.values().filter(|table| self.cluster.catalog.compresses(table)) {
            let storage_id = table.storage_id();
            obsolete.remove(&storage_id);
            let first = || Some(Bytes::from_static(&[0; 8]));
            let Some(from) =
                seen.compressions.get(&storage_id).map_or_else(first, |row| row.from.clone())
            else {
                continue;
            };
            let row = CompressionRow {
                storage_id,
                from: self.sweep_turn(table, from.clone(), Sweep::Compress).await,
            };
            if row.from.is_none() {
                tracing::info!(table = table.row.name, "compressed the existing items");
            }
            if row.from != Some(from) {
                self.write_rows(&|_, _| {
                    Ok(vec![(compression_key(storage_id), Some(row.encode()))])
                })
                .await;
            }
        }
        if !obsolete.is_empty() {
            self.write_rows(&|_, _| {
                Ok(obsolete.iter().map(|id| (compression_key(*id), None)).collect())
            })
            .await;
        }
    }

    pub(super) async fn sweep_tables(&self) {
        let seen = self.cluster.catalog.current();
        for table in seen.tables.values() {
            let id = table.storage_id();
            let Some(key) = seen.keys.get(&id) else { continue };
            let Some(from) = key.sweep_from.as_ref() else { continue };
            let next = self.sweep_turn(table, from.clone(), Sweep::Encrypt).await;
            if next.as_ref() == Some(from) {
                continue;
            }
            self.write_rows(&|state, _| {
                let held = state.keys.get(&id).filter(|held| {
                    held.sweep_from.as_ref() == Some(from) && held.generation() == key.generation()
                });
                Ok(Vec::from_iter(held.map(|held| {
                    DataKeyRow { sweep_from: next.clone(), ..DataKeyRow::clone(held) }.put()
                })))
            })
            .await;
        }
    }

    /// Rewrites the table's items from `from` on, for one turn. Returns the position that it has reached, or `None` at the end of
    /// the table.
    async fn sweep_turn(&self, table: &Table, mut from: Bytes, sweep: Sweep) -> Option<Bytes> {
        let until = Instant::now() + TURN;
        let is_ready = |newest: &Arc<Table>| {
            newest.storage_id() == table.storage_id()
                && newest.is_active()
                && newest.row.readers_settled
        };
        while Instant::now() < until
            && self.cluster.leads_meta()
            && let Some(table) = self.cluster.catalog.table(&table.row.name).filter(is_ready)
            && let Some(partition) = holder_of(&table.row.partitions, &from)
        {
            let message = SweepMessage {
                table: table.row.name.clone(),
                route: table.route(partition),
                from: from.clone(),
                deadline_millis: 0,
            };
            let started = Instant::now();
            let swept = match sweep {
                Sweep::Encrypt => self.cluster.route(&message, started + REQUEST_TIMEOUT).await,
                Sweep::Compress => {
                    self.cluster.route(&Compress(message), started + REQUEST_TIMEOUT).await
                }
            };
            match swept {
                Ok(next) => from = next?,
                Err(problem) => {
                    tracing::debug!(
                        ?problem,
                        table = table.row.name,
                        "cannot rewrite items; will retry"
                    );
                    break;
                }
            }
            sleep(started.elapsed()).await;
        }
        Some(from)
    }

    /// Rewrites the next items of a partition, as its leader. Returns the next position, or `None` at the end of the table. The
    /// request is idempotent.
    #[boxed]
    pub async fn sweep_as_leader(
        &self,
        message: &SweepMessage,
        sweep: Sweep,
    ) -> Result<Option<Bytes>, Refusal> {
        let (cluster, deadline) = (&self.cluster, deadline_in(message.deadline_millis));
        let (table, partition) =
            cluster.resolve_route(&message.table, message.route, deadline).await?;
        let local = cluster.local_group(partition.group_id)?;
        let leader = local.lead()?;
        cluster.serving_key(&table)?;
        // Otherwise repeated steps would fill the outbox of an index that is stuck.
        self.await_delivery(&local, &partition, deadline).await?;
        let (keys, next) = self.next_keys(&table, &partition, &message.from, sweep)?;
        if keys.is_empty() && sweep == Sweep::Compress {
            return Ok(next);
        }
        // A hand-over waits only for those who hold a latch, so a step without items takes one too.
        let latched: Vec<&[u8]> = keys.iter().chain([&message.from]).map(Bytes::as_ref).collect();
        let latches = local.latch_all(latched.into_iter(), deadline).await?;
        let led = leader.admit(&partition)?.with_readers(&cluster.catalog, &table)?;
        let is_ready = match sweep {
            Sweep::Encrypt => led.key.encrypts(),
            Sweep::Compress => led.key.compresses(),
        };
        if !is_ready {
            if sweep == Sweep::Compress
                && led.key.encrypts()
                && !cluster.catalog.key_source().allows_compression()
            {
                tracing::warn!(
                    table = table.row.name,
                    "cannot compress items; give --compress-before-encryption to all nodes or to none"
                );
            }
            return Err(Refusal::NotExecuted);
        }
        let mut changes = Changes::default();
        for key in &keys {
            let rewritten = self.rewritten(&led, key)?;
            let length = |value: Option<Bytes>| value.map(|value| value.len());
            if sweep == Sweep::Encrypt
                || length(rewritten.value_of(key))
                    < length(cluster.engine.get(Keyspace::Items, key)?)
            {
                changes.extend(rewritten);
            }
        }
        if changes.is_empty() && sweep == Sweep::Compress {
            return Ok(next);
        }
        // A rewritten item takes its space twice until a compaction, even if it has shrunk.
        let footprint = Footprint { adds_data: true, ..changes.footprint() };
        let grant = cluster.grant_space(&table, &partition, footprint)?;
        let entry = Entry::new_write(grant, &partition, changes);
        leader.log_in_turn(Payer::Background, entry, latches, deadline).await?;
        if sweep == Sweep::Encrypt {
            self.metrics.swept.inc_by(keys.len() as u64);
        }
        self.await_delivery(&local, &partition, deadline).await?;
        Ok(next)
    }

    /// Returns the keys of one step's items, and the position at which the next step begins.
    fn next_keys(
        &self,
        table: &Table,
        partition: &PartitionRow,
        from: &[u8],
        sweep: Sweep,
    ) -> Result<(Vec<Bytes>, Option<Bytes>), Refusal> {
        let first = table.storage_id().in_epoch(partition.epoch.0).key(from);
        let range = (Bound::Included(first), partition.stored_range(table.storage_id()).1);
        let (lower, upper) = borrowed(&range);
        let (mut keys, mut size_bytes) = (Vec::new(), 0);
        for row in self.cluster.engine.scan(Keyspace::Items, lower, upper, Direction::Forward) {
            let (key, value) = row?;
            if keys.len() >= self.sweep_step_items
                || size_bytes >= self.cluster.batch_bytes(STEP_SIZE_BYTES_MAX)
            {
                return Ok((keys, Some(key.slice_ref(position_of_key(&key)))));
            }
            size_bytes += ItemHeader::opened_len(&value);
            if sweep == Sweep::Encrypt || may_shrink(&value) {
                keys.push(key);
            }
        }
        Ok((keys, partition.end()))
    }

    /// Returns the changes that encrypt an item and its index entries.
    ///
    /// It rewrites an encrypted item too, because its last write may have left its index entries as they were.
    fn rewritten(&self, led: &LedPartition, key: &Bytes) -> Result<Changes, Refusal> {
        let engine = &*self.cluster.engine;
        let Some(stored) = led.item(engine, key)? else { return Ok(Changes::default()) };
        let (item, readers) = (stored.item()?, led.item_readers());
        let (id, epoch) = (led.partition().partition_id.0, led.partition().epoch.0);
        let mut puts = vec![(key.clone(), stored.as_bytes().clone())];
        for key in readers.local.iter().filter_map(|index| index.entry_key(&item)) {
            let key = in_epoch(key, epoch);
            let entry = led.item(engine, &key)?;
            puts.extend(entry.map(|entry| (key, entry.as_bytes().clone())));
        }
        let records =
            readers.global.iter().filter_map(|index| backfill(id, epoch, index, &item, stored.hlc));
        let mut changes = led.puts(puts.into_iter())?;
        changes.extend(led.sealed(Changes::of_rows(Vec::new(), records.collect()))?);
        Ok(changes)
    }

    /// Waits until the global indexes have every record that is in the partition's outbox now.
    async fn await_delivery(
        &self,
        local: &LocalGroup,
        partition: &PartitionRow,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let mut applied = local.replica.applied();
        let through = *applied.borrow_and_update();
        while local
            .backlog
            .oldest(&*self.cluster.engine, partition.partition_id)?
            .is_some_and(|oldest| oldest.log_index <= through)
        {
            if !matches!(timeout_at(deadline, applied.changed()).await, Ok(Ok(()))) {
                return Err(Refusal::NotExecuted);
            }
        }
        Ok(())
    }
}
