//! The health of the links, and the status that the admin API shows.

use std::collections::BTreeMap;
use std::time::Duration;

use stator_admin_api::{
    GlobalTableStatus, LinkCause, LinkState, LocalReplicaState, Peer, ReplicaLinkStatus,
    ReplicationStatus,
};
use stator_catalog::Table;
use stator_catalog::life::Life;
use stator_catalog::message::global::{GlobalAnswer, GlobalAsk};
use stator_catalog::rows::global::{
    GlobalRow, INDEX_CAPACITY_PREFIX, INDEX_SETTING_PREFIX, LinkRow, ProgressRow, StampRow,
};
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::{GroupId, NodeId};
use stator_types::Hlc;
use tokio::time::Instant;

use super::adopt::must_rejoin;
use super::protocol::Problem;
use super::upkeep::Steady;
use super::{GlobalTables, soon, unexpected};

/// A link that has not reached the end of the source's logs for this long has a backlog.
const BACKLOG_AFTER: Duration = Duration::from_secs(2);

/// What the leader of the meta group has observed of one link. It is kept in memory only.
#[derive(Clone)]
pub(super) struct LinkHealth {
    /// The incarnation of the local replica. The health begins anew when it changes.
    pub(super) incarnation: u64,
    /// The node that makes the link's calls, if not this one.
    pub(super) relay: Option<NodeId>,
    pub(super) is_comparing: bool,
    /// What is wrong although the link delivers.
    pub(super) warning: Option<(String, Option<LinkCause>)>,
    problem: Option<Problem>,
    last_contact: Option<Instant>,
    /// When the last page of changes or items arrived, even an empty one. Before the first, when this node took the link over.
    last_page: Instant,
    last_checkpoint: Instant,
    delivering_since: Option<Instant>,
    /// Since when no page was applied, although the link has tried.
    failing_since: Option<Instant>,
    /// The source's time when it last had no further changes.
    caught_up_millis: Option<u64>,
    /// The link has applied all that the source had at this moment. `None` after a failure, until it has caught up again.
    caught_up_at: Option<Instant>,
    /// While the link keeps up: how long its last page took from the source into the table.
    latency_millis: Option<u64>,
}

impl LinkHealth {
    pub(super) fn new(incarnation: u64) -> Self {
        let now = Instant::now();
        Self {
            incarnation,
            relay: None,
            failing_since: None,
            caught_up_at: None,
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

    /// Records that a page of changes or items is in the table.
    pub(super) fn applied(&mut self) {
        self.failing_since = None;
    }

    /// Records that a page of changes was applied. If it reached the end of the source's logs, `caught_up` is when the source read
    /// them, by its clock and by this node's.
    pub(super) fn delivered(&mut self, caught_up: Option<(u64, Instant)>, now_millis: u64) {
        let (caught_up_millis, caught_up_at) = caught_up.unzip();
        self.caught_up_at = caught_up_at.or(self.caught_up_at);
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
        let is_waiting = problem.state == LinkState::WaitingForPeer;
        self.failing_since = (!is_waiting).then(|| self.failing_since.unwrap_or_else(Instant::now));
        (self.problem, self.delivering_since, self.latency_millis, self.caught_up_at) =
            (Some(problem), None, None, None);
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

    /// Returns what the link has done during the last `period`, or `None` if that has changed recently.
    pub(super) fn steady(&self, period: Duration) -> Option<Steady> {
        if self.last_page.elapsed() >= period {
            return Some(Steady::Silent {
                problem: self.problem.as_ref().map(|problem| problem.text.clone()),
            });
        }
        if let Some(problem) = &self.problem
            && self.failing_since.is_some_and(|since| since.elapsed() >= period / 6)
        {
            return Some(Steady::Failing { problem: problem.text.clone() });
        }
        self.delivering_since.filter(|since| since.elapsed() >= period).map(|_| Steady::Delivering)
    }

    /// Returns the link's entry in the status of the admin API.
    fn status(self, region: &str, link: &LinkRow, now_millis: u64) -> ReplicaLinkStatus {
        // During a comparison the log is current, and older changes may still be missing.
        let caught_up = self
            .caught_up_millis
            .filter(|_| !self.is_comparing)
            .unwrap_or_else(|| saved_millis(&link.progress));
        let caught_up_for = self.caught_up_at.filter(|_| !self.is_comparing).map(|at| at.elapsed());
        let lag_millis = self
            .latency_millis
            .filter(|_| !self.is_comparing)
            .or_else(|| (caught_up > 0).then(|| now_millis.saturating_sub(caught_up)));
        let state = match &self.problem {
            Some(problem) => problem.state,
            None if !self.is_delivering() => LinkState::Unknown,
            None if !link.is_established() => LinkState::Creating,
            None if self.is_comparing => LinkState::Repairing,
            None if self.latency_millis.is_none()
                && caught_up_for.is_none_or(|time| time > BACKLOG_AFTER) =>
            {
                LinkState::CatchingUp
            }
            None => LinkState::Active,
        };
        let (problem, cause) =
            self.problem.map(|problem| (problem.text, problem.cause)).or(self.warning).unzip();
        ReplicaLinkStatus {
            region: region.to_owned(),
            state,
            lag_seconds: lag_millis.map(|millis| Duration::from_millis(millis).as_secs_f64()),
            last_contact_seconds: self.last_contact.map(|contact| contact.elapsed().as_secs_f64()),
            caught_up_seconds: caught_up_for.map(|time| time.as_secs_f64()),
            problem,
            cause: cause.flatten(),
        }
    }
}

/// Returns about when a link last had all changes, by its saved progress; 0 if never.
///
/// The saved time advances only in steps of hours, so the newest fetched record counts too.
fn saved_millis(progress: &ProgressRow) -> u64 {
    let is_whole = progress.synced_millis > 0 && progress.uncompared.is_empty();
    let records =
        progress.cursors.iter().filter(|_| is_whole).map(|cursor| Hlc(cursor.hlc).millis());
    records.fold(progress.synced_millis, u64::max)
}

/// Returns the Region that has last changed each shared setting, if that is another one. An index counts as one setting.
fn settings_from(global: &GlobalRow) -> BTreeMap<String, String> {
    let mut last: BTreeMap<String, &StampRow> = BTreeMap::new();
    for (name, stamp) in &global.stamps {
        let index = name.strip_prefix(INDEX_CAPACITY_PREFIX);
        let held = last
            .entry(
                index
                    .map_or_else(|| name.clone(), |index| format!("{INDEX_SETTING_PREFIX}{index}")),
            )
            .or_insert(stamp);
        *held = stamp.max(held);
    }
    last.retain(|_, stamp| stamp.region != global.region);
    last.into_iter().map(|(name, stamp)| (name, stamp.region.clone())).collect()
}

/// Returns why a copying replica cannot complete its copy, if no Region is left to copy from.
fn orphaned_copy(name: &str, global: &GlobalRow) -> Option<String> {
    let has_source = global.replicas().any(|(region, _)| global.link(region).is_copying());
    (!has_source).then(|| format!(
        "its source was removed before the copy was complete; add a Region with `stator replica join`, delete the table, or keep its \
         partial items with `stator replica detach {name}`"
    ))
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
            rotation: self.rotation_status(),
        }
    }

    /// Returns the status of a table and its links, or `None` if the table is not global.
    pub(super) fn table_status(&self, table: &Table) -> Option<GlobalTableStatus> {
        let global = table.row.global()?;
        let (state, problem) = match global.life() {
            Life::Detached => (LocalReplicaState::Detached, None),
            _ if global.cluster_id != self.cluster_id() => {
                let text = "this cluster is a copy, and does not replicate; run `stator replica detach` here";
                (LocalReplicaState::Cloned, Some(Problem::stopped(text.to_owned())))
            }
            Life::Outdated => {
                let Problem { text, .. } = must_rejoin(&global.region);
                let text = format!("{text}, or `stator replica detach` if no other Region returns");
                (LocalReplicaState::Outdated, Some(Problem::stopped(text)))
            }
            Life::Rejoining => (LocalReplicaState::Rejoining, None),
            Life::Copying => (LocalReplicaState::Copying, None),
            Life::Leaving(_) => (LocalReplicaState::Leaving, None),
            Life::Active | Life::Behind => (LocalReplicaState::Replicating, None),
        };
        let holdup = self
            .departures
            .lock()
            .get(&table.storage_id())
            .cloned()
            .filter(|_| state == LocalReplicaState::Leaving);
        let replicas = global.replicas().map(|(region, _)| {
            let incarnation = global.incarnation();
            let held = self.health.lock().get(&(table.storage_id(), region.clone())).cloned();
            let mut health = held
                .filter(|held| held.incarnation == incarnation)
                .unwrap_or_else(|| LinkHealth::new(incarnation));
            if problem.is_some() {
                (health.problem, health.latency_millis) = (problem.clone(), None);
            }
            health.status(region, global.link(region), self.cluster.now_millis())
        });
        let removed = global.members.iter().filter(|(_, member)| member.is_removed);
        Some(GlobalTableStatus {
            name: table.row.name.clone(),
            state,
            problem: match state {
                LocalReplicaState::Copying => orphaned_copy(&table.row.name, global),
                _ => holdup.as_ref().and_then(|holdup| holdup.problem.clone()),
            },
            unsent_writes: holdup.and_then(|holdup| holdup.unsent_writes),
            merge: global.merges,
            replicas: replicas.collect(),
            removed_regions: removed.map(|(region, _)| region.clone()).collect(),
            settings_from: settings_from(global),
        })
    }
}
