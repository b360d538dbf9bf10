//! A node on a full disk, which is a small file system in memory.
//!
//! Once this was the end of a node: the process ended, and after a start nobody could free anything.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use futures::future::select_all;
use http::StatusCode;
use serde_json::{Value, json};
use stator_engine::{DiskEngine, Engine as _, EngineOptions, Journal, Keyspace, WriteBatch};
use stator_kit::clock::{SystemWallClock, WallClock as _};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use crate::backups::switch_recovery;
use crate::harness::{Client, Process, eventually, pk};
use crate::streams::{TABLE, latest_stream, read_stream, set_stream};

/// The free space on the full disk: enough for a start, and less than the reserve of a node with 54 MB of items.
pub(crate) const FREE_MIB: u64 = 58;
/// The size of a segment of the log.
const SEGMENT_MIB: u64 = 16;
/// A disk whose reserve exceeds [`FREE_MIB`] by a segment.
const DISK_MIB: u32 = 1_024;
/// The log that a node keeps on that disk. A cut never leaves less.
const LOG_KEPT_MIB: u64 = DISK_MIB as u64 / 16;
const RESERVED: &str = "stator_disk_reserved_bytes";
const EARLIEST: &str = "EarliestRestorableDateTime";
/// The archive retries after 30 s, and then compresses all changes on a low priority.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(300);

/// A small file system. Only its own process sees it, and those that enter its namespace. Dropping this removes it.
pub(crate) struct SmallDisk {
    holder: Child,
    path: PathBuf,
    _directory: TempDir,
}

impl SmallDisk {
    pub(crate) fn new(size_mib: u32) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_owned();
        let mount = format!(
            "mount -t tmpfs -o size={size_mib}m none {0} && echo mounted && exec cat",
            path.display()
        );
        // In a namespace of users this works without root, where the kernel allows such namespaces.
        let mut holder = Command::new("unshare")
            .args(["--user", "--map-root-user", "--mount", "sh", "-c", &mount])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut line = String::new();
        let mut said = BufReader::new(holder.stdout.as_mut().unwrap());
        said.read_line(&mut line).unwrap();
        assert_eq!(line, "mounted\n", "a file system cannot be mounted in a namespace of its own");
        Self { holder, path, _directory: directory }
    }

    fn dev(&self) -> Process {
        Process::dev_that_sees(self.holder.id(), &self.path.join("data"))
    }

    /// The file system as this process sees it.
    pub(crate) fn seen_from_outside(&self) -> PathBuf {
        let root = format!("/proc/{}/root", self.holder.id());
        Path::new(&root).join(self.path.strip_prefix("/").unwrap())
    }

    /// Fills it with a file that is not the node's, until only `free_mib` are free. Replaces an earlier such file.
    pub(crate) fn fill(&self, free_mib: u64) -> PathBuf {
        std::fs::File::create(self.seen_from_outside().join("foreign")).unwrap();
        self.fill_further(free_mib)
    }

    /// Extends the file of [`Self::fill`], so that the space is never free in between.
    pub(crate) fn fill_further(&self, free_mib: u64) -> PathBuf {
        let path = self.seen_from_outside().join("foreign");
        let mut file = std::fs::File::options().append(true).open(&path).unwrap();
        let block = vec![1; 1 << 20];
        loop {
            let disk = rustix::fs::statvfs(&path).unwrap();
            let is_enough = disk.f_bavail * disk.f_frsize <= free_mib << 20;
            if is_enough || file.write_all(&block).is_err() {
                break;
            }
        }
        path
    }

    /// Extends or shortens the file of [`Self::fill`], so that about `free_mib` are free.
    pub(crate) fn leave_free(&self, free_mib: u64) {
        self.fill_further(free_mib);
        self.release_mib(free_mib.saturating_sub(self.free_mib()));
    }

    /// Shortens the file of [`Self::fill`].
    fn release_mib(&self, mib: u64) {
        let path = self.seen_from_outside().join("foreign");
        let file = std::fs::File::options().write(true).open(path).unwrap();
        file.set_len(file.metadata().unwrap().len() - (mib << 20)).unwrap();
    }

    pub(crate) fn free_mib(&self) -> u64 {
        let disk = rustix::fs::statvfs(self.seen_from_outside()).unwrap();
        (disk.f_bavail * disk.f_frsize) >> 20
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        self.holder.kill().unwrap();
        self.holder.wait().unwrap();
    }
}

/// An item with a text of `size` bytes.
pub(crate) fn item(number: usize, size: usize) -> Value {
    // Text that no compression makes much smaller.
    let mut state = number as u64 + 1;
    let mut text = vec![0; size];
    for byte in &mut text {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        *byte = b'0' + (state >> 58) as u8;
    }
    let text = String::from_utf8(text).unwrap();
    json!({"pk": {"S": number.to_string()}, "text": {"S": text}})
}

pub(crate) fn put(table: &str, number: usize, size: usize) -> Value {
    json!({"TableName": table, "Item": item(number, size)})
}

/// Waits until a disk with [`FREE_MIB`] would stay short, whatever the node frees by itself.
///
/// The log is cut and memtables are flushed some time after the writes. Until then the log can free two segments, and the reserve
/// lacks the unflushed items. Afterwards the log can free less than one segment, also across a start, and the reserve exceeds that.
async fn wait_until_settled(client: &Client, node: &Process) {
    eventually("cut and flushed", || async {
        mebibytes(client, node, "stator_log_size_bytes").await < LOG_KEPT_MIB + SEGMENT_MIB
            && mebibytes(client, node, RESERVED).await > FREE_MIB + SEGMENT_MIB
    })
    .await;
}

/// Returns the value of a metric of bytes.
async fn mebibytes(client: &Client, node: &Process, name: &str) -> u64 {
    let (_, metrics) = client.get(node.ops, "/metrics").await.unwrap();
    let bytes = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    bytes.unwrap().parse::<u64>().unwrap() >> 20
}

#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn a_full_disk_takes_no_more_data_and_deletions_make_space() {
    let disk = SmallDisk::new(DISK_MIB);
    let mut node = disk.dev();
    let client = Client::signed();
    node.wait_ready(&client).await;
    for table in ["large", "small"] {
        client.create_table(node.api, table).await;
    }
    client.put_item(node.api, "small", &item(0, 1_000)).await;
    for number in 0..180 {
        client.put_item(node.api, "large", &item(number, 300_000)).await;
    }
    wait_until_settled(&client, &node).await;
    disk.fill(FREE_MIB);
    // A new item each time: the node accepts an item that is there already, because it adds nothing.
    let tried = AtomicUsize::new(1_000);
    eventually("refusing", || async {
        let put = put("small", tried.fetch_add(1, Ordering::Relaxed), 1_000);
        let answer = client.try_call(node.api, "PutItem", &put).await;
        let (status, answer) = answer.unwrap();
        let text = answer.to_string();
        status == StatusCode::SERVICE_UNAVAILABLE
            && text.contains("the disk of storage node dev is low on space")
    })
    .await;
    let transaction = json!({"TransactItems": [{"Put": put("small", 1, 1_000)}]});
    let refused = client.refused(node.api, "TransactWriteItems", transaction).await;
    assert_eq!(refused, "ServiceUnavailable");

    // A crash, and a start on the full disk.
    node.kill();
    // Only now is the free space exact: a running node may still hold a file that it has removed.
    disk.fill(FREE_MIB);
    node.start();
    node.wait_ready(&client).await;
    eventually("short again", || async {
        let ready = client.get(node.ops, "/readyz").await;
        ready
            .is_some_and(|(status, text)| status == StatusCode::OK && text.contains("low on space"))
    })
    .await;
    let (_, metrics) = client.get(node.ops, "/metrics").await.unwrap();
    assert!(metrics.contains("stator_disk_short 1"));
    let refused = client.refused(node.api, "PutItem", put("small", 1, 1_000)).await;
    assert_eq!(refused, "ServiceUnavailable");
    assert!(client.get_item(node.api, "small", &pk(0)).await.is_object());

    // Above the floor, writes that make the data smaller go on.
    let reserved_mib = mebibytes(&client, &node, RESERVED).await;
    disk.leave_free(reserved_mib * 3 / 4);
    eventually("shrinking", || async {
        let written = client.try_call(node.api, "PutItem", &put("large", 0, 10)).await;
        written.is_some_and(|(status, _)| status == StatusCode::OK)
    })
    .await;
    for number in 1..20 {
        client.delete_item(node.api, "large", &pk(number)).await;
    }
    client.call(node.api, "DeleteTable", json!({"TableName": "large"})).await;
    eventually("taking data again", || async {
        let written = client.try_call(node.api, "PutItem", &put("small", 1, 100_000)).await;
        written.is_some_and(|(status, _)| status == StatusCode::OK)
    })
    .await;
    eventually("ready without a but", || async {
        let ready = client.get(node.ops, "/readyz").await;
        ready == Some((StatusCode::OK, "ready\n".to_owned()))
    })
    .await;
}

#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn a_compaction_that_does_not_fit_ends_early_and_succeeds_after_more_deletions() {
    let disk = SmallDisk::new(32);
    let directory = disk.seen_from_outside();
    let engine = DiskEngine::open(&directory, &EngineOptions::default(), Journal::Log).unwrap();
    let mut batch = WriteBatch::new();
    for number in 0..200 {
        batch.put(Keyspace::Items, vec![number], item(number.into(), 100_000).to_string());
    }
    engine.write(batch).unwrap();
    engine.persist().unwrap();
    let delete = |numbers: std::ops::Range<u8>| {
        let mut batch = WriteBatch::new();
        numbers.for_each(|number| batch.delete(Keyspace::Items, vec![number]));
        engine.write(batch).unwrap();
    };
    delete(0..10);
    engine.persist().unwrap();

    let tables = directory.join("trees/items/tables");
    let files = || tables.read_dir().unwrap().count();
    // Less than one table file.
    disk.fill(5);
    let files_before = files();
    let long_ago = std::time::SystemTime::UNIX_EPOCH;
    std::fs::File::open(&tables).unwrap().set_modified(long_ago).unwrap();
    engine.set_space(stator_engine::Space::Short);
    eventually("rid of the compaction's output", || async {
        tables.metadata().unwrap().modified().unwrap() != long_ago && files() == files_before
    })
    .await;
    // These deletions are only in memory, so the retry must flush them first.
    delete(10..199);
    eventually("compacted", || async { files() == 1 }).await;
    assert!(engine.get(Keyspace::Items, &[199]).unwrap().is_some());
}

/// A deleted table's stream is what fills this disk, so deleting more would free nothing.
#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn the_status_names_the_stream_that_fills_a_disk_and_a_trim_frees_it() {
    let disk = SmallDisk::new(400);
    let node = disk.dev();
    let client = Client::signed();
    node.wait_ready(&client).await;
    for table in [TABLE, "small"] {
        client.create_table(node.api, table).await;
    }
    let view = json!({"StreamEnabled": true, "StreamViewType": "NEW_AND_OLD_IMAGES"});
    set_stream(&client, node.api, view).await;
    let arn = latest_stream(&client, node.api).await;
    client.put_item(node.api, TABLE, &item(0, 10)).await;
    assert_eq!(read_stream(&client, node.api, &arn).await.0.len(), 1);
    let is_accepted = async |put: Value| {
        client.try_call(node.api, "PutItem", &put).await.unwrap().0 == StatusCode::OK
    };
    for number in 1.. {
        let item = json!({"pk": {"S": "0"}, "text": item(number, 300_000 + number)["text"]});
        if !is_accepted(json!({"TableName": TABLE, "Item": item})).await {
            break;
        }
    }
    client.call(node.api, "DeleteTable", json!({"TableName": TABLE})).await;
    let trim = json!({"kind": "trimStream", "table": TABLE, "deleted": true});
    eventually("naming the stream", || async {
        // Less than the reserve of a disk this small, whatever compactions have run.
        disk.fill(40);
        let status = client.admin(node.api, "GET", "/v1/cluster").await.unwrap();
        status["findings"][0]["severity"] == "error" && status["findings"][0]["action"] == trim
    })
    .await;

    let path = format!("/v1/tables/{TABLE}/trim-stream");
    let preview =
        async |body| client.try_post_admin(node.api, &format!("{path}/preview"), &body).await;
    let (_, refusal) = preview(json!({"keepSeconds": 0})).await;
    assert_eq!(refusal["message"], "Only a deleted table named orders has a stream");
    let (_, nothing) = preview(json!({"keepSeconds": 3_600, "isDeleted": true})).await;
    assert_eq!(nothing["readers"], json!([]));
    let trimmed = client.post_admin(node.api, &path, &nothing["request"]).await;
    assert_eq!(trimmed, json!({"removedBytes": 0, "isComplete": true}));
    let (_, all) = preview(json!({"keepSeconds": 0, "isDeleted": true})).await;
    assert_eq!(all["readers"][0]["address"], "127.0.0.1", "{all}");
    while client.post_admin(node.api, &path, &all["request"]).await["isComplete"] == false {}
    assert!(read_stream(&client, node.api, &arn).await.0.is_empty());
    eventually("taking data again", || is_accepted(put("small", 1, 100_000))).await;
}

/// A node whose disk is full of a table's items, and of its stream with old images.
struct FullOfItems {
    node: Process,
    client: Client,
    disk: SmallDisk,
    count: usize,
}

impl FullOfItems {
    /// Writes until the status has an error with an action of `kind`. Others take `other_mib`.
    async fn start(other_mib: u32, kind: &str) -> Self {
        let disk = SmallDisk::new(490 + other_mib);
        disk.fill(490);
        let node = disk.dev();
        let client = Client::signed();
        node.wait_ready(&client).await;
        for table in [TABLE, "small"] {
            client.create_table(node.api, table).await;
        }
        let view = json!({"StreamEnabled": true, "StreamViewType": "NEW_AND_OLD_IMAGES"});
        set_stream(&client, node.api, view).await;
        let mut full = Self { node, client, disk, count: 0 };
        let written = AtomicUsize::new(0);
        eventually(kind, || async {
            let next = || put(TABLE, written.load(Ordering::Relaxed), 300_000);
            while full.send("PutItem", next()).await.0 == StatusCode::OK {
                written.fetch_add(1, Ordering::Relaxed);
            }
            let status = full.client.admin(full.node.api, "GET", "/v1/cluster").await.unwrap();
            let finding = &status["findings"][0];
            finding["severity"] == "error" && finding["action"]["kind"] == kind
        })
        .await;
        full.count = written.into_inner();
        full
    }

    async fn send(&self, operation: &str, request: Value) -> (StatusCode, Value) {
        self.client.try_call(self.node.api, operation, &request).await.expect("the node has ended")
    }

    async fn delete(&self, number: usize) -> (StatusCode, Value) {
        self.send("DeleteItem", deletion("DeleteItem", number)).await
    }

    async fn trim_until_data_is_taken(&self) {
        let client = &self.client;
        let api = self.node.api;
        let path = format!("/v1/tables/{TABLE}/trim-stream");
        let all = json!({"keepSeconds": 0});
        let preview = client.post_admin(api, &format!("{path}/preview"), &all).await;
        while client.post_admin(api, &path, &preview["request"]).await["isComplete"] == false {}
        eventually("taking data again", || async {
            self.send("PutItem", put("small", 1, 100_000)).await.0 == StatusCode::OK
        })
        .await;
    }
}

/// Each deletion appends the old item to the stream. In release 0.5 that took the disk to zero.
#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn deletions_with_old_images_stop_at_the_floor_and_the_node_starts_again() {
    let mut full = FullOfItems::start(0, "trimStream").await;
    let next = AtomicUsize::new(0);
    let until_refused = async || loop {
        let number = next.fetch_add(1, Ordering::Relaxed);
        assert!(number < full.count, "no deletion was refused");
        let (status, answer) = full.delete(number).await;
        if status != StatusCode::OK {
            let text = answer.to_string();
            let reasons = ["TableWriteDiskSpaceExceeded", "also deletions"];
            assert!(reasons.iter().any(|reason| text.contains(reason)), "{text}");
            return;
        }
    };
    select_all((0..32).map(|_| Box::pin(until_refused()))).await;
    full.node.kill();
    full.node.start();
    full.node.wait_ready(&full.client).await;

    let newest = AtomicUsize::new(full.count - 1);
    for operation in ["DeleteItem", "BatchWriteItem", "TransactWriteItems", "ExecuteStatement"] {
        eventually(&format!("refusing {operation}"), || async {
            // Less than any floor. The node may free some of it again.
            full.disk.fill_further(30);
            let request = deletion(operation, newest.load(Ordering::Relaxed));
            let (status, answer) = full.send(operation, request).await;
            newest.fetch_sub((status == StatusCode::OK).into(), Ordering::Relaxed);
            status == StatusCode::SERVICE_UNAVAILABLE
                && answer.to_string().contains("refused, also deletions")
        })
        .await;
    }
    full.trim_until_data_is_taken().await;
    assert_eq!(full.delete(newest.into_inner()).await.0, StatusCode::OK);
}

/// Returns the request of `operation` that deletes an item.
fn deletion(operation: &str, number: usize) -> Value {
    let delete = json!({"TableName": TABLE, "Key": pk(number)});
    match operation {
        "BatchWriteItem" => {
            json!({"RequestItems": {TABLE: [{"DeleteRequest": {"Key": pk(number)}}]}})
        }
        "TransactWriteItems" => json!({"TransactItems": [{"Delete": delete}]}),
        "ExecuteStatement" => {
            json!({"Statement": format!("DELETE FROM {TABLE} WHERE pk = '{number}'")})
        }
        _ => delete,
    }
}

#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn a_node_on_a_disk_without_any_space_says_how_much_to_free_and_that_suffices() {
    let mut full = FullOfItems::start(200, "removeOtherFiles").await;
    full.node.kill();
    // As release 0.5 left it.
    std::fs::remove_file(full.disk.seen_from_outside().join("data/spare")).unwrap();
    full.disk.fill_further(0);
    full.node.start();
    let reason = async || full.node.ready(&full.client).await.err().unwrap_or_default();
    eventually("waiting for space", || async { reason().await.contains("is full") }).await;
    let reason = reason().await;
    let place = format!(" MiB on the file system at {},", full.disk.path.display());
    let amount = reason.split_once(&place).and_then(|(before, _)| before.rsplit_once("Free "));
    full.disk.release_mib(amount.expect(&reason).1.parse().unwrap());
    full.node.wait_ready(&full.client).await;
    full.trim_until_data_is_taken().await;
    assert!(full.client.get_item(full.node.api, TABLE, &pk(full.count - 1)).await.is_object());
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn changes_that_wait_for_the_backup_store_fill_the_disk_and_none_is_dropped() {
    let (disk, folder) = (SmallDisk::new(250), tempfile::tempdir().unwrap());
    let [store, away] = ["store", "away"].map(|name| folder.path().join(name));
    std::fs::create_dir(&store).unwrap();
    let (mut node, client) = (disk.dev(), Client::signed());
    node.kill();
    node.args.push(format!("--backup-store=file://{}", store.display()));
    node.args.push("--archive-seconds=1".to_owned());
    node.start();
    node.wait_ready(&client).await;
    for table in [TABLE, "small"] {
        client.create_table(node.api, table).await;
    }
    switch_recovery(&client, node.api, true).await;
    let window = async |end: &str| {
        let table = json!({"TableName": TABLE});
        let described = client.call(node.api, "DescribeContinuousBackups", table).await;
        described["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"][end].as_f64()
    };
    let latest = || window("LatestRestorableDateTime");
    eventually("restorable", || async { latest().await > window(EARLIEST).await }).await;
    let earliest = window(EARLIEST).await;

    std::fs::rename(&store, &away).unwrap();
    let is_accepted = async |put: Value| {
        client.try_call(node.api, "PutItem", &put).await.unwrap().0 == StatusCode::OK
    };
    for number in 1.. {
        let item = json!({"pk": {"S": "0"}, "text": item(number, 300_000 + number)["text"]});
        if !is_accepted(json!({"TableName": TABLE, "Item": item})).await {
            break;
        }
        assert!(number < 2_000, "the changes never fill the disk");
    }
    eventually("naming the backup store", || async {
        disk.fill(40);
        let status = client.admin(node.api, "GET", "/v1/cluster").await.unwrap();
        let remedy = status["findings"][0]["remedy"].to_string();
        status["findings"][0]["severity"] == "error" && remedy.contains("repair the backup store")
    })
    .await;
    let repaired = SystemWallClock.now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
    std::fs::rename(&away, &store).unwrap();
    let deadline = Instant::now() + CAUGHT_UP_WITHIN;
    while latest().await < Some(repaired) {
        assert!(Instant::now() < deadline, "the archive does not catch up");
        sleep(Duration::from_millis(200)).await;
    }
    assert_eq!(window(EARLIEST).await, earliest, "the window has a gap");
    eventually("taking data again", || is_accepted(put("small", 1, 100_000))).await;
}

#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn a_node_waits_for_a_disk_that_others_have_filled() {
    let disk = SmallDisk::new(200);
    let mut node = disk.dev();
    let client = Client::signed();
    node.wait_ready(&client).await;
    client.create_table(node.api, "table").await;
    client.put_item(node.api, "table", &item(0, 1_000)).await;
    assert!(node.terminate());
    let foreign = disk.fill(0);
    node.start();
    eventually("waiting for space", || async {
        let said = node.ready(&client).await;
        said.is_err_and(|reason| reason.contains("is full"))
    })
    .await;
    std::fs::remove_file(foreign).unwrap();
    node.wait_ready(&client).await;
    assert!(client.get_item(node.api, "table", &pk(0)).await.is_object());
    eventually("taking data again", || async {
        let written = client.try_call(node.api, "PutItem", &put("table", 1, 1_000)).await;
        written.is_some_and(|(status, _)| status == StatusCode::OK)
    })
    .await;
}

/// This is why a node does not convert a store of fjall when it starts (ADR 0062).
#[test]
#[ignore = "cargo xtask test --extended"]
fn a_store_of_fjall_opens_on_a_disk_that_is_too_full_to_convert_it() {
    let disk = SmallDisk::new(200);
    let directory = disk.seen_from_outside().join("engine");
    let open = |journal| DiskEngine::open(&directory, &EngineOptions::default(), journal);
    let has_rows = |engine: DiskEngine| engine.get(Keyspace::Items, &[99]).unwrap().is_some();
    let (engine, mut batch) = (open(Journal::Own).unwrap(), WriteBatch::new());
    for number in 0..100 {
        batch.put(Keyspace::Items, vec![number], item(number.into(), 100_000).to_string());
    }
    engine.write(batch).unwrap();
    engine.persist().unwrap();
    drop(engine);
    let foreign = disk.fill(4);
    assert!(has_rows(open(Journal::Own).unwrap()));
    assert!(open(Journal::Log).is_err());
    std::fs::remove_file(foreign).unwrap();
    assert!(has_rows(open(Journal::Log).unwrap()));
}
