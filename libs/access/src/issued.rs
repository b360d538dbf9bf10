//! Access keys of IAM users and of role sessions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use aws_lc_rs::constant_time::verify_slices_are_equal;
use parking_lot::RwLock;
use stator_iam::{Caller, Directory};
use stator_kit::sigv4::{Secret, SigV4Error, SigningSecret};

/// How long a process that is cut off from the catalog still accepts issued keys. It bounds the delay of a revocation.
pub const STALENESS_MAX: Duration = Duration::from_secs(300);

/// A session with its token and policies takes a few KB. A full cache is emptied.
const CACHED_KEYS_MAX: usize = 4_096;

/// An access key of an IAM user or a role session, resolved to its secret and its caller.
#[derive(Debug)]
pub struct IssuedKey {
    /// The access key id.
    pub id: String,
    /// The token that must accompany the key. `None` for a user's long-term key.
    pub session_token: Option<Secret>,
    /// Verifies the signatures that are made with this key.
    pub secret: Arc<SigningSecret>,
    /// When the session ends. `None` for a key that does not expire.
    pub expires_at: Option<SystemTime>,
    /// The user or session, with the policies that it had when the key was resolved.
    pub caller: Arc<Caller>,
}

/// Where a process looks up the keys that are not in its credentials file.
pub trait IssuedKeys {
    /// The key may have expired.
    ///
    /// # Errors
    /// If the key is unknown, the token is not its own, or the process cannot tell.
    fn issued_key(
        &self,
        id: &str,
        session_token: Option<&[u8]>,
    ) -> Result<Arc<IssuedKey>, SigV4Error>;
}

/// One version of the identities. It caches resolved keys, so replacing it revokes them.
pub struct KeyDirectory {
    /// The identities in which keys are looked up.
    pub directory: Directory,
    resolved: RwLock<BTreeMap<String, Arc<IssuedKey>>>,
}

impl IssuedKey {
    /// Whether `presented` is the key's session token, or both are absent. It compares in constant time.
    #[must_use]
    pub fn has_token(&self, presented: Option<&[u8]>) -> bool {
        match (&self.session_token, presented) {
            (None, None) => true,
            (Some(own), Some(presented)) => {
                verify_slices_are_equal(own.expose().as_bytes(), presented).is_ok()
            }
            _ => false,
        }
    }

    /// # Errors
    /// [`SigV4Error::ExpiredToken`].
    pub fn check_expiry(&self, now: SystemTime) -> Result<(), SigV4Error> {
        match self.expires_at {
            Some(end) if now >= end => Err(SigV4Error::ExpiredToken),
            _ => Ok(()),
        }
    }
}

impl KeyDirectory {
    /// Wraps `directory` with an empty cache.
    #[must_use]
    pub fn new(directory: Directory) -> Self {
        Self { directory, resolved: RwLock::default() }
    }
}

impl IssuedKeys for KeyDirectory {
    fn issued_key(
        &self,
        id: &str,
        session_token: Option<&[u8]>,
    ) -> Result<Arc<IssuedKey>, SigV4Error> {
        if let Some(key) = self.resolved.read().get(id).filter(|key| key.has_token(session_token)) {
            return Ok(Arc::clone(key));
        }
        let token = session_token
            .map(str::from_utf8)
            .transpose()
            .map_err(|_| SigV4Error::UnrecognizedClient)?;
        let credential =
            self.directory.credential(id, token).map_err(|_| SigV4Error::UnrecognizedClient)?;
        let key = Arc::new(IssuedKey {
            id: id.to_owned(),
            session_token: token.map(Secret::new),
            secret: Arc::new(SigningSecret::new(Secret::new(credential.secret.as_str()))),
            expires_at: credential.expires,
            caller: credential.caller,
        });
        let mut resolved = self.resolved.write();
        if resolved.len() >= CACHED_KEYS_MAX {
            resolved.clear();
        }
        resolved.insert(id.to_owned(), Arc::clone(&key));
        Ok(key)
    }
}
