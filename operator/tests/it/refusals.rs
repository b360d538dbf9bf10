//! A refusal of the database is terminal only if the manifest must change.

use std::time::Duration;

use serde_json::json;

use crate::{
    fake_database::Weather,
    world::{BACKUPS, STORAGE, TABLE, World},
};

impl World {
    /// Gives the cluster a backup store, and begins the roll of its pods.
    async fn begin_to_add_a_store(&self) {
        self.database.set_weather(Weather::NoStore);
        let spec = json!({"backup": {"destination": "s3://bucket"}, "image": "new:2"});
        self.api.change(STORAGE, json!({"spec": spec}));
        self.passes(2).await;
        self.check(STORAGE, "RollingUpdate", false);
    }

    async fn end_the_roll(&self) {
        self.passes(8).await;
        self.check(STORAGE, "Synced", false);
        self.a_minute_passes();
    }

    fn apply_backup(&self) -> String {
        let spec = json!({"backupName": "nightly", "tableName": "orders"});
        self.apply(&format!("{BACKUPS}nightly"), "Backup", spec)
    }

    fn is_terminal(&self, path: &str) -> bool {
        self.condition(path, "ACK.Terminal")["status"] == "True"
    }
}

#[tokio::test]
async fn a_backup_waits_while_its_store_is_rolled_out() {
    let world = World::new();
    world.bring_up().await;
    let backup = world.apply_backup();
    world.pass().await;
    world.check(&backup, "NoBackupStore", true);
    world.begin_to_add_a_store().await;
    world.check(&backup, "WaitingForStorageCluster", false);
    world.end_the_roll().await;
    world.pass().await;
    // The nodes still refuse, and no edit of the Backup would help.
    world.check(&backup, "Refused", true);
    assert!(!world.is_terminal(&backup));
    world.database.set_weather(Weather::Fair);
    world.a_minute_passes();
    world.passes(2).await;
    world.check(&backup, "Synced", false);
}

#[tokio::test]
async fn recovery_waits_for_a_store() {
    let world = World::new();
    world.bring_up().await;
    world.database.set_weather(Weather::NoStore);
    world.database.change_table("orders", |table| table.recovery = Some(Default::default()));
    let recovery = json!({"continuousBackups": {"pointInTimeRecoveryEnabled": true}});
    world.api.change(TABLE, json!({"spec": recovery}));
    world.pass().await;
    world.check(TABLE, "NoBackupStore", true);
    assert!(!world.is_terminal(TABLE));
    world.begin_to_add_a_store().await;
    world.check(TABLE, "WaitingForStorageCluster", false);
    assert_eq!(world.condition(TABLE, "Available")["status"], "True");
}

#[tokio::test]
async fn a_refused_restore_is_terminal_only_in_a_cluster_that_is_as_it_should_be() {
    let world = World::new();
    world.bring_up().await;
    world.database.lose_tables();
    world.database.set_weather(Weather::NoStore);
    world.api.change(TABLE, json!({"spec": {"stator": {"restore": {"sourceTableName": "old"}}}}));
    world.pass().await;
    world.check(TABLE, "NoBackupStore", true);
    world.a_minute_passes();
    world.begin_to_add_a_store().await;
    world.check(TABLE, "WaitingForStorageCluster", false);
    world.end_the_roll().await;
    world.pass().await;
    assert!(world.is_terminal(TABLE), "{:?}", world.ready(TABLE));
}

/// The note before a request is a write, and each write starts another reconcile.
#[tokio::test]
async fn a_refused_request_is_not_repeated_at_once() {
    let world = World::new();
    world.bring_up_with_backups().await;
    world.database.set_weather(Weather::NoStore);
    let is_quiet = async || {
        world.passes(2).await;
        world.api.take_writes();
        world.pass().await;
        assert_eq!(world.api.take_writes(), [""; 0]);
    };
    world.apply_backup();
    is_quiet().await;
    world.database.lose_tables();
    world.api.change(TABLE, json!({"spec": {"stator": {"restore": {"sourceTableName": "old"}}}}));
    is_quiet().await;
}

#[tokio::test]
async fn a_503_stays_the_explanation_until_the_next_attempt() {
    let world = World::new();
    world.bring_up_with_backups().await;
    world.database.set_weather(Weather::StoreAway);
    let backup = world.apply_backup();
    for _ in 0..5 {
        world.pass().await;
        assert_eq!(world.ready(&backup), (json!("StorageUnreachable"), "answered 503".to_owned()));
        world.clock.advance(Duration::from_secs(25));
    }
    world.check(&backup, "StorageUnreachable", true);
}

#[tokio::test]
async fn a_key_that_is_refused_during_a_roll_is_asked_for_again() {
    let world = World::new();
    world.bring_up().await;
    let use_key = |name: &str| {
        let sse = json!({"enabled": true, "sseType": "KMS", "kmsMasterKeyID": name});
        world.api.change(TABLE, json!({"spec": {"sseSpecification": sse}}));
    };
    use_key("alias/a");
    world.passes(2).await;
    world.begin_to_add_a_store().await;
    use_key("alias/b");
    world.pass().await;
    world.check(TABLE, "WaitingForStorageCluster", false);
    world.database.set_weather(Weather::Fair);
    world.passes(2).await;
    assert_eq!(world.database.table("orders").unwrap().key_arn.unwrap(), "key of alias/b");
}
