//! The control plane: changes of the catalog, such as CreateTable.
//!
//! The leader of the meta group plans one change at a time from the applied rows. A plan is pure. It becomes one log entry
//! with its rows and a new version of the catalog. [`tables`] and the files ending in `_plan` hold the plans, [`describe`]
//! the way back from rows to the API's descriptions.
//!
//! Settings that the catalog keeps for a table, resource policies among them, belong here.

mod answer;
mod backup_plan;
pub(super) mod balance;
mod capacity_plan;
pub mod describe;
mod describe_backup;
mod describe_index;
mod describe_transfer;
mod expiry_plan;
mod index_plan;
pub(super) mod join_plan;
pub(super) mod leave_plan;
pub(super) mod node_plan;
pub(super) mod placement;
mod recovery_plan;
pub(super) mod replace_plan;
pub(super) mod reshape_plan;
mod restore_plan;
mod settings_plan;
mod stream_plan;
pub mod tables;
mod transfer_plan;

#[cfg(test)]
mod plan_tests;

pub(super) use self::describe::seconds;
pub(super) use self::describe_backup::{no_backup, table_uuid};
pub(super) use self::restore_plan::{RestoreOrder, check_target, failed_restore, finished_restore};
pub(super) use self::transfer_plan::{TransferOrder, ended_import, json_text};

use std::sync::Arc;

use bytes::Bytes;
use stator_model::error::ApiError;
use tokio::time::{Instant, timeout_at};

use crate::cluster::catalog::rows::{COUNTERS_KEY, CountersRow, LastChange, Row, TableRow};
use crate::cluster::catalog::{CatalogState, Table, read};
use crate::cluster::group::changes::Changes;
use crate::cluster::group::leader::{Entry, Place, Unconfirmed};
use crate::cluster::handle::Cluster;
use crate::cluster::message::{ControlMessage, ControlOperation, DataAnswer, DataRequest, Refusal};
use crate::cluster::routing::{REQUEST_TIMEOUT, Routed, millis_until};
use crate::engine::Keyspace;
use crate::formats::FormatLevel;
use crate::replication::{EngineWrite, GroupId, RequestId};

/// A planned change of the catalog.
#[derive(Debug)]
pub(super) struct Change {
    /// Rows to write. None if nothing changes.
    pub(super) writes: Vec<EngineWrite>,
    /// What other nodes have to reload.
    pub(super) last_change: LastChange,
    /// The response body, remembered under the request id.
    pub(super) answer: Bytes,
}

impl Default for Change {
    fn default() -> Self {
        Self { writes: Vec::new(), last_change: LastChange::All, answer: Bytes::new() }
    }
}

impl Change {
    /// Writes and removes rows of tables, backups, archives and jobs. Since format level 2.
    pub(super) fn of_rows(rows: Vec<(Bytes, Option<Bytes>)>, answer: Vec<u8>) -> Self {
        let keys = rows.iter().map(|(key, _)| key.clone()).collect();
        let write = |(key, value)| EngineWrite { keyspace: Keyspace::Catalog, key, value };
        Self {
            writes: rows.into_iter().map(write).collect(),
            last_change: LastChange::Rows(keys),
            answer: Bytes::from(answer),
        }
    }
}

/// The write of a catalog row.
pub(super) fn catalog_write<R: Row>(key: Bytes, row: &R) -> EngineWrite {
    EngineWrite { keyspace: Keyspace::Catalog, key, value: Some(row.encode()) }
}

impl Cluster {
    /// Runs an operation that changes the catalog. Returns its response body.
    ///
    /// # Errors
    /// The caller's error, or a 500 at the deadline: the outcome is then unknown.
    pub async fn control(
        &self,
        operation: ControlOperation,
        body: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, ApiError> {
        let message = ControlMessage {
            request_id: self.request_id(),
            operation,
            body,
            deadline_millis: millis_until(deadline),
        };
        Ok(self.route(&message, deadline).await?)
    }

    /// Runs an operation as the leader of the meta group.
    pub(super) async fn control_as_leader(
        &self,
        message: &ControlMessage,
        deadline: Instant,
    ) -> Result<Bytes, Refusal> {
        let sizes = self.sizes();
        let uses_backups =
            message.operation.uses_backups() && self.format_level() >= FormatLevel::BACKUPS;
        let unavailable = match uses_backups {
            true => self.store_seen.settled(deadline).await,
            false => self.store_seen.unavailable(),
        };
        let request_id = RequestId(message.request_id);
        self.change_catalog(request_id, deadline, |state, counters| {
            // By the very catalog that is changed: a group may just have begun to end.
            let groups: Vec<u32> = state.receiving_groups().collect();
            let planner = tables::Planner {
                now_millis: self.now_millis(),
                table_id: self.request_id(),
                groups: &groups,
                unbacked: self.unbacked,
                is_alone: self.is_alone(),
                sizes: &sizes,
                backups: unavailable.as_ref().map_or(Ok(()), Err),
            };
            planner.plan(message.operation, &message.body, state, counters)
        })
        .await
    }

    /// Gives a table the row that `plan` makes of its newest one, as the leader of the meta group. Returns whether there was one.
    pub(super) async fn change_table(
        &self,
        table: &TableRow,
        plan: impl FnOnce(&CatalogState, &Table, &mut CountersRow) -> Option<TableRow> + Send,
    ) -> Result<bool, Refusal> {
        let (mut is_changed, deadline) = (false, Instant::now() + REQUEST_TIMEOUT);
        let changed =
            self.change_catalog(RequestId(self.request_id()), deadline, |state, counters| {
                let newest = state.tables.get(table.name.as_str());
                let newest = newest.filter(|newest| newest.row.storage_id == table.storage_id);
                let row = newest.and_then(|newest| plan(state, newest, counters));
                is_changed = row.is_some();
                Ok(row.map_or_else(Change::default, |row| tables::change_of(&row, Vec::new())))
            });
        changed.await?;
        Ok(is_changed)
    }

    /// Plans a change from the applied catalog and logs it, as the leader of the meta group.
    pub(super) async fn change_catalog(
        &self,
        request_id: RequestId,
        deadline: Instant,
        plan: impl FnOnce(&CatalogState, &mut CountersRow) -> Result<Change, ApiError> + Send,
    ) -> Result<Bytes, Refusal> {
        let meta = self.local_group(GroupId::META)?;
        let latch = timeout_at(deadline, Arc::clone(&self.catalog_latch).lock_owned())
            .await
            .map_err(|_| Refusal::NotExecuted)?;
        let leader = meta.lead()?;
        if let Some(answer) = leader.repeated(request_id)? {
            return Ok(answer);
        }
        self.catalog.refresh()?;
        let mut counters: CountersRow =
            read(&*self.engine.snapshot(), COUNTERS_KEY)?.unwrap_or_default();
        let change = match plan(&self.catalog.current(), &mut counters) {
            Ok(change) if !change.writes.is_empty() => change,
            unchanged => {
                let answer = Unconfirmed::new(unchanged.map(|change| change.answer));
                return leader.answer(answer, deadline).await;
            }
        };
        counters.version += 1;
        counters.last_change = change.last_change;
        let mut writes = change.writes;
        writes.push(catalog_write(Bytes::from_static(COUNTERS_KEY), &counters));
        let entry = Entry {
            request_id: Some(request_id),
            ..Entry::new(Place::GROUP, Changes::of_rows(writes, Vec::new()))
        };
        let answer = leader.log(entry, Unconfirmed::new(change.answer), latch, deadline).await?;
        // The next request on this node sees the change without waiting for the task that follows the catalog.
        if let Err(problem) = self.catalog.refresh() {
            tracing::error!(%problem, "the catalog cannot be read");
        }
        Ok(answer)
    }
}

impl Routed for ControlMessage {
    type Output = Bytes;

    fn group(&self) -> GroupId {
        GroupId::META
    }

    async fn local(&self, cluster: &Cluster, deadline: Instant) -> Result<Bytes, Refusal> {
        cluster.control_as_leader(self, deadline).await
    }

    fn request(&self, deadline_millis: u32) -> DataRequest {
        DataRequest::Control(ControlMessage { deadline_millis, ..self.clone() })
    }

    fn output(&self, answer: DataAnswer) -> Option<Bytes> {
        match answer {
            DataAnswer::Control(body) => Some(body),
            _ => None,
        }
    }
}
