//! Opens small volumes that past releases have written. See `tests/fixtures/README.md`.

mod backups;
mod contents;

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::formats::raise_by_command;
use crate::formats_of_dev::volume_level;
use crate::harness::{Client, Cluster, Process, eventually, free_port};

fn fixtures() -> PathBuf {
    Path::new(env!("STATOR_WORKSPACE")).join("storage-node/tests/fixtures")
}

/// Unpacks the volume of a release; the archive keeps preallocated files sparse.
pub(crate) fn unpack(release: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let archive = fixtures().join(format!("volume-{release}.tar.gz"));
    let unpacked =
        Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(dir.path()).status().unwrap();
    assert!(unpacked.success());
    dir
}

#[tokio::test]
async fn the_volume_of_release_0_1_opens_and_holds_its_items() {
    let dir = unpack("0.1");
    let node = Process::dev(&dir.path().join("volume-0.1"));
    let client = Client::signed();
    node.wait_ready(&client).await;
    let key = |sk: &str| json!({"pk": {"S": "a"}, "sk": {"N": sk}});
    assert_eq!(
        client.get_item(node.api, "fixture", &key("1")).await,
        json!({
            "pk": {"S": "a"}, "sk": {"N": "1"}, "text": {"S": "é\"\\\u{0}"}, "n": {"N": "-1.5"},
            "b": {"B": "AAH/"}, "ss": {"SS": ["x", "y"]}, "ns": {"NS": ["1", "2"]},
            "bs": {"BS": ["AA=="]}, "m": {"M": {"k": {"L": [{"NULL": true}, {"BOOL": false}]}}},
        })
    );
    assert_eq!(client.get_item(node.api, "fixture", &key("2")).await, Value::Null);
    // That release served one database to every Region, and nobody knows from which Region its tables are used.
    for region in ["us-east-1", "eu-west-1"] {
        let client = Client::signed_for(region);
        let listed = client.call(node.api, "ListTables", json!({})).await;
        assert_eq!(listed["TableNames"], json!(["fixture"]), "{region}");
    }
}

/// The volume has everything that the first release could store. The test reads it whole, changes it, raises its formats, and
/// reads it again.
#[tokio::test]
async fn the_volume_of_commit_008d308_opens_whole() {
    let dir = unpack("008d308");
    let volume = dir.path().join("volume-008d308");
    let expected = std::fs::read(fixtures().join("volume-008d308.json")).unwrap();
    let expected: Value = serde_json::from_slice(&expected).unwrap();
    let client = Client::signed();
    let mut node = Process::dev(&volume);
    node.wait_ready(&client).await;
    compare(&expected, &contents::read(&client, node.api).await);
    contents::change(&client, node.api).await;
    let changed = contents::read(&client, node.api).await;
    // Until somebody asks for newer formats, that release can open the volume again.
    assert!(node.terminate());
    assert_eq!(volume_level(&volume), 1);
    node.start();
    node.wait_ready(&client).await;
    compare(&changed, &contents::read(&client, node.api).await);

    let (raised, said) = raise_by_command(node.api, &[]);
    assert!(raised && said.contains("writes formats of level 5"), "{said}");
    assert_eq!(volume_level(&volume), 5);
    compare(&changed, &contents::read(&client, node.api).await);
    eventually("converted", || async { !volume.join("engine/keyspaces").exists() }).await;
    compare(&changed, &contents::read(&client, node.api).await);
    node.kill();
    node.args.push("--partition-window-seconds=2".to_owned());
    node.start();
    node.wait_ready(&client).await;
    compare(&changed, &contents::read(&client, node.api).await);
    // Items from before the raise get into the counters.
    for table in
        client.call(node.api, "ListTables", json!({})).await["TableNames"].as_array().unwrap()
    {
        let call = |operation| client.call(node.api, operation, json!({"TableName": table}));
        eventually("counted", || async {
            call("DescribeTable").await["Table"]["ItemCount"] == call("Scan").await["Count"]
        })
        .await;
    }
    client.create_table(node.api, "new").await;
}

/// A table of each volume splits, and the node becomes a cluster of three. Then the two new nodes answer without it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn the_volumes_of_past_releases_grow_into_clusters() {
    for release in ["008d308", "level-2"] {
        let (dir, mut cluster, client) = (unpack(release), Cluster::start_of(0), Client::signed());
        std::fs::rename(dir.path().join(format!("volume-{release}")), cluster.data_dir(0)).unwrap();
        let rpc = free_port();
        let flags = ["--insecure", "--partition-window-seconds=1"].map(str::to_owned);
        cluster.add("node-0", rpc, &format!("node-0=127.0.0.1:{rpc}"), &flags);
        cluster.wait_ready(&client).await;
        let (api, admin) = (cluster.nodes[0].api, cluster.nodes[0].admin);
        let tables = client.call(api, "ListTables", json!({})).await["TableNames"].take();
        let tables: Vec<&str> =
            tables.as_array().unwrap().iter().filter_map(Value::as_str).collect();
        let items = async |port: u16| {
            let mut all = Vec::new();
            for table in &tables {
                let scan = json!({"TableName": table, "ConsistentRead": true});
                all.push(client.call(port, "Scan", scan).await["Items"].take());
            }
            all
        };
        let before = items(api).await;
        let size = |at: &usize| before[*at].as_array().unwrap().len();
        let largest = tables[(0..tables.len()).max_by_key(size).unwrap()];
        let (is_raised, said) = crate::growing::run(&["raise-formats"], admin);
        assert!(is_raised, "{said}");
        let warm = json!({"TableName": largest, "WarmThroughput": {"WriteUnitsPerSecond": 8_000}});
        client.call(api, "UpdateTable", warm).await;
        let path = format!("/v1/tables/{largest}/partitions");
        eventually("split", || async {
            let layout = client.admin(admin, "GET", &path).await.unwrap_or_default();
            let all = layout["partitions"].as_array().into_iter().flatten();
            all.filter(|partition| partition["indexName"].is_null()).count() == 8
        })
        .await;
        for _ in 0..2 {
            let new = cluster.join(&[0]);
            cluster.nodes[new].wait_ready(&client).await;
        }
        eventually("three copies", || async {
            let status = client.admin(admin, "GET", "/v1/cluster").await.unwrap_or_default();
            let mut groups = status["groups"].as_array().into_iter().flatten();
            status["underReplicatedGroups"] == 0
                && groups.all(|group| group["voters"][2].is_object())
        })
        .await;
        cluster.nodes[0].kill();
        let port = cluster.nodes[2].api;
        for table in &tables {
            let scan = json!({"TableName": table, "ConsistentRead": true});
            eventually("led", || async {
                client
                    .try_call(port, "Scan", &scan)
                    .await
                    .is_some_and(|(status, _)| status.is_success())
            })
            .await;
        }
        assert_eq!(items(port).await, before, "{release}");
    }
}

/// Format level 2 is a promise since its release: what it has stored can be opened and used by every later one.
#[tokio::test]
async fn the_volume_of_format_level_2_opens_whole() {
    opens_whole(2).await;
}

/// This is the first level whose engine is not fjall.
#[tokio::test]
async fn the_volume_of_format_level_4_opens_whole() {
    opens_whole(4).await;
}

async fn opens_whole(level: u8) {
    let dir = unpack(&format!("level-{level}"));
    let expected = std::fs::read(fixtures().join(format!("volume-level-{level}.json"))).unwrap();
    let expected = serde_json::from_slice(&expected).unwrap();
    let volume = dir.path().join(format!("volume-level-{level}"));
    assert_eq!(volume_level(&volume), level);
    let client = Client::signed();
    let mut node = Process::dev(&volume);
    node.wait_ready(&client).await;
    compare(&expected, &read(&client, node.api).await);
    backups::restore(&client, node.api).await;
    contents::change(&client, node.api).await;
    let changed = read(&client, node.api).await;
    node.kill();
    node.start();
    node.wait_ready(&client).await;
    compare(&changed, &read(&client, node.api).await);
}

/// Everything that a client can see of a volume that has backups.
async fn read(client: &Client, port: u16) -> Value {
    let mut all = contents::read(client, port).await;
    all["(backups)"] = backups::read(client, port).await;
    all
}

fn compare(expected: &Value, found: &Value) {
    for (table, parts) in expected.as_object().unwrap() {
        for (part, value) in parts.as_object().unwrap() {
            assert_eq!(&found[table][part], value, "{part} of {table}");
        }
    }
    assert_eq!(found.as_object().unwrap().len(), expected.as_object().unwrap().len());
}

/// Makes a volume in `dir`, and returns what a client sees there. `STATOR_RELEASE` is a `storage-node` of the release, if it is not the
/// present one.
async fn write(dir: &Path, name: &str) -> Value {
    let (client, volume) = (Client::signed(), dir.join(name));
    let mut node = match std::env::var_os("STATOR_RELEASE") {
        Some(release) => Process::dev_of(release.into(), &volume),
        None => Process::dev(&volume),
    };
    node.wait_ready(&client).await;
    contents::write(&client, node.api).await;
    let expected = if volume_level(&volume) >= 2 {
        backups::write(&client, node.api, &volume).await;
        read(&client, node.api).await
    } else {
        contents::read(&client, node.api).await
    };
    assert!(node.terminate());
    expected
}

/// Makes the fixture that `STATOR_FIXTURE` names.
#[tokio::test]
#[ignore = "by hand: writes a volume of a release, once for each"]
async fn write_the_volume_of_a_release() {
    let name = format!("volume-{}", std::env::var("STATOR_FIXTURE").unwrap());
    let dir = tempfile::tempdir().unwrap();
    let expected = write(dir.path(), &name).await;
    let text = serde_json::to_string_pretty(&expected).unwrap();
    std::fs::write(fixtures().join(format!("{name}.json")), text + "\n").unwrap();
    let packed = Command::new("tar")
        .args(["--sparse", "--owner=0", "--group=0", "-czf"])
        .arg(fixtures().join(format!("{name}.tar.gz")))
        .arg("-C")
        .args([dir.path().as_os_str(), name.as_ref()])
        .status();
    assert!(packed.unwrap().success());
}

#[tokio::test]
async fn a_volume_of_a_newer_format_is_refused() {
    let dir = unpack("0.1");
    let volume = dir.path().join("volume-0.1");
    let identity = volume.join("identity");
    let mut bytes = std::fs::read(&identity).unwrap();
    bytes[8] = 99;
    std::fs::write(&identity, bytes).unwrap();
    let mut node = Process::dev(&volume);
    assert_eq!(node.wait(), Some(1));
}
