//! The scrub: a node reads all its data now and then, to find damage while the other copies are still whole (ADR 0031).
//!
//! A pass verifies the engine's files, and then [`compare`]s each replica with the others of its group. A node only ever judges
//! itself. What it finds leads to its [`repair`].

mod compare;
mod repair;

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_model::admin::{ScrubBegun, ScrubResponse};
use tokio::time::{Instant, sleep};

use self::compare::{Comparer, Verdict};
pub(super) use self::repair::RUNS_FOR_MIN;
use crate::cluster::handle::Cluster;
use crate::cluster::handle::scrub::Scrub;
use crate::cluster::handle::scrub::record::{Record, Running};
use crate::cluster::message::scrub::{ScrubAnswer, ScrubRequest};
use crate::cluster::message::{DataAnswer, DataRequest, Refusal};
use crate::cluster::routing::{REQUEST_TIMEOUT, deadline_in};
use crate::engine::{EngineError, FileState};
use crate::replication::{GroupId, NodeId, PieceStart};

/// How often a node looks whether a step is due, and how often at most it saves how far it is.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Even in a hurry, the pause after a read lasts this many times as long as the read.
const PAUSE_PER_READ: u32 = 2;
/// The longest such pause. A read that took longer has waited for something else.
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// The pause after an error that says nothing about the data.
const AGAIN_AFTER: Duration = Duration::from_secs(10);

impl Cluster {
    /// Scrubs this node until it stops. `has_peers` says whether it knows other nodes without its catalog.
    pub fn start_scrub(self: &Arc<Self>, scrub: Arc<Scrub>, has_peers: bool) {
        let scrub = Arc::clone(self.scrub.get_or_init(|| scrub));
        self.distrust_damaged(&scrub);
        let of_passes = Arc::clone(&scrub);
        self.run("scrub", |node| async move {
            node.tasks.token().run_until_cancelled(node.run_passes(&of_passes)).await;
        });
        self.run("await repair", |node| async move {
            node.tasks.token().run_until_cancelled(node.await_repair(&scrub, has_peers)).await;
        });
    }

    /// Has every node begin a pass without long pauses.
    pub async fn scrub_now(&self) -> ScrubResponse {
        let begun = self.nodes().into_iter().map(|node| async move {
            let started_at_millis = self.hurry_scrub_of(NodeId(node.node_id), None).await;
            ScrubBegun { name: node.name, started_at_millis }
        });
        ScrubResponse { nodes: join_all(begun).await }
    }

    pub(in crate::cluster) async fn scrub_for_peer(
        &self,
        request: ScrubRequest,
    ) -> Result<ScrubAnswer, Refusal> {
        let scrub = self.scrub.get().ok_or(Refusal::NotExecuted)?;
        match request {
            ScrubRequest::Hurry { since_millis } => {
                let now = self.now_millis();
                scrub.change(|record| {
                    if since_millis.is_none_or(|since| record.needs_pass_since(since, now)) {
                        record.hurry(now, &self.engine.files());
                    }
                });
                scrub.wake.notify_one();
                self.save_scrub(scrub).await;
                Ok(ScrubAnswer::Hurrying { now_millis: now })
            }
            // A damaged node is no witness against others.
            ScrubRequest::Digest { .. } if scrub.damage().is_some() => Err(Refusal::StorageFailed),
            ScrubRequest::Digest { group, log_index, start, deadline_millis } => {
                let replica = self.replication.group(GroupId(group)).ok_or(Refusal::StaleRoute)?;
                let sight = replica.piece_at(log_index, start, deadline_in(deadline_millis));
                Ok(ScrubAnswer::Digest(sight.await?))
            }
        }
    }

    /// Returns the node's time, or `None` if it has not agreed.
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
        if node == self.node_id() {
            return self.scrub_for_peer(request).await.ok();
        }
        match self.call(node, &DataRequest::Scrub(request), deadline).await {
            Ok(DataAnswer::Scrub(answer)) => Some(answer),
            _ => None,
        }
    }

    async fn run_passes(&self, scrub: &Arc<Scrub>) {
        let (mut comparer, mut saved_at) = (Comparer::default(), Instant::now());
        let mut suspicions = 0;
        loop {
            let (now, suspected) = (self.now_millis(), self.engine.suspicions());
            let due = scrub.change(|record| {
                if suspected != suspicions && record.damage.is_none() && record.is_rested(now) {
                    tracing::warn!("the engine has met what may be damage; checking all data");
                    suspicions = suspected;
                    record.hurry(now, &self.engine.files());
                }
                record.due(now, scrub.options.period, || self.engine.files())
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
                    tracing::warn!(%problem, "the scrub goes on later");
                    sleep(AGAIN_AFTER).await;
                }
            }
        }
    }

    fn note_step(&self, record: &mut Record, before: &Running, after: Running, goes_on: bool) {
        if record.advance(before, after)
            && !goes_on
            && let Some(pass) = record.end(self.now_millis())
        {
            tracing::info!(
                pass.checked_bytes,
                pass.found_damage,
                ?pass.uncompared_groups,
                ?pass.disputed_groups,
                "a pass of the scrub has ended"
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
        let Some(file) = running.take_file(&self.engine.files()) else {
            return Ok(self.compare_step(scrub, running, comparer).await);
        };
        let (engine, stopping) = (Arc::clone(&self.engine), self.tasks.token());
        let verified = self.tasks.spawn_blocking("verify file", move || {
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
            scrub.note_damage(self.node_id().0, description, None, self.now_millis());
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
        let me = self.node_id().0;
        let mut groups = self.voters_of_groups().into_iter();
        let Some((group, voters)) = groups.find(|(group, voters)| {
            let is_here = *group == GroupId::META || voters.contains(&me);
            group.0 >= running.group && is_here && voters.iter().any(|voter| *voter != me)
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
                scrub.note_damage(me, description, Some(group.0), self.now_millis());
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

    /// Keeps readers away from a replica that differs. A damaged file needs nothing of that kind: a read of it fails.
    fn distrust_damaged(&self, scrub: &Scrub) {
        let differs = scrub.damage().and_then(|(_, damage)| damage.group_id);
        for group in self.replication.groups() {
            group.distrust(differs == Some(group.id().0));
        }
    }

    pub(super) async fn save_scrub(&self, scrub: &Arc<Scrub>) -> bool {
        if scrub.is_saved() {
            return true;
        }
        let scrub = Arc::clone(scrub);
        self.tasks.spawn_blocking("save scrub", move || scrub.save()).await.unwrap_or(false)
    }
}

fn pause_after(began: Instant) -> Duration {
    (began.elapsed() * PAUSE_PER_READ).min(PAUSE_MAX)
}
