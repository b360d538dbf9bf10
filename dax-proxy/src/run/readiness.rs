//! When the proxy becomes ready, and which problems `/readyz` shows afterwards.

use std::sync::Arc;
use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use stator_dax_cluster::Cluster;
use stator_dax_upstream::Upstream;
use stator_kit::access::CredentialsStore;
use stator_kit::ops::Readiness;
use stator_kit::task::TaskOwner;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::access::Policies;
use crate::coherence::Coherence;

/// How long a new node stays unready without a session. Cluster DNS usually serves a replaced pod's old address for up to 30 s.
const SESSION_WAIT_MAX: Duration = Duration::from_secs(60);
const SESSION_POLL_PERIOD: Duration = Duration::from_millis(50);
const SHOW_EVERY: Duration = Duration::from_secs(1);
const LEASE_DENIED: &str = "it serves no hits, because its key may not use --lease-table. A key of kind cache can write only tables whose names begin with stator-cache";

/// What readiness depends on.
pub(super) struct Dependencies {
    pub(super) policies: Arc<Policies>,
    pub(super) upstream: Arc<Upstream>,
    pub(super) cluster: Option<Arc<Cluster>>,
    pub(super) coherence: Option<Arc<Coherence>>,
    pub(super) credentials: Option<CredentialsStore>,
    pub(super) lease_table_denied: Gauge,
}

impl Dependencies {
    /// Keeps `readiness` up to date, until the returned token is cancelled.
    pub(super) fn start(self, readiness: Readiness, tasks: &TaskOwner) -> CancellationToken {
        let serving = tasks.token().child_token();
        let until_retired = serving.clone();
        tasks.spawn("readiness", async move {
            until_retired.run_until_cancelled(self.show(&readiness)).await;
        });
        serving
    }

    /// Makes the proxy ready when it can serve, and then shows its problems. Never returns.
    async fn show(self, readiness: &Readiness) {
        self.policies.catch_up(|_| true).await;
        self.upstream.wait_until_it_answers(readiness).await;
        if let Some(cluster) = &self.cluster {
            wait_for_session(cluster, readiness).await;
        }
        readiness.set_ready();
        loop {
            sleep(SHOW_EVERY).await;
            let serves_hits =
                self.cluster.as_ref().is_some_and(|cluster| cluster.may_hit(Instant::now()));
            if serves_hits {
                self.lease_table_denied.set(0);
            }
            match self.warning() {
                _ if !readiness.is_ready() => {}
                Some(warning) => readiness.set_ready_but(warning),
                None => readiness.set_ready(),
            }
        }
    }

    /// Returns the worst problem of a node that serves, and a paused table. A node that must copy the entries again stays ready, because all
    /// replicas may have to at once, and it fills from the primary meanwhile.
    fn warning(&self) -> Option<String> {
        let denied = (self.lease_table_denied.get() > 0).then_some(LEASE_DENIED);
        let fixed =
            self.policies.warning().or(denied).or_else(|| self.credentials.as_ref()?.warning());
        let endpoint = || {
            let endpoint = self.upstream.suspected_endpoints().pop()?;
            Some(format!(
                "the upstream's endpoint {endpoint} fails, and gets no requests until it answers again"
            ))
        };
        let of_cluster = || {
            let cluster = self.cluster.as_ref()?;
            let differs = cluster
                .differences()
                .pop()
                .map(|difference| format!("{difference}; give all nodes the same flags"));
            differs.or_else(|| {
                cluster.is_warming().then(|| "it is copying the primary's entries again".to_owned())
            })
        };
        let of_node = fixed.map(str::to_owned).or_else(endpoint).or_else(of_cluster);
        let pause = self.coherence.as_ref().and_then(|coherence| coherence.warning());
        of_node.into_iter().chain(pause).reduce(|one, other| format!("{one}; and {other}"))
    }
}

/// Waits while this node has not joined the holder of the lease, or lacks its entries.
///
/// A node that cannot reach the primary refuses writes, so it must not get clients. And a rolling update must not stop the primary
/// before the new node can take over. The wait for a session is limited, so that a firewall between the nodes does not block the
/// update. A copy may take any time, because a session ends when its copy stands still.
async fn wait_for_session(cluster: &Cluster, readiness: &Readiness) {
    let mut since = Instant::now();
    while let Some(reason) = cluster.awaited(since.elapsed()) {
        if cluster.is_warming() {
            since = Instant::now();
        }
        if since.elapsed() >= SESSION_WAIT_MAX {
            warn!(reason, "becoming ready without a session");
            return;
        }
        readiness.set_not_ready(reason);
        sleep(SESSION_POLL_PERIOD).await;
    }
}
