//! ACK's way to take over a table: an object without a spec.

use serde_json::{Value, json};
use stator_operator::controller::{ReconcileError, adoption::adopt};

use crate::world::{TABLE, World};

fn without_spec(table: &str) -> Value {
    json!({
        "apiVersion": "stator.dev/v1alpha1", "kind": "Table",
        "metadata": {"name": "orders", "namespace": "shop", "annotations": {
            "services.k8s.aws/adoption-policy": "adopt",
            "services.k8s.aws/adoption-fields": json!({"tableName": table}).to_string(),
        }},
    })
}

async fn look(world: &World) {
    let unreadable = ReconcileError::Malformed("no spec".to_owned());
    adopt("shop", "orders", unreadable, &world.context).await.unwrap();
}

#[tokio::test]
async fn a_table_is_written_down_from_what_there_is() {
    let world = World::new();
    world.bring_up().await;
    let spec = world.api.get(TABLE).unwrap()["spec"].clone();
    world.api.remove(TABLE);
    world.api.put(TABLE, without_spec("missing"));
    look(&world).await;
    assert_eq!(world.condition(TABLE, "Ready")["reason"], "TableNotFound");

    world.api.put(TABLE, without_spec("orders"));
    look(&world).await;
    assert_eq!(world.api.get(TABLE).unwrap()["spec"], spec);
    world.pass().await;
    assert_eq!(world.condition(TABLE, "Ready")["status"], "True");
    assert!(world.api.event_reasons().contains(&"Adopted".to_owned()));
}

#[tokio::test]
async fn adopt_creates_no_table_but_adopt_or_create_does() {
    let world = World::new();
    world.bring_up().await;
    let spec = world.api.get(TABLE).unwrap()["spec"].clone();
    world.api.remove(TABLE);
    world.database.lose_tables();
    let mut table = without_spec("orders");
    table["spec"] = spec;
    world.api.put(TABLE, table);
    world.passes(2).await;
    assert_eq!(
        (world.ready(TABLE).0, world.database.table("orders")),
        (json!("TableNotFound"), None)
    );

    let policy = json!({"services.k8s.aws/adoption-policy": "adopt-or-create"});
    world.api.change(TABLE, json!({"metadata": {"annotations": policy}}));
    world.passes(2).await;
    assert_eq!(world.ready(TABLE).0, "Synced");
}
