//! Measures a case on PostgreSQL, with pgbench at the primary.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use stator_workloads::PgbenchReport;

use super::Sample;
use super::cases::{Case, WARM_UP};
use super::cluster::Cluster;
use super::plans::Plan;

/// Scripts number their new rows from the variable `serial`. The measured run begins far behind the numbers of the warm-up.
const SERIAL_AFTER_WARM_UP: u64 = 1_000_000_000;

pub(super) async fn measure(cluster: &Cluster, case: Case, duration: Duration) -> Result<Sample> {
    let plan = Plan::of(case);
    let mut variables: Vec<_> =
        plan.variables.iter().map(|(name, value)| format!("{name}={value}")).collect();
    variables.push(format!("clients={}", plan.clients));
    cluster.psql(plan.section("setup")?, &variables).await?;
    let warm_up = run(cluster, &plan, &variables, 0, WARM_UP).await?;

    let completed_before = completed(cluster, &plan).await?;
    let before = cluster.processor_time().await?;
    let report = run(cluster, &plan, &variables, SERIAL_AFTER_WARM_UP, duration).await?;
    let used = cluster.processor_time().await? - before;

    let mut requests = completed(cluster, &plan).await? - completed_before;
    for (at, script) in plan.scripts.iter().enumerate() {
        requests += report.transactions[at] * script.requests;
        let runs = warm_up.transactions[at] + report.transactions[at];
        variables.push(format!("{}={runs}", script.name));
    }
    let check = plan.section("check")?;
    ensure!(cluster.psql(check, &variables).await? == "t", "the rows do not satisfy {check}");
    let seconds = report.transactions.iter().sum::<u64>() as f64 / report.rate;
    Sample::new(requests, seconds, used)
}

/// Returns the requests so far that only the rows can count, because their script may end without effect.
async fn completed(cluster: &Cluster, plan: &Plan) -> Result<u64> {
    let Ok(query) = plan.section("completed") else { return Ok(0) };
    Ok(cluster.psql(query, &[]).await?.parse()?)
}

async fn run(
    cluster: &Cluster,
    plan: &Plan,
    variables: &[String],
    serial: u64,
    duration: Duration,
) -> Result<PgbenchReport> {
    let mut pgbench = cluster.client("pgbench");
    // It has one thread, like the load generator of the other side.
    pgbench.args(["--no-vacuum", "--protocol=prepared", "--jobs=1"]);
    pgbench.arg(format!("--client={}", plan.clients));
    pgbench.arg(format!("--time={}", duration.as_secs_f64().ceil()));
    pgbench.arg(format!("--define=serial={serial}"));
    pgbench.args(variables.iter().map(|variable| format!("--define={variable}")));
    for script in &plan.scripts {
        let file = cluster.write(script.name, plan.section(script.name)?)?;
        pgbench.arg(format!("--file={file}@{}", script.weight));
    }
    let text = Cluster::output(pgbench, duration).await?;
    let report: PgbenchReport = text.parse().with_context(|| text.clone())?;
    ensure!(report.transactions.len() == plan.scripts.len(), "a script is missing from {text}");
    Ok(report)
}
