//! Live migration: moves a table to another endpoint while the application writes to it.
//!
//! 1. `prepare` creates the target, and notes in a plan the tables, the stream and the time.
//! 2. `copy` scans the source, and `replay` then applies the changes since well before that time. A change that the scan has
//!    already seen does no harm: the last record of each item decides.
//! 3. Meanwhile `incremental` compares the tables, and `pending` keeps the keys that it must read again.
//! 4. After the user has said that the writers have stopped, `switch` drains the stream and has those keys read. In doubt, `compare`
//!    compares all items instead. Then `settings` completes the target.
//!
//! One process at a time holds the `lease`, and only it writes. The plan says Done before anybody hears of it, and no process
//! touches the tables of such a plan. So nothing undoes what the application writes to the target afterwards.

mod compare;
mod copy;
mod description;
mod entries;
mod incremental;
mod item;
mod lease;
mod metrics;
mod pace;
mod pause;
mod pending;
mod prepare;
mod progress;
mod replay;
mod scan;
mod settings;
mod sketch;
mod switch;
mod table;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use jiff::Timestamp;
use stator_client::{Client, RetryPolicy};
use stator_kit::task::TaskOwner;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::description::Description;
pub use self::entries::{
    Finish, FinishOptions, delete, finish, progress, request_finish, target_problem,
};
use self::entries::{PLAN, PROGRESS, Plan, Stage};
use self::lease::Lease;
pub use self::metrics::Metrics;
pub use self::pace::{Pacer, ReadRate};
pub use self::progress::{Method, Phase, Progress};
pub use self::scan::{Page, Scan, Segment};
use self::table::{Table, describe};
use self::writer::Writer;
use crate::reader::RecordsExpired;
use crate::state::{Entry, StateTable};

/// For the reader's checkpoints, and again for the last progress. Together they fit Kubernetes' grace period of 30 seconds.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const TABLE_CHECK_PERIOD: Duration = Duration::from_secs(5);
/// After a migration its source may be gone for good.
const FINISHED_SOURCE_TIMEOUT: Duration = Duration::from_secs(3);

/// The settings and clients with which one process runs a migration.
pub struct Migration {
    /// Calls the source's DynamoDB API.
    pub source: Arc<Client>,
    /// Calls the source's DynamoDB Streams.
    pub source_streams: Arc<Client>,
    /// The name of the table at the source's endpoint.
    pub source_table: String,
    /// Calls the target's DynamoDB API.
    pub target: Arc<Client>,
    /// The name of the table at the target's endpoint.
    pub table: String,
    /// At the target's endpoint.
    pub state: StateTable,
    /// Whether the migration may enable the source's stream if it is off.
    pub enable_stream: bool,
    /// Limits the reads of the source table.
    pub read_rate: ReadRate,
    /// A resumed migration keeps the number that it began with.
    pub segments: u16,
    /// How long the source keeps records. No API reveals it.
    pub stream_retention: Duration,
    /// The source's writers have stopped.
    pub finish: bool,
    /// Compare all items after the writers have stopped, and none before.
    pub full_comparison: bool,
    /// Owns the tasks that the migration starts.
    pub tasks: TaskOwner,
    /// The migration publishes its progress here.
    pub progress: watch::Sender<Progress>,
}

/// Why a migration has returned without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The migration is done, so the application can use the target.
    Done,
    /// The process was asked to stop. Another one can resume the migration.
    Stopped,
}

/// An error that another attempt would meet again. It sets the phase to Failed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Failure(String);

#[derive(Debug, thiserror::Error)]
#[error("the process was stopped")]
struct Stopped;

/// A migration with its plan, in the process that holds the lease.
struct Job<'m> {
    migration: &'m Migration,
    plan: Entry<Plan>,
    source: Table,
    target: Table,
    writer: Arc<Writer>,
    lease: Arc<Lease>,
    stop: &'m CancellationToken,
}

impl Migration {
    /// Begins or resumes the migration. While another process runs it, waits to take over.
    ///
    /// # Errors
    /// If the published phase is [`Phase::Failed`], a person must act. After any other error, another run continues.
    pub async fn run(mut self, stop: CancellationToken) -> Result<Ended> {
        self.state.wait_for_key();
        let Some(lease) = stop.run_until_cancelled(Box::pin(self.take_over())).await else {
            return Ok(Ended::Stopped);
        };
        let (lease, plan) = lease?;
        let is_over = CancellationToken::new();
        let mut heartbeat = Box::pin(self.heartbeat(&lease, &is_over));
        let overdue = async {
            stop.cancelled().await;
            sleep(STOP_TIMEOUT).await;
        };
        let outcome = tokio::select! {
            biased;
            ended = &mut heartbeat => return ended.map(|()| Ended::Stopped),
            outcome = Box::pin(self.work(plan, &lease, &stop)) => outcome,
            () = overdue => Err(Stopped.into()),
        };
        self.progress.send_modify(|progress| progress.end(&outcome));
        is_over.cancel();
        let saved = timeout(STOP_TIMEOUT, heartbeat).await.context("the state table is too slow");
        if let Err(error) = saved.and_then(|saved| saved) {
            tracing::warn!(error = format!("{error:#}"), "the last progress was not saved");
        }
        match outcome {
            Ok(()) => Ok(Ended::Done),
            Err(error) if error.is::<Stopped>() => Ok(Ended::Stopped),
            Err(error) => Err(error),
        }
    }

    async fn take_over(&self) -> Result<(Arc<Lease>, Option<Entry<Plan>>)> {
        self.state.create_if_missing().await?;
        let is_under_way = self.plan().await?.is_some_and(|plan| plan.value.stage != Stage::Done);
        // Before the lease, so that its holder can act on the request.
        if self.finish && is_under_way {
            self.request_finish().await?;
        }
        let waiting = |_| {
            let message = "another process holds the lease; waiting until it ends or expires";
            self.progress.send_modify(|progress| progress.message = Some(message.to_owned()));
            Ok(())
        };
        let lease = Lease::acquire(&self.state, waiting).await?;
        let (plan, last) = (self.plan().await?, progress(&self.state).await?);
        let new = || Progress::new(&self.source_table, &self.table);
        self.progress.send_replace(match &plan {
            Some(plan) => last.unwrap_or_else(new).resumed(&plan.value),
            None => new(),
        });
        Ok((Arc::new(lease), plan))
    }

    async fn request_finish(&self) -> Result<()> {
        request_finish(&self.state, self.now(), FinishOptions::default()).await
    }

    async fn plan(&self) -> Result<Option<Entry<Plan>>> {
        let plan = self.state.get::<Plan>(PLAN).await?;
        if let Some(Entry { value: Plan { source_table, table, .. }, .. }) = &plan {
            ensure!(
                *source_table == self.source_table && *table == self.table,
                "a migration with this name moves {source_table} to {table}: choose another name"
            );
        }
        Ok(plan)
    }

    /// Renews the lease and saves the progress. Releases the lease after `is_over`.
    async fn heartbeat(&self, lease: &Lease, is_over: &CancellationToken) -> Result<()> {
        let mut version = None;
        loop {
            let is_last = is_over.is_cancelled();
            // Read before the renewal, so that a process that has lost the lease cannot overwrite its successor's progress.
            if version.is_none() {
                version = self.state.get::<Progress>(PROGRESS).await?.map(|entry| entry.version);
            }
            lease.renew().await?;
            let progress = self.progress.borrow().saved_at(self.now());
            version = self.state.swap(PROGRESS, version.as_ref(), &progress).await?;
            if is_last && version.is_some() {
                return lease.release().await;
            }
            is_over.run_until_cancelled(sleep(lease::RENEWAL_PERIOD)).await;
        }
    }

    async fn work(
        &self,
        plan: Option<Entry<Plan>>,
        lease: &Arc<Lease>,
        stop: &CancellationToken,
    ) -> Result<()> {
        match plan.as_ref().map(|plan| (plan.value.stage, &plan.value)) {
            Some((Stage::Done, plan)) => return until(stop, Box::pin(self.check_done(plan))).await,
            Some((Stage::Expired, _)) => return Err(expired()),
            _ => {}
        }
        let (plan, source, target) = until(stop, Box::pin(prepare::run(self, plan))).await?;
        let writer = Arc::new(Writer::new(target.clone(), Arc::clone(lease)));
        let lease = Arc::clone(lease);
        let mut job = Job { migration: self, plan, source, target, writer, lease, stop };
        let Err(error) = Box::pin(job.run()).await else { return Ok(()) };
        if error.is::<Stopped>() || error.is::<Failure>() {
            return Err(error);
        }
        // A table that is gone explains any other error.
        if let Ok(Err(failure)) = timeout(STOP_TIMEOUT, Box::pin(job.check_tables())).await
            && failure.is::<Failure>()
        {
            return Err(failure);
        }
        if error.is::<RecordsExpired>() {
            job.advance(Stage::Expired).await?;
            return Err(expired());
        }
        Err(error)
    }

    /// Fails unless the tables are still those that the migration has found equal. Users take the phase Done as the signal to use
    /// the target.
    async fn check_done(&self, plan: &Plan) -> Result<()> {
        let target = describe(&self.target, &self.table).await?;
        let hasty = Client { retry_policy: RetryPolicy::Short, ..Client::clone(&self.source) };
        let source = timeout(FINISHED_SOURCE_TIMEOUT, describe(&hasty, &self.source_table)).await;
        plan.check_done(source.ok().and_then(Result::ok).flatten().as_ref(), target.as_ref())?;
        self.report(Phase::Done, plan.message());
        Ok(())
    }

    fn now(&self) -> Timestamp {
        Timestamp::try_from(self.target.clock.now()).unwrap_or_default()
    }

    fn report(&self, phase: Phase, message: Option<String>) {
        self.progress.send_modify(|progress| (progress.phase, progress.message) = (phase, message));
    }
}

impl Job<'_> {
    async fn run(&mut self) -> Result<()> {
        if self.plan.value.stage == Stage::Copying {
            self.watching(Box::pin(copy::run(self))).await?;
            self.advance(Stage::Replaying).await?;
        }
        let verified = Box::pin(switch::run(self)).await?;
        self.migration.progress.send_modify(|progress| progress.outage = None);
        let settings = settings::apply(self, verified.ttl_attribute.as_deref());
        self.plan.value.notes = self.watching(Box::pin(settings)).await?;
        self.plan.value.comparison = Some(verified.method);
        self.advance(Stage::Done).await?;
        self.migration.report(Phase::Done, self.plan.value.message());
        let deleted = until(self.stop, Box::pin(pending::delete_all(&self.migration.state))).await;
        if let Err(error) = deleted {
            tracing::warn!("the keys of changed items stay in the state table: {error:#}");
        }
        Ok(())
    }

    async fn advance(&mut self, stage: Stage) -> Result<()> {
        self.lease.held().await;
        let Entry { version, value, .. } = &mut self.plan;
        value.stage = stage;
        let written = self.migration.state.swap(PLAN, Some(version), value).await?;
        *version = written.context("another process has changed the migration")?;
        Ok(())
    }

    /// Ends `work` early if the process stops, or a table or the stream is no longer that of the plan.
    async fn watching<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let replaced = async {
            loop {
                sleep(TABLE_CHECK_PERIOD).await;
                match Box::pin(self.check_tables()).await {
                    Err(error) if error.is::<Failure>() => return error,
                    Err(error) => tracing::warn!(error = format!("{error:#}"), "will check again"),
                    Ok(_) => {}
                }
            }
        };
        tokio::select! {
            biased;
            error = replaced => Err(error),
            outcome = until(self.stop, work) => outcome,
        }
    }

    /// Returns the descriptions of the source and the target.
    async fn check_tables(&self) -> Result<[Description; 2]> {
        let (source, target) = (self.source.describe().await?, self.target.describe().await?);
        self.plan.value.check(source.as_ref(), target.as_ref())?;
        source.zip(target).map(Into::into).context("a table no longer exists")
    }
}

async fn until<T>(stop: &CancellationToken, work: impl Future<Output = Result<T>>) -> Result<T> {
    stop.run_until_cancelled(work).await.unwrap_or_else(|| Err(Stopped.into()))
}

fn expired() -> anyhow::Error {
    anyhow!(Failure::beyond_repair(
        "records of the source's stream expired before they were replayed, so the target lacks changes"
    ))
}

impl Failure {
    fn beyond_repair(reason: &str) -> Self {
        Self(format!("{reason}. Delete the migration and the target table, and begin again"))
    }
}
