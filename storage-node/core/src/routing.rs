//! Finding the node that answers a request, and repeating the request until one does.
//!
//! Every node is a router. A request that was surely not executed is repeated after a short pause. One with a lost reply or
//! an unknown outcome is repeated under the same request id: the group remembers the id, so a repeated `ADD` counts once.
//! All attempts share one deadline. At the deadline the caller of a write learns that the outcome is unknown.
//!
//! [`stamps`] keep late messages and copies from being executed, and [`finality`] makes the answers
//! to clients final. `locate` finds tables and partitions in the catalog, `barrier` makes sure that the catalog is the newest.

mod barrier;
pub mod calls;
pub mod finality;
mod locate;
pub mod stamps;

use std::future::Future;
use std::time::Duration;

use stator_catalog::message::finality::{Stamp, encode_request};
use stator_catalog::message::{DataAnswer, DataRequest, Refusal, decode};
use stator_kit::backoff::Backoff;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::rpc::{Service, TransportError};
use stator_replication::{GroupId, NodeId};
use stator_table::keys::StorageId;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::Cluster;
use super::stage::{Stage, note_stage};

/// How long a request may take. An election mostly ends within 2 s, so even a request that arrives at its beginning is usually
/// answered.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// After this time, and some round trips, the request is sent again. A leader that is cut off does not answer at all, and its
/// successor is elected meanwhile. The time doubles for each attempt that has used it up, because a large message may need more.
const ATTEMPT_FIRST: Duration = Duration::from_millis(1_500);
/// How often a router that waits for an answer looks whether the group has another leader by now.
const LOOK_EVERY: Duration = Duration::from_millis(100);
const BACK_OFF_FIRST: Duration = Duration::from_millis(5);
const BACK_OFF_MAX: Duration = Duration::from_millis(100);

const UNKNOWN: &str = "The request timed out and its outcome is unknown";
const UNANSWERED_READ: &str = "The read timed out without an answer from the partition";

/// Why a request has no result.
#[derive(Debug)]
pub enum RouteError {
    /// The error for the client: the replica's own, or a 500 at the deadline.
    Api(ApiError),
    /// The partition is not where the router thought. Surely not executed.
    Stale,
}

impl From<ApiError> for RouteError {
    fn from(error: ApiError) -> Self {
        Self::Api(error)
    }
}

/// For requests that are not routed by a table's partitions.
impl From<RouteError> for ApiError {
    fn from(error: RouteError) -> Self {
        match error {
            RouteError::Api(error) => error,
            RouteError::Stale => Self::internal("the route to the partition is stale"),
        }
    }
}

/// For a node's own work, which is repeated later.
impl From<RouteError> for Refusal {
    fn from(error: RouteError) -> Self {
        match error {
            RouteError::Api(_) => Self::NotExecuted,
            RouteError::Stale => Self::StaleRoute,
        }
    }
}

/// A request that the leader of a group answers, or any of its replicas.
pub trait Routed: Sync {
    /// The result of a request that has succeeded.
    type Output: Send;

    /// Returns the group that answers the request.
    fn group(&self) -> GroupId;

    /// Whether any replica may answer.
    fn any_replica(&self) -> bool {
        false
    }

    /// Whether the request changes nothing. Otherwise it gets a stamp, and a timeout says that its
    /// outcome is unknown.
    fn is_read(&self) -> bool {
        self.any_replica()
    }

    /// Returns how long a healthy leader may wait for locks before it answers. The router adds that to the time of an attempt,
    /// because a refusal is not final once an attempt has timed out.
    fn waits_max(&self) -> Duration {
        Duration::ZERO
    }

    /// The tables whose data keys the replica needs to answer.
    fn tables(&self) -> Vec<StorageId> {
        Vec::new()
    }

    /// Answers on this node. By default the node handles the message like that of a peer.
    fn local(
        &self,
        cluster: &Cluster,
        deadline: Instant,
    ) -> impl Future<Output = Result<Self::Output, Refusal>> + Send {
        async move {
            let rooms = cluster.rooms.upgrade().ok_or(Refusal::NotExecuted)?;
            let answer = rooms.answer(self.request(millis_until(deadline))).await?;
            self.output(answer).ok_or(Refusal::Unknown)
        }
    }

    /// The message for another node.
    fn request(&self, deadline_millis: u32) -> DataRequest;

    /// The result in another node's answer; `None` for an answer to something else.
    fn output(&self, answer: DataAnswer) -> Option<Self::Output>;
}

impl Cluster {
    /// Sends a request to the node that can answer it, as often as necessary.
    pub async fn route<R: Routed>(
        &self,
        routed: &R,
        deadline: Instant,
    ) -> Result<R::Output, RouteError> {
        self.route_on(routed, deadline, &mut false).await
    }

    /// As [`Cluster::route`]. `unknown` says, before and afterwards, whether an attempt may have been executed.
    pub async fn route_on<R: Routed>(
        &self,
        routed: &R,
        deadline: Instant,
        unknown: &mut bool,
    ) -> Result<R::Output, RouteError> {
        stator_kit::trace::record_group(routed.group().0);
        let mut hint = None;
        let mut backoff = Backoff::new(BACK_OFF_FIRST, BACK_OFF_MAX);
        let mut tried = 0_usize;
        let mut attempt_time = ATTEMPT_FIRST + routed.waits_max();
        let call = self.reach.stamps.next_call();
        loop {
            let target = self.target(routed, hint.take(), tried);
            let remote = target.filter(|node| *node != self.node_id());
            let attempt_deadline = deadline.min(self.attempt_deadline(remote, attempt_time));
            let refusal = match target {
                Some(node) if node == self.node_id() => {
                    note_stage(Stage::Replica);
                    match routed.local(self, attempt_deadline).await {
                        Ok(output) => return Ok(output),
                        Err(refusal) => refusal,
                    }
                }
                Some(node) => match self.ask(routed, node, (call, tried), attempt_deadline).await {
                    Ok(output) => {
                        if !routed.any_replica() {
                            self.reach.note_leader(routed.group(), Some(node));
                        }
                        return Ok(output);
                    }
                    Err(refusal) => refusal,
                },
                None => Refusal::NotLeader { hint: None },
            };
            tried += 1;
            if Instant::now() >= attempt_deadline {
                attempt_time = attempt_time.saturating_mul(2);
            }
            if let Refusal::NotLeader { hint } = &refusal {
                self.reach.note_leader(routed.group(), *hint);
            }
            let is_reached = !matches!(refusal, Refusal::NotLeader { .. })
                && !remote.is_some_and(|node| self.reach.is_silent(node));
            match refusal {
                Refusal::Api { status, body } => {
                    return Err(ApiError::from_json_body(status, &body).into());
                }
                Refusal::StaleRoute => return Err(RouteError::Stale),
                Refusal::Unknown => *unknown = true,
                Refusal::StorageFailed | Refusal::NotExecuted if routed.any_replica() => {
                    hint = target.and_then(|failed| self.voter_after(routed.group(), failed));
                }
                Refusal::NotLeader { hint: Some(leader) } => {
                    // Follow a hint at once, but not in circles. Others name a dead leader until they elect a new one, so
                    // ask a node that did not answer only every other time.
                    let is_silent = self.reach.is_silent(leader) && !tried.is_multiple_of(2);
                    let in_circles = tried >= 3 && tried.is_multiple_of(4);
                    hint = Some(leader).filter(|_| !is_silent && !in_circles);
                }
                Refusal::NotLeader { hint: None }
                | Refusal::NotExecuted
                | Refusal::StorageFailed => {}
            }
            if self.catalog.current().has_ended(routed.group()) {
                // Only that group knew what became of an attempt without an answer.
                return Err(if *unknown {
                    self.expired(routed, true, is_reached).into()
                } else {
                    RouteError::Stale
                });
            }
            let pause = backoff.next_pause();
            let again = Instant::now() + pause / 2 + self.random.jitter(pause);
            if again >= deadline {
                return Err(RouteError::Api(self.expired(routed, *unknown, is_reached)));
            }
            if !is_reached {
                note_stage(Stage::Election);
            }
            Box::pin(self.pause(routed.group(), again)).await;
        }
    }

    fn attempt_deadline(&self, remote: Option<NodeId>, attempt_time: Duration) -> Instant {
        // To the leader, and from there to a majority.
        let on_the_way = remote.map(|node| self.replication.links().round_trip(node) * 3);
        Instant::now() + attempt_time + on_the_way.unwrap_or_default()
    }

    /// Returns the node to which [`Cluster::route`] would first send a request for the leader of `group`, unless that is this one.
    pub fn other_leader(&self, group: GroupId) -> Option<NodeId> {
        self.target(&calls::Members(group), None, 0).filter(|node| *node != self.node_id())
    }

    /// Makes only the first attempt of [`Cluster::route`], on `node`.
    ///
    /// # Errors
    /// The node's refusal, or [`Refusal::Unknown`] if its answer is lost or late.
    pub async fn ask_once<R: Routed>(
        &self,
        routed: &R,
        node: NodeId,
        deadline: Instant,
    ) -> Result<R::Output, Refusal> {
        let deadline = deadline.min(self.attempt_deadline(Some(node), ATTEMPT_FIRST));
        self.ask(routed, node, (self.reach.stamps.next_call(), 0), deadline).await
    }

    /// The error at the deadline, which SDKs retry. `is_reached` says whether the last attempt has found the right node.
    ///
    /// A replica without a table's key refuses and gives no reason. Nodes share their keys, so the router then lacks it too.
    fn expired<R: Routed>(&self, routed: &R, unknown: bool, is_reached: bool) -> ApiError {
        const BUSY: &str = "The node of the partition was reached, but could not start the request in time; the request was not executed";
        const NO_LEADER: &str =
            "No leader for the partition could be reached in time; the request was not executed";
        const OUTDATED: &str = "this node stays out of its replica groups while a volume may be outdated; see `stator status`";
        let missing = routed.tables().into_iter().find_map(|id| self.catalog.table_key(id).err());
        let cause = missing
            .map(|missing| missing.to_string())
            .or_else(|| self.replication.is_gate_closed().then(|| OUTDATED.to_owned()));
        let unanswered = if routed.is_read() { UNANSWERED_READ } else { UNKNOWN };
        ApiError::timed_out(match (unknown, cause) {
            (true, None) => unanswered.to_owned(),
            (true, Some(cause)) => format!("{unanswered}; {cause}"),
            (false, None) if is_reached => BUSY.to_owned(),
            (false, None) => NO_LEADER.to_owned(),
            (false, Some(cause)) => format!("The request was not executed, because {cause}"),
        })
    }

    /// Waits until `again`, or until shortly after `group` has changed its leader.
    async fn pause(&self, group: GroupId, again: Instant) {
        let Some(local) = self.groups.get(group) else { return sleep_until(again).await };
        if timeout_at(again, local.replica.leadership_changed()).await.is_ok() {
            sleep_until(again.min(Instant::now() + BACK_OFF_FIRST)).await;
        }
    }

    /// The voter to ask when `failed` cannot read its own replica: the next one in turn that is not known to be silent.
    fn voter_after(&self, group: GroupId, failed: NodeId) -> Option<NodeId> {
        let catalog = self.catalog.current();
        let voters = &catalog.groups.get(&group)?.voters;
        let next = voters.iter().position(|voter| *voter == failed).map_or(0, |at| at + 1);
        let mut in_turn = voters.iter().cycle().skip(next).take(voters.len()).copied();
        in_turn.find(|voter| *voter != failed && !self.reach.is_silent(*voter))
    }

    /// The node to ask next.
    fn target<R: Routed>(&self, routed: &R, hint: Option<NodeId>, tried: usize) -> Option<NodeId> {
        if hint.is_some() {
            return hint;
        }
        let local = self.groups.get(routed.group());
        if let Some(local) = &local {
            if routed.any_replica() && tried == 0 && local.replica.is_readable() {
                return Some(self.node_id());
            }
            let is_worth_asking =
                |leader: &NodeId| !routed.any_replica() || !self.reach.is_silent(*leader);
            if let Some(leader) = local.replica.leader().filter(is_worth_asking) {
                return Some(leader);
            }
        }
        let group = routed.group();
        let catalog = self.catalog.current();
        let founders: Vec<NodeId>;
        let voters = match catalog.groups.get(&group) {
            Some(row) => &row.voters,
            // The meta group is asked before this node has the catalog.
            None => {
                let ids = self.identity.founding.groups.get(group.0 as usize)?;
                founders = ids.clone();
                &founders
            }
        };
        // A voter learns of the next leader as soon as any other node, unless the others have taken its vote without its knowledge.
        let is_voter = local.is_some_and(|local| local.replica.is_voter());
        if is_voter && !routed.any_replica() && voters.contains(&self.node_id()) {
            return None;
        }
        self.reach.whom(group, voters, routed.any_replica(), tried)
    }

    /// Makes one attempt on another node. If the request needs the leader, gives up as soon as the group has another one.
    async fn ask<R: Routed>(
        &self,
        routed: &R,
        node: NodeId,
        (call, attempt): (u64, usize),
        deadline: Instant,
    ) -> Result<R::Output, Refusal> {
        note_stage(Stage::OtherNode);
        let mut is_sent = false;
        let sent = async {
            let expires = match routed.is_read() {
                true => None,
                false => self.expiry_on(node, deadline).await?,
            };
            let attempt = u32::try_from(attempt).unwrap_or(u32::MAX);
            let stamp = expires.map(|expires| Stamp { expires, call, attempt });
            let request = routed.request(millis_until(deadline));
            is_sent = true;
            self.call_stamped(node, stamp, &request, deadline).await
        };
        let answer = tokio::select! {
            biased;
            answer = sent => Some(answer?),
            () = self.has_other_leader(routed.group(), node), if !routed.any_replica() => None,
        };
        match answer {
            None if is_sent => Err(Refusal::Unknown),
            None => Err(Refusal::NotExecuted),
            Some(DataAnswer::Refused(refusal)) => Err(refusal),
            Some(DataAnswer::StampRefused(reading)) => {
                self.reach.stamps.note(node, Some(reading));
                Err(Refusal::Unknown)
            }
            Some(answer) => routed.output(answer).ok_or(Refusal::Unknown),
        }
    }

    /// Waits until this node knows a leader of `group` other than `asked`. A silent leader never says that it was replaced.
    async fn has_other_leader(&self, group: GroupId, asked: NodeId) {
        loop {
            sleep(LOOK_EVERY).await;
            let leader = self.groups.get(group).and_then(|local| local.replica.leader());
            if leader.is_some_and(|leader| leader != asked) {
                return;
            }
        }
    }

    /// Sends one message to one node. A lost reply is [`Refusal::Unknown`].
    pub async fn call(
        &self,
        node: NodeId,
        request: &DataRequest,
        deadline: Instant,
    ) -> Result<DataAnswer, Refusal> {
        self.call_stamped(node, None, request, deadline).await
    }

    #[boxed]
    async fn call_stamped(
        &self,
        node: NodeId,
        stamp: Option<Stamp>,
        request: &DataRequest,
        deadline: Instant,
    ) -> Result<DataAnswer, Refusal> {
        let message = encode_request(stamp, request);
        let sent = Instant::now();
        let size_bytes = message.len();
        let answer = self.transport.call(node, Service::Data, message, deadline).await;
        self.replication.links().note_batch(size_bytes, sent.elapsed(), answer.is_ok());
        // An older node refuses these questions, and answers all others.
        if answer.is_ok()
            || !matches!(
                request,
                DataRequest::TableSizes
                    | DataRequest::Metrics
                    | DataRequest::Reshape(_)
                    | DataRequest::StreamReaders(_)
                    | DataRequest::Feed(_)
            )
        {
            self.reach.note(node, answer.is_ok());
        }
        match answer {
            Ok(bytes) => decode(&bytes).map_err(|problem| {
                tracing::warn!(%problem, node = node.0, "unreadable answer");
                Refusal::Unknown
            }),
            Err(TransportError::NotSent { reason, .. } | TransportError::Tls { reason, .. }) => {
                // Perhaps the node cannot read the message. The reason then names its version.
                tracing::debug!(reason, node = node.0, "cannot deliver a message");
                if stamp.is_some() {
                    self.reach.stamps.forget(node);
                }
                Err(Refusal::NotExecuted)
            }
            Err(_) => Err(Refusal::Unknown),
        }
    }
}

/// Milliseconds until `deadline`, as messages carry it.
pub fn millis_until(deadline: Instant) -> u32 {
    let left = deadline.saturating_duration_since(Instant::now());
    u32::try_from(left.as_millis()).unwrap_or(u32::MAX)
}

/// The deadline that a message carries, but at most [`REQUEST_TIMEOUT`] from now.
pub fn deadline_in(millis: u32) -> Instant {
    Instant::now() + Duration::from_millis(u64::from(millis)).min(REQUEST_TIMEOUT)
}
