//! Changes of the catalog.
//!
//! The leader of the meta group plans one change at a time from the applied rows. A plan is pure. It becomes one log entry
//! with its rows and a new version of the catalog.

use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::message::{ControlMessage, ControlOperation, Refusal};
use stator_catalog::recent::logged_writes;
use stator_catalog::rows::{
    CLUSTER_KEY, COUNTERS_KEY, ClusterRow, CountersRow, FORMATS_KEY, FormatsRow, GroupRow,
    LastChange, NodeExtras, NodeRow, Row, TableRow, group_key, node_key, table_key,
};
use stator_catalog::{CatalogState, Table, read};
use stator_engine::Keyspace;
use stator_formats::FormatLevel;
use stator_group::changes::Changes;
use stator_group::leader::{Entry, LogTarget, Unconfirmed};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::{EngineWrite, GroupId, NodeId, RequestId};
use tokio::time::{Instant, timeout_at};

use super::Cluster;
use super::routing::{REQUEST_TIMEOUT, millis_until};

/// A planned change of the catalog.
#[derive(Debug)]
pub struct Change {
    /// Rows to write. Empty if nothing changes.
    pub writes: Vec<EngineWrite>,
    /// What other nodes have to reload.
    pub last_change: LastChange,
    /// The response body, remembered under the request id.
    pub answer: Bytes,
}

impl Default for Change {
    fn default() -> Self {
        Self { writes: Vec::new(), last_change: LastChange::All, answer: Bytes::new() }
    }
}

impl Change {
    /// Writes and removes rows of tables, backups, archives and jobs. Since format level 2.
    pub fn of_rows(rows: Vec<(Bytes, Option<Bytes>)>, answer: Vec<u8>) -> Self {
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
pub fn catalog_write<R: Row>(key: Bytes, row: &R) -> EngineWrite {
    EngineWrite { keyspace: Keyspace::Catalog, key, value: Some(row.encode()) }
}

impl Cluster {
    /// Runs an operation that changes the catalog. Returns its response body.
    ///
    /// # Errors
    /// The caller's error, or a 500 at the deadline: the outcome is then unknown.
    #[boxed]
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

    /// Gives a table the row that `plan` makes of its newest one, as the leader of the meta group. Returns whether there was one.
    pub async fn change_table(
        &self,
        table: &TableRow,
        plan: impl FnOnce(&CatalogState, &Table, &mut CountersRow) -> Option<TableRow> + Send,
    ) -> Result<bool, Refusal> {
        let (mut is_changed, deadline) = (false, Instant::now() + REQUEST_TIMEOUT);
        let changed = self.change_catalog(self.request_id(), deadline, |state, counters| {
            let newest = state.tables.get(table.name.as_str());
            let newest = newest.filter(|newest| newest.row.storage_id == table.storage_id);
            let row = newest.and_then(|newest| plan(state, newest, counters));
            is_changed = row.is_some();
            Ok(row.map_or_else(Change::default, |row| change_of(&row, Vec::new())))
        });
        changed.await?;
        Ok(is_changed)
    }

    /// Plans a change from the applied catalog and logs it, as the leader of the meta group.
    pub async fn change_catalog(
        &self,
        request_id: RequestId,
        deadline: Instant,
        plan: impl FnOnce(&CatalogState, &mut CountersRow) -> Result<Change, ApiError> + Send,
    ) -> Result<Bytes, Refusal> {
        let meta = self.local_group(GroupId::META)?;
        let latch = timeout_at(deadline, Arc::clone(&self.catalog.latch).lock_owned())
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
        let writes = logged_writes(
            &self.catalog.current(),
            &*self.engine.snapshot(),
            change.writes,
            counters,
        )?;
        let entry = Entry {
            request_id: Some(request_id),
            ..Entry::new(LogTarget::GROUP, Changes::of_rows(writes, Vec::new()))
        };
        let answer = leader.log(entry, Unconfirmed::new(change.answer), latch, deadline).await?;
        // The next request on this node sees the change without waiting for the task that follows the catalog.
        if let Err(problem) = self.catalog.refresh() {
            tracing::error!(%problem, "the catalog cannot be read");
        }
        Ok(answer)
    }

    /// Writes the first rows of the catalog, from the founding plan that every volume holds.
    #[boxed]
    pub async fn found(&self) -> Result<(), Refusal> {
        let founding = self.identity.founding.clone();
        // Every volume has had this level since the founding, so no older program reads these rows.
        let level = self.volume_level();
        let now = self.now_millis();
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        self.change_catalog(self.request_id(), deadline, move |state, counters| {
            if state.cluster.is_some() {
                return Ok(Change::default());
            }
            let mut writes = vec![catalog_write(
                Bytes::from_static(CLUSTER_KEY),
                &ClusterRow {
                    cluster_id: founding.cluster_id,
                    region: founding.region.clone(),
                    account_id: founding.account_id.clone(),
                    created_millis: now,
                },
            )];
            for node in &founding.nodes {
                let row = NodeRow {
                    node_id: node.node_id,
                    name: node.name.clone(),
                    incarnation: 1,
                    rack: node.rack.clone(),
                    extras: NodeExtras::default(),
                };
                writes.push(catalog_write(node_key(node.node_id), &row));
                counters.next_node_id = counters.next_node_id.max(NodeId(node.node_id.0 + 1));
            }
            for (group_id, voters) in (0_u32..).zip(&founding.groups) {
                let row = GroupRow { group_id: GroupId(group_id), voters: voters.clone() };
                writes.push(catalog_write(group_key(GroupId(group_id)), &row));
            }
            if level > FormatLevel::FIRST {
                let row = FormatsRow { level, demanded: level };
                writes.push(catalog_write(Bytes::from_static(FORMATS_KEY), &row));
            }
            Ok(Change { writes, last_change: LastChange::All, answer: Bytes::new() })
        })
        .await
        .map(|_| tracing::info!("initialized the catalog"))
    }
}

/// Returns the change that writes the row of one table, and answers the request with `answer`.
pub fn change_of(row: &TableRow, answer: Vec<u8>) -> Change {
    Change {
        writes: vec![catalog_write(table_key(&row.name), row)],
        last_change: LastChange::Table(row.name.clone()),
        answer: Bytes::from(answer),
    }
}
