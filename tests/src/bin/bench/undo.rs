//! `stator history` and `stator undo` beside a restore of the same table, while an application uses the table.

use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::json;
use stator_kit::clock::{SystemWallClock, WallClock as _, unix_millis};
use stator_model::operations::stream_label;
use stator_tests::client::Client;
use stator_tests::load::http;
use stator_tests::node_processes::root_key;
use tokio::runtime::Runtime;
use tokio::time::Instant;

use crate::arrivals::{Arrivals, wait};
use crate::backup::{TABLE, recover, until};
use crate::large_table::large_item as item;
use crate::servers::{Endpoint, START_LIMIT, Servers};
use crate::{Options, large_table, machine};

/// The application's requests a second. Half are writes, and half are strong reads.
const RATE: f64 = 1_000.0;
/// The script ruins one item in so many. The application leaves those items alone.
const RUINED_ONE_IN: u64 = 100;
/// The time for the compactions that the load has left behind. They would count as the cost of the first command.
const SETTLING: Duration = Duration::from_secs(150);
/// The time for the upload of the script's changes.
const UPLOADING: Duration = Duration::from_secs(10);
const ALONE: Duration = Duration::from_secs(20);

/// How long some work took, and the application's p99 of writes and of reads meanwhile.
struct Row {
    name: &'static str,
    seconds: f64,
    p99_micros: Vec<u64>,
}

pub(crate) fn run(runtime: &Runtime, options: &Options, items: u64) -> Result<()> {
    ensure!(items >= RUINED_ONE_IN, "the table needs at least {RUINED_ONE_IN} items");
    let folder = tempfile::tempdir()?;
    let store = tempfile::tempdir()?;
    let servers = Servers::none(&options.bin_dir, folder.path())?;
    let flag = format!("--backup-store=file://{}", store.path().display());
    let nodes = runtime.block_on(servers.nodes(3, &[&flag], None))?;
    let client = nodes[0].client();
    let before_script = runtime.block_on(prepare(&nodes[0], items))?;
    let arrivals = Arrivals {
        nodes: &nodes,
        opening: &[],
        parsers: &[http::parse, http::parse_item],
        request: &|kind, node| request(kind, node, items),
    };
    let measure = |name, work: &dyn Fn() -> Result<()>| {
        eprintln!("measuring: {name}");
        let outcome = arrivals.during(Some(RATE), work).context(name)?;
        ensure!(outcome.failures == 0, "{name}: {} requests have failed", outcome.failures);
        let p99_micros = outcome.latencies.iter().map(|it| it.value_at_quantile(0.99)).collect();
        Ok(Row { name, seconds: outcome.seconds, p99_micros })
    };
    let stator = |arguments: &[&str], expected: &str| {
        run_stator(options, &nodes[0], folder.path(), arguments, expected)
    };
    let from = format!("--from={}Z", stream_label(before_script * 1_000));
    let undo = ["undo", TABLE, &from, "--where=attribute_exists(new.ruined)"];
    let ruined = items.div_ceil(RUINED_ONE_IN);
    let rows = [
        measure("nothing", &|| wait(ALONE))?,
        measure("`history` of one item", &|| {
            stator(&["history", TABLE, &format!("item-{:012}", 0), "1"], "ruined")
        })?,
        measure("`undo`: preview and `--apply`", &|| {
            stator(&undo, &format!("{ruined} items would be changed"))?;
            stator(&[&undo[..], &["--apply"]].concat(), &format!("{ruined} items changed"))
        })?,
        measure("nothing, afterwards", &|| wait(ALONE))?,
        measure("a restore", &|| runtime.block_on(restore(&client, before_script)))?,
    ];
    print(items, &rows);
    Ok(())
}

/// Writes the items, has them copied, rewrites each, and runs the bad script. Returns a second just before the script.
async fn prepare(node: &Endpoint, items: u64) -> Result<u64> {
    let client = node.client();
    let began = Instant::now();
    large_table::load(node, TABLE, items, item).await?;
    eprintln!("{:.0?}: the items are written", began.elapsed());
    recover(&client).await?;
    eprintln!("{:.0?}: the items are copied", began.elapsed());
    large_table::put_all(node, TABLE, items, item).await?;
    eprintln!("{:.0?}: the items are changed", began.elapsed());
    tokio::time::sleep(SETTLING).await;
    let before_script = unix_millis(SystemWallClock.now()) / 1_000;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let ruin = async |number| {
        let update = json!({
            "TableName": TABLE,
            "Key": large_table::key(number * RUINED_ONE_IN),
            "AttributeUpdates": {"ruined": {"Value": {"BOOL": true}}},
        });
        client.call_until_ok("UpdateItem", &update, START_LIMIT).await.map(drop)
    };
    let numbers = futures::stream::iter(0..items.div_ceil(RUINED_ONE_IN));
    numbers.map(Ok).try_for_each_concurrent(16, ruin).await?;
    tokio::time::sleep(UPLOADING).await;
    Ok(before_script)
}

fn request(kind: usize, node: &Endpoint, items: u64) -> Result<Bytes> {
    // An odd number is not one of the script's.
    let number = (RandomState::new().hash_one(kind) % (items - 1)) | 1;
    let (operation, body) = match kind {
        0 => ("PutItem", json!({"TableName": TABLE, "Item": item(number)})),
        _ => (
            "GetItem",
            json!({"TableName": TABLE, "Key": large_table::key(number), "ConsistentRead": true}),
        ),
    };
    http::request(&node.url, node.key.as_ref(), operation, &body)
}

/// Runs `stator` in `folder`. It fails unless the command prints `expected`.
fn run_stator(
    options: &Options,
    node: &Endpoint,
    folder: &Path,
    arguments: &[&str],
    expected: &str,
) -> Result<()> {
    let began = Instant::now();
    let output = Command::new(std::path::absolute(options.bin_dir.join("stator"))?)
        .args(["--endpoint", &node.url, "--region=us-east-1"])
        .args(arguments)
        .env("AWS_ACCESS_KEY_ID", root_key().id)
        .env("AWS_SECRET_ACCESS_KEY", root_key().secret)
        .current_dir(folder)
        .output()
        .context("cannot start stator")?;
    let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() && printed.contains(expected), "{printed}");
    eprintln!("{:.1?}: {arguments:?}", began.elapsed());
    Ok(())
}

async fn restore(client: &Client, second: u64) -> Result<()> {
    let request =
        json!({"SourceTableName": TABLE, "TargetTableName": "restored", "RestoreDateTime": second});
    client.call_until_ok("RestoreTableToPointInTime", &request, START_LIMIT).await?;
    let named = json!({"TableName": "restored"});
    until(client, "DescribeTable", &named, |answer| answer["Table"]["TableStatus"] == "ACTIVE")
        .await
        .map(drop)
}

fn print(items: u64, rows: &[Row; 5]) {
    let [before, .., after, restore] = rows;
    // Leftover compactions can only raise a baseline, so the lower one counts.
    let alone = before.p99_micros.iter().zip(&after.p99_micros).map(|(one, other)| one.min(other));
    println!(
        "Three nodes, {items} items of 1 KB, as many changes since the copy, and {RATE} requests a second, on {}.\n\n\
         | beside the application | seconds | to the restore | p99 of writes, ms, and to alone | p99 of strong reads |\n\
         |---|---|---|---|---|",
        machine::describe(),
    );
    for Row { name, seconds, p99_micros } in rows {
        print!("| {name} | {seconds:.1} | {:.2} |", seconds / restore.seconds);
        for (p99, usual) in p99_micros.iter().zip(alone.clone()) {
            print!(" {:.1} ({:.1}) |", *p99 as f64 / 1e3, *p99 as f64 / *usual as f64);
        }
        println!();
    }
}
