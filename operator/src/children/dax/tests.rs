use super::*;
use crate::{
    children::tests::check_fields,
    crd::{DaxClusterSpec, StorageCluster, StorageClusterSpec, dax_cluster::Upstream},
};

pub(crate) fn dax(name: &str) -> DaxCluster {
    let mut cluster = DaxCluster::new(name, DaxClusterSpec::default());
    cluster.metadata.namespace = Some("shop".to_owned());
    cluster.metadata.uid = Some("uid".to_owned());
    cluster
}

pub(crate) fn storage(name: &str) -> StorageCluster {
    let mut cluster = StorageCluster::new(name, StorageClusterSpec::default());
    cluster.metadata.namespace = Some("shop".to_owned());
    cluster
}

#[test]
fn every_field_is_one_that_kubernetes_knows() {
    let upstream = resolve(&dax("default"), Some(&storage("default"))).unwrap();
    let volume = Volume { size: "1Gi".to_owned(), storage_class_name: Some("fast".to_owned()) };
    for lists in [ListStore::Table, ListStore::Claims(volume)] {
        for child in children(&dax("default"), &upstream, &lists, &Defaults::default()).unwrap() {
            check_fields(&child);
        }
    }
}

#[test]
fn without_an_upstream_it_is_the_storage_cluster_of_the_same_name() {
    let upstream = resolve(&dax("default"), Some(&storage("default"))).unwrap();
    assert_eq!(upstream.endpoint, "http://dynamodb.shop.svc:8000");
    assert_eq!(upstream.callers_secret, "default-credentials");
    assert_eq!(resolve(&dax("blue"), None), Err(DaxError::NoStorageCluster("blue".to_owned())));
}

#[test]
fn clients_of_other_namespaces_are_let_in_by_a_policy_of_their_own() {
    let upstream = resolve(&dax("default"), Some(&storage("default"))).unwrap();
    let children =
        children(&dax("default"), &upstream, &ListStore::Table, &Defaults::default()).unwrap();
    let policy = children.iter().find(|child| child.kind == "NetworkPolicy");
    let open_to_all = |rule: &&Value| rule["from"].is_null();
    let ingress = policy.unwrap().body["spec"]["ingress"].as_array().unwrap();
    let open: Vec<_> = ingress.iter().filter(open_to_all).collect();
    let [rule] = open[..] else { panic!("{ingress:?}") };
    assert_eq!(rule["ports"], json!([{"port": DAX_OPS_PORT, "protocol": "TCP"}]));
}

#[test]
fn any_endpoint_can_be_the_upstream() {
    let mut dax = dax("amazon");
    dax.spec.upstream = Some(Upstream {
        endpoint: Some("https://dynamodb.eu-west-1.amazonaws.com".to_owned()),
        region: Some("eu-west-1".to_owned()),
        credentials_secret_name: Some("key".to_owned()),
        callers_secret_name: Some("callers".to_owned()),
        ..Upstream::default()
    });
    let upstream = resolve(&dax, None).unwrap();
    let children = children(&dax, &upstream, &ListStore::Table, &Defaults::default()).unwrap();
    let set = children.iter().find(|child| child.kind == "StatefulSet").unwrap();
    let container = &set.body["spec"]["template"]["spec"]["containers"][0];
    assert!(container["args"].as_array().unwrap().contains(&json!("--region=eu-west-1")));
    assert!(children.iter().any(|child| child.kind == "Service" && child.name == "amazon-dax"));
}

#[test]
fn queries_are_fresh_in_a_new_default_cluster_and_not_in_an_existing_one() {
    let is_fresh = |spec| {
        let mut dax = dax("default");
        dax.spec = spec;
        let upstream = resolve(&dax, Some(&storage("default"))).unwrap();
        let children = children(&dax, &upstream, &ListStore::Table, &Defaults::default()).unwrap();
        let set = children.iter().find(|child| child.kind == "StatefulSet").unwrap();
        let variables = set.body["spec"]["template"]["spec"]["containers"][0]["env"].as_array();
        variables.unwrap().contains(&json!({"name": "STATOR_FRESH_QUERIES", "value": "true"}))
    };
    assert!(is_fresh(Defaults::default().dax_cluster.spec));
    assert!(!is_fresh(serde_json::from_value(json!({})).unwrap()));
}

#[test]
fn the_coherent_mode_is_a_flag() {
    for coherent in [false, true] {
        let mut dax = dax("default");
        dax.spec.coherent = coherent;
        let upstream = resolve(&dax, Some(&storage("default"))).unwrap();
        let children = children(&dax, &upstream, &ListStore::Table, &Defaults::default()).unwrap();
        let set = children.iter().find(|child| child.kind == "StatefulSet").unwrap();
        let container = &set.body["spec"]["template"]["spec"]["containers"][0];
        let args = container["args"].as_array().unwrap();
        assert_eq!(args.contains(&json!("--coherent")), coherent);
    }
}

#[test]
fn only_a_coherent_cache_without_a_ttl_in_its_spec_gets_no_ttl() {
    let ttl_flags = |spec| {
        let mut dax = dax("default");
        dax.spec = spec;
        let upstream = resolve(&dax, Some(&storage("default"))).unwrap();
        let children = children(&dax, &upstream, &ListStore::Table, &Defaults::default()).unwrap();
        let set = children.iter().find(|child| child.kind == "StatefulSet").unwrap();
        let args = set.body["spec"]["template"]["spec"]["containers"][0]["args"].as_array();
        let args = args.unwrap().iter().map(|it| it.as_str().unwrap().to_owned());
        Vec::from_iter(args.filter(|it| it.contains("-ttl-")))
    };
    let spec = |value| serde_json::from_value(value).unwrap();
    assert!(ttl_flags(Defaults::default().dax_cluster.spec).is_empty());
    assert_eq!(
        ttl_flags(spec(json!({"coherent": true, "queryTTL": "1s"}))),
        ["--query-ttl-millis=1000"]
    );
    assert_eq!(
        ttl_flags(spec(json!({}))),
        ["--item-ttl-millis=300000", "--query-ttl-millis=300000"]
    );
}

#[test]
fn a_cache_with_a_role_runs_under_the_users_service_account_and_has_no_key() {
    let mut dax = dax("amazon");
    dax.spec.upstream = Some(Upstream {
        endpoint: Some("https://dynamodb.eu-west-1.amazonaws.com".to_owned()),
        region: Some("eu-west-1".to_owned()),
        service_account_name: Some("with-role".to_owned()),
        callers_secret_name: Some("callers".to_owned()),
        ..Upstream::default()
    });
    let upstream = resolve(&dax, None).unwrap();
    let children = children(&dax, &upstream, &ListStore::Table, &Defaults::default()).unwrap();
    let body = |kind| &children.iter().find(|child| child.kind == kind).unwrap().body;
    let pod = &body("StatefulSet")["spec"]["template"]["spec"];
    assert_eq!(pod["serviceAccountName"], "with-role");
    assert!(!pod["containers"][0]["env"].to_string().contains("AWS_"));
    let holders = body("RoleBinding")["subjects"].as_array().unwrap();
    assert!(holders.iter().any(|subject| subject["name"] == "with-role"));
}

#[test]
fn the_cache_speaks_as_its_storage_cluster_does() {
    let mut storage = storage("default");
    for wording in [None, Some("classic")] {
        storage.spec.wording = wording.map(str::to_owned);
        let upstream = resolve(&dax("default"), Some(&storage)).unwrap();
        let children =
            children(&dax("default"), &upstream, &ListStore::Table, &Defaults::default()).unwrap();
        let set = children.iter().find(|child| child.kind == "StatefulSet").unwrap();
        let container = &set.body["spec"]["template"]["spec"]["containers"][0];
        let env = container["env"].as_array().unwrap();
        let found = env.iter().find(|one| one["name"] == "STATOR_WORDING");
        assert_eq!(found.and_then(|one| one["value"].as_str()), wording);
    }
}

#[test]
fn the_cache_gets_its_memory_in_bytes() {
    let upstream = resolve(&dax("default"), Some(&storage("default"))).unwrap();
    let children =
        children(&dax("default"), &upstream, &ListStore::Table, &Defaults::default()).unwrap();
    let set = children.iter().find(|child| child.kind == "StatefulSet").unwrap();
    let container = &set.body["spec"]["template"]["spec"]["containers"][0];
    assert!(container["args"].as_array().unwrap().contains(&json!("--cache-size-bytes=268435456")));
    assert_eq!(container["resources"]["requests"]["memory"], "384Mi");
}
