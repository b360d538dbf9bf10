//! What the tests of targets share.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use axum::body::Body;
use axum::response::Response;
use axum::serve::Listener;
use bytes::Bytes;
use http::{HeaderMap, Uri};
use jiff::Timestamp;
use parking_lot::Mutex;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_kit::task::TaskOwner;
use stator_kit::tls::issue::CertificateAuthority;
use stator_kit::tls::{MutualTls, ReloadingServerConfig, TlsFiles};
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::{Batch, Failure, Source, Target};
use crate::reader::Record;

pub(super) fn source() -> Source {
    Source {
        trigger: "audit".to_owned(),
        table: "orders".to_owned(),
        stream_arn: "arn:aws:dynamodb:here:1:table/orders/stream/2026".to_owned(),
        region: "here".to_owned(),
        ttl_attribute: Some("until".to_owned()),
    }
}

pub(super) async fn open(config: Value) -> anyhow::Result<Target> {
    Target::open(&serde_json::from_value(config)?, source(), &TaskOwner::new("test")).await
}

pub(super) async fn deliver(target: &Target, records: &[Record]) -> Result<Bytes, Failure> {
    fn sendable<F: Send>(future: F) -> F {
        future
    }
    let event = Bytes::from(r#"{"Records":[]}"#);
    let outcome =
        sendable(target.deliver(Batch { shard_id: "shard", epoch: 0, records, event })).await;
    outcome.map_err(|undelivered| undelivered.failure)
}

/// Record 10 is the first of the hour 2026-01-02T04. The JSON is indented.
pub(super) fn record(number: i64, key: &str) -> Record {
    let keys = json!({"pk": {"S": key}});
    let image = json!({"pk": {"S": key}, "n": {"N": "0.12345678901234567890123456789012345678"}});
    let json = json!({
        "eventID": format!("event-{number}"), "eventName": "MODIFY",
        "dynamodb": {"Keys": keys, "NewImage": image, "SequenceNumber": number.to_string()},
    });
    let first: Timestamp = "2026-01-02T03:59:50Z".parse().unwrap();
    Record {
        sequence_number: number.to_string(),
        created: Timestamp::from_second(first.as_second() + number).unwrap(),
        exact_time: None,
        keys: to_raw_value(&keys).unwrap(),
        json: RawValue::from_string(format!("{json:#}")).unwrap(),
    }
}

pub(super) fn folder(files: &[(&str, &str)]) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    folder
}

/// A new CA, with a certificate for clients and for servers on 127.0.0.1.
pub(super) fn certificates() -> TempDir {
    let now = SystemWallClock.now();
    let authority = CertificateAuthority::new("test", now).unwrap();
    let (certificate, key) =
        authority.issue_server_client("leaf", &[], &[[127, 0, 0, 1].into()], now).unwrap();
    let ca = authority.certificate_pem();
    folder(&[("ca.crt", ca), ("tls.crt", &certificate), ("tls.key", key.expose())])
}

/// An HTTP server that notes its requests. It ends with the runtime of the test.
pub(super) struct Receiver {
    pub(super) url: String,
    pub(super) requests: Arc<Mutex<Vec<(Uri, HeaderMap, Bytes)>>>,
}

impl Receiver {
    pub(super) const ANSWER: &str = r#"{"batchItemFailures":[]}"#;

    /// What it answers to a call of STS.
    const SESSION: &str = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
        <AccessKeyId>session</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>\
        <Expiration>2999-01-01T00:00:00Z</Expiration>\
        </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";

    /// It answers with `statuses`, and then with 200.
    pub(super) async fn start(statuses: &[u16]) -> Self {
        Self::serve("http", TcpListener::bind("127.0.0.1:0").await.unwrap(), statuses)
    }

    pub(super) async fn start_with_tls(certificates: &Path, mutual: MutualTls) -> Self {
        let files = TlsFiles::in_directory(certificates);
        let tls = ReloadingServerConfig::load(files, mutual, &[]).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        Self::serve("https", TlsListener(listener, tls.acceptor()), &[])
    }

    fn serve(
        scheme: &str,
        listener: impl Listener<Addr = std::net::SocketAddr>,
        statuses: &[u16],
    ) -> Self {
        let url = format!("{scheme}://{}", listener.local_addr().unwrap());
        let receiver = Self { url, requests: Arc::default() };
        let requests = Arc::clone(&receiver.requests);
        let statuses = Arc::new(Mutex::new(VecDeque::from(statuses.to_vec())));
        let handler = move |uri: Uri, headers: HeaderMap, body: Bytes| {
            let status = statuses.lock().pop_front().unwrap_or(200);
            let text = match status {
                200 if uri.path() == "/sts" => Self::SESSION.to_owned(),
                200 => Self::ANSWER.to_owned(),
                403 => format!("<Error><Code>AccessDenied</Code>{headers:?}</Error>"),
                _ => String::new(),
            };
            requests.lock().push((uri, headers, body));
            let answer = Response::builder().status(status).header("location", "/elsewhere");
            std::future::ready(answer.header("etag", "1").body(Body::from(text)).unwrap())
        };
        let server = axum::serve(listener, axum::Router::new().fallback(handler));
        TaskOwner::new("test").spawn("receiver", async move { server.await.unwrap() });
        receiver
    }

    pub(super) fn bodies(&self) -> Vec<Value> {
        self.requests
            .lock()
            .iter()
            .map(|(.., body)| serde_json::from_slice(body).unwrap())
            .collect()
    }

    /// Of the last request.
    pub(super) fn header(&self, name: &str) -> String {
        self.requests.lock().last().unwrap().1[name].to_str().unwrap().to_owned()
    }
}

struct TlsListener(TcpListener, TlsAcceptor);

impl Listener for TlsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = std::net::SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        loop {
            let (stream, address) = TcpListener::accept(&self.0).await.unwrap();
            if let Ok(stream) = self.1.accept(stream).await {
                return (stream, address);
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<Self::Addr> {
        self.0.local_addr()
    }
}
