//! Which caches have claims, and which keep their attribute lists in the database.

use serde_json::{Value, json};
use stator_operator::defaults::DefaultDaxCluster;

use crate::world::{CLAIMS, DAX, SETS, TABLE, World};

fn set_path() -> String {
    format!("{SETS}default-dax")
}

fn endpoint() -> Value {
    json!({"endpoint": "https://dynamodb.test", "region": "eu-west-1", "credentialsSecretName": "key", "callersSecretName": "callers"})
}

async fn with_cache(spec: Value) -> World {
    let world = World::new();
    world.apply(DAX, "DaxCluster", spec);
    world.bring_up().await;
    world
}

impl World {
    /// The size of the cache's claims. Without claims, its pods must have the table and a directory instead.
    #[track_caller]
    fn cache_claims(&self) -> Option<String> {
        let set = self.api.get(&set_path()).unwrap();
        let claim = &set["spec"]["volumeClaimTemplates"][0]["spec"];
        let pod = &set["spec"]["template"]["spec"];
        let has = |list: &Value, entry| list.as_array().unwrap().contains(&entry);
        let table = json!({"name": "STATOR_LIST_TABLE", "value": "stator-cache-lists"});
        assert_eq!(has(&pod["containers"][0]["env"], table), claim.is_null(), "{set}");
        assert_eq!(has(&pod["volumes"], json!({"name": "data", "emptyDir": {}})), claim.is_null());
        claim["resources"]["requests"]["storage"].as_str().map(str::to_owned)
    }

    /// Changes the cache's `spec.volume`, and checks that its StatefulSet stays as it is.
    async fn check_set_outlasts(&self, volume: Value) {
        let before = self.api.get(&set_path());
        self.api.change(DAX, json!({"spec": {"volume": volume}}));
        self.pass().await;
        assert_eq!(self.api.get(&set_path()), before);
        self.check(DAX, "Synced", false);
    }
}

#[tokio::test]
async fn a_new_default_cache_has_three_nodes_and_no_claims() {
    let world = World::new();
    world.bring_up().await;
    assert_eq!(world.cache_claims(), None);
    assert_eq!(world.api.paths("/pods/default-dax-").len(), 3);
    assert_eq!(world.api.paths(&format!("{CLAIMS}data-default-dax")), [""; 0]);
}

#[test]
fn the_chart_has_the_operators_default_cache() {
    let values = include_str!("../../../charts/stator/values.yaml");
    let values: Value = stator_yaml::from_str(values).unwrap();
    let default = DefaultDaxCluster::default();
    assert_eq!(default, serde_json::from_value(values["daxCluster"].clone()).unwrap());
}

#[tokio::test]
async fn a_volume_an_image_or_another_upstream_means_claims() {
    for (spec, size) in [
        (json!({}), None),
        (json!({"upstream": {"storageCluster": "default"}}), None),
        (json!({"volume": {"size": "2Gi"}}), Some("2Gi")),
        (json!({"image": "stator-dax-proxy:0.5.0"}), Some("1Gi")),
        (json!({"upstream": endpoint()}), Some("1Gi")),
    ] {
        let world = with_cache(spec.clone()).await;
        assert_eq!(world.cache_claims().as_deref(), size, "{spec}");
        assert_eq!(world.api.paths("/pods/default-dax-").len(), 1, "{spec}");
    }
}

/// `kubectl replace` with a manifest of release 0.5 removes the volume that its CRD has added.
#[tokio::test]
async fn a_cache_keeps_its_claims_when_the_volume_leaves_its_spec() {
    let world = with_cache(json!({"volume": {"size": "2Gi", "storageClassName": "fast"}})).await;
    world.check_set_outlasts(Value::Null).await;
}

#[tokio::test]
async fn a_cache_stays_without_claims_when_a_rollback_has_added_a_volume() {
    let world = with_cache(json!({})).await;
    world.check_set_outlasts(json!({"size": "1Gi"})).await;
}

#[tokio::test]
async fn a_cache_that_is_applied_again_finds_its_claims_until_they_are_deleted() {
    let world = with_cache(json!({"volume": {"size": "1Gi"}})).await;
    world.apply(DAX, "DaxCluster", json!({}));
    world.api.remove(&set_path());
    world.pass().await;
    assert!(world.cache_claims().is_some());

    let deleted = json!({"metadata": {"deletionTimestamp": "2026-01-02T00:00:00Z"}});
    world.api.change(&format!("{CLAIMS}data-default-dax-0"), deleted);
    world.api.remove(&set_path());
    world.pass().await;
    assert_eq!(world.cache_claims(), None);
}

#[tokio::test]
async fn no_table_of_lists_is_created_in_another_upstream() {
    let world = with_cache(json!({})).await;
    let before = world.api.get(&set_path());
    world.api.change(DAX, json!({"spec": {"upstream": endpoint()}}));
    world.pass().await;
    let (reason, message) = world.ready(DAX);
    assert!(reason == "InvalidSpec" && message.contains("delete the StatefulSet"), "{message}");
    assert_eq!(world.api.get(&set_path()), before);

    world.api.remove(&set_path());
    world.pass().await;
    assert!(world.cache_claims().is_some());
}

#[tokio::test]
async fn no_table_object_gets_the_table_of_lists() {
    let world = World::new();
    world.bring_up().await;
    let mut spec = world.api.get(TABLE).unwrap()["spec"].take();
    spec["tableName"] = json!("stator-cache-lists");
    world.apply(TABLE, "Table", spec);
    world.passes(2).await;
    assert_eq!(world.ready(TABLE).0, "NotAllowed");
    assert!(world.database.table("stator-cache-lists").is_none());
}
