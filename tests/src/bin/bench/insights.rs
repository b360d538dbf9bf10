//! The cost of contributor insights. They are switched on and off for one table, so each ratio compares adjacent periods of the
//! same processes. A machine's speed drifts, so many short rounds give a narrower interval than a few long ones.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use serde_json::json;
use tokio::runtime::Runtime;

use crate::access::measure;
use crate::servers::{START_LIMIT, Servers};
use crate::{CONNECTIONS_MAX, median, prepare, rows};

pub(crate) fn run(
    runtime: &Runtime,
    bin: &Path,
    (rounds, duration): (usize, Duration),
) -> Result<()> {
    println!(
        "| operation | off, requests/s | on, requests/s | ratio, with its 95 % interval |\n|---|---|---|---|"
    );
    for nodes in [1, 3] {
        let folder = tempfile::tempdir()?;
        let servers = runtime.block_on(Servers::start_plain(bin, folder.path(), nodes))?;
        runtime.block_on(prepare(&servers))?;
        let busy = || rows(&servers).into_iter().filter(|row| row.connections == CONNECTIONS_MAX);
        for (mut off, mut on) in busy().zip(busy()) {
            for round in 0..rounds {
                let mut sides = [("DISABLE", &mut off), ("ENABLE", &mut on)];
                sides.rotate_left(round % 2);
                for (action, row) in sides {
                    runtime.block_on(switch(&servers, action))?;
                    measure(row, duration)?;
                }
            }
            let pairs = off.rounds.iter().zip(&on.rounds);
            let ratios: Vec<_> = pairs.map(|(off, on)| on.rate / off.rate).collect();
            let (ratio, (low, high)) = (median(ratios.iter().copied()), median_interval(ratios));
            let (name, off, on) = (&off.name, off.rate(), on.rate());
            println!("| {name} | {off:.0} | {on:.0} | {ratio:.3} ({low:.3} to {high:.3}) |");
        }
    }
    Ok(())
}

/// The confidence interval of a median by the sign test: about √n ranks to each side.
fn median_interval(mut values: Vec<f64>) -> (f64, f64) {
    values.sort_by(f64::total_cmp);
    let rank = (values.len() / 2).saturating_sub(values.len().isqrt() + 1);
    let (low, high) = (values.get(rank), values.iter().rev().nth(rank));
    (low.copied().unwrap_or(f64::NAN), high.copied().unwrap_or(f64::NAN))
}

async fn switch(servers: &Servers, action: &str) -> Result<()> {
    let request = json!({"TableName": "bench", "ContributorInsightsAction": action});
    for endpoint in servers.stores() {
        endpoint.client().call_until_ok("UpdateContributorInsights", &request, START_LIMIT).await?;
    }
    Ok(())
}
