//! The hooks through which the core calls the rooms, and the loops that rooms start.
//!
//! Every loop derives its work from applied state and can restart at any time. So a new leader simply continues.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use stator_catalog::message::report::NodeReport;
use stator_catalog::message::{DataAnswer, DataRequest, Refusal};
use stator_catalog::rows::{FormerRow, ReshapeRow};
use stator_catalog::{CatalogState, Table};
use stator_group::LocalGroup;
use stator_kit::task::boxed;
use stator_replication::GroupId;

use super::Cluster;

/// How often the leader of the meta group looks for unfinished work if nothing in the catalog changes.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// A feature of the database, with its own state and loops.
pub trait Room: Send + Sync {
    /// Starts the loops that run until the node stops.
    fn start(self: Arc<Self>) {}

    /// Starts the loops that run while this node has a replica of a group.
    fn start_group(self: Arc<Self>, _local: &LocalGroup) {}

    /// Called after the loops of a group have ended.
    fn group_stopped(&self, _group: GroupId) {}

    /// Called after this node has read a new version of the catalog.
    fn catalog_changed(&self) {}
}

/// All rooms of a node. A room reaches one above it only with a message, as a peer would.
pub trait Rooms: Send + Sync {
    /// Returns the rooms that have hooks, in the order in which they start.
    fn all(&self) -> &[Arc<dyn Room>];

    /// Hands a message to the room that does its work, and returns that room's answer.
    fn answer(&self, request: DataRequest) -> BoxFuture<'_, Result<DataAnswer, Refusal>>;

    /// Returns this node's report for the status of the cluster.
    fn report(&self) -> NodeReport;
}

/// Continues a table's archive across a split or a move. The backups implement it, so that reshaping does not depend on them.
pub trait ArchiveLineage: Send + Sync {
    /// Whether the backup store names the groups that the table has now. True for a table without an archive.
    fn store_knows_groups(&self, state: &CatalogState, table: &Table) -> bool;

    /// Returns the partitions that this node is having copied for backups. A hand-over would restart their copies.
    fn partitions_being_copied(&self) -> std::collections::BTreeSet<stator_catalog::PartitionId>;

    /// Writes the files that name the successors, if the changes of the sources are archived.
    fn note_successors<'a>(
        &'a self,
        table: &'a Table,
        reshape: &'a ReshapeRow,
    ) -> BoxFuture<'a, Result<(), Refusal>>;

    /// Waits until the store has the last changes of a former partition. Then records their end position there.
    fn note_end<'a>(
        &'a self,
        table: &'a Table,
        former: &'a FormerRow,
    ) -> BoxFuture<'a, Result<(), Refusal>>;
}

impl Cluster {
    /// Starts a loop of `room`. The loop must end when the node stops.
    pub fn run<R, F>(&self, name: &'static str, room: &Arc<R>, work: impl FnOnce(Arc<R>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.tasks.spawn(name, work(Arc::clone(room)));
    }

    /// Repeats `step` while this node leads the meta group: after a change of the catalog, or after a pause.
    ///
    /// Each step has its own task, so a slow one delays no other.
    pub fn run_as_meta_leader<R, F>(
        self: &Arc<Self>,
        name: &'static str,
        room: &Arc<R>,
        step: impl Fn(Arc<R>) -> F + Send + 'static,
    ) where
        R: Send + Sync + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let (cluster, room) = (Arc::clone(self), Arc::clone(room));
        self.tasks.spawn(name, async move {
            let token = cluster.tasks.token();
            let mut versions = cluster.catalog.paced_versions();
            loop {
                if cluster.leads_meta() {
                    step(Arc::clone(&room)).await;
                }
                tokio::select! {
                    biased;
                    () = token.cancelled() => return,
                    () = versions.changed() => {}
                    () = cluster.tick(LOOK_EVERY) => {}
                }
            }
        });
    }

    /// Starts the loops of all rooms for a group that has a replica on this node.
    pub fn start_group(&self, local: &LocalGroup) {
        if let Some(rooms) = self.rooms.upgrade() {
            rooms.all().iter().for_each(|room| Arc::clone(room).start_group(local));
        }
    }

    /// Removes `group` from this node's groups and ends its loops. Later requests for it go to other nodes.
    #[boxed]
    pub async fn stop_serving(&self, group: GroupId) {
        let Some(local) = self.groups.get(group) else { return };
        self.groups.remove(group);
        local.tasks.end().await;
        if let Some(rooms) = self.rooms.upgrade() {
            rooms.all().iter().for_each(|room| room.group_stopped(group));
        }
    }

    /// Reads the catalog anew whenever the meta group has applied something.
    #[boxed]
    pub async fn follow_catalog(&self) {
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
                if let Some(rooms) = self.rooms.upgrade() {
                    rooms.all().iter().for_each(|room| room.catalog_changed());
                }
                known = current;
            }
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                changed = applied.changed() => if changed.is_err() { return },
            }
        }
    }
}
