//! Three nodes grow into a large cluster, in simulated time. `STATOR_SIM_NODES=100` sets its size.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde_json::json;
use stator_catalog::message::ControlOperation;
use stator_core::options::{PartitionLimits, Spread as GroupUse, Upkeep};
use stator_formats::FormatLevel;
use stator_replication::GroupId;
use tokio::time::{Instant, sleep};

use stator_harness::{Surroundings, TestNodes, simulate, write};

/// The racks then differ in size.
const NODES: usize = 7;
const RACKS: [&str; 3] = ["rack-1", "rack-2", "rack-3"];
/// Two of them weigh as much as nodes may differ.
const PARTITIONS_PER_NODE: usize = 4;
const PARTITIONS_PER_TABLE: usize = 25;
const ITEMS_PER_TABLE: usize = 50;
const SECONDS_PER_NODE_MAX: u64 = 60;
/// So long nothing may change in the end.
const SETTLED_FOR: Duration = Duration::from_secs(15);

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

/// The least and the greatest count.
fn span<'a>(counts: impl Iterator<Item = &'a usize> + Clone) -> (usize, usize) {
    (*counts.clone().min().unwrap(), *counts.max().unwrap())
}

/// What the nodes really hold and lead, and what the groups hold.
#[derive(Debug, PartialEq, Eq)]
struct Spread {
    groups: usize,
    /// For each rack: it has one replica of every data group, however many nodes it has.
    replicas_of_node: [(usize, usize); 3],
    partitions_of_node: [(usize, usize); 3],
    led_by_node: (usize, usize),
    groups_in_three_racks: usize,
}

impl Spread {
    fn of(nodes: &TestNodes) -> Self {
        let state = nodes.nodes[0].cluster.catalog.current();
        let mut partitions: BTreeMap<GroupId, usize> =
            state.staying_groups().map(|id| (id, 0)).collect();
        for (_, row) in state.tables.values().flat_map(|table| table.all_partitions()) {
            *partitions.entry(row.group_id).or_default() += 1;
        }
        let (mut replicas, mut held, mut led) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let mut racks = BTreeMap::<GroupId, Vec<String>>::new();
        for node in nodes.running() {
            let groups = node.cluster.groups.all();
            let voting = || groups.values().map(|local| &local.replica).filter(|it| it.is_voter());
            let of_data = || voting().filter(|replica| replica.id() != GroupId::META);
            let place = (node.membership.rack.clone(), node.cluster.node_id());
            held.insert(place.clone(), of_data().filter_map(|it| partitions.get(&it.id())).sum());
            replicas.insert(place, of_data().count());
            led.insert(node.cluster.node_id(), of_data().filter(|replica| replica.leads()).count());
            voting().for_each(|replica| {
                racks.entry(replica.id()).or_default().push(node.membership.rack.clone())
            });
        }
        racks.values_mut().for_each(|racks| racks.sort());
        let by_rack = |counts: &BTreeMap<(String, _), usize>| {
            RACKS.map(|rack| span(counts.iter().filter(|((of, _), _)| of == rack).map(|(_, n)| n)))
        };
        Self {
            groups: partitions.len(),
            replicas_of_node: by_rack(&replicas),
            partitions_of_node: by_rack(&held),
            led_by_node: span(led.values()),
            groups_in_three_racks: racks.values().filter(|racks| **racks == RACKS).count(),
        }
    }

    fn is_even(&self, nodes: usize) -> bool {
        let are_close = |(least, most): (usize, usize)| most <= least + 1;
        self.groups <= nodes
            && self.partitions_of_node.iter().all(|(least, most)| *most <= least * 2)
            && self.groups_in_three_racks == self.groups + 1
            && [self.led_by_node].into_iter().chain(self.replicas_of_node).all(are_close)
    }
}

async fn make_table(nodes: &TestNodes, name: &str) {
    let table = nodes.create_table(name).await;
    for key in 0..ITEMS_PER_TABLE {
        nodes.nodes[0]
            .items
            .write(&write(&table, &key.to_string(), Some(&[])), soon())
            .await
            .unwrap();
    }
    let warm = json!({"WriteUnitsPerSecond": PARTITIONS_PER_TABLE * 1_000});
    let body = Bytes::from(json!({"TableName": name, "WarmThroughput": warm}).to_string());
    nodes.nodes[0].cluster.control(ControlOperation::UpdateTable, body, soon()).await.unwrap();
}

#[test]
fn a_cluster_that_has_grown_spreads_groups_replicas_leaders_and_partitions_and_settles() {
    simulate(async {
        let count = std::env::var("STATOR_SIM_NODES").map_or(NODES, |count| count.parse().unwrap());
        let heartbeat = Duration::from_millis(400);
        let surroundings = Surroundings {
            heartbeat,
            clocks_differ: false,
            spread: GroupUse::AsNeeded,
            ..Surroundings::default()
        };
        let partitions = PartitionLimits { window: Duration::from_secs(4), ..Default::default() };
        let upkeep = Upkeep { partitions, ..Upkeep::default() };
        let nodes = TestNodes::start_in(surroundings, FormatLevel::RESHAPES, 1, upkeep).await;
        let tables = (count * PARTITIONS_PER_NODE).div_ceil(PARTITIONS_PER_TABLE);
        let names: Vec<String> = (0..tables).map(|number| format!("table-{number}")).collect();
        for name in &names {
            make_table(&nodes, name).await;
        }
        let began = Instant::now();
        for number in 4..=count {
            nodes.join(&format!("node-{number}"), RACKS[(number - 1) % 3]).await;
        }
        let version = || nodes.nodes[0].cluster.catalog.current().version;
        loop {
            let before = (version(), Spread::of(&nodes));
            println!("after {:.0?}: version {}, {:?}", began.elapsed(), before.0, before.1);
            sleep(SETTLED_FOR).await;
            if before.1.is_even(count) && before == (version(), Spread::of(&nodes)) {
                break;
            }
            assert!(began.elapsed().as_secs() < SECONDS_PER_NODE_MAX * count as u64, "{before:?}");
        }
        for (name, key) in
            names.iter().flat_map(|name| (0..ITEMS_PER_TABLE).map(move |key| (name, key)))
        {
            let node = nodes.any_node().await;
            let table = node.cluster.catalog.table(name).unwrap();
            let key = write(&table, &key.to_string(), None).key;
            assert!(
                node.items.get(&table, &key, true, soon()).await.unwrap().is_some(),
                "{name} {key:?}"
            );
        }
        nodes.stop().await;
    });
}
