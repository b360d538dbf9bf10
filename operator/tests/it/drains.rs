//! Kube nodes that are drained, also in the middle of a rolling update.

use serde_json::json;

use crate::world::{PODS, STORAGE, World};

fn pod(rack: &str) -> String {
    format!("{PODS}default-storage-{rack}-0")
}

/// A cluster whose next pass restarts the node `b`.
async fn updating() -> World {
    let world = World::new();
    world.bring_up().await;
    world.api.change(STORAGE, json!({"spec": {"image": "new:2"}}));
    world.passes(1).await;
    world.api.take_writes();
    world
}

/// Invariant 5. Seen failing with a budget that is always open.
#[tokio::test]
async fn a_drain_takes_no_second_pod_until_the_first_has_caught_up() {
    let world = World::new();
    world.bring_up().await;
    assert!(world.api.evict(&pod("a")));
    assert!(!world.api.evict(&pod("b")));
    world.database.change(|cluster| cluster.under_replicated_groups = 1);
    // The pod is back and ready, and its replicas lag.
    world.passes(2).await;
    assert!(!world.api.evict(&pod("b")));
    let obstacle = &world.api.get(STORAGE).unwrap()["status"]["drainObstacle"];
    assert_eq!(obstacle, "1 replica groups have a lagging replica");
    world.database.change(|cluster| cluster.under_replicated_groups = 0);
    world.pass().await;
    assert!(world.api.evict(&pod("b")));
}

/// Invariant 5. Seen failing with the pod deleted instead of evicted.
#[tokio::test]
async fn an_update_takes_no_pod_when_a_drain_was_a_moment_faster() {
    let world = updating().await;
    let api = world.api.clone();
    world.database.meanwhile(move || assert!(api.evict(&pod("c"))));
    world.pass().await;
    assert_eq!(world.deleted(), [pod("c")]);
    let message = world.ready(STORAGE).1;
    assert!(message.ends_with("b-0 restarts when the disruption budget allows it"), "{message}");
    world.passes(8).await;
    assert_eq!(world.deleted(), [pod("b"), pod("a")]);
    assert_eq!(world.ready(STORAGE).0, "Synced");
}

#[tokio::test]
async fn an_eviction_that_can_never_succeed_is_told_with_the_way_out() {
    let world = updating().await;
    world.api.refuse(Some(("/eviction", "This pod has more than one PodDisruptionBudget")));
    world.pass().await;
    let message = world.ready(STORAGE).1;
    assert!(message.contains("more than one PodDisruptionBudget"), "{message}");
    assert!(message.ends_with("kubectl delete pod default-storage-b-0 --namespace=shop"));
    assert!(!world.api.event_reasons().contains(&"NodeRestart".to_owned()));
}
