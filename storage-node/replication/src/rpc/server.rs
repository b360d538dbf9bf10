//! Answers the calls of other nodes.

mod metered;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use stator_kit::memory::{Budget, PacedWrites, Reservation};
use stator_kit::task::TaskOwner;
use stator_kit::tls::ReloadingServerConfig;
use stator_kit::trace::Trace;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tonic::Status;

use self::metered::Meter;
use super::codec::RawCodec;
use super::{
    CLUSTER_HEADER, MESSAGE_SIZE_BYTES_MAX, NODE_HEADER, NodeId, RpcError, RpcHandler, Service,
};

/// Connections at once: two from each node of a cluster far larger than any planned, and some for probes.
const CONNECTIONS_MAX: usize = 1024;
/// Calls at once on a connection; more wait at the sender.
const STREAMS_MAX: u32 = 4096;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after a failed accept, which happens when the process has no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

type ConnectionError = Box<dyn std::error::Error + Send + Sync>;

/// Answers calls on `listener` until `owner` shuts down. With `tls`, callers need a certificate of the cluster.
pub fn serve(
    listener: TcpListener,
    tls: Option<ReloadingServerConfig>,
    handler: Arc<dyn RpcHandler>,
    memory: Budget,
    owner: &TaskOwner,
) {
    let tasks = owner.clone();
    owner.spawn("rpc server", accept(listener, tls, handler, memory, tasks));
}

async fn accept(
    listener: TcpListener,
    tls: Option<ReloadingServerConfig>,
    handler: Arc<dyn RpcHandler>,
    memory: Budget,
    owner: TaskOwner,
) {
    let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let token = owner.token();
    loop {
        let Ok(permit) = connections.clone().acquire_owned().await else {
            return;
        };
        let accepted = tokio::select! {
            biased;
            () = token.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let stream = match accepted {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection from another node");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let (tls, handler, tasks) = (tls.clone(), handler.clone(), owner.clone());
        let memory = memory.clone();
        owner.spawn("rpc connection", async move {
            if let Err(error) = connection(stream, tls, handler, memory, tasks).await {
                tracing::debug!(%error, "a connection from another node ended");
            }
            drop(permit);
        });
    }
}

async fn connection(
    stream: TcpStream,
    tls: Option<ReloadingServerConfig>,
    handler: Arc<dyn RpcHandler>,
    memory: Budget,
    owner: TaskOwner,
) -> Result<(), ConnectionError> {
    stream.set_nodelay(true)?;
    let Some(tls) = tls else {
        return requests(stream, handler, memory, owner).await;
    };
    let handshake = tls.acceptor().accept(stream);
    let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await??;
    requests(stream, handler, memory, owner).await
}

async fn requests<S>(
    stream: S,
    handler: Arc<dyn RpcHandler>,
    memory: Budget,
    owner: TaskOwner,
) -> Result<(), ConnectionError>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let stream = PacedWrites::new(stream, memory.clone());
    let service = service_fn(move |request| {
        let (handler, memory) = (handler.clone(), memory.reservation());
        async move { Ok::<_, Infallible>(answer(request, handler, memory).await) }
    });
    let token = owner.token();
    // A handler that panics has met a state that it does not know. The owner sees it, and the process ends
    // (invariant 8).
    let connection = http2::Builder::new(owner.executor("rpc call"))
        .timer(TokioTimer::new())
        .keep_alive_interval(Some(PING_INTERVAL))
        .max_concurrent_streams(STREAMS_MAX)
        // A node that was slow finds many calls that have timed out. By default, 20 of them end the connection with all other calls.
        .max_pending_accept_reset_streams(usize::try_from(STREAMS_MAX).ok())
        .initial_stream_window_size(2 << 20)
        .initial_connection_window_size(8 << 20)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = std::pin::pin!(connection);
    tokio::select! {
        biased;
        () = token.cancelled() => connection.as_mut().graceful_shutdown(),
        ended = connection.as_mut() => return Ok(ended?),
    }
    Ok(connection.await?)
}

/// The node that the caller has named. One that cannot be read is no node.
fn named(request: &tonic::Request<Bytes>) -> Option<NodeId> {
    let named = request.metadata().get(NODE_HEADER)?;
    let id = named.to_str().ok().and_then(|id| id.parse().ok());
    Some(NodeId(id.unwrap_or_default()))
}

/// Whether the caller has named another cluster than `own`. One that cannot be read is another one.
fn is_for_other_cluster(request: &tonic::Request<Bytes>, own: u128) -> bool {
    let Some(named) = request.metadata().get(CLUSTER_HEADER) else { return false };
    let named = named.to_str().ok().and_then(|id| u128::from_str_radix(id, 16).ok());
    named != Some(own)
}

async fn answer(
    request: http::Request<Incoming>,
    handler: Arc<dyn RpcHandler>,
    memory: Reservation,
) -> http::Response<tonic::body::Body> {
    let service = Service::of_path(request.uri().path());
    let meter = Meter::new(memory, service);
    let trace = Trace::resume(request.headers());
    let request = request.map(|body| meter.request(body));
    let call = tower::service_fn(|request: tonic::Request<Bytes>| {
        let (handler, meter, trace) = (handler.clone(), meter.clone(), trace.clone());
        async move {
            let Some(service) = service else {
                return Err(Status::unimplemented("no such service in this version"));
            };
            if service != Service::Bootstrap
                && handler.cluster().is_some_and(|own| is_for_other_cluster(&request, own))
            {
                return Err(Status::failed_precondition("the call is meant for another cluster"));
            }
            let to = named(&request);
            match trace.scope(handler.handle(to, service, request.into_inner())).await {
                Ok(answer) => meter.admit_answer(&answer).map(|()| tonic::Response::new(answer)),
                Err(RpcError::Refused(reason)) => Err(Status::failed_precondition(reason)),
                Err(RpcError::Failed(reason)) => Err(Status::internal(reason)),
            }
        }
    });
    let response = tonic::server::Grpc::new(RawCodec)
        .max_decoding_message_size(MESSAGE_SIZE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_SIZE_BYTES_MAX)
        .unary(call, request)
        .await;
    response.map(|body| meter.response(body))
}

#[cfg(test)]
mod tests;
