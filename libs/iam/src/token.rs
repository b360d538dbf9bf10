//! Session tokens and the rotation of their keys. No row records a session.
//!
//! A token is `KEY_ID.BASE64URL(nonce, AES-256-GCM(JSON))`. The id of the token key starts with the version of this format.
//! The session's access key id selects the AES key, and the account is the associated data.
//!
//! A cluster generates and rotates its own keys, and no backup has them. An administrator can *pin* a key instead. A restored cluster
//! that is given the same key accepts the sessions of the lost one.

use std::collections::BTreeSet;
use std::time::SystemTime;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::directory::{Secret, TOKEN_KEY_ROWS};
use crate::document::Document;
use crate::entity::{EntityKind, Tags};
use crate::error::{Result, ensure, error};
use crate::time::{self, HOUR};
use crate::{Change, Directory, Seed, WebIdentity, ids};

/// A cache forwards a caller's token beside its own, in a request head of 16 KiB.
pub const TOKEN_LENGTH_MAX: usize = 6_000;

pub(crate) const SESSION_SECONDS_MAX: u64 = 12 * HOUR;
/// The start of the id of a pinned key. No generated id has a zero.
const PINNED: &str = "ST10";
const ROTATION_SECONDS: u64 = 24 * HOUR;
/// A new key waits until every node and cache has it.
const PUBLICATION_SECONDS: u64 = HOUR;
/// Counts from the creation of the key's successor. The extra hour covers clock skew.
const RETIREMENT_SECONDS: u64 = PUBLICATION_SECONDS + SESSION_SECONDS_MAX + HOUR;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Token {
    pub(crate) secret: String,
    pub(crate) role_id: String,
    pub(crate) name: String,
    pub(crate) issued: u64,
    pub(crate) expires: u64,
    pub(crate) tags: Tags,
    pub(crate) transitive: BTreeSet<String>,
    pub(crate) policy: Option<Document>,
    pub(crate) policy_ids: Vec<String>,
    pub(crate) source_identity: Option<String>,
    pub(crate) web_identity: Option<WebIdentity>,
}

impl Directory {
    /// Returns the change that makes `secret` the key of new session tokens. There is none if it is that key already.
    ///
    /// The tokens of earlier keys stay valid until they expire. From then on, the cluster rotates no key by itself.
    #[must_use]
    pub fn pin_token_key(&self, secret: &str, now: SystemTime) -> Vec<Change> {
        let seed: Seed = ids::derive(secret.as_bytes(), "pinned token key");
        let (id, keys) = (ids::unique_id(&seed, PINNED), self.token_keys());
        if keys.last().is_some_and(|(newest, _)| *newest == id) {
            return Vec::new();
        }
        let after_newest = keys.last().map_or(0, |(_, key)| key.created + 1);
        vec![key_of(&seed, &id, time::seconds(now).max(after_newest))]
    }

    /// The changes that create, rotate and retire token keys. Usually there are none.
    #[must_use]
    pub fn maintain(&self, now: SystemTime, seed: &Seed) -> Vec<Change> {
        let (keys, now) = (self.token_keys(), time::seconds(now));
        let age = |key: &Secret| now.saturating_sub(key.created);
        let retired = keys.iter().rposition(|(_, key)| age(key) > RETIREMENT_SECONDS).unwrap_or(0);
        let mut changes: Vec<_> = keys
            .iter()
            .take(retired)
            .map(|(id, _)| Change::delete(format!("{TOKEN_KEY_ROWS}{id}")))
            .collect();
        // A key that a wrong clock dated far ahead must not stop the rotation.
        let is_old = |key: &Secret| now.abs_diff(key.created) >= ROTATION_SECONDS;
        let is_due = keys.iter().all(|(id, key)| is_old(key) && !id.starts_with(PINNED));
        if is_due && self.all(EntityKind::Role).next().is_some() {
            changes.push(new_key(now, seed));
        }
        changes
    }
}

impl Token {
    pub(crate) fn seal(
        &self,
        directory: &Directory,
        access_key_id: &str,
        seed: &Seed,
    ) -> Result<String> {
        let keys = directory.token_keys();
        // A pinned key cannot wait, or the sessions of its first hour would end with the cluster.
        let published = keys.iter().rposition(|(id, key)| {
            id.starts_with(PINNED) || self.issued.saturating_sub(key.created) >= PUBLICATION_SECONDS
        });
        let (id, key) = keys.get(published.unwrap_or(0)).ok_or_else(|| {
            error!(ServiceUnavailable, "The cluster has no key for session tokens yet. Try again.")
        })?;
        let nonce: [u8; NONCE_LEN] = ids::derive(seed, "nonce");
        let mut bytes = serde_json::to_vec(self).expect("all keys are strings");
        cipher(key, access_key_id)
            .seal_in_place_append_tag(
                Nonce::from(&nonce),
                Aad::from(directory.account()),
                &mut bytes,
            )
            .expect("a token is shorter than the limit of GCM");
        let text = format!("{id}.{}", URL_SAFE_NO_PAD.encode([nonce.as_slice(), &bytes].concat()));
        let percent = packed_percent(&text);
        ensure!(
            percent <= 100,
            PackedPolicyTooLarge,
            "Packed policy consumes {percent}% of allotted space, please use smaller policy."
        );
        Ok(text)
    }

    pub(crate) fn open(directory: &Directory, access_key_id: &str, text: &str) -> Option<Self> {
        let (id, sealed) = text.split_once('.').filter(|_| text.len() <= TOKEN_LENGTH_MAX)?;
        let cipher = cipher(directory.secret(TOKEN_KEY_ROWS, id)?, access_key_id);
        let mut bytes = Zeroizing::new(URL_SAFE_NO_PAD.decode(sealed).ok()?);
        let (nonce, sealed) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        let json = cipher
            .open_in_place(Nonce::from(&*nonce), Aad::from(directory.account()), sealed)
            .ok()?;
        serde_json::from_slice(json).ok()
    }
}

pub(crate) fn packed_percent(token: &str) -> usize {
    (token.len() * 100).div_ceil(TOKEN_LENGTH_MAX)
}

pub(crate) fn new_key(created: u64, seed: &Seed) -> Change {
    key_of(seed, &ids::unique_id(seed, "ST1"), created)
}

fn key_of(seed: &Seed, id: &str, created: u64) -> Change {
    let secret = URL_SAFE_NO_PAD.encode(ids::derive::<32>(seed, "token key"));
    Change::put_secret(TOKEN_KEY_ROWS, id, &Secret { created, secret })
}

fn cipher(key: &Secret, access_key_id: &str) -> LessSafeKey {
    let bytes = Zeroizing::new(ids::derive::<32>(key.secret.as_bytes(), access_key_id));
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &*bytes).expect("the key has 32 bytes"))
}
