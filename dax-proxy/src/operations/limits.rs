//! Admits the requests that wait for the upstream (ADR 0066). A hit takes no permit, so an upstream that hangs cannot stop hits.

use std::sync::Arc;
use std::time::Duration;

use stator_access::Identity;
use stator_admission::{Admission, AdmissionMetrics, Outcome, Permit, Request, id_of};
use stator_dax_codec::wire::Members;
use stator_dax_upstream::Sender;
use stator_dax_upstream::answer::{Answer, Refusal, throttled};
use stator_kit::task::boxed;
use stator_model::{ApiError, Operation};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::handling::Handling;
use super::{Call, Proxy};

/// The longest wait for admission. It is the upstream's own deadline.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Transactions whose items are read again at once, up to 100 items of 400 KB each.
const REFRESHES_MAX: usize = 8;

/// The permits for each kind of work that waits for the upstream.
pub(crate) struct Limits {
    /// One for each request of this node's clients.
    requests: Admission,
    /// One for each write in flight, which may outlive its client.
    pub(super) writes: Arc<Semaphore>,
    /// One for each fill on behalf of a replica.
    pub(super) replica_fills: Semaphore,
    /// One for each transaction whose items are being read again.
    pub(super) refreshes: Arc<Semaphore>,
}

impl Limits {
    pub(crate) fn new(requests_max: usize, has_peers: bool, metrics: AdmissionMetrics) -> Self {
        let limits = stator_admission::Limits { requests_max, running_max: None };
        // A node of a cluster executes the others' writes beside those of its own clients.
        let writes_max = if has_peers { requests_max * 2 } else { requests_max };
        Self {
            requests: Admission::new(limits, metrics),
            writes: Arc::new(Semaphore::new(writes_max)),
            replica_fills: Semaphore::new(requests_max),
            refreshes: Arc::new(Semaphore::new(REFRESHES_MAX)),
        }
    }
}

/// Why a request needs the upstream. A request may hold a permit for a write while it takes one to pass, so their flows must differ.
#[derive(Clone, Copy, Hash)]
pub(super) enum Need {
    Write,
    Fill,
    Pass,
}

/// The right to wait for the upstream. Dropping it without [`UpstreamPermit::end`] means that the client has gone.
#[must_use]
pub(crate) struct UpstreamPermit(Permit);

impl UpstreamPermit {
    /// Releases the permit, and returns the request's `answer`.
    pub(super) fn end_with(self, answer: Answer) -> Answer {
        self.end(outcome_of(&answer));
        answer
    }

    /// As [`Self::end_with`], for a read that has found something, or else has an answer.
    pub(super) fn end_with_result<T>(self, result: Result<T, Refusal>) -> Result<T, Refusal> {
        self.end(
            result
                .as_ref()
                .map_or_else(|refusal| outcome_of(refusal.answer()), |_| Outcome::Answered),
        );
        result
    }

    pub(crate) fn end(self, outcome: Outcome) {
        self.0.end(outcome);
    }
}

fn outcome_of(answer: &Answer) -> Outcome {
    match answer.status.is_success() {
        true => Outcome::Answered,
        false => Outcome::of_error(&ApiError::from_json_body(answer.status.as_u16(), &answer.body)),
    }
}

/// Returns a request as admission control sees it. A batch counts for its first table, and a transaction or a statement for none.
fn request_of(call: &Call, members: Option<&Members<'_>>, need: Need) -> Request {
    let member = |name| members?.get(name);
    let batch = member("RequestItems").and_then(|tables| Members::parse(tables.as_bytes()).ok());
    let table = member("TableName").or_else(|| Some(batch.as_ref()?.iter().next()?.0));
    let caller = match &call.sender {
        Sender::Client(requester) => match &requester.identity {
            Identity::Unverified => "",
            Identity::Administrator(principal) => principal.name(),
            Identity::Issued(key) => key.caller.arn(),
        },
        Sender::Pod { .. } | Sender::Itself => "",
    };
    Request {
        flow: id_of((need, call.operation.as_str(), table)),
        key: member("Key").filter(|_| matches!(need, Need::Write)).map(id_of),
        caller: id_of(caller),
        size_bytes: 0,
        origin: None,
    }
}

impl Proxy {
    /// Waits for a permit for a client's request that is about to wait for the upstream.
    ///
    /// # Errors
    /// `ThrottlingException`, at once if all permits are taken.
    #[boxed]
    pub(super) async fn permit(&self, call: &Call, need: Need) -> Result<UpstreamPermit, ApiError> {
        let request = request_of(call, Members::parse(&call.body).ok().as_ref(), need);
        self.admit(request).await
    }

    /// As [`Self::permit`], for a write whose body has been cut into `members`.
    #[boxed]
    pub(super) async fn permit_for_write(
        &self,
        call: &Call,
        members: Option<&Members<'_>>,
    ) -> Result<UpstreamPermit, ApiError> {
        self.admit(request_of(call, members, Need::Write)).await
    }

    /// As [`Self::permit`], for a request whose table and caller the cache does not know. Those of one `kind` share a flow.
    #[boxed]
    pub(crate) async fn permit_for_any(&self, kind: &str) -> Result<UpstreamPermit, ApiError> {
        self.admit(Request { flow: id_of(kind), key: None, caller: 0, size_bytes: 0, origin: None })
            .await
    }

    /// As [`Self::permit`], for a request that a sidecar passes on without reading it.
    pub(crate) async fn permit_for_unread(
        &self,
        operation: Operation,
        received: Instant,
    ) -> Result<UpstreamPermit, ApiError> {
        let permit = self.permit_for_any(operation.as_str()).await?;
        if Handling::of(operation).writes()
            && let Err(refusal) = self.check_not_delayed(received)
        {
            permit.end(Outcome::Rejected);
            return Err(refusal);
        }
        Ok(permit)
    }

    async fn admit(&self, request: Request) -> Result<UpstreamPermit, ApiError> {
        self.limits.requests.admit(request, WAIT_MAX).await.map(UpstreamPermit).map_err(|_| {
            self.metrics.throttled.inc();
            throttled()
        })
    }

    /// Refuses a write that may have waited through a stall of this process: see [`stator_dax_upstream::stalls`].
    pub(super) fn check_not_delayed(&self, received: Instant) -> Result<(), ApiError> {
        match self.stalls.has_delayed(received, Instant::now()) {
            false => Ok(()),
            true => Err(ApiError::unavailable(
                "The cache node has stalled while this write was waiting, and has not executed it. Send it again.",
            )),
        }
    }
}
