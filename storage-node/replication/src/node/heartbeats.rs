//! One timer for the heartbeats of all groups, so that those to one peer leave in one write.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;

use super::groups::Groups;
use crate::Timing;
use crate::group::GroupHandle;
use crate::peers::prober::Prober;

pub(super) async fn run(groups: Groups, prober: Arc<Prober>, timing: Timing) {
    let interval = timing.heartbeat_interval;
    for is_optional in [false, true].into_iter().cycle() {
        tokio::time::sleep(interval).await;
        let may_skip = is_optional && prober.has_level_3();
        for group in groups.handles() {
            group.check_quorum(&timing);
            group.note_lead();
            beat(&group, interval, may_skip);
        }
    }
}

fn beat(group: &GroupHandle, interval: Duration, may_skip: bool) {
    let has_answered = |silent: Duration| silent < interval * 3 / 2;
    let all_answered =
        || group.members().iter().all(|member| member.silent.is_some_and(has_answered));
    if group.leading_term().is_some() && !(may_skip && all_answered()) {
        // A group that has stopped, or whose queue is full, must not delay the heartbeats of others.
        let trigger = group.raft().trigger();
        drop(tokio::task::coop::unconstrained(trigger.heartbeat()).now_or_never());
    }
}
