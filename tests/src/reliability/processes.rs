//! A run on processes of this machine. The test does what an administrator would.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use http::Method;
use stator_admin_api::{ClusterStatus, NodeState};
use tokio::time::{Instant, sleep};

use super::{FOUNDERS, LIMIT, Nodes, PARTITION_SIZE_BYTES, PARTITION_WINDOW_SECONDS};
use crate::client::Client;
use crate::node_processes::{NodeProcesses, program};

const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The nodes of a run, as processes on loopback.
pub struct Processes {
    cluster: NodeProcesses,
}

impl Processes {
    /// Starts the founders below `folder`: with the program of an earlier `release`, or else with this one.
    ///
    /// # Errors
    /// If they do not get ready.
    pub async fn start(folder: &Path, release: Option<PathBuf>) -> Result<Self> {
        let variables = vec![
            ("STATOR_PARTITION_SIZE_BYTES", PARTITION_SIZE_BYTES.to_string()),
            ("STATOR_PARTITION_WINDOW_SECONDS", PARTITION_WINDOW_SECONDS.to_string()),
            ("STATOR_READ_LEASES", "true".to_owned()),
        ];
        let present = program("storage-node")?;
        let first = release.unwrap_or_else(|| present.clone());
        let mut cluster = NodeProcesses::start_with(folder, FOUNDERS, first, variables)?;
        cluster.use_program(&present);
        for number in 0..FOUNDERS {
            cluster.wait_ready(number, LIMIT).await?;
        }
        Ok(Self { cluster })
    }

    /// Repeats a command of the admin API as the operator does: it is refused while the catalog has no leader.
    async fn command(&self, through: usize, path: &str) -> Result<()> {
        let began = Instant::now();
        while let Err(error) = self.cluster.admin(through).admin(Method::POST, path).await {
            ensure!(began.elapsed() < LIMIT, "{path}: {error:#}");
            sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    async fn start_node(&mut self, node: usize) -> Result<()> {
        self.cluster.start_node(node)?;
        self.cluster.wait_ready(node, LIMIT).await
    }
}

impl Nodes for Processes {
    fn name(&self, node: usize) -> String {
        format!("node-{node}")
    }

    fn client(&self, node: usize) -> Client {
        self.cluster.client(node)
    }

    fn admin(&self, node: usize) -> Client {
        self.cluster.admin(node)
    }

    async fn kill(&mut self, node: usize, away: Duration) -> Result<()> {
        self.cluster.kill(node)?;
        sleep(away).await;
        self.start_node(node).await
    }

    async fn lose(&mut self, node: usize, witness: usize) -> Result<()> {
        self.cluster.kill(node)?;
        self.cluster.wipe(node)?;
        self.cluster.start_node(node)?;
        let (name, began) = (self.name(node), Instant::now());
        let is_empty = |status: ClusterStatus| {
            status.nodes.iter().any(|node| node.name == name && node.state == NodeState::NotVoting)
        };
        while !self.cluster.status(witness).await.is_ok_and(is_empty) {
            ensure!(began.elapsed() < LIMIT, "{name} is not shown as NotVoting");
            sleep(LOOK_EVERY).await;
        }
        self.command(witness, &format!("/v1/nodes/{name}/replace")).await?;
        self.cluster.wait_ready(node, LIMIT).await
    }

    async fn add(&mut self) -> Result<usize> {
        let new = self.cluster.count();
        self.cluster.add_nodes(1);
        self.start_node(new).await?;
        Ok(new)
    }

    async fn begin_removal(&mut self, node: usize, witness: usize) -> Result<()> {
        self.command(witness, &format!("/v1/nodes/{}/remove", self.name(node))).await
    }

    async fn await_removal(&mut self, node: usize) -> Result<()> {
        self.cluster.wait_ended(node, LIMIT).await?;
        let has_left = self.cluster.log(node).contains("has left the cluster");
        ensure!(has_left, "node {node} has ended for another reason than its removal");
        self.cluster.forget(node);
        Ok(())
    }

    async fn roll(&mut self, nodes: &[usize]) -> Result<()> {
        for node in nodes {
            self.cluster.terminate(*node, LIMIT).await?;
            self.start_node(*node).await?;
            self.cluster.wait_spread(nodes, LIMIT).await?;
        }
        Ok(())
    }

    async fn raise_formats(&mut self, witness: usize) -> Result<()> {
        let nodes = self.cluster.status(witness).await?.nodes;
        let level = nodes.iter().map(|node| node.newest_format_level).max().unwrap_or(1);
        self.command(witness, &format!("/v1/format-level/{level}")).await
    }

    fn check_logs(&self) -> Result<()> {
        for number in 0..self.cluster.count() {
            if let Some(line) =
                self.cluster.log(number).lines().find(|line| line.contains("panicked"))
            {
                bail!("node {number}: {line}");
            }
        }
        Ok(())
    }

    fn situation(&self) -> String {
        self.cluster.last_lines()
    }
}
