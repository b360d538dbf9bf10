//! Requests and answers whose members serde writes and reads as they are.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::ApiError;
use crate::json::write::Object;

/// Writes a request or an answer.
pub(super) fn to_json<T: Serialize>(body: &T) -> Vec<u8> {
    // Strings, numbers, flags, and lists and maps of them cannot fail to serialize.
    serde_json::to_vec(body).unwrap_or_default()
}

impl Object<'_> {
    /// Writes a member, if there is one.
    pub(super) fn optional<T: Serialize>(&mut self, name: &str, value: Option<&T>) {
        if let Some(value) = value {
            self.member(name).extend_from_slice(&to_json(value));
        }
    }
}

/// Reads an answer, for clients.
pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body)
        .map_err(|error| ApiError::internal(format!("not the answer of this operation: {error}")))
}

/// Gives answers the methods that every answer has.
macro_rules! answers {
    ($($name:ident),+ $(,)?) => {$(
        impl $name {
            /// Writes the body of the answer.
            pub fn to_json(&self) -> Vec<u8> {
                $crate::operations::bodies::to_json(self)
            }

            /// Reads an answer, for clients.
            ///
            /// # Errors
            /// The body is not an answer of this kind.
            pub fn parse(body: &[u8]) -> Result<$name, $crate::error::ApiError> {
                $crate::operations::bodies::parse(body)
            }
        }
    )+};
}

/// Gives requests the method that clients need.
macro_rules! requests {
    ($($name:ident),+ $(,)?) => {$(
        impl $name {
            /// Writes the request as a client sends it.
            pub fn to_json(&self) -> Vec<u8> {
                $crate::operations::bodies::to_json(self)
            }
        }
    )+};
}

pub(super) use {answers, requests};
