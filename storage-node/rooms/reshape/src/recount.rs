//! Keeps the tallies of partitions exact through splits and bulk loads ([`stator_group::tally`]).

use stator_catalog::Table;
use stator_catalog::message::Refusal;
use stator_catalog::message::reshape::Measure;
use stator_catalog::rows::{PartitionRow, ReshapeRow};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_engine::EngineSnapshot;
use stator_formats::FormatLevel;
use stator_group::changes::Changes;
use stator_group::guard::Known;
use stator_group::leader::{Entry, Leader, Unconfirmed};
use stator_group::tally::{Accuracy, Tally};
use stator_replication::PartitionId;
use stator_table::keys::{StorageId, borrowed};
use stator_types::counter::Count;
use tokio::time::Instant;

use super::Reshaper;
use super::measure::{Pace, may_cut_within_key};

impl Reshaper {
    /// Returns `measure` with the size that the partition's counters have now.
    pub(super) fn with_tally(
        &self,
        leader: &Leader,
        measure: Option<Measure>,
        rows: &dyn EngineSnapshot,
        owner: StorageId,
        partition: PartitionId,
    ) -> Option<Measure> {
        let has_tallies = self.cluster.format_level() >= FormatLevel::TALLIES;
        let Some(Ok(tally)) = has_tallies.then(|| Tally::of(rows, partition)) else {
            return measure;
        };
        // After the raise of the format level, a large partition must not pass for a small one.
        let is_new = || leader.known(partition) == Ok(Known::New);
        if tally.accuracy != Accuracy::Exact && !is_new() {
            return measure;
        }
        // Without a measure, this node has seen no request.
        let (size, idle) = (tally.size(owner), Measure { heat: Some(0), ..Measure::default() });
        Some(Measure {
            size_bytes: Some(size.bytes),
            items: Some(size.items),
            ..measure.unwrap_or(idle)
        })
    }

    /// Scans a partition if its counters are not exact, or if it needs a position for its split.
    pub(super) async fn recount_if_due(
        &self,
        leader: &Leader,
        table: &Table,
        owner: StorageId,
        partition: &PartitionRow,
        pace: &mut Pace,
    ) -> Result<(), Refusal> {
        let id = partition.partition_id;
        if !table.is_active() || !matches!(leader.known(id)?, Known::Open { .. }) {
            return Ok(());
        }
        let tally = Tally::of(&*self.cluster.engine.snapshot(), id)?;
        if tally.accuracy == Accuracy::Exact && !self.needs_cut(id, tally.size(owner).bytes) {
            return Ok(());
        }
        // The snapshot must have each write that was logged without counters, and an earlier correction that has timed out.
        let (key, soon) = (id.0.to_be_bytes(), || Instant::now() + REQUEST_TIMEOUT);
        self.cluster.replication.enable_level_4();
        leader.local.settle_writes(soon()).await?;
        let mut rows = self.cluster.engine.snapshot();
        let (tally, mut changes) = (Tally::of(&*rows, id)?, Changes::default());
        let local_indexes = table.local_indexes.iter().filter(|_| owner == table.storage_id());
        let counted = local_indexes.map(|index| index.storage_id).chain([owner]);
        let ranges = Vec::from_iter(
            counted.map(|storage_id| (storage_id, partition.stored_range(storage_id))),
        );
        rows.narrow_items(&Vec::from_iter(ranges.iter().map(|(_, range)| borrowed(range))));
        for (storage_id, range) in ranges {
            let (size, samples) = self.count_range(Some(&*rows), range, pace).await?;
            let found = Count { items: size.items.cast_signed(), bytes: size.bytes.cast_signed() };
            changes.tally(
                id,
                storage_id,
                found.minus(tally.counts.get(&storage_id).copied().unwrap_or_default()),
            );
            if storage_id == owner {
                self.note_count(id, size, samples.cut(may_cut_within_key(table, owner)));
            }
        }
        changes.tally_is_exact(id);
        let latch = leader.local.latch(&key, soon()).await?;
        leader.admit(partition)?;
        leader
            .log(Entry::maintenance(partition, changes), Unconfirmed::new(()), latch, soon())
            .await
    }

    /// Whether a partition is too large, and its last scan is too old to tell where it splits.
    fn needs_cut(&self, partition: PartitionId, size_bytes: u64) -> bool {
        let limit = self.limits().size_bytes;
        let scanned = || self.throughput.traffic.measure(partition, false)?.size_bytes;
        size_bytes > limit
            && scanned()
                .is_none_or(|scanned| scanned <= limit || size_bytes > scanned + scanned / 8)
    }
}

/// Returns the counters with which successors in place begin: equal shares of those of the sources. So the table's sum stays exact.
pub(super) fn inherited_tallies(
    rows: &dyn EngineSnapshot,
    reshape: &ReshapeRow,
) -> Result<Changes, Refusal> {
    let (mut changes, mut is_known) = (Changes::default(), reshape.target().is_none());
    for source in reshape.sources.iter().filter(|_| reshape.target().is_none()) {
        let tally = Tally::of(rows, source.partition_id)?;
        is_known &= tally.accuracy != Accuracy::Unknown;
        for (storage_id, mut rest) in tally.counts {
            if let [_, second] = &reshape.successors[..] {
                let half = Count { items: rest.items / 2, bytes: rest.bytes / 2 };
                changes.tally(second.partition_id, storage_id, half);
                rest = rest.minus(half);
            }
            changes.tally(reshape.id(), storage_id, rest);
        }
    }
    for successor in reshape.successors.iter().filter(|_| is_known) {
        changes.tally_is_estimated(successor.partition_id);
    }
    Ok(changes)
}
