//! Calls between nodes: one request, one answer, both bytes.
//!
//! This layer knows nodes and services, and not what the bytes mean: each service versions its own messages.
//! After a failed call the caller learns whether the call was surely not delivered. Only then may it repeat a write
//! without looking up the request id.

mod address_book;
mod client;
mod codec;
mod links;
mod server;
mod sizer;
mod stream;

use std::fmt;

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

pub use self::address_book::AddressBook;
pub use self::client::RpcClient;
pub use self::links::{Flight, Link, Links, SMALL_BYTES_MAX, transfer_time};
pub use self::server::serve;
pub use self::sizer::Sizer;

/// A storage node in one incarnation. The catalog binds the id to a name; an id is never used again.
#[derive(
    Copy,
    Clone,
    Debug,
    Default,
    Eq,
    PartialEq,
    Ord,
    PartialOrd,
    Hash,
    serde::Serialize,
    serde::Deserialize,
)]
#[serde(transparent)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// The largest request or answer, in bytes. The largest legal message is a page of a batch read: 16 MB and its framing.
pub const MESSAGE_SIZE_BYTES_MAX: usize = 32 << 20;

/// The part of the receiving node that answers a call. The order of the variants is part of the wire format.
#[derive(
    Copy, Clone, Debug, Eq, PartialEq, Ord, PartialOrd, serde::Serialize, serde::Deserialize,
)]
pub enum Service {
    /// Consensus: votes, log entries, snapshots.
    Raft,
    /// Requests of clients that another node has received and forwards.
    Data,
    /// The forming of a cluster, before there is a group.
    Bootstrap,
}

impl Service {
    /// The gRPC path of the one method of this service.
    const fn path(self) -> &'static str {
        match self {
            Self::Raft => "/stator.node.v1.Raft/Call",
            Self::Data => "/stator.node.v1.Data/Call",
            Self::Bootstrap => "/stator.node.v1.Bootstrap/Call",
        }
    }

    fn of_path(path: &str) -> Option<Self> {
        [Self::Raft, Self::Data, Self::Bootstrap].into_iter().find(|service| service.path() == path)
    }
}

/// The gRPC method that takes a ticket, and returns the answer that a stream has parked.
const FETCH_PATH: &str = "/stator.node.v1.Data/Fetch";

/// A connection, with or without TLS.
type Socket = Box<dyn Duplex>;

trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Duplex for S {}

fn tune(tcp: &tokio::net::TcpStream) -> std::io::Result<()> {
    // Otherwise the kernel queues megabytes ahead of a heartbeat before a stream looks congested. Some sandboxes lack the option.
    #[cfg(target_os = "linux")]
    drop(socket2::SockRef::from(tcp).set_tcp_notsent_lowat(128 << 10));
    tcp.set_nodelay(true)
}

/// Sends calls to other nodes.
pub trait Transport: Send + Sync + 'static {
    /// Calls `service` on node `to` and waits for the answer until `deadline`.
    ///
    /// # Cancel safety
    /// Dropping the future may leave the call delivered or not: treat it as [`TransportError::Lost`].
    ///
    /// # Errors
    /// The future resolves to [`TransportError`].
    fn call(
        &self,
        to: NodeId,
        service: Service,
        payload: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>>;

    /// Whether a new connection to `node` is refused, as when its process has ended. The caller limits the wait.
    fn is_refused_by(&self, _node: NodeId) -> BoxFuture<'static, bool> {
        Box::pin(async { false })
    }
}

/// Why a call has no answer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransportError {
    /// The call was surely not delivered.
    #[error("call to node {to} not sent: {reason}")]
    NotSent {
        /// The node that was called.
        to: NodeId,
        /// Why the call was not sent, for people.
        reason: String,
    },
    /// As `NotSent`, because of a certificate or the TLS protocol. Neither a retry nor a restart of the peer helps.
    #[error("call to node {to} not sent: {reason}")]
    Tls {
        /// The node that was called.
        to: NodeId,
        /// The error of TLS, for people.
        reason: String,
    },
    /// The call may have been delivered and may have taken effect.
    #[error("answer of node {to} lost: {reason}")]
    Lost {
        /// The node that was called.
        to: NodeId,
        /// Why no answer came, for people.
        reason: String,
    },
}

/// Names the node that a call is meant for. A node that was replaced and its successor have one address, and an answer of
/// the one must never count as an answer of the other.
const NODE_HEADER: &str = "stator-node-id";

/// Names the cluster that a call is meant for, in 32 hexadecimal digits. The first nodes of all clusters have the same id, and an
/// address may pass from one cluster to another.
const CLUSTER_HEADER: &str = "stator-cluster-id";

/// Answers the calls that reach a node.
pub trait RpcHandler: Send + Sync + 'static {
    /// The cluster of this node, if it is in one. Calls that are meant for another one are refused, except those for
    /// [`Service::Bootstrap`].
    fn cluster(&self) -> Option<u128> {
        None
    }

    /// Answers one call. The payload is not trusted.
    ///
    /// `to` is the node that the caller means. Release 008d308 names none.
    ///
    /// # Errors
    /// The future resolves to [`RpcError`], which the caller sees as [`TransportError`].
    fn handle(
        &self,
        to: Option<NodeId>,
        service: Service,
        payload: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, RpcError>>;
}

/// Why a handler has no answer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RpcError {
    /// The call took no effect: an unknown service, a malformed or too new message, a node that is not ready.
    #[error("refused: {0}")]
    Refused(String),
    /// The call failed on the way; it may have taken effect.
    #[error("failed: {0}")]
    Failed(String),
}
