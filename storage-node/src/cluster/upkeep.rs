//! What a node does without being asked. [`Cluster::start`] lists all of it.
//!
//! Every task follows from applied state and can begin anew at any time. So a new leader simply goes on.

mod clocks;
mod disks;
mod ending;
mod expiry;
mod fitness;
mod formats;
mod former;
mod forming;
mod hosting;
mod indexes;
pub(super) mod joining;
mod leaders;
mod leaving;
mod leftovers;
mod members;
mod placement;
mod removal;
mod replacement;
mod rollback;
mod scrub;
mod sizes;
mod survey;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep};

use crate::cluster::catalog::Table;
use crate::cluster::catalog::rows::{
    CLUSTER_KEY, ClusterRow, FORMATS_KEY, FormatsRow, GroupRow, LastChange, NodeExtras, NodeRow,
    TableStatusRow, group_key, node_key,
};
use crate::cluster::control::{Change, catalog_write};
use crate::cluster::group::LocalGroup;
use crate::cluster::handle::Cluster;
use crate::cluster::message::Refusal;
use crate::cluster::routing::REQUEST_TIMEOUT;
use crate::formats::FormatLevel;
use crate::replication::{GroupId, RequestId};

/// How often the leader of the meta group looks for unfinished work if nothing in the catalog changes.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Tables that are changed at the same time, so that one that has to wait delays no other.
const TABLES_AT_ONCE: usize = 16;

/// Work that the leader of the meta group does for the catalog. Each kind has a task of its own: a removal takes as long as
/// there is data, and new tables cannot wait for that.
#[derive(Debug, Clone, Copy)]
enum Chore {
    /// Write the first rows, close deleted tables, and tell partitions who reads their changes.
    Tables,
    /// Remove the rows that partitions of deleted tables and indexes have beside their items.
    Removals,
    /// Finish raising the level of the formats.
    Formats,
    /// Note when a new node has replaced another one.
    Replacement,
    /// Spread the groups over the nodes that there are.
    Placement,
    /// Remove what is left of partitions that have split, moved or merged.
    Former,
    /// End the groups that a smaller cluster does not need.
    Endings,
}

/// The next step for a table that is being created, changed or deleted.
#[derive(Debug, Clone, Copy)]
enum TableStep {
    Close,
    /// It is deleted, and its data stays until its backups are complete.
    Hide,
    /// Tell its partitions who reads their changes.
    Tell,
}

impl Cluster {
    /// Starts the node's background work.
    pub fn start(self: &Arc<Self>) {
        self.run("follow catalog", |node| async move { node.follow_catalog().await });
        self.run("follow disks", |node| async move { node.follow_disks().await });
        self.run("compare clocks", |node| async move { node.compare_clocks().await });
        self.run("watch fitness", |node| async move { node.watch_fitness().await });
        if self.throttle.is_on() {
            self.run("share throughput", |node| async move { node.share_throughput().await });
        }

        // As the leader of the meta group.
        self.run("tend tables", |node| async move { node.tend_catalog(Chore::Tables).await });
        self.run("remove dropped data", |node| async move {
            node.tend_catalog(Chore::Removals).await;
        });
        self.run("tend formats", |node| async move { node.tend_catalog(Chore::Formats).await });
        self.run("tend replacement", |node| async move {
            node.tend_catalog(Chore::Replacement).await;
        });
        self.run("tend placement", |node| async move { node.tend_catalog(Chore::Placement).await });
        self.run("tend former", |node| async move { node.tend_catalog(Chore::Former).await });
        self.run("tend endings", |node| async move { node.tend_catalog(Chore::Endings).await });
        self.run("tend partitions", |node| async move { node.tend_partitions().await });
        self.run("tend indexes", |node| async move { node.tend_indexes().await });
        self.run("tend backups", |node| async move { node.tend_backups().await });

        // As the leader of any group.
        for local in self.groups.all().values() {
            self.start_group(local);
        }
        self.run("host groups", |node| async move { node.host_groups().await });
        self.run("begin new groups", |node| async move { node.begin_new_groups().await });
        self.run("watch partitions", |node| async move { node.watch_partitions().await });
        self.run("sweep transactions", |node| async move { node.sweep_transactions().await });
        self.run("tend change logs", |node| async move { node.tend_change_logs().await });
        self.run("expire items", |node| async move { node.expire_items().await });
        self.run("spread leaders", |node| async move { node.spread_leaders().await });

        // On every replica.
        self.run("remove leftovers", |node| async move { node.remove_leftovers().await });
        self.run("measure tables", |node| async move { node.measure_tables().await });
        self.run("survey", |node| async move { node.survey_for_metrics().await });
        self.run("watch backup store", |node| async move { node.watch_backup_store().await });
        self.run("watch second store", |node| async move { node.watch_second_store().await });
    }

    /// Starts what this node does as the leader of one group. It ends with the group.
    fn start_group(self: &Arc<Self>, local: &LocalGroup) {
        let id = local.replica.id();
        let node = || Arc::clone(self);
        let (members, transactions) = (node(), node());
        let run = |name, work: BoxFuture<'static, ()>| local.tasks.spawn(&self.tasks, name, work);
        run("tend members", Box::pin(async move { members.tend_members(id).await }));
        run("tend transactions", Box::pin(async move { transactions.tend_transactions(id).await }));
        if id != GroupId::META {
            let (outboxes, archive) = (node(), node());
            run("pump outboxes", Box::pin(async move { outboxes.pump_outboxes(id).await }));
            run("archive changes", Box::pin(async move { archive.archive_changes(id).await }));
        }
    }

    fn run<F>(self: &Arc<Self>, name: &'static str, work: impl FnOnce(Arc<Self>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.tasks.spawn(name, work(Arc::clone(self)));
    }

    /// Reads the catalog anew whenever the meta group has applied something.
    async fn follow_catalog(&self) {
        let token = self.tasks.token();
        let Some(meta) = self.groups.get(GroupId::META) else {
            return;
        };
        let mut applied = meta.replica.applied();
        let mut known = self.catalog.current();
        loop {
            if let Err(problem) = self.catalog.refresh() {
                tracing::error!(%problem, "the catalog cannot be read");
            }
            let current = self.catalog.current();
            if current.version != known.version {
                self.metrics.forget_gone(&known, &current);
                self.throttle.set_nodes(self.node_count());
                known = current;
            }
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                changed = applied.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Does one kind of work whenever this node leads the meta group and the catalog changes.
    async fn tend_catalog(&self, chore: Chore) {
        let token = self.tasks.token();
        let mut versions = self.catalog.paced_versions();
        loop {
            if self.leads_meta() {
                match chore {
                    Chore::Tables => self.tend_tables().await,
                    Chore::Removals => self.remove_dropped().await,
                    Chore::Formats => self.tend_formats().await,
                    Chore::Replacement => self.tend_replacement().await,
                    Chore::Placement => self.tend_placement().await,
                    Chore::Former => self.tend_former_partitions().await,
                    Chore::Endings => self.tend_endings().await,
                }
            }
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = versions.changed() => {}
                () = sleep(LOOK_EVERY) => {}
            }
        }
    }

    /// Continues the creation, the change or the deletion of tables.
    async fn tend_tables(&self) {
        let state = self.catalog.current();
        if state.cluster.is_none() {
            if let Err(refusal) = self.found().await {
                tracing::debug!(?refusal, "the first rows are written later");
            }
            return;
        }
        let step_of = |table: &Table| {
            let row = &table.row;
            let is_deleted =
                row.status == TableStatusRow::Deleting && row.extras.layout.reshape.is_none();
            if is_deleted && !state.is_backed_up(row.table_id) {
                Some(TableStep::Close)
            } else if is_deleted
                && !row.is_hidden()
                && state.formats.level >= FormatLevel::HISTORIES
            {
                Some(TableStep::Hide)
            } else {
                // Successors begin with the readers that their sources had when the hand-over began. They are told afterwards.
                (!row.readers_settled && !row.is_handing_over()).then_some(TableStep::Tell)
            }
        };
        let tables = state.tables.values();
        let unsettled: Vec<(TableStep, Arc<Table>)> =
            tables.filter_map(|table| Some((step_of(table)?, Arc::clone(table)))).collect();
        let steps = unsettled.into_iter().map(|(step, table)| async move {
            let ended = match step {
                TableStep::Close => self.close_table(&table.row).await,
                TableStep::Hide => self.hide_table(&table.row).await,
                TableStep::Tell => self.settle_readers(&table).await,
            };
            if let Err(refusal) = ended {
                tracing::debug!(?refusal, table = table.row.name, "its change goes on later");
            }
        });
        futures::stream::iter(steps).buffer_unordered(TABLES_AT_ONCE).collect::<()>().await;
    }

    async fn remove_dropped(&self) {
        let state = self.catalog.current();
        for dropped in state.dropped.values() {
            if let Err(refusal) = self.remove_data(dropped).await {
                tracing::debug!(?refusal, table = dropped.name, "its data is removed later");
            }
        }
    }

    /// Writes the first rows of the catalog, from the founding plan that every volume holds.
    async fn found(&self) -> Result<(), Refusal> {
        let founding = self.identity.founding.clone();
        // Every volume has had this level since the founding, so no older program reads these rows.
        let level = self.volume_level();
        let now = self.now_millis();
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        self.change_catalog(RequestId(self.request_id()), deadline, move |state, counters| {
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
                counters.next_node_id = counters.next_node_id.max(node.node_id + 1);
            }
            for (group_id, voters) in (0_u32..).zip(&founding.groups) {
                let row = GroupRow { group_id, voters: voters.clone() };
                writes.push(catalog_write(group_key(group_id), &row));
            }
            if level > FormatLevel::FIRST {
                let row = FormatsRow { level, demanded: level };
                writes.push(catalog_write(Bytes::from_static(FORMATS_KEY), &row));
            }
            Ok(Change { writes, last_change: LastChange::All, answer: Bytes::new() })
        })
        .await
        .map(|_| tracing::info!("wrote the first rows of the catalog"))
    }
}
