//! How busy this node has been, for the balancer on the leader of the meta group (ADR 0098).

use stator_catalog::message::report::NodeLoad;
use tokio::runtime::{Handle, RuntimeFlavor};

use super::Cluster;

impl Cluster {
    /// Returns this node's counters of load.
    pub fn load(&self) -> NodeLoad {
        let groups = self.groups.all();
        let led = groups.iter().filter(|(_, local)| local.replica.leads());
        NodeLoad {
            uptime_micros: self.reach.stamps.reading().millis.saturating_mul(1_000),
            busy_micros: busy_micros(),
            led: led.map(|(group, local)| (*group, local.replica.work())).collect(),
        }
    }
}

/// Returns the mean busy time of the runtime's workers. It includes their waits for a processor, so
/// it also shows a container that has reached its limit.
fn busy_micros() -> u64 {
    // Simulations run on one thread, and must not depend on real time.
    let is_real = |runtime: &Handle| runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
    let Some(runtime) = Handle::try_current().ok().filter(is_real) else { return 0 };
    let metrics = runtime.metrics();
    let workers = 0..metrics.num_workers();
    let busy = workers.map(|worker| metrics.worker_total_busy_duration(worker).as_micros());
    u64::try_from(busy.sum::<u128>() / metrics.num_workers() as u128).unwrap_or(u64::MAX)
}
