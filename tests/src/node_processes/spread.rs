//! Waiting until a cluster has its members, and they have all their copies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use http::Method;
use stator_admin_api::ClusterStatus;
use tokio::time::{Instant, sleep};

use super::NodeProcesses;
use crate::client::Client;

impl NodeProcesses {
    /// The cluster as one node sees it.
    ///
    /// # Errors
    /// If the node does not answer.
    pub async fn status(&self, number: usize) -> Result<ClusterStatus> {
        status_of(&self.admin(number)).await
    }

    /// Waits until the cluster has just these nodes, every group is whole, and the copies are spread evenly. The last of the nodes
    /// is asked.
    ///
    /// # Errors
    /// After `limit`, with what is missing.
    pub async fn wait_spread(&self, nodes: &[usize], limit: Duration) -> Result<()> {
        let witness = self.admin(*nodes.last().context("no nodes")?);
        let names = nodes.iter().map(|number| format!("node-{number}")).collect();
        wait_spread(&witness, &names, limit).await
    }
}

pub(crate) async fn status_of(admin: &Client) -> Result<ClusterStatus> {
    let status = admin.admin(Method::GET, "/v1/cluster").await?;
    serde_json::from_value(status).context("no status of a cluster")
}

pub(crate) async fn wait_spread(
    admin: &Client,
    names: &BTreeSet<String>,
    limit: Duration,
) -> Result<()> {
    let start = Instant::now();
    loop {
        let Err(missing) = status_of(admin).await.and_then(|status| check_spread(&status, names))
        else {
            return Ok(());
        };
        ensure!(start.elapsed() < limit, "{missing}");
        sleep(Duration::from_millis(200)).await;
    }
}

fn check_spread(status: &ClusterStatus, names: &BTreeSet<String>) -> Result<()> {
    let listed: BTreeSet<String> = status.nodes.iter().map(|node| node.name.clone()).collect();
    ensure!(listed == *names, "the nodes are {listed:?}");
    let wanted = if names.len() < 3 { 1 } else { 3 };
    let mut copies: BTreeMap<String, usize> = names.iter().map(|name| (name.clone(), 0)).collect();
    for group in &status.groups {
        let voters: BTreeSet<String> =
            group.voters.iter().map(|voter| voter.name.clone()).collect();
        let is_whole = group.leader.is_some() && !group.under_replicated;
        let is_placed = voters.len() == wanted && voters.is_subset(names);
        ensure!(is_whole && is_placed, "a group is {group:?}");
        // Placement does not count the meta group.
        let count = usize::from(group.group_id != 0);
        voters.into_iter().for_each(|voter| *copies.entry(voter).or_default() += count);
    }
    let (least, most) = (copies.values().min(), copies.values().max());
    ensure!(most.copied() <= least.map(|least| least + 1), "the copies are {copies:?}");
    Ok(())
}
