//! Calls to peers, over HTTP/1.1 with mutual TLS.

use std::error::Error;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Method, Request, StatusCode, Uri};
use stator_dax_codec::message::{decode, encode};
use stator_kit::http::{ClientError, ClientOptions, HttpClient};
use stator_kit::task::TaskOwner;
use stator_kit::tls::ReloadingClientConfig;
use tokio::time::Instant;

use super::forward::{Forward, ForwardError, Forwarded, STAMP_REFUSED};
use super::message::{Call, MESSAGE_BYTES_MAX};
use super::peer::Peer;

/// How long a connection to a peer may take. A pod that is gone does not answer at all.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// An answer to a forwarded write is as long as one of the upstream.
const ANSWER_BYTES_MAX: usize = 17 * 1024 * 1024;

/// Why a call has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerError {
    /// The peer's name does not resolve: there is no such node.
    Absent,
    /// The peer's host refuses the connection.
    Refused,
    /// The peer runs a release that lacks this call.
    Unsupported,
    /// No answer, for any other reason.
    Silent,
}

/// The connection to peers. It is a trait, so that a test can delay, lose and cut messages.
pub trait Transport: Send + Sync + 'static {
    fn post(
        &self,
        peer: &Peer,
        path: &'static str,
        body: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>>;

    /// Sends a client's write, or a fill, to a peer.
    fn forward(
        &self,
        peer: &Peer,
        request: Forward,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Forwarded, ForwardError>>;
}

/// Sends a message and reads the answer.
pub async fn call<C: Call>(
    transport: &dyn Transport,
    peer: &Peer,
    message: &C,
    time_limit: Duration,
) -> Result<C::Answer, PeerError> {
    let deadline = Instant::now() + time_limit;
    let body = transport.post(peer, C::PATH, encode(message).into(), deadline).await?;
    decode(&body).map_err(|error| {
        tracing::warn!(peer = %peer.name, path = C::PATH, %error, "a peer's answer cannot be read");
        PeerError::Silent
    })
}

/// [`Transport`] over HTTP.
pub struct HttpTransport {
    /// For changes and leases, which others wait for.
    client: HttpClient,
    /// For forwarded requests. There may be as many as clients, and leases must not queue behind them.
    forwards: HttpClient,
    scheme: &'static str,
}

impl HttpTransport {
    /// `None` uses no TLS: for loopback.
    pub fn new(tls: Option<ReloadingClientConfig>, tasks: &TaskOwner) -> Self {
        let scheme = if tls.is_some() { "https" } else { "http" };
        let options = |response_bytes_max| ClientOptions {
            connect_timeout: CONNECT_TIMEOUT,
            response_bytes_max,
            tls: tls.clone(),
            ..ClientOptions::default()
        };
        Self {
            client: HttpClient::new(options(MESSAGE_BYTES_MAX), tasks),
            forwards: HttpClient::new(options(ANSWER_BYTES_MAX), tasks),
            scheme,
        }
    }

    fn uri(&self, peer: &Peer, path: &str) -> Uri {
        // The configuration has checked the address.
        format!("{}://{}{path}", self.scheme, peer.address).parse().unwrap_or_default()
    }
}

impl Transport for HttpTransport {
    fn post(
        &self,
        peer: &Peer,
        path: &'static str,
        body: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        let mut request = Request::new(body);
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.uri(peer, path);
        let (client, name) = (self.client.clone(), peer.name.clone());
        Box::pin(async move {
            match client.send(request, deadline).await {
                Ok(response) if response.status() == StatusCode::OK => Ok(response.into_body()),
                Ok(response) => {
                    tracing::debug!(peer = name, path, status = %response.status(), "a peer refused a call");
                    Err(match response.status() {
                        StatusCode::BAD_REQUEST | StatusCode::NOT_FOUND => PeerError::Unsupported,
                        _ => PeerError::Silent,
                    })
                }
                Err(error) => {
                    let kind = peer_error(&error);
                    tracing::debug!(
                        peer = name,
                        path,
                        ?kind,
                        error = &error as &dyn Error,
                        "a peer did not answer"
                    );
                    Err(kind)
                }
            }
        })
    }

    fn forward(
        &self,
        peer: &Peer,
        request: Forward,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Forwarded, ForwardError>> {
        let uri = self.uri(peer, request.purpose.path());
        let request = request.into_http(uri);
        let (client, name) = (self.forwards.clone(), peer.name.clone());
        Box::pin(async move {
            match client.send(request, deadline).await {
                Ok(response) if response.status() == StatusCode::MISDIRECTED_REQUEST => {
                    Err(ForwardError::NotPrimary)
                }
                Ok(response)
                    if response.status() == STAMP_REFUSED && response.body().is_empty() =>
                {
                    tracing::debug!(peer = name, "the primary refused a forwarded write's stamp");
                    Err(ForwardError::Lost)
                }
                Ok(response) => Ok(Forwarded::of_http(response)),
                Err(ClientError::NotSent(_)) => Err(ForwardError::NotSent),
                Err(error) => {
                    let error = &error as &dyn Error;
                    tracing::debug!(peer = name, error, "a forwarded request got no answer");
                    Err(ForwardError::Lost)
                }
            }
        })
    }
}

fn peer_error(error: &ClientError) -> PeerError {
    let mut source = error.source();
    while let Some(cause) = source {
        if let Some(cause) = cause.downcast_ref::<io::Error>() {
            if cause.kind() == io::ErrorKind::ConnectionRefused {
                return PeerError::Refused;
            }
            if names_nobody(cause) {
                return PeerError::Absent;
            }
        }
        source = cause.source();
    }
    PeerError::Silent
}

fn names_nobody(error: &io::Error) -> bool {
    // The resolver's errors have no kind of their own. If the name server cannot be asked, the text is another.
    const UNKNOWN_NAMES: [&str; 2] =
        ["Name or service not known", "No address associated with hostname"];
    let text = error.to_string();
    UNKNOWN_NAMES.iter().any(|unknown| text.contains(unknown))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn error_of(address: &str) -> PeerError {
        let tasks = TaskOwner::new("test");
        let transport = HttpTransport::new(None, &tasks);
        let peer = Peer { name: "other".to_owned(), address: address.to_owned() };
        let deadline = Instant::now() + Duration::from_secs(2);
        let posted = transport.post(&peer, "/v1/leave", Bytes::from_static(b"x"), deadline);
        posted.await.unwrap_err()
    }

    #[tokio::test]
    async fn a_port_that_is_closed_a_name_that_is_none_and_a_node_that_hangs_are_told_apart() {
        let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = free.local_addr().unwrap().to_string();
        // The kernel accepts the connection, and nobody answers.
        assert_eq!(error_of(&address).await, PeerError::Silent);
        drop(free);
        assert_eq!(error_of(&address).await, PeerError::Refused);
        assert_eq!(error_of("no-such-node.invalid:8112").await, PeerError::Absent);
    }
}
