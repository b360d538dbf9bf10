//! The installation that all tests share. They use it in turn.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::time::Duration;

use serde_json::{Value, json};

use super::kubectl::{self, NAMESPACE, run};
use super::machine::shared_directory;

/// The namespace of the operator.
pub(crate) const OPERATOR_NAMESPACE: &str = "stator-system";

/// How long the installation may take until a table serves.
pub(crate) const READY_LIMIT: Duration = Duration::from_secs(180);

/// How often the operator looks at every object again. The time is short, so that a test sees several rounds.
pub(crate) const RESYNC: Duration = Duration::from_secs(5);

/// The Secret with the key of the S3 server.
const BACKUP_KEY: &str = "stator-e2e-backup-key";
/// The claim of the second store's volume.
const BACKUP_VOLUME: &str = "stator-e2e-backups";

static TURN: Mutex<()> = Mutex::new(());
static INSTALL: Once = Once::new();

/// While a test has this, no other test uses the installation.
pub(crate) struct Turn {
    _guard: MutexGuard<'static, ()>,
}

/// Installs the chart and the example unless another test has done so, and waits until everything is healthy.
#[track_caller]
pub(crate) fn turn() -> Turn {
    // A test that failed poisons the lock. The next one checks for itself whether the installation is healthy.
    let guard = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    INSTALL.call_once(install_once_per_run);
    healthy();
    Turn { _guard: guard }
}

/// Waits until all nodes of the database vote and all objects are ready.
#[track_caller]
pub(crate) fn healthy() {
    kubectl::wait_condition("storagecluster/default", "Ready", READY_LIMIT);
    kubectl::wait_condition("daxcluster/default", "Ready", READY_LIMIT);
    kubectl::wait_condition("table/orders", "Ready", READY_LIMIT);
}

fn root() -> &'static Path {
    Path::new(env!("STATOR_WORKSPACE"))
}

/// The example that the tutorial applies.
pub(crate) fn example() -> String {
    std::fs::read_to_string(root().join("examples/orders.yaml")).unwrap()
}

pub(crate) fn chart() -> PathBuf {
    root().join("charts/stator")
}

/// Installs the chart, or upgrades what is installed.
pub(crate) fn install_chart() {
    install_chart_of(&chart(), tag().as_deref());
}

fn tag() -> Option<String> {
    std::env::var("STATOR_IMAGE_TAG").ok()
}

fn install_chart_of(chart: &Path, tag: Option<&str>) {
    let mut helm = Command::new("helm");
    helm.args(["upgrade", "--install", "stator"])
        .arg(chart)
        .args(["--namespace", OPERATOR_NAMESPACE])
        .args(["--wait", "--timeout", "180s"])
        .args(["--set", &format!("operator.resyncSeconds={}", RESYNC.as_secs())]);
    // The example application waits for items to expire.
    helm.args([
        "--set-json",
        r#"storageCluster.env=[{"name": "STATOR_TTL_SCAN_SECONDS", "value": "2"}]"#,
    ]);
    if let Some(store) = backup_store() {
        helm.args(["--set-json", &format!("storageCluster.backup={store}")]);
    }
    if let Some(tag) = tag {
        helm.args(["--set-string", &format!("images.tag={tag}")]);
    }
    run(&mut helm);
}

/// Backups go to the S3 server, and their copies to a volume.
fn backup_store() -> Option<Value> {
    let endpoint = std::env::var("STATOR_S3_ENDPOINT").ok()?;
    let mut store = json!({"destination": "s3://backups/stator", "endpoint": endpoint, "secretName": BACKUP_KEY});
    if shared_directory().is_some() {
        store["copyTo"] =
            json!({"destination": "file:///backup-copies", "volumeClaimName": BACKUP_VOLUME});
    }
    Some(store)
}

/// What a namespace needs for a cluster with the chart's defaults.
pub(crate) fn backup_manifests(namespace: &str) -> impl Iterator<Item = String> {
    let volume = shared_directory().map(|directory| backup_volume(namespace, &directory));
    volume.into_iter().chain([backup_key()]).map(|manifest| manifest.to_string())
}

/// The default key of `s3-server`.
pub(crate) fn backup_key() -> Value {
    json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": BACKUP_KEY},
        "stringData": {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "secret"},
    })
}

/// The manifest of a namespace that admits only pods of the restricted standard.
fn restricted_namespace(name: &str) -> String {
    let labels = "{pod-security.kubernetes.io/enforce: restricted}";
    format!("{{apiVersion: v1, kind: Namespace, metadata: {{name: {name}, labels: {labels}}}}}")
}

/// A volume that all pods can write to, whichever kube node they run on.
fn backup_volume(namespace: &str, directory: &Path) -> Value {
    let name = format!("{namespace}-backups");
    let (size, modes) = (json!({"storage": "1Gi"}), json!(["ReadWriteMany"]));
    let everywhere = json!([{"key": "kubernetes.io/hostname", "operator": "Exists"}]);
    let volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name},
        "spec": {
            "capacity": size, "accessModes": modes, "persistentVolumeReclaimPolicy": "Retain",
            "claimRef": {"namespace": namespace, "name": BACKUP_VOLUME}, "local": {"path": directory},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": everywhere}]}},
        },
    });
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": BACKUP_VOLUME},
        "spec": {
            "accessModes": modes, "resources": {"requests": size}, "volumeName": name,
            // Without this, Kubernetes would put the default class in.
            "storageClassName": "",
        },
    });
    json!({"apiVersion": "v1", "kind": "List", "items": [volume, claim]})
}

/// Under nextest each test is a process of its own. A label on the namespace tells it that this run has installed everything.
fn install_once_per_run() {
    let install = || install(&chart(), tag().as_deref());
    let Ok(run_id) = std::env::var("NEXTEST_RUN_ID") else { return install() };
    let label = format!("stator-e2e-run={run_id}");
    if run(&mut kubectl::kubectl(&["get", "namespaces", "--output=name", "--selector", &label]))
        .is_empty()
    {
        install();
        run(&mut kubectl::kubectl(&["label", "--overwrite", "namespace", NAMESPACE, &label]));
    }
}

/// Installs a chart and the example. Without `tag`, the images have that of the chart.
pub(crate) fn install(chart: &Path, tag: Option<&str>) {
    run(Command::new("helm").arg("lint").arg(chart));
    kubectl::apply(&restricted_namespace(OPERATOR_NAMESPACE));
    kubectl::apply(&restricted_namespace(NAMESPACE));
    backup_manifests(NAMESPACE).for_each(|manifest| kubectl::apply(&manifest));
    install_chart_of(chart, tag);
    kubectl::apply(&example());
    // The operator makes the objects first, and their conditions later.
    for object in ["storagecluster/default", "daxcluster/default"] {
        kubectl::wait_for(object, READY_LIMIT, || {
            kubectl::try_run(&mut kubectl::kubectl(&["get", object])).ok()
        });
    }
}
