//! Grants, roles, policies and access keys.

use std::time::Duration;

use serde_json::{Value, from_value, json};
use stator_kit::clock::WallClock as _;
use stator_operator::{
    children::secrets::KeyPair,
    controller::{
        Context, Scope,
        access::{pods::Told, reconcile_access},
    },
    plan::access::Settings,
    webhook::{Webhook, lookups::look_up},
};

use crate::world::{PODS, SECRETS, STORAGE, TABLE, World};

pub(crate) const GROUP: &str = "/apis/stator.dev/v1alpha1";
const DISCOVERY: &str = "/.well-known/openid-configuration";
const JWKS: &str = "/openid/v1/jwks";
pub(crate) const WEB: &str = "role/stator-operator/serviceaccount_web";
pub(crate) const USER: &str = "user/stator-operator/accesskey_ci";

pub(crate) async fn world() -> World {
    let world = World::new();
    world.bring_up().await;
    world.serve_discovery();
    world
}

impl World {
    /// Lets the API server list the kinds for access, and the keys of its issuer.
    pub(crate) fn serve_discovery(&self) {
        self.api.put(GROUP, json!({"metadata": {}, "resources": [{"name": "roles"}, {"name": "policies"}, {"name": "accesskeys"}]}));
        self.api.put(DISCOVERY, json!({"metadata": {}, "issuer": "https://issuer"}));
        self.api.put(JWKS, json!({"metadata": {}, "keys": ["first"]}));
    }

    pub(crate) async fn access_pass(&self) {
        self.a_moment_passes();
        self.database.iam.0.lock().now = self.clock.now().try_into().unwrap();
        Box::pin(reconcile_access("shop", &self.context)).await.unwrap();
    }

    pub(crate) async fn grant(&self, level: Option<&str>) {
        let access = level.map(|level| json!([{"serviceAccount": "web", "level": level}]));
        self.api.change(TABLE, json!({"spec": {"stator": {"access": access}}}));
        self.access_pass().await;
        self.pass().await;
    }

    pub(crate) async fn declare(&self, path: &str, kind: &str, spec: Value) -> String {
        let path = self.apply(&format!("{GROUP}/namespaces/shop/{path}"), kind, spec);
        self.access_pass().await;
        path
    }

    pub(crate) fn entity(&self, key: &str) -> Option<Settings> {
        self.database.iam.0.lock().entities.get(key).cloned()
    }

    fn valid_keys(&self) -> Vec<String> {
        self.entity(USER).unwrap().keys.into_iter().map(|key| key.id).collect()
    }

    fn published_key(&self) -> String {
        KeyPair::from_secret(&from_value(self.api.get(&format!("{SECRETS}ci")).unwrap()).unwrap())
            .unwrap()
            .id
    }
}

#[tokio::test]
async fn a_cluster_without_access_objects_is_left_alone() {
    let world = world().await;
    world.api.take_writes();
    world.access_pass().await;
    assert_eq!(world.api.take_writes(), [""; 0]);
    assert_eq!(world.database.iam.0.lock().calls, []);
}

#[tokio::test]
async fn a_table_grants_and_revokes_without_the_new_definitions() {
    let world = world().await;
    world.api.change(GROUP, json!({"resources": []}));
    world.grant(Some("write")).await;
    assert_eq!(world.ready(TABLE).0, "Synced");
    let role = world.entity(WEB).unwrap();
    let statement =
        |text: &str| serde_json::from_str::<Value>(text).unwrap()["Statement"][0].clone();
    let trusted = json!({"issuer:aud": "stator.dev/shop/default", "issuer:sub": ["system:serviceaccount:shop:web"]});
    assert_eq!(statement(&role.document.unwrap())["Condition"], json!({"StringEquals": trusted}));
    let arn = "arn:aws:dynamodb:us-east-1:000000000000:table/orders";
    assert_eq!(statement(&role.inline["read"])["Resource"], json!([arn, format!("{arn}/*")]));
    assert!(role.inline["write"].contains("PutItem") && !role.inline["read"].contains("PutItem"));

    world.api.change(JWKS, json!({"keys": ["second"]}));
    world.api.take_writes();
    world.access_pass().await;
    assert_eq!(world.api.take_writes(), [""; 0]);
    assert!(
        world.database.iam.0.lock().calls.last().unwrap().parameters["Keys"].contains("second")
    );

    // Revocations do not depend on the issuer.
    world.api.remove(DISCOVERY);
    world.grant(Some("read")).await;
    assert_eq!(world.ready(TABLE).0, "IssuerNotUsable");
    assert!(!world.entity(WEB).unwrap().inline.contains_key("write"));
    world.grant(None).await;
    assert!(world.entity(WEB).unwrap().inline.is_empty());
    world.clock.advance(Duration::from_secs(3600));
    world.access_pass().await;
    assert!(world.entity(WEB).is_none());
    assert!(world.entity("oidc-provider/issuer").is_some());
}

#[tokio::test]
async fn a_role_waits_for_its_policy_and_loses_it_with_the_object() {
    let world = world().await;
    let spec = json!({"name": "r", "policyRefs": [{"from": {"name": "p"}}], "stator": {"serviceAccounts": ["web"]}});
    let role = world.declare("roles/r", "Role", spec.clone()).await;
    let policy = world.declare("policies/p", "Policy", json!({"policyDocument": "broken"})).await;
    assert_eq!([world.ready(&role).0, world.ready(&policy).0], ["PolicyNotFound", "Refused"]);
    assert!(world.entity("role/stator-operator/r").is_none());
    world.api.change(&policy, json!({"spec": {"policyDocument": "{}"}}));
    let second = world.declare("roles/second", "Role", spec).await;
    assert_eq!([world.ready(&role).0, world.ready(&second).0], ["Synced", "NameTaken"]);

    let attached = world.entity("role/stator-operator/r").unwrap().attached;
    world
        .database
        .iam
        .0
        .lock()
        .entities
        .insert("user/foreign".to_owned(), Settings { attached, ..Settings::default() });
    world.api.remove(&policy);
    world.access_pass().await;
    assert!(world.entity("role/stator-operator/r").unwrap().attached.is_empty());
    assert!(world.entity("policy/stator-operator/p").unwrap().document.unwrap().contains("Deny"));
    assert!(world.api.event_reasons().contains(&"NotDeleted".to_owned()));
    world.database.iam.0.lock().entities.remove("user/foreign").unwrap();
    world.access_pass().await;
    assert!(world.entity("policy/stator-operator/p").is_none());

    world.api.remove(STORAGE);
    world.access_pass().await;
    assert_eq!(world.ready(&role).0, "StorageClusterNotFound");
}

#[tokio::test]
async fn foreign_entities_and_secrets_stay_as_they_are() {
    let world = world().await;
    for key in ["role/serviceaccount_web", "oidc-provider/issuer"] {
        world.database.iam.0.lock().entities.insert(key.to_owned(), Settings::default());
    }
    world.grant(Some("write")).await;
    assert_eq!(world.ready(TABLE).0, "NameTaken");
    world.grant(None).await;
    let calls = world.database.iam.0.lock().calls.clone();
    assert!(
        calls.iter().all(|call| ["List", "Get", "CreateRole"]
            .iter()
            .any(|verb| call.action.starts_with(verb))),
        "{calls:?}"
    );

    let root = world.api.get(&format!("{SECRETS}default-root"));
    let key = world.declare("accesskeys/default-root", "AccessKey", json!({})).await;
    assert_eq!(world.ready(&key).0, "NameTaken");
    assert_eq!(world.api.get(&format!("{SECRETS}default-root")), root);
}

#[tokio::test]
async fn a_key_rotates_through_faults_and_ends_with_its_object() {
    let world = world().await;
    let key = world.declare("accesskeys/ci", "AccessKey", json!({})).await;
    let (first, pod) = (world.published_key(), format!("{PODS}job"));
    let containers = json!([{"name": "job", "envFrom": [{"secretRef": {"name": "ci"}}]}]);
    world.api.put(&pod, json!({"metadata": {"name": "job", "creationTimestamp": "2000-01-01T00:00:00Z"}, "spec": {"containers": containers}}));

    world.api.change(&key, json!({"spec": {"revision": 1}}));
    world.api.refuse(Some(("/secrets/", "quota")));
    world.access_pass().await;
    assert_eq!(world.ready(&key).0, "ApplyFailed");
    world.api.refuse(None);
    world.access_pass().await;
    let second = world.published_key();
    world.clock.advance(Duration::from_secs(90_000));
    world.access_pass().await;
    assert_eq!(world.valid_keys(), [first, second.clone()]);
    assert_eq!(world.ready(&key).0, "Rotating");
    world.api.remove(&pod);
    world.access_pass().await;
    assert_eq!(world.valid_keys(), [second.as_str()]);

    world.api.remove(&format!("{SECRETS}ci"));
    world.access_pass().await;
    let third = world.published_key();
    assert_eq!(world.valid_keys(), [second, third.clone()]);

    // Deleted and created again while the operator was away.
    world.declare("accesskeys/ci", "AccessKey", json!({})).await;
    assert_ne!(world.published_key(), third);
    assert_eq!(world.valid_keys(), [world.published_key()]);
    world.api.remove(&key);
    world.access_pass().await;
    assert!(world.entity(USER).is_none());
}

#[tokio::test]
async fn the_webhook_sees_variables_from_secrets_and_roles_at_aws() {
    let world = World::new();
    let pod = from_value(json!({
        "metadata": {"annotations": {"stator.dev/identity": "default"}},
        "spec": {"containers": [{"name": "app", "envFrom": [{"prefix": "AWS_", "secretRef": {"name": "own"}}]}]},
    })).unwrap();
    let look =
        || Box::pin(look_up(&pod, "shop", &world.context.kubernetes, &world.context.defaults));
    assert!(look().await.unwrap_err().contains("create own"));
    world.api.put(&format!("{SECRETS}own"), json!({"metadata": {}, "data": {"REGION": ""}}));
    world.api.put(
        "/api/v1/namespaces/shop/serviceaccounts/default",
        json!({"metadata": {"annotations": {"eks.amazonaws.com/role-arn": "x"}}}),
    );
    let found = look().await.unwrap();
    assert!(found.has_aws_role && found.inherited["app"].contains("AWS_REGION"));
}

#[tokio::test]
async fn a_user_is_denied_everything_while_a_policy_is_missing_or_refused() {
    let world = world().await;
    let refs = |name: &str| json!([{"from": {"name": name}}]);
    let key =
        world.declare("accesskeys/ci", "AccessKey", json!({"inlinePolicies": {"own": "{}"}})).await;
    world.api.change(&key, json!({"spec": {"policyRefs": refs("deny")}}));
    world.declare("policies/deny", "Policy", json!({"policyDocument": "{}"})).await;
    assert!(!format!("{:?}", world.database.iam.0.lock().calls).contains("deny-all"));

    let narrow = r#"{"Id":"narrow"}"#;
    for (policy, own, reason) in [
        ("typo", narrow, "PolicyNotFound"),
        ("deny", narrow, "Synced"),
        ("deny", "broken", "Refused"),
        ("deny", "{}", "Synced"),
    ] {
        world.api.change(
            &key,
            json!({"spec": {"policyRefs": refs(policy), "inlinePolicies": {"own": own}}}),
        );
        world.access_pass().await;
        assert_eq!(world.ready(&key).0, reason);
        let user = world.entity(USER).unwrap();
        if reason == "Synced" {
            assert_eq!(
                (user.attached.len(), user.inline.len(), user.inline["own"].as_str()),
                (1, 1, own)
            );
        } else {
            assert!(user.inline["stator-operator-deny-all"].contains("Deny"));
        }
    }
}

#[tokio::test]
async fn a_trust_policy_admits_no_other_namespace() {
    let world = world().await;
    let allow = json!({"Effect": "Allow"});
    for statement in [json!([allow]), allow.clone()] {
        let spec = json!({"assumeRolePolicyDocument": json!({"Statement": statement}).to_string()});
        world.declare("roles/r", "Role", spec).await;
        let trust = world.entity("role/stator-operator/r").unwrap().document.unwrap();
        let statements = &serde_json::from_str::<Value>(&trust).unwrap()["Statement"];
        assert_eq!((&statements[0], &statements[1]["Effect"]), (&allow, &json!("Deny")));
        assert_eq!(
            statements[1]["Condition"],
            json!({"StringNotLike": {"issuer:sub": "system:serviceaccount:shop:*"}})
        );
        world.api.change(DISCOVERY, json!({"issuer": null}));
    }
}

/// The webhook's answer about a pod of the service account `web`.
async fn admission(world: &World, annotations: Value) -> Value {
    let answer = review(world, "shop", annotations).await;
    assert_eq!(answer["allowed"], true, "{answer}");
    answer
}

/// The same in any namespace, also if the pod is refused.
pub(crate) async fn review(world: &World, namespace: &str, annotations: Value) -> Value {
    let kind = json!({"group": "", "version": "v1", "kind": "Pod"});
    let spec = json!({"serviceAccountName": "web", "containers": [{"name": "app"}]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"annotations": annotations}, "spec": spec});
    let review = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": {
        "uid": "u", "kind": kind, "resource": {"group": "", "version": "v1", "resource": "pods"},
        "namespace": namespace, "operation": "CREATE", "userInfo": {}, "dryRun": false, "object": pod,
    }});
    let Context { kubernetes, defaults, metrics, .. } = &world.context;
    let webhook = Webhook::new(kubernetes.clone(), defaults.clone(), metrics.clone());
    let answer = Box::pin(webhook.review(review.to_string().as_bytes())).await;
    json!(answer)["response"].clone()
}

#[tokio::test]
async fn a_pod_without_a_grant_is_admitted_with_a_warning_that_names_it() {
    let world = world().await;
    let plain = json!({"stator.dev/identity": "default"});
    let with_role = json!({"stator.dev/identity": "default", "stator.dev/role": "reports"});
    let check = async |annotations: &Value, words: Option<&str>| {
        let answer = admission(&world, annotations.clone()).await;
        let warning = answer["warnings"][0].as_str();
        assert_eq!(warning.is_some(), words.is_some(), "{warning:?}");
        assert!(warning.unwrap_or_default().contains(words.unwrap_or_default()), "{warning:?}");
        let patch = String::from_utf8(from_value(answer["patch"].clone()).unwrap()).unwrap();
        assert_eq!(patch.contains("lacks-grant"), words.is_some(), "{patch}");
    };
    let remedy =
        "add {serviceAccount: web, level: read} to spec.stator.access of a Table, such as orders";
    check(&plain, Some(remedy)).await;
    world.grant(Some("read")).await;
    check(&plain, None).await;
    let mistyped = "no Table uses StorageCluster blue; check the pod's annotation, because the Tables of this namespace use default";
    check(&json!({"stator.dev/identity": "blue"}), Some(mistyped)).await;

    check(&with_role, Some("no Role has the IAM name reports")).await;
    let spec = |account: &str| json!({"name": "reports", "stator": {"serviceAccounts": [account]}});
    world.declare("roles/r", "Role", spec("other")).await;
    check(&with_role, Some("add it to spec.stator.serviceAccounts of Role r")).await;
    world.declare("roles/r", "Role", spec("web")).await;
    check(&with_role, None).await;
    world.grant(None).await;
    check(&plain, Some("stator.dev/role: reports")).await;
}

#[tokio::test]
async fn a_pod_without_a_grant_gets_an_event_that_names_it() {
    let world = world().await;
    let path = format!("{PODS}web-1");
    let metadata = json!({
        "name": "web-1", "namespace": "shop",
        "annotations": {"stator.dev/identity": "default"}, "labels": {"stator.dev/lacks-grant": "true"},
    });
    let spec = json!({"serviceAccountName": "web", "containers": []});
    world.api.put(&path, json!({"metadata": metadata, "spec": spec}));
    let mut told = Told::default();
    for (minutes, warnings) in [(0, 1), (1, 1), (30, 2)] {
        world.clock.advance(Duration::from_secs(60 * minutes));
        Box::pin(told.tell_pods(&Scope::All, &world.context)).await.unwrap();
        assert_eq!(world.api.warnings().len(), warnings);
    }
    let [pod, reason, note] = world.api.warnings().remove(0);
    assert_eq!([pod, reason], ["web-1", "GrantMissing"]);
    assert!(note.starts_with("service account web has no grant"), "{note}");

    world.grant(Some("read")).await;
    Box::pin(told.tell_pods(&Scope::All, &world.context)).await.unwrap();
    assert_eq!(world.api.event_reasons().last().unwrap(), "Granted");
    assert_eq!(world.api.get(&path).unwrap()["metadata"]["labels"], json!({}));
    world.api.take_writes();
    Box::pin(told.tell_pods(&Scope::All, &world.context)).await.unwrap();
    assert_eq!(world.api.take_writes(), [""; 0]);
}

#[tokio::test]
async fn a_sidecar_gets_the_resources_of_its_annotations_and_true_gets_a_warning() {
    let world = world().await;
    let annotations = json!({
        "stator.dev/dax-sidecar": "true",
        "stator.dev/dax-sidecar-cpu-limit": "1", "stator.dev/dax-sidecar-memory-limit": "256Mi",
    });
    let answer = admission(&world, annotations).await;
    assert!(answer["warnings"][0].as_str().unwrap().contains("name of a DaxCluster"), "{answer}");
    let patch: Vec<u8> = from_value(answer["patch"].clone()).unwrap();
    let patch: Value = serde_json::from_slice(&patch).unwrap();
    let resources = json!({"requests": {"cpu": "10m", "memory": "112Mi"}, "limits": {"cpu": "1", "memory": "256Mi"}});
    assert_eq!(patch[0]["value"][0]["resources"], resources);
}
