//! The command `storage-node raise-formats`: asks a running node to raise the level of its cluster's formats.

use http::Method;
use stator_admin_api::{ClusterStatus, RaiseFormatsResponse};
use stator_kit::clock::WallClock;
use stator_kit::task::TaskOwner;

use super::admin_client::{AdminClient, AdminError};
use crate::config::RaiseFormatsArgs;
use crate::formats::FormatLevel;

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
    let status: ClusterStatus = admin.ask(Method::GET, "/v1/cluster").await?;
    if status.format_level >= wanted {
        let held = status.format_level;
        let version = env!("CARGO_PKG_VERSION");
        return Ok(match wanted == newest {
            true => format!(
                "nothing to raise: the cluster writes formats of level {held}, and storage-node {version} knows none above level {newest}"
            ),
            false => format!("nothing to raise: the cluster writes formats of level {held}"),
        });
    }
    let path = format!("/v1/format-level/{wanted}");
    let RaiseFormatsResponse { format_level, demanded_format_level } =
        admin.ask(Method::POST, &path).await?;
    Ok(if format_level >= wanted {
        format!(
            "the cluster writes formats of level {format_level}; older programs refuse its volumes"
        )
    } else {
        format!(
            "the cluster is being raised to level {demanded_format_level}; it writes level {format_level} until every node has \
             recorded the new level, and waits for unreachable nodes"
        )
    })
}
