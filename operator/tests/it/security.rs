//! TLS and master keys of a running cluster.

use serde_json::json;
use stator_operator::plan::encryption::EncryptionView;

use crate::world::{DAX, SECRETS, SETS, STORAGE, World};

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
