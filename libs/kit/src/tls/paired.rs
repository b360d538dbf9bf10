//! Mutual TLS between parties that each have their own authority.
//!
//! A client claims its name in the server name indication. The server then trusts only the authority that it has for this name, so
//! no party can pose as another. Certificates contain no address, so they work behind any load balancer.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::ServerConfig;
use rustls::server::Acceptor;
use tokio::net::TcpStream;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use super::files::Contents;
use super::issue::CertificateAuthority;
use super::{MutualTls, PemPair, ReloadingClientConfig, TlsError, TlsFiles};

const DOMAIN: &str = ".peer.stator.internal";

/// The configurations for both directions between this party and one other.
#[derive(Clone, Debug)]
pub struct Pairing {
    /// For calls to the other party.
    pub client: ReloadingClientConfig,
    server: Arc<ServerConfig>,
}

impl Pairing {
    /// Issues a new certificate. `own_name` is a DNS label, and `other_authority` is in PEM.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn new(
        own: &CertificateAuthority,
        own_name: &str,
        other_authority: &str,
        now: SystemTime,
    ) -> Result<Self, TlsError> {
        let (certificate, key) =
            own.issue_server_client(own_name, &[format!("*{DOMAIN}")], &[], now)?;
        let contents = Contents::mutual(PemPair { certificate, key }, other_authority);
        let server = TlsFiles::in_directory(Path::new("")).server_config(
            &contents,
            MutualTls::Required,
            &[],
        )?;
        let client = ReloadingClientConfig::fixed(contents, format!("{own_name}{DOMAIN}"))?;
        Ok(Self { client, server: Arc::new(server) })
    }
}

/// Runs the server's handshake, and returns what `find` has for the client's name. The caller limits the time.
///
/// # Errors
/// The name is unknown, or the client does not prove it.
pub async fn accept<T>(
    stream: TcpStream,
    find: impl FnOnce(&str) -> Option<(Pairing, T)>,
) -> io::Result<(TlsStream<TcpStream>, T)> {
    let handshake = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
    let found = handshake
        .client_hello()
        .server_name()
        .and_then(|name| name.strip_suffix(DOMAIN))
        .and_then(find);
    let (pairing, party) = found.ok_or_else(|| io::Error::other("the client is not paired"))?;
    Ok((handshake.into_stream(pairing.server).await?, party))
}
