//! The production transport: gRPC over HTTP/2, over mutual TLS unless told otherwise.
//!
//! A node keeps two connections to each other node, one for Raft and one for everything else. The first call makes the
//! connection, and the first call after a break makes a new one. Connecting is a separate step: when it fails, the
//! call was surely not sent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use stator_kit::task::TaskOwner;
use stator_kit::tls::ReloadingClientConfig;
use stator_kit::trace;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Status};

use super::codec::RawCodec;
use super::{
    AddressBook, CLUSTER_HEADER, MESSAGE_SIZE_BYTES_MAX, NODE_HEADER, NodeId, Service, Transport,
    TransportError,
};

/// The longest time to resolve a name, connect and shake hands.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Pings find a connection whose other end is gone within twice this time.
const PING_INTERVAL: Duration = Duration::from_secs(3);
/// Bytes in flight on one stream and on one connection. A block of a snapshot fits into the window of a stream.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;

/// Stands for a node whose id is not known. No node has it.
const UNKNOWN: NodeId = NodeId(0);

/// Calls other nodes. Clones share connections.
#[derive(Clone)]
pub struct RpcClient {
    inner: Arc<Inner>,
}

struct Inner {
    addresses: AddressBook,
    /// The cluster of `addresses`, as [`CLUSTER_HEADER`] has it.
    cluster: OnceLock<AsciiMetadataValue>,
    tls: Option<ReloadingClientConfig>,
    owner: TaskOwner,
    /// By address and whether the connection is for Raft: two for each other node.
    slots: Mutex<BTreeMap<(String, bool), Arc<Slot>>>,
    /// The addresses whose problem with TLS was logged.
    tls_problems: Mutex<BTreeSet<String>>,
}

/// A connection, or none yet. Whoever makes it holds the lock meanwhile, so that callers share the attempt.
type Slot = tokio::sync::Mutex<Option<http2::SendRequest<Body>>>;

impl RpcClient {
    /// A client that finds nodes in `addresses`. Without `tls` it speaks plain text, for loopback and tests only.
    #[must_use]
    pub fn new(
        addresses: AddressBook,
        tls: Option<ReloadingClientConfig>,
        owner: TaskOwner,
    ) -> Self {
        let (cluster, slots, tls_problems) = Default::default();
        Self { inner: Arc::new(Inner { addresses, cluster, tls, owner, slots, tls_problems }) }
    }

    /// Calls a node by its address, for the time before its id is known. A node that has replaced another one answers only
    /// questions about bootstrap then.
    ///
    /// # Errors
    /// [`TransportError`], which names node 0.
    pub async fn call_address(
        &self,
        address: &str,
        service: Service,
        payload: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, TransportError> {
        self.inner.call(UNKNOWN, address.to_owned(), service, payload, deadline).await
    }
}

impl Transport for RpcClient {
    fn call(
        &self,
        to: NodeId,
        service: Service,
        payload: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let inner = self.inner.clone();
        Box::pin(async move {
            let Some(address) = inner.addresses.get(to) else {
                return Err(not_sent(to, &"no address is known"));
            };
            inner.call(to, address, service, payload, deadline).await
        })
    }
}

fn not_sent(to: NodeId, reason: &impl ToString) -> TransportError {
    TransportError::NotSent { to, reason: reason.to_string() }
}

fn lost(to: NodeId, reason: &impl ToString) -> TransportError {
    TransportError::Lost { to, reason: reason.to_string() }
}

impl Inner {
    async fn call(
        &self,
        to: NodeId,
        address: String,
        service: Service,
        payload: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, TransportError> {
        if payload.len() > MESSAGE_SIZE_BYTES_MAX {
            return Err(not_sent(to, &"the message is too large"));
        }
        let connected =
            tokio::time::timeout_at(deadline, self.connection(to, &address, service)).await;
        let connection =
            connected.map_err(|_| not_sent(to, &"deadline exceeded while connecting"))??;
        let origin = origin(self.tls.is_some());
        let mut grpc = tonic::client::Grpc::with_origin(Connection(connection), origin)
            .max_decoding_message_size(MESSAGE_SIZE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_SIZE_BYTES_MAX);
        let call = async move {
            grpc.ready().await.map_err(|error| not_sent(to, &error))?;
            let path = http::uri::PathAndQuery::from_static(service.path());
            let mut request = tonic::Request::new(payload);
            if to != UNKNOWN {
                request.metadata_mut().insert(NODE_HEADER, to.0.into());
            }
            if let Some(cluster) = self.cluster() {
                request.metadata_mut().insert(CLUSTER_HEADER, cluster);
            }
            let answer = grpc.unary(request, path, RawCodec).await;
            answer.map(tonic::Response::into_inner).map_err(|status| failed(to, &status))
        };
        match tokio::time::timeout_at(deadline, call).await {
            Ok(answer) => answer,
            Err(_) => Err(lost(to, &"deadline")),
        }
    }

    fn cluster(&self) -> Option<AsciiMetadataValue> {
        if let Some(known) = self.cluster.get() {
            return Some(known.clone());
        }
        let cluster = self.addresses.cluster()?;
        let value = AsciiMetadataValue::try_from(format!("{cluster:032x}")).ok()?;
        Some(self.cluster.get_or_init(|| value).clone())
    }

    async fn connection(
        &self,
        to: NodeId,
        address: &str,
        service: Service,
    ) -> Result<http2::SendRequest<Body>, TransportError> {
        let key = (address.to_owned(), service == Service::Raft);
        let slot = self.slots.lock().entry(key).or_default().clone();
        let mut slot = slot.lock().await;
        if let Some(connection) = slot.as_ref().filter(|connection| !connection.is_closed()) {
            return Ok(connection.clone());
        }
        let connect = tokio::time::timeout(CONNECT_TIMEOUT, self.connect(to, address)).await;
        let connection = connect.map_err(|_| not_sent(to, &"connecting timed out"))??;
        *slot = Some(connection.clone());
        Ok(connection)
    }

    async fn connect(
        &self,
        to: NodeId,
        address: &str,
    ) -> Result<http2::SendRequest<Body>, TransportError> {
        let stream = TcpStream::connect(address).await.map_err(|error| not_sent(to, &error))?;
        stream.set_nodelay(true).map_err(|error| not_sent(to, &error))?;
        let Some(tls) = &self.tls else {
            return self.handshake(stream).await.map_err(|error| not_sent(to, &error));
        };
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let name = ServerName::try_from(host.to_owned()).map_err(|error| not_sent(to, &error))?;
        let stream = tls.connector().connect(name, stream).await;
        let stream = stream.map_err(|error| self.explain_tls_failure(to, address, &error))?;
        self.tls_problems.lock().remove(address);
        self.handshake(stream).await.map_err(|error| not_sent(to, &error))
    }

    /// Logs a problem with a certificate or the protocol once. A dropped connection does not count as one.
    fn explain_tls_failure(
        &self,
        to: NodeId,
        address: &str,
        error: &std::io::Error,
    ) -> TransportError {
        if !error.get_ref().is_some_and(|cause| cause.is::<rustls::Error>()) {
            return not_sent(to, error);
        }
        // The text about an expired certificate has the present time, so only the first problem is logged.
        let problem = format!("the TLS handshake fails with {address}: {error}");
        if self.tls_problems.lock().insert(address.to_owned()) {
            tracing::warn!(problem, "another node cannot be called; check the certificates");
        }
        TransportError::Tls { to, reason: problem }
    }

    async fn handshake<S>(&self, stream: S) -> Result<http2::SendRequest<Body>, String>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let (sender, connection) =
            http2::Builder::new(self.owner.background_executor("rpc stream"))
                .timer(TokioTimer::new())
                .keep_alive_interval(PING_INTERVAL)
                .keep_alive_timeout(PING_INTERVAL)
                .initial_stream_window_size(STREAM_WINDOW_BYTES)
                .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
                .handshake(TokioIo::new(stream))
                .await
                .map_err(|error| error.to_string())?;
        self.owner.spawn_background("rpc connection", async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "a connection to another node ended");
            }
        });
        Ok(sender)
    }
}

fn origin(tls: bool) -> http::Uri {
    // Nobody looks at this name: the client has checked the certificate against the address.
    http::Uri::from_static(if tls { "https://node" } else { "http://node" })
}

/// What a status says about delivery.
fn failed(to: NodeId, status: &Status) -> TransportError {
    match status.code() {
        // Our server answers so when the call took no effect.
        Code::FailedPrecondition | Code::Unimplemented => not_sent(to, &status.message()),
        _ => lost(to, status),
    }
}

/// A connection in the form that tonic takes.
struct Connection(http2::SendRequest<Body>);

impl tower::Service<http::Request<Body>> for Connection {
    type Response = http::Response<Incoming>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, Result<Self::Response, hyper::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), hyper::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        trace::inject(request.headers_mut());
        Box::pin(self.0.send_request(request))
    }
}

#[cfg(test)]
mod tests;
