//! Runs a storage node and a cache in front of it on this machine, on free ports.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::aws_settings;
use crate::process::{OwnedChild, program_path};

/// The ports that all test suites choose from. They are below those of outgoing connections.
const PORTS: Range<u16> = 15_000..30_000;
const START_LIMIT: Duration = Duration::from_secs(20);

/// The form of the cache.
#[derive(Clone, Copy, Default)]
pub(crate) struct Cache<'a> {
    /// Three nodes instead of one. The first is the primary.
    pub(crate) cluster: bool,
    /// Folder with a certificate. With it the first node also serves TLS.
    pub(crate) certificate: Option<&'a Path>,
}

/// Where clients reach the programs. Each is `host:port`.
pub(crate) struct Endpoints {
    pub(crate) node: String,
    /// The first cache node.
    pub(crate) cache: String,
    /// The same under TLS, if it has a certificate.
    pub(crate) cache_tls: String,
}

/// Reserves TCP ports by holding the UDP ports with the same numbers, as the suites do that run beside this process.
#[derive(Default)]
struct Reservations(Vec<UdpSocket>);

impl Reservations {
    fn address(&mut self) -> Result<String> {
        for address in PORTS.map(|port| format!("127.0.0.1:{port}")) {
            if let Ok(reservation) = UdpSocket::bind(&address)
                && TcpListener::bind(&address).is_ok()
            {
                self.0.push(reservation);
                return Ok(address);
            }
        }
        bail!("no port in {PORTS:?} is free")
    }
}

/// Starts both, with their data below `data`, and waits until all are ready. The cache is the last in the list.
fn start(
    data: &Path,
    cache: Cache<'_>,
    endpoints: &Endpoints,
    ports: &mut Reservations,
) -> Result<Vec<OwnedChild>> {
    let dev = |program, name: &str, listen: &str, ops: &str| {
        let mut command = Command::new(program_path("dev", program));
        command
            .args(["dev", "--listen", listen, "--ops-listen", ops, "--data-dir"])
            .arg(data.join(name));
        command
    };
    let ops = ports.address()?;
    let mut node = dev("storage-node", "node", &endpoints.node, &ops);
    let mut children = vec![OwnedChild::start("storage-node", &mut node)?];
    wait_until_ready(&ops, &mut children)?;

    let names: &[&str] = if cache.cluster { &["one", "two", "three"] } else { &["one"] };
    let nodes = names.iter().map(|name| Ok((*name, ports.address()?, ports.address()?)));
    let nodes = nodes.collect::<Result<Vec<_>>>()?;
    let all: Vec<_> = nodes.iter().map(|(name, _, peers)| format!("{name}={peers}")).collect();
    for (number, (name, ops, peers)) in nodes.iter().enumerate() {
        let listen = if number == 0 { endpoints.cache.clone() } else { ports.address()? };
        let mut command = dev("dax-proxy", name, &listen, ops);
        command.args(["--upstream", &format!("http://{}", endpoints.node), "--peer-listen", peers]);
        if cache.cluster {
            command.args(["--peers", &all.join(","), "--node-name", name, "--insecure-peers"]);
            // The nodes stop together, so none has a successor to hand over to.
            command.arg("--lame-duck-millis=0");
        }
        if let Some(folder) = cache.certificate.filter(|_| number == 0) {
            command.args(["--tls-listen", &endpoints.cache_tls, "--tls-dir"]).arg(folder);
        }
        children.push(OwnedChild::start("dax-proxy", &mut command)?);
    }
    for (_, ops, _) in &nodes {
        wait_until_ready(ops, &mut children)?;
    }
    Ok(children)
}

/// Starts a storage node and a cache with temporary data, calls `run`, and stops them. It fails, too, if one of the programs has
/// ended before that.
pub(crate) fn with_temporary(
    cache: Cache<'_>,
    run: impl FnOnce(&Endpoints) -> Result<()>,
) -> Result<()> {
    let mut ports = Reservations::default();
    let endpoints =
        Endpoints { node: ports.address()?, cache: ports.address()?, cache_tls: ports.address()? };
    let data = std::env::temp_dir().join(format!("stator-{}", std::process::id()));
    std::fs::create_dir_all(&data).context("no temporary folder")?;
    let outcome = start(&data, cache, &endpoints, &mut ports).and_then(|mut children| {
        let outcome = run(&endpoints);
        let alive = children.iter_mut().try_for_each(OwnedChild::check_running);
        // The cache stops first, so that it can finish its requests to the storage node.
        while let Some(child) = children.pop() {
            drop(child);
        }
        outcome.and(alive)
    });
    std::fs::remove_dir_all(&data).context("cannot remove the data")?;
    outcome
}

/// Waits until the ops port says that the program is ready.
pub(crate) fn wait_until_ready(ops: &str, children: &mut [OwnedChild]) -> Result<()> {
    let start = Instant::now();
    while !is_ready(ops) {
        for child in children.iter_mut() {
            child.check_running()?;
        }
        if start.elapsed() > START_LIMIT {
            bail!("http://{ops}/readyz does not say ready after {START_LIMIT:?}");
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

pub(crate) fn is_ready(ops: &str) -> bool {
    ops_page(ops, "readyz").is_some()
}

/// Returns the response of an ops port to a GET, if its status is 200.
pub(crate) fn ops_page(ops: &str, path: &str) -> Option<String> {
    let ask = || -> std::io::Result<String> {
        let mut stream = TcpStream::connect(ops)?;
        stream.set_read_timeout(Some(Duration::from_secs(1)))?;
        write!(stream, "GET /{path} HTTP/1.1\r\nhost: {ops}\r\nconnection: close\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    };
    ask().ok().filter(|answer| answer.starts_with("HTTP/1.1 200"))
}

/// The environment with which an AWS client uses `address`.
pub(crate) fn client_environment(address: &str) -> [(&'static str, String); 5] {
    [
        ("AWS_ENDPOINT_URL", format!("http://{address}")),
        ("AWS_REGION", "us-east-1".to_owned()),
        ("AWS_DEFAULT_REGION", "us-east-1".to_owned()),
        ("AWS_ACCESS_KEY_ID", "local".to_owned()),
        ("AWS_SECRET_ACCESS_KEY", "local".to_owned()),
    ]
}

/// A command that knows the local key and `endpoint`, and nothing of the user's own AWS account or proxy.
pub(crate) fn local_command(program: &Path, endpoint: &str) -> Command {
    let mut command = Command::new(program);
    aws_settings::hide_from(&mut command)
        .envs(client_environment(endpoint))
        .env("no_proxy", "127.0.0.1");
    command
}
