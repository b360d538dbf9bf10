//! `GlobalTable` and `tableReplicas`.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use stator_admin_api::{GlobalTableStatus, LocalReplicaState, ReplicationChange};
use stator_operator::{
    controller::{
        global_table::reconcile_global_table, storage_cluster::reconcile_storage_cluster,
        table::reconcile_table,
    },
    crd::{GlobalTable, StorageCluster, Table},
};

use crate::{
    fake_database::Weather,
    world::{STORAGE, TABLE, World},
};

const GLOBAL: &str = "/apis/stator.dev/v1alpha1/namespaces/shop/globaltables/orders";
const HOME: &str = "us-east-1";

fn objects<K: DeserializeOwned>(world: &World, plural: &str) -> Vec<K> {
    let paths = world.api.paths(&format!("/{plural}/"));
    paths.iter().map(|path| serde_json::from_value(world.api.get(path).unwrap()).unwrap()).collect()
}

async fn settle(world: &World) {
    for _ in 0..7 {
        for object in objects::<GlobalTable>(world, "globaltables") {
            Box::pin(reconcile_global_table(&object, &world.context)).await.unwrap();
        }
        for object in objects::<Table>(world, "tables") {
            Box::pin(reconcile_table(&object, None, &world.context)).await.unwrap();
        }
    }
}

fn regions(names: &[&str]) -> Value {
    names.iter().map(|name| json!({"regionName": name})).collect()
}

async fn set_group(world: &World, names: &[&str]) {
    world.api.change(GLOBAL, json!({"spec": {"replicationGroup": regions(names)}}));
    settle(world).await;
}

fn replica(world: &World, region: &str) -> GlobalTableStatus {
    world.database.replication.status(region).tables.remove(0)
}

async fn one_side() -> World {
    let world = World::new();
    world.bring_up().await;
    world.apply(GLOBAL, "GlobalTable", json!({"globalTableName": "orders"}));
    set_group(&world, &[HOME, "paris-1"]).await;
    world
}

#[tokio::test]
async fn one_manifest_creates_and_pairs_two_regions_and_then_writes_nothing() {
    let world = World::new();
    let text = include_str!("../../../examples/global-table.yaml")
        .replace("# localRegions", "localRegions");
    let example: Value = stator_yaml::from_str(&text).unwrap();
    world.apply(GLOBAL, "GlobalTable", example["spec"].clone());
    settle(&world).await;
    for cluster in objects::<StorageCluster>(&world, "storageclusters") {
        let pods = ["a", "b", "c"].map(|rack| format!("{}-storage-{rack}-0", cluster.spec.region));
        world.database.form(&pods.each_ref().map(String::as_str));
        for _ in 0..3 {
            Box::pin(reconcile_storage_cluster(&cluster, &world.context)).await.unwrap();
            world.kubernetes_catches_up();
        }
    }
    settle(&world).await;
    let status = world.api.get(GLOBAL).unwrap()["status"].clone();
    assert_eq!(status["globalTableStatus"], "ACTIVE", "{status}");
    assert_eq!(status["stator"]["regions"], "berlin-1,paris-1");
    let peers = json!([{"regionName": "paris-1", "state": "Active", "lagSeconds": 0}]);
    assert_eq!(status["stator"]["replicas"][0]["peers"], peers);
    assert_eq!(
        world.database.replication.status("paris-1").peers[0].address,
        "berlin-1-replication.shop.svc:7002"
    );
    assert!(
        objects::<Table>(&world, "tables")
            .iter()
            .all(|table| table.metadata.owner_references.is_none())
    );

    world.api.take_writes();
    let events = world.api.event_reasons();
    settle(&world).await;
    assert_eq!(world.api.take_writes(), Vec::<String>::new());
    assert_eq!(world.api.event_reasons(), events);
}

#[tokio::test]
async fn a_global_table_reaches_no_cluster_of_another_namespace() {
    let world = World::new();
    let text = include_str!("../../../examples/global-table.yaml");
    let mut example: Value = stator_yaml::from_str(text).unwrap();
    example["spec"]["stator"]["table"]["stator"] = json!({"storageCluster": "host/default"});
    world.apply(GLOBAL, "GlobalTable", example["spec"].clone());
    settle(&world).await;
    let (reason, message) = world.ready(GLOBAL);
    assert!(reason == "InvalidSpec" && message.contains("storageCluster"), "{reason}: {message}");
    assert_eq!(world.api.paths("/tables/"), [""; 0]);
}

#[tokio::test]
async fn one_side_serves_alone_and_its_deletion_waits_for_the_detach() {
    let world = one_side().await;
    assert_eq!(world.ready(GLOBAL).0, "WaitingForPeer");
    assert_eq!(world.condition(GLOBAL, "Available")["status"], "True");
    world.database.set_weather(Weather::NoChange);
    world.api.change(GLOBAL, json!({"metadata": {"deletionTimestamp": "2026-01-02T00:00:00Z"}}));
    settle(&world).await;
    assert_eq!(world.ready(GLOBAL).0, "StorageUnreachable");
    world.database.set_weather(Weather::NoAnswer);
    settle(&world).await;
    assert_eq!(world.api.get(GLOBAL), None);
    assert_eq!(replica(&world, HOME).state, LocalReplicaState::Detached);
    assert!(world.database.table("orders").is_some());
}

#[tokio::test]
async fn a_removed_region_returns_only_when_the_manifest_lists_it_anew() {
    let world = one_side().await;
    let remove = ReplicationChange::Remove { region: "paris-1".to_owned() };
    world.database.replication.change(HOME, "orders", &remove);
    for weather in [Weather::Away, Weather::Fair] {
        world.database.set_weather(weather);
        settle(&world).await;
    }
    assert_eq!(world.ready(GLOBAL).0, "RegionRemoved");
    set_group(&world, &[HOME]).await;
    assert_eq!(world.ready(GLOBAL).0, "Synced");
    set_group(&world, &[HOME, "paris-1"]).await;
    assert_eq!(replica(&world, HOME).replicas.len(), 1);
    set_group(&world, &["paris-1"]).await;
    assert_eq!(replica(&world, HOME).state, LocalReplicaState::Detached);
}

#[tokio::test]
async fn a_setting_from_another_region_is_reported() {
    let world = one_side().await;
    world.database.change_table("orders", |table| {
        (table.has_replicas, table.billing_mode) = (true, "PROVISIONED".to_owned());
    });
    world.database.replication.edit(HOME, |own| {
        own.tables[0].settings_from.insert("billing".to_owned(), "paris-1".to_owned());
    });
    settle(&world).await;
    assert_eq!(world.ready(GLOBAL).0, "ManifestsDiffer");
    assert!(!world.api.event_reasons().contains(&"Updated".to_owned()));
}

#[tokio::test]
async fn table_replicas_join_and_an_empty_list_detaches() {
    let world = World::new();
    world.bring_up().await;
    for (replicas, reason) in [
        (regions(&[HOME]), "SameRegion"),
        (regions(&["paris-1", "paris-1"]), "InvalidSpec"),
        (json!([{"regionName": "paris-1", "kmsMasterKeyID": "key"}]), "UnsupportedField"),
        (regions(&["paris-1"]), "WaitingForPeer"),
    ] {
        assert!(world.database.replication.status(HOME).tables.is_empty());
        world
            .api
            .change(TABLE, json!({"spec": {"tableReplicas": replicas, "stator": {"merge": true}}}));
        settle(&world).await;
        assert_eq!(world.ready(TABLE).0, reason);
    }
    assert!(replica(&world, HOME).merge);
    let described = json!([{"regionName": "paris-1", "replicaStatus": "CREATING"}]);
    assert_eq!(world.api.get(TABLE).unwrap()["status"]["replicas"], described);
    world.api.change(TABLE, json!({"spec": {"tableReplicas": []}}));
    settle(&world).await;
    assert_eq!(replica(&world, HOME).state, LocalReplicaState::Detached);
    assert_eq!(world.ready(TABLE).0, "Synced");
}

#[tokio::test]
async fn a_new_region_is_encrypted_like_its_peer_and_keeps_its_grants_when_it_leaves() {
    let world = World::new();
    world.bring_up().await;
    let encryption = json!({"secretName": "master"});
    world.api.change(STORAGE, json!({"spec": {"encryption": encryption}}));
    let mut table = world.api.get(TABLE).unwrap()["spec"].clone();
    table["stator"] = json!({"access": [{"serviceAccount": "web", "level": "read"}]});
    world.api.remove(TABLE);
    world.apply(GLOBAL, "GlobalTable", json!({"globalTableName": "orders", "stator": {"table": table, "localRegions": ["paris-1"]}}));
    world.a_moment_passes();
    set_group(&world, &[HOME, "paris-1"]).await;
    let cluster = world.api.get(&STORAGE.replace("default", "paris-1")).unwrap();
    assert_eq!(cluster["spec"]["encryption"], encryption);

    world.api.change(GLOBAL, json!({"spec": {"stator": {"localRegions": null}}}));
    set_group(&world, &[HOME]).await;
    let left = world.api.get(&format!("{TABLE}-paris-1")).unwrap();
    assert_eq!(left["spec"]["stator"]["access"], table["stator"]["access"]);
}

/// The README's `GlobalTable`.
fn readme_spec() -> Value {
    let blocks = include_str!("../../../README.md").split("```yaml").skip(1);
    let mut blocks = blocks.filter_map(|block| block.split("```").next());
    let manifest = blocks.find(|block| block.contains("kind: GlobalTable")).unwrap();
    stator_yaml::from_str::<Value>(manifest).unwrap()["spec"].clone()
}

async fn start_paris(world: &World) {
    let cluster = world.api.get(&STORAGE.replace("default", "paris-1")).unwrap();
    let cluster: StorageCluster = serde_json::from_value(cluster).unwrap();
    let pods = ["a", "b", "c"].map(|rack| format!("paris-1-storage-{rack}-0"));
    world.database.form(&pods.each_ref().map(String::as_str));
    for _ in 0..3 {
        Box::pin(reconcile_storage_cluster(&cluster, &world.context)).await.unwrap();
        world.kubernetes_catches_up();
    }
}

#[tokio::test]
async fn the_readme_extends_an_existing_table_and_its_deletion_keeps_both() {
    let world = World::new();
    world.bring_up().await;
    let own = world.api.get(TABLE).unwrap()["spec"].clone();
    world.apply(GLOBAL, "GlobalTable", readme_spec());
    settle(&world).await;
    assert_eq!(world.ready(GLOBAL).0, "WaitingForTable", "{}", world.ready(GLOBAL).1);
    start_paris(&world).await;
    settle(&world).await;
    assert_eq!(world.ready(GLOBAL).0, "Synced", "{}", world.ready(GLOBAL).1);
    let copy = format!("{TABLE}-paris-1");
    assert_eq!(world.api.paths("/tables/"), [TABLE, &copy]);
    assert_eq!(world.api.get(TABLE).unwrap()["spec"], own);
    world.api.take_writes();
    settle(&world).await;
    assert_eq!(world.api.take_writes(), [""; 0]);

    let tags = json!([{"key": "team", "value": "shop"}]);
    let restore = json!({"backup": "first"});
    world.api.change(TABLE, json!({"spec": {"tags": tags, "stator": {"restore": restore}}}));
    settle(&world).await;
    let spec = world.api.get(&copy).unwrap()["spec"].clone();
    assert_eq!((&spec["tags"], &spec["stator"]), (&tags, &json!({"storageCluster": "paris-1"})));

    world.api.change(GLOBAL, json!({"metadata": {"deletionTimestamp": "2026-01-02T00:00:00Z"}}));
    settle(&world).await;
    assert_eq!((world.api.get(GLOBAL), world.deleted()), (None, Vec::new()));
    assert!(world.api.get(&copy).unwrap()["metadata"].get("ownerReferences").is_none());
}

/// The operator once wrote a second `Table`, which ended in `TableNameConflict`.
#[tokio::test]
async fn an_existing_table_takes_precedence_over_the_spec_in_the_global_table() {
    let world = World::new();
    world.bring_up().await;
    let table = world.api.get(TABLE).unwrap()["spec"].clone();
    let stator = json!({"table": table, "localRegions": [HOME, "paris-1"]});
    world.apply(GLOBAL, "GlobalTable", json!({"globalTableName": "orders", "stator": stator}));
    set_group(&world, &[HOME, "paris-1"]).await;
    assert_eq!(world.api.paths("/tables/"), [TABLE, &format!("{TABLE}-paris-1")]);
}

#[tokio::test]
async fn messages_name_the_region_of_the_table_and_the_way_to_a_local_peer() {
    let world = one_side().await;
    assert!(world.ready(GLOBAL).1.contains("localRegions"), "{}", world.ready(GLOBAL).1);

    let world = World::new();
    world.bring_up().await;
    let stator = json!({"localRegions": ["paris-1"]});
    world.apply(GLOBAL, "GlobalTable", json!({"globalTableName": "orders", "stator": stator}));
    set_group(&world, &["berlin-1", "paris-1"]).await;
    let (reason, message) = world.ready(GLOBAL);
    assert_eq!(reason, "NoLocalReplica", "{message}");
    assert!(message.contains("is in us-east-1, which cannot change"), "{message}");
    assert_eq!(world.api.paths("/storageclusters/"), [STORAGE]);
}

#[tokio::test]
async fn a_global_table_waits_for_the_cluster_of_a_table_that_came_with_it() {
    let world = World::new();
    world.apply_orders();
    world.apply(GLOBAL, "GlobalTable", readme_spec());
    settle(&world).await;
    assert_eq!(world.ready(GLOBAL).0, "WaitingForTable", "{}", world.ready(GLOBAL).1);
    assert_eq!(world.api.paths("/storageclusters/"), [""; 0]);
}

#[tokio::test]
async fn the_cluster_of_a_local_region_is_strict_if_another_replica_is() {
    let world = World::new();
    world.apply(STORAGE, "StorageCluster", json!({"reconciliation": "strict"}));
    world.bring_up().await;
    let stator = json!({"localRegions": ["paris-1"]});
    world.apply(GLOBAL, "GlobalTable", json!({"globalTableName": "orders", "stator": stator}));
    set_group(&world, &[HOME, "paris-1"]).await;
    let clusters = objects::<StorageCluster>(&world, "storageclusters");
    assert_eq!(Vec::from_iter(clusters.iter().map(|it| it.spec.is_strict())), [true, true]);
}
