//! The programs of `tests/sdks` run as pods: without a key, over TLS only, and with only the settings that the manual names.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use stator_tests::images::{self, Image, Program};

use super::installation::turn;
use super::kubectl::{get, run, wait_for};
use super::lifecycle::LIMIT;
use super::machine::Machine;
use super::namespace::Namespace;
use super::sidecar::registered;

const MANUAL: &str = include_str!("../../../docs/how-to/access-kubernetes.md");
/// Where the webhook puts the cluster's CA.
const AUTHORITY: &str = "/var/run/secrets/stator.dev/ca.crt";

const JAVA_PROGRAM: &str = "-XX:TieredStopAtLevel=1 -cp '/app:/app/*' dev.stator.Orders";

/// Returns a file or folder that `cargo xtask` has built.
fn built(path: &str) -> PathBuf {
    Path::new(&std::env::var("STATOR_SDKS").unwrap()).join(path)
}

/// Returns the real path of a program on the `PATH`.
fn installed(name: &str) -> PathBuf {
    let path = run(Command::new("sh").args(["-c", r#"command -v "$0""#, name]));
    Path::new(&path).canonicalize().unwrap()
}

/// Returns all files below `source`, with their paths below `target`.
fn tree(source: &Path, target: &str) -> Vec<Program> {
    if source.is_file() {
        return vec![Program { source: source.to_owned(), target: target.to_owned() }];
    }
    // A JDK has links that lead nowhere.
    let entries = std::fs::read_dir(source).into_iter().flatten().map(Result::unwrap);
    entries
        .flat_map(|entry| tree(&entry.path(), &format!("{target}/{}", entry.file_name().display())))
        .collect()
}

fn image(sdk: &str, programs: Vec<Program>, files: Vec<Program>) -> Image {
    let reference = format!("local/sdk-{sdk}:1");
    Image { reference, programs, files, has_roots: true, writable: &["tmp"], ..Image::default() }
}

fn java() -> Image {
    let home = installed("java").parent().unwrap().parent().unwrap().to_owned();
    let mut files =
        [tree(&built("java/classes"), "/app"), tree(&built("java/dependencies"), "/app")].concat();
    for part in ["bin/java", "bin/keytool", "conf", "lib"] {
        files.extend(tree(&home.join(part), &format!("/jdk/{part}")));
    }
    // The system's libraries for the JVM and for its launcher.
    let programs = ["lib/server/libjvm.so", "lib/libjli.so"]
        .map(|part| tree(&home.join(part), &format!("/jdk/{part}")));
    let shell = images::from_machine("", &["sh", "cp", "chmod"], &[]).unwrap().programs;
    let environment = ["JAVA_HOME=/jdk", "PATH=/jdk/bin:/bin"].map(str::to_owned).into();
    Image { environment, ..image("java", [programs.concat(), shell].concat(), files) }
}

/// Runs a pod to its end, and returns whether it succeeded and what it printed.
fn run_pod(namespace: &Namespace, name: &str, container: &Value) -> (bool, String) {
    let annotations = json!({"stator.dev/identity": "default", "stator.dev/role": "sdks"});
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "annotations": annotations},
        "spec": {"restartPolicy": "Never", "containers": [container]},
    });
    namespace.apply(&pod.to_string());
    let phase = wait_for(name, LIMIT * 2, || {
        let phase = get(&["pod", name, "--namespace", namespace.0])["status"]["phase"].clone();
        (phase == "Succeeded" || phase == "Failed").then_some(phase)
    });
    let said = namespace.run(&["logs", name]);
    eprintln!("{name}: {phase}\n{said}");
    (phase == "Succeeded", said)
}

#[test]
#[ignore = "cargo xtask test --long"]
fn every_sdk_finds_its_table_from_a_pod_with_identity_and_tls() {
    let _turn = turn();
    registered();
    let machine = Machine::required();
    for (sdk, program) in [("go", "go/orders"), ("rust", "rust/debug/stator-sdk-check")] {
        machine.pack_and_load(&image(sdk, tree(&built(program), "/orders"), Vec::new()));
    }
    let node = tree(&installed("node"), "/node");
    machine.pack_and_load(&image("javascript", node, tree(&built("javascript"), "/app")));
    machine.pack_and_load(&java());

    let namespace = Namespace::create("stator-e2e-sdks", json!({"tls": {"required": true}}), &[]);
    let statement = json!({"Effect": "Allow", "Action": "dynamodb:*", "Resource": "arn:aws:dynamodb:*:*:table/sdk-*"});
    let document = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    let role = json!({"policyRefs": [{"from": {"name": "sdks"}}], "stator": {"serviceAccounts": ["default"]}});
    for (kind, spec) in [("Policy", json!({"policyDocument": document})), ("Role", role)] {
        let object = json!({"apiVersion": "stator.dev/v1alpha1", "kind": kind, "metadata": {"name": "sdks"}, "spec": spec});
        namespace.apply(&object.to_string());
    }
    namespace.settled("roles.stator.dev/sdks");

    let (_, recipe) =
        MANUAL.split_once("For Java, start the container like this:\n\n```sh\n").unwrap();
    let recipe = recipe.split("```").next().unwrap().replace("-jar app.jar", JAVA_PROGRAM);
    let plain_java = format!("exec java {JAVA_PROGRAM}");
    let certificates = json!([{"name": "SSL_CERT_FILE", "value": AUTHORITY}]);
    assert!(MANUAL.contains(AUTHORITY) && MANUAL.contains("SSL_CERT_FILE"));
    // The last two show that the manual asks for no needless setting.
    let pods: [(&str, &[&str], &Value, bool); 6] = [
        ("go", &["/orders"], &Value::Null, true),
        ("javascript", &["/node", "/app/orders.mjs"], &Value::Null, true),
        ("rust", &["/orders"], &certificates, true),
        ("java", &["sh", "-ec", &recipe], &Value::Null, true),
        ("rust", &["/orders"], &Value::Null, false),
        ("java", &["sh", "-ec", &plain_java], &Value::Null, false),
    ];
    let mut wrong = Vec::new();
    for (index, (sdk, command, env, should_succeed)) in pods.into_iter().enumerate() {
        let name = format!("{sdk}-{index}");
        let container = json!({"name": sdk, "image": format!("local/sdk-{sdk}:1"), "command": command, "env": env});
        let (succeeded, said) = run_pod(&namespace, &name, &container);
        if succeeded != should_succeed || !(succeeded || said.to_lowercase().contains("cert")) {
            wrong.push(name);
        }
    }
    assert!(wrong.is_empty(), "{wrong:?}");
}
