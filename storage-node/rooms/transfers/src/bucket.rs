//! The buckets that users name for files of items.
//!
//! They are on the same service as the backup store, and the node opens them with its own credentials. If the store is a directory, a
//! bucket is a subdirectory beside those of the clusters. Transfers cannot access the clusters' folders, which are recognized by their UUID
//! names.

use std::future::ready;

use bytes::Bytes;
use stator_backup_files::store::FileEncryption;
use stator_backup_files::{BackupStore, StoreError, StoredFile};
use stator_backups::history::suffix::is_history_suffix;
use stator_backups::retry::{Failure, JobError, RetryBudget, retry};
use stator_model::error::ApiError;
use stator_model::operations::S3SseAlgorithm;

use crate::Transfers;

/// Why a transfer has failed: `FailureCode` and `FailureMessage`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TransferFailure {
    pub(super) code: &'static str,
    pub(super) text: String,
}

impl TransferFailure {
    pub(super) fn new(code: &'static str, text: impl Into<String>) -> Self {
        Self { code, text: text.into() }
    }

    /// Uses DynamoDB's failure codes where they are known.
    fn of_bucket(problem: &StoreError, bucket: &str) -> Self {
        match problem {
            StoreError::Missing { path } => {
                Self::new("S3NoSuchKey", format!("{path} is missing in {bucket}"))
            }
            _ if problem.is_missing_bucket() => Self::new("S3NoSuchBucket", problem.to_string()),
            _ if problem.is_invalid_key() => Self::new("ValidationException", problem.to_string()),
            StoreError::Refused { .. } => Self::new("S3AccessDenied", problem.to_string()),
            _ => Self::new("S3Unavailable", problem.to_string()),
        }
    }
}

/// A failure outside the user's bucket is internal.
impl From<Failure> for TransferFailure {
    fn from(Failure(reason): Failure) -> Self {
        Self::new("InternalFailure", reason)
    }
}

impl From<ApiError> for TransferFailure {
    fn from(error: ApiError) -> Self {
        Self::new("ValidationException", error.to_string())
    }
}

/// A bucket that a request names.
#[derive(Debug, Clone)]
pub(super) struct Bucket {
    store: BackupStore,
    /// The URL of the cluster's own folder.
    own: String,
}

impl Transfers {
    /// Opens a bucket. Nothing is connected yet.
    pub(super) async fn bucket(
        &self,
        name: &str,
        encryption: Option<FileEncryption>,
    ) -> Result<Bucket, TransferFailure> {
        let own = retry(|| ready(self.archive.store())).await?.clone();
        let own_url = own.to_string();
        let name = name.to_owned();
        // Creating a client blocks, because it reads the system's CA certificates.
        let opened = self.cluster.tasks.spawn_blocking("open a bucket", move || {
            let store = own.other_bucket(&name, "")?;
            encryption.map_or(Ok(store.clone()), |encryption| store.encrypted(&encryption))
        });
        let opened = opened.await.map_err(|_| stopping())?;
        let store = opened.map_err(|problem| TransferFailure::of_bucket(&problem, &own_url))?;
        Ok(Bucket { store, own: own_url })
    }

    /// Rejects a location that no transfer may use. If there is no store, the leader of the meta group rejects the request instead.
    ///
    /// # Errors
    /// A ValidationException.
    pub(super) fn check_place(
        &self,
        bucket: &str,
        folder: Option<&str>,
        encryption: Option<S3SseAlgorithm>,
    ) -> Result<(), ApiError> {
        let Ok(store) = self.archive.store() else { return Ok(()) };
        check(&store.to_string(), bucket, folder.unwrap_or_default(), encryption.is_some())
            .map_err(ApiError::validation)
    }
}

pub(super) fn stopping() -> TransferFailure {
    TransferFailure::new("InternalFailure", "the storage node is stopping")
}

/// How a request wants files to be encrypted.
pub(super) fn encryption(
    algorithm: Option<S3SseAlgorithm>,
    kms_key_id: Option<&String>,
) -> Option<FileEncryption> {
    algorithm.map(|algorithm| match algorithm {
        S3SseAlgorithm::Aes256 => FileEncryption::OfStore,
        S3SseAlgorithm::Kms => FileEncryption::Kms(kms_key_id.cloned()),
    })
}

/// Checks that a transfer may use `folder` of `bucket`. `own` is the URL of the cluster's backup store.
/// It refuses encryption without S3, a path with an invalid segment, and a path into the backups of a cluster.
fn check(own: &str, bucket: &str, folder: &str, is_encrypted: bool) -> Result<(), String> {
    if is_encrypted && !own.starts_with("s3://") {
        return Err(format!("S3SseAlgorithm needs an S3 backup store, and this cluster has {own}"));
    }
    let is_odd = |part: &str| matches!(part, "" | "." | "..") || part.contains(char::is_control);
    let inner = folder.trim_matches('/');
    if !inner.is_empty() && inner.split('/').any(is_odd) {
        return Err(format!("{folder:?} is not a valid path in the backup store"));
    }
    let url = format!("{}/{inner}", url_of(own, bucket));
    if is_private(own, &url) {
        return Err(format!("{url} belongs to the backups of a cluster"));
    }
    Ok(())
}

/// The URL of a bucket on the service of the store at `own`.
fn url_of(own: &str, bucket: &str) -> String {
    match own.split_once("://") {
        Some((scheme @ ("file" | "memory"), _)) => {
            let root = own.rsplit_once('/').map_or(scheme, |(root, _)| root);
            format!("{root}/{bucket}")
        }
        Some((scheme, _)) => format!("{scheme}://{bucket}"),
        None => bucket.to_owned(),
    }
}

/// Whether `url` is inside a cluster's folder. `own` is this cluster's folder, and those of other clusters are its siblings.
fn is_private(own: &str, url: &str) -> bool {
    let root = own.rsplit_once('/').map_or(own, |(root, _)| root);
    let path = url.strip_prefix(root).and_then(|path| path.strip_prefix('/'));
    let first = path.and_then(|path| path.split('/').next()).unwrap_or_default();
    first.split_at_checked(36).is_some_and(|(id, suffix)| {
        uuid::Uuid::parse_str(id).is_ok() && (suffix.is_empty() || is_history_suffix(suffix))
    })
}

impl Bucket {
    /// Retries `call` while the service is unavailable. A missing permission or bucket is a permanent error.
    pub(super) async fn retry<T, F>(
        &self,
        call: impl Fn(BackupStore) -> F,
    ) -> Result<T, TransferFailure>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        let mut retry_budget = RetryBudget::new();
        loop {
            let problem = match call(self.store.clone()).await {
                Ok(found) => return Ok(found),
                Err(problem) => problem,
            };
            let trouble = TransferFailure::of_bucket(&problem, &self.store.to_string());
            let obstacle = match problem.is_temporary() {
                true => JobError::Transient(trouble.text.clone()),
                false => JobError::Permanent(trouble.text.clone()),
            };
            if retry_budget.wait(obstacle).await.is_err() {
                return Err(trouble);
            }
        }
    }

    pub(super) async fn put(&self, key: &str, body: Bytes) -> Result<(), TransferFailure> {
        self.retry(|store| {
            let (key, body) = (key.to_owned(), body.clone());
            async move { store.put(&key, body).await }
        })
        .await
    }

    /// Lists the files whose keys begin with `prefix`, in key order. Omits files in the clusters' folders.
    pub(super) async fn list(&self, prefix: &str) -> Result<Vec<StoredFile>, TransferFailure> {
        let listed = self.retry(|store| {
            let prefix = prefix.to_owned();
            async move { store.list_with_prefix(&prefix).await }
        });
        let mut files = listed.await?;
        let root = self.store.to_string();
        files.retain(|file| !is_private(&self.own, &format!("{root}/{}", file.path)));
        Ok(files)
    }

    /// Deletes the files of a failed transfer, on a best-effort basis.
    pub(super) async fn clear(&self, folder: &str, files: &[String]) {
        let cleared = match self.store.delete(files).await {
            Ok(()) => self.store.delete_folder(folder).await,
            failed => failed,
        };
        if let Err(problem) = cleared {
            tracing::warn!(%problem, folder, "cannot delete the files of a failed export");
        }
    }
}

impl std::fmt::Display for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.store.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use stator_backup_files::testing::MockS3;

    use super::*;

    const CLUSTER: &str = "0f1e2d3c-4b5a-6978-8796-a5b4c3d2e1f0";

    #[test]
    fn buckets_lie_beside_the_folders_of_clusters_and_never_reach_into_them() {
        let check = |store: &str, bucket: &str, folder: &str, is_allowed: bool| {
            let checked = check(&format!("{store}/{CLUSTER}"), bucket, folder, false);
            assert_eq!(checked.is_ok(), is_allowed, "{store} {bucket} {folder}: {checked:?}");
        };
        let other = "10f1e2d3-4b5a-6978-8796-a5b4c3d2e1f0";
        check("file:///mnt/backups", "exports", "", true);
        check("file:///mnt/backups", CLUSTER, "", false);
        check("file:///mnt/backups", other, "tables", false);
        check("file:///mnt/backups", "exports", CLUSTER, true);
        check("s3://backups/nodes", CLUSTER, "", true);
        check("s3://backups/nodes", "backups", "", true);
        check("s3://backups/nodes", "backups", "nodes/mine", true);
        check("s3://backups/nodes", "backups", &format!("/nodes/{other}/backups/"), false);
        check("s3://backups", "backups", CLUSTER, false);
        let history = format!("{CLUSTER}.01700000000000-0a1b2c3d");
        check("s3://backups", "backups", &format!("{history}/backups"), false);
        check("file:///mnt/backups", &history, "", false);
        check("s3://backups", "backups", &format!("{CLUSTER}.json"), true);
        for odd in ["a//b", "../a", "a/..", "a\n"] {
            check("s3://backups", "exports", odd, false);
        }
    }

    #[test]
    fn a_folder_does_not_encrypt() {
        assert!(check(&format!("file:///a/{CLUSTER}"), "abc", "", true).is_err());
        assert!(check(&format!("s3://a/{CLUSTER}"), "abc", "", true).is_ok());
    }

    #[tokio::test]
    async fn an_invalid_key_fails_only_a_listing_that_includes_it() {
        let server = MockS3::start(&[]).await;
        for key in ["logs//2026.txt", "songs.csv"] {
            server.insert(key, Bytes::from_static(b"x"));
        }
        let store = server.store().other_bucket("bucket", "").unwrap();
        let bucket = Bucket { store, own: format!("s3://bucket/prefix/{CLUSTER}") };
        assert_eq!(bucket.list("songs.csv").await.unwrap().len(), 1);
        let trouble = bucket.list("logs/").await.unwrap_err();
        assert_eq!(trouble.code, "ValidationException");
        assert!(trouble.text.contains("logs//2026.txt"), "{trouble:?}");
    }

    #[tokio::test]
    async fn a_list_leaves_out_what_belongs_to_clusters() {
        let store = BackupStore::in_memory().folder("a").unwrap();
        for key in ["b/1", &format!("{CLUSTER}/cluster.json"), "b/2"] {
            store.put(key, Bytes::from_static(b"x")).await.unwrap();
        }
        let bucket = Bucket { store, own: format!("memory://a/{CLUSTER}") };
        let listed = bucket.list("").await.unwrap();
        assert_eq!(listed.iter().map(|file| &*file.path).collect::<Vec<_>>(), ["b/1", "b/2"]);
    }
}
