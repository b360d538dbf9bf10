//! Which replica groups take partitions, and which are ending or have ended (`storage-node/rooms/membership/src/ending.rs`).

use stator_replication::GroupId;

use super::CatalogState;

/// The most data groups that a cluster adds for each node (ADR 0014).
pub const GROUPS_PER_NODE: usize = 2;
/// The most data groups that a cluster has.
pub const GROUPS_MAX: usize = 512;

impl CatalogState {
    /// The data groups that are not ending, oldest first.
    pub fn staying_groups(&self) -> impl DoubleEndedIterator<Item = GroupId> {
        let stays = |group: &GroupId| *group != GroupId::META && !self.ending.contains(group);
        self.groups.keys().copied().filter(stays)
    }

    /// The groups that may get partitions. One that is forming has no leader yet.
    pub fn receiving_groups(&self) -> impl Iterator<Item = GroupId> {
        let forming = self.forming.as_ref().map(|row| row.group_id);
        self.staying_groups().filter(move |group| Some(*group) != forming)
    }

    /// Whether the group has ended: it is marked as ending, and its `GroupRow` is gone.
    pub fn has_ended(&self, group: GroupId) -> bool {
        self.ending.contains(&group) && !self.groups.contains_key(&group)
    }

    /// Whether the group is ending or has ended, and no table has anything in it. That never becomes false again.
    pub fn is_vacated(&self, group: GroupId) -> bool {
        self.ending.contains(&group) && !self.has_data_in(group)
    }

    /// Whether a table, even a deleted one, has a present, coming or former partition in the group.
    pub fn has_data_in(&self, group: GroupId) -> bool {
        let of_tables = self.tables.values().flat_map(|table| {
            let layout = &table.row.extras.layout;
            let successors = layout.reshapes.iter().flat_map(|row| &row.successors);
            let former = layout.former.iter().map(|former| &former.partition);
            table.all_partitions().map(|(_, row)| row).chain(successors).chain(former)
        });
        let of_dropped = self.dropped.values().flat_map(|row| {
            row.partitions.iter().chain(row.former.iter().map(|former| &former.partition))
        });
        of_tables.chain(of_dropped).any(|row| row.group_id == group)
    }

    /// Whether the catalog lists the group as a coordinator of tokens, or as a former one that may still have their records.
    pub fn keeps_tokens(&self, group: GroupId) -> bool {
        let mut listed =
            self.coordinators.iter().flat_map(|row| row.groups.iter().chain(&row.former));
        listed.any(|listed| *listed == group)
    }

    /// An id that no group has ever had.
    pub fn next_group_id(&self) -> GroupId {
        self.groups
            .keys()
            .chain(self.ending.iter())
            .max()
            .map_or(GroupId(1), |last| GroupId(last.0 + 1))
    }

    /// Returns the most data groups that the nodes may have. A single node may have as many as three
    /// nodes, because it must be able to send each of its groups to new ones.
    pub fn groups_max(&self) -> usize {
        (self.nodes.len().max(3) * GROUPS_PER_NODE).min(GROUPS_MAX)
    }

    /// The newest group, if there are too many for the nodes. The `founding` groups stay, the meta group among them.
    pub fn surplus_group(&self, founding: usize) -> Option<GroupId> {
        let is_added = |group: &GroupId| usize::try_from(group.0).is_ok_and(|id| id >= founding);
        let are_too_many = self.staying_groups().count() > self.groups_max();
        self.staying_groups().next_back().filter(|group| are_too_many && is_added(group))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use stator_replication::NodeId;
    use stator_table::keys::StorageId;

    use super::*;
    use crate::rows::{DroppedRow, GroupRow, NodeExtras, NodeRow};
    use crate::table::example::orders;

    fn state(nodes: u64, groups: &[GroupId], ending: &[GroupId]) -> CatalogState {
        let node = |node_id| {
            let (name, rack, extras) = (String::new(), String::new(), NodeExtras::default());
            (node_id, NodeRow { node_id, name, incarnation: 1, rack, extras })
        };
        let group = |id: &GroupId| (*id, GroupRow { group_id: *id, voters: Vec::new() });
        CatalogState {
            nodes: Arc::new((1..=nodes).map(NodeId).map(node).collect()),
            groups: Arc::new(groups.iter().map(group).collect()),
            ending: Arc::new(ending.iter().copied().collect()),
            ..CatalogState::default()
        }
    }

    #[test]
    fn only_added_groups_end_and_only_those_beyond_two_for_each_node() {
        let all = [0, 1, 2, 3, 4, 5, 6, 7, 8].map(GroupId);
        assert_eq!(state(4, &all, &[]).surplus_group(7), None);
        assert_eq!(state(3, &all, &[]).surplus_group(7), Some(GroupId(8)));
        assert_eq!(state(3, &all, &[GroupId(8)]).surplus_group(7), Some(GroupId(7)));
        assert_eq!(state(3, &all, &[GroupId(7), GroupId(8)]).surplus_group(5), None);
        assert_eq!(state(3, &all, &[]).surplus_group(9), None);
    }

    #[test]
    fn the_id_of_a_group_that_has_ended_is_not_used_again() {
        let state = state(3, &[GroupId(0), GroupId(1), GroupId(2)], &[GroupId(2), GroupId(3)]);
        assert_eq!(state.next_group_id(), GroupId(4));
        assert_eq!([1, 2, 3].map(|id| state.has_ended(GroupId(id))), [false, false, true]);
        assert!(state.receiving_groups().eq([GroupId(1)]));
    }

    #[test]
    fn the_stream_of_a_deleted_table_keeps_its_group() {
        let (mut state, table) =
            (state(3, &[GroupId(0), GroupId(1), GroupId(2)], &[GroupId(1)]), orders(1));
        assert!(state.is_vacated(GroupId(1)) && !state.is_vacated(GroupId(2)));
        let dropped = DroppedRow {
            name: String::new(),
            storage_id: StorageId(1),
            partitions: table.row.partitions,
            local_indexes: Vec::new(),
            partition_key: None,
            sort_key: None,
            streams: Vec::new(),
            resource_policies: Default::default(),
            only_streams_left: true,
            former: Vec::new(),
        };
        state.dropped = Arc::new([(StorageId(1), dropped)].into());
        assert!(!state.is_vacated(GroupId(1)));
    }
}
