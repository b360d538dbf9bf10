use super::*;
use crate::{
    children::sidecar::{
        CREDENTIALS_ANNOTATION, Injection, SIDECAR_ANNOTATION, inject,
        tests::{apply, pod},
    },
    defaults::Defaults,
};

fn admitted(mut annotations: Value, env: Value, lookups: &Lookups) -> Result<PodSpec, Injection> {
    annotations[IDENTITY_ANNOTATION] = json!("default");
    let spec = json!({"serviceAccountName": "web", "initContainers": [{"name": "init"}], "containers": [{"name": "app", "env": env}]});
    let (pod, defaults) = (pod(annotations, spec), Defaults::default());
    let pod = match inject(&pod, "shop", &defaults, lookups) {
        Injection::Patch(operations) => apply(&pod, operations),
        other => return Err(other),
    };
    assert_eq!(inject(&pod, "shop", &defaults, lookups), Injection::Nothing);
    Ok(pod.spec.unwrap())
}

/// As the kubelet resolves it.
fn environment(container: &Container) -> BTreeMap<String, String> {
    let mut cluster =
        StorageCluster::new("default", serde_json::from_value(json!({"tls": {}})).unwrap());
    cluster.metadata.namespace = Some("shop".to_owned());
    let data = &client_settings(&cluster).body["data"];
    let mut all = BTreeMap::<String, String>::new();
    for variable in container.env.clone().unwrap() {
        let value = match variable.value_from {
            Some(from) => data[from.config_map_key_ref.unwrap().key].as_str().unwrap().to_owned(),
            None => all.iter().fold(variable.value.unwrap(), |text, (name, value)| {
                text.replace(&format!("$({name})"), value)
            }),
        };
        assert_eq!(all.insert(variable.name, value), None);
    }
    all
}

#[test]
fn an_sdk_finds_endpoint_authority_role_and_token() {
    let spec = admitted(json!({}), Value::Null, &Lookups::default()).unwrap();
    let env = environment(&spec.containers[0]);
    assert_eq!(
        env["AWS_ROLE_ARN"],
        "arn:aws:iam::000000000000:role/stator-operator/serviceaccount_web"
    );
    assert_eq!(env["AWS_ENDPOINT_URL_STS"], "https://dynamodb.shop.svc:8000");
    assert_eq!(env["AWS_REGION"], "us-east-1");
    assert_eq!(env["AWS_CA_BUNDLE"], format!("{FOLDER}/ca.crt"));
    let sources = &json!(spec.volumes)[0]["projected"]["sources"];
    assert_eq!(sources[0]["serviceAccountToken"]["audience"], "stator.dev/shop/default");
    assert_eq!(sources[1]["secret"]["items"], json!([{"key": "ca.crt", "path": "ca.crt"}]));
}

#[test]
fn a_sidecar_with_a_role_has_no_static_key() {
    let lookups = Lookups { cache_authority: Some("ca".to_owned()), ..Lookups::default() };
    let spec = admitted(
        json!({SIDECAR_ANNOTATION: "default", ROLE_ANNOTATION: "reports"}),
        Value::Null,
        &lookups,
    )
    .unwrap();
    assert!(!json!(spec).to_string().contains("default-root"));
    let init = spec.init_containers.unwrap();
    assert!(environment(&init[0])["AWS_ROLE_ARN"].ends_with("/reports"));
    assert_eq!(json!(init[0].args)[0], "--cluster=https://dax.shop.svc:9111");
    assert_eq!(environment(&init[1])["AWS_ENDPOINT_URL_STS"], "http://127.0.0.1:8111");
    assert_eq!(spec.volumes.unwrap().len(), 3);
}

#[test]
fn own_variables_keep_their_effect() {
    let inherited = [("app".to_owned(), ["AWS_ENDPOINT_URL".to_owned()].into())].into();
    let own = json!([{"name": "AWS_DEFAULT_REGION", "value": "own"}]);
    let env = environment(
        &admitted(json!({}), own, &Lookups { inherited, ..Lookups::default() }).unwrap().containers
            [0],
    );
    assert_eq!(env["AWS_REGION"], "own");
    assert!(!env.keys().any(|name| name.starts_with("AWS_ENDPOINT")), "{env:?}");
}

#[test]
fn a_pod_that_talks_to_aws_gets_only_prefixed_variables() {
    for spec in [
        admitted(json!({}), json!([{"name": "AWS_ROLE_ARN", "value": "own"}]), &Lookups::default()),
        admitted(json!({}), Value::Null, &Lookups { has_aws_role: true, ..Lookups::default() }),
        admitted(json!({VARIABLES_ANNOTATION: "false"}), Value::Null, &Lookups::default()),
    ] {
        let env = environment(&spec.unwrap().containers[0]);
        assert!(env.contains_key("STATOR_AWS_ROLE_ARN"));
        assert!(
            env.iter().all(|(name, value)| name.starts_with("STATOR_") || value == "own"),
            "{env:?}"
        );
    }
}

#[test]
fn bad_annotations_are_refused_by_name() {
    for (name, value) in
        [(ROLE_ANNOTATION, "$(X)"), (VARIABLES_ANNOTATION, "no"), (CREDENTIALS_ANNOTATION, "key")]
    {
        let answer = admitted(
            json!({name: value, SIDECAR_ANNOTATION: "default"}),
            Value::Null,
            &Lookups::default(),
        );
        assert!(matches!(answer, Err(Injection::Refused(why)) if why.starts_with(name)));
    }
}

/// EKS Pod Identity leaves no mark on the service account. Its webhook may run after ours, which is then called again.
#[test]
fn a_container_that_gets_credentials_from_a_later_webhook_loses_our_aws_variables() {
    const THEIRS: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
    let (defaults, lookups) = (Defaults::default(), Lookups::default());
    for sidecar in ["false", "default"] {
        let own = json!([{"name": "AWS_ENDPOINT_URL_DYNAMODB", "value": "http://127.0.0.1:8111"}]);
        let mut spec = admitted(json!({SIDECAR_ANNOTATION: sidecar}), own, &lookups).unwrap();
        for container in spec.init_containers.iter_mut().flatten().chain(&mut spec.containers) {
            let added = serde_json::from_value(json!({"name": THEIRS, "value": "agent"})).unwrap();
            container.env.get_or_insert_default().push(added);
        }
        let annotations = json!({IDENTITY_ANNOTATION: "default", SIDECAR_ANNOTATION: sidecar});
        let pod = pod(annotations, json!(spec));
        let Injection::Patch(operations) = inject(&pod, "shop", &defaults, &lookups) else {
            panic!("the pod keeps our role");
        };
        let pod = apply(&pod, operations);
        assert_eq!(inject(&pod, "shop", &defaults, &lookups), Injection::Nothing);
        let spec = pod.spec.unwrap();
        let env = environment(&spec.containers[0]);
        assert!(env.contains_key("STATOR_AWS_ROLE_ARN"));
        let others = Vec::from_iter(env.keys().filter(|name| !name.starts_with("STATOR_")));
        assert_eq!(others, [THEIRS, "AWS_ENDPOINT_URL_DYNAMODB", "AWS_STS_REGIONAL_ENDPOINTS"]);
        let first = environment(&spec.init_containers.unwrap()[0]);
        assert_eq!(first.contains_key("AWS_ROLE_ARN"), sidecar == "default", "only the sidecar");
    }
}
