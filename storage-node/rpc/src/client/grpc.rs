//! Calls by gRPC: bulk data, bootstrap, and everything below format level 3. Raft has a connection of its own.

use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use stator_kit::trace;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Status};

use super::watched::Watched;
use super::{Inner, UNKNOWN, in_time, lost, not_sent};
use crate::codec::RawCodec;
use crate::{
    CLUSTER_HEADER, MESSAGE_SIZE_BYTES_MAX, NODE_HEADER, NodeId, Service, Socket, TransportError,
};

/// Pings make the peer of an idle connection say something.
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// A connection ends after this time without a sign of its peer.
const SILENCE_MAX: Duration = Duration::from_secs(6);
/// Only a bound: on a slow link a ping waits behind the data.
const PING_TIMEOUT: Duration = Duration::from_secs(120);
/// Bytes in flight on one stream and on one connection. A block of a snapshot fits into the window of a stream.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;

pub(super) type Slot = tokio::sync::Mutex<Option<http2::SendRequest<Body>>>;

impl Inner {
    pub(super) async fn call_grpc(
        &self,
        to: NodeId,
        address: &str,
        path: &'static str,
        payload: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, TransportError> {
        if payload.len() > MESSAGE_SIZE_BYTES_MAX {
            return Err(not_sent(to, &"the message is too large"));
        }
        let is_raft = path == Service::Raft.path();
        let connection = in_time(to, deadline, self.connection(to, address, is_raft)).await?;
        let origin = origin(self.tls.is_some());
        let mut grpc = tonic::client::Grpc::with_origin(Connection(connection), origin)
            .max_decoding_message_size(MESSAGE_SIZE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_SIZE_BYTES_MAX);
        let call = async move {
            grpc.ready().await.map_err(|error| not_sent(to, &error))?;
            let path = http::uri::PathAndQuery::from_static(path);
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
        is_raft: bool,
    ) -> Result<http2::SendRequest<Body>, TransportError> {
        let key = (address.to_owned(), is_raft);
        let slot = self.slots.lock().entry(key).or_default().clone();
        let mut slot = slot.lock().await;
        if let Some(connection) = slot.as_ref().filter(|connection| !connection.is_closed()) {
            return Ok(connection.clone());
        }
        let socket = self.connect(to, address).await?;
        let connection = self.handshake(socket).await.map_err(|error| not_sent(to, &error))?;
        *slot = Some(connection.clone());
        Ok(connection)
    }

    async fn handshake(&self, stream: Socket) -> Result<http2::SendRequest<Body>, String> {
        let (sender, connection) =
            http2::Builder::new(self.owner.background_executor("rpc stream"))
                .timer(TokioTimer::new())
                .keep_alive_interval(PING_INTERVAL)
                .keep_alive_timeout(PING_TIMEOUT)
                // Beside a stream, this connection is mostly idle. Otherwise only the next large call would find a dead peer.
                .keep_alive_while_idle(true)
                .initial_stream_window_size(STREAM_WINDOW_BYTES)
                .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
                .handshake(TokioIo::new(Watched::new(stream, SILENCE_MAX)))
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
