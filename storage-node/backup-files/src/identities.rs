//! `identities/<catalog version>.json`: a cluster's users, roles and policies, as opaque rows.
//!
//! The greatest version counts. So a deposed leader cannot bring back what was revoked, and an append-only store stays current.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use stator_kit::task::boxed;

use crate::envelope::{FileKey, Opener, is_sealed};
use crate::manifest::{Manifest, read, write};
use crate::read::FileError;
use crate::second::put_unless_equal;
use crate::store::{BackupStore, StoreError};

const FOLDER: &str = "identities";

/// One record of IAM, as the backup store has it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IdentityRow {
    /// The name under which the catalog stores the record.
    pub key: String,
    /// The encoded record, in Base64 in the file. `Debug` omits it.
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    pub value: Bytes,
    /// Only encrypted files have such rows.
    pub is_secret: bool,
}

impl fmt::Debug for IdentityRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IdentityRow").field("key", &self.key).finish_non_exhaustive()
    }
}

/// One version of the cluster's IAM identities, as a file in the folder `identities`.
#[derive(Debug, Serialize, Deserialize)]
pub struct IdentitiesManifest {
    /// The records of this version.
    pub rows: Vec<IdentityRow>,
    /// Whether the file is encrypted. It is not part of the JSON.
    #[serde(skip)]
    pub is_encrypted: bool,
}

impl Manifest for IdentitiesManifest {
    const FORMAT: &'static str = "stator-identities";
}

/// Writes a version, and deletes older ones if the store allows that.
#[boxed]
pub async fn save(
    store: &BackupStore,
    key: &FileKey,
    version: u64,
    rows: &[IdentityRow],
) -> Result<(), StoreError> {
    let (path, is_encrypted) = (path_of(version), key.encrypts());
    let rows = rows.iter().filter(|row| is_encrypted || !row.is_secret).cloned().collect();
    let plain = write(&IdentitiesManifest { rows, is_encrypted });
    put_unless_equal(store, &path, &plain, key.seal(&path, plain.clone())).await?;
    for older in versions(store).await?.into_iter().rev().filter(|older| *older < version) {
        if let Err(problem) = store.delete(&[path_of(older)]).await {
            tracing::debug!(%problem, "cannot delete an older file of identities");
            break;
        }
    }
    Ok(())
}

/// Never falls back to an older version, which may have rights that were revoked.
#[boxed]
pub async fn newest(store: &BackupStore) -> Result<Option<IdentitiesManifest>, FileError> {
    let Some(path) = versions(store).await?.pop().map(path_of) else { return Ok(None) };
    let file = store.get(&path).await?;
    let is_encrypted = is_sealed(&file);
    let manifest = read(&path, &Opener::new(store).open(&path, file).await?)?;
    Ok(Some(IdentitiesManifest { is_encrypted, ..manifest }))
}

/// In ascending order.
async fn versions(store: &BackupStore) -> Result<Vec<u64>, StoreError> {
    let files = store.list(FOLDER).await?;
    let versions = files.iter().filter_map(|file| {
        let version = file.path.rsplit('/').next()?.strip_suffix(".json")?.parse().ok()?;
        (file.path == path_of(version)).then_some(version)
    });
    Ok(versions.collect())
}

fn path_of(version: u64) -> String {
    format!("{FOLDER}/{version:020}.json")
}

fn to_base64<S: Serializer>(value: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&STANDARD.encode(value))
}

fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    STANDARD.decode(String::deserialize(deserializer)?).map(Bytes::from).map_err(D::Error::custom)
}
