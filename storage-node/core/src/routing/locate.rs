//! Finding tables and partitions in this node's catalog, which may be old.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stator_catalog::Table;
use stator_catalog::life::Need;
use stator_catalog::message::{Refusal, Route};
use stator_catalog::rows::{PartitionRow, TableStatusRow};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_table::keys::StorageId;
use tokio::time::{Instant, sleep};

use crate::Cluster;

impl Cluster {
    /// The table of the same name by the newest catalog. For a router whose request met [`Refusal::StaleRoute`].
    ///
    /// # Errors
    /// The table is gone or has another key, or the deadline is over.
    pub async fn renewed(&self, table: &Table, deadline: Instant) -> Result<Arc<Table>, ApiError> {
        // A long job may hold a row that is older than this node's catalog. Its requests need not ask the meta group.
        let held = self.catalog.table(&table.row.name).filter(|held| held.is_active());
        if let Some(held) = held.filter(|held| held.row.storage_id == table.row.storage_id)
            && held.row != table.row
        {
            return Ok(held);
        }
        self.barrier(deadline).await?;
        let fresh = self.catalog.table(&table.row.name).filter(|table| table.is_active());
        let fresh = fresh.ok_or_else(ApiError::not_found)?;
        if fresh.key_schema != table.key_schema {
            return Err(ApiError::validation("The provided key element does not match the schema"));
        }
        if fresh.row == table.row {
            // This node was right, so the leader is behind the catalog.
            sleep(Duration::from_millis(10)).await;
            if Instant::now() >= deadline {
                return Err(ApiError::timed_out("the partition's leader did not catch up in time"));
            }
        }
        Ok(fresh)
    }

    /// Returns the table by the newest catalog, if its replica serves `need` by then. For a table that has just refused it.
    ///
    /// # Errors
    /// The refusal for the client.
    #[boxed]
    pub async fn reconsider(
        &self,
        table: &Table,
        need: Need,
        deadline: Instant,
    ) -> Result<Arc<Table>, ApiError> {
        if let Err(error) = self.barrier(deadline).await {
            table.check_serves(need)?;
            return Err(error);
        }
        let fresh = self.catalog.table(&table.row.name).filter(|fresh| fresh.is_active());
        let fresh = fresh.filter(|fresh| fresh.storage_id() == table.storage_id());
        let fresh = fresh.ok_or_else(ApiError::not_found)?;
        fresh.check_serves(need).map(|()| fresh)
    }

    /// [`Cluster::renewed`], once for each table of a request.
    #[boxed]
    pub async fn renewed_once(
        &self,
        renewed: &mut BTreeMap<StorageId, Arc<Table>>,
        table: &Arc<Table>,
        deadline: Instant,
    ) -> Result<Arc<Table>, ApiError> {
        let id = table.row.storage_id;
        if let Some(fresh) = renewed.get(&id) {
            return Ok(Arc::clone(fresh));
        }
        let fresh = self.renewed(table, deadline).await?;
        renewed.insert(id, Arc::clone(&fresh));
        Ok(fresh)
    }

    /// The table and partition that another node's route names. If this node's catalog does not have them, it is brought up
    /// to date first.
    ///
    /// # Errors
    /// [`Refusal::StaleRoute`].
    pub async fn resolve_route(
        &self,
        name: &str,
        route: Route,
        deadline: Instant,
    ) -> Result<(Arc<Table>, PartitionRow), Refusal> {
        // The indexes of a table that is being filled take changes before it takes requests.
        let is_served = |table: &Table| {
            let is_filled = table.row.extras.loading.is_some();
            table.is_active() || (is_filled && table.row.status == TableStatusRow::Creating)
        };
        let active = || self.find_route(name, route).filter(|(table, _)| is_served(table));
        // A client's write must first teach this node that the load is over, so that it refuses a late batch.
        if let Some(found) = active().filter(|(table, _)| table.is_active()) {
            return Ok(found);
        }
        self.catch_up(deadline).await?;
        active().ok_or(Refusal::StaleRoute)
    }

    /// As [`Cluster::resolve_route`], also for a table that takes no requests, because it is being created or deleted.
    #[boxed]
    pub async fn resolve_route_of_any(
        &self,
        name: &str,
        route: Route,
        deadline: Instant,
    ) -> Result<(Arc<Table>, PartitionRow), Refusal> {
        if let Some(found) = self.find_route(name, route) {
            return Ok(found);
        }
        self.catch_up(deadline).await?;
        self.find_route(name, route).ok_or(Refusal::StaleRoute)
    }

    fn find_route(&self, name: &str, route: Route) -> Option<(Arc<Table>, PartitionRow)> {
        let state = self.catalog.current();
        let mut tables = state.tables_named(name);
        tables.find_map(|table| Some((Arc::clone(table), table.partition_at(route)?.clone())))
    }
}
