//! Admits reconciles in the order in which they become due, and keeps those of one cluster from taking every permit.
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

/// Reconciles of one queue that run at the same time. They mostly wait for answers.
pub(super) const PER_QUEUE: usize = 8;
/// Those of all queues. The bound keeps an operator that starts with thousands of objects from flooding the API server.
const TOTAL: usize = 4 * PER_QUEUE;
/// The minimum time between the starts of two retries in one queue.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The queues of one kind. Each object waits at most once, so their number bounds the queues.
pub(super) struct Queues {
    per_queue: usize,
    total: Arc<Semaphore>,
    /// A queue exists while a reconcile runs or waits in it.
    queues: Mutex<BTreeMap<String, Weak<Semaphore>>>,
}

/// The right to reconcile, until it is dropped.
pub(super) struct Permit {
    _permits: [OwnedSemaphorePermit; 2],
}

/// The queue in which an object's reconciles wait. Degraded objects share a separate queue, so that a new object does not wait
/// behind them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Queue {
    name: String,
    is_failing: bool,
}

/// Admits the reconciles of one kind. Retries have a rate limit, because they would otherwise take all processor time of the
/// operator and the API server from the other objects.
pub(super) struct Scheduler {
    queues: Queues,
    retries: Queues,
}

impl Scheduler {
    pub(super) fn new() -> Self {
        Self { queues: Queues::new(PER_QUEUE), retries: Queues::new(1) }
    }

    /// Waits until a reconcile in `queue` may start.
    pub(super) async fn enter(&self, queue: Queue) -> Permit {
        if queue.is_failing {
            let _permit = self.retries.enter(queue.name.clone()).await;
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        self.queues.enter(queue.name).await
    }
}

/// Returns the queue in which the reconciles of `object` wait.
pub(super) fn queue_of<K: Reported>(object: &DeserializeGuard<K>) -> Queue {
    let (meta, readable) = (object.meta(), object.0.as_ref().ok());
    let namespace = meta.namespace.as_deref().unwrap_or_default();
    let cluster = readable.and_then(K::storage_cluster).unwrap_or_default();
    let degraded = readable.and_then(|it| find(known_conditions(it), DEGRADED));
    let is_failing =
        degraded.is_some_and(|it| it.is_true() && it.observed_generation == meta.generation);
    Queue { name: format!("{namespace}/{cluster}/{is_failing}"), is_failing }
}

impl Queues {
    pub(super) fn new(per_queue: usize) -> Self {
        Self { per_queue, total: Arc::new(Semaphore::new(TOTAL)), queues: Mutex::default() }
    }

    /// Waits behind the earlier reconciles of `queue`, and then behind at most `per_queue` of each other queue.
    pub(super) async fn enter(&self, queue: String) -> Permit {
        let acquire = async |semaphore: Arc<Semaphore>| {
            semaphore.acquire_owned().await.expect("nothing closes the semaphore")
        };
        let own = acquire(self.queue(queue)).await;
        Permit { _permits: [own, acquire(Arc::clone(&self.total)).await] }
    }

    fn queue(&self, name: String) -> Arc<Semaphore> {
        let mut queues = self.queues.lock();
        queues.get(&name).and_then(Weak::upgrade).unwrap_or_else(|| {
            queues.retain(|_, queue| queue.strong_count() > 0);
            let queue = Arc::new(Semaphore::new(self.per_queue));
            queues.insert(name, Arc::downgrade(&queue));
            queue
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
        let queue = |status: Value| {
            let metadata = json!({"name": "orders", "namespace": "shop", "generation": 2});
            let spec = json!({"tableName": "orders", "attributeDefinitions": [], "keySchema": []});
            let table = json!({"metadata": metadata, "spec": spec, "status": status});
            queue_of(&DeserializeGuard(Ok(serde_json::from_value::<Table>(table).unwrap())))
        };
        let degraded = |status: &str, generation: i64| {
            let condition =
                json!({"type": DEGRADED, "status": status, "observedGeneration": generation});
            queue(json!({"conditions": [condition]}))
        };
        let new = queue(Value::Null);
        assert_ne!(degraded("True", 2), new);
        assert_eq!([degraded("False", 2), degraded("True", 1)], [new.clone(), new]);
    }

    #[tokio::test(start_paused = true)]
    async fn retries_start_ten_times_a_second_and_other_reconciles_at_once() {
        let (scheduler, began) = (Scheduler::new(), tokio::time::Instant::now());
        let start = async |is_failing: bool| {
            drop(scheduler.enter(Queue { name: is_failing.to_string(), is_failing }).await);
            began.elapsed()
        };
        let starts = join_all([true; 20].into_iter().chain([false]).map(&start)).await;
        assert_eq!(starts[19..], [Duration::from_secs(2), Duration::ZERO]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_object_does_not_wait_for_the_queues_of_other_clusters() {
        let (queues, order) = (Queues::new(PER_QUEUE), Mutex::new(Vec::new()));
        let reconcile = async |queue: usize| {
            let _slot = queues.enter(queue.to_string()).await;
            order.lock().push(queue);
            tokio::time::sleep(Duration::from_secs(10)).await;
        };
        // Five clusters with 200 slow objects each.
        join_all((0..1_000).map(|number| number / 200).chain([5]).map(&reconcile)).await;
        let place = order.lock().iter().position(|queue| *queue == 5).unwrap();
        assert!(place < 2 * TOTAL, "{place}");
        drop(queues.enter("last".to_owned()).await);
        assert_eq!(queues.queues.lock().len(), 1);
    }
}
