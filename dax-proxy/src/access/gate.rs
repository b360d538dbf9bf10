//! Verifies callers, in both protocols.

use std::sync::Arc;

use futures::FutureExt as _;
use http::HeaderValue;
use http::header::USER_AGENT;
use http::request::Parts;
use stator_access::{Authenticator, CALLER_HEADER, Identity, Requester, Route, Service};
use stator_dax_upstream::Sender;
use stator_iam::is_issued_key_id;
use stator_kit::http::Peer;
use stator_kit::sigv4::{
    Detached, Keys as _, Precedent, SigV4Error, VerifierOptions, claimed_key_id, claimed_region,
    wrong_region,
};

use super::Policies;
use crate::sidecar::PodKeys;

pub(crate) struct Gate {
    pub(crate) authenticator: Authenticator,
    /// Only in a sidecar, which verifies no other keys.
    pub(crate) pod: Option<Arc<PodKeys>>,
    pub(crate) policies: Arc<Policies>,
    pub(crate) dynamodb: VerifierOptions,
    pub(crate) dax: VerifierOptions,
}

impl Gate {
    /// `None`: only the upstream can judge the request, and gets it as it was signed.
    pub(crate) async fn http(
        &self,
        parts: &Parts,
        body: &[u8],
    ) -> Result<Option<Sender>, SigV4Error> {
        if let Some(pod) = &self.pod {
            let found = self.dynamodb.verify(&**pod, parts, body, self.policies.now()).ok();
            let found = found.filter(|_| !parts.headers.contains_key(CALLER_HEADER));
            return Ok(found.map(|found| Sender::Pod {
                key: found.owner,
                user_agent: parts.headers.get(USER_AGENT).cloned(),
            }));
        }
        // A cache serves one Region.
        if self.takes_any_caller()
            && claimed_region(parts)
                .ok()
                .flatten()
                .is_some_and(|region| region != self.dynamodb.region)
        {
            return Ok(None);
        }
        Ok(Some(Sender::Client(self.requester(Service::DynamoDb, parts, body).await?)))
    }

    /// As [`Self::http`], if that needs no wait and finds a sender. With a key, it also returns the request as a precedent.
    pub(crate) fn http_at_once(
        &self,
        parts: &Parts,
        body: &[u8],
    ) -> Option<(Sender, Option<Precedent>)> {
        let sender = self.http(parts, body).now_or_never()?.ok()??;
        let secret = match &sender {
            Sender::Pod { key, .. } => Some(Arc::clone(&key.secret)),
            Sender::Client(Requester { identity: Identity::Issued(key), .. }) => {
                Some(Arc::clone(&key.secret))
            }
            Sender::Client(Requester { identity: Identity::Administrator(principal), .. }) => {
                let token = parts.headers.get("x-amz-security-token").map(HeaderValue::as_bytes);
                let file = self.authenticator.credentials_file()?;
                Some(file.find(principal.access_key_id(), token, self.policies.now()).ok()?.secret)
            }
            Sender::Client(_) | Sender::Itself => None,
        };
        Some((sender, secret.and_then(|secret| Precedent::of(&self.dynamodb, parts, &secret))))
    }

    /// For cache nodes.
    pub(crate) async fn requester(
        &self,
        service: Service,
        parts: &Parts,
        body: &[u8],
    ) -> Result<Requester, SigV4Error> {
        if self.takes_any_caller() && !self.dev_verifies(&claimed_key_id(parts).unwrap_or_default())
        {
            return Ok(Requester::unverified(parts));
        }
        let verified = self.policies.verify(|keys| {
            self.authenticator.authenticate(service, keys, parts, body, self.policies.now())
        });
        Ok(verified.await?.requester)
    }

    pub(crate) async fn native(
        &self,
        detached: &Detached<'_>,
        peer: Peer,
    ) -> Result<Sender, SigV4Error> {
        let now = self.policies.now();
        if let Some(pod) = &self.pod {
            return Ok(Sender::Pod {
                key: self.dax.verify_detached(&**pod, detached, now)?.owner,
                user_agent: None,
            });
        }
        if self.takes_any_caller() && !self.dev_verifies(detached.access_key_id) {
            check_region(detached.string_to_sign, &self.dax.region)?;
            return Ok(native_client(Identity::Unverified, peer));
        }
        let verified = self.policies.verify(|keys| {
            self.authenticator.authenticate_detached(&self.dax, keys, detached, now)
        });
        Ok(native_client(verified.await?, peer))
    }

    /// The sender of a native connection without a signature. Only `dev` has one.
    pub(crate) fn unsigned(&self, peer: Peer) -> Option<Sender> {
        self.takes_any_caller().then(|| native_client(Identity::Unverified, peer))
    }

    /// Whether the key of an open connection is still valid.
    pub(crate) fn confirm(
        &self,
        sender: &mut Sender,
        token: Option<&[u8]>,
    ) -> Result<(), SigV4Error> {
        let now = self.policies.now();
        match sender {
            Sender::Client(requester) => {
                match (&requester.identity, self.authenticator.credentials_file()) {
                    (Identity::Administrator(principal), Some(file)) => {
                        file.find(principal.access_key_id(), token, now).map(drop)
                    }
                    _ => requester.refresh(&*self.policies, now),
                }
            }
            Sender::Pod { key, .. } => key.check_expiry(now),
            Sender::Itself => Ok(()),
        }
    }

    fn takes_any_caller(&self) -> bool {
        self.pod.is_none() && self.authenticator.credentials_file().is_none()
    }

    fn dev_verifies(&self, key_id: &str) -> bool {
        is_issued_key_id(key_id) && !self.policies.are_absent()
    }
}

fn native_client(identity: Identity, peer: Peer) -> Sender {
    Sender::Client(Requester {
        identity,
        peer,
        user_agent: None,
        route: Route::Direct,
        signer: None,
    })
}

/// The string to sign names the Region in its third line, `date/region/service/aws4_request`.
fn check_region(string_to_sign: &str, own_region: &str) -> Result<(), SigV4Error> {
    let scope = string_to_sign.lines().nth(2).unwrap_or_default();
    match scope.split('/').nth(1) {
        Some(region) if region != own_region => Err(wrong_region(region)),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cache_of_any_caller_is_still_of_one_region() {
        let signed = "AWS4-HMAC-SHA256\n20260101T000000Z\n20260101/eu-west-1/dax/aws4_request\n00";
        let refusal = check_region(signed, "us-east-1").unwrap_err();
        assert_eq!(
            refusal.message(),
            "Credential should be scoped to a valid region, not 'eu-west-1'. "
        );
        assert_eq!(check_region(signed, "eu-west-1"), Ok(()));
        assert_eq!(check_region("nonsense", "us-east-1"), Ok(()));
    }
}
