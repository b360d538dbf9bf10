//! Kubernetes clusters with other user ids, address families, domains, zones and quotas.

use serde_json::{Value, json};
use stator_kit::tls::CertificateFacts;
use stator_operator::{
    controller::certificates::{CERTIFICATE, part},
    metrics::ClusterLabels,
    names::{DISPOSABLE_VOLUMES_ANNOTATION, HIBERNATION_ANNOTATION},
};

use crate::{
    access::review,
    world::{CLAIMS, DAX, PODS, SECRETS, SETS, STORAGE, TABLE, World},
};

const RACK_A: &str = "default-storage-a";
const CACHE: &str = "default-dax";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

fn template(world: &World, set: &str) -> Value {
    world.api.get(&format!("{SETS}{set}")).unwrap()["spec"]["template"].clone()
}

fn values(template: &Value, variable: &str) -> Vec<Value> {
    let env = template["spec"]["containers"][0]["env"].as_array().unwrap().iter();
    env.filter(|entry| entry["name"] == variable).map(|entry| entry["value"].clone()).collect()
}

fn add_zones(world: &World) {
    for zone in ["one", "two", "three"] {
        let metadata = json!({"name": zone, "labels": {"topology.kubernetes.io/zone": zone}});
        world.api.put(&format!("/api/v1/nodes/{zone}"), json!({"metadata": metadata}));
    }
}

fn remove_all(world: &World, prefix: &str) {
    for path in world.api.paths(prefix) {
        world.api.remove(&path);
    }
}

#[tokio::test]
async fn pods_get_the_charts_settings_unless_their_spec_overrides_them() {
    let mut world = World::new();
    let pods = json!({
        "labels": {"a": "chart", "b": "chart"}, "annotations": {"a": "chart", "b": "chart"},
        "env": [{"name": "a", "value": "chart"}, {"name": "b", "value": "chart"}],
        "priorityClassName": "chart", "platformUserIds": true, "ipv6": true,
    });
    world.context.defaults.pods = serde_json::from_value(pods).unwrap();
    let mut spec = json!({
        "podLabels": {"b": "spec"}, "podAnnotations": {"b": "spec"}, "env": [{"name": "b", "value": "spec"}],
    });
    world.apply(DAX, "DaxCluster", spec.clone());
    spec["priorityClassName"] = json!("spec");
    world.apply(STORAGE, "StorageCluster", spec);
    world.bring_up().await;
    for (set, class) in [(RACK_A, "spec"), (CACHE, "chart")] {
        let template = template(&world, set);
        for (key, value) in [("a", "chart"), ("b", "spec")] {
            assert_eq!(template["metadata"]["labels"][key], value);
            assert_eq!(template["metadata"]["annotations"][key], value);
            assert_eq!(values(&template, key), [value]);
        }
        assert_eq!(template["spec"]["priorityClassName"], class);
        let text = template.to_string();
        assert_eq!(text.matches("listen=[::]:").count(), 4, "{text}");
        assert!(!text.contains("65532"), "{text}");
    }
}

#[tokio::test]
async fn read_leases_and_throttling_reach_the_nodes() {
    let world = World::new();
    world.apply(STORAGE, "StorageCluster", json!({"readLeases": true, "throttling": "off"}));
    world.pass().await;
    assert_eq!(values(&template(&world, RACK_A), "STATOR_READ_LEASES"), ["true"]);
    assert_eq!(values(&template(&world, RACK_A), "STATOR_THROTTLING"), ["off"]);
}

#[tokio::test]
async fn neither_a_temporary_volume_nor_a_broken_cache_blocks_a_scale_down() {
    let world = World::new();
    world.bring_up().await;
    for (set, volumes) in [(RACK_A, "tmp"), (CACHE, "tmp,data")] {
        let annotations = &template(&world, set)["metadata"]["annotations"];
        assert_eq!(annotations[DISPOSABLE_VOLUMES_ANNOTATION], volumes);
    }
    let budget = world.api.get("/apis/policy/v1/namespaces/shop/poddisruptionbudgets/default-dax");
    assert_eq!(budget.unwrap()["spec"]["unhealthyPodEvictionPolicy"], "AlwaysAllow");
}

#[tokio::test]
async fn an_older_cluster_keeps_its_template_until_a_new_image_and_its_placement_always() {
    let world = World::new();
    world.bring_up().await;
    for path in world.api.paths(SETS) {
        world.api.change(&path, json!({"spec": {"template": {"metadata": {"annotations": null}}}}));
    }
    let before = template(&world, RACK_A);
    add_zones(&world);
    world.passes(2).await;
    assert_eq!(template(&world, RACK_A), before);
    world.api.change(STORAGE, json!({"spec": {"image": "next"}}));
    world.pass().await;
    assert!(template(&world, RACK_A)["metadata"]["annotations"].is_object());
    remove_all(&world, SETS);
    world.pass().await;
    assert_eq!(template(&world, RACK_A)["spec"]["affinity"], before["spec"]["affinity"]);
}

#[tokio::test]
async fn a_new_rack_stays_in_one_zone_that_no_other_rack_names() {
    let world = World::new();
    add_zones(&world);
    let racks = json!([{"name": "a"}, {"name": "b"}, {"name": "c", "zone": "three"}]);
    world.apply(STORAGE, "StorageCluster", json!({"racks": racks}));
    world.bring_up().await;
    remove_all(&world, SETS);
    world.pass().await;
    let affinity = &template(&world, RACK_A)["spec"]["affinity"];
    let key = "topology.kubernetes.io/zone";
    assert_eq!(affinity["podAffinity"][REQUIRED][0]["topologyKey"], key);
    let avoided = &affinity["nodeAffinity"][REQUIRED]["nodeSelectorTerms"][0]["matchExpressions"];
    assert_eq!(*avoided, json!([{"key": key, "operator": "NotIn", "values": ["three"]}]));

    world.api.change(STORAGE, json!({"spec": {"podAntiAffinityType": "preferred"}}));
    remove_all(&world, SETS);
    world.pass().await;
    assert!(!template(&world, RACK_A).to_string().contains(REQUIRED));
}

#[tokio::test]
async fn another_cluster_domain_reaches_the_endpoint_and_an_existing_certificate() {
    let mut world = World::new();
    world.bring_up().await;
    world.context.defaults.cluster_domain = "corp.test".to_owned();
    world.pass().await;
    let host = "dax.shop.svc.corp.test".to_owned();
    assert_eq!(world.api.get(DAX).unwrap()["status"]["tlsEndpoint"], format!("daxs://{host}:9111"));
    let secret = world.api.get(&format!("{SECRETS}default-dax-tls")).unwrap();
    let certificate = part(&serde_json::from_value(secret).unwrap(), CERTIFICATE).unwrap();
    assert!(CertificateFacts::read(&certificate).unwrap().host_names.contains(&host));
}

#[tokio::test]
async fn the_status_quotes_the_refusal_of_a_pod_until_it_is_outdated() {
    let world = World::new();
    world.bring_up().await;
    remove_all(&world, PODS);
    world.api.change(&format!("{SETS}{CACHE}"), json!({"status": {"readyReplicas": 0}}));
    for (object, set) in [(STORAGE, "default-storage-c"), (DAX, CACHE)] {
        for (second, reason, outcome) in [
            (1, "FailedCreate", "failed error: exceeded quota"),
            (2, "SuccessfulCreate", "successful"),
        ] {
            let event = json!({
                "metadata": {}, "involvedObject": {}, "reason": reason, "lastTimestamp": format!("2026-01-01T00:00:0{second}Z"),
                "message": format!("create Pod {set}-0 in StatefulSet {set} {outcome}"),
            });
            world.api.put(&format!("/api/v1/namespaces/shop/events/{set}.{second}"), event);
            world.pass().await;
            let (_, message) = world.ready(object);
            assert_eq!(message.contains("exceeded quota"), reason == "FailedCreate", "{message}");
        }
    }
}

#[tokio::test]
async fn a_cluster_without_pods_counts_as_unavailable_unless_it_hibernates() {
    let world = World::new();
    let labels =
        ClusterLabels { namespace: "shop".to_owned(), stator_cluster: "default".to_owned() };
    let metric = || world.context.metrics.available.get(&labels).map(|gauge| gauge.get());
    world.bring_up().await;
    assert_eq!(metric(), Some(1));
    remove_all(&world, PODS);
    world.pass().await;
    world.pass().await;
    assert_eq!(metric(), Some(0));
    world.annotate(HIBERNATION_ANNOTATION, Some("on"));
    world.pass().await;
    assert_eq!(metric(), None);
}

#[tokio::test]
async fn the_default_cluster_requests_what_a_warm_node_uses_unless_it_shares_one_machine() {
    for (has_several, expected) in [(true, "800Mi"), (false, "512Mi")] {
        let mut world = World::new();
        let values: Value =
            stator_yaml::from_str(include_str!("../../../charts/stator/values.yaml")).unwrap();
        world.context.defaults.storage_cluster =
            serde_json::from_value(values["storageCluster"].clone()).unwrap();
        if has_several {
            add_zones(&world);
        } else {
            world.api.put("/api/v1/nodes/one", json!({"metadata": {"name": "one"}}));
        }
        world.bring_up().await;
        let container = &template(&world, "default-storage-a")["spec"]["containers"][0];
        assert_eq!(container["resources"]["requests"]["memory"], expected);
        let source = json!({"resourceFieldRef": {"resource": "requests.cpu", "divisor": "1m"}});
        let variable = json!({"name": "STATOR_CPU_REQUEST_MILLIS", "valueFrom": source});
        assert!(container["env"].as_array().unwrap().contains(&variable), "{container}");
    }
}

#[tokio::test]
async fn without_default_clusters_a_table_waits_for_the_users_own() {
    let mut world = World::new();
    world.context.defaults.create_default_clusters = false;
    world.apply_orders();
    for _ in 0..3 {
        world.pass().await;
        world.a_minute_passes();
    }
    assert_eq!(world.ready(TABLE).0, "StorageClusterNotFound");
    world.apply(STORAGE, "StorageCluster", json!({}));
    world.passes(2).await;
    world.database.form(&["default-storage-a-0", "default-storage-b-0", "default-storage-c-0"]);
    world.passes(4).await;
    assert_eq!((world.ready(TABLE).0, world.api.get(DAX)), (json!("Synced"), None));
}

#[tokio::test]
async fn the_client_services_follow_their_specs() {
    let world = World::new();
    world.bring_up().await;
    for (cluster, name) in [(STORAGE, "dynamodb"), (DAX, "dax")] {
        let service = json!({"type": "LoadBalancer", "annotations": {"internal": "true"}, "trafficDistribution": "PreferClose"});
        world.api.change(cluster, json!({"spec": {"service": service}}));
        world.pass().await;
        let path = format!("/api/v1/namespaces/shop/services/{name}");
        let live = world.api.get(&path).unwrap();
        assert_eq!(live["spec"]["type"], "LoadBalancer");
        assert_eq!(live["spec"]["trafficDistribution"], "PreferClose");
        assert_eq!(live["metadata"]["annotations"]["internal"], "true");

        world.api.change(cluster, json!({"spec": {"service": {"annotations": null}}}));
        world.api.take_writes();
        world.pass().await;
        assert!(world.api.take_writes().contains(&format!("PATCH {path}")));
    }
}

#[tokio::test]
async fn a_typo_in_a_field_without_a_schema_gets_one_warning() {
    let world = World::new();
    world.bring_up().await;
    for cluster in [STORAGE, DAX] {
        world.api.change(cluster, json!({"spec": {"resources": {"limits": {"memory": "2GB"}}}}));
    }
    world.passes(2).await;
    let warnings =
        world.api.warnings().into_iter().filter(|[_, reason, _]| reason == "InvalidField");
    assert_eq!(warnings.count(), 2);
}

#[tokio::test]
async fn pods_get_the_ids_and_claims_the_labels_of_their_spec() {
    let world = World::new();
    world.bring_up().await;
    for cluster in [STORAGE, DAX] {
        world.api.change(cluster, json!({"spec": {"podSecurityContext": {"runAsUser": 1000}}}));
    }
    let metadata = json!({"labels": {"team": "data"}});
    world.api.change(STORAGE, json!({"spec": {"volumeClaimMetadata": metadata}}));
    world.pass().await;
    for set in [RACK_A, CACHE] {
        let context = &template(&world, set)["spec"]["securityContext"];
        assert_eq!([&context["runAsUser"], &context["fsGroup"]], [1000, 65532]);
    }
    let claim = format!("{CLAIMS}data-default-storage-a-0");
    assert_eq!(world.api.get(&claim).unwrap()["metadata"]["labels"]["team"], "data");
    let is_written = async || {
        world.api.take_writes();
        world.pass().await;
        world.api.take_writes().contains(&format!("PATCH {claim}"))
    };
    assert!(!is_written().await);
    world.api.change(STORAGE, json!({"spec": {"volumeClaimMetadata": null}}));
    assert!(is_written().await);
}

#[tokio::test]
async fn the_users_affinity_joins_the_operators_rules_and_never_replaces_them() {
    let world = World::new();
    let pool = |name: &str| json!({"key": "pool", "operator": "In", "values": [name]});
    let terms = ["fast", "large"].map(|name| json!({"matchExpressions": [pool(name)]}));
    let apart = json!({"labelSelector": {"matchLabels": {"app": "batch"}}, "topologyKey": "rack"});
    let affinity = json!({
        "nodeAffinity": {REQUIRED: {"nodeSelectorTerms": terms}}, "podAntiAffinity": {REQUIRED: [apart]},
    });
    let racks = json!([{"name": "a", "zone": "one"}, {"name": "b"}, {"name": "c"}]);
    world.apply(STORAGE, "StorageCluster", json!({"racks": racks, "affinity": affinity}));
    world.apply(DAX, "DaxCluster", json!({"affinity": affinity}));
    world.bring_up().await;
    assert_eq!(template(&world, CACHE)["spec"]["affinity"], affinity);
    let merged = &template(&world, RACK_A)["spec"]["affinity"];
    let zone = json!({"key": "topology.kubernetes.io/zone", "operator": "In", "values": ["one"]});
    let terms = ["fast", "large"].map(|name| json!({"matchExpressions": [zone, pool(name)]}));
    assert_eq!(merged["nodeAffinity"][REQUIRED]["nodeSelectorTerms"], json!(terms));
    assert_eq!(merged["podAntiAffinity"][REQUIRED][2], apart);
}

#[tokio::test]
async fn with_default_limits_every_container_has_limits_that_cover_its_requests() {
    let mut world = World::new();
    world.bring_up().await;
    assert_eq!(
        [limits(&world, RACK_A), limits(&world, CACHE)],
        [json!({"memory": "2048Mi"}), Value::Null]
    );
    world.context.defaults.pods.default_limits = true;
    let resources = json!({"requests": {"cpu": 4, "memory": "3Gi"}, "limits": {"cpu": "5"}});
    world.api.change(STORAGE, json!({"spec": {"resources": resources}}));
    world.pass().await;
    assert_eq!(limits(&world, RACK_A), json!({"cpu": "5", "memory": "6144Mi"}));
    assert_eq!(limits(&world, CACHE), json!({"cpu": "2", "memory": "448Mi"}));
    let answer = review(&world, "shop", json!({"stator.dev/dax-sidecar": "default"})).await;
    let patch =
        String::from_utf8(serde_json::from_value(answer["patch"].clone()).unwrap()).unwrap();
    assert!(patch.contains(r#""limits":{"cpu":"1","memory":"224Mi"}"#), "{patch}");
}

#[tokio::test]
async fn a_storage_pod_serves_on_until_its_service_has_dropped_it() {
    let world = World::new();
    world.bring_up().await;
    let container = &template(&world, RACK_A)["spec"]["containers"][0];
    assert_eq!(container["lifecycle"]["preStop"]["sleep"]["seconds"], 5);
}

#[tokio::test]
async fn a_new_cluster_has_a_memory_limit_and_one_of_an_earlier_release_keeps_none() {
    let world = World::new();
    world.apply(STORAGE, "StorageCluster", json!({"engine": {"cacheBytes": 4_u64 << 30}}));
    world.bring_up().await;
    assert_eq!(limits(&world, RACK_A), json!({"memory": "8896Mi"}));

    remove_all(&world, SETS);
    world.pass().await;
    assert_eq!(limits(&world, RACK_A), json!({"memory": "8896Mi"}));

    remove_all(&world, SETS);
    let record = "/api/v1/namespaces/shop/configmaps/default-storage";
    world.api.change(record, json!({"data": {"limitsMemory": null}}));
    world.pass().await;
    assert_eq!(limits(&world, RACK_A), Value::Null);
}

fn limits(world: &World, set: &str) -> Value {
    template(world, set)["spec"]["containers"][0]["resources"]["limits"].clone()
}
