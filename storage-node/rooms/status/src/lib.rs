//! What this node reports about itself: to its peers, to the readiness probe and in gauges.

mod exposition;
pub mod metrics;
mod moves;
mod space;
mod survey;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use prometheus_client::registry::Registry;
use stator_admin_api::{GroupStatus, NodeState, NodeStatus, Stranger, VoterStatus};
use stator_archive::Archive;
use stator_backups::Backups;
use stator_catalog::message::report::NodeReport;
use stator_core::Cluster;
use stator_core::obstacle::{Extent, Obstacle};
use stator_core::reports::replicas_of;
use stator_core::room::Room;
use stator_health::Health;
use stator_health::fitness::judge::UnfitReason;
use stator_indexes::Indexes;
use stator_kit::access::CredentialsStore;
use stator_kit::http::ServerMetrics;
use stator_membership::Membership;
use stator_replication::{GroupId, NodeId};
use stator_rollback::Rollbacks;
use stator_scrub::Scrubber;
use stator_throughput::Throughput;

use self::metrics::Surveyed;
pub use self::space::Space;
use self::survey::CURRENT_WITHIN;

/// A follower that lacks no more entries than this has caught up: they are in flight.
const CAUGHT_UP_ENTRIES_MAX: u64 = 64;

/// The room that gathers this node's report, readiness and gauges from the other rooms.
pub struct Status {
    /// Has this node's identity, catalog, groups and disks.
    pub cluster: Arc<Cluster>,
    /// Reports the requests that go badly.
    pub throughput: Arc<Throughput>,
    /// Reports the state of the backup store.
    pub archive: Arc<Archive>,
    /// Reports the progress of backfills.
    pub indexes: Arc<Indexes>,
    /// Reports on backups while this node leads the meta group.
    pub backups: Arc<Backups>,
    /// Knows this node's rack.
    pub membership: Arc<Membership>,
    /// Reports this node's obstacles and its fitness to lead.
    pub health: Arc<Health>,
    /// Reports the passes of the scrub, and damage.
    pub scrubber: Arc<Scrubber>,
    /// Reports whether this node's volume was rolled back.
    pub rollbacks: Arc<Rollbacks>,
    /// The keys of the credentials file. The program sets them if it has such a file.
    pub credentials: OnceLock<CredentialsStore>,
    /// The metrics of the port for clients. The program sets them.
    pub client_port: OnceLock<ServerMetrics>,
    /// The newest survey, from which the gauges are read.
    pub surveyed: Surveyed,
    /// The newest estimate of what takes the disk space.
    pub space: Space,
    /// All metrics of the node.
    pub registry: Arc<Registry>,
}

impl Room for Status {
    fn start(self: Arc<Self>) {
        self.cluster.run("survey", &self, async |room| room.survey_for_metrics().await);
        self.cluster.run("measure disk space", &self, async |room| room.measure_space().await);
    }
}

impl Status {
    /// What keeps this node from serving, if anything.
    pub fn obstacle(&self) -> Option<Obstacle> {
        self.health.obstacle_with(self.rollbacks.as_obstacle())
    }

    /// A warning about a node that serves: its disk is short of space, its data is damaged, or a file of keys is unusable.
    pub fn remark(&self) -> Option<String> {
        // Without numbers: every change of the text is logged, and numbers change all the time.
        let name = &self.cluster.identity.name;
        let text = || format!("the disk of storage node {name} is low on space for new data");
        self.cluster
            .disks
            .own
            .status()
            .is_short
            .then(text)
            .or_else(|| self.scrubber.state()?.remark(name))
            .or_else(|| self.cluster.master_key_warning())
            .or_else(|| self.credentials_warning().map(str::to_owned))
    }

    fn credentials_warning(&self) -> Option<&'static str> {
        self.credentials.get()?.warning()
    }

    /// Returns this node's entry in the status of the cluster.
    pub fn node_status(&self) -> NodeStatus {
        let obstacle = self.obstacle();
        let disk = self.cluster.disks.own.status();
        // Peers refuse writes for a full disk whose replicas are not paused, so both must be of one moment.
        let paused = if disk.is_short { self.cluster.adapt_to_disk(&disk) } else { Vec::new() };
        let trouble = self.health.trouble();
        let state = match &obstacle {
            Some(obstacle) if obstacle.extent != Extent::Part => NodeState::Bootstrapping,
            _ => NodeState::Ready,
        };
        NodeStatus {
            name: self.cluster.identity.name.clone(),
            node_id: self.cluster.identity.node_id.0,
            incarnation: self.cluster.identity.incarnation,
            rack: self.membership.rack.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            state,
            cause: obstacle.as_ref().map(|obstacle| obstacle.cause),
            reason: obstacle.map(|obstacle| obstacle.reason),
            unfit_to_lead: trouble.map(|trouble| trouble.text().to_owned()),
            unfit_cause: trouble.map(UnfitReason::cause),
            sync_millis: self.health.vitals().sync_millis,
            space: self.space_status(&disk),
            paused_groups: paused.into_iter().map(|group| group.0).collect(),
            disk: (disk.size_bytes > 0).then_some(disk),
            format_level: self.cluster.volume_level().number(),
            newest_format_level: self.cluster.levels.newest.number(),
            is_leaving: self
                .cluster
                .catalog
                .current()
                .nodes
                .get(&self.cluster.node_id())
                .is_some_and(|row| row.extras.is_leaving),
            scrub: self.scrubber.state().map(|scrub| scrub.status()),
            rollback: self.rollbacks.rollback().map(|(rollback, _)| rollback),
            lacks_chosen_state: self.rollbacks.lacks_chosen_state(),
            clock_jump: self.cluster.awaited_clock_jump(),
            timestamps_ahead_seconds: self.health.timestamps_ahead_seconds(),
            strangers: self.strangers(),
            has_unusable_credentials: self.credentials_warning().is_some(),
            is_at_connection_limit: self
                .client_port
                .get()
                .is_some_and(ServerMetrics::blocks_clients),
            troubled_requests: self.throughput.admission.troubled_requests(),
            throttled_requests: self.throughput.admission.throttled_requests(),
            index_lags: self.surveyed.long_index_lags(),
            archive_age_seconds: self.archive.metrics.age_seconds(self.cluster.now_millis()),
            replicas: replicas_of(
                self.cluster.node_id(),
                &self.cluster.voters_of_groups(),
                &BTreeMap::new(),
            ),
        }
    }

    /// Returns the strangers that keep calling, except one with an empty volume that now has its member's address.
    fn strangers(&self) -> Vec<Stranger> {
        let mut strangers = self.cluster.reach.strangers.reported();
        strangers.retain(|stranger| {
            let member = self.cluster.node_named(&stranger.name);
            let address = member.and_then(|node| self.cluster.reach.addresses.book.get(node));
            !(stranger.has_empty_volume && stranger.address == address)
        });
        strangers
    }

    /// Returns [`Self::node_report`] as JSON, which is how peers receive it.
    pub fn node_report_json(&self) -> Bytes {
        Bytes::from(serde_json::to_vec(&self.node_report()).unwrap_or_default())
    }

    /// Returns what this node tells its peers about itself and the groups that it leads.
    pub fn node_report(&self) -> NodeReport {
        let groups = self.cluster.groups.all();
        let led = groups.values().map(|local| &local.replica);
        let led = led.filter(|replica| replica.leads() && replica.is_led());
        let led: Vec<_> = led.map(|replica| replica.status()).collect();
        let ids = |status: &stator_replication::GroupStatus| {
            status.voters.iter().map(|voter| voter.node).collect()
        };
        let stalled = self.surveyed.stalled();
        let own = stalled.iter().filter(|(_, node)| *node == self.cluster.node_id());
        // A replica that installs a snapshot cannot serve, so it counts as stalled.
        // A short lag moves reads to other replicas, but is no reason to change the cluster.
        let unreadable = groups
            .iter()
            .filter(|(_, local)| {
                !local.replica.is_in_service() || local.replica.lag() > CURRENT_WITHIN
            })
            .map(|(group, _)| *group);
        NodeReport {
            stalled: own.map(|(group, _)| *group).chain(unreadable).collect(),
            node: self.node_status(),
            moves: self.moves(),
            voters: led.iter().map(|status| (status.id, ids(status))).collect(),
            led: led.iter().map(|status| self.group_status(status, &stalled)).collect(),
            holds: self.cluster.replication.held_groups(),
            gives_up: self.health.gives_up(),
            engine_bytes: self.cluster.engine.size_bytes(),
            is_reclaiming: self.cluster.engine.is_reclaiming(),
            clock_millis: Some(self.cluster.clock.wall_millis()),
            stamp_clock: Some(self.cluster.reach.stamps.reading()),
            steady_millis: self.cluster.steady_millis(),
            vitals: Some(self.health.vitals()),
            master_keys: self.cluster.catalog.key_source().ids_in_file(),
            backup_store: self.archive.store_state.report(),
            backups: self.backups.backups_as_leader(),
            stop: self.backups.stop_phase(),
            load: Some(self.cluster.load()),
        }
    }

    fn group_status(
        &self,
        status: &stator_replication::GroupStatus,
        stalled: &BTreeSet<(GroupId, NodeId)>,
    ) -> GroupStatus {
        let voters: Vec<VoterStatus> = status
            .voters
            .iter()
            .map(|voter| {
                let lag = voter.lag_entries;
                let advances = voter.is_heard && !stalled.contains(&(status.id, voter.node));
                VoterStatus {
                    name: self.cluster.name_of(voter.node),
                    caught_up: advances && lag.is_some_and(|lag| lag <= CAUGHT_UP_ENTRIES_MAX),
                    lag_entries: lag.unwrap_or(u64::MAX),
                }
            })
            .collect();
        GroupStatus {
            group_id: status.id.0,
            leader: status.leader.map(|node| self.cluster.name_of(node)),
            under_replicated: status.is_joint || voters.iter().any(|voter| !voter.caught_up),
            voters,
        }
    }
}
