use super::*;
use crate::children::dax::{
    self,
    tests::{dax, storage},
};

fn inject(pod: &Pod, namespace: &str, defaults: &Defaults) -> Injection {
    super::inject(pod, namespace, defaults, &Lookups::default())
}

pub(crate) fn pod(annotations: Value, spec: Value) -> Pod {
    serde_json::from_value(json!({
        "metadata": {"annotations": annotations},
        "spec": spec,
    }))
    .unwrap()
}

fn plain() -> Value {
    json!({"containers": [{"name": "app", "image": "app"}]})
}

fn injected(pod: &Pod) -> Vec<Value> {
    match inject(pod, "shop", &Defaults::default()) {
        Injection::Patch(operations) => operations,
        other => panic!("{other:?}"),
    }
}

/// The pod after the operations. A field that k8s-openapi's structs do not know is lost in it.
fn patched(pod: &Pod) -> Pod {
    apply(pod, injected(pod))
}

pub(crate) fn apply(pod: &Pod, operations: Vec<Value>) -> Pod {
    let mut whole = serde_json::to_value(pod).unwrap();
    for operation in operations {
        let removes = operation["op"] == "remove";
        assert!(removes || operation["op"] == "add");
        let path = operation["path"].as_str().unwrap();
        let (parent, last) = path.rsplit_once('/').unwrap();
        let parent = whole.pointer_mut(parent).unwrap();
        let value = operation["value"].clone();
        match (parent, last) {
            (Value::Array(list), index) if removes => drop(list.remove(index.parse().unwrap())),
            (Value::Array(list), "-") => list.push(value),
            (Value::Array(list), index) => list.insert(index.parse().unwrap(), value),
            (Value::Object(object), name) => drop(object.insert(name.replace("~1", "/"), value)),
            other => panic!("{other:?}"),
        }
    }
    serde_json::from_value(whole).unwrap()
}

#[test]
fn a_pod_that_asks_gets_a_native_sidecar_before_its_other_containers() {
    let asks = || json!({SIDECAR_ANNOTATION: "default"});
    let patched_plain = patched(&pod(asks(), plain()));
    let spec = patched_plain.spec.unwrap();
    let init = spec.init_containers.unwrap();
    let sidecar = &init[0];
    assert_eq!(
        (init.len(), sidecar.name.as_str(), sidecar.restart_policy.as_deref()),
        (1, CONTAINER, Some("Always"))
    );
    let args = sidecar.args.as_ref().unwrap();
    assert!(args.contains(&"--cluster=http://dax.shop.svc:8111".to_owned()));
    assert!(args.contains(&"--cache-size-bytes=67108864".to_owned()));
    let env = serde_json::to_value(&sidecar.env).unwrap();
    assert_eq!(
        env[0]["valueFrom"]["secretKeyRef"],
        json!({"name": "default-root", "key": "AWS_ACCESS_KEY_ID"})
    );
    assert_eq!(spec.volumes.unwrap().len(), 1);
    assert_eq!(spec.containers.len(), 1);
    // Every field is known to the API: nothing was lost on the way through its types.
    let written = injected(&pod(asks(), plain()));
    assert!(crate::diff::covers(&serde_json::to_value(sidecar).unwrap(), &written[0]["value"][0]));

    let full = json!({
        "initContainers": [{"name": "migrate", "image": "app"}],
        "containers": [{"name": "app", "image": "app"}],
        "volumes": [{"name": "tmp", "emptyDir": {}}],
    });
    let spec = patched(&pod(asks(), full)).spec.unwrap();
    let names: Vec<_> =
        spec.init_containers.iter().flatten().map(|container| container.name.as_str()).collect();
    assert_eq!(names, [CONTAINER, "migrate"]);
    assert_eq!(spec.volumes.unwrap().len(), 2);
}

#[test]
fn annotations_say_which_cluster_key_memory_and_authority() {
    let pod = pod(
        json!({
            SIDECAR_ANNOTATION: "big",
            CREDENTIALS_ANNOTATION: "app-key",
            MEMORY_ANNOTATION: "1Gi",
            CA_ANNOTATION: "big-dax-tls",
        }),
        plain(),
    );
    let spec = patched(&pod).spec.unwrap();
    let sidecar = &spec.init_containers.as_ref().unwrap()[0];
    let args = sidecar.args.as_ref().unwrap();
    for argument in [
        "--cluster=https://big-dax.shop.svc:9111",
        "--cache-size-bytes=1073741824",
        "--cluster-ca-file=/etc/stator/ca/ca.crt",
    ] {
        assert!(args.contains(&argument.to_owned()), "{argument}: {args:?}");
    }
    let env = serde_json::to_value(&sidecar.env).unwrap();
    assert_eq!(env[1]["valueFrom"]["secretKeyRef"]["name"], "app-key");
    let volumes = serde_json::to_value(&spec.volumes).unwrap();
    assert_eq!(
        volumes[1]["secret"],
        json!({"secretName": "big-dax-tls", "items": [{"key": "ca.crt", "path": "ca.crt"}]})
    );
}

/// Sidecars once used the defaults, whatever the specs of their clusters said.
#[test]
fn a_sidecar_has_the_wording_and_the_times_to_live_of_its_cluster() {
    let (mut cluster, mut storage) = (dax("big"), storage("big"));
    cluster.spec.item_ttl = Some("10s".to_owned());
    cluster.spec.query_ttl = Some("0s".to_owned());
    storage.spec.wording = Some("classic".to_owned());
    let upstream = dax::resolve(&cluster, Some(&storage)).unwrap();
    let children =
        dax::children(&cluster, &upstream, &dax::ListStore::Table, &Defaults::default()).unwrap();

    let spec = patched(&pod(json!({SIDECAR_ANNOTATION: "big"}), plain())).spec.unwrap();
    let sidecar = &spec.init_containers.as_ref().unwrap()[0];
    let sources = sidecar.env_from.iter().flatten();
    let names: Vec<_> = sources.filter_map(|source| source.config_map_ref.as_ref()).collect();
    let [named] = names[..] else { panic!("{names:?}") };
    assert_eq!(named.optional, Some(true), "an application does not wait for the operator");
    let map = children.iter().find(|child| child.kind == "ConfigMap" && child.name == named.name);
    assert_eq!(
        map.unwrap().body["data"],
        json!({
            "STATOR_ITEM_TTL_MILLIS": "10000",
            "STATOR_QUERY_TTL_MILLIS": "0",
            "STATOR_REGION": "us-east-1",
            "STATOR_WORDING": "classic",
        })
    );
}

#[test]
fn who_does_not_ask_or_has_it_is_left_alone() {
    let asks = || json!({SIDECAR_ANNOTATION: "default"});
    let defaults = Defaults::default();
    let nothing = |pod: &Pod, namespace: &str| {
        assert_eq!(inject(pod, namespace, &defaults), Injection::Nothing);
    };
    nothing(&pod(json!({}), plain()), "shop");
    nothing(&pod(json!({SIDECAR_ANNOTATION: "false"}), plain()), "shop");
    let mut operator = pod(asks(), plain());
    operator.metadata.labels = Some(defaults.operator_pod_labels.clone());
    nothing(&operator, &defaults.operator_namespace);
    nothing(&patched(&pod(asks(), plain())), "shop");
}

/// `helm install` without a namespace puts the operator beside the applications.
#[test]
fn an_application_beside_the_operator_has_its_cache() {
    let defaults = Defaults::default();
    let asks = pod(json!({SIDECAR_ANNOTATION: "default"}), plain());
    let injection = inject(&asks, &defaults.operator_namespace, &defaults);
    assert!(matches!(injection, Injection::Patch(_)), "{injection:?}");
}

#[test]
fn what_cannot_be_is_refused_by_the_name_of_its_annotation() {
    for (annotation, value) in [
        (SIDECAR_ANNOTATION, ""),
        (SIDECAR_ANNOTATION, "other/default"),
        (CREDENTIALS_ANNOTATION, "-x"),
        (CA_ANNOTATION, "A"),
        (MEMORY_ANNOTATION, "much"),
        (MEMORY_ANNOTATION, "1Ki"),
        (MEMORY_ANNOTATION, "-1Gi"),
        (MEMORY_ANNOTATION, "2Ti"),
    ] {
        let mut annotations = json!({SIDECAR_ANNOTATION: "default"});
        extend(&mut annotations, json!({annotation: value}));
        let refused = inject(&pod(annotations, plain()), "shop", &Defaults::default());
        let Injection::Refused(reason) = refused else {
            panic!("{annotation} {value:?}: {refused:?}");
        };
        assert!(reason.starts_with(&format!("{annotation}: ")), "{reason}");
    }
    let mut host = plain();
    extend(&mut host, json!({"hostNetwork": true}));
    let host = pod(json!({SIDECAR_ANNOTATION: "default"}), host);
    assert!(matches!(inject(&host, "shop", &Defaults::default()), Injection::Refused(_)));
}

#[test]
fn secrets_for_pulling_are_added_once() {
    let mut defaults = Defaults::default();
    let secret = |name: &str| json!({"name": name}).as_object().unwrap().clone();
    defaults.image_pull_secrets = vec![secret("a"), secret("b")];
    let mut spec = plain();
    extend(&mut spec, json!({"imagePullSecrets": [{"name": "a"}]}));
    let pod = pod(json!({SIDECAR_ANNOTATION: "default"}), spec);
    let Injection::Patch(operations) = inject(&pod, "shop", &defaults) else {
        panic!("no patch");
    };
    let added: Vec<_> = operations
        .iter()
        .filter(|operation| operation["path"] == "/spec/imagePullSecrets/-")
        .collect();
    assert_eq!(added.len(), 1);
    assert_eq!(added[0]["value"], json!({"name": "b"}));
}

#[test]
fn the_sidecar_starts_between_the_mesh_and_the_application() {
    for (others, position) in [
        (["istio-validation", "istio-proxy", "migrate"], 2),
        (["linkerd-proxy", "migrate", "seed"], 1),
        (["migrate", "istio-init", "istio-proxy"], 0),
    ] {
        let mut spec = plain();
        spec["initContainers"] = json!(others.map(|name| json!({"name": name})));
        let spec = patched(&pod(json!({SIDECAR_ANNOTATION: "default"}), spec)).spec.unwrap();
        assert_eq!(spec.init_containers.unwrap()[position].name, CONTAINER, "{others:?}");
    }
}

#[test]
fn the_sidecars_volume_does_not_block_a_scale_down() {
    let check = |annotations: Value, expected: &str| {
        let pod = patched(&pod(annotations, plain()));
        assert_eq!(annotation(&pod, DISPOSABLE_VOLUMES_ANNOTATION), Some(expected));
    };
    check(json!({SIDECAR_ANNOTATION: "default"}), "stator-dax-data");
    let both = json!({SIDECAR_ANNOTATION: "default", DISPOSABLE_VOLUMES_ANNOTATION: "tmp"});
    check(both, "tmp,stator-dax-data");
}

#[test]
fn the_sidecar_uses_the_platforms_user_and_address_family() {
    let mut defaults = Defaults::default();
    defaults.pods.platform_user_ids = true;
    defaults.pods.ipv6 = Some(true);
    let pod = pod(json!({SIDECAR_ANNOTATION: "default"}), plain());
    let patch = format!("{:?}", inject(&pod, "shop", &defaults));
    assert!(patch.contains("--ops-listen=[::]:19091") && !patch.contains("65532"), "{patch}");
}

#[test]
fn resources_that_kubernetes_would_refuse_are_refused_by_their_annotation() {
    for (text, words) in [("2GB", "is not a quantity"), ("64Mi", "request of 112Mi")] {
        let name = "stator.dev/dax-sidecar-memory-limit";
        let pod = serde_json::from_value(json!({"metadata": {"annotations": {name: text}}}));
        let message = resources(&pod.unwrap(), 64 << 20).unwrap_err();
        assert!(message.starts_with(name) && message.contains(words), "{message}");
    }
}
