//! The command `storage-node raise-formats`: asks a running node to raise the level of its cluster's formats.

use stator_client::maintenance;
use stator_formats::FormatLevel;
use stator_kit::clock::WallClock;
use stator_kit::task::TaskOwner;

use super::admin_client::{AdminClient, AdminError};
use crate::config::RaiseFormatsArgs;

/// Raises the formats. Returns a line for people that says what has happened.
///
/// # Errors
/// [`AdminError`].
pub async fn run(args: RaiseFormatsArgs, clock: &dyn WallClock) -> Result<String, AdminError> {
    let RaiseFormatsArgs { admin, level } = args;
    let tasks = TaskOwner::new("raise formats");
    let admin = AdminClient::new(admin, &tasks, clock)?;
    let newest = FormatLevel::NEWEST.number();
    let wanted = level.unwrap_or(newest);
    let version = env!("CARGO_PKG_VERSION");
    match maintenance::status(&admin).await?.nothing_to_raise(wanted) {
        Some(line) if wanted == newest => {
            Ok(format!("{line}, and storage-node {version} knows none above level {newest}"))
        }
        Some(line) => Ok(line),
        None => maintenance::raise_formats(&admin, wanted).await,
    }
}
