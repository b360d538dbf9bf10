//! `Degraded` is false in ordinary events, and true when clients cannot get through.

use serde_json::{Value, json};

use crate::{
    fake_database::Weather,
    world::{BACKUPS, DAX, PODS, SCHEDULES, SETS, STORAGE, TABLE, World},
};

const NO_WARNINGS: [[String; 3]; 0] = [];

impl World {
    /// Applies the example, and runs until its storage nodes serve. Its cache nodes are ready if `has_cache`.
    async fn start_clusters(&self, has_cache: bool) {
        self.apply_orders();
        self.passes(2).await;
        self.a_moment_passes();
        for _ in 0..3 {
            self.pass().await;
        }
        self.kubernetes_catches_up();
        if !has_cache {
            self.cache_set(json!({"readyReplicas": 0}));
        }
        self.database.form(&["default-storage-a-0", "default-storage-b-0", "default-storage-c-0"]);
    }

    fn cache_set(&self, status: Value) {
        self.api.change(&format!("{SETS}default-dax"), json!({"status": status}));
    }

    pub(crate) async fn lose_the_storage_pods(&self) {
        for pod in self.api.paths(&format!("{PODS}default-storage-")) {
            self.api.remove(&pod);
        }
        self.pass().await;
        self.check(STORAGE, "Unreachable", true);
    }
}

/// kube-proxy writes the rules of a new Service a second or two after its pods are ready.
#[tokio::test]
async fn a_service_that_refuses_connections_is_a_trouble_only_if_it_lasts() {
    let world = World::new();
    world.database.set_weather(Weather::Away);
    world.start_clusters(true).await;
    world.passes(3).await;
    world.check(TABLE, "StorageUnreachable", false);
    assert_eq!(world.api.warnings(), NO_WARNINGS);

    world.a_minute_passes();
    world.passes(2).await;
    world.check(TABLE, "StorageUnreachable", true);
    assert_eq!(world.api.warnings().len(), 1);

    world.database.set_weather(Weather::Fair);
    world.passes(2).await;
    world.check(TABLE, "Synced", false);
    world.database.set_weather(Weather::Away);
    world.pass().await;
    world.check(TABLE, "StorageUnreachable", false);
}

#[tokio::test]
async fn a_deleted_cache_pod_is_a_trouble_only_if_it_stays_away() {
    let world = World::new();
    world.bring_up().await;
    // The StatefulSet counts a pod that stops as ready, and not as updated.
    world.cache_set(json!({"updatedReplicas": 2, "currentRevision": "1", "updateRevision": "1"}));
    world.pass().await;
    world.check(DAX, "NodeNotReady", false);
    assert_eq!(world.ready(DAX).1, "2 of 3 cache nodes are ready");
    assert_eq!(world.api.warnings(), NO_WARNINGS);
    world.a_minute_passes();
    world.pass().await;
    world.check(DAX, "NodeNotReady", true);
}

#[tokio::test]
async fn a_cache_whose_pods_are_ready_and_cut_off_is_not_available() {
    let world = World::new();
    world.apply(DAX, "DaxCluster", json!({}));
    world.bring_up().await;
    world.api.change(&format!("{PODS}default-dax-0"), json!({"status": {"podIP": "fd00::7"}}));
    world.api.take_writes();
    world.pass().await;
    assert_eq!(world.api.take_writes(), [""; 0]);

    world.database.probes.lock().insert("[fd00::7]:9091".to_owned(), Err("timeout".to_owned()));
    world.pass().await;
    world.check(DAX, "Unreachable", false);
    assert_eq!(world.condition(DAX, "Available")["status"], "False");
    world.a_minute_passes();
    world.pass().await;
    world.check(DAX, "Unreachable", true);
    world.api.take_writes();
    world.pass().await;
    assert_eq!(world.api.take_writes(), [""; 0]);

    // Without the chart's policies, those of the user may admit clients and not the operator.
    let mut world = world;
    world.context.defaults.network_policies = false;
    world.pass().await;
    world.check(DAX, "Synced", false);
}

#[tokio::test]
async fn a_cache_is_degraded_while_its_storage_cluster_stays_down() {
    let world = World::new();
    world.bring_up().await;
    world.lose_the_storage_pods().await;
    world.a_minute_passes();
    world.pass().await;
    world.check(DAX, "WaitingForStorageCluster", true);
}

#[tokio::test]
async fn a_first_table_waits_for_its_cache_but_not_for_long() {
    for starts in [true, false] {
        let world = World::new();
        world.start_clusters(false).await;
        for _ in 0..4 {
            world.pass().await;
        }
        world.check(TABLE, "WaitingForCache", false);
        assert_eq!(world.condition(TABLE, "Available")["status"], "True");
        if starts {
            world.kubernetes_catches_up();
        } else {
            world.a_minute_passes();
        }
        world.pass().await;
        world.pass().await;
        world.check(TABLE, "Synced", false);
    }
}

#[tokio::test]
async fn backups_that_are_applied_with_the_first_table_wait_calmly() {
    let world = World::new();
    world.apply(STORAGE, "StorageCluster", json!({"backup": {"destination": "s3://bucket"}}));
    world.apply_orders();
    let spec = json!({"backupName": "first", "tableName": "orders"});
    let backup = world.apply(&format!("{BACKUPS}first"), "Backup", spec);
    let spec = json!({"schedule": "0 2 29 2 *", "immediate": true});
    let schedule = world.apply(&format!("{SCHEDULES}rare"), "ScheduledBackup", spec);
    // The images take a while to arrive.
    for _ in 0..3 {
        world.pass().await;
        world.a_minute_passes();
    }
    world.check(&backup, "WaitingForStorageCluster", false);
    world.check(&schedule, "WaitingForTable", false);
    world.bring_up().await;
    world.passes(2).await;
    assert_eq!(world.database.backups().len(), 2, "the immediate run has waited for the table");
    assert_eq!(world.api.warnings(), NO_WARNINGS);
}
