//! The failure of a call to the storage nodes, which plans turn into a condition.

use thiserror::Error;

/// Why a call failed.
#[derive(Debug, Error)]
pub enum ServiceError {
    /// The service has refused the request, and would refuse it again.
    #[error("{code}: {message}")]
    Refused {
        /// The error code, without its namespace.
        code: String,
        /// The service's explanation.
        message: String,
    },
    /// The request has not reached the service.
    #[error("{0}")]
    NotSent(String),
    /// There was no answer, or one that asks to try again. The change may have been made or not.
    #[error("{0}")]
    Unreachable(String),
}

impl ServiceError {
    /// Whether the service has refused with this code.
    pub fn is(&self, wanted: &str) -> bool {
        matches!(self, Self::Refused { code, .. } if code == wanted)
    }

    /// Whether UpdateTable has refused a key because the table already uses it.
    pub fn is_same_key(&self) -> bool {
        matches!(self, Self::Refused { message, .. } if message.contains("already encrypted with given KMSMasterKeyId"))
    }
}
