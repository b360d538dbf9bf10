//! The HTTP/1.1 server: accepts connections, limits and runs them, and closes them when the process shuts down.
//!
//! At the connection limit the server closes the longest idle connection. If none is idle, it either stops accepting, so that new
//! clients wait in the kernel's backlog, or closes new connections at once, so that clients try another server. When the token of its owner is
//! cancelled, it stops accepting, and each connection closes after its present request. The owner's shutdown waits for that.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, MissedTickBehavior};
use tracing::{debug, info, warn};

use super::connection::{Connections, drive};
use super::peer::Peer;
use super::shortcut::{HyperAlone, Shortcut, Switch, Turns};
use crate::descriptors::Share;
use crate::memory::{BUFFER_BYTES, Budget, PacedWrites};
use crate::task::TaskOwner;
use crate::tls::ReloadingServerConfig;

/// How often a stopping server checks whether its last connection has ended.
const LAME_DUCK_LOOK: Duration = Duration::from_millis(10);
/// How often the server looks for idle connections. The idle timeout is as exact as this.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The connections that the kernel holds until they are accepted. tokio asks for 128, and each client beyond that waits for a second.
const BACKLOG: i32 = 4_096;

/// The server yields after so many new connections. Clients that time out return with new ones, and accepting these as fast as they
/// come would starve the established connections and the heartbeats. A connection in the backlog costs nothing.
const ACCEPTS_IN_A_ROW: u32 = 8;

/// Pause after a failed `accept`. The process is usually out of file descriptors then, and would retry in a busy loop until one is
/// closed.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// How long a new client waits for an evicted connection to end, before the server evicts another. A connection in the middle of a
/// message does not end at once.
const EVICTION_WAIT: Duration = Duration::from_millis(100);

/// How long the server remembers that a client has found no place under the connection limit.
const BLOCKED_FOR: Duration = Duration::from_secs(10);

/// Time for a TLS handshake. It takes up to three round trips, also on a slow connection.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The first byte that a TLS client sends.
const TLS_HANDSHAKE_RECORD: u8 = 0x16;

/// After this time without traffic the kernel probes the client, and then again every [`KEEPALIVE_INTERVAL`]. Linux gives up after
/// nine probes, so the connection of a client that has vanished is closed within three and a half minutes.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(60);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// Most bytes that wait in the kernel for a client that does not read. They count against the memory limit of the process, and
/// would otherwise grow to 4 MiB for each connection. Bytes that are on their way are not limited.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 128 * 1024;

/// The bounds of one server.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    /// Name of the server in log lines.
    pub name: &'static str,
    /// Open connections at once. The default, 4,096, costs at most 4,096 x 16 KiB of head buffers.
    pub connections_max: usize,
    /// The part of the process's file descriptors that the connections may take, if that is less. Default [`Share::Port`].
    pub share: Share,
    /// What happens to further clients. Default [`OverLimit::Waits`].
    pub over_limit: OverLimit,
    /// Largest size of request line and headers together. The answer to a larger one is 431. Default 16 KiB.
    pub header_bytes_max: usize,
    /// The server closes a connection that has had no request for this long. The default is 11 minutes.
    ///
    /// A request that meets the close has an unknown outcome, so the client should be the one that closes. Load balancers keep an
    /// idle connection for up to ten minutes. A longer time costs little, because a full port closes its longest idle connection.
    pub idle_timeout: Duration,
    /// How long a stopping server keeps its connections after it has closed its port. Each answer meanwhile ends its connection.
    /// The default is zero.
    ///
    /// Without this time, the server could close a connection just as its client sends a request. The client could not tell whether
    /// that request was executed.
    pub lame_duck: Duration,
    /// Without it, the server accepts only plain text.
    pub tls: Option<ReloadingServerConfig>,
    /// Whether a server with TLS also accepts plain text. [`Peer`] tells the handler which one a client uses.
    pub also_plain_text: bool,
    /// The metrics that the server updates.
    pub metrics: ServerMetrics,
    /// The budget in which the handler reserves. While requests wait for it, the server drops clients that do not read sooner.
    pub memory: Budget,
}

/// What happens to a client when the connection limit is reached, and no connection is idle.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum OverLimit {
    /// It waits in the kernel's backlog until another connection ends.
    Waits,
    /// Its connection is closed, so that it tries another server.
    IsClosed,
}

impl ServerOptions {
    /// The [`lame_duck`](Self::lame_duck) of a server whose clients can go on with another one.
    pub const LAME_DUCK: Duration = Duration::from_millis(500);

    /// The defaults, for a server called `name`.
    #[must_use]
    pub fn new(name: &'static str) -> Self {
        Self {
            name,
            connections_max: 4_096,
            share: Share::Port,
            over_limit: OverLimit::Waits,
            header_bytes_max: 16 * 1024,
            idle_timeout: Duration::from_mins(11),
            lame_duck: Duration::ZERO,
            tls: None,
            also_plain_text: false,
            metrics: ServerMetrics::default(),
            memory: Budget::default(),
        }
    }
}

/// Gauge.
const CONNECTIONS: &str = "connections";
/// Counter; `_total` is added by the encoder.
const LIMIT_STALLS: &str = "connection_limit_stalls";
/// Counter; `_total` is added by the encoder.
const EVICTIONS: &str = "connections_evicted";
/// Counter; `_total` is added by the encoder.
const ACCEPT_ERRORS: &str = "accept_errors";

/// The metrics of one server.
#[derive(Clone, Debug, Default)]
pub struct ServerMetrics {
    connections: Gauge,
    limit_stalls: Counter,
    evictions: Counter,
    accept_errors: Counter,
    /// When a new client last had to wait, because no connection was idle.
    blocked_at: Arc<Mutex<Option<Instant>>>,
}

impl ServerMetrics {
    /// Metrics registered under `registry`, which carries the server's prefix.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(CONNECTIONS, "Open connections", metrics.connections.clone());
        registry.register(
            LIMIT_STALLS,
            "Clients that the connection limit has made wait, or closed",
            metrics.limit_stalls.clone(),
        );
        registry.register(
            EVICTIONS,
            "Idle connections that were closed for a new client, at the connection limit",
            metrics.evictions.clone(),
        );
        registry.register(
            ACCEPT_ERRORS,
            "Failed attempts to accept a connection",
            metrics.accept_errors.clone(),
        );
        metrics
    }

    /// Counts a connection as open until the guard is dropped. For a door that serves another protocol on the connection.
    pub fn count_connection(&self) -> OpenConnection<'_> {
        self.connections.inc();
        OpenConnection(&self.connections)
    }

    /// Number of connections that are open now.
    #[must_use]
    pub fn open_connections(&self) -> i64 {
        self.connections.get()
    }

    /// Whether the connection limit has kept a new client waiting in the last ten seconds.
    #[must_use]
    pub fn blocks_clients(&self) -> bool {
        self.blocked_at.lock().is_some_and(|at| at.elapsed() <= BLOCKED_FOR)
    }
}

/// An HTTP server. Clones share limits, handler and metrics.
pub struct HttpServer<H> {
    shared: Arc<Shared<H>>,
}

struct Shared<H> {
    options: ServerOptions,
    handler: H,
    builder: http1::Builder,
    connections: Arc<Connections>,
    permits: Arc<Semaphore>,
}

impl<H> Clone for HttpServer<H> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }
}

/// Serves `listener` in a task of `tasks` until its token is cancelled.
pub fn serve<H, F, B>(listener: TcpListener, options: ServerOptions, handler: H, tasks: &TaskOwner)
where
    H: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    let server = HttpServer::new(options, handler);
    let owner = tasks.clone();
    tasks.spawn("http server", async move { server.run(listener, &owner).await });
}

impl<H, F, B> HttpServer<H>
where
    H: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    /// A server of `handler`, not yet listening.
    #[must_use]
    pub fn new(options: ServerOptions, handler: H) -> Self {
        let mut builder = http1::Builder::new();
        builder.header_read_timeout(None).max_header_size(options.header_bytes_max);
        // A connection keeps its read buffer, which would grow to 400 KiB. Without `writev` hyper may copy an answer into a
        // buffer that no reservation covers.
        builder.max_buf_size(BUFFER_BYTES.max(options.header_bytes_max)).writev(true);
        let permits = Arc::new(Semaphore::new(options.share.cap(options.connections_max)));
        let connections = Arc::default();
        Self { shared: Arc::new(Shared { options, handler, builder, connections, permits }) }
    }

    /// Accepts connections until the token of `tasks` is cancelled, then tells them to close.
    pub async fn run(&self, listener: TcpListener, tasks: &TaskOwner) {
        self.run_with_door(listener, tasks, |stream| std::future::ready(Some(stream))).await;
    }

    /// As [`Self::run`], for a port that serves another protocol beside HTTP. Each accepted connection first goes to `door`, in a
    /// task of its own, and counts against the connection limit all the time. The door looks at the first bytes
    /// ([`TcpStream::peek`]). If they are HTTP, it returns the stream, and the server serves it. Otherwise the door serves the
    /// connection itself and returns `None` at its end. The door must limit its own waiting.
    pub async fn run_with_door<D, G>(&self, listener: TcpListener, tasks: &TaskOwner, door: D)
    where
        D: Fn(TcpStream) -> G + Clone + Send + 'static,
        G: Future<Output = Option<TcpStream>> + Send,
    {
        let Shared { options, connections, .. } = &*self.shared;
        let token = tasks.token();
        let first_sweep = Instant::now() + SWEEP_INTERVAL;
        let mut sweeps = tokio::time::interval_at(first_sweep, SWEEP_INTERVAL);
        sweeps.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let idle_ticks = u32::try_from(options.idle_timeout.as_secs()).unwrap_or(u32::MAX);
        let connections_max = options.share.cap(options.connections_max);
        if let Err(error) = SockRef::from(&listener).listen(BACKLOG) {
            warn!(server = options.name, %error, "the backlog of the port could not be enlarged");
        }
        info!(server = options.name, connections_max, address = ?listener.local_addr().ok(), "listening");
        let (mut waiting, mut accepts) = (None, 0);
        loop {
            if accepts == ACCEPTS_IN_A_ROW {
                accepts = 0;
                tokio::task::yield_now().await;
            }
            tokio::select! {
                biased;
                () = token.cancelled() => break,
                _ = sweeps.tick() => connections.sweep(idle_ticks),
                accepted = self.accept(&listener, &mut waiting) => match accepted {
                    Ok((stream, permit)) => {
                        accepts += 1;
                        self.start(stream, permit, door.clone(), tasks);
                    }
                    Err(error) => self.accept_failed(&error).await,
                },
            }
        }
        drop((listener, waiting));
        connections.begin_lame_duck();
        let end = Instant::now() + options.lame_duck;
        while connections.len() > 0 && Instant::now() < end {
            tokio::time::sleep(LAME_DUCK_LOOK).await;
        }
        connections.drain();
        info!(server = options.name, connections = connections.len(), "draining");
    }

    /// Serves a connection that the caller has accepted, until it ends. The connection limit does not count it. Its idle timeout,
    /// and its end at a shutdown, work only while [`Self::run`] is running.
    pub async fn serve_connection<I>(&self, io: I)
    where
        I: AsyncRead + AsyncWrite + Unpin,
    {
        self.drive(PacedWrites::new(io, self.shared.options.memory.clone()), &HyperAlone).await;
    }

    async fn drive(&self, io: impl AsyncRead + AsyncWrite + Unpin, turns: &impl Turns) {
        let Shared { options, handler, builder, connections, .. } = &*self.shared;
        let registered = connections.register();
        let _counted = options.metrics.count_connection();
        if let Err(error) = drive(builder, io, registered, handler, turns).await {
            debug!(server = options.name, error = &*error as &dyn Error, "connection ended");
        }
    }

    /// Waits for a client, and then for its place under the connection limit. `waiting` holds the client in between.
    ///
    /// # Cancel safety
    /// Dropping the future loses no accepted client and no place under the limit.
    async fn accept(
        &self,
        listener: &TcpListener,
        waiting: &mut Option<TcpStream>,
    ) -> io::Result<(TcpStream, OwnedSemaphorePermit)> {
        let Shared { options, connections, permits, .. } = &*self.shared;
        loop {
            if waiting.is_none() {
                if options.over_limit == OverLimit::Waits && permits.available_permits() == 0 {
                    options.metrics.limit_stalls.inc();
                }
                *waiting = Some(with_true_readiness(listener.accept().await?.0)?);
            }
            let mut permit = Arc::clone(permits).try_acquire_owned().ok();
            if permit.is_none() {
                let has_evicted = connections.close_longest_idle();
                if has_evicted {
                    options.metrics.evictions.inc();
                } else if options.over_limit == OverLimit::IsClosed {
                    options.metrics.limit_stalls.inc();
                    *waiting = None;
                    continue;
                }
                let freed = Arc::clone(permits).acquire_owned();
                permit = tokio::time::timeout(EVICTION_WAIT, freed).await.ok().and_then(Result::ok);
                if permit.is_none() && !has_evicted {
                    *options.metrics.blocked_at.lock() = Some(Instant::now());
                }
            }
            if let Some(permit) = permit
                && let Some(stream) = waiting.take()
            {
                return Ok((stream, permit));
            }
        }
    }

    fn start<D, G>(
        &self,
        stream: TcpStream,
        permit: OwnedSemaphorePermit,
        door: D,
        tasks: &TaskOwner,
    ) where
        D: Fn(TcpStream) -> G + Send + 'static,
        G: Future<Output = Option<TcpStream>> + Send,
    {
        let server = self.clone();
        tasks.spawn("http connection", async move {
            let _permit = permit;
            if let Err(error) = prepare(&stream) {
                debug!(error = &error as &dyn Error, "a socket could not be set up");
            }
            let Some(stream) = door(stream).await else {
                return;
            };
            server.serve_accepted(stream).await;
        });
    }

    async fn serve_accepted(&self, stream: TcpStream) {
        let options = &self.shared.options;
        let mut tls = options.tls.as_ref();
        if tls.is_some() && options.also_plain_text {
            let mut first = [0];
            let peeked = tokio::time::timeout(HANDSHAKE_TIMEOUT, stream.peek(&mut first)).await;
            // A TLS client speaks at once. A silent client is an idle HTTP connection.
            tls = tls.filter(|_| peeked.is_ok() && first == [TLS_HANDSHAKE_RECORD]);
        }
        let peer = Peer::of(&stream, tls.is_some());
        match tls {
            None => peer.scope(self.serve_connection(stream)).await,
            Some(tls) => peer.scope(self.serve_tls(stream, tls)).await,
        }
    }

    async fn serve_tls(&self, stream: TcpStream, tls: &ReloadingServerConfig) {
        let handshake = tls.acceptor().accept(stream);
        match tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Ok(Ok(stream)) => self.serve_connection(stream).await,
            Ok(Err(error)) => {
                let server = self.shared.options.name;
                debug!(server, error = &error as &dyn Error, "TLS handshake failed");
            }
            Err(_elapsed) => debug!(server = self.shared.options.name, "TLS handshake timed out"),
        }
    }

    async fn accept_failed(&self, error: &io::Error) {
        self.shared.options.metrics.accept_errors.inc();
        // The client has closed the connection before we accepted it. The next `accept` may succeed at once.
        if error.kind() == io::ErrorKind::ConnectionAborted {
            return;
        }
        warn!(server = self.shared.options.name, %error, "a connection could not be accepted");
        tokio::time::sleep(ACCEPT_BACKOFF).await;
    }
}

/// The switch takes a flush after the handler's response for its end, so the body must be complete.
impl<H, F> HttpServer<H>
where
    H: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<Full<Bytes>>> + Send + 'static,
{
    /// As [`Self::serve_connection`], but offers each plain request to `shortcut` before the handler gets it.
    pub async fn serve_with_shortcut(
        &self,
        io: impl AsyncRead + AsyncWrite + Unpin,
        shortcut: impl Shortcut,
    ) {
        let ServerOptions { header_bytes_max, memory, .. } = &self.shared.options;
        let switch =
            Switch::new(PacedWrites::new(io, memory.clone()), shortcut, *header_bytes_max, memory);
        self.drive(&switch, &switch).await;
    }
}

/// Registers an accepted connection again, so that its first read waits for the kernel's report.
///
/// tokio assumes that a new connection is readable, and learns only later that it is closed. The server would then start a request
/// whose client has given up in the backlog.
fn with_true_readiness(stream: TcpStream) -> io::Result<TcpStream> {
    TcpStream::from_std(stream.into_std()?)
}

/// Sends answers without delay, and has the kernel probe silent clients. A protocol that a door serves may have no idle timeout, so
/// a client that has vanished is noticed only by these probes.
fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let keepalive =
        TcpKeepalive::new().with_time(KEEPALIVE_AFTER).with_interval(KEEPALIVE_INTERVAL);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)?;
    #[cfg(target_os = "linux")]
    SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES_MAX)?;
    Ok(())
}

/// Counts a connection down when it ends, is dropped or panics.
#[must_use]
pub struct OpenConnection<'a>(&'a Gauge);

impl Drop for OpenConnection<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

#[cfg(test)]
mod tests;
