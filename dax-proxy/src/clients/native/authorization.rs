//! Who a connection belongs to (docs/internals/dax-protocol.md, "authorizeConnection").

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_kit::access::Principal;
use stator_kit::sigv4::{Detached, SigV4Error, wrong_region};
use tokio::time::Instant;

use super::NativeService;
use crate::native::{AuthFailure, Authorization};

/// Clients authorise again after half of five minutes, or after three quarters. This is twice five minutes.
const LIFETIME: Duration = Duration::from_secs(600);

/// The host in the request that clients sign. The client for Go adds the scheme.
const HOSTS: [&str; 2] = ["dax.amazonaws.com", "https://dax.amazonaws.com"];

/// The result of the last authorizeConnection. That request has no answer, so the client learns of a failure with its
/// next request.
pub(super) enum Authorized {
    /// There was none, or it failed.
    No(AuthFailure, String),
    /// The caller, until this moment.
    As(Arc<Principal>, Instant),
}

impl Default for Authorized {
    fn default() -> Self {
        let message = SigV4Error::MissingAuthenticationToken.message().to_owned();
        Self::No(AuthFailure::Missing, message)
    }
}

/// What a cache that serves any caller does with a signature: it refuses one for another Region.
///
/// The string to sign names the Region in its third line, `date/region/service/aws4_request`.
fn unverified(string_to_sign: &str, own_region: &str) -> Authorized {
    let scope = string_to_sign.lines().nth(2).unwrap_or_default();
    match scope.split('/').nth(1) {
        Some(region) if region != own_region => {
            Authorized::No(AuthFailure::Wrong, wrong_region(region).message().to_owned())
        }
        _ => Authorized::default(),
    }
}

impl NativeService {
    pub(super) fn authorize(&self, authorization: &Authorization<'_>, now: Instant) -> Authorized {
        let Ok(string_to_sign) = str::from_utf8(&authorization.string_to_sign) else {
            return Authorized::default();
        };
        let Some(verifier) = &self.verifier else {
            return unverified(string_to_sign, &self.clients.region);
        };
        let detached = Detached {
            access_key_id: &authorization.access_key_id,
            signature: &authorization.signature,
            string_to_sign,
            // Some clients write an empty text for no token.
            session_token: authorization.session_token.as_deref().filter(|token| !token.is_empty()),
            hosts: &HOSTS,
        };
        match verifier.verify_detached(&detached, self.clock.now()) {
            Ok(principal) => Authorized::As(principal, now + LIFETIME),
            Err(error) => {
                let failure = match error {
                    // The client can repair these by signing again.
                    SigV4Error::ExpiredToken | SigV4Error::MissingAuthenticationToken => {
                        AuthFailure::Missing
                    }
                    _ => AuthFailure::Wrong,
                };
                Authorized::No(failure, error.message().to_owned())
            }
        }
    }

    /// The caller, or the answer to one who is refused.
    pub(super) fn principal(
        &self,
        authorized: &Authorized,
        now: Instant,
    ) -> Result<Arc<Principal>, Bytes> {
        if self.verifier.is_none() && !matches!(authorized, Authorized::No(AuthFailure::Wrong, _)) {
            return Ok(self.clients.front.anonymous().principal);
        }
        let refusal = match authorized {
            Authorized::As(principal, until) if now < *until => return Ok(Arc::clone(principal)),
            Authorized::As(..) => AuthFailure::Missing.encode(SigV4Error::ExpiredToken.message()),
            Authorized::No(failure, message) => failure.encode(message),
        };
        self.clients.proxy.metrics.errors.inc();
        Err(refusal.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cache_of_any_caller_is_still_of_one_region() {
        let signed = "AWS4-HMAC-SHA256\n20260101T000000Z\n20260101/eu-west-1/dax/aws4_request\n00";
        let Authorized::No(AuthFailure::Wrong, message) = unverified(signed, "us-east-1") else {
            panic!("taken for us-east-1");
        };
        assert_eq!(message, "Credential should be scoped to a valid region, not 'eu-west-1'. ");
        for (signed, region) in [(signed, "eu-west-1"), ("nonsense", "us-east-1")] {
            let taken = unverified(signed, region);
            assert!(matches!(taken, Authorized::No(AuthFailure::Missing, _)));
        }
    }
}
