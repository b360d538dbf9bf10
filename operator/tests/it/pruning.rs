//! A rollback of the chart erases fields, and the operator reports that after the next upgrade.

use serde_json::json;

use crate::world::{STORAGE, World};

#[tokio::test]
async fn a_pruned_field_is_reported_until_the_manifest_is_applied_again() {
    let world = World::new();
    world.bring_up().await;
    let protect =
        |value| world.api.change(STORAGE, json!({"spec": {"deletionProtectionEnabled": value}}));
    let pruned = || world.condition(STORAGE, "FieldsPruned")["message"].take();
    protect(json!(true));
    world.passes(2).await;
    world.api.prune(STORAGE, "deletionProtectionEnabled");
    world.passes(2).await;
    assert!(pruned().as_str().unwrap().contains("erased spec.deletionProtectionEnabled;"));

    for value in [json!(true), json!(null)] {
        protect(value);
        world.passes(2).await;
        assert!(pruned().is_null());
    }
    world.api.take_writes();
    world.passes(2).await;
    assert_eq!(world.api.take_writes(), [""; 0]);
}
