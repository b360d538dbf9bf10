//! The namespace `blog` keeps tables in the cluster of `shop`, and reaches nothing else there.

use serde_json::{Value, from_value, json};
use stator_operator::controller::{
    access::reconcile_access, backup::reconcile_backup, global_table::reconcile_global_table,
    rest_gateway::reconcile_gateway, scheduled_backup::reconcile_scheduled_backup,
    table::reconcile_table, trigger::reconcile_trigger,
};
use stator_operator::crd::manifests;

use crate::{
    access::{GROUP, WEB, review, world},
    world::{BACKUPS, DAX, STORAGE, TABLE, World},
};

pub(crate) const HOST: &str = "shop/default";
const BLOG_WEB: &str = "role/stator-operator/serviceaccount_@blog@web";

/// A cluster with a backup store, which admits `blog` with these further settings.
pub(crate) async fn shared(settings: Value) -> World {
    let world = world().await;
    world.api.change(STORAGE, json!({"spec": {"backup": {"destination": "s3://bucket"}}}));
    let guest = merged(json!({"namespace": "blog", "tablePrefix": "blog."}), settings);
    world.admit(json!([guest])).await;
    world
}

fn merged(mut object: Value, more: Value) -> Value {
    for (name, member) in from_value::<serde_json::Map<String, Value>>(more).unwrap() {
        object[&name] = match object[&name].take() {
            known @ Value::Object(_) => merged(known, member),
            _ => member,
        };
    }
    object
}

impl World {
    pub(crate) async fn admit(&self, guests: Value) {
        self.api.change(STORAGE, json!({"spec": {"guests": guests}}));
        self.passes(2).await;
    }

    pub(crate) fn put_in(&self, namespace: &str, kind: &str, name: &str, spec: Value) -> String {
        let path = format!("{GROUP}/namespaces/{namespace}/{}s/{name}", kind.to_lowercase());
        let metadata = json!({"name": name, "namespace": namespace});
        let object = json!({"apiVersion": "stator.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec});
        self.api.put(&path, object);
        path
    }

    /// Applies a Table in `namespace` for the host's cluster, and reconciles it.
    pub(crate) async fn guest_table(&self, namespace: &str, name: &str, fields: Value) -> String {
        let own = json!({"tableName": name, "stator": {"storageCluster": HOST}});
        let spec = merged(merged(self.api.get(TABLE).unwrap()["spec"].clone(), own), fields);
        let path = self.put_in(namespace, "Table", name, spec);
        self.reconciled(&path).await;
        path
    }

    /// Reconciles an object a few times. Returns the reason of its conditions, unless it is gone.
    pub(crate) async fn reconciled(&self, path: &str) -> Option<Value> {
        for _ in 0..3 {
            let (object, context) = (self.api.get(path)?, &self.context);
            match object["kind"].as_str().unwrap() {
                "Table" => {
                    Box::pin(reconcile_table(&from_value(object).unwrap(), None, context)).await
                }
                "Backup" => Box::pin(reconcile_backup(&from_value(object).unwrap(), context)).await,
                "GlobalTable" => {
                    Box::pin(reconcile_global_table(&from_value(object).unwrap(), context)).await
                }
                "Trigger" => {
                    Box::pin(reconcile_trigger(&from_value(object).unwrap(), context)).await
                }
                "RestGateway" => {
                    Box::pin(reconcile_gateway(&from_value(object).unwrap(), context)).await
                }
                _ => {
                    Box::pin(reconcile_scheduled_backup(&from_value(object).unwrap(), context))
                        .await
                }
            }
            .unwrap();
        }
        self.api.get(path).map(|_| self.ready(path).0)
    }

    fn delete_with_data(&self, path: &str) {
        let metadata = json!({
            "annotations": {"services.k8s.aws/deletion-policy": "delete"},
            "finalizers": ["finalizers.stator.dev/Table"], "deletionTimestamp": "2026-01-02T00:00:00Z",
        });
        self.api.change(path, json!({"metadata": metadata}));
    }
}

fn grant() -> Value {
    json!({"stator": {"access": [{"serviceAccount": "web", "level": "write"}]}})
}

#[tokio::test]
async fn a_guest_creates_backs_up_restores_and_deletes_its_table() {
    let world = shared(json!({})).await;
    let posts = world.guest_table("blog", "blog.posts", json!({})).await;
    assert_eq!(world.ready(&posts).0, "Synced");
    let spec = json!({"backupName": "first", "tableName": "blog.posts"});
    let backup = world.put_in("blog", "Backup", "first", spec);
    assert_eq!(world.reconciled(&backup).await.unwrap(), "Synced");
    let restore = json!({"stator": {"restore": {"backup": "first"}}});
    let copy = world.guest_table("blog", "blog.copy", restore).await;
    assert_eq!(world.ready(&copy).0, "Synced");
    assert_eq!(world.database.restores(), [world.database.backups()[0].arn.clone()]);
    world.delete_with_data(&posts);
    assert_eq!(world.reconciled(&posts).await, None);
    assert!(world.database.table("blog.posts").is_none());
    let mut children = world.api.paths("/namespaces/blog/");
    children.retain(|path| !path.starts_with(GROUP));
    assert_eq!(children, ["/api/v1/namespaces/blog/configmaps/shop.default-dax-sidecar"]);
}

#[tokio::test]
async fn a_guest_restores_its_lost_table_as_the_status_says() {
    let world = shared(json!({})).await;
    let posts = world.guest_table("blog", "blog.posts", json!({})).await;
    let spec = json!({"backupName": "first", "tableName": "blog.posts"});
    let backup = world.put_in("blog", "Backup", "first", spec);
    world.reconciled(&backup).await;
    world.api.remove(&backup);
    world.database.lose_tables();
    world.reconciled(&posts).await;
    let remedy = world.condition(&posts, "DataLost")["message"].take();
    let (_, arn) = remedy.as_str().unwrap().split_once("spec.stator.restore.backupARN: ").unwrap();
    let (arn, _) = arn.split_once(';').unwrap();
    let restore = json!({"stator": {"restore": {"backupARN": arn}}});
    let copy = world.guest_table("blog", "blog.posts-restored", restore).await;
    assert_eq!(world.ready(&copy).0, "Synced");
    assert_eq!(world.database.restores(), [world.database.backups()[0].arn.clone()]);
}

#[tokio::test]
async fn no_field_of_a_guests_table_reaches_anything_of_the_host() {
    let world = shared(json!({})).await;
    let restore = |source: Value| json!({"stator": {"restore": source}});
    let index = json!([{"indexName": "idx", "keySchema": [], "warmThroughput": {}}]);
    for (name, fields, field) in [
        ("orders", grant(), "spec.tableName"),
        ("stator-consumers", json!({}), "spec.tableName"),
        ("blog.a", restore(json!({"sourceTableName": "orders"})), "sourceTableName"),
        ("blog.a", restore(json!({"backupARN": "arn:blog.:table/orders/backup/1"})), "backupARN"),
        ("blog.a", restore(json!({"location": "s3://bucket/cluster-1/backups/1"})), "location"),
        (
            "blog.a",
            json!({"sseSpecification": {"enabled": true, "kmsMasterKeyID": "alias/shop"}}),
            "kmsMasterKeyID",
        ),
        ("blog.a", json!({"resourcePolicy": "{}"}), "resourcePolicy"),
        ("blog.a", json!({"streamSpecification": {"resourcePolicy": "{}"}}), "resourcePolicy"),
        ("blog.a", json!({"tableReplicas": [{"regionName": "far"}]}), "tableReplicas"),
        ("blog.a", json!({"warmThroughput": {"readUnitsPerSecond": 1_000_000}}), "warmThroughput"),
        ("blog.a", json!({"globalSecondaryIndexes": index}), "warmThroughput"),
    ] {
        let path = world.guest_table("blog", name, fields).await;
        let (reason, message) = world.ready(&path);
        assert!(reason == "NotAllowed" && message.contains(field), "{reason}: {message}");
        assert_eq!(world.api.get(&path).unwrap()["status"].get("tableID"), None);
        world.access_pass().await;
        // Even with the id of the host's table in its status.
        world.api.change(&path, json!({"status": {"tableID": "table-1"}}));
        world.delete_with_data(&path);
        assert_eq!(world.reconciled(&path).await, None);
    }
    assert!(world.database.table("orders").is_some() && world.database.table("blog.a").is_none());
    assert!(world.database.restores().is_empty() && world.entity(BLOG_WEB).is_none());
}

#[tokio::test]
async fn a_guest_neither_backs_up_nor_restores_the_tables_of_others() {
    let world = shared(json!({})).await;
    for table in ["orders", "arn:aws:dynamodb:us-east-1:000000000000:table/blog.:table/orders"] {
        let spec =
            json!({"backupName": "theirs", "tableName": table, "stator": {"storageCluster": HOST}});
        let backup = world.put_in("blog", "Backup", "theirs", spec);
        assert_eq!(world.reconciled(&backup).await.unwrap(), "NotAllowed");
    }
    let spec = json!({"schedule": "* * * * *", "storageCluster": HOST, "tableNames": ["orders"]});
    world.a_minute_passes();
    world.reconciled(&world.put_in("blog", "ScheduledBackup", "often", spec)).await;
    let scheduled = world.api.paths("/blog/backups/often-");
    assert_eq!(world.reconciled(&scheduled[0]).await.unwrap(), "NotAllowed");
    assert!(world.database.backups().is_empty());

    // A cluster in the guest's own namespace can report any location for a backup.
    let real = world.apply(
        &format!("{BACKUPS}real"),
        "Backup",
        json!({"backupName": "real", "tableName": "orders"}),
    );
    world.passes(2).await;
    let forged =
        world.put_in("blog", "Backup", "forged", json!({"backupName": "b", "tableName": "blog.x"}));
    world.api.change(&forged, json!({"status": world.api.get(&real).unwrap()["status"]}));
    let table = world
        .guest_table("blog", "blog.loot", json!({"stator": {"restore": {"backup": "forged"}}}))
        .await;
    assert!(
        world.ready(&table).1.contains("only backups of its own tables"),
        "{:?}",
        world.ready(&table)
    );
    assert!(world.database.restores().is_empty());
}

#[tokio::test]
async fn a_namespace_that_is_not_admitted_gets_nothing() {
    let world = shared(json!({})).await;
    let table = world.guest_table("other", "blog.posts", grant()).await;
    assert_eq!(world.ready(&table).0, "StorageClusterNotFound");
    let spec =
        json!({"backupName": "b", "tableName": "orders", "stator": {"storageCluster": HOST}});
    let backup = world.put_in("other", "Backup", "b", spec);
    assert_eq!(world.reconciled(&backup).await.unwrap(), "StorageClusterNotFound");
    world.access_pass().await;
    assert!(!Box::pin(reconcile_access("other", &world.context)).await.unwrap());
    assert!(world.database.table("blog.posts").is_none() && world.database.backups().is_empty());
    assert!(world.database.iam.0.lock().entities.is_empty());
}

#[tokio::test]
async fn a_guests_pods_get_a_role_of_their_own_until_the_guest_is_removed() {
    let world = shared(json!({})).await;
    let posts = world.guest_table("blog", "blog.posts", grant()).await;
    world.api.refuse(Some(("/blog/configmaps/", "quota")));
    world.grant(Some("read")).await;
    assert_eq!(
        [world.ready(TABLE).0, world.reconciled(&posts).await.unwrap()],
        ["Synced", "ApplyFailed"]
    );
    world.api.refuse(None);
    world.access_pass().await;
    assert_eq!(world.reconciled(&posts).await.unwrap(), "Synced");
    let role = world.entity(BLOG_WEB).unwrap();
    assert!(role.document.unwrap().contains(r#"["system:serviceaccount:blog:web"]"#));
    assert!(
        role.inline["write"].contains("table/blog.posts")
            && !role.inline["read"].contains("orders")
    );
    assert!(!world.entity(WEB).unwrap().inline["read"].contains("blog"));
    let settings = world.api.get("/api/v1/namespaces/blog/configmaps/shop.default-client").unwrap();
    assert_eq!(settings["data"]["endpoint"], "http://dynamodb.shop.svc:8000");

    let answer = review(&world, "blog", json!({"stator.dev/identity": HOST})).await;
    let patch = String::from_utf8(from_value(answer["patch"].clone()).unwrap()).unwrap();
    for part in [BLOG_WEB, "shop.default-client", r#""stator.dev/shop/default""#] {
        assert!(patch.contains(part), "{part}: {patch}");
    }
    assert!(answer["warnings"].is_null() && !patch.contains(r#""secret""#), "{patch}");
    let sidecar = json!({"stator.dev/identity": HOST, "stator.dev/dax-sidecar": "default"});
    assert_eq!(review(&world, "blog", sidecar).await["allowed"], false);

    world.api.change(STORAGE, json!({"spec": {"guests": []}}));
    world.access_pass().await;
    assert!(world.entity(BLOG_WEB).unwrap().inline.is_empty());
    assert!(world.database.table("blog.posts").is_some());
}

#[tokio::test]
async fn a_prefix_that_overlaps_or_covers_the_tables_of_others_is_refused() {
    let world = shared(json!({})).await;
    let blog = json!({"namespace": "blog", "tablePrefix": "blog."});
    let long = |end: &str| json!({"namespace": "n".repeat(31) + end, "tablePrefix": end});
    for (guest, words) in [
        (json!({"namespace": "new", "tablePrefix": "blog"}), "overlaps that of blog"),
        (
            json!({"namespace": "new", "tablePrefix": "blog.x", "adoptTables": true}),
            "overlaps that of blog",
        ),
        (json!({"namespace": "new", "tablePrefix": "stat", "adoptTables": true}), "operator's own"),
        (json!({"namespace": "new", "tablePrefix": "ord"}), "covers the existing table orders"),
        (json!({"namespace": "shop", "tablePrefix": "own."}), "own namespace"),
        (long("y"), "roles could collide"),
    ] {
        world.admit(json!([long("x"), guest, blog])).await;
        let (reason, message) = world.ready(STORAGE);
        assert!(reason == "GuestRefused" && message.contains(words), "{reason}: {message}");
        assert_eq!(
            world.ready(&world.guest_table("new", "orders", json!({})).await).0,
            "StorageClusterNotFound"
        );
        assert_eq!(
            world.ready(&world.guest_table("blog", "blog.posts", json!({})).await).0,
            "Synced"
        );
    }
    world.admit(json!([{"namespace": "new", "tablePrefix": "ord", "adoptTables": true}])).await;
    assert_eq!(world.ready(&world.guest_table("new", "orders", json!({})).await).0, "Synced");
    assert_eq!(world.ready(TABLE).0, "NotAllowed", "the table has one owner");
}

#[tokio::test]
async fn quotas_count_the_tables_in_the_database() {
    let world = shared(json!({"maxTables": 2, "maxCapacityUnits": 100})).await;
    let units = |units: u32| json!({"onDemandThroughput": {"maxReadRequestUnits": units, "maxWriteRequestUnits": 1}});
    let reason = async |name, fields| world.ready(&world.guest_table("blog", name, fields).await).0;
    assert_eq!(reason("blog.a", json!({})).await, "NotAllowed");
    assert_eq!(reason("blog.a", units(60)).await, "Synced");
    assert_eq!(reason("blog.b", units(41)).await, "QuotaExceeded");
    assert_eq!(reason("blog.b", units(30)).await, "Synced");
    assert_eq!(reason("blog.a", units(71)).await, "QuotaExceeded");
    world.api.remove(&format!("{GROUP}/namespaces/blog/tables/blog.a"));
    assert_eq!(reason("blog.c", units(1)).await, "QuotaExceeded");
    assert!(world.database.table("blog.c").is_none());
}

#[tokio::test]
async fn a_guests_sidecar_uses_the_hosts_cache_with_its_identity_and_never_a_key() {
    let world = shared(json!({})).await;
    world.api.change(DAX, json!({"spec": {"tls": {"required": true}}}));
    world.api.refuse(Some(("/blog/configmaps/", "quota")));
    world.passes(2).await;
    assert_eq!(world.ready(DAX).0, "Synced", "a guest's quota does not concern the host");
    world.api.refuse(None);
    world.passes(1).await;
    let map = |name: &str| world.api.get(&format!("/api/v1/namespaces/blog/configmaps/{name}"));
    assert_eq!(map("shop.default-dax-sidecar").unwrap()["data"]["STATOR_REGION"], "us-east-1");
    let authority = map("shop.default-dax-ca").unwrap().to_string();
    assert!(authority.contains("BEGIN CERTIFICATE") && !authority.contains("PRIVATE"));
    let policy = "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies/default-dax";
    let clients = || world.api.get(policy).unwrap()["spec"]["ingress"][0]["from"].to_string();
    assert!(clients().contains(r#""kubernetes.io/metadata.name":"blog""#));

    let (identity, sidecar) = ("stator.dev/identity", "stator.dev/dax-sidecar");
    let answer = review(&world, "blog", json!({identity: HOST, sidecar: HOST})).await;
    let patch = String::from_utf8(from_value(answer["patch"].clone()).unwrap()).unwrap();
    for part in ["=https://dax.shop.svc:", "shop.default-dax-sidecar", "shop.default-dax-ca"] {
        assert!(patch.contains(part), "{part}: {patch}");
    }
    assert!(patch.contains(BLOG_WEB) && !patch.contains(r#""secret"#), "{patch}");
    for annotations in [
        json!({sidecar: HOST}),
        json!({identity: "default", sidecar: HOST}),
        json!({identity: HOST, sidecar: "other/default"}),
        json!({identity: HOST, sidecar: "shop/a/b"}),
        json!({identity: HOST, sidecar: HOST, "stator.dev/dax-sidecar-credentials": "default-root"}),
    ] {
        let answer = review(&world, "blog", annotations.clone()).await;
        assert_eq!(answer["allowed"], false, "{annotations}");
    }
    world.admit(json!([])).await;
    assert!(!clients().contains("blog"));
}

/// Adds the paths of all texts in `schema` that may name something, with their patterns.
fn texts(schema: &Value, path: &str, all: &mut Vec<(String, Option<String>)>) {
    if schema["type"] == "string" && schema.get("enum").is_none() {
        all.push((path.to_owned(), schema["pattern"].as_str().map(str::to_owned)));
    }
    for (name, inner) in schema["properties"].as_object().into_iter().flatten() {
        texts(inner, &format!("{path}.{name}"), all);
    }
    if let Some(items) = schema.get("items") {
        texts(items, path, all);
    }
}

/// A new kind or field must get its check in `plan/src/guests.rs`, its test above, and its line in the list.
#[test]
fn every_field_that_a_guest_can_use_was_checked_for_what_it_names() {
    let mut found = Vec::new();
    for (_, text) in manifests().unwrap() {
        let definition: Value = stator_yaml::from_str(&text).unwrap();
        let kind = definition["spec"]["names"]["kind"].as_str().unwrap();
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let mut all = Vec::new();
        texts(&schema["properties"]["spec"], kind, &mut all);
        let names_a_host = |(path, pattern): &(String, Option<String>)| {
            path.ends_with(".storageCluster") && pattern.as_ref().is_none_or(|it| it.contains('/'))
        };
        // The other kinds cannot name a cluster of another namespace.
        if all.iter().any(names_a_host) {
            found.extend(all.into_iter().map(|(path, _)| path));
        }
    }
    found.sort();
    let known = include_str!("guest_fields.txt").lines().filter(|line| !line.starts_with('#'));
    assert_eq!(found, Vec::from_iter(known));
}
