//! Backups, exports and imports of a large table, and what clients notice of a backup.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde::Deserialize;
use serde_json::{Value, json};
use stator_tests::client::{Answer, Client};
use stator_tests::load::{Load, Measured, http};
use tokio::runtime::Runtime;
use tokio::time::{Instant, sleep};

use crate::large_table::{disk_mib, load as fill};
use crate::servers::{Endpoint, Servers, table};
use crate::{large_table, machine, median};

pub(crate) const TABLE: &str = "large";
const BUCKET: &str = "bench";
/// Segments of the Scan, each with one request in flight.
const SEGMENTS: u64 = 8;
const CONNECTIONS: usize = 32;
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// For a single request.
const SHORT: Duration = Duration::from_secs(60);
/// For anything that is done with all items.
const LIMIT: Duration = Duration::from_secs(4 * 3600);
/// Work that something has left behind is over by then.
const PAUSE: Duration = Duration::from_secs(2);
/// For how long clients are measured during a backup that takes longer. The signatures of their requests are good for 15 minutes.
const MEASURED_MAX: Duration = Duration::from_secs(2 * 60);

/// What was done once with all items.
struct Done {
    name: String,
    items: u64,
    seconds: f64,
    /// What the files take that it made.
    files_mib: Option<f64>,
}

impl Done {
    fn rate(&self) -> f64 {
        #[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
        let items = self.items as f64;
        items / self.seconds
    }
}

/// What clients do meanwhile.
struct Row {
    operation: &'static str,
    requests: Box<dyn Fn() -> Result<Vec<Bytes>>>,
    /// During whole backups, from the request until they are available.
    with: Vec<Measured>,
    /// For as long as each of these.
    without: Vec<Measured>,
    /// How long the backups took.
    seconds: Vec<f64>,
    /// While the table can be restored to past seconds, and nothing is copied.
    recovery: Vec<Measured>,
}

/// Measures everything on one node, and prints the report.
pub(crate) fn run(
    runtime: &Runtime,
    bin: &Path,
    items: u64,
    (rounds, duration): (usize, Duration),
) -> Result<()> {
    let folder = tempfile::tempdir().context("no temporary folder")?;
    let store = folder.path().join("store");
    std::fs::create_dir_all(store.join(BUCKET)).context("cannot make the store's folder")?;
    let servers = runtime.block_on(Servers::start_with_backups(bin, folder.path(), &store))?;
    let endpoint = servers.all().first().context("no node")?;
    let client = endpoint.client();
    let seconds = runtime.block_on(fill(endpoint, TABLE, items, item))?;
    let name = "BatchWriteItem, 16 requests in flight".to_owned();
    let written = Done { name, items, seconds, files_mib: None };
    let restored = runtime.block_on(back_up_and_restore(&client, items, &store))?;
    let mut rows = clients(runtime, endpoint, rounds)?;
    runtime.block_on(recover(&client))?;
    for _ in 0..rounds {
        for row in &mut rows {
            let measured = load(endpoint, row, duration)?.run()?;
            row.recovery.push(checked(row.operation, measured)?);
        }
    }
    let transferred = runtime.block_on(export_and_import(&client, &store))?;
    let report = report(&written, &restored, &transferred, &rows)?;
    println!("{report}");
    Ok(())
}

/// Asks again and again, until the answer is as wanted.
pub(crate) async fn until(
    client: &Client,
    operation: &str,
    request: &Value,
    is_wanted: impl Fn(&Value) -> bool,
) -> Result<Value> {
    let began = Instant::now();
    loop {
        match client.call(operation, request).await {
            Answer::Ok(answer) if is_wanted(&answer) => return Ok(answer),
            Answer::Ok(answer) => {
                ensure!(!answer.to_string().contains("\"FAILED\""), "{operation}: {answer}");
            }
            Answer::Refused { code, message, .. } => bail!("{operation}: {code}: {message}"),
            Answer::NotSent | Answer::Unknown { .. } => {}
        }
        ensure!(began.elapsed() < LIMIT, "{operation}: not as wanted within {LIMIT:?}");
        sleep(LOOK_EVERY).await;
    }
}

/// Makes a backup, and returns its ARN.
pub(crate) async fn back_up(client: &Client) -> Result<Value> {
    let request = json!({"TableName": TABLE, "BackupName": "bench"});
    let mut begun = client.call_until_ok("CreateBackup", &request, SHORT).await?;
    let arn = begun["BackupDetails"]["BackupArn"].take();
    until(client, "DescribeBackup", &json!({"BackupArn": arn}), |answer| {
        answer["BackupDescription"]["BackupDetails"]["BackupStatus"] == "AVAILABLE"
    })
    .await?;
    Ok(arn)
}

/// Backs the table up, restores it into another one, and reads that.
async fn back_up_and_restore(client: &Client, items: u64, store: &Path) -> Result<Vec<Done>> {
    eprintln!("backing up and restoring {items} items");
    let (before, began) = (disk_mib(store)?, Instant::now());
    let arn = back_up(client).await?;
    let backup = Done {
        name: "backup".to_owned(),
        items,
        seconds: began.elapsed().as_secs_f64(),
        files_mib: Some(disk_mib(store)? - before),
    };
    let began = Instant::now();
    let restore = json!({"BackupArn": arn, "TargetTableName": "restored"});
    client.call_until_ok("RestoreTableFromBackup", &restore, SHORT).await?;
    until(client, "DescribeTable", &json!({"TableName": "restored"}), |answer| {
        answer["Table"]["TableStatus"] == "ACTIVE"
    })
    .await?;
    let seconds = began.elapsed().as_secs_f64();
    let restore = Done { name: "restore".to_owned(), items, seconds, files_mib: None };
    let began = Instant::now();
    let found = scan(client, "restored").await?;
    ensure!(found == items, "{found} of {items} items were restored");
    let name = format!("Scan, {SEGMENTS} segments side by side");
    let seconds = began.elapsed().as_secs_f64();
    Ok(vec![backup, restore, Done { name, items, seconds, files_mib: None }])
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    count: u64,
    last_evaluated_key: Option<Value>,
}

/// Reads a whole table, and counts its items.
async fn scan(client: &Client, table: &str) -> Result<u64> {
    let segments = (0..SEGMENTS).map(|segment| async move {
        let mut request =
            json!({"TableName": table, "Segment": segment, "TotalSegments": SEGMENTS});
        let mut count = 0;
        loop {
            let body = Bytes::from(request.to_string());
            let (status, answer) = client.send_bytes("Scan", body).await?;
            ensure!(status == 200, "Scan: {}", String::from_utf8_lossy(&answer));
            let page: Page = serde_json::from_slice(&answer).context("no page of a Scan")?;
            count += page.count;
            match page.last_evaluated_key {
                Some(key) => request["ExclusiveStartKey"] = key,
                None => return Ok(count),
            }
        }
    });
    Ok(try_join_all(segments).await?.into_iter().sum())
}

/// Measures clients of the table during a whole backup, and as long without one.
fn clients(runtime: &Runtime, endpoint: &Endpoint, rounds: usize) -> Result<Vec<Row>> {
    let put = |number| json!({"TableName": TABLE, "Item": crate::item(number)});
    let get = |number| json!({"TableName": TABLE, "Key": crate::key(number)});
    let row = |operation, requests| Row {
        operation,
        requests,
        with: Vec::new(),
        without: Vec::new(),
        seconds: Vec::new(),
        recovery: Vec::new(),
    };
    let mut rows = vec![
        row("PutItem", crate::requests(endpoint, "PutItem", put)),
        row("GetItem", crate::requests(endpoint, "GetItem", get)),
    ];
    let client = endpoint.client();
    // The items that the clients read and replace are there from the beginning.
    load(endpoint, &rows[0], PAUSE)?.run()?;
    for round in 1..=rounds {
        eprintln!("round {round} of {rounds}: clients with and without a backup");
        for row in &mut rows {
            std::thread::sleep(PAUSE);
            let (measured, (arn, took)) = load(endpoint, row, MEASURED_MAX)?.run_during(|| {
                let began = Instant::now();
                let arn = runtime.block_on(back_up(&client))?;
                Ok((arn, began.elapsed()))
            })?;
            row.with.push(checked(row.operation, measured)?);
            row.seconds.push(took.as_secs_f64());
            let delete = json!({"BackupArn": arn});
            runtime.block_on(client.call_until_ok("DeleteBackup", &delete, SHORT))?;
            std::thread::sleep(PAUSE);
            let measured = load(endpoint, row, took.min(MEASURED_MAX))?.run()?;
            row.without.push(checked(row.operation, measured)?);
        }
    }
    Ok(rows)
}

fn load(endpoint: &Endpoint, row: &Row, duration: Duration) -> Result<Load> {
    Ok(Load {
        address: endpoint.address,
        opening: Bytes::new(),
        requests: (row.requests)()?,
        parser: http::parse,
        connections: CONNECTIONS,
        duration,
    })
}

fn checked(operation: &str, measured: Measured) -> Result<Measured> {
    ensure!(measured.failures == 0, "{operation}: {:?}", measured.first_failure);
    Ok(measured)
}

/// Makes it possible to restore the table to past seconds, and waits for the first copy.
pub(crate) async fn recover(client: &Client) -> Result<()> {
    let recovery = json!({
        "TableName": TABLE,
        "PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": true},
    });
    client.call_until_ok("UpdateContinuousBackups", &recovery, SHORT).await?;
    let named = json!({"TableName": TABLE});
    until(client, "DescribeContinuousBackups", &named, |answer| {
        let recovery = &answer["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"];
        recovery["LatestRestorableDateTime"].is_number()
    })
    .await?;
    Ok(())
}

/// Exports the table, and imports what was exported. It needs recovery.
async fn export_and_import(client: &Client, store: &Path) -> Result<[Done; 2]> {
    eprintln!("exporting and importing");
    let named = json!({"TableName": TABLE});
    let table_arn =
        client.call_until_ok("DescribeTable", &named, SHORT).await?["Table"]["TableArn"].take();

    let (before, began) = (disk_mib(store)?, Instant::now());
    let export = json!({"TableArn": table_arn, "S3Bucket": BUCKET});
    let begun = client.call_until_ok("ExportTableToPointInTime", &export, SHORT).await?;
    let described = json!({"ExportArn": begun["ExportDescription"]["ExportArn"]});
    let ended = until(client, "DescribeExport", &described, |answer| {
        answer["ExportDescription"]["ExportStatus"] == "COMPLETED"
    })
    .await?;
    let ended = &ended["ExportDescription"];
    let export = Done {
        name: "export, DynamoDB JSON".to_owned(),
        items: ended["ItemCount"].as_u64().context("no number of items")?,
        seconds: began.elapsed().as_secs_f64(),
        files_mib: Some(disk_mib(store)? - before),
    };

    let manifest = ended["ExportManifest"].as_str().context("no manifest")?;
    let began = Instant::now();
    let import = json!({
        "S3BucketSource": {
            "S3Bucket": BUCKET,
            "S3KeyPrefix": manifest.replace("manifest-summary.json", "data/"),
        },
        "InputFormat": "DYNAMODB_JSON",
        "InputCompressionType": "GZIP",
        "TableCreationParameters": table("imported"),
    });
    let begun = client.call_until_ok("ImportTable", &import, SHORT).await?;
    let described = json!({"ImportArn": begun["ImportTableDescription"]["ImportArn"]});
    let ended = until(client, "DescribeImport", &described, |answer| {
        answer["ImportTableDescription"]["ImportStatus"] == "COMPLETED"
    })
    .await?;
    let ended = &ended["ImportTableDescription"];
    let import = Done {
        name: "import of the same files".to_owned(),
        items: ended["ImportedItemCount"].as_u64().context("no number of items")?,
        seconds: began.elapsed().as_secs_f64(),
        files_mib: None,
    };
    ensure!(import.items == export.items, "{} of {} items", import.items, export.items);
    Ok([export, import])
}

fn report(
    written: &Done,
    restored: &[Done],
    [export, import]: &[Done; 2],
    rows: &[Row],
) -> Result<String> {
    let mut report = String::from("# Backups\n\n");
    writeln!(
        report,
        "One node (`serve`, signatures verified) with a folder as its backup store, items of 90 bytes, everything on one \
         machine and in one run by `cargo xtask bench backup`, on {}.\n",
        machine::describe()
    )?;
    report.push_str("| | items | seconds | items per second | files, MiB |\n");
    report.push_str("| --- | --- | --- | --- | --- |\n");
    for done in std::iter::once(written).chain(restored).chain([export, import]) {
        let Done { name, items, seconds, files_mib } = done;
        let files = files_mib.map(|mib| format!("{mib:.0}")).unwrap_or_default();
        writeln!(report, "| {name} | {items} | {seconds:.1} | {:.0} | {files} |", done.rate())?;
    }
    let times = import.rate() / written.rate();
    writeln!(report, "\nAn import is {times:.1} times as fast as BatchWriteItem.")?;
    writeln!(
        report,
        "\nClients of the same table at {CONNECTIONS} connections, with values of 1 KB: during a whole backup, from CreateBackup until it is \
         AVAILABLE, and for as long without one; also while the table has point-in-time recovery. Medians of {} rounds. Of a backup that takes \
         longer, the first {} seconds are measured.\n",
        rows.first().map_or(0, |row| row.with.len()),
        MEASURED_MAX.as_secs()
    )?;
    report.push_str("| | per second | median, us | 99 %, us | the backup took, s |\n");
    report.push_str("| --- | --- | --- | --- | --- |\n");
    for row in rows {
        let took = format!("{:.1}", median(row.seconds.iter().copied()));
        for (when, rounds, took) in [
            ("without a backup", &row.without, ""),
            ("with a backup", &row.with, took.as_str()),
            ("with recovery", &row.recovery, ""),
        ] {
            let (rate, median, high) = (rate(rounds), micros(rounds, 0.5), micros(rounds, 0.99));
            writeln!(
                report,
                "| {}, {when} | {rate:.0} | {median:.0} | {high:.0} | {took} |",
                row.operation
            )?;
        }
    }
    report.push('\n');
    for row in rows {
        let lost = |rounds| 100.0 * (1.0 - rate(rounds) / rate(&row.without));
        let (backup, recovery) = (lost(&row.with), lost(&row.recovery));
        writeln!(
            report,
            "A backup costs {backup:.1} % of {}. Recovery costs {recovery:.1} %.",
            row.operation
        )?;
    }
    Ok(report)
}

fn rate(rounds: &[Measured]) -> f64 {
    median(rounds.iter().map(|round| round.rate))
}

fn micros(rounds: &[Measured], quantile: f64) -> f64 {
    #[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
    median(rounds.iter().map(|round| round.latency.value_at_quantile(quantile) as f64 / 1_000.0))
}

/// An item of 90 bytes that no compression makes much smaller.
fn item(number: u64) -> Value {
    let mut random = StdRng::seed_from_u64(number);
    let value: String = (0..4).map(|_| format!("{:016x}", random.random::<u64>())).collect();
    let mut item = large_table::key(number);
    item["v"] = json!({"S": value});
    item
}
