//! The scrub: a node periodically reads all its data, to find damage while the other replicas are still healthy (ADR 0031).
//!
//! A pass verifies the engine's files, and then [`compare`]s each replica with the others of its group. A node only ever judges
//! itself. Damage leads to a [`repair`].
//!
//! The messages between nodes are in `storage-node/catalog/src/message/scrub.rs`.
//! `storage-node/src/commands/scrub.rs` is a client of the admin API.

mod compare;
mod metrics;
mod record;
pub mod repair;
pub mod startup;
pub mod state;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::join_all;
use stator_admin_api::{ScrubBegun, ScrubResponse};
use stator_catalog::message::scrub::{ScrubAnswer, ScrubRequest};
use stator_catalog::message::{DataAnswer, DataRequest, Refusal};
use stator_core::Cluster;
use stator_core::routing::{REQUEST_TIMEOUT, deadline_in};
use stator_engine::{EngineError, FileState};
use stator_health::Health;
use stator_kit::task::boxed;
use stator_replication::{GroupId, NodeId, PieceStart};
use tokio::time::{Instant, sleep};

use self::compare::{Comparer, Verdict};
use self::record::{Record, Running};
use self::state::Scrub;

/// How often a node checks whether a step is due. Also the interval between saves of its progress.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Even in a hurry, the pause after a read lasts this many times as long as the read.
const PAUSE_PER_READ: u32 = 2;
/// The longest such pause. A read that took longer has waited for something else.
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// The pause after an error that says nothing about the data.
const AGAIN_AFTER: Duration = Duration::from_secs(10);

/// The room that runs the passes of the scrub, and arranges the repair of damage.
pub struct Scrubber {
    cluster: Arc<Cluster>,
    health: Arc<Health>,
    /// Empty until [`Self::start_scrub`].
    state: OnceLock<Arc<Scrub>>,
    opened_at: Instant,
}

impl Scrubber {
    /// Creates the room. It scrubs nothing before [`Self::start_scrub`].
    pub fn new(cluster: &Arc<Cluster>, health: &Arc<Health>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            health: Arc::clone(health),
            state: OnceLock::new(),
            opened_at: Instant::now(),
        })
    }

    /// Scrubs this node until it stops. `has_peers` says whether it knows other nodes without its catalog.
    pub fn start_scrub(self: &Arc<Self>, scrub: Arc<Scrub>, has_peers: bool) {
        let scrub = Arc::clone(self.state.get_or_init(|| scrub));
        self.distrust_damaged(&scrub);
        let of_passes = Arc::clone(&scrub);
        self.cluster.run("scrub", self, |room| async move {
            room.cluster.tasks.token().run_until_cancelled(room.run_passes(&of_passes)).await;
        });
        self.cluster.run("await repair", self, |room| async move {
            room.cluster
                .tasks
                .token()
                .run_until_cancelled(room.await_repair(&scrub, has_peers))
                .await;
        });
    }

    /// Has every node begin a pass without long pauses.
    #[boxed]
    pub async fn scrub_now(&self) -> ScrubResponse {
        let begun = self.cluster.nodes().into_iter().map(|node| async move {
            let started_at_millis = self.hurry_scrub_of(node.node_id, None).await;
            ScrubBegun { name: node.name, started_at_millis }
        });
        ScrubResponse { nodes: join_all(begun).await }
    }

    /// Answers a peer that asks for a hurried pass, or for the digest of a piece.
    #[boxed]
    pub async fn scrub_for_peer(&self, request: ScrubRequest) -> Result<ScrubAnswer, Refusal> {
        let scrub = self.state.get().ok_or(Refusal::NotExecuted)?;
        match request {
            ScrubRequest::Hurry { since_millis } => {
                let now = self.cluster.now_millis();
                scrub.change(|record| {
                    if since_millis.is_none_or(|since| record.needs_pass_since(since, now)) {
                        record.hurry(now, &self.cluster.engine.files());
                    }
                });
                scrub.wake.notify_one();
                self.save_scrub(scrub).await;
                Ok(ScrubAnswer::Hurrying { now_millis: now })
            }
            // A damaged node's digest must not count against other replicas.
            ScrubRequest::Digest { .. } if scrub.damage().is_some() => Err(Refusal::StorageFailed),
            ScrubRequest::Digest { group, log_index, start, deadline_millis } => {
                let replica = self.cluster.replication.group(group).ok_or(Refusal::StaleRoute)?;
                let sight = replica.piece_at(log_index, start, deadline_in(deadline_millis));
                Ok(ScrubAnswer::Digest(sight.await?))
            }
        }
    }

    /// Requests a hurried pass. Returns the node's clock time, or `None` if the request failed.
    async fn hurry_scrub_of(&self, node: NodeId, since_millis: Option<u64>) -> Option<u64> {
        let request = ScrubRequest::Hurry { since_millis };
        match self.ask_scrub(node, request, Instant::now() + REQUEST_TIMEOUT).await? {
            ScrubAnswer::Hurrying { now_millis } => Some(now_millis),
            ScrubAnswer::Digest(_) => None,
        }
    }

    async fn ask_scrub(
        &self,
        node: NodeId,
        request: ScrubRequest,
        deadline: Instant,
    ) -> Option<ScrubAnswer> {
        if node == self.cluster.node_id() {
            return self.scrub_for_peer(request).await.ok();
        }
        match self.cluster.call(node, &DataRequest::Scrub(request), deadline).await {
            Ok(DataAnswer::Scrub(answer)) => Some(answer),
            _ => None,
        }
    }

    async fn run_passes(&self, scrub: &Arc<Scrub>) {
        let (mut comparer, mut saved_at) = (Comparer::default(), Instant::now());
        let mut read_errors = 0;
        loop {
            let (now, suspected) = (self.cluster.now_millis(), self.cluster.engine.read_errors());
            let due = scrub.change(|record| {
                if suspected != read_errors && record.damage.is_none() && record.is_rested(now) {
                    tracing::warn!("the engine suspects damage; checking all data");
                    read_errors = suspected;
                    record.hurry(now, &self.cluster.engine.files());
                }
                record.due(now, scrub.options.period, || self.cluster.engine.files())
            });
            scrub.show_age(now);
            if due.is_none() || saved_at.elapsed() >= LOOK_EVERY {
                self.save_scrub(scrub).await;
                saved_at = Instant::now();
            }
            let Some(before) = due else {
                drop(tokio::time::timeout(LOOK_EVERY, scrub.wake.notified()).await);
                continue;
            };
            let mut after = before.clone();
            match self.scrub_step(scrub, &mut after, &mut comparer).await {
                Ok(goes_on) => {
                    scrub.change(|record| self.note_step(record, &before, after, goes_on));
                    self.distrust_damaged(scrub);
                }
                Err(problem) => {
                    tracing::warn!(%problem, "a scrub step failed; will retry");
                    sleep(AGAIN_AFTER).await;
                }
            }
        }
    }

    fn note_step(&self, record: &mut Record, before: &Running, after: Running, goes_on: bool) {
        if record.advance(before, after)
            && !goes_on
            && let Some(pass) = record.end(self.cluster.now_millis())
        {
            tracing::info!(
                pass.checked_bytes,
                pass.found_damage,
                ?pass.uncompared_groups,
                ?pass.disputed_groups,
                "a scrub pass has finished"
            );
        }
    }

    /// Checks one file, or one piece of a group. Returns whether the pass goes on.
    async fn scrub_step(
        &self,
        scrub: &Scrub,
        running: &mut Running,
        comparer: &mut Comparer,
    ) -> Result<bool, EngineError> {
        let Some(file) = running.take_file(&self.cluster.engine.files()) else {
            return Ok(self.compare_step(scrub, running, comparer).await);
        };
        let (engine, stopping) = (Arc::clone(&self.cluster.engine), self.cluster.tasks.token());
        let verified = self.cluster.tasks.spawn_blocking("verify file", move || {
            let mut began = Instant::now();
            engine.verify(file, &mut || {
                if !stopping.is_cancelled() {
                    std::thread::sleep(pause_after(began));
                }
                began = Instant::now();
            })
        });
        let state =
            verified.await.map_err(|_| EngineError::Io("the node is stopping".into()))??;
        running.pass.checked_bytes += file.size_bytes;
        if let FileState::Damaged(description) = state {
            scrub.note_damage(
                self.cluster.node_id().0,
                description,
                None,
                self.cluster.now_millis(),
            );
            running.pass.found_damage = true;
        }
        Ok(!running.pass.found_damage)
    }

    async fn compare_step(
        &self,
        scrub: &Scrub,
        running: &mut Running,
        comparer: &mut Comparer,
    ) -> bool {
        let me = self.cluster.node_id().0;
        let mut groups = self.cluster.voters_of_groups().into_iter();
        let Some((group, voters)) = groups.find(|(group, voters)| {
            let is_here = *group == GroupId::META || voters.contains(&NodeId(me));
            group.0 >= running.group && is_here && voters.iter().any(|voter| *voter != NodeId(me))
        }) else {
            return false;
        };
        let start = std::mem::take(&mut running.start);
        let start = if group.0 == running.group { start } else { PieceStart::default() };
        running.group = group.0 + 1;
        let began = Instant::now();
        match comparer.compare(self, group, &voters, &start).await {
            Verdict::Same(piece) => {
                running.pass.checked_bytes += piece.size_bytes;
                if let Some(next) = piece.next {
                    (running.group, running.start) = (group.0, next);
                }
            }
            Verdict::Outvoted => {
                let description =
                    format!("its replica of group {group} differs from those of the majority");
                scrub.note_damage(me, description, Some(group.0), self.cluster.now_millis());
                running.pass.found_damage = true;
            }
            Verdict::Disputed => {
                tracing::error!(%group, "replicas differ, and no majority says which is right; see docs/how-to/troubleshoot.md");
                running.pass.disputed_groups.push(group.0);
            }
            Verdict::Unknown => running.pass.uncompared_groups.push(group.0),
        }
        sleep(pause_after(began)).await;
        !running.pass.found_damage
    }

    /// Blocks reads of a diverged replica. A damaged file needs no such guard, because reads of it
    /// fail.
    fn distrust_damaged(&self, scrub: &Scrub) {
        let differs = scrub.damage().and_then(|(_, damage)| damage.group_id);
        for group in self.cluster.replication.groups() {
            group.distrust(differs == Some(group.id().0));
        }
    }

    /// Persists the scrub's record on a blocking thread, if it has changed. Returns whether it is persisted.
    #[boxed]
    pub async fn save_scrub(&self, scrub: &Arc<Scrub>) -> bool {
        if scrub.is_saved() {
            return true;
        }
        let scrub = Arc::clone(scrub);
        self.cluster.tasks.spawn_blocking("save scrub", move || scrub.save()).await.unwrap_or(false)
    }

    /// Returns the scrub of this node's volume. `None` before [`Self::start_scrub`].
    pub fn state(&self) -> Option<&Arc<Scrub>> {
        self.state.get()
    }
}

fn pause_after(began: Instant) -> Duration {
    (began.elapsed() * PAUSE_PER_READ).min(PAUSE_MAX)
}
