//! A guest has triggers, gateways, roles and access keys, and each is confined to the guest's own tables.

use serde_json::{Value, from_value, json};
use stator_operator::controller::access::reconcile_access;

use crate::{
    access::{GROUP, USER, review},
    guests::{HOST, shared},
    world::{STORAGE, World},
};

const KEY: &str = "user/stator-operator/accesskey_@blog@ci";
const ROLE: &str = "role/stator-operator/role_@blog@reader";
const WORKER: &str = "role/stator-operator/trigger_@blog@audit";
const BOUNDARY: &str = "policy/stator-operator/boundary_@blog@tables";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/blog/deployments/";

/// A shared cluster in which the guest has the table `blog.posts`, with a stream.
async fn world(settings: Value) -> World {
    let world = Box::pin(shared(settings)).await;
    let kinds = ["roles", "policies", "accesskeys", "triggers"].map(|name| json!({"name": name}));
    world.api.put(GROUP, json!({"metadata": {}, "resources": kinds}));
    let posts = Box::pin(world.guest_table("blog", "blog.posts", json!({}))).await;
    world.api.change(&posts, json!({"status": {"latestStreamARN": "arn"}}));
    world
}

/// The spec of an `AccessKey` that asks for everything in the host's cluster.
pub(crate) fn greedy() -> Value {
    let statement = json!({"Effect": "Allow", "Action": "*", "Resource": "*"});
    let all = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    json!({"inlinePolicies": {"all": all}, "stator": {"storageCluster": HOST}})
}

impl World {
    fn guest_role(&self, name: &str) -> String {
        let mut spec = greedy();
        spec["stator"]["serviceAccounts"] = json!(["web"]);
        self.put_in("blog", "Role", name, spec)
    }

    fn guest_trigger(&self, table: &str) -> String {
        let spec = json!({"table": table, "target": {"http": {"url": "http://app"}}});
        self.put_in("blog", "Trigger", "audit", spec)
    }

    fn guest_pods(&self, deployment: &str) -> String {
        self.api.get(&format!("{DEPLOYMENTS}{deployment}")).unwrap()["spec"].to_string()
    }
}

#[tokio::test]
async fn a_guests_trigger_runs_in_its_namespace_with_a_role_for_its_table() {
    let world = world(json!({})).await;
    let trigger = world.guest_trigger("blog.posts");
    world.reconciled(&trigger).await;
    assert_eq!(world.api.paths(DEPLOYMENTS), [""; 0], "the role comes first");
    world.access_pass().await;
    assert_eq!(world.reconciled(&trigger).await.unwrap(), "Starting");
    let role = world.entity(WORKER).unwrap();
    assert!(role.document.unwrap().contains(r#"["system:serviceaccount:blog:audit-trigger"]"#));
    for part in ["table/blog.posts/stream/*", r#"["trigger/blog.audit"]"#] {
        assert!(role.inline["worker"].contains(part), "{part}");
    }
    let pods = world.guest_pods("audit-trigger");
    for part in [WORKER, "shop.default-client", "http://dynamodb.shop.svc:8000"] {
        assert!(pods.contains(part), "{part}: {pods}");
    }
    assert!(!pods.contains(r#""secret""#), "{pods}");

    world.admit(json!([])).await;
    world.access_pass().await;
    assert_eq!(world.reconciled(&trigger).await.unwrap(), "StorageClusterNotFound");
    assert!(world.entity(WORKER).is_none() && world.api.paths(DEPLOYMENTS).is_empty());
}

#[tokio::test]
async fn a_trigger_gets_no_role_for_the_table_of_another_team() {
    let world = world(json!({})).await;
    let orders = world.guest_table("blog", "orders", json!({})).await;
    let forged = json!({"tableID": "table-1", "latestStreamARN": "arn"});
    world.api.change(&orders, json!({"status": forged}));
    let trigger = world.guest_trigger("orders");
    for _ in 0..2 {
        world.reconciled(&trigger).await;
        world.access_pass().await;
    }
    assert!(world.entity(WORKER).is_none() && world.api.paths(DEPLOYMENTS).is_empty());
}

#[tokio::test]
async fn a_guests_gateway_and_pods_use_its_own_role() {
    let world = world(json!({})).await;
    world.declare("roles/reader", "Role", json!({"stator": {"serviceAccounts": ["web"]}})).await;
    let role = world.guest_role("reader");
    world.access_pass().await;
    assert_eq!(world.ready(&role).0, "Synced");
    let live = world.entity(ROLE).unwrap();
    assert!(live.boundary.unwrap().ends_with(BOUNDARY));
    assert!(live.document.unwrap().contains(r#"["system:serviceaccount:blog:web"]"#));
    assert!(world.entity("role/stator-operator/reader").unwrap().inline.is_empty());

    let routes = json!([{"path": "/p", "table": "blog.posts", "methods": ["GET"]}]);
    let spec = json!({"role": "reader", "routes": routes});
    world.reconciled(&world.put_in("blog", "RestGateway", "web", spec)).await;
    assert!(world.guest_pods("web-gateway").contains(ROLE));

    let annotations = json!({"stator.dev/identity": HOST, "stator.dev/role": "reader"});
    let answer = review(&world, "blog", annotations).await;
    let patch = String::from_utf8(from_value(answer["patch"].clone()).unwrap()).unwrap();
    assert!(patch.contains(ROLE) && answer["warnings"].is_null(), "{answer}");
}

#[tokio::test]
async fn a_guests_key_lies_in_its_namespace_and_ends_with_its_admission() {
    let world = world(json!({})).await;
    let key = world.put_in("blog", "AccessKey", "ci", greedy());
    world.access_pass().await;
    assert_eq!(world.ready(&key).0, "Synced");
    assert!(world.api.get("/api/v1/namespaces/blog/secrets/ci").is_some());
    assert!(world.entity(KEY).unwrap().boundary.unwrap().ends_with(BOUNDARY));
    assert!(world.entity(BOUNDARY).unwrap().document.unwrap().contains("table/blog.*"));
    assert!(Box::pin(reconcile_access("blog", &world.context)).await.unwrap());
    assert_eq!(world.ready(&key).0, "Synced", "only the host reports about it");

    world.api.change(STORAGE, json!({"spec": {"guests": []}}));
    world.access_pass().await;
    assert!(world.entity(KEY).is_none() && world.entity(BOUNDARY).is_none());
    Box::pin(reconcile_access("blog", &world.context)).await.unwrap();
    assert_eq!(world.ready(&key).0, "StorageClusterNotFound");
}

#[tokio::test]
async fn no_identity_of_a_guest_exists_without_its_boundary() {
    let world = world(json!({})).await;
    world.database.iam.0.lock().refused = vec!["CreatePolicy"];
    let key = world.put_in("blog", "AccessKey", "ci", greedy());
    world.access_pass().await;
    assert_eq!((world.ready(&key).0, world.entity(KEY)), (json!("Refused"), None));

    world.database.iam.0.lock().refused.clear();
    let other = json!({"spec": {"permissionsBoundary": "arn:aws:iam::000000000000:policy/admin"}});
    world.api.change(&key, other);
    world.access_pass().await;
    assert_eq!((world.ready(&key).0, world.entity(KEY)), (json!("NotAllowed"), None));
}

#[tokio::test]
async fn triggers_roles_and_keys_share_the_quota_of_service_accounts() {
    let world = world(json!({"maxServiceAccounts": 2})).await;
    let key = world.put_in("blog", "AccessKey", "ci", greedy());
    let trigger = world.guest_trigger("blog.posts");
    world.access_pass().await;
    let role = world.guest_role("reader");
    let grant = json!({"stator": {"access": [{"serviceAccount": "web", "level": "read"}]}});
    let table = world.guest_table("blog", "blog.more", grant).await;
    world.access_pass().await;
    world.reconciled(&table).await;
    let reasons = [&key, &role, &table].map(|object| world.ready(object).0);
    assert_eq!(reasons, ["Synced", "QuotaExceeded", "QuotaExceeded"]);
    assert!(world.entity(WORKER).is_some() && world.entity(ROLE).is_none());

    world.api.remove(&trigger);
    world.access_pass().await;
    assert_eq!(world.reconciled(&table).await.unwrap(), "Synced");
    assert_eq!(world.ready(&role).0, "QuotaExceeded");
}

#[tokio::test]
async fn a_typo_in_the_prefix_locks_a_guests_key_and_does_not_replace_it() {
    let world = world(json!({})).await;
    let key = world.put_in("blog", "AccessKey", "ci", greedy());
    world.access_pass().await;
    let before = world.entity(KEY).unwrap();
    world.admit(json!([{"namespace": "blog", "tablePrefix": "ord"}])).await;
    world.access_pass().await;
    let locked = world.entity(KEY).unwrap();
    assert!(locked.keys == before.keys && locked.inline.values().any(|it| it.contains("Deny")));
    world.admit(json!([{"namespace": "blog", "tablePrefix": "blog.", "adoptTables": true}])).await;
    world.access_pass().await;
    assert_eq!((world.ready(&key).0, world.entity(KEY)), (json!("Synced"), Some(before)));
}

#[tokio::test]
async fn no_key_is_issued_for_a_secret_that_the_guests_quota_refuses() {
    let world = world(json!({})).await;
    world.api.refuse(Some(("/blog/secrets/", "quota")));
    let key = world.put_in("blog", "AccessKey", "ci", greedy());
    world.access_pass().await;
    assert_eq!(world.ready(&key).0, "ApplyFailed");
    assert_eq!(world.entity(KEY).unwrap().keys, []);
}

#[tokio::test]
async fn the_deletion_of_the_hosts_key_waits_for_no_grant_of_a_guest() {
    let world = world(json!({})).await;
    let leaked = world.declare("accesskeys/ci", "AccessKey", json!({})).await;
    let grant = |number| json!({"serviceAccount": format!("app-{number}"), "level": "read"});
    let access = json!({"stator": {"access": Vec::from_iter((0..20).map(grant))}});
    world.guest_table("blog", "blog.more", access).await;
    world.guest_role("reader");
    world.api.remove(&leaked);
    world.database.iam.0.lock().calls.clear();
    world.access_pass().await;
    assert_eq!(world.entity(USER), None);
    let calls = &world.database.iam.0.lock().calls;
    let first = |action| calls.iter().position(|call| call.action == action).unwrap();
    assert!(first("DeleteAccessKey") < first("CreateRole"));
}

#[tokio::test]
async fn a_guest_may_create_tables_only_once_the_nodes_enforce_its_quotas() {
    let world = world(json!({"maxTables": 3, "maxSize": "1.5Ki"})).await;
    let key = world.put_in("blog", "AccessKey", "ci", greedy());
    world.access_pass().await;
    let may_create = || world.entity(BOUNDARY).unwrap().document.unwrap().contains("CreateTable");
    let (reason, message) = world.ready(STORAGE);
    assert!(reason == "Refused" && message.contains("raise-formats"), "{reason}: {message}");
    assert!(!may_create());

    world.database.change(|cluster| cluster.format_level = 5);
    world.passes(1).await;
    world.database.iam.0.lock().calls.clear();
    world.access_pass().await;
    assert_eq!([world.ready(STORAGE).0, world.ready(&key).0], ["Synced"; 2]);
    assert!(may_create());
    let locks = |action: &str| action == "PutUserPolicy";
    assert!(!world.database.iam.0.lock().calls.iter().any(|call| locks(&call.action)));
    let expected = json!([{"prefix": "blog.", "maxTables": 3, "maxSizeBytes": 1_536}]);
    world.database.change(|cluster| assert_eq!(json!(cluster.table_prefixes), expected));

    world.admit(json!([])).await;
    world.database.change(|cluster| assert_eq!(cluster.table_prefixes, []));
}
