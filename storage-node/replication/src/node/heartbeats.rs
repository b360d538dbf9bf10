//! One timer for the heartbeats of all groups, so that those to one peer leave in one write.
//!
//! Raft's own timer fires five times for each heartbeat, in every replica. It runs only while a replica may need an election.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;

use super::groups::Groups;
use crate::group::GroupHandle;
use crate::peers::prober::Prober;

pub(super) async fn run(groups: Groups, prober: Arc<Prober>, interval: Duration) {
    for is_optional in [false, true].into_iter().cycle() {
        tokio::time::sleep(interval).await;
        let may_skip = is_optional && prober.has_level_3();
        groups.handles().iter().for_each(|group| beat(group, interval, may_skip));
    }
}

fn beat(group: &GroupHandle, interval: Duration, may_skip: bool) {
    let leads = group.leading_term().is_some();
    group.raft().runtime_config().tick(!leads && !group.progress().hears_leader(interval * 3));
    let has_answered = |silent: Duration| silent < interval * 3 / 2;
    let all_answered =
        || group.members().iter().all(|member| member.silent.is_some_and(has_answered));
    if leads && !(may_skip && all_answered()) {
        // A group that has stopped, or whose queue is full, must not delay the heartbeats of others.
        let trigger = group.raft().trigger();
        drop(tokio::task::coop::unconstrained(trigger.heartbeat()).now_or_never());
    }
}
