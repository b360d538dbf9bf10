//! The booking of usage, also while answers are lost and leaders change.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_core::options::Upkeep;
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_kit::rng::RandomSource as _;
use stator_model::error::Usage;
use stator_replication::GroupId;
use stator_usage::ledger::DAYS_MAX;
use stator_usage::{SAVE_EVERY, SAVE_WITHIN};
use tokio::time::{Instant, sleep};

use stator_harness::{Surroundings, TestNodes, simulate};

async fn booked_reads(node: &Database) -> f64 {
    node.usage.ledger().report(DAYS_MAX).await.unwrap().iter().map(|day| day.read_units).sum()
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn units_count_once_although_answers_are_lost_and_leaders_change() {
    for seed in 0..2 {
        simulate(async {
            let nodes = TestNodes::start_at(FormatLevel::FIGURES, seed, Upkeep::default()).await;
            let until = Instant::now() + Duration::from_secs(8);
            let serve = async |node: &Arc<Database>| {
                let (mut units, mut failures) = (0.0, 0);
                while Instant::now() < until {
                    node.usage.count("t", Usage::Read, 0.5, node.cluster.now_millis());
                    units += 0.5;
                    // Often too short for the answer, but long enough for the booking to arrive.
                    let within = Duration::from_millis(nodes.random.below(40));
                    failures += u32::from(!node.usage.save(Instant::now() + within).await);
                    sleep(Duration::from_millis(100)).await;
                }
                assert!(failures > 0, "seed {seed}");
                units
            };
            let (served, (), ()) = tokio::join!(
                join_all(nodes.nodes.iter().map(serve)),
                nodes.disturb(until),
                nodes.disturb_calls(until)
            );
            sleep(Duration::from_secs(5)).await;
            let report = nodes.nodes[0].usage.report(2).await.unwrap();
            assert_eq!(report.missing_nodes, [""; 0], "seed {seed}");
            let booked: f64 = report.days.iter().map(|day| day.read_units).sum();
            assert_eq!(booked, served.iter().sum::<f64>(), "seed {seed}");
            nodes.stop().await;
        });
    }
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_node_books_within_a_minute_and_then_an_idle_cluster_logs_nothing() {
    simulate(async {
        let slow = Surroundings { heartbeat: Duration::from_secs(1), ..Surroundings::default() };
        let nodes = TestNodes::start_in(slow, FormatLevel::FIGURES, 1, Upkeep::default()).await;
        nodes.nodes[1].usage.count("t", Usage::Read, 2.0, nodes.nodes[1].cluster.now_millis());
        sleep(SAVE_EVERY + SAVE_WITHIN).await;
        assert_eq!(booked_reads(&nodes.nodes[0]).await, 2.0);
        let applied = nodes.nodes[0].cluster.local_group(GroupId::META).unwrap().replica.applied();
        let before = *applied.borrow();
        sleep(SAVE_EVERY).await;
        nodes.nodes[2].usage.report(1).await.unwrap();
        assert_eq!(*applied.borrow(), before);
        nodes.stop().await;
    });
}

#[test]
fn nothing_is_booked_below_the_format_level() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::BACKUPS, 1, Upkeep::default()).await;
        let node = &nodes.nodes[0];
        node.usage.count("t", Usage::Read, 2.0, node.cluster.now_millis());
        node.usage.save_with_sizes().await.unwrap();
        node.cluster.barrier(Instant::now() + SAVE_WITHIN).await.unwrap();
        assert_eq!(booked_reads(node).await, 0.0);
        let refused = node.usage.report(1).await.unwrap_err().to_string();
        assert!(refused.contains("Format level 3 is needed for usage"), "{refused}");
        nodes.stop().await;
    });
}
