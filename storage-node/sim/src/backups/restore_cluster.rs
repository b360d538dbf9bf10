//! Restores of a whole cluster from the backup store, also with missing or damaged files.

use bytes::Bytes;
use stator_admin_api::RestoreSource;
use stator_backup_files::envelope::FileKey;
use stator_backup_files::manifest::{
    BackupManifest, ClusterManifest, CopyManifest, GroupManifest, PartitionFiles, PartitionMark,
    TableManifest, TableRecord, write,
};
use stator_backup_files::names::ChangeFile;
use stator_backup_files::second::put_table_list;
use stator_backup_files::testing::{MockS3, Quirk, Work};
use stator_backup_files::{FileEntry, names};
use stator_backups::restore_cluster::choice::{Choice, Found, LATEST, common_moment};
use stator_backups::restore_cluster::inventory::{READ_AT_ONCE, find_cluster, find_tables};
use stator_backups::restore_cluster::table_list::{TableName, TablesManifest};
use stator_backups::source::last_of;
use stator_model::operations::CreateTableRequest;
use stator_table::change_log::ChangePosition;
use stator_types::Hlc;

/// The folder of a lost cluster on a mock of S3. Times are in seconds.
struct Lost(MockS3);

fn at(seconds: u64) -> Hlc {
    last_of(seconds * 1_000 + 999)
}

fn record(table: u64) -> TableRecord {
    let request = br#"{
        "TableName": "music", "BillingMode": "PAY_PER_REQUEST",
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}]
    }"#;
    let arn = format!("arn:aws:dynamodb:us-east-1:000000000000:table/t{table:04}");
    TableRecord::new(format!("{table:04}"), arn, 1, &CreateTableRequest::parse(request).unwrap())
}

fn entry(first: Hlc, last: Hlc) -> FileEntry {
    let (path, sha256) = ("items/1".to_owned(), "0".repeat(64));
    FileEntry { path, size_bytes: 1, sha256, items: 1, first, last }
}

impl Lost {
    async fn new() -> Self {
        let lost = Self(MockS3::start(&[Quirk::NothingAfterEarlyMarker]).await);
        lost.add_cluster("lost");
        lost
    }

    fn put(&self, path: &str, file: Bytes) {
        self.0.insert(&format!("prefix/lost/{path}"), file);
    }

    fn add_cluster(&self, id: &str) {
        let [cluster_id, region, account_id, token] = [id; 4].map(str::to_owned);
        let manifest = ClusterManifest { cluster_id, region, account_id, token };
        self.0.insert(&format!("prefix/{id}/cluster.json"), write(&manifest));
    }

    /// Archives of `count` tables in one group, each restorable from second 10 to second `through`.
    fn add_archives(&self, count: u64, through: u64) {
        let from = ChangePosition::FIRST;
        for partition in 0..count {
            let table = record(partition);
            let span = names::span(&table.table_id, 1);
            let manifest = TableManifest {
                table,
                ended_millis: None,
                groups: vec![1],
                next_partition: None,
                partitions: Vec::new(),
            };
            self.put(&format!("{span}/table.json"), write(&manifest));
            let (began, ended, items, changes) = (at(9), at(10), Vec::new(), Vec::new());
            let partitions = vec![PartitionFiles { partition, from, began, ended, items, changes }];
            self.put(&format!("{span}/items/1/copy.json"), write(&CopyManifest { partitions }));
            self.put(&format!("{span}/changes/{partition}/1"), Bytes::new());
        }
        let marks = (0..count).map(|partition| PartitionMark { partition, through: from });
        let group = GroupManifest { closed: at(through + 1), partitions: marks.collect() };
        self.put(&names::group(1), write(&group));
    }

    /// Files with the changes of the first table in the ten seconds up to each of `ends`.
    fn add_changes(&self, ends: &[u64]) {
        let folder = names::changes(&names::span(&record(0).table_id, 1), 0);
        let place =
            |second: u64| ChangePosition { log_index: second - 10, ..ChangePosition::FIRST };
        for end in ends {
            let entry = entry(at(end - 9), at(*end));
            let file = ChangeFile::new(&folder, place(end - 10), place(*end), entry);
            self.put(&file.entry.path, Bytes::from_static(b"x"));
        }
    }

    fn add_backup(&self, table: u64, cut: u64) {
        self.add_backup_of(record(table), cut, Vec::new());
    }

    /// Puts only the manifest.
    fn add_backup_of(&self, table: TableRecord, cut: u64, items: Vec<FileEntry>) {
        let number: u64 = table.table_id.parse().unwrap();
        let (from, began, ended, changes) = (ChangePosition::FIRST, at(cut), at(cut), Vec::new());
        let backup = BackupManifest {
            backup_arn: "arn".to_owned(),
            backup_name: "b".to_owned(),
            backup_type: "USER".to_owned(),
            created_millis: 1,
            table,
            cut: at(cut),
            size_bytes: 0,
            item_count: 0,
            partitions: vec![PartitionFiles { partition: 0, from, began, ended, items, changes }],
        };
        self.put(&format!("backups/{cut:014}-{number:08x}/backup.json"), write(&backup));
    }

    /// Notes the deletion of a backup as a second store has it.
    fn delete_backup(&self, table: u64, cut: u64) {
        self.put(&format!("deleted/1-{cut:014}-{table:08x}.json"), Bytes::new());
    }

    /// The source and the moment of each table in a restore to `wanted`.
    async fn choices(&self, wanted: Option<u64>) -> Vec<(RestoreSource, Hlc)> {
        let store = find_cluster(self.0.store(), "own").await.unwrap();
        let limit = wanted.map_or(LATEST, at);
        let found = find_tables(&store, limit).await.unwrap().tables;
        let common = wanted.map_or_else(|| common_moment(found.values()), at);
        let choices = found.values().map(|table| match table.choose(common, limit).unwrap() {
            Choice::Archive { cut, .. } => (RestoreSource::Archive, cut),
            Choice::Backup { manifest, .. } => (RestoreSource::Backup, manifest.cut),
        });
        choices.collect()
    }
}

#[tokio::test]
async fn a_table_returns_to_its_newest_state_up_to_the_requested_time() {
    let lost = Lost::new().await;
    lost.add_archives(2, 50);
    // The first table has a backup that is newer than the archives, and the third has no archive.
    for (table, cut) in [(0, 5), (0, 60), (1, 40), (2, 20), (2, 40)] {
        lost.add_backup(table, cut);
    }
    let archive = |cut| (RestoreSource::Archive, at(cut));
    let backup = |cut| (RestoreSource::Backup, at(cut));
    assert_eq!(lost.choices(None).await, [backup(60), archive(50), backup(40)]);
    assert_eq!(lost.choices(Some(30)).await, [archive(30), archive(30), backup(20)]);
    assert_eq!(lost.choices(Some(7)).await, [backup(5), backup(40), backup(20)]);
}

#[tokio::test]
async fn the_copy_of_a_deleted_backup_is_the_last_resort() {
    let lost = Lost::new().await;
    for (table, cut) in [(0, 20), (0, 40), (1, 30)] {
        lost.add_backup(table, cut);
    }
    lost.delete_backup(0, 40);
    lost.delete_backup(1, 30);
    let backup = |cut| (RestoreSource::Backup, at(cut));
    assert_eq!(lost.choices(None).await, [backup(20), backup(30)]);
    let store = find_cluster(lost.0.store(), "own").await.unwrap();
    let found = find_tables(&store, LATEST).await.unwrap().tables;
    let warnings = Vec::from_iter(found.values().flat_map(Found::warnings));
    assert_eq!(warnings, ["Table t0001: only copies of deleted backups are left, such as b"]);
}

#[tokio::test]
async fn only_the_table_with_a_missing_file_returns_to_an_earlier_state() {
    let lost = Lost::new().await;
    lost.add_archives(2, 70);
    lost.add_changes(&[20, 30, 40, 60, 70]);
    lost.add_backup(2, 20);
    lost.add_backup_of(record(2), 40, vec![entry(at(1), at(1))]);
    let archive = |cut| (RestoreSource::Archive, at(cut));
    let backup = |cut| (RestoreSource::Backup, at(cut));
    // From second 31 on, a restore needs the file before the gap, and nothing proves that it does not need the missing one.
    assert_eq!(lost.choices(None).await, [archive(30), archive(70), backup(20)]);
    assert_eq!(lost.choices(Some(45)).await, [archive(30), archive(45), backup(20)]);
    let store = find_cluster(lost.0.store(), "own").await.unwrap();
    let found = find_tables(&store, LATEST).await.unwrap().tables;
    assert_eq!(found["0000"].windows(), [(11_000, 29_000)]);
    let warnings: Vec<String> = found.values().flat_map(Found::warnings).collect();
    let [gap, damaged] = warnings.as_slice() else { panic!("{warnings:?}") };
    assert!(gap.starts_with("Table t0000: its archive has a gap"), "{gap}");
    assert!(
        damaged.contains("t0002") && damaged.contains("backups/00000000000040-00000002/items/1"),
        "{damaged}"
    );

    lost.add_backup(0, 55);
    assert_eq!(lost.choices(None).await[0], backup(55));
    lost.add_changes(&[50]);
    assert_eq!(lost.choices(None).await[0], archive(70));
}

#[tokio::test]
async fn a_damaged_backup_manifest_causes_a_warning_and_the_other_backups_are_used() {
    let lost = Lost::new().await;
    for (table, cut) in [(0, 20), (0, 40), (1, 30)] {
        lost.add_backup(table, cut);
    }
    lost.put("backups/00000000000040-00000000/backup.json", Bytes::from_static(b"{\"form"));
    let backup = |cut| (RestoreSource::Backup, at(cut));
    assert_eq!(lost.choices(None).await, [backup(20), backup(30)]);
    let store = find_cluster(lost.0.store(), "own").await.unwrap();
    let warnings = find_tables(&store, LATEST).await.unwrap().unreadable;
    let [warning] = warnings.as_slice() else { panic!("{warnings:?}") };
    assert!(
        warning.contains("backups/00000000000040-00000000/backup.json is damaged"),
        "{warning}"
    );
}

#[tokio::test]
async fn no_damaged_manifest_stops_the_recovery_of_other_tables() {
    use RestoreSource::{Archive, Backup};
    let span = names::span(&record(0).table_id, 1);
    for (path, expected) in [
        ("cluster.json".to_owned(), [Archive, Archive]),
        ("tables.json".to_owned(), [Archive, Archive]),
        (format!("{span}/table.json"), [Backup, Archive]),
        (format!("{span}/items/1/copy.json"), [Backup, Archive]),
        (names::group(1), [Backup, Backup]),
    ] {
        let lost = Lost::new().await;
        lost.add_archives(2, 50);
        (0..2).for_each(|table| lost.add_backup(table, 20));
        lost.put(&path, Bytes::from_static(b"{\"form"));
        let sources = lost.choices(None).await.into_iter().map(|(source, _)| source);
        assert_eq!(Vec::from_iter(sources), expected, "{path}");
        let store = find_cluster(lost.0.store(), "own").await.unwrap();
        let warnings = find_tables(&store, LATEST).await.unwrap().unreadable;
        let named = warnings.iter().filter(|warning| warning.contains(&path)).count();
        assert_eq!(named, usize::from(path != "cluster.json"), "{path}: {warnings:?}");
    }
}

#[tokio::test]
async fn without_a_list_of_tables_a_name_goes_to_its_youngest_table() {
    let lost = Lost::new().await;
    for (table, created_millis, cut) in [(0, 1, 20), (1, 3, 40), (2, 2, 30)] {
        let table = TableRecord { table_arn: record(0).table_arn, created_millis, ..record(table) };
        lost.add_backup_of(table, cut, Vec::new());
    }
    assert_eq!(lost.choices(None).await, [(RestoreSource::Backup, at(40))]);
    let store = find_cluster(lost.0.store(), "own").await.unwrap();
    assert_eq!(find_tables(&store, LATEST).await.unwrap().unreadable.len(), 2);
}

#[tokio::test]
async fn the_folder_around_a_lost_cluster_may_also_have_the_new_one() {
    let lost = Lost::new().await;
    lost.add_cluster("own");
    let found = find_cluster(lost.0.store(), "own").await.unwrap();
    assert_eq!(found.to_string(), "s3://bucket/prefix/lost");
    lost.add_cluster("other");
    let refusal = format!("{:?}", find_cluster(lost.0.store(), "own").await.unwrap_err());
    assert!(refusal.contains("s3://bucket/prefix/lost, s3://bucket/prefix/other"), "{refusal}");
}

#[tokio::test]
async fn the_newest_list_of_a_store_that_cannot_replace_files_counts() {
    let server = MockS3::start(&[Quirk::NoReplace, Quirk::NoDelete]).await;
    for name in ["old", "new"] {
        let table = TableName { table_name: name.to_owned(), table_id: name.to_owned() };
        let list = write(&TablesManifest {
            tables: vec![table],
            master_key_id: None,
            encrypted_since_millis: None,
        });
        put_table_list(&server.store(), &FileKey::default(), list).await.unwrap();
    }
    let found = find_tables(&server.store(), LATEST).await.unwrap().tables;
    assert_eq!(found.keys().collect::<Vec<_>>(), ["new"]);
}

/// `STATOR_RECOVERED_TABLES` is the number of tables.
#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn the_work_of_the_store_grows_in_step_with_the_number_of_tables() {
    let count = std::env::var("STATOR_RECOVERED_TABLES").map_or(200, |text| text.parse().unwrap());
    let lost = Lost::new().await;
    lost.add_archives(count, 50);
    (0..count).for_each(|table| lost.add_backup(table, 20));
    let count = usize::try_from(count).unwrap();
    assert_eq!(lost.choices(None).await, vec![(RestoreSource::Archive, at(50)); count]);
    let work = lost.0.work();
    let Work { requests, listed_entries, read_bytes } = work;
    // The listings of tables and of backups have a page for each 1,000 entries.
    let further_pages = 2 * (count.div_ceil(1_000) - 1);
    // The tables that are read first each read the file of the group, and their own manifest again.
    assert!(requests <= 11 * count + further_pages + 2 * READ_AT_ONCE + 10, "{work:?}");
    assert!(listed_entries <= 6 * count + 10, "{work:?}");
    assert!(read_bytes <= 5_000 * count, "{work:?}");
}
