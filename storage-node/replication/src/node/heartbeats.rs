//! One timer for the heartbeats of all groups, so that those to one peer leave in one write.
//!
//! Raft's own timer fires five times for each heartbeat, in every replica. It runs only while a replica may need an election.

use std::time::Duration;

use futures::FutureExt as _;

use super::groups::Groups;
use crate::group::GroupHandle;

pub(super) async fn run(groups: Groups, interval: Duration) {
    loop {
        tokio::time::sleep(interval).await;
        groups.handles().iter().for_each(|group| beat(group, interval));
    }
}

fn beat(group: &GroupHandle, interval: Duration) {
    let leads = group.leading_term().is_some();
    group.raft().runtime_config().tick(!leads && !group.progress().hears_leader(interval * 2));
    if leads {
        // A group that has stopped, or whose queue is full, must not delay the heartbeats of others.
        let trigger = group.raft().trigger();
        drop(tokio::task::coop::unconstrained(trigger.heartbeat()).now_or_never());
    }
}
