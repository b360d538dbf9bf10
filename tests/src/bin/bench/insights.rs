//! The cost of contributor insights. They are switched on and off for one table, so each ratio compares adjacent periods of the
//! same processes.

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
    println!("| operation | off, requests/s | on, requests/s | median ratio |\n|---|---|---|---|");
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
            let ratio = median(pairs.map(|(off, on)| on.rate / off.rate));
            println!("| {} | {:.0} | {:.0} | {ratio:.3} |", off.name, off.rate(), on.rate());
        }
    }
    Ok(())
}

async fn switch(servers: &Servers, action: &str) -> Result<()> {
    let request = json!({"TableName": "bench", "ContributorInsightsAction": action});
    for endpoint in servers.stores() {
        endpoint.client().call_until_ok("UpdateContributorInsights", &request, START_LIMIT).await?;
    }
    Ok(())
}
