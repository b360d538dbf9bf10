//! Changes of the catalog.
//!
//! The leader of the meta group plans one change at a time from the applied rows. A plan is pure. It becomes one log entry
//! with its rows and a new version of the catalog.

use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::message::finality::FinalizeMessage;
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
use stator_group::outcome::{REFUSED, refused_before};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::{EngineWrite, GroupId, NodeId, RequestId};
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, timeout_at};

use super::Cluster;
use super::routing::finality::{ClientWrite, EarlierAttempts, NamedCall};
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
    pub async fn control(
        &self,
        operation: ControlOperation,
        body: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, ApiError> {
        self.control_for(None, operation, body, deadline).await
    }

    /// As [`Self::control`]. All attempts of a named `call` change the catalog once.
    #[boxed]
    pub async fn control_for(
        &self,
        call: Option<NamedCall>,
        operation: ControlOperation,
        body: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, ApiError> {
        let message = ControlMessage {
            request_id: call.map_or_else(|| self.request_id(), |call| call.request_id(b"catalog")),
            operation,
            body,
            deadline_millis: millis_until(deadline),
        };
        let mut write = CatalogWrite { cluster: self, message };
        Ok(self.write_finally(&mut write, EarlierAttempts::of(call), deadline).await?)
    }

    /// Waits until no other change of the catalog is being planned or logged on this node.
    pub(crate) async fn latch_catalog(
        &self,
        deadline: Instant,
    ) -> Result<OwnedMutexGuard<()>, Refusal> {
        let latch = Arc::clone(&self.catalog.latch).lock_owned();
        timeout_at(deadline, latch).await.map_err(|_| Refusal::NotExecuted)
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
        let latch = self.latch_catalog(deadline).await?;
        let leader = meta.lead()?;
        let was_refused = match leader.repeated::<Bytes>(request_id)? {
            Some(answer) if answer != REFUSED => return Ok(answer),
            earlier => earlier.is_some(),
        };
        self.catalog.refresh()?;
        let mut counters: CountersRow =
            read(&*self.engine.snapshot(), COUNTERS_KEY)?.unwrap_or_default();
        let change = match plan(&self.catalog.current(), &mut counters) {
            Ok(_) if was_refused => return Err(Refusal::api(&refused_before())),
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
            ..Entry::maintenance(LogTarget::GROUP, Changes::of_rows(writes, Vec::new()))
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

/// An operation on its way to the leader of the meta group.
struct CatalogWrite<'a> {
    cluster: &'a Cluster,
    message: ControlMessage,
}

impl ClientWrite for CatalogWrite<'_> {
    type Output = Bytes;

    async fn send(&mut self, is_unknown: &mut bool, deadline: Instant) -> Result<Bytes, ApiError> {
        let body = self.cluster.route_on(&self.message, deadline, is_unknown).await?;
        // A leader of release 0.5 takes the mark for the body.
        if body == REFUSED { Err(refused_before()) } else { Ok(body) }
    }

    /// The body does not show whether the catalog has changed.
    fn unlogged(body: &Bytes) -> Option<Bytes> {
        Some(body.clone())
    }

    fn finalizer(&self, outcome: Bytes) -> Option<FinalizeMessage> {
        Some(FinalizeMessage {
            group: GroupId::META,
            request_id: self.message.request_id,
            item: None,
            outcome,
            deadline_millis: 0,
        })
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
