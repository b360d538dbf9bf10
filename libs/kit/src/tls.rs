//! TLS for servers and clients, always by rustls with aws-lc-rs (ADR 0003).
//!
//! A directory, in Kubernetes a mounted Secret, holds `ca.crt` (the trusted authorities), `tls.crt` (the own certificate
//! chain, leaf first) and `tls.key`. A running process follows changes of these files: each new connection uses the latest
//! configuration, and existing connections keep theirs. While the files cannot be used, the last configuration stays.

mod facts;
mod files;
pub mod issue;
pub mod paired;
mod reload;
mod system;
mod validity;

use std::path::PathBuf;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;

use crate::text::TextError;

pub use facts::CertificateFacts;
pub use files::{PemPair, TlsFiles};
pub use reload::{ReloadingClientConfig, ReloadingServerConfig};
pub use system::{SYSTEM_CA_FILE, SYSTEM_CA_FILES};
pub use validity::register_validity;

/// How often a process checks the files for changes. A kubelet takes about a minute to write a change.
pub const RELOAD_INTERVAL: std::time::Duration = std::time::Duration::from_secs(10);

/// ALPN name of HTTP/1.1.
pub const ALPN_HTTP1: &str = "http/1.1";

/// ALPN name of HTTP/2, which gRPC needs.
pub const ALPN_HTTP2: &str = "h2";

/// Whether clients show a certificate, too.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MutualTls {
    /// A server requires a client certificate that an authority in `ca.crt` has signed. A client shows `tls.crt`.
    Required,
    /// Only the server shows a certificate.
    Off,
}

/// Why TLS cannot be set up.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file cannot be read.
    #[error("{path} {problem}")]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// What is wrong with it.
        problem: TextError,
    },
    /// A file does not hold the expected content.
    #[error("{path} holds no usable {expected}{cause}")]
    Malformed {
        /// Path of the file.
        path: PathBuf,
        /// The expected content.
        expected: &'static str,
        /// What the file seems to hold, after a colon; empty if that is unknown.
        cause: &'static str,
    },
    /// rustls refuses the files together, for example when the key does not belong to the certificate.
    #[error("certificates, key and authority do not work together")]
    Unusable(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A certificate cannot be issued.
    #[error("certificate cannot be issued")]
    Issue(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl From<rustls::Error> for TlsError {
    fn from(error: rustls::Error) -> Self {
        Self::Unusable(Box::new(error))
    }
}

impl From<rcgen::Error> for TlsError {
    fn from(error: rcgen::Error) -> Self {
        Self::Issue(Box::new(error))
    }
}

/// Makes aws-lc-rs the provider for libraries that build their own rustls configuration, such as kube.
/// Call it at the start of `main`. A second call changes nothing.
pub fn install_crypto_provider() {
    // An error means that a provider is installed already.
    drop(rustls::crypto::aws_lc_rs::default_provider().install_default());
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}
