//! Tasks that follow one group and tell the rest of the node what happens in it.

use std::sync::Arc;

use openraft::async_runtime::watch::WatchReceiver as _;
use stator_kit::task::TaskOwner;

use crate::ids::GroupId;
use crate::log::GroupLogStorage;
use crate::resources::Resources;
use crate::state::progress::Progress;
use crate::state_machine::Raft;

/// Makes a group readable once this node has applied what was committed when it started.
///
/// A leader knows what is committed as soon as it has committed an entry of its own term. Everything that this node had
/// applied before its start comes before that entry.
pub(crate) fn watch_start(raft: &Raft, progress: &Arc<Progress>, owner: &TaskOwner) {
    let (mut metrics, progress, token) = (raft.metrics(), progress.clone(), owner.token());
    owner.spawn("watch start", async move {
        let mut committed = None;
        loop {
            {
                let now = metrics.borrow_and_update();
                let known = now.cluster_committed.as_ref();
                let known = known.filter(|known| {
                    now.vote.committed && known.leader_id.term == now.vote.leader_id.term
                });
                committed = committed.or_else(|| known.map(|known| known.index));
                let applied = now.last_applied.as_ref().map(|applied| applied.index);
                if committed.is_some() && applied >= committed {
                    progress.set_caught_up();
                    return;
                }
            }
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                changed = metrics.changed() => if changed.is_err() { return },
            }
        }
    });
}

/// Counts leader changes, records when the vote changes, and announces each change of roles. When the group fails, the node fails, too.
pub(crate) fn watch_group(
    group: GroupId,
    raft: &Raft,
    log: &GroupLogStorage,
    progress: &Arc<Progress>,
    resources: &Resources,
) {
    // These metrics have the time of the last contact with the leader, so on a follower they change with every append.
    let (mut servers, state) = (raft.server_metrics(), raft.metrics());
    let owner = &resources.owner;
    let (metrics, log, token) = (resources.metrics.clone(), log.clone(), owner.token());
    let (failures, progress) = (owner.clone(), progress.clone());
    owner.spawn("watch group", async move {
        let (mut leader, mut vote, mut roles) = (None, None, None);
        loop {
            let seen @ (now, voted, ..) = {
                let servers = servers.borrow_and_update();
                let members = *servers.membership_config.log_id();
                (servers.current_leader, servers.vote, servers.state, members)
            };
            if roles.replace(seen) != Some(seen) {
                progress.note_roles();
            }
            if vote.replace(voted) != Some(voted) {
                progress.note_vote();
            }
            if now.is_some() && now != leader {
                metrics.leader_changes.inc();
                tracing::info!(%group, leader = now, "new leader");
            }
            leader = now.or(leader);
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                changed = servers.changed() => if changed.is_err() { break },
            }
        }
        progress.note_roles();
        // A group that stops says why before it drops its metrics.
        let failed = state.borrow_watched().running_state.clone().err();
        if let Some(error) = failed
            && !token.is_cancelled()
            && !matches!(error, openraft::errors::Fatal::Stopped)
        {
            let log_failed = log.has_failed();
            tracing::error!(%group, log_failed, "a group stopped");
            failures.report_failure("raft", &format!("group {group} stopped: {error}"));
        }
    });
}
