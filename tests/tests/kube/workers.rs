//! The example application with its trigger and auto scaling, its REST routes, and migrations in both directions.

use std::process::Command;

use serde_json::{Value, json};

use super::declared::Database;
use super::installation::{healthy, turn};
use super::kubectl::{NAMESPACE, apply, get, is_settled, kubectl, run, try_run, wait_for};
use super::lifecycle::{LIMIT, key};
use super::sidecar::registered;
use super::{clients, endpoints};

const EXAMPLE: &str = include_str!("../../../examples/session-app/kubernetes.yaml");
const TRIGGER: &str = "trigger.stator.dev/session-ends";
const STATE_TABLE: &str = "stator-consumers";

fn patch(object: &str, spec: &Value) {
    let patch = json!({"spec": spec}).to_string();
    run(&mut kubectl(&["patch", object, "--type=merge", "--patch", &patch]));
}

#[track_caller]
fn await_object(object: &str, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
    wait_for(&format!("{object}: {what}"), LIMIT, || Some(get(&[object])).filter(&condition))
}

#[track_caller]
fn await_settled(object: &str) {
    wait_for(object, LIMIT, || is_settled(&[object]).then_some(()));
}

/// `None` while the application does not answer.
fn browse(url: &str, action: &str, argument: &str) -> Option<Value> {
    let script = concat!(env!("STATOR_WORKSPACE"), "/tests/tests/kube/session_app.py");
    let said = try_run(Command::new(clients::python()).args([script, url, action, argument]));
    serde_json::from_str(&said.inspect_err(|error| eprintln!("{error}")).ok()?).ok()
}

/// Checks that the deleted objects have left no state, and deletes the tables.
async fn clean_up(database: &Database, tables: &[&str]) {
    let request = json!({"TableName": STATE_TABLE, "ConsistentRead": true});
    assert_eq!(database.ask("Scan", request).await["Items"], json!([]));
    let unprotect = json!({"TableName": STATE_TABLE, "DeletionProtectionEnabled": false});
    database.ask("UpdateTable", unprotect).await;
    for table in tables.iter().chain([&STATE_TABLE]) {
        database.ask("DeleteTable", json!({"TableName": table})).await;
    }
    healthy();
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn the_example_records_sessions_that_expire_and_misses_none_during_a_pause() {
    let _turn = turn();
    registered();
    apply(&EXAMPLE.replace(r#"value: "120""#, r#"value: "5""#));
    let database = Database::connect();
    for object in ["table/sessions", "table/visits", TRIGGER] {
        await_settled(object);
    }
    await_object("deployment/session-app", "ready", |it| it["status"]["readyReplicas"] == 1);
    let app = endpoints::service("session-app", 8080);
    // On a busy machine, a session can expire before its first use.
    let mut user = String::new();
    let session = wait_for("a session from the cache", LIMIT, || {
        user.push('a');
        browse(&app.url, "login", &user).filter(|it| it["user"] == user && it["cache"] == "hit")
    });

    // Auto scaling raises the capacity to the new minimum, and the operator leaves it there.
    patch("table/sessions", &json!({"autoScaling": {"reads": {"minimum": 20}}}));
    let visits = |user: &str| browse(&app.url, "visits", user)?.as_array().map(Vec::len);
    wait_for("the end of the session", LIMIT, || (visits(&user) == Some(1)).then_some(()));
    let token = session["token"].as_str().unwrap();
    assert_eq!(browse(&app.url, "whoami", token).unwrap()["user"], Value::Null);

    patch(TRIGGER, &json!({"paused": true}));
    await_settled(TRIGGER);
    assert_eq!(get(&[TRIGGER])["status"]["state"], "Paused");
    browse(&app.url, "login", "bob").unwrap();
    let scan = json!({"TableName": "sessions", "ConsistentRead": true});
    database.await_answer("Scan", scan, |answer| answer["Count"] == 0).await;
    let describe = json!({"TableName": "sessions"});
    let reads =
        |answer: &Value| answer["Table"]["ProvisionedThroughput"]["ReadCapacityUnits"].clone();
    database.await_answer("DescribeTable", describe.clone(), |it| reads(it) == 20).await;
    await_settled("table/sessions");
    assert_eq!(reads(&database.ask("DescribeTable", describe.clone()).await), 20);
    assert_eq!(visits("bob"), Some(0));

    patch(TRIGGER, &json!({"paused": false}));
    patch("table/sessions", &json!({"autoScaling": null}));
    wait_for("the end during the pause", LIMIT, || (visits("bob") == Some(1)).then_some(()));
    await_object(TRIGGER, "counts", |it| {
        let count = |name: &str| it["status"]["counts"][name].as_u64();
        count("delivered") >= Some(2) && count("filtered") >= Some(2)
    });
    database.await_answer("DescribeTable", describe, |it| reads(it) == 5).await;

    let manifest = concat!(env!("STATOR_WORKSPACE"), "/examples/session-app/kubernetes.yaml");
    run(&mut kubectl(&["delete", "--filename", manifest, "--timeout=120s"]));
    clean_up(&database, &["sessions", "visits"]).await;
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn a_table_is_served_as_rest_routes_searched_and_copied_as_parquet() {
    let _turn = turn();
    apply(include_str!("../../../examples/session-app/todo/kubernetes.yaml"));
    await_settled("table/todos");
    let (database, api) = (Database::connect(), endpoints::service("dynamodb", 8000));
    let item =
        json!({"owner": {"S": "ann"}, "id": {"S": "before"}, "v": {"L": [{"N": "0"}, {"N": "1"}]}});
    database.ask("PutItem", json!({"TableName": "todos", "Item": item})).await;
    let index = json!({
        "indexName": "similar", "vectorAttribute": {"attributeName": "v"}, "dimensions": 2,
        "distanceFunction": "COSINE", "projection": {"projectionType": "ALL"},
        "searchSchema": [{"attributeName": "owner", "searchSchemaElementType": "INLINE_FILTER"}],
    });
    let stream = json!({"streamEnabled": true, "streamViewType": "NEW_IMAGE"});
    patch("table/todos", &json!({"vectorIndexes": [index], "streamSpecification": stream}));
    let copy = include_str!("../../../examples/parquet-copy.yaml")
        .replace("orders", "todos")
        .replace("s3://lake", "s3://backups")
        .replace("http://minio.minio.svc:9000", &std::env::var("STATOR_S3_ENDPOINT").unwrap());
    apply(&format!("{copy}  maximumBatchingWindowInSeconds: 1\n"));
    let objects = ["trigger.stator.dev/todos-lake", "restgateway/todo", "table/todos"];
    objects.into_iter().for_each(await_settled);

    let user = |action: &str, url: &str| {
        let script = concat!(env!("STATOR_WORKSPACE"), "/tests/tests/kube/todo.py");
        let said = try_run(clients::client(clients::python(), &api).args([script, action, url]));
        serde_json::from_str::<Value>(&said.inspect_err(|error| eprintln!("{error}")).ok()?).ok()
    };
    let (gateway, store) = (endpoints::service("todo-gateway", 8090), endpoints::object_store());
    let await_copy = |ids: Value| {
        wait_for("the copy", LIMIT, || user("read", &store.url).filter(|it| *it == ids))
    };
    await_copy(json!(["before"]));
    assert_eq!(user("write", &gateway.url), Some(json!([200, 403])));
    await_copy(json!(["after", "before"]));
    let search = json!({"TableName": "todos", "IndexName": "similar", "SearchVector": [{"N": "1"}, {"N": "0"}], "TopK": 2});
    database
        .await_answer("SearchVectors", search, |it| {
            it["SearchResults"][1]["Item"]["id"]["S"] == "before"
        })
        .await;

    patch("table/todos", &json!({"vectorIndexes": []}));
    let describe = json!({"TableName": "todos"});
    database
        .await_answer("DescribeTable", describe, |it| it["Table"]["VectorIndexes"].is_null())
        .await;
    run(kubectl(&["delete", "secret/lake", "--timeout=120s"]).args(objects));
    wait_for("the end of the gateway", LIMIT, || {
        try_run(&mut kubectl(&["get", "service/todo-gateway"])).err()
    });
    clean_up(&database, &["todos"]).await;
}

/// The other endpoint is the cluster itself, under its root key.
#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn migrations_wait_for_a_labelled_secret_and_move_a_table_in_and_out() {
    let _turn = turn();
    let database = Database::connect();
    let table = json!({
        "TableName": "legacy", "BillingMode": "PAY_PER_REQUEST",
        "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
        "StreamSpecification": {"StreamEnabled": true, "StreamViewType": "NEW_AND_OLD_IMAGES"},
    });
    database.ask("CreateTable", table).await;
    let put = |id: &str| json!({"TableName": "legacy", "Item": {"id": {"S": id}}});
    database.ask("PutItem", put("before")).await;
    let key = key();
    let data = json!({"AWS_ACCESS_KEY_ID": key.id, "AWS_SECRET_ACCESS_KEY": key.secret});
    apply(&json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "legacy"}, "stringData": data}).to_string());
    let directions =
        [("in", "moved-in", "source", "legacy"), ("out", "legacy", "target", "moved-out")];
    for (name, table, side, other) in directions {
        let endpoint = format!("http://dynamodb.{NAMESPACE}.svc:8000");
        let remote = json!({"endpoint": endpoint, "region": "us-east-1", "tableName": other, "credentialsSecretName": "legacy"});
        let spec = json!({"tableName": table, side: remote});
        apply(&json!({"apiVersion": "stator.dev/v1alpha1", "kind": "Migration", "metadata": {"name": name}, "spec": spec}).to_string());
    }
    let objects = ["migration/in", "migration/out"];
    await_object(objects[0], "the remedy", |it| {
        it["status"].to_string().contains("kubectl label secret legacy")
    });
    assert_eq!(get(&["deployments", "--selector=stator.dev/migration"])["items"], json!([]));

    run(&mut kubectl(&["label", "secret", "legacy", "stator.dev/worker-secret=true"]));
    for object in objects {
        await_object(object, "ReadyToSwitch", |it| it["status"]["phase"] == "ReadyToSwitch");
    }
    database.ask("PutItem", put("during")).await;
    for object in objects {
        patch(object, &json!({"finish": true}));
    }
    for object in objects {
        await_settled(object);
        assert_eq!(get(&[object])["status"]["phase"], "Done");
    }
    run(&mut kubectl(&["delete", objects[0], objects[1], "--timeout=120s"]));
    run(&mut kubectl(&["delete", "secret", "legacy"]));
    for table in ["moved-in", "moved-out"] {
        let scanned =
            database.ask("Scan", json!({"TableName": table, "ConsistentRead": true})).await;
        assert_eq!(scanned["Count"], 2, "{table}");
    }
    clean_up(&database, &["legacy", "moved-in", "moved-out"]).await;
}
