//! Wraps and unwraps data keys with the keys that a node was given.

use std::fmt;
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

/// The default has no keys.
#[derive(Default)]
pub struct KeySource {
    args: KeyArgs,
    master_keys: Mutex<Vec<MasterKey>>,
    file_problem: Mutex<Option<String>>,
    service: Option<KeyService>,
}

impl fmt::Debug for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.master_key_ids().iter().map(ToString::to_string)).finish()
    }
}

impl KeySource {
    pub(crate) fn open(args: &KeyArgs) -> Result<Self, ConfigError> {
        let keys = args.master_key_file.as_deref().map(master::read).transpose()?;
        let source =
            Self { args: args.clone(), service: KeyService::new(args)?, ..Self::default() };
        source.replace(keys.unwrap_or_default());
        Ok(source)
    }

    /// Returns a source with these master keys, the current one first. It has no key file and no key service.
    pub fn with_master_keys(keys: &[[u8; KEY_LEN]]) -> Self {
        let source = Self::default();
        source.set_master_keys(keys);
        source
    }

    /// Replaces the master keys. The first becomes the current one.
    pub fn set_master_keys(&self, keys: &[[u8; KEY_LEN]]) {
        self.replace(keys.iter().map(MasterKey::new).collect());
    }

    fn replace(&self, keys: Vec<MasterKey>) {
        let before = self.master_key_ids();
        *self.master_keys.lock() = keys;
        if before != self.master_key_ids() {
            tracing::info!(ids = ?self, "loaded the master keys; the first is current");
        }
    }

    /// The current key comes first.
    pub fn master_key_ids(&self) -> Vec<MasterKeyId> {
        self.master_keys.lock().iter().map(|key| key.id).collect()
    }

    /// Reads the master key file again. While it is unusable, the last keys stay.
    #[boxed]
    pub async fn reload(&self) {
        let Some(path) = self.args.master_key_file.clone() else { return };
        let Ok(read) = blocking::spawn(move || master::read(&path)).await else { return };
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

    /// Wraps with a master key or a managed key.
    pub fn wrap_local(&self, wrapper: &Wrapper, key: &DataKey) -> Result<WrappedKey, KeyError> {
        let mut ciphertext = Vec::new();
        self.wrapping_key(wrapper, &key.random)?.seal(&[], key.expose(), &mut ciphertext);
        Ok(WrappedKey { wrapper: wrapper.clone(), ciphertext })
    }

    /// Reverses [`Self::wrap_local`]. `random` supplies the nonces of the returned key.
    pub fn unwrap_local(
        &self,
        wrapped: &WrappedKey,
        random: &SharedRandom,
    ) -> Result<DataKey, KeyError> {
        let mut bytes = Zeroizing::new(Vec::new());
        if !self.wrapping_key(&wrapped.wrapper, random)?.open(&[], &wrapped.ciphertext, &mut bytes)
        {
            return Err(KeyError::Corrupt);
        }
        DataKey::from_bytes(&bytes, random).ok_or(KeyError::Corrupt)
    }

    /// Wraps with the customer key that has this id, alias or ARN. `region` and `account` complete ARNs.
    #[boxed]
    pub async fn wrap_customer(
        &self,
        key_name: &str,
        region: &str,
        account: &str,
        key: &DataKey,
    ) -> Result<WrappedKey, KeyError> {
        self.service(key_name)?.wrap(key_name, region, account, key.expose()).await
    }

    /// Caches nothing, so it also tells whether a customer key was revoked.
    #[boxed]
    pub async fn unwrap(
        &self,
        wrapped: &WrappedKey,
        random: &SharedRandom,
    ) -> Result<DataKey, KeyError> {
        let Some(arn) = wrapped.customer_arn() else { return self.unwrap_local(wrapped, random) };
        let bytes = self.service(arn)?.unwrap(arn, &wrapped.ciphertext).await?;
        DataKey::from_bytes(&bytes, random).ok_or(KeyError::Corrupt)
    }

    /// Whether the customer key was rotated since it produced `ciphertext`. Always false for KMS, which keeps all versions.
    #[boxed]
    pub async fn has_newer_version(&self, arn: &str, ciphertext: &[u8]) -> Result<bool, KeyError> {
        self.service(arn)?.has_newer_version(arn, ciphertext).await
    }

    fn wrapping_key(&self, wrapper: &Wrapper, random: &SharedRandom) -> Result<DataKey, KeyError> {
        let (id, purpose) = match wrapper {
            Wrapper::Master(id) => (*id, "stator master key"),
            Wrapper::Managed(id) => (*id, "stator managed key"),
            Wrapper::Customer(arn) => {
                return Err(KeyError::Unusable(format!("only the key service has the key {arn}")));
            }
        };
        let keys = self.master_keys.lock();
        let key = keys.iter().find(|key| key.id == id).ok_or(KeyError::MasterKeyMissing(id))?;
        Ok(DataKey::new(key.derive(purpose), random))
    }

    fn service(&self, key: &str) -> Result<&KeyService, KeyError> {
        self.service.as_ref().ok_or_else(|| {
            KeyError::Unusable(format!(
                "the key {key} needs a key service: start the storage nodes with --vault-address or --kms-region"
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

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
        let wrapped = source.wrap_local(&Wrapper::Master(id), &key).unwrap();
        for (text, expected) in [
            (format!("{new}\n{old}"), Ok(*key.expose())),
            (String::new(), Ok(*key.expose())),
            (new, Err(KeyError::MasterKeyMissing(id))),
        ] {
            std::fs::write(&file, &text).unwrap();
            source.reload().await;
            assert_ne!(source.master_key_ids()[0], id);
            assert_eq!(source.file_problem().is_some(), text.is_empty());
            assert_eq!(source.unwrap_local(&wrapped, &random).map(|key| *key.expose()), expected);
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
}
