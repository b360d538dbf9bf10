//! Clusters of real processes on loopback. The tests cause faults, record histories, and check what must hold after them.
//!
//! They check the invariants 1 and 2. Two other places show that they can fail: in `stator_tests::history`, the checker
//! catches each kind of wrong answer, and `a_checker_that_is_lied_to_says_so` has it refuse a history with a value that nobody
//! wrote.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::print_stdout,
    reason = "a test ends at the first thing that is not as it should be"
)]

mod applications;
mod faults;
mod identity;
mod indexes;
mod larger;
mod log_size;
mod membership;
mod memory;
mod overload;
mod reliability;
mod sequences;
mod transactions;

use std::time::Duration;

use serde_json::json;
use stator_tests::node_processes::NodeProcesses;

/// How long a cluster may take on a loaded machine until it serves.
const START_LIMIT: Duration = Duration::from_secs(60);

/// One of these tests runs at a time, because each fills two cores. Under nextest, the group `clusters` sees to that.
async fn alone() -> tokio::sync::MutexGuard<'static, ()> {
    static MACHINE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    MACHINE.lock().await
}

/// Starts `count` nodes on empty volumes and waits until all serve.
async fn start(folder: &std::path::Path, count: usize) -> NodeProcesses {
    let cluster = NodeProcesses::start(folder, count).unwrap();
    for number in 0..count {
        cluster.wait_ready(number, START_LIMIT).await.unwrap();
    }
    cluster
}

/// Makes a table with the string key `pk`.
async fn create_table(cluster: &NodeProcesses, name: &str) {
    let definition = json!({
        "TableName": name,
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
    });
    cluster.client(0).call_until_ok("CreateTable", &definition, START_LIMIT).await.unwrap();
}
