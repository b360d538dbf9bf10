//! The short form of `cargo xtask reliability`: the same load and checks, with one fault of each kind.

use std::time::Duration;

use stator_tests::reliability::Step::{Add, Lose, Remove, Roll};
use stator_tests::reliability::{self, Plan, Processes};
use stator_tests::sdk::Balancer;

use super::alone;

/// As many as boto3 makes by default. The three of other SDKs would ask for a speed that a loaded machine does not have.
const ATTEMPTS: u32 = 10;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --long"]
async fn nothing_is_lost_while_partitions_split_and_move_and_nodes_die_come_and_go() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let plan = Plan {
        duration: Duration::from_secs(20),
        // Nodes are killed in `Add` and `Remove`, too.
        steps: vec![Lose, Add, Remove, Roll],
        partitions: 8,
        seed: 23,
    };
    let nodes = Processes::start(folder.path(), None).await.unwrap();
    let balancer = Balancer::new(Vec::new(), ATTEMPTS);
    let figures = Box::pin(reliability::run(nodes, balancer, &plan)).await.unwrap();
    println!("{figures}");
    assert!(figures.stream.splits >= 4, "{figures}");
    assert!(figures.acknowledged_writes > 0 && figures.transactions > 0, "{figures}");
}
