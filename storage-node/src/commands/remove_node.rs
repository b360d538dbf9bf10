//! The commands `storage-node remove-node` and `keep-node`: ask a running node to let another one leave its cluster, or to let it stay.

use std::time::Duration;

use http::Method;
use stator_admin_api::{ClusterStatus, NodeState, NodeStatus, RemoveNodeResponse};
use stator_kit::clock::WallClock;
use stator_kit::task::TaskOwner;
use tokio::time::{Instant, sleep};

use super::admin_client::{AdminClient, AdminError};
use crate::config::{KeepNodeArgs, RemoveNodeArgs, is_node_name};

/// The pause between two looks at how far the removal is.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How long the asked node may give no answer while the command waits. It may restart meanwhile.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// Removes the node, and tells a person how far it is. Returns the last line.
///
/// # Errors
/// [`AdminError`]. A removal that has begun goes on.
pub async fn remove(
    args: RemoveNodeArgs,
    clock: &dyn WallClock,
    tell: impl Fn(&str),
) -> Result<String, AdminError> {
    let RemoveNodeArgs { admin, name, no_wait } = args;
    check_name(&name)?;
    let tasks = TaskOwner::new("remove node");
    let admin = AdminClient::new(admin, &tasks, clock)?;
    let asked: NodeStatus = admin.ask(Method::GET, "/v1/node").await?;
    if asked.name == name && !no_wait {
        return Err(AdminError::Refused(format!(
            "--admin is {name} itself, which cannot tell when it has left. Name another node, or add --no-wait"
        )));
    }
    let path = format!("/v1/nodes/{name}/remove");
    let _marked: RemoveNodeResponse = admin.ask(Method::POST, &path).await?;
    if no_wait {
        return Ok(format!(
            "{name} is moving its replicas to other nodes, and then leaves. It has left when `GET /v1/cluster` does not list it any more"
        ));
    }
    tell(&format!(
        "{name} is moving its replicas to other nodes. This continues if you stop this command"
    ));
    let mut said = None;
    let mut heard_at = Instant::now();
    loop {
        let status = match admin.ask::<ClusterStatus>(Method::GET, "/v1/cluster").await {
            // A node that starts has no cluster yet, and lists only itself.
            Ok(status) if !status.cluster_id.is_empty() => status,
            Ok(_) | Err(AdminError::Unreachable { .. }) if heard_at.elapsed() < SILENCE_MAX => {
                sleep(LOOK_EVERY).await;
                continue;
            }
            Ok(_) => {
                return Err(AdminError::Refused(
                    "the node that was asked is not part of a cluster any more; ask another one"
                        .to_owned(),
                ));
            }
            Err(problem) => return Err(problem),
        };
        heard_at = Instant::now();
        match progress(&status, &name) {
            Progress::Left => {
                return Ok(format!(
                    "{name} has left the cluster. Its volume is not needed any more"
                ));
            }
            Progress::Stays => {
                return Err(AdminError::Refused(format!(
                    "{name} stays: its removal was cancelled"
                )));
            }
            Progress::Leaving(line) if said.as_ref() != Some(&line) => {
                tell(&line);
                said = Some(line);
            }
            Progress::Leaving(_) => {}
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Lets a node stay that is being removed. Returns a line for people.
///
/// # Errors
/// [`AdminError`].
pub async fn keep(args: KeepNodeArgs, clock: &dyn WallClock) -> Result<String, AdminError> {
    let KeepNodeArgs { admin, name } = args;
    check_name(&name)?;
    let tasks = TaskOwner::new("keep node");
    let admin = AdminClient::new(admin, &tasks, clock)?;
    let path = format!("/v1/nodes/{name}/keep");
    let _kept: RemoveNodeResponse = admin.ask(Method::POST, &path).await?;
    Ok(format!("{name} stays in the cluster"))
}

fn check_name(name: &str) -> Result<(), AdminError> {
    match is_node_name(name) {
        true => Ok(()),
        false => Err(AdminError::Refused(format!("{name:?} is not a valid node name"))),
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Progress {
    Left,
    /// The removal was taken back.
    Stays,
    /// A line for people.
    Leaving(String),
}

fn progress(status: &ClusterStatus, name: &str) -> Progress {
    let Some(node) = status.nodes.iter().find(|node| node.name == name) else {
        return Progress::Left;
    };
    if !node.is_leaving {
        return Progress::Stays;
    }
    let away = status.nodes.iter().filter(|node| node.state != NodeState::Ready);
    let away: Vec<&str> =
        away.map(|node| node.name.as_str()).filter(|away| *away != name).collect();
    let waits = match away.as_slice() {
        [] => String::new(),
        away => format!("; not ready: {}", away.join(", ")),
    };
    Progress::Leaving(match node.replicas {
        1 => format!("1 replica is left on {name}{waits}"),
        left => format!("{left} replicas are left on {name}{waits}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_left_when_it_is_not_listed_any_more() {
        let node = |name: &str, state| NodeStatus {
            name: name.to_owned(),
            state,
            is_leaving: name == "b",
            replicas: 2,
            ..NodeStatus::default()
        };
        let nodes = vec![node("a", NodeState::Ready), node("b", NodeState::Unreachable)];
        let mut status = ClusterStatus { nodes, ..ClusterStatus::default() };
        assert_eq!(progress(&status, "a"), Progress::Stays);
        let leaving = |line: &str| Progress::Leaving(line.to_owned());
        assert_eq!(progress(&status, "b"), leaving("2 replicas are left on b"));
        status.nodes[0].state = NodeState::Unreachable;
        assert_eq!(progress(&status, "b"), leaving("2 replicas are left on b; not ready: a"));
        status.nodes.pop();
        assert_eq!(progress(&status, "b"), Progress::Left);
    }
}
