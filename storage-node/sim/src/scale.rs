//! A model of a large cluster: the real catalog and the real planners, without nodes, items or time.
//!
//! A *round* is the time of one copy: all changes that the planners allow begin together, and end together.
//! `STATOR_MODEL_NODES` sets the number of nodes after the doubling. Each stands for 500 partitions.

mod catalog;
mod need;

use std::collections::{BTreeMap, BTreeSet};

use stator_catalog::message::reshape::Measure;
use stator_catalog::rows::{
    EndingRow, GroupRow, NodeExtras, NodeRow, PartitionRow, Row as _, ending_key, group_key,
    node_key,
};
use stator_core::change::Change;
use stator_core::options::PartitionLimits;
use stator_formats::FormatLevel;
use stator_membership::placement::plan::{
    Assignment, COPIES_PER_NODE, Observed, assignments, founders,
};
use stator_replication::{GroupId, NodeId};
use stator_reshape::balance::{GroupChange, Need, NewGroup, Seen, decide, limits_on};
use stator_reshape::plan::Shape;

use self::catalog::ModelCatalog;

const ZONES: u64 = 4;
const TABLES_PER_NODE: u64 = 5;
const PARTITIONS_PER_TABLE: u32 = 100;

struct Model {
    catalog: ModelCatalog,
    lost: BTreeSet<NodeId>,
    figures: Figures,
    /// Of each table. Its items and requests are spread evenly over the hashes.
    size_bytes: u64,
    heat: u64,
    /// A group with more heat is saturated.
    saturating_heat: u64,
    need: Need,
}

impl Default for Model {
    fn default() -> Self {
        let (lost, figures, size_bytes, heat, need) = Default::default();
        let catalog = ModelCatalog::at(FormatLevel::NEWEST);
        Self { catalog, lost, figures, size_bytes, heat, saturating_heat: u64::MAX, need }
    }
}

#[derive(Debug, Default)]
struct Figures {
    replica_rounds: usize,
    replicas_moved: usize,
    partition_rounds: usize,
    partitions_moved: usize,
    bytes_moved: u64,
    /// The most copies that one node has taken part in at a time. Each copy has one message in flight.
    copies_max: usize,
    /// The most entries and bytes of the catalog that a node has received in one round.
    entries_max: usize,
    bytes_max: usize,
}

impl Model {
    fn join(&mut self, ids: impl Iterator<Item = u64>) {
        for id in ids {
            let (name, rack) = (format!("node-{id}"), format!("zone-{}", id % ZONES));
            let row = NodeRow {
                node_id: NodeId(id),
                name,
                incarnation: 1,
                rack,
                extras: NodeExtras::default(),
            };
            self.catalog.commit(Change::of_rows(
                vec![(node_key(row.node_id), Some(row.encode()))],
                Vec::new(),
            ));
        }
    }

    fn observe(&self) -> Observed {
        let state = self.catalog.state();
        let mut seen = Observed::at_best(&state, self.lost.clone());
        let leader =
            |row: &GroupRow| *row.voters.iter().find(|node| !self.lost.contains(node)).unwrap();
        seen.leaders = state.groups.values().map(|row| (row.group_id, leader(row))).collect();
        seen
    }

    /// Adds a group as a founder does.
    fn add_group(&mut self) {
        let state = self.catalog.state();
        let voters = match state.nodes.len() {
            1 => vec![NodeId(1)],
            _ => founders(&state, &self.observe(), NewGroup::OnLightNodes).unwrap(),
        };
        self.put_group(GroupId(state.groups.len().try_into().unwrap()), voters);
    }

    fn put_group(&mut self, group_id: GroupId, voters: Vec<NodeId>) {
        let row = (group_key(group_id), Some(GroupRow { group_id, voters }.encode()));
        self.catalog.commit(Change::of_rows(vec![row], Vec::new()));
    }

    fn change_groups(&mut self, change: GroupChange) {
        let state = self.catalog.state();
        match change {
            GroupChange::Add(new) => {
                self.put_group(
                    state.next_group_id(),
                    founders(&state, &self.observe(), new).unwrap(),
                );
            }
            GroupChange::End(group_id) => {
                let ending = (ending_key(group_id), Some(EndingRow { group_id }.encode()));
                let rows = vec![ending, (group_key(group_id), None)];
                self.catalog.commit(Change::of_rows(rows, Vec::new()));
            }
        }
    }

    fn measure(&self, row: &PartitionRow) -> Measure {
        let width = u128::from(row.last_hash - row.first_hash) + 1;
        let share = |all: u64| u64::try_from((u128::from(all) * width) >> 64).ok();
        let (size_bytes, heat) = (share(self.size_bytes), share(self.heat));
        Measure {
            size_bytes,
            heat,
            items: None,
            cut_by_size: row.middle(),
            cut_by_heat: row.middle(),
        }
    }

    /// Returns the sum of one part of the measures in each group that has partitions.
    fn by_group(&self, part: fn(Measure) -> Option<u64>) -> BTreeMap<GroupId, u64> {
        let mut sums = BTreeMap::new();
        for row in self.catalog.state().tables.values().flat_map(|table| &table.row.partitions) {
            *sums.entry(row.group_id).or_default() += part(self.measure(row)).unwrap();
        }
        sums
    }

    fn by_node(&self, part: fn(Measure) -> Option<u64>) -> Vec<u64> {
        let (state, sums) = (self.catalog.state(), self.by_group(part));
        let on_node = |node| {
            let own = sums.iter().filter(|(group, _)| state.groups[group].voters.contains(node));
            own.map(|(_, sum)| sum).sum()
        };
        state.nodes.keys().map(on_node).collect()
    }

    /// Runs a round of placement. Returns the sender and the receiver of each copy, or `None` if there is nothing to do.
    fn move_replicas(&mut self) -> Option<Vec<NodeId>> {
        let seen = self.observe();
        let next =
            Some(assignments(&self.catalog.state(), &seen)).filter(|next| !next.is_empty())?;
        self.catalog.commit(Assignment::change(&next));
        let copy = |next: &Assignment| {
            let comer =
                next.voters.iter().find(|node| !seen.voters[&next.group_id].contains(node))?;
            Some([seen.leaders[&next.group_id], *comer])
        };
        let copies = Vec::from_iter(next.iter().filter_map(copy));
        self.figures.replica_rounds += usize::from(!copies.is_empty());
        self.figures.replicas_moved += copies.len();
        Some(copies.concat())
    }

    /// Runs a round of reshapes. Returns the nodes of each copy, or `None` if there is nothing to do.
    fn move_partitions(&mut self) -> Option<Vec<NodeId>> {
        let state = self.catalog.state();
        let all = state.tables.values().flat_map(|table| &table.row.partitions);
        let mut heats = self.by_group(|measure| measure.heat);
        heats.retain(|_, heat| *heat > self.saturating_heat);
        let present = state.nodes.keys().filter(|node| !self.lost.contains(node));
        let need = Need {
            saturated: heats.into_keys().collect(),
            spare_bytes: present.map(|node| (*node, u64::MAX)).collect(),
            ..self.need.clone()
        };
        let seen = Seen {
            limits: limits_on(PartitionLimits::default(), need.volume_bytes),
            measures: &all.map(|row| (row.partition_id, self.measure(row))).collect(),
            open_groups: &state.receiving_groups().collect(),
            shunned: &BTreeSet::new(),
            now_millis: 0,
            stream_horizon_millis: 0,
            need: &need,
        };
        let decision = decide(&state, seen);
        if decision.reshapes.is_empty() && decision.group_change.is_none() {
            return None;
        }
        let (mut nodes, mut begun) = (Vec::new(), Vec::new());
        for (table, desired) in &decision.reshapes {
            begun.push((&table.row.name, self.catalog.begin(&table.row.name, desired)));
            let Shape::Move(target) = desired.shape else { continue };
            let mut partitions = table.row.partitions.iter();
            let source = partitions.find(|row| row.partition_id == desired.partition_id).unwrap();
            let voters = [source.group_id, target].map(|group| &state.groups[&group].voters);
            nodes.extend(BTreeSet::from_iter(voters.into_iter().flatten()));
            self.figures.partitions_moved += 1;
            self.figures.bytes_moved += self.measure(source).size_bytes.unwrap();
        }
        begun.into_iter().for_each(|(table, id)| self.catalog.finish(table, id));
        decision.group_change.into_iter().for_each(|change| self.change_groups(change));
        self.figures.partition_rounds += 1;
        Some(nodes)
    }

    fn settle(&mut self) -> Figures {
        self.catalog.entries.clear();
        for _ in 0..10_000 {
            let Some(copying) = self.move_replicas().or_else(|| self.move_partitions()) else {
                return std::mem::take(&mut self.figures);
            };
            let Self { figures, catalog, .. } = self;
            figures.copies_max = counts(copying).into_iter().fold(figures.copies_max, usize::max);
            figures.entries_max = figures.entries_max.max(catalog.entries.len());
            figures.bytes_max = figures.bytes_max.max(catalog.entries.drain(..).sum());
        }
        panic!("the planners do not settle: {:?}", self.figures);
    }
}

/// Returns the least of the values, their mean, and the greatest.
fn spread_of(values: Vec<u64>) -> (u64, u64, u64) {
    let mean = values.iter().sum::<u64>() / values.len() as u64;
    (*values.iter().min().unwrap(), mean, values.into_iter().max().unwrap())
}

/// Returns how often each value occurs.
fn counts<T: Ord>(values: impl IntoIterator<Item = T>) -> Vec<usize> {
    let mut counts = BTreeMap::new();
    values.into_iter().for_each(|value| *counts.entry(value).or_default() += 1);
    counts.into_values().collect()
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_work_of_a_node_stays_bounded_through_a_doubling_and_the_loss_of_a_zone() {
    let nodes: u64 = std::env::var("STATOR_MODEL_NODES").map_or(16, |count| count.parse().unwrap());
    let size_bytes = u64::from(PARTITIONS_PER_TABLE) * 1_000_000_000;
    let mut model = Model { size_bytes, ..Model::default() };
    model.join(1..=nodes / 2);
    // As many groups as nodes with half-full volumes need.
    (0..=nodes / 2).for_each(|_| model.add_group());
    for table in 0..nodes * TABLES_PER_NODE {
        model.catalog.create(&format!("table-{table}"), PARTITIONS_PER_TABLE);
    }
    model.settle();
    model.join(nodes / 2 + 1..=nodes);
    let doubling = model.settle();
    let (least, mean, most) = spread_of(model.by_node(|measure| measure.size_bytes));
    println!("after the doubling, {least} to {most} bytes on a node");
    assert!(least * 4 >= mean * 3 && most * 3 <= mean * 4);
    model.lost = (1..=nodes).filter(|id| id % ZONES == 0).map(NodeId).collect();
    let loss = model.settle();

    let (state, size_bytes) = (model.catalog.state(), model.catalog.size_bytes());
    println!(
        "{nodes} nodes, a catalog of {size_bytes} bytes\ndoubling: {doubling:?}\nloss of a zone: {loss:?}"
    );
    let partitions = counts(
        state.tables.values().flat_map(|table| &table.row.partitions).map(|row| row.group_id),
    );
    assert!(
        state.groups.values().flat_map(|row| &row.voters).all(|node| !model.lost.contains(node))
    );
    let partitions: usize = partitions.iter().sum();
    assert!(size_bytes <= 60 * partitions && doubling.partitions_moved <= partitions / 2);
    // The rounds do not depend on the number of nodes. Each group begins with 1,000 partitions, and gives away one in a round.
    for figures in [doubling, loss] {
        assert!(figures.replica_rounds <= 12 && figures.partition_rounds <= 1_000);
        assert!(figures.copies_max <= 2 * COPIES_PER_NODE);
        // A move logs four entries and occupies two groups, and the cluster has at most two groups for each node.
        assert!(
            figures.entries_max <= 4 * state.nodes.len()
                && figures.bytes_max <= 1_024 * state.nodes.len()
        );
    }
}
