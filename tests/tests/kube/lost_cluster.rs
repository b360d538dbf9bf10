//! All volumes of a storage cluster are lost, and its tables come back from the backup store.

use std::process::Command;
use std::time::UNIX_EPOCH;

use serde_json::{Value, json};
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_tests::client::Client;

use super::backups::{back_up, remove_backups};
use super::declared::Database;
use super::endpoints;
use super::installation::{healthy, turn};
use super::kubectl::{get, kubectl, run, wait_for};
use super::lifecycle::{LIMIT, key};

/// A table that no manifest describes, so only the backup store knows its settings.
const LEDGER: &str = "ledger";

/// Makes the ledger, with point-in-time recovery and one item.
async fn make_ledger(database: &Database) {
    let attribute = |name: &str| json!({"AttributeName": name, "AttributeType": "S"});
    let hash = |name: &str| json!([{"AttributeName": name, "KeyType": "HASH"}]);
    let index = json!({
        "IndexName": "by-account", "KeySchema": hash("account"), "Projection": {"ProjectionType": "ALL"},
    });
    let create = json!({
        "TableName": LEDGER, "BillingMode": "PAY_PER_REQUEST", "KeySchema": hash("pk"),
        "AttributeDefinitions": [attribute("pk"), attribute("account")],
        "GlobalSecondaryIndexes": [index], "Tags": [{"Key": "team", "Value": "books"}],
    });
    database.ask("CreateTable", create).await;
    let expiry = json!({"AttributeName": "ends", "Enabled": true});
    let expiry = json!({"TableName": LEDGER, "TimeToLiveSpecification": expiry});
    database.ask("UpdateTimeToLive", expiry).await;
    let recovery = json!({"PointInTimeRecoveryEnabled": true});
    let recovery = json!({"TableName": LEDGER, "PointInTimeRecoverySpecification": recovery});
    database.ask("UpdateContinuousBackups", recovery).await;
    let item = json!({"pk": {"S": "1"}, "account": {"S": "cash"}});
    database.ask("PutItem", json!({"TableName": LEDGER, "Item": item})).await;
}

/// Waits until the store has everything that the ledger has now.
async fn ledger_is_in_the_store(database: &Database, location: &str) {
    let now = SystemWallClock.now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
    // An idle cluster writes nothing to the store, so the window there only passes its last change.
    let later = json!({"pk": {"S": "later"}});
    database.ask("PutItem", json!({"TableName": LEDGER, "Item": later})).await;
    let endpoint = endpoints::storage_pod("default-storage-a-0", 7001);
    let admin = Client::new(&endpoint.url, Some(key()));
    let location = location.replace(':', "%3A").replace('/', "%2F");
    let path = format!("/v1/recoverable?location={location}");
    let until = tokio::time::Instant::now() + LIMIT;
    loop {
        let answer = admin.admin(http::Method::GET, &path).await;
        let latest = answer.as_ref().ok().and_then(|answer| {
            let tables = answer["tables"].as_array()?;
            let ledger = tables.iter().find(|table| table["tableName"] == LEDGER)?;
            ledger["latestRestorableDateTime"].as_f64()
        });
        if latest.is_some_and(|latest| latest >= now) {
            return;
        }
        assert!(tokio::time::Instant::now() < until, "the store has no present ledger: {answer:?}");
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
    }
}

/// The reason and the message of a condition of the storage cluster.
fn condition(kind: &str) -> Option<(String, String)> {
    let cluster = get(&["storagecluster", "default"]);
    let conditions = cluster["status"]["conditions"].as_array()?;
    let found = conditions.iter().find(|condition| condition["type"] == kind)?;
    Some((found["reason"].as_str()?.to_owned(), found["message"].as_str()?.to_owned()))
}

/// Ends all storage nodes and deletes their volumes, as `docs/how-to/recover-a-lost-cluster.md` tells users.
fn lose_all_volumes() {
    let pause =
        |change: &str| run(&mut kubectl(&["annotate", "storagecluster", "default", change]));
    // Otherwise the first pods would come back, with empty volumes, while others still have theirs.
    pause("stator.dev/paused=true");
    wait_for("the pause", LIMIT, || condition("Ready").filter(|(reason, _)| reason == "Paused"));
    let nodes = "--selector=stator.dev/storage-cluster=default";
    run(&mut kubectl(&["delete", "statefulsets,pvc", nodes, "--timeout=120s"]));
    pause("stator.dev/paused-");
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn all_tables_come_back_with_their_settings_after_the_loss_of_all_volumes() {
    let _turn = turn();
    let database = Database::connect();
    make_ledger(&database).await;
    let order = json!({"customerId": {"S": "lost"}, "orderId": {"S": "1"}});
    database.ask("PutItem", json!({"TableName": "orders", "Item": order})).await;
    back_up("orders");
    let before = get(&["storagecluster", "default"])["status"].clone();
    ledger_is_in_the_store(&database, before["backupLocation"].as_str().unwrap()).await;

    lose_all_volumes();
    let (_, message) = wait_for("the operator to see the loss", LIMIT, || {
        condition("Degraded").filter(|(reason, _)| reason == "ClusterIdentityChanged")
    });
    let begin = message.find("kubectl patch").unwrap_or_else(|| panic!("no command: {message}"));
    let end = message.rfind('\'').unwrap();
    run(Command::new("sh").args(["-c", &message[begin..=end]]));
    let restored = wait_for("the tables to come back", LIMIT, || {
        let status = get(&["storagecluster", "default"])["status"].clone();
        status["restore"].is_object().then_some(status)
    });
    assert_ne!(restored["clusterId"], before["clusterId"]);
    healthy();

    let read = |table: &str, key: &Value| {
        database.ask("GetItem", json!({"TableName": table, "Key": key, "ConsistentRead": true}))
    };
    assert_eq!(read("orders", &order).await["Item"], order, "{restored}");
    let entry = json!({"pk": {"S": "1"}});
    assert_eq!(read(LEDGER, &entry).await["Item"]["account"]["S"], "cash", "{restored}");
    check_settings(&database).await;

    database.ask("DeleteTable", json!({"TableName": LEDGER})).await;
    remove_backups("orders");
}

async fn check_settings(database: &Database) {
    let ledger = json!({"TableName": LEDGER});
    let table = database.ask("DescribeTable", ledger.clone()).await["Table"].clone();
    assert_eq!(table["GlobalSecondaryIndexes"][0]["IndexName"], "by-account", "{table}");
    let expiry = database.ask("DescribeTimeToLive", ledger.clone()).await;
    assert_eq!(expiry["TimeToLiveDescription"]["AttributeName"], "ends", "{expiry}");
    let recovery = database.ask("DescribeContinuousBackups", ledger).await;
    let recovery = &recovery["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"];
    assert_eq!(recovery["PointInTimeRecoveryStatus"], "ENABLED", "{recovery}");
    let arn = json!({"ResourceArn": table["TableArn"]});
    let tags = database.ask("ListTagsOfResource", arn).await;
    assert_eq!(tags["Tags"], json!([{"Key": "team", "Value": "books"}]));
}
