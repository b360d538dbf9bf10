//! The errors of IAM and STS.

use serde_json::json;

use crate::{Denied, xml};

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// An error of IAM or STS, as the client gets it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct Error {
    /// The element `Code`, which also decides the HTTP status.
    pub code: ErrorCode,
    /// The element `Message`.
    pub message: String,
}

/// Displays as on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{self:?}")]
#[non_exhaustive]
pub enum ErrorCode {
    /// The caller may not make this call.
    AccessDenied,
    /// The entity cannot be deleted while something is attached to it or depends on it.
    DeleteConflict,
    /// An entity with this name exists.
    EntityAlreadyExists,
    /// The web identity token has expired.
    ExpiredTokenException,
    /// Stator has no public keys of the token's issuer.
    IDPCommunicationError,
    /// The action is missing or not supported, or the API version is wrong.
    InvalidAction,
    /// The web identity token cannot be verified.
    InvalidIdentityToken,
    /// A parameter has a value that the action cannot use, such as a bad marker or a reserved tag key.
    InvalidInput,
    /// The call would exceed a quota.
    LimitExceeded,
    /// A policy does not parse, or names a principal that does not exist.
    MalformedPolicyDocument,
    /// The action needs a signature, and the request has none.
    MissingAuthenticationToken,
    /// The call names an entity that does not exist.
    NoSuchEntity,
    /// The session policies and tags are too large for a session token.
    PackedPolicyTooLarge,
    /// A transient failure. The client may retry the call.
    ServiceUnavailable,
    /// A parameter is missing, or breaks a constraint of the API.
    ValidationError,
}

impl Error {
    /// Returns the HTTP status of the response.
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

    /// Returns the body of the response, an `ErrorResponse` element.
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
