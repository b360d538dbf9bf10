//! Answers the requests of other Regions. Any node can.

use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::backup_keys::plain_backups_of;
use stator_catalog::rows::global::{DutyRow, GlobalRow, PhaseRow};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_table::replicated::VersionedItem;
use stator_table::version::RegionId;

use super::plan::Order;
use super::protocol::{Answer, Ask, ReplicaState, Reply, Request};
use super::{GlobalTables, scan, settings, soon};
use crate::adopt::{current_with, has_admitted};
use crate::upkeep::synced_until_millis;

impl GlobalTables {
    /// Returns the encoded answer to a request from the Region `caller`, which the transport must have authenticated.
    #[boxed]
    pub async fn answer_region(&self, caller: &str, request: &[u8]) -> Bytes {
        let mut clock_millis = self.cluster.now_millis();
        let replied = match serde_json::from_slice(request) {
            Ok(request) => {
                let reply = Box::pin(self.reply(caller, request, &mut clock_millis));
                let replied = self.cluster.tasks.token().run_until_cancelled(reply).await;
                replied.unwrap_or_else(|| Err(ApiError::unavailable("the node is shutting down")))
            }
            Err(problem) => {
                Err(ApiError::validation(format!("the request cannot be read: {problem}")))
            }
        };
        let (reply, items) =
            replied.unwrap_or_else(|error| (Reply::Failed(error.to_string()), Vec::new()));
        Answer { clock_millis, reply, items }.encode()
    }

    /// Serves a request, and returns the reply with its items. After a long poll it renews `clock_millis`, the answer's time.
    async fn reply(
        &self,
        caller: &str,
        request: Request,
        clock_millis: &mut u64,
    ) -> Result<(Reply, Vec<VersionedItem>), ApiError> {
        if let Ask::Create(state) = request.ask {
            let state = Box::new(ReplicaState { region: caller.to_owned(), ..*state });
            self.order(&Order::CreateReplica { state }).await?;
            return Ok((Reply::Created, Vec::new()));
        }
        if let Ask::Changes { cursors, waits: true, .. } = &request.ask
            && let Ok(table) = self.permitted(caller, &request).await?
        {
            self.await_changes(&table, cursors).await;
            *clock_millis = self.cluster.now_millis();
        }
        self.cluster.barrier(soon()).await?;
        if matches!(request.ask, Ask::AutoScaling(_) | Ask::ScalingUpdate(_)) {
            return Ok((Box::pin(self.reply_on_scaling(caller, &request)).await?, Vec::new()));
        }
        let table = match self.permitted(caller, &request).await? {
            Ok(table) => table,
            Err(reply) => return Ok((reply, Vec::new())),
        };
        match request.ask {
            Ask::Changes { cursors, echoes, size_bytes_max, .. } => {
                let echo = echoes.then(|| RegionId::of(caller));
                self.changes(&table, cursors, echo, size_bytes_max.unwrap_or(usize::MAX)).await
            }
            // A partition may still make changes without a version.
            _ if !table.row.stream_and_indexes_are_settled() => {
                Ok((Reply::NotAdmitted, Vec::new()))
            }
            Ask::Heads => Ok((Reply::Heads(self.heads(&table).await?), Vec::new())),
            Ask::Compare { span, digest } => {
                let page = self.scan(&table, &span).await?;
                if page.next == span.before && scan::digest(&page.items) == digest {
                    return Ok((Reply::Equal, Vec::new()));
                }
                Ok((Reply::Items { next: page.next }, page.items))
            }
            Ask::State | Ask::Create(_) | Ask::AutoScaling(_) | Ask::ScalingUpdate(_) => {
                Err(ApiError::validation("the caller has this state already"))
            }
        }
    }

    /// Answers a request about auto scaling. These requests read no items, so the caller need not know the newest state.
    async fn reply_on_scaling(&self, caller: &str, request: &Request) -> Result<Reply, ApiError> {
        let table = match self.shared_with(caller, &request.table) {
            Ok(table) => table,
            Err(reply) => return Ok(reply),
        };
        let is_admitted = table.row.global().is_some_and(|row| admits(row, caller, request));
        match request.ask {
            Ask::AutoScaling(step) if is_admitted => self.scale_for(caller, &table, step).await,
            Ask::ScalingUpdate(ticket) if is_admitted => self.redeem(ticket).await,
            _ => Ok(Reply::NotAdmitted),
        }
    }

    /// Returns the table `name` if it lists `caller` as a replica, and otherwise the reply that refuses. This is the only way from
    /// a request to a table.
    fn shared_with(&self, caller: &str, name: &str) -> Result<Arc<Table>, Reply> {
        let table = self.cluster.catalog.table(name).filter(|table| table.is_active());
        let table = table.ok_or(Reply::NoTable { cluster_id: self.cluster_id() })?;
        let is_shared = table.row.global().is_some_and(|global| {
            global.cluster_id == self.cluster_id() && global.has_replica(caller)
        });
        if is_shared { Ok(table) } else { Err(Reply::NotShared) }
    }

    /// Returns the table if `caller` may read its items: the caller knows the current state, and is admitted. The inner error is
    /// the reply to any other caller.
    async fn permitted(
        &self,
        caller: &str,
        request: &Request,
    ) -> Result<Result<Arc<Table>, Reply>, ApiError> {
        let table = match self.shared_with(caller, &request.table) {
            Ok(table) => table,
            Err(reply) => return Ok(Err(reply)),
        };
        let Some(global) = table.row.global() else { return Ok(Err(Reply::NotShared)) };
        let state = self.state_for(&table, global, caller, request.incarnation).await?;
        if state.digest != request.state_digest {
            return Ok(Err(Reply::State(Box::new(state))));
        }
        Ok(if admits(global, caller, request) { Ok(table) } else { Err(Reply::NotAdmitted) })
    }

    /// Returns the state of this replica for the Region `reader`, whose replica has `incarnation`.
    pub(super) async fn state_for(
        &self,
        table: &Table,
        global: &GlobalRow,
        reader: &str,
        incarnation: u64,
    ) -> Result<ReplicaState, ApiError> {
        let (link, catalog) = (global.link(reader), self.cluster.catalog.current());
        let key = catalog.keys.get(&table.storage_id());
        let state = ReplicaState {
            digest: 0,
            region: global.region.clone(),
            cluster_id: global.cluster_id,
            phase: global.phase,
            members: global.members.clone(),
            has_items: global.has_items
                || (!has_admitted(global, reader, incarnation) && self.has_items(table).await?),
            merges: global.merges,
            is_commanded: global.is_commanded,
            definition: settings::definition(table),
            ttl_attribute: table
                .row
                .ttl
                .as_ref()
                .filter(|ttl| ttl.enabled)
                .map(|ttl| ttl.attribute.clone()),
            stamps: global.stamps.clone(),
            horizon_millis: global.horizon_millis,
            synced_millis: synced_until_millis(global).unwrap_or_default(),
            current_millis: current_with(global, reader, incarnation),
            filled_from: if link.progress.synced_millis > 0 {
                link.progress.incarnation
            } else {
                0
            },
            comparison: link.comparison,
            problem: link.problem.clone(),
            created_by: global.created_by.clone(),
            is_protected: table.row.deletion_protection,
            wants_deletion: matches!(link.duty, Some(DutyRow::Delete { .. })),
            is_encrypted: key.is_some() && plain_backups_of(&catalog, &table.row).is_none(),
            has_customer_key: key.is_some_and(|key| key.wrapped.customer_arn().is_some()),
        };
        Ok(state.with_digest())
    }
}

/// Whether this replica is replicating, and has admitted the caller's incarnation.
fn admits(global: &GlobalRow, caller: &str, request: &Request) -> bool {
    global.phase == PhaseRow::Replicating && has_admitted(global, caller, request.incarnation)
}
