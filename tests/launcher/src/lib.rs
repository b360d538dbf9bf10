//! Starts servers on loopback for tests and benchmarks: their ports, the command lines of a storage node, and the process.

use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};

/// Below the ephemeral range, where an outgoing connection could take the port of a stopped node.
const PORTS: Range<u16> = 10_000..30_000;

/// Returns the address of `port` on 127.0.0.1.
#[must_use]
pub fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

/// Returns a free port, which stays reserved until this process ends.
///
/// The reservation is a UDP socket with the same number, as in the Python suites. So no test takes the port of a stopped node.
///
/// # Panics
/// If all ports are taken.
#[must_use]
pub fn free_port() -> u16 {
    let (random, count) = (RandomState::new(), u64::from(PORTS.end - PORTS.start));
    let reserve = |attempt: u16| {
        let port = PORTS.start + u16::try_from(random.hash_one(attempt) % count).ok()?;
        let reservation = UdpSocket::bind(loopback(port)).ok()?;
        TcpListener::bind(loopback(port)).ok()?;
        std::mem::forget(reservation);
        Some(port)
    };
    PORTS.into_iter().find_map(reserve).expect("a port is free")
}

/// Writes a credentials file with one key of the root. `id` and `secret` must need no escapes in JSON.
///
/// # Errors
/// If the file cannot be written.
pub fn write_root_key(file: &Path, id: &str, secret: &str) -> io::Result<()> {
    let key =
        format!(r#"{{"accessKeyId": "{id}", "secretAccessKey": "{secret}", "principal": "root"}}"#);
    std::fs::write(file, format!(r#"{{"credentials": [{key}]}}"#))
}

/// Returns the arguments of `storage-node dev`.
#[must_use]
pub fn dev_arguments(data_dir: &Path, api: u16, ops: u16) -> Vec<String> {
    vec![
        "dev".to_owned(),
        format!("--data-dir={}", data_dir.display()),
        format!("--listen={}", loopback(api)),
        format!("--ops-listen={}", loopback(ops)),
    ]
}

/// A node of a cluster.
#[derive(Clone, Debug)]
pub struct Member {
    /// Its name.
    pub name: String,
    /// Its rack.
    pub rack: String,
    /// The port of the DynamoDB API.
    pub api: u16,
    /// The port for other nodes.
    pub rpc: u16,
    /// The port of the admin API.
    pub admin: u16,
    /// The port of metrics and probes.
    pub ops: u16,
}

impl Member {
    /// Returns `node-NUMBER` in `rack-NUMBER`, with free ports.
    #[must_use]
    pub fn numbered(number: usize) -> Self {
        let [api, rpc, admin, ops] = [(); 4].map(|()| free_port());
        Self {
            name: format!("node-{number}"),
            rack: format!("rack-{number}"),
            api,
            rpc,
            admin,
            ops,
        }
    }

    /// Returns its entry in `--peers`.
    #[must_use]
    pub fn peer(&self) -> String {
        format!("{}={}", self.name, loopback(self.rpc))
    }

    /// Returns the arguments of `storage-node serve`. The caller adds `--insecure` or `--tls-dir`.
    #[must_use]
    pub fn arguments(&self, data_dir: &Path, credentials: &Path, peers: &str) -> Vec<String> {
        vec![
            "serve".to_owned(),
            format!("--data-dir={}", data_dir.display()),
            format!("--node-name={}", self.name),
            format!("--rack={}", self.rack),
            format!("--peers={peers}"),
            format!("--credentials-file={}", credentials.display()),
            format!("--api-listen={}", loopback(self.api)),
            format!("--rpc-listen={}", loopback(self.rpc)),
            format!("--admin-listen={}", loopback(self.admin)),
            format!("--ops-listen={}", loopback(self.ops)),
        ]
    }
}

/// A child process. Dropping it sends SIGKILL, and waits for the end.
#[derive(Debug)]
pub struct Server(Child);

impl Server {
    /// Starts `command`.
    ///
    /// # Errors
    /// If the program cannot be started.
    pub fn start(command: &mut Command) -> io::Result<Self> {
        command.spawn().map(Self)
    }

    /// Returns the id of the process.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Sends a signal such as `STOP`, `CONT` or `TERM`.
    ///
    /// # Errors
    /// If the program `kill` fails.
    pub fn signal(&self, name: &str) -> io::Result<()> {
        let status =
            Command::new("kill").args([format!("-{name}"), self.id().to_string()]).status()?;
        status
            .success()
            .then_some(())
            .ok_or_else(|| io::Error::other(format!("kill -{name} failed")))
    }

    /// Returns how the process has ended, or `None` while it runs.
    ///
    /// # Errors
    /// If the kernel does not know the child.
    pub fn ended(&mut self) -> io::Result<Option<ExitStatus>> {
        self.0.try_wait()
    }

    /// Blocks until the process ends by itself.
    ///
    /// # Errors
    /// If the kernel does not know the child.
    pub fn wait(mut self) -> io::Result<ExitStatus> {
        self.0.wait()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Both fail only if the process has already been collected.
        drop((self.0.kill(), self.0.wait()));
    }
}
