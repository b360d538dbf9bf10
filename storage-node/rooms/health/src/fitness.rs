//! Gray failures: a node that still runs, but badly, gives its leaderships to others.
//!
//! Raft replaces a leader that is silent. It keeps one whose disk is slow, or whose heartbeats go out while no request of another
//! node comes in. So the voters of each group ask each other how they are, and each judges itself (`fitness/judge.rs`).

pub mod judge;

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use stator_catalog::message::report::Vitals;
use stator_replication::NodeId;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use self::judge::{ROUND, Round, UnfitReason};
use super::Health;

/// Pause before the node offers its leaderships again. Each attempt stops the writes of a group for a moment.
const OFFER_AGAIN_AFTER: Duration = Duration::from_secs(5);

impl Health {
    /// Observes this node and its peers round by round, and offers its leaderships while it is unfit.
    pub(super) async fn watch_fitness(&self) {
        let judged = Notify::new();
        let watch = async {
            loop {
                self.cluster.has_company().await;
                while !self.cluster.is_alone() {
                    let (began, before) = (Instant::now(), self.trouble());
                    let round = self.observe_round(began).await;
                    self.fitness.lock().take(round);
                    self.publish_fitness(before);
                    judged.notify_one();
                    sleep_until(began + ROUND).await;
                }
                self.fitness.lock().forget();
                self.publish_fitness(None);
            }
        };
        // Runs concurrently with the rounds, because a handover may take seconds and a late round
        // counts as a pause.
        let give_way = async {
            loop {
                judged.notified().await;
                if self.trouble().is_some() && self.yield_to_fit_nodes().await {
                    sleep(OFFER_AGAIN_AFTER).await;
                }
            }
        };
        let token = self.cluster.tasks.token();
        tokio::select! {
            biased;
            () = token.cancelled() => {}
            () = watch => {}
            () = give_way => {}
        }
    }

    async fn observe_round(&self, began: Instant) -> Round {
        let asked = self.fellow_voters();
        // Read the timeout before the calls. It may shrink meanwhile, and their wait would then count as a pause of this process.
        let waited = asked.iter().map(|node| self.cluster.time_for(*node, ROUND)).max();
        let answers = asked.iter().map(|node| async move {
            Some((*node, self.cluster.report_within(*node, ROUND).await?.vitals))
        });
        let answers = join_all(answers).await.into_iter().flatten().collect();
        let links = self.cluster.replication.links();
        let heard = asked.iter().filter(|node| !self.cluster.reach.is_silent(**node));
        let round_trip = heard.filter_map(|node| links.to(*node).round_trip()).min();
        let sync = self.cluster.replication.sync_times().take_mean();
        Round {
            at: began - self.opened_at,
            asked,
            answers,
            sync,
            round_trip,
            took: began.elapsed().min(waited.unwrap_or(ROUND)),
            read_errors: self.cluster.engine.read_errors(),
        }
    }

    /// Publishes the judgement to the groups and the metrics. Logs it if it differs from `before`.
    fn publish_fitness(&self, before: Option<UnfitReason>) {
        let trouble = self.trouble();
        for local in self.cluster.groups.all().values() {
            local.replica.set_eager(trouble.is_none());
        }
        for cause in UnfitReason::ALL {
            self.metrics.unfit_to_lead(cause.label(), trouble == Some(cause));
        }
        match trouble {
            _ if trouble == before => {}
            Some(trouble) => tracing::warn!(cause = trouble.text(), "this node avoids leadership"),
            None => tracing::info!("this node is fit to lead again"),
        }
    }

    /// The other voters of this node's groups. Their number does not grow with the cluster.
    fn fellow_voters(&self) -> BTreeSet<NodeId> {
        let me = self.cluster.node_id();
        let groups = self.cluster.voters_of_groups().into_iter().map(|(_, voters)| voters);
        groups.filter(|voters| voters.contains(&me)).flatten().filter(|node| *node != me).collect()
    }

    /// Why other nodes should lead in place of this one.
    pub fn trouble(&self) -> Option<UnfitReason> {
        let of_keys = self.cluster.catalog.missing_master_key().map(|_| UnfitReason::MasterKey);
        let of_space = self.cluster.disks.avoids_leading().then_some(UnfitReason::DiskSpace);
        of_keys.or(of_space).or_else(|| self.fitness.lock().trouble())
    }

    /// Whether the latest report of `node` shows that it is fitter to lead than this unfit node.
    pub(crate) fn is_fit(&self, node: NodeId) -> bool {
        self.fitness.lock().is_fit(node)
    }

    /// Returns what this node tells its peers about its disk, its links and its fitness to lead.
    ///
    /// A drained node reports itself as unfit. It would hand back every leadership that a peer gave it.
    pub fn vitals(&self) -> Vitals {
        let is_draining = self.is_draining();
        let is_unfit = is_draining || self.trouble().is_some();
        let judged = self.fitness.lock().vitals();
        let has_key = self.cluster.catalog.missing_master_key().is_none();
        let has_space = !self.cluster.disks.avoids_leading();
        Vitals {
            is_unfit,
            is_recovering: judged.is_recovering && has_key && has_space && !is_draining,
            ..judged
        }
    }
}
