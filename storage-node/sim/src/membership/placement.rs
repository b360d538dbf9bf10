//! The placement of replicas while nodes go away and return.

mod large;

use std::time::Duration;

use stator_core::options::Upkeep;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_replication::GroupId;
use tokio::time::{Instant, sleep};

use stator_harness::{Surroundings, TestNodes, simulate, write};

const REBUILD_AFTER: Duration = Duration::from_secs(20);

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_node_that_stays_away_is_rebuilt_elsewhere_and_gets_replicas_when_it_returns() {
    simulate(async {
        let surroundings = Surroundings { has_spare: true, ..Surroundings::default() };
        let upkeep = Upkeep { rebuild_after: REBUILD_AFTER, ..Upkeep::default() };
        let nodes = TestNodes::start_in(surroundings, FormatLevel::MEMBERS, 5, upkeep).await;
        let table = nodes.create_table("orders").await;
        let [first, .., away, _] = &nodes.nodes[..] else { unreachable!() };
        // By the members of the groups themselves, which the leaders know.
        let replicas = |node: &Database| {
            let groups = first.cluster.voters_of_groups().into_iter().filter_map(|(group, _)| {
                let voters =
                    nodes.leader_of(group)?.cluster.groups.get(group)?.replica.status().voters;
                (voters.len() == 3)
                    .then(|| voters.iter().any(|voter| voter.node == node.cluster.node_id()))
            });
            let groups: Vec<bool> = groups.collect();
            (groups.len() == 4).then(|| groups.into_iter().filter(|votes| *votes).count())
        };
        // The nine replicas of the data groups are even, and the meta group does not count.
        let of_data = |node: &Database| {
            let is_meta_voter = node.cluster.groups.get(GroupId::META).unwrap().replica.is_voter();
            replicas(node)?.checked_sub(usize::from(is_meta_voter))
        };
        let is_even = || nodes.nodes.iter().all(|node| matches!(of_data(node), Some(2 | 3)));
        let put_all = async |value: &str| {
            for key in 0..20 {
                let put = write(&table, &format!("k{key}"), Some(&[("v", value)]));
                first.items.write(&put, Instant::now() + REQUEST_TIMEOUT).await.unwrap();
            }
        };
        nodes.eventually("even", is_even).await;
        put_all("before").await;

        let before = replicas(away);
        nodes.cut_off(2, true);
        sleep(REBUILD_AFTER - Duration::from_secs(2)).await;
        assert_eq!(replicas(away), before, "it may just restart");
        nodes.eventually("rebuilt", || replicas(away) == Some(0)).await;
        // The cluster survives a second fault.
        nodes.cut_off(1, true);
        put_all("meanwhile").await;

        nodes.cut_off(1, false);
        nodes.cut_off(2, false);
        nodes.eventually("even again", is_even).await;
        nodes.stop().await;
    });
}
