//! Elects leaders right after a start, without waiting for an election timeout.
//!
//! When all nodes went down together, no group has a leader. The election timeout is long, because it has to forgive a busy
//! leader, and meanwhile nobody would be served. So the node that led a group last stands for election at once. The others may
//! vote for it, and for nobody else until all leases from before are over. In a new cluster, and where the last leader does not
//! come back, the preferred node of the group stands. It asks the others first (pre-vote): where a leader lives, its followers
//! refuse, and nothing has changed. The other nodes stand after their timeouts as usual.

use std::sync::Arc;
use std::time::Duration;

use stator_database::Database;
use stator_kit::task::TaskOwner;
use stator_replication::{GroupHandle, NodeId};
use tokio::time::sleep;

/// The pause between two attempts. The peers are starting, too, and a living leader is heard within two heartbeats.
const ATTEMPT_EVERY: Duration = Duration::from_millis(200);
/// After so many attempts, the ordinary timeouts are over.
const ATTEMPTS: u32 = 10;

/// Stands for election in those of `groups` that this node led last, or that prefer it, and that have no leader.
pub(super) fn begin(
    database: Arc<Database>,
    groups: Vec<GroupHandle>,
    me: NodeId,
    tasks: &TaskOwner,
) {
    let token = tasks.token();
    tasks.spawn("first elections", async move {
        for _ in 0..ATTEMPTS {
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = sleep(ATTEMPT_EVERY) => {}
            }
            if !database.cluster.may_lead() {
                continue;
            }
            let catalog = database.cluster.catalog().current();
            let is_first = |group: &&GroupHandle| {
                let row = catalog.groups.get(&group.id());
                group.led_last() || row.is_some_and(|row| row.voters.first() == Some(&me))
            };
            for group in groups.iter().filter(is_first) {
                if group.leader().is_some() {
                    continue;
                }
                if let Err(problem) = group.elect().await {
                    tracing::debug!(%problem, group = group.id().0, "did not stand for election");
                }
            }
        }
    });
}
