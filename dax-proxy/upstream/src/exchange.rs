//! The connection between the proxy and the upstream.

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use stator_kit::http::{ClientError, HttpClient};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

/// A connection that speaks another protocol than HTTP.
pub type RawConnection = Box<dyn Duplex>;

pub trait Duplex: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> Duplex for S {}

/// Sends requests. It is a trait, so that a test can delay and lose messages.
pub trait Exchange: Send + Sync + 'static {
    /// Sends the request once and waits for the answer until `deadline`.
    fn exchange(
        &self,
        request: Request<Bytes>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Response<Bytes>, ClientError>>;
}

impl Exchange for HttpClient {
    fn exchange(
        &self,
        request: Request<Bytes>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Response<Bytes>, ClientError>> {
        Box::pin(self.send(request, deadline))
    }
}
