//! The task that archives the changes of one group while this node leads it.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::time::Duration;

use stator_backup_files::manifest::GroupManifest;
use stator_backup_files::{FileError, StoreError, manifest, names};
use stator_catalog::message::Refusal;
use stator_catalog::message::store::StoreRequest;
use stator_catalog::rows::FormerStateRow;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_formats::FormatLevel;
use stator_group::archive::{GroupArchive, Reached};
use stator_group::close::Closing;
use stator_group::faults;
use stator_group::faults::Fault;
use stator_group::leader::{Leader, Unconfirmed};
use stator_group::locks::Holder;
use stator_replication::{GroupId, PartitionId};
use stator_types::Hlc;
use tokio::time::{Instant, sleep};

use super::Archive;
use super::overflow::{dropped, limit_bytes};
use super::permit::Permit;
use super::read::{Count, left_in_group};
use super::round::{Progress, Work, read};
use super::uploads::Waiting;

/// How often a follower checks for leadership, and a leader retries after an error.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// An idle group rests for this many rounds, unless a write wakes it.
const IDLE_ROUNDS: u32 = 3;
/// The longest pause of an idle group, unless one round is longer.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// A restore ends with a whole second, so idle groups publish their progress until it is this far past the newest change.
const PAST_CHANGES_MILLIS: u64 = 2_000;
/// By then a deposed leader has stopped writing, and a new one replaces the group's file once more.
const PUBLISH_AGAIN_AFTER: Duration = Duration::from_secs(300);
/// See [`Reached::idle_unknown_until`].
const FIRST_ROUND_WITHIN: Duration = Duration::from_secs(3);
/// The recorder interrupts a round after this long to measure the backlog.
const SLICE: Duration = Duration::from_secs(20);
/// How long a round waits for transactions that keep a requested timestamp open.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Pauses while the store is unavailable. Each is twice as long as the one before it.
const BACK_OFF_MIN: Duration = Duration::from_secs(1);
const BACK_OFF_MAX: Duration = Duration::from_secs(30);
/// The time allowed for removing dropped records: in effect unlimited.
const DROP_WITHIN: Duration = Duration::from_secs(3_600);

/// Archives the changes of one group during one term of its leader.
struct Recorder<'a> {
    archive: &'a Archive,
    leader: Leader,
    /// A round that is not finished, with the timestamp that it is about to close.
    round: Option<(Closing, Work<'a>)>,
    /// Partitions that may have records although nothing archives them any more.
    left: BTreeSet<PartitionId>,
    counts: BTreeMap<PartitionId, Count>,
    /// The timestamp through which all changes are in the store.
    through: Hlc,
    /// See [`Reached::idle_through`].
    idle_through: Hlc,
    /// After a round that had nothing to write: the log index up to which it has looked.
    idle_at: Option<u64>,
    /// Whether this leader has written the group's file.
    has_published: bool,
    publish_again_at: Option<Instant>,
    /// How often the store has failed in a row.
    failures: u32,
    /// Stands for `through` in the metrics until there is one.
    began_millis: u64,
}

impl Archive {
    /// Archives the changes of one group whenever this node leads it, until the node stops.
    pub(crate) async fn archive_changes(&self, group: GroupId) {
        let token = self.cluster.tasks.token();
        let Some(local) = self.cluster.groups.get(group) else {
            return;
        };
        loop {
            if let Ok(leader) = local.lead() {
                tokio::select! {
                    biased;
                    () = token.cancelled() => return,
                    ended = self.archive_as_leader(leader) => {
                        if let Err(refusal) = ended {
                            tracing::debug!(%group, ?refusal, "archiving failed; will retry");
                        }
                    }
                }
            }
            if !local.replica.leads() {
                self.not_led(group, self.cluster.now_millis());
            }
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = local.replica.leadership_changed() => {}
                () = self.cluster.tick(LOOK_EVERY) => {}
            }
        }
    }

    /// Runs until this node no longer leads in the same term.
    ///
    /// # Errors
    /// Something could not be read or logged. The caller restarts, with what is on disk.
    async fn archive_as_leader(&self, leader: Leader) -> Result<(), Refusal> {
        let id = leader.local.replica.id();
        let mut recorder = Recorder {
            archive: self,
            leader: leader.clone(),
            round: None,
            left: read(self, move |engine| left_in_group(engine, id)).await?,
            counts: BTreeMap::new(),
            through: Hlc::ZERO,
            idle_through: Hlc::ZERO,
            idle_at: None,
            has_published: false,
            publish_again_at: Some(Instant::now() + PUBLISH_AGAIN_AFTER),
            failures: 0,
            began_millis: self.cluster.now_millis(),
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

    /// Does one step of archiving, and then rests.
    async fn go_on_and_rest(&mut self) -> Result<(), Refusal> {
        self.idle_at = None;
        let pause = self.go_on().await?;
        tokio::select! {
            biased;
            () = self.next_multiple_of(pause) => {}
            () = self.asked() => {}
            () = self.woken() => {}
        }
        Ok(())
    }

    /// All groups begin their rounds at multiples of the pause, so that they share a marker.
    async fn next_multiple_of(&self, pause: Duration) {
        let past = u128::from(self.archive.cluster.now_millis())
            .checked_rem(pause.as_millis())
            .unwrap_or(0);
        sleep(pause.saturating_sub(Duration::from_millis(u64::try_from(past).unwrap_or(0)))).await;
    }

    /// Waits until somebody asks for a later timestamp. That does not shorten the backoff, because
    /// the store would still be unavailable. Only a stopping cluster has no time to wait.
    async fn asked(&self) {
        if self.failures > 0 {
            self.archive().writes_paused().await;
            return sleep(BACK_OFF_MIN).await;
        }
        let mut wanted = self.archive().wanted.subscribe();
        if wanted.wait_for(|wanted| *wanted > self.through).await.is_err() {
            pending::<()>().await;
        }
    }

    /// Waits until a write ends the rest of an idle group. Its own write waits for the next round
    /// of the busy groups. Once another group uploads one, this group follows at once, because a
    /// restore reaches only as far as all groups have published.
    async fn woken(&self) {
        let Some(idle_at) = self.idle_at else { return pending().await };
        let mut applied = self.leader.local.replica.applied();
        let written = async {
            let _is_open = applied.wait_for(|applied| *applied > idle_at).await.is_ok();
            self.next_multiple_of(self.archive.upkeep.archive_every).await;
        };
        let mut versions = self.archive.cluster.catalog.versions();
        let uploaded = async {
            let _is_open = versions.wait_for(|_| self.lags_newest_upload()).await.is_ok();
        };
        tokio::select! {
            biased;
            () = written => {}
            () = uploaded => {}
        }
    }

    /// Begins or continues a round. Returns how long to rest afterwards, unless somebody asks for a newer timestamp.
    async fn go_on(&mut self) -> Result<Duration, Refusal> {
        let every = self.archive.upkeep.archive_every;
        let metrics = &self.archive.metrics;
        let Some((closing, mut work)) = self.next_round().await? else {
            metrics.reached(self.id(), None, self.archive.cluster.now_millis());
            return Ok(every);
        };
        let pause = match work.go_on(Instant::now() + SLICE).await? {
            Progress::Done => match self.end_round(closing, &mut work).await? {
                Ok(()) if work.permit.is_none() => {
                    self.idle_at = Some(work.upto);
                    (every * IDLE_ROUNDS).min(IDLE_MAX).max(every)
                }
                Ok(()) => every,
                Err(problem) => self.failed(&problem),
            },
            Progress::Unfinished => {
                let is_relieved = self.relieve(&mut work).await?;
                self.round = (!is_relieved).then_some((closing, work));
                Duration::ZERO
            }
            Progress::Away(problem) => {
                // The next round surveys the archived partitions again.
                self.relieve(&mut work).await?;
                let back_off = self.failed(&problem);
                if work.has_failed_upload() { back_off } else { BACK_OFF_MIN }
            }
        };
        let through = match self.through.max(self.idle_through) {
            Hlc::ZERO => self.began_millis,
            through => through.millis(),
        };
        metrics.reached(self.id(), Some(through), self.archive.cluster.now_millis());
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
        let stranded = self.archive.stranded_locks(&self.leader)?;
        let counts = |lock: &Holder| !stranded.iter().any(|it| it.is_passed && it.holder == *lock);
        let closing = self.leader.begin_closing_past(&counts, wanted, TIMEOUT, deadline).await?;
        let mut work = self.survey().await?;
        if work.end_spans_before(&stranded).await? {
            self.publish(&work, None);
        }
        self.left.extend(work.archived_partitions());
        if self.archive().reached.borrow().term != self.leader.term() {
            // Publish the progress of earlier leaders, even while the store is unavailable.
            let has_earlier = work.through() > Hlc::ZERO;
            self.publish(&work, has_earlier.then(|| Instant::now() + FIRST_ROUND_WITHIN));
        }
        if work.has_records || self.must_publish(wanted) {
            work.permit = Some(Box::pin(self.permit(&work)).await?);
        }
        Ok(Some((closing, work)))
    }

    /// Whether a round without records writes the group's file.
    fn must_publish(&self, wanted: Hlc) -> bool {
        self.archive.cluster.catalog.current().formats.level < FormatLevel::HISTORIES
            || !self.has_published
            || self.failures > 0
            || wanted > self.through
            || self.lags_newest_upload()
            || self.publish_again_at.is_some_and(|at| at <= Instant::now())
    }

    /// Whether the group's file keeps a restore from reaching the newest change in the store.
    fn lags_newest_upload(&self) -> bool {
        let state = self.archive.cluster.catalog.current();
        let reach = Hlc(state.store.as_ref().map_or(0, |row| row.reach));
        self.through.millis() < reach.millis() + PAST_CHANGES_MILLIS
    }

    /// Returns the permit to write `work` into the store. The inner error is the store's.
    /// Until it has published once, the recorder first rules out that the store has a later state of the group.
    async fn permit(&self, work: &Work<'_>) -> Result<Result<Permit, StoreError>, Refusal> {
        if !self.has_published
            && let Err(problem) = self.rule_out_later_state(work).await?
        {
            return Ok(Err(problem));
        }
        let reach = if work.has_records { self.leader.local.replica.next_hlc() } else { Hlc::ZERO };
        Ok(self.archive.permit(reach).await)
    }

    /// Leaves the history if the group's file in it is ahead of the group's own state. Markers miss
    /// this case if the catalog is from a later snapshot than the group, or if release 0.2 wrote
    /// the file.
    async fn rule_out_later_state(
        &self,
        work: &Work<'_>,
    ) -> Result<Result<(), StoreError>, Refusal> {
        let archive = self.archive;
        if archive.cluster.format_level() < FormatLevel::BACKUPS
            || faults::has(Fault::MarkersIgnored)
        {
            return Ok(Ok(()));
        }
        let state = archive.cluster.catalog.current();
        let path = names::group(self.id().0);
        let stored =
            async { manifest::load::<GroupManifest>(&archive.history_store(&state)?, &path).await };
        match stored.await {
            Ok(stored) if stored.closed > work.through() => {}
            Err(FileError::Store(problem)) if problem.may_pass() => return Ok(Err(problem)),
            _ => return Ok(Ok(())),
        }
        // The next leader may have written it.
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        self.leader.confirm(Unconfirmed::new(()), deadline).await?;
        let request = StoreRequest::OtherWriter { history: state.history_number() };
        Ok(archive.ask_about_store(request, deadline).await.map_err(|error| {
            StoreError::Unavailable {
                store: "the backup store".to_owned(),
                reason: error.message.unwrap_or_default(),
            }
        }))
    }

    async fn survey(&self) -> Result<Work<'a>, Refusal> {
        Work::begin(self.archive, self.leader.clone(), &self.left, &self.counts).await
    }

    /// Whether this node's catalog has an archived table in the group. Partitions learn of the archive from a leader whose catalog
    /// has it.
    fn has_archived_table(&self) -> bool {
        let state = self.archive.cluster.catalog.current();
        let mut archived = state.tables.values().filter(|table| table.row.extras.archive.is_some());
        let group = self.id().0;
        archived.any(|table| {
            table
                .row
                .archived_partitions(FormerStateRow::Closed)
                .any(|part| part.group_id == GroupId(group))
        })
    }

    /// Publishes the group's progress to waiting requests.
    fn publish(&mut self, work: &Work<'_>, idle_unknown_until: Option<Instant>) {
        self.through = work.through();
        let progress = work.progress();
        let (term, idle_through) = (self.leader.term(), self.idle_through);
        self.archive().reached.send_replace(Reached {
            term,
            progress,
            idle_through,
            idle_unknown_until,
        });
    }

    /// Ends a round whose records are all processed. With a permit, closes the timestamp and writes
    /// the group's file. Then publishes the group's progress.
    async fn end_round(
        &mut self,
        closing: Closing,
        work: &mut Work<'_>,
    ) -> Result<Result<(), StoreError>, Refusal> {
        let permit = work.permit.clone().transpose();
        match permit {
            Ok(Some(_)) => work.close(closing).await?,
            _ => work.flush().await?,
        }
        self.left = work.archived_partitions();
        self.counts = work.counts();
        match permit {
            Err(problem) => return Ok(Err(problem)),
            Ok(None) => self.idle_through = closing.stamp(),
            Ok(Some(Permit { store, .. })) => {
                let (path, body) = (names::group(self.id().0), manifest::write(&work.group_file()));
                if let Err(problem) = self.archive.put_in(&store, &path, body).await {
                    return Ok(Err(problem));
                }
                self.has_published = true;
                self.publish_again_at.take_if(|at| *at <= Instant::now());
            }
        }
        self.publish(work, None);
        self.archive.note_waiting(self.id(), Some(Waiting::default()));
        if std::mem::take(&mut self.failures) > 0 {
            tracing::info!(group = %self.id(), "the archive has caught up");
        }
        Ok(Ok(()))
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

    /// Measures the backlog. If it exceeds the limit that the user has chosen, the largest partitions drop their records.
    /// Returns whether any did, which makes `work` stale.
    async fn relieve(&mut self, work: &mut Work<'a>) -> Result<bool, Refusal> {
        work.flush().await?;
        let waiting = work.count().await?;
        self.counts = work.counts();
        let sum = waiting.values().fold(Waiting::default(), |sum, one| sum.and(*one));
        let on_node = self.archive.note_waiting(self.id(), Some(sum));
        let Some(setting) = self.archive.upkeep.archive_waiting_bytes_max else { return Ok(false) };
        let disk = self.archive.cluster.disks.own.status();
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
        self.publish(&work, None);
        Ok(true)
    }
}
