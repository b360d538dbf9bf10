//! The node's admission control for requests on items (ADR 0066).
//!
//! The node that a client calls admits the request, before anything is routed. So a refusal never follows an effect. That node sees the
//! whole latency, whether the queue is at a processor, a latch, a log or another node. A leader only paces what other nodes send it.
//! Raft, the decisions of transactions and all background work never come here.

mod episodes;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use stator_admin_api::{Limit, Stage, ThrottledRequests, TroubledRequests};
pub use stator_admission::AdmissionMetrics;
use stator_admission::{
    Admission, CLIENT_TIMEOUT_MIN, Limits, Outcome, Pacer, Permit, Refusal, Request, id_of,
};
use stator_catalog::Table;
use stator_catalog::bounds::holders_of;
use stator_core::Cluster;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_core::stage::{current_stage, tracked};
use stator_engine::Reader;
use stator_model::error::{ApiError, ErrorCode, ThrottlingReason, Usage, Wait};
use stator_model::key::{PrimaryKey, partition_hash};
use stator_table::keys::StorageId;
use tokio::runtime::Handle;
use tokio::time::Instant;

use self::episodes::{BadOutcome, Episodes, Reached, StageTimes, Throttlings};

/// Requests that name no table share a pacer under this id.
pub const ANY_TABLE: StorageId = StorageId(0);
/// The connection limit already bounds the requests, because each has a connection of its own.
const LIMITS: Limits = Limits { requests_max: usize::MAX, running_max: None };
/// A read or write of items is slow after this time and [`SLOW_ROUND_TRIPS`].
const SLOW: Duration = Duration::from_millis(500);
const SLOW_ROUND_TRIPS: u32 = 4;
/// DynamoDB throttles beyond so many readers of a shard.
const SHARD_READERS: usize = 2;

/// Requests of similar cost. Each kind of each table is a flow, so writes that overload a table do not throttle its reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// An eventually consistent GetItem.
    Read,
    /// A strongly consistent GetItem.
    ConsistentRead,
    /// Query, BatchGetItem, or a PartiQL read.
    Query,
    /// Scan.
    Scan,
    /// SearchVectors.
    Search,
    /// GetRecords.
    Stream,
    /// Writes of single items, also in batches.
    Write,
    /// A transaction that reads.
    TransactRead,
    /// A transaction that writes.
    TransactWrite,
    /// Any operation that neither reads nor writes data. It is only paced.
    Control,
    /// A batch of background work that another node sends. It is only paced.
    Job,
}

/// What a request competes for. Each replica group of a table has its own flows, because its leader can be overloaded alone.
#[derive(Clone, Copy, Debug)]
pub enum Scope<'a> {
    /// Any replica, or several leaders.
    Table,
    /// The leader of the partition with this hash.
    Partition(u64),
    /// This item's latch, and the leader of its partition.
    Item(&'a PrimaryKey),
}

/// Who sends a request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Caller<'a> {
    /// The verified identity.
    pub name: &'a str,
    /// The length of the body that it has sent.
    pub size_bytes: usize,
    /// Only while the node is flooded.
    pub origin: Option<Origin>,
}

/// What a request shows before it is verified and parsed: its claimed access key, its operation and its table.
#[derive(Clone, Copy, Debug)]
pub struct Origin(u64);

/// The flows of this node, and what has gone badly in them.
pub struct NodeAdmission {
    cluster: Arc<Cluster>,
    admission: Admission,
    /// A change of the catalog removes those that are not in use.
    pacers: RwLock<BTreeMap<(StorageId, Kind), Arc<Pacer>>>,
    episodes: Mutex<Episodes>,
    throttlings: Mutex<Throttlings>,
}

/// A request that may start. Dropping it before the end of [`Admitted::run`] means that the client has gone.
#[must_use]
pub struct Admitted<'a> {
    permit: Permit,
    watch: Watch<'a>,
}

/// Measures the stages of a request. When it is dropped, it reports the request if that has gone badly.
struct Watch<'a> {
    node: &'a NodeAdmission,
    table: &'a Table,
    kind: Kind,
    arrived: Instant,
    stage: Stage,
    stage_began: Instant,
    times: StageTimes,
    has_hot_key: bool,
    /// The requests of its flow that were running on this node when it started.
    rivals: usize,
    end: Result<Outcome, Refusal>,
}

impl Origin {
    /// Returns the origin of a request. An unsigned one has no `key_id`.
    pub fn of(key_id: Option<&str>, operation: &str, table: &Table) -> Self {
        Self(id_of((key_id, operation, table.storage_id().0)))
    }
}

impl NodeAdmission {
    /// Returns an admission control without requests.
    pub(crate) fn new(cluster: &Arc<Cluster>, metrics: AdmissionMetrics) -> Self {
        let admission = Admission::new(LIMITS, metrics);
        Self {
            cluster: Arc::clone(cluster),
            admission,
            pacers: RwLock::default(),
            episodes: Mutex::default(),
            throttlings: Mutex::default(),
        }
    }

    /// Runs a request that this node does not admit in the turns of its flow. `table` may also be the id of one of its indexes.
    pub async fn pace<F: Future>(
        &self,
        table: StorageId,
        kind: Kind,
        work: Pin<&mut F>,
    ) -> F::Output {
        self.pacer(table, kind).run(pin!(reading_for(table, work)), drop).await
    }

    /// Returns the tables whose requests keep going badly, the worst first.
    pub fn troubled_requests(&self) -> Vec<TroubledRequests> {
        self.episodes.lock().report(Instant::now())
    }

    /// Returns the limits of tables and indexes at which requests keep being refused.
    pub fn throttled_requests(&self) -> Vec<ThrottledRequests> {
        self.throttlings.lock().report(Instant::now())
    }

    /// Counts a refusal at a limit of `table` or of its global `index`, for the metrics and the status.
    pub(crate) fn note_throttled(
        &self,
        table: &Table,
        index: Option<&str>,
        usage: Usage,
        limit: Limit,
        error: &ApiError,
    ) {
        self.cluster.metrics.throttled(table, index.unwrap_or_default(), usage, error);
        let reached =
            Reached { index: index.map(str::to_owned), is_write: usage == Usage::Write, limit };
        self.throttlings.lock().note(&table.row.name, reached, Instant::now());
    }

    pub(crate) fn catalog_changed(&self) {
        self.pacers.write().retain(|_, pacer| Arc::strong_count(pacer) > 1);
    }

    fn pacer(&self, table: StorageId, kind: Kind) -> Arc<Pacer> {
        let flow = (table.owner(), kind);
        if let Some(pacer) = self.pacers.read().get(&flow) {
            return Arc::clone(pacer);
        }
        let new = || Arc::new(Pacer::new(Handle::current().metrics().num_workers()));
        Arc::clone(self.pacers.write().entry(flow).or_insert_with(new))
    }

    /// Whether the node refuses so many requests that it should [screen](Self::screen) them.
    pub fn is_flooded(&self) -> bool {
        self.admission.is_flooded()
    }

    /// Returns at once if a request is worth verifying and parsing.
    ///
    /// # Errors
    /// ThrottlingException, after a delay.
    pub async fn screen(&self, table: &Table, kind: Kind, origin: Origin) -> Result<(), ApiError> {
        self.admission.screen(origin.0).await.map_err(|refusal| {
            // The examined requests tell the finding where the time goes.
            let (times, now) = (StageTimes::default(), Instant::now());
            self.episodes.lock().note(&table.row.name, BadOutcome::Refused, &times, now..now);
            self.refuse(table, kind, refusal)
        })
    }

    fn refuse(&self, table: &Table, kind: Kind, refusal: Refusal) -> ApiError {
        let error = throttled(table, kind.usage(), refusal);
        self.cluster.metrics.throttled(table, "", kind.usage(), &error);
        error
    }

    /// Waits until a client's request on `table` may start.
    ///
    /// # Errors
    /// ThrottlingException, with its reason.
    pub async fn admit<'a>(
        &'a self,
        table: &'a Table,
        kind: Kind,
        scope: Scope<'_>,
        caller: Caller<'_>,
    ) -> Result<Admitted<'a>, ApiError> {
        let (hash, key) = match scope {
            Scope::Table => (None, None),
            Scope::Partition(hash) => (Some(hash), None),
            Scope::Item(key) => {
                let hash = key.partition_hash();
                (Some(hash), Some(id_of((hash, key.sort_key().map(partition_hash)))))
            }
        };
        let partition =
            hash.and_then(|hash| holders_of(&table.row.partitions, (hash, hash)).first());
        let flow = id_of((table.storage_id().0, kind, partition.map(|it| it.group_id.0)));
        let origin = caller.origin.map(|origin| origin.0);
        let request = Request {
            flow,
            key,
            caller: id_of(caller.name),
            size_bytes: caller.size_bytes,
            origin,
        };
        let mut watch = Watch::begin(self, table, kind);
        match self.admission.admit(request, REQUEST_TIMEOUT).await {
            Ok(permit) => {
                watch.has_hot_key = permit.has_hot_key();
                Ok(Admitted { permit, watch })
            }
            Err(refusal) => {
                (watch.has_hot_key, watch.end) = (refusal == Refusal::HotKey, Err(refusal));
                Err(self.refuse(table, kind, refusal))
            }
        }
    }
}

impl Kind {
    fn usage(self) -> Usage {
        if matches!(self, Self::Write | Self::TransactWrite) { Usage::Write } else { Usage::Read }
    }
}

impl Admitted<'_> {
    /// Returns how long the request has waited for admission.
    pub fn waited(&self) -> Duration {
        self.permit.waited()
    }

    /// Runs the request in the turns of its flow. A task runs only one request at a time.
    ///
    /// # Errors
    /// Those of `work`.
    pub async fn run<T>(
        mut self,
        work: Pin<&mut impl Future<Output = Result<T, ApiError>>>,
    ) -> Result<T, ApiError> {
        let watch = &mut self.watch;
        let pacer = watch.node.pacer(watch.table.storage_id(), watch.kind);
        // The map of pacers and this request hold the other two references.
        watch.rivals = Arc::strong_count(&pacer).saturating_sub(2);
        watch.enter(Stage::Processor, Duration::ZERO);
        let work = pin!(reading_for(watch.table.storage_id(), work));
        let result = tracked(pacer.run(work, |busy| watch.enter(current_stage(), busy))).await;
        let outcome = result.as_ref().map_or_else(Outcome::of_error, |_| Outcome::Answered);
        self.watch.end = Ok(outcome);
        self.permit.end(outcome);
        result
    }
}

impl<'a> Watch<'a> {
    fn begin(node: &'a NodeAdmission, table: &'a Table, kind: Kind) -> Self {
        let arrived = Instant::now();
        Self {
            node,
            table,
            kind,
            arrived,
            stage: Stage::Admission,
            stage_began: arrived,
            times: StageTimes::default(),
            has_hot_key: false,
            rivals: 0,
            end: Ok(Outcome::Abandoned),
        }
    }

    /// Ends the current stage. The request has spent the last `busy` of that time on the processor.
    fn enter(&mut self, next: Stage, busy: Duration) {
        let now = Instant::now();
        let is_stream = self.kind == Kind::Stream;
        let stage = match self.stage {
            stage if is_stream => stream_stage(stage, self.rivals, self.table.row.partitions.len()),
            Stage::Admission | Stage::Replica if self.has_hot_key => Stage::HotItem,
            // The leader delays the write, and does not tell the router why.
            Stage::Replica | Stage::OtherNode
                if self.kind.usage() == Usage::Write && self.node.cluster.disks.is_pacing() =>
            {
                Stage::Compaction
            }
            stage => stage,
        };
        self.times.add(stage, (now - self.stage_began).saturating_sub(busy));
        self.times.add(if is_stream { Stage::StreamReaders } else { Stage::Processor }, busy);
        (self.stage, self.stage_began) = (next, now);
    }

    fn bad_outcome(&self, age: Duration) -> Option<BadOutcome> {
        match self.end {
            Err(_) | Ok(Outcome::GaveUp(Wait::Memory | Wait::Compaction)) => {
                Some(BadOutcome::Refused)
            }
            Ok(Outcome::Failed | Outcome::GaveUp(Wait::Answer | Wait::Lock)) => {
                Some(BadOutcome::Failed)
            }
            Ok(Outcome::Abandoned) => (age >= CLIENT_TIMEOUT_MIN).then_some(BadOutcome::Abandoned),
            Ok(Outcome::Answered | Outcome::Rejected) => {
                // A page or a search may take long by itself.
                let is_long = matches!(self.kind, Kind::Query | Kind::Scan | Kind::Search);
                let slow = if is_long { REQUEST_TIMEOUT } else { SLOW };
                let is_slow = age >= slow
                    && age >= slow + self.node.cluster.slowest_round_trip() * SLOW_ROUND_TRIPS;
                is_slow.then_some(BadOutcome::Slow)
            }
        }
    }
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        let age = self.arrived.elapsed();
        let Some(outcome) = self.bad_outcome(age) else { return };
        self.enter(Stage::Other, Duration::ZERO);
        // The leader has seen these waits, and this node has not. A refusal in place of a wait counts as a slow request.
        let times = match self.end {
            Ok(Outcome::GaveUp(Wait::Lock)) => &StageTimes::only(Stage::Locks, age),
            Ok(Outcome::GaveUp(Wait::Compaction)) => {
                &StageTimes::only(Stage::Compaction, age.max(SLOW))
            }
            _ => &self.times,
        };
        let lasted = self.arrived..self.stage_began;
        self.node.episodes.lock().note(&self.table.row.name, outcome, times, lasted);
    }
}

/// Returns the stage in which a reader of a stream counts its time, beside `rivals` other readers of the stream's `shards`.
///
/// The leader that reads the page does not say why it is slow. With too many readers, the page has waited behind theirs.
fn stream_stage(stage: Stage, rivals: usize, shards: usize) -> Stage {
    match stage {
        Stage::Admission | Stage::Processor => Stage::StreamReaders,
        Stage::OtherNode | Stage::Replica if rivals >= SHARD_READERS * shards => {
            Stage::StreamReaders
        }
        stage => stage,
    }
}

/// Lets the reads of `work` take the turns of `table` at the disk.
fn reading_for<F: Future>(
    table: StorageId,
    mut work: Pin<&mut F>,
) -> impl Future<Output = F::Output> {
    poll_fn(move |context| Reader(table.owner().0).run(|| work.as_mut().poll(context)))
}

/// Returns the error for a refusal. A hot item gets DynamoDB's reason for a hot partition. DynamoDB has none for a whole cluster.
fn throttled(table: &Table, usage: Usage, refusal: Refusal) -> ApiError {
    let (limit, message) = match refusal {
        Refusal::HotKey => (
            "KeyRangeThroughputExceeded",
            "This item gets more writes than it can take. The request was not executed. Retry with backoff.",
        ),
        Refusal::Overloaded | Refusal::Full => (
            "ClusterCapacityExceeded",
            "This table gets more requests than the cluster can serve. The request was not executed. Retry with backoff.",
        ),
    };
    let reason =
        ThrottlingReason { reason: format!("Table{usage:?}{limit}"), resource: table.arn.clone() };
    let mut error = ApiError::new(ErrorCode::ThrottlingException, message);
    error.throttling_reasons.push(reason);
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_leader_is_blamed_on_the_readers_only_if_the_stream_has_too_many() {
        assert_eq!(stream_stage(Stage::OtherNode, 7, 4), Stage::OtherNode);
        assert_eq!(stream_stage(Stage::OtherNode, 8, 4), Stage::StreamReaders);
        assert_eq!(stream_stage(Stage::Election, 200, 4), Stage::Election);
    }
}
