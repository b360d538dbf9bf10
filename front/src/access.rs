//! Who sends a request.

use std::borrow::Cow;
use std::sync::Arc;

use http::request::Parts;
use stator_kit::access::Principal;
use stator_kit::sigv4::{SigV4Error, Verifier, claimed_region};
use stator_model::{ApiError, ErrorCode};

use crate::Front;

/// Whose requests a service takes.
pub enum Access {
    /// Anybody's: signatures are not verified. For `dev`.
    AnyCaller,
    /// Those signed with a key that the verifier knows.
    Signed(Verifier),
}

/// Who has sent a request.
pub struct Caller<'r> {
    pub principal: Arc<Principal>,
    /// The Region that the caller has signed for, where signatures are not verified. A verified caller has signed for the
    /// Region of the service.
    pub claimed_region: Option<Cow<'r, str>>,
}

impl Front {
    /// The caller of a request, whose body is still as it was sent.
    ///
    /// # Errors
    /// What the caller is answered. Without [`Access::Signed`], too, a client that forgot to sign is refused.
    pub fn caller<'r>(&self, parts: &'r Parts, body: &[u8]) -> Result<Caller<'r>, ApiError> {
        self.verify(&self.access, parts, body).map_err(|error| not_verified(&error))
    }

    pub(crate) fn verify<'r>(
        &self,
        access: &Access,
        parts: &'r Parts,
        body: &[u8],
    ) -> Result<Caller<'r>, SigV4Error> {
        match access {
            Access::AnyCaller => claimed_region(parts)
                .map(|claimed_region| Caller { claimed_region, ..self.anonymous() }),
            Access::Signed(verifier) => verifier
                .verify(parts, body, self.clock.now())
                .map(|principal| Caller { principal, claimed_region: None }),
        }
    }

    /// Whether signatures are not verified.
    pub fn takes_any_caller(&self) -> bool {
        matches!(self.access, Access::AnyCaller)
    }

    /// The caller where signatures are not verified.
    pub fn anonymous(&self) -> Caller<'static> {
        Caller { principal: Arc::clone(&self.anonymous), claimed_region: None }
    }
}

/// The answer to a request whose signature is refused.
pub fn not_verified(error: &SigV4Error) -> ApiError {
    let code = ErrorCode::from_name(error.name()).unwrap_or(ErrorCode::InvalidSignatureException);
    ApiError::new(code, error.message())
}
