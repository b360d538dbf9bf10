//! Storage nodes as processes on loopback: started, killed with SIGKILL, paused and started again.

pub(crate) mod spread;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use stator_launcher::{Member, Server, write_root_key};
use tokio::time::Instant;

use crate::client::{Client, Key};

/// The path of a program of the workspace: in `STATOR_BIN_DIR`, else beside this test.
///
/// # Errors
/// If it was not built yet; `cargo build --workspace` does it.
pub fn program(name: &str) -> Result<PathBuf> {
    let folder = match std::env::var_os("STATOR_BIN_DIR") {
        Some(folder) => PathBuf::from(folder),
        None => {
            let test = std::env::current_exe().context("cannot find the test's own path")?;
            let mut folder = test.parent().map(Path::to_path_buf).unwrap_or_default();
            if folder.ends_with("deps") {
                folder.pop();
            }
            if !folder.join(name).is_file() {
                // With a build directory of its own, cargo puts programs into the target directory.
                folder = Path::new(env!("STATOR_WORKSPACE")).join("target/debug");
            }
            folder
        }
    };
    let path = folder.join(name);
    ensure!(path.is_file(), "{} is missing: cargo build --workspace makes it", path.display());
    Ok(path)
}

/// Lines of each node's log that are shown after a failure.
const LAST_LINES: usize = 15;

/// The key that every cluster of this module accepts.
#[must_use]
pub fn root_key() -> Key {
    Key { id: "AKIATEST".to_owned(), secret: "secret-of-the-test".to_owned() }
}

/// Returns the variable that spreads each table over several groups, so that a test covers transactions across them.
#[must_use]
pub fn several_groups(nodes: usize) -> (&'static str, String) {
    ("STATOR_GROUPS", (2 * nodes).max(4).to_string())
}

/// A cluster of processes on 127.0.0.1. Dropping it ends them; in a test that has failed, it also prints the end of their
/// logs.
pub struct NodeProcesses {
    folder: PathBuf,
    /// What [`NodeProcesses::start_node`] runs.
    program: PathBuf,
    /// Settings of all nodes, beside their addresses and folders.
    variables: Vec<(&'static str, String)>,
    nodes: Vec<Node>,
}

struct Node {
    member: Member,
    /// Whether the others have it in their `--peers`: from its first start until it is forgotten.
    is_known: bool,
    process: Option<Server>,
}

impl NodeProcesses {
    /// Starts `count` nodes with empty volumes below `folder`, without TLS between them, and with [`several_groups`].
    ///
    /// # Errors
    /// If a process cannot be started.
    pub fn start(folder: &Path, count: usize) -> Result<Self> {
        Self::start_with(folder, count, program("storage-node")?, vec![several_groups(count)])
    }

    /// As [`NodeProcesses::start`], with a `storage-node` of another release and its default groups.
    ///
    /// # Errors
    /// If a process cannot be started.
    pub fn start_program(folder: &Path, count: usize, program: PathBuf) -> Result<Self> {
        Self::start_with(folder, count, program, Vec::new())
    }

    /// As [`NodeProcesses::start_program`], with these variables in the environment of every node.
    ///
    /// # Errors
    /// If a process cannot be started.
    pub fn start_with(
        folder: &Path,
        count: usize,
        program: PathBuf,
        variables: Vec<(&'static str, String)>,
    ) -> Result<Self> {
        write_root_key(&folder.join("credentials.json"), &root_key().id, &root_key().secret)
            .context("cannot write the credentials file")?;
        let mut cluster = Self { folder: folder.to_owned(), program, variables, nodes: Vec::new() };
        cluster.add_nodes(count);
        for node in &mut cluster.nodes {
            node.is_known = true;
        }
        for number in 0..count {
            cluster.start_node(number)?;
        }
        Ok(cluster)
    }

    /// Makes room for more nodes, with clients for them. [`NodeProcesses::start_node`] then lets each one join the cluster.
    pub fn add_nodes(&mut self, count: usize) {
        let node =
            |number| Node { member: Member::numbered(number), is_known: false, process: None };
        self.nodes.extend((self.count()..self.count() + count).map(node));
    }

    /// Takes a node that has left the cluster out of the `--peers` of later starts.
    pub fn forget(&mut self, number: usize) {
        if let Some(node) = self.nodes.get_mut(number) {
            node.is_known = false;
        }
    }

    /// Starts nodes with this program from now on. Those that run keep theirs.
    pub fn use_program(&mut self, program: &Path) {
        program.clone_into(&mut self.program);
    }

    /// Returns the data directory of a node.
    #[must_use]
    pub fn volume(&self, number: usize) -> PathBuf {
        let name = self.nodes.get(number).map_or("", |node| &node.member.name);
        self.folder.join(name)
    }

    /// Waits until a process ends by itself, and tells whether it was a success.
    ///
    /// # Errors
    /// If it still runs after `limit`.
    pub async fn wait_ended(&mut self, number: usize, limit: Duration) -> Result<bool> {
        let node = self.nodes.get_mut(number).context("no such node")?;
        let mut child = node.process.take().context("the node does not run")?;
        let start = Instant::now();
        while start.elapsed() < limit {
            if let Some(status) = child.ended().context("cannot wait")? {
                return Ok(status.success());
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        node.process = Some(child);
        anyhow::bail!("{} runs on", node.member.name)
    }

    /// Starts a node on its volume, unless it runs already.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn start_node(&mut self, number: usize) -> Result<()> {
        let node = self.nodes.get_mut(number).context("no such node")?;
        if node.process.is_some() {
            return Ok(());
        }
        node.is_known = true;
        let peers = self.nodes.iter().filter(|node| node.is_known);
        let peers = Vec::from_iter(peers.map(|node| node.member.peer())).join(",");
        let folder = self.folder.clone();
        let node = self.nodes.get_mut(number).context("no such node")?;
        let log = File::options()
            .create(true)
            .append(true)
            .open(folder.join(format!("{}.log", node.member.name)))
            .context("cannot open a log")?;
        let errors = log.try_clone().context("cannot share a log")?;
        let (volume, credentials) =
            (folder.join(&node.member.name), folder.join("credentials.json"));
        let mut command = Command::new(&self.program);
        command
            .args(node.member.arguments(&volume, &credentials, &peers))
            .arg("--insecure")
            .envs(self.variables.clone())
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(errors);
        node.process = Some(Server::start(&mut command).context("cannot start storage-node")?);
        Ok(())
    }

    /// How many nodes there are, running or not.
    #[must_use]
    pub fn count(&self) -> usize {
        self.nodes.len()
    }

    /// Ends a node with SIGKILL.
    ///
    /// # Errors
    /// If there is no such process.
    pub fn kill(&mut self, number: usize) -> Result<()> {
        let node = self.nodes.get_mut(number).context("no such node")?;
        node.process.take().map(drop).context("the node does not run")
    }

    /// Ends a node with SIGTERM and waits until it has drained.
    ///
    /// # Errors
    /// If it does not end within `limit`, or ends with an error.
    pub async fn terminate(&mut self, number: usize, limit: Duration) -> Result<()> {
        self.signal(number, "TERM")?;
        let ended = self.wait_ended(number, limit).await;
        ensure!(ended.context("it does not drain")?, "node {number} ended with an error");
        Ok(())
    }

    /// Sends a signal such as `STOP`, `CONT` or `TERM`.
    ///
    /// # Errors
    /// If there is no such process.
    pub fn signal(&self, number: usize, signal: &str) -> Result<()> {
        Ok(self.process(number)?.signal(signal)?)
    }

    fn process(&self, number: usize) -> Result<&Server> {
        let node = self.nodes.get(number).context("no such node")?;
        node.process.as_ref().context("the node does not run")
    }

    /// # Errors
    /// If there is no such process.
    pub fn pid(&self, number: usize) -> Result<u32> {
        Ok(self.process(number)?.id())
    }

    /// Removes the volume of a node that does not run.
    ///
    /// # Errors
    /// If the node runs, or the folder cannot be removed.
    pub fn wipe(&self, number: usize) -> Result<()> {
        let node = self.nodes.get(number).context("no such node")?;
        ensure!(node.process.is_none(), "the node runs");
        std::fs::remove_dir_all(self.folder.join(&node.member.name))
            .context("cannot remove a volume")
    }

    /// How many files a node has open, sockets included.
    ///
    /// # Errors
    /// If it does not run.
    pub fn open_files(&self, number: usize) -> Result<usize> {
        let files = std::fs::read_dir(format!("/proc/{}/fd", self.pid(number)?));
        Ok(files.context("cannot list open files")?.count())
    }

    /// A client of one node's DynamoDB API.
    #[must_use]
    pub fn client(&self, number: usize) -> Client {
        let port = self.nodes.get(number).map_or(0, |node| node.member.api);
        Client::new(&format!("http://127.0.0.1:{port}"), Some(root_key()))
    }

    /// A client of one node's admin API.
    #[must_use]
    pub fn admin(&self, number: usize) -> Client {
        let port = self.nodes.get(number).map_or(0, |node| node.member.admin);
        Client::new(&format!("http://127.0.0.1:{port}"), Some(root_key()))
    }

    /// Returns the host and port at which a node serves its metrics and probes.
    #[must_use]
    pub fn ops_address(&self, number: usize) -> String {
        format!("127.0.0.1:{}", self.nodes.get(number).map_or(0, |node| node.member.ops))
    }

    /// Returns the whole log of a node. It is empty if the file cannot be read.
    #[must_use]
    pub fn log(&self, number: usize) -> String {
        let name = self.nodes.get(number).map_or("", |node| &node.member.name);
        std::fs::read_to_string(self.folder.join(format!("{name}.log"))).unwrap_or_default()
    }

    /// The last lines of every node's log.
    #[must_use]
    pub fn last_lines(&self) -> String {
        let of_node = |number| {
            let log = self.log(number);
            let lines: Vec<&str> = log.lines().collect();
            let last = lines.get(lines.len().saturating_sub(LAST_LINES)..).unwrap_or_default();
            format!("the last lines of node {number}:\n  {}", last.join("\n  "))
        };
        (0..self.count()).map(of_node).collect::<Vec<_>>().join("\n")
    }

    /// Waits until the node's `/readyz` answers 200.
    ///
    /// # Errors
    /// After `limit`, with its last answer and the end of all logs.
    pub async fn wait_ready(&self, number: usize, limit: Duration) -> Result<()> {
        let url = format!("http://{}/readyz", self.ops_address(number));
        let start = Instant::now();
        let mut last = String::new();
        while start.elapsed() < limit {
            match crate::client::get(&url).await {
                Ok((200, _)) => return Ok(()),
                Ok((status, body)) => last = format!("{status} {body}"),
                Err(error) => last = error.to_string(),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        anyhow::bail!("node {number} is not ready: {last}\n{}", self.last_lines())
    }
}

impl Drop for NodeProcesses {
    #[expect(clippy::print_stderr, reason = "the folder with the logs is about to go")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.last_lines());
        }
    }
}
