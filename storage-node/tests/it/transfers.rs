//! Exports, imports and bulk puts, with the folder that `dev` uses as its store. A bucket is a folder in it.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use http::StatusCode;
use serde_json::{Value, json};
use tokio::time::{Duration, Instant};

use crate::harness::{Client, Process, dev, eventually};

/// Writes a file into a bucket.
fn put_file(dir: &Path, key: &str, body: impl AsRef<[u8]>) {
    let path = dir.join("backups/bucket").join(key);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, body).unwrap();
}

/// All files below a folder by their paths, unpacked.
fn files_in(folder: &Path) -> BTreeMap<PathBuf, String> {
    let mut files = BTreeMap::new();
    let Ok(entries) = std::fs::read_dir(folder) else { return files };
    for entry in entries {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(files_in(&path));
            continue;
        }
        let bytes = std::fs::read(&path).unwrap();
        let mut text = String::new();
        match bytes.starts_with(&[0x1f, 0x8b]) {
            true => GzDecoder::new(&*bytes).read_to_string(&mut text).unwrap(),
            false => (&*bytes).read_to_string(&mut text).unwrap(),
        };
        files.insert(path, text);
    }
    files
}

/// Repeats a request while the node finds out whether it has a store. Right after a start it does not know.
async fn begin(client: &Client, port: u16, operation: &str, body: &Value) -> Value {
    let deadline = Instant::now() + Duration::from_secs(10);
    loop {
        let (status, answer) = client.try_call(port, operation, body).await.unwrap();
        if status == StatusCode::OK {
            return answer;
        }
        assert!(Instant::now() < deadline, "{operation}: {answer}");
    }
}

/// Waits until an export, an import or a bulk put has ended, and returns its description.
async fn ended(client: &Client, port: u16, operation: &str, arn: (&str, &Value)) -> Value {
    let describe = json!({arn.0: arn.1});
    let described = || async {
        let answer = client.call(port, operation, describe.clone()).await;
        answer.as_object().unwrap().values().next().unwrap().clone()
    };
    let status = |described: &Value| {
        let names = ["ExportStatus", "ImportStatus", "BulkOperationStatus"];
        names.iter().find_map(|name| described[name].as_str().map(str::to_owned)).unwrap()
    };
    eventually("ended", || async {
        !["IN_PROGRESS", "CANCELLING"].contains(&&*status(&described().await))
    })
    .await;
    described().await
}

fn import(table: &str, prefix: &str, format: &str) -> Value {
    json!({
        "S3BucketSource": {"S3Bucket": "bucket", "S3KeyPrefix": prefix},
        "InputFormat": format,
        "TableCreationParameters": {
            "TableName": table,
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
            "AttributeDefinitions": [
                {"AttributeName": "pk", "AttributeType": "S"}, {"AttributeName": "g", "AttributeType": "S"},
            ],
            "GlobalSecondaryIndexes": [{
                "IndexName": "global", "Projection": {"ProjectionType": "ALL"},
                "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
            }],
            "BillingMode": "PAY_PER_REQUEST",
        },
    })
}

async fn imported(client: &Client, port: u16, request: &Value) -> Value {
    let begun = begin(client, port, "ImportTable", request).await;
    let begun = &begun["ImportTableDescription"];
    assert_eq!(begun["ImportStatus"], "IN_PROGRESS");
    ended(client, port, "DescribeImport", ("ImportArn", &begun["ImportArn"])).await
}

fn counts(described: &Value) -> [u64; 3] {
    ["ProcessedItemCount", "ImportedItemCount", "ErrorCount"]
        .map(|name| described[name].as_u64().unwrap())
}

async fn items(client: &Client, port: u16, table: &str, index: Option<&str>) -> Vec<String> {
    let mut scan = json!({"TableName": table});
    if let Some(index) = index {
        scan["IndexName"] = json!(index);
    }
    let answer = client.call(port, "Scan", scan).await;
    let mut items: Vec<String> =
        answer["Items"].as_array().unwrap().iter().map(ToString::to_string).collect();
    items.sort();
    items
}

fn item(name: impl ToString) -> Value {
    json!({"pk": {"S": name.to_string()}, "g": {"S": "all"}, "tags": {"SS": ["a", "b"]}})
}

#[tokio::test]
async fn what_was_exported_can_be_imported() {
    let (dir, node, client) = dev().await;
    let port = node.api;
    let arn = client.create_table(port, "orders").await["TableDescription"]["TableArn"].take();
    for number in 0..20 {
        client.put_item(port, "orders", &item(number)).await;
    }
    let update = json!({
        "TableName": "orders",
        "PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": true},
    });
    begin(&client, port, "UpdateContinuousBackups", &update).await;
    for format in ["DYNAMODB_JSON", "ION"] {
        let export = json!({
            "TableArn": arn, "S3Bucket": "bucket", "S3Prefix": "out", "ExportFormat": format,
        });
        let begun = begin(&client, port, "ExportTableToPointInTime", &export).await;
        let begun = &begun["ExportDescription"];
        assert_eq!(begun["ExportStatus"], "IN_PROGRESS");
        // The export has what there was at its request.
        client.put_item(port, "orders", &item(format!("after {format}"))).await;
        let done = ended(&client, port, "DescribeExport", ("ExportArn", &begun["ExportArn"])).await;
        assert_eq!(done["ExportStatus"], "COMPLETED", "{done}");
        let manifest = done["ExportManifest"].as_str().unwrap();
        let files = files_in(&dir.path().join("backups/bucket"));
        let summary = &files[&dir.path().join("backups/bucket").join(manifest)];
        let summary: Value = serde_json::from_str(summary).unwrap();
        assert_eq!(summary["itemCount"], done["ItemCount"]);
        assert_eq!(summary["exportArn"], done["ExportArn"]);

        let folder = manifest.replace("manifest-summary.json", "data/");
        let table = format!("again-{format}").to_lowercase();
        let mut request = import(&table, &folder, format);
        request["InputCompressionType"] = json!("GZIP");
        let described = imported(&client, port, &request).await;
        assert_eq!(described["ImportStatus"], "COMPLETED", "{described}");
        let count = done["ItemCount"].as_u64().unwrap();
        assert_eq!(counts(&described), [count, count, 0]);
        let again = items(&client, port, &table, None).await;
        assert_eq!(again.len() as u64, count);
        assert_eq!(items(&client, port, &table, Some("global")).await, again);
        assert!(!again.iter().any(|item| item.contains(&format!("after {format}"))));
    }
    let list = json!({"TableArn": arn});
    let listed = client.call(port, "ListExports", list).await;
    assert_eq!(listed["ExportSummaries"].as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn bad_rows_are_listed_and_hide_no_good_ones() {
    let (dir, node, client) = dev().await;
    put_file(dir.path(), "in/a.csv", "pk;name\na;Ann\n;nobody\nb;Bob\n");
    put_file(dir.path(), "in/b.csv", "pk;name\nc;Cy\n");
    put_file(dir.path(), "other", "pk\nx\n");
    let described = imported(&client, node.api, &import("people", "in/", "CSV")).await;
    assert_eq!(described["ImportStatus"], "FAILED");
    assert_eq!(described["FailureCode"], "ItemValidationError");
    assert_eq!(counts(&described), [4, 3, 1]);
    let names = items(&client, node.api, "people", None).await;
    assert_eq!(names.len(), 3);
    // The description says where the list is.
    let list = described["CloudWatchLogGroupArn"].as_str().unwrap();
    let list = files_in(Path::new(list.strip_prefix("file://").unwrap()));
    let line: Value = serde_json::from_str(list.values().next().unwrap()).unwrap();
    assert_eq!(line["itemS3Pointer"]["key"], "in/a.csv");
    assert_eq!(line["itemS3Pointer"]["line"], 3);
    assert_eq!(line["importArn"], described["ImportArn"]);
    eventually("counted", || async {
        let (_, metrics) = client.get(node.ops, "/metrics").await.unwrap();
        let counted = [
            r#"stator_transfers_total{kind="import",result="failed"} 1"#,
            r#"stator_transferred_items_total{kind="import",result="ok"} 3"#,
            r#"stator_transferred_items_total{kind="import",result="failed"} 1"#,
        ];
        counted.iter().all(|line| metrics.contains(line))
    })
    .await;
}

#[tokio::test]
async fn an_import_in_vain_leaves_its_name_free() {
    let (dir, node, client) = dev().await;
    put_file(dir.path(), "sheet.csv", "name;age\nAnn;7\n");
    for (prefix, code) in [("sheet.csv", "ValidationException"), ("nothing", "S3NoSuchKey")] {
        let described = imported(&client, node.api, &import("people", prefix, "CSV")).await;
        assert_eq!(described["ImportStatus"], "FAILED", "{described}");
        assert_eq!(described["FailureCode"], code, "{described}");
        eventually("removed", || async {
            let describe = json!({"TableName": "people"});
            client.try_call(node.api, "DescribeTable", &describe).await.unwrap().0 != StatusCode::OK
        })
        .await;
    }
    let folders = std::fs::read_dir(dir.path().join("backups")).unwrap();
    let cluster = folders.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let cluster = cluster.into_iter().find(|name| name != "bucket").unwrap();
    let mut request = import("people", "", "CSV");
    request["S3BucketSource"]["S3Bucket"] = json!(cluster);
    assert_eq!(client.refused(node.api, "ImportTable", request).await, "ValidationException");
}

fn bulk_put(prefix: &str) -> Value {
    json!({
        "TableName": "orders",
        "InputS3Configuration": {"S3Bucket": "bucket", "S3KeyPrefix": prefix, "InputFormat": "DYNAMODB_JSON"},
        "OutputS3Configuration": {
            "S3Bucket": "bucket", "S3KeyPrefix": "report", "OutputType": ["ERROR", "CONDITION_CHECK_FAILURE"],
        },
    })
}

async fn start_bulk_put(client: &Client, port: u16, request: &Value) -> Value {
    let begun = begin(client, port, "StartBulkPutItems", request).await;
    begun["BulkOperationDescription"]["BulkOperationArn"].clone()
}

async fn bulk_put_ended(client: &Client, port: u16, arn: &Value) -> Value {
    ended(client, port, "DescribeBulkOperation", ("BulkOperationArn", arn)).await
}

#[tokio::test]
async fn a_bulk_put_holds_to_the_conditions_of_its_records_and_reports_the_others() {
    let (dir, node, client) = dev().await;
    client.create_table(node.api, "orders").await;
    client.put_item(node.api, "orders", &json!({"pk": {"S": "old"}, "v": {"N": "1"}})).await;
    let record = |name: &str, condition: &str| {
        format!(r#"{{"Item":{{"pk":{{"S":"{name}"}},"v":{{"N":"2"}}}}{condition}}}"#) + "\n"
    };
    let is_new = r#","ConditionExpression":"attribute_not_exists(pk)""#;
    let file = [record("old", is_new), record("new", is_new), record("", ""), record("free", "")];
    put_file(dir.path(), "in/a", file.concat());
    let arn = start_bulk_put(&client, node.api, &bulk_put("in/")).await;
    let done = bulk_put_ended(&client, node.api, &arn).await;
    assert_eq!(done["BulkOperationStatus"], "COMPLETED_WITH_ERRORS", "{done}");
    assert_eq!((&done["ProcessedItemCount"], &done["FailedItemCount"]), (&json!(4), &json!(1)));
    assert_eq!(done["ProcessedInputBytes"], done["TotalInputBytes"]);
    let found = items(&client, node.api, "orders", None).await;
    let has = |name: &str, v: &str| {
        found.iter().any(|item| {
            let item: Value = serde_json::from_str(item).unwrap();
            item["pk"]["S"] == name && item["v"]["N"] == v
        })
    };
    assert!(
        found.len() == 3 && has("old", "1") && has("new", "2") && has("free", "2"),
        "{found:?}"
    );
    let reports = files_in(&dir.path().join("backups/bucket/report"));
    let report = |kind: &str| {
        let mut of_kind = reports.iter().filter(|(path, _)| path.to_str().unwrap().contains(kind));
        of_kind.next().unwrap().1.clone()
    };
    let unfulfilled: Value = serde_json::from_str(&report("condition-check-failures")).unwrap();
    assert_eq!(unfulfilled["oldImage"]["v"]["N"], "1");
    assert_eq!(unfulfilled["itemLocation"]["itemIndex"], 0);
    let refused: Value = serde_json::from_str(&report("errors")).unwrap();
    assert_eq!(refused["itemLocation"]["itemIndex"], 2);
    let manifest: Value = serde_json::from_str(&report("manifest-files.json")).unwrap();
    assert_eq!(manifest["fileProcessingStatus"], "FULLY_PROCESSED");
    assert_eq!(manifest["processedRanges"], json!([[0, 3]]));
}

/// Kills the node and starts it again.
async fn crash(node: &mut Process, client: &Client) {
    node.kill();
    node.start();
    node.wait_ready(client).await;
}

#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn a_bulk_put_goes_on_after_a_crash_and_ends_when_it_is_cancelled() {
    const RECORDS: u32 = 9_000;
    let (dir, mut node, client) = dev().await;
    client.create_table(node.api, "orders").await;
    let line = |number| json!({"Item": item(number)}).to_string() + "\n";
    put_file(dir.path(), "in/a", (0..RECORDS).map(line).collect::<String>());
    let mut request = bulk_put("in/");
    request["MaxWriteRequestUnits"] = json!(1_024);
    let arn = start_bulk_put(&client, node.api, &request).await;
    let port = node.api;
    eventually("some are noted", || async {
        let describe = json!({"BulkOperationArn": arn});
        let answer = client.call(port, "DescribeBulkOperation", describe).await;
        answer["BulkOperationDescription"]["ProcessedItemCount"].as_u64().unwrap() > 0
    })
    .await;
    crash(&mut node, &client).await;
    let done = bulk_put_ended(&client, port, &arn).await;
    assert_eq!(done["BulkOperationStatus"], "COMPLETED", "{done}");
    assert_eq!(done["ProcessedItemCount"], RECORDS);
    // Only what was not noted is written twice.
    let written = done["BulkOperationUsage"][0]["Table"]["BulkPutBytes"].as_u64().unwrap();
    assert_eq!(written, u64::from(RECORDS) * 1_024);

    let arn = start_bulk_put(&client, port, &request).await;
    let cancelled = json!({"BulkOperationArn": arn});
    let answer = client.call(port, "CancelBulkOperation", cancelled).await;
    assert_eq!(answer["BulkOperationStatus"], "CANCELLING");
    let done = bulk_put_ended(&client, port, &arn).await;
    assert_eq!(done["BulkOperationStatus"], "CANCELLED", "{done}");
    assert!(done["ProcessedItemCount"].as_u64().unwrap() < u64::from(RECORDS));
}

#[tokio::test]
async fn an_import_goes_on_after_a_crash() {
    const ROWS: u64 = 8_000;
    let (dir, mut node, client) = dev().await;
    let rows =
        |file: u64| (0..ROWS / 4).map(move |row| format!("{file}-{row},{},some text\n", row % 100));
    for file in 0..4 {
        let text = "pk,g,text\n".to_owned() + &rows(file).collect::<String>();
        put_file(dir.path(), &format!("in/{file}.csv"), text);
    }
    let begun = begin(&client, node.api, "ImportTable", &import("rows", "in/", "CSV")).await;
    crash(&mut node, &client).await;
    let arn = &begun["ImportTableDescription"]["ImportArn"];
    let described = ended(&client, node.api, "DescribeImport", ("ImportArn", arn)).await;
    assert_eq!(described["ImportStatus"], "COMPLETED", "{described}");
    assert_eq!(counts(&described), [ROWS, ROWS, 0]);
    let key = json!({"pk": {"S": "3-1999"}});
    assert_eq!(client.get_item(node.api, "rows", &key).await["text"]["S"], "some text");
    let query = json!({
        "TableName": "rows", "IndexName": "global", "Select": "COUNT",
        "KeyConditionExpression": "g = :g", "ExpressionAttributeValues": {":g": {"S": "7"}},
    });
    let page = client.call(node.api, "Query", query).await;
    assert_eq!(page["Count"], ROWS / 100);
}
