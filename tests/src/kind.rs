//! Kubernetes clusters on this machine, made by kind, for the end-to-end suite and the demo.
//!
//! A cluster runs on the machine's Docker, with kind's own node image. On a machine without them, it gets an [`Engine`] of its own
//! and a node image that is assembled from packages. Tests can cut and kill its nodes.
//!
//! A state directory identifies a cluster, and has its kubeconfig. The user's clusters and current context stay as they are.
//! Commands are synchronous. A lock keeps `up` and `down` on one state directory apart.

#![expect(
    clippy::disallowed_types,
    reason = "real processes take real time: nothing here is simulated"
)]

mod cgroups;
mod engine;
mod layout;
mod machine;
mod nodes;
mod processes;
mod programs;
mod state;

pub use self::engine::Engine;
pub use self::layout::{Layout, WORKERS};
pub use self::programs::{cache_directory, clients};

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use self::processes::{output_of, run};
use self::state::State;
use crate::images;

/// The environment variable that names the state directory. [`Cluster::command`] sets it.
pub const STATE_VARIABLE: &str = "STATOR_LOCAL_KUBERNETES";

/// The address of the API server on the control plane's node.
const API_SERVER: &str = "https://127.0.0.1:6443";
/// The resolver settings of a pod in the namespace `default`.
const RESOLVER: &str = "nameserver 10.96.0.10\n\
    search default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5 timeout:1\n";
/// Variables that would direct helm to another cluster, despite `KUBECONFIG`.
const HELM_OVERRIDES: [&str; 4] =
    ["HELM_KUBEAPISERVER", "HELM_KUBECAFILE", "HELM_KUBECONTEXT", "HELM_KUBETOKEN"];

/// Gets a line for every step that takes a noticeable time.
pub type Progress<'a> = &'a dyn Fn(&str);

/// A kind cluster, running or not.
#[derive(Debug, Clone)]
pub struct Cluster {
    state: State,
}

/// What `up` needs to start a cluster.
#[derive(Debug)]
pub struct UpOptions {
    /// The container engine. [`Engine::choose`] finds the one that suits this machine.
    pub engine: Engine,
    /// The nodes.
    pub layout: Layout,
    /// The `local-kubernetes` program. A copy of it runs on each node as the volume provisioner.
    pub provisioner_program: PathBuf,
}

impl Cluster {
    /// Returns the cluster whose files are in `state`, which need not exist yet.
    ///
    /// # Errors
    ///
    /// If the path is unfit for a state directory.
    pub fn new(state: &Path) -> Result<Self> {
        Ok(Self { state: State::new(state)? })
    }

    /// Returns the cluster that `STATOR_LOCAL_KUBERNETES` names, else the one in the cache directory.
    ///
    /// # Errors
    ///
    /// As [`Cluster::new`], or if the environment names no cache directory.
    pub fn from_environment() -> Result<Self> {
        match std::env::var_os(STATE_VARIABLE) {
            Some(state) => Self::new(Path::new(&state)),
            None => Self::new(&cache_directory()?.join("local-kubernetes")),
        }
    }

    /// Starts the cluster, and waits until its nodes and its DNS are ready. Does nothing if it is up already.
    /// It first removes the parts of a cluster that an earlier run has left.
    ///
    /// # Errors
    ///
    /// If a program is missing, or the cluster does not become ready in time. What was started stays until `down`.
    pub fn up(&self, options: &UpOptions, progress: Progress<'_>) -> Result<()> {
        let _lock = self.state.lock()?;
        if self.state.layout() == Some(options.layout) && self.is_whole()? {
            progress("the cluster is up already");
            return Ok(());
        }
        options.engine.install(progress)?;
        if self.state.exists() {
            progress("removing what an earlier run left behind");
            self.remove()?;
        }
        let start = Instant::now();
        self.state.create(options.engine)?;
        options.engine.start(&self.state)?;
        progress("creating the kind cluster");
        self.create(options)?;
        self.provide_volumes(options)?;
        self.wait_until_ready()?;
        self.state.mark_complete(options.layout)?;
        progress(&format!("the cluster is ready ({:.0} s)", start.elapsed().as_secs_f64()));
        Ok(())
    }

    /// Starts only a container engine of its own, without nodes. [`Cluster::command`] then runs `docker` against it.
    ///
    /// # Errors
    ///
    /// If the state directory is in use, or the engine cannot be installed or started.
    pub fn up_engine(&self, progress: Progress<'_>) -> Result<()> {
        let _lock = self.state.lock()?;
        Engine::Own.install(progress)?;
        self.state.create(Engine::Own)?;
        Engine::Own.start(&self.state)
    }

    fn create(&self, options: &UpOptions) -> Result<()> {
        let image = options.engine.node_image(&self.state)?;
        let shared = options.engine.path_of(&self.state, &self.state.shared())?;
        let config = self.state.write("kind.yaml", &options.layout.config(&shared))?;
        let mut create = self.kind(&["create", "cluster", "--retain", "--image", &image])?;
        run(create.arg("--config").arg(config))?;

        self.state.write("resolv.conf", RESOLVER)?;
        if self.control_plane_network()?.is_some() {
            let cluster = format!("kind-{}", self.state.name());
            self.kubectl(&["config", "set-cluster", &cluster, "--server", API_SERVER])?;
        }
        // Without a request, a busy machine starves kube-proxy. Services then keep stopped pods for longer than their lame-duck period.
        let request = "--requests=cpu=100m";
        self.kubectl(&[
            "set",
            "resources",
            "--namespace=kube-system",
            "daemonset/kube-proxy",
            request,
        ])?;
        Ok(())
    }

    fn provide_volumes(&self, options: &UpOptions) -> Result<()> {
        let archive = self.state.root().join("volumes.tar");
        let program = options.provisioner_program.clone();
        images::write(&images::service("local-kubernetes", program, "volumes"), &archive)?;
        self.load_images(&[archive])?;
        let apply = |file| self.kubectl(&["apply", "--filename", &programs::source(file)]);
        apply("volumes.yaml")?;
        if options.layout == Layout::ThreeZones {
            self.kubectl(&["delete", "storageclass", "standard"])?;
            apply("storage-class.yaml")?;
        }
        Ok(())
    }

    fn wait_until_ready(&self) -> Result<()> {
        let limit = "--timeout=300s";
        self.kubectl(&["wait", "nodes", "--all", "--for=condition=Ready", limit])?;
        for object in ["daemonset/kube-proxy", "deployment/coredns", "daemonset/test-volumes"] {
            self.kubectl(&["rollout", "status", "--namespace=kube-system", object, limit])?;
        }
        if self.control_plane_network()?.is_none() {
            return Ok(());
        }
        let limit = Duration::from_secs(120);
        processes::wait_for("the cluster's DNS", limit, &self.state.log(), || {
            let name = "kubernetes.default.svc.cluster.local.";
            Ok(run(self.command("getent")?.args(["hosts", name])).is_ok())
        })
    }

    /// Ends the cluster and removes everything that belongs to it, if there is anything.
    ///
    /// # Errors
    ///
    /// If something cannot be removed. The error names it.
    pub fn down(&self) -> Result<()> {
        let _lock = self.state.lock()?;
        self.remove()
    }

    fn remove(&self) -> Result<()> {
        if self.state.engine() == Some(Engine::Machine) {
            // Pods have written these files under their own users. If no node runs, removing the state directory names the problem.
            let empty = format!("find {} -mindepth 1 -delete", layout::SHARED);
            self.on_node(layout::CONTROL_PLANE, &empty).ok();
            run(&mut self.kind(&["delete", "cluster"])?)?;
        } else {
            engine::end_own(&self.state)?;
        }
        self.state.remove()
    }

    /// Returns the path of the administrator's kubeconfig. Use it in [`Cluster::command`], from where its address can be reached.
    #[must_use]
    pub fn kubeconfig(&self) -> PathBuf {
        self.state.kubeconfig()
    }

    /// Returns the name of the control group that holds the containers of an engine of its own.
    #[must_use]
    pub fn control_group(&self) -> String {
        self.state.control_group()
    }

    /// Saves the logs of all nodes and pods in `folder`, as far as they can be read.
    ///
    /// # Errors
    ///
    /// If kind saves nothing.
    pub fn export_logs(&self, folder: &Path) -> Result<()> {
        // kind also fails if it misses one of the files, which it does on a node without crictl.
        let exported = run(self.kind(&["export", "logs"])?.arg(folder));
        if folder.join(self.container(layout::CONTROL_PLANE)?).exists() { Ok(()) } else { exported }
    }

    /// Returns a command that knows only this cluster and its engine. kind, kubectl and helm are on its `PATH`.
    ///
    /// For root it runs in the network of the control plane's node, where it reaches pods, and Services by name.
    /// For other users it reaches only the API server.
    ///
    /// # Errors
    ///
    /// If the cluster is not running.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Result<Command> {
        let inside = self.control_plane_network()?;
        let resolver = inside.is_some().then(|| self.state.root().join("resolv.conf"));
        let mut command = match inside.or(self.engine()?.network(&self.state)?) {
            Some(network) => processes::in_network(&network, resolver.as_deref(), program),
            None => Command::new(program),
        };
        self.set_environment(&mut command)?;
        command.env("STATOR_SHARED_DIRECTORY", layout::SHARED);
        Ok(command)
    }

    /// Returns a command for a program that only talks to the container engine.
    fn tool(&self, program: &str) -> Result<Command> {
        let mut command = Command::new(program);
        self.set_environment(&mut command)?;
        Ok(command)
    }

    fn set_environment(&self, command: &mut Command) -> Result<()> {
        command.env("KUBECONFIG", self.kubeconfig()).env(STATE_VARIABLE, self.state.root());
        for name in HELM_OVERRIDES {
            command.env_remove(name);
        }
        self.engine()?.set_environment(&self.state, command)
    }

    fn engine(&self) -> Result<Engine> {
        self.state.engine().context("the cluster is not running: cargo xtask local-kubernetes up")
    }

    fn kind(&self, arguments: &[&str]) -> Result<Command> {
        let mut command = self.tool("kind")?;
        command.args(arguments).args(["--name", &self.state.name()]);
        Ok(command)
    }

    fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        output_of(self.command("kubectl")?.args(arguments))
    }
}
