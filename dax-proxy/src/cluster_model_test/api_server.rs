//! A simulated API server that stores the lease. It may be slow or stall, and it executes writes whose senders have timed out.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use stator_dax_cluster::election::{LeaseError, LeaseRecord, LeaseStore};
use stator_kit::rng::RandomSource as _;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until};

use super::network::Link;
use super::upstream::way;
use super::{Mistake, NAMES};

#[derive(Default)]
pub(super) struct ApiServer(Mutex<State>);

#[derive(Default)]
struct State {
    lease: Option<LeaseRecord>,
    /// The version of the lease. It never repeats, also after a deletion.
    writes: u64,
    /// The latency of each call, in addition to the network delay.
    latency: Duration,
    /// No call is executed before this.
    stalled_until: Option<Instant>,
}

impl ApiServer {
    pub(super) fn record(&self) -> Option<LeaseRecord> {
        self.0.lock().lease.clone()
    }

    /// Number of changes of the lease so far.
    pub(super) fn writes(&self) -> u64 {
        self.0.lock().writes
    }

    pub(super) fn set_latency(&self, latency: Duration) {
        self.0.lock().latency = latency;
    }

    pub(super) fn stall(&self, lasts: Duration) {
        self.0.lock().stalled_until = Some(Instant::now() + lasts);
    }

    /// Deletes the lease. If `is_replaced`, the operator creates a blank one.
    pub(super) fn delete(&self, is_replaced: bool) {
        let mut state = self.0.lock();
        state.lease = is_replaced.then(LeaseRecord::default);
        state.writes += 1;
    }
}

impl State {
    fn version(&self) -> Option<String> {
        self.lease.as_ref().map(|_| self.writes.to_string())
    }
}

impl Link {
    /// Delays a message to or from the API server. Returns an error if the message is lost.
    async fn to_lease(&self) -> Result<(), LeaseError> {
        let random = &self.network.random;
        let latency = self.network.api.0.lock().latency;
        sleep(way(random) + latency / 2).await;
        let reachable = self.lives.load(Ordering::Relaxed) && !self.network.fault(&self.name).lease;
        if reachable && random.below(50) != 0 {
            return Ok(());
        }
        sleep(random.jitter(Duration::from_secs(2))).await;
        Err(LeaseError("lost".to_owned()))
    }

    /// Executes a call on the API server. The call takes effect even if the caller stops waiting.
    async fn execute<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut State) -> T + Send + 'static,
    ) -> Result<T, LeaseError> {
        let (link, (sender, answer)) = (self.clone(), oneshot::channel());
        let executed = async move {
            link.to_lease().await?;
            let stalled_until = link.network.api.0.lock().stalled_until;
            if let Some(until) = stalled_until {
                // The calls that have waited are executed in any order.
                sleep_until(until + way(&link.network.random)).await;
            }
            let result = call(&mut link.network.api.0.lock());
            link.to_lease().await.map(|()| result)
        };
        self.network.tasks.spawn_background("lease", async move {
            drop(sender.send(executed.await));
        });
        answer.await.unwrap_or_else(|_| Err(LeaseError("stopped".to_owned())))
    }
}

impl LeaseStore for Link {
    fn read(&self) -> BoxFuture<'_, Result<Option<(LeaseRecord, String)>, LeaseError>> {
        Box::pin(async move {
            let mut read = self.execute(|state| state.lease.clone().zip(state.version())).await?;
            match (&mut read, self.network.mistake) {
                (Some((record, _)), Some(Mistake::EverybodyIsInSync)) => {
                    record.roster.in_sync = NAMES.map(str::to_owned).to_vec();
                }
                (Some((record, _)), Some(Mistake::NobodyWaitsOutTheLease))
                    if record.holder != self.name
                        && self.network.fault(&self.name).peers.is_some() =>
                {
                    (record.holder, record.process) = (String::new(), None);
                    record.roster.in_sync.clear();
                }
                _ => {}
            }
            Ok(read)
        })
    }

    fn write(
        &self,
        record: LeaseRecord,
        version: Option<String>,
    ) -> BoxFuture<'_, Result<Option<String>, LeaseError>> {
        Box::pin(async move {
            let named = version.clone();
            let written = self.execute(move |state| {
                if state.version() != named {
                    return None;
                }
                (state.lease, state.writes) = (Some(record), state.writes + 1);
                state.version()
            });
            match (written.await, self.network.mistake) {
                (Err(_), Some(Mistake::UnknownWritesSucceed)) => Ok(version),
                (written, _) => written,
            }
        })
    }
}
