//! Clusters that are created late, deleted and created again, and objects of others that have their names.

use serde_json::{Value, json};
use stator_operator::metrics::KindLabels;

use crate::world::{CLAIMS, DAX, SECRETS, SETS, STORAGE, TABLE, World};

/// `kubectl apply --filename=FOLDER` does this when the Table's file comes first.
#[tokio::test]
async fn a_storage_cluster_may_be_applied_a_moment_after_its_table() {
    let world = World::new();
    world.apply_orders();
    world.pass().await;
    world.pass().await;
    assert!(world.api.get(STORAGE).is_none(), "the operator did not wait for the user's own");
    let own = json!({
        "apiVersion": "stator.dev/v1alpha1", "kind": "StorageCluster",
        "metadata": {"name": "default", "namespace": "shop"},
        "spec": {"region": "eu-west-1"},
    });
    world.api.put(STORAGE, own);
    world.a_moment_passes();
    for _ in 0..3 {
        world.pass().await;
    }
    let spec = &world.api.get(STORAGE).unwrap()["spec"];
    assert_eq!(*spec, json!({"region": "eu-west-1"}));
    assert!(world.api.get(DAX).is_some(), "its cache is made for it");
}

/// The command in the message of a Table whose StorageCluster is gone.
fn way_back(world: &World) -> Value {
    let ready = world.condition(TABLE, "Ready");
    assert_eq!(ready["reason"], "StorageClusterNotFound", "{ready}");
    let message = ready["message"].as_str().unwrap();
    let manifest = message.split('\'').nth(1).unwrap();
    serde_json::from_str(manifest).unwrap()
}

/// The operator once created one from defaults, and the volumes refused the other Region.
#[tokio::test]
async fn a_storage_cluster_comes_back_by_its_own_manifest_only() {
    let world = World::new();
    world.api.put(
        STORAGE,
        json!({
            "apiVersion": "stator.dev/v1alpha1", "kind": "StorageCluster",
            "metadata": {"name": "default", "namespace": "shop"},
            "spec": {"region": "eu-west-1", "accountId": "123456789012"},
        }),
    );
    world.bring_up().await;
    let root = world.api.get(&format!("{SECRETS}default-root")).unwrap();
    let authority = world.api.get(&format!("{SECRETS}default-ca")).unwrap();
    assert!(root["metadata"].get("ownerReferences").is_none());
    world.api.remove(STORAGE);
    world.pass().await;
    assert_eq!(world.condition(TABLE, "Ready")["reason"], "WaitingForStorageCluster");
    for _ in 0..3 {
        world.a_moment_passes();
        world.pass().await;
    }
    assert!(world.api.get(STORAGE).is_none(), "one was made from defaults");

    let manifest = way_back(&world);
    assert_eq!(manifest["spec"]["region"], "eu-west-1");
    assert_eq!(manifest["spec"]["accountId"], "123456789012");
    world.api.put(STORAGE, manifest);
    world.bring_up().await;
    assert_eq!(world.api.get(&format!("{SECRETS}default-root")).unwrap(), root);
    assert_eq!(world.api.get(&format!("{SECRETS}default-ca")).unwrap(), authority);
}

fn volume_claim(rack: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {
            "name": format!("data-default-storage-{rack}-0"), "namespace": "shop",
            "labels": {"stator.dev/storage-cluster": "default", "stator.dev/rack": rack},
        },
        "spec": {"resources": {"requests": {"storage": "50Gi"}}},
    })
}

/// An older release has not recorded the spec, and the Secret is gone.
#[tokio::test]
async fn volumes_of_a_former_cluster_are_never_given_to_another() {
    let world = World::new();
    for rack in ["x", "y", "z"] {
        let path = format!("/api/v1/namespaces/shop/persistentvolumeclaims/{rack}");
        world.api.put(&path, volume_claim(rack));
    }
    world.apply_orders();
    for _ in 0..3 {
        world.pass().await;
        world.a_moment_passes();
    }
    assert!(world.api.get(STORAGE).is_none());
    let spec = &way_back(&world)["spec"];
    assert_eq!(spec["volume"]["size"], "50Gi");
    assert_eq!(spec["racks"], json!([{"name": "x"}, {"name": "y"}, {"name": "z"}]));
}

#[tokio::test]
async fn a_storage_cluster_of_another_region_does_not_get_the_volumes() {
    let world = World::new();
    world.bring_up().await;
    let mut other = world.api.get(STORAGE).unwrap();
    world.api.remove(STORAGE);
    for path in world.api.paths("/statefulsets/") {
        world.api.remove(&path);
    }
    other["spec"]["region"] = json!("eu-west-1");
    other.as_object_mut().unwrap().remove("status");
    world.api.put(STORAGE, other);
    world.pass().await;
    let ready = world.condition(STORAGE, "Ready");
    assert_eq!(ready["reason"], "VolumesDiffer");
    assert!(ready["message"].as_str().unwrap().contains("us-east-1"));
    assert!(world.api.paths("/statefulsets/default-storage").is_empty());
    // Without volumes any Region will do.
    for claim in world.api.paths(CLAIMS) {
        world.api.remove(&claim);
    }
    world.pass().await;
    assert_eq!(world.api.paths("/statefulsets/default-storage").len(), 3);
}

/// The operator once replaced its selector, and its clients reached the storage nodes.
#[tokio::test]
async fn a_service_of_somebody_else_is_left_alone_and_named() {
    let world = World::new();
    let path = "/api/v1/namespaces/shop/services/dynamodb";
    let theirs = json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": {"name": "dynamodb", "namespace": "shop", "labels": {"app": "dynamodb-local"}},
        "spec": {"selector": {"app": "dynamodb-local"}, "ports": [{"port": 8000}]},
    });
    world.api.put(path, theirs);
    let before = world.api.get(path);
    world.apply_orders();
    for _ in 0..5 {
        world.troubled_pass().await;
        world.a_moment_passes();
    }
    assert_eq!(world.api.get(path), before);
    for object in [STORAGE, DAX] {
        let degraded = world.condition(object, "Degraded");
        assert_eq!(
            (&degraded["status"], &degraded["reason"]),
            (&json!("True"), &json!("NameTaken")),
            "{degraded}"
        );
        let message = degraded["message"].as_str().unwrap();
        assert!(
            message.starts_with("Service dynamodb is not managed by the operator"),
            "{message}"
        );
    }
    // No pod starts that would connect to it.
    assert_eq!(world.api.paths("/statefulsets/"), Vec::<String>::new());
    let waiting = world.condition(TABLE, "ACK.Recoverable");
    assert_eq!(waiting["status"], "True", "{waiting}");

    world.api.remove(path);
    world.bring_up().await;
}

#[tokio::test]
async fn network_policies_go_when_they_are_switched_off() {
    let mut world = World::new();
    world.bring_up().await;
    let policies = |world: &World| world.api.paths("/networkpolicies/").len();
    assert_eq!(policies(&world), 2);
    let theirs = "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies/mine";
    world.api.put(theirs, json!({"metadata": {"name": "mine"}}));
    world.context.defaults.network_policies = false;
    world.pass().await;
    assert_eq!(policies(&world), 1);
    world.api.take_writes();
    world.pass().await;
    assert_eq!(world.api.take_writes(), Vec::<String>::new());
}

#[tokio::test]
async fn what_the_api_server_refuses_is_in_the_status() {
    let world = World::new();
    world.bring_up().await;
    world.api.change(DAX, json!({"spec": {"replicas": 2}}));
    let words = "exceeded quota: pods";
    world.api.refuse(Some(("/statefulsets/default-dax", words)));
    assert_eq!(world.troubled_pass().await.len(), 1);
    let degraded = world.condition(DAX, "Degraded");
    assert_eq!(degraded["status"], "True");
    assert!(degraded["message"].as_str().unwrap().contains(words), "{degraded}");
    assert_eq!(world.condition(DAX, "Available")["status"], "True");
    let labels = KindLabels { kind: "DaxCluster" };
    let count = || world.context.metrics.degraded.get_or_create(&labels).get();
    assert_eq!(count(), 1);

    world.api.refuse(None);
    world.pass().await;
    world.kubernetes_catches_up();
    world.api.change(
        &format!("{SETS}default-dax"),
        json!({"status": {"readyReplicas": 2, "updatedReplicas": 2}}),
    );
    world.pass().await;
    assert_eq!(world.condition(DAX, "Degraded")["status"], "False");
    assert_eq!(count(), 0);
}
