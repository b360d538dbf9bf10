//! Verifies signed requests.
//!
//! The cheapest checks come first, so that a stranger cannot make the process hash bodies: form,
//! completeness, time window, scope, access key, session token, and only then the signature. The
//! first check that fails determines the error.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;
use http::request::Parts;

use super::SigV4Error;
use super::authorization::{Claim, check_scope, invalid};
use super::canonical::{Headers, SignedParts, hex_digest};
use super::key::{Scope, SigningSecret};
use super::timestamp::{Timestamp, as_str, date_of};

/// A set of access keys.
pub trait Keys {
    /// Who signs with a key.
    type Owner;

    /// # Errors
    /// If the key is unknown or has expired, or if the session token does not belong to it.
    fn find(
        &self,
        access_key_id: &str,
        session_token: Option<&[u8]>,
        now: SystemTime,
    ) -> Result<FoundKey<Self::Owner>, SigV4Error>;
}

/// A valid key of [`Keys`].
#[derive(Clone, Debug)]
pub struct FoundKey<O> {
    /// Shared, so that its cache outlives the request.
    pub secret: Arc<SigningSecret>,
    /// See [`Keys::Owner`].
    pub owner: O,
}

/// What a verifier accepts.
#[derive(Clone, Debug)]
pub struct VerifierOptions {
    /// The Region that credentials must be scoped to.
    pub region: String,
    /// The services that credentials may be scoped to. Error messages name the first one.
    pub services: Vec<String>,
    /// How far the client's clock may be off, in either direction. `DynamoDB` allows 15 minutes, which is the default. For this time
    /// somebody who has captured a request can send it again.
    pub window: Duration,
}

impl VerifierOptions {
    /// Accepts `service` in `region`, within 15 minutes.
    #[must_use]
    pub fn new(region: impl Into<String>, service: impl Into<String>) -> Self {
        Self {
            region: region.into(),
            services: vec![service.into()],
            window: Duration::from_mins(15),
        }
    }

    /// Verifies a request and returns the key that has signed it. `body` is as it was received, before any decompression.
    ///
    /// # Errors
    /// [`SigV4Error`].
    pub fn verify<O>(
        &self,
        keys: &dyn Keys<Owner = O>,
        parts: &Parts,
        body: &[u8],
        now: SystemTime,
    ) -> Result<FoundKey<O>, SigV4Error> {
        let claim = Claim::read(parts)?;
        self.check_window(&claim, now)?;
        let timestamp = claim.timestamp.to_basic();
        check_scope(&claim, &self.region, &self.services, date_of(&timestamp))?;
        if !signs_host(&claim.signed_headers) {
            return Err(invalid(
                "'Host' or ':authority' must be a 'SignedHeader' in the AWS Authorization.",
            ));
        }
        let found = keys.find(&claim.access_key_id, claim.session_token.as_deref(), now)?;

        let scope = Scope { date: &claim.date, region: &claim.region, service: &claim.service };
        let key = found.secret.key(scope);
        let signed = SignedParts {
            method: &parts.method,
            path: parts.uri.path(),
            query: parts.uri.query(),
            headers: Headers::Map(&parts.headers),
            signed_headers: &claim.signed_headers,
            body,
        };
        let expected = signed.signature(&key, &timestamp, scope);
        if !is_same(&expected, claim.signature.as_bytes()) {
            return Err(SigV4Error::mismatch());
        }
        Ok(found)
    }

    fn check_window(&self, claim: &Claim<'_>, now: SystemTime) -> Result<(), SigV4Error> {
        let now = Timestamp::from_system_time(now);
        let window = i64::try_from(self.window.as_secs()).unwrap_or(i64::MAX);
        // A presigned request may shorten the window, but not extend it.
        let behind = claim.expires_seconds.map_or(window, |expires| expires.min(window));
        let (earliest, latest) = (now.minus(behind), now.plus(window));
        let (verdict, relation, bound, sign, seconds) = if claim.timestamp < earliest {
            ("Signature expired", "is now earlier than", earliest, '-', behind)
        } else if claim.timestamp > latest {
            ("Signature not yet current", "is still later than", latest, '+', window)
        } else {
            return Ok(());
        };
        let unit = if seconds % 60 == 0 {
            format!("{} min.", seconds / 60)
        } else {
            format!("{seconds} s.")
        };
        let (claimed, bound, now) = (claim.timestamp.to_basic(), bound.to_basic(), now.to_basic());
        let message = format!(
            "{verdict}: {} {relation} {} ({} {sign} {unit})",
            as_str(&claimed),
            as_str(&bound),
            as_str(&now),
        );
        Err(SigV4Error::InvalidSignature(message.into()))
    }
}

/// Compares a signature with its hex digits of either case, in constant time.
pub(super) fn is_same(expected: &hmac::Tag, presented: &[u8]) -> bool {
    <[u8; 64]>::try_from(presented).is_ok_and(|mut presented| {
        presented.make_ascii_lowercase();
        verify_slices_are_equal(&hex_digest(expected.as_ref()), &presented).is_ok()
    })
}

fn signs_host(signed_headers: &str) -> bool {
    signed_headers.split(';').any(|name| name.eq_ignore_ascii_case("host"))
}

#[cfg(test)]
mod tests;
