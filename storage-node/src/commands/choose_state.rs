//! The command `storage-node choose-state`: asks a running node to continue its cluster after volumes were rolled back.

use stator_admin_api::ChooseStateRequest;
use stator_client::maintenance;
use stator_kit::clock::WallClock;
use stator_kit::task::TaskOwner;

use super::admin_client::{AdminClient, AdminError};
use crate::config::ChooseStateArgs;

/// Asks the node to continue its cluster. Returns the message that the command prints.
///
/// # Errors
/// [`AdminError`].
pub async fn run(args: ChooseStateArgs, clock: &dyn WallClock) -> Result<String, AdminError> {
    let ChooseStateArgs { admin, node, discard } = args;
    let tasks = TaskOwner::new("choose state");
    let admin = AdminClient::new(admin, &tasks, clock)?;
    maintenance::choose_state(&admin, &ChooseStateRequest { node, discard }).await
}
