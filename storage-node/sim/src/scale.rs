//! A model of a large cluster: the real catalog and the real planners, without nodes, items or time.
//!
//! A *round* is the time of one copy: all changes that the planners allow begin together, and end together.
//! `STATOR_MODEL_NODES` sets the number of nodes after the doubling. Each stands for 500 partitions.

mod catalog;

use std::collections::{BTreeMap, BTreeSet};

use stator_catalog::message::reshape::Measure;
use stator_catalog::rows::{GroupRow, NodeExtras, NodeRow, Row as _, group_key, node_key};
use stator_core::change::Change;
use stator_core::options::PartitionLimits;
use stator_formats::FormatLevel;
use stator_membership::placement::plan::{
    Assignment, COPIES_PER_NODE, Observed, assignments, founders,
};
use stator_replication::{GroupId, NodeId};
use stator_reshape::balance::{Seen, desired_reshapes, needs_group};
use stator_reshape::plan::Shape;

use self::catalog::ModelCatalog;

const ZONES: u64 = 4;
const TABLES_PER_NODE: u64 = 5;
const PARTITIONS_PER_TABLE: u32 = 100;

struct Model {
    catalog: ModelCatalog,
    lost: BTreeSet<NodeId>,
    figures: Figures,
}

#[derive(Debug, Default)]
struct Figures {
    replica_rounds: usize,
    replicas_moved: usize,
    partition_rounds: usize,
    partitions_moved: usize,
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

    fn add_group(&mut self) {
        let state = self.catalog.state();
        let row = GroupRow {
            group_id: GroupId(state.groups.len().try_into().unwrap()),
            voters: founders(&state, &self.observe()).unwrap(),
        };
        self.catalog.commit(Change::of_rows(
            vec![(group_key(row.group_id), Some(row.encode()))],
            Vec::new(),
        ));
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

    /// Runs a round of reshapes, of partitions of 1 GB. Returns the nodes of each copy, or `None` if there is nothing to do.
    fn move_partitions(&mut self) -> Option<Vec<NodeId>> {
        let state = self.catalog.state();
        let all = state.tables.values().flat_map(|table| &table.row.partitions);
        let seen = Seen {
            limits: PartitionLimits::default(),
            measures: &all
                .map(|row| {
                    (
                        row.partition_id,
                        Measure { size_bytes: Some(1_000_000_000), ..Measure::default() },
                    )
                })
                .collect(),
            open_groups: &state.receiving_groups().collect(),
            shunned: &BTreeSet::new(),
            now_millis: 0,
            stream_horizon_millis: 0,
        };
        if needs_group(&state, seen) {
            self.add_group();
            return Some(Vec::new());
        }
        let (reshapes, mut nodes) = (
            Some(desired_reshapes(&state, seen)).filter(|reshapes| !reshapes.is_empty())?,
            Vec::new(),
        );
        let mut begun = Vec::new();
        for (table, desired) in &reshapes {
            let Shape::Move(target) = desired.shape else { panic!("{desired:?}") };
            let source = table
                .row
                .partitions
                .iter()
                .find(|row| row.partition_id == desired.partition_id)
                .unwrap();
            nodes.extend(BTreeSet::from_iter(
                [source.group_id, target].iter().flat_map(|group| &state.groups[group].voters),
            ));
            begun.push((&table.row.name, self.catalog.begin(&table.row.name, desired)));
        }
        begun.into_iter().for_each(|(table, id)| self.catalog.finish(table, id));
        self.figures.partition_rounds += 1;
        self.figures.partitions_moved += reshapes.len();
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
    let mut model = Model {
        catalog: ModelCatalog::at(FormatLevel::NEWEST),
        lost: BTreeSet::new(),
        figures: Figures::default(),
    };
    model.join(1..=nodes / 2);
    (0..=nodes).for_each(|_| model.add_group());
    for table in 0..nodes * TABLES_PER_NODE {
        model.catalog.create(&format!("table-{table}"), PARTITIONS_PER_TABLE);
    }
    model.settle();
    model.join(nodes / 2 + 1..=nodes);
    let doubling = model.settle();
    model.lost = (1..=nodes).filter(|id| id % ZONES == 0).map(NodeId).collect();
    let loss = model.settle();

    let (state, size_bytes) = (model.catalog.state(), model.catalog.size_bytes());
    println!(
        "{nodes} nodes, a catalog of {size_bytes} bytes\ndoubling: {doubling:?}\nloss of a zone: {loss:?}"
    );
    let partitions = counts(
        state.tables.values().flat_map(|table| &table.row.partitions).map(|row| row.group_id),
    );
    assert!(partitions.iter().all(|count| count.abs_diff(250) <= 6), "{partitions:?}");
    assert!(
        state.groups.values().flat_map(|row| &row.voters).all(|node| !model.lost.contains(node))
    );
    let partitions: usize = partitions.iter().sum();
    assert!(size_bytes <= 60 * partitions && doubling.partitions_moved <= partitions / 2);
    // The rounds do not depend on the number of nodes. Each new group needs 250.
    for figures in [doubling, loss] {
        assert!(figures.replica_rounds <= 12 && figures.partition_rounds <= 750);
        assert!(figures.copies_max <= 2 * COPIES_PER_NODE);
        // A move logs four entries and occupies two groups, and the cluster has two groups for each node.
        assert!(
            figures.entries_max <= 4 * state.nodes.len()
                && figures.bytes_max <= 1_024 * state.nodes.len()
        );
    }
}
