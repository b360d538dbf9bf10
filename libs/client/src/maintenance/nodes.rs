//! Replacing and removing nodes.

use std::time::Duration;

use http::Method;
use stator_admin_api::{
    Leaving, NodeStatus, Removal, RemoveNodeResponse, ReplaceNodeRequest, ReplaceNodeResponse,
};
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
pub async fn replace<A: AdminApi>(
    admin: &A,
    name: &str,
    address: Option<String>,
) -> Result<String, A::Error> {
    let body = serde_json::to_vec(&ReplaceNodeRequest { address }).unwrap_or_default();
    let new: ReplaceNodeResponse =
        admin.request(Method::POST, &format!("/v1/nodes/{name}/replace"), body).await?;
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
/// The removal was cancelled, the node has joined again, a request was refused, or no answer came for a minute.
pub async fn wait_until_left<A: AdminApi>(
    admin: &A,
    name: &str,
    look_every: Duration,
    tell: impl Fn(&Leaving),
) -> Result<Departure, A::Error> {
    let (mut told, mut heard_at) = (None, Instant::now());
    let mut first_id = None;
    loop {
        let answer = status(admin).await;
        let may_restart = heard_at.elapsed() < SILENCE_MAX;
        match answer {
            // A node that starts has no cluster yet, and lists only itself.
            Ok(cluster) if !cluster.cluster_id.is_empty() => {
                heard_at = Instant::now();
                let id =
                    cluster.nodes.iter().find(|node| node.name == name).map(|node| node.node_id);
                let is_another = *first_id.get_or_insert(id) != id;
                match cluster.removal_of(name) {
                    Removal::Cancelled if is_another => {
                        return Err(A::failure(format!(
                            "{name} has left, but its process has an empty volume and has joined again as a new node. \
                             Run this command again to remove that one"
                        )));
                    }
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
            Err(error) if A::is_unreachable(&error) && !may_restart => {
                return Err(A::failure(format!(
                    "the node that was called has not answered for a minute. The removal of {name} continues; \
                     call another node to wait for it"
                )));
            }
            Err(error) if A::is_unreachable(&error) => {}
            Err(error) => return Err(error),
        }
        sleep(look_every).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use serde::de::DeserializeOwned;
    use stator_admin_api::ClusterStatus;

    use super::*;

    /// Answers each poll with the next id of `db4` and whether it leaves. Afterwards it is unreachable.
    struct Script(RefCell<std::vec::IntoIter<(u64, bool)>>);

    impl AdminApi for Script {
        type Error = Option<String>;

        async fn request<T: DeserializeOwned>(
            &self,
            _: Method,
            _: &str,
            _: Vec<u8>,
        ) -> Result<T, Self::Error> {
            let (node_id, is_leaving) = self.0.borrow_mut().next().ok_or(None)?;
            let node =
                NodeStatus { name: "db4".to_owned(), node_id, is_leaving, ..NodeStatus::default() };
            let cluster = ClusterStatus {
                cluster_id: "1".to_owned(),
                nodes: vec![node],
                ..ClusterStatus::default()
            };
            Ok(serde_json::from_value(serde_json::to_value(cluster).unwrap()).unwrap())
        }

        fn is_unreachable(error: &Self::Error) -> bool {
            error.is_none()
        }

        fn failure(reason: String) -> Self::Error {
            Some(reason)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_that_fails_says_what_became_of_the_removal() {
        for (polls, expected) in [
            (vec![(6, true), (6, false)], "was cancelled"),
            (vec![(6, true), (7, false)], "has joined again"),
            (vec![(6, true)], "removal of db4 continues"),
        ] {
            let admin = Script(RefCell::new(polls.into_iter()));
            let waited = wait_until_left(&admin, "db4", Duration::from_secs(1), |_| {}).await;
            let reason = waited.unwrap_err().unwrap_or_default();
            assert!(reason.contains(expected), "{reason:?} lacks {expected:?}");
        }
    }
}
