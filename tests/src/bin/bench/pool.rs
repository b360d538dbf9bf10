//! An HTTP client for thousands of connections. It costs a fraction of hyper's, so that the nodes are the bottleneck of an overload.

use std::net::SocketAddr;
use std::sync::Mutex;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_kit::sigv4::{AccessKey, Signer};
use stator_tests::load::http::{parse, serialised};
use stator_tests::node_processes::root_key;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const READ_BYTES: usize = 4096;

/// Signs requests with the root key. A request is valid on every node, as it is behind a load balancer.
pub(crate) struct Requests(Signer);

/// The idle connections to one node. Like an SDK, it opens another one if none is idle.
pub(crate) struct Pool {
    address: SocketAddr,
    idle: Mutex<Vec<TcpStream>>,
}

impl Requests {
    pub(crate) fn new() -> Self {
        let key = root_key();
        Self(Signer::new(AccessKey::new(key.id, key.secret), "us-east-1", "dynamodb"))
    }

    pub(crate) fn signed(&self, operation: &str, body: &str) -> Result<Bytes> {
        let api = match operation {
            "DescribeStream" | "GetRecords" | "GetShardIterator" => "DynamoDBStreams",
            _ => "DynamoDB",
        };
        let request = http::Request::post("/")
            .header("host", "stator")
            .header("content-type", "application/x-amz-json-1.0")
            .header("x-amz-target", format!("{api}_20120810.{operation}"));
        let (mut parts, ()) = request.body(())?.into_parts();
        self.0.sign(&mut parts, body.as_bytes(), SystemWallClock.now())?;
        Ok(serialised(&parts.headers, body))
    }
}

impl Pool {
    pub(crate) fn new(address: SocketAddr) -> Self {
        Self { address, idle: Mutex::default() }
    }

    /// Returns the status and the body of the answer. Dropping the future closes the connection, as a client's timeout does.
    pub(crate) async fn send(&self, request: &[u8]) -> Result<(u16, Bytes)> {
        let mut stream = self.connection().await?;
        stream.write_all(request).await?;
        let mut answer = Vec::new();
        while parse(&answer).is_none() {
            answer.reserve(READ_BYTES);
            ensure!(stream.read_buf(&mut answer).await? > 0, "the node has closed the connection");
        }
        self.idle.lock().expect("no client has panicked").push(stream);
        let status = str::from_utf8(&answer["HTTP/1.1 ".len()..][..3])?.parse()?;
        let head = answer.windows(4).position(|four| four == b"\r\n\r\n").context("no head")?;
        Ok((status, Bytes::from(answer).slice(head + 4..)))
    }

    async fn connection(&self) -> Result<TcpStream> {
        let pop = || self.idle.lock().expect("no client has panicked").pop();
        // An idle connection is readable only if the node has closed it.
        let is_open = |stream: &TcpStream| {
            stream.try_read(&mut [0]).is_err_and(|it| it.kind() == std::io::ErrorKind::WouldBlock)
        };
        if let Some(stream) = std::iter::from_fn(pop).find(is_open) {
            return Ok(stream);
        }
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }
}
