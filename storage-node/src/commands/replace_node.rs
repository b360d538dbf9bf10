//! The command `storage-node replace-node`: asks a running node to replace another one that has lost its volume.

use http::Method;
use stator_admin_api::ReplaceNodeResponse;
use stator_kit::clock::WallClock;
use stator_kit::task::TaskOwner;

use super::admin_client::{AdminClient, AdminError};
use crate::config::{ReplaceNodeArgs, is_node_name};

/// Replaces the node. Returns a line for people that says what has happened.
///
/// # Errors
/// [`AdminError`].
pub async fn run(args: ReplaceNodeArgs, clock: &dyn WallClock) -> Result<String, AdminError> {
    let ReplaceNodeArgs { admin, name } = args;
    if !is_node_name(&name) {
        return Err(AdminError::Refused(format!("{name:?} is not a valid node name")));
    }
    let tasks = TaskOwner::new("replace node");
    let admin = AdminClient::new(admin, &tasks, clock)?;
    let path = format!("/v1/nodes/{name}/replace");
    let ReplaceNodeResponse { node_id, incarnation } = admin.ask(Method::POST, &path).await?;
    Ok(format!(
        "{name} is a new member, node {node_id}, incarnation {incarnation}. It is rebuilding its replicas now; \
         `GET /v1/cluster` shows `underReplicatedGroups: 0` when it has them"
    ))
}
