//! What a cache needs to decide as the store would, and how it travels (docs/internals/formats.md, "Access snapshots").

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::{digest, hmac};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use stator_iam::{Change, Directory};
use stator_kit::sigv4::Secret;

use crate::TableRules;

/// On the port of the DynamoDB API. An administrator posts a [`Poll`] there.
pub const SNAPSHOT_PATH: &str = "/v1/access";

/// How long the store holds a poll while nothing changes.
pub const POLL_WAIT: Duration = Duration::from_secs(1);

/// It contains secrets.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Snapshot {
    /// The account that owns the identities and the tables.
    pub account_id: String,
    /// The rows of the directory, in base64.
    identities: BTreeMap<String, String>,
    /// The rules of each table, by the name of the table.
    pub tables: BTreeMap<String, TableRules>,
    /// The `TableId` of each table, by its name. Release 0.5 sends none.
    #[serde(default)]
    pub table_ids: BTreeMap<String, String>,
    /// The tables whose encryption key is revoked.
    pub closed_tables: BTreeSet<String>,
    /// Whether the store encrypts at rest. Caches then encrypt their files too.
    #[serde(default)]
    pub is_encrypted: bool,
}

/// A cache's request for the store's current [`Snapshot`].
#[derive(Serialize, Deserialize)]
pub struct Poll {
    /// Random. It binds the answer to this poll, so an old answer cannot undo a revocation.
    pub nonce: [u8; 16],
    /// The [`Snapshot::digest`] of what the cache has. While that is current, the answer is empty.
    #[serde(default)]
    pub known: Option<String>,
}

impl Snapshot {
    /// Returns a snapshot with the account and the identities of `directory`, and no tables yet.
    #[must_use]
    pub fn new(directory: &Directory) -> Self {
        let identities =
            directory.rows().map(|(key, value)| (key.to_owned(), STANDARD.encode(value))).collect();
        Self { account_id: directory.account().to_owned(), identities, ..Self::default() }
    }

    /// `None` if a row cannot be read.
    #[must_use]
    pub fn directory(&self) -> Option<Directory> {
        let rows = self.identities.iter().map(|(key, value)| {
            Some(Change { key: key.clone(), value: Some(STANDARD.decode(value).ok()?) })
        });
        Some(Directory::new(&self.account_id).apply(rows.collect::<Option<Vec<_>>>()?))
    }

    /// Returns the SHA-256 of a serialised snapshot, in base64.
    #[must_use]
    pub fn digest(json: &[u8]) -> String {
        STANDARD.encode(digest::digest(&digest::SHA256, json))
    }
}

impl Poll {
    /// Encrypts an answer under the secret that has signed the poll, because the port may lack TLS.
    /// `dev` knows no secret. `salt` is random, so that a replayed poll gets another key.
    #[must_use]
    pub fn seal(&self, secret: Option<&Secret>, salt: [u8; 16], answer: &[u8]) -> Vec<u8> {
        let mut sealed = answer.to_vec();
        let (key, nonce) = self.cipher(secret, &salt);
        key.seal_in_place_append_tag(nonce, Aad::empty(), &mut sealed)
            .expect("an answer is shorter than 64 GiB");
        sealed.extend(salt);
        sealed
    }

    /// `None` unless `sealed` answers this poll, under this secret.
    #[must_use]
    pub fn open(&self, secret: Option<&Secret>, sealed: &[u8]) -> Option<Vec<u8>> {
        let (sealed, salt) = sealed.split_last_chunk()?;
        let (key, nonce) = self.cipher(secret, salt);
        let mut answer = sealed.to_vec();
        let length = key.open_in_place(nonce, Aad::empty(), &mut answer).ok()?.len();
        answer.truncate(length);
        Some(answer)
    }

    /// Each key encrypts one message, so the nonce is constant.
    fn cipher(&self, secret: Option<&Secret>, salt: &[u8; 16]) -> (LessSafeKey, Nonce) {
        let secret =
            hmac::Key::new(hmac::HMAC_SHA256, secret.map_or("", Secret::expose).as_bytes());
        let derived = hmac::sign(&secret, &[SNAPSHOT_PATH.as_bytes(), &self.nonce, salt].concat());
        let key = UnboundKey::new(&AES_256_GCM, derived.as_ref()).expect("SHA-256 yields 32 bytes");
        (LessSafeKey::new(key), Nonce::assume_unique_for_key([0; NONCE_LEN]))
    }
}
