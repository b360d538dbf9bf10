//! Invariant 9 on real processes: files of a volume are missing, empty, truncated or outdated.
//!
//! CI tries some harms, after a kill. `STATOR_VOLUME_HARMS=1000` tries each harm on each file of a single node, and
//! `STATOR_CLUSTER_HARMS=1000` does so on one of three nodes, which takes about ten minutes.
#![expect(clippy::print_stdout, reason = "the output of a failed test names its case")]

mod harm;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep};

use self::harm::{Harm, Kind, copy, entries};
use crate::harness::{Client, Cluster, Process, SOON, add_hit, dev, eventually, hits, pk};

const KEYS: u32 = 12;
/// Each round adds one to each item.
const ROUNDS: u32 = 4;

/// Fjall's marker for the keyspace of items. If this file is missing, fjall deletes all items.
const FJALL_MARKER: &str = "engine/keyspaces/3/current";

/// The cuts of the engine, relative to `volume`, the oldest first.
fn cuts(volume: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(volume.join("engine/trees")).into_iter().flatten().flatten();
    let number =
        |file: fs::DirEntry| file.file_name().to_str()?.strip_prefix("cut-")?.parse::<u64>().ok();
    let numbers: BTreeSet<_> = files.filter_map(number).collect();
    numbers.into_iter().map(|number| format!("engine/trees/cut-{number}").into()).collect()
}

/// The file that names the engine's tables of items, relative to `volume`. Each flush changes its name or its contents.
pub(crate) fn marker(volume: &Path) -> PathBuf {
    cuts(volume).pop().unwrap_or_else(|| FJALL_MARKER.into())
}

/// A kill can leave the previous cut beside the newest one. A start would rightly recover from it, once the marker is missing.
fn remove_previous_cuts(volume: &Path) {
    for cut in cuts(volume).iter().rev().skip(1) {
        fs::remove_file(volume.join(cut)).unwrap();
    }
}

/// How the node ends before its volume is harmed.
#[derive(Clone, Copy, Debug)]
enum Stop {
    Clean = 0,
    Kill = 1,
}

async fn add_round(client: &Client, port: u16) {
    for key in 0..KEYS {
        client.call(port, "UpdateItem", add_hit("orders", &pk(key))).await;
    }
}

/// Makes the engine of `volume` write a table of items: it does so when it removes a table.
async fn flush(client: &Client, port: u16, volume: &Path, table: &str) {
    let state = || (marker(volume), fs::read(volume.join(FJALL_MARKER)).ok());
    let before = state();
    client.create_table(port, table).await;
    client.put_item(port, table, &pk(0)).await;
    client.call(port, "DeleteTable", json!({"TableName": table})).await;
    eventually("flushed", || async { state() != before }).await;
}

/// Gives the volume of `node` tables, three segments and rows that only the log has, and stops the node. Copies the volume to
/// `earlier` on the way. The node at `port` takes the writes.
async fn fill(client: &Client, port: u16, node: &mut Process, paths: [&Path; 2], stop: Stop) {
    let [volume, earlier] = paths;
    for _ in 0..2 {
        add_round(client, port).await;
        assert!(node.terminate());
        node.start();
        node.wait_ready(client).await;
    }
    flush(client, port, volume, "first").await;
    node.signal("STOP");
    copy(volume, earlier);
    node.signal("CONT");
    node.wait_ready(client).await;
    add_round(client, port).await;
    flush(client, port, volume, "second").await;
    add_round(client, port).await;
    match stop {
        Stop::Clean => assert!(node.terminate()),
        Stop::Kill => node.kill(),
    }
    remove_previous_cuts(volume);
}

fn newest_segment(volume: &Path) -> PathBuf {
    let is_begun = |path: &PathBuf| fs::read(path).unwrap().starts_with(b"STATORLG");
    let newest = entries(&volume.join("log")).into_iter().rfind(is_begun).unwrap();
    newest.strip_prefix(volume).unwrap().to_owned()
}

/// Whether the node at `port` shows every acknowledged write.
async fn has_everything(client: &Client, port: u16, is_consistent: bool) -> bool {
    let scan = json!({"TableName": "orders", "ConsistentRead": is_consistent});
    let (_, answer) = client.try_call(port, "Scan", &scan).await.unwrap_or_default();
    let items = answer["Items"].as_array().into_iter().flatten();
    items.map(hits).eq((0..KEYS).map(|_| ROUNDS))
}

/// A child process that is killed when this is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        drop((self.0.kill(), self.0.wait()));
    }
}

/// Starts the stopped `node` once. Returns whether it has every acknowledged write, or what it says when it refuses.
async fn try_start(client: &Client, node: &Process, output: &Path) -> Result<bool, String> {
    let mut command = Command::new(&node.program);
    command.args(&node.args).env_clear().stderr(File::create(output).unwrap());
    let (mut running, deadline) = (Running(command.spawn().unwrap()), Instant::now() + SOON);
    while node.ready(client).await.is_err() {
        if let Some(status) = running.0.try_wait().unwrap() {
            let said = fs::read_to_string(output).unwrap();
            assert_eq!(status.code(), Some(1), "{said}");
            return Err(said);
        }
        assert!(Instant::now() < deadline, "{}", fs::read_to_string(output).unwrap());
        sleep(Duration::from_millis(20)).await;
    }
    Ok(has_everything(client, node.api, true).await)
}

async fn harm_a_single_node(volume: &Path, stop: Stop) {
    let (mut node, client) = (Process::dev(volume), Client::signed());
    node.wait_ready(&client).await;
    let copies = tempfile::tempdir().unwrap();
    let [intact, earlier, output] =
        ["intact", "earlier", "output"].map(|it| copies.path().join(it));
    let port = node.api;
    client.create_table(port, "orders").await;
    fill(&client, port, &mut node, [volume, &earlier], stop).await;
    copy(volume, &intact);

    let refused =
        [Harm::of(marker(volume), Kind::Missing), Harm::of(newest_segment(volume), Kind::Outdated)];
    let recovered = [Harm::of("identity", Kind::Missing), Harm::of("engine", Kind::Missing)];
    let others = Harm::some(Harm::all(&intact, &earlier), "STATOR_VOLUME_HARMS", 3, stop as u64);
    for harm in refused.iter().chain(&recovered).chain(&others) {
        copy(&intact, volume);
        harm.apply(volume, &earlier);
        let started = try_start(&client, &node, &output).await;
        println!("{harm:?}: {}", if started.is_ok() { "recovered" } else { "refused" });
        let Err(said) = started else {
            assert!(started == Ok(true) && !refused.contains(harm), "{harm:?}: {started:?}");
            let is_told = fs::read_to_string(&output).unwrap().contains("the engine is missing");
            assert_eq!(is_told, *harm == Harm::of("engine", Kind::Missing), "{harm:?}");
            continue;
        };
        assert!(harm.is_named_in(&said) && said.contains("Put the file back"), "{harm:?}: {said}");
        assert!(!recovered.contains(harm), "{harm:?}: {said}");
        copy(&intact.join(&harm.path), &volume.join(&harm.path));
        assert_eq!(try_start(&client, &node, &output).await, Ok(true), "{harm:?}, put back");
    }

    // Without both directories nothing contradicts the other.
    for name in ["engine", "log"] {
        Harm::of(name, Kind::Missing).apply(volume, &earlier);
    }
    let said = try_start(&client, &node, &output).await.unwrap_err();
    assert!(said.contains("the directory log is missing"), "{said}");
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn a_single_node_recovers_or_refuses_after_a_clean_stop() {
    harm_a_single_node(tempfile::tempdir().unwrap().path(), Stop::Clean).await;
}

#[tokio::test]
async fn a_single_node_recovers_or_refuses_after_a_kill() {
    harm_a_single_node(tempfile::tempdir().unwrap().path(), Stop::Kill).await;
}

/// Below format level 4, the engine is fjall.
#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn a_volume_of_fjall_recovers_or_refuses_after_a_kill() {
    let unpacked = crate::fixture::unpack("0.1");
    harm_a_single_node(&unpacked.path().join("volume-0.1"), Stop::Kill).await;
}

async fn harm_one_of_three(stop: Stop) {
    let (mut cluster, client) = Cluster::with_orders().await;
    let copies = tempfile::tempdir().unwrap();
    let (earlier, intact) =
        (copies.path().join("earlier"), |at: usize| copies.path().join(at.to_string()));
    let (volume, port) = (cluster.data_dir(2), cluster.nodes[0].api);
    fill(&client, port, &mut cluster.nodes[2], [&volume, &earlier], stop).await;
    for at in 0..3 {
        cluster.nodes[at].kill();
        copy(&cluster.data_dir(at), &intact(at));
    }

    let repaired = match stop {
        Stop::Clean => Harm::of(marker(&volume), Kind::Missing),
        Stop::Kill => Harm::of(newest_segment(&volume), Kind::Missing),
    };
    let all = Harm::all(&volume, &earlier);
    let others = Harm::some(all, "STATOR_CLUSTER_HARMS", 0, stop as u64);
    for harm in [repaired.clone()].into_iter().chain(others) {
        for at in 0..3 {
            cluster.nodes[at].kill();
            copy(&intact(at), &cluster.data_dir(at));
        }
        harm.apply(&volume, &earlier);
        cluster.nodes.iter_mut().for_each(Process::start);
        println!("{harm:?}");
        cluster.wait_ready(&client).await;
        cluster.wait_replicated(&client, 0).await;
        eventually("complete", || has_everything(&client, cluster.nodes[2].api, false)).await;
        let (is_whole, said) = crate::scrub::scrub(cluster.nodes[0].admin).await;
        assert!(is_whole && has_everything(&client, port, true).await, "{harm:?}: {said}");
        let seen = cluster.seen(&client, 0, "node-2").await;
        let description = seen["scrub"]["repaired"]["description"].to_string();
        if harm == repaired || description.contains("does not open") {
            assert!(harm.is_named_in(&description), "{harm:?}: {seen}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --long"]
async fn one_of_three_nodes_recovers_or_is_repaired_after_a_clean_stop() {
    harm_one_of_three(Stop::Clean).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn one_of_three_nodes_recovers_or_is_repaired_after_a_kill() {
    harm_one_of_three(Stop::Kill).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incomplete_volume_neither_votes_nor_is_erased_while_a_peer_is_away() {
    let (mut cluster, client) = Cluster::with_orders().await;
    let (volume, port) = (cluster.data_dir(2), cluster.nodes[0].api);
    for _ in 0..ROUNDS {
        add_round(&client, port).await;
    }
    cluster.nodes[2].kill();
    cluster.nodes[1].kill();
    remove_previous_cuts(&volume);
    let marker = volume.join(marker(&volume));
    let contents = fs::read(&marker).unwrap();
    fs::remove_file(&marker).unwrap();
    cluster.nodes[2].start();
    eventually("told", || async {
        cluster.nodes[2].ready(&client).await.is_err_and(|why| why.contains("its repair waits"))
    })
    .await;
    // The request lasts for longer than one attempt at a repair.
    assert!(!has_everything(&client, port, true).await, "it has made a majority");

    fs::write(marker, contents).unwrap();
    eventually("a majority", || has_everything(&client, port, true)).await;
    let seen = cluster.seen(&client, 0, "node-2").await;
    assert!(seen["incarnation"] == 1 && seen["scrub"]["damage"].is_null(), "{seen}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn a_log_and_an_engine_that_went_back_together_make_no_majority() {
    let ((mut cluster, client), earlier) =
        (Cluster::with_orders().await, tempfile::tempdir().unwrap());
    let (volume, earlier, port) =
        (cluster.data_dir(2), earlier.path().join("volume"), cluster.nodes[0].api);
    cluster.nodes[2].kill();
    copy(&volume, &earlier);
    cluster.nodes[2].start();
    cluster.wait_ready(&client).await;
    for _ in 0..ROUNDS {
        add_round(&client, port).await;
    }
    let version = |volume: &Path| fs::read(volume.join("lineage")).ok();
    eventually("advanced", || async { version(&volume) != version(&earlier) }).await;
    // No leader remembers how far the node was.
    cluster.nodes.iter_mut().for_each(Process::kill);
    for name in ["engine", "log"] {
        Harm::of(name, Kind::Outdated).apply(&volume, &earlier);
    }
    cluster.nodes[0].start();
    cluster.nodes[2].start();
    eventually("refused", || async {
        cluster.nodes[2].ready(&client).await.is_err_and(|why| why.contains("its repair waits"))
    })
    .await;
    cluster.nodes[1].start();
    cluster.wait_ready(&client).await;
    eventually("repaired", || has_everything(&client, cluster.nodes[2].api, false)).await;
}

#[tokio::test]
async fn a_region_with_an_incomplete_volume_is_refused_and_the_others_serve() {
    let ((volume, mut node, own), other) = (dev().await, Client::signed_for("eu-west-1"));
    let port = node.api;
    // A Region starts with its first request, which may time out meanwhile.
    let answers = async |part: &str| {
        let answer = other.try_call(port, "ListTables", &json!({})).await;
        answer.is_some_and(|(_, answer)| answer.to_string().contains(part))
    };
    eventually("started", || answers("TableNames")).await;
    other.create_table(port, "orders").await;
    other.put_item(node.api, "orders", &pk(0)).await;
    assert!(node.terminate());
    let region = volume.path().join("regions/eu-west-1");
    let marker = region.join(marker(&region));
    let contents = fs::read(&marker).unwrap();
    fs::remove_file(&marker).unwrap();
    node.start();
    node.wait_ready(&own).await;
    let refusal = format!("{} is missing", marker.with_file_name("cut-*").display());
    eventually("refused", || answers(&refusal)).await;
    own.create_table(node.api, "orders").await;
    fs::write(marker, contents).unwrap();
    eventually("started", || answers("orders")).await;
    assert_eq!(other.get_item(node.api, "orders", &pk(0)).await, pk(0));
}
