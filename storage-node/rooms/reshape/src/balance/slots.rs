//! Which reshapes may run together. Pure.
//!
//! From format level 4 on, a group has one split and one copy at a time, and a node takes part in [`COPIES_PER_NODE`] copies.
//! Below that level a table has one reshape, and the cluster one copy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use stator_catalog::rows::PartitionRow;
use stator_catalog::{CatalogState, Table};
use stator_formats::FormatLevel;
use stator_replication::{GroupId, NodeId, PartitionId};
use stator_table::keys::StorageId;

use super::Part;
use crate::plan::{DesiredReshape, Shape};

/// The most copies that have a replica of their source or their target on one node.
const COPIES_PER_NODE: usize = 4;
/// Below format level 4, the most reshapes of a cluster.
const SERIAL_RESHAPES_MAX: usize = 8;

/// What the running reshapes and the desired ones occupy.
pub(super) struct Slots<'a> {
    state: &'a CatalogState,
    pub(super) reshapes: Vec<(&'a Arc<Table>, DesiredReshape)>,
    partitions: BTreeSet<PartitionId>,
    /// The tables that have a reshape, and whether each may get more.
    tables: BTreeMap<StorageId, bool>,
    splitting: BTreeSet<GroupId>,
    copying: BTreeSet<GroupId>,
    copies: BTreeMap<NodeId, usize>,
}

impl<'a> Slots<'a> {
    pub(super) fn of(state: &'a CatalogState) -> Self {
        let (reshapes, partitions, tables, splitting, copying, copies) = Default::default();
        let mut slots = Self { state, reshapes, partitions, tables, splitting, copying, copies };
        for (table, row) in state.reshapes() {
            slots.partitions.extend(row.sources.iter().map(|source| source.partition_id));
            slots.occupy(table, row.source_group(), row.target().map(|target| target.group_id));
        }
        slots
    }

    fn is_parallel(&self) -> bool {
        self.state.formats.level >= FormatLevel::PARTITION_ROWS
    }

    fn voters(&self, group: GroupId) -> &'a [NodeId] {
        self.state.groups.get(&group).map_or(&[], |row| &row.voters)
    }

    fn occupy(&mut self, table: &Table, source: GroupId, target: Option<GroupId>) {
        self.tables.insert(table.storage_id(), self.is_parallel());
        let Some(target) = target else {
            self.splitting.insert(source);
            return;
        };
        self.copying.extend([source, target]);
        for node in BTreeSet::from_iter(self.voters(source).iter().chain(self.voters(target))) {
            *self.copies.entry(*node).or_default() += 1;
        }
    }

    /// Adds a reshape if it may run now, and returns whether it may. Either way, no later rule gets the partition.
    pub(super) fn take(
        &mut self,
        part: Part<'a>,
        row: &PartitionRow,
        shape: Shape,
        reason: &'static str,
    ) -> bool {
        let (source, target) = (
            row.group_id,
            match shape {
                Shape::Split(_) => None,
                Shape::Move(group) => Some(group),
                Shape::Merge => Some(row.group_id),
            },
        );
        let has_capacity = match target {
            Some(target) => self.may_copy(source) && self.may_copy(target),
            None if self.is_parallel() => !self.splitting.contains(&source),
            None => self.tables.len() < SERIAL_RESHAPES_MAX,
        };
        let is_taken = has_capacity && self.is_free(part.table, row);
        self.partitions.insert(row.partition_id);
        if is_taken {
            self.occupy(part.table, source, target);
            self.reshapes.push((
                part.table,
                DesiredReshape {
                    storage_id: part.storage_id,
                    partition_id: row.partition_id,
                    shape,
                    reason,
                },
            ));
        }
        is_taken
    }

    /// Gives the table no further reshapes.
    pub(super) fn close(&mut self, table: &Table) {
        self.tables.insert(table.storage_id(), false);
    }

    pub(super) fn is_idle(&self, table: &Table) -> bool {
        !self.tables.contains_key(&table.storage_id())
    }

    pub(super) fn is_free(&self, table: &Table, row: &PartitionRow) -> bool {
        self.tables.get(&table.storage_id()) != Some(&false)
            && !self.partitions.contains(&row.partition_id)
    }

    pub(super) fn is_copying(&self) -> bool {
        !self.copying.is_empty()
    }

    /// Whether `group` may become the source or the target of another copy.
    pub(super) fn may_copy(&self, group: GroupId) -> bool {
        let has_capacity = |node| self.copies.get(node) < Some(&COPIES_PER_NODE);
        match self.is_parallel() {
            true => !self.copying.contains(&group) && self.voters(group).iter().all(has_capacity),
            false => !self.is_copying(),
        }
    }
}
