//! A subscriber's position, and which tables get a progress mark. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use stator_catalog::message::feed::{Coverage, FeedPage};
use stator_catalog::{CatalogState, Table};
use stator_change_feed::{Progress, TableId};
use stator_replication::{GroupId, PartitionId, TailPosition};
use stator_table::keys::StorageId;

/// What a subscriber has been told. It travels with each poll, so that no node keeps it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Position {
    /// The cluster id and the number of the history. A position of another one is void.
    pub(crate) history: (u128, u32),
    groups: BTreeMap<GroupId, TailPosition>,
    /// How many groups had ended.
    ended_groups: usize,
    /// Each table whose feed has no gap, as it was at its last progress mark.
    tables: BTreeMap<TableId, Shape>,
}

/// What the feed must notice of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Shape {
    /// Every split, move and merge makes a partition with a greater id.
    newest_partition: Option<PartitionId>,
    global_indexes: Vec<StorageId>,
}

/// Where a table and its global indexes lie now.
pub(crate) struct Layout {
    pub(crate) groups: BTreeSet<GroupId>,
    shape: Shape,
}

/// The judgement of one poll.
pub(crate) struct Round {
    /// `None` for a group that has not answered.
    coverage: BTreeMap<GroupId, Option<Coverage>>,
    /// Whether a group has ended since the last poll. Nobody can read its last entries any more.
    has_lost_group: bool,
    known: BTreeMap<TableId, Shape>,
    next: Position,
}

/// Returns the groups that may have partitions.
pub(crate) fn data_groups(state: &CatalogState) -> impl Iterator<Item = GroupId> {
    let forming = state.forming.as_ref().map(|row| row.group_id);
    let groups = state.groups.keys().copied();
    groups.filter(move |group| *group != GroupId::META && Some(*group) != forming)
}

impl Position {
    /// Returns the position in a group. The subscriber reads a group that is new to it from the beginning.
    pub(crate) fn of(&self, group: GroupId) -> TailPosition {
        self.groups.get(&group).copied().unwrap_or_default()
    }
}

impl Layout {
    pub(crate) fn of(table: &Table) -> Self {
        let partitions = || table.all_partitions().map(|(_, row)| row);
        let shape = Shape {
            newest_partition: partitions().map(|row| row.partition_id).max(),
            global_indexes: table.global_indexes.iter().map(|index| index.storage_id).collect(),
        };
        Self { groups: partitions().map(|row| row.group_id).collect(), shape }
    }
}

impl Round {
    /// Advances `before` by the `pages` of the groups that have answered.
    pub(crate) fn new(
        before: Option<Position>,
        history: (u128, u32),
        state: &CatalogState,
        pages: &BTreeMap<GroupId, FeedPage>,
    ) -> Self {
        let before = before.unwrap_or_default();
        let ended_groups = state.ending.iter().filter(|group| state.has_ended(**group)).count();
        let mut next = Position { history, ended_groups, ..Position::default() };
        let mut coverage = BTreeMap::new();
        for group in data_groups(state) {
            let page = pages.get(&group);
            next.groups.insert(group, page.map_or_else(|| before.of(group), |page| page.position));
            coverage.insert(group, page.map(|page| page.coverage));
        }
        let has_lost_group = ended_groups != before.ended_groups;
        Self { coverage, has_lost_group, known: before.tables, next }
    }

    /// Returns the progress of a table, and whether its global indexes have changed.
    ///
    /// A table whose partitions are those of its last mark depends on its own groups. Otherwise it depends on all groups, because
    /// the catalog does not say through which ones its partitions have passed.
    pub(crate) fn judge(&mut self, table: TableId, layout: &Layout) -> (Progress, bool) {
        let known = self.known.remove(&table).filter(|known| !self.has_gap(known, layout));
        let is_reshaped = known.as_ref().is_some_and(|known| layout.is_reshaped_since(known));
        let mut needed =
            self.coverage.iter().filter(|(group, _)| is_reshaped || layout.groups.contains(group));
        let is_complete =
            needed.all(|(_, read)| matches!(read, Some(Coverage::Complete | Coverage::Restarted)));
        let (progress, shape) = match (&known, is_complete) {
            (Some(_), true) => (Progress::Current, Some(layout.shape.clone())),
            (None, true) => (Progress::Reset, Some(layout.shape.clone())),
            (_, false) => (Progress::Behind, known.clone()),
        };
        self.next.tables.extend(shape.map(|shape| (table, shape)));
        (progress, known.is_some_and(|known| known.global_indexes != layout.shape.global_indexes))
    }

    /// Whether the feed may never report some change of the table.
    ///
    /// A reshaped table does not wait for a group that it may never have used, because that group may stay silent for good.
    fn has_gap(&self, known: &Shape, layout: &Layout) -> bool {
        let is_reshaped = layout.is_reshaped_since(known);
        let is_gap = |(group, read): (&GroupId, &Option<Coverage>)| match read {
            Some(Coverage::Restarted) => is_reshaped || layout.groups.contains(group),
            None => is_reshaped && !layout.groups.contains(group),
            Some(Coverage::Complete | Coverage::Partial) => false,
        };
        (is_reshaped && self.has_lost_group) || self.coverage.iter().any(is_gap)
    }

    pub(crate) fn into_position(self) -> Position {
        self.next
    }
}

impl Layout {
    fn is_reshaped_since(&self, known: &Shape) -> bool {
        self.shape.newest_partition != known.newest_partition
    }
}

#[cfg(test)]
mod tests {
    use Coverage::{Complete, Partial, Restarted};

    use super::*;

    const TABLE: TableId = [1; 16];

    fn shape(newest_partition: u64) -> Shape {
        Shape { newest_partition: Some(PartitionId(newest_partition)), global_indexes: Vec::new() }
    }

    /// Judges a table in group 1 whose newest partition was 5 at its last mark. Returns whether its feed has no gap, too.
    fn judge(newest: u64, own: Option<Coverage>, other: Option<Coverage>) -> (Progress, bool) {
        let mut round = Round {
            coverage: BTreeMap::from([(GroupId(1), own), (GroupId(2), other)]),
            has_lost_group: false,
            known: BTreeMap::from([(TABLE, shape(5))]),
            next: Position::default(),
        };
        let layout = Layout { groups: BTreeSet::from([GroupId(1)]), shape: shape(newest) };
        let (progress, _) = round.judge(TABLE, &layout);
        (progress, round.into_position().tables.contains_key(&TABLE))
    }

    #[test]
    fn a_table_that_has_not_moved_depends_only_on_its_own_groups() {
        for other in [None, Some(Partial), Some(Restarted)] {
            assert_eq!(judge(5, Some(Complete), other), (Progress::Current, true));
        }
        assert_eq!(judge(5, None, Some(Complete)), (Progress::Behind, true));
        assert_eq!(judge(5, Some(Partial), Some(Complete)), (Progress::Behind, true));
        assert_eq!(judge(5, Some(Restarted), Some(Complete)), (Progress::Reset, true));
    }

    #[test]
    fn a_table_that_has_moved_needs_every_group_or_else_is_reset() {
        assert_eq!(judge(6, Some(Complete), Some(Complete)), (Progress::Current, true));
        assert_eq!(judge(6, Some(Complete), Some(Partial)), (Progress::Behind, true));
        assert_eq!(judge(6, None, Some(Complete)), (Progress::Behind, true));
        assert_eq!(judge(6, Some(Complete), None), (Progress::Reset, true));
        assert_eq!(judge(6, Some(Complete), Some(Restarted)), (Progress::Reset, true));
    }

    #[test]
    fn a_gap_is_remembered_while_the_table_is_behind() {
        assert_eq!(judge(6, None, Some(Restarted)), (Progress::Behind, false));
    }
}
