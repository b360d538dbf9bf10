//! Stores whose files are encrypted as a request wants it, and not as the options of the node say.

use stator_object_store::Service;

use super::{BackupStore, StoreError, refused};

/// How S3 encrypts a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileEncryption {
    /// With a key of S3.
    OfStore,
    /// With this key of KMS, or with that of S3 itself.
    Kms(Option<String>),
}

impl BackupStore {
    /// Returns a store for this folder that asks S3 to encrypt new files as `encryption` says.
    ///
    /// # Errors
    /// [`StoreError::Refused`] if the store does not speak S3.
    pub fn encrypted(&self, encryption: &FileEncryption) -> Result<Self, StoreError> {
        if self.bucket.place.service != Service::S3 {
            let reason = "only S3-compatible stores support per-request encryption settings";
            return Err(refused(&self.to_string(), reason.to_owned()));
        }
        let (algorithm, key) = match encryption {
            FileEncryption::OfStore => ("AES256", None),
            FileEncryption::Kms(key) => ("aws:kms", key.clone()),
        };
        let mut settings = self.bucket.settings.clone();
        // The names of options have several spellings, and of two the later one counts.
        settings.options.retain(|(name, _)| !name.to_ascii_lowercase().contains("sse_kms_key_id"));
        settings.options.push(("aws_server_side_encryption".to_owned(), algorithm.to_owned()));
        let key = key.map(|key| ("aws_sse_kms_key_id".to_owned(), key));
        settings.options.extend(key);
        let store = Self::at(&settings, self.bucket.place.clone())?;
        Ok(Self { folder: self.folder.clone(), ..store })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StoreSettings;

    #[test]
    fn only_s3_encrypts_as_a_request_wants_it() {
        let folder = BackupStore::in_memory();
        assert!(folder.encrypted(&FileEncryption::OfStore).is_err());
        let option = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let settings = StoreSettings {
            url: "s3://abc".to_owned(),
            options: vec![
                option("aws_endpoint", "http://127.0.0.1:1"),
                option("aws_access_key_id", "a"),
                option("aws_secret_access_key", "b"),
                option("aws_sse_kms_key_id", "old"),
            ],
            ..StoreSettings::default()
        };
        let store = BackupStore::open(&settings, "x").unwrap();
        let encrypted = store.encrypted(&FileEncryption::Kms(Some("new".to_owned()))).unwrap();
        assert_eq!(encrypted.to_string(), "s3://abc/x");
        let options = &encrypted.bucket.settings.options;
        assert!(options.contains(&option("aws_server_side_encryption", "aws:kms")));
        let keys = options.iter().filter(|(name, _)| name == "aws_sse_kms_key_id");
        assert_eq!(keys.map(|(_, key)| &**key).collect::<Vec<_>>(), ["new"]);
    }
}
