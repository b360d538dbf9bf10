//! A mock of S3 on loopback with one bucket in memory. It imitates the quirks of real servers and keys, and counts its work.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test stops at the first surprise"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Router;
use axum::extract::{Query, State};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode, Uri};
use parking_lot::Mutex;
use stator_kit::task::TaskOwner;
use tokio::net::TcpListener;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::store::{BackupStore, StoreSettings};

const PAGE_KEYS: usize = 1_000;
const E_TAG: [(&str, &str); 1] = [("etag", "\"1\"")];

/// A way in which the mock deviates from S3, as some real stores and policies do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quirk {
    /// A gateway without a healthy backend.
    Gateway404,
    /// As SeaweedFS: a marker that sorts before the prefix gives an empty listing.
    NothingAfterEarlyMarker,
    /// Every listing after a marker is empty.
    NothingAfterAnyMarker,
    /// Listings ignore the delimiter.
    NoDelimiter,
    /// Reads ignore the `Range` header.
    NoRanges,
    /// Refuses puts with `If-None-Match`.
    NoConditionalPut,
    /// Denies copies of objects.
    NoCopy,
    /// Refuses multipart uploads.
    NoMultipart,
    /// As a key on Google Cloud Storage that may not delete.
    NoReplace,
    /// Refuses deletions.
    NoDelete,
    /// As a bucket with Object Lock.
    RequiresChecksum,
    /// Rejects every request, and quotes its headers.
    EchoesCredentials,
}

/// The work of the server so far.
#[derive(Debug, Clone, Copy, Default)]
pub struct Work {
    /// Number of requests received.
    pub requests: usize,
    /// Number of entries returned in listings.
    pub listed_entries: usize,
    /// Bytes of objects returned to readers.
    pub read_bytes: usize,
}

/// It serves until it is dropped.
pub struct MockS3 {
    port: u16,
    bucket: Arc<Mutex<Bucket>>,
    _tasks: TaskOwner,
    _stop: DropGuard,
}

#[derive(Default)]
struct Bucket {
    quirks: Vec<Quirk>,
    objects: BTreeMap<String, Bytes>,
    /// The only part of each multipart upload.
    parts: BTreeMap<String, Bytes>,
    work: Work,
}

type Parameters = BTreeMap<String, String>;

impl MockS3 {
    /// Starts a server with an empty bucket, on a free port of the loopback interface.
    pub async fn start(quirks: &[Quirk]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let bucket = Arc::new(Mutex::new(Bucket { quirks: quirks.to_vec(), ..Bucket::default() }));
        let router = Router::new().fallback(serve).with_state(Arc::clone(&bucket));
        let (tasks, stop) = (TaskOwner::new("mock of S3"), CancellationToken::new());
        let stopped = stop.clone().cancelled_owned();
        tasks.spawn_background("serve", async move {
            axum::serve(listener, router).with_graceful_shutdown(stopped).await.unwrap();
        });
        Self { port, bucket, _tasks: tasks, _stop: stop.drop_guard() }
    }

    /// Returns the URL of the server.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// For `s3://bucket/prefix`.
    pub fn settings(&self) -> StoreSettings {
        let options = [
            ("aws_endpoint", self.endpoint()),
            ("aws_access_key_id", "id-of-the-mock".to_owned()),
            ("aws_secret_access_key", "key-of-the-mock".to_owned()),
        ];
        StoreSettings {
            url: "s3://bucket/prefix".to_owned(),
            options: options.map(|(name, value)| (name.to_owned(), value)).to_vec(),
            ..StoreSettings::default()
        }
    }

    /// Opens `s3://bucket/prefix` on this server.
    pub fn store(&self) -> BackupStore {
        BackupStore::open(&self.settings(), "").unwrap()
    }

    /// Stores an object under any key of the bucket, without a request.
    pub fn insert(&self, key: &str, body: Bytes) {
        self.bucket.lock().objects.insert(key.to_owned(), body);
    }

    /// Returns the counts of the server's work since its start.
    pub fn work(&self) -> Work {
        self.bucket.lock().work
    }
}

async fn serve(
    State(bucket): State<Arc<Mutex<Bucket>>>,
    Query(parameters): Query<Parameters>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let mut bucket = bucket.lock();
    bucket.work.requests += 1;
    let key = key_of(uri.path());
    match method {
        _ if bucket.has(Quirk::Gateway404) => {
            (StatusCode::NOT_FOUND, "404 page not found").into_response()
        }
        _ if bucket.has(Quirk::EchoesCredentials) => {
            (StatusCode::BAD_REQUEST, format!("{headers:?}")).into_response()
        }
        Method::GET if key.is_empty() => bucket.list(&parameters),
        Method::GET => bucket.get(key, &headers),
        _ if parameters.contains_key("uploads") || parameters.contains_key("uploadId") => {
            bucket.multipart(&method, key, &parameters, body)
        }
        Method::PUT => bucket.put(key, &headers, body),
        Method::DELETE if !bucket.has(Quirk::NoDelete) => {
            bucket.objects.remove(key);
            StatusCode::NO_CONTENT.into_response()
        }
        _ => denied(),
    }
}

impl Bucket {
    fn has(&self, quirk: Quirk) -> bool {
        self.quirks.contains(&quirk)
    }

    fn get(&mut self, key: &str, headers: &HeaderMap) -> Response {
        let Some(body) = self.objects.get(key) else { return no_such_key() };
        self.work.read_bytes += body.len();
        let range = headers.get("range").filter(|_| !self.has(Quirk::NoRanges));
        let Some(range) = range else { return (E_TAG, body.clone()).into_response() };
        let range = range.to_str().unwrap().trim_start_matches("bytes=");
        let (first, last) = range.split_once('-').unwrap();
        let part = body.slice(first.parse::<usize>().unwrap()..=last.parse().unwrap());
        let content_range = [("content-range", format!("bytes {range}/{}", body.len()))];
        (StatusCode::PARTIAL_CONTENT, content_range, part).into_response()
    }

    fn put(&mut self, key: &str, headers: &HeaderMap, mut body: Bytes) -> Response {
        if self.has(Quirk::RequiresChecksum) && !headers.contains_key("x-amz-checksum-sha256") {
            let message = "Content-MD5 OR x-amz-checksum- HTTP header is required";
            return error(StatusCode::BAD_REQUEST, "InvalidRequest", message);
        }
        if self.has(Quirk::NoConditionalPut) && headers.contains_key("if-none-match") {
            return error(StatusCode::BAD_REQUEST, "NotImplemented", "If-None-Match");
        }
        if self.has(Quirk::NoReplace) && self.objects.contains_key(key) {
            return denied();
        }
        if let Some(source) = headers.get("x-amz-copy-source") {
            match self.objects.get(key_of(source.to_str().unwrap())) {
                _ if self.has(Quirk::NoCopy) => return denied(),
                Some(found) => body = found.clone(),
                None => return no_such_key(),
            }
        }
        self.objects.insert(key.to_owned(), body);
        (E_TAG, "").into_response()
    }

    fn multipart(
        &mut self,
        method: &Method,
        key: &str,
        parameters: &Parameters,
        body: Bytes,
    ) -> Response {
        if self.has(Quirk::NoMultipart) {
            return denied();
        }
        if *method == Method::PUT {
            self.parts.insert(key.to_owned(), body);
        } else if parameters.contains_key("uploadId") {
            self.objects.insert(key.to_owned(), self.parts.remove(key).unwrap());
        }
        (E_TAG, "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>").into_response()
    }

    fn list(&mut self, parameters: &Parameters) -> Response {
        let parameter = |name: &str| parameters.get(name).map(String::as_str);
        let (prefix, marker) = (parameter("prefix").unwrap_or(""), parameter("start-after"));
        let is_empty = marker.is_some_and(|marker| {
            self.has(Quirk::NothingAfterAnyMarker)
                || (self.has(Quirk::NothingAfterEarlyMarker) && marker < prefix)
        });
        let after = parameter("continuation-token").or(marker).unwrap_or("");
        let is_delimited = parameter("delimiter").is_some() && !self.has(Quirk::NoDelimiter);
        let rests = self.objects.range(prefix.to_owned()..);
        let rests = rests.map_while(|(key, _)| key.strip_prefix(prefix));
        let names = rests.map(|rest| match rest.split_once('/') {
            Some((folder, _)) if is_delimited => format!("{prefix}{folder}/"),
            _ => format!("{prefix}{rest}"),
        });
        let names: BTreeSet<String> = names.filter(|name| !is_empty && **name > *after).collect();
        let mut xml = String::new();
        if names.len() > PAGE_KEYS {
            let last = names.iter().nth(PAGE_KEYS - 1).unwrap();
            xml += &format!("<NextContinuationToken>{last}</NextContinuationToken>");
        }
        let page = names.iter().take(PAGE_KEYS);
        self.work.listed_entries += page.len();
        let (files, folders): (Vec<_>, Vec<_>) =
            page.partition(|name| self.objects.contains_key(*name));
        for key in files {
            let size = self.objects[key].len();
            let time = "<LastModified>2026-01-01T00:00:00Z</LastModified>";
            xml += &format!("<Contents><Key>{key}</Key><Size>{size}</Size>{time}</Contents>");
        }
        for folder in folders {
            xml += &format!("<CommonPrefixes><Prefix>{folder}</Prefix></CommonPrefixes>");
        }
        format!("<ListBucketResult>{xml}</ListBucketResult>").into_response()
    }
}

/// Drops the name of the bucket.
fn key_of(path: &str) -> &str {
    path.trim_start_matches('/').split_once('/').map_or("", |(_, key)| key)
}

fn error(status: StatusCode, code: &str, message: &str) -> Response {
    let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    (status, body).into_response()
}

fn denied() -> Response {
    error(StatusCode::FORBIDDEN, "AccessDenied", "Access Denied")
}

fn no_such_key() -> Response {
    error(StatusCode::NOT_FOUND, "NoSuchKey", "The specified key does not exist.")
}

thread_local! {
    static DELAY: std::cell::Cell<std::time::Duration> = const { std::cell::Cell::new(std::time::Duration::ZERO) };
}

/// Adds `delay` to every call to a store on this thread. For simulations.
pub fn delay_calls(delay: std::time::Duration) {
    DELAY.set(delay);
}

pub(crate) async fn delay() {
    if !DELAY.get().is_zero() {
        tokio::time::sleep(DELAY.get()).await;
    }
}
