//! An upstream with the few operations that the proxy sends, whose delays and losses a test sets.

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use parking_lot::Mutex;
use serde_json::{Value, json};
use stator_kit::access::CredentialsStore;
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_kit::http::{ServerOptions, serve};
use stator_kit::sigv4::VerifierOptions;
use stator_kit::task::TaskOwner;
use stator_kit::tls::{ALPN_HTTP1, MutualTls, ReloadingServerConfig, TlsFiles};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use crate::cluster::nodes::reserved_address;

const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// What happens to the next request of an operation.
pub(crate) enum Behaviour {
    /// The upstream executes it, and the answer waits for the gate.
    HoldReply(Arc<Gate>),
    /// The upstream gives this answer, and does not execute it.
    Answer(u16, Value),
    /// The upstream executes it, and breaks the connection instead of answering.
    LoseReply,
}

/// Stops one request.
pub(crate) struct Gate {
    reached: Semaphore,
    open: Semaphore,
}

impl Gate {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { reached: Semaphore::new(0), open: Semaphore::new(0) })
    }

    /// Waits until a request has reached the gate.
    pub(crate) async fn reached(&self) {
        self.reached.acquire().await.unwrap().forget();
    }

    /// Lets the request go on.
    pub(crate) fn open(&self) {
        self.open.add_permits(1);
    }

    async fn pass(&self) {
        self.reached.add_permits(1);
        self.open.acquire().await.unwrap().forget();
    }
}

/// A request that has arrived.
#[derive(Clone)]
pub(crate) struct Seen {
    pub(crate) operation: String,
    pub(crate) body: Value,
    pub(crate) headers: HeaderMap,
}

/// The upstream. Every table has the partition key `pk` of type S.
pub(crate) struct FakeUpstream {
    pub(crate) url: String,
    state: Arc<State>,
    address: SocketAddr,
    tasks: Mutex<TaskOwner>,
}

#[derive(Default)]
struct State {
    tables: Mutex<BTreeMap<String, Table>>,
    seen: Mutex<Vec<Seen>>,
    script: Mutex<VecDeque<(&'static str, Behaviour)>>,
    forward_only: AtomicBool,
    /// Whose requests are answered; `None`: anybody's.
    guard: Option<(VerifierOptions, CredentialsStore)>,
    refused: AtomicUsize,
    /// How long each request takes.
    pace: Mutex<Duration>,
    now: AtomicUsize,
    most: AtomicUsize,
}

struct Table {
    id: String,
    items: BTreeMap<String, Value>,
}

type Answer = (u16, Value);

impl FakeUpstream {
    pub(crate) async fn start() -> Self {
        Self::start_with(ANY_PORT, None, None).await
    }

    /// An upstream whose address no other test takes while it is stopped.
    pub(crate) async fn start_stoppable() -> Self {
        Self::start_with(reserved_address(), None, None).await
    }

    /// An upstream like Amazon's endpoint: under TLS, for `localhost`, and only for requests signed correctly for its
    /// Region.
    pub(crate) async fn start_guarded(
        certificate: &Path,
        guard: (VerifierOptions, CredentialsStore),
    ) -> Self {
        let files = TlsFiles::in_directory(certificate);
        let tls = ReloadingServerConfig::load(files, MutualTls::Off, &[ALPN_HTTP1]);
        Self::start_with(ANY_PORT, Some(tls.unwrap()), Some(guard)).await
    }

    async fn start_with(
        address: SocketAddr,
        tls: Option<ReloadingServerConfig>,
        guard: Option<(VerifierOptions, CredentialsStore)>,
    ) -> Self {
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap();
        let url = match &tls {
            None => format!("http://{address}"),
            Some(_) => format!("https://localhost:{}", address.port()),
        };
        let state = Arc::new(State { guard, ..State::default() });
        let tasks = Mutex::new(state.serve(listener, tls));
        let upstream = Self { url, state, address, tasks };
        upstream.create_table("orders", "00000000-0000-4000-8000-000000000001");
        upstream
    }

    pub(crate) fn create_table(&self, name: &str, id: &str) {
        let table = Table { id: id.to_owned(), items: BTreeMap::new() };
        self.state.tables.lock().insert(name.to_owned(), table);
    }

    /// Writes an item past the proxy.
    pub(crate) fn put(&self, table: &str, item: Value) {
        let mut tables = self.state.tables.lock();
        let key = key_of(&item);
        tables.get_mut(table).unwrap().items.insert(key, item);
    }

    /// Number of requests with a wrong signature.
    pub(crate) fn refused(&self) -> usize {
        self.state.refused.load(Ordering::SeqCst)
    }

    /// Reads an item past the proxy.
    pub(crate) fn item(&self, table: &str, pk: &str) -> Option<Value> {
        let tables = self.state.tables.lock();
        tables.get(table)?.items.get(pk).cloned()
    }

    /// From now on the upstream refuses a put whose number is not higher than that of the item, as if each put had a
    /// condition.
    pub(crate) fn refuse_older_numbers(&self) {
        self.state.forward_only.store(true, Ordering::Relaxed);
    }

    /// Closes the port and all connections.
    pub(crate) async fn stop(&self) {
        let tasks = self.tasks.lock().clone();
        tasks.shutdown(Duration::from_secs(10)).await;
    }

    /// Opens the port again, without TLS.
    pub(crate) async fn start_again(&self) {
        let listener = TcpListener::bind(self.address).await.unwrap();
        *self.tasks.lock() = self.state.serve(listener, None);
    }

    /// What happens to the next request of `operation`.
    pub(crate) fn next(&self, operation: &'static str, behaviour: Behaviour) {
        self.state.script.lock().push_back((operation, behaviour));
    }

    /// From now on every request takes this long.
    pub(crate) fn pace(&self, pace: Duration) {
        *self.state.pace.lock() = pace;
    }

    /// The highest number of requests at the same time so far.
    pub(crate) fn most_at_once(&self) -> usize {
        self.state.most.load(Ordering::SeqCst)
    }

    /// Number of requests of `operation` so far.
    pub(crate) fn count(&self, operation: &str) -> usize {
        self.seen().iter().filter(|seen| seen.operation == operation).count()
    }

    /// Number of requests so far, without those that the proxy sends when it starts.
    pub(crate) fn seen(&self) -> Vec<Seen> {
        self.state.seen.lock().clone()
    }

    /// The last request of `operation`.
    pub(crate) fn last(&self, operation: &str) -> Seen {
        self.seen().into_iter().rfind(|seen| seen.operation == operation).unwrap()
    }
}

impl State {
    fn serve(
        self: &Arc<Self>,
        listener: TcpListener,
        tls: Option<ReloadingServerConfig>,
    ) -> TaskOwner {
        let tasks = TaskOwner::new("fake upstream");
        let shared = Arc::clone(self);
        let handler = move |request| {
            let state = Arc::clone(&shared);
            async move { state.handle(request).await }
        };
        let options = ServerOptions { tls, ..ServerOptions::new("fake upstream") };
        serve(listener, options, handler, &tasks);
        tasks
    }

    async fn handle(&self, request: Request<Incoming>) -> Response<BoxBody<Bytes, std::io::Error>> {
        let (parts, body) = request.into_parts();
        if parts.uri.path() != "/" {
            return response((404, json!({})));
        }
        let target = parts.headers["x-amz-target"].to_str().unwrap();
        let operation = target.split_once('.').unwrap().1.to_owned();
        let body = body.collect().await.unwrap().to_bytes();
        if let Some(refusal) = self.refusal(&parts, &body) {
            self.refused.fetch_add(1, Ordering::SeqCst);
            return response(refusal);
        }
        let body: Value = serde_json::from_slice(&body).unwrap();
        let seen =
            Seen { operation: operation.clone(), body: body.clone(), headers: parts.headers };
        self.seen.lock().push(seen);
        let now = self.now.fetch_add(1, Ordering::SeqCst) + 1;
        self.most.fetch_max(now, Ordering::SeqCst);
        let pace = *self.pace.lock();
        tokio::time::sleep(pace).await;
        self.now.fetch_sub(1, Ordering::SeqCst);
        let behaviour = {
            let mut script = self.script.lock();
            let found = script.iter().position(|(name, _)| *name == operation);
            found.and_then(|index| script.remove(index)).map(|(_, behaviour)| behaviour)
        };
        let answer = match behaviour {
            Some(Behaviour::Answer(status, answer)) => (status, answer),
            None => self.execute(&operation, &body),
            Some(Behaviour::HoldReply(gate)) => {
                let answer = self.execute(&operation, &body);
                gate.pass().await;
                answer
            }
            Some(Behaviour::LoseReply) => {
                self.execute(&operation, &body);
                return broken();
            }
        };
        response(answer)
    }

    /// The answer of Amazon's endpoint to a wrong signature. A correct one is by a known key, for this Region, and
    /// covers the host, the content type and every `x-amz-` header.
    fn refusal(&self, parts: &Parts, body: &[u8]) -> Option<Answer> {
        let (options, keys) = self.guard.as_ref()?;
        let refused = |name: &str| {
            let name = format!("com.amazon.coral.service#{name}");
            Some((400, json!({"__type": name, "message": "refused"})))
        };
        if let Err(error) = options.verify(keys, parts, body, SystemWallClock.now()) {
            return refused(error.name());
        }
        let authorization = parts.headers["authorization"].to_str().unwrap();
        let (_, signed) = authorization.split_once("SignedHeaders=").unwrap();
        let signed: Vec<&str> = signed.split(',').next().unwrap().split(';').collect();
        let mut names = parts.headers.keys().map(http::HeaderName::as_str);
        let needed =
            |name: &str| name.starts_with("x-amz-") || ["host", "content-type"].contains(&name);
        if names.any(|name| needed(name) && !signed.contains(&name)) {
            return refused("InvalidSignatureException");
        }
        None
    }

    fn execute(&self, operation: &str, body: &Value) -> Answer {
        let mut tables = self.tables.lock();
        if self.forward_only.load(Ordering::Relaxed) && goes_back(&tables, operation, body) {
            let name = "com.amazonaws.dynamodb.v20120810#ConditionalCheckFailedException";
            return (400, json!({"__type": name}));
        }
        match operation {
            "ListTables" => (200, json!({"TableNames": tables.keys().collect::<Vec<_>>()})),
            "BatchGetItem" => batch_get(&tables, body),
            "BatchWriteItem" => batch_write(&mut tables, body),
            "CreateTable" | "DescribeTimeToLive" | "TransactGetItems" | "TransactWriteItems"
            | "UpdateTable" => (200, json!({})),
            _ => {
                let name = body["TableName"].as_str().unwrap_or("");
                if operation == "DeleteTable" {
                    return tables.remove(name).map_or_else(not_found, |_| (200, json!({})));
                }
                let Some(table) = tables.get_mut(name) else {
                    return not_found();
                };
                table.execute(operation, name, body)
            }
        }
    }
}

/// Whether a put with a number in `v` finds the same or a higher number, and so is a late one.
fn goes_back(tables: &BTreeMap<String, Table>, operation: &str, body: &Value) -> bool {
    let put = match operation {
        "PutItem" => &body["Item"],
        "BatchWriteItem" => &body["RequestItems"]["orders"][0]["PutRequest"]["Item"],
        _ => return false,
    };
    let number = |item: &Value| item["v"]["S"].as_str().and_then(|v| v.parse::<u64>().ok());
    let held = tables["orders"].items.get(&key_of(put)).and_then(number);
    held >= number(put)
}

impl Table {
    fn execute(&mut self, operation: &str, name: &str, body: &Value) -> Answer {
        match operation {
            "DescribeTable" => (
                200,
                json!({"Table": {
                    "TableName": name, "TableId": self.id, "TableStatus": "ACTIVE",
                    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
                    "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
                }}),
            ),
            "GetItem" => (
                200,
                match self.items.get(&key_of(&body["Key"])) {
                    Some(item) => json!({"Item": item}),
                    None => json!({}),
                },
            ),
            "PutItem" => {
                self.items.insert(key_of(&body["Item"]), body["Item"].clone());
                (200, json!({}))
            }
            "DeleteItem" => {
                self.items.remove(&key_of(&body["Key"]));
                (200, json!({}))
            }
            "UpdateItem" => (200, self.update(body)),
            "Query" | "Scan" => {
                let items: Vec<&Value> = self.items.values().collect();
                let mut page =
                    json!({"Items": items, "Count": items.len(), "ScannedCount": items.len()});
                if body["ReturnConsumedCapacity"] == "TOTAL" {
                    page["ConsumedCapacity"] = json!({"TableName": name, "CapacityUnits": 0.5});
                }
                (200, page)
            }
            other => panic!("the fake upstream does not know {other}"),
        }
    }

    /// Sets the attribute `v` to `:v`, whatever the expression says.
    fn update(&mut self, body: &Value) -> Value {
        let key = key_of(&body["Key"]);
        let old = self.items.get(&key).cloned();
        let mut new = old.clone().unwrap_or_else(|| body["Key"].clone());
        new["v"] = body["ExpressionAttributeValues"][":v"].clone();
        self.items.insert(key, new.clone());
        match body["ReturnValues"].as_str() {
            Some("ALL_NEW") => json!({"Attributes": new}),
            Some("UPDATED_NEW") => json!({"Attributes": {"v": new["v"]}}),
            Some("ALL_OLD") => old.map_or_else(|| json!({}), |old| json!({"Attributes": old})),
            _ => json!({}),
        }
    }
}

fn batch_get(tables: &BTreeMap<String, Table>, body: &Value) -> Answer {
    let mut responses = json!({});
    for (name, part) in body["RequestItems"].as_object().unwrap() {
        let Some(table) = tables.get(name) else {
            return not_found();
        };
        let keys = part["Keys"].as_array().unwrap();
        let items = keys.iter().filter_map(|key| table.items.get(&key_of(key)));
        responses[name] = items.cloned().collect();
    }
    (200, json!({"Responses": responses, "UnprocessedKeys": {}}))
}

fn batch_write(tables: &mut BTreeMap<String, Table>, body: &Value) -> Answer {
    for (name, requests) in body["RequestItems"].as_object().unwrap() {
        let Some(table) = tables.get_mut(name) else {
            return not_found();
        };
        for request in requests.as_array().unwrap() {
            match request.get("PutRequest") {
                Some(put) => table.items.insert(key_of(&put["Item"]), put["Item"].clone()),
                None => table.items.remove(&key_of(&request["DeleteRequest"]["Key"])),
            };
        }
    }
    (200, json!({"UnprocessedItems": {}}))
}

fn key_of(item: &Value) -> String {
    item["pk"]["S"].as_str().unwrap().to_owned()
}

fn not_found() -> Answer {
    (
        400,
        json!({
            "__type": "com.amazonaws.dynamodb.v20120810#ResourceNotFoundException",
            "message": "Requested resource not found",
        }),
    )
}

fn response((status, body): Answer) -> Response<BoxBody<Bytes, std::io::Error>> {
    let body = Bytes::from(body.to_string());
    let mut response =
        Response::new(Full::new(body.clone()).map_err(|never| match never {}).boxed());
    *response.status_mut() = StatusCode::from_u16(status).unwrap();
    let headers = response.headers_mut();
    headers.insert("x-amz-crc32", crc32fast::hash(&body).into());
    headers.insert("x-amzn-requestid", "STORE".parse().unwrap());
    response
}

/// A body that breaks off, and its connection with it.
fn broken() -> Response<BoxBody<Bytes, std::io::Error>> {
    let error = Err::<Frame<Bytes>, _>(std::io::Error::other("the reply is lost"));
    Response::new(http_body_util::BodyExt::boxed(StreamBody::new(futures::stream::iter([error]))))
}

/// Waits for a condition that the test cannot subscribe to.
pub(crate) async fn until(what: &str, condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), waiting).await.expect(what);
}
