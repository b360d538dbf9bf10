//! A proxy under test and a client that signs, or does not.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Request, StatusCode};
use minicbor::{Decoder, Encoder};
use serde_json::{Value, json};
use stator_dax_cluster::election::DURATION;
use stator_dax_proxy::run::{AccessOptions, CacheOptions, Options, Running, TableTtls, TlsOptions};
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_kit::http::{ClientOptions, HttpClient};
use stator_kit::rng::OsRandom;
use stator_kit::sigv4::{AccessKey, Signer, sign_detached};
use stator_kit::task::TaskOwner;
use stator_kit::telemetry::LogFilterHandle;
use stator_kit::tls::issue::CertificateAuthority;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::Instant;

use crate::fake_upstream::FakeUpstream;

/// Starts a proxy on the machine's clock.
pub(crate) async fn start(options: Options) -> Running {
    let (clock, random) = (Arc::new(SystemWallClock), Arc::new(OsRandom));
    let running = Running::start(options, clock, random, LogFilterHandle::detached("info"));
    running.await.unwrap()
}

/// A proxy in front of a fake upstream.
pub(crate) struct Proxy {
    pub(crate) running: Running,
    pub(crate) upstream: FakeUpstream,
    pub(crate) http: HttpClient,
    _tasks: TaskOwner,
    directory: TempDir,
}

pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Value,
}

impl Reply {
    /// The value of `x-stator-cache`.
    pub(crate) fn cache(&self) -> &'static str {
        match self.headers["x-stator-cache"].to_str().unwrap() {
            "hit" => "hit",
            "miss" => "miss",
            "bypass" => "bypass",
            other => panic!("{other}"),
        }
    }

    /// The error's name without its namespace.
    pub(crate) fn error(&self) -> &str {
        self.body["__type"].as_str().unwrap().rsplit('#').next().unwrap()
    }
}

pub(crate) fn cache_options() -> CacheOptions {
    CacheOptions {
        size_bytes: 64 * 1024 * 1024,
        item_ttl: Some(Duration::from_secs(300)),
        query_ttl: Some(Duration::from_secs(300)),
        item_ttls: TableTtls::new(),
        query_ttls: TableTtls::new(),
        fresh_queries: false,
        strong_fills: true,
        requests_max: 1_024,
        connections_max: 4_096,
        request_memory_bytes: None,
    }
}

impl Proxy {
    pub(crate) async fn start() -> Self {
        Self::start_with(cache_options()).await
    }

    /// `serve`: signatures are verified, the identity is kept.
    pub(crate) async fn start_with(cache: CacheOptions) -> Self {
        Self::start_before(FakeUpstream::start().await, cache).await
    }

    pub(crate) async fn start_before(upstream: FakeUpstream, cache: CacheOptions) -> Self {
        let directory = tempfile::tempdir().unwrap();
        certificate(directory.path());
        let options = Options {
            upstream: upstream.url.parse().unwrap(),
            other_upstreams: Vec::new(),
            list_table: None,
            upstream_ca_file: PathBuf::new(),
            upstream_key: AccessKey::new("PROXY", "proxy-secret").into(),
            audit: stator_audit::AuditOptions::default(),
            region: Some("us-east-1".to_owned()),
            account_id: "000000000000".to_owned(),
            access: AccessOptions::Signed { credentials_file: credentials(&directory) },
            listen: "127.0.0.1:0".parse().unwrap(),
            tls: Some(TlsOptions {
                is_required: false,
                listen: "127.0.0.1:0".parse().unwrap(),
                directory: directory.path().to_owned(),
            }),
            cluster: None,
            sidecar: false,
            ops_listen: "127.0.0.1:0".parse().unwrap(),
            data_dir: Some(directory.path().join("data")),
            coherence: None,
            cache,
        };
        let running = start(options).await;
        let tasks = TaskOwner::new("test client");
        let http = HttpClient::new(ClientOptions::default(), &tasks);
        Self { running, upstream, http, _tasks: tasks, directory }
    }

    /// Directory with `ca.crt`, which has issued the certificate of the TLS port, beside `tls.crt` and `tls.key`.
    pub(crate) fn tls_directory(&self) -> &Path {
        self.directory.path()
    }

    /// A signed request.
    pub(crate) async fn call(&self, operation: &str, body: Value) -> Reply {
        let signer = Signer::new(AccessKey::new("APP", "app-secret"), "us-east-1", "dynamodb");
        self.send(&format!("DynamoDB_20120810.{operation}"), body.to_string(), Some(&signer)).await
    }

    /// Any request.
    pub(crate) async fn send(&self, target: &str, body: String, signer: Option<&Signer>) -> Reply {
        let request = Request::post(format!("http://{}/", self.running.address))
            .header("x-amz-target", target)
            .header("content-type", "application/x-amz-json-1.0")
            .body(Bytes::from(body))
            .unwrap();
        let (mut parts, body) = request.into_parts();
        if let Some(signer) = signer {
            signer.sign(&mut parts, &body, SystemWallClock.now()).unwrap();
        }
        let deadline = Instant::now() + Duration::from_secs(20);
        let reply = self.http.send(Request::from_parts(parts, body), deadline).await.unwrap();
        let (parts, body) = reply.into_parts();
        let crc32: u32 = parts.headers["x-amz-crc32"].to_str().unwrap().parse().unwrap();
        assert_eq!(crc32, crc32fast::hash(&body), "every answer carries its checksum");
        let body = serde_json::from_slice(&body).unwrap();
        Reply { status: parts.status, headers: parts.headers, body }
    }

    /// `GET` on the ops port.
    pub(crate) async fn ops(&self, path: &str) -> (StatusCode, String) {
        let request = Request::get(format!("http://{}{path}", self.running.ops_address))
            .body(Bytes::new())
            .unwrap();
        let reply = self.http.send(request, Instant::now() + Duration::from_secs(5)).await.unwrap();
        (reply.status(), String::from_utf8(reply.into_body().to_vec()).unwrap())
    }

    pub(crate) async fn metric(&self, name: &str) -> i64 {
        metric(&self.http, self.running.ops_address, name).await
    }

    pub(crate) async fn get(&self, pk: &str) -> Reply {
        self.call("GetItem", json!({"TableName": "orders", "Key": key(pk)})).await
    }

    pub(crate) async fn put(&self, pk: &str, v: &str) -> Reply {
        self.call("PutItem", json!({"TableName": "orders", "Item": item(pk, v)})).await
    }

    pub(crate) async fn delete(&self, pk: &str) -> Reply {
        self.call("DeleteItem", json!({"TableName": "orders", "Key": key(pk)})).await
    }
}

/// The preamble of the client for Python.
pub(crate) const PREAMBLE: &[u8] =
    b"\x67J7yne5G\x00\x50aaaaaaaaaaaaaaaa\xa1\x69UserAgent\x75DaxPythonClient-2.1.0\x00";

/// A connection of the native protocol that has authorised.
pub(crate) struct Native {
    stream: TcpStream,
    buffer: Vec<u8>,
}

impl Native {
    pub(crate) async fn connect(proxy: &Proxy) -> Self {
        let (key, host) = (AccessKey::new("APP", "app-secret"), "dax.amazonaws.com");
        let signed = sign_detached(&key, "us-east-1", "dax", host, SystemWallClock.now());
        // authorizeConnection follows the preamble, and neither has an answer
        // (docs/internals/dax-protocol.md, "authorizeConnection").
        let mut opening = Encoder::new(PREAMBLE.to_vec());
        opening.u8(1).unwrap().i64(1_489_122_155).unwrap();
        opening.str("APP").unwrap().str(&signed.signature).unwrap();
        let signed = opening.bytes(signed.string_to_sign.as_bytes()).unwrap();
        signed.null().unwrap().null().unwrap();
        let mut stream = TcpStream::connect(proxy.running.address).await.unwrap();
        stream.write_all(&opening.into_writer()).await.unwrap();
        Self { stream, buffer: Vec::new() }
    }

    /// Sends a DeleteItem of `orders` without yielding to the proxy, and returns the connection.
    pub(crate) fn delete_at_once(self, pk: &str) -> std::net::TcpStream {
        let length = 0x40 | u8::try_from(pk.len()).unwrap();
        let request = b"\x01\x1a\x3c\x69\x62\x21\x46orders";
        let request = [request, &[length][..], pk.as_bytes(), b"\xf6"].concat();
        let mut stream = self.stream.into_std().unwrap();
        std::io::Write::write_all(&mut stream, &request).unwrap();
        stream
    }

    /// Reads the item with a short key from `orders`. An error is the codes of the answer.
    pub(crate) async fn get(&mut self, pk: &str) -> Result<(), Vec<u8>> {
        let length = 0x40 | u8::try_from(pk.len()).unwrap();
        let request = b"\x01\x1a\x0f\xb0\xcc\x6a\x46orders";
        let request = [request, &[length][..], pk.as_bytes(), b"\xf6"].concat();
        self.stream.write_all(&request).await.unwrap();
        loop {
            if let Ok((codes, length)) = codes_of(&self.buffer) {
                self.buffer.drain(..length);
                return if codes.is_empty() { Ok(()) } else { Err(codes) };
            }
            let read = self.stream.read_buf(&mut self.buffer).await.unwrap();
            assert!(read > 0, "the connection was closed");
        }
    }
}

/// The error codes of an answer, none if it has an item, and its length. An error: it is not complete yet.
fn codes_of(buffer: &[u8]) -> Result<(Vec<u8>, usize), minicbor::decode::Error> {
    let mut decoder = Decoder::new(buffer);
    let codes: Vec<u8> = decoder.array_iter()?.collect::<Result<_, _>>()?;
    // Either the item, or the message with its details.
    for _ in 0..=usize::from(!codes.is_empty()) {
        decoder.skip()?;
    }
    Ok((codes, decoder.position()))
}

/// Waits until the condition holds. The limit is twice the time of a cluster's lease.
pub(crate) async fn eventually(what: &str, condition: impl AsyncFn() -> bool) {
    let waiting = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(DURATION * 2, waiting).await.expect(what);
}

/// A Query of one partition key of `orders`.
pub(crate) fn query(pk: &str) -> Value {
    json!({
        "TableName": "orders", "KeyConditionExpression": "pk = :pk",
        "ExpressionAttributeValues": {":pk": {"S": pk}},
    })
}

/// The value on the first line of a process's metrics that begins with this text.
pub(crate) async fn metric(http: &HttpClient, ops: SocketAddr, metric: &str) -> i64 {
    let request = Request::get(format!("http://{ops}/metrics")).body(Bytes::new()).unwrap();
    let deadline = Instant::now() + Duration::from_secs(5);
    let reply = http.send(request, deadline).await.unwrap();
    let text = String::from_utf8(reply.into_body().to_vec()).unwrap();
    let line = text.lines().find(|line| line.starts_with(metric)).unwrap();
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

pub(crate) fn key(pk: &str) -> Value {
    json!({"pk": {"S": pk}})
}

pub(crate) fn item(pk: &str, v: &str) -> Value {
    json!({"pk": {"S": pk}, "v": {"S": v}})
}

fn credentials(directory: &TempDir) -> PathBuf {
    let file = directory.path().join("credentials.json");
    let json = json!({"credentials": [
        {"accessKeyId": "APP", "secretAccessKey": "app-secret", "principal": "app"},
        {"accessKeyId": "OTHER", "secretAccessKey": "other-secret", "principal": "other"},
    ]});
    std::fs::write(&file, json.to_string()).unwrap();
    file
}

/// Writes a certificate for the names of a DAX Service, with the authority that issued it.
pub(crate) fn certificate(directory: &Path) {
    let now = SystemWallClock.now();
    let authority = CertificateAuthority::new("test", now).unwrap();
    let names = ["dax.shop.svc".to_owned(), "localhost".to_owned()];
    let (certificate, key) = authority.issue_server_client("dax", &names, &[], now).unwrap();
    std::fs::write(directory.join("ca.crt"), authority.certificate_pem()).unwrap();
    std::fs::write(directory.join("tls.crt"), certificate).unwrap();
    std::fs::write(directory.join("tls.key"), key.expose()).unwrap();
}
