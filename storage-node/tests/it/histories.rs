//! A node whose backup store is unmounted, exchanged, emptied or shared with a copy, and the commands for that.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::backups::{back_up, restore, switch_recovery, wait_active, wait_for_backup};
use crate::harness::{Client, Process, copy_files, dev, eventually, pk};

/// A node with the table `orders`, which has recovery, one item and a backup in the store `a`.
struct Setup {
    dir: TempDir,
    stores: TempDir,
    node: Process,
    client: Arc<Client>,
    backup: Value,
}

impl Setup {
    async fn new() -> Self {
        let (dir, node, client) = dev().await;
        let mut setup =
            Self { dir, stores: tempfile::tempdir().unwrap(), node, client, backup: Value::Null };
        setup.node.args.push("--archive-seconds=1".to_owned());
        setup.restart_with_store("a").await;
        let (client, port) = (&setup.client, setup.node.api);
        client.create_table(port, "orders").await;
        client.put_item(port, "orders", &pk("first")).await;
        switch_recovery(client, port, true).await;
        setup.backup = back_up(client, port, "orders").await;
        wait_for_backup(client, port, &setup.backup).await;
        setup
    }

    async fn restart_with_store(&mut self, name: &str) {
        let store = self.stores.path().join(name);
        std::fs::create_dir_all(&store).unwrap();
        self.node.kill();
        self.node.args.retain(|arg| !arg.starts_with("--backup-store"));
        self.node.args.push(format!("--backup-store=file://{}", store.display()));
        self.node.start();
        self.node.wait_ready(&self.client).await;
    }

    async fn store_status(&self, port: u16) -> Value {
        self.client.admin(port, "GET", "/v1/cluster").await.unwrap()["backupStore"].take()
    }

    async fn backup_status(&self) -> Value {
        let mut described = self
            .client
            .call(self.node.api, "DescribeBackup", json!({"BackupArn": self.backup}))
            .await;
        described["BackupDescription"]["BackupDetails"]["BackupStatus"].take()
    }

    /// The number of items that `orders` has when it is restored to its latest second.
    async fn restore_latest(&self, port: u16, target: &str) -> Value {
        let body = json!({"SourceTableName": "orders", "TargetTableName": target, "UseLatestRestorableTime": true});
        let is_accepted = || async {
            self.client
                .try_call(port, "RestoreTableToPointInTime", &body)
                .await
                .unwrap()
                .0
                .is_success()
        };
        eventually("accepted", is_accepted).await;
        wait_active(&self.client, port, target).await;
        self.client.count_items(port, target).await
    }

    /// Runs `storage-node backup-store`. Returns whether it succeeded, and all that it wrote.
    fn command(&self, words: &[&str]) -> (bool, String) {
        let admin = format!("--admin=http://127.0.0.1:{}", self.node.api);
        run(&self.node.program, &[&["backup-store"], words, &[&admin]].concat())
    }
}

fn run(program: &Path, args: &[&str]) -> (bool, String) {
    let ended = Command::new(program).args(args).env_clear().output().unwrap();
    (ended.status.success(), String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap())
}

#[tokio::test]
async fn an_empty_mount_point_gets_no_file_and_a_command_ends_the_wait() {
    let setup = Setup::new().await;
    let (client, port) = (&setup.client, setup.node.api);
    let (succeeded, said) = setup.command(&["begin-history"]);
    assert!(!succeeded && said.contains("needs no new history"), "{said}");
    let (here, away) = (setup.stores.path().join("a"), setup.stores.path().join("away"));
    let unmount = async || {
        std::fs::rename(&here, &away).unwrap();
        std::fs::create_dir_all(&here).unwrap();
        eventually("noticed", || async {
            setup.store_status(port).await["problem"].to_string().contains("begin-history")
        })
        .await;
    };
    unmount().await;
    let before = std::fs::read_dir(&here).unwrap().count();
    client.put_item(port, "orders", &pk("second")).await;
    assert_eq!(setup.backup_status().await, "DELETED");
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    assert_eq!(std::fs::read_dir(&here).unwrap().count(), before);
    std::fs::remove_dir_all(&here).unwrap();
    std::fs::rename(&away, &here).unwrap();
    assert_eq!(setup.restore_latest(port, "again").await, 2);
    assert_eq!(setup.backup_status().await, "AVAILABLE");
    let (succeeded, said) = setup.command(&["check", "--contents"]);
    assert!(succeeded && said.contains("right checksum"), "{said}");

    unmount().await;
    client.put_item(port, "orders", &pk("third")).await;
    let (succeeded, said) = setup.command(&["begin-history"]);
    assert!(succeeded, "{said}");
    assert_eq!(setup.restore_latest(port, "anew").await, 3);
    let (succeeded, said) = setup.command(&["check"]);
    assert!(
        !succeeded && said.contains("Backup nightly of table orders cannot be restored"),
        "{said}"
    );
}

#[tokio::test]
async fn a_moved_store_goes_on_and_another_one_begins_a_history() {
    let mut setup = Setup::new().await;
    let port = setup.node.api;
    setup.node.kill();
    std::fs::rename(setup.stores.path().join("a"), setup.stores.path().join("moved")).unwrap();
    setup.restart_with_store("moved").await;
    assert_eq!(setup.restore_latest(port, "again").await, 1);
    assert_eq!(setup.backup_status().await, "AVAILABLE");
    assert_eq!(setup.store_status(port).await["warnings"], Value::Null);

    setup.restart_with_store("other").await;
    setup.client.put_item(port, "orders", &pk("second")).await;
    assert_eq!(setup.restore_latest(port, "anew").await, 2);
    assert_eq!(setup.backup_status().await, "DELETED");
    let status = setup.store_status(port).await;
    assert!(status["warnings"][0].to_string().contains("another backup store"), "{status}");
    let path = format!("/v1/recoverable?location={}", status["location"].as_str().unwrap());
    eventually("recoverable", || async {
        let found = setup.client.admin(port, "GET", &path).await.unwrap();
        found["tables"]
            .as_array()
            .unwrap()
            .iter()
            .any(|table| table["latestRestorableDateTime"].is_number())
    })
    .await;
}

#[tokio::test]
async fn an_adopted_copy_leaves_the_history_of_its_original_alone() {
    let mut setup = Setup::new().await;
    let staging = setup.stores.path().join("staging");
    let adopt = |dir: &Path| {
        run(&setup.node.program, &["adopt-copy", "staging", "--data-dir", dir.to_str().unwrap()])
    };
    let (succeeded, said) = adopt(setup.dir.path());
    assert!(!succeeded && said.contains("in use"), "{said}");
    let program = setup.node.program.clone();
    setup.node.kill();
    copy_files(setup.dir.path(), &staging);
    let (succeeded, said) =
        run(&program, &["adopt-copy", "staging", "--data-dir", staging.to_str().unwrap()]);
    assert!(succeeded, "{said}");
    setup.restart_with_store("a").await;
    let mut copy = Process::dev(setup.stores.path().join("unused").as_path());
    copy.kill();
    copy.args[1] = format!("--data-dir={}", staging.display());
    copy.args.extend(setup.node.args.last().cloned());
    copy.start();
    copy.wait_ready(&setup.client).await;

    let (client, port) = (&setup.client, setup.node.api);
    client.put_item(copy.api, "orders", &pk("staged")).await;
    assert_eq!(setup.restore_latest(copy.api, "again").await, 2);
    assert_eq!(client.call(copy.api, "ListBackups", json!({})).await["BackupSummaries"], json!([]));
    assert_eq!(setup.restore_latest(port, "again").await, 1);
    restore(client, port, &setup.backup, "saved").await;
    let (original, staged) = (setup.store_status(port).await, setup.store_status(copy.api).await);
    assert_ne!(original["location"], staged["location"]);
    assert_eq!([&original["warnings"], &staged["warnings"]], [&Value::Null; 2]);
}

#[tokio::test]
async fn a_recovery_after_a_rollback_names_the_other_history() {
    let mut setup = Setup::new().await;
    let (port, snapshot) = (setup.node.api, setup.stores.path().join("snapshot"));
    let copy = |from: &Path, to: &Path| {
        copy_files(&from.join("."), to);
    };
    let location = async |setup: &Setup| {
        setup.store_status(port).await["location"].as_str().unwrap_or_default().to_owned()
    };
    let closed = location(&setup).await;
    setup.node.kill();
    copy(setup.dir.path(), &snapshot);
    setup.restart_with_store("a").await;
    for key in ["undone", "undone too"] {
        setup.client.put_item(port, "orders", &pk(key)).await;
        wait_for_backup(&setup.client, port, &back_up(&setup.client, port, "orders").await).await;
    }
    setup.node.kill();
    std::fs::remove_dir_all(setup.dir.path()).unwrap();
    copy(&snapshot, setup.dir.path());
    setup.restart_with_store("a").await;
    eventually("a new history", || async { location(&setup).await.len() > closed.len() }).await;
    wait_for_backup(&setup.client, port, &back_up(&setup.client, port, "orders").await).await;
    let (client, current) = (&setup.client, location(&setup).await);

    let list = |location: &str| format!("/v1/recoverable?location={location}");
    let found = client.admin(port, "GET", &list(&current)).await.unwrap();
    let other = format!("{closed} is another history");
    assert!(found["warnings"].to_string().contains(&other), "{found}");
    let found = client.admin(port, "GET", &list(&closed)).await.unwrap();
    assert_eq!(found["continuedIn"], json!([current]));
    let order = json!({"location": closed});
    let (status, said) = client.try_post_admin(port, "/v1/restore-cluster", &order).await;
    assert_eq!(status, 400, "{said}");
    assert!(said.to_string().contains(&format!("have continued in {current}.")), "{said}");
}
