//! A client of one bucket, together with the secrets that its errors must not show.

use std::path::Path;
use std::sync::Arc;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::local::LocalFileSystem;
use object_store::memory::InMemory;
use object_store::{ClientOptions, ObjectStore, RetryConfig};

use crate::options::Options;
use crate::place::Service;
use crate::redaction::Redaction;
use crate::refusal::{self, StoreError};

/// A client of one bucket, container or directory.
pub struct Client {
    /// The store. Its errors may quote secrets, so show them only through [`Self::explain`].
    pub store: Arc<dyn ObjectStore>,
    /// The same client, if the service lists by any prefix and not only by folder.
    pub pages: Option<Arc<dyn PaginatedListStore>>,
    /// Removes secrets from the client's errors.
    pub(crate) redaction: Redaction,
}

impl Client {
    /// Returns what `error` means for a call to the store with the URL `store`, unless it [`is_missing`](crate::is_missing).
    #[must_use]
    pub fn explain(&self, store: &str, error: &object_store::Error) -> StoreError {
        refusal::explain(store, error, &self.redaction)
    }

    /// Returns a client of a new store in memory.
    pub(crate) fn memory() -> Self {
        Self { store: Arc::new(InMemory::new()), pages: None, redaction: Redaction::default() }
    }

    /// Returns a client of an existing directory. It syncs each file, which could otherwise be empty after a power cut.
    pub(crate) fn directory(path: &Path) -> object_store::Result<Self> {
        let store = Arc::new(LocalFileSystem::new_with_prefix(path)?.with_fsync(true));
        Ok(Self { store, pages: None, redaction: Redaction::default() })
    }

    /// Returns a client of a bucket at Google, at Azure, or else at S3. It connects with the first request.
    pub(crate) fn remote(
        service: Service,
        bucket: &str,
        options: &Options,
        http: ClientOptions,
        retry: RetryConfig,
        redaction: &Redaction,
    ) -> object_store::Result<Self> {
        // The three builders have the same methods, but no common trait.
        macro_rules! client {
            ($builder:ty, $with_bucket:ident) => {{
                let mut builder = <$builder>::new().with_client_options(http).with_retry(retry);
                for (name, value) in options {
                    builder = builder.with_config(name.parse()?, value);
                }
                let store = Arc::new(builder.$with_bucket(bucket).build()?);
                Self { store: store.clone(), pages: Some(store), redaction: redaction.clone() }
            }};
        }
        Ok(match service {
            Service::Google => client!(GoogleCloudStorageBuilder, with_bucket_name),
            Service::Azure => client!(MicrosoftAzureBuilder, with_container_name),
            _ => client!(AmazonS3Builder, with_bucket_name),
        })
    }
}
