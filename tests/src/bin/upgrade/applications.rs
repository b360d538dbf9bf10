//! Rolls the nodes back to the last release and forward again, under all application workloads.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use stator_tests::applications::{Nodes, Progress, Running};
use stator_tests::node_processes::NodeProcesses;
use stator_workloads::{Settings, Workload};
use tokio::time::{Instant, sleep};

use crate::{LIMIT, NODES, replace};

/// Writes that each workload must add with each mixture of releases.
const SOME_WRITES: u64 = 30;

/// Begins and ends with the `new` program on all nodes.
pub(crate) async fn roll(cluster: &mut NodeProcesses, old: &Path, new: &Path) -> Result<()> {
    let nodes = Nodes::of(cluster);
    let settings = Workload::EVERYDAY.map(|workload| Settings::new(workload, 1));
    let mut running = Running::start(&nodes, &settings).await?;
    let progress = running.progress();
    let rolled = async {
        go_on(&progress).await?;
        for program in [old, new] {
            for number in 0..NODES {
                replace(cluster, number, program).await?;
                go_on(&progress).await?;
            }
        }
        Ok(())
    };
    running.beside(rolled).await?;
    running.stop_and_verify(&nodes).await?;
    println!(
        "all workloads were right while the nodes went back and forward: {:?}",
        progress.totals()
    );
    Ok(())
}

async fn go_on(progress: &Progress) -> Result<()> {
    let (goal, began) = (progress.writes_min() + SOME_WRITES, Instant::now());
    while progress.writes_min() < goal {
        ensure!(began.elapsed() < LIMIT, "a workload makes no progress");
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}
