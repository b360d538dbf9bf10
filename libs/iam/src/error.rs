//! The errors of IAM and STS.

use serde_json::json;

use crate::{Denied, xml};

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct Error {
    pub code: ErrorCode,
    pub message: String,
}

/// Displays as on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{self:?}")]
#[non_exhaustive]
pub enum ErrorCode {
    AccessDenied,
    DeleteConflict,
    EntityAlreadyExists,
    ExpiredTokenException,
    IDPCommunicationError,
    InvalidAction,
    InvalidIdentityToken,
    InvalidInput,
    LimitExceeded,
    MalformedPolicyDocument,
    MissingAuthenticationToken,
    NoSuchEntity,
    PackedPolicyTooLarge,
    ServiceUnavailable,
    ValidationError,
}

impl Error {
    #[must_use]
    pub fn status(&self) -> u16 {
        match self.code {
            ErrorCode::AccessDenied | ErrorCode::MissingAuthenticationToken => 403,
            ErrorCode::NoSuchEntity => 404,
            ErrorCode::DeleteConflict
            | ErrorCode::EntityAlreadyExists
            | ErrorCode::LimitExceeded => 409,
            ErrorCode::ServiceUnavailable => 503,
            _ => 400,
        }
    }

    /// Whether authentication or authorisation failed.
    #[must_use]
    pub fn is_refusal(&self) -> bool {
        self.status() == 403
            || matches!(
                self.code,
                ErrorCode::InvalidIdentityToken | ErrorCode::ExpiredTokenException
            )
    }

    #[must_use]
    pub fn xml(&self, request_id: &str) -> String {
        let side = if self.status() >= 500 { "Receiver" } else { "Sender" };
        let error = json!({"Type": side, "Code": self.code.to_string(), "Message": self.message});
        xml::element("ErrorResponse", &json!({"Error": error, "RequestId": request_id}))
    }
}

impl From<Denied> for Error {
    fn from(denied: Denied) -> Self {
        Self { code: ErrorCode::AccessDenied, message: denied.to_string() }
    }
}

macro_rules! error {
    ($code:ident, $($message:tt)*) => {
        $crate::Error { code: $crate::ErrorCode::$code, message: format!($($message)*) }
    };
}
pub(crate) use error;

macro_rules! ensure {
    ($holds:expr, $($error:tt)*) => {
        let holds: bool = $holds;
        if !holds {
            return Err($crate::error::error!($($error)*));
        }
    };
}
pub(crate) use ensure;

pub(crate) fn check_quota(name: &str, used: usize, quota: usize) -> Result<()> {
    ensure!(used <= quota, LimitExceeded, "Cannot exceed quota for {name}: {quota}");
    Ok(())
}
