//! Corrections to a cluster that has not formed.

use serde_json::json;

use crate::world::{CLAIMS, PODS, STORAGE, World};

const EXISTING: &str = "1 node(s) didn't satisfy existing pods anti-affinity rules.";

fn pod(rack: &str) -> String {
    format!("{PODS}default-storage-{rack}-0")
}

fn keep_pending(world: &World, rack: &str) {
    let refusal = json!({"type": "PodScheduled", "status": "False", "message": EXISTING});
    let status = json!({"conditions": [refusal], "containerStatuses": []});
    world.api.change(&pod(rack), json!({"status": status}));
}

/// Kubernetes creates the missing pods. That of rack `a` runs, and keeps the others off the only kube node.
fn catch_up(world: &World) {
    world.kubernetes_catches_up();
    let running =
        json!({"spec": {"nodeName": "kube-0", "containers": []}, "status": {"conditions": []}});
    world.api.change(&pod("a"), running);
    keep_pending(world, "b");
    keep_pending(world, "c");
}

fn bind_claims(world: &World) {
    for claim in world.api.paths(CLAIMS) {
        world.api.change(&claim, json!({"status": {"capacity": {"storage": "10Gi"}}}));
    }
}

fn answer_without_a_cluster(world: &World) {
    world.database.form(&[]);
    world.database.change(|view| (view.cluster_id, view.groups) = Default::default());
}

async fn stuck() -> World {
    let world = World::new();
    world.apply(STORAGE, "StorageCluster", json!({}));
    world.pass().await;
    catch_up(&world);
    world
}

/// Corrects the spec, and returns the pods that the next passes delete. In this world only an image makes a new revision.
async fn correct(world: &World) -> Vec<String> {
    let spec = json!({"podAntiAffinityType": "preferred", "image": "next"});
    world.api.change(STORAGE, json!({"spec": spec}));
    for _ in 0..4 {
        world.pass().await;
        catch_up(world);
    }
    world.deleted()
}

/// The operator once replaced only the pending pods, which the running one still kept away.
#[tokio::test]
async fn a_correction_reaches_the_running_pod_and_the_scheduler_tries_the_others_again() {
    let world = stuck().await;
    bind_claims(&world);
    answer_without_a_cluster(&world);
    assert_eq!(correct(&world).await, ["b", "c", "a"].map(pod));
    assert_eq!(world.ready(STORAGE).0, "Starting");

    let created = |time: &str| json!({"metadata": {"creationTimestamp": time}});
    world.api.change(&pod("a"), created("2026-01-01T00:00:05Z"));
    for rack in ["b", "c"] {
        world.pass().await;
        assert_eq!(world.deleted(), [pod(rack)]);
        catch_up(&world);
        world.api.change(&pod(rack), created("2026-01-01T00:00:06Z"));
    }
    world.pass().await;
    assert_eq!(world.deleted(), [""; 0], "now somebody else's pod keeps them away");
    let unseen = json!({"status": {"conditions": []}});
    world.api.change(&pod("c"), unseen);
    world.pass().await;
    assert_eq!(world.deleted(), [""; 0], "the scheduler has only not seen its neighbour yet");
}

#[tokio::test]
async fn a_silent_pod_is_replaced_only_if_another_founder_never_had_a_volume() {
    assert_eq!(correct(&stuck().await).await, ["b", "c", "a"].map(pod));

    let world = stuck().await;
    bind_claims(&world);
    assert_eq!(correct(&world).await, ["b", "c"].map(pod));
    let (_, message) = world.ready(STORAGE);
    assert!(message.contains("kubectl delete pod default-storage-a-0"), "{message}");
}

#[tokio::test]
async fn volumes_that_have_served_never_count_as_unformed() {
    let world = World::new();
    world.bring_up().await;
    world.api.remove(STORAGE);
    world.apply(STORAGE, "StorageCluster", json!({}));
    catch_up(&world);
    answer_without_a_cluster(&world);
    assert_eq!(correct(&world).await, ["b", "c"].map(pod));
}
