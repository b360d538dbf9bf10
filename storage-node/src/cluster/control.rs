//! Runs the operations that change the catalog, such as CreateTable. Each goes to the plan of the room that owns it.

use std::sync::Arc;

use bytes::Bytes;
use stator_model::error::ApiError;
use stator_model::operations::UpdateTableRequest;
use stator_model::table::table_name_of;
use tokio::time::Instant;

use crate::cluster::archive::Archive;
use crate::cluster::catalog::CatalogState;
use crate::cluster::catalog::rows::CountersRow;
use crate::cluster::core::Cluster;
use crate::cluster::core::change::Change;
use crate::cluster::encryption::Encryption;
use crate::cluster::global::GlobalTables;
use crate::cluster::membership::{join_plan, leave_plan, node_plan, replace_plan};
use crate::cluster::message::{ControlMessage, ControlOperation, Refusal};
use crate::cluster::tables::plan::Planner;
use crate::cluster::tables::unsupported::UnsupportedSettings;
use crate::cluster::{auto_scaling, expiry, identities};
use crate::formats::FormatLevel;
use crate::replication::GroupId;

pub struct Control {
    cluster: Arc<Cluster>,
    archive: Arc<Archive>,
    encryption: Arc<Encryption>,
    global: Arc<GlobalTables>,
    unsupported_settings: UnsupportedSettings,
}

impl Control {
    pub(super) fn new(
        cluster: &Arc<Cluster>,
        archive: &Arc<Archive>,
        encryption: &Arc<Encryption>,
        global: &Arc<GlobalTables>,
        unsupported_settings: UnsupportedSettings,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            archive: Arc::clone(archive),
            encryption: Arc::clone(encryption),
            global: Arc::clone(global),
            unsupported_settings,
        })
    }

    /// Runs an operation as the leader of the meta group.
    pub(in crate::cluster) async fn control_as_leader(
        &self,
        message: &ControlMessage,
        deadline: Instant,
    ) -> Result<Bytes, Refusal> {
        if let Some(table) = self.table_getting_customer_key(message) {
            let checked =
                Box::pin(self.global.check_replicas_encrypted(table_name_of(&table))).await;
            checked.map_err(|error| Refusal::api(&error))?;
        }
        let sizes = self.cluster.sizes();
        let uses_backups =
            message.operation.uses_backups() && self.cluster.format_level() >= FormatLevel::BACKUPS;
        let unavailable = match uses_backups {
            true => self.archive.store_state.settled(deadline).await,
            false => self.archive.store_state.unavailable(),
        };
        let request_id = message.request_id;
        self.encryption
            .change_catalog(request_id, deadline, self.unsupported_settings, |state, counters| {
                // By the very catalog that is changed: a group may just have begun to end.
                let groups: Vec<GroupId> = state.receiving_groups().collect();
                let planner = Planner {
                    cluster_id: self.cluster.identity.founding.cluster_id,
                    now_millis: self.cluster.now_millis(),
                    table_id: self.cluster.random.next_u128(),
                    groups: &groups,
                    unsupported_settings: self.unsupported_settings,
                    is_alone: self.cluster.is_alone(),
                    sizes: &sizes,
                    backups: unavailable.as_ref().map_or(Ok(()), Err),
                };
                planner.plan(message.operation, &message.body, state, counters)
            })
            .await
    }

    fn table_getting_customer_key(&self, message: &ControlMessage) -> Option<String> {
        if !matches!(message.operation, ControlOperation::UpdateTable)
            || !self.cluster.catalog.current().is_encrypted()
        {
            return None;
        }
        let request = UpdateTableRequest::parse(&message.body).ok()?;
        let key = request.sse_specification?.kms_master_key_id?;
        (!self.encryption.is_managed_key(&key)).then_some(request.table_name)
    }
}

impl Planner<'_> {
    /// Plans one operation.
    ///
    /// # Errors
    /// The caller's error.
    pub(super) fn plan(
        self,
        operation: ControlOperation,
        body: &[u8],
        state: &CatalogState,
        counters: &mut CountersRow,
    ) -> Result<Change, ApiError> {
        let cluster = state
            .cluster
            .as_deref()
            .ok_or_else(|| ApiError::unavailable("The cluster is being initialized"))?;
        match operation {
            ControlOperation::CreateTable => self.create(body, state, cluster, counters),
            ControlOperation::UpdateTable => self.update(body, state, cluster, counters),
            ControlOperation::DeleteTable => {
                self.delete(body, state, cluster, |table| self.last_backup(table, state))
            }
            ControlOperation::UpdateTimeToLive => expiry::plan::plan(body, state, self.now_millis),
            ControlOperation::TagResource => self.tag(body, state),
            ControlOperation::UntagResource => self.untag(body, state),
            ControlOperation::UpdateContinuousBackups => self.continuous_backups(body, state),
            ControlOperation::UpdateContributorInsights => self.contributor_insights(body, state),
            ControlOperation::PutResourcePolicy => self.put_policy(body, state, cluster),
            ControlOperation::DeleteResourcePolicy => self.delete_policy(body, state, cluster),
            ControlOperation::ReplaceNode => replace_plan::plan(body, state, counters),
            ControlOperation::CreateBackup => self.create_backup(body, state, cluster),
            ControlOperation::DeleteBackup => self.delete_backup(body, state, cluster),
            ControlOperation::RestoreTable => self.restore(body, state, cluster, counters),
            ControlOperation::Transfer => self.transfer(body, state, cluster, counters),
            ControlOperation::JoinNode => join_plan::plan(body, state, cluster, counters),
            ControlOperation::SetLeaving => leave_plan::plan(body, state),
            ControlOperation::Identities => identities::plan::plan(body, state),
            ControlOperation::AutoScaling => {
                auto_scaling::plan::command(body, state, cluster, self.now_millis)
            }
            ControlOperation::Global => self.global(body, state, cluster, counters),
            ControlOperation::UpdateNode => node_plan::plan(body, state),
        }
    }
}

#[cfg(test)]
mod tests;
