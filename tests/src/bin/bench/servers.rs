//! The servers under test, all on loopback, each with a volume below one folder.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_kit::tls::issue::CertificateAuthority;
use stator_launcher::{Member, Server, dev_arguments, free_port, loopback, write_root_key};
use stator_tests::client::{Client, Key, get};
use stator_tests::node_processes::root_key;

use crate::network::far;

pub(crate) const START_LIMIT: Duration = Duration::from_secs(30);
const STOP_LIMIT: Duration = Duration::from_secs(60);

pub(crate) struct Endpoint {
    pub(crate) url: String,
    pub(crate) address: SocketAddr,
    pub(crate) key: Option<Key>,
    pub(crate) metrics: Option<String>,
    pub(crate) admin: Option<String>,
    pub(crate) process: u32,
}

impl Endpoint {
    fn new(port: u16, process: u32) -> Self {
        let address = loopback(port);
        let url = format!("http://{address}");
        Self { url, address, key: None, metrics: None, admin: None, process }
    }

    pub(crate) fn client(&self) -> Client {
        Client::new(&self.url, self.key.clone())
    }

    pub(crate) fn resident_mib(&self) -> Result<f64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process))
            .context("the process is gone")?;
        let line =
            status.lines().find_map(|line| line.strip_prefix("VmRSS:")).context("no VmRSS")?;
        let kib: f64 = line.trim().trim_end_matches("kB").trim().parse().context("a bad VmRSS")?;
        Ok(kib / 1024.0)
    }
}

/// All servers; they end when this is dropped.
pub(crate) struct Servers {
    endpoints: Vec<Endpoint>,
    bin: PathBuf,
    folder: PathBuf,
    children: Mutex<Vec<Server>>,
}

/// The definition of a table with two string keys.
pub(crate) fn table(name: &str) -> Value {
    json!({
        "TableName": name,
        "KeySchema": [
            {"AttributeName": "pk", "KeyType": "HASH"},
            {"AttributeName": "sk", "KeyType": "RANGE"},
        ],
        "AttributeDefinitions": [
            {"AttributeName": "pk", "AttributeType": "S"},
            {"AttributeName": "sk", "AttributeType": "S"},
        ],
        "BillingMode": "PAY_PER_REQUEST",
    })
}

impl Servers {
    /// Ends all servers with SIGTERM. A node that is instrumented for profile-guided optimisation writes its counts only then.
    pub(crate) async fn stop(self) -> Result<()> {
        let children = self.children.into_inner();
        let mut children = children.map_err(|_poisoned| anyhow::anyhow!("a panic elsewhere"))?;
        children.iter().try_for_each(|child| child.signal("TERM"))?;
        let all_end = async {
            for child in &mut children {
                while child.ended()?.is_none() {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            }
            Ok(())
        };
        tokio::time::timeout(STOP_LIMIT, all_end).await.context("a server does not end")?
    }

    /// A cluster whose nodes verify signatures, and nothing beside it.
    pub(crate) async fn start_plain(bin: &Path, folder: &Path, nodes: usize) -> Result<Self> {
        let mut servers = Self::none(bin, folder)?;
        let plain = servers.cluster(nodes).await?;
        servers.endpoints.push(plain);
        Ok(servers)
    }

    /// One node with a folder for backups.
    pub(crate) async fn start_with_backups(
        bin: &Path,
        folder: &Path,
        store: &Path,
    ) -> Result<Self> {
        let mut servers = Self::none(bin, folder)?;
        let store = format!("--backup-store=file://{}", store.display());
        let single = servers.cluster_with(1, &[&store]).await?;
        servers.endpoints.push(single);
        Ok(servers)
    }

    pub(crate) fn none(bin: &Path, folder: &Path) -> Result<Self> {
        write_root_key(&folder.join("credentials.json"), &root_key().id, &root_key().secret)
            .context("cannot write credentials")?;
        Ok(Self {
            endpoints: Vec::new(),
            bin: bin.to_owned(),
            folder: folder.to_owned(),
            children: Mutex::new(Vec::new()),
        })
    }

    pub(crate) fn all(&self) -> &[Endpoint] {
        &self.endpoints
    }

    /// Returns the folder of a node's storage engine.
    pub(crate) fn engine_folder(&self, node: &Endpoint) -> PathBuf {
        self.volume(node.address.port()).join("engine")
    }

    fn volume(&self, api_port: u16) -> PathBuf {
        self.folder.join(format!("serve-{api_port}"))
    }

    fn spawn(&self, command: &mut Command) -> Result<u32> {
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let child = Server::start(command).with_context(|| format!("cannot start {command:?}"))?;
        let id = child.id();
        self.children.lock().map_err(|_poisoned| anyhow::anyhow!("a panic elsewhere"))?.push(child);
        Ok(id)
    }

    pub(crate) async fn start_redis(&self) -> Result<Option<Endpoint>> {
        if Command::new("redis-server").arg("--version").output().is_err() {
            return Ok(None);
        }
        let port = free_port();
        let process = self.spawn(Command::new("redis-server").args([
            "--port",
            &port.to_string(),
            "--bind",
            "127.0.0.1",
            "--save",
            "",
            "--appendonly",
            "no",
        ]))?;
        let endpoint = Endpoint::new(port, process);
        listening(endpoint.address).await?;
        Ok(Some(endpoint))
    }

    /// Three members with default settings, which sync every write.
    pub(crate) async fn etcd(&self, program: &Path) -> Result<Vec<Endpoint>> {
        let ports = [(); 6].map(|()| free_port());
        let url = |at: usize| format!("http://127.0.0.1:{}", ports[at]);
        let peers = [0, 1, 2].map(|number| format!("n{number}={}", url(3 + number))).join(",");
        let mut members = Vec::new();
        for (number, port) in ports.iter().take(3).enumerate() {
            let (name, client, peer) = (format!("n{number}"), url(number), url(3 + number));
            let process = self.spawn(
                Command::new(program)
                    .args(["--name", &name, "--initial-cluster", &peers, "--data-dir"])
                    .arg(self.folder.join(&name))
                    .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
                    .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]),
            )?;
            members.push(Endpoint::new(*port, process));
        }
        let start = tokio::time::Instant::now();
        for member in &members {
            while !matches!(get(&format!("{}/health", member.url)).await, Ok((200, _))) {
                if start.elapsed() > START_LIMIT {
                    bail!("etcd is not healthy at {}", member.url);
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(members)
    }

    pub(crate) fn master_key_flag(&self) -> Result<String> {
        let file = self.folder.join("master.key");
        std::fs::write(&file, (0..32).map(|byte| format!("{:02x}", byte * 7)).collect::<String>())?;
        Ok(format!("--master-key-file={}", file.display()))
    }

    /// Issues one certificate for all nodes.
    pub(crate) fn tls_flag(&self) -> Result<String> {
        let now = SystemWallClock.now();
        let authority = CertificateAuthority::new("bench", now)?;
        let (certificate, key) =
            authority.issue_server_client("node", &[], &[[127, 0, 0, 1].into()], now)?;
        std::fs::write(self.folder.join("ca.crt"), authority.certificate_pem())?;
        std::fs::write(self.folder.join("tls.crt"), certificate)?;
        std::fs::write(self.folder.join("tls.key"), key.expose())?;
        Ok(format!("--tls-dir={}", self.folder.display()))
    }

    pub(crate) async fn dev_node(&self) -> Result<Endpoint> {
        let (api, ops) = (free_port(), free_port());
        let arguments = dev_arguments(&self.folder.join(format!("dev-{api}")), api, ops);
        let process = self.spawn(Command::new(self.bin.join("storage-node")).args(arguments))?;
        self.endpoint(api, Some(ops), Some(root_key()), process).await
    }

    async fn cluster(&self, count: usize) -> Result<Endpoint> {
        self.cluster_with(count, &[]).await
    }

    async fn cluster_with(&self, count: usize, settings: &[&str]) -> Result<Endpoint> {
        let nodes = self.nodes(count, settings, None).await?;
        nodes.into_iter().next().context("a cluster without nodes")
    }

    /// Starts a cluster. `one_way` delays every message between its nodes.
    pub(crate) async fn nodes(
        &self,
        count: usize,
        settings: &[&str],
        one_way: Option<Duration>,
    ) -> Result<Vec<Endpoint>> {
        let has_tls = settings.iter().any(|flag| flag.starts_with("--tls-dir"));
        let members = Vec::from_iter((0..count).map(Member::numbered));
        let peer = |member: &Member| match one_way {
            Some(one_way) => Ok(format!("{}={}", member.name, far(loopback(member.rpc), one_way)?)),
            None => Ok(member.peer()),
        };
        let peers = members.iter().map(peer).collect::<Result<Vec<_>>>()?.join(",");
        let start = |member: &Member| {
            let volume = self.volume(member.api);
            self.spawn(
                Command::new(self.bin.join("storage-node"))
                    .args(member.arguments(&volume, &self.folder.join("credentials.json"), &peers))
                    .args((!has_tls).then_some("--insecure"))
                    .args(settings),
            )
        };
        let processes = members.iter().map(start).collect::<Result<Vec<_>>>()?;
        let mut endpoints = Vec::new();
        for (Member { api, admin, ops, .. }, process) in members.into_iter().zip(processes) {
            let node = self.endpoint(api, Some(ops), Some(root_key()), process).await?;
            endpoints.push(Endpoint { admin: Some(format!("http://127.0.0.1:{admin}")), ..node });
        }
        Ok(endpoints)
    }

    /// Starts one cache node in front of these storage nodes.
    pub(crate) async fn proxy(&self, upstream: &[Endpoint], settings: &[&str]) -> Result<Endpoint> {
        let ports = [(); 3].map(|()| free_port());
        let process = self.spawn(self.serve_cache(upstream, ports).args(settings))?;
        self.cache_endpoint(ports, process).await
    }

    /// Starts three cache nodes whose first one is the primary, and a sidecar of the last one. The sidecar comes last.
    pub(crate) async fn cache_cluster(
        &self,
        upstream: &[Endpoint],
        settings: &[&str],
    ) -> Result<Vec<Endpoint>> {
        let [nodes @ .., sidecar] = [(); 4].map(|()| [(); 3].map(|()| free_port()));
        let peers = nodes.map(|[listen, peers, _]| format!("cache-{listen}=127.0.0.1:{peers}"));
        let mut processes = Vec::new();
        for ports @ [listen, ..] in nodes {
            let mut command = self.serve_cache(upstream, ports);
            command.args(["--insecure-peers", "--peers", &peers.join(",")]).args(settings);
            processes.push(self.spawn(command.arg(format!("--node-name=cache-{listen}")))?);
        }
        let mut endpoints = Vec::new();
        for (ports, process) in nodes.into_iter().zip(processes) {
            endpoints.push(self.cache_endpoint(ports, process).await?);
        }
        let mut command = self.cache_command("sidecar", sidecar);
        let process = self.spawn(command.args(["--cluster", &endpoints[2].url]))?;
        endpoints.push(self.cache_endpoint(sidecar, process).await?);
        Ok(endpoints)
    }

    fn serve_cache(&self, upstream: &[Endpoint], ports @ [listen, peers, _]: [u16; 3]) -> Command {
        let upstream = Vec::from_iter(upstream.iter().map(|node| &*node.url)).join(",");
        let mut command = self.cache_command("serve", ports);
        command
            .args(["--upstream", &upstream, "--credentials-file"])
            .arg(self.folder.join("credentials.json"))
            .arg("--data-dir")
            .arg(self.folder.join(format!("proxy-{listen}")))
            .args(["--peer-listen", &format!("127.0.0.1:{peers}")]);
        command
    }

    fn cache_command(&self, mode: &str, [listen, _, ops]: [u16; 3]) -> Command {
        let mut command = Command::new(self.bin.join("dax-proxy"));
        command
            .args([mode, "--region", "us-east-1"])
            .args(["--listen", &format!("127.0.0.1:{listen}")])
            .args(["--ops-listen", &format!("127.0.0.1:{ops}")])
            .env("AWS_ACCESS_KEY_ID", root_key().id)
            .env("AWS_SECRET_ACCESS_KEY", root_key().secret);
        command
    }

    async fn cache_endpoint(&self, [listen, _, ops]: [u16; 3], process: u32) -> Result<Endpoint> {
        self.endpoint(listen, Some(ops), Some(root_key()), process).await
    }

    async fn endpoint(
        &self,
        api: u16,
        ops: Option<u16>,
        key: Option<Key>,
        process: u32,
    ) -> Result<Endpoint> {
        let metrics = ops.map(|ops| format!("http://127.0.0.1:{ops}/metrics"));
        let endpoint = Endpoint { key, metrics, ..Endpoint::new(api, process) };
        listening(endpoint.address).await?;
        endpoint.client().call_until_ok("ListTables", &json!({}), START_LIMIT).await?;
        Ok(endpoint)
    }
}

async fn listening(address: SocketAddr) -> Result<()> {
    let start = tokio::time::Instant::now();
    while tokio::net::TcpStream::connect(address).await.is_err() {
        if start.elapsed() > START_LIMIT {
            bail!("nothing listens on {address}");
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}
