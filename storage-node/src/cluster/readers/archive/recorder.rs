//! The task that archives the changes of one group while this node leads it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::overflow::{dropped, limit_bytes};
use super::read::{Count, left_in_group};
use super::round::{Progress, Work, read};
use crate::backup_files::{StoreError, manifest, names};
use crate::cluster::catalog::rows::FormerStateRow;
use crate::cluster::group::archive::{GroupArchive, Reached};
use crate::cluster::group::close::Closing;
use crate::cluster::group::leader::Leader;
use crate::cluster::handle::Cluster;
use crate::cluster::handle::archive::Waiting;
use crate::cluster::message::Refusal;
use crate::cluster::routing::REQUEST_TIMEOUT;
use crate::hlc::Hlc;
use crate::replication::GroupId;

/// How often a node that does not lead checks whether it does, and a leader whether it can work again.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A group without changes rests for this many rounds.
const IDLE_ROUNDS: u32 = 3;
/// After this time the recorder looks how much waits, and then goes on.
const SLICE: Duration = Duration::from_secs(20);
/// Somebody who waits for a stamp waits this long for the transactions that keep it open.
const PATIENCE: Duration = Duration::from_secs(1);
/// Pauses while the store is away. Each is twice as long as the one before it.
const BACK_OFF_MIN: Duration = Duration::from_secs(1);
const BACK_OFF_MAX: Duration = Duration::from_secs(30);
/// Removing what was dropped takes as long as it takes.
const DROP_WITHIN: Duration = Duration::from_secs(3_600);

struct Recorder<'a> {
    cluster: &'a Cluster,
    leader: Leader,
    /// A round that is not finished, with the stamp that it is about to close.
    round: Option<(Closing, Work<'a>)>,
    /// Partitions that may have records although nothing archives them any more.
    left: BTreeSet<u64>,
    counts: BTreeMap<u64, Count>,
    /// Until when all changes are in the store.
    through: Hlc,
    /// How often the store has failed in a row.
    failures: u32,
    /// Stands for `through` in the metrics until there is one.
    began_millis: u64,
}

impl Cluster {
    /// Archives the changes of one group whenever this node leads it, until the node stops.
    pub(in crate::cluster) async fn archive_changes(&self, group: GroupId) {
        let token = self.tasks.token();
        let Some(local) = self.groups.get(group) else {
            return;
        };
        loop {
            if let Ok(leader) = local.lead() {
                tokio::select! {
                    biased;
                    () = token.cancelled() => return,
                    ended = self.archive_as_leader(leader) => {
                        if let Err(refusal) = ended {
                            tracing::debug!(%group, ?refusal, "the archive goes on later");
                        }
                    }
                }
            }
            if !local.replica.leads() {
                self.archive.not_led(group, self.now_millis());
            }
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = local.replica.leadership_changed() => {}
                () = sleep(LOOK_EVERY) => {}
            }
        }
    }

    /// Runs until this node no longer leads in the same term.
    ///
    /// # Errors
    /// Something could not be read or logged. The caller begins anew, with what is on disk.
    async fn archive_as_leader(&self, leader: Leader) -> Result<(), Refusal> {
        let id = leader.local.replica.id();
        let mut recorder = Recorder {
            cluster: self,
            leader: leader.clone(),
            round: None,
            left: read(self, move |engine| left_in_group(engine, id)).await?,
            counts: BTreeMap::new(),
            through: Hlc::ZERO,
            failures: 0,
            began_millis: self.now_millis(),
        };
        loop {
            tokio::select! {
                biased;
                () = leader.lost() => return Ok(()),
                ended = Box::pin(recorder.go_on_and_rest()) => ended?,
            }
        }
    }
}

impl<'a> Recorder<'a> {
    fn id(&self) -> GroupId {
        self.leader.local.replica.id()
    }

    fn archive(&self) -> &GroupArchive {
        &self.leader.local.archive
    }

    async fn go_on_and_rest(&mut self) -> Result<(), Refusal> {
        let pause = self.go_on().await?;
        // Not all groups at the same moment.
        let pause = pause.saturating_sub(self.cluster.random.jitter(pause / 8));
        let mut wanted = self.archive().wanted.subscribe();
        let asked = async {
            // A store that is away does not come back because somebody asks.
            if self.failures > 0 || wanted.wait_for(|wanted| *wanted > self.through).await.is_err()
            {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            biased;
            () = sleep(pause) => {}
            () = asked => {}
        }
        Ok(())
    }

    /// Begins or continues a round. Returns how long to rest afterwards, unless somebody asks for a newer stamp.
    async fn go_on(&mut self) -> Result<Duration, Refusal> {
        let every = self.cluster.upkeep.archive_every;
        let metrics = &self.cluster.archive.metrics;
        let Some((closing, mut work)) = self.next_round().await? else {
            metrics.reached(self.id(), None, self.cluster.now_millis());
            return Ok(every);
        };
        let pause = match work.go_on(Instant::now() + SLICE).await? {
            Progress::Done => {
                work.close(closing).await?;
                match self.publish_in_store(&work).await {
                    Ok(()) if work.was_idle() => every * IDLE_ROUNDS,
                    Ok(()) => every,
                    Err(problem) => self.failed(&problem),
                }
            }
            Progress::Unfinished => {
                let is_relieved = self.relieve(&mut work).await?;
                self.round = (!is_relieved).then_some((closing, work));
                Duration::ZERO
            }
            Progress::Away(problem) => {
                // The next round looks anew at who is archived.
                self.relieve(&mut work).await?;
                self.failed(&problem)
            }
        };
        let through = match self.through {
            Hlc::ZERO => self.began_millis,
            through => through.millis(),
        };
        metrics.reached(self.id(), Some(through), self.cluster.now_millis());
        Ok(pause)
    }

    /// The round to work on. `None` if nothing is archived in this group.
    async fn next_round(&mut self) -> Result<Option<(Closing, Work<'a>)>, Refusal> {
        if let Some(round) = self.round.take() {
            return Ok(Some(round));
        }
        let wanted = *self.archive().wanted.borrow();
        if wanted <= self.through && self.left.is_empty() && !self.has_archived_table() {
            return Ok(None);
        }
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let closing = self.leader.begin_closing_past(wanted, PATIENCE, deadline).await?;
        let work = self.survey().await?;
        self.left.extend(work.archived_partitions());
        if self.archive().reached.borrow().term != self.leader.term() {
            // Whoever asks learns how far earlier leaders were, also while the store is away.
            self.publish(&work);
        }
        Ok(Some((closing, work)))
    }

    async fn survey(&self) -> Result<Work<'a>, Refusal> {
        Work::begin(self.cluster, self.leader.clone(), &self.left, &self.counts).await
    }

    /// By this node's catalog. Partitions learn of the archive from a leader whose catalog has it.
    fn has_archived_table(&self) -> bool {
        let state = self.cluster.catalog.current();
        let mut archived = state.tables.values().filter(|table| table.row.extras.archive.is_some());
        let group = self.id().0;
        archived.any(|table| {
            table.row.archived_partitions(FormerStateRow::Closed).any(|part| part.group_id == group)
        })
    }

    /// Tells whoever asks how far the group is.
    fn publish(&mut self, work: &Work<'_>) {
        self.through = work.through();
        let progress = work.progress();
        self.archive().reached.send_replace(Reached { term: self.leader.term(), progress });
    }

    /// Ends a round: the group's file in the store says how far the group is, and then this leader says so.
    async fn publish_in_store(&mut self, work: &Work<'_>) -> Result<(), StoreError> {
        self.left = work.archived_partitions();
        self.counts = work.counts();
        let body = manifest::write(&work.group_file());
        self.cluster.archive.put(&names::group(self.id().0), body).await?;
        self.publish(work);
        self.cluster.archive.note_waiting(self.id(), Some(Waiting::default()));
        if std::mem::take(&mut self.failures) > 0 {
            tracing::info!(group = %self.id(), "the backup store has all changes again");
        }
        Ok(())
    }

    /// Notes that the store has failed. Returns how long to wait before the next attempt.
    fn failed(&mut self, problem: &StoreError) -> Duration {
        if self.failures == 0 {
            tracing::warn!(group = %self.id(), %problem, "changes wait for the backup store");
        }
        let pause = BACK_OFF_MIN * 2_u32.saturating_pow(self.failures);
        self.failures = self.failures.saturating_add(1);
        pause.min(BACK_OFF_MAX)
    }

    /// Counts what waits. If that is too much, the largest partitions drop their records. Returns whether some did: `work` is then
    /// out of date.
    async fn relieve(&mut self, work: &mut Work<'a>) -> Result<bool, Refusal> {
        work.flush().await?;
        let waiting = work.count().await?;
        self.counts = work.counts();
        let sum = waiting.values().fold(Waiting::default(), |sum, one| sum.and(*one));
        let on_node = self.cluster.archive.note_waiting(self.id(), Some(sum));
        let disk = self.cluster.disk.status();
        let setting = self.cluster.upkeep.archive_waiting_bytes_max;
        let limit = limit_bytes(setting, disk.size_bytes, disk.is_short);
        let dropped = dropped(&waiting, on_node.bytes, limit);
        if dropped.is_empty() {
            return Ok(false);
        }
        let mut work = self.survey().await?;
        work.begin_gaps(&dropped);
        work.go_on(Instant::now() + DROP_WITHIN).await?;
        work.flush().await?;
        self.counts = work.counts();
        self.publish(&work);
        Ok(true)
    }
}
