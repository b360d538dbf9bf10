//! The errors of Application Auto Scaling. All have HTTP status 400.

use serde::{Deserialize, Serialize};

/// An error of Application Auto Scaling, as the client gets it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Error {
    /// The `__type` of the response.
    pub code: ErrorCode,
    /// The text for the client.
    pub message: String,
}

/// The kind of an error. Each variant is spelled as on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
pub enum ErrorCode {
    /// The `NextToken` of a request is not valid.
    InvalidNextTokenException,
    /// The call would exceed the limit of targets, or of a target's scheduled actions.
    LimitExceededException,
    /// The target, policy or scheduled action does not exist.
    ObjectNotFoundException,
    /// No target has the ARN that a call on tags names.
    ResourceNotFoundException,
    /// The body is not JSON of the expected shape.
    SerializationException,
    /// The target would have more than 50 tags.
    TooManyTagsException,
    /// A parameter is missing or invalid, or the resource cannot be scaled.
    ValidationException,
}

impl Error {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    pub(crate) fn validation(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::ValidationException, message)
    }
}

/// A ValidationException unless `holds`.
pub(crate) fn require(holds: bool, message: &str) -> Result<(), Error> {
    if holds { Ok(()) } else { Err(Error::validation(message)) }
}
