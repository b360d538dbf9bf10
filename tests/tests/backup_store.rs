//! The store of backups against an S3 server on loopback, which checks signatures.

#![expect(clippy::unwrap_used, reason = "a test ends at the first unexpected result")]

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use stator_backup_files::claim::claim;
use stator_backup_files::manifest::ClusterManifest;
use stator_backup_files::names::{ChangeFile, changes, span};
use stator_backup_files::store::Rights;
use stator_backup_files::{BackupStore, ChangeFileWriter, StoreError, StoreSettings, StoredFile};
use stator_table::change_log::ChangePosition;

/// An S3 server with the bucket `backups`. It ends when it is dropped.
struct S3Server {
    process: Child,
    endpoint: String,
    folder: tempfile::TempDir,
}

impl S3Server {
    fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("backups")).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_s3-server"));
        let mut process = command.arg(folder.path()).stdout(Stdio::piped()).spawn().unwrap();
        let mut endpoint = String::new();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut endpoint).unwrap();
        Self { process, endpoint: endpoint.trim().to_owned(), folder }
    }

    fn settings(&self, bucket: &str, secret: &Path) -> StoreSettings {
        StoreSettings {
            url: format!("s3://{bucket}/prefix"),
            options: vec![("aws_endpoint".to_owned(), self.endpoint.clone())],
            secret: Some(secret.to_path_buf()),
            ca: None,
        }
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        let ended = self.process.kill().and_then(|()| self.process.wait());
        assert!(ended.is_ok() || std::thread::panicking(), "{ended:?}");
    }
}

/// The folder of a Secret as Kubernetes mounts it.
fn secret(key: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("AWS_ACCESS_KEY_ID"), "test\n").unwrap();
    std::fs::write(folder.path().join("AWS_SECRET_ACCESS_KEY"), key).unwrap();
    folder
}

#[tokio::test]
async fn files_of_every_size_and_number_come_back_from_s3() {
    let server = S3Server::start();
    let secret = secret("secret");
    let store = BackupStore::open(&server.settings("backups", secret.path()), "cluster").unwrap();

    store.probe(Rights::Full, "node").await.unwrap();

    // Large enough for several parts.
    let large: Bytes = (0..20_000_000_u32).map(|n| n.to_le_bytes()[n as usize % 3]).collect();
    store.put("large", large.clone()).await.unwrap();
    assert!(store.get("large").await.unwrap() == large);
    assert_eq!(
        store.get_range("large", 9_000_000..9_000_009).await.unwrap(),
        large[9_000_000..9_000_009]
    );
    store.copy("large", "copies/large").await.unwrap();
    assert!(server.folder.path().join("backups/prefix/cluster/copies/large").is_file());

    // More than a page of a listing, with names as long as they get.
    let folder = changes(&span("01234567-89ab-cdef-0123-456789abcdef", 1_489_602_797_149), 7);
    let file = ChangeFileWriter::new("music").finish();
    let at = |log_index| ChangePosition { epoch: 1, log_index, number: 0 };
    let names: Vec<_> = (0..1_010)
        .map(|n| ChangeFile::new(&folder, at(n), at(n + 1), file.entry.clone()).entry.path)
        .collect();
    let puts = names.iter().map(|name| store.put(name, file.body.clone()));
    futures::stream::iter(puts).buffer_unordered(16).try_collect::<()>().await.unwrap();
    let listed = store.list("tables").await.unwrap();
    assert!(listed.iter().map(|file| &file.path).eq(&names));
    let by_prefix = store.list_with_prefix("tab").await.unwrap();
    assert!(by_prefix == listed);
    let parsed: Option<Vec<_>> = listed.iter().map(ChangeFile::parse).collect();
    assert_eq!(parsed.unwrap()[1_009].through, at(1_010));

    store.delete_folder("tables").await.unwrap();
    store.delete(&["copies/large".to_owned(), "missing".to_owned()]).await.unwrap();
    let large = StoredFile { path: "large".to_owned(), size_bytes: 20_000_000 };
    assert_eq!(store.list("").await.unwrap(), [large]);
}

#[tokio::test]
async fn two_nodes_that_begin_together_read_one_token() {
    let server = S3Server::start();
    let secret = secret("secret");
    let store = BackupStore::open(&server.settings("backups", secret.path()), "cluster").unwrap();
    let node = |token: &str| ClusterManifest {
        cluster_id: "cluster".to_owned(),
        region: "us-east-1".to_owned(),
        account_id: "000000000000".to_owned(),
        token: token.to_owned(),
    };
    let (one, two) = (node("1"), node("2"));
    let (one, two) = tokio::join!(claim(&store, &one), claim(&store, &two));
    assert_eq!(one.unwrap(), two.unwrap());
}

#[tokio::test]
async fn what_is_wrong_is_said_and_a_new_key_is_used_at_once() {
    let server = S3Server::start();
    let secret = secret("wrong");
    let settings = server.settings("backups", secret.path());
    let store = BackupStore::open(&settings, "cluster").unwrap();
    let refused = store.put("a", Bytes::new()).await.unwrap_err().to_string();
    assert!(
        refused.starts_with(
            "s3://backups/prefix: the store does not accept the key (SignatureDoesNotMatch"
        ),
        "{refused}"
    );
    std::fs::write(secret.path().join("AWS_SECRET_ACCESS_KEY"), "secret").unwrap();
    store.put("a", Bytes::new()).await.unwrap();

    let other = store.other_bucket("missing", "").unwrap();
    for outcome in [other.put("a", Bytes::new()).await, other.get("a").await.map(drop)] {
        let error = outcome.unwrap_err();
        assert!(matches!(error, StoreError::Refused { .. }), "{error:?}");
        assert!(error.to_string().contains("this bucket does not exist"), "{error}");
    }
    std::fs::create_dir(server.folder.path().join("missing")).unwrap();
    other.put("a", Bytes::new()).await.unwrap();
    assert!(server.folder.path().join("missing/a").is_file());
}
