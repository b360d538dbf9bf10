//! Replacing and removing nodes.

use std::time::Duration;

use http::Method;
use stator_admin_api::{Leaving, NodeStatus, Removal, RemoveNodeResponse, ReplaceNodeResponse};
use tokio::time::{Instant, sleep};

use super::{AdminApi, SILENCE_MAX, post, status};

/// How the wait for a removal has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    /// The node has left the cluster.
    Left,
    /// The node that answers is no longer part of a cluster, so it cannot tell.
    Unknown,
}

/// Makes the node `name`, which runs with an empty volume, a new member. Returns [`ReplaceNodeResponse::summary`].
pub async fn replace<A: AdminApi>(admin: &A, name: &str) -> Result<String, A::Error> {
    let new: ReplaceNodeResponse = post(admin, &format!("/v1/nodes/{name}/replace")).await?;
    Ok(new.summary(name))
}

/// Returns the name of the node that answers. That node cannot report the end of its own removal.
pub async fn own_name<A: AdminApi>(admin: &A) -> Result<String, A::Error> {
    Ok(admin.request::<NodeStatus>(Method::GET, "/v1/node", Vec::new()).await?.name)
}

/// Begins the removal of a node. The cluster completes it without the caller.
pub async fn remove<A: AdminApi>(admin: &A, name: &str) -> Result<(), A::Error> {
    let _: RemoveNodeResponse = post(admin, &format!("/v1/nodes/{name}/remove")).await?;
    Ok(())
}

/// Cancels the removal of a node. Returns a line that says so.
pub async fn keep<A: AdminApi>(admin: &A, name: &str) -> Result<String, A::Error> {
    let _: RemoveNodeResponse = post(admin, &format!("/v1/nodes/{name}/keep")).await?;
    Ok(format!("{name} stays in the cluster"))
}

/// Polls until the node `name` has left, and passes each change of its progress to `tell`.
///
/// # Errors
/// The removal was cancelled, a request was refused, or no answer came for a minute.
pub async fn wait_until_left<A: AdminApi>(
    admin: &A,
    name: &str,
    look_every: Duration,
    tell: impl Fn(&Leaving),
) -> Result<Departure, A::Error> {
    let (mut told, mut heard_at) = (None, Instant::now());
    loop {
        let answer = status(admin).await;
        let may_restart = heard_at.elapsed() < SILENCE_MAX;
        match answer {
            // A node that starts has no cluster yet, and lists only itself.
            Ok(cluster) if !cluster.cluster_id.is_empty() => {
                heard_at = Instant::now();
                match cluster.removal_of(name) {
                    Removal::Left => return Ok(Departure::Left),
                    Removal::Cancelled => {
                        return Err(A::failure(format!("{name} stays: its removal was cancelled")));
                    }
                    Removal::Leaving(leaving) if told.as_ref() != Some(&leaving) => {
                        tell(&leaving);
                        told = Some(leaving);
                    }
                    Removal::Leaving(_) => {}
                }
            }
            Ok(_) if may_restart => {}
            Ok(_) => return Ok(Departure::Unknown),
            Err(error) if may_restart && A::is_unreachable(&error) => {}
            Err(error) => return Err(error),
        }
        sleep(look_every).await;
    }
}
