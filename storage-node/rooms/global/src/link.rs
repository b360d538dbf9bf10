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
use stator_catalog::Table;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::global::{Cursor, DutyRow, GlobalRow, PhaseRow, ProgressRow};
use stator_model::error::ApiError;
use stator_table::replicated::VersionedItem;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use super::adopt::{Verdict, judge, must_rejoin};
use super::plan::Order;
use super::protocol::{Answer, Ask, Problem, ReplicaState, Reply, Request, to_json};
use super::report::LinkHealth;
use super::upkeep::millis;
use super::{GlobalTables, compare, settings, soon};
use crate::adopt::{admit, adopt, has_rejoined, note_missing};
use crate::line::Line;

const BACK_OFF_FIRST: Duration = Duration::from_millis(20);
const BACK_OFF_MAX: Duration = Duration::from_secs(2);
/// The interval between two requests of a link that has caught up. Each request costs the source a confirmation of each leader.
const FETCH_EVERY: Duration = Duration::from_millis(40);
/// How often a session saves its progress and looks at the source's settings.
const TEND_EVERY: Duration = Duration::from_millis(500);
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
    caught_up_millis: Mutex<Option<u64>>,
    line: Mutex<Line>,
    /// Wakes [`Self::tend`] after progress that should be saved at once.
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
            line: Mutex::default(),
            advanced: Notify::new(),
        }
    }

    /// Runs one session after another, until the supervisor cancels the task.
    pub(super) async fn run(&self) -> Infallible {
        let mut state: Option<Box<ReplicaState>> = None;
        let mut back_off = BACK_OFF_FIRST;
        loop {
            let started = Instant::now();
            let Err(interrupt) = match state.take() {
                None => Box::pin(self.greet()).await,
                Some(other) => Box::pin(self.session(&other)).await,
            };
            match interrupt {
                Interrupt::State(other) => {
                    state = Some(other);
                    sleep_until(started + BACK_OFF_FIRST).await;
                }
                Interrupt::Problem(problem) => {
                    self.note(|health| {
                        if health.is_delivering() {
                            back_off = BACK_OFF_FIRST;
                        }
                        health.failed(&self.table.row.name, problem);
                    });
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
                reply => return Err(self.refused(reply)),
            }
        }
        Err(self.refused(self.ask(0, Ask::State).await?.reply))
    }

    /// Admits the source's state `other`, and then fetches items until something interrupts the session.
    ///
    /// A new incarnation of the source, or a link without cursors, starts at the ends of the change logs and compares the whole
    /// table.
    async fn session(&self, other: &ReplicaState) -> Result<Infallible, Interrupt> {
        self.edit(|global| {
            global.link_mut(&self.region).is_returning = other.phase != PhaseRow::Replicating
        })
        .await?;
        self.admit(other).await?;
        if other.phase == PhaseRow::Rejoining && self.current()?.1.phase == PhaseRow::Rejoining {
            return Err(Problem::waiting(format!("the table in {} is rejoining, too; if all Regions are, repeat `stator replica rejoin` with --keep-items in the most current one", self.region)).into());
        }
        if other.phase == PhaseRow::Rejoining {
            return Err(
                Problem::waiting(format!("the table in {} is rejoining", self.region)).into()
            );
        }
        let held = self.progress.lock().clone();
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
        futures::future::try_join3(self.follow(other), self.compare(other), self.tend(other))
            .await
            .map(|(never, ..)| never)
    }

    /// Judges the source's state, and records it in the catalog. Fails if the two replicas must not exchange items.
    ///
    /// Also marks this replica as outdated if `other` proves that, and deletes the table if the Region that created it asks for
    /// that.
    async fn admit(&self, other: &ReplicaState) -> Result<(), Problem> {
        let (table, global) = self.current()?;
        let region = &self.region;
        if other.region != *region || other.incarnation() == 0 {
            return Err(Problem::stopped(format!(
                "the cluster that is paired as {region} is in Region {}",
                other.region
            )));
        }
        if settings::parse(&other.definition)?.key_schema != table.key_schema {
            return Err(Problem::stopped(format!(
                "the table in {region} has a different primary key"
            )));
        }
        let own = self.room.state_for(&table, &global, region, other.incarnation()).await?;
        match judge(&own, other) {
            Verdict::Admitted => {}
            Verdict::Refused(problem) => return Err(problem),
            Verdict::Outdated => {
                self.room
                    .order(&Order::MarkOutdated {
                        table: table.row.name.clone(),
                        incarnation: global.incarnation(),
                    })
                    .await?;
                return Err(must_rejoin(&global.region));
            }
        }
        if other.wants_deletion
            && global.created_by.as_ref() == Some(region)
            && other.member(&global.region).incarnation == global.incarnation()
        {
            let request = to_json(&serde_json::json!({ "TableName": table.row.name }));
            self.room.cluster.control(ControlOperation::DeleteTable, request, soon()).await?;
        }
        let now_millis = self.room.cluster.now_millis();
        self.edit(|global| admit(global, &own, other, now_millis)).await?;
        if self.current()?.1.link(region).progress.incarnation != other.incarnation() {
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
            let Answer { clock_millis, reply, items } = answer;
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
            let has_backlog = !is_complete && !items.is_empty();
            let next = async {
                if !has_backlog {
                    sleep_until(asked + FETCH_EVERY).await;
                }
                asked = Instant::now();
                self.fetch(other, cursors.clone(), is_complete).await
            };
            let applied = async {
                self.receive(items).await?;
                self.progress.lock().cursors.clone_from(&cursors);
                let now_millis = self.room.cluster.now_millis();
                let caught_up = is_complete.then_some(clock_millis.min(now_millis));
                if caught_up.is_some()
                    && std::mem::replace(&mut *self.caught_up_millis.lock(), caught_up).is_none()
                {
                    self.advanced.notify_one();
                }
                self.note(|health| health.delivered(caught_up, now_millis));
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
        let size_bytes_max = Some(self.line.lock().page_bytes());
        self.ask(other.digest, Ask::Changes { cursors, echoes, waits, size_bytes_max }).await
    }

    /// Applies a page of fetched items, and records that the source is not silent.
    pub(super) async fn receive(&self, items: Vec<VersionedItem>) -> Result<(), Problem> {
        self.note(LinkHealth::received);
        self.edit(|global| {
            let link = global.link_mut(&self.region);
            link.relayed_to.clear();
            link.problem = None;
        })
        .await?;
        let count = items.len();
        self.room.apply(&self.table, items).await?;
        self.room.metrics.received(&self.region, count);
        Ok(())
    }

    /// Periodically saves the progress, advances the deletion of a replica, and follows the source's settings.
    async fn tend(&self, other: &ReplicaState) -> Result<Infallible, Interrupt> {
        loop {
            self.save(other).await?;
            let (table, global) = self.current()?;
            let has_all = self.caught_up_millis.lock().is_some()
                && self.progress.lock().uncompared.is_empty();
            // A comparison that was asked for during another begins after it, so that the first copy always ends.
            if has_all && self.progress.lock().comparison != other.comparison {
                return Err(Interrupt::State(Box::new(other.clone())));
            }
            if has_all && let Some(drain @ DutyRow::Drain { .. }) = global.link(&self.region).duty {
                self.next_duty(
                    drain,
                    DutyRow::Delete { since_millis: self.room.cluster.now_millis() },
                )
                .await?;
            }
            let mut problem = other.problem.as_ref().map(|problem| {
                format!("{} does not receive the changes of this Region: {problem}", self.region)
            });
            if settings::is_behind(&table.row, other) {
                let order = Order::FollowSettings {
                    table: table.row.name.clone(),
                    state: Box::new(other.clone()),
                };
                problem = self.room.order(&order).await.err().map(|error| {
                    format!("a setting of {} cannot be applied here: {error}", self.region)
                });
            }
            self.note(|health| health.warning = problem);
            let _due = tokio::time::timeout(TEND_EVERY, self.advanced.notified()).await;
        }
    }

    /// Writes the link's progress into the catalog if that is due, and ends a rejoin that is complete.
    async fn save(&self, other: &ReplicaState) -> Result<(), Problem> {
        let (timing, now_millis) = (self.room.timing, self.room.cluster.now_millis());
        let progress = {
            let mut progress = self.progress.lock();
            // In coarse steps, because each is a change of the catalog and ends the other Region's session.
            let due = progress.synced_millis + millis(timing.tombstone_retention) / 8;
            if let Some(caught_up) = self
                .caught_up_millis
                .lock()
                .filter(|caught_up| progress.uncompared.is_empty() && *caught_up >= due)
            {
                progress.synced_millis = caught_up;
            }
            progress.clone()
        };
        let mut is_due = false;
        self.note(|health| is_due = health.is_checkpoint_due(timing.checkpoint_every));
        self.edit(|global| {
            let held = &mut global.link_mut(&self.region).progress;
            if is_due || held.synced_millis != progress.synced_millis {
                held.clone_from(&progress);
            }
            if global.phase == PhaseRow::Rejoining && has_rejoined(global) {
                global.phase = PhaseRow::Replicating;
            }
            adopt(global, other, now_millis);
        })
        .await
    }

    /// Sends `ask` to the source, and returns its answer. `state_digest` names the source's state that this link has accepted.
    ///
    /// Refuses an answer whose timestamps are far ahead, because its items would beat all local writes until that time.
    pub(super) async fn ask(&self, state_digest: u64, ask: Ask) -> Result<Answer, Interrupt> {
        let incarnation = self.table.row.global().map_or(0, GlobalRow::incarnation);
        let has_items = matches!(ask, Ask::Changes { .. } | Ask::Compare { .. });
        let request =
            Request { table: self.table.row.name.clone(), incarnation, state_digest, ask };
        let (within, sent) = (self.line.lock().timeout(has_items), Instant::now());
        let answer = self.room.call(&self.region, &request, within).await;
        if has_items {
            let size = |item: &VersionedItem| {
                item.attributes.as_ref().map_or(0, |bytes| bytes.len()) + item.position.len()
            };
            let bytes = answer.as_ref().ok().map(|answer| answer.items.iter().map(size).sum());
            self.line.lock().note(bytes, sent.elapsed());
        }
        let answer = answer?;
        self.note(LinkHealth::answered);
        let now_millis = self.room.cluster.now_millis();
        let of_state = match &answer.reply {
            Reply::State(other) => other
                .members
                .values()
                .map(|member| member.incarnation)
                .fold(other.horizon_millis, u64::max),
            _ => 0,
        };
        let newest = answer
            .items
            .iter()
            .map(|item| item.version.millis())
            .fold(answer.clock_millis.max(of_state), u64::max);
        if newest > now_millis + AHEAD_MILLIS_MAX {
            let (region, seconds) = (&self.region, (newest - now_millis) / 1_000);
            return Err(Problem::stopped(format!("the timestamps of {region} are {seconds} s ahead of this Region's clock, so its changes are held back; correct the clock that is wrong")).into());
        }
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
    async fn next_duty(&self, done: DutyRow, next: DutyRow) -> Result<(), Problem> {
        self.edit(|global| {
            let duty = &mut global.link_mut(&self.region).duty;
            if *duty == Some(done) {
                *duty = Some(next);
            }
        })
        .await
    }

    /// Edits the table's global row, unless the source has been removed or this replica has rejoined.
    async fn edit(&self, edit: impl Fn(&mut GlobalRow) + Send + Sync) -> Result<(), Problem> {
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
