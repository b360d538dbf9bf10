//! The command `storage-node scrub`: has all nodes of a running cluster check their data now, and tells what they find.

use stator_client::maintenance;
use stator_kit::clock::WallClock;
use stator_kit::task::TaskOwner;

use super::admin_client::{AdminClient, AdminError, all_lines, passed};
use crate::config::ScrubArgs;

/// Scrubs the cluster, and tells a person the result of each node. Returns the last line.
///
/// # Errors
/// [`AdminError`], also if a node was not found whole. Passes that have begun go on.
pub async fn run(
    args: ScrubArgs,
    clock: &dyn WallClock,
    tell: impl Fn(&str),
) -> Result<String, AdminError> {
    let ScrubArgs { admin, no_wait } = args;
    let tasks = TaskOwner::new("scrub");
    let admin = AdminClient::new(admin, &tasks, clock)?;
    let results_in = "`scrub` in `GET /v1/cluster`";
    passed(maintenance::scrub(&admin, no_wait, results_in, all_lines(tell)).await?)
}
