//! Triggers, migrations and gateways, from their creation to their deletion.

use std::time::Duration;

use jiff::Timestamp;
use serde_json::{Value, from_value, json};
use stator_kit::clock::WallClock as _;
use stator_operator::controller::{
    access::reconcile_access, migration::reconcile_migration, rest_gateway::reconcile_gateway,
    trigger::reconcile_trigger,
};

use crate::{
    fake_state::FakeState,
    world::{PODS, SECRETS, SETS, STORAGE, TABLE, World},
};

const TRIGGER: &str = "/apis/stator.dev/v1alpha1/namespaces/shop/triggers/audit";
const MIGRATION: &str = "/apis/stator.dev/v1alpha1/namespaces/shop/migrations/move";
const GATEWAY: &str = "/apis/stator.dev/v1alpha1/namespaces/shop/restgateways/web";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/shop/deployments/";
const ORDERS: &str = "arn:aws:dynamodb:us-east-1:000000000000:table/orders";

async fn world() -> World {
    let world = World::new();
    world.bring_up().await;
    let resources = json!([{"name": "triggers"}, {"name": "migrations"}]);
    world.api.put("/apis/stator.dev/v1alpha1", json!({"metadata": {}, "resources": resources}));
    world.api.put(
        "/.well-known/openid-configuration",
        json!({"metadata": {}, "issuer": "https://issuer"}),
    );
    world.api.put("/openid/v1/jwks", json!({"metadata": {}, "keys": []}));
    let data = json!({"AWS_ACCESS_KEY_ID": "YQ==", "AWS_SECRET_ACCESS_KEY": "Yg=="});
    let metadata = json!({"name": "key", "namespace": "shop"});
    world.api.put(&format!("{SECRETS}key"), json!({"metadata": metadata, "data": data}));
    world.allow_secret(true);
    world
}

async fn world_with_trigger() -> World {
    let world = world().await;
    let target = json!({"http": {"url": "http://app", "headersSecretName": "key"}});
    world.apply(TRIGGER, "Trigger", json!({"table": "orders", "target": target}));
    assert_eq!(world.settle(TRIGGER).await, "StreamNotEnabled");
    world.api.change(TABLE, json!({"status": {"latestStreamARN": "stream"}}));
    assert_eq!(world.settle(TRIGGER).await, "Starting");
    world.trigger_reports();
    assert_eq!(world.settle(TRIGGER).await, "Synced");
    world
}

impl World {
    /// Runs the controllers of workers and of access, with pods that start at once. Returns the reason of the object.
    async fn settle(&self, path: &str) -> Value {
        for _ in 0..3 {
            if let Some(object) = self.api.get(TRIGGER) {
                Box::pin(reconcile_trigger(&from_value(object).unwrap(), &self.context))
                    .await
                    .unwrap();
            }
            if let Some(object) = self.api.get(MIGRATION) {
                Box::pin(reconcile_migration(&from_value(object).unwrap(), &self.context))
                    .await
                    .unwrap();
            }
            if let Some(object) = self.api.get(GATEWAY) {
                Box::pin(reconcile_gateway(&from_value(object).unwrap(), &self.context))
                    .await
                    .unwrap();
            }
            Box::pin(reconcile_access("shop", &self.context)).await.unwrap();
            for path in self.api.paths(DEPLOYMENTS) {
                let generation = self.api.get(&path).unwrap()["metadata"]["generation"].clone();
                let status = json!({"observedGeneration": generation, "replicas": 1, "updatedReplicas": 1, "readyReplicas": 1});
                self.api.change(&path, json!({"status": status}));
            }
        }
        self.api.get(path).map_or(Value::Null, |_| self.ready(path).0)
    }

    fn allow_secret(&self, is_allowed: bool) {
        let labels = json!({"stator.dev/worker-secret": is_allowed.to_string()});
        self.api.change(&format!("{SECRETS}key"), json!({"metadata": {"labels": labels}}));
    }

    fn write_entry(&self, state: &FakeState, (consumer, name): (&str, &str), mut entry: Value) {
        entry["updatedAt"] = json!(Timestamp::try_from(self.clock.now()).unwrap().to_string());
        let key = (consumer.to_owned(), name.to_owned());
        state.0.lock().get_or_insert_default().insert(key, entry.to_string());
    }

    fn trigger_reports(&self) {
        let entry = json!({"paused": false, "lagMillis": 0, "counts": {"delivered": 3}});
        self.write_entry(&self.database.consumers, ("trigger/shop.audit", "status"), entry);
    }

    /// The statements of a worker's role.
    fn statements(&self, role: &str) -> Option<Value> {
        let role = self
            .database
            .iam
            .0
            .lock()
            .entities
            .get(&format!("role/stator-operator/{role}"))?
            .clone();
        Some(serde_json::from_str::<Value>(&role.inline["worker"]).unwrap()["Statement"].clone())
    }

    fn begin_deletion(&self, path: &str) {
        self.api.change(path, json!({"metadata": {"deletionTimestamp": "2026-01-02T00:00:00Z"}}));
    }
}

fn consumers(state: &FakeState) -> Vec<String> {
    state.0.lock().iter().flatten().map(|((consumer, _), _)| consumer.clone()).collect()
}

#[tokio::test]
async fn a_trigger_has_a_narrow_role_and_causes_no_writes_while_it_is_idle() {
    let world = world_with_trigger().await;
    let statements = world.statements("trigger_shop.audit").unwrap();
    let actions = ["dynamodb:DescribeTable", "dynamodb:DescribeTimeToLive"];
    assert_eq!(statements[0], json!({"Effect": "Allow", "Action": actions, "Resource": ORDERS}));
    assert_eq!(statements[1]["Resource"], format!("{ORDERS}/stream/*"));
    let own =
        json!({"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": ["trigger/shop.audit"]}});
    assert_eq!(statements[3]["Condition"], own);
    assert_eq!(world.api.get(TRIGGER).unwrap()["status"]["counts"]["delivered"], 3);

    world.api.take_writes();
    world.clock.advance(Duration::from_secs(600));
    world.trigger_reports();
    world.settle(TRIGGER).await;
    assert_eq!(world.api.take_writes(), [""; 0]);
    world.clock.advance(Duration::from_secs(61));
    assert_eq!(world.settle(TRIGGER).await, "StatusUnknown");
}

#[tokio::test]
async fn workers_stop_when_their_secret_loses_its_label_and_while_the_cluster_hibernates() {
    let world = world_with_trigger().await;
    world.allow_secret(false);
    assert_eq!(world.settle(TRIGGER).await, "SecretNotAllowed");
    assert!(world.ready(TRIGGER).1.contains("kubectl label secret key --namespace shop"));
    assert_eq!(world.api.paths(DEPLOYMENTS), [""; 0]);
    world.allow_secret(true);
    assert_eq!(world.settle(TRIGGER).await, "Synced");

    world.api.change(STORAGE, json!({"status": {"hibernatingSince": "2026-01-02T00:00:00Z"}}));
    assert_eq!(world.settle(TRIGGER).await, "Hibernated");
    assert_eq!(world.api.paths(DEPLOYMENTS), [""; 0]);
}

#[tokio::test]
async fn a_deleted_trigger_loses_its_workers_then_its_state_then_its_role() {
    let world = world_with_trigger().await;
    let state = &world.database.consumers;
    world.write_entry(state, ("trigger/other", "status"), json!({}));
    let pod = format!("{PODS}worker");
    world.api.put(
        &pod,
        json!({"metadata": {"name": "worker", "labels": {"stator.dev/trigger": "audit"}}}),
    );
    world.api.remove(TABLE);
    world.begin_deletion(TRIGGER);
    assert_eq!(world.settle(TRIGGER).await, "Deleting");
    assert_eq!((world.api.paths(DEPLOYMENTS).len(), consumers(state).len()), (0, 2));
    world.api.remove(&pod);
    assert_eq!(world.settle(TRIGGER).await, Value::Null);
    assert_eq!(consumers(state), ["trigger/other"]);
    assert_eq!(world.statements("trigger_shop.audit"), None);
}

#[tokio::test]
async fn a_trigger_does_not_hold_up_a_namespace_whose_cluster_is_gone() {
    let world = world_with_trigger().await;
    world.api.remove(STORAGE);
    world.begin_deletion(TRIGGER);
    assert_eq!(world.settle(TRIGGER).await, Value::Null);
    assert!(world.api.event_reasons().contains(&"StateNotDeleted".to_owned()));
}

#[tokio::test]
async fn a_migration_keeps_its_state_in_its_target_and_leaves_its_table() {
    for side in ["source", "target"] {
        let world = world().await;
        let remote = json!({"endpoint": "https://db.example.com", "region": "eu", "credentialsSecretName": "key"});
        world.apply(MIGRATION, "Migration", json!({"tableName": "orders", side: remote}));
        assert_eq!(world.settle(MIGRATION).await, "Starting");
        let is_inbound = side == "source";
        let policy = world.statements("migration_shop.move").unwrap().to_string();
        for (word, expected) in
            [("PutItem", is_inbound), ("GetRecords", !is_inbound), ("DeleteTable", false)]
        {
            assert_eq!(policy.contains(word), expected, "{policy}");
        }
        let database = &world.database;
        assert_eq!(database.consumers.0.lock().is_some(), is_inbound);
        let state = if is_inbound { &database.consumers } else { &database.remote_consumers };
        for (phase, reason) in [("ReadyToSwitch", "ReadyToSwitch"), ("Done", "Synced")] {
            world.write_entry(state, ("migration/shop.move", "progress"), json!({"phase": phase}));
            assert_eq!(world.settle(MIGRATION).await, reason);
        }
        world.begin_deletion(MIGRATION);
        assert_eq!(world.settle(MIGRATION).await, Value::Null);
        assert_eq!((consumers(state).len(), world.statements("migration_shop.move")), (0, None));
        assert!(database.table("orders").is_some());
    }
}

#[tokio::test]
async fn a_worker_that_waits_for_its_database_says_so() {
    let world = world_with_trigger().await;
    let deployment = world.api.paths(DEPLOYMENTS).remove(0);
    world.api.change(&deployment, json!({"status": {"readyReplicas": 0}}));
    let now = Timestamp::try_from(world.clock.now()).unwrap();
    let container = json!({"name": "worker", "state": {"running": {"startedAt": now.to_string()}}});
    let pod = json!({
        "metadata": {"name": "worker", "labels": {"stator.dev/trigger": "audit"}},
        "status": {"podIP": "10.0.0.7", "containerStatuses": [container]},
    });
    world.api.put(&format!("{PODS}worker"), pod);
    let why = "waiting for the database: http://db does not answer";
    world.database.probes.lock().insert("10.0.0.7:9093".to_owned(), Ok(why.to_owned()));
    for (seconds, reason, is_degraded) in
        [(1, "Starting", false), (10, "WorkerNotReady", false), (60, "WorkerNotReady", true)]
    {
        world.clock.advance(Duration::from_secs(seconds));
        let trigger = from_value(world.api.get(TRIGGER).unwrap()).unwrap();
        Box::pin(reconcile_trigger(&trigger, &world.context)).await.unwrap();
        world.check(TRIGGER, reason, is_degraded);
    }
    assert_eq!(world.ready(TRIGGER).1, format!("worker: {why}"));
}

#[tokio::test]
async fn a_trigger_is_degraded_while_its_cluster_stays_down() {
    let world = world_with_trigger().await;
    world.lose_the_storage_pods().await;
    // The database of these tests has no streams.
    world.api.change(TABLE, json!({"status": {"latestStreamARN": "stream"}}));
    world.settle(TRIGGER).await;
    world.check(TRIGGER, "WaitingForStorageCluster", true);
}

#[tokio::test]
async fn a_gateway_runs_without_an_identity_once_its_routes_are_valid() {
    let world = world().await;
    for (table, index, reason) in [
        ("other", None, "TableNotFound"),
        ("orders", Some("other"), "InvalidRoute"),
        ("orders", None, "Synced"),
    ] {
        assert!(world.api.paths(DEPLOYMENTS).is_empty());
        let route = json!({"path": "/orders", "table": table, "index": index, "methods": ["GET"]});
        world.apply(
            GATEWAY,
            "RestGateway",
            json!({"roleArn": "arn:aws:iam::000000000000:role/user", "routes": [route]}),
        );
        assert_eq!(world.settle(GATEWAY).await, reason);
    }
    let deployment = world.api.get(&format!("{DEPLOYMENTS}web-gateway")).unwrap();
    let pod = &deployment["spec"]["template"]["spec"];
    assert_eq!(pod["automountServiceAccountToken"], false);
    for identity in ["AWS_trigger_shop.audit_ARN", "AWS_ACCESS_KEY_ID", "serviceAccountToken"] {
        assert!(!pod.to_string().contains(identity), "{pod}");
    }
}

/// Returns the metadata that `kubectl apply` leaves for a manifest with `spec`.
fn applied(spec: &Value) -> Value {
    let manifest = json!({"spec": spec}).to_string();
    json!({"annotations": {"kubectl.kubernetes.io/last-applied-configuration": manifest}})
}

#[tokio::test]
async fn a_route_whose_attributes_have_no_value_shows_no_more_than_before() {
    let world = world().await;
    let spec = |attributes: Option<Value>| {
        let mut route = json!({"path": "/orders", "table": "orders", "methods": ["GET"]});
        route.as_object_mut().unwrap().extend(attributes.map(|it| ("attributes".to_owned(), it)));
        json!({"roleArn": "arn:aws:iam::000000000000:role/user", "routes": [route]})
    };
    let hides = || {
        let deployment = world.api.get(&format!("{DEPLOYMENTS}web-gateway")).unwrap();
        deployment.to_string().contains("title")
    };
    world.apply(GATEWAY, "RestGateway", spec(Some(Value::Null)));
    assert_eq!(world.settle(GATEWAY).await, "InvalidRoute");
    assert!(world.api.paths(DEPLOYMENTS).is_empty());

    world.api.change(GATEWAY, json!({"spec": spec(Some(json!(["title"])))}));
    assert_eq!(world.settle(GATEWAY).await, "Synced");
    let patched = json!({"metadata": applied(&spec(Some(Value::Null))), "spec": spec(None)});
    world.api.change(GATEWAY, patched);
    assert_eq!(world.settle(GATEWAY).await, "InvalidRoute");
    assert!(hides());

    world.api.change(GATEWAY, json!({"metadata": applied(&spec(None))}));
    assert_eq!(world.settle(GATEWAY).await, "Synced");
    assert!(!hides());
}

#[tokio::test]
async fn a_trigger_whose_filters_have_no_value_delivers_nothing() {
    let world = world_with_trigger().await;
    world.api.change(TRIGGER, json!({"metadata": applied(&json!({"filterCriteria": null}))}));
    assert_eq!(world.settle(TRIGGER).await, "InvalidSpec");
    assert!(world.api.paths(DEPLOYMENTS).is_empty());
}

#[tokio::test]
async fn manifests_alone_give_a_gateway_its_provider_and_its_role() {
    let world = world().await;
    world.api.change("/apis/stator.dev/v1alpha1", json!({"resources": [{"name": "roles"}]}));
    let text = include_str!("../../../examples/session-app/todo/declared.yaml");
    let specs = Vec::from_iter(
        text.split("\n---\n")
            .map(|document| stator_yaml::from_str::<Value>(document).unwrap()["spec"].take()),
    );
    let [cluster, table, role, gateway] = specs.try_into().unwrap();
    world.apply(&TABLE.replace("orders", "todos"), "Table", table);
    world.apply(GATEWAY, "RestGateway", gateway);
    world.api.change(GATEWAY, json!({"spec": {"scheduling": {"nodeSelector": {"pool": "web"}}}}));
    assert_eq!(world.settle(GATEWAY).await, "WaitingForRole");
    world.api.change(STORAGE, json!({"spec": cluster}));
    world.apply(&TABLE.replace("tables/orders", "roles/todo-user"), "Role", role);
    world.pass().await;
    assert_eq!(world.settle(GATEWAY).await, "Synced");
    let pod = &world.api.get(&format!("{DEPLOYMENTS}web-gateway")).unwrap()["spec"]["template"];
    assert!(pod.to_string().contains(":role/stator-operator/todo-user"), "{pod}");
    assert_eq!(pod["spec"]["nodeSelector"]["pool"], "web");
    let nodes = world.api.get(&format!("{SETS}default-storage-a")).unwrap().to_string();
    assert!(nodes.contains(r#"{"name":"STATOR_OIDC_ISSUERS","value":"https://login.example"}"#));

    let provider = "oidc-provider/login.example";
    let declare = async |providers: Value| {
        world.api.change(STORAGE, json!({"spec": {"identityProviders": providers}}));
        world.settle(GATEWAY).await;
        world.entity(provider).map(|it| Vec::from_iter(it.audiences))
    };
    let url = "https://login.example";
    assert_eq!(declare(json!([{"url": url, "clientIDs": ["a", "b"]}])).await.unwrap(), ["a", "b"]);
    declare(json!([{"url": url, "clientIDs": ["a"], "keys": "given"}])).await;
    assert_eq!(world.database.iam.0.lock().calls.last().unwrap().parameters["Keys"], "given");
    // No manifest adds an audience to the API server's provider, which would admit the tokens of other clusters.
    assert_eq!(declare(json!([{"url": "https://issuer", "clientIDs": ["a"]}])).await, None);
    assert!(!world.entity("oidc-provider/issuer").unwrap().audiences.contains("a"));
}

#[tokio::test]
async fn only_a_trigger_that_writes_parquet_may_scan() {
    let world = world_with_trigger().await;
    let may_scan =
        || world.statements("trigger_shop.audit").unwrap().to_string().contains("dynamodb:Scan");
    assert!(!may_scan());
    let files = json!({"url": "s3://lake", "credentialsSecretName": "key", "format": "PARQUET"});
    world.api.change(TRIGGER, json!({"spec": {"target": {"http": null, "files": files}}}));
    world.settle(TRIGGER).await;
    assert!(may_scan());
}
