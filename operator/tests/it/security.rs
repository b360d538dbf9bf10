//! TLS and master keys of a running cluster.

use std::time::Duration;

use serde_json::{from_value, json};
use stator_kit::clock::WallClock as _;
use stator_operator::{
    children::secrets::member,
    names::StorageNames,
    plan::{encryption::EncryptionView, table_changes::ServiceIndex, tls::Bundle},
};

use crate::world::{DAX, PODS, SECRETS, SETS, STORAGE, TABLE, World};

impl World {
    fn template_has(&self, set: &str, text: &str) -> bool {
        self.api.get(&format!("{SETS}default-{set}")).unwrap()["spec"].to_string().contains(text)
    }

    /// Whether the nodes offer TLS, the cache uses it, and the nodes require it.
    fn tls(&self) -> [bool; 3] {
        [
            ("storage-a", "--api-tls-dir"),
            ("dax", "--upstream=https"),
            ("storage-a", "--require-tls"),
        ]
        .map(|(set, text)| self.template_has(set, text))
    }

    fn report_encryption(&self, state: &str) {
        self.database.change(|view| {
            view.encryption =
                Some(EncryptionView { state: state.to_owned(), ..EncryptionView::default() })
        });
    }

    fn bundle(&self, name: &str) -> Bundle {
        let secret = from_value(self.api.get(&format!("{SECRETS}{name}")).unwrap()).unwrap();
        let [authorities, certificate, key] =
            ["ca.crt", "tls.crt", "tls.key"].map(|key| member(&secret, key).unwrap());
        Bundle { authorities, certificate, key }
    }

    fn add_master_key(&self) {
        self.api.put(
            &format!("{SECRETS}master"),
            json!({"metadata": {}, "data": {"master.key": "a2V5"}}),
        );
    }
}

#[tokio::test]
async fn each_stage_of_tls_waits_for_the_pods_of_the_one_before() {
    let world = World::new();
    world.bring_up().await;
    let (offered, preferred) = ([true, false, false], [true, true, false]);
    for (tls, stages) in [
        (json!({"required": true}), [offered, preferred, [true; 3]]),
        (json!(null), [preferred, offered, [false; 3]]),
    ] {
        world.api.change(STORAGE, json!({"spec": {"tls": tls}}));
        for stage in stages {
            for _ in 0..4 {
                world.pass().await;
                assert_ne!(world.ready(STORAGE).0, "Synced");
            }
            assert_eq!(world.tls(), stage);
            world.kubernetes_catches_up();
        }
        world.database.endpoints.lock().clear();
        world.passes(2).await;
        assert_eq!(world.ready(STORAGE).0, "Synced");
        assert!(
            world
                .database
                .endpoints
                .lock()
                .iter()
                .all(|url| url.starts_with("https") != tls.is_null())
        );
    }
}

#[tokio::test]
async fn no_pod_gets_a_certificate_that_is_missing_or_for_other_hosts() {
    let world = World::new();
    world.bring_up().await;
    world.api.change(STORAGE, json!({"spec": {"tls": {"secretName": "default-dax-tls"}}}));
    world.passes(3).await;
    assert!(world.ready(STORAGE).1.contains("lacks the DNS name dynamodb.shop.svc"));
    for path in [STORAGE, DAX] {
        world.api.change(
            path,
            json!({"spec": {"tls": {"secretName": null, "issuerRef": {"name": "ca"}}}}),
        );
        world.passes(2).await;
        assert_eq!(world.ready(path).0, "TlsSecretNotUsable");
    }
    assert_eq!((world.tls(), world.api.paths("/certificates/").len()), ([false; 3], 2));
    world.api.put(
        &format!("{SECRETS}default-api-cert-manager"),
        world.api.get(&format!("{SECRETS}default-node-tls")).unwrap(),
    );
    world.passes(5).await;
    assert_eq!(world.ready(STORAGE).0, "Synced");
}

#[tokio::test]
async fn no_pod_restarts_without_its_master_key() {
    let world = World::new();
    world.bring_up().await;
    world.api.change(STORAGE, json!({"spec": {"encryption": {"secretName": "master"}}}));
    world.passes(2).await;
    assert_eq!(world.ready(STORAGE).0, "MasterKeyNotUsable");
    assert!(!world.template_has("storage-a", "--master-key-file"));
    world.add_master_key();
    world.report_encryption("On");
    world.passes(3).await;
    assert_eq!(world.condition(STORAGE, "Encrypted")["status"], "True");

    world.api.remove(&format!("{SECRETS}master"));
    for change in [json!({"image": "next"}), json!({"encryption": null})] {
        world.api.change(STORAGE, json!({"spec": change}));
        world.passes(6).await;
        assert_eq!(world.ready(STORAGE).0, "MasterKeyNotUsable");
        assert!(world.template_has("storage-a", "--master-key-file"));
    }
    assert_eq!(world.deleted(), [""; 0]);
    assert_eq!(world.api.get(&format!("{SECRETS}master")), None);
}

#[tokio::test]
async fn a_restore_waits_until_the_cluster_has_its_key() {
    let world = World::new();
    world.bring_up_with_backups().await;
    world.database.lose_everything("new");
    world.add_master_key();
    world.report_encryption("Waiting");
    world.api.change(STORAGE, json!({"spec": {"encryption": {"secretName": "master"}, "restore": {"location": "s3://bucket/old"}}}));
    world.passes(3).await;
    assert_eq!(world.ready(STORAGE).0, "Restoring");
    assert_eq!(world.database.restores().len(), 0);
    world.report_encryption("On");
    world.passes(2).await;
    assert_eq!(world.database.restores().len(), 1);
}

#[tokio::test]
async fn a_cluster_whose_secret_has_lost_the_key_in_use_is_degraded_and_restores_nothing() {
    let world = World::new();
    world.bring_up_with_backups().await;
    world.database.lose_everything("new");
    world.add_master_key();
    let said = json!({"state": "On", "problem": "a lacks the key", "lacksMasterKey": true});
    world.database.change(|view| view.encryption = from_value(said).unwrap());
    world.api.change(STORAGE, json!({"spec": {"encryption": {"secretName": "master"}, "restore": {"location": "s3://bucket/old"}}}));
    world.passes(3).await;
    let degraded = world.condition(STORAGE, "Degraded");
    assert_eq!([&degraded["status"], &degraded["reason"]], ["True", "MasterKeyNotUsable"]);
    assert!(degraded["message"].to_string().contains("-n shop --cluster default keys adopt"));
    assert_eq!(world.database.restores().len(), 0);
    world.report_encryption("On");
    world.passes(2).await;
    assert_eq!(world.database.restores().len(), 1);
}

#[tokio::test]
async fn the_key_of_an_unfinished_rollout_stays_unless_a_pod_serves_without_it() {
    let world = World::new();
    world.bring_up().await;
    world.add_master_key();
    world.report_encryption("Waiting");
    world.api.change(STORAGE, json!({"spec": {"encryption": {"secretName": "master"}}}));
    world.pass().await;
    assert_ne!(world.ready(STORAGE).0, "Synced");
    world.api.remove(&format!("{SECRETS}master"));
    for change in [json!({}), json!({"encryption": null})] {
        world.api.change(STORAGE, json!({"spec": change}));
        world.pass().await;
        assert!(world.template_has("storage-a", "--master-key-file"));
    }
    let containers = json!([{"name": "storage-node", "args": ["serve"]}]);
    world
        .api
        .change(&format!("{PODS}default-storage-a-0"), json!({"spec": {"containers": containers}}));
    world.pass().await;
    assert!(!world.template_has("storage-a", "--master-key-file"));
}

#[tokio::test]
async fn a_bad_certificate_is_refused_and_does_not_bar_the_way_to_plain_text() {
    let world = World::new();
    world.bring_up().await;
    world.api.change(STORAGE, json!({"spec": {"tls": {"required": true}}}));
    world.passes(9).await;
    assert_eq!(world.tls(), [true; 3]);
    let (names, now) = (StorageNames::new("default", "shop"), world.clock.now());
    let (good, other) = (world.bundle("default-api-tls"), world.bundle("default-node-tls"));
    for (bundle, time, why) in [
        (Bundle { key: other.key, ..good.clone() }, now, "KeyMismatch"),
        (Bundle { authorities: other.authorities, ..good.clone() }, now, "UnknownIssuer"),
        (good, now + Duration::from_secs(4_000_000_000), "expired"),
    ] {
        let error = bundle.check(&names, time).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
    world.api.change(&format!("{SECRETS}default-api-tls"), json!({"data": {"tls.key": "a2V5"}}));
    world.api.change(STORAGE, json!({"spec": {"tls": null}}));
    world.pass().await;
    assert_eq!(world.bundle("default-api-tls").check(&names, now), Ok(()));
}

#[tokio::test]
async fn every_name_of_a_key_converges() {
    for (before, name, after) in [
        ("other", "alias/b", "key of alias/b"),
        ("key of alias/b", "alias/b", "key of alias/b"),
        ("other", "arn:aws:kms:far:0:key/b", "key of arn:aws:kms:own:0:key/b"),
    ] {
        let world = World::new();
        world.bring_up().await;
        world.database.change_table("orders", |table| table.key_arn = Some(before.to_owned()));
        let sse = json!({"enabled": true, "sseType": "KMS", "kmsMasterKeyID": name});
        world.api.change(TABLE, json!({"spec": {"sseSpecification": sse}}));
        world.passes(2).await;
        assert_eq!(world.database.table("orders").unwrap().key_arn.unwrap(), after);
        assert_eq!(world.ready(TABLE).0, "Synced", "from {before} to {name}");
    }
}

#[tokio::test]
async fn a_resource_policy_does_not_wait_for_a_backfill() {
    let world = World::new();
    world.bring_up().await;
    world.api.change(TABLE, json!({"spec": {"resourcePolicy": "{}"}}));
    for status in ["ACTIVE", "UPDATING"] {
        world.database.change_table("orders", |table| {
            (table.status, table.policy) = (status.to_owned(), Some(String::new()));
            table.global_secondary_indexes =
                vec![ServiceIndex { status: "CREATING".to_owned(), ..ServiceIndex::default() }];
        });
        world.pass().await;
        assert_eq!(world.database.table("orders").unwrap().policy.unwrap(), "{}");
    }
}
