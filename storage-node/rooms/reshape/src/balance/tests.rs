use std::time::Duration;

use stator_catalog::rows::{
    ClusterRow, CountersRow, GroupRow, NodeExtras, NodeRow, StreamRow, StreamViewRow,
};
use stator_catalog::table::example::orders;
use stator_replication::NodeId;

use super::*;
use crate::plan::{begun, finished, handing_over};

const LIMITS: PartitionLimits =
    PartitionLimits { size_bytes: 1_000, writes: 100, window: Duration::from_secs(1) };

/// One table whose items and requests are spread evenly over the hashes. All groups have all nodes.
///
/// `storage-node/sim/src/scale` has the model in which groups come and go.
struct World {
    state: CatalogState,
    counters: CountersRow,
    size_bytes: u64,
    heat: u64,
    now_millis: u64,
    spread: Spread,
}

impl World {
    fn new(nodes: u64, groups: u32) -> Self {
        let node = |node_id| {
            let (name, rack, extras) = (String::new(), String::new(), NodeExtras::default());
            (node_id, NodeRow { node_id, name, incarnation: 1, rack, extras })
        };
        let state = CatalogState {
            nodes: Arc::new((1..=nodes).map(NodeId).map(node).collect()),
            ..CatalogState::default()
        };
        let counters = CountersRow { next_partition_id: PartitionId(2), ..CountersRow::default() };
        let spread = Spread::AsNeeded;
        let mut world = Self { state, counters, size_bytes: 0, heat: 0, now_millis: 0, spread };
        (0..=groups).for_each(|_| world.add_group());
        world.set(TableRow { global_indexes: Vec::new(), ..orders(1).row });
        world
    }

    fn add_group(&mut self) {
        let group_id = u32::try_from(self.state.groups.len()).unwrap();
        Arc::make_mut(&mut self.state.groups).insert(
            GroupId(group_id),
            GroupRow {
                group_id: GroupId(group_id),
                voters: self.state.nodes.keys().copied().collect(),
            },
        );
    }

    fn row(&self) -> &TableRow {
        &self.state.tables["orders"].row
    }

    fn set(&mut self, row: TableRow) {
        let (region, account_id) = (String::new(), String::new());
        let cluster = ClusterRow { cluster_id: 1, region, account_id, created_millis: 0 };
        self.state.tables =
            Arc::new([(Arc::from("orders"), Arc::new(Table::new(row, &cluster)))].into());
    }

    fn measure(&self, row: &PartitionRow) -> Measure {
        let width = u128::from(row.last_hash - row.first_hash) + 1;
        let share = |all: u64| u64::try_from((u128::from(all) * width) >> 64).ok();
        let (cut_by_size, cut_by_heat) = (row.middle(), row.middle());
        Measure {
            items: None,
            size_bytes: share(self.size_bytes),
            heat: share(self.heat),
            cut_by_size,
            cut_by_heat,
        }
    }

    /// Does what the rules want until they want nothing. Returns the number of partitions in each group.
    fn settle(&mut self) -> Vec<usize> {
        for _ in 0..5_000 {
            let measures =
                self.row().partitions.iter().map(|row| (row.partition_id, self.measure(row)));
            let measures: BTreeMap<PartitionId, Measure> = measures.collect();
            let seen = Seen {
                limits: LIMITS,
                measures: &measures,
                open_groups: &self.state.groups.keys().copied().collect(),
                shunned: &BTreeSet::new(),
                now_millis: self.now_millis,
                stream_horizon_millis: 0,
                need: &Need { spread: self.spread, ..Need::default() },
            };
            let Some((table, desired)) = decide(&self.state, seen).reshapes.pop() else {
                let count = |group: &GroupId| {
                    self.row().partitions.iter().filter(|row| row.group_id == *group).count()
                };
                return self.state.groups.keys().skip(1).map(count).collect();
            };
            let id = self.counters.next_partition_id;
            let row = handing_over(&begun(&table.row, &desired, &mut self.counters).unwrap(), id)
                .unwrap();
            let mut row = finished(&row, id, self.now_millis << 16).unwrap();
            row.extras.layout.former.clear();
            self.set(row);
        }
        panic!("the rules do not settle");
    }
}

#[test]
fn a_new_table_begins_in_the_oldest_group_that_is_not_crowded_on_the_emptiest_nodes() {
    let mut state = World::new(3, 4).state;
    let other_nodes = vec![NodeId(4), NodeId(5), NodeId(6)];
    Arc::make_mut(&mut state.groups).get_mut(&GroupId(4)).unwrap().voters = other_nodes;
    let homes = |spread, crowded: &[u32]| {
        let crowded = crowded.iter().copied().map(GroupId).collect();
        Vec::from_iter(homes(&state, spread, &crowded).into_iter().map(|group| group.0))
    };
    assert_eq!(homes(Spread::AsNeeded, &[]), [4, 1]);
    assert_eq!(homes(Spread::AsNeeded, &[1, 4]), [2]);
    assert_eq!(homes(Spread::AsNeeded, &[1, 2, 3, 4]), [4, 1]);
    assert_eq!(homes(Spread::Evenly, &[1]), [1, 2, 3, 4]);
}

#[test]
fn heat_splits_and_moves_only_where_other_nodes_can_help() {
    assert_eq!(World { heat: 1_000, ..World::new(3, 6) }.settle(), [4, 0, 0, 0, 0, 0]);
    let evenly = || World { spread: Spread::Evenly, ..World::new(3, 6) };
    assert_eq!(World { heat: 1_000, ..evenly() }.settle(), [1, 1, 1, 1, 0, 0]);
    assert_eq!(World { heat: 1_000, ..World::new(1, 4) }.settle(), [1, 0, 0, 0]);
    assert_eq!(World { size_bytes: 3_000, ..World::new(1, 4) }.settle(), [4, 0, 0, 0]);
}

#[test]
fn partitions_merge_long_after_their_split_unless_a_stream_could_be_read() {
    let mut world = World { size_bytes: 16_000, spread: Spread::Evenly, ..World::new(3, 6) };
    let mut count_at = |now_millis, streams: &[StreamRow]| {
        world.now_millis = now_millis;
        world.set(TableRow { streams: streams.to_vec(), ..world.row().clone() });
        let count: usize = world.settle().iter().sum();
        world.size_bytes = 100;
        count
    };
    let stream =
        StreamRow { enabled_millis: 0, view: StreamViewRow::KeysOnly, disabled_millis: None };
    assert_eq!(count_at(1, &[]), 16);
    assert_eq!(count_at(288_000, &[]), 16);
    assert_eq!(count_at(288_001, &[stream]), 16);
    assert_eq!(count_at(288_001, &[]), 4);
}

#[test]
fn warm_throughput_asks_for_partitions_by_the_greater_of_its_parts() {
    let wanted = |read_units, write_units| warm(Some(WarmRow { read_units, write_units }));
    assert_eq!(wanted(12_000, 4_000), 0);
    assert_eq!(wanted(12_001, 4_000), 5);
    assert_eq!(wanted(12_000, 64_000), 64);
    assert_eq!(wanted(u64::MAX, 0), 4_096);
}
