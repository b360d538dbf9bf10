//! Storage clusters that get other nodes than they had.

use serde_json::{Value, json};

use crate::world::{CLAIMS, PODS, SETS, STORAGE, World};

const D: &str = "default-storage-d-0";
const E: &str = "default-storage-e-0";

fn have_racks(world: &World, racks: &[&str]) {
    let racks: Vec<Value> = racks.iter().map(|name| json!({"name": name})).collect();
    world.api.change(STORAGE, json!({"spec": {"racks": racks}}));
}

/// The last parts of the paths of all storage pods, StatefulSets or volume claims.
fn names(world: &World, part: &str) -> Vec<String> {
    let paths = world.api.paths(part).into_iter().filter(|path| path.contains("default-storage"));
    paths.map(|path| path.rsplit('/').next().unwrap().to_owned()).collect()
}

/// A cluster of five nodes, which began with three.
async fn five_nodes() -> World {
    let world = World::new();
    world.bring_up().await;
    have_racks(&world, &["a", "b", "c", "d", "e"]);
    world.passes(1).await;
    world.database.join(D);
    world.database.join(E);
    world.passes(3).await;
    assert_eq!(world.ready(STORAGE).0, "Synced");
    world.api.take_writes();
    world
}

#[tokio::test]
async fn new_nodes_start_at_once_and_no_other_restarts() {
    let world = World::new();
    world.bring_up().await;
    world.api.take_writes();
    have_racks(&world, &["a", "b", "c", "d", "e"]);
    world.passes(1).await;
    assert_eq!(names(&world, PODS).len(), 5);
    let list = world.api.get("/api/v1/namespaces/shop/configmaps/default-storage").unwrap();
    let list = list["data"]["STATOR_PEERS"].as_str().unwrap().to_owned();
    assert_eq!(list.split(',').count(), 5, "{list}");
    world.passes(2).await;
    let (reason, message) = world.ready(STORAGE);
    assert_eq!(reason, "AddingNodes", "{message}");
    assert_eq!(world.condition(STORAGE, "Available")["status"], "True");
    world.database.join(D);
    world.passes(1).await;
    assert_eq!(world.ready(STORAGE).0, "AddingNodes");
    world.database.join(E);
    world.passes(2).await;
    assert_eq!(world.ready(STORAGE).0, "Synced");
    let status = world.api.get(STORAGE).unwrap()["status"].clone();
    assert_eq!((&status["nodes"], &status["readyNodes"]), (&json!(5), &json!(5)));
    assert_eq!(world.deleted(), Vec::<String>::new());
    world.passes(2).await;
    assert_eq!(world.api.take_writes(), Vec::<String>::new());
}

#[tokio::test]
async fn a_single_node_grows_to_three_and_is_ready_when_all_data_has_three_copies() {
    let world = World::new();
    let single = json!({"racks": [{"name": "a"}]});
    world.apply(STORAGE, "StorageCluster", single);
    world.passes(1).await;
    world.database.form(&["default-storage-a-0"]);
    world.passes(2).await;
    assert_eq!(world.ready(STORAGE).0, "Synced");
    have_racks(&world, &["a", "b", "c"]);
    world.passes(1).await;
    let others = ["default-storage-b-0", "default-storage-c-0"];
    others.iter().for_each(|node| world.database.join(node));
    world.passes(3).await;
    let (reason, message) = world.ready(STORAGE);
    assert_eq!(reason, "MakingCopies", "{message}");
    assert_eq!(world.api.get(STORAGE).unwrap()["status"]["resize"]["copies"], 2);
    let voters = others.map(str::to_owned);
    world.database.change(|cluster| cluster.groups[0].voters.extend(voters));
    world.passes(1).await;
    assert_eq!(world.ready(STORAGE).0, "Synced");
}

/// Invariant 5. Seen failing with the check of `leaving` in `plan::rollout` taken out.
#[tokio::test]
async fn nodes_leave_one_after_the_other_and_only_then_their_pods_and_volumes_go() {
    let world = five_nodes().await;
    have_racks(&world, &["a", "b", "c"]);
    for (node, rack, left) in [(E, "e", 4), (D, "d", 3)] {
        world.passes(3).await;
        let (reason, message) = world.ready(STORAGE);
        assert_eq!(reason, "RemovingNode", "{message}");
        assert!(message.contains(node), "{message}");
        let status = world.api.get(STORAGE).unwrap()["status"].clone();
        assert_eq!(status["resize"]["leaving"], node);
        assert_eq!(world.deleted(), Vec::<String>::new(), "it still has copies");
        // Nothing else is disturbed meanwhile.
        world.api.change(STORAGE, json!({"spec": {"image": format!("image:{left}")}}));
        world.passes(3).await;
        assert_eq!(world.deleted(), Vec::<String>::new());
        world.database.leave(node);
        world.pass().await;
        let gone = [format!("{CLAIMS}data-{node}"), format!("{SETS}default-storage-{rack}")];
        assert_eq!(world.deleted(), gone);
        world.kubernetes_catches_up();
        assert_eq!([PODS, CLAIMS, SETS].map(|part| names(&world, part).len()), [left; 3]);
        // The update goes on before the next node leaves.
        world.passes(12).await;
        let restarted = world.deleted().len();
        assert_eq!(restarted, left);
    }
    assert_eq!(world.database.removed(), [E, D]);
    assert_eq!(world.ready(STORAGE).0, "Synced");
    let events = world.api.event_reasons();
    assert_eq!(events.iter().filter(|reason| *reason == "NodeRemoved").count(), 2);
}

#[tokio::test]
async fn the_last_node_of_a_rack_goes_first() {
    let world = World::new();
    world.bring_up().await;
    world.api.change(STORAGE, json!({"spec": {"nodesPerRack": 2}}));
    world.passes(1).await;
    for rack in ["a", "b", "c"] {
        world.database.join(&format!("default-storage-{rack}-1"));
    }
    world.passes(3).await;
    assert_eq!(world.ready(STORAGE).0, "Synced");
    world.api.change(STORAGE, json!({"spec": {"nodesPerRack": 1}}));
    for _ in 0..3 {
        world.passes(2).await;
        let leaving = world.database.removed().pop().unwrap();
        assert!(leaving.ends_with("-1"), "{leaving}");
        world.database.leave(&leaving);
        world.passes(2).await;
    }
    assert_eq!(
        names(&world, PODS),
        ["a", "b", "c"].map(|rack| format!("default-storage-{rack}-0"))
    );
    assert_eq!(names(&world, CLAIMS).len(), 3);
    assert_eq!(world.ready(STORAGE).0, "Synced");
}

#[tokio::test]
async fn a_node_that_is_wanted_again_stays() {
    let world = five_nodes().await;
    have_racks(&world, &["a", "b", "c", "d"]);
    world.passes(2).await;
    assert_eq!(world.database.removed(), [E]);
    have_racks(&world, &["a", "b", "c", "d", "e"]);
    world.passes(2).await;
    assert_eq!(world.ready(STORAGE).0, "Synced");
    assert_eq!(world.deleted(), Vec::<String>::new());

    // The next time the node has left before the manifest is changed back. It starts anew, with an empty volume.
    have_racks(&world, &["a", "b", "c", "d"]);
    world.passes(2).await;
    world.database.leave(E);
    have_racks(&world, &["a", "b", "c", "d", "e"]);
    let volume = || world.api.get(&format!("{CLAIMS}data-{E}")).unwrap()["metadata"]["uid"].clone();
    let before = volume();
    world.passes(2).await;
    assert_eq!(world.deleted(), [format!("{CLAIMS}data-{E}"), format!("{PODS}{E}")]);
    assert_ne!(volume(), before);
    assert_eq!(world.ready(STORAGE).0, "AddingNodes");
    world.database.join(E);
    world.passes(2).await;
    assert_eq!(world.ready(STORAGE).0, "Synced");
}

/// The next operator, or the next pass, goes on.
#[tokio::test]
async fn an_operator_that_ends_in_the_middle_leaves_nothing_behind() {
    let world = five_nodes().await;
    have_racks(&world, &["a", "b", "c", "d"]);
    world.passes(2).await;
    world.database.leave(E);
    // After the volume claim, then after the list of nodes.
    for place in ["/configmaps/default-storage", "/statefulsets/default-storage-e"] {
        world.api.refuse(Some((place, "the operator has ended")));
        assert_eq!(world.troubled_pass().await.len(), 1, "{place}");
        world.kubernetes_catches_up();
    }
    world.api.refuse(None);
    world.passes(3).await;
    assert_eq!([PODS, CLAIMS, SETS].map(|part| names(&world, part).len()), [4; 3]);
    assert_eq!(world.ready(STORAGE).0, "Synced");
    assert_eq!(world.database.removed(), [E]);
}

/// The volume may be from before, with the data of another cluster.
#[tokio::test]
async fn the_volume_of_a_node_that_never_joined_stays() {
    let world = World::new();
    world.bring_up().await;
    have_racks(&world, &["a", "b", "c", "d"]);
    world.passes(2).await;
    world.api.take_writes();
    have_racks(&world, &["a", "b", "c"]);
    world.passes(3).await;
    assert_eq!(world.deleted(), [format!("{SETS}default-storage-d")]);
    assert_eq!([PODS, CLAIMS, SETS].map(|part| names(&world, part).len()), [3, 4, 3]);
    assert_eq!(world.ready(STORAGE).0, "Synced");
}

/// A quota or a policy may refuse it.
#[tokio::test]
async fn a_rack_that_kubernetes_refuses_can_be_taken_back() {
    let world = World::new();
    world.bring_up().await;
    world.api.refuse(Some(("/statefulsets/default-storage-d", "exceeded quota")));
    have_racks(&world, &["a", "b", "c", "d"]);
    for _ in 0..2 {
        assert_eq!(world.troubled_pass().await.len(), 1);
    }
    assert_eq!(world.ready(STORAGE).0, "ApplyFailed");
    have_racks(&world, &["a", "b", "c"]);
    world.passes(2).await;
    assert_eq!(world.ready(STORAGE).0, "Synced");
    assert_eq!(names(&world, SETS).len(), 3);
}

#[tokio::test]
async fn what_the_cluster_refuses_is_in_the_condition() {
    let world = five_nodes().await;
    world.database.refuse_changes_of_nodes(Some("it is being replaced"));
    have_racks(&world, &["a", "b", "c", "d"]);
    world.passes(3).await;
    let (reason, message) = world.ready(STORAGE);
    assert_eq!(reason, "ResizeRefused");
    assert!(message.ends_with("refuses: it is being replaced"), "{message}");
    assert_eq!(world.deleted(), Vec::<String>::new());
    world.database.refuse_changes_of_nodes(None);
    world.passes(2).await;
    assert_eq!(world.ready(STORAGE).0, "RemovingNode");
}

#[tokio::test]
async fn nothing_changes_before_the_formats_are_raised() {
    let world = World::new();
    world.bring_up().await;
    world.database.change(|cluster| cluster.format_level = 1);
    world.api.take_writes();
    have_racks(&world, &["a", "b", "c", "d"]);
    world.passes(3).await;
    let (reason, message) = world.ready(STORAGE);
    assert_eq!(reason, "ResizeRefused");
    assert!(message.contains("`kubectl stator raise-formats --namespace="), "{message}");
    assert_eq!(names(&world, PODS).len(), 3);
    // The update to a release that knows more is not held up.
    world.api.change(STORAGE, json!({"spec": {"image": "image:2"}}));
    world.passes(12).await;
    assert_eq!(world.deleted().len(), 3);
    world.database.change(|cluster| cluster.format_level = 2);
    world.passes(1).await;
    assert_eq!(names(&world, PODS).len(), 4);
}

#[tokio::test]
async fn a_cluster_of_three_keeps_three() {
    let world = World::new();
    world.bring_up().await;
    world.api.take_writes();
    have_racks(&world, &["a"]);
    world.passes(3).await;
    let (reason, message) = world.ready(STORAGE);
    assert_eq!(reason, "ResizeRefused");
    assert!(message.contains("keeps at least three"), "{message}");
    assert_eq!(world.condition(STORAGE, "Available")["status"], "True");
    assert_eq!((names(&world, PODS).len(), world.deleted().len()), (3, 0));
    assert_eq!(world.database.removed(), Vec::<String>::new());
}

/// The pods go on meanwhile.
#[tokio::test]
async fn larger_volumes_grow_in_place() {
    let world = World::new();
    world.bring_up().await;
    let class = |lets_grow: bool| {
        json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "x", "allowVolumeExpansion": lets_grow,
            "metadata": {"name": "fast", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}})
    };
    let class_path = "/apis/storage.k8s.io/v1/storageclasses/fast";
    let have_capacity = |size: &str| {
        for claim in world.api.paths("/persistentvolumeclaims/data-default-storage") {
            world.api.change(&claim, json!({"status": {"capacity": {"storage": size}}}));
        }
    };
    let sizes = |world: &World, path: &str, place: &str| {
        let objects = world.api.paths(path).into_iter().map(|path| world.api.get(&path).unwrap());
        objects.map(|object| object.pointer(place).cloned().unwrap()).collect::<Vec<_>>()
    };
    let request = "/spec/resources/requests/storage";
    let asked =
        |world: &World| sizes(world, "/persistentvolumeclaims/data-default-storage", request);
    have_capacity("10Gi");
    world.api.put(class_path, class(false));
    world.api.change(STORAGE, json!({"spec": {"volume": {"size": "20Gi"}}}));
    world.api.take_writes();
    world.passes(2).await;
    let (reason, message) = world.ready(STORAGE);
    assert_eq!(reason, "VolumesCannotGrow", "{message}");
    assert_eq!(asked(&world), ["10Gi"; 3]);

    world.api.put(class_path, class(true));
    world.passes(2).await;
    assert_eq!(asked(&world), ["20Gi"; 3]);
    let (reason, message) = world.ready(STORAGE);
    assert_eq!(reason, "GrowingVolumes", "{message}");
    assert_eq!(world.deleted(), Vec::<String>::new());
    have_capacity("20Gi");
    let pods = |world: &World| sizes(world, "/pods/default-storage", "/metadata/uid");
    let before = pods(&world);
    // One StatefulSet is made anew before the next one goes.
    for _ in 0..4 {
        world.pass().await;
        assert!(names(&world, SETS).len() >= 2);
    }
    assert_eq!(
        world.deleted(),
        ["a", "b", "c"].map(|rack| format!("{SETS}default-storage-{rack}"))
    );
    world.passes(3).await;
    let template = format!("/spec/volumeClaimTemplates/0{request}");
    assert_eq!(sizes(&world, "/statefulsets/default-storage", &template), ["20Gi"; 3]);
    assert_eq!((pods(&world), world.ready(STORAGE).0), (before, json!("Synced")));
}

#[tokio::test]
async fn a_terminating_set_is_neither_written_nor_deleted_again() {
    let world = World::new();
    world.bring_up().await;
    for claim in world.api.paths("/persistentvolumeclaims/data-default-storage") {
        let size = json!({"storage": "20Gi"});
        let grown =
            json!({"spec": {"resources": {"requests": size}}, "status": {"capacity": size}});
        world.api.change(&claim, grown);
    }
    let first = format!("{SETS}default-storage-a");
    world.api.change(&first, json!({"metadata": {"finalizers": ["orphan"]}}));
    world.api.change(STORAGE, json!({"spec": {"volume": {"size": "20Gi"}}}));
    world.api.take_writes();
    world.passes(3).await;
    let mut writes = world.api.take_writes();
    writes.retain(|write| write.contains("/statefulsets/default-storage"));
    assert_eq!(writes, [format!("DELETE {first}")]);
    assert_eq!(world.ready(STORAGE).0, "GrowingVolumes");

    world.api.remove(&first);
    world.passes(6).await;
    assert_eq!(world.deleted(), ["b", "c"].map(|rack| format!("{SETS}default-storage-{rack}")));
    assert_eq!(world.ready(STORAGE).0, "Synced");
}

#[tokio::test]
async fn the_volumes_of_a_deleted_object_grow_to_the_size_that_its_successor_asks_for() {
    let world = World::new();
    world.bring_up().await;
    let class = json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "x", "allowVolumeExpansion": true,
        "metadata": {"name": "fast", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}});
    world.api.put("/apis/storage.k8s.io/v1/storageclasses/fast", class);
    let claims = world.api.paths("/persistentvolumeclaims/data-default-storage");
    let have_capacity = |size: &str| {
        for claim in &claims {
            world.api.change(claim, json!({"status": {"capacity": {"storage": size}}}));
        }
    };
    have_capacity("10Gi");
    let mut larger = world.api.get(STORAGE).unwrap();
    world.api.remove(STORAGE);
    for path in world.api.paths("/statefulsets/default-storage") {
        world.api.remove(&path);
    }
    world.kubernetes_catches_up();
    larger.as_object_mut().unwrap().remove("status");
    larger["spec"]["volume"] = json!({"size": "20Gi"});
    world.api.put(STORAGE, larger);
    world.passes(4).await;
    assert_eq!(claims.len(), 3);
    for claim in claims.iter().map(|claim| world.api.get(claim).unwrap()) {
        assert_eq!(claim["spec"]["resources"]["requests"]["storage"], "20Gi");
    }
    assert_eq!(world.ready(STORAGE).0, "GrowingVolumes");
    have_capacity("20Gi");
    world.passes(2).await;
    assert_eq!(world.ready(STORAGE).0, "Synced");
}

/// The volumes of a deleted object have data of more nodes than the new object asks for.
#[tokio::test]
async fn a_smaller_cluster_that_is_applied_again_first_runs_all_its_nodes() {
    let world = five_nodes().await;
    let mut smaller = world.api.get(STORAGE).unwrap();
    world.api.remove(STORAGE);
    for path in world.api.paths("/statefulsets/default-storage") {
        world.api.remove(&path);
    }
    world.kubernetes_catches_up();
    assert_eq!((names(&world, PODS).len(), names(&world, CLAIMS).len()), (0, 5));
    smaller.as_object_mut().unwrap().remove("status");
    smaller["spec"]["racks"] = json!([{"name": "a"}, {"name": "b"}, {"name": "c"}]);
    world.api.put(STORAGE, smaller);
    world.passes(1).await;
    assert_eq!(names(&world, PODS).len(), 5);
    world.passes(2).await;
    assert_eq!(world.database.removed(), [E]);
}
