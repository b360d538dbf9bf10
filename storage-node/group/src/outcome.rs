//! What a group remembers of a request, to answer a repetition of it as it answered the first time.
//!
//! The bytes are in the log and in the rows of the group, so they outlive the program that wrote them. They have a
//! version of their own: what nodes say to each other may change without them.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use stator_catalog::message::transactions::Prepared;
use stator_catalog::message::{Refusal, WriteOutcome};
use stator_model::error::ApiError;

/// The version that is written, and the only one that is read. The first release wrote its messages' version here,
/// which was 2.
const OUTCOME_VERSION: u8 = 2;

/// The outcome of a request that was refused for good. No other outcome has these bytes. Release
/// 0.5 cannot read them, so it calls the outcome unknown and does not execute the request.
pub const REFUSED: Bytes = Bytes::from_static(b"\0refused");

/// The outcome of a transaction whose token another group has taken over. Since format level 5.
pub const RECALLED: Bytes = Bytes::from_static(b"\0recalled");

/// Returns the error for an attempt that would succeed, after an earlier one was refused for good.
pub fn refused_before() -> ApiError {
    ApiError::internal(
        "An earlier attempt of this request was refused, so this one was not executed; send a new request",
    )
}

/// The outcome of the entry that decides a transaction. The transaction's record has the answer.
#[derive(Debug)]
pub struct Decision;

/// An answer that a group remembers under the id of its request.
pub trait Outcome: Sized {
    /// Encodes the answer for the log.
    fn remember(&self) -> Bytes;

    /// Decodes an answer that the group has remembered.
    ///
    /// # Errors
    /// [`Refusal::Unknown`] if the bytes cannot be read. The request took effect: a refusal that says otherwise would let
    /// the client repeat an `ADD`.
    fn recall(remembered: &Bytes) -> Result<Self, Refusal>;
}

impl Outcome for WriteOutcome {
    fn remember(&self) -> Bytes {
        encode(self)
    }

    fn recall(remembered: &Bytes) -> Result<Self, Refusal> {
        decode(remembered)
    }
}

impl Outcome for Prepared {
    fn remember(&self) -> Bytes {
        encode(self)
    }

    fn recall(remembered: &Bytes) -> Result<Self, Refusal> {
        decode(remembered)
    }
}

/// The response body of an operation that changed the catalog.
impl Outcome for Bytes {
    fn remember(&self) -> Bytes {
        self.clone()
    }

    fn recall(remembered: &Bytes) -> Result<Self, Refusal> {
        Ok(remembered.clone())
    }
}

/// If the group has skipped the entry, the attempt has not committed.
impl Outcome for Decision {
    fn remember(&self) -> Bytes {
        Bytes::new()
    }

    fn recall(remembered: &Bytes) -> Result<Self, Refusal> {
        Err(match [REFUSED, RECALLED].contains(remembered) {
            true => Refusal::api(&refused_before()),
            false => Refusal::api(&ApiError::internal("The transaction has taken effect before")),
        })
    }
}

/// Work that no client asked for has no answer.
impl Outcome for () {
    fn remember(&self) -> Bytes {
        Bytes::new()
    }

    fn recall(_: &Bytes) -> Result<Self, Refusal> {
        Ok(())
    }
}

fn encode<T: Serialize>(outcome: &T) -> Bytes {
    let encoded = postcard::to_extend(outcome, vec![OUTCOME_VERSION]);
    assert!(encoded.is_ok(), "outcomes hold only types that postcard can write");
    Bytes::from(encoded.unwrap_or_default())
}

fn decode<T: DeserializeOwned>(remembered: &[u8]) -> Result<T, Refusal> {
    // Replication keeps a large outcome only in memory.
    if remembered.is_empty() || remembered == REFUSED {
        return Err(Refusal::Unknown);
    }
    let body = remembered.strip_prefix(&[OUTCOME_VERSION]);
    let outcome = body.and_then(|body| postcard::from_bytes(body).ok());
    outcome.ok_or_else(|| {
        let version = remembered.first();
        tracing::error!(version, "the stored outcome of a retried request cannot be read");
        Refusal::Unknown
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_are_those_of_every_release() {
        fn hold<T: Outcome + DeserializeOwned>(kind: &str) {
            let encode = |outcome: &T| outcome.remember().to_vec();
            let decode = |bytes: &[u8]| T::recall(&Bytes::copy_from_slice(bytes)).ok();
            stator_frozen::hold::<T>(1, kind, encode, decode);
        }
        hold::<WriteOutcome>("remembered write");
        hold::<Prepared>("remembered preparation");
        stator_frozen::hold_bytes(4, "remembered refusal", "value", &REFUSED);
        stator_frozen::hold_bytes(5, "remembered recall", "value", &RECALLED);
    }

    #[test]
    fn an_outcome_that_cannot_be_read_is_unknown() {
        for remembered in [&b""[..], &[1, 0, 0], &[3, 0, 0], &[2]] {
            let recalled = WriteOutcome::recall(&Bytes::copy_from_slice(remembered));
            assert_eq!(recalled.err(), Some(Refusal::Unknown));
        }
    }
}
