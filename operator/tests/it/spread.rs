//! `podAntiAffinityType: auto`.

use http::StatusCode;
use serde_json::{Value, json};

use crate::world::{PODS, SETS, STORAGE, World};

const NODES: &str = "/api/v1/nodes";
const RELAXED: &str = "SpreadRelaxed";

/// The chart's defaults, on so many kube nodes.
fn world_of(kube_nodes: usize) -> World {
    let mut world = World::new();
    world.context.defaults.storage_cluster.pod_anti_affinity_type = "auto".to_owned();
    set_kube_nodes(&world, kube_nodes);
    world
}

fn set_kube_nodes(world: &World, number: usize) {
    remove_all(world, NODES);
    for name in (0..number).map(|n| format!("kube-{n}")) {
        let metadata = json!({"name": name, "labels": {"topology.kubernetes.io/zone": name}});
        world.api.put(&format!("{NODES}/{name}"), json!({"metadata": metadata}));
    }
}

fn remove_all(world: &World, prefix: &str) {
    for path in world.api.paths(prefix) {
        world.api.remove(&path);
    }
}

fn pod_spec(world: &World) -> Value {
    world.api.get(&format!("{SETS}default-storage-a")).unwrap()["spec"]["template"]["spec"].clone()
}

/// Recreates the StatefulSets first, because the fake API server never removes a field.
async fn is_relaxed(world: &World) -> bool {
    remove_all(world, SETS);
    world.passes(2).await;
    let is_relaxed = !pod_spec(world).to_string().contains("requiredDuringScheduling");
    assert_eq!(world.condition(STORAGE, RELAXED)["status"] == "True", is_relaxed);
    is_relaxed
}

#[tokio::test]
async fn one_kube_node_at_the_founding_relaxes_until_the_spec_ends_it() {
    let world = world_of(1);
    world.bring_up().await;
    assert!(is_relaxed(&world).await);
    assert_eq!(pod_spec(&world)["containers"][0]["resources"]["requests"]["cpu"], "100m");
    let message = world.condition(STORAGE, RELAXED)["message"].to_string();
    assert!(message.contains("spec.podAntiAffinityType: required"), "{message}");

    set_kube_nodes(&world, 3);
    world.api.take_writes();
    world.passes(2).await;
    assert_eq!(world.api.take_writes(), [""; 0]);
    world.api.remove("/api/v1/namespaces/shop/configmaps/default-storage");
    assert!(is_relaxed(&world).await, "the condition is a second record");
    world.api.remove(STORAGE);
    world.apply(STORAGE, "StorageCluster", json!({"podAntiAffinityType": "auto"}));
    assert!(is_relaxed(&world).await, "the decision stays with the volumes");

    world.api.change(STORAGE, json!({"spec": {"podAntiAffinityType": "required"}}));
    assert!(!is_relaxed(&world).await);
}

#[tokio::test]
async fn several_kube_nodes_at_the_founding_never_relax() {
    for kube_nodes in [2, 3] {
        let world = world_of(kube_nodes);
        world.apply(STORAGE, "StorageCluster", json!({"podAntiAffinityType": "auto"}));
        world.passes(1).await;
        set_kube_nodes(&world, 1);
        assert!(!is_relaxed(&world).await);
        world.bring_up().await;
        assert!(!is_relaxed(&world).await);
        let pod = pod_spec(&world);
        assert_eq!(pod["containers"][0]["resources"]["requests"]["cpu"], "250m");
        let together = &pod["affinity"]["podAffinity"];
        assert!(together.to_string().contains("required"), "a rack keeps to its zone: {together}");
    }
}

#[tokio::test]
async fn an_edit_to_auto_relaxes_only_a_cluster_that_never_formed() {
    for has_formed in [false, true] {
        let world = world_of(1);
        world.apply(STORAGE, "StorageCluster", json!({}));
        world.passes(2).await;
        if has_formed {
            world.bring_up().await;
        }
        assert!(!is_relaxed(&world).await);
        world.api.change(STORAGE, json!({"spec": {"podAntiAffinityType": "auto"}}));
        assert_eq!(is_relaxed(&world).await, !has_formed);
    }
}

#[tokio::test]
async fn an_operator_that_may_not_count_kube_nodes_does_not_relax_and_says_so() {
    let world = world_of(1);
    world.apply(STORAGE, "StorageCluster", json!({"podAntiAffinityType": "auto"}));
    world.api.fail(Some((NODES, StatusCode::INTERNAL_SERVER_ERROR)));
    assert_eq!(world.troubled_pass().await.len(), 1);
    assert_eq!(world.api.paths(SETS), [""; 0], "a passing error decides nothing");

    world.api.fail(Some((NODES, StatusCode::FORBIDDEN)));
    assert!(!is_relaxed(&world).await);
    assert_eq!(world.condition(STORAGE, RELAXED)["reason"], "KubeNodesNotReadable");
    let starting = json!({"spec": {"nodeName": "kube-0", "containers": []}, "status": null});
    world.api.change(&format!("{PODS}default-storage-a-0"), starting);
    keep_pending(&world, "default-storage-b-0");
    world.pass().await;
    assert_eq!(world.ready(STORAGE).0, "Starting");
}

fn keep_pending(world: &World, pod: &str) {
    let message = "0/2 nodes are available: 2 node(s) didn't match pod anti-affinity rules.";
    let refusal = json!({"type": "PodScheduled", "status": "False", "message": message});
    let status = json!({"conditions": [refusal], "containerStatuses": []});
    world.api.change(&format!("{PODS}{pod}"), json!({"status": status}));
}

#[tokio::test]
async fn a_cluster_that_waits_for_machines_names_the_setting() {
    let world = world_of(0);
    world.apply(STORAGE, "StorageCluster", json!({}));
    world.passes(2).await;
    assert!(!world.ready(STORAGE).1.contains("podAntiAffinityType"));
    keep_pending(&world, "default-storage-c-0");
    world.pass().await;
    let (_, message) = world.ready(STORAGE);
    assert!(message.contains("spec.podAntiAffinityType: preferred"), "{message}");
}

/// Applies a cluster whose backups go to a claim with this access mode, and returns whether the operator accepts that.
async fn accepts_a_claim(world: &World, mode: &str) -> bool {
    let claim = json!({"metadata": {"name": "backups"}, "spec": {"accessModes": [mode]}});
    world.api.put("/api/v1/namespaces/shop/persistentvolumeclaims/backups", claim);
    let backup = json!({"destination": "file:///backups", "volumeClaimName": "backups"});
    world.apply(
        STORAGE,
        "StorageCluster",
        json!({"podAntiAffinityType": "auto", "backup": backup}),
    );
    world.passes(3).await;
    world.condition(STORAGE, "Ready")["reason"] != "BackupStoreNotUsable"
}

#[tokio::test]
async fn only_a_cluster_on_one_kube_node_backs_up_to_a_claim_for_one_machine() {
    for (kube_nodes, mode, is_accepted) in
        [(1, "ReadWriteOnce", true), (1, "ReadWriteOncePod", false), (3, "ReadWriteOnce", false)]
    {
        let accepts = accepts_a_claim(&world_of(kube_nodes), mode).await;
        assert_eq!(accepts, is_accepted, "{mode} on {kube_nodes}");
    }
}

#[tokio::test]
async fn a_relaxed_cluster_that_is_made_again_keeps_its_claim_after_kubernetes_has_grown() {
    let world = world_of(1);
    world.bring_up().await;
    set_kube_nodes(&world, 3);
    world.api.remove(STORAGE);
    assert!(accepts_a_claim(&world, "ReadWriteOnce").await);
}
