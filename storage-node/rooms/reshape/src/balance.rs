//! Which partitions should split, move or merge, and when the cluster needs another group. Pure.
//!
//! [`wishes`] asks these rules in turn, and gives each table one wish at most:
//!
//! 1. A partition that is too large or too hot is split in its group, which migrates nothing. So is the widest one of a table that
//!    has too few for its `WarmThroughput`.
//! 2. A partition of a group that is ending moves to the lightest one.
//! 3. Two small and quiet neighbours merge, long after the last split of their table. One moves to the other first if necessary.
//! 4. A partition moves from a heavy group to the lightest one.
//!
//! The *weight* of a partition is the sum of its size and its heat, each in thousandths of its limit. A move always narrows the gap
//! between two groups by a good part, so the last rule settles. A merged partition is far below the limits, so splits and merges do.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use stator_catalog::groups::{GROUPS_MAX, GROUPS_PER_NODE};
use stator_catalog::message::reshape::Measure;
use stator_catalog::rows::{PartitionRow, TableRow, WarmRow};
use stator_catalog::{CatalogState, Table};
use stator_core::options::PartitionLimits;
use stator_model::limits::{PARTITION_READ_UNITS_MAX, PARTITION_WRITE_UNITS_MAX};
use stator_replication::{GroupId, PartitionId};
use stator_table::keys::StorageId;
use stator_tables::plan::PARTITIONS_DEFAULT;
use stator_throughput::traffic::heat_limit;

use super::plan::{Shape, Wish};
use crate::plan::may_merge;

/// Of a table, and of each global index. They all stand in the table's row, which every reshape writes three times or more.
const PARTITIONS_MAX: usize = 1_024;
/// `WarmThroughput` alone makes no more than this.
const WARM_PARTITIONS_MAX: u64 = 256;
/// The least weight of a partition that was made for `WarmThroughput`, so that it is spread before its traffic comes.
const WARM_WEIGHT: u64 = 250;
/// Groups that differ by less are even. A group that weighs less has room.
const GAP_MIN: u64 = 500;
/// Moving a lighter partition is not worth a new shard.
const MOVED_WEIGHT_MIN: u64 = 50;
/// Neighbours merge if they weigh less together.
const MERGED_WEIGHT_MAX: u64 = 200;
/// Windows after the last split of a table before its partitions merge. That is a day by default, so a daily peak finds them.
const MERGE_AFTER_WINDOWS: u32 = 288;

/// What the leader of the meta group knows beside the catalog.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Seen<'a> {
    pub(crate) limits: PartitionLimits,
    /// By partition.
    pub(crate) measures: &'a BTreeMap<PartitionId, Measure>,
    /// The groups that may get partitions, that answer, and whose disks have space.
    pub(crate) open_groups: &'a BTreeSet<GroupId>,
    /// Partitions whose last reshape has failed not long ago.
    pub(crate) shunned: &'a BTreeSet<PartitionId>,
    pub(crate) now_millis: u64,
    pub(crate) stream_horizon_millis: u64,
}

/// The partitions of a table or of one of its global indexes.
#[derive(Clone, Copy)]
struct Part<'a> {
    table: &'a Arc<Table>,
    storage_id: StorageId,
    partitions: &'a [PartitionRow],
    /// How many it should have at least. Zero unless `WarmThroughput` asks for more than the default.
    warm: usize,
}

/// What to begin. Only tables for which `is_free` holds are considered. One partition of the cluster migrates at a time.
pub(crate) fn wishes<'a>(
    state: &'a CatalogState,
    seen: Seen<'_>,
    is_free: impl Fn(&Table) -> bool,
) -> Vec<(&'a Arc<Table>, Wish)> {
    let free = state.tables.values().filter(|table| {
        table.row.extras.layout.reshape.is_none() && table.row.is_at_rest() && is_free(table)
    });
    // On one node all groups share the processors and the disk.
    let has_company = state.nodes.len() > 1;
    let (mut wishes, mut others) = (Vec::new(), Vec::new());
    for table in free {
        match parts(table).find_map(|part| seen.split(part, has_company)) {
            Some(wish) => wishes.push((table, wish)),
            None => others.extend(parts(table)),
        }
    }
    let mut running =
        state.tables.values().filter_map(|table| table.row.extras.layout.reshape.as_ref());
    if running.all(|reshape| reshape.target().is_none()) {
        let merge = || others.iter().find_map(|part| Some((part.table, seen.merge(*part)?)));
        let relief = || seen.relief(state, &others).filter(|_| has_company);
        wishes.extend(seen.evacuation(state, &others).or_else(merge).or_else(relief));
    }
    wishes
}

/// Whether every group has its share of work, and there are nodes for more groups.
pub(crate) fn needs_group(state: &CatalogState, seen: Seen<'_>) -> bool {
    let weights = seen.group_weights(state);
    let nodes = state.nodes.values().filter(|node| !node.extras.is_leaving).count();
    state.forming.is_none()
        && nodes >= 3
        && weights.len() < nodes * GROUPS_PER_NODE
        // With the meta group, and with those that are ending.
        && state.groups.len() <= GROUPS_MAX
        && weights.values().all(|weight| *weight >= GAP_MIN)
}

impl Seen<'_> {
    fn split(&self, part: Part<'_>, by_heat: bool) -> Option<Wish> {
        if part.partitions.len() >= PARTITIONS_MAX {
            return None;
        }
        let usable = || part.partitions.iter().filter(|row| self.is_usable(row));
        let too_much = usable().filter_map(|row| {
            let measure = self.measures.get(&row.partition_id)?;
            let is_large = measure.size_bytes > Some(self.limits.size_bytes);
            let is_hot = by_heat && measure.heat > Some(heat_limit(&self.limits));
            let hot = measure.cut_by_heat.clone().filter(|_| is_hot).map(|cut| (cut, "it is hot"));
            let large = measure.cut_by_size.clone().filter(|_| is_large);
            let (cut, reason) = hot.or_else(|| Some((large?, "it is large")))?;
            row.split_at(&cut).map(|_| (self.weight(part, row), row, cut, reason))
        });
        if let Some((_, row, cut, reason)) = too_much.max_by_key(|(weight, ..)| *weight) {
            return Some(part.wish(row, Shape::Split(cut), reason));
        }
        let widest = usable().max_by_key(|row| row.last_hash - row.first_hash)?;
        let cut = widest.middle().filter(|_| part.partitions.len() < part.warm)?;
        Some(part.wish(widest, Shape::Split(cut), "WarmThroughput asks for more partitions"))
    }

    /// Returns the merge of two small and quiet neighbours, or the move that brings them into one group.
    /// Partitions of a global index do not merge: each has taken the changes of the table up to another place.
    fn merge(&self, part: Part<'_>) -> Option<Wish> {
        let table = &part.table.row;
        let rested = self.now_millis.saturating_sub(table.extras.layout.split_millis);
        if part.storage_id != table.storage_id
            || part.partitions.len() <= part.warm.max(PARTITIONS_DEFAULT as usize)
            || u128::from(rested) < (self.limits.window * MERGE_AFTER_WINDOWS).as_millis()
            || !may_merge(table, self.stream_horizon_millis)
        {
            return None;
        }
        let known = |row: &PartitionRow| {
            let measure = self.measures.get(&row.partition_id).filter(|_| self.is_usable(row))?;
            measure.size_bytes.and(measure.heat).map(|_| self.measured_weight(measure))
        };
        let pairs = part.partitions.iter().zip(part.partitions.iter().skip(1));
        let light = pairs.filter_map(|(low, high)| {
            let weight = known(low)? + known(high)?;
            (weight < MERGED_WEIGHT_MAX).then_some((
                (low.group_id != high.group_id, weight),
                low,
                high,
            ))
        });
        let ((are_apart, _), low, high) = light.min_by_key(|(order, ..)| *order)?;
        Some(match are_apart {
            true => part.wish(high, Shape::Move(low.group_id), "it will merge with its neighbour"),
            false => part.wish(low, Shape::Merge, "it is small and quiet, and so is its neighbour"),
        })
    }

    /// A move out of a group that is ending. Of equally light groups, the one with the fewest partitions gets it.
    fn evacuation<'a>(
        &self,
        state: &CatalogState,
        parts: &[Part<'a>],
    ) -> Option<(&'a Arc<Table>, Wish)> {
        let mut all =
            parts.iter().flat_map(|part| part.partitions.iter().map(move |row| (part, row)));
        let (part, row) = all.find(|(_, row)| {
            state.ending.contains(&row.group_id) && !self.shunned.contains(&row.partition_id)
        })?;
        let mut counts = BTreeMap::<GroupId, usize>::new();
        for (_, held) in state.tables.values().flat_map(|table| table.all_partitions()) {
            *counts.entry(held.group_id).or_default() += 1;
        }
        let weights = self.group_weights(state);
        let open = weights.iter().filter(|(group, _)| self.open_groups.contains(group));
        let (lightest, _) = open.min_by_key(|(group, weight)| (**weight, counts.get(group)))?;
        Some((part.table, part.wish(row, Shape::Move(*lightest), "its group is being drained")))
    }

    /// The move that takes weight from the heaviest group that can give some.
    fn relief<'a>(
        &self,
        state: &CatalogState,
        parts: &[Part<'a>],
    ) -> Option<(&'a Arc<Table>, Wish)> {
        let weights = self.group_weights(state);
        let open = weights.iter().filter(|(group, _)| self.open_groups.contains(group));
        let (lightest, least) = open.min_by_key(|(_, weight)| **weight)?;
        let all = parts.iter().flat_map(|part| part.partitions.iter().map(move |row| (part, row)));
        let helpful = all.filter(|(_, row)| !self.shunned.contains(&row.partition_id));
        let helpful = helpful.filter_map(|(part, row)| {
            let gap = weights.get(&row.group_id)?.saturating_sub(*least);
            let weight = self.weight(*part, row);
            let helps = gap >= GAP_MIN && weight >= MOVED_WEIGHT_MIN && weight * 3 <= gap * 2;
            helps.then_some(((std::cmp::Reverse(gap), weight.abs_diff(gap / 2)), part, row))
        });
        let (_, part, row) = helpful.min_by_key(|(order, ..)| *order)?;
        Some((part.table, part.wish(row, Shape::Move(*lightest), "another group is less utilized")))
    }

    /// Returns the weight of each group that is not ending.
    fn group_weights(&self, state: &CatalogState) -> BTreeMap<GroupId, u64> {
        let mut weights: BTreeMap<GroupId, u64> =
            state.staying_groups().map(|group| (group, 0)).collect();
        for part in state.tables.values().flat_map(parts) {
            for row in part.partitions {
                weights.entry(row.group_id).and_modify(|sum| *sum += self.weight(part, row));
            }
        }
        weights
    }

    fn weight(&self, part: Part<'_>, row: &PartitionRow) -> u64 {
        let measured = self.measures.get(&row.partition_id);
        let least = if part.warm > 0 { WARM_WEIGHT } else { 0 };
        measured.map_or(0, |measure| self.measured_weight(measure)).max(least)
    }

    fn measured_weight(&self, measure: &Measure) -> u64 {
        let part =
            |value: Option<u64>, limit: u64| value.unwrap_or(0).saturating_mul(1_000) / limit;
        part(measure.size_bytes, self.limits.size_bytes)
            + part(measure.heat, heat_limit(&self.limits))
    }

    fn is_usable(&self, row: &PartitionRow) -> bool {
        self.open_groups.contains(&row.group_id) && !self.shunned.contains(&row.partition_id)
    }
}

impl Part<'_> {
    fn wish(&self, row: &PartitionRow, shape: Shape, reason: &'static str) -> Wish {
        Wish { storage_id: self.storage_id, partition_id: row.partition_id, shape, reason }
    }
}

fn parts(table: &Arc<Table>) -> impl Iterator<Item = Part<'_>> {
    let TableRow { storage_id, partitions, settings, global_indexes, .. } = &table.row;
    let own = Part { table, storage_id: *storage_id, partitions, warm: warm(settings.warm) };
    let indexes = global_indexes.iter().map(move |index| Part {
        table,
        storage_id: index.storage_id,
        partitions: &index.partitions,
        warm: warm(index.billing.warm),
    });
    std::iter::once(own).chain(indexes)
}

/// Returns how many partitions `warm` needs by DynamoDB's limits. The default of 12,000 reads and 4,000 writes asks for none.
fn warm(warm: Option<WarmRow>) -> usize {
    let wanted = warm.map_or(0, |warm| {
        let reads = warm.read_units.div_ceil(u64::from(PARTITION_READ_UNITS_MAX));
        reads.max(warm.write_units.div_ceil(u64::from(PARTITION_WRITE_UNITS_MAX)))
    });
    let wanted =
        Some(wanted.min(WARM_PARTITIONS_MAX)).filter(|n| *n > u64::from(PARTITIONS_DEFAULT));
    wanted.and_then(|wanted| usize::try_from(wanted).ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests;
