//! Backups that manifests ask for: made, restored and checked.

use serde_json::{Value, json};

use super::declared::Database;
use super::installation::turn;
use super::kubectl::{self, get, kubectl, run, wait_condition, wait_for};
use super::lifecycle::LIMIT;
use super::machine::shared_directory;

const TABLE: &str = "returning";
const ITEMS: u32 = 3;

/// A table that is deleted with its object. It begins empty, or with what `restore` names.
fn table(restore: Option<Value>) -> Value {
    let stator = restore.map_or_else(|| json!({}), |restore| json!({"restore": restore}));
    json!({
        "apiVersion": "stator.dev/v1alpha1",
        "kind": "Table",
        "metadata": {"name": TABLE, "annotations": {"services.k8s.aws/deletion-policy": "delete"}},
        "spec": {
            "tableName": TABLE,
            "attributeDefinitions": [{"attributeName": "pk", "attributeType": "S"}],
            "keySchema": [{"attributeName": "pk", "keyType": "HASH"}],
            "billingMode": "PAY_PER_REQUEST",
            "stator": stator,
        },
    })
}

/// Makes a backup of `table` by an object of the same name, which takes the files along when it goes. Waits until the backup can be
/// restored.
pub(crate) fn back_up(table: &str) {
    let annotations = json!({"services.k8s.aws/deletion-policy": "delete"});
    let backup = json!({
        "apiVersion": "stator.dev/v1alpha1", "kind": "Backup",
        "metadata": {"name": table, "annotations": annotations},
        "spec": {"backupName": table, "tableName": table},
    });
    kubectl::apply(&backup.to_string());
    wait_condition(&format!("backup/{table}"), "Ready", LIMIT);
}

/// Deletes `Backup` objects. `which` is a name or a selector.
pub(crate) fn remove_backups(which: &str) {
    run(&mut kubectl(&["delete", "backups", which, "--timeout=60s"]));
}

async fn tables(database: &Database) -> Vec<String> {
    let listed = database.ask("ListTables", json!({})).await;
    serde_json::from_value(listed["TableNames"].clone()).unwrap()
}

#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn a_table_that_was_deleted_with_its_data_comes_back_from_a_backup_in_s3() {
    let _turn = turn();
    let ready = || wait_condition(&format!("table/{TABLE}"), "Ready", LIMIT);
    let delete = || run(&mut kubectl(&["delete", "table", TABLE, "--timeout=60s"]));
    kubectl::apply(&table(None).to_string());
    ready();
    let database = Database::connect();
    for number in 0..ITEMS {
        let item = json!({"pk": {"S": number.to_string()}});
        database.ask("PutItem", json!({"TableName": TABLE, "Item": item})).await;
    }
    back_up(TABLE);
    let location = get(&["storagecluster", "default"])["status"]["backupLocation"].clone();
    assert!(location.as_str().is_some_and(|url| url.starts_with("s3://")), "{location}");
    if shared_directory().is_some() {
        wait_for("the copy in the second store", LIMIT, || {
            get(&["backup", TABLE])["status"]["stator"]["copiedAt"].as_str().map(drop)
        });
    }
    delete();
    assert!(!tables(&database).await.contains(&TABLE.to_owned()), "the table is still there");

    kubectl::apply(&table(Some(json!({"backup": TABLE}))).to_string());
    ready();
    let scan = json!({"TableName": TABLE, "ConsistentRead": true});
    assert_eq!(database.ask("Scan", scan).await["Count"], ITEMS);
    let restored = &get(&["table", TABLE])["status"]["stator"]["restore"];
    assert_eq!(restored["source"], format!("Backup {TABLE}"), "{restored}");
    delete();
    remove_backups(TABLE);
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn a_schedule_has_its_backup_checked_and_no_table_stays_behind() {
    let _turn = turn();
    let schedule = json!({
        "apiVersion": "stator.dev/v1alpha1", "kind": "ScheduledBackup", "metadata": {"name": "checked"},
        // The first run is at once, and the next one at New Year.
        "spec": {"schedule": "@yearly", "immediate": true, "tableNames": ["orders"], "verifyEveryDays": 1},
    });
    kubectl::apply(&schedule.to_string());
    wait_for("a backup that was checked", LIMIT, || {
        let status = &get(&["scheduledbackup", "checked"])["status"];
        status["verifiedAt"].as_str().map(str::to_owned)
    });
    wait_condition("scheduledbackup/checked", "Ready", LIMIT);
    let tables = tables(&Database::connect()).await;
    assert!(!tables.iter().any(|name| name.starts_with("stator-verification")), "{tables:?}");
    run(&mut kubectl(&["delete", "scheduledbackup", "checked", "--timeout=60s"]));
    remove_backups("--selector=stator.dev/scheduled-backup=checked");
}
