//! The nodes of a running cluster: their images, their state and their faults. Each node is a container.

use std::fs::File;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};

use super::layout::{CONTROL_PLANE, WORKERS};
use super::processes::{output_of, run};
use super::{Cluster, machine};

/// The rules that drop all packets of a node, except those among its own processes and pods.
const CUT: [&str; 4] = ["INPUT -i", "OUTPUT -o", "FORWARD -i", "FORWARD -o"];
/// kind's network has both protocols. If only IPv4 is cut, kubelet reaches the API server over IPv6.
const FILTERS: [&str; 2] = ["iptables", "ip6tables"];

impl Cluster {
    /// Returns each node of the cluster, and whether it runs. A cluster that was not started completely has none.
    ///
    /// # Errors
    ///
    /// If the state directory cannot be read.
    pub fn status(&self) -> Result<Vec<(&'static str, bool)>> {
        let Some(layout) = self.state.layout() else { return Ok(Vec::new()) };
        let nodes = std::iter::once(CONTROL_PLANE).chain(layout.workers().iter().copied());
        nodes
            .map(|node| {
                Ok((node, self.inspect(node, "{{.State.Running}}")?.as_deref() == Some("true")))
            })
            .collect()
    }

    /// Returns whether the cluster was started completely, and all its nodes run.
    ///
    /// # Errors
    ///
    /// As [`Cluster::status`].
    pub fn is_whole(&self) -> Result<bool> {
        let nodes = self.status()?;
        Ok(!nodes.is_empty() && nodes.iter().all(|(_, runs)| *runs))
    }

    /// Imports docker-archive files on every running node.
    ///
    /// # Errors
    ///
    /// If a file is no image archive.
    pub fn load_images(&self, archives: &[PathBuf]) -> Result<()> {
        let filter = format!("--filter=label=io.x-k8s.kind.cluster={}", self.state.name());
        let containers =
            output_of(self.tool("docker")?.args(["ps", &filter, "--format={{.Names}}"]))?;
        let containers = containers.lines().collect::<Vec<_>>().join(",");
        for archive in archives {
            // kind would name only its own command for a missing file.
            File::open(archive).with_context(|| archive.display().to_string())?;
            run(self.kind(&["load", "image-archive", "--nodes", &containers])?.arg(archive))?;
        }
        Ok(())
    }

    /// Cuts a node off from the control plane and the other nodes. Its processes keep running.
    ///
    /// # Errors
    ///
    /// If the node is unknown or not running.
    pub fn cut(&self, node: &str) -> Result<()> {
        self.filter(node, |program, rule| format!("{program} -I {rule}"))
    }

    /// Connects a node again, however often it was cut.
    ///
    /// # Errors
    ///
    /// If the node is unknown or not running.
    pub fn heal(&self, node: &str) -> Result<()> {
        self.filter(node, |program, rule| {
            format!("while {program} -C {rule} 2>/dev/null; do {program} -D {rule}; done")
        })
    }

    fn filter(&self, node: &str, change: impl Fn(&str, &str) -> String) -> Result<()> {
        let changes = FILTERS.map(|program| {
            CUT.map(|chain| change(&format!("{program} --wait"), &format!("{chain} eth0 -j DROP")))
        });
        self.on_node(node, &changes.as_flattened().join("\n"))
    }

    /// Kills all processes of a node at once, as if its machine had lost power. Its volumes stay.
    ///
    /// # Errors
    ///
    /// If the node is unknown or not running.
    pub fn kill_node(&self, node: &str) -> Result<()> {
        run(self.tool("docker")?.args(["kill", &self.container(node)?]))
    }

    /// Starts a killed node again, with its volumes and images.
    ///
    /// # Errors
    ///
    /// If the node is unknown or cannot be started.
    pub fn start_node(&self, node: &str) -> Result<()> {
        run(self.tool("docker")?.args(["start", &self.container(node)?]))
    }

    /// Kills a container with SIGKILL, as the kernel does when memory runs out. kubelet starts it again.
    ///
    /// # Errors
    ///
    /// If the node is unknown, or no such container runs on it.
    pub fn kill_container(&self, node: &str, container: &str) -> Result<()> {
        let kill = ["ctr", "--namespace=k8s.io", "tasks", "kill", "--signal=SIGKILL", container];
        run(self.tool("docker")?.args(["exec", &self.container(node)?]).args(kill))
    }

    /// Runs a shell script on a node.
    ///
    /// # Errors
    ///
    /// If the node is unknown or not running, or the script fails.
    pub fn on_node(&self, node: &str, script: &str) -> Result<()> {
        run(self.tool("docker")?.args(["exec", &self.container(node)?, "sh", "-ec", script]))
    }

    /// Returns the network namespace of the control plane's node, if that runs and this process can enter it.
    pub(super) fn control_plane_network(&self) -> Result<Option<PathBuf>> {
        if !machine::is_root() {
            return Ok(None);
        }
        let key = self.inspect(CONTROL_PLANE, "{{.NetworkSettings.SandboxKey}}")?;
        let Some(key) = key.filter(|key| !key.is_empty()) else { return Ok(None) };
        // The link /var/run would lead out of the root of the engine.
        let key = key.strip_prefix("/var").unwrap_or(&key).trim_start_matches('/');
        let root = self.engine()?.root(&self.state)?;
        Ok(Some(root.join(key)).filter(|namespace| namespace.exists()))
    }

    /// Returns `None` if the engine does not know the node, or does not run.
    fn inspect(&self, node: &str, format: &str) -> Result<Option<String>> {
        let inspect = ["container", "inspect", "--format", format, &self.container(node)?];
        Ok(output_of(self.tool("docker")?.args(inspect)).ok())
    }

    /// Returns the name that kind gives to the container of a node.
    pub(super) fn container(&self, node: &str) -> Result<String> {
        let cluster = self.state.name();
        match WORKERS.iter().zip(["worker", "worker2", "worker3"]).find(|(name, _)| **name == node)
        {
            Some((_, worker)) => Ok(format!("{cluster}-{worker}")),
            None if node == CONTROL_PLANE || node == format!("{cluster}-{CONTROL_PLANE}") => {
                Ok(format!("{cluster}-{CONTROL_PLANE}"))
            }
            None => bail!(
                "there is no node {node}; the nodes are {CONTROL_PLANE}, {}",
                WORKERS.join(", ")
            ),
        }
    }
}
