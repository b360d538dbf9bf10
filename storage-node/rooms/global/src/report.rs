//! The health of the links, and the status that the admin API shows.

use std::time::Duration;

use stator_admin_api::{
    GlobalTableStatus, LinkState, LocalReplicaState, Peer, ReplicaLinkStatus, ReplicationStatus,
};
use stator_catalog::Table;
use stator_catalog::message::global::{GlobalAnswer, GlobalAsk};
use stator_catalog::rows::global::{LinkRow, PhaseRow};
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::GroupId;
use tokio::time::Instant;

use super::adopt::must_rejoin;
use super::protocol::Problem;
use super::upkeep::Steady;
use super::{GlobalTables, soon, unexpected};

/// What the leader of the meta group has observed of one link. It is kept in memory only.
#[derive(Clone)]
pub(super) struct LinkHealth {
    /// The local incarnation, and whether the other Region is a member. The health begins anew when either changes.
    pub(super) epoch: (u64, bool),
    pub(super) is_comparing: bool,
    /// What is wrong although the link delivers.
    pub(super) warning: Option<String>,
    problem: Option<Problem>,
    last_contact: Option<Instant>,
    /// When the last page of changes or items arrived, even an empty one. Before the first, when this node took the link over.
    last_page: Instant,
    last_checkpoint: Instant,
    delivering_since: Option<Instant>,
    caught_up_millis: Option<u64>,
    /// While the link keeps up: how long its last page took from the source into the table.
    latency_millis: Option<u64>,
}

impl LinkHealth {
    pub(super) fn new(epoch: (u64, bool)) -> Self {
        let now = Instant::now();
        Self {
            epoch,
            is_comparing: false,
            warning: None,
            problem: None,
            last_contact: None,
            last_page: now,
            last_checkpoint: now,
            delivering_since: None,
            caught_up_millis: None,
            latency_millis: None,
        }
    }

    /// Records an answer of any kind from the source.
    pub(super) fn answered(&mut self) {
        self.last_contact = Some(Instant::now());
    }

    /// Records that a page of changes or items has arrived.
    pub(super) fn received(&mut self) {
        self.last_page = Instant::now();
    }

    /// Records that a page of changes was applied. `caught_up_millis` is the source's time if the page reached the end of its logs.
    pub(super) fn delivered(&mut self, caught_up_millis: Option<u64>, now_millis: u64) {
        self.problem = None;
        self.delivering_since.get_or_insert_with(Instant::now);
        self.latency_millis =
            caught_up_millis.map(|caught_up| now_millis.saturating_sub(caught_up));
        self.caught_up_millis = caught_up_millis.or(self.caught_up_millis);
    }

    /// Records a problem, and logs it if the link's state changes.
    pub(super) fn failed(&mut self, table: &str, problem: Problem) {
        if self.problem.as_ref().map(|held| held.state) != Some(problem.state) {
            match problem.state {
                LinkState::WaitingForPeer => {
                    tracing::info!(table, problem = problem.text, "replication is waiting")
                }
                _ => tracing::warn!(
                    table,
                    problem = problem.text,
                    "replication has stalled; will retry"
                ),
            }
        }
        (self.problem, self.delivering_since, self.latency_millis) = (Some(problem), None, None);
    }

    pub(super) fn is_delivering(&self) -> bool {
        self.delivering_since.is_some()
    }

    /// Whether to save the link's progress now. Returns true once in each interval `every`.
    pub(super) fn is_checkpoint_due(&mut self, every: Duration) -> bool {
        let is_due = self.last_checkpoint.elapsed() >= every;
        if is_due {
            self.last_checkpoint = Instant::now();
        }
        is_due
    }

    /// Returns what the link has done for the whole last `period`, or `None` if it was neither silent nor delivering throughout.
    pub(super) fn steady(&self, period: Duration) -> Option<Steady> {
        if self.last_page.elapsed() >= period {
            return Some(Steady::Silent {
                problem: self.problem.as_ref().map(|problem| problem.text.clone()),
            });
        }
        self.delivering_since.filter(|since| since.elapsed() >= period).map(|_| Steady::Delivering)
    }

    /// Returns the link's entry in the status of the admin API.
    fn status(self, region: &str, link: &LinkRow, now_millis: u64) -> ReplicaLinkStatus {
        // During a comparison the log is current, and older changes may still be missing.
        let caught_up = self
            .caught_up_millis
            .filter(|_| !self.is_comparing)
            .unwrap_or(link.progress.synced_millis);
        let lag_millis = self
            .latency_millis
            .filter(|_| !self.is_comparing)
            .or_else(|| (caught_up > 0).then(|| now_millis.saturating_sub(caught_up)));
        let state = match &self.problem {
            Some(problem) => problem.state,
            None if !self.is_delivering() => LinkState::Unknown,
            None if !link.is_established() => LinkState::Creating,
            None if self.is_comparing => LinkState::Repairing,
            None => LinkState::Active,
        };
        ReplicaLinkStatus {
            region: region.to_owned(),
            state,
            lag_seconds: lag_millis.map(|millis| Duration::from_millis(millis).as_secs_f64()),
            last_contact_seconds: self.last_contact.map(|contact| contact.elapsed().as_secs_f64()),
            problem: self.problem.map(|problem| problem.text).or(self.warning),
        }
    }
}

impl GlobalTables {
    /// Returns the paired Regions, and the state of each global table and link.
    ///
    /// Without a leader of the meta group no link runs, and this node reports their states as unknown.
    ///
    /// # Errors
    /// A 500 if the leader does not answer.
    #[boxed]
    pub async fn status(&self) -> Result<ReplicationStatus, ApiError> {
        let is_led =
            self.cluster.groups.get(GroupId::META).is_some_and(|meta| meta.replica.is_led());
        if !is_led || self.cluster.format_level() < FormatLevel::GLOBAL_TABLES {
            return Ok(self.status_as_leader());
        }
        match self.ask_group(GroupId::META, GlobalAsk::Status, soon()).await? {
            GlobalAnswer::Status(json) => serde_json::from_slice(&json).map_err(|_| unexpected()),
            _ => Err(unexpected()),
        }
    }

    /// Returns the status as this node knows it. Only the leader of the meta group knows the health of the links.
    pub(super) fn status_as_leader(&self) -> ReplicationStatus {
        let (state, peers) = (self.cluster.catalog.current(), self.peers());
        let peers = peers.iter().flat_map(|row| &row.peers).map(|(region, peer)| Peer {
            region: region.clone(),
            address: peer.addresses.join(","),
            certificate: peer.certificate.clone(),
        });
        let tables = state
            .tables
            .values()
            .filter(|table| table.is_active())
            .filter_map(|table| self.table_status(table));
        ReplicationStatus {
            region: self.cluster.region().to_owned(),
            peers: peers.collect(),
            tables: tables.collect(),
        }
    }

    /// Returns the status of a table and its links, or `None` if the table is not global.
    pub(super) fn table_status(&self, table: &Table) -> Option<GlobalTableStatus> {
        let global = table.row.global()?;
        let (state, problem) = match global.phase {
            PhaseRow::Detached { .. } => (LocalReplicaState::Detached, None),
            _ if global.cluster_id != self.cluster_id() => (LocalReplicaState::Cloned, Some(Problem::stopped("this cluster is a copy, and does not replicate; run `stator replica detach` here".to_owned()))),
            PhaseRow::Outdated => (LocalReplicaState::Outdated, Some(must_rejoin(&global.region))),
            PhaseRow::Rejoining => (LocalReplicaState::Rejoining, None),
            PhaseRow::Replicating => (LocalReplicaState::Replicating, None),
        };
        let replicas = global.replicas().map(|(region, _)| {
            let epoch = (global.incarnation(), true);
            let held = self.health.lock().get(&(table.storage_id(), region.clone())).cloned();
            let mut health =
                held.filter(|held| held.epoch == epoch).unwrap_or_else(|| LinkHealth::new(epoch));
            if problem.is_some() {
                (health.problem, health.latency_millis) = (problem.clone(), None);
            }
            health.status(region, global.link(region), self.cluster.now_millis())
        });
        let removed = global.members.iter().filter(|(_, member)| member.is_removed);
        let foreign = global.stamps.iter().filter(|(_, stamp)| stamp.region != global.region);
        Some(GlobalTableStatus {
            name: table.row.name.clone(),
            state,
            merge: global.merges,
            replicas: replicas.collect(),
            removed_regions: removed.map(|(region, _)| region.clone()).collect(),
            settings_from: foreign
                .map(|(name, stamp)| (name.clone(), stamp.region.clone()))
                .collect(),
        })
    }
}
