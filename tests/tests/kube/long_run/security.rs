//! Roles in sidecars, key rotation, TLS, and the restore of an encrypted cluster.

use serde_json::{Value, json};
use stator_tests::client::{Answer, Client};

use super::wait;
use crate::access::{await_answers, grant};
use crate::endpoints;
use crate::installation::{backup_key, turn};
use crate::kubectl::{NAMESPACE, apply, get, is_settled, kubectl, run, wait_condition};
use crate::lifecycle::LIMIT;
use crate::namespace::{Namespace, key};
use crate::sidecar::{pod, registered};

fn order() -> Value {
    json!({"TableName": "orders", "Key": {"customerId": {"S": "ada"}, "orderId": {"S": "1"}}})
}

async fn await_refusal(client: &Client) {
    let until = tokio::time::Instant::now() + LIMIT;
    while !matches!(client.call("GetItem", &order()).await, Answer::Refused { .. }) {
        assert!(tokio::time::Instant::now() < until, "the request is not refused");
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
    }
}

#[test]
#[ignore = "cargo xtask test --long"]
fn a_sidecar_with_a_role_serves_hits() {
    let _turn = turn();
    registered();
    grant(NAMESPACE, Some("read"));
    apply(
        &pod(
            "web",
            &json!({"stator.dev/identity": "default", "stator.dev/dax-sidecar": "default"}),
        )
        .to_string(),
    );
    wait_condition("pod/web", "Ready", LIMIT);
    assert!(!get(&["pod/web"])["spec"].to_string().contains("AWS_SECRET_ACCESS_KEY"));
    let near = endpoints::loopback("web", 8111);
    await_answers(NAMESPACE, &near.url, "hit denied");
    grant(NAMESPACE, None);
    await_answers(NAMESPACE, &near.url, "denied denied denied");
    run(&mut kubectl(&["delete", "pod/web"]));
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn both_keys_work_during_a_rotation() {
    let _turn = turn();
    let store = endpoints::service("dynamodb", 8000);
    let applied = |more: &str| {
        apply(&format!("{}  {more}\n", include_str!("../../../../examples/access.yaml")));
        wait("the key", || is_settled(&["accesskey/partner"]));
        Client::new(&store.url, Some(key(NAMESPACE, "partner")))
    };
    let (old, new) = (applied(""), applied("revision: 1"));
    for client in [&new, &old] {
        client.call_until_ok("GetItem", &order(), LIMIT).await.unwrap();
    }
    applied("revision: 1\n  overlapSeconds: 0");
    await_refusal(&old).await;
    new.call_until_ok("GetItem", &order(), LIMIT).await.unwrap();
    wait_condition("role.stator.dev/reports", "Ready", LIMIT);
    run(&mut kubectl(&["delete", "accesskey/partner"]));
    await_refusal(&new).await;
    run(&mut kubectl(&["delete", "roles.stator.dev,policies.stator.dev", "--all"]));
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn operator_cache_and_pods_work_without_plain_text() {
    let _turn = turn();
    let namespace = Namespace::create("stator-e2e-tls", json!({}), &[]);
    let plain = || namespace.root("dynamodb", 8000);
    plain().call_until_ok("GetItem", &order(), LIMIT).await.unwrap();
    namespace.run(&[
        "patch",
        "storagecluster/default",
        "--type=merge",
        r#"--patch={"spec": {"tls": {"required": true}}}"#,
    ]);
    namespace.settled("storagecluster/default");
    namespace.root("dax", 8111).call_until_ok("UpdateItem", &order(), LIMIT).await.unwrap();
    // kube-proxy may not route to the restarted pod yet.
    await_refusal(&plain()).await;
    grant(namespace.0, Some("write"));
    namespace.apply(&pod("web", &json!({"stator.dev/identity": "default"})).to_string());
    await_answers(
        namespace.0,
        &format!("https://dynamodb.{}.svc.cluster.local:8000", namespace.0),
        "ok ok ok",
    );
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn an_encrypted_cluster_returns_after_the_loss_of_its_namespace() {
    let _turn = turn();
    let key: String = (0..32).map(|byte| format!("{byte:02x}")).collect();
    let master = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "master"}, "stringData": {"master.key": key}});
    let secrets = [backup_key(), master];
    let endpoint = std::env::var("STATOR_S3_ENDPOINT").unwrap();
    let backup = json!({"destination": "s3://backups/encrypted", "endpoint": endpoint, "secretName": secrets[0]["metadata"]["name"]});
    let mut spec = json!({"backup": backup, "encryption": {"secretName": "master"}});
    let encrypted =
        ["wait", "storagecluster/default", "--for=condition=Encrypted", "--timeout=120s"];
    let lost = Namespace::create("stator-e2e-encrypted", spec.clone(), &secrets);
    lost.run(&encrypted);
    let mut item = order()["Key"].clone();
    item["note"] = json!({"S": "confidential"});
    let put = json!({"TableName": "orders", "Item": item});
    lost.root("dynamodb", 8000).call_until_ok("PutItem", &put, LIMIT).await.unwrap();
    lost.declare("AccessKey", &json!({}));
    lost.declare("Backup", &json!({"backupName": "orders", "tableName": "orders"}));
    spec["restore"] = json!({"location": lost.run(&["get", "storagecluster/default", "--output=jsonpath={.status.backupLocation}"])});
    drop(lost);

    let back = Namespace::create("stator-e2e-encrypted", spec, &secrets);
    back.run(&encrypted);
    assert_eq!(
        back.root("dynamodb", 8000).call_until_ok("GetItem", &order(), LIMIT).await.unwrap()["Item"],
        item
    );
    back.declare("AccessKey", &json!({}));
}
