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
use stator_kit::descriptors::Share;
use stator_kit::memory::{Budget, PacedWrites};
use stator_kit::task::TaskOwner;
use stator_kit::tls::ReloadingServerConfig;
use stator_kit::trace::Trace;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tonic::Status;

pub(super) use self::metered::Meter;
use super::codec::RawCodec;
use super::stream::{self, Parked};
use super::{
    CLUSTER_HEADER, FETCH_PATH, MESSAGE_SIZE_BYTES_MAX, NODE_HEADER, NodeId, RpcError, RpcHandler,
    Service, Socket,
};

/// Connections at once: three from each node of a cluster far larger than any planned, and some for probes.
const CONNECTIONS_MAX: usize = 1024;
/// Calls at once on a connection; more wait at the sender.
const STREAMS_MAX: u32 = 4096;
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after a failed accept, which happens when the process has no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

type ConnectionError = Box<dyn std::error::Error + Send + Sync>;

/// What all connections of the RPC port share.
pub(super) struct Server {
    pub(super) handler: Arc<dyn RpcHandler>,
    pub(super) memory: Budget,
    pub(super) owner: TaskOwner,
    pub(super) parked: Parked,
    tls: Option<ReloadingServerConfig>,
}

impl Server {
    pub(super) fn check_cluster(&self, service: Service, named: u128) -> Result<(), RpcError> {
        if service != Service::Bootstrap && self.handler.cluster().is_some_and(|own| own != named) {
            return Err(RpcError::Refused("the call is meant for another cluster".to_owned()));
        }
        Ok(())
    }
}

/// Answers calls on `listener` until `owner` shuts down. With `tls`, callers need a certificate of the cluster.
pub fn serve(
    listener: TcpListener,
    tls: Option<ReloadingServerConfig>,
    handler: Arc<dyn RpcHandler>,
    memory: Budget,
    owner: &TaskOwner,
) {
    let server = Server { handler, memory, owner: owner.clone(), parked: Parked::default(), tls };
    owner.spawn("rpc server", accept(listener, Arc::new(server)));
}

async fn accept(listener: TcpListener, server: Arc<Server>) {
    let owner = &server.owner;
    let connections = Arc::new(Semaphore::new(Share::NodeInternal.cap(CONNECTIONS_MAX)));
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
        let server = Arc::clone(&server);
        owner.spawn("rpc connection", async move {
            if let Err(error) = connection(stream, server).await {
                tracing::debug!(%error, "a connection from another node ended");
            }
            drop(permit);
        });
    }
}

async fn connection(tcp: TcpStream, server: Arc<Server>) -> Result<(), ConnectionError> {
    super::tune(&tcp)?;
    let opening = tokio::time::timeout(HANDSHAKE_TIMEOUT, open(tcp, &server));
    let Some(opened) = server.owner.token().run_until_cancelled(opening).await else {
        return Ok(());
    };
    match opened?? {
        (socket, true) => Ok(stream::answer_calls(socket, server).await?),
        (socket, false) => serve_grpc(socket, server).await,
    }
}

/// Also returns whether the peer begins a stream.
async fn open(tcp: TcpStream, server: &Server) -> std::io::Result<(Socket, bool)> {
    let socket: Socket = match &server.tls {
        Some(tls) => Box::new(tls.acceptor().accept(tcp).await?),
        None => Box::new(tcp),
    };
    // Later reads bypass a buffer of one byte.
    let mut socket = BufReader::with_capacity(1, socket);
    let is_stream = socket.fill_buf().await?.first() == stream::PREFACE.first();
    Ok((Box::new(socket), is_stream))
}

async fn serve_grpc(socket: Socket, server: Arc<Server>) -> Result<(), ConnectionError> {
    let owner = server.owner.clone();
    let stream = PacedWrites::new(socket, server.memory.clone());
    let service = service_fn(move |request| {
        let server = Arc::clone(&server);
        async move { Ok::<_, Infallible>(answer(request, &server).await) }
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

/// The cluster id in the request. A malformed id counts as 0, so the call is refused.
fn named_cluster(request: &tonic::Request<Bytes>) -> Option<u128> {
    let named = request.metadata().get(CLUSTER_HEADER)?;
    let id = named.to_str().ok().and_then(|id| u128::from_str_radix(id, 16).ok());
    Some(id.unwrap_or_default())
}

fn status_of(error: RpcError) -> Status {
    match error {
        RpcError::Refused(reason) => Status::failed_precondition(reason),
        RpcError::Failed(reason) => Status::internal(reason),
    }
}

async fn answer(
    request: http::Request<Incoming>,
    server: &Server,
) -> http::Response<tonic::body::Body> {
    let service = Service::of_path(request.uri().path());
    let is_fetch = request.uri().path() == FETCH_PATH;
    let meter = Meter::new(server.memory.reservation(), service);
    let trace = Trace::resume(request.headers());
    let request = request.map(|body| meter.request(body));
    let call = tower::service_fn(|request: tonic::Request<Bytes>| {
        let (meter, trace) = (meter.clone(), trace.clone());
        async move {
            let answer = match service {
                Some(service) => {
                    if let Some(cluster) = named_cluster(&request) {
                        server.check_cluster(service, cluster).map_err(status_of)?;
                    }
                    let call =
                        server.handler.handle(named(&request), service, request.into_inner());
                    trace.scope(call).await.map_err(status_of)?
                }
                None if is_fetch => {
                    let answer = server.parked.take(request.get_ref());
                    // It was admitted when it was parked.
                    return answer
                        .map(tonic::Response::new)
                        .ok_or_else(|| Status::not_found("the answer has expired"));
                }
                None => return Err(Status::unimplemented("no such service in this version")),
            };
            meter.admit_answer(&answer).map_err(status_of)?;
            Ok(tonic::Response::new(answer))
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
