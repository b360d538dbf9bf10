//! The object store that has the files of backups: S3 and what speaks it, Google, Azure, or a directory.
//!
//! Every call has a deadline. Requests that fail for a passing reason are repeated with growing pauses, and in the end the call fails
//! with [`StoreError::Unavailable`]. A file appears whole or not at all. In a directory it is also on disk by then.

mod calls;
mod connect;
mod encrypted;
mod options;
mod place;
mod refusal;
#[cfg(test)]
mod tests;
mod upload;

use std::path::Path as FilePath;
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStore;
use object_store::path::Path;
use parking_lot::Mutex;
use stator_kit::task::blocking;
use tokio::time::Instant;

use self::connect::{Secret, connect, read_secret};
use self::place::{Place, Service, joined};

pub use self::calls::StoredFile;
pub use self::connect::{StoreSettings, parse_option};
pub use self::encrypted::FileEncryption;
pub use self::refusal::StoreError;

/// How often the folder of a Secret is read again. Kubernetes itself needs up to a minute or two to renew it.
const SECRET_INTERVAL: Duration = Duration::from_secs(15);

/// The folder of one cluster in an object store. Cheap to clone. Every call has a deadline and retries what can be retried.
///
/// Paths are relative to the folder, with `/` between their parts.
#[derive(Clone)]
pub struct BackupStore {
    bucket: Arc<Bucket>,
    /// Within the bucket.
    folder: String,
}

/// One bucket, container or directory, and the way into it.
struct Bucket {
    settings: StoreSettings,
    /// Of the settings' URL, or another one of the same service.
    place: Place,
    client: Mutex<Client>,
}

/// The client in use, and what it was made with.
struct Client {
    store: Arc<dyn ObjectStore>,
    secret: Option<Secret>,
    read_at: Instant,
}

/// As the URL of the folder.
impl std::fmt::Display for BackupStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let place = Place { folder: self.folder.clone(), ..self.bucket.place.clone() };
        write!(f, "{place}")
    }
}

impl std::fmt::Debug for BackupStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "BackupStore({self})")
    }
}

impl BackupStore {
    /// The folder `folder` below the URL of the settings. Nothing is connected yet.
    ///
    /// # Errors
    /// [`StoreError::Refused`] if the settings make no sense.
    pub fn open(settings: &StoreSettings, folder: &str) -> Result<Self, StoreError> {
        let place =
            Place::parse(&settings.url).map_err(|reason| refused("backup store", reason))?;
        Self::at(settings, place)?.folder(folder)
    }

    /// A store in memory, for tests. Clones share its files.
    #[must_use]
    pub fn in_memory() -> Self {
        let place =
            Place { service: Service::Memory, bucket: String::new(), folder: String::new() };
        let store = Arc::new(object_store::memory::InMemory::new());
        Self::with(StoreSettings::default(), place, store, None)
    }

    /// A store in a directory, which is made if it is missing.
    ///
    /// # Errors
    /// The directory cannot be made or used.
    pub fn in_directory(directory: &FilePath) -> Result<Self, StoreError> {
        let told =
            |error: std::io::Error| refused(&directory.display().to_string(), error.to_string());
        std::fs::create_dir_all(directory).map_err(told)?;
        let bucket = std::fs::canonicalize(directory).map_err(told)?.display().to_string();
        let place = Place { service: Service::Directory, bucket, folder: String::new() };
        Self::at(&StoreSettings::default(), place)
    }

    /// A folder below this one.
    ///
    /// # Errors
    /// [`StoreError::Refused`] if that is no path.
    pub fn folder(&self, folder: &str) -> Result<Self, StoreError> {
        let folder = joined(&self.folder, folder.trim_matches('/'));
        Path::parse(&folder).map_err(|error| refused(&self.to_string(), error.to_string()))?;
        Ok(Self { bucket: Arc::clone(&self.bucket), folder })
    }

    /// Another bucket or container of the same service, with the same options, and a folder in it: where an export goes. A store in
    /// a directory has no buckets; there it is a folder beside those of the clusters.
    ///
    /// # Errors
    /// [`StoreError::Refused`] if these are no names.
    pub fn other_bucket(&self, bucket: &str, folder: &str) -> Result<Self, StoreError> {
        let place = self.bucket.place.other(bucket, folder);
        let place = place.map_err(|reason| refused(&self.to_string(), reason))?;
        if place.service == Service::Memory {
            return Ok(Self { bucket: Arc::clone(&self.bucket), folder: place.folder });
        }
        Self::at(&self.bucket.settings, place)
    }

    /// Any other folder, by its URL: what a restore reads. The options are the same.
    ///
    /// # Errors
    /// [`StoreError::Refused`] if the URL makes no sense, or is of another service.
    pub fn other_location(&self, url: &str) -> Result<Self, StoreError> {
        let place = Place::parse(url).map_err(|reason| refused("location", reason))?;
        if place.service == Service::Directory {
            return Self::at(&StoreSettings::default(), place);
        }
        if place.service != self.bucket.place.service {
            let reason = "the options of this node are for another kind of store";
            return Err(refused(url, format!("{reason}, {self}")));
        }
        Self::at(&self.bucket.settings, place)
    }

    /// Whether a folder lies in this store, by its URL. It may be that of another cluster.
    #[must_use]
    pub fn has(&self, url: &str) -> bool {
        Place::parse(url).is_ok_and(|place| self.bucket.place.has(&place))
    }

    fn at(settings: &StoreSettings, place: Place) -> Result<Self, StoreError> {
        let told = |reason| refused(&place.to_string(), reason);
        let secret = settings.secret.as_deref().map(read_secret).transpose().map_err(told)?;
        let store = connect(&place, settings, secret.as_ref()).map_err(told)?;
        Ok(Self::with(settings.clone(), place, store, secret))
    }

    fn with(
        settings: StoreSettings,
        place: Place,
        store: Arc<dyn ObjectStore>,
        secret: Option<Secret>,
    ) -> Self {
        let folder = place.folder.clone();
        let client = Mutex::new(Client { store, secret, read_at: Instant::now() });
        Self { bucket: Arc::new(Bucket { settings, place, client }), folder }
    }
}

impl Bucket {
    /// The client to use now. Reads the Secret again if that was long ago, or if the store has just refused the key.
    async fn client(self: &Arc<Self>, was_refused: bool) -> Arc<dyn ObjectStore> {
        {
            let mut client = self.client.lock();
            let is_fresh = client.read_at.elapsed() < SECRET_INTERVAL && !was_refused;
            if client.secret.is_none() || is_fresh {
                return Arc::clone(&client.store);
            }
            client.read_at = Instant::now();
        }
        let bucket = Arc::clone(self);
        // Making a client reads all authorities that the system trusts.
        let renewed = blocking::spawn(move || bucket.renew()).await;
        if let Ok(Err(reason)) = renewed {
            tracing::warn!(store = %self.place, reason, "the Secret of the backup store cannot be used, going on with the old one");
        }
        Arc::clone(&self.client.lock().store)
    }

    fn renew(&self) -> Result<(), String> {
        let Some(folder) = &self.settings.secret else { return Ok(()) };
        let secret = read_secret(folder)?;
        if self.client.lock().secret.as_ref() == Some(&secret) {
            return Ok(());
        }
        let store = connect(&self.place, &self.settings, Some(&secret))?;
        let mut client = self.client.lock();
        client.store = store;
        client.secret = Some(secret);
        tracing::info!(store = %self.place, "the Secret of the backup store has changed");
        Ok(())
    }
}

/// Whether one of two stores lies in the other, by their URLs. Text that is no such URL lies nowhere.
#[must_use]
pub fn overlap(one: &str, other: &str) -> bool {
    match (Place::parse(one), Place::parse(other)) {
        (Ok(one), Ok(other)) => one.has(&other) || other.has(&one),
        _ => false,
    }
}

fn refused(store: &str, reason: String) -> StoreError {
    StoreError::Refused { store: store.to_owned(), reason }
}
