//! Sharing the throughput of a table between the nodes that serve it.
//!
//! One node keeps the account of a table: the leader of a group that all nodes know from the catalog. The others report what
//! they consumed and get a share of what is left. No request waits for that. A node that gets no answer, perhaps because the
//! keeper is of an older release, goes on with its last share, and later with an even part.

use std::time::Duration;

use futures::future::join_all;
use stator_catalog::message::{Refusal, ThroughputMessage};
use stator_replication::GroupId;
use stator_throttle::Share;
use tokio::time::sleep;

use super::Throughput;

/// Pause between two reports.
const REPORT_EVERY: Duration = Duration::from_millis(200);
/// Pause between two reports after a period without consumption. It falls on the node's common ticks.
const REPORT_EVERY_IF_IDLE: Duration = Duration::from_millis(250);
/// The shortest pause. A node without a share reports at once. Without this pause, a keeper that refuses would get a report
/// for every request.
const REPORT_PAUSE: Duration = Duration::from_millis(20);
/// A later answer is worth little, and the next reports wait for it.
const REPORT_TIMEOUT: Duration = Duration::from_millis(500);

impl Throughput {
    /// Reports what this node consumes, until it stops.
    pub(crate) async fn share_throughput(&self) {
        let token = self.cluster.tasks.token();
        let mut is_idle = false;
        loop {
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = self.cluster.has_company() => {}
            }
            let period =
                if is_idle { self.cluster.tick(REPORT_EVERY_IF_IDLE) } else { sleep(REPORT_EVERY) };
            let is_wanted = tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = self.throttle.share_wanted() => true,
                () = period => false,
            };
            let reports = self.throttle.report();
            is_idle = reports.is_empty() && !is_wanted;
            if is_idle {
                continue;
            }
            join_all(reports.into_iter().map(|(group_id, requests)| {
                self.ask_shares(ThroughputMessage {
                    group_id: GroupId(group_id),
                    node_id: self.cluster.node_id(),
                    requests,
                })
            }))
            .await;
            sleep(REPORT_PAUSE).await;
        }
    }

    async fn ask_shares(&self, message: ThroughputMessage) {
        let asked_at = self.throttle_now();
        match self.cluster.route(&message, self.cluster.deadline_after(REPORT_TIMEOUT, 2)).await {
            Ok(shares) => {
                let now = self.throttle_now();
                self.throttle.accept(&message.requests, &shares, asked_at, now);
            }
            Err(problem) => {
                tracing::debug!(
                    ?problem,
                    group = message.group_id.0,
                    "cannot get a throughput share"
                );
            }
        }
    }

    /// Deals shares, as the keeper of the accounts.
    ///
    /// # Errors
    /// [`Refusal::NotLeader`]: another node keeps them.
    pub fn share_as_leader(&self, message: &ThroughputMessage) -> Result<Vec<Share>, Refusal> {
        // Shares need no confirmation: two keepers at once deal too much for a moment.
        self.cluster.local_group(message.group_id)?.lead()?;
        let now = self.throttle_now();
        Ok(self.throttle.share(message.node_id.0, &message.requests, now))
    }
}
