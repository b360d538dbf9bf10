//! Backups, recovery to past seconds and restores, with the folder that `dev` uses as its store.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use http::StatusCode;
use serde_json::{Value, json};
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_kit::task::TaskOwner;
use tokio::time::{Duration, Instant, sleep};

use crate::harness::{Client, dev, eventually, pk};

/// Pairs of items that change together.
const PAIRS: u32 = 20;

/// Creates the table `orders` with an index of each kind.
async fn create_orders(client: &Client, port: u16) {
    let key = |hash: &str, range: &str| json!([{"AttributeName": hash, "KeyType": "HASH"}, {"AttributeName": range, "KeyType": "RANGE"}]);
    let index = |name: &str, hash: &str, range: &str| json!({"IndexName": name, "KeySchema": key(hash, range), "Projection": {"ProjectionType": "ALL"}});
    let create = json!({
        "TableName": "orders", "BillingMode": "PAY_PER_REQUEST", "KeySchema": key("pk", "sk"),
        "AttributeDefinitions": [
            {"AttributeName": "pk", "AttributeType": "S"}, {"AttributeName": "sk", "AttributeType": "S"},
            {"AttributeName": "hits", "AttributeType": "N"}, {"AttributeName": "g", "AttributeType": "S"},
        ],
        "LocalSecondaryIndexes": [index("local", "pk", "hits")],
        "GlobalSecondaryIndexes": [index("global", "g", "hits")],
        "Tags": [{"Key": "team", "Value": "x"}],
    });
    client.call(port, "CreateTable", create).await;
}

fn key(pair: u32, half: &str) -> Value {
    json!({"pk": {"S": pair.to_string()}, "sk": {"S": half}})
}

/// Adds one to both items of a pair, in one transaction.
async fn hit_pair(client: &Client, port: u16, pair: u32) -> Option<StatusCode> {
    let hit = |half| {
        json!({"Update": {
            "TableName": "orders", "Key": key(pair, half),
            "UpdateExpression": "ADD hits :one SET g = :g",
            "ExpressionAttributeValues": {":one": {"N": "1"}, ":g": {"S": "all"}},
        }})
    };
    let body = json!({"TransactItems": [hit("a"), hit("b")]});
    Some(client.try_call(port, "TransactWriteItems", &body).await?.0)
}

/// Changes pairs all the time, until the flag is cleared.
fn keep_writing(client: &Arc<Client>, port: u16, tasks: &TaskOwner) -> Arc<AtomicBool> {
    let goes_on = Arc::new(AtomicBool::new(true));
    for worker in 0..4 {
        let (client, goes_on) = (Arc::clone(client), Arc::clone(&goes_on));
        tasks.spawn("writer", async move {
            let mut pair = worker;
            while goes_on.load(Ordering::Relaxed) {
                let _status = hit_pair(&client, port, pair % PAIRS).await;
                pair += 4;
            }
        });
    }
    goes_on
}

/// Waits until a backup is there. It may begin anew, but not fail.
pub(crate) async fn wait_for_backup(client: &Client, port: u16, arn: &Value) {
    eventually("backed up", || async {
        let described = client.call(port, "DescribeBackup", json!({"BackupArn": arn})).await;
        described["BackupDescription"]["BackupDetails"]["BackupStatus"] == "AVAILABLE"
    })
    .await;
}

pub(crate) async fn back_up(client: &Client, port: u16, table: &str) -> Value {
    let create = json!({"TableName": table, "BackupName": "nightly"});
    let mut answer = Value::Null;
    // Right after its start a node does not know its store yet.
    let deadline = Instant::now() + Duration::from_secs(10);
    while answer["BackupDetails"].is_null() {
        assert!(Instant::now() < deadline, "{answer}");
        answer = client.try_call(port, "CreateBackup", &create).await.unwrap().1;
    }
    answer["BackupDetails"]["BackupArn"].take()
}

pub(crate) async fn wait_active(client: &Client, port: u16, table: &str) -> Value {
    let describe = json!({"TableName": table});
    eventually("restored", || async {
        let described = client.call(port, "DescribeTable", describe.clone()).await;
        described["Table"]["TableStatus"] == "ACTIVE"
    })
    .await;
    client.call(port, "DescribeTable", describe.clone()).await["Table"].take()
}

pub(crate) async fn restore(client: &Client, port: u16, arn: &Value, table: &str) -> Value {
    let restore = json!({"BackupArn": arn, "TargetTableName": table});
    let restored = client.call(port, "RestoreTableFromBackup", restore).await;
    assert_eq!(restored["TableDescription"]["TableStatus"], "CREATING");
    assert_eq!(restored["TableDescription"]["RestoreSummary"]["SourceBackupArn"], *arn);
    wait_active(client, port, table).await
}

async fn items(client: &Client, port: u16, table: &str, index: Option<&str>) -> Vec<Value> {
    let mut scan = json!({"TableName": table});
    match index {
        Some(index) => scan["IndexName"] = json!(index),
        None => scan["ConsistentRead"] = json!(true),
    }
    let mut answer = client.call(port, "Scan", scan).await;
    serde_json::from_value(answer["Items"].take()).unwrap()
}

/// Checks that both items of each pair are the same, and returns the sum of all hits.
fn sum_of_pairs(items: &[Value]) -> u64 {
    let hits = |item: &Value| item["hits"]["N"].as_str().unwrap().parse::<u64>().unwrap();
    let half = |half| {
        let of_half = items.iter().filter(move |item| item["sk"]["S"] == half);
        let mut of_half: Vec<_> =
            of_half.map(|item| (item["pk"]["S"].to_string(), hits(item))).collect();
        of_half.sort();
        of_half
    };
    assert_eq!(half("a"), half("b"));
    items.iter().map(hits).sum()
}

#[tokio::test]
async fn a_backup_is_one_moment_of_a_table_that_is_being_written() {
    let (_dir, node, client) = dev().await;
    let port = node.api;
    create_orders(&client, port).await;
    for pair in 0..PAIRS {
        assert_eq!(hit_pair(&client, port, pair).await, Some(StatusCode::OK));
    }
    let tasks = TaskOwner::new("test");
    let goes_on = keep_writing(&client, port, &tasks);
    let before = sum_of_pairs(&items(&client, port, "orders", None).await);
    let arn = back_up(&client, port, "orders").await;
    wait_for_backup(&client, port, &arn).await;
    let restored = restore(&client, port, &arn, "again").await;
    goes_on.store(false, Ordering::Relaxed);
    assert!(restored.get("RestoreSummary").is_none(), "{restored}");
    let whole = items(&client, port, "again", None).await;
    assert_eq!(whole.len(), 2 * PAIRS as usize);
    assert!(sum_of_pairs(&whole) >= before);
    // Each index has the same items.
    for index in ["local", "global"] {
        let mut of_index = items(&client, port, "again", Some(index)).await;
        let mut of_table = whole.clone();
        for items in [&mut of_index, &mut of_table] {
            items.sort_by_key(ToString::to_string);
        }
        assert_eq!(of_index, of_table, "{index}");
    }
    // Tags do not come back, and the new table takes writes.
    let tags = json!({"ResourceArn": restored["TableArn"]});
    assert_eq!(client.call(port, "ListTagsOfResource", tags).await["Tags"], json!([]));
    client.put_item(port, "again", &key(99, "a")).await;

    let listed = client.call(port, "ListBackups", json!({"TableName": "orders"})).await;
    assert_eq!(listed["BackupSummaries"].as_array().unwrap().len(), 1);
    let deleted = client.call(port, "DeleteBackup", json!({"BackupArn": arn})).await;
    assert_eq!(deleted["BackupDescription"]["BackupDetails"]["BackupStatus"], "DELETED");
    let gone = client.refused(port, "DescribeBackup", json!({"BackupArn": arn})).await;
    assert_eq!(gone, "BackupNotFoundException");
}

#[tokio::test]
async fn a_difference_between_a_restored_table_and_its_files_is_found() {
    let (_dir, node, client) = dev().await;
    let port = node.api;
    create_orders(&client, port).await;
    for pair in 0..PAIRS {
        assert_eq!(hit_pair(&client, port, pair).await, Some(StatusCode::OK));
    }
    let arn = back_up(&client, port, "orders").await;
    wait_for_backup(&client, port, &arn).await;
    let status = client.admin(port, "GET", "/v1/cluster").await.unwrap();
    let store = &status["backupStore"];
    assert!(
        store["location"].is_string() && store["problem"].is_null() && store["warnings"].is_null(),
        "{store}"
    );

    let ask = |table: &str, more: &str| {
        let (client, path) = (Arc::clone(&client), format!("/v1/restored?table={table}{more}"));
        async move { client.try_admin(port, "GET", &path).await.unwrap() }
    };
    assert_eq!(ask("orders", "").await.0, StatusCode::NOT_FOUND);
    for is_spoilt in [false, true] {
        restore(&client, port, &arn, "again").await;
        let (_, restored) = ask("again", "").await;
        assert_eq!(
            (&restored["state"], &restored["files"]["items"]),
            (&json!("DONE"), &json!(2 * PAIRS))
        );
        assert_eq!(restored["table"], Value::Null, "nobody has asked for it");
        if is_spoilt {
            // Number and size of the items stay.
            let mut item = key(7, "a");
            item["hits"] = json!({"N": "2"});
            item["g"] = json!({"S": "all"});
            client.put_item(port, "again", &item).await;
        }
        eventually("compared", || async {
            let (status, answer) = ask("again", "&compare=true").await;
            assert_eq!(status, StatusCode::OK, "{answer}");
            assert!(answer["state"] != "FAILED", "{answer}");
            answer["state"] == "DONE"
        })
        .await;
        let (_, compared) = ask("again", "&compare=true").await;
        let (files, table) = (&compared["files"], &compared["table"]);
        assert_eq!((&files["items"], &files["sizeBytes"]), (&table["items"], &table["sizeBytes"]));
        assert_eq!(files["checksum"] == table["checksum"], !is_spoilt, "{compared}");
        client.call(port, "DeleteTable", json!({"TableName": "again"})).await;
        eventually("forgotten", || async { ask("again", "").await.0 == StatusCode::NOT_FOUND })
            .await;
    }
}

/// Milliseconds since 1970.
fn now_millis() -> u64 {
    let now = SystemWallClock.now().duration_since(std::time::UNIX_EPOCH).unwrap();
    u64::try_from(now.as_millis()).unwrap()
}

/// Waits for the next whole second, and returns it.
async fn next_second() -> u64 {
    let now = now_millis();
    sleep(Duration::from_millis(1_001 - now % 1_000)).await;
    now_millis() / 1_000
}

pub(crate) async fn switch_recovery(client: &Client, port: u16, on: bool) -> Value {
    let update = json!({
        "TableName": "orders",
        "PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": on},
    });
    let deadline = Instant::now() + Duration::from_secs(10);
    loop {
        let (status, mut answer) =
            client.try_call(port, "UpdateContinuousBackups", &update).await.unwrap();
        if status == StatusCode::OK {
            return answer["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"].take();
        }
        assert!(Instant::now() < deadline, "{answer}");
    }
}

#[tokio::test]
async fn a_table_returns_to_the_second_between_two_writes() {
    let (_dir, node, client) = dev().await;
    let port = node.api;
    client.create_table(port, "orders").await;
    let put = |name: &'static str, value: &'static str| {
        let item = json!({"pk": {"S": name}, "v": {"S": value}});
        let client = Arc::clone(&client);
        async move { client.put_item(port, "orders", &item).await }
    };
    put("old", "0").await;
    put("gone", "0").await;
    let window = switch_recovery(&client, port, true).await;
    assert!(window["EarliestRestorableDateTime"].is_number(), "{window}");
    put("changed", "1").await;
    // The earliest time may be the second that has just begun. A restore has everything of its second, so one passes without a write.
    next_second().await;
    let time = next_second().await;
    next_second().await;
    put("changed", "2").await;
    put("new", "2").await;
    client.delete_item(port, "orders", &pk("gone")).await;

    let to = |time: Value, table: &str| json!({"SourceTableName": "orders", "TargetTableName": table, "RestoreDateTime": time});
    let restored = client.call(port, "RestoreTableToPointInTime", to(json!(time), "then")).await;
    assert_eq!(
        restored["TableDescription"]["RestoreSummary"]["RestoreDateTime"],
        json!(time as f64)
    );
    wait_active(&client, port, "then").await;
    let mut values: Vec<String> = items(&client, port, "then", None)
        .await
        .iter()
        .map(|item| format!("{}{}", item["pk"]["S"], item["v"]["S"]))
        .collect();
    values.sort();
    assert_eq!(values, [r#""changed""1""#, r#""gone""0""#, r#""old""0""#]);

    for wrong in [json!(time - 1_000), json!(time + 1_000)] {
        let refused = client.refused(port, "RestoreTableToPointInTime", to(wrong, "other")).await;
        assert_eq!(refused, "InvalidRestoreTimeException");
    }
    assert_eq!(
        client.refused(port, "RestoreTableToPointInTime", to(json!(time), "then")).await,
        "TableAlreadyExistsException"
    );

    // The last backup of a deleted table.
    client.call(port, "DeleteTable", json!({"TableName": "orders"})).await;
    let list = json!({"BackupType": "SYSTEM"});
    let listed = client.call(port, "ListBackups", list).await;
    let last = &listed["BackupSummaries"][0];
    assert_eq!(last["BackupName"], "orders$DeletedTableBackup");
    wait_for_backup(&client, port, &last["BackupArn"]).await;
    restore(&client, port, &last["BackupArn"], "back").await;
    assert_eq!(client.count_items(port, "back").await, 3);
}

#[tokio::test]
async fn recovery_that_is_switched_off_is_noted_for_deletion() {
    let (dir, node, client) = dev().await;
    client.create_table(node.api, "orders").await;
    switch_recovery(&client, node.api, true).await;
    let off = switch_recovery(&client, node.api, false).await;
    assert_eq!(off, json!({"PointInTimeRecoveryStatus": "DISABLED"}));
    let store = dir.path().join("backups");
    eventually("noted", || async { find_file(&store, "deleted.json").is_some() }).await;
    let found = format!("/v1/recoverable?location=file://{}", store.display());
    let found = client.admin(node.api, "GET", &found).await.unwrap();
    assert_eq!(found["tables"][0]["latestRestorableDateTime"], Value::Null, "{found}");
    let restore = json!({
        "SourceTableName": "orders", "TargetTableName": "then", "UseLatestRestorableTime": true,
    });
    let refused = client.refused(node.api, "RestoreTableToPointInTime", restore).await;
    assert_eq!(refused, "PointInTimeRecoveryUnavailableException");
}

/// Fills the table `orders` with items of some size.
async fn fill(client: &Client, port: u16, count: u32) {
    client.create_table(port, "orders").await;
    let text = "x".repeat(10_000);
    for first in (0..count).step_by(25) {
        let puts: Vec<Value> = (first..first + 25)
            .map(|number| {
                json!({"PutRequest": {"Item": {"pk": {"S": number.to_string()}, "x": {"S": text}}}})
            })
            .collect();
        let answer =
            client.call(port, "BatchWriteItem", json!({"RequestItems": {"orders": puts}})).await;
        assert_eq!(answer["UnprocessedItems"], json!({}));
    }
}

/// The number of items on all pages.
async fn count_all(client: &Client, port: u16, table: &str) -> u64 {
    let mut scan = json!({"TableName": table, "Select": "COUNT"});
    let mut count = 0;
    loop {
        let mut page = client.call(port, "Scan", scan.clone()).await;
        count += page["Count"].as_u64().unwrap();
        if page["LastEvaluatedKey"].is_null() {
            return count;
        }
        scan["ExclusiveStartKey"] = page["LastEvaluatedKey"].take();
    }
}

#[tokio::test]
async fn a_backup_and_a_restore_go_on_after_a_crash() {
    let (_dir, mut node, client) = dev().await;
    fill(&client, node.api, 1_000).await;
    let arn = back_up(&client, node.api, "orders").await;
    node.kill();
    node.start();
    node.wait_ready(&client).await;
    wait_for_backup(&client, node.api, &arn).await;
    let order = json!({"BackupArn": arn, "TargetTableName": "again"});
    client.call(node.api, "RestoreTableFromBackup", order).await;
    node.kill();
    node.start();
    node.wait_ready(&client).await;
    wait_active(&client, node.api, "again").await;
    assert_eq!(count_all(&client, node.api, "again").await, 1_000);
}

#[tokio::test]
async fn a_store_that_is_away_delays_a_backup_and_no_client() {
    let (dir, node, client) = dev().await;
    client.create_table(node.api, "orders").await;
    client.put_item(node.api, "orders", &pk("a")).await;
    let first = back_up(&client, node.api, "orders").await;
    wait_for_backup(&client, node.api, &first).await;
    let (here, away) = (dir.path().join("backups"), dir.path().join("elsewhere"));
    std::fs::rename(&here, &away).unwrap();
    std::fs::write(&here, "no folder").unwrap();
    let arn = back_up(&client, node.api, "orders").await;
    client.put_item(node.api, "orders", &pk("b")).await;
    sleep(Duration::from_secs(1)).await;
    let described = client.call(node.api, "DescribeBackup", json!({"BackupArn": arn})).await;
    assert_eq!(described["BackupDescription"]["BackupDetails"]["BackupStatus"], "CREATING");
    std::fs::remove_file(&here).unwrap();
    std::fs::rename(&away, &here).unwrap();
    wait_for_backup(&client, node.api, &arn).await;
    restore(&client, node.api, &arn, "again").await;
    assert_eq!(client.count_items(node.api, "again").await, 2);
}

#[tokio::test]
async fn a_damaged_file_is_named_and_nothing_half_restored_stays() {
    let (dir, node, client) = dev().await;
    fill(&client, node.api, 100).await;
    let arn = back_up(&client, node.api, "orders").await;
    wait_for_backup(&client, node.api, &arn).await;
    let damaged = damage_one(&dir.path().join("backups")).expect("there are items");
    let order = json!({"BackupArn": arn, "TargetTableName": "again"});
    client.call(node.api, "RestoreTableFromBackup", order).await;
    let describe = json!({"TableName": "again"});
    eventually("refused", || async {
        let (_, answer) = client.try_call(node.api, "DescribeTable", &describe).await.unwrap();
        answer["message"]
            .as_str()
            .is_some_and(|text| text.contains(&damaged) && text.contains("damaged"))
    })
    .await;
    // The name is free.
    client.create_table(node.api, "again").await;
}

/// Changes a byte in the middle of a file of items. Returns the end of its path.
fn damage_one(path: &Path) -> Option<String> {
    for entry in std::fs::read_dir(path).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            if let Some(found) = damage_one(&path) {
                return Some(found);
            }
        } else if path.components().any(|part| part.as_os_str() == "items")
            && path.extension().is_some_and(|ending| ending == "gz")
        {
            let mut body = std::fs::read(&path).unwrap();
            let middle = body.len() / 2;
            body[middle] ^= 1;
            std::fs::write(&path, body).unwrap();
            return Some(path.file_name().unwrap().to_string_lossy().into_owned());
        }
    }
    None
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn a_new_cluster_gets_all_tables_of_a_lost_one() {
    let (lost_dir, mut lost, client) = dev().await;
    create_orders(&client, lost.api).await;
    client.put_item(lost.api, "orders", &key(1, "a")).await;
    switch_recovery(&client, lost.api, true).await;
    for table in ["saved", "unsaved", "deleted"] {
        client.create_table(lost.api, table).await;
        client.put_item(lost.api, table, &pk(table)).await;
    }
    for table in ["saved", "deleted"] {
        let arn = back_up(&client, lost.api, table).await;
        wait_for_backup(&client, lost.api, &arn).await;
    }
    client.call(lost.api, "DeleteTable", json!({"TableName": "deleted"})).await;
    let store = lost_dir.path().join("backups");
    eventually("listed", || async {
        let listed = find_file(&store, "tables.json").unwrap_or_default();
        listed.contains("unsaved") && !listed.contains("deleted")
    })
    .await;
    eventually("restorable", || async {
        let orders = json!({"TableName": "orders"});
        let window = client.call(lost.api, "DescribeContinuousBackups", orders).await;
        let window = &window["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"];
        window["LatestRestorableDateTime"].is_number()
    })
    .await;
    lost.kill();

    let (_dir, node, client) = dev().await;
    let location = format!("file://{}", store.display());
    let path = format!("/v1/recoverable?location={location}");
    let found = client.admin(node.api, "GET", &path).await.unwrap();
    let names: Vec<&Value> =
        found["tables"].as_array().unwrap().iter().map(|table| &table["tableName"]).collect();
    assert_eq!(names, ["orders", "saved", "unsaved"]);
    let order = json!({"location": location});
    let restored = client.post_admin(node.api, "/v1/restore-cluster", &order).await;
    let sources: Vec<&Value> =
        restored["tables"].as_array().unwrap().iter().map(|table| &table["source"]).collect();
    assert_eq!(sources, ["Archive", "Backup", "Nothing"], "{restored}");
    let orders = wait_active(&client, node.api, "orders").await;
    assert_eq!(orders["GlobalSecondaryIndexes"][0]["IndexStatus"], "ACTIVE");
    assert_eq!(client.count_items(node.api, "orders").await, 1);
    let tags = json!({"ResourceArn": orders["TableArn"]});
    let tags = client.call(node.api, "ListTagsOfResource", tags).await;
    assert_eq!(tags["Tags"], json!([{"Key": "team", "Value": "x"}]));
    let recovery = json!({"TableName": "orders"});
    let recovery = client.call(node.api, "DescribeContinuousBackups", recovery).await;
    let recovery = &recovery["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"];
    assert_eq!(recovery["PointInTimeRecoveryStatus"], "ENABLED");
    wait_active(&client, node.api, "saved").await;
    assert_eq!(client.count_items(node.api, "saved").await, 1);
}

/// The text of a file with this name below `path`.
fn find_file(path: &Path, name: &str) -> Option<String> {
    std::fs::read_dir(path).ok()?.find_map(|entry| {
        let path = entry.ok()?.path();
        match path.is_dir() {
            true => find_file(&path, name),
            false if path.ends_with(name) => std::fs::read_to_string(path).ok(),
            false => None,
        }
    })
}
