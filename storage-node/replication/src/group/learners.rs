//! Nodes that follow a group without a vote.
//!
//! A group begins with its voters alone. Then its leader adds the learners of its configuration. They get the log, or a
//! snapshot, like any follower, and count neither for elections nor for commits. Once the members have changed, only
//! `group/members.rs` changes them again.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::{ChangeMembers, EmptyNode, ServerState};
use stator_kit::task::TaskOwner;

use crate::ids::{GroupId, NodeId};
use crate::state_machine::Raft;

/// The pause after an attempt that failed, or while another change of members goes on.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// How long a change may take. Without a majority it would take for ever.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Adds `learners` to a new group when this node leads it.
pub(crate) fn admit(group: GroupId, raft: &Raft, learners: Vec<NodeId>, owner: &TaskOwner) {
    if learners.is_empty() {
        return;
    }
    let (raft, token) = (raft.clone(), owner.token());
    owner.spawn("admit learners", async move {
        let mut servers = raft.server_metrics();
        loop {
            let missing = {
                let metrics = servers.borrow_and_update();
                let members = &metrics.membership_config;
                // One change at a time: the group must have committed its first members before.
                let is_settled = members.log_id() == metrics.committed_membership_config.log_id();
                let leads = metrics.state == ServerState::Leader && is_settled;
                // The first entry of a group has its first members.
                let is_new = members.log_id().is_some_and(|first| first.index == 0);
                let absent =
                    |node: &&NodeId| leads && is_new && members.get_node(&node.0).is_none();
                let absent = learners.iter().filter(absent);
                absent.map(|node| (node.0, EmptyNode::new())).collect::<BTreeMap<_, _>>()
            };
            let pause = if missing.is_empty() {
                None
            } else {
                let count = missing.len();
                let change = raft.change_membership(ChangeMembers::AddNodes(missing), true);
                let changed = tokio::select! {
                    biased;
                    () = token.cancelled() => return,
                    changed = tokio::time::timeout(CHANGE_TIMEOUT, change) => changed,
                };
                match changed {
                    Ok(Ok(_)) => {
                        tracing::info!(%group, count, "added learners to the group");
                        continue;
                    }
                    Ok(Err(problem)) => {
                        tracing::debug!(%group, %problem, "cannot add learners; will retry");
                    }
                    Err(_) => tracing::debug!(%group, "adding learners timed out"),
                }
                Some(RETRY_PAUSE)
            };
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                changed = servers.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => {}
            }
        }
    });
}
