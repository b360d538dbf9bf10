//! Starts and stops the tasks of global tables, as the leader of the meta group. The catalog says which should run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stator_catalog::Table;
use stator_catalog::life::Life;
use stator_catalog::rows::global::{DutyRow, GlobalRow, PhaseRow};
use stator_table::keys::StorageId;
use tokio::time::{sleep, timeout};
use tokio_util::sync::DropGuard;

use super::GlobalTables;
use super::link::Link;
use super::report::LinkHealth;
use crate::upkeep::{advance_horizon, maintain_links};

const CHECK_EVERY: Duration = Duration::from_millis(250);
const COLLECT_CHECK_EVERY: Duration = Duration::from_secs(5);

/// A background task of one global table. The supervisor restarts a task when any of its fields changes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    /// Removes the tombstones from before the horizon.
    CollectTombstones,
    /// Drains the replica, and then deletes or detaches it.
    Leave,
    /// Watches whether an outdated replica has another Region left.
    ReleaseOrphan,
    /// Fetches from `region`. A link restarts for a drain, so that "caught up" means after the request to delete the replica.
    Link { region: String, incarnation: u64, is_draining: bool },
}

impl GlobalTables {
    /// Keeps the tasks, health and horizons of all global tables in step with the catalog. Never returns.
    pub(super) async fn supervise(self: &Arc<Self>) {
        let mut running: BTreeMap<(StorageId, Task), DropGuard> = BTreeMap::new();
        loop {
            let state = self.cluster.catalog.current();
            let mut tables: Vec<_> = state
                .tables
                .values()
                .filter(|table| table.is_active() && table.row.global().is_some())
                .cloned()
                .collect();
            let has_tables = !tables.is_empty();
            tables.retain(|_| self.cluster.leads_meta());
            self.track_health(&tables);
            let mut earlier = std::mem::take(&mut running);
            for table in &tables {
                for task in
                    table.row.global().map(|global| self.tasks_of(global)).unwrap_or_default()
                {
                    let key = (table.storage_id(), task.clone());
                    let guard =
                        earlier.remove(&key).unwrap_or_else(|| self.start_task(table, task));
                    running.insert(key, guard);
                }
            }
            drop(earlier);
            self.metrics.show(tables.iter().filter_map(|table| self.table_status(table)));
            for table in &tables {
                self.maintain_table(table).await;
            }
            if has_tables {
                let _due = timeout(CHECK_EVERY, self.changed.notified()).await;
            } else {
                self.changed.notified().await;
            }
            if !state.scan_pause().is_zero() {
                sleep(state.scan_pause()).await;
            }
        }
    }

    /// Returns the tasks that should run for a table. A clone or an outdated replica runs no link.
    fn tasks_of(&self, global: &GlobalRow) -> Vec<Task> {
        let replicates =
            global.cluster_id == self.cluster_id() && global.phase != PhaseRow::Outdated;
        let links = global.replicas().filter(|_| replicates).map(|(region, _)| Task::Link {
            region: region.clone(),
            incarnation: global.incarnation(),
            is_draining: matches!(
                global.link(region).duty,
                Some(DutyRow::Drain { .. } | DutyRow::Delete { .. })
            ),
        });
        let of_life = match global.life() {
            Life::Leaving(_) => Some(Task::Leave),
            Life::Outdated => Some(Task::ReleaseOrphan),
            _ => None,
        };
        let of_life = of_life.filter(|_| global.cluster_id == self.cluster_id());
        links.chain(of_life).chain([Task::CollectTombstones]).collect()
    }

    /// Spawns `task`, and returns a guard that cancels it when dropped.
    fn start_task(self: &Arc<Self>, table: &Arc<Table>, task: Task) -> DropGuard {
        let (room, table, token) =
            (Arc::clone(self), Arc::clone(table), self.cluster.tasks.token().child_token());
        let guard = token.clone().drop_guard();
        self.cluster.tasks.spawn("global table", async move {
            match task {
                Task::CollectTombstones => {
                    token.run_until_cancelled(room.keep_collecting(&table)).await;
                }
                Task::Leave => {
                    token.run_until_cancelled(room.leave(&table)).await;
                    room.departures.lock().remove(&table.storage_id());
                }
                Task::ReleaseOrphan => {
                    token.run_until_cancelled(room.release_orphan(&table)).await;
                }
                Task::Link { region, .. } => {
                    token.run_until_cancelled(Link::new(room, table, region).run()).await;
                }
            }
        });
        guard
    }

    /// Keeps a health entry for each other Region of `tables`, and drops the rest.
    fn track_health(&self, tables: &[Arc<Table>]) {
        let mut health = self.health.lock();
        let mut earlier = std::mem::take(&mut *health);
        for (table, global) in tables.iter().filter_map(|table| Some((table, table.row.global()?)))
        {
            for (region, _) in global.replicas() {
                let (key, incarnation) =
                    ((table.storage_id(), region.clone()), global.incarnation());
                let held = earlier.remove(&key).filter(|held| held.incarnation == incarnation);
                health.insert(key, held.unwrap_or_else(|| LinkHealth::new(incarnation)));
            }
        }
    }

    /// Handles the table's silent links, and advances its horizon.
    async fn maintain_table(&self, table: &Table) {
        let links: BTreeMap<_, _> = {
            let health = self.health.lock();
            let own = health
                .range((table.storage_id(), String::new())..)
                .take_while(|((id, _), _)| *id == table.storage_id());
            own.filter_map(|((_, region), health)| {
                Some((region.clone(), health.steady(self.timing.silence)?))
            })
            .collect()
        };
        let (now_millis, is_time_sure) =
            (self.cluster.now_millis(), self.cluster.may_delete_by_time());
        let edited = self.edit(table, |global| {
            maintain_links(global, &links, now_millis);
            if is_time_sure {
                advance_horizon(global, now_millis, self.timing);
            }
        });
        if let Err(refusal) = edited.await {
            tracing::debug!(
                table = table.row.name,
                ?refusal,
                "cannot update a global table; will retry"
            );
        }
    }

    /// Removes old tombstones whenever the horizon has moved. Returns when the table is gone.
    async fn keep_collecting(&self, table: &Table) {
        let mut collected = 0;
        while let Ok(newest) = self.newest(table) {
            let horizon = newest.row.global().map_or(0, |global| global.horizon_millis);
            // Meanwhile the leaders of the partitions learn the horizon.
            sleep(COLLECT_CHECK_EVERY).await;
            if horizon != collected {
                match Box::pin(self.collect_tombstones(table)).await {
                    Ok(()) => collected = horizon,
                    Err(error) => {
                        tracing::debug!(table = table.row.name, %error, "cannot remove tombstones; will retry")
                    }
                }
            }
        }
    }
}
