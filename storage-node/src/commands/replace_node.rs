//! The command `storage-node replace-node`: asks a running node to replace another one that has lost its volume.

use stator_client::maintenance::nodes;
use stator_kit::clock::WallClock;
use stator_kit::task::TaskOwner;

use super::admin_client::{AdminClient, AdminError, check_name};
use crate::config::ReplaceNodeArgs;

/// Replaces the node. Returns a line for people that says what has happened.
///
/// # Errors
/// [`AdminError`].
pub async fn run(args: ReplaceNodeArgs, clock: &dyn WallClock) -> Result<String, AdminError> {
    let ReplaceNodeArgs { admin, name, address } = args;
    check_name(&name)?;
    let tasks = TaskOwner::new("replace node");
    let admin = AdminClient::new(admin, &tasks, clock)?;
    let replaced = nodes::replace(&admin, &name, address).await?;
    Ok(format!("{replaced}; `GET /v1/cluster` shows `underReplicatedGroups: 0` when it has them"))
}
