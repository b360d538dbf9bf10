use super::*;
use crate::{
    children::tests::check_fields, crd::StorageClusterSpec, plan::live_set::LiveSet, size::Size,
};

fn cluster(name: &str) -> StorageCluster {
    let mut cluster = StorageCluster::new(name, StorageClusterSpec::default());
    cluster.metadata.namespace = Some("shop".to_owned());
    cluster.metadata.uid = Some("uid".to_owned());
    cluster
}

/// A cluster that has the nodes of its spec.
fn settled(cluster: &StorageCluster) -> Standing {
    Standing { size: Size::of(&cluster.spec), ..Standing::default() }
}

/// The children of a cluster that has the nodes of its spec.
fn children_of(cluster: &StorageCluster) -> Vec<Child> {
    children(cluster, &Defaults::default(), &settled(cluster))
}

fn find<'a>(children: &'a [Child], kind: &str, name: &str) -> &'a Child {
    children.iter().find(|child| child.kind == kind && child.name == name).unwrap()
}

#[test]
fn every_field_is_one_that_kubernetes_knows() {
    let mut cluster = cluster("default");
    cluster.spec.nodes_per_rack = 2;
    cluster.spec.racks[0].zone = Some("zone-1".to_owned());
    cluster.spec.volume.storage_class_name = Some("fast".to_owned());
    cluster.spec.log_filter = Some("debug".to_owned());
    cluster.spec.wording = Some("classic".to_owned());
    cluster.spec.backup = Some(
        serde_json::from_value(json!({
            "destination": "s3://bucket", "secretName": "store", "serviceAccountName": "backup",
            "certificateAuthority": {"secretName": "trust"}, "volumeClaimName": "shared",
            "copyTo": {"destination": "file:///backup-copies", "volumeClaimName": "copies"},
        }))
        .unwrap(),
    );
    for child in children_of(&cluster) {
        check_fields(&child);
    }
    check_fields(&disruption_budget(&cluster, &Defaults::default(), &Budget::default()));
}

#[test]
fn the_limits_of_partitions_that_the_spec_has_reach_the_nodes() {
    let mut cluster = cluster("default");
    let limits = json!({"sizeBytes": 5_368_709_120_i64, "windowSeconds": 60});
    cluster.spec.partitions = serde_json::from_value(limits).unwrap();
    let children = children_of(&cluster);
    let template = template(&children, "a");
    let env = template["spec"]["containers"][0]["env"].as_array().unwrap();
    let found: Vec<&Value> =
        env.iter().filter(|one| one.to_string().contains("PARTITION")).collect();
    let size = json!({"name": "STATOR_PARTITION_SIZE_BYTES", "value": "5368709120"});
    assert_eq!(found, [&size, &json!({"name": "STATOR_PARTITION_WINDOW_SECONDS", "value": "60"})]);
}

const PEERS_OF_THREE: &str = "default-storage-a-0=default-storage-a-0.default-storage.shop.svc:7000,\
     default-storage-b-0=default-storage-b-0.default-storage.shop.svc:7000,\
     default-storage-c-0=default-storage-c-0.default-storage.shop.svc:7000";

#[test]
fn there_is_a_stateful_set_for_each_rack_and_a_list_of_all_nodes() {
    let children = children_of(&cluster("default"));
    for rack in ["a", "b", "c"] {
        let set = find(&children, "StatefulSet", &format!("default-storage-{rack}"));
        let spec = &set.body["spec"];
        assert_eq!(spec["updateStrategy"]["type"], "OnDelete");
        assert_eq!(spec["podManagementPolicy"], "Parallel");
        assert_eq!(spec["persistentVolumeClaimRetentionPolicy"]["whenDeleted"], "Retain");
        let args = spec["template"]["spec"]["containers"][0]["args"].as_array().unwrap();
        assert!(args.contains(&json!(format!("--rack={rack}"))));
    }
    let list = find(&children, "ConfigMap", "default-storage");
    assert_eq!(list.body["data"][PEERS], PEERS_OF_THREE);
    assert_eq!(list.body["metadata"].get("ownerReferences"), None, "it stays with the volumes");
    let at = |kind: &str| children.iter().position(|child| child.kind == kind);
    assert!(at("ConfigMap") < at("StatefulSet"), "pods would read an old list");
}

fn template(children: &[Child], rack: &str) -> Value {
    let set = find(children, "StatefulSet", &format!("default-storage-{rack}"));
    set.body["spec"]["template"].clone()
}

/// Each change of the template restarts the pods that exist.
#[test]
fn no_template_changes_when_nodes_come_and_go() {
    let mut more = cluster("default");
    let before = children_of(&more);
    more.spec.nodes_per_rack = 2;
    more.spec.racks.push(Rack { name: "d".to_owned(), zone: None });
    let after = children_of(&more);
    for rack in ["a", "b", "c"] {
        assert_eq!(template(&before, rack), template(&after, rack));
    }
    assert_eq!(find(&after, "StatefulSet", "default-storage-d").body["spec"]["replicas"], 2);
}

fn live(rack: &str, replicas: i32) -> LiveSet {
    LiveSet { rack: rack.to_owned(), replicas, ..LiveSet::default() }
}

#[test]
fn the_successor_of_a_terminating_set_gets_the_volume_size_of_the_spec() {
    let cluster = cluster("default");
    let small = |rack| LiveSet { volume_size: Some("1Gi".to_owned()), ..live(rack, 1) };
    let sets = vec![LiveSet { is_terminating: true, ..small("a") }, small("b")];
    let standing = Standing { sets, ..settled(&cluster) };
    let children = children(&cluster, &Defaults::default(), &standing);
    let size = |name| {
        let claim = &find(&children, "StatefulSet", name).body["spec"]["volumeClaimTemplates"][0];
        claim["spec"]["resources"]["requests"]["storage"].clone()
    };
    assert_eq!([size("default-storage-a"), size("default-storage-b")], ["10Gi", "1Gi"]);
}

/// The rack `d` has left the spec, and `e` the cluster.
#[test]
fn a_rack_stays_until_its_nodes_have_left() {
    let cluster = cluster("default");
    let mut standing = settled(&cluster);
    standing.size = standing.size.and(&[("d", 1)].into_iter().collect());
    let zone = Some("zone-4".to_owned());
    standing.sets = vec![LiveSet { zone, ..live("d", 2) }, live("e", 1)];
    let children = children(&cluster, &Defaults::default(), &standing);
    let leaving = find(&children, "StatefulSet", "default-storage-d");
    assert!(leaving.is_wanted && leaving.body["spec"]["replicas"] == 1);
    let affinity = &template(&children, "d")["spec"]["affinity"]["nodeAffinity"];
    assert!(affinity.to_string().contains("zone-4"), "its volumes are there: {affinity}");
    assert!(!find(&children, "StatefulSet", "default-storage-e").is_wanted);
}

/// Release 0.1 named the nodes in the template. With a new one, a cluster with an image of its own would restart at the upgrade of the
/// operator.
#[test]
fn an_old_template_stays_until_the_pods_restart_anyway() {
    let cluster = cluster("default");
    let argument = format!("--peers={PEERS_OF_THREE}");
    let set = |rack: &str| LiveSet {
        image: Some("image:1".to_owned()),
        peers_argument: Some(argument.clone()),
        ..live(rack, 1)
    };
    let sets = ["a", "b", "c"].map(set).to_vec();
    let standing = |is_listed: bool, image: &str| {
        Standing::new(Size::of(&cluster.spec), sets.clone(), is_listed, image)
    };
    let old = standing(false, "image:1");
    let children = children(&cluster, &Defaults::default(), &old);
    let pod = &template(&children, "a")["spec"];
    assert_eq!(pod["affinity"].get("podAffinity"), None);
    let container = &pod["containers"][0];
    assert_eq!(container["args"][3], argument);
    assert!(!container["env"].to_string().contains("STATOR_"), "{container}");
    assert!(children.iter().all(|child| child.kind != "ConfigMap"));
    assert_eq!(standing(false, "image:2").peers_argument, None);
    assert_eq!(standing(true, "image:1").peers_argument, None);
    assert_eq!(old.resized(Size::of(&cluster.spec)).peers_argument, None);
}

#[test]
fn a_damaged_list_ends_no_node_that_is_wanted() {
    let size = |racks: &[(&str, i32)]| racks.iter().copied().collect::<Size>();
    let three = size(&[("a", 1), ("b", 1), ("c", 1)]);
    let sets = [live("a", 1), live("b", 1), live("d", 1)];
    let present = |listed: Option<&Size>| present(listed, Some(&three), &three, &sets);
    assert_eq!(present(Some(&size(&[("c", 1)]))), three);
    // Without the list, all that runs counts.
    assert_eq!(present(None), three.clone().and(&size(&[("d", 1)])));
}

/// A word more in the template would restart every storage node at the next upgrade of the operator.
#[test]
fn the_pods_of_a_cluster_without_backups_know_nothing_of_them() {
    let children = children_of(&cluster("default"));
    let set = find(&children, "StatefulSet", "default-storage-a").body.to_string();
    for word in ["backup", "recovery", "serviceAccountName"] {
        assert!(!set.contains(word), "{word}: {set}");
    }
    let policy = &find(&children, "NetworkPolicy", "default-storage").body["spec"];
    assert_eq!(policy["policyTypes"], json!(["Ingress"]), "an object store must be reached");
}

#[test]
fn the_client_service_of_default_is_dynamodb() {
    find(&children_of(&cluster("default")), "Service", "dynamodb");
    find(&children_of(&cluster("blue")), "Service", "blue-dynamodb");
}

#[test]
fn the_console_is_reached_and_reaches_the_cache() {
    use crate::children::dax;
    let cluster = cluster("blue");
    let children = children_of(&cluster);
    let ports = &find(&children, "Service", "blue-storage").body["spec"]["ports"];
    assert!(ports.as_array().unwrap().iter().any(|port| port["port"] == 7001), "{ports}");
    let pod = &find(&children, "StatefulSet", "blue-storage-a").body["spec"]["template"]["spec"];
    let variable = json!({"name": "STATOR_CACHE_METRICS", "value": "blue-dax-nodes.shop.svc:9091"});
    assert!(pod["containers"][0]["env"].as_array().unwrap().contains(&variable), "{pod}");

    let cache = dax::tests::dax("blue");
    let upstream = dax::resolve(&cache, Some(&cluster)).unwrap();
    let children =
        dax::children(&cache, &upstream, &dax::ListStore::Table, &Defaults::default()).unwrap();
    assert_eq!(find(&children, "Service", "blue-dax-nodes").body["spec"]["clusterIP"], "None");
    let rules = &find(&children, "NetworkPolicy", "blue-dax").body["spec"]["ingress"];
    let from_anywhere = json!({"ports": [{"port": 9091, "protocol": "TCP"}]});
    assert!(rules.as_array().unwrap().contains(&from_anywhere), "{rules}");
}

#[test]
fn nodes_find_each_other_before_they_are_ready() {
    let children = children_of(&cluster("default"));
    assert_eq!(
        find(&children, "Service", "default-storage").body["spec"]["publishNotReadyAddresses"],
        true
    );
}

#[test]
fn racks_are_kept_apart_unless_that_is_only_preferred() {
    let rule = |cluster: &StorageCluster| {
        let children = children_of(cluster);
        find(&children, "StatefulSet", "default-storage-a").body["spec"]["template"]["spec"]["affinity"]["podAntiAffinity"].clone()
    };
    let mut cluster = cluster("default");
    assert_eq!(
        rule(&cluster)["requiredDuringSchedulingIgnoredDuringExecution"][0]["topologyKey"],
        "topology.kubernetes.io/zone"
    );
    cluster.spec.pod_anti_affinity_type = "preferred".to_owned();
    assert!(rule(&cluster).get("requiredDuringSchedulingIgnoredDuringExecution").is_none());
}

#[test]
fn the_image_of_the_operator_is_used_where_none_is_named() {
    let mut cluster = cluster("default");
    let defaults = Defaults::default();
    assert_eq!(image(&cluster, &defaults), defaults.storage_node_image);
    cluster.spec.image = Some("mine:1".to_owned());
    assert_eq!(image(&cluster, &defaults), "mine:1");
}

#[test]
fn the_replication_port_is_internal_until_the_spec_exposes_it() {
    let mut cluster = cluster("default");
    let listens = |all: &[Child]| template(all, "a").to_string().contains("0.0.0.0:7002");
    let all = children_of(&cluster);
    assert!(listens(&all));
    assert_eq!(find(&all, "Service", "default-replication").body["spec"]["type"], "ClusterIP");
    assert!(
        find(&all, "NetworkPolicy", "default-storage").body["spec"]["ingress"][0]
            .to_string()
            .contains("7002")
    );

    let old = Standing { omits_replication_port: true, ..settled(&cluster) };
    assert!(!listens(&children(&cluster, &Defaults::default(), &old)));
    cluster.spec.replication =
        serde_json::from_value(json!({"serviceType": "NodePort", "nodePort": 30702})).unwrap();
    let all = children(&cluster, &Defaults::default(), &old);
    assert!(listens(&all));
    let service = find(&all, "Service", "default-replication");
    check_fields(service);
    assert_eq!(service.body["spec"]["type"], "NodePort");
    assert_eq!(service.body["spec"]["ports"][0]["nodePort"], 30702);
}

#[test]
fn quotas_and_engine_settings_reach_the_nodes() {
    let mut cluster = cluster("default");
    cluster.spec.quotas = serde_json::from_value(json!({"accountUnits": 500})).unwrap();
    cluster.spec.engine = serde_json::from_value(json!({"compactionThreads": 2})).unwrap();
    let children = children_of(&cluster);
    let template = template(&children, "a");
    let env = template["spec"]["containers"][0]["env"].as_array().unwrap();
    assert!(env.contains(&json!({"name": "STATOR_QUOTA_ACCOUNT_UNITS", "value": "500"})));
    assert!(env.contains(&json!({"name": "STATOR_COMPACTION_THREADS", "value": "2"})));
}
