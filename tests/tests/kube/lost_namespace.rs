//! Two teams share a cluster whose namespace is deleted twice, under steady writes.
//! The same folder of manifests brings every acknowledged write back.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_tests::client::{Answer, Client};

use super::clients;
use super::guests::copy_to_lake;
use super::installation::{backup_key, turn};
use super::kubectl::{get, kubectl, run, wait_for};
use super::lifecycle::LIMIT;
use super::namespace::{Namespace, key};
use super::undo::Undo;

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

fn apply_folder(folder: &Path, shop: &Namespace, blog: &Namespace) {
    // Without the suite's namespace, because the manifests name their own.
    run(Command::new("kubectl").args(["apply", "--filename"]).arg(folder));
    shop.settled("storagecluster/default");
    shop.settled("table/orders");
    blog.settled("table/posts");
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
    let apply = || apply_folder(folder.path(), &shop, &blog);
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

/// Returns the `index`th manifest of the manual's section on applications that create their tables.
fn from_manual(index: usize) -> &'static str {
    let manual = include_str!("../../../docs/how-to/share-a-cluster.md");
    let (_, section) = manual.split_once("## Let an application create its tables").unwrap();
    section.split("```yaml\n").nth(index + 1).unwrap().split_once("```").unwrap().0
}

/// Returns the command that runs `team_app.py` with the token and the role that a pod of the service account `web` would have.
fn application(blog: &Namespace, folder: &Path) -> Command {
    blog.run(&["create", "serviceaccount", "web"]);
    let token = blog.run(&["create", "token", "web", "--audience=stator.dev/shop/default"]);
    std::fs::write(folder.join("token"), token.trim()).unwrap();
    let role = get(&["role.stator.dev/web", "--namespace=blog"])["status"].take();
    let mut command = Command::new(clients::python());
    command.arg(concat!(env!("STATOR_WORKSPACE"), "/tests/tests/kube/team_app.py"));
    command.env_clear().env("HOME", folder).env("AWS_DEFAULT_REGION", "us-east-1");
    command.env("AWS_ENDPOINT_URL", "http://dynamodb.shop.svc.cluster.local:8000");
    command.env("AWS_ROLE_ARN", role["ackResourceMetadata"]["arn"].as_str().unwrap());
    command.env("AWS_WEB_IDENTITY_TOKEN_FILE", folder.join("token"));
    command.stdout(std::fs::File::create(folder.join("acknowledged")).unwrap());
    command
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn a_guests_application_with_its_own_table_outlives_the_namespace_of_its_cluster() {
    let _turn = turn();
    let (folder, home) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    write_manifests(folder.path());
    let (shop, blog) = (Namespace("shop"), Namespace("blog"));
    apply_folder(folder.path(), &shop, &blog);
    blog.apply(from_manual(0));
    blog.settled("role.stator.dev/web");
    let mut running = application(&blog, home.path()).spawn().unwrap();
    let stop = Undo::new(move || running.kill().and_then(|()| running.wait()).map(drop).unwrap());
    let printed = || std::fs::read_to_string(home.path().join("acknowledged")).unwrap();
    let await_write = || {
        let before = printed().len();
        wait_for("a write of the application", LIMIT, || (printed().len() > before).then_some(()));
    };
    let trigger = "trigger.stator.dev/visits-lake";
    let await_delivery = || {
        blog.settled(trigger);
        let delivered =
            || get(&[trigger, "--namespace=blog"])["status"]["counts"]["delivered"].as_u64();
        let before = delivered().unwrap_or(0);
        wait_for("a delivery", LIMIT, || delivered().filter(|count| *count > before));
    };
    await_write();
    blog.apply(from_manual(1));
    blog.apply(&copy_to_lake("visits"));
    await_delivery();

    run(&mut kubectl(&["delete", "namespace", shop.0, "--timeout=180s"]));
    apply_folder(folder.path(), &shop, &blog);
    let recovered = now();
    await_write();
    eprintln!("the application writes {:.1?} after the recovery", now() - recovered);
    let replay_from = |time: &Value| {
        let patch = json!({"spec": {"replayFrom": time}}).to_string();
        blog.run(&["patch", trigger, "--type=merge", "--patch", &patch]);
    };
    let restore = get(&["storagecluster/default", "--namespace=shop"])["status"]["restore"].take();
    replay_from(&restore["restoredTo"]);
    wait_for("the report of the lost stream", LIMIT, || {
        get(&[trigger, "--namespace=blog"]).to_string().contains("RecordsExpired").then_some(())
    });
    replay_from(&restore["acceptedAt"]);
    await_delivery();
    drop(stop);

    let printed = printed();
    let (ids, sessions): (BTreeSet<&str>, BTreeSet<&str>) =
        printed.lines().filter_map(|line| line.split_once(' ')).unzip();
    assert_eq!(sessions.len(), 1, "the first session has lasted");
    let scan = json!({"TableName": "blog.visits", "ConsistentRead": true});
    let page = shop.root("dynamodb", 8000).call_until_ok("Scan", &scan, LIMIT).await.unwrap();
    let items = page["Items"].as_array().unwrap().iter();
    let stored = BTreeSet::from_iter(items.map(|item| item["id"]["S"].as_str().unwrap()));
    assert_eq!(Vec::from_iter(ids.difference(&stored)), [&""; 0], "of {} writes", ids.len());
    drop(blog);
}
