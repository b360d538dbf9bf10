//! Wraps and unwraps data keys with the keys that a node was given.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stator_kit::rng::SharedRandom;
use stator_kit::task::blocking;
use stator_kit::task::boxed;
use zeroize::Zeroizing;

use crate::args::KeyArgs;
use crate::data_key::{DataKey, KEY_LEN};
use crate::error::{ConfigError, KeyError};
use crate::master::{self, MasterKey};
use crate::service::KeyService;
use crate::wrapped::{MasterKeyId, WrappedKey, Wrapper};

/// The most keys that are kept after they have left the file.
const REMOVED_KEYS_MAX: usize = 64;

/// The default has no keys.
#[derive(Default)]
pub struct KeySource {
    args: KeyArgs,
    master_keys: Mutex<Vec<MasterKey>>,
    /// The keys that have left the file while this process runs. Data keys and backups may still need them.
    removed_keys: Mutex<Vec<MasterKey>>,
    file_problem: Mutex<Option<String>>,
    service: Option<Arc<KeyService>>,
}

impl fmt::Debug for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.master_key_ids().iter().map(ToString::to_string)).finish()
    }
}

impl KeySource {
    pub(crate) fn open(args: &KeyArgs) -> Result<Self, ConfigError> {
        let read = |path| master::read(path, master::NEW_KEY_ADVICE);
        let keys = args.master_key_file.as_deref().map(read).transpose()?;
        let source = Self {
            args: args.clone(),
            service: KeyService::new(args)?.map(Arc::new),
            ..Self::default()
        };
        source.replace(keys.unwrap_or_default());
        Ok(source)
    }

    /// Returns a source with these master keys, the current one first. It has no key file and no key service.
    pub fn with_master_keys(keys: &[[u8; KEY_LEN]]) -> Self {
        let source = Self::default();
        source.set_master_keys(keys);
        source
    }

    /// Whether items may be compressed before they are encrypted.
    pub fn allows_compression(&self) -> bool {
        self.args.compress_before_encryption
    }

    /// Replaces the master keys. The first becomes the current one.
    pub fn set_master_keys(&self, keys: &[[u8; KEY_LEN]]) {
        self.replace(keys.iter().map(MasterKey::new).collect());
    }

    fn replace(&self, keys: Vec<MasterKey>) {
        let before = self.master_key_ids();
        {
            let (mut in_file, mut removed) = (self.master_keys.lock(), self.removed_keys.lock());
            removed.extend(std::mem::replace(&mut *in_file, keys));
            removed.retain(|old| in_file.iter().all(|key| key.id != old.id));
            // The key in use is among the newest after many rotations, and among the oldest after many overwrites.
            while removed.len() > REMOVED_KEYS_MAX {
                removed.remove(REMOVED_KEYS_MAX / 2);
            }
        }
        if before != self.master_key_ids() {
            tracing::info!(ids = ?self, "loaded the master keys; the first is current");
        }
    }

    /// Returns the source that this node would have after a restart: it lacks the keys that have left the file.
    #[must_use]
    pub fn as_after_restart(&self) -> Self {
        let master_keys = Mutex::new(self.master_keys.lock().clone());
        Self {
            args: self.args.clone(),
            master_keys,
            service: self.service.clone(),
            ..Self::default()
        }
    }

    /// Forgets the keys that have left the file, as a restart does.
    pub fn forget_removed_keys(&self) {
        self.removed_keys.lock().clear();
    }

    /// Returns each key that has left the file, as a line for that file. The line is encrypted under the file's current key.
    pub fn removed_keys(&self, random: &SharedRandom) -> Vec<(MasterKeyId, String)> {
        let (in_file, removed) = (self.master_keys.lock(), self.removed_keys.lock());
        let Some(current) = in_file.first() else { return Vec::new() };
        removed.iter().map(|key| (key.id, current.sealed_line(key, random))).collect()
    }

    /// Whether this process has the key, in its file or still in memory.
    pub fn has_master_key(&self, id: MasterKeyId) -> bool {
        self.master_key(id).is_some()
    }

    /// Returns the keys that a restart would find: none while the file is unusable.
    pub fn ids_in_file(&self) -> Vec<MasterKeyId> {
        if self.file_problem.lock().is_some() { Vec::new() } else { self.master_key_ids() }
    }

    /// Returns the keys of the last usable file. The current key comes first.
    pub fn master_key_ids(&self) -> Vec<MasterKeyId> {
        self.master_keys.lock().iter().map(|key| key.id).collect()
    }

    /// Reads the master key file again. While it is unusable, the last keys stay.
    #[boxed]
    pub async fn reload(&self) {
        let Some(path) = self.args.master_key_file.clone() else { return };
        let Ok(read) = blocking::spawn(move || master::read(&path, "")).await else { return };
        let problem = read.map(|keys| self.replace(keys)).err().map(|problem| problem.0);
        let mut known = self.file_problem.lock();
        if problem.is_some() && problem != *known {
            tracing::warn!(problem, "keeping the last master keys; the node could not restart");
        }
        *known = problem;
    }

    /// Why the last [`Self::reload`] failed.
    pub fn file_problem(&self) -> Option<String> {
        self.file_problem.lock().clone()
    }

    /// Returns how often the cluster checks whether a customer key was revoked or has returned: `--key-check-seconds`.
    pub fn check_interval(&self) -> Duration {
        Duration::from_secs(self.args.key_check_seconds.unwrap_or(30).into())
    }

    /// Returns how long tables stay open while their key service is unavailable: `--key-grace-seconds`.
    pub fn grace(&self) -> Duration {
        Duration::from_secs(self.args.key_grace_seconds.unwrap_or(86_400).into())
    }

    /// Wraps with a master key or a managed key. The result is bound to `table`, which needs format level 4.
    pub fn wrap_local(
        &self,
        wrapper: &Wrapper,
        key: &DataKey,
        table: Option<&str>,
    ) -> Result<WrappedKey, KeyError> {
        let mut sealed = Vec::new();
        self.wrapping_key(wrapper, &key.random)?.seal(&[], &payload(key, table), &mut sealed);
        Ok(WrappedKey::new(wrapper.clone(), table, &sealed))
    }

    /// Reverses [`Self::wrap_local`]. `random` supplies the nonces of the returned key.
    pub fn unwrap_local(
        &self,
        wrapped: &WrappedKey,
        random: &SharedRandom,
    ) -> Result<DataKey, KeyError> {
        let ((table, sealed), mut bytes) = (wrapped.parts(), Zeroizing::new(Vec::new()));
        if !self.wrapping_key(&wrapped.wrapper, random)?.open(&[], sealed, &mut bytes) {
            return Err(KeyError::Corrupt);
        }
        key_in(&bytes, table, random)
    }

    /// Wraps with the customer key that has this id, alias or ARN. `region` and `account` complete ARNs.
    /// The result is bound to `table`, which needs format level 4.
    #[boxed]
    pub async fn wrap_customer(
        &self,
        key_name: &str,
        region: &str,
        account: &str,
        key: &DataKey,
        table: Option<&str>,
    ) -> Result<WrappedKey, KeyError> {
        self.service(key_name)?.wrap(key_name, region, account, &payload(key, table), table).await
    }

    /// Caches nothing, so it also tells whether a customer key was revoked.
    #[boxed]
    pub async fn unwrap(
        &self,
        wrapped: &WrappedKey,
        random: &SharedRandom,
    ) -> Result<DataKey, KeyError> {
        let Some(arn) = wrapped.customer_arn() else { return self.unwrap_local(wrapped, random) };
        let (table, sealed) = wrapped.parts();
        key_in(&self.service(arn)?.unwrap(arn, sealed, table).await?, table, random)
    }

    /// Returns the newest version of a key in Vault. `None` for KMS, which keeps all versions.
    #[boxed]
    pub async fn latest_version(&self, arn: &str) -> Result<Option<u64>, KeyError> {
        self.service(arn)?.latest_version(arn).await
    }

    fn master_key(&self, id: MasterKeyId) -> Option<MasterKey> {
        let (in_file, removed) = (self.master_keys.lock(), self.removed_keys.lock());
        in_file.iter().chain(&*removed).find(|key| key.id == id).cloned()
    }

    fn wrapping_key(&self, wrapper: &Wrapper, random: &SharedRandom) -> Result<DataKey, KeyError> {
        let (id, purpose) = match wrapper {
            Wrapper::Master(id) => (*id, "stator master key"),
            Wrapper::Managed(id) => (*id, "stator managed key"),
            Wrapper::Customer(arn) => {
                return Err(KeyError::Unusable(format!("only the key service has the key {arn}")));
            }
        };
        let key = self.master_key(id).ok_or(KeyError::MasterKeyMissing(id))?;
        Ok(DataKey::new(key.derive(purpose), random))
    }

    fn service(&self, key: &str) -> Result<&KeyService, KeyError> {
        self.service.as_deref().ok_or_else(|| {
            KeyError::Unusable(format!(
                "the key {key} needs a key service: start the storage nodes with --vault-address or --kms-region"
            ))
        })
    }
}

/// Returns what a wrapper encrypts. The table's name is part of it, because not every key of Vault takes associated data.
fn payload(key: &DataKey, table: Option<&str>) -> Zeroizing<Vec<u8>> {
    Zeroizing::new([key.expose(), table.unwrap_or_default().as_bytes()].concat())
}

/// Reverses [`payload`].
fn key_in(payload: &[u8], table: Option<&str>, random: &SharedRandom) -> Result<DataKey, KeyError> {
    let bytes = payload.strip_suffix(table.unwrap_or_default().as_bytes());
    bytes.and_then(|bytes| DataKey::from_bytes(bytes, random)).ok_or(KeyError::Corrupt)
}

#[cfg(test)]
mod tests {
    use stator_kit::rng::{OsRandom, SeededRandom};

    use super::*;

    #[tokio::test]
    async fn a_reload_follows_a_rotation_and_survives_a_bad_file() {
        let random: SharedRandom = Arc::new(OsRandom);
        let [old, new] = [(); 2].map(|()| hex::encode(DataKey::generate(&random).expose()));
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, &old).unwrap();
        let args = KeyArgs { master_key_file: Some(file.path().into()), ..KeyArgs::default() };
        let (source, key) = (args.open().unwrap(), DataKey::generate(&random));
        let id = source.master_key_ids()[0];
        let wrapped = source.wrap_local(&Wrapper::Master(id), &key, None).unwrap();
        for (text, expected) in [
            (format!("{new}\n{old}"), Ok(*key.expose())),
            (String::new(), Ok(*key.expose())),
            (new, Err(KeyError::MasterKeyMissing(id))),
        ] {
            std::fs::write(&file, &text).unwrap();
            source.reload().await;
            assert_ne!(source.master_key_ids()[0], id);
            assert_eq!(source.file_problem().is_some(), text.is_empty());
            assert_eq!(source.ids_in_file().is_empty(), text.is_empty());
            let restarted = source.as_after_restart().unwrap_local(&wrapped, &random);
            assert_eq!(restarted.map(|key| *key.expose()), expected);
            assert_eq!(source.unwrap_local(&wrapped, &random).unwrap().expose(), key.expose());
            assert_eq!(source.removed_keys(&random).len(), usize::from(expected.is_err()));
        }
    }

    #[test]
    fn a_bound_key_unwraps_only_under_the_name_of_its_table() {
        let source = KeySource::with_master_keys(&[[1; 32]]);
        let random: SharedRandom = Arc::new(OsRandom);
        let (wrapper, key) =
            (Wrapper::Master(source.master_key_ids()[0]), DataKey::generate(&random));
        let wrapped = source.wrap_local(&wrapper, &key, Some("orders")).unwrap();
        assert_eq!(wrapped.table(), Some("orders"));
        assert_eq!(source.unwrap_local(&wrapped, &random).unwrap().expose(), key.expose());
        for other in [None, Some("others"), Some("ders")] {
            let renamed = WrappedKey::new(wrapper.clone(), other, wrapped.parts().1);
            assert_eq!(source.unwrap_local(&renamed, &random).unwrap_err(), KeyError::Corrupt);
        }
    }

    #[test]
    fn stored_wrapped_keys_still_unwrap() {
        let source = KeySource::with_master_keys(&[[1; 32]]);
        let random: SharedRandom = Arc::new(SeededRandom::new(1));
        for stored in [
            "0085e4c4c534069fe148000102030405060708090a0b0c0d0e0f1011121314151617c4fbd42f45c707\
             022dd3e3420c67e4461cc41df3d57bcf3bab7e52b22bae231d4a5982a5b13112aec7e1e723f8be99a3",
            "0185e4c4c534069fe148000102030405060708090a0b0c0d0e0f10111213141516170c61576380da7b\
             e291979e66acc3ad890b3f255294f146847b464726d38defe5a6954680b97ded88c49b9e1339112b27",
        ] {
            let wrapped = postcard::from_bytes(&hex::decode(stored).unwrap()).unwrap();
            assert_eq!(source.unwrap_local(&wrapped, &random).unwrap().expose(), &[2; 32]);
        }
        let customer = WrappedKey { wrapper: Wrapper::Customer("a".into()), ciphertext: vec![7] };
        assert_eq!(postcard::to_stdvec(&customer).unwrap(), [2, 1, b'a', 1, 7]);
    }

    #[test]
    fn the_first_and_the_last_removed_key_outlast_many_changes_of_the_file() {
        let source = KeySource::default();
        let ids = Vec::from_iter((0..100).map(|number| {
            source.set_master_keys(&[[number; KEY_LEN]]);
            source.master_key_ids()[0]
        }));
        assert_eq!([0, 50, 98].map(|at| source.has_master_key(ids[at])), [true, false, true]);
    }
}
