//! The latency of one request after another, as the SDKs and DAX clients for Python, JavaScript and Java see it.
//!
//! Each language has a program in `tests/dax`. It reads orders from its standard input, one in a line: `CLIENT OPERATION SECONDS`.
//! It then repeats the operation for that time, and prints a line with the word `latencies` and each latency in microseconds.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use serde_json::json;
use stator_tests::node_processes::root_key;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use crate::servers::{Endpoint, START_LIMIT, Servers, table};
use crate::{Options, item, machine, median};

const TABLE: &str = "bench";
/// The programs read the items `read-0` to `read-99`, and write `written-0` to `written-99`.
const KEYS: usize = 100;
/// The heading of each column, and the order that measures it.
const COLUMNS: [(&str, &str); 4] = [
    ("PutItem", "database put"),
    ("GetItem", "database get"),
    ("a hit over HTTP", "cache get"),
    ("a hit with the DAX client", "dax get"),
];
/// These rounds do not count. The JIT compilers of Java and JavaScript need them.
const WARM_UP_ROUNDS: usize = 2;

/// The program of one language. It is killed when this is dropped.
struct Worker {
    orders: ChildStdin,
    lines: Lines<BufReader<ChildStdout>>,
    _child: Child,
}

pub(crate) async fn run(options: &Options, language: &str) -> Result<()> {
    let folder = tempfile::tempdir().context("no temporary folder")?;
    let servers = Servers::none(&options.bin_dir, folder.path())?;
    let nodes = servers.nodes(3, &[], None).await?;
    let cache = servers.proxy(&nodes, &["--item-ttl-millis=0"]).await?;
    fill(&cache).await?;
    let cells = Worker::start(&options.sdk_program, &nodes[0], &cache)?.cells(options).await?;
    println!(
        "p50/p99 in µs, as medians of {} rounds of {:?}, on {}.\n\n| SDK | {} |\n|---|---|---|---|---|",
        options.rounds,
        options.seconds,
        machine::describe(),
        COLUMNS.map(|(heading, _)| heading).join(" | "),
    );
    println!("| {language} | {} |\n", cells.join(" | "));
    Ok(())
}

/// Writes the items that the programs read. The cache keeps each.
async fn fill(cache: &Endpoint) -> Result<()> {
    let client = cache.client();
    client.call_until_ok("CreateTable", &table(TABLE), START_LIMIT).await?;
    for number in 0..KEYS {
        let mut item = item(number);
        item["pk"] = json!({"S": format!("read-{number}")});
        let put = json!({"TableName": TABLE, "Item": item});
        client.call_until_ok("PutItem", &put, START_LIMIT).await?;
    }
    Ok(())
}

impl Worker {
    fn start(command: &[String], node: &Endpoint, cache: &Endpoint) -> Result<Self> {
        let (program, arguments) = command.split_first().context("no program")?;
        let mut child = Command::new(program)
            .args(arguments)
            .args([node.address.to_string(), cache.address.to_string()])
            .env("AWS_ACCESS_KEY_ID", root_key().id)
            .env("AWS_SECRET_ACCESS_KEY", root_key().secret)
            .env_remove("AWS_SESSION_TOKEN")
            .env_remove("AWS_PROFILE")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start {program}"))?;
        let orders = child.stdin.take().context("no standard input")?;
        let lines = BufReader::new(child.stdout.take().context("no standard output")?).lines();
        Ok(Self { orders, lines, _child: child })
    }

    /// Returns the p50 and p99 of each column.
    async fn cells(mut self, options: &Options) -> Result<[String; COLUMNS.len()]> {
        let mut columns = COLUMNS.map(|_| Vec::new());
        for round in 0..WARM_UP_ROUNDS + options.rounds {
            for ((_, order), rounds) in COLUMNS.iter().zip(&mut columns) {
                let latencies = self.latencies(order, options.seconds);
                let answer = tokio::time::timeout(options.seconds + START_LIMIT, latencies).await;
                let mut latencies = answer.with_context(|| format!("`{order}` hangs"))??;
                latencies.sort_by(f64::total_cmp);
                if round >= WARM_UP_ROUNDS {
                    rounds.push([50, 99].map(|percent| latencies[latencies.len() * percent / 100]));
                }
            }
        }
        Ok(columns.map(|rounds| {
            let [p50, p99] = [0, 1].map(|at| median(rounds.iter().map(|round| round[at])));
            format!("{p50:.0}/{p99:.0}")
        }))
    }

    /// Returns at least one latency, in microseconds.
    async fn latencies(&mut self, order: &str, duration: Duration) -> Result<Vec<f64>> {
        let line = format!("{order} {}\n", duration.as_secs_f64());
        self.orders.write_all(line.as_bytes()).await?;
        // A client's library may print other lines.
        while let Some(line) = self.lines.next_line().await? {
            if let Some(numbers) = line.strip_prefix("latencies ") {
                return numbers.split(' ').map(|number| Ok(number.parse()?)).collect();
            }
        }
        bail!("the program has ended during `{order}`")
    }
}
