//! Fetches the changes of one table from one other Region.
//!
//! A link alternates between two steps. It *greets* the source to get its state, and then runs a session with that state. Each
//! request carries the state's digest, so the source answers with its new state as soon as that changes.
//!
//! A *session* lasts while the other replica's state stays the same. It follows the change log, compares what is due, and saves its
//! progress, all at the same time. Any step can be repeated, so a session may be dropped wherever it waits.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stator_admin_api::LinkState;
use stator_catalog::Table;
use stator_catalog::life::Life;
use stator_catalog::rows::global::{Cursor, DutyRow, GlobalRow, PhaseRow, ProgressRow, ReceiptRow};
use stator_model::error::ApiError;
use stator_table::replicated::VersionedItem;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use super::adopt::{Verdict, admit, judge, must_rejoin, note_missing, note_state, still_copying};
use super::apply::Origin;
use super::bandwidth::Bandwidth;
use super::delegate::{Delegated, Flow};
use super::plan::GlobalCommand;
use super::protocol::{Answer, Ask, Problem, ReplicaState, Reply, Request};
use super::report::LinkHealth;
use super::{GlobalTables, compare, settings};

const BACK_OFF_FIRST: Duration = Duration::from_millis(20);
const BACK_OFF_MAX: Duration = Duration::from_secs(2);
/// The interval between two requests of a link that has caught up. Each request costs the source a confirmation of each leader.
const FETCH_EVERY: Duration = Duration::from_millis(40);
/// The shortest time between two receipts. One has a cursor for each partition.
const RECEIPT_EVERY: Duration = Duration::from_secs(2);
/// How often a link that calls through a relay checks whether this node reaches the Region again.
const TRY_DIRECT_EVERY: Duration = Duration::from_secs(10);
/// How far another Region's timestamps may be ahead of this node's clock: twice what the clocks within one cluster may differ.
pub(super) const AHEAD_MILLIS_MAX: u64 = 10_000;

/// The task that fetches one table from one other Region. It runs on the leader of the meta group.
pub(super) struct Link {
    pub(super) room: Arc<GlobalTables>,
    /// The table as it was when the link started. [`Self::current`] returns its newest state.
    pub(super) table: Arc<Table>,
    /// The source: the Region from which the link fetches.
    pub(super) region: String,
    /// How much the link has fetched. It may be ahead of the catalog's row, but never of the applied items.
    pub(super) progress: Mutex<ProgressRow>,
    /// The time up to which this task has applied the change log.
    pub(super) caught_up_millis: Mutex<Option<u64>>,
    /// The source's last confirmation of this Region's changes that the catalog may not have yet.
    pub(super) receipt: Mutex<Option<ReceiptRow>>,
    /// When the link last asked for a receipt.
    asked_for_receipt: Mutex<Instant>,
    bandwidth: Mutex<Bandwidth>,
    flow: Mutex<Flow>,
    /// Wakes [`Self::maintain`] after progress that should be saved at once.
    pub(super) advanced: Notify,
}

/// Why a session ends.
pub(super) enum Interrupt {
    /// The source has sent its state. The next session begins with it.
    State(Box<ReplicaState>),
    /// The link cannot go on. It reports the problem, backs off, and greets the source again.
    Problem(Problem),
}

impl<P: Into<Problem>> From<P> for Interrupt {
    fn from(problem: P) -> Self {
        Self::Problem(problem.into())
    }
}

impl Link {
    /// Creates a link that resumes from the progress in the table's row.
    pub(super) fn new(room: Arc<GlobalTables>, table: Arc<Table>, region: String) -> Self {
        let progress = table.row.global().map(|global| global.link(&region).progress.clone());
        Self {
            room,
            table,
            region,
            progress: Mutex::new(progress.unwrap_or_default()),
            caught_up_millis: Mutex::default(),
            receipt: Mutex::default(),
            asked_for_receipt: Mutex::new(Instant::now()),
            bandwidth: Mutex::default(),
            flow: Mutex::default(),
            advanced: Notify::new(),
        }
    }

    /// Runs one session after another, until the supervisor cancels the task.
    pub(super) async fn run(&self) -> Infallible {
        let mut state: Option<Box<ReplicaState>> = None;
        let (mut back_off, mut failures) = (BACK_OFF_FIRST, 0_u32);
        loop {
            let started = Instant::now();
            let Err(interrupt) = match state.take() {
                None => Box::pin(self.greet()).await,
                Some(other) => Box::pin(self.session(&other)).await,
            };
            match interrupt {
                Interrupt::State(other) => {
                    (state, failures) = (Some(other), 0);
                    sleep_until(started + BACK_OFF_FIRST).await;
                }
                Interrupt::Problem(problem) => {
                    if problem.state == LinkState::Unreachable {
                        failures = failures.wrapping_add(1);
                        self.note(|health| health.relay = self.room.relay_after(failures));
                    }
                    let mut was_delivering = false;
                    self.note(|health| {
                        was_delivering = health.is_delivering();
                        health.failed(&self.table.row.name, problem);
                    });
                    if was_delivering {
                        back_off = BACK_OFF_FIRST;
                        self.save_after_failure().await;
                    }
                    sleep(back_off).await;
                    back_off = (back_off * 3 / 2).min(BACK_OFF_MAX);
                }
            }
        }
    }

    /// Creates the other replica if that is due, and asks for its state. The state arrives as [`Interrupt::State`].
    async fn greet(&self) -> Result<Infallible, Interrupt> {
        let (table, global) = self.current()?;
        if global.link(&self.region).duty == Some(DutyRow::Create) {
            let own = self.room.state_for(&table, &global, &self.region, 0).await?;
            match self.ask(0, Ask::Create(Box::new(own))).await?.reply {
                Reply::Created => self.next_duty(DutyRow::Create, DutyRow::AwaitCopy).await?,
                // Another Region may have created the same replica at the same time. It lists this one then.
                reply => match self.ask(0, Ask::State).await?.reply {
                    Reply::State(_) => self.next_duty(DutyRow::Create, DutyRow::AwaitCopy).await?,
                    _ => return Err(self.refused(reply)),
                },
            }
        }
        Err(self.refused(self.ask(0, Ask::State).await?.reply))
    }

    /// Admits the source's state `other`, and then fetches items until something interrupts the session.
    ///
    /// A new incarnation of the source, or a link without cursors, starts at the ends of the change logs and compares the whole
    /// table.
    async fn session(&self, other: &ReplicaState) -> Result<Infallible, Interrupt> {
        if other.region != self.region || other.incarnation() == 0 {
            let text = format!(
                "the cluster that is paired as {} is in Region {}",
                self.region, other.region
            );
            return Err(Problem::stopped(text).into());
        }
        self.edit(|global| note_state(global, other)).await?;
        self.admit(other).await?;
        if other.phase == PhaseRow::Rejoining && self.current()?.1.phase == PhaseRow::Rejoining {
            return Err(Problem::waiting(format!("the table in {} is rejoining, too; if all Regions are, repeat `stator replica rejoin` with --keep-items in the most current one", self.region)).into());
        }
        if other.phase == PhaseRow::Rejoining {
            return Err(
                Problem::waiting(format!("the table in {} is rejoining", self.region)).into()
            );
        }
        // First, so that the other Region's expiries find the TTL setting that they were made under.
        self.follow_settings(other).await?;
        let is_copying = self.current()?.1.link(&self.region).is_copying();
        let held = Some(self.progress.lock().clone());
        // What the link has compared before the copy began was an empty table.
        let held = held.filter(|held| !is_copying || held.synced_millis == 0).unwrap_or_default();
        if held.incarnation != other.incarnation() || held.cursors.is_empty() {
            // The log is followed from before the comparison, so no change falls between the two.
            let cursors = match self.ask(other.digest, Ask::Heads).await?.reply {
                Reply::Heads(cursors) => cursors,
                reply => return Err(self.refused(reply)),
            };
            let synced_millis =
                if held.incarnation == other.incarnation() { held.synced_millis } else { 0 };
            *self.caught_up_millis.lock() = None;
            *self.progress.lock() = ProgressRow {
                incarnation: other.incarnation(),
                cursors,
                comparison: other.comparison,
                uncompared: compare::whole_table(),
                synced_millis,
            };
        } else if held.comparison != other.comparison && held.uncompared.is_empty() {
            *self.progress.lock() = ProgressRow {
                comparison: other.comparison,
                uncompared: compare::whole_table(),
                ..held
            };
        }
        futures::future::try_join4(
            self.follow(other),
            self.compare(other),
            self.maintain(other),
            self.leave_relay(),
        )
        .await
        .map(|(never, ..)| never)
    }

    /// Returns once this node calls the source itself.
    async fn leave_relay(&self) -> Result<(), Interrupt> {
        while self.room.relay_of(&self.table, &self.region).is_some() {
            sleep(TRY_DIRECT_EVERY).await;
            let request = Request::first(&self.table.row.name, self.table.row.global(), Ask::State);
            if self.room.call(&self.region, &request, TRY_DIRECT_EVERY).await.is_ok() {
                self.note(|health| health.relay = None);
            }
        }
        Ok(())
    }

    /// Judges the source's state, and records it in the catalog. Fails if the two replicas must not exchange items.
    ///
    /// Also marks this replica as outdated if `other` proves that.
    async fn admit(&self, other: &ReplicaState) -> Result<(), Problem> {
        let (table, global) = self.current()?;
        let region = &self.region;
        if settings::parse(&other.definition)?.key_schema != table.key_schema {
            return Err(Problem::stopped(format!(
                "the table in {region} has a different primary key"
            )));
        }
        let mut own = self.room.state_for(&table, &global, region, other.incarnation()).await?;
        // An admitted Region has found items, or got them from a third one. This replica needs a copy if it has none.
        own.has_items = own.has_items || other.has_items && self.room.has_items(&table).await?;
        match judge(&own, other) {
            Verdict::Admitted => {}
            Verdict::Refused(problem) => return Err(problem),
            Verdict::Outdated => {
                self.room
                    .submit(&GlobalCommand::MarkOutdated {
                        table: table.row.name.clone(),
                        incarnation: global.incarnation(),
                    })
                    .await?;
                return Err(must_rejoin(&global.region));
            }
        }
        let now_millis = self.room.cluster.now_millis();
        self.edit(|global| admit(global, &own, other, now_millis)).await?;
        let (_, global) = self.current()?;
        if other.is_copying && global.life() == Life::Copying {
            return Err(still_copying(region));
        }
        if global.link(region).progress.incarnation != other.incarnation() {
            return Err(Problem::waiting(format!(
                "the table has just joined a Region other than {region}"
            )));
        }
        Ok(())
    }

    /// Follows the source's change logs, and fetches the next changes while it applies the last ones.
    ///
    /// If the logs have expired, it drops the cursors, so that the next session compares the whole table.
    async fn follow(&self, other: &ReplicaState) -> Result<Infallible, Interrupt> {
        let (cursors, mut asked) = (self.progress.lock().cursors.clone(), Instant::now());
        let mut answer = self.fetch(other, cursors, false).await?;
        loop {
            self.flow.lock().note(answer.size_bytes());
            let Answer { clock_millis, waited_millis, reply, items, delegated, .. } = answer;
            let read_after = asked + Duration::from_millis(waited_millis).min(asked.elapsed());
            let (cursors, is_complete) = match reply {
                Reply::Changes { cursors, is_complete } => (cursors, is_complete),
                Reply::Trimmed => {
                    tracing::warn!(
                        table = self.table.row.name,
                        region = self.region,
                        "the other Region's change log has expired; comparing all items"
                    );
                    self.progress.lock().cursors.clear();
                    return Err(Interrupt::State(Box::new(other.clone())));
                }
                reply => return Err(self.refused(reply)),
            };
            let has_backlog = !is_complete && (!items.is_empty() || delegated.is_some());
            let next = async {
                if !has_backlog {
                    sleep_until(asked + FETCH_EVERY).await;
                }
                asked = Instant::now();
                self.fetch(other, cursors.clone(), is_complete).await
            };
            let applied = async {
                match delegated {
                    Some(page) => self.receive_delegated(page, other).await?,
                    None => self.receive(items, Origin::Log).await?,
                }
                self.progress.lock().cursors.clone_from(&cursors);
                let now_millis = self.room.cluster.now_millis();
                let caught_up = is_complete.then_some(clock_millis.min(now_millis));
                if caught_up.is_some()
                    && std::mem::replace(&mut *self.caught_up_millis.lock(), caught_up).is_none()
                {
                    self.advanced.notify_one();
                }
                self.note(|health| {
                    health.delivered(caught_up.map(|millis| (millis, read_after)), now_millis)
                });
                Ok(())
            };
            // A failed fetch does not cancel the changes that have arrived: they may be the last ones of their Region.
            let fetched;
            (fetched, ()) =
                futures::future::try_join(async { Ok::<_, Interrupt>(next.await) }, applied)
                    .await?;
            answer = fetched?;
        }
    }

    /// Asks the source for the changes after `cursors`. With `waits`, the source holds the request while it has none.
    async fn fetch(
        &self,
        other: &ReplicaState,
        cursors: Vec<Cursor>,
        waits: bool,
    ) -> Result<Answer, Interrupt> {
        // Until the link has caught up, it asks for this Region's own writes too: the cluster may have just started from a
        // snapshot.
        let echoes = !waits && self.caught_up_millis.lock().is_none();
        let size_bytes_max = Some(self.bandwidth.lock().page_bytes());
        let wants_receipt = self.asked_for_receipt.lock().elapsed() >= RECEIPT_EVERY;
        if wants_receipt {
            *self.asked_for_receipt.lock() = Instant::now();
        }
        self.ask(
            other.digest,
            Ask::Changes { cursors, echoes, waits, size_bytes_max, wants_receipt },
        )
        .await
    }

    /// Applies a page of fetched items, and records that the source is not silent.
    pub(super) async fn receive(
        &self,
        items: Vec<VersionedItem>,
        origin: Origin,
    ) -> Result<(), Problem> {
        self.receive_by(items.len(), async {
            Ok(self.room.apply(&self.table, items, origin).await?)
        })
        .await
    }

    /// As [`Self::receive`], for a page on a delegate. If that fails, the next session fetches the page again.
    async fn receive_delegated(
        &self,
        page: Delegated,
        other: &ReplicaState,
    ) -> Result<(), Interrupt> {
        let applying = async {
            if self.room.apply_on(page, &self.table).await {
                return Ok(());
            }
            *self.flow.lock() = Flow::Resting(Instant::now());
            Err(Interrupt::State(Box::new(other.clone())))
        };
        self.receive_by(page.items, applying).await
    }

    async fn receive_by<E: From<Problem>>(
        &self,
        count: usize,
        applying: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        self.note(LinkHealth::received);
        if count > 0 {
            self.edit(|global| global.link_mut(&self.region).relayed_to.clear()).await?;
        }
        applying.await?;
        self.room.metrics.received(&self.region, count);
        self.note(LinkHealth::applied);
        Ok(self.edit(|global| global.link_mut(&self.region).problem = None).await?)
    }

    /// Sends `request` to the source: from a delegate, from the relay, or from this node.
    async fn call(&self, request: &Request, within: Duration) -> Result<Answer, Problem> {
        let is_busy = matches!(request.ask, Ask::Changes { .. }) && *self.flow.lock() == Flow::Busy;
        if let Some(delegate) = is_busy.then(|| self.room.draw_delegate()).flatten() {
            match self.room.fetch_on(delegate, &self.region, request, within).await {
                Some(answer) => return Ok(answer),
                None => *self.flow.lock() = Flow::Resting(Instant::now()),
            }
        }
        let relay = self.room.relay_of(&self.table, &self.region);
        self.room.call_through(relay, &self.region, request, within).await
    }

    /// Sends `ask` to the source, and returns its answer. `state_digest` names the source's state that this link has accepted.
    pub(super) async fn ask(&self, state_digest: u64, ask: Ask) -> Result<Answer, Interrupt> {
        let incarnation = self.table.row.global().map_or(0, GlobalRow::incarnation);
        let has_items = matches!(ask, Ask::Changes { .. } | Ask::Compare { .. });
        let request =
            Request { table: self.table.row.name.clone(), incarnation, state_digest, ask };
        let (within, sent) = (self.bandwidth.lock().timeout(has_items), Instant::now());
        let answer = self.call(&request, within).await;
        if has_items {
            self.bandwidth
                .lock()
                .note(answer.as_ref().ok().map(Answer::size_bytes), sent.elapsed());
        }
        let mut answer = answer?;
        self.note(LinkHealth::answered);
        if let Some(receipt) = answer.receipt.take() {
            *self.receipt.lock() = Some(receipt);
        }
        let now_millis = self.room.cluster.now_millis();
        check_times(&self.region, &answer, now_millis)?;
        if let Reply::NoTable { cluster_id } = answer.reply {
            self.edit(|global| note_missing(global, &self.region, cluster_id, now_millis)).await?;
        }
        Ok(answer)
    }

    /// Converts a reply other than the expected one into the end of the session.
    pub(super) fn refused(&self, reply: Reply) -> Interrupt {
        match reply {
            Reply::State(other) => Interrupt::State(other),
            reply => Problem::of_reply(&self.region, reply).into(),
        }
    }

    /// Replaces the link's duty `done` with `next`. Any other duty stays.
    pub(super) async fn next_duty(&self, done: DutyRow, next: DutyRow) -> Result<(), Problem> {
        self.edit(|global| {
            let duty = &mut global.link_mut(&self.region).duty;
            if *duty == Some(done) {
                *duty = Some(next);
            }
        })
        .await
    }

    /// Edits the table's global row, unless the source has been removed or this replica has rejoined.
    pub(super) async fn edit(
        &self,
        edit: impl Fn(&mut GlobalRow) + Send + Sync,
    ) -> Result<(), Problem> {
        Ok(self
            .room
            .edit(&self.table, |global| {
                if global.has_replica(&self.region) {
                    edit(global);
                }
            })
            .await?)
    }

    /// Returns the table and its global row from this node's newest catalog.
    pub(super) fn current(&self) -> Result<(Arc<Table>, GlobalRow), ApiError> {
        let table = self.room.newest(&self.table)?;
        let global = table.row.global().cloned().ok_or_else(ApiError::not_found)?;
        Ok((table, global))
    }

    /// Updates the link's health, if the supervisor still tracks it.
    pub(super) fn note(&self, change: impl FnOnce(&mut LinkHealth)) {
        if let Some(health) =
            self.room.health.lock().get_mut(&(self.table.storage_id(), self.region.clone()))
        {
            change(health);
        }
    }
}

/// Refuses the answer of a Region whose clock is far ahead, because each of its writes would beat later ones.
///
/// Items that it wrote before its clock was corrected do pass. To hold them back would only let them beat more writes.
fn check_times(region: &str, answer: &Answer, now_millis: u64) -> Result<(), Problem> {
    let seconds_ahead = |millis: u64| {
        (millis > now_millis + AHEAD_MILLIS_MAX).then(|| (millis - now_millis) / 1_000)
    };
    if let Some(seconds) = seconds_ahead(answer.clock_millis) {
        return Err(Problem::stopped(format!(
            "the timestamps of {region} are {seconds} s ahead of this Region's clock, so its changes are held back; correct the clock \
             that is wrong"
        )));
    }
    let Reply::State(other) = &answer.reply else { return Ok(()) };
    let incarnations = other.members.values().map(|member| member.incarnation);
    seconds_ahead(incarnations.fold(other.horizon_millis, u64::max)).map_or(Ok(()), |seconds| {
        Err(Problem::stopped(format!(
            "the table in {region} has joined while its clock was ahead, by {seconds} s from now; run `stator replica rejoin` there"
        )))
    })
}
