//! Completes the archive before a planned stop (ADR 0092).
//!
//! An upload needs a majority of its group and of the meta group. So the last moment for it is not
//! the stop of the last node, but the stop that takes a majority away. Each stopping node first
//! reports that it stops, and then asks the others. Of two nodes that stop together, at least one
//! therefore learns of the other.
//!
//! If its groups go on without it ([`Outlook`]), the node leaves at once. Otherwise:
//!
//! 1. It makes all nodes pause their writes, and renews the pause until it exits.
//! 2. It has all groups upload their changes.
//! 3. It has them close the second of the newest change, because a restore ends with a whole one.
//! 4. It checks its own replicas and the files in the store (`check.rs`).
//! 5. It waits for the other stopping nodes, which need its votes for the same steps.
//!
//! A node that finds a majority gone can take only the fourth step.

mod check;
mod outlook;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use stator_catalog::CatalogState;
use stator_catalog::message::report::StopPhase;
use stator_catalog::message::{DataAnswer, DataRequest};
use stator_core::routing::{REQUEST_TIMEOUT, millis_until};
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_replication::{GroupId, NodeId};
use stator_types::Hlc;
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub use self::check::Shortfall;
pub use self::outlook::Outlook;
use super::Backups;
use super::due::expects_recovery;

/// A pause ends by itself after this long, so a node that dies while it stops blocks nobody.
const PAUSE_FOR: Duration = REQUEST_TIMEOUT;
const RENEW_EVERY: Duration = Duration::from_secs(1);
/// A node exits well within this time after its last upload.
const UNTIL_EXIT: Duration = Duration::from_secs(3_600);
/// After this long a node asks again who runs. The groups go on with their uploads meanwhile.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// The nodes that answer and vote, this one included.
type Phases = BTreeMap<NodeId, StopPhase>;

impl Backups {
    /// Returns how far this node is in a planned stop.
    pub fn stop_phase(&self) -> StopPhase {
        *self.stop_phase.lock()
    }

    /// Reports that this node stops, and returns what that means for the archive. The caller goes on
    /// with [`Self::end_stop`] after [`Outlook::Continues`], or else with [`Self::complete_archive`].
    #[boxed]
    pub async fn begin_stop(&self) -> Outlook {
        *self.stop_phase.lock() = StopPhase::Stopping;
        if !self.has_archive(&self.cluster.catalog.current()) {
            return Outlook::Continues;
        }
        self.outlook(&self.phases().await)
    }

    /// Reports that this node needs no other node any more.
    pub fn end_stop(&self) {
        *self.stop_phase.lock() = StopPhase::Exiting;
    }

    /// Makes every acknowledged write restorable from the store. This node admits none afterwards.
    ///
    /// # Errors
    /// What the store may still lack at the deadline.
    #[boxed]
    pub async fn complete_archive(&self, deadline: Instant) -> Result<(), Shortfall> {
        tracing::info!(
            "the cluster cannot go on without this node; completing the archive, which a second \
             signal would abort"
        );
        let mut shortfall = Shortfall::Uploads;
        let attempts = async {
            loop {
                match self.attempt_to_complete().await {
                    Ok(paused) => return paused,
                    Err(found) => shortfall = found,
                }
                sleep(RETRY_AFTER).await;
            }
        };
        let completed = timeout_at(deadline, Box::pin(attempts)).await;
        self.archive.refuse_writes(Instant::now() + UNTIL_EXIT);
        self.end_stop();
        let paused = completed.map_err(|_| shortfall)?;
        let others = self.while_paused(&paused, self.await_stopping(&paused));
        let _in_time = timeout_at(deadline, Box::pin(others)).await.is_ok();
        Ok(())
    }

    /// Takes the first four steps, as far as the nodes that run allow. Returns the paused nodes.
    async fn attempt_to_complete(&self) -> Result<Vec<NodeId>, Shortfall> {
        let phases = self.phases().await;
        match self.outlook(&phases) {
            // A node has come back, so the duty falls to the next one that stops.
            Outlook::Continues => Ok(Vec::new()),
            Outlook::Ends => {
                let nodes: Vec<NodeId> = phases.into_keys().collect();
                let pauses: Vec<_> = nodes.iter().map(|node| self.pause(*node)).collect();
                let pauses = join_all(pauses).await;
                // The upload is of use even if a node goes on writing.
                let upload = async {
                    self.upload_changes().await?;
                    pauses.into_iter().collect::<Result<(), Shortfall>>()?;
                    self.check_archive().await
                };
                let uploaded = timeout(ATTEMPT_TIMEOUT, self.while_paused(&nodes, upload)).await;
                uploaded.unwrap_or(Err(Shortfall::Uploads)).map(|()| nodes)
            }
            Outlook::Ended => self.check_archive().await.map(|()| Vec::new()),
        }
    }

    /// Has all groups upload their changes, and close the second of the newest one.
    #[boxed]
    async fn upload_changes(&self) -> Result<(), Shortfall> {
        let groups = self.cluster.voters_of_groups().into_iter().map(|(group, _)| group);
        let groups: Vec<GroupId> = groups.filter(|group| *group != GroupId::META).collect();
        let after_writes = self.archive.timestamp_after_writes(&groups).await;
        self.archive_through(&groups, after_writes.map_err(|_| Shortfall::Uploads)?).await?;
        // Each upload has noted its newest change in the catalog.
        let caught_up = self.cluster.catch_up(Instant::now() + REQUEST_TIMEOUT).await;
        caught_up.map_err(|_| Shortfall::Uploads)?;
        self.archive_through(&groups, check::end_of_changes(&self.cluster.catalog.current())).await
    }

    async fn archive_through(&self, groups: &[GroupId], through: Hlc) -> Result<(), Shortfall> {
        let deadline = Instant::now() + ATTEMPT_TIMEOUT;
        let ask = |group: &GroupId| self.archive.archived_through(*group, through, deadline);
        match try_join_all(Vec::from_iter(groups.iter().map(ask))).await {
            Ok(reached) if reached.iter().all(|reached| *reached >= through) => Ok(()),
            _ => Err(Shortfall::Uploads),
        }
    }

    /// Makes a node admit no write for [`PAUSE_FOR`], and waits for those that it has admitted.
    #[boxed]
    async fn pause(&self, node: NodeId) -> Result<(), Shortfall> {
        let until = Instant::now() + PAUSE_FOR;
        let is_paused = if node == self.cluster.node_id() {
            self.archive.pause_writes(until).await.is_ok()
        } else {
            let request = DataRequest::PauseWrites { millis: millis_until(until) };
            matches!(self.cluster.call(node, &request, until).await, Ok(DataAnswer::Done))
        };
        if is_paused { Ok(()) } else { Err(Shortfall::NotPaused(self.cluster.name_of(node))) }
    }

    /// Runs `work`, and renews the pause of `nodes` meanwhile.
    async fn while_paused<T>(&self, nodes: &[NodeId], work: impl Future<Output = T>) -> T {
        let renewals: Vec<_> = nodes.iter().map(|node| self.keep_paused(*node)).collect();
        tokio::select! {
            biased;
            _ = join_all(renewals), if !nodes.is_empty() => unreachable!("renewals never end"),
            output = work => output,
        }
    }

    async fn keep_paused(&self, node: NodeId) {
        loop {
            // The node may have exited. If it writes instead, the check finds its changes.
            let _is_paused = self.pause(node).await.is_ok();
            sleep(RENEW_EVERY).await;
        }
    }

    /// Waits until none of `nodes` needs the votes of this node.
    async fn await_stopping(&self, nodes: &[NodeId]) {
        while self.phases_of(nodes).await.values().any(|phase| *phase == StopPhase::Stopping) {
            sleep(RETRY_AFTER).await;
        }
    }

    fn has_archive(&self, state: &CatalogState) -> bool {
        self.archive.has_store()
            && state.formats.level >= FormatLevel::BACKUPS
            && state.tables.values().any(|table| expects_recovery(state, table, self.recovery_days))
    }

    fn outlook(&self, phases: &Phases) -> Outlook {
        Outlook::of(self.cluster.node_id(), &self.cluster.voters_of_groups(), phases)
    }

    async fn phases(&self) -> Phases {
        self.phases_of(&Vec::from_iter(self.cluster.nodes().iter().map(|node| node.node_id))).await
    }

    #[boxed]
    async fn phases_of(&self, nodes: &[NodeId]) -> Phases {
        let reports: Vec<_> = nodes.iter().map(|node| self.cluster.report_of(*node)).collect();
        let reports = nodes.iter().zip(join_all(reports).await);
        let voting = reports.filter_map(|(node, report)| {
            Some((*node, report.filter(|report| report.node.rollback.is_none())?.stop))
        });
        voting.collect()
    }
}
