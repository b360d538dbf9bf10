//! Asking the other nodes whether their disks are short of space ([`stator_core::disks`]).

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use stator_replication::NodeId;

use super::Health;

/// The interval for polling peers. A node sees its own disk without delay.
const ASK_EVERY: Duration = Duration::from_secs(2);

impl Health {
    /// Asks until the node stops.
    pub(super) async fn follow_disks(&self) {
        let token = self.cluster.tasks.token();
        loop {
            if self.cluster.is_alone() {
                self.cluster.disks.set_short(BTreeMap::new());
                tokio::select! {
                    biased;
                    () = token.cancelled() => return,
                    () = self.cluster.has_company() => {}
                }
            }
            let others: Vec<NodeId> = self.cluster.other_nodes().collect();
            let asked = others.iter().map(|node| async {
                let disk = self.cluster.report_of(*node).await?.node.disk?;
                disk.is_short.then_some((*node, disk))
            });
            self.cluster.disks.set_short(join_all(asked).await.into_iter().flatten().collect());
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = self.cluster.tick(ASK_EVERY) => {}
            }
        }
    }
}
