//! Runs backup work while this node leads the meta group, with one task for each work item.
//!
//! [`due`] derives the work from the catalog. The driver cancels a task that is no longer due, even midway. So every task must be
//! restartable at any point. A new leader restarts them all.
//!
//! A plan scans the whole catalog, so a large catalog is planned less often. Between two plans, each task that ends frees a slot for
//! the next one of its kind.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use stator_backup_files::check::Depth;
use stator_catalog::CatalogState;
use stator_catalog::rows::{BackupIdRow, TransferCountsRow, TransferKind};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_formats::FormatLevel;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::Backups;
use super::due::mirrors::unmirrored_since;
use super::due::transfers::TRANSFERS;
use super::due::{Memory, Terms, Work, due};
use super::identities::Rights;
use super::restore_cluster::TablesManifest;
use super::retry::RetryLater;
use super::store_work::CheckTimes;

/// How often the leader looks for work if nothing in the catalog changes.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The shortest pause between two plans, unless something has changed.
const SHORTEST: Duration = Duration::from_millis(20);
/// Pause after work that failed.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// A task's result for the driver.
#[derive(Debug, Default)]
pub struct Done {
    /// The pause before the work runs again, if it is still due then.
    pub(super) rest: Duration,
    /// The table list that the task has written to the store, if any.
    pub(super) listed: Option<TablesManifest>,
}

impl Done {
    pub(super) fn for_now(rest: Duration) -> Self {
        Self { rest, ..Self::default() }
    }
}

/// The jobs of exports, imports and bulk puts. Their room lies above this one, so the driver calls it through this trait.
pub trait TransferJobs: Send + Sync {
    /// Runs or resumes a transfer.
    fn run(
        self: Arc<Self>,
        kind: TransferKind,
        id: BackupIdRow,
    ) -> BoxFuture<'static, Result<Done, RetryLater>>;

    /// Loads files of an import for the leader of the meta group. `None` if the leader has to load them itself.
    fn import_for_leader(
        self: Arc<Self>,
        id: BackupIdRow,
        files: Vec<(String, u64)>,
    ) -> BoxFuture<'static, Option<TransferCountsRow>>;

    /// Deletes the row and the files of an expired transfer.
    fn forget(self: Arc<Self>, id: BackupIdRow) -> BoxFuture<'static, Result<Done, RetryLater>>;
}

/// The running, resting and queued work of one leader of the meta group.
#[derive(Default)]
struct Driver {
    works: BTreeMap<Work, Doing>,
    ends: FuturesUnordered<BoxFuture<'static, (Work, Option<Done>)>>,
    /// Work from the last plan that waits for a free slot: one queue for each kind.
    queues: Vec<VecDeque<Work>>,
    memory: Memory,
    /// Number of the history for which the work runs.
    history: u32,
}

/// What a work item is doing: its task runs, or it pauses before the next run.
enum Doing {
    Running(CancellationToken),
    Resting { until: Instant },
}

impl Backups {
    /// Runs due work whenever this node leads the meta group. Returns when the node stops.
    pub(crate) async fn maintain_backups(self: &Arc<Self>) {
        let token = self.cluster.tasks.token();
        let mut versions = self.cluster.catalog.versions();
        let mut driver = Driver::default();
        let keys = self.cluster.catalog.key_source();
        let usable_keys = || {
            let state = self.cluster.catalog.current();
            (
                keys.master_key_ids(),
                state.keys.values().filter(|row| row.access.is_closed()).count(),
            )
        };
        let mut known_keys = usable_keys();
        loop {
            // Warn of a removed key while its owner may still have it.
            if known_keys != usable_keys() {
                known_keys = usable_keys();
                self.store_work.checks.add(|asked| asked.all = asked.all.max(Some(Depth::Listing)));
            }
            let leads = self.cluster.leads_meta()
                && self.archive.has_store()
                && self.cluster.format_level() >= FormatLevel::BACKUPS;
            let (state, now) = (self.cluster.catalog.current(), self.cluster.retention_millis());
            let mut wanted = BTreeSet::new();
            // Work that began in an earlier history has to end before any begins in this one.
            if driver.works.is_empty() {
                driver.history = state.history_number();
            }
            self.note_warnings(&state);
            if leads && driver.history == state.history_number() {
                let terms = Terms {
                    may_begin: self.archive.store_state.unavailable().is_none()
                        && state.store_fault().is_none(),
                    recovery_days: self.recovery_days,
                    second_store: self.second.mark(),
                };
                driver.memory.grown.append(&mut self.store_work.grown.lock());
                wanted = due(&state, now, terms, &mut driver.memory);
                if state.store_fault().is_none() && Rights::exist_in(&state) {
                    wanted.extend([None, terms.second_store].map(Work::SaveIdentities));
                }
                let waits =
                    unmirrored_since(&state, terms.second_store).filter(|_| self.second.is_set());
                self.metrics.unmirrored(waits.map_or(0, |since| now.saturating_sub(since)));
            } else {
                self.metrics.unmirrored(0);
                driver.memory = Memory::default();
                *self.store_work.checked.lock() = CheckTimes::default();
            }
            driver.go_on(self, wanted);
            for (kind, like) in TRANSFERS {
                self.metrics.transfers.running(kind, driver.running_like(like));
            }
            let is_between_histories = driver.history != state.history_number();
            let pause = if is_between_histories { SHORTEST } else { LOOK_EVERY };
            let look_at = driver.next_at().min(Instant::now() + pause);
            let between_plans = async {
                let plan_at = Instant::now() + state.scan_pause();
                let has_ended = driver.follow_plan(self, &state, plan_at).await;
                tokio::select! {
                    biased;
                    () = std::future::ready(()), if has_ended => {}
                    Some((work, done)) = driver.ends.next() => driver.ended(work, done),
                    // The sender belongs to the catalog, so the channel is open.
                    _ = versions.changed() => {}
                    () = sleep_until(look_at) => {}
                }
            };
            if token.run_until_cancelled(between_plans).await.is_none() {
                return;
            }
        }
    }
}

impl Driver {
    /// Starts due work, and cancels work that is no longer due. A task's final catalog change may therefore cancel the task itself. So a
    /// task must update its metrics and log its outcome before that change.
    fn go_on(&mut self, backups: &Arc<Backups>, due: BTreeSet<Work>) {
        self.works.retain(|work, doing| match doing {
            _ if due.contains(work) => true,
            Doing::Running(stop) => {
                stop.cancel();
                // Keep the entry until the task has actually ended.
                true
            }
            Doing::Resting { .. } => false,
        });
        self.queues.clear();
        // `due` is sorted by kind.
        let mut running: Option<(Work, usize)> = None;
        for work in due {
            let may_start = match self.works.get(&work) {
                None => true,
                Some(Doing::Running(_)) => false,
                Some(Doing::Resting { until }) => Instant::now() >= *until,
            };
            let known = running.filter(|(kind, _)| kind.is_like(work));
            let (_, count) =
                running.insert(known.unwrap_or_else(|| (work, self.running_like(work))));
            if may_start && *count < work.side_by_side_max() {
                *count += 1;
                self.start(backups, work);
            } else if may_start {
                match self.queues.last_mut().filter(|queue| is_queue_of(queue, work)) {
                    Some(queue) => queue.push_back(work),
                    None => self.queues.push(VecDeque::from([work])),
                }
            }
        }
    }

    /// Replaces tasks that end with queued work, until it is time for the next plan. Returns whether a task has ended.
    async fn follow_plan(
        &mut self,
        backups: &Arc<Backups>,
        planned: &CatalogState,
        until: Instant,
    ) -> bool {
        let (mut versions, mut has_ended) = (backups.cluster.catalog.versions(), false);
        // A new history or a fault of the store stops work at once.
        let terms = |state: &CatalogState| (state.history_number(), state.store_fault());
        while Instant::now() < until {
            let (work, done) = tokio::select! {
                biased;
                _ = versions.wait_for(|_| terms(&backups.cluster.catalog.current()) != terms(planned)) => break,
                Some(ended) = self.ends.next() => ended,
                () = sleep_until(until) => break,
            };
            self.ended(work, done);
            has_ended = true;
            let (now, queue) = (
                backups.cluster.catalog.current(),
                self.queues.iter_mut().find(|queue| is_queue_of(queue, work)),
            );
            let mut queued =
                queue.into_iter().flat_map(|queue| std::iter::from_fn(|| queue.pop_front()));
            if let Some(next) = queued.find(|next| next.has_same_rows(planned, &now)) {
                self.start(backups, next);
            }
        }
        has_ended
    }

    /// Returns when the first paused work may run again.
    fn next_at(&self) -> Instant {
        let rests = self.works.values().filter_map(|doing| match doing {
            Doing::Resting { until } => Some(*until),
            Doing::Running(_) => None,
        });
        // Work that waits for others of its kind begins when one of them ends.
        rests
            .min()
            .map_or_else(|| Instant::now() + LOOK_EVERY, |at| at.max(Instant::now() + SHORTEST))
    }

    /// Returns how many running works are like `work`.
    fn running_like(&self, work: Work) -> usize {
        let running = self
            .works
            .iter()
            .filter(|(other, doing)| work.is_like(**other) && matches!(doing, Doing::Running(_)));
        running.count()
    }

    /// Spawns `work` as a task that the driver can cancel, and records it as running.
    fn start(&mut self, backups: &Arc<Backups>, work: Work) {
        if work == Work::ListTables {
            self.memory.invalidate_table_list();
        }
        let stop = backups.cluster.tasks.token().child_token();
        let (node, stopped) = (Arc::clone(backups), stop.clone());
        let ended = backups.cluster.tasks.spawn_with_result("backup work", async move {
            tokio::select! {
                biased;
                () = stopped.cancelled() => None,
                done = Box::pin(node.do_backup_work(work)) => Some(done),
            }
        });
        self.ends.push(Box::pin(async move { (work, ended.await.ok().flatten()) }));
        self.works.insert(work, Doing::Running(stop));
    }

    /// Records the end of `work`, which then rests for the time in `done`. A work without a result is forgotten and may start again at
    /// once.
    fn ended(&mut self, work: Work, done: Option<Done>) {
        let Some(Done { rest, listed }) = done else {
            self.works.remove(&work);
            return;
        };
        if listed.is_some() {
            self.memory.listed = listed;
        }
        if let Work::CopyTable(table_id) = work {
            self.memory.grown.remove(&table_id);
        }
        self.works.insert(work, Doing::Resting { until: Instant::now() + rest });
    }
}

fn is_queue_of(queue: &VecDeque<Work>, work: Work) -> bool {
    queue.front().is_some_and(|first| first.is_like(work))
}

impl Backups {
    /// Registers the room that runs the jobs of transfers. Call it once, before the rooms start.
    pub fn run_transfers_with(&self, jobs: Weak<dyn TransferJobs>) {
        assert!(self.transfers.set(jobs).is_ok(), "a node has one room of transfers");
    }

    /// Does `work`, after a barrier has confirmed that this node still leads the meta group.
    async fn do_backup_work(self: Arc<Self>, work: Work) -> Done {
        // A deposed or newly elected leader may have planned from a stale catalog.
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        if self.cluster.barrier(deadline).await.is_err() || !self.cluster.leads_meta() {
            return Done::for_now(RETRY_AFTER);
        }
        // The room is gone only while the node stops.
        let Some(transfers) = self.transfers.get().and_then(Weak::upgrade) else {
            return Done::for_now(RETRY_AFTER);
        };
        let done: BoxFuture<'_, Result<Done, RetryLater>> = match work {
            Work::SwitchArchive(table_id) => Box::pin(self.switch_archive(table_id)),
            Work::WriteSettings(table_id) => Box::pin(self.write_settings_file(table_id)),
            Work::CopyTable(table_id) => Box::pin(self.copy_for_recovery(table_id)),
            Work::RemoveSpan(table_id, began) => Box::pin(self.remove_span(table_id, began)),
            Work::ForgetArchive(table_id) => Box::pin(self.forget_archive(table_id)),
            Work::MakeBackup(id) => Box::pin(self.make_backup(id)),
            Work::RemoveBackup(id) => Box::pin(self.remove_backup(id)),
            Work::MirrorBackup(Reverse(id)) => Box::pin(self.mirror_backup(id)),
            Work::MaintainSecondStore => Box::pin(self.maintain_second_store()),
            Work::RunJob(id) => Box::pin(self.run_job(id)),
            Work::CompareTable(id) => Box::pin(self.compare_restored(id)),
            Work::ForgetJob(id) => Box::pin(self.forget_job(id)),
            Work::Export(id) => transfers.run(TransferKind::Export, id),
            Work::Import(id) => transfers.run(TransferKind::Import, id),
            Work::BulkPut(id) => transfers.run(TransferKind::BulkPut, id),
            Work::ForgetTransfer(id) => transfers.forget(id),
            Work::FindGaps => Box::pin(self.find_gaps()),
            Work::ApplyDefault => Box::pin(self.apply_default_recovery()),
            Work::ListTables => Box::pin(self.list_tables_in_store()),
            Work::SaveIdentities(second) => Box::pin(self.save_identities(second)),
            Work::KeepHistory => Box::pin(self.keep_history()),
            Work::CheckStore => Box::pin(self.check_store()),
            Work::CompareStores => Box::pin(async { Ok(self.compare_backup_stores().await) }),
        };
        done.await.unwrap_or_else(|RetryLater(reason)| {
            tracing::warn!(?work, reason, "a backup job failed; will retry");
            Done::for_now(RETRY_AFTER)
        })
    }
}
