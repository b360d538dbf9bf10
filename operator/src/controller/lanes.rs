//! Admits reconciles in the order in which they become due, and keeps those of one cluster from taking every slot.
//!
//! The scheduler of kube-runtime takes waiting objects in the order of a hash set, so under load the same ones always win. The
//! controllers therefore set no limit there, and wait here.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Reconciles of one lane that run at the same time. They mostly wait for answers.
pub(super) const PER_LANE: usize = 8;
/// Those of all lanes. The bound keeps an operator that starts with thousands of objects from flooding the API server.
const TOTAL: usize = 4 * PER_LANE;

/// The queues of one kind. Each object waits at most once, so their number bounds the queues.
pub(super) struct Lanes {
    per_lane: usize,
    total: Arc<Semaphore>,
    /// A lane exists while a reconcile runs or waits in it.
    lanes: Mutex<BTreeMap<String, Weak<Semaphore>>>,
}

/// The right to reconcile, until it is dropped.
pub(super) struct Slot {
    _permits: [OwnedSemaphorePermit; 2],
}

impl Lanes {
    pub(super) fn new(per_lane: usize) -> Self {
        Self { per_lane, total: Arc::new(Semaphore::new(TOTAL)), lanes: Mutex::default() }
    }

    /// Waits behind the earlier reconciles of `lane`, and then behind at most `per_lane` of each other lane.
    pub(super) async fn enter(&self, lane: String) -> Slot {
        let acquire = async |semaphore: Arc<Semaphore>| {
            semaphore.acquire_owned().await.expect("nothing closes the semaphore")
        };
        let own = acquire(self.lane(lane)).await;
        Slot { _permits: [own, acquire(Arc::clone(&self.total)).await] }
    }

    fn lane(&self, name: String) -> Arc<Semaphore> {
        let mut lanes = self.lanes.lock();
        lanes.get(&name).and_then(Weak::upgrade).unwrap_or_else(|| {
            lanes.retain(|_, lane| lane.strong_count() > 0);
            let lane = Arc::new(Semaphore::new(self.per_lane));
            lanes.insert(name, Arc::downgrade(&lane));
            lane
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_new_object_does_not_wait_for_the_queues_of_other_clusters() {
        let (lanes, order) = (Lanes::new(PER_LANE), Mutex::new(Vec::new()));
        let reconcile = async |lane: usize| {
            let _slot = lanes.enter(lane.to_string()).await;
            order.lock().push(lane);
            tokio::time::sleep(Duration::from_secs(10)).await;
        };
        // Five clusters with 200 slow objects each.
        join_all((0..1_000).map(|number| number / 200).chain([5]).map(&reconcile)).await;
        let place = order.lock().iter().position(|lane| *lane == 5).unwrap();
        assert!(place < 2 * TOTAL, "{place}");
        drop(lanes.enter("last".to_owned()).await);
        assert_eq!(lanes.lanes.lock().len(), 1);
    }
}
