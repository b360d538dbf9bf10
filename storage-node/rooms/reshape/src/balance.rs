//! Which partitions should split, move or merge, and when the cluster needs another group. Pure.
//!
//! [`desired_reshapes`] asks these rules in turn, and returns as many reshapes as may run together (`balance/slots.rs`):
//!
//! 1. A partition that is too large or too hot is split in its group, which migrates nothing. So is the widest one of a table that
//!    has too few for its `WarmThroughput`.
//! 2. A partition of a group that is ending moves to the lightest one.
//! 3. Two small and quiet neighbours merge, long after the last split of their table. One moves to the other first if necessary.
//! 4. A partition moves from a heavy group to the lightest one.
//!
//! The *weight* of a partition is the sum of its size and its heat, each in thousandths of its limit. A move always narrows the gap
//! between two groups by a good part, so the last rule settles. A merged partition is far below the limits, so splits and merges do.

mod slots;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use stator_catalog::groups::{GROUPS_MAX, GROUPS_PER_NODE};
use stator_catalog::message::reshape::Measure;
use stator_catalog::rows::{PartitionRow, TableRow, WarmRow};
use stator_catalog::{CatalogState, Table};
use stator_core::options::PartitionLimits;
use stator_formats::FormatLevel;
use stator_model::limits::{PARTITION_READ_UNITS_MAX, PARTITION_WRITE_UNITS_MAX};
use stator_replication::{GroupId, PartitionId};
use stator_table::keys::StorageId;
use stator_tables::plan::PARTITIONS_DEFAULT;
use stator_throughput::traffic::heat_limit;

use self::slots::Slots;
use super::plan::{DesiredReshape, Shape};
use crate::plan::may_merge;

/// The most partitions of a table and its global indexes together. One log entry removes all their rows.
const PARTITIONS_MAX: usize = 131_072;
/// Below format level 4 all partitions stand in the table's row, so the table and each index have at most this many.
const PARTITIONS_IN_ONE_ROW_MAX: usize = 1_024;
/// `WarmThroughput` alone makes no more than this.
const WARM_PARTITIONS_MAX: u64 = 4_096;
/// The least weight of a partition that was made for `WarmThroughput`, so that it is spread before its traffic comes.
const WARM_WEIGHT: u64 = 250;
/// Groups that differ by less are even. A group that weighs less has space.
const GAP_MIN: u64 = 500;
/// Moving a lighter partition is not worth a new shard.
const MOVED_WEIGHT_MIN: u64 = 50;
/// Neighbours merge if they weigh less together.
const MERGED_WEIGHT_MAX: u64 = 200;
/// Windows after the last split of a table before its partitions merge. That is a day by default, so a daily peak finds them.
const MERGE_AFTER_WINDOWS: u32 = 288;

type Weights = BTreeMap<GroupId, u64>;

/// What the leader of the meta group knows beside the catalog.
#[derive(Debug, Clone, Copy)]
pub struct Seen<'a> {
    /// When a partition splits.
    pub limits: PartitionLimits,
    /// By partition.
    pub measures: &'a BTreeMap<PartitionId, Measure>,
    /// The groups that may get partitions, that answer, and whose disks have space.
    pub open_groups: &'a BTreeSet<GroupId>,
    /// Partitions whose last reshape has failed not long ago, and those that a backup is copying.
    pub shunned: &'a BTreeSet<PartitionId>,
    /// Milliseconds since 1970.
    pub now_millis: u64,
    /// Streams that were disabled before this time cannot be read any more.
    pub stream_horizon_millis: u64,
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

/// Returns the reshapes to begin now, each with its table.
pub fn desired_reshapes<'a>(
    state: &'a CatalogState,
    seen: Seen<'_>,
) -> Vec<(&'a Arc<Table>, DesiredReshape)> {
    let free =
        state.tables.values().filter(|table| table.row.is_at_rest() && !state.is_pinned(table));
    let (parts, mut slots) = (Vec::from_iter(free.flat_map(parts)), Slots::of(state));
    for part in &parts {
        seen.split(state, *part, &mut slots);
    }
    let weights = seen.group_weights(state);
    seen.evacuate(state, &parts, &weights, &mut slots);
    for part in &parts {
        if let Some((row, shape, reason)) =
            slots.is_idle(part.table).then(|| seen.merge(state, *part)).flatten()
            && slots.take(*part, row, shape, reason)
        {
            slots.close(part.table);
        }
    }
    // On one node all groups share the processors and the disk.
    if state.nodes.len() > 1 {
        seen.relieve(&parts, &weights, &mut slots);
    }
    slots.reshapes
}

/// Whether every group has its share of work, and there are nodes for more groups.
pub fn needs_group(state: &CatalogState, seen: Seen<'_>) -> bool {
    let weights = seen.group_weights(state);
    let nodes = state.nodes.values().filter(|node| !node.extras.is_leaving).count();
    // A cluster with much data does not wait until its last new group has got some. One heavy partition is work for one group only.
    let has_plenty = || {
        let all = state.tables.values().flat_map(parts);
        let shares = all.flat_map(|part| {
            part.partitions.iter().map(move |row| seen.weight(part, row).min(GAP_MIN))
        });
        shares.sum::<u64>() >= (weights.len() as u64 + 1) * GAP_MIN
    };
    state.forming.is_none()
        && nodes >= 3
        && weights.len() < nodes * GROUPS_PER_NODE
        // With the meta group, and with those that are ending.
        && state.groups.len() <= GROUPS_MAX
        && (weights.values().all(|weight| *weight >= GAP_MIN) || (state.formats.level >= FormatLevel::PARTITION_ROWS && has_plenty()))
}

impl Seen<'_> {
    fn split<'a>(&self, state: &CatalogState, part: Part<'a>, slots: &mut Slots<'a>) {
        let is_full = match state.formats.level >= FormatLevel::PARTITION_ROWS {
            true => part.table.row.partition_count() >= PARTITIONS_MAX,
            false => part.partitions.len() >= PARTITIONS_IN_ONE_ROW_MAX,
        };
        if is_full {
            return;
        }
        let by_heat = state.nodes.len() > 1;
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
        let mut too_much = Vec::from_iter(too_much);
        too_much.sort_by_key(|(weight, ..)| *weight);
        for (_, row, cut, reason) in too_much.into_iter().rev() {
            slots.take(part, row, Shape::Split(cut), reason);
        }
        let running = part.table.row.extras.layout.reshapes.iter();
        let splitting = running
            .filter(|row| row.storage_id == part.storage_id && row.successors.len() > 1)
            .count();
        let mut lacking = part.warm.saturating_sub(part.partitions.len() + splitting);
        let width = |row: &PartitionRow| row.last_hash - row.first_hash;
        let Some(widest) = (lacking > 0).then(|| usable().map(width).max()).flatten() else {
            return;
        };
        for row in usable().rev().filter(|row| width(row) == widest) {
            let Some(cut) = row.middle().filter(|_| lacking > 0) else { break };
            lacking -= usize::from(slots.take(
                part,
                row,
                Shape::Split(cut),
                "WarmThroughput asks for more partitions",
            ));
        }
    }

    /// Returns the merge of two small and quiet neighbours, or the move that brings them into one group.
    /// Partitions of a global index do not merge: each has taken the changes of the table up to another place.
    fn merge<'a>(
        &self,
        state: &CatalogState,
        part: Part<'a>,
    ) -> Option<(&'a PartitionRow, Shape, &'static str)> {
        let table = &part.table.row;
        let rested = self.now_millis.saturating_sub(table.extras.layout.split_millis);
        if part.storage_id != table.storage_id
            || part.partitions.len() <= part.warm.max(PARTITIONS_DEFAULT as usize)
            || u128::from(rested) < (self.limits.window * MERGE_AFTER_WINDOWS).as_millis()
            || !may_merge(table, state.formats.level, self.stream_horizon_millis)
            || state.is_being_copied(part.table)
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
            true => (high, Shape::Move(low.group_id), "it will merge with its neighbour"),
            false => (low, Shape::Merge, "it is small and quiet, and so is its neighbour"),
        })
    }

    /// Moves partitions out of the groups that are ending. Of equally light groups, the one with the fewest partitions gets the next.
    fn evacuate<'a>(
        &self,
        state: &CatalogState,
        parts: &[Part<'a>],
        weights: &Weights,
        slots: &mut Slots<'a>,
    ) {
        let mut leaving =
            self.movable(parts).filter(|(_, row)| state.ending.contains(&row.group_id)).peekable();
        if leaving.peek().is_none() {
            return;
        }
        let mut counts = BTreeMap::<GroupId, usize>::new();
        for (_, held) in state.tables.values().flat_map(|table| table.all_partitions()) {
            *counts.entry(held.group_id).or_default() += 1;
        }
        for (part, row) in leaving {
            if slots.may_copy(row.group_id)
                && let Some((lightest, _)) = self
                    .targets(weights, slots)
                    .min_by_key(|(group, weight)| (*weight, counts.get(group)))
            {
                slots.take(part, row, Shape::Move(lightest), "its group is being drained");
            }
        }
    }

    /// Moves a partition from each heavy group to a light one, from the heaviest group on.
    fn relieve<'a>(&self, parts: &[Part<'a>], weights: &Weights, slots: &mut Slots<'a>) {
        let mut by_group = BTreeMap::<_, Vec<_>>::new();
        for (part, row) in self.movable(parts) {
            let Some(weight) = weights.get(&row.group_id) else { continue };
            by_group.entry((Reverse(*weight), row.group_id)).or_default().push((part, row));
        }
        let mean = weights.values().sum::<u64>() / weights.len().max(1) as u64;
        for ((Reverse(heavy), _), candidates) in by_group {
            let Some((lightest, least)) =
                self.targets(weights, slots).min_by_key(|(_, weight)| *weight)
            else {
                return;
            };
            let gap = heavy.saturating_sub(least);
            // A better pair may be busy. A move that does not cross the mean would then have to be followed by another.
            if gap < GAP_MIN || (slots.is_copying() && !(least..=heavy).contains(&mean)) {
                return;
            }
            let free = candidates.into_iter().filter(|(part, row)| slots.is_free(part.table, row));
            let helpful = free
                .map(|(part, row)| (self.weight(part, row), part, row))
                .filter(|(weight, ..)| *weight >= MOVED_WEIGHT_MIN && weight * 3 <= gap * 2);
            if let Some((_, part, row)) =
                helpful.min_by_key(|(weight, ..)| weight.abs_diff(gap / 2))
            {
                slots.take(part, row, Shape::Move(lightest), "another group is less utilized");
            }
        }
    }

    fn movable<'a>(
        &self,
        parts: &[Part<'a>],
    ) -> impl Iterator<Item = (Part<'a>, &'a PartitionRow)> {
        let all = parts.iter().flat_map(|part| part.partitions.iter().map(move |row| (*part, row)));
        all.filter(|(_, row)| !self.shunned.contains(&row.partition_id))
    }

    /// Returns the groups that can get a partition now, with their weights.
    fn targets(
        &self,
        weights: &Weights,
        slots: &Slots<'_>,
    ) -> impl Iterator<Item = (GroupId, u64)> {
        let all = weights.iter().map(|(group, weight)| (*group, *weight));
        all.filter(|(group, _)| self.open_groups.contains(group) && slots.may_copy(*group))
    }

    /// Returns the weight of each group that is not ending.
    fn group_weights(&self, state: &CatalogState) -> Weights {
        let mut weights: Weights = state.staying_groups().map(|group| (group, 0)).collect();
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
