//! Storage nodes that have lost their volumes.

use std::time::Duration;

use serde_json::json;
use stator_admin_api::NodeState;
use stator_kit::clock::WallClock as _;

use crate::world::{PODS, STORAGE, World};

const LOST: &str = "default-storage-b-0";

/// A node comes back with an empty volume.
fn lose_a_volume(world: &World) {
    world.database.change(|cluster| {
        let node = cluster.nodes.iter_mut().find(|node| node.name == LOST).unwrap();
        node.state = NodeState::NotVoting;
        node.reason = Some("its volume is empty".to_owned());
        cluster.groups[0].behind = vec![LOST.to_owned()];
        cluster.under_replicated_groups = 1;
    });
}

#[tokio::test]
async fn a_node_that_has_lost_its_volume_is_replaced_once() {
    let world = World::new();
    world.bring_up().await;
    lose_a_volume(&world);
    world.pass().await;
    assert_eq!(world.ready(STORAGE).0, "ReplacingNode");
    let events = world.api.event_reasons();
    for reason in ["NodeReplaced", "ReplacingNode"] {
        assert!(events.contains(&reason.to_owned()), "{events:?}");
    }
    world.pass().await;
    let (reason, message) = world.ready(STORAGE);
    assert_eq!(reason, "ReplacingNode");
    assert!(message.contains("0 of 1 replica groups are complete"), "{message}");
    assert_eq!(world.condition(STORAGE, "Available")["status"], "True");

    world.database.change(|cluster| {
        cluster.groups[0].behind.clear();
        cluster.under_replicated_groups = 0;
    });
    world.pass().await;
    assert_eq!(world.ready(STORAGE).0, "Synced");
    assert_eq!(world.api.get(STORAGE).unwrap()["status"].get("replacement"), None);
    assert_eq!(world.database.replaced(), [LOST]);
}

#[tokio::test]
async fn a_refusal_is_in_the_condition_until_the_nodes_agree() {
    let world = World::new();
    world.bring_up().await;
    lose_a_volume(&world);
    world.database.refuse_changes_of_nodes(Some("another node is being replaced"));
    for _ in 0..3 {
        world.pass().await;
        let (reason, message) = world.ready(STORAGE);
        assert_eq!(reason, "VolumeLost");
        assert!(message.contains("another node is being replaced"), "{message}");
    }
    assert_eq!(world.condition(STORAGE, "Degraded")["status"], "True");
    let told = world.api.event_reasons().into_iter().filter(|reason| reason == "VolumeLost");
    assert_eq!(told.count(), 1);
    world.database.refuse_changes_of_nodes(None);
    world.pass().await;
    assert_eq!(world.ready(STORAGE).0, "ReplacingNode");
}

/// The node would never vote again, and the update would wait for it.
#[tokio::test]
async fn a_rolling_update_gets_past_a_lost_volume() {
    let world = World::new();
    world.bring_up().await;
    lose_a_volume(&world);
    world.api.change(STORAGE, json!({"spec": {"image": "storage-node:2"}}));
    for _ in 0..12 {
        world.pass().await;
        world.kubernetes_catches_up();
        if world.database.replaced().len() == 1 {
            world.database.change(|cluster| {
                cluster.groups[0].behind.clear();
                cluster.under_replicated_groups = 0;
            });
        }
    }
    assert_eq!(world.ready(STORAGE).0, "Synced");
    assert_eq!(world.api.get(STORAGE).unwrap()["status"]["updatedNodes"], 3);
    assert_eq!(world.database.replaced(), [LOST]);
}

/// A local volume whose kube node was removed for good.
#[tokio::test]
async fn a_volume_that_no_kube_node_reaches_is_told_with_the_way_out() {
    let world = World::new();
    world.bring_up().await;
    world.api.change(&format!("{PODS}{LOST}"), json!({"status": {
        "conditions": [{"type": "PodScheduled", "status": "False", "message": "0/2 nodes are available"}],
        "containerStatuses": [],
    }}));
    world.database.change(|cluster| {
        let node = cluster.nodes.iter_mut().find(|node| node.name == LOST).unwrap();
        node.state = NodeState::Unreachable;
    });
    let claim = format!("/api/v1/namespaces/shop/persistentvolumeclaims/data-{LOST}");
    let labels = json!({"stator.dev/storage-cluster": "default", "stator.dev/rack": "b"});
    world.api.put(
        &claim,
        json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim",
            "metadata": {"name": format!("data-{LOST}"), "namespace": "shop", "labels": labels},
            "spec": {"volumeName": "local-7"}, "status": {"phase": "Bound"},
        }),
    );
    let place =
        json!({"key": "kubernetes.io/hostname", "operator": "In", "values": ["kube-node-7"]});
    world.api.put(
        "/api/v1/persistentvolumes/local-7",
        json!({
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "local-7"},
            "spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [place]}]}}},
        }),
    );
    world.pass().await;
    let (reason, message) = world.ready(STORAGE);
    assert_eq!(reason, "VolumeLost", "{message}");
    let command = format!("kubectl delete pvc/data-{LOST} pod/{LOST} --namespace=shop");
    assert!(message.contains("kube-node-7") && message.ends_with(&command), "{message}");

    // The kube node is only away for a while.
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "kube-node-7"}});
    world.api.put("/api/v1/nodes/kube-node-7", node);
    world.pass().await;
    assert_eq!(world.ready(STORAGE).0, "Recovering");
    stop_answering(&world, "kube-node-7");
    world.clock.advance(Duration::from_secs(301));
    world.pass().await;
    assert!(world.ready(STORAGE).1.ends_with(&command), "{}", world.ready(STORAGE).1);
    world.api.change(&claim, json!({"status": {"phase": "Lost"}}));
    world.pass().await;
    assert!(world.ready(STORAGE).1.contains("is Lost"), "{}", world.ready(STORAGE).1);
}

/// Kubernetes misses a kube node from now on.
fn stop_answering(world: &World, name: &str) {
    let now = format!("{:.0}", jiff::Timestamp::try_from(world.clock.now()).unwrap());
    let ready = json!({"type": "Ready", "status": "Unknown", "lastTransitionTime": now});
    let node = json!({
        "apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "status": {"conditions": [ready]},
    });
    world.api.put(&format!("/api/v1/nodes/{name}"), node);
}

/// Its pod stays `Terminating` for ever, and the StatefulSet makes no other.
#[tokio::test]
async fn a_kube_node_that_does_not_return_is_told_with_the_command() {
    let world = World::new();
    world.bring_up().await;
    stop_answering(&world, "kube-node-7");
    let stranded = json!({
        "spec": {"nodeName": "kube-node-7", "containers": []},
        "status": {"conditions": [{"type": "Ready", "status": "False"}]},
    });
    world.api.change(&format!("{PODS}{LOST}"), stranded);
    world.pass().await;
    assert_eq!(world.ready(STORAGE).0, "Recovering", "it may only reboot");
    world.clock.advance(Duration::from_secs(301));
    world.pass().await;
    let (reason, message) = world.ready(STORAGE);
    assert_eq!(reason, "KubeNodeLost");
    assert!(message.ends_with(": kubectl delete node kube-node-7"), "{message}");
    assert_eq!(world.condition(STORAGE, "Available")["status"], "True");
}
