//! A namespace is lost with its volumes, and the same manifests are applied again.

use std::time::Duration;

use jiff::Timestamp;
use serde_json::{Value, from_value, json};
use stator_operator::{
    metrics::ClusterLabels,
    plan::lineage::{conclusion::Failure, search::Preview},
};

use crate::{
    access,
    fake_store::FakeStore,
    world::{STORAGE, TABLE, World},
};

const NOT_RESTORED: &str = "PredecessorNotRestored";
const ACCEPT: &str = "stator.dev/accept-loss";

fn latest() -> Value {
    json!({"lineage": {"name": "production", "restoreLatest": true}})
}

fn strict() -> Value {
    json!({"reconciliation": "strict"})
}

/// A new namespace whose storage nodes form the cluster `id`. It has not had a pass since then.
async fn founded(store: &FakeStore, id: &str, mut spec: Value) -> World {
    let mut world = World::with_store(store);
    world.context.defaults.dax_cluster.enabled = false;
    spec["backup"] = json!({"destination": "s3://bucket"});
    world.apply(STORAGE, "StorageCluster", spec);
    world.apply_orders();
    world.passes(1).await;
    world.database.form(&["default-storage-a-0", "default-storage-b-0", "default-storage-c-0"]);
    world.database.change(|cluster| cluster.cluster_id = id.to_owned());
    world
}

async fn started(store: &FakeStore, id: &str, spec: Value) -> World {
    let world = founded(store, id, spec).await;
    world.passes(6).await;
    world
}

/// Lets the cluster `id` serve, and back up its orders.
async fn served(store: &FakeStore, id: &str, spec: Value) -> World {
    let world = started(store, id, spec).await;
    assert_eq!(world.ready(TABLE).0, "Synced", "{id}: {:?}", world.ready(STORAGE));
    writes(store, id);
    world
}

fn writes(store: &FakeStore, id: &str) {
    let mut state = store.0.lock();
    state.folder(id).last_marker += 1;
    let tables = vec![("orders".to_owned(), Some(Timestamp::UNIX_EPOCH))];
    state.previews.insert(id.to_owned(), Preview { tables, damage: Vec::new() });
}

impl World {
    /// The message of the cluster's condition `DataLost`. The metric must agree.
    fn cluster_loss(&self) -> Option<String> {
        let loss = self.condition(STORAGE, "DataLost")["message"].as_str().map(str::to_owned);
        let labels =
            ClusterLabels { namespace: "shop".to_owned(), stator_cluster: "default".to_owned() };
        assert_eq!(self.context.metrics.lost_clusters.get(&labels).is_some(), loss.is_some());
        loss
    }

    #[track_caller]
    fn check_waits(&self, reason: &str, words: &str) {
        let (found, message) = self.ready(STORAGE);
        assert!(found == reason && message.contains(words), "{found}: {message}");
        assert_eq!(self.ready(TABLE).0, "WaitingForStorageCluster");
    }

    #[track_caller]
    fn check_waits_empty(&self, reason: &str, words: &str) {
        self.check_waits(reason, words);
        assert!(self.database.table("orders").is_none() && self.database.restores().is_empty());
    }

    #[track_caller]
    fn check_restored(&self, id: &str) {
        assert_eq!(self.database.restores(), [format!("s3://bucket/{id}")]);
        assert_eq!([self.ready(STORAGE).0, self.ready(TABLE).0], ["Synced"; 2]);
        assert_eq!(self.cluster_loss(), None);
    }
}

#[tokio::test]
async fn a_lenient_cluster_serves_and_names_its_predecessor_until_the_loss_is_accepted() {
    let store = FakeStore::default();
    assert_eq!(served(&store, "one", json!({})).await.cluster_loss(), None);
    let world = started(&store, "two", json!({})).await;
    assert_eq!([world.ready(STORAGE).0, world.ready(TABLE).0], ["Synced"; 2]);
    let loss = world.cluster_loss().unwrap();
    assert!(loss.contains("s3://bucket/one, which has orders as of 1970"), "{loss}");
    let warnings = world.api.warnings().into_iter().filter(|[_, reason, _]| reason == "DataLost");
    assert_eq!(warnings.count(), 1);

    // The store remembers the loss for an object that is deleted and applied again.
    world.api.change(STORAGE, json!({"status": null}));
    world.annotate(ACCEPT, Some("one"));
    world.passes(2).await;
    assert_eq!(world.cluster_loss(), Some(loss));
    world.annotate(ACCEPT, Some("two"));
    world.passes(2).await;
    assert_eq!(world.cluster_loss(), None);
}

#[tokio::test]
async fn a_strict_cluster_creates_no_table_until_the_command_in_its_message_is_run() {
    let store = FakeStore::default();
    served(&store, "one", strict()).await;
    let world = started(&store, "two", strict()).await;
    world.check_waits_empty(NOT_RESTORED, "s3://bucket/one");
    let patch = world.cluster_loss().unwrap().split('\'').nth(1).unwrap().to_owned();
    world.api.change(STORAGE, serde_json::from_str(&patch).unwrap());
    world.passes(6).await;
    world.check_restored("one");
}

#[tokio::test]
async fn one_manifest_starts_empty_and_then_restores_the_latest_cluster_each_time() {
    let store = FakeStore::default();
    assert!(served(&store, "one", latest()).await.database.restores().is_empty());
    served(&store, "two", latest()).await.check_restored("one");
    served(&store, "three", latest()).await.check_restored("two");
    // The folders of replaced clusters may be deleted in any order.
    store.0.lock().folders.remove("two");
    served(&store, "four", latest()).await.check_restored("three");
}

#[tokio::test]
async fn a_successor_counts_only_once_its_own_folder_has_every_table() {
    let store = FakeStore::default();
    served(&store, "one", latest()).await;
    let orders = || vec!["orders".to_owned()];
    store.0.lock().progress.loading = orders();
    let world = started(&store, "two", latest()).await;
    world.check_waits("Restoring", "being restored: orders");
    store.0.lock().progress.loading.clear();
    store.0.lock().progress.unprotected = orders();
    world.passes(1).await;
    assert_eq!(world.database.backups()[0].name, "after-recovery");
    store.0.lock().progress.unprotected.clear();
    store.0.lock().progress.unsaved = orders();
    world.passes(2).await;
    world.check_waits("Restoring", "being backed up: orders");

    writes(&store, "two");
    store.0.lock().progress.unsaved.clear();
    started(&store, "three", latest()).await.check_restored("one");
}

#[tokio::test]
async fn a_node_that_cannot_be_reached_is_no_reason_to_accept_a_loss() {
    let store = FakeStore::default();
    served(&store, "one", latest()).await;
    store.0.lock().is_node_away = true;
    let world = started(&store, "two", latest()).await;
    world.check_waits_empty("Restoring", "a storage node cannot be reached");
    assert!(!world.ready(STORAGE).1.contains(ACCEPT));
    store.0.lock().is_node_away = false;
    world.passes(6).await;
    world.check_restored("one");
}

#[tokio::test]
async fn a_restored_role_without_an_object_is_revoked_while_tables_still_load() {
    let lost = access::world().await;
    lost.declare("roles/web", "Role", json!({"stator": {"serviceAccounts": ["web"]}})).await;
    let key = "role/stator-operator/web";
    let role = lost.entity(key).unwrap();

    let store = FakeStore::default();
    served(&store, "one", latest()).await;
    store.0.lock().progress.loading = vec!["orders".to_owned()];
    let world = started(&store, "two", latest()).await;
    world.serve_discovery();
    world.database.iam.0.lock().entities.insert(key.to_owned(), role);
    world.access_pass().await;
    world.check_waits("Restoring", "being restored: orders");
    assert!(world.entity(key).is_none());
}

#[tokio::test]
async fn a_failed_restore_holds_up_only_its_table_and_is_never_followed_by_an_empty_one() {
    let store = FakeStore::default();
    served(&store, "one", latest()).await;
    let world = founded(&store, "two", latest()).await;
    store.0.lock().progress.loading = vec!["orders".to_owned()];
    world.passes(6).await;
    world.database.lose_tables();
    let (table_name, reason) = ("orders".to_owned(), "a file is short".to_owned());
    store.0.lock().progress.loading.clear();
    store.0.lock().progress.failed = vec![Failure { table_name, reason }];
    world.passes(3).await;
    assert_eq!(world.ready(STORAGE).0, "Synced");
    assert!(world.cluster_loss().unwrap().contains("orders (a file is short)"));
    let (reason, message) = world.ready(TABLE);
    assert!(reason == "TableLost" && message.contains("s3://bucket/one"), "{reason}: {message}");
    assert_eq!((world.database.restores().len(), world.database.table("orders")), (1, None));
    let (name, id) = message.rsplit(' ').next().unwrap().split_once('=').unwrap();
    world.api.change(TABLE, json!({"metadata": {"annotations": {name: id}}}));
    world.passes(3).await;
    assert_eq!(world.ready(TABLE).0, "Synced");
}

#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn a_store_that_is_unreadable_damaged_or_forked_means_waiting() {
    type Fault = fn(&FakeStore);
    let faults: [(Fault, &str, &str); 8] = [
        (|store| store.0.lock().is_away = true, "BackupStoreNotUsable", "the store is away"),
        (|store| writes(store, "one"), NOT_RESTORED, "has forked"),
        (|store| store.0.lock().folder("two").origin = None, NOT_RESTORED, "no origin.json"),
        (
            |store| store.0.lock().previews.get_mut("two").unwrap().damage.push("a gap".into()),
            NOT_RESTORED,
            "damaged (a gap)",
        ),
        (
            |store| store.0.lock().previews.get_mut("two").unwrap().tables[0].1 = None,
            NOT_RESTORED,
            "none of its tables",
        ),
        (
            |store| store.0.lock().folder("two").continued_in.push("two.1".into()),
            NOT_RESTORED,
            "closed history",
        ),
        (
            |store| store.0.lock().folder("two").origin.as_mut().unwrap().namespace = "x".into(),
            NOT_RESTORED,
            "StorageCluster x/default",
        ),
        (
            |store| store.0.lock().folder("two").origin.as_mut().unwrap().lineage = None,
            NOT_RESTORED,
            "another environment",
        ),
    ];
    let healthy = FakeStore::default();
    served(&healthy, "one", latest()).await;
    served(&healthy, "two", latest()).await;
    for (fault, reason, words) in faults {
        let store = FakeStore::default();
        store.0.lock().folders.clone_from(&healthy.0.lock().folders);
        store.0.lock().previews.clone_from(&healthy.0.lock().previews);
        fault(&store);
        let world = founded(&store, "three", latest()).await;
        world.passes(2).await;
        world.check_waits_empty(reason, words);
        world.annotate(ACCEPT, Some("three"));
        world.passes(3).await;
        assert_eq!((world.ready(TABLE).0, world.database.restores()), (json!("Synced"), vec![]));
    }
}

#[tokio::test]
async fn another_lineage_takes_nothing_and_a_folder_without_an_owner_is_asked_about_once() {
    let store = FakeStore::default();
    served(&store, "one", latest()).await;
    let staging = json!({"lineage": {"name": "staging", "restoreLatest": true}});
    let world = served(&store, "staging", staging).await;
    assert_eq!((world.database.restores(), world.cluster_loss()), (vec![], None));

    writes(&store, "of-release-0.4");
    let mut spec = latest();
    spec["restore"] = json!({"location": "s3://bucket/one"});
    served(&store, "two", spec).await.check_restored("one");
    served(&store, "three", latest()).await.check_restored("two");
}

#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn a_finished_restore_in_the_manifest_never_brings_an_old_state_in_silence() {
    let with_restore = |mut spec: Value| {
        spec["restore"] = json!({"location": "s3://bucket/one"});
        spec
    };
    for spec in [latest(), strict(), json!({})] {
        let store = FakeStore::default();
        served(&store, "one", spec.clone()).await;
        served(&store, "two", with_restore(spec.clone())).await.check_restored("one");
        let world = started(&store, "three", with_restore(spec.clone())).await;
        if spec == latest() {
            world.check_restored("two");
        } else if spec == strict() {
            world.check_waits_empty(NOT_RESTORED, "spec.restore names an older state");
        } else {
            assert_eq!(world.database.restores(), ["s3://bucket/one"]);
            assert!(world.cluster_loss().unwrap().contains("s3://bucket/two"));
        }
    }
}

#[tokio::test]
async fn a_cluster_that_serves_already_is_recorded_and_never_restored_or_held() {
    let store = FakeStore::default();
    served(&store, "one", latest()).await;
    let world = World::with_store(&store);
    world.bring_up().await;
    let mut spec = latest();
    spec["backup"] = json!({"destination": "s3://bucket"});
    world.api.change(STORAGE, json!({"spec": spec}));
    world.passes(3).await;
    assert_eq!((world.ready(TABLE).0, world.database.restores()), (json!("Synced"), vec![]));
    assert!(world.cluster_loss().is_some());
    world.api.change(STORAGE, json!({"spec": {"lineage": {"name": "staging"}}}));
    world.passes(2).await;
    assert_eq!(world.cluster_loss(), None);

    store.0.lock().folders.remove("cluster-1");
    world.clock.advance(Duration::from_secs(3600));
    world.passes(1).await;
    let origin = store.0.lock().folder("cluster-1").origin.clone().unwrap();
    assert_eq!((origin.namespace.as_str(), origin.lineage.as_deref()), ("shop", Some("staging")));
}

#[tokio::test]
async fn a_cluster_searches_again_and_is_recorded_when_its_mistyped_store_is_corrected() {
    let (right, store) = (FakeStore::default(), FakeStore::default());
    served(&right, "one", latest()).await;
    let world = founded(&store, "two", latest()).await;
    let write_to = |folder: &str| {
        world.database.change(|view| view.store_location = Some(folder.to_owned()));
    };
    write_to("s3://buckt/two");
    world.passes(6).await;
    assert_eq!((world.ready(TABLE).0, world.cluster_loss()), (json!("Synced"), None));

    std::mem::swap(&mut *store.0.lock(), &mut *right.0.lock());
    write_to("s3://bucket/two");
    world.passes(2).await;
    let loss = world.cluster_loss().expect("the predecessor is not noticed");
    assert!(loss.contains("s3://bucket/one, which has orders"), "{loss}");
    assert!(store.0.lock().folder("two").origin.is_some() && world.database.restores().is_empty());

    store.0.lock().folders.clear();
    write_to("s3://empty/two");
    world.passes(2).await;
    assert!(store.0.lock().folder("two").origin.is_some() && world.cluster_loss().is_none());
}

#[tokio::test]
async fn no_guest_is_admitted_before_the_tables_are_back() {
    let store = FakeStore::default();
    served(&store, "one", latest()).await;
    let mut spec = latest();
    spec["guests"] = json!([{"namespace": "blog", "tablePrefix": "ord"}]);
    let world = started(&store, "two", spec).await;
    let problem: String =
        from_value(world.api.get(STORAGE).unwrap()["status"]["guests"][0]["problem"].clone())
            .unwrap();
    assert!(problem.contains("covers the existing table orders"), "{problem}");
}
