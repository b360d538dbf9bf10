//! A node that has lost its volume is replaced by a new one of the same name, with copies of all data.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::StatusCode;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::harness::{
    Client, Cluster, KEY_ID, PROGRAM, SECRET, SOON, add_hit, eventually, hits, loopback, pk,
};

const ITEMS: usize = 40;
const COUNTERS: usize = 4;

/// Clients that increment counters until they are stopped.
pub(crate) struct Writers {
    stop: Arc<AtomicBool>,
    tasks: JoinSet<(usize, u32, u32)>,
}

/// How often each counter was surely and perhaps incremented.
pub(crate) type Counts = Vec<(u32, u32)>;

impl Writers {
    pub(crate) fn start(client: &Arc<Client>, ports: [u16; 2]) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for counter in 0..COUNTERS {
            let (client, stop, port) = (Arc::clone(client), Arc::clone(&stop), ports[counter % 2]);
            tasks.spawn(async move {
                let (mut acknowledged, mut attempted) = (0, 0);
                while !stop.load(Ordering::Relaxed) {
                    attempted += 1;
                    let add = add_hit("orders", &pk(format!("counter-{counter}")));
                    let answer = client.try_call(port, "UpdateItem", &add).await;
                    acknowledged += u32::from(matches!(answer, Some((StatusCode::OK, _))));
                }
                (counter, acknowledged, attempted)
            });
        }
        Self { stop, tasks }
    }

    pub(crate) async fn stop(self) -> Counts {
        self.stop.store(true, Ordering::Relaxed);
        let mut counts = self.tasks.join_all().await;
        counts.sort_unstable();
        counts.into_iter().map(|(_, acknowledged, attempted)| (acknowledged, attempted)).collect()
    }
}

/// Checks that nothing acknowledged is missing, by what `port` answers.
async fn check_data(client: &Client, port: u16, counts: &Counts) {
    assert_eq!(client.count_items(port, "orders").await, ITEMS + COUNTERS);
    check_counters(client, port, counts).await;
}

pub(crate) async fn check_counters(client: &Client, port: u16, counts: &Counts) {
    for (counter, (acknowledged, attempted)) in counts.iter().enumerate() {
        let item = client.get_item(port, "orders", &pk(format!("counter-{counter}"))).await;
        let hits = hits(&item);
        assert!(*acknowledged > 0, "nothing was written meanwhile");
        assert!((*acknowledged..=*attempted).contains(&hits), "{hits} of {acknowledged} hits");
    }
}

/// The node `at`, as node `asked` sees it.
async fn seen(client: &Client, cluster: &Cluster, asked: usize, at: usize) -> Value {
    let status = client.admin(cluster.nodes[asked].admin, "GET", "/v1/cluster").await;
    status.unwrap()["nodes"][at].clone()
}

/// Waits until the others see that the node has an empty volume.
async fn wait_out(client: &Client, cluster: &Cluster, asked: usize, at: usize) {
    eventually("seen without its volume", || async {
        let node = seen(client, cluster, asked, at).await;
        let reason = node["reason"].as_str().unwrap_or_default().to_owned();
        node["state"] == "NotVoting" && reason.contains("stator replace-node")
    })
    .await;
}

/// Asks for a replacement that must be refused, and returns the reason.
async fn refused(client: &Client, cluster: &Cluster, asked: usize, name: &str) -> String {
    let path = format!("/v1/nodes/{name}/replace");
    let answer = client.try_admin(cluster.nodes[asked].admin, "POST", &path).await;
    let (status, answer) = answer.unwrap();
    assert_eq!(status, StatusCode::BAD_REQUEST, "{answer}");
    answer["message"].as_str().unwrap().to_owned()
}

fn replace_by_command(cluster: &Cluster, asked: usize, name: &str) -> String {
    let admin = format!("--admin=http://{}", loopback(cluster.nodes[asked].admin));
    let ended = Command::new(PROGRAM)
        .args(["replace-node", name, &admin])
        .env_clear()
        .envs([("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET)])
        .output()
        .unwrap();
    let said = String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap();
    assert!(ended.status.success(), "{said}");
    said
}

/// Waits until the new node has a copy of everything, and checks that it is the one with this id and incarnation.
async fn wait_whole(client: &Client, cluster: &Cluster, new: (usize, u64, u64)) {
    let (at, id, incarnation) = new;
    let asked = (at + 1) % 3;
    cluster.nodes[at].wait_ready(client).await;
    cluster.wait_replicated(client, asked).await;
    let read = || client.admin(cluster.nodes[asked].admin, "GET", "/v1/cluster");
    // The new node takes over leaderships meanwhile, and a new leader does not know its followers' progress at once.
    eventually("caught up", || async {
        read().await.unwrap()["groups"].as_array().unwrap().iter().all(|group| {
            let voters = group["voters"].as_array().unwrap();
            voters.len() == 3 && voters.iter().all(|voter| voter["caughtUp"] == true)
        })
    })
    .await;
    let status = read().await.unwrap();
    let node = &status["nodes"][at];
    assert_eq!(node["nodeId"], id);
    assert_eq!(node["incarnation"], incarnation);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn a_node_that_has_lost_its_volume_is_replaced_and_the_next_loss_costs_nothing() {
    let (mut cluster, client) = Cluster::with_orders().await;
    for at in 0..ITEMS {
        client.put_item(cluster.nodes[at % 3].api, "orders", &pk(at)).await;
    }
    let told = refused(&client, &cluster, 0, "node-2").await;
    assert!(told.contains("still has its volume"), "{told}");
    let told = refused(&client, &cluster, 0, "node-7").await;
    assert!(told.contains("no node node-7"), "{told}");

    cluster.nodes[2].kill();
    let (volume, old) = (cluster.data_dir(2), cluster.data_dir(9));
    std::fs::rename(&volume, &old).unwrap();
    let told = refused(&client, &cluster, 0, "node-2").await;
    assert!(told.contains("does not answer"), "{told}");
    cluster.nodes[2].start();
    wait_out(&client, &cluster, 0, 2).await;

    let writers = Writers::start(&client, [cluster.nodes[0].api, cluster.nodes[1].api]);
    let said = replace_by_command(&cluster, 0, "node-2");
    assert!(said.contains("node-2 is a new member, node 4"), "{said}");
    wait_whole(&client, &cluster, (2, 4, 2)).await;
    let counts = writers.stop().await;
    // Now only the new node and one of the old ones are left.
    cluster.nodes[1].kill();
    check_data(&client, cluster.nodes[2].api, &counts).await;
    cluster.nodes[1].start();
    cluster.nodes[1].wait_ready(&client).await;

    // The same node loses its volume again.
    cluster.nodes[2].kill();
    std::fs::remove_dir_all(&volume).unwrap();
    cluster.nodes[2].start();
    wait_out(&client, &cluster, 1, 2).await;
    let path = "/v1/nodes/node-2/replace";
    let new = client.admin(cluster.nodes[1].admin, "POST", path).await.unwrap();
    assert!(new["nodeId"] == 5 && new["incarnation"] == 3, "{new}");
    wait_whole(&client, &cluster, (2, 5, 3)).await;
    cluster.nodes[0].kill();
    check_data(&client, cluster.nodes[2].api, &counts).await;
    cluster.nodes[0].start();
    cluster.nodes[0].wait_ready(&client).await;
    // Until it has applied its log again, its catalog may still name node 4.
    cluster.wait_replicated(&client, 0).await;

    // Somebody finds the first volume, and gives it back to the node.
    cluster.nodes[2].kill();
    let newest = cluster.data_dir(8);
    std::fs::rename(&volume, &newest).unwrap();
    std::fs::rename(&old, &volume).unwrap();
    cluster.nodes[2].start();
    // A node whose peers answer late begins, hears of its successor, and ends. After its next start it stays out.
    let deadline = Instant::now() + SOON;
    loop {
        let ready = cluster.nodes[2].ready(&client).await;
        if ready.as_ref().is_err_and(|why| why.contains("which was replaced: node-2 is node 5 now"))
        {
            break;
        }
        assert!(Instant::now() < deadline, "not out with its old volume: {ready:?}");
        cluster.nodes[2].supervise();
        sleep(Duration::from_millis(100)).await;
    }
    let told = refused(&client, &cluster, 0, "node-2").await;
    assert!(told.contains("cannot be replaced now: this volume is that of node 3"), "{told}");
    // The newest volume is that of the member.
    cluster.nodes[2].kill();
    std::fs::remove_dir_all(&volume).unwrap();
    std::fs::rename(&newest, &volume).unwrap();
    cluster.nodes[2].start();
    wait_whole(&client, &cluster, (2, 5, 3)).await;
    check_data(&client, cluster.nodes[2].api, &counts).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_the_loss_of_two_of_three_volumes_no_node_is_replaced() {
    let (mut cluster, client) = Cluster::with_orders().await;
    for at in [0, 1] {
        cluster.nodes[at].kill();
        std::fs::remove_dir_all(cluster.data_dir(at)).unwrap();
        cluster.nodes[at].start();
    }
    for at in [0, 1] {
        wait_out(&client, &cluster, 2, at).await;
    }
    eventually("without a leader", || async { cluster.leader_of(&client, 2, 0).await.is_none() })
        .await;
    let told = refused(&client, &cluster, 2, "node-0").await;
    assert!(told.contains("`stator recover`"), "{told}");
}
