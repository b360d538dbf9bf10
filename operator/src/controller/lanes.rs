//! Admits reconciles in the order in which they become due, and keeps those of one cluster from taking every slot.
//!
//! The scheduler of kube-runtime takes waiting objects in the order of a hash set, so under load the same ones always win. The
//! controllers therefore set no limit there, and wait here.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use kube::{Resource as _, core::DeserializeGuard};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::report::{Reported, known_conditions};
use crate::crd::condition::{DEGRADED, find};

/// Reconciles of one lane that run at the same time. They mostly wait for answers.
pub(super) const PER_LANE: usize = 8;
/// Those of all lanes. The bound keeps an operator that starts with thousands of objects from flooding the API server.
const TOTAL: usize = 4 * PER_LANE;
/// The minimum time between the starts of two retries in one lane.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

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

/// The queue in which an object's reconciles wait. Degraded objects share a separate lane, so that a new object does not wait
/// behind them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lane {
    name: String,
    is_failing: bool,
}

/// Admits the reconciles of one kind. Retries have a rate limit, because they would otherwise take all processor time of the
/// operator and the API server from the other objects.
pub(super) struct Scheduler {
    lanes: Lanes,
    retries: Lanes,
}

impl Scheduler {
    pub(super) fn new() -> Self {
        Self { lanes: Lanes::new(PER_LANE), retries: Lanes::new(1) }
    }

    /// Waits until a reconcile in `lane` may start.
    pub(super) async fn enter(&self, lane: Lane) -> Slot {
        if lane.is_failing {
            let _permit = self.retries.enter(lane.name.clone()).await;
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        self.lanes.enter(lane.name).await
    }
}

/// Returns the lane in which the reconciles of `object` wait.
pub(super) fn lane_of<K: Reported>(object: &DeserializeGuard<K>) -> Lane {
    let (meta, readable) = (object.meta(), object.0.as_ref().ok());
    let namespace = meta.namespace.as_deref().unwrap_or_default();
    let cluster = readable.and_then(K::storage_cluster).unwrap_or_default();
    let degraded = readable.and_then(|it| find(known_conditions(it), DEGRADED));
    let is_failing =
        degraded.is_some_and(|it| it.is_true() && it.observed_generation == meta.generation);
    Lane { name: format!("{namespace}/{cluster}/{is_failing}"), is_failing }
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
    use futures::future::join_all;
    use serde_json::{Value, json};

    use super::*;
    use crate::crd::Table;

    #[test]
    fn a_new_healthy_or_edited_table_does_not_wait_behind_failing_ones() {
        let lane = |status: Value| {
            let metadata = json!({"name": "orders", "namespace": "shop", "generation": 2});
            let spec = json!({"tableName": "orders", "attributeDefinitions": [], "keySchema": []});
            let table = json!({"metadata": metadata, "spec": spec, "status": status});
            lane_of(&DeserializeGuard(Ok(serde_json::from_value::<Table>(table).unwrap())))
        };
        let degraded = |status: &str, generation: i64| {
            let condition =
                json!({"type": DEGRADED, "status": status, "observedGeneration": generation});
            lane(json!({"conditions": [condition]}))
        };
        let new = lane(Value::Null);
        assert_ne!(degraded("True", 2), new);
        assert_eq!([degraded("False", 2), degraded("True", 1)], [new.clone(), new]);
    }

    #[tokio::test(start_paused = true)]
    async fn retries_start_ten_times_a_second_and_other_reconciles_at_once() {
        let (scheduler, began) = (Scheduler::new(), tokio::time::Instant::now());
        let start = async |is_failing: bool| {
            drop(scheduler.enter(Lane { name: is_failing.to_string(), is_failing }).await);
            began.elapsed()
        };
        let starts = join_all([true; 20].into_iter().chain([false]).map(&start)).await;
        assert_eq!(starts[19..], [Duration::from_secs(2), Duration::ZERO]);
    }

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
