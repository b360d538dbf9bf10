//! The application workloads on a real node. `stator_workloads` shows with planted bugs that their oracles can fail.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use stator_admin_api::AdviceResponse;
use stator_tests::applications::{Nodes, Progress, Running};
use stator_tests::node_processes::{NodeProcesses, program};
use stator_workloads::{Settings, Workload};
use tokio::time::{Instant, sleep};

use super::{START_LIMIT, alone};

const WRITES: u64 = 30;

/// Waits until the slowest application has [`WRITES`] more writes.
async fn write_more(progress: &Progress) -> Result<()> {
    let (enough, began) = (progress.writes_min() + WRITES, Instant::now());
    while progress.writes_min() < enough {
        ensure!(began.elapsed() < 3 * START_LIMIT, "an application stands still");
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --extended"]
async fn every_workload_gets_correct_answers_through_a_kill() -> Result<()> {
    let _alone = alone().await;
    let folder = tempfile::tempdir()?;
    let variables = vec![("STATOR_TTL_SCAN_SECONDS", "1".to_owned())];
    let mut cluster =
        NodeProcesses::start_with(folder.path(), 1, program("storage-node")?, variables)?;
    cluster.wait_ready(0, START_LIMIT).await?;
    let nodes = Nodes::of(&cluster);
    let settings = Workload::ALL.map(|workload| {
        let usual = Settings::new(workload, 1);
        Settings { items: 8, item_bytes: usual.item_bytes / 5, ttl_seconds: 2, ..usual }
    });
    let mut running = Running::start(&nodes, &settings).await?;
    let progress = running.progress();
    running.beside(write_more(&progress)).await?;
    cluster.kill(0)?;
    cluster.start_node(0)?;
    running.beside(write_more(&progress)).await?;
    for application in running.stop_and_verify(&nodes).await? {
        println!("{:?}: {:?}", application.workload(), application.totals());
        application.delete_items(&nodes).await?;
    }
    assert!(progress.totals().unknowns > 0, "the kill has hit no request");
    Ok(())
}

/// Returns the kinds of advice for all tables.
async fn all_advice(cluster: &NodeProcesses) -> Result<Vec<String>> {
    let tables = cluster.client(0).call_until_ok("ListTables", &json!({}), START_LIMIT).await?;
    let mut kinds = Vec::new();
    for name in tables["TableNames"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        let path = format!("/v1/tables/{name}/advice");
        let answer = cluster.admin(0).admin(http::Method::GET, &path).await?;
        let answer: AdviceResponse = serde_json::from_value(answer)?;
        kinds.extend(answer.advice.into_iter().map(|advice| advice.kind));
    }
    Ok(kinds)
}

/// `counter` and `jobs` have a hot key by design, and `documents` rewrites wide items.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --long"]
async fn the_well_designed_workloads_get_no_advice_and_the_documents_do() -> Result<()> {
    let _alone = alone().await;
    let folder = tempfile::tempdir()?;
    let cluster = NodeProcesses::start(folder.path(), 1)?;
    cluster.wait_ready(0, START_LIMIT).await?;
    let nodes = Nodes::of(&cluster);
    let usual = |workload| Settings { clients: 8, ..Settings::new(workload, 1) };
    let sound = [Workload::Sessions, Workload::Orders, Workload::Transfers, Workload::Series];
    let documents = Settings { item_bytes: 10_000, ..usual(Workload::Documents) };
    let runs = [(sound.map(usual).to_vec(), vec![]), (vec![documents], vec!["WideRewrites"])];
    for (settings, expected) in runs {
        let mut running = Running::start(&nodes, &settings).await?;
        let progress = running.progress();
        // Each rule needs a thousand cases.
        while progress.writes_min() < 1_500 {
            running.beside(write_more(&progress)).await?;
        }
        running.stop().await?;
        assert_eq!(all_advice(&cluster).await?, expected);
    }
    Ok(())
}
