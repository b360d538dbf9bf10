//! A table that has vanished is never replaced in silence.

use prometheus_client::{encoding::text::encode, registry::Registry};
use serde_json::json;

use crate::{
    fake_database::Weather,
    world::{BACKUPS, STORAGE, TABLE, World},
};

/// A world whose table has a backup, and has just been deleted.
async fn after_a_loss(reconciliation: Option<&str>) -> World {
    let world = World::new();
    world.bring_up_with_backups().await;
    world.api.change(STORAGE, json!({"spec": {"reconciliation": reconciliation}}));
    let spec = json!({"backupName": "nightly", "tableName": "orders"});
    world.apply(&format!("{BACKUPS}nightly"), "Backup", spec);
    world.passes(2).await;
    world.database.lose_tables();
    world
}

impl World {
    /// Whether the Table has the condition `DataLost`. The metric must agree.
    fn shows_loss(&self) -> bool {
        let (mut registry, mut text) = (Registry::default(), String::new());
        self.context.metrics.register(&mut registry);
        encode(&mut text, &registry).unwrap();
        let is_lost = self.condition(TABLE, "DataLost")["status"] == "True";
        let line = r#"table_data_lost{namespace="shop",table="orders"} 1"#;
        assert_eq!(text.contains(line), is_lost, "{text}");
        is_lost
    }

    fn accept_loss(&self, id: &str) {
        let annotations = json!({"stator.dev/accept-loss": id});
        self.api.change(TABLE, json!({"metadata": {"annotations": annotations}}));
    }
}

#[tokio::test]
async fn a_replaced_table_names_its_backup_until_the_loss_is_accepted() {
    let world = after_a_loss(None).await;
    world.api.refuse(Some(("/status", "quota")));
    world.troubled_pass().await;
    assert!(world.database.table("orders").is_none(), "the loss has to be recorded first");
    world.api.refuse(None);
    world.passes(3).await;
    assert_eq!(world.ready(TABLE).0, "Synced");
    assert!(world.shows_loss());
    let warnings = world.api.warnings().into_iter().filter(|[_, reason, _]| reason == "DataLost");
    let [[_, _, note]] = Vec::from_iter(warnings).try_into().unwrap();
    let command = format!("restore orders-restored --backup {}", world.database.backups()[0].arn);
    assert!(note.contains(&command) && note.ends_with("accept-loss=table-1"), "{note}");

    world.database.set_weather(Weather::Away);
    world.accept_loss("another table");
    world.pass().await;
    assert!(world.shows_loss());
    world.database.set_weather(Weather::Fair);
    world.accept_loss("table-1");
    world.pass().await;
    assert!(!world.shows_loss());
}

#[tokio::test]
async fn under_strict_a_table_waits_until_the_loss_is_accepted() {
    let world = after_a_loss(Some("strict")).await;
    world.passes(3).await;
    world.check(TABLE, "TableLost", true);
    assert!(world.shows_loss() && world.database.table("orders").is_none());
    world.accept_loss("table-1");
    world.passes(2).await;
    world.check(TABLE, "Synced", false);
    assert!(!world.shows_loss());
}

#[tokio::test]
async fn under_strict_a_new_restore_is_a_decision_and_an_old_one_is_none() {
    let world = after_a_loss(Some("strict")).await;
    world.pass().await;
    world.api.change(TABLE, json!({"spec": {"stator": {"restore": {"backup": "nightly"}}}}));
    world.passes(3).await;
    world.check(TABLE, "Synced", false);
    assert!(!world.shows_loss());

    // The same backup would lack all writes since.
    world.database.lose_tables();
    world.passes(3).await;
    world.check(TABLE, "TableLost", true);
    assert_eq!(world.database.restores().len(), 1);
}

#[tokio::test]
async fn a_table_that_turns_up_again_was_not_lost() {
    let world = after_a_loss(None).await;
    world.pass().await;
    assert!(world.shows_loss());
    world.database.change_table("orders", |table| table.table_id = "table-1".to_owned());
    world.pass().await;
    assert!(!world.shows_loss());
}
