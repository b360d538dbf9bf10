//! Copies of all volumes of [`TestNodes`], which run as a second cluster with the same backup store.

use std::sync::Arc;

use parking_lot::Mutex;
use stator_kit::rng::{RandomSource as _, SeededRandom};
use stator_replication::GroupId;

use super::{GROUPS, TestNodes};

impl TestNodes {
    /// Snapshots of all volumes at this instant. No node runs on them until [`Self::start_clone`].
    pub fn copy(&self) -> Self {
        let written = Arc::new(Mutex::new(self.written.lock().clone()));
        Self {
            nodes: Vec::new(),
            store: self.store.clone(),
            second_store: self.second_store.clone(),
            random: Arc::new(SeededRandom::new(self.random.next_u64())),
            wires: Arc::default(),
            site: self.site.copy(&written),
            written,
        }
    }

    pub async fn start_clone(mut self) -> Self {
        for node in self.site.node_ids() {
            let process = self.restart(node).await;
            self.nodes.push(process);
        }
        let are_led = || {
            [GroupId::META].into_iter().chain(GROUPS).all(|group| self.leader_of(group).is_some())
        };
        self.eventually("led", are_led).await;
        self
    }
}
