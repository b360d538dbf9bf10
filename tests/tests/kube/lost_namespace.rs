//! Two teams share a cluster whose namespace is deleted twice, under steady writes.
//! The same folder of manifests brings every acknowledged write back.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_tests::client::{Answer, Client};

use super::installation::{backup_key, turn};
use super::kubectl::{get, kubectl, run};
use super::lifecycle::LIMIT;
use super::namespace::{Namespace, key};

const TABLES: [&str; 2] = ["orders", "blog.posts"];

/// The table and the id of an item.
type Written = (&'static str, String);

fn now() -> Duration {
    SystemWallClock.now().duration_since(UNIX_EPOCH).unwrap()
}

/// Copies `examples/shared-cluster` to `folder`, with the suite's backup store and three small nodes.
fn write_manifests(folder: &Path) {
    let example = Path::new(env!("STATOR_WORKSPACE")).join("examples/shared-cluster");
    for file in std::fs::read_dir(example).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), folder.join(file.file_name())).unwrap();
    }
    let path = folder.join("1-cluster.yaml");
    let mut cluster: Value =
        stator_yaml::from_str(&std::fs::read_to_string(&path).unwrap()).unwrap();
    let spec = &mut cluster["spec"];
    spec["racks"] = json!([{"name": "a"}, {"name": "b"}, {"name": "c"}]);
    spec["resources"] = json!({"requests": {"cpu": "10m", "memory": "128Mi"}});
    spec["backup"]["destination"] = json!(format!("s3://backups/teams-{}", now().as_secs()));
    spec["backup"]["endpoint"] = json!(std::env::var("STATOR_S3_ENDPOINT").unwrap());
    let mut key = backup_key();
    key["metadata"] = json!({"name": spec["backup"]["secretName"], "namespace": "shop"});
    std::fs::write(path, cluster.to_string()).unwrap();
    std::fs::write(folder.join("1-key.json"), key.to_string()).unwrap();
}

/// Puts an item into each table. Returns those that the node has acknowledged.
async fn put(client: &Client, id: &str) -> Vec<Written> {
    let mut acknowledged = Vec::new();
    for table in TABLES {
        let request = json!({"TableName": table, "Item": {"id": {"S": id}}});
        if let Answer::Ok(_) = client.call("PutItem", &request).await {
            acknowledged.push((table, id.to_owned()));
        }
    }
    acknowledged
}

/// Deletes the namespace while a client writes through each storage node. Returns what they acknowledged.
async fn delete_under_writes(shop: &Namespace, life: &str) -> Vec<Written> {
    let selector = "--selector=stator.dev/rack";
    let pods = shop.run(&["get", "pods", selector, "--output=jsonpath={.items[*].status.podIP}"]);
    let root = key(shop.0, "default-root");
    // The Services go first, so the clients call the pods.
    let client = |address| Client::new(&format!("http://{address}:8000"), Some(root.clone()));
    let clients: Vec<Client> = pods.split_whitespace().map(client).collect();
    assert_eq!(clients.len(), 3, "{pods}");
    let mut delete = kubectl(&["delete", "namespace", shop.0, "--timeout=180s"]);
    let deletion = std::thread::spawn(move || run(&mut delete));
    let write = async |(node, client): (usize, &Client)| {
        let mut acknowledged = Vec::new();
        for number in (0..).take_while(|_| !deletion.is_finished()) {
            acknowledged.extend(put(client, &format!("{life}-{node}-{number}")).await);
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert!(!acknowledged.is_empty(), "node {node} has acknowledged no write");
        acknowledged
    };
    let acknowledged = futures::future::join_all(clients.iter().enumerate().map(write)).await;
    deletion.join().unwrap();
    acknowledged.concat()
}

async fn stored(shop: &Namespace) -> BTreeSet<Written> {
    let (client, mut stored) = (shop.root("dynamodb", 8000), BTreeSet::new());
    for table in TABLES {
        let scan = json!({"TableName": table, "ConsistentRead": true});
        let page = client.call_until_ok("Scan", &scan, LIMIT).await.unwrap();
        let items = page["Items"].as_array().unwrap().iter();
        stored.extend(items.map(|item| (table, item["id"]["S"].as_str().unwrap().to_owned())));
    }
    stored
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn one_folder_brings_two_teams_back_after_each_loss_of_their_clusters_namespace() {
    let _turn = turn();
    let folder = tempfile::tempdir().unwrap();
    write_manifests(folder.path());
    let (shop, blog) = (Namespace("shop"), Namespace("blog"));
    let apply = || {
        // Without the suite's namespace, because the manifests name their own.
        run(std::process::Command::new("kubectl").args(["apply", "--filename"]).arg(folder.path()));
        shop.settled("storagecluster/default");
        shop.settled("table/orders");
        blog.settled("table/posts");
    };
    apply();
    let mut acknowledged = BTreeSet::new();
    for life in ["first", "second"] {
        acknowledged.extend(delete_under_writes(&shop, life).await);
        apply();
        let lost = Vec::from_iter(acknowledged.difference(&stored(&shop).await).cloned());
        assert!(
            lost.is_empty(),
            "{} writes until the {life} loss lack {lost:?}",
            acknowledged.len()
        );
        let status = get(&["storagecluster/default", "--namespace=shop"])["status"].take();
        assert!(!status["conditions"].to_string().contains("DataLost"), "{status}");
        let second = status["restore"]["restoredTo"].as_str().unwrap();
        let events = shop.run(&["get", "events", "--field-selector=reason=TablesReturn"]);
        assert!(events.contains(second), "no Event names {second}: {events}");
    }
}
