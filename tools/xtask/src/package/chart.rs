//! The chart as a file, and its objects as plain YAML for clusters without helm.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{VERSION, files};
use crate::process::{output_of, workspace_root};

const NAMESPACE: &str = "stator-system";

/// The oldest that the chart accepts.
const KUBERNETES: &str = "1.30.0";

const KINDS_WITHOUT_NAMESPACE: [&str; 4] = [
    "ClusterRole",
    "ClusterRoleBinding",
    "CustomResourceDefinition",
    "MutatingWebhookConfiguration",
];

pub(super) fn check_helm() -> Result<()> {
    output_of(helm().arg("version")).map(drop).context(
        "the chart needs helm, on the PATH or in STATOR_HELM; --only archive,deb,images leaves it out",
    )
}

pub(super) fn source() -> PathBuf {
    workspace_root().join("charts/stator")
}

/// Returns a copy of the chart in `scratch` that pulls its images from `registry` by default.
pub(super) fn with_registry(registry: &str, scratch: &Path) -> Result<PathBuf> {
    const UNSET: &str = "\n  registry: \"\"\n";
    let (source, copy) = (source(), scratch.join("chart"));
    for file in files::below(&source)? {
        files::write(&copy.join(&file), std::fs::read(source.join(&file))?)?;
    }
    let values = files::source("charts/stator/values.yaml")?;
    ensure!(values.matches(UNSET).count() == 1, "cannot find images.registry in values.yaml");
    let values = values.replace(UNSET, &format!("\n  registry: {registry:?}\n"));
    files::write(&copy.join("values.yaml"), values)?;
    Ok(copy)
}

pub(super) fn make(chart: &Path, made: &Path) -> Result<()> {
    output_of(helm().arg("package").arg(chart).arg("--destination").arg(made))?;
    let objects = output_of(
        helm()
            .args(["template", "stator", "--namespace", NAMESPACE, "--kube-version", KUBERNETES])
            .arg(chart),
    )?;
    files::write(&made.join(format!("stator-{VERSION}.yaml")), in_namespace(&objects))
}

pub(super) fn helm() -> Command {
    Command::new(std::env::var_os("STATOR_HELM").unwrap_or_else(|| "helm".into()))
}

/// Adds the namespace, and names it in its objects. Helm does that only when it installs them. Without it, `kubectl apply` would
/// put the service account where the bindings do not look for it.
fn in_namespace(objects: &str) -> String {
    let mut text = format!("apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {NAMESPACE}\n");
    for object in objects.split_inclusive("\n---\n") {
        let kind = object.lines().find_map(|line| line.strip_prefix("kind: "));
        let is_placed = kind.is_none_or(|kind| KINDS_WITHOUT_NAMESPACE.contains(&kind))
            || object
                .lines()
                .skip_while(|line| *line != "metadata:")
                .skip(1)
                .take_while(|line| line.starts_with(' '))
                .any(|line| line.starts_with("  namespace:"));
        if is_placed {
            text += object;
        } else {
            let placed = format!("\nmetadata:\n  namespace: {NAMESPACE}\n");
            text += &object.replacen("\nmetadata:\n", &placed, 1);
        }
    }
    text
}
