//! The commands `storage-node remove-node` and `keep-node`: ask a running node to let another one leave its cluster, or to let it stay.

use std::time::Duration;

use stator_admin_api::Leaving;
use stator_client::maintenance::nodes::{self, Departure};
use stator_kit::clock::WallClock;
use stator_kit::task::TaskOwner;

use super::admin_client::{AdminClient, AdminError, check_name};
use crate::config::{KeepNodeArgs, RemoveNodeArgs};

/// The pause between two looks at how far the removal is.
const LOOK_EVERY: Duration = Duration::from_secs(1);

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
    if nodes::own_name(&admin).await? == name && !no_wait {
        return Err(AdminError::Refused(format!(
            "--admin is {name} itself, which cannot tell when it has left. Name another node, or add --no-wait"
        )));
    }
    nodes::remove(&admin, &name).await?;
    if no_wait {
        return Ok(format!(
            "{name} is moving its replicas to other nodes, and then leaves. It has left when `GET /v1/cluster` does not list it any more"
        ));
    }
    tell(&format!(
        "{name} is moving its replicas to other nodes. This continues if you stop this command"
    ));
    let progress = |Leaving { replicas, not_ready }: &Leaving| match replicas {
        1 => tell(&format!("1 replica is left on {name}{not_ready}")),
        left => tell(&format!("{left} replicas are left on {name}{not_ready}")),
    };
    match nodes::wait_until_left(&admin, &name, LOOK_EVERY, progress).await? {
        Departure::Left => {
            Ok(format!("{name} has left the cluster. Its volume is not needed any more"))
        }
        Departure::Unknown => Err(AdminError::Refused(
            "the node that was asked is not part of a cluster any more; ask another one".to_owned(),
        )),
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
    nodes::keep(&admin, &name).await
}
