//! Connections of the client: TCP, or TLS on top of it.

use std::io;
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use crate::dns::Lookups;
use crate::task::boxed;
use crate::tls::ReloadingClientConfig;

/// Makes connections for `http` and, when it has a TLS configuration, `https` URIs.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    /// For name lookup, TCP and TLS together.
    timeout: Duration,
    tls: Option<ReloadingClientConfig>,
    lookups: Lookups,
}

pub(super) type ClientStream = TokioIo<Either<TcpStream, Box<TlsStream<TcpStream>>>>;

impl Connector {
    pub(super) fn new(timeout: Duration, tls: Option<ReloadingClientConfig>) -> Self {
        Self { timeout, tls, lookups: Lookups::default() }
    }

    /// Connects to the host of `uri`.
    ///
    /// # Errors
    /// Errors of the network and of TLS, and a timeout over both together.
    pub(super) async fn connect(&self, uri: &Uri) -> io::Result<ClientStream> {
        let timeout = self.timeout;
        match tokio::time::timeout(timeout, connect(uri, self.tls.as_ref(), &self.lookups)).await {
            Ok(result) => result,
            Err(_elapsed) => Err(io::Error::new(
                io::ErrorKind::TimedOut,
                format!("no connection within {timeout:?}"),
            )),
        }
    }
}

/// Connects to the host of `uri`, for a protocol other than HTTP. With the scheme `https` it connects under TLS, and needs `tls`.
///
/// # Errors
/// Errors of the network and of TLS, and the `timeout` over both together.
#[boxed]
pub async fn dial(
    uri: Uri,
    tls: Option<&ReloadingClientConfig>,
    timeout: Duration,
) -> io::Result<impl AsyncRead + AsyncWrite + Send + Sync + Unpin + use<>> {
    let stream = Connector::new(timeout, tls.cloned()).connect(&uri).await?;
    Ok(stream.into_inner())
}

async fn connect(
    uri: &Uri,
    tls: Option<&ReloadingClientConfig>,
    lookups: &Lookups,
) -> io::Result<ClientStream> {
    let invalid = |what: &'static str| io::Error::new(io::ErrorKind::InvalidInput, what);
    let host = uri.host().ok_or_else(|| invalid("the URI names no host"))?;
    let (default_port, tls) = match (uri.scheme_str(), tls) {
        (Some("http"), _) => (80, None),
        (Some("https"), Some(tls)) => (443, Some(tls)),
        (Some("https"), None) => return Err(invalid("https without a TLS configuration")),
        _ => return Err(invalid("the scheme is neither http nor https")),
    };
    let port = uri.port_u16().unwrap_or(default_port);
    let stream = lookups.connect(&format!("{host}:{port}")).await?;
    stream.set_nodelay(true)?;
    let Some(tls) = tls else {
        return Ok(TokioIo::new(Either::Left(stream)));
    };
    // An IPv6 address is written in brackets in a URI and without them in a certificate.
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let name = ServerName::try_from(tls.server_name.as_deref().unwrap_or(host).to_owned())
        .map_err(|_| invalid("the host is neither a DNS name nor an address"))?;
    let stream = tls.connector().connect(name, stream).await?;
    Ok(TokioIo::new(Either::Right(Box::new(stream))))
}
