//! Two teams share a cluster whose namespace is deleted twice. The same folder of manifests brings all archived items back.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};
use stator_kit::clock::{SystemWallClock, WallClock as _};

use super::installation::{backup_key, turn};
use super::kubectl::{get, kubectl, run};
use super::lifecycle::LIMIT;
use super::namespace::Namespace;

const TABLES: [&str; 2] = ["orders", "blog.posts"];

fn now() -> Duration {
    SystemWallClock.now().duration_since(UNIX_EPOCH).unwrap()
}

/// Copies `examples/shared-cluster` to `folder`, with the suite's backup store and one small node.
fn write_manifests(folder: &Path) {
    let example = Path::new(env!("STATOR_WORKSPACE")).join("examples/shared-cluster");
    for file in std::fs::read_dir(example).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), folder.join(file.file_name())).unwrap();
    }
    let path = folder.join("1-cluster.yaml");
    let mut cluster: Value = serde_yaml_ng::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    let spec = &mut cluster["spec"];
    spec["racks"] = json!([{"name": "a"}]);
    spec["resources"] = json!({"requests": {"cpu": "10m", "memory": "128Mi"}});
    spec["backup"]["destination"] = json!(format!("s3://backups/teams-{}", now().as_secs()));
    spec["backup"]["endpoint"] = json!(std::env::var("STATOR_S3_ENDPOINT").unwrap());
    spec["backup"]["archiveIntervalSeconds"] = json!(1);
    let mut key = backup_key();
    key["metadata"] = json!({"name": spec["backup"]["secretName"], "namespace": "shop"});
    std::fs::write(path, cluster.to_string()).unwrap();
    std::fs::write(folder.join("1-key.json"), key.to_string()).unwrap();
}

async fn put(shop: &Namespace, id: &str) {
    let client = shop.root("dynamodb", 8000);
    for table in TABLES {
        let request = json!({"TableName": table, "Item": {"id": {"S": id}}});
        client.call_until_ok("PutItem", &request, LIMIT).await.unwrap();
    }
}

/// Waits until the store has everything that the tables have now.
async fn archive(shop: &Namespace) {
    let (moment, until) = (now().as_secs_f64(), tokio::time::Instant::now() + LIMIT);
    let status = get(&["storagecluster/default", "--namespace=shop"])["status"].take();
    let location = status["backupLocation"].as_str().unwrap().replace(':', "%3A");
    let path = format!("/v1/recoverable?location={}", location.replace('/', "%2F"));
    let admin = shop.root("default-storage", 7001);
    loop {
        // An idle cluster archives only up to its last write.
        put(shop, "filler").await;
        let answer = admin.admin(http::Method::GET, &path).await.unwrap_or_default();
        let tables = answer["tables"].as_array().into_iter().flatten();
        let is_archived = |it: &&Value| it["latestRestorableDateTime"].as_f64() > Some(moment);
        if tables.filter(is_archived).count() == TABLES.len() {
            return;
        }
        assert!(tokio::time::Instant::now() < until, "the store lacks the last writes: {answer}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn one_folder_brings_two_teams_back_after_each_loss_of_their_clusters_namespace() {
    let _turn = turn();
    let folder = tempfile::tempdir().unwrap();
    write_manifests(folder.path());
    let (shop, blog) = (Namespace("shop"), Namespace("blog"));
    let lives = ["first", "second", "third"];
    for (losses, life) in lives.into_iter().enumerate() {
        if losses > 0 {
            run(&mut kubectl(&["delete", "namespace", shop.0, "--timeout=180s"]));
        }
        // Without the suite's namespace, because the manifests name their own.
        run(std::process::Command::new("kubectl").args(["apply", "--filename"]).arg(folder.path()));
        shop.settled("storagecluster/default");
        shop.settled("table/orders");
        blog.settled("table/posts");
        let client = shop.root("dynamodb", 8000);
        for (table, id) in lives[..losses].iter().flat_map(|id| TABLES.map(|table| (table, id))) {
            let request =
                json!({"TableName": table, "Key": {"id": {"S": id}}, "ConsistentRead": true});
            let answer = client.call_until_ok("GetItem", &request, LIMIT).await.unwrap();
            assert!(answer["Item"].is_object(), "the {life} cluster lacks {id} in {table}");
        }
        let conditions =
            shop.run(&["get", "storagecluster/default", "--output=jsonpath={.status.conditions}"]);
        assert!(!conditions.contains("DataLost"), "{conditions}");
        put(&shop, life).await;
        archive(&shop).await;
    }
}
