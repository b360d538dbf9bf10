//! What the chart renders, what its schema refuses, and that uninstalling it removes no data.

use std::process::Command;

use serde_json::{Value, json};
use stator_tests::client::Client;

use super::endpoints;
use super::installation::{self, healthy, turn};
use super::kubectl::{self, kubectl, run, try_run, wait_for};
use super::lifecycle::{LIMIT, key};
use super::undo::Undo;

/// The objects that `helm template` renders with these settings.
fn rendered(settings: &[&str]) -> Result<Vec<Value>, String> {
    let mut helm = Command::new("helm");
    helm.args(["template", "stator"]).arg(installation::chart());
    // The oldest version that the chart allows. A helm that was built from source would assume 1.20.
    helm.args(["--kube-version", "1.30.0"]);
    for setting in settings {
        helm.args(["--set-json", setting]);
    }
    let text = try_run(&mut helm)?;
    Ok(stator_yaml::documents(&text).into_iter().map(Result::unwrap).collect())
}

fn kinds(objects: &[Value], kind: &str) -> usize {
    objects.iter().filter(|object| object["kind"] == kind).count()
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_chart_renders_what_its_values_say() {
    let objects = rendered(&[]).unwrap();
    let definitions: Vec<_> =
        objects.iter().filter(|object| object["kind"] == "CustomResourceDefinition").collect();
    assert_eq!(definitions.len(), 12);
    for definition in definitions {
        let policy = &definition["metadata"]["annotations"]["helm.sh/resource-policy"];
        assert_eq!(policy, "keep", "{definition}");
    }
    assert_eq!(kinds(&objects, "NetworkPolicy"), 1);
    let deployment = objects.iter().find(|object| object["kind"] == "Deployment").unwrap();
    let pod = &deployment["spec"]["template"]["spec"];
    assert_eq!(pod["securityContext"]["runAsNonRoot"], true);
    let container = &pod["containers"][0]["securityContext"];
    let restricted = json!({
        "allowPrivilegeEscalation": false,
        "readOnlyRootFilesystem": true,
        "capabilities": {"drop": ["ALL"]},
    });
    assert_eq!(*container, restricted);

    assert_eq!(kinds(&objects, "MutatingWebhookConfiguration"), 1);

    let without = ["crds.install=false", "networkPolicies.enabled=false", "webhook.enabled=false"];
    let objects = rendered(&without).unwrap();
    for kind in
        ["CustomResourceDefinition", "NetworkPolicy", "MutatingWebhookConfiguration", "Service"]
    {
        assert_eq!(kinds(&objects, kind), 0, "{kind}");
    }
    let text = serde_json::to_string(&objects).unwrap();
    assert!(!text.contains("webhook"), "{text}");
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_confined_operator_has_no_access_to_other_namespaces() {
    let objects = rendered(&[r#"watchNamespaces=["shop", "blog"]"#]).unwrap();
    let find = |kind: &str, name: &str| {
        let is_it = |it: &&Value| it["kind"] == kind && it["metadata"]["name"] == name;
        Vec::from_iter(objects.iter().filter(is_it))
    };
    let rules = find("ClusterRole", "stator-operator")[0]["rules"].as_array().unwrap();
    let resources = rules.iter().filter_map(|rule| rule["resources"].as_array()).flatten();
    let of_cluster = [
        "storageclasses",
        "persistentvolumes",
        "nodes",
        "namespaces",
        "mutatingwebhookconfigurations",
    ];
    assert_eq!(Vec::from_iter(resources), of_cluster);
    for kind in ["Role", "RoleBinding"] {
        let found = find(kind, "stator-operator-manager").into_iter();
        assert_eq!(Vec::from_iter(found.map(|it| &it["metadata"]["namespace"])), ["shop", "blog"]);
    }
    let pod = &find("Deployment", "stator-operator")[0]["spec"]["template"]["spec"];
    let variable = json!({"name": "STATOR_WATCH_NAMESPACES", "value": "shop,blog"});
    assert!(pod["containers"][0]["env"].as_array().unwrap().contains(&variable));
}

/// The settings that the chart gives to the operator in its ConfigMap.
fn defaults(settings: &[&str]) -> Value {
    let objects = rendered(settings).unwrap();
    let mut maps = objects.iter().filter(|object| object["kind"] == "ConfigMap");
    let text = maps.next().unwrap()["data"]["defaults.yaml"].as_str().unwrap();
    stator_yaml::from_str(text).unwrap()
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn images_are_pulled_only_from_a_registry_that_the_values_name() {
    let operator = |settings: &[&str]| {
        let objects = rendered(settings).unwrap();
        let mut deployments = objects.iter().filter(|object| object["kind"] == "Deployment");
        let pod = deployments.next().unwrap()["spec"]["template"]["spec"].clone();
        let container = pod["containers"][0].clone();
        (container["image"].clone(), container["imagePullPolicy"].clone())
    };
    let version = env!("CARGO_PKG_VERSION");
    let local = json!(format!("local/stator-operator:{version}"));
    assert_eq!(operator(&[]), (local.clone(), json!("Never")));
    assert_eq!(operator(&["images.registry=\"local\""]), (local, json!("Never")));
    let named = json!(format!("registry.example.com/x/stator-operator:{version}"));
    let registry = "images.registry=\"registry.example.com/x\"";
    assert_eq!(operator(&[registry]), (named, json!("IfNotPresent")));
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn an_account_is_text_also_where_yaml_reads_a_number() {
    let account = |setting| defaults(&[setting])["storageCluster"]["accountId"].clone();
    assert_eq!(account("storageCluster.accountId=123456789012"), "123456789012");
    assert_eq!(account("storageCluster.accountId=0"), "000000000000");
    assert_eq!(account("storageCluster.accountId=\"012345678901\""), "012345678901");
    let error = rendered(&["storageCluster.accountId=12345678901"]).unwrap_err();
    assert!(error.contains("put it in quotes"), "{error}");
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_default_cache_has_a_volume_only_if_the_values_name_one() {
    let volume = |settings| defaults(settings)["daxCluster"]["spec"]["volume"].clone();
    assert_eq!(volume(&[]), Value::Null);
    assert_eq!(volume(&[r#"daxCluster.spec.volume.size="2Gi""#]), json!({"size": "2Gi"}));
    let fast = volume(&[r#"daxCluster.spec.volume.storageClassName="fast""#]);
    assert_eq!(fast, json!({"size": "1Gi", "storageClassName": "fast"}));
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_operator_runs_as_the_values_say() {
    let objects = rendered(&[
        "enabled=true",
        "images.pullSecrets=[\"one\", {\"name\": \"two\"}]",
        "operator.affinity={\"nodeAffinity\": {}}",
        "operator.annotations={\"a\": \"b\"}",
        "operator.labels={\"team\": \"data\", \"app.kubernetes.io/name\": \"other\"}",
        "operator.env=[{\"name\": \"HTTPS_PROXY\", \"value\": \"http://proxy\"}]",
        "operator.serviceAccount={\"annotations\": {\"role\": \"x\"}}",
    ])
    .unwrap();
    let find = |kind| objects.iter().find(|object| object["kind"] == kind).unwrap();
    let template = &find("Deployment")["spec"]["template"];
    assert_eq!(template["metadata"]["annotations"]["a"], "b");
    assert_eq!(template["metadata"]["labels"]["team"], "data");
    // The selector of the Deployment names these labels.
    assert_eq!(template["metadata"]["labels"]["app.kubernetes.io/name"], "stator");
    let pod = &template["spec"];
    assert_eq!(pod["affinity"], json!({"nodeAffinity": {}}));
    assert_eq!(pod["imagePullSecrets"], json!([{"name": "one"}, {"name": "two"}]));
    let environment = pod["containers"][0]["env"].as_array().unwrap();
    assert!(environment.contains(&json!({"name": "HTTPS_PROXY", "value": "http://proxy"})));
    assert_eq!(find("ServiceAccount")["metadata"]["annotations"]["role"], "x");
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_values_schema_refuses_what_the_chart_does_not_know() {
    for (setting, named) in [
        ("operator.replica=1", "replica"),
        ("operator.replicas=\"two\"", "replicas"),
        ("images.pullPolicy=\"Sometimes\"", "pullPolicy"),
        ("storageCluster.accountId=\"12\"", "accountId"),
        ("storageCluster.racks=[]", "racks"),
        ("daxCluster.spec.replicas=12", "replicas"),
    ] {
        match rendered(&[setting]) {
            Ok(_) => panic!("accepted: {setting}"),
            Err(error) => assert!(error.contains(named), "{setting}: {error}"),
        }
    }
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn an_uninstalled_chart_leaves_definitions_objects_and_a_table_that_serves() {
    let _turn = turn();
    let absence = Undo::new(|| {
        kubectl::apply(&installation::example());
        installation::install_chart();
    });
    run(Command::new("helm")
        .args(["uninstall", "stator", "--wait"])
        .args(["--namespace", installation::OPERATOR_NAMESPACE]));
    run(&mut kubectl(&["get", "crd", "tables.stator.dev"]));
    run(&mut kubectl(&["get", "table", "orders"]));
    let endpoint = endpoints::service("dynamodb", 8000);
    let request = json!({"TableName": "orders", "Limit": 1});
    Client::new(&endpoint.url, Some(key())).call_until_ok("Scan", &request, LIMIT).await.unwrap();
    // There is no operator that could remove a finalizer.
    run(&mut kubectl(&["delete", "table", "orders", "--timeout=20s"]));

    drop(absence);
    // The new operator works if it recreates what somebody deletes.
    let budget = ["poddisruptionbudget", "default-storage"];
    run(&mut kubectl(&[&["delete"][..], &budget].concat()));
    wait_for("the disruption budget", LIMIT, || {
        try_run(&mut kubectl(&[&["get"][..], &budget].concat())).ok()
    });
    healthy();
}

/// Writes the chart of a later release into `folder`. Its StorageCluster has the further field `spec.later`.
fn write_later_chart(folder: &std::path::Path) {
    run(Command::new("cp").arg("-R").arg(installation::chart().join(".")).arg(folder));
    let path = folder.join("files/crds/storageclusters.yaml");
    let mut definition: Value =
        stator_yaml::from_str(&std::fs::read_to_string(&path).unwrap()).unwrap();
    definition["metadata"]["annotations"]["stator.dev/schema-release"] = json!("999000000");
    let schema = &mut definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    schema["properties"]["spec"]["properties"]["later"] = json!({"type": "string"});
    std::fs::write(path, definition.to_string()).unwrap();
}

#[test]
#[ignore = "cargo xtask test --long"]
fn a_rollback_from_a_later_release_keeps_its_fields() {
    let _turn = turn();
    super::sidecar::registered();
    let later = tempfile::tempdir().unwrap();
    write_later_chart(later.path());
    let helm = |arguments: &[&str]| {
        let namespace = ["--namespace", installation::OPERATOR_NAMESPACE, "--wait"];
        run(Command::new("helm").args(arguments).args(namespace))
    };
    let _todays_schema = Undo::new(|| {
        let definition = "crd/storageclusters.stator.dev";
        run(&mut kubectl(&["annotate", definition, "stator.dev/schema-release-"]));
        let file = installation::chart().join("files/crds/storageclusters.yaml");
        let apply =
            ["apply", "--server-side", "--force-conflicts", "--field-manager=helm", "--filename"];
        run(kubectl(&apply).arg(file));
        healthy();
    });
    helm(&["upgrade", "stator", later.path().to_str().unwrap(), "--reuse-values"]);
    let patch = |spec: Value| {
        let patch = json!({"spec": spec}).to_string();
        let field = "--output=jsonpath={.spec.later}";
        run(&mut kubectl(&[
            "patch",
            "storagecluster/default",
            "--type=merge",
            field,
            "--patch",
            &patch,
        ]))
    };
    wait_for("the later schema", LIMIT, || {
        (patch(json!({"later": "kept"})) == "kept").then_some(())
    });

    helm(&["rollback", "stator"]);
    let definition = kubectl::get(&["crd/storageclusters.stator.dev"]);
    assert!(definition["spec"].to_string().contains(r#""later""#));
    assert_eq!(patch(json!({})), "kept");
    assert_eq!(patch(json!({"later": null})), "");
}
