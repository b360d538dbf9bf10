//! Notices volumes that were rolled back: the second half of invariant 9 (ADR 0035).
//!
//! While its log changes, a node advances the version of its volume, syncs it, and tells its peers. Nodes store and pass on all
//! versions that they hear of. A node that starts exchanges no Raft message with a peer before the two have compared their knowledge.
//!
//! An outdated node is refilled like a damaged one ([`stator_scrub`]). If that is not safe, a person makes a [`choice`].

mod callers;
mod choice;
pub mod file;
pub mod guard;
mod lineage;
mod plan;
pub mod record;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use stator_catalog::message::finality::Stamp;
use stator_core::Cluster;
use stator_core::addresses::Addresses;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_health::Health;
use stator_kit::task::boxed;
use stator_membership::Membership;
use stator_replication::{GroupId, LogFinding, NodeId, TermAndIndex};
use stator_scrub::Scrubber;
use stator_scrub::repair::RUNS_FOR_MIN;
use stator_volume::identity::bootstrap::{LineageAnswer, ask_lineage, hex_id};
use tokio::time::{Instant, sleep, sleep_until};

use self::callers::{Caller, Callers};
use self::guard::RollbackGuard;
use self::plan::Survey;
use self::record::{Cause, Knowledge, Verdict};

/// How often a node checks whether it has new versions to save.
const SAVE_EVERY: Duration = Duration::from_millis(250);
/// The shortest time between two versions. Each costs two fsyncs here, and two on each peer.
const ADVANCE_EVERY: Duration = Duration::from_secs(1);
/// The pause between two exchanges of an idle node, and between two attempts to reach a blocked peer.
const EXCHANGE_EVERY: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// A peer that does not answer delays the start of a node by this much.
const FIRST_ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// Later a peer has time to call back at an old address, and then at a new one.
const ANSWER_WITHIN: Duration = Duration::from_secs(8);
/// Peers in one exchange. In a larger cluster they take turns.
const ASKED_AT_ONCE: usize = 4;

/// Questions and replies are JSON, so that later releases can add fields.
#[derive(Debug, Serialize, Deserialize)]
struct Envelope {
    cluster_id: u128,
    question: Question,
    #[serde(default)]
    from: Option<Caller>,
    /// The sender wants to know who answers at an address. It is not called back.
    #[serde(default)]
    is_call_back: bool,
}

/// What a node asks a peer about volumes.
#[derive(Debug, Clone, Serialize, Deserialize)]
enum Question {
    Exchange(Knowledge),
    /// Whether the others have all data of `name`, verified since `since_millis`.
    MayRefill {
        name: String,
        since_millis: u64,
    },
    /// With an id, the node first pauses for that choice.
    Survey {
        pause_for: Option<u64>,
        /// Keeps a late request from pausing the node again. Release 0.5 ignores it.
        #[serde(default)]
        stamp: Option<Stamp>,
    },
}

/// A peer's answer to a [`Question`].
#[derive(Debug, Serialize, Deserialize)]
enum Reply {
    Exchange(Exchanged),
    MayRefill(Result<(), String>),
    Survey(Survey),
}

/// A peer's side of an exchange.
#[derive(Debug, Serialize, Deserialize)]
struct Exchanged {
    knowledge: Knowledge,
    /// All groups of the peer have leaders.
    is_serving: bool,
    /// The id of the process that answers. Release 0.3 leaves it out.
    #[serde(default)]
    run: Option<u64>,
    /// The peer has not reached the asking process at its member's address.
    #[serde(default)]
    is_stranger: bool,
}

/// The room that compares the versions of volumes with peers, and recovers from a rollback.
pub struct Rollbacks {
    cluster: Arc<Cluster>,
    health: Arc<Health>,
    scrubber: Arc<Scrubber>,
    membership: Arc<Membership>,
    callers: Callers,
    /// Empty until [`Self::start_rollback_guard`].
    pub guard: OnceLock<Arc<RollbackGuard>>,
    opened_at: Instant,
}

impl Rollbacks {
    /// Creates the room. It checks nothing before [`Self::start_rollback_guard`].
    pub fn new(
        cluster: &Arc<Cluster>,
        health: &Arc<Health>,
        scrubber: &Arc<Scrubber>,
        membership: &Arc<Membership>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            health: Arc::clone(health),
            scrubber: Arc::clone(scrubber),
            membership: Arc::clone(membership),
            callers: Callers::default(),
            guard: OnceLock::new(),
            opened_at: Instant::now(),
        })
    }

    /// Lets this node take part in Raft once its volume has passed the check, and keeps checking until the node stops.
    /// `has_peers` says whether the node knows other nodes without its catalog.
    pub fn start_rollback_guard(self: &Arc<Self>, guard: Arc<RollbackGuard>, has_peers: bool) {
        // Without a catalog, a node may not know how to reach its peers before Raft has told it.
        if self.cluster.catalog.current().cluster.is_some() {
            guard.gate().block(self.cluster.other_nodes());
        }
        let guard = Arc::clone(self.guard.get_or_init(|| guard));
        let logs = self.log_ends();
        let is_alone = self.cluster.is_alone() && self.listed_outside_catalog().is_empty();
        if is_alone {
            guard.admit();
        }
        self.cluster.run("guard against rollbacks", self, |room| async move {
            let exchanges = async {
                if !is_alone {
                    room.check_at_start(&guard).await;
                }
                room.keep_exchanging(&guard).await;
            };
            let all = async {
                tokio::join!(
                    exchanges,
                    room.keep_saving(&guard, logs),
                    room.keep_recording_addresses(),
                    room.await_refill(&guard, has_peers)
                )
            };
            room.cluster.tasks.token().run_until_cancelled(Box::pin(all)).await;
        });
    }

    /// Answers a peer's question about volumes, as a message of the bootstrap service.
    #[boxed]
    pub async fn answer_about_volumes(&self, question: &str) -> Bytes {
        let answer = match serde_json::from_str(question) {
            Ok(Envelope { cluster_id, .. })
                if cluster_id != self.cluster.identity.founding.cluster_id =>
            {
                if self.callers.is_new_cluster(cluster_id) {
                    tracing::warn!(
                        cluster_id = hex_id(cluster_id),
                        "a node of another cluster calls this one; check its volume and its --peers"
                    );
                }
                LineageAnswer::NoVolume
            }
            Ok(envelope) => {
                let reply = self.reply_to_caller(envelope).await;
                let reply = reply.and_then(|reply| serde_json::to_string(&reply).ok());
                reply.map_or(LineageAnswer::Silent, LineageAnswer::Said)
            }
            Err(_) => LineageAnswer::OlderRelease,
        };
        answer.into_bytes()
    }

    /// Answers a stranger too, so that it can judge its own volume. But nothing that a stranger says has an effect here.
    async fn reply_to_caller(&self, envelope: Envelope) -> Option<Reply> {
        let (guard, Envelope { question, from, is_call_back, .. }) = (self.guard.get()?, envelope);
        let is_member = match (&from, &question) {
            // The announcement of a choice. Its id shows that it comes from the node that has paused this one.
            (_, Question::Exchange(theirs)) if theirs.node_id == NodeId::default() => {
                guard.with_record(|record| record.paused_for == Some(theirs.choice.id))
            }
            (Some(caller), _) if is_call_back => self.is_known(caller),
            (Some(caller), _) => self.is_member(guard, caller).await,
            // Release 0.3 cannot be told from its copy. So only what answers at its address counts.
            (None, Question::Exchange(theirs)) => {
                let is_listed = self.cluster.other_nodes().any(|node| node == theirs.node_id);
                if is_listed && let Some(answer) = self.call_back(guard, theirs.node_id).await {
                    self.meet_member(guard, &answer);
                }
                !is_listed
            }
            (None, _) => true,
        };
        match question {
            _ if is_member => self.reply_about_volumes(question).await,
            Question::Exchange(_) => {
                let is_stranger = !is_call_back;
                Some(Reply::Exchange(Exchanged { is_stranger, ..self.own_side(guard) }))
            }
            Question::MayRefill { name, .. } => Some(Reply::MayRefill(Err(format!(
                "this process does not answer at the address of {name}, so it does not take that node's place"
            )))),
            Question::Survey { .. } => None,
        }
    }

    fn own_side(&self, guard: &RollbackGuard) -> Exchanged {
        Exchanged {
            knowledge: guard.knowledge(),
            is_serving: self.health.obstacle_with(self.as_obstacle()).is_none(),
            run: Some(guard.run),
            is_stranger: false,
        }
    }

    /// Answers a member, or this node itself.
    async fn reply_about_volumes(&self, question: Question) -> Option<Reply> {
        let guard = self.guard.get()?;
        Some(match question {
            Question::Exchange(theirs) => {
                self.meet(guard, &theirs);
                Reply::Exchange(self.own_side(guard))
            }
            Question::MayRefill { name, since_millis } => {
                // A node that is excluded from Raft has a stale catalog.
                if guard.gate().is_closed() {
                    return None;
                }
                Reply::MayRefill(self.scrubber.may_refill(&name, since_millis).await)
            }
            Question::Survey { pause_for, stamp } => {
                if stamp.is_some_and(|stamp| !self.cluster.reach.stamps.admit(stamp)) {
                    return None;
                }
                Reply::Survey(self.survey_volume(guard, pause_for).await?)
            }
        })
    }

    /// Asks `peer`, which may be this node, and waits at most `limit`. The error is never [`LineageAnswer::Said`].
    async fn ask_about_volumes(
        &self,
        peer: NodeId,
        question: Question,
        limit: Duration,
    ) -> Result<Reply, LineageAnswer> {
        if peer == self.cluster.node_id() {
            return self.reply_about_volumes(question).await.ok_or(LineageAnswer::Silent);
        }
        self.send(peer, self.envelope(question), limit).await
    }

    fn envelope(&self, question: Question) -> Envelope {
        let cluster_id = self.cluster.identity.founding.cluster_id;
        let from = self.guard.get().map(|guard| self.as_caller(guard));
        Envelope { cluster_id, question, from, is_call_back: false }
    }

    async fn send(
        &self,
        peer: NodeId,
        envelope: Envelope,
        limit: Duration,
    ) -> Result<Reply, LineageAnswer> {
        let question = serde_json::to_string(&envelope).unwrap_or_default();
        match ask_lineage(&*self.cluster.transport, peer, question, Instant::now() + limit).await {
            LineageAnswer::Said(json) => {
                serde_json::from_str(&json).map_err(|_| LineageAnswer::Silent)
            }
            other => Err(other),
        }
    }

    /// Merges a peer's knowledge. A peer that seems outdated merely stays blocked, because its
    /// message may be delayed. The peer judges itself when it receives this node's knowledge.
    fn meet(&self, guard: &RollbackGuard, theirs: &Knowledge) {
        if guard.with_record(|record| record.meet(theirs, self.cluster.now_millis())) {
            guard.gate().unblock(theirs.node_id);
        }
    }

    /// Merges what the process at a member's address has answered.
    fn meet_member(&self, guard: &RollbackGuard, answer: &Exchanged) {
        self.callers.note_answer(answer);
        let peer = answer.knowledge.node_id;
        let mut unreached_by = guard.unreached_by.lock();
        if answer.is_stranger {
            // Another process may have this node's id, so this one must not send the peer votes or entries.
            unreached_by.insert(peer);
            guard.with_record(|record| record.meet(&answer.knowledge, self.cluster.now_millis()));
        } else {
            unreached_by.remove(&peer);
            self.meet(guard, &answer.knowledge);
        }
    }

    /// Compares knowledge with `peer`. Returns whether it is serving; `None` if it has not answered.
    async fn exchange(&self, guard: &RollbackGuard, peer: NodeId, limit: Duration) -> Option<bool> {
        match self.ask_about_volumes(peer, Question::Exchange(guard.knowledge()), limit).await {
            Ok(Reply::Exchange(answer)) => {
                self.meet_member(guard, &answer);
                if answer.knowledge.node_id != peer {
                    // Its successor has answered.
                    guard.gate().unblock(peer);
                }
                Some(answer.is_serving)
            }
            Err(LineageAnswer::NoVolume | LineageAnswer::OlderRelease) => {
                guard.gate().unblock(peer);
                Some(false)
            }
            Ok(_) | Err(_) => None,
        }
    }

    /// Compares knowledge with `peer`, and looks for it at other addresses unless it serves at the present one.
    async fn exchange_or_find(&self, guard: &RollbackGuard, peer: NodeId) -> Option<bool> {
        let is_serving = self.exchange(guard, peer, ANSWER_WITHIN).await;
        if is_serving != Some(true) && self.call_back(guard, peer).await.is_none() {
            self.look_elsewhere(guard, peer).await;
        }
        is_serving
    }

    /// Returns contacts for the other nodes of `--peers` that the catalog lacks. If the catalog is outdated, they may serve now.
    fn listed_outside_catalog(&self) -> Vec<NodeId> {
        let Addresses { book, listed, .. } = &self.cluster.reach.addresses;
        let is_unknown = |name: &str| {
            name != self.cluster.identity.name && self.cluster.node_named(name).is_none()
        };
        let unknown = listed.iter().filter(|(name, _)| is_unknown(name));
        unknown.map(|(_, address)| book.contact(address)).collect()
    }

    fn blocked_peers(&self, guard: &RollbackGuard) -> Vec<NodeId> {
        self.cluster.other_nodes().filter(|peer| guard.gate().is_blocked(*peer)).collect()
    }

    /// Asks all peers once. A volume that is known to be a clone waits for all of them, unless the cluster serves without it.
    async fn check_at_start(&self, guard: &RollbackGuard) {
        if self.cluster.is_alone() {
            // The volume may be from before the cluster grew. It is a majority by itself, so only this check keeps it from serving.
            let ask = |listed| self.call_back(guard, listed);
            let answers = join_all(self.listed_outside_catalog().into_iter().map(ask)).await;
            answers.iter().flatten().for_each(|answer| self.meet(guard, &answer.knowledge));
        }
        for is_first in [true].into_iter().chain(std::iter::repeat(false)) {
            let ask = |peer| async move {
                let is_serving = match is_first {
                    true => self.exchange(guard, peer, FIRST_ANSWER_WITHIN).await,
                    false => self.exchange_or_find(guard, peer).await,
                };
                Some((peer, is_serving?))
            };
            let answers = join_all(Vec::from_iter(self.cluster.other_nodes().map(ask))).await;
            let answers: BTreeMap<NodeId, bool> = answers.into_iter().flatten().collect();
            let is_served = answers.values().any(|is_serving| *is_serving);
            let mut silent = self.blocked_peers(guard);
            // A peer whose own volume is outdated stays blocked, although it has answered.
            silent.retain(|peer| !answers.contains_key(peer));
            let is_in_doubt =
                guard.with_record(|record| record.is_unconfirmed && !record.stays_out());
            if !is_in_doubt || is_served || silent.is_empty() {
                return guard.admit();
            }
            let names: Vec<String> =
                silent.into_iter().map(|peer| self.cluster.name_of(peer)).collect();
            *guard.waits_for.lock() = Some(names.join(", "));
            sleep(SAVE_EVERY).await;
        }
    }

    /// A peer that is slow to answer delays no exchange with the others.
    async fn keep_exchanging(&self, guard: &RollbackGuard) {
        let (mut turn, mut asked, mut running) = (0, BTreeSet::new(), FuturesUnordered::new());
        loop {
            let is_settled = self.blocked_peers(guard).is_empty()
                && !guard.gate().is_closed()
                && self.is_served();
            let due = Instant::now() + if is_settled { EXCHANGE_EVERY } else { RETRY_AFTER };
            loop {
                tokio::select! {
                    biased;
                    Some(peer) = running.next() => { asked.remove(&peer); }
                    () = guard.advanced.notified() => break,
                    () = sleep_until(due) => break,
                }
            }
            let others: Vec<NodeId> = self.cluster.other_nodes().collect();
            let in_turn = others.iter().copied().cycle().skip(turn).take(ASKED_AT_ONCE);
            for peer in self.blocked_peers(guard).into_iter().chain(in_turn) {
                if asked.insert(peer) {
                    running.push(async move {
                        self.exchange_or_find(guard, peer).await;
                        peer
                    });
                }
            }
            turn = (turn + ASKED_AT_ONCE) % others.len().max(1);
        }
    }

    /// The vote's term and the last entry of each log.
    fn log_ends(&self) -> BTreeMap<GroupId, (u64, TermAndIndex)> {
        let groups = self.cluster.replication.groups().into_iter();
        groups
            .filter_map(|group| group.log_end().map(|end| (group.id(), (end.term, end.last))))
            .collect()
    }

    /// Saves the record when it changes, and advances the volume's version while its logs change.
    /// `covered` is the state of the logs at the last version. A node whose logs stand still does not advance, so a rollback that has
    /// had no effect yet is no fork.
    async fn keep_saving(
        &self,
        guard: &Arc<RollbackGuard>,
        mut covered: BTreeMap<GroupId, (u64, TermAndIndex)>,
    ) {
        let mut next_version = Instant::now();
        loop {
            self.cluster.tick(SAVE_EVERY).await;
            let cause = guard.gate().finding().map(|finding| match finding {
                LogFinding::Reverted { leader, .. } => Cause::RolledBack { witness: leader },
                LogFinding::Diverged { group, leader } => {
                    Cause::Diverged { group: group.0, leader }
                }
            });
            let must_restart = guard.with_record(|record| {
                cause
                    .into_iter()
                    .for_each(|cause| record.convict(cause, self.cluster.now_millis()));
                record.must_restart
            });
            let may_advance = Instant::now() >= next_version
                && !guard.gate().is_closed()
                && !self.cluster.is_alone();
            let changed = may_advance.then(|| self.log_ends()).filter(|logs| *logs != covered);
            if !self.save_rollback_record(guard, changed.is_some()).await {
                continue;
            }
            if let Some(logs) = changed {
                (covered, next_version) = (logs, Instant::now() + ADVANCE_EVERY);
            }
            if must_restart {
                return guard.restart.cancel();
            }
        }
    }

    async fn save_rollback_record(&self, guard: &Arc<RollbackGuard>, advances: bool) -> bool {
        if !advances && guard.is_saved() {
            return true;
        }
        let guard = Arc::clone(guard);
        match self.cluster.tasks.spawn_blocking("save lineage", move || guard.save(advances)).await
        {
            Ok(Ok(())) => return true,
            Ok(Err(problem)) => {
                tracing::debug!(%problem, "cannot save the file `lineage`; will retry")
            }
            Err(_) => {}
        }
        false
    }

    /// While this volume is outdated, notes what its refill waits for. Restarts the process when the refill can begin.
    async fn await_refill(&self, guard: &RollbackGuard, has_peers: bool) {
        let mut logged = None;
        loop {
            sleep(RETRY_AFTER).await;
            let Some(verdict) = guard.with_record(|record| record.verdict.clone()) else {
                continue;
            };
            if logged.replace(verdict.cause) != Some(verdict.cause) {
                let reason = self.describe_rollback(verdict.cause);
                tracing::error!(
                    reason,
                    "this node neither votes nor serves; see docs/how-to/restore-volume-snapshots.md"
                );
            }
            if verdict.cause.allows_refill() {
                match self.prepare_refill(guard, &verdict, has_peers).await {
                    Ok(()) => return guard.restart.cancel(),
                    Err(reason) => *guard.waits_for.lock() = Some(reason),
                }
            }
        }
    }

    /// Marks the data as damaged once the peers agree. The next start then asks them again, and removes it (ADR 0031).
    async fn prepare_refill(
        &self,
        guard: &RollbackGuard,
        verdict: &Verdict,
        has_peers: bool,
    ) -> Result<(), String> {
        let scrub = self.scrubber.state().filter(|scrub| scrub.options.repairs);
        let scrub = scrub.ok_or("the node runs with --scrub-repair=false")?;
        if !has_peers {
            return Err("--peers has to name another node".to_owned());
        }
        if scrub.damage().is_some() && !scrub.is_news() && self.opened_at.elapsed() < RUNS_FOR_MIN {
            return Err("the node has just started".to_owned());
        }
        let (name, since_millis) = (self.cluster.identity.name.clone(), verdict.found_at_millis);
        let question = Question::MayRefill { name, since_millis };
        let mut answer = Err("no other node is in service".to_owned());
        for peer in Vec::from_iter(self.cluster.other_nodes().chain(self.listed_outside_catalog()))
        {
            let reply = self.ask_about_volumes(peer, question.clone(), REQUEST_TIMEOUT * 2).await;
            if let Ok(Reply::MayRefill(said)) = reply {
                answer = said;
                break;
            }
        }
        answer?;
        if guard.with_record(|record| {
            record.verdict.as_ref() != Some(verdict) || record.paused_for.is_some()
        }) {
            return Err("the state of the node has changed".to_owned());
        }
        scrub.note_damage(
            self.cluster.node_id().0,
            self.describe_rollback(verdict.cause),
            None,
            since_millis,
        );
        match self.scrubber.save_scrub(scrub).await {
            true => Ok(()),
            false => Err("the file `scrub` of the volume cannot be written".to_owned()),
        }
    }
}
