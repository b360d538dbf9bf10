//! `stator drain`: takes the leaderships off a storage node, or also its replicas.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use stator_admin_api::{ClusterStatus, DrainLeadersResponse, Leaving};
use stator_client::maintenance::nodes::{self, Departure};
use stator_client::{Client, RetryPolicy};
use tokio::time::{Instant, sleep};

use super::{cluster_of, require_node};
use crate::config::DrainOptions;
use crate::output::{counted, print, say};
use crate::overview::groups_led_by;
use crate::target::Target;

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A handover takes milliseconds, and an election that it has lost some seconds.
const HANDOVER_MAX: Duration = Duration::from_secs(30);

pub(crate) async fn run(target: &Target, options: DrainOptions) -> Result<ExitCode> {
    let DrainOptions { node, replicas, no_wait, cancel } = options;
    let commands = target.commands();
    if let Some((installation, kubectl)) = target.installation.as_ref().zip(commands.kubectl)
        && (replicas || cancel)
    {
        bail!(
            "on Kubernetes the manifest sets the number of nodes. Change `racks` or \
             `nodesPerRack`, and the operator moves the data: {kubectl} edit storagecluster {}",
            installation.name()
        );
    }
    let link = target.link(RetryPolicy::Short).await?;
    let admin = &link.admin;
    let cluster = cluster_of(admin).await?;
    require_node(&cluster, &node)?;
    let done = if cancel {
        nodes::keep(admin, &node).await?
    } else if replicas {
        let cancel = format!("{} drain {node} --cancel", commands.stator);
        move_replicas(admin, &node, no_wait, &cancel).await?
    } else if cluster.nodes.len() == 1 {
        bail!("{node} is the only node: no other one can lead");
    } else {
        move_leaders(admin, &node).await?
    };
    print(&format!("{done}\n")).await?;
    Ok(ExitCode::SUCCESS)
}

async fn move_leaders(admin: &Client, node: &str) -> Result<String> {
    let until = Instant::now() + HANDOVER_MAX;
    let mut moved = 0;
    loop {
        let path = format!("/v1/nodes/{node}/drain-leaders");
        let drained = admin.post::<DrainLeadersResponse>(&path, Vec::new()).await;
        moved += drained.with_context(|| format!("{node} cannot be drained"))?.moved_leaders;
        let cluster: ClusterStatus = admin.get("/v1/cluster").await?;
        let left = groups_led_by(&cluster, node);
        if left == 0 {
            let warning = match cluster.not_ready_beside(node).0.as_slice() {
                [] => "You can restart it now".to_owned(),
                away => format!("Do not stop it while {} is not ready", away.join(" or ")),
            };
            return Ok(format!(
                "{node} has handed over {}, and will not request leadership for two minutes. {warning}",
                counted(moved, "leadership")
            ));
        }
        if Instant::now() >= until {
            let left = counted(left, "group");
            bail!("{node} still leads {left}: no other replica takes over. See `status --groups`");
        }
        sleep(LOOK_EVERY).await;
    }
}

async fn move_replicas(admin: &Client, node: &str, no_wait: bool, cancel: &str) -> Result<String> {
    if !no_wait && nodes::own_name(admin).await? == node {
        bail!(
            "{} is {node} itself, which exits once it has left the cluster. Ask another node, or add --no-wait",
            admin.name
        );
    }
    nodes::remove(admin, node).await?;
    let begun = format!(
        "{node} moves its replicas to the other nodes and then leaves, even if this command exits. \
         To cancel: {cancel}"
    );
    if no_wait {
        return Ok(begun);
    }
    say(&begun);
    let progress = |Leaving { replicas, not_ready }: &Leaving| {
        say(&format!("{node} still has {}{not_ready}", counted(*replicas, "replica")));
    };
    match nodes::wait_until_left(admin, node, LOOK_EVERY, progress).await? {
        Departure::Left => {
            Ok(format!("{node} has left the cluster, and no longer needs its volume"))
        }
        Departure::Unknown => {
            bail!("{} is not part of the cluster any more; ask another node", admin.name)
        }
    }
}
