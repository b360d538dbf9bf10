//! `stator drain`: takes the leaderships off a storage node, or also its replicas.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use stator_admin_api::{
    ClusterStatus, DrainLeadersResponse, NodeState, NodeStatus, RemoveNodeResponse,
};
use stator_client::{CallError, Client, Patience};
use tokio::time::{Instant, sleep};

use crate::config::DrainOptions;
use crate::output::{counted, print, say};
use crate::status::groups_led_by;
use crate::target::Target;

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A handover takes milliseconds, and an election that it has lost some seconds.
const HANDOVER_MAX: Duration = Duration::from_secs(30);
/// The node that is asked may restart while the replicas move.
const SILENCE_MAX: Duration = Duration::from_secs(60);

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
    let link = target.link(Patience::Short).await?;
    let admin = &link.admin;
    let cluster: ClusterStatus = admin.get("/v1/cluster").await?;
    if cluster.cluster_id.is_empty() {
        bail!("{} is not part of a cluster; ask another node", admin.name);
    }
    // Only a name that the cluster lists gets into a path.
    let names: Vec<&str> = cluster.nodes.iter().map(|node| node.name.as_str()).collect();
    if !names.contains(&node.as_str()) {
        bail!("the cluster has no node {node:?}; it has {}", names.join(", "));
    }
    let done = if cancel {
        admin.post::<RemoveNodeResponse>(&format!("/v1/nodes/{node}/keep"), Vec::new()).await?;
        format!("{node} stays in the cluster")
    } else if replicas {
        let cancel = format!("{} drain {node} --cancel", commands.stator);
        move_replicas(admin, &node, no_wait, &cancel).await?
    } else if names.len() == 1 {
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
            let warning = match not_ready(&cluster, node).as_slice() {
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
    if !no_wait && admin.get::<NodeStatus>("/v1/node").await?.name == node {
        bail!(
            "{} is {node} itself, which exits once it has left the cluster. Ask another node, or add --no-wait",
            admin.name
        );
    }
    admin.post::<RemoveNodeResponse>(&format!("/v1/nodes/{node}/remove"), Vec::new()).await?;
    let begun = format!(
        "{node} moves its replicas to the other nodes and then leaves, even if this command exits. \
         To cancel: {cancel}"
    );
    if no_wait {
        return Ok(begun);
    }
    say(&begun);
    let (mut said, mut heard_at) = (String::new(), Instant::now());
    loop {
        match admin.get::<ClusterStatus>("/v1/cluster").await {
            // A node that starts lists only itself.
            Ok(cluster) if !cluster.cluster_id.is_empty() => {
                heard_at = Instant::now();
                let Some(line) = what_is_left(&cluster, node)? else {
                    return Ok(format!(
                        "{node} has left the cluster, and no longer needs its volume"
                    ));
                };
                if line != said {
                    say(&line);
                    said = line;
                }
            }
            Ok(_) | Err(CallError::Unreachable { .. }) if heard_at.elapsed() < SILENCE_MAX => {}
            Ok(_) => bail!("{} is not part of the cluster any more; ask another node", admin.name),
            Err(error) => return Err(error.into()),
        }
        sleep(LOOK_EVERY).await;
    }
}

/// `None` when the node has left.
fn what_is_left(cluster: &ClusterStatus, name: &str) -> Result<Option<String>> {
    let Some(node) = cluster.nodes.iter().find(|node| node.name == name) else { return Ok(None) };
    if !node.is_leaving {
        bail!("{name} stays: its removal was cancelled");
    }
    let left = format!("{name} still has {}", counted(node.replicas, "replica"));
    Ok(Some(match not_ready(cluster, name).as_slice() {
        [] => left,
        away => format!("{left}; not ready: {}", away.join(", ")),
    }))
}

/// The nodes beside `drained` that do not serve.
fn not_ready<'c>(cluster: &'c ClusterStatus, drained: &str) -> Vec<&'c str> {
    let others = cluster.nodes.iter().filter(|node| node.name != drained);
    others.filter(|node| node.state != NodeState::Ready).map(|node| node.name.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removal_goes_on_until_the_node_is_gone_or_stays() {
        let leaving = NodeStatus { is_leaving: true, replicas: 1, ..NodeStatus::default() };
        let nodes = vec![
            NodeStatus { name: "a".to_owned(), ..leaving },
            NodeStatus { name: "b".to_owned(), ..NodeStatus::default() },
        ];
        let cluster = ClusterStatus { nodes, ..ClusterStatus::default() };
        let left = what_is_left(&cluster, "a").unwrap();
        assert_eq!(left.as_deref(), Some("a still has 1 replica; not ready: b"));
        assert!(what_is_left(&cluster, "b").unwrap_err().to_string().contains("cancelled"));
        assert_eq!(what_is_left(&cluster, "c").unwrap(), None);
    }
}
