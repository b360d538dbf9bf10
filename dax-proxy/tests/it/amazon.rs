//! The proxy in front of an endpoint like Amazon's: under TLS, in another Region, and strict about signatures.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use serde_json::{Value, json};
use stator_dax_proxy::run::{AccessOptions, Options, Running};
use stator_kit::access::CredentialsStore;
use stator_kit::http::{ClientOptions, HttpClient};
use stator_kit::sigv4::{AccessKey, VerifierOptions};
use stator_kit::task::TaskOwner;
use tokio::time::Instant;

use crate::client::{cache_options, certificate, eventually, item, key, start};
use crate::fake_upstream::FakeUpstream;

const REGION: &str = "eu-central-1";

struct Client {
    running: Running,
    http: HttpClient,
    _tasks: TaskOwner,
}

async fn endpoint(directory: &Path) -> FakeUpstream {
    certificate(directory);
    let credentials = json!({"credentials": [
        {"accessKeyId": "PROXY", "secretAccessKey": "proxy-secret", "principal": "proxy"},
    ]});
    let credentials = CredentialsStore::from_json(credentials.to_string().as_bytes()).unwrap();
    let guard = (VerifierOptions::new(REGION, "dynamodb"), credentials);
    FakeUpstream::start_guarded(directory, guard).await
}

impl Client {
    /// A proxy that signs with a secret for a Region, and a client for it.
    async fn start(upstream: &FakeUpstream, directory: &Path, secret: &str, region: &str) -> Self {
        let options = Options {
            upstream: upstream.url.parse().unwrap(),
            other_upstreams: Vec::new(),
            list_table: None,
            upstream_ca_file: directory.join("ca.crt"),
            upstream_key: AccessKey::new("PROXY", secret).into(),
            audit: stator_audit::AuditOptions::default(),
            region: Some(region.to_owned()),
            account_id: "000000000000".to_owned(),
            access: AccessOptions::Anyone,
            listen: "127.0.0.1:0".parse().unwrap(),
            tls: None,
            cluster: None,
            sidecar: false,
            ops_listen: "127.0.0.1:0".parse().unwrap(),
            data_dir: None,
            coherence: None,
            cache: cache_options(),
        };
        let tasks = TaskOwner::new("test client");
        Self {
            running: start(options).await,
            http: HttpClient::new(ClientOptions::default(), &tasks),
            _tasks: tasks,
        }
    }

    async fn send(&self, request: http::request::Builder, body: String) -> (u16, String, Value) {
        let request = request.body(Bytes::from(body)).unwrap();
        let deadline = Instant::now() + Duration::from_secs(20);
        let reply = self.http.send(request, deadline).await.unwrap();
        let cache = reply.headers().get("x-stator-cache");
        let cache = cache.map_or("", |cache| cache.to_str().unwrap()).to_owned();
        let body = serde_json::from_slice(reply.body()).unwrap_or_default();
        (reply.status().as_u16(), cache, body)
    }

    async fn call(&self, operation: &str, body: Value) -> (u16, String, Value) {
        let request = Request::post(format!("http://{}/", self.running.address))
            .header("x-amz-target", format!("DynamoDB_20120810.{operation}"))
            .header("content-type", "application/x-amz-json-1.0");
        self.send(request, body.to_string()).await
    }

    async fn is_ready(&self) -> bool {
        let request = Request::get(format!("http://{}/readyz", self.running.ops_address));
        self.send(request, String::new()).await.0 == 200
    }
}

#[tokio::test]
async fn every_request_is_signed_as_amazon_wants_it() {
    let directory = tempfile::tempdir().unwrap();
    let upstream = endpoint(directory.path()).await;
    let proxy = Client::start(&upstream, directory.path(), "proxy-secret", REGION).await;
    eventually("readiness", async || proxy.is_ready().await).await;
    let read = || json!({"TableName": "orders", "Key": key("a b/ü")});
    let put = json!({"TableName": "orders", "Item": item("a b/ü", "1")});
    assert_eq!(proxy.call("PutItem", put).await.0, 200);
    let stored = json!({"Item": item("a b/ü", "1")});
    let hit = proxy.call("GetItem", read()).await;
    assert_eq!(hit, (200, "hit".to_owned(), stored.clone()));
    let mut strong = read();
    strong["ConsistentRead"] = true.into();
    let passed = proxy.call("GetItem", strong).await;
    assert_eq!(passed, (200, "bypass".to_owned(), stored));
    let update = json!({
        "TableName": "orders", "Key": key("a b/ü"), "UpdateExpression": "SET v = :v",
        "ExpressionAttributeValues": {":v": {"S": "2"}}, "ReturnValues": "UPDATED_NEW",
    });
    let updated = proxy.call("UpdateItem", update).await;
    assert_eq!(updated.2, json!({"Attributes": {"v": {"S": "2"}}}));
    let keys = json!({"RequestItems": {"orders": {"Keys": [key("a b/ü"), key("none")]}}});
    let batch = proxy.call("BatchGetItem", keys).await.2;
    assert_eq!(batch["Responses"]["orders"], json!([item("a b/ü", "2")]));
    assert_eq!(proxy.call("Scan", json!({"TableName": "orders"})).await.2["Count"], 1);
    assert_eq!(upstream.refused(), 0);
}

#[tokio::test]
async fn a_proxy_with_another_secret_or_region_is_not_ready_and_passes_the_refusal_on() {
    let directory = tempfile::tempdir().unwrap();
    let upstream = endpoint(directory.path()).await;
    for (secret, region) in [("wrong", REGION), ("proxy-secret", "us-east-1")] {
        let proxy = Client::start(&upstream, directory.path(), secret, region).await;
        let (status, _, body) =
            proxy.call("GetItem", json!({"TableName": "orders", "Key": key("a")})).await;
        assert_eq!(status, 400);
        let name = body["__type"].as_str().unwrap();
        assert!(name.ends_with("#InvalidSignatureException"), "{name}");
        assert!(!proxy.is_ready().await);
    }
}
