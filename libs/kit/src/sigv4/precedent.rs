//! Verifies the further requests of a connection by what its last verified request has shown.

use std::sync::Arc;
use std::time::SystemTime;

use aws_lc_rs::hmac;
use http::Method;
use http::header::AUTHORIZATION;
use http::request::Parts;

use super::authorization::{AMZ_DATE, Claim, SECURITY_TOKEN};
use super::canonical::{Headers, SignedParts};
use super::key::{Scope, SigningSecret};
use super::timestamp::{Timestamp, date_of};
use super::verifier::{VerifierOptions, is_same};
use crate::http::Head;

/// The key, the scope and the signed headers of a verified request. A request with the same ones needs only its time and its
/// signature checked. The owner must drop the precedent when the key may have been revoked.
pub struct Precedent {
    /// The header `Authorization` without the digits of the signature, which end it.
    authorization: Vec<u8>,
    session_token: Option<Vec<u8>>,
    signed_headers: String,
    date: String,
    region: String,
    service: String,
    key: Arc<hmac::Key>,
    window_seconds: i64,
}

impl Precedent {
    /// Returns the precedent of a request that `options` have verified with `secret`. `None` if its signature does not end its
    /// header `Authorization`.
    #[must_use]
    pub fn of(options: &VerifierOptions, parts: &Parts, secret: &SigningSecret) -> Option<Self> {
        let (claim, header) =
            (Claim::read(parts).ok()?, parts.headers.get(AUTHORIZATION)?.as_bytes());
        // The same digits could stand twice. The verifier must have read those at the end.
        let is_last = claim.signature.as_bytes().as_ptr_range().end == header.as_ptr_range().end;
        let authorization = header.strip_suffix(claim.signature.as_bytes()).filter(|_| is_last)?;
        Some(Self {
            authorization: authorization.to_vec(),
            key: secret.key(Scope {
                date: &claim.date,
                region: &claim.region,
                service: &claim.service,
            }),
            session_token: claim.session_token.map(Vec::from),
            signed_headers: claim.signed_headers.into_owned(),
            date: claim.date.into_owned(),
            region: claim.region.into_owned(),
            service: claim.service.into_owned(),
            window_seconds: i64::try_from(options.window.as_secs()).ok()?,
        })
    }

    /// Whether the same key has signed this request. After `false`, only [`VerifierOptions::verify`] can judge it.
    #[must_use]
    pub fn covers(&self, head: Head<'_>, body: &[u8], now: SystemTime) -> bool {
        self.check(head, body, Timestamp::from_system_time(now)).is_some()
    }

    fn check(&self, head: Head<'_>, body: &[u8], now: Timestamp) -> Option<()> {
        let presented =
            head.get(AUTHORIZATION.as_str())?.strip_prefix(self.authorization.as_slice())?;
        let text = head.get(AMZ_DATE.as_str())?;
        let (time, text) =
            (Timestamp::parse_basic(str::from_utf8(text).ok()?)?, text.try_into().ok()?);
        let is_in_scope = date_of(text) == self.date
            && (now.minus(self.window_seconds)..=now.plus(self.window_seconds)).contains(&time)
            && head.get(SECURITY_TOKEN.as_str()) == self.session_token.as_deref();
        is_in_scope.then_some(())?;
        let signed = SignedParts {
            method: &Method::POST,
            path: "/",
            query: None,
            headers: Headers::InPlace(head),
            signed_headers: &self.signed_headers,
            body,
        };
        let scope = Scope { date: &self.date, region: &self.region, service: &self.service };
        is_same(&signed.signature(&self.key, text, scope), presented).then_some(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use http::Request;
    use proptest::prelude::*;

    use super::*;
    use crate::sigv4::{AccessKey, FoundKey, Keys, Secret, SigV4Error, Signer};

    const BODY: &[u8] = b"{}";

    struct OneKey(Arc<SigningSecret>);

    impl Keys for OneKey {
        type Owner = ();

        fn find(
            &self,
            id: &str,
            token: Option<&[u8]>,
            _: SystemTime,
        ) -> Result<FoundKey<()>, SigV4Error> {
            let found = FoundKey { secret: Arc::clone(&self.0), owner: () };
            (id == "ID" && token == Some(b"token"))
                .then_some(found)
                .ok_or(SigV4Error::UnrecognizedClient)
        }
    }

    /// A minute before midnight.
    fn now() -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(20_000 * 86_400 - 60)
    }

    fn signed(secret: &str, at: SystemTime) -> Vec<u8> {
        let key =
            AccessKey { session_token: Some(Secret::new("token")), ..AccessKey::new("ID", secret) };
        let request = Request::post("http://cache/").header("x-amz-target", "GetItem");
        let (mut parts, ()) = request.body(()).unwrap().into_parts();
        Signer::new(key, "here", "dynamodb").sign(&mut parts, BODY, at).unwrap();
        let headers = parts
            .headers
            .iter()
            .map(|(name, value)| format!("{name}: {}\r\n", value.to_str().unwrap()));
        format!("POST / HTTP/1.1\r\n{}content-length: 2\r\n\r\n{{}}", String::from_iter(headers))
            .into_bytes()
    }

    /// Returns whether the precedent of a valid request covers `request`, and whether the verifier accepts it.
    fn judged(request: &[u8]) -> Option<(bool, bool)> {
        let options = VerifierOptions::new("here", "dynamodb");
        let keys = OneKey(Arc::new(SigningSecret::new(Secret::new("secret"))));
        let first = Head::read(&signed("secret", now()), |head, _| head.to_parts())??;
        options.verify(&keys, &first, BODY, now()).unwrap();
        let precedent = Precedent::of(&options, &first, &keys.0).unwrap();
        Head::read(request, |head, body| {
            let is_valid = options.verify(&keys, &head.to_parts().unwrap(), body, now()).is_ok();
            (precedent.covers(head, body, now()), is_valid)
        })
    }

    #[test]
    fn a_precedent_covers_the_same_key_within_the_window_and_the_day() {
        let seconds = Duration::from_secs;
        assert_eq!(judged(&signed("secret", now() + seconds(1))), Some((true, true)));
        assert_eq!(judged(&signed("secret", now() - seconds(900))), Some((true, true)));
        assert_eq!(judged(&signed("secret", now() - seconds(901))), Some((false, false)));
        assert_eq!(
            judged(&signed("secret", now() + seconds(61))),
            Some((false, true)),
            "the next day"
        );
        assert_eq!(judged(&signed("other", now())), Some((false, false)));
    }

    proptest! {
        #[test]
        fn a_precedent_covers_nothing_that_the_verifier_refuses(at: prop::sample::Index, byte in 32_u8..127) {
            let mut request = signed("secret", now());
            *at.get_mut(&mut request) = byte;
            prop_assert_ne!(judged(&request), Some((true, false)));
        }
    }
}
