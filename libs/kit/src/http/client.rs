//! An HTTP/1.1 client with a pool of connections. Its errors say whether the request may have had an effect.
//!
//! A request that is sent twice may take effect twice, so there are two kinds of failure. *Not sent*: there was no connection,
//! or the deadline passed before any of the body was taken for sending. *Lost*: any later failure, also an answer that is too
//! long. The client itself repeats a request only if none of it was written.

mod pool;

use std::convert::Infallible;
use std::error::Error;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::header::{HOST, PROXY_AUTHORIZATION};
use http::uri::{PathAndQuery, Scheme};
use http::{HeaderValue, Request, Response, Uri};
use http_body::{Body, Frame, SizeHint};
use http_body_util::Full;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use self::pool::{ExchangeError, Pool};
use super::body::BodyError;
use super::connector::Connector;
use super::proxy::Proxies;
use crate::task::TaskOwner;
use crate::task::boxed;
use crate::tls::ReloadingClientConfig;

type BoxError = Box<dyn Error + Send + Sync>;

/// The bounds of a client.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    /// For name lookup, TCP and TLS handshake together. Default 2 s.
    pub connect_timeout: Duration,
    /// The client closes an idle connection after this time. Many servers do so after 60 s. The default of 45 s is shorter, so a
    /// request seldom meets a connection that the server is just closing.
    pub idle_timeout: Duration,
    /// Idle connections kept per server. Default 64, a proxy's usual concurrency.
    pub idle_connections_max: usize,
    /// Most requests at the same time, and so most connections. Further requests wait, at most until their deadline. Default
    /// 1,024.
    pub requests_max: usize,
    /// Longest answer. Default 17 MiB: the longest answer of `DynamoDB`, to `BatchGetItem`, has 16 MB.
    pub response_bytes_max: usize,
    /// Needed for `https`. Without it such requests fail.
    pub tls: Option<ReloadingClientConfig>,
    /// The proxies through which requests go. Default: none.
    pub proxies: Proxies,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(2),
            idle_timeout: Duration::from_secs(45),
            idle_connections_max: 64,
            requests_max: 1_024,
            response_bytes_max: 17 * 1024 * 1024,
            tls: None,
            proxies: Proxies::default(),
        }
    }
}

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The server cannot have seen the request, so it is safe to repeat it.
    #[error("request was not sent")]
    NotSent(#[source] BoxError),
    /// The server may have executed the request, or may still do so.
    #[error("answer was lost")]
    Lost(#[source] BoxError),
}

impl ClientError {
    /// Whether the server has answered, and the memory budget had no space for the answer.
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        let Self::Lost(cause) = self else { return false };
        matches!(cause.downcast_ref(), Some(BodyError::Exhausted(_)))
    }
}

#[derive(Debug, thiserror::Error)]
#[error("deadline passed")]
struct DeadlinePassed;

#[derive(Debug, thiserror::Error)]
#[error("the new connection was closed before it was used")]
struct ClosedAtOnce;

/// How often the client checks idle connections.
const SWEEP_PERIOD: Duration = Duration::from_secs(5);

/// A client with a pool of connections. Clones share it.
#[derive(Clone)]
pub struct HttpClient {
    pool: Arc<Pool>,
    places: Arc<Semaphore>,
    response_bytes_max: usize,
    proxies: Proxies,
}

impl HttpClient {
    /// A background task of `tasks` closes idle connections.
    #[must_use]
    pub fn new(options: ClientOptions, tasks: &TaskOwner) -> Self {
        let ClientOptions {
            connect_timeout,
            idle_timeout,
            idle_connections_max,
            requests_max,
            response_bytes_max,
            tls,
            proxies,
        } = options;
        let connector = Connector::new(connect_timeout, tls, proxies.clone());
        let pool = Arc::new(Pool::new(connector, idle_timeout, idle_connections_max));
        let swept = Arc::downgrade(&pool);
        tasks.spawn_background("http client pool", async move {
            while let Some(pool) = swept.upgrade() {
                pool.sweep();
                drop(pool);
                tokio::time::sleep(SWEEP_PERIOD).await;
            }
        });
        Self { pool, places: Arc::new(Semaphore::new(requests_max)), response_bytes_max, proxies }
    }

    /// Sends a request with an absolute URI and reads the whole answer, whatever its status. With an
    /// [`Intake`](crate::memory::Intake) in the extensions of the request, it reserves memory for the answer before it reads it.
    ///
    /// # Errors
    /// [`ClientError`].
    ///
    /// # Cancel safety
    /// Dropping the future leaves open whether the request was sent.
    #[boxed]
    pub async fn send(
        &self,
        request: Request<Bytes>,
        deadline: Instant,
    ) -> Result<Response<Bytes>, ClientError> {
        if Instant::now() >= deadline {
            return Err(ClientError::NotSent(Box::new(DeadlinePassed)));
        }
        let place = tokio::time::timeout_at(deadline, self.places.acquire()).await;
        let Ok(Ok(_place)) = place else {
            return Err(ClientError::NotSent(Box::new(DeadlinePassed)));
        };
        let taken = Arc::new(AtomicBool::new(false));
        // hyper does not ask for an empty body, so such a request always counts as sent.
        let traceable = !request.body().is_empty();
        let (server, request) = addressed(
            request.map(|body| TrackedBody { body: Full::new(body), taken: Arc::clone(&taken) }),
            &self.proxies,
        );
        let failed = |error| {
            if traceable && !taken.load(Ordering::Acquire) {
                ClientError::NotSent(error)
            } else {
                ClientError::Lost(error)
            }
        };
        match tokio::time::timeout_at(deadline, self.exchange(&server, request, deadline)).await {
            Ok(Err(ClientError::Lost(error))) => Err(failed(error)),
            Ok(answer) => answer,
            Err(_elapsed) => Err(failed(Box::new(DeadlinePassed))),
        }
    }

    async fn exchange(
        &self,
        server: &Uri,
        mut request: Request<TrackedBody>,
        deadline: Instant,
    ) -> Result<Response<Bytes>, ClientError> {
        loop {
            let idle = self.pool.take(server).await;
            let is_new = idle.is_none();
            let mut connection = match idle {
                Some(connection) => connection,
                None => {
                    let made = self.pool.connect(server).await;
                    made.map_err(ClientError::NotSent)?
                }
            };
            let answer = connection.exchange(request, self.response_bytes_max, deadline).await;
            match answer {
                Ok(answer) => {
                    self.pool.put(server, connection);
                    return Ok(answer);
                }
                Err(ExchangeError::Unused(_)) if is_new => {
                    return Err(ClientError::NotSent(Box::new(ClosedAtOnce)));
                }
                Err(ExchangeError::Unused(unused)) => request = *unused,
                Err(ExchangeError::Broken(error)) => return Err(ClientError::Lost(error)),
            }
        }
    }
}

impl fmt::Debug for HttpClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpClient").finish_non_exhaustive()
    }
}

/// Splits a request into the server that it goes to, and the request as HTTP/1.1 sends it: with a path, and the host in a header.
/// A plain request through a proxy keeps its whole URL.
fn addressed(mut request: Request<TrackedBody>, proxies: &Proxies) -> (Uri, Request<TrackedBody>) {
    let path = request.uri().path_and_query().cloned();
    let path = path.unwrap_or_else(|| PathAndQuery::from_static("/"));
    let server = std::mem::replace(request.uri_mut(), Uri::from(path));
    if !request.headers().contains_key(HOST)
        && let Some(host) = host_header(&server)
    {
        request.headers_mut().insert(HOST, host);
    }
    if server.scheme() == Some(&Scheme::HTTP)
        && let Some(proxy) = proxies.of(&server)
    {
        *request.uri_mut() = server.clone();
        request.headers_mut().extend(proxy.authorization.map(|value| (PROXY_AUTHORIZATION, value)));
    }
    (server, request)
}

/// The host, with the port unless it is the default one of the scheme.
fn host_header(server: &Uri) -> Option<HeaderValue> {
    let usual = match server.scheme() {
        Some(scheme) if *scheme == Scheme::HTTPS => 443,
        _ => 80,
    };
    let host = server.host()?;
    let text = match server.port_u16() {
        Some(port) if port != usual => format!("{host}:{port}"),
        _ => host.to_owned(),
    };
    HeaderValue::try_from(text).ok()
}

/// A body that remembers whether hyper has taken any of it. hyper asks for the body before it sends the head, so if it has not
/// asked for the body, it has sent nothing.
struct TrackedBody {
    body: Full<Bytes>,
    taken: Arc<AtomicBool>,
}

impl Body for TrackedBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.taken.store(true, Ordering::Release);
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests;
