//! The keys that sign requests to the upstream.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use parking_lot::RwLock;
use stator_audit::{Identity, Session};
use stator_iam::is_issued_key_id;
use stator_kit::sigv4::{AccessKey, SigV4Error, Signer, SigningSecret};
use tokio::sync::Notify;

pub struct SigningKey {
    pub access_key: AccessKey,
    pub is_issued: bool,
    /// Verifies the requests of a sidecar's pod.
    pub secret: Arc<SigningSecret>,
    /// The session and its expiry, if the key came from an STS answer.
    session: Option<(Session, SystemTime)>,
    pub(super) region: String,
    pub(super) signer: Signer,
}

/// The key of the process.
#[derive(Default)]
pub struct OwnKey {
    /// `None` until a sidecar has assumed its role.
    current: RwLock<Option<Arc<SigningKey>>>,
    /// Whether the upstream may understand [`stator_access::CALLER_HEADER`].
    names_callers: AtomicBool,
    /// Notified when the upstream refuses the key.
    pub refused: Notify,
}

impl SigningKey {
    pub fn new(
        access_key: AccessKey,
        region: &str,
        session: Option<(Session, SystemTime)>,
    ) -> Arc<Self> {
        Arc::new(Self {
            is_issued: is_issued_key_id(&access_key.id),
            secret: Arc::new(SigningSecret::new(access_key.secret.clone())),
            signer: Signer::new(access_key.clone(), region, "dynamodb"),
            region: region.to_owned(),
            access_key,
            session,
        })
    }

    pub fn expires_at(&self) -> Option<SystemTime> {
        self.session.as_ref().map(|(_, end)| *end)
    }

    pub fn check_expiry(&self, now: SystemTime) -> Result<(), SigV4Error> {
        if self.expires_at().is_some_and(|end| now >= end) {
            Err(SigV4Error::ExpiredToken)
        } else {
            Ok(())
        }
    }

    pub fn account_id(&self) -> Option<&str> {
        self.session.as_ref()?.0.arn.split(':').nth(4)
    }

    /// A sidecar knows a static key only by its id.
    pub fn identity(&self) -> Identity {
        let id = || self.access_key.id.clone();
        match &self.session {
            Some((session, _)) => Identity::AssumedRole(session.clone()),
            None => Identity::User {
                name: id(),
                arn: String::new(),
                principal_id: id(),
                access_key_id: id(),
            },
        }
    }
}

impl OwnKey {
    pub fn fixed(key: AccessKey, region: &str) -> Arc<Self> {
        Arc::new(Self {
            current: RwLock::new(Some(SigningKey::new(key, region, None))),
            ..Self::default()
        })
    }

    pub fn current(&self) -> Option<Arc<SigningKey>> {
        self.current.read().clone()
    }

    pub fn replace(&self, key: Arc<SigningKey>) {
        *self.current.write() = Some(key);
    }

    pub fn is_issued(&self) -> bool {
        self.current.read().as_ref().is_none_or(|key| key.is_issued)
    }

    pub(super) fn names_callers(&self) -> bool {
        self.names_callers.load(Ordering::Acquire)
    }

    pub fn set_names_callers(&self, names_callers: bool) {
        self.names_callers.store(names_callers, Ordering::Release);
    }
}
