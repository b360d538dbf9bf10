//! Certificates from cert-manager.

use std::time::Duration;

use serde_json::{Value, json};
use stator_kit::clock::WallClock as _;

use crate::world::{DAX, STORAGE, World};

const CERTIFICATES: &str = "/apis/cert-manager.io/v1/namespaces/shop/certificates/";

fn tls(issuer: &str) -> Value {
    json!({"tls": {"issuerRef": {"name": issuer}}})
}

async fn with_an_issuer() -> World {
    let world = World::new();
    world.bring_up().await;
    for path in [STORAGE, DAX] {
        world.api.change(path, json!({"spec": tls("vault")}));
    }
    world.passes(2).await;
    world
}

fn change_certificates(world: &World, change: &Value) {
    for path in world.api.paths(CERTIFICATES) {
        world.api.change(&path, change.clone());
    }
}

fn common_names(world: &World) -> Value {
    let paths = world.api.paths(CERTIFICATES).into_iter();
    paths.map(|path| world.api.get(&path).unwrap()["spec"]["commonName"].clone()).collect()
}

#[tokio::test]
async fn a_certificate_gets_a_common_name_unless_it_was_issued_without_one() {
    let world = with_an_issuer().await;
    let names = json!(["dynamodb.shop.svc", "dax.shop.svc"]);
    assert_eq!(common_names(&world), names);

    change_certificates(&world, &json!({"spec": {"commonName": null}}));
    world.passes(1).await;
    assert_eq!(common_names(&world), names, "the issuer may have refused it for that");

    change_certificates(&world, &json!({"spec": {"commonName": null}, "status": {"revision": 1}}));
    world.passes(2).await;
    assert_eq!(common_names(&world), json!([null, null]));

    world.api.change(STORAGE, json!({"spec": tls("other")}));
    world.passes(2).await;
    assert_eq!(common_names(&world), json!(["dynamodb.shop.svc", null]));
}

#[tokio::test]
async fn the_status_quotes_why_no_certificate_is_issued() {
    let world = with_an_issuer().await;
    let conditions = json!([
        {"type": "Ready", "status": "False", "reason": "DoesNotExist", "message": "no Secret"},
        {"type": "Issuing", "status": "False", "reason": "Failed", "message": "Vault refuses"},
    ]);
    change_certificates(&world, &json!({"status": {"conditions": conditions}}));
    world.passes(1).await;
    for path in [STORAGE, DAX] {
        let (reason, message) = world.ready(path);
        assert_eq!(reason, "TlsSecretNotUsable");
        assert!(message.ends_with("Failed: Vault refuses"), "{message}");
    }
}

#[tokio::test]
async fn a_new_cluster_is_not_degraded_while_its_certificate_is_issued() {
    let world = World::new();
    world.apply(STORAGE, "StorageCluster", tls("vault"));
    let now = format!("{:.0}", jiff::Timestamp::try_from(world.clock.now()).unwrap());
    world.api.change(STORAGE, json!({"metadata": {"creationTimestamp": now}}));
    world.pass().await;
    assert_eq!(world.condition(STORAGE, "Degraded")["status"], "False");
    world.clock.advance(Duration::from_secs(121));
    world.pass().await;
    assert_eq!(world.ready(STORAGE).0, "TlsSecretNotUsable");
}
