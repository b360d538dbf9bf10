//! How far a call without an answer has got.

use std::io::{self, ErrorKind};

use rustls::CertificateError::{BadSignature, UnknownIssuer};
use stator_kit::http::ClientError;

/// The step at which a call without an answer failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// No connection could be opened.
    NoConnection,
    /// The port does not speak TLS, or the handshake failed for a reason other than the certificate.
    Tls,
    /// No trusted CA signed the server's certificate.
    UnknownCa,
    /// The certificate is invalid in another way, such as its name or dates.
    Certificate,
    /// The connection ended before the request was sent.
    Closed,
    /// The request was sent, and may have been executed.
    NoAnswer,
}

impl Outage {
    /// Returns the step at which the HTTP client failed.
    pub fn of(error: &ClientError) -> Self {
        let ClientError::NotSent(cause) = error else { return Self::NoAnswer };
        let cause = cause.downcast_ref::<io::Error>();
        match cause.map(io::Error::kind) {
            Some(ErrorKind::InvalidData) => {
                match cause.and_then(|cause| cause.get_ref()?.downcast_ref()) {
                    // `BadSignature` means that a trusted CA has the issuer's name, but another key.
                    Some(rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature)) => {
                        Self::UnknownCa
                    }
                    Some(rustls::Error::InvalidCertificate(_)) => Self::Certificate,
                    _ => Self::Tls,
                }
            }
            Some(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) | None => Self::Closed,
            Some(_) => Self::NoConnection,
        }
    }
}
