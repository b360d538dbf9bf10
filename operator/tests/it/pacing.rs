//! What the operator spares the API server and the clusters: reads at rest, retries, and restarts at the same time.

use std::time::Duration;

use kube::runtime::controller::Action;
use serde_json::{from_value, json};
use stator_operator::controller::{
    access::reconcile_watched_access,
    dax_cluster::reconcile_watched_dax_cluster,
    storage_cluster::reconcile_watched_storage_cluster,
    table::{reconcile_table, reconcile_watched_table},
};

use crate::{
    access::{WEB, world},
    fake_database::Weather,
    world::{DAX, SECRETS, SETS, STORAGE, TABLE, World},
};

impl World {
    async fn resync_table(&self) -> Action {
        let seen = from_value(self.api.get(TABLE).unwrap()).unwrap();
        Box::pin(reconcile_watched_table(&seen, None, &self.context)).await.unwrap()
    }

    /// One resync of both clusters and of access. Returns the number of reads from the API server.
    async fn resync_clusters(&self) -> usize {
        let (storage, cache) = (self.api.get(STORAGE).unwrap(), self.api.get(DAX).unwrap());
        let (storage, cache) = (from_value(storage).unwrap(), from_value(cache).unwrap());
        self.api.take_reads();
        Box::pin(reconcile_watched_storage_cluster(&storage, &self.context)).await.unwrap();
        Box::pin(reconcile_watched_dax_cluster(&cache, &self.context)).await.unwrap();
        Box::pin(reconcile_watched_access("shop", &self.context)).await.unwrap();
        self.api.take_reads()
    }

    fn cache_image(&self) -> String {
        let set = self.api.get(&format!("{SETS}default-dax")).unwrap();
        set["spec"]["template"]["spec"]["containers"][0]["image"].as_str().unwrap().to_owned()
    }

    /// Starts an operator with new images, which takes the first step of the storage cluster's update.
    async fn begin_upgrade(&mut self) {
        self.context.defaults.storage_node_image = "storage:new".to_owned();
        self.passes(2).await;
        assert_eq!(self.ready(STORAGE).0, "RollingUpdate");
        self.context.defaults.dax_proxy_image = "cache:new".to_owned();
    }
}

#[tokio::test]
async fn a_table_at_rest_is_checked_without_the_api_server() {
    let world = World::new();
    world.bring_up().await;
    world.api.change(TABLE, json!({"spec": {"deletionProtectionEnabled": true}}));
    world.passes(2).await;
    world.api.take_reads();
    world.resync_table().await;
    assert_eq!(world.api.take_reads(), 0);

    world.database.change_table("orders", |table| table.deletion_protection_enabled = false);
    world.resync_table().await;
    assert!(world.database.table("orders").unwrap().deletion_protection_enabled);
    assert_ne!(world.api.take_reads(), 0, "a write follows fresh reads");

    world.resync_table().await;
    let policy = json!({"dynamodb.services.k8s.aws/deletion-policy": "delete"});
    world.api.put("/api/v1/namespaces/shop", json!({"metadata": {"annotations": policy}}));
    world.clock.advance(Duration::from_secs(30));
    world.resync_table().await;
    assert!(world.api.get(TABLE).unwrap()["metadata"]["finalizers"].is_array());
}

#[tokio::test]
async fn only_one_table_at_a_time_renews_what_all_have_read() {
    let world = World::new();
    world.bring_up().await;
    world.clock.advance(Duration::from_secs(30));
    world.api.take_reads();
    world.resync_table().await;
    let alone = world.api.take_reads();
    world.clock.advance(Duration::from_secs(30));
    futures::future::join_all((0..8).map(|_| world.resync_table())).await;
    assert!(alone > 0);
    assert_eq!(world.api.take_reads(), alone);
}

#[tokio::test]
async fn reconciles_that_wait_together_share_one_read_of_their_cluster() {
    let world = World::new();
    world.bring_up().await;
    let table = from_value(world.api.get(TABLE).unwrap()).unwrap();
    let reconcile = || Box::pin(reconcile_table(&table, None, &world.context));
    world.api.take_reads();
    reconcile().await.unwrap();
    let of_cluster = world.api.take_reads() - 1;

    futures::future::try_join_all((0..8).map(|_| reconcile())).await.unwrap();
    // Each reads its own object. The first read of the cluster has begun before the others arrive, so they share a second one.
    assert_eq!(world.api.take_reads(), 8 + 2 * of_cluster);
}

#[tokio::test]
async fn a_quick_deletion_writes_only_its_event_and_the_finalizer() {
    let world = World::new();
    world.bring_up().await;
    let policy = json!({"services.k8s.aws/deletion-policy": "delete"});
    world.api.change(TABLE, json!({"metadata": {"annotations": policy}}));
    world.pass().await;
    let deleted = json!({"deletionTimestamp": "2026-01-02T00:00:00Z", "generation": 9});
    world.api.change(TABLE, json!({"metadata": deleted}));
    world.api.take_writes();
    world.api.take_reads();

    world.resync_table().await;
    assert!(world.database.table("orders").is_none());
    assert_eq!(world.api.take_writes(), [""; 0]);
    let to_delete = world.api.take_reads();
    world.resync_table().await;
    assert!(world.api.get(TABLE).is_none());
    assert!(world.api.take_reads() <= to_delete);
    assert_eq!(world.api.event_reasons().last().unwrap(), "TableDeleted");
}

#[tokio::test]
async fn settled_clusters_need_few_reads_and_still_notice_what_no_watch_reports() {
    let world = world().await;
    world.grant(Some("write")).await;
    // Three keys, the cache's Lease, and the issuer with its keys.
    assert_eq!(world.resync_clusters().await, 6);

    let root = format!("{SECRETS}default-root");
    let credentials = || world.api.get(&format!("{SECRETS}default-credentials")).unwrap();
    let before = credentials();
    world.api.remove(&root);
    world.database.iam.0.lock().entities.get_mut(WEB).unwrap().inline.clear();
    let lease = "/apis/coordination.k8s.io/v1/namespaces/shop/leases/default-dax";
    world.api.change(lease, json!({"spec": {"holderIdentity": "default-dax-7"}}));
    world.resync_clusters().await;
    assert_ne!(credentials()["data"], before["data"]);
    assert!(!world.entity(WEB).unwrap().inline.is_empty());
    assert_eq!(world.api.get(DAX).unwrap()["status"]["primary"], "default-dax-7");

    let map = "/api/v1/namespaces/shop/configmaps/default-dax-sidecar";
    world.resync_clusters().await;
    world.api.remove(map);
    assert_eq!(world.resync_clusters().await, 6);
    world.clock.advance(Duration::from_secs(300));
    world.resync_clusters().await;
    assert!(world.api.get(map).is_some());

    world.database.change(|cluster| cluster.groups[0].leader = None);
    world.resync_clusters().await;
    assert_ne!(world.ready(STORAGE).0, "Synced");
}

#[tokio::test]
async fn a_table_that_keeps_failing_is_checked_less_and_less_often() {
    let world = World::new();
    world.bring_up().await;
    world.database.set_weather(Weather::Away);
    world.resync_table().await;
    world.a_minute_passes();
    world.resync_table().await;
    world.check(TABLE, "StorageUnreachable", true);
    assert_eq!(world.resync_table().await, Action::requeue(Duration::from_secs(5)));
    world.clock.advance(Duration::from_secs(600));
    assert_eq!(world.resync_table().await, Action::requeue(Duration::from_secs(30)));
}

#[tokio::test]
async fn an_upgrade_rolls_the_cache_after_the_storage_cluster() {
    let mut world = World::new();
    world.bring_up().await;
    world.begin_upgrade().await;
    world.pass().await;
    world.check(DAX, "WaitingForUpgrade", false);
    assert_ne!(world.cache_image(), "cache:new");
    world.passes(12).await;
    assert_eq!([world.ready(STORAGE).0, world.ready(DAX).0], ["Synced", "Synced"]);
    assert_eq!(world.cache_image(), "cache:new");
}

#[tokio::test]
async fn a_storage_cluster_waits_for_its_turn_unless_its_spec_has_changed() {
    let mut world = World::new();
    world.bring_up().await;
    world.context.defaults.dax_proxy_image = "cache:new".to_owned();
    world.context.defaults.storage_node_image = "storage:new".to_owned();
    world.pass().await;
    world.kubernetes_catches_up();
    world.api.change(&format!("{SETS}default-dax"), json!({"status": {"updatedReplicas": 0}}));
    world.api.take_writes();
    world.pass().await;
    world.check(STORAGE, "WaitingForUpgrade", false);
    assert!(world.deleted().is_empty());

    world.api.change(STORAGE, json!({"spec": {"image": "storage:new"}}));
    world.pass().await;
    world.check(STORAGE, "RollingUpdate", false);
}

#[tokio::test]
async fn a_cluster_that_is_stuck_does_not_hold_up_the_upgrade_for_good() {
    let mut world = World::new();
    world.bring_up().await;
    world.begin_upgrade().await;
    world.database.change(|cluster| cluster.groups[0].behind.push("default-storage-b-0".into()));
    world.passes(2).await;
    world.check(DAX, "WaitingForUpgrade", false);
    for _ in 0..21 {
        world.clock.advance(Duration::from_secs(30));
        world.pass().await;
    }
    world.check(STORAGE, "ProgressDeadlineExceeded", true);
    assert_eq!(world.cache_image(), "cache:new");
}
