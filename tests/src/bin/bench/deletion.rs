//! Deleting a large table: how long it takes until its space is back, and whether another table notices.
//!
//! One node deletes a table of a tenth of the items first, then one of all of them, so that the report shows whether the time
//! grows with the number of items or faster.

use std::fmt::Write as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::join_all;
use hdrhistogram::Histogram;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use stator_tests::client::{Answer, Client};
use tokio::runtime::Runtime;
use tokio::time::{Instant, sleep};

use crate::machine;
use crate::scale::{disk_mib, key, load};
use crate::servers::{Endpoint, Servers};

/// The table that is used while others are deleted, and its items.
const OTHER: &str = "other";
const OTHER_ITEMS: u64 = 10_000;
/// Clients of that table, each with one request in flight.
const CLIENTS: u64 = 8;
/// The space counts as back when no more than this share of it is still taken. The other table's own writes need some.
const LEFT_OVER: f64 = 0.1;
/// For the space to come back. Ten million items take minutes where the time grows with their number.
const LIMIT: Duration = Duration::from_secs(2 * 3600);
/// The engine goes on compacting after a table is loaded. It is done when its files keep their size for so long.
const QUIET: Duration = Duration::from_secs(5);
const QUIET_LIMIT: Duration = Duration::from_secs(600);

/// One table that was loaded and deleted.
struct Deletion {
    items: u64,
    /// What its files took on the disk.
    size_mib: f64,
    /// From the call of DeleteTable until the name was free.
    gone: Duration,
    /// From the call of DeleteTable until the space was back.
    back: Duration,
    /// The other table just before the deletion, and until the space was back.
    before: Latencies,
    during: Latencies,
}

/// How long the other table took to answer, in microseconds.
struct Latencies {
    reads: Histogram<u64>,
    writes: Histogram<u64>,
    failures: u64,
    first_failure: Option<String>,
}

/// Deletes both tables and prints the report. Before each deletion the other table is measured for `duration`.
pub(crate) fn run(runtime: &Runtime, bin: &Path, items: u64, duration: Duration) -> Result<()> {
    let folder = tempfile::tempdir().context("no temporary folder")?;
    let servers = runtime.block_on(Servers::start_single(bin, folder.path()))?;
    let endpoint = servers.all().first().context("no node")?;
    let volume = folder.path().join(format!("serve-{}", endpoint.address.port()));
    let files = volume.join("engine/trees");
    runtime.block_on(load(endpoint, OTHER, OTHER_ITEMS, item))?;
    let mut deletions = Vec::new();
    for items in [items / 10, items] {
        eprintln!("loading and deleting {items} items");
        deletions.push(runtime.block_on(load_and_delete(endpoint, &files, items, duration))?);
    }
    let report = report(&deletions)?;
    println!("{report}");
    Ok(())
}

/// An item of 90 bytes that no compression makes much smaller.
pub(crate) fn item(number: u64) -> Value {
    let mut random = StdRng::seed_from_u64(number);
    let value: String = (0..4).map(|_| format!("{:016x}", random.random::<u64>())).collect();
    let mut item = key(number);
    item["v"] = json!({"S": value});
    item
}

async fn load_and_delete(
    endpoint: &Endpoint,
    files: &Path,
    items: u64,
    duration: Duration,
) -> Result<Deletion> {
    let client = endpoint.client();
    let table = format!("deleted-{items}");
    let without = quiet_size_mib(files).await?;
    load(endpoint, &table, items, item).await?;
    let size_mib = quiet_size_mib(files).await? - without;
    let pause = async {
        sleep(duration).await;
        Ok(())
    };
    let (before, ()) = measure_until(&client, pause).await?;
    let goal_mib = without + size_mib * LEFT_OVER;
    let deletion = delete(&client, &table, files, goal_mib);
    let (during, (gone, back)) = measure_until(&client, deletion).await?;
    Ok(Deletion { items, size_mib, gone, back, before, during })
}

/// Waits until the engine has nothing left to compact, and gives the size of its files.
async fn quiet_size_mib(files: &Path) -> Result<f64> {
    let began = Instant::now();
    let (mut size, mut since) = (disk_mib(files)?, Instant::now());
    while since.elapsed() < QUIET && began.elapsed() < QUIET_LIMIT {
        sleep(Duration::from_millis(250)).await;
        let now = disk_mib(files)?;
        if (now - size).abs() > 1.0 {
            (size, since) = (now, Instant::now());
        }
    }
    Ok(size)
}

/// Deletes a table. Tells after which time its name was free, and after which the engine's files had shrunk to `goal_mib`.
async fn delete(
    client: &Client,
    table: &str,
    files: &Path,
    goal_mib: f64,
) -> Result<(Duration, Duration)> {
    let request = json!({"TableName": table});
    let began = Instant::now();
    client.call_until_ok("DeleteTable", &request, LIMIT).await?;
    loop {
        match client.call("DescribeTable", &request).await {
            Answer::Refused { code, .. } if code == "ResourceNotFoundException" => break,
            other => ensure!(began.elapsed() < LIMIT, "{table} is still there: {other:?}"),
        }
        sleep(Duration::from_millis(10)).await;
    }
    let gone = began.elapsed();
    loop {
        let size_mib = disk_mib(files)?;
        if size_mib <= goal_mib {
            return Ok((gone, began.elapsed()));
        }
        ensure!(
            began.elapsed() < LIMIT,
            "{size_mib:.0} MiB are still taken, and {goal_mib:.0} MiB were expected"
        );
        sleep(Duration::from_millis(100)).await;
    }
}

/// Reads and writes the other table until `until` is over.
async fn measure_until<T>(
    client: &Client,
    until: impl Future<Output = Result<T>>,
) -> Result<(Latencies, T)> {
    let stop = AtomicBool::new(false);
    let clients = join_all((0..CLIENTS).map(|number| use_other_table(client, number, &stop)));
    let until = async {
        let ended = until.await;
        stop.store(true, Ordering::Relaxed);
        ended
    };
    let (ended, parts) = tokio::join!(until, clients);
    let mut all = Latencies::new()?;
    for part in parts {
        all.add(part?)?;
    }
    Ok((all, ended?))
}

/// Overwrites one item after the other and reads each once, until `stop` is set.
async fn use_other_table(client: &Client, first: u64, stop: &AtomicBool) -> Result<Latencies> {
    let mut seen = Latencies::new()?;
    for turn in (first..).step_by(usize::try_from(CLIENTS)?) {
        let key = key(turn % OTHER_ITEMS);
        let mut item = item(turn + OTHER_ITEMS);
        item["pk"] = key["pk"].clone();
        let put = json!({"TableName": OTHER, "Item": item});
        let get = json!({"TableName": OTHER, "Key": key});
        for (operation, body) in [("PutItem", put), ("GetItem", get)] {
            if stop.load(Ordering::Relaxed) {
                return Ok(seen);
            }
            let sent = Instant::now();
            let answer = client.call(operation, &body).await;
            let micros = u64::try_from(sent.elapsed().as_micros())?;
            match answer {
                Answer::Ok(_) if operation == "PutItem" => seen.writes.record(micros)?,
                Answer::Ok(_) => seen.reads.record(micros)?,
                other => {
                    seen.failures += 1;
                    seen.first_failure.get_or_insert_with(|| format!("{operation}: {other:?}"));
                }
            }
        }
    }
    Ok(seen)
}

impl Latencies {
    fn new() -> Result<Self> {
        let histogram = || Histogram::new(3).context("no histogram");
        Ok(Self { reads: histogram()?, writes: histogram()?, failures: 0, first_failure: None })
    }

    fn add(&mut self, other: Self) -> Result<()> {
        self.reads.add(&other.reads).context("histograms differ")?;
        self.writes.add(&other.writes).context("histograms differ")?;
        self.failures += other.failures;
        self.first_failure = self.first_failure.take().or(other.first_failure);
        Ok(())
    }

    /// The cells of a row: median, 99 % and longest, of reads and of writes, in milliseconds; then how many requests failed.
    fn cells(&self) -> String {
        let millis = |micros: u64| Duration::from_micros(micros).as_secs_f64() * 1_000.0;
        let of = |times: &Histogram<u64>| {
            let (median, high) = (times.value_at_quantile(0.5), times.value_at_quantile(0.99));
            format!("{:.1} | {:.1} | {:.0}", millis(median), millis(high), millis(times.max()))
        };
        format!("{} | {} | {}", of(&self.reads), of(&self.writes), self.failures)
    }
}

fn report(deletions: &[Deletion]) -> Result<String> {
    let mut report = String::from("# Deleting a table\n\n");
    writeln!(
        report,
        "One node (`serve`, signatures verified) deletes two tables with items of 90 bytes, one after the other, while \
         {CLIENTS} clients read and write another table; by `cargo xtask bench --delete`, on {}.",
        machine::describe()
    )?;
    writeln!(
        report,
        "The space is back when the engine's files have lost nine tenths of what the table had added to them. \
         Files that hold only the table's items go at once. The other items wait for a compaction, so a small table can take longer \
         than a large one.\n"
    )?;
    report.push_str("| items | on disk, MiB | name free after, s | space back after, s |\n");
    report.push_str("| --- | --- | --- | --- |\n");
    for deletion in deletions {
        let Deletion { items, size_mib, gone, back, .. } = deletion;
        let (gone, back) = (gone.as_secs_f64(), back.as_secs_f64());
        writeln!(report, "| {items} | {size_mib:.0} | {gone:.1} | {back:.1} |")?;
    }
    if let [few, many] = deletions {
        let times = many.back.as_secs_f64() / few.back.as_secs_f64();
        writeln!(
            report,
            "\nTen times the items took {times:.1} times as long; 100 would mean that the time grows with their square."
        )?;
    }
    report.push_str("\nThe other table, in milliseconds:\n\n");
    report.push_str("| | reads, median | 99 % | longest | writes, median | 99 % | longest | failed requests |\n");
    report.push_str("| --- | --- | --- | --- | --- | --- | --- | --- |\n");
    for deletion in deletions {
        let items = deletion.items;
        writeln!(report, "| before {items} items are deleted | {} |", deletion.before.cells())?;
        writeln!(report, "| while {items} items are deleted | {} |", deletion.during.cells())?;
    }
    for latencies in deletions.iter().flat_map(|deletion| [&deletion.before, &deletion.during]) {
        if let Some(failure) = &latencies.first_failure {
            writeln!(report, "\nA request failed: `{failure}`")?;
        }
    }
    Ok(report)
}
