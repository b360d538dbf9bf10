//! Many clients on few items: updates and orders of one item, and transactions on four accounts. The nodes are a round trip of 2 ms apart.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use stator_tests::applications::{Nodes, Running};
use stator_tests::client::{Answer, Client, get};
use stator_workloads::{Settings, Workload};
use tokio::time::{Instant, sleep};

use crate::servers::{Endpoint, START_LIMIT, Servers, table};
use crate::{CONNECTIONS_MAX, Options, machine, median};

const ONE_WAY: Duration = Duration::from_millis(1);
/// A preferred node asks for its leadership within six seconds.
const SETTLED_AFTER: Duration = Duration::from_secs(7);
const ACCOUNTS: usize = 4;
const TABLE: &str = "accounts";
/// The counters of the nodes that a row reports.
const METRICS: [&str; 3] =
    ["leader_changes_total", "applied_commands_total", "applied_entries_total"];

#[derive(Clone, Copy)]
enum Subject {
    /// The workload `counter`.
    Counter,
    /// The workload `transfers`, whose clients read two accounts, and write them if their versions still hold.
    VersionedTransfers,
    /// Transactions that add to one account and subtract from another, without a read.
    Transfers,
    /// Transactions that subtract from one stock item, and add to an order of their own.
    Orders,
}

impl Subject {
    fn name(self) -> &'static str {
        match self {
            Self::Counter => "updates of one item",
            Self::VersionedTransfers => "transfers that read and check versions",
            Self::Transfers => "transfers that add and subtract",
            Self::Orders => "orders of one stock item",
        }
    }
}

/// Commits and refusals, each per second.
type Rates = [f64; 2];

pub(crate) async fn run(options: &Options) -> Result<()> {
    let mut subjects =
        vec![Subject::Counter, Subject::Orders, Subject::Transfers, Subject::VersionedTransfers];
    subjects.retain(|subject| options.selects(subject.name()));
    ensure!(!subjects.is_empty(), "no row's name contains a text of --only");
    let folder = tempfile::tempdir().context("no temporary folder")?;
    let servers = Servers::none(&options.bin_dir, folder.path())?;
    // This setting has no quota for a partition.
    let nodes = servers.nodes(3, &["--throttling=configured"], Some(ONE_WAY)).await?;
    nodes[0].client().call_until_ok("CreateTable", &table(TABLE), START_LIMIT).await?;
    await_settled_leaders(&nodes).await?;
    println!(
        "| row | clients | commits/s | to one client | refusals/s | commands in an entry | leader changes |"
    );
    println!("|---|---|---|---|---|---|---|");
    for subject in subjects {
        let mut of_one = None;
        for clients in [1, CONNECTIONS_MAX] {
            let before = metrics(&nodes).await?;
            let rounds = match subject {
                Subject::Counter => workload(&nodes, Workload::Counter, clients, options).await?,
                Subject::VersionedTransfers => {
                    workload(&nodes, Workload::Transfers, clients, options).await?
                }
                Subject::Transfers => transfers(&nodes, clients, any_two, options).await?,
                Subject::Orders => transfers(&nodes, clients, stock_and_order, options).await?,
            };
            let after = metrics(&nodes).await?;
            let [changes, commands, entries] = [0, 1, 2].map(|at| (after[at] - before[at]) as f64);
            let [commits, refusals] = [0, 1].map(|at| median(rounds.iter().map(|it| it[at])));
            let (ratio, sharing) = (commits / *of_one.get_or_insert(commits), commands / entries);
            println!(
                "| {} | {clients} | {commits:.0} | {ratio:.2} | {refusals:.0} | {sharing:.1} | {changes} |",
                subject.name()
            );
        }
    }
    Ok(())
}

/// Returns the sums of [`METRICS`] over all nodes. Each node counts each change of a leader.
async fn metrics(nodes: &[Endpoint]) -> Result<[u64; 3]> {
    let mut sums = [0; 3];
    for node in nodes {
        let (_, page) = get(node.metrics.as_ref().context("a node without metrics")?).await?;
        for (sum, name) in sums.iter_mut().zip(METRICS) {
            *sum += machine::counter(&page, name).with_context(|| format!("no metric {name}"))?;
        }
    }
    Ok(sums)
}

/// Waits until a new cluster has handed its groups to their preferred leaders, so that the rows count no such change.
async fn await_settled_leaders(nodes: &[Endpoint]) -> Result<()> {
    for _ in 0..10 {
        let [before, ..] = metrics(nodes).await?;
        sleep(SETTLED_AFTER).await;
        if metrics(nodes).await?[0] == before {
            return Ok(());
        }
    }
    bail!("the leaders of an idle cluster keep changing")
}

/// Runs a workload with every answer checked. Returns the rates of each round, after one round of warm-up.
async fn workload(
    nodes: &[Endpoint],
    workload: Workload,
    clients: usize,
    options: &Options,
) -> Result<Vec<Rates>> {
    let nodes = Nodes::new(nodes.iter().map(Endpoint::client).collect());
    let settings = Settings { clients, items: ACCOUNTS, ..Settings::new(workload, clients as u64) };
    let writes_of_commit = if workload == Workload::Transfers { 2 } else { 1 };
    let running = Running::start(&nodes, &[settings]).await?;
    let (progress, mut rounds) = (running.progress(), Vec::new());
    sleep(options.seconds).await;
    for _ in 0..options.rounds {
        let (before, began) = (progress.totals(), Instant::now());
        sleep(options.seconds).await;
        let after = progress.totals();
        let commits = (after.writes - before.writes) / writes_of_commit;
        rounds.push(rates([commits, after.refusals - before.refusals], began));
    }
    running.stop_and_verify(&nodes).await?;
    Ok(rounds)
}

/// Chooses the account to subtract from, and the one to add to.
type Choice = fn(&mut StdRng) -> [usize; 2];

fn any_two(random: &mut StdRng) -> [usize; 2] {
    let from = random.random_range(0..ACCOUNTS);
    [from, (from + random.random_range(1..ACCOUNTS)) % ACCOUNTS]
}

/// There are so few orders that one page of a Scan has all accounts.
fn stock_and_order(random: &mut StdRng) -> [usize; 2] {
    [0, random.random_range(ACCOUNTS..5_000)]
}

/// Returns the rates of each round of transfers without a read, after one round of warm-up.
async fn transfers(
    nodes: &[Endpoint],
    clients: usize,
    choose: Choice,
    options: &Options,
) -> Result<Vec<Rates>> {
    let clients = Vec::from_iter(nodes.iter().map(Endpoint::client).cycle().take(clients));
    let (mut seeds, mut rounds) = (StdRng::seed_from_u64(clients.len() as u64), Vec::new());
    for _ in 0..=options.rounds {
        let began = Instant::now();
        let running = clients.iter().map(|client| {
            transfer_until(
                client,
                choose,
                StdRng::seed_from_u64(seeds.random()),
                began + options.seconds,
            )
        });
        let counts = futures::future::try_join_all(running).await?;
        rounds.push(rates([0, 1].map(|at| counts.iter().map(|it| it[at]).sum()), began));
    }
    let scan = json!({"TableName": TABLE, "ConsistentRead": true});
    let accounts = clients[0].call_until_ok("Scan", &scan, START_LIMIT).await?;
    let balance = |item: &Value| item["balance"]["N"].as_str()?.parse::<i64>().ok();
    let sum: Option<i64> = accounts["Items"].as_array().into_iter().flatten().map(balance).sum();
    ensure!(sum == Some(0), "the accounts are out of balance: {accounts}");
    Ok(rounds.split_off(1))
}

/// Returns the commits and the refusals of one client. Each transaction has a token, as those of SDKs do.
async fn transfer_until(
    client: &Client,
    choose: Choice,
    mut random: StdRng,
    until: Instant,
) -> Result<[u64; 2]> {
    let add = |account: usize, amount: &str| {
        json!({"Update": {
            "TableName": TABLE,
            "Key": {"pk": {"S": format!("account-{account}")}, "sk": {"S": "0"}},
            "UpdateExpression": "ADD balance :amount",
            "ExpressionAttributeValues": {":amount": {"N": amount}},
        }})
    };
    let (mut commits, mut refusals) = (0, 0);
    while Instant::now() < until {
        let [from, to] = choose(&mut random);
        let actions = [add(from, "-1"), add(to, "1")];
        let token = format!("{:x}", random.random::<u128>());
        let body = json!({"TransactItems": actions, "ClientRequestToken": token});
        match client.call("TransactWriteItems", &body).await {
            Answer::Ok(_) => commits += 1,
            Answer::Refused { .. } => refusals += 1,
            other => bail!("a transfer has failed: {other:?}"),
        }
    }
    Ok([commits, refusals])
}

fn rates(counts: [u64; 2], began: Instant) -> Rates {
    counts.map(|count| count as f64 / began.elapsed().as_secs_f64())
}
