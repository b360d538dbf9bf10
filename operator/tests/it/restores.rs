//! Tables and whole clusters that come back from backups.

use std::time::Duration;

use serde_json::{Value, json};

use crate::{
    fake_database::Weather,
    world::{BACKUPS, STORAGE, TABLE, World},
};

fn ready(world: &World, path: &str) -> Value {
    world.condition(path, "Ready")["reason"].clone()
}

/// Applies the example again, with something to restore.
fn apply_restored(world: &World, restore: Value) {
    world.api.remove(TABLE);
    world.apply_orders();
    world.api.change(TABLE, json!({"spec": {"stator": {"restore": restore}}}));
}

#[tokio::test]
async fn a_lost_table_comes_back_from_a_backup_object() {
    let world = World::new();
    world.bring_up_with_backups().await;
    let spec = json!({"backupName": "nightly", "tableName": "orders"});
    world.apply(&format!("{BACKUPS}nightly"), "Backup", spec);
    world.pass().await;
    apply_restored(&world, json!({"backup": "nightly"}));
    world.pass().await;
    assert_eq!(ready(&world, TABLE), "TableExists");
    assert!(world.database.restores().is_empty());

    world.database.lose_tables();
    let sse = json!({"enabled": true, "sseType": "KMS", "kmsMasterKeyID": "alias/b"});
    world.api.change(TABLE, json!({"spec": {"sseSpecification": sse}}));
    world.pass().await;
    assert_eq!(world.database.table("orders").unwrap().key_arn.unwrap(), "key of alias/b");
    world.passes(2).await;
    assert_eq!(ready(&world, TABLE), "Synced", "{:?}", world.api.get(TABLE));
    let arn = world.database.backups()[0].arn.clone();
    assert_eq!(world.database.restores(), [arn]);
    let status = &world.api.get(TABLE).unwrap()["status"];
    assert_eq!(status["stator"]["restore"]["source"], "Backup nightly");
    assert_eq!(status["stator"]["restore"]["items"], 3);
    let events = world.api.event_reasons();
    assert!(events.contains(&"Restored".to_owned()), "{events:?}");
}

#[tokio::test]
async fn the_name_of_a_backup_never_leads_into_another_path_of_the_api_server() {
    for name in ["shop/nightly", "../../shop/backups/nightly", "..", "a b"] {
        let world = World::new();
        world.bring_up_with_backups().await;
        world.database.lose_tables();
        apply_restored(&world, json!({"backup": name}));
        world.passes(3).await;
        let (_, message) = world.ready(TABLE);
        assert!(message.contains(&format!("no Backup {name} in this namespace")), "{message}");
    }
}

#[tokio::test]
async fn a_restore_whose_answer_got_lost_is_recognised() {
    let world = World::new();
    world.bring_up_with_backups().await;
    world.database.lose_tables();
    apply_restored(&world, json!({"location": "s3://bucket/other/backups/1"}));
    world.pass().await;
    assert_eq!(world.database.restores().len(), 1);
    // As if the operator had ended before it wrote the answer down.
    let former = json!({"status": {"tableID": null, "tableStatus": null}});
    world.api.change(TABLE, former);
    world.pass().await;
    assert_eq!(ready(&world, TABLE), "Synced", "{:?}", world.api.get(TABLE));
    assert_eq!(world.database.restores().len(), 1);
}

#[tokio::test]
async fn all_tables_come_back_into_a_cluster_whose_volumes_were_lost() {
    let world = World::new();
    world.bring_up_with_backups().await;
    let backup = format!("{BACKUPS}nightly");
    let spec = json!({"backupName": "nightly", "tableName": "orders"});
    world.apply(&backup, "Backup", spec);
    world.pass().await;
    world.database.lose_everything("cluster-2");
    world.pass().await;
    world.pass().await;
    assert_eq!(ready(&world, STORAGE), "ClusterIdentityChanged");
    assert_eq!(ready(&world, TABLE), "WaitingForStorageCluster");
    assert!(world.database.table("orders").is_none(), "an empty table took its name");
    assert_eq!(ready(&world, &backup), "Synced", "its files are still there");

    // The command is in the message.
    let message = world.condition(STORAGE, "Ready")["message"].clone();
    let patch = message.as_str().unwrap().split('\'').nth(1).unwrap().to_owned();
    world.api.change(STORAGE, serde_json::from_str(&patch).unwrap());
    world.database.set_weather(Weather::Away);
    world.pass().await;
    assert_eq!(ready(&world, STORAGE), "RestoreRefused");
    world.database.set_weather(Weather::Fair);
    for _ in 0..3 {
        world.clock.advance(Duration::from_secs(5));
        world.pass().await;
    }
    assert_eq!(world.database.restores(), ["s3://bucket/cluster-1"]);
    assert!(world.api.event_reasons().contains(&"RestoreWarnings".to_owned()));
    for path in [STORAGE, TABLE, backup.as_str()] {
        assert_eq!(ready(&world, path), "Synced", "{:?}", world.api.get(path));
    }
    let status = &world.api.get(STORAGE).unwrap()["status"];
    assert_eq!(status["clusterId"], "cluster-2");
    assert_eq!(status["backupLocation"], "s3://bucket/cluster-2");
    assert_eq!(status["restore"]["fromBackups"][0]["tableName"], "orders");
    assert_eq!(status["restore"]["restoredTo"], "1970-01-01T00:01:01Z");
    let note = world.api.event_note("TablesReturn").unwrap();
    assert!(note.ends_with("recovery to 1970-01-01T00:01:01Z"), "{note}");
}

#[tokio::test]
async fn a_finished_restore_may_stay_in_the_manifest_of_a_table_that_is_applied_again() {
    let world = World::new();
    world.bring_up_with_backups().await;
    world.database.lose_tables();
    let restore = |id: &str| json!({"location": format!("s3://bucket/other/backups/{id}")});
    apply_restored(&world, restore("1"));
    world.pass().await;
    world.database.change_table("orders", |table| table.tags = Some([].into()));
    world.api.change(TABLE, json!({"spec": {"tags": []}}));
    world.passes(3).await;
    assert_eq!(ready(&world, TABLE), "Synced");

    for (id, reason) in [("1", "Synced"), ("2", "TableExists")] {
        apply_restored(&world, restore(id));
        world.passes(2).await;
        assert_eq!((ready(&world, TABLE), world.database.restores().len()), (json!(reason), 1));
    }
    assert!(!world.api.event_reasons().contains(&"RestoreIgnored".to_owned()));
}
