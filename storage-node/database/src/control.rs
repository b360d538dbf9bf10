//! Runs the operations that change the catalog, such as CreateTable. Each goes to the plan of the room that owns it.

use std::sync::Arc;

use bytes::Bytes;
use stator_archive::Archive;
use stator_auto_scaling as auto_scaling;
use stator_backups::backup::plan::{plan_create_backup, plan_delete_backup, plan_last_backup};
use stator_backups::recovery::plan::plan_continuous_backups;
use stator_backups::restore::plan::plan_restore;
use stator_catalog::CatalogState;
use stator_catalog::message::{ControlMessage, ControlOperation, Refusal};
use stator_catalog::rows::CountersRow;
use stator_core::Cluster;
use stator_core::change::Change;
use stator_core::options::Spread;
use stator_encryption::Encryption;
use stator_expiry as expiry;
use stator_formats::FormatLevel;
use stator_global::GlobalTables;
use stator_global::plan::plan_global;
use stator_identities as identities;
use stator_membership::{join_plan, leave_plan, node_plan, replace_plan};
use stator_model::error::ApiError;
use stator_model::limits::Quotas;
use stator_model::operations::UpdateTableRequest;
use stator_model::table::table_name_of;
use stator_reshape::Reshaper;
use stator_tables::plan::Planner;
use stator_tables::prefixes;
use stator_tables::unsupported::UnsupportedSettings;
use stator_transfers::plan::plan_transfer;
use tokio::time::Instant;

/// Runs the operations that change the catalog, on the leader of the meta group.
pub struct Control {
    cluster: Arc<Cluster>,
    archive: Arc<Archive>,
    encryption: Arc<Encryption>,
    global: Arc<GlobalTables>,
    reshape: Arc<Reshaper>,
    unsupported_settings: UnsupportedSettings,
    /// The limits of tables and of the account, as this node's flags set them.
    pub quotas: Quotas,
}

impl Control {
    pub(super) fn new(
        cluster: &Arc<Cluster>,
        archive: &Arc<Archive>,
        encryption: &Arc<Encryption>,
        global: &Arc<GlobalTables>,
        reshape: &Arc<Reshaper>,
        unsupported_settings: UnsupportedSettings,
        quotas: Quotas,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            archive: Arc::clone(archive),
            encryption: Arc::clone(encryption),
            global: Arc::clone(global),
            reshape: Arc::clone(reshape),
            unsupported_settings,
            quotas,
        })
    }

    /// Runs an operation as the leader of the meta group.
    pub(crate) async fn control_as_leader(
        &self,
        message: &ControlMessage,
        deadline: Instant,
    ) -> Result<Bytes, Refusal> {
        if matches!(message.operation, ControlOperation::Keys) {
            return self.encryption.order_as_leader(message, deadline).await;
        }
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
                let groups = self.reshape.homes(state);
                let planner = Planner {
                    cluster_id: self.cluster.identity.founding.cluster_id,
                    now_millis: self.cluster.now_millis(),
                    table_id: self.cluster.random.next_u128(),
                    groups: &groups,
                    home: groups
                        .first()
                        .copied()
                        .filter(|_| self.reshape.spread == Spread::AsNeeded),
                    unsupported_settings: self.unsupported_settings,
                    is_alone: self.cluster.is_alone(),
                    sizes: &sizes,
                    quotas: self.quotas,
                    backups: unavailable.as_ref().map_or(Ok(()), Err),
                };
                plan_operation(planner, message.operation, &message.body, state, counters)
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

/// Plans one operation.
///
/// # Errors
/// The caller's error.
fn plan_operation(
    planner: Planner<'_>,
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
        ControlOperation::CreateTable => planner.create(body, state, cluster, counters),
        ControlOperation::UpdateTable => planner.update(body, state, cluster, counters),
        ControlOperation::CreateTeamTable => {
            let change = planner.create(body, state, cluster, counters)?;
            prefixes::check_create(body, state).map(|()| change)
        }
        ControlOperation::UpdateTeamTable => {
            let change = planner.update(body, state, cluster, counters)?;
            prefixes::check_update(body, state).map(|()| change)
        }
        ControlOperation::TablePrefixes => prefixes::plan(body, state),
        ControlOperation::DeleteTable => {
            planner.delete(body, state, cluster, |table| plan_last_backup(planner, table, state))
        }
        ControlOperation::UpdateTimeToLive => expiry::plan::plan(body, state, planner.now_millis),
        ControlOperation::TagResource => planner.tag(body, state),
        ControlOperation::UntagResource => planner.untag(body, state),
        ControlOperation::UpdateContinuousBackups => plan_continuous_backups(planner, body, state),
        ControlOperation::UpdateContributorInsights => planner.contributor_insights(body, state),
        ControlOperation::PutResourcePolicy => planner.put_policy(body, state, cluster),
        ControlOperation::DeleteResourcePolicy => planner.delete_policy(body, state, cluster),
        ControlOperation::ReplaceNode => replace_plan::plan(body, state, counters),
        ControlOperation::CreateBackup => plan_create_backup(planner, body, state, cluster),
        ControlOperation::DeleteBackup => plan_delete_backup(planner, body, state, cluster),
        ControlOperation::RestoreTable => plan_restore(planner, body, state, cluster, counters),
        ControlOperation::Transfer => plan_transfer(planner, body, state, cluster, counters),
        ControlOperation::JoinNode => join_plan::plan(body, state, cluster, counters),
        ControlOperation::SetLeaving => leave_plan::plan(body, state),
        ControlOperation::Identities => identities::plan::plan(body, state),
        ControlOperation::AutoScaling => auto_scaling::plan::command(planner, body, state, cluster),
        ControlOperation::Global => plan_global(planner, body, state, cluster, counters),
        ControlOperation::UpdateNode => node_plan::plan(body, state),
        ControlOperation::Keys => Err(ApiError::internal("the room for encryption plans this")),
    }
}

#[cfg(test)]
mod tests;
