//! Who a connection belongs to (docs/internals/dax-protocol.md, "authorizeConnection").

use std::time::Duration;

use bytes::Bytes;
use stator_access::{Identity, Requester, not_verified};
use stator_dax_codec::native::{AuthFailure, Authorization};
use stator_dax_upstream::Sender;
use stator_kit::http::Peer;
use stator_kit::sigv4::{Detached, SigV4Error};
use tokio::time::Instant;

use super::NativeService;

/// Clients authorise again after half of five minutes, or after three quarters. This is twice five minutes.
const LIFETIME: Duration = Duration::from_secs(600);

/// How long a connection is served before its key is looked up again.
const CONFIRM_AFTER: Duration = Duration::from_millis(500);

/// The host in the request that clients sign. The client for Go adds the scheme.
const HOSTS: [&str; 2] = ["dax.amazonaws.com", "https://dax.amazonaws.com"];

/// The result of the last authorizeConnection. That request has no answer, so the client learns of a failure with its
/// next request.
pub(super) enum Authorized {
    /// There was none, or it failed. Holds the answer.
    No(Bytes),
    As {
        sender: Sender,
        token: Option<Vec<u8>>,
        signed: Instant,
        confirmed: Instant,
    },
}

impl Authorized {
    /// Returns the caller, unless its key must be looked up again first.
    pub(super) fn confirmed_sender(&self, now: Instant) -> Option<&Sender> {
        let Self::As { sender, signed, confirmed, .. } = self else { return None };
        let is_unverified =
            matches!(sender, Sender::Client(Requester { identity: Identity::Unverified, .. }));
        (is_unverified || (now < *signed + LIFETIME && now < *confirmed + CONFIRM_AFTER))
            .then_some(sender)
    }

    fn new(sender: Sender, token: Option<&str>) -> Self {
        let now = Instant::now();
        Self::As { sender, token: token.map(Vec::from), signed: now, confirmed: now }
    }
}

impl NativeService {
    pub(super) fn unsigned(&self) -> Authorized {
        match self.clients.gate.unsigned(Peer::current()) {
            Some(sender) => Authorized::new(sender, None),
            None => Authorized::No(encoded(&SigV4Error::MissingAuthenticationToken)),
        }
    }

    pub(super) async fn authorize(&self, authorization: &Authorization<'_>) -> Authorized {
        let (gate, auditor) = (&self.clients.gate, &self.clients.proxy.auditor);
        if let Err(refusal) = self.clients.check_transport() {
            auditor.refuse_connection(&authorization.access_key_id, &refusal);
            return Authorized::No(stator_dax_codec::native::encode_error(&refusal).into());
        }
        let Ok(string_to_sign) = str::from_utf8(&authorization.string_to_sign) else {
            return self.unsigned();
        };
        let detached = Detached {
            access_key_id: &authorization.access_key_id,
            signature: &authorization.signature,
            string_to_sign,
            // Some clients write an empty text for no token.
            session_token: authorization.session_token.as_deref().filter(|token| !token.is_empty()),
            hosts: &HOSTS,
        };
        match gate.native(&detached, Peer::current()).await {
            Ok(sender) => Authorized::new(sender, detached.session_token),
            Err(error) => {
                // A sidecar leaves the decision to the cluster.
                if gate.pod.is_none() {
                    auditor.refuse_connection(detached.access_key_id, &not_verified(&error));
                }
                Authorized::No(encoded(&error))
            }
        }
    }

    /// The caller, or the answer to one who is refused.
    pub(super) fn sender(
        &self,
        authorized: &mut Authorized,
        now: Instant,
    ) -> Result<Sender, Bytes> {
        if let Some(sender) = authorized.confirmed_sender(now) {
            return Ok(sender.clone());
        }
        let proxy = &self.clients.proxy;
        let refusal = match authorized {
            Authorized::No(refusal) => refusal.clone(),
            Authorized::As { signed, .. } if now >= *signed + LIFETIME => {
                encoded(&SigV4Error::ExpiredToken)
            }
            Authorized::As { sender, token, confirmed, .. } => {
                let Err(error) = self.clients.gate.confirm(sender, token.as_deref()) else {
                    *confirmed = now;
                    return Ok(sender.clone());
                };
                let answer =
                    proxy.auditor.refuse(sender, "AuthorizeConnection", &not_verified(&error));
                if matches!(error, SigV4Error::Unavailable(_)) {
                    return Err(self.refusal(&answer));
                }
                encoded(&error)
            }
        };
        proxy.metrics.errors.inc();
        Err(refusal)
    }
}

fn encoded(error: &SigV4Error) -> Bytes {
    let failure = match error {
        // The client can repair these by signing again.
        SigV4Error::ExpiredToken
        | SigV4Error::MissingAuthenticationToken
        | SigV4Error::Unavailable(_) => AuthFailure::Missing,
        _ => AuthFailure::Wrong,
    };
    failure.encode(error.message()).into()
}
