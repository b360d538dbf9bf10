//! A temporary kind cluster. Its random name and its own kubeconfig keep it apart from the user's clusters and from other runs.

use std::ffi::OsStr;
use std::hash::{BuildHasher as _, RandomState};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use crate::images;
use crate::process::{cache_directory, require, run};

/// Variables that would direct helm or the suite to another cluster, despite `KUBECONFIG`.
const OVERRIDES: [&str; 5] = [
    "HELM_KUBEAPISERVER",
    "HELM_KUBECAFILE",
    "HELM_KUBECONTEXT",
    "HELM_KUBETOKEN",
    "STATOR_LOCAL_KUBERNETES",
];

pub(crate) struct Kind {
    name: String,
    folder: PathBuf,
}

/// Call it before the build, which takes minutes.
pub(crate) fn check_tools() -> Result<()> {
    images::check_host()?;
    require(&["kind", "kubectl", "helm"])?;
    run(Command::new("kind").args(["get", "clusters", "--quiet"]).stdout(Stdio::null()))
        .context("kind cannot reach a container engine")
}

impl Kind {
    /// Chooses the name, and creates nothing.
    pub(crate) fn new(purpose: &str) -> Result<Self> {
        let name = format!("stator-{purpose}-{:016x}", RandomState::new().hash_one(purpose));
        Ok(Self { folder: cache_directory()?.join("kind").join(&name), name })
    }

    /// Without `config` the cluster has one node. Call [`Kind::delete`] after a failure too: an interrupted kind leaves containers.
    pub(crate) fn create(&self, config: Option<&Path>) -> Result<()> {
        std::fs::create_dir_all(&self.folder).context("cannot create the kubeconfig's folder")?;
        let mut create = self.kind(["create", "cluster"]);
        if let Some(config) = config {
            create.arg("--config").arg(config);
        }
        run(create.arg("--kubeconfig").arg(self.kubeconfig()))?;
        // kind's own `--wait` covers only the control plane.
        let wait = ["wait", "nodes", "--all", "--for=condition=Ready", "--timeout=300s"];
        run(self.command("kubectl").args(wait))
    }

    pub(crate) fn load(&self, archives: &[PathBuf]) -> Result<()> {
        archives.iter().try_for_each(|file| run(self.kind(["load", "image-archive"]).arg(file)))
    }

    pub(crate) fn export_logs(&self, folder: &Path) -> Result<()> {
        run(self.kind(["export", "logs"]).arg(folder))
    }

    pub(crate) fn delete(&self) -> Result<()> {
        run(self.kind(["delete", "cluster"]).arg("--kubeconfig").arg(self.kubeconfig()))?;
        std::fs::remove_dir_all(&self.folder).context("cannot remove the kubeconfig")
    }

    pub(crate) fn kubeconfig(&self) -> PathBuf {
        self.folder.join("kubeconfig")
    }

    /// A command that knows only this cluster.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command.env("KUBECONFIG", self.kubeconfig());
        for name in OVERRIDES {
            command.env_remove(name);
        }
        command
    }

    fn kind(&self, subcommand: [&str; 2]) -> Command {
        let mut command = self.command("kind");
        command.args(subcommand).args(["--name", &self.name]);
        command
    }
}
