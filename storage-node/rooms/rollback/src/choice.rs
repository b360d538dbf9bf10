//! `choose-state`: continues a cluster after a rollback that no refill can repair.
//!
//! 1. The node that was asked surveys all volumes and makes a [`plan`]. A refusal here has changed nothing.
//! 2. All nodes pause, durably, and report again. Their logs stand still now, and the plan is made again.
//! 3. The choice spreads like any knowledge. Each node that has paused for it saves it and restarts.
//!
//! If the command is interrupted before step 3, the nodes stay paused until it runs again.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_admin_api::{ChooseStateRequest, ChooseStateResponse};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::NodeId;
use stator_volume::identity::bootstrap::LineageAnswer;

use super::guard::RollbackGuard;
use super::plan::{Replica, Survey, plan};
use super::record::{Cause, Knowledge};
use super::{Question, Reply, Rollbacks};

/// Three rounds fit within the timeout of admin API clients.
const ROUND_WITHIN: Duration = Duration::from_secs(3);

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
        let surveys = self.survey_volumes(None).await?;
        plan(&surveys, request, id).map_err(ApiError::validation)?;
        let surveys = self.survey_volumes(Some(id)).await?;
        let (choice, response) = plan(&surveys, request, id).map_err(|reason| {
            ApiError::validation(format!(
                "{reason}. The nodes stay paused until this command succeeds"
            ))
        })?;
        tracing::warn!(?response.kept, ?response.discarded, "continuing from a chosen state");
        let announcement = Question::Exchange(Knowledge { choice, ..Knowledge::default() });
        let tell = |node| self.ask_about_volumes(node, announcement.clone(), ROUND_WITHIN);
        // This node comes last, because it restarts.
        let mut told = join_all(self.cluster.other_nodes().map(tell)).await;
        told.push(tell(self.cluster.node_id()).await);
        Ok(response)
    }

    /// Asks all nodes about their volumes. With `pause_for`, each first pauses for that choice.
    async fn survey_volumes(&self, pause_for: Option<u64>) -> Result<Vec<Survey>, ApiError> {
        let nodes: Vec<NodeId> =
            self.cluster.other_nodes().chain([self.cluster.node_id()]).collect();
        let ask = |node: &NodeId| {
            self.ask_about_volumes(*node, Question::Survey { pause_for }, ROUND_WITHIN)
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
