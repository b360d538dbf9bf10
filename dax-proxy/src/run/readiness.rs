//! When the proxy becomes ready, and which problems `/readyz` shows afterwards.

use std::sync::Arc;
use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use stator_dax_cluster::Cluster;
use stator_dax_upstream::Upstream;
use stator_kit::access::CredentialsStore;
use stator_kit::ops::Readiness;
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::access::Policies;

/// How long a new node stays unready without a session. Cluster DNS usually serves a replaced pod's old address for up to 30 s.
const SESSION_WAIT_MAX: Duration = Duration::from_secs(60);
const SESSION_POLL_PERIOD: Duration = Duration::from_millis(50);
const SHOW_EVERY: Duration = Duration::from_secs(1);
const LEASE_DENIED: &str = "it serves no hits, because its key may not use --lease-table. A key of kind cache cannot write tables";

/// What readiness depends on.
pub(super) struct Dependencies {
    pub(super) policies: Arc<Policies>,
    pub(super) upstream: Arc<Upstream>,
    pub(super) cluster: Option<Arc<Cluster>>,
    pub(super) credentials: Option<CredentialsStore>,
    pub(super) lease_table_denied: Gauge,
}

impl Dependencies {
    /// Makes the proxy ready when it can serve, and then shows its problems. Never returns.
    pub(super) async fn show(self, readiness: &Readiness) {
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
            let denied = (self.lease_table_denied.get() > 0).then_some(LEASE_DENIED);
            match self
                .policies
                .warning()
                .or(denied)
                .or_else(|| self.credentials.as_ref()?.warning())
            {
                _ if !readiness.is_ready() => {}
                Some(warning) => readiness.set_ready_but(warning.to_owned()),
                None => readiness.set_ready(),
            }
        }
    }
}

/// Waits while this node has not joined the holder of the lease, or lacks its entries.
///
/// A node that cannot reach the primary refuses writes, so it must not get clients. And a rolling update must not stop the primary
/// before the new node can take over. The wait is limited, so that a firewall between the nodes does not block the update.
async fn wait_for_session(cluster: &Cluster, readiness: &Readiness) {
    let since = Instant::now();
    while let Some(reason) = cluster.awaited(since.elapsed()) {
        if since.elapsed() >= SESSION_WAIT_MAX {
            warn!(reason, "becoming ready without a session, or without all entries");
            return;
        }
        readiness.set_not_ready(reason);
        sleep(SESSION_POLL_PERIOD).await;
    }
}
