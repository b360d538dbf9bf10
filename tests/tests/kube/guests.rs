//! A second team uses the cluster of another namespace.

use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use stator_tests::client::{Answer, Client};

use super::clients;
use super::installation::turn;
use super::kubectl::{get, kubectl, run, try_run, wait_for};
use super::lifecycle::LIMIT;
use super::namespace::{Namespace, key};

const HOST: &str = "stator-e2e-host";
const GUEST: &str = "stator-e2e-blog";

/// Prints the answer to a GET of the first argument, with the second as its bearer token.
const GET: &str = "import sys, urllib.request as r; \
    print(r.urlopen(r.Request(sys.argv[1], headers={'Authorization': 'Bearer ' + sys.argv[2]}), timeout=10).read().decode())";

/// Returns the guest and the host. Drop the guest first, because its triggers need the cluster to remove their state.
fn teams() -> (Namespace, Namespace) {
    let guests = json!([{"namespace": GUEST, "tablePrefix": "blog."}]);
    let host = Namespace::create(HOST, json!({"guests": guests}), &[]);
    run(&mut kubectl(&["create", "namespace", GUEST]));
    (Namespace(GUEST), host)
}

fn manifest(kind: &str, name: &str, spec: &Value) -> String {
    json!({"apiVersion": "stator.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec}).to_string()
}

fn guest_table(name: &str, access: &[Value]) -> String {
    let spec = json!({
        "tableName": format!("blog.{name}"), "billingMode": "PAY_PER_REQUEST",
        "attributeDefinitions": [{"attributeName": "id", "attributeType": "S"}],
        "keySchema": [{"attributeName": "id", "keyType": "HASH"}],
        "streamSpecification": {"streamEnabled": true, "streamViewType": "NEW_IMAGE"},
        "stator": {"storageCluster": format!("{HOST}/default"), "access": access},
    });
    manifest("Table", name, &spec)
}

/// Returns the manifests of the Trigger `{table}-lake`, which copies a Table to the suite's S3 server.
pub(crate) fn copy_to_lake(table: &str) -> String {
    let copy = include_str!("../../../examples/parquet-copy.yaml")
        .replace("orders", table)
        .replace("s3://lake", "s3://backups")
        .replace("http://minio.minio.svc:9000", &std::env::var("STATOR_S3_ENDPOINT").unwrap());
    format!("{copy}  maximumBatchingWindowInSeconds: 1\n")
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn a_guest_has_a_key_a_trigger_and_a_gateway_for_its_own_table() {
    let _turn = turn();
    let (guest, host) = teams();
    let statement = json!({"Effect": "Allow", "Action": "*", "Resource": "*"});
    let all = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    let mut identity = json!({"inlinePolicies": {"all": all}, "stator": {"storageCluster": format!("{HOST}/default")}});
    guest.apply(&guest_table("posts", &[]));
    guest.apply(&manifest("AccessKey", "ci", &identity));
    identity["stator"]["serviceAccounts"] = json!(["default"]);
    guest.apply(&manifest("Role", "reader", &identity));
    let routes = json!([{"path": "/posts", "table": "posts", "methods": ["GET"]}]);
    guest.apply(&manifest("RestGateway", "web", &json!({"role": "reader", "routes": routes})));
    guest.apply(&copy_to_lake("posts"));
    let trigger = "trigger.stator.dev/posts-lake";
    for object in ["table/posts", "accesskey/ci", "restgateway/web", trigger] {
        guest.settled(object);
    }

    let client = Client::new(
        &format!("http://dynamodb.{HOST}.svc.cluster.local:8000"),
        Some(key(GUEST, "ci")),
    );
    let put = json!({"TableName": "blog.posts", "Item": {"id": {"S": "first"}}});
    client.call_until_ok("PutItem", &put, LIMIT).await.unwrap();
    let foreign = client.call("Scan", &json!({"TableName": "orders"})).await;
    assert!(
        matches!(&foreign, Answer::Refused { code, .. } if code == "AccessDeniedException"),
        "{foreign:?}"
    );
    wait_for("the delivery", LIMIT, || {
        get(&[trigger, "--namespace", GUEST])["status"]["counts"]["delivered"]
            .as_u64()
            .filter(|count| *count > 0)
    });
    let token = guest.run(&[
        "create",
        "token",
        "default",
        &format!("--audience=stator.dev/{HOST}/default"),
    ]);
    let url = format!("http://web-gateway.{GUEST}.svc.cluster.local:8090/posts/first");
    let item = wait_for("the item from the gateway", LIMIT, || {
        try_run(Command::new(clients::python()).args(["-c", GET, &url, token.trim()])).ok()
    });
    assert_eq!(serde_json::from_str::<Value>(&item).unwrap(), json!({"id": "first"}));

    drop(guest);
    let state = json!({"TableName": "stator-consumers", "ConsistentRead": true});
    let left = host.root("dynamodb", 8000).call_until_ok("Scan", &state, LIMIT).await.unwrap();
    assert_eq!(left["Items"], json!([]));
}

fn grants(accounts: impl Iterator<Item = usize>) -> Vec<Value> {
    accounts
        .map(|number| json!({"serviceAccount": format!("app-{number}"), "level": "read"}))
        .collect()
}

/// The grants of the host's table, which the test revokes one by one.
struct Grants<'a> {
    host: &'a Namespace,
    left: usize,
}

impl Grants<'_> {
    fn write(&self) {
        let patch = json!({"spec": {"stator": {"access": grants(0..self.left)}}}).to_string();
        self.host.run(&["patch", "table/orders", "--type=merge", "--patch", &patch]);
    }

    /// Revokes five grants, and calls `before` with the number of each. Returns the median time from the edit until IAM lacks the
    /// grant's policy.
    async fn revoke_five(&mut self, before: impl Fn(usize)) -> Duration {
        let (root, mut times) = (self.host.root("dynamodb", 8000), Vec::new());
        for number in 0..5 {
            self.left -= 1;
            let role = format!("serviceaccount_app-{}", self.left);
            let list = [("Action", "ListRolePolicies"), ("RoleName", &role)];
            let is_granted =
                async || root.iam(&list).await.unwrap().contains("<member>read</member>");
            assert!(is_granted().await);
            before(number);
            let start = Instant::now();
            self.write();
            while is_granted().await {
                assert!(start.elapsed() < LIMIT, "{role} keeps its grant");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            times.push(start.elapsed());
        }
        times.sort();
        times[2]
    }
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn a_revocation_waits_for_none_of_a_guests_five_hundred_roles() {
    let _turn = turn();
    let (guest, host) = teams();
    let mut granted = Grants { host: &host, left: 16 };
    granted.write();
    host.settled("table/orders");
    let alone = granted.revoke_five(drop).await;

    let tables = [0, 1, 2, 3, 4].map(|number| format!("table/many-{number}"));
    // Each revocation follows a hundred new roles at once, so it meets them however fast the operator is.
    let add_roles = |number: usize| {
        let grants = grants(number * 100..(number + 1) * 100);
        guest.apply(&guest_table(&format!("many-{number}"), &grants));
    };
    let meanwhile = granted.revoke_five(add_roles).await;
    tables.iter().for_each(|table| guest.settled(table));
    let afterwards = granted.revoke_five(drop).await;
    eprintln!(
        "a revocation: {alone:?} alone, {meanwhile:?} while 500 roles are created, {afterwards:?} beside them"
    );
    assert!(meanwhile.max(afterwards) <= alone * 2);
    drop(guest);
}
