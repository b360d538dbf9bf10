//! How far a call without an answer has got.

use std::io::{self, ErrorKind};

use stator_kit::http::ClientError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    NoConnection,
    /// The port does not speak TLS, or its certificate is not accepted.
    Tls,
    /// The connection ended before the request was sent.
    Closed,
    /// The request was sent, and may have been executed.
    NoAnswer,
}

impl Outage {
    pub(crate) fn of(error: &ClientError) -> Self {
        let ClientError::NotSent(cause) = error else { return Self::NoAnswer };
        match cause.downcast_ref::<io::Error>().map(io::Error::kind) {
            Some(ErrorKind::InvalidData) => Self::Tls,
            Some(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) | None => Self::Closed,
            Some(_) => Self::NoConnection,
        }
    }
}
