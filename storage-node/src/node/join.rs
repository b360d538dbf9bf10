//! How a started node becomes part of its cluster: once its volume has an identity, the engine, the groups and the cluster
//! start, one after the other.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use prometheus_client::registry::Registry;
use stator_core::options::{Spread, Upkeep};
use stator_database::{Database, DatabaseMetrics, DatabaseOptions};
use stator_engine::Engine;
use stator_global::RegionTransport;
use stator_group::state::GroupRanges;
use stator_kit::access::CredentialsStore;
use stator_kit::http::ServerMetrics;
use stator_kit::ops::Readiness;
use stator_kit::task::TaskOwner;
use stator_replication::rpc::{AddressBook, Transport};
use stator_replication::{
    Execution, GroupHandle, GroupId, Replication, ReplicationMetrics, ReplicationOptions,
};
use stator_rollback::guard::RollbackGuard;
use stator_scrub::startup::Repair;
use stator_volume::checked_clock::CheckedClock;
use stator_volume::clock_file::ClockFile;
use stator_volume::disk::Disk;
use stator_volume::identity::volume::record_start;
use stator_volume::identity::{
    Bootstrap, IdentityError, VolumeIdentity, group_configs, node_id_at,
};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::rpc_handler::NodeRpc;
use super::seats::Follower;
use super::volume::{Volume, timing};
use super::{NodeOptions, Seams, first_elections, ready};
use crate::error::StartError;

/// The pause before a node tries again to bring its row of the catalog up to date.
const UPDATE_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The third failed update is logged, and then one in so many.
const WARN_EVERY_ATTEMPTS: u64 = 300;

/// What a node needs to join its cluster.
pub(super) struct Joining {
    pub(super) options: NodeOptions,
    pub(super) seams: Seams,
    pub(super) clock: Arc<CheckedClock>,
    pub(super) volume: Arc<Volume>,
    pub(super) disk: Disk,
    pub(super) bootstrap: Arc<Bootstrap>,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) regions: Arc<dyn RegionTransport>,
    pub(super) addresses: AddressBook,
    /// Why no other node can reach this one, if that is so.
    pub(super) cut_off: Option<String>,
    pub(super) metrics: ReplicationMetrics,
    pub(super) cluster_metrics: DatabaseMetrics,
    pub(super) registry: Arc<Registry>,
    pub(super) credentials: Option<CredentialsStore>,
    pub(super) client_port: ServerMetrics,
    pub(super) readiness: Readiness,
    pub(super) stopping: CancellationToken,
    /// Filled once the cluster is open.
    pub(super) database: Arc<OnceLock<Arc<Database>>>,
    pub(super) rpc: Arc<NodeRpc>,
    pub(super) repair: Repair,
    /// Filled once the engine is open.
    pub(super) engine: Arc<OnceLock<Arc<dyn Engine>>>,
    /// Owns everything but the groups.
    pub(super) tasks: TaskOwner,
    pub(super) groups: TaskOwner,
}

impl Joining {
    /// Joins in the background, until the node stops. The node fails when it cannot join.
    pub(super) fn begin(self) {
        let (token, tasks) = (self.tasks.token(), self.tasks.clone());
        self.tasks.clone().spawn("join", async move {
            tokio::select! {
                biased;
                () = token.cancelled() => {}
                joined = self.run() => if let Err(problem) = joined {
                    tasks.report_failure("join", &problem.to_string());
                }
            }
        });
    }

    async fn run(self) -> Result<(), StartError> {
        ready::show_bootstrap(&self.bootstrap, &self.readiness, &self.tasks);
        self.repair.before_start(&*self.transport, &*self.seams.random).await?;
        let identity = self.bootstrap.run(&*self.transport, &*self.seams.random).await?;
        self.find_founders(&identity);
        let guard = self.open_rollback_guard(&identity)?;
        let disk_size_bytes = self.wait_for_disk().await?;
        let refuse = |problem: StartError| {
            let message = problem.loss().and_then(|loss| self.repair.refuse_start(&loss));
            message.map_or(problem, |message| StartError::DataDir {
                path: self.volume.path().to_owned(),
                source: std::io::Error::other(message),
            })
        };
        let engine = self
            .volume
            .engine(identity.level, self.options.engine, self.seams.random.next_u64())
            .map_err(refuse)?;
        self.engine.get_or_init(|| Arc::clone(&engine));
        self.disk.watch(Arc::clone(&engine), &self.tasks);
        let replication =
            self.start_groups(&identity, &engine, &guard, disk_size_bytes).await.map_err(refuse)?;
        record_start(self.volume.path())?;
        self.repair.note_start();
        let database = self.open_cluster(&identity, engine, &replication)?;
        self.check_place(&identity, &database)?;
        self.follow_seats(&database);
        database.scrubber.start_scrub(Arc::clone(&self.repair.scrub), self.bootstrap.has_peers());
        self.rpc.begin(replication.clone(), Arc::clone(&database));
        database.rollbacks.start_rollback_guard(Arc::clone(&guard), self.bootstrap.has_peers());
        if !guard.follows_choice() {
            begin_groups(&identity, &replication, &database, &self.tasks).await?;
        }
        self.take_name(&identity, &database).await?;
        database.global.connect(Arc::clone(&self.regions));
        database.start();
        self.update_own_row(&database);
        let (groups, me) = (replication.groups(), identity.node_id);
        first_elections::begin(Arc::clone(&database), groups, me, &self.tasks);
        let _first = self.database.set(Arc::clone(&database));
        let Self { bootstrap, credentials, client_port, readiness, stopping, tasks, .. } = self;
        database.status.client_port.get_or_init(|| client_port);
        if let Some(credentials) = credentials {
            database.status.credentials.get_or_init(|| credentials);
        }
        ready::watch(database, bootstrap, readiness, stopping, &tasks);
        Ok(())
    }

    /// Opens the guard against rolled-back volumes. Also removes the data of the volume, if `choose-state` has given it up.
    fn open_rollback_guard(
        &self,
        identity: &VolumeIdentity,
    ) -> Result<Arc<RollbackGuard>, StartError> {
        let path = self.volume.path();
        let unusable = |source| StartError::DataDir { path: path.to_owned(), source };
        let (run, restart) =
            (self.seams.random.next_u64(), self.repair.scrub.repair_is_due.clone());
        let guard = RollbackGuard::open(path, identity.node_id, run, restart).map_err(unusable)?;
        if guard.must_discard() {
            tracing::warn!("removing this volume's data, which conflicts with the chosen state");
            self.bootstrap.discard_data()?;
            guard.note_discarded().map_err(unusable)?;
        }
        Ok(guard)
    }

    /// Notes where the founders are, for the time until this node has the catalog.
    fn find_founders(&self, identity: &VolumeIdentity) {
        self.addresses.set_cluster(identity.founding.cluster_id);
        for founder in &identity.founding.nodes {
            if let Some(peer) = self.options.peers.iter().find(|peer| peer.name == founder.name) {
                self.addresses.set(founder.node_id, peer.address.clone());
            }
        }
    }

    /// Refuses what only a node that is alone may do: to have another name than before, and to be cut off from others.
    fn check_place(
        &self,
        identity: &VolumeIdentity,
        database: &Database,
    ) -> Result<(), StartError> {
        let Some((name, true)) = database.membership.own_place() else { return Ok(()) };
        if name != identity.name {
            let (found, configured) = (format!("node {name}"), format!("node {}", identity.name));
            return Err(IdentityError::Mismatch { found, configured }.into());
        }
        self.cut_off.clone().map_or(Ok(()), |reason| Err(StartError::CutOff(reason)))
    }

    /// Gives the node the name of its flags, in the catalog and on its volume. Only one that is alone can have had another.
    async fn take_name(
        &self,
        identity: &VolumeIdentity,
        database: &Database,
    ) -> Result<(), StartError> {
        while let Some((name, _)) = database.membership.own_place()
            && name != identity.name
        {
            match database.membership.update_own_row(&self.options.own_address()).await {
                Ok(_) => {
                    tracing::info!(before = name, now = identity.name, "this node was renamed")
                }
                Err(refused) if refused.code.http_status() < 500 => {
                    return Err(StartError::Name(refused.message.unwrap_or_default()));
                }
                Err(problem) => {
                    self.readiness.set_not_ready(format!("renaming this node: {problem}"));
                    sleep(UPDATE_AGAIN_AFTER).await;
                }
            }
        }
        Ok(self.bootstrap.record_name()?)
    }

    /// Tells the catalog when this node was started with another rack or address than before.
    fn update_own_row(&self, database: &Arc<Database>) {
        let (token, database) = (self.tasks.token(), Arc::clone(database));
        let address = self.options.own_address();
        let update = async move {
            let mut versions = database.cluster.catalog().versions();
            while database.membership.own_place().is_none() && versions.changed().await.is_ok() {}
            for attempt in 1_u64.. {
                match database.membership.update_own_row(&address).await {
                    Ok(_) => return,
                    Err(refused) if refused.code.http_status() < 500 => {
                        tracing::warn!(%refused, "the catalog keeps the rack and the address that this node had before");
                        return;
                    }
                    Err(problem) if attempt % WARN_EVERY_ATTEMPTS == 3 => {
                        tracing::warn!(%problem, "the catalog does not have this node's rack and address yet; will retry");
                    }
                    Err(_) => {}
                }
                sleep(UPDATE_AGAIN_AFTER).await;
            }
        };
        self.tasks.spawn("update own row", async move {
            tokio::select! {
                biased;
                () = token.cancelled() => {}
                () = update => {}
            }
        });
    }

    fn follow_seats(&self, database: &Arc<Database>) {
        // `dev` has no other nodes, ever.
        if self.options.rpc_listen.is_none() {
            return;
        }
        let follower = Follower {
            database: Arc::clone(database),
            bootstrap: Arc::clone(&self.bootstrap),
            addresses: self.addresses.clone(),
            transport: Arc::clone(&self.transport),
        };
        follower.begin(&self.tasks);
    }

    /// Waits until the disk has space for a start, and returns its size; `None` for a node in memory.
    async fn wait_for_disk(&self) -> Result<Option<u64>, StartError> {
        let unusable = |source| StartError::DataDir { path: self.volume.path().to_owned(), source };
        let waits = |reason| self.readiness.set_not_ready(reason);
        // One memtable takes writes, and two may wait for their flush.
        let flush_bytes = 3 * self.options.engine.options().memtable_size_bytes_max;
        self.disk.wait_for_start(flush_bytes, waits).await.map_err(unusable)?;
        self.disk.size_bytes().map_err(unusable)
    }

    async fn start_groups(
        &self,
        identity: &VolumeIdentity,
        engine: &Arc<dyn Engine>,
        guard: &RollbackGuard,
        disk_size_bytes: Option<u64>,
    ) -> Result<Replication, StartError> {
        let options = ReplicationOptions {
            node_id: identity.node_id,
            groups: group_configs(identity),
            engine: Arc::clone(engine),
            data: Arc::new(GroupRanges),
            log: self.volume.log(identity.node_id)?,
            transport: Arc::clone(&self.transport),
            clock: Arc::<CheckedClock>::clone(&self.clock),
            seed: self.seams.random.next_u64(),
            owner: self.groups.clone(),
            metrics: self.metrics.clone(),
            timing: timing(disk_size_bytes, self.options.read_leases),
            execution: Execution::Threads,
        };
        let started = Replication::start_behind(options, Arc::clone(guard.gate()));
        started.await.map_err(|e| StartError::Replication(Box::new(e)))
    }

    fn open_cluster(
        &self,
        identity: &VolumeIdentity,
        engine: Arc<dyn Engine>,
        replication: &Replication,
    ) -> Result<Arc<Database>, StartError> {
        let (backup_store, backup_store_problem) = match self
            .options
            .backups
            .open(identity.founding.cluster_id)
        {
            Ok(store) => (store, None),
            Err(problem) => {
                // The node serves all the same.
                tracing::error!(%problem, "the backup store cannot be used; restart the node when that is repaired");
                (None, Some(problem.to_string()))
            }
        };
        let database = Database::open(DatabaseOptions {
            identity: identity.clone(),
            rack: self.options.rack.clone(),
            engine,
            disk: self.disk.clone(),
            replication: replication.clone(),
            transport: Arc::clone(&self.transport),
            addresses: self.options.addresses(self.addresses.clone()),
            clock_file: ClockFile::of(self.volume.path()),
            clock: Arc::clone(&self.clock),
            random: Arc::clone(&self.seams.random),
            tasks: self.tasks.clone(),
            throttling: self.options.throttling,
            unsupported_settings: self.options.unsupported_settings,
            index_wait: self.options.index_wait,
            vector_cache_bytes: self.options.engine.vector_cache_bytes(),
            keys: Arc::clone(&self.options.keys),
            upkeep: Upkeep {
                spread: self.options.groups.map_or(Spread::AsNeeded, |_| Spread::Evenly),
                ..self.options.upkeep
            },
            newest_level: self.options.newest_level,
            backup_store,
            backup_store_problem,
            second_store: self.options.backups.open_second(identity.founding.cluster_id),
            recovery_days: self.options.recovery_days,
            backup_schedule: self.options.backup_schedule.clone(),
            scratch: self.volume.path().to_owned(),
            metrics: self.cluster_metrics.clone(),
            registry: Arc::clone(&self.registry),
        })?;
        Ok(database)
    }
}

/// Lets the groups of a new cluster begin. Groups that have begun stay as they are.
///
/// Once every peer has stored the plan, the founder begins the groups in which it votes. In a larger cluster, the first
/// voter of each other group begins it, when it reads in the catalog that the cluster exists.
async fn begin_groups(
    identity: &VolumeIdentity,
    replication: &Replication,
    database: &Arc<Database>,
    tasks: &TaskOwner,
) -> Result<(), StartError> {
    let (me, founder) = (identity.node_id, node_id_at(0));
    if identity.complete && me == founder {
        let has_others = database.membership.own_place().is_some_and(|(_, has_others)| has_others);
        let is_alone = identity.founding.nodes.len() == 1 && !has_others;
        begin_as_founder(identity, replication, is_alone).await?;
    }
    let mine: Vec<GroupId> = (0_u32..)
        .zip(&identity.founding.groups)
        .filter(|(_, voters)| voters.first() == Some(&me) && !voters.contains(&founder))
        .map(|(id, _)| GroupId(id))
        .collect();
    if !mine.is_empty() {
        begin_with_catalog(mine, replication.clone(), Arc::clone(database), tasks);
    }
    Ok(())
}

async fn begin_as_founder(
    identity: &VolumeIdentity,
    replication: &Replication,
    is_alone: bool,
) -> Result<(), StartError> {
    let votes = |group: &GroupHandle| {
        let at = usize::try_from(group.id().0).unwrap_or(usize::MAX);
        let voters = identity.founding.groups.get(at);
        voters.is_some_and(|voters| voters.contains(&identity.node_id))
    };
    for group in replication.groups().into_iter().filter(votes) {
        begin_group(replication, group.id()).await?;
        if is_alone {
            // No other node can be leading, so there is no reason to wait for an election timeout.
            group.elect().await.map_err(|e| StartError::Replication(Box::new(e)))?;
        }
    }
    Ok(())
}

/// Begins `groups` in the background, as soon as the catalog says that the cluster exists.
fn begin_with_catalog(
    groups: Vec<GroupId>,
    replication: Replication,
    database: Arc<Database>,
    tasks: &TaskOwner,
) {
    let (token, owner) = (tasks.token(), tasks.clone());
    tasks.spawn("begin groups", async move {
        let mut versions = database.cluster.catalog().versions();
        while database.cluster.catalog().current().cluster.is_none() {
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                changed = versions.changed() => if changed.is_err() { return },
            }
        }
        for group in groups {
            if let Err(problem) = begin_group(&replication, group).await {
                owner.report_failure("begin groups", &problem.to_string());
            }
        }
    });
}

async fn begin_group(replication: &Replication, group: GroupId) -> Result<(), StartError> {
    let begun = replication.initialize_group(group).await;
    begun.map_err(|e| StartError::Replication(Box::new(e)))
}
