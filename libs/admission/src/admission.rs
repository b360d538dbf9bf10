//! Puts the rules behind a lock, reads the clock for them, and lets requests wait.
//!
//! A request that starts at once takes the lock twice, and needs no allocation and no timer.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use stator_model::error::Wait;
use tokio::time::{Instant, sleep, timeout};

use crate::flows::{Accepted, Flows, Phase};
use crate::queue::Id;
use crate::{Limits, Outcome, Refusal, Request};

/// The admission control of one service. Clones share it.
#[derive(Clone, Debug)]
pub struct Admission(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    metrics: AdmissionMetrics,
}

#[derive(Debug)]
struct State {
    flows: Flows,
    wakers: BTreeMap<Id, Waker>,
}

/// The metrics of an [`Admission`]. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct AdmissionMetrics {
    waiting: Gauge,
    refused: Counter,
    abandoned: Counter,
}

/// The right to run a request. Dropping it without [`Permit::end`] means that the client has gone.
#[derive(Debug)]
#[must_use]
pub struct Permit {
    admission: Admission,
    accepted: Accepted,
    waited: Duration,
    outcome: Outcome,
}

/// Counts a request as waiting.
struct Waiting<'a>(&'a Gauge);

impl AdmissionMetrics {
    /// Returns metrics that are registered under `registry`, which carries the service's prefix.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        metrics.register_in(registry);
        metrics
    }

    /// Registers these metrics under `registry`.
    pub fn register_in(&self, registry: &mut Registry) {
        let Self { waiting, refused, abandoned } = self.clone();
        registry.register("admission_waiting", "Requests that wait for admission", waiting);
        registry.register("admission_refused", "Requests refused because of overload", refused);
        let help = "Requests whose client left before the answer";
        registry.register("admission_abandoned", help, abandoned);
    }
}

impl Admission {
    /// Returns an admission control without requests.
    #[must_use]
    pub fn new(limits: Limits, metrics: AdmissionMetrics) -> Self {
        let state = Mutex::new(State { flows: Flows::new(limits), wakers: BTreeMap::new() });
        Self(Arc::new(Shared { state, metrics }))
    }

    /// Waits until `request` may start, for at most `wait_max`.
    ///
    /// # Errors
    /// The reason for which it may not start.
    ///
    /// # Cancel safety
    /// Dropping the future gives up the place in the queue, and means that the client has gone.
    pub async fn admit(&self, request: Request, wait_max: Duration) -> Result<Permit, Refusal> {
        let admitted = match self.arrive(request) {
            Ok(permit) if !permit.accepted.is_running => Box::pin(permit.wait(wait_max)).await,
            decided => decided,
        };
        if admitted.is_err() {
            self.0.metrics.refused.inc();
        }
        admitted
    }

    /// Whether there are so many refusals that they are delayed. Only then is [`Self::screen`] worth its call.
    #[must_use]
    pub fn is_flooded(&self) -> bool {
        self.0.state.lock().flows.is_flooded(Instant::now())
    }

    /// Returns at once if a request of `origin` is to be examined, and then passed to [`Self::admit`].
    ///
    /// # Errors
    /// [`Refusal::Overloaded`] if the flow has just held a request of the same origin. This refusal is delayed as well.
    pub async fn screen(&self, origin: u64) -> Result<(), Refusal> {
        let delay = self.0.state.lock().flows.refuse_early(origin, Instant::now());
        let Some(delay) = delay else { return Ok(()) };
        self.0.metrics.refused.inc();
        Box::pin(sleep(delay)).await;
        Err(Refusal::Overloaded)
    }

    fn arrive(&self, request: Request) -> Result<Permit, Refusal> {
        let State { flows, wakers } = &mut *self.0.state.lock();
        let accepted = flows.arrive(request, Instant::now(), |id| wake(wakers, id))?;
        let (waited, outcome) = (Duration::ZERO, Outcome::Abandoned);
        Ok(Permit { admission: self.clone(), accepted, waited, outcome })
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        let state = self.0.state.lock();
        state.flows.is_empty() && state.wakers.is_empty() && self.0.metrics.waiting.get() == 0
    }
}

fn wake(wakers: &mut BTreeMap<Id, Waker>, id: Id) {
    if let Some(waker) = wakers.remove(&id) {
        waker.wake();
    }
}

impl Permit {
    /// Returns how long the request has waited in the queue.
    #[must_use]
    pub fn waited(&self) -> Duration {
        self.waited
    }

    /// Whether the request's key has a flow of its own.
    #[must_use]
    pub fn has_hot_key(&self) -> bool {
        self.accepted.has_hot_key
    }

    /// Releases the permit, and reports how it has ended.
    pub fn end(mut self, outcome: Outcome) {
        self.outcome = outcome;
    }

    async fn wait(mut self, wait_max: Duration) -> Result<Self, Refusal> {
        let (admission, id, arrived) = (self.admission.clone(), self.accepted.id, Instant::now());
        admission.0.metrics.waiting.inc();
        let _waiting = Waiting(&admission.0.metrics.waiting);
        let is_started = poll_fn(|context| {
            let mut state = admission.0.state.lock();
            match state.flows.phase(id) {
                Phase::Waiting => {
                    state.wakers.insert(id, context.waker().clone());
                    Poll::Pending
                }
                phase => Poll::Ready(phase != Phase::Refused),
            }
        });
        if timeout(wait_max, is_started).await == Ok(true) {
            self.waited = arrived.elapsed();
            return Ok(self);
        }
        self.outcome = Outcome::GaveUp(Wait::Answer);
        Err(Refusal::of_overload(self.has_hot_key()))
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let Shared { state, metrics } = &*self.admission.0;
        if self.outcome == Outcome::Abandoned {
            metrics.abandoned.inc();
        }
        let State { flows, wakers } = &mut *state.lock();
        wakers.remove(&self.accepted.id);
        flows.end(self.accepted.id, self.outcome, Instant::now(), |id| wake(wakers, id));
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}
