//! `choose-state`: continues a cluster after a rollback that no refill can repair, or from the last volumes that are left.
//!
//! 1. The node that was asked surveys all volumes and makes a [`plan`]. A refusal here has changed nothing.
//! 2. All nodes pause, durably, and report again. Their logs stand still now, and the plan is made again.
//! 3. Nodes with empty volumes get their old ids and the choice. The choice spreads like any knowledge. Each paused node saves it
//!    and restarts.
//!
//! If the command is interrupted before step 3, the nodes stay paused until it runs again.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_admin_api::{ChooseStateRequest, ChooseStateResponse};
use stator_catalog::message::finality::{ClockReading, Stamp};
use stator_catalog::rows::NodeRow;
use stator_core::addresses::Addresses;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::NodeId;
use stator_volume::identity::bootstrap::{
    DetailsAnswer, LineageAnswer, Reassignment, Seat, details_of, reassign_id, standing_of,
};
use tokio::time::Instant;

use super::file::first_contents;
use super::guard::RollbackGuard;
use super::plan::{Replica, Survey, plan};
use super::record::{Cause, Choice, Knowledge, Record};
use super::{Question, Reply, Rollbacks};

/// Three rounds fit within the timeout of admin API clients.
const ROUND_WITHIN: Duration = Duration::from_secs(3);
/// How long a request to pause is valid after the first round: for the rest of that, and its own.
const PAUSE_LIFE_MILLIS: u64 = 2 * 1_000 * ROUND_WITHIN.as_secs();

/// A node whose process runs with an empty volume.
struct Vacancy {
    node: NodeRow,
    /// The id of the process in the address book.
    at: NodeId,
    token: u128,
}

impl Rollbacks {
    /// Makes all nodes restart from one state. Returns when they have been told.
    ///
    /// # Errors
    /// A human-readable reason.
    #[boxed]
    pub async fn choose_state(
        &self,
        request: &ChooseStateRequest,
    ) -> Result<ChooseStateResponse, ApiError> {
        let id = self.cluster.random.next_u64();
        let (surveys, vacancies) = tokio::join!(self.survey_volumes(None, &[]), self.vacancies());
        let surveys = surveys?;
        let vacant = vacancies.iter().map(|it| (it.node.node_id, it.node.name.clone())).collect();
        plan(&surveys, &vacant, request, id).map_err(ApiError::validation)?;
        let surveys = self.survey_volumes(Some(id), &surveys).await?;
        let (choice, response) = plan(&surveys, &vacant, request, id).map_err(|reason| {
            ApiError::validation(format!(
                "{reason}. The nodes stay paused until this command succeeds"
            ))
        })?;
        tracing::warn!(?response.kept, ?response.discarded, "continuing from a chosen state");
        let reassigned = vacancies.iter().map(|vacancy| self.reassign_id(vacancy, &choice));
        join_all(Vec::from_iter(reassigned)).await.into_iter().collect::<Result<(), _>>()?;
        let announcement = Question::Exchange(Knowledge { choice, ..Knowledge::default() });
        let tell = |node| self.ask_about_volumes(node, announcement.clone(), ROUND_WITHIN);
        // This node comes last, because it restarts.
        let mut told = join_all(self.cluster.other_nodes().map(tell)).await;
        told.push(tell(self.cluster.node_id()).await);
        Ok(response)
    }

    /// Finds the nodes that run with an empty volume, at their addresses or at those in `--peers`.
    async fn vacancies(&self) -> Vec<Vacancy> {
        let (Addresses { book, listed, .. }, transport) =
            (&self.cluster.reach.addresses, &*self.cluster.transport);
        let deadline = Instant::now() + ROUND_WITHIN;
        let find = |node: NodeRow| async move {
            let elsewhere = listed.get(&node.name).map(|address| book.contact(address));
            let ask = |at| async move {
                let (standing, details) = tokio::join!(
                    standing_of(transport, at, deadline),
                    details_of(transport, at, deadline)
                );
                let DetailsAnswer::Said(details) = details else { return None };
                Some((at, details.name, standing?.token))
            };
            let answers = join_all([node.node_id].into_iter().chain(elsewhere).map(ask)).await;
            let (at, _, token) =
                answers.into_iter().flatten().find(|(_, name, _)| *name == node.name)?;
            Some(Vacancy { node, at, token: token? })
        };
        let others =
            self.cluster.nodes().into_iter().filter(|node| node.node_id != self.cluster.node_id());
        join_all(Vec::from_iter(others.map(find))).await.into_iter().flatten().collect()
    }

    async fn reassign_id(&self, vacancy: &Vacancy, choice: &Choice) -> Result<(), ApiError> {
        let Vacancy { node: NodeRow { node_id, incarnation, name, .. }, at, token } = vacancy;
        let mut record = Record::new(*node_id);
        record.knowledge.choice = choice.clone();
        let order = Reassignment {
            seat: Seat { node_id: *node_id, incarnation: *incarnation, token: Some(*token) },
            level: self.cluster.volume_level(),
            founding: self.cluster.identity.founding.clone(),
            lineage: first_contents(record),
        };
        let deadline = Instant::now() + ROUND_WITHIN;
        reassign_id(&*self.cluster.transport, *at, order, deadline).await.map_err(|reason| {
            ApiError::validation(format!(
                "{name} has not taken the chosen state: {reason}. The nodes stay paused until this command succeeds"
            ))
        })
    }

    /// Asks all nodes about their volumes. With `pause_for`, each first pauses for that choice.
    /// `before` has their last answers, from which the requests get their stamps.
    async fn survey_volumes(
        &self,
        pause_for: Option<u64>,
        before: &[Survey],
    ) -> Result<Vec<Survey>, ApiError> {
        let nodes: Vec<NodeId> =
            self.cluster.other_nodes().chain([self.cluster.node_id()]).collect();
        let ask = |node: &NodeId| {
            let name = self.cluster.name_of(*node);
            let clock = before.iter().find(|it| it.name == name).and_then(|it| it.stamp_clock);
            let stamp = pause_for.zip(clock).map(|(call, clock)| {
                let millis = clock.millis.saturating_add(PAUSE_LIFE_MILLIS);
                Stamp { expires: ClockReading { millis, ..clock }, call, attempt: 0 }
            });
            self.ask_about_volumes(*node, Question::Survey { pause_for, stamp }, ROUND_WITHIN)
        };
        let mut surveys = Vec::new();
        for (node, reply) in nodes.iter().zip(join_all(nodes.iter().map(ask)).await) {
            match reply {
                Ok(Reply::Survey(survey)) => surveys.push(survey),
                Err(LineageAnswer::OlderRelease) => {
                    let name = self.cluster.name_of(*node);
                    return Err(ApiError::validation(format!(
                        "{name} runs an older release; upgrade it first"
                    )));
                }
                Ok(_) | Err(_) => {}
            }
        }
        Ok(surveys)
    }

    /// Reports on this node's volume. `None` if the node is about to restart, or cannot make its state durable.
    pub(super) async fn survey_volume(
        &self,
        guard: &Arc<RollbackGuard>,
        pause_for: Option<u64>,
    ) -> Option<Survey> {
        let record = guard.with_record(|record| {
            if !record.must_restart {
                record.paused_for = pause_for.or(record.paused_for);
            }
            record.clone()
        });
        if record.must_restart
            || pause_for.is_some() && !self.save_rollback_record(guard, false).await
        {
            return None;
        }
        let mut survey = Survey {
            name: self.cluster.identity.name.clone(),
            stays_out: self.rollback().is_some(),
            stamp_clock: Some(self.cluster.reach.stamps.reading()),
            has_diverged: record
                .verdict
                .is_some_and(|verdict| matches!(verdict.cause, Cause::Diverged { .. })),
            knowledge: record.knowledge,
            nodes: self.cluster.nodes().into_iter().map(|node| (node.node_id, node.name)).collect(),
            groups: self.cluster.voters_of_groups().into_iter().map(|(group, _)| group.0).collect(),
            ..Survey::default()
        };
        for group in self.cluster.replication.groups() {
            let Some(end) = group.log_end() else { continue };
            survey.changed_millis = survey.changed_millis.max(Some(group.last_hlc().millis()));
            // Sync first: this log's end may become the floor. If a crash then truncated the only
            // log that reaches it, no candidate could be elected.
            group.sync_log().await.ok()?;
            survey.replicas.insert(
                group.id().0,
                Replica { last: end.last, voters: end.voters.into_iter().map(NodeId).collect() },
            );
        }
        Some(survey)
    }
}
