//! After the formats were raised, the older program refuses every volume, names the level, and changes nothing. The newer
//! one goes on with everything that was there before.
//!
//! If the newer programs know a level that the cluster does not write yet, an administrator's command raises the cluster to it
//! for good, under load. Otherwise the volumes are marked as the next level will mark them, and the mark is removed again.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use stator_tests::client::Client;
use stator_tests::node_processes::{NodeProcesses, root_key};

use super::{LIMIT, Workloads, clients, status, tour, wait_replicated};

/// The place of the level in a volume's identity file, see `docs/internals/formats.md`.
const LEVEL_AT: usize = 8;

pub(super) async fn check(cluster: &mut NodeProcesses, old: &Path, new: &Path) -> Result<()> {
    let status = status(cluster).await?;
    let held = status["formatLevel"].as_u64().context("no formatLevel")?;
    let nodes = status["nodes"].as_array().context("no nodes")?;
    let known = nodes.iter().filter_map(|node| node["newestFormatLevel"].as_u64()).min();
    let known = known.context("no newestFormatLevel")?;
    let endpoints = clients(cluster);
    let first = endpoints.first().context("no node")?;
    let items = count(first).await?;
    if known > held {
        let load = Workloads::start(cluster, "-raised").await?;
        load.go_on().await.context("before the formats were raised")?;
        // The workloads run on the runtime's other threads meanwhile.
        raise(cluster, new)?;
        let raised = super::status(cluster).await?;
        ensure!(raised["formatLevel"] == known, "not raised: {raised}");
        println!("formats raised from level {held} to {known}");
        load.go_on().await.context("after the formats were raised")?;
        load.stop_and_judge("raised formats").await?;
    }
    tour::run(&endpoints, "raised").await?;
    for number in 0..cluster.count() {
        cluster.terminate(number, LIMIT).await?;
        let identity = cluster.volume(number).join("identity");
        let unmarked = fs::read(&identity).context("cannot read an identity")?;
        let level = if known > held { known } else { held + 1 };
        if known == held {
            let mut marked = unmarked.clone();
            *marked.get_mut(LEVEL_AT).context("a short identity")? = u8::try_from(level)?;
            fs::write(&identity, marked).context("cannot write an identity")?;
        }
        refuses(cluster, number, old, level).await?;
        fs::write(&identity, unmarked).context("cannot write an identity")?;
        cluster.use_program(new);
        cluster.start_node(number)?;
        cluster.wait_ready(number, LIMIT).await?;
        wait_replicated(cluster).await?;
    }
    tour::run(&endpoints, "restarted").await?;
    let left = count(first).await?;
    ensure!(items == left, "of {items} items {left} are left");
    println!("the older storage-node refuses each volume of a later level and changes nothing");
    Ok(())
}

/// Runs the command as `docs/how-to/upgrade.md` has it.
fn raise(cluster: &NodeProcesses, program: &Path) -> Result<()> {
    let ended = Command::new(program)
        .args(["raise-formats", "--admin", cluster.admin(0).endpoint()])
        .env("AWS_ACCESS_KEY_ID", root_key().id)
        .env("AWS_SECRET_ACCESS_KEY", root_key().secret)
        .env("AWS_REGION", "us-east-1")
        .output()
        .context("cannot run raise-formats")?;
    let said = [ended.stdout, ended.stderr].concat();
    let said = String::from_utf8_lossy(&said);
    ensure!(ended.status.success(), "raise-formats: {said}");
    print!("{said}");
    Ok(())
}

/// How many items the workload of single items has left.
async fn count(client: &Client) -> Result<Value> {
    let scan = json!({"TableName": "registers", "ConsistentRead": true, "Select": "COUNT"});
    Ok(client.call_until_ok("Scan", &scan, LIMIT).await?["Count"].take())
}

async fn refuses(cluster: &mut NodeProcesses, number: usize, old: &Path, level: u64) -> Result<()> {
    let before = contents(&cluster.volume(number))?;
    let said_before = cluster.log(number).len();
    cluster.use_program(old);
    cluster.start_node(number)?;
    let succeeded = cluster.wait_ended(number, LIMIT).await?;
    let log = cluster.log(number);
    let said = log.get(said_before..).unwrap_or_default();
    ensure!(!succeeded, "node {number} started, and ended well: {said}");
    // These are the words of the older release, which knew the level as the version of this file.
    let names_it = [format!("format version {level}"), format!("format level {level}")]
        .iter()
        .any(|words| said.contains(words));
    ensure!(names_it, "the refusal does not name level {level}: {said}");
    let after = contents(&cluster.volume(number))?;
    ensure!(before == after, "the older program changed the volume: {before:?} {after:?}");
    Ok(())
}

/// Length and last change of every file below a folder, except for the lock.
fn contents(folder: &Path) -> Result<Vec<(String, u64, SystemTime)>> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).context("cannot read a volume")? {
            let entry = entry.context("cannot read a volume")?;
            let about = entry.metadata().context("cannot read a volume")?;
            if about.is_dir() {
                folders.push(entry.path());
            } else if entry.file_name() != "lock" {
                let changed = about.modified().context("a file without a time")?;
                found.push((entry.path().display().to_string(), about.len(), changed));
            }
        }
    }
    found.sort();
    Ok(found)
}
