//! Starts nodes as processes, and speaks DynamoDB JSON to them.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode};
use serde_json::{Value, json};
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_kit::http::{ClientOptions, HttpClient};
use stator_kit::sigv4::{AccessKey, Signer};
use stator_kit::task::TaskOwner;
use stator_launcher::{Member, Server, dev_arguments, write_root_key};
pub(crate) use stator_launcher::{free_port, loopback};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

/// Longest wait for anything that must happen.
pub(crate) const SOON: Duration = Duration::from_secs(90);

/// A node on loopback that is ready, on a directory of its own, and a client for it.
pub(crate) async fn dev() -> (TempDir, Process, Arc<Client>) {
    let dir = tempfile::tempdir().unwrap();
    let process = Process::dev(dir.path());
    let client = Arc::new(Client::signed());
    process.wait_ready(&client).await;
    (dir, process, client)
}

/// A node in a process of its own, which is killed when this is dropped.
pub(crate) struct Process {
    /// The program under test, unless the node is of another release.
    pub(crate) program: PathBuf,
    child: Option<Server>,
    pub(crate) args: Vec<String>,
    /// A process whose file systems this one sees, see [`crate::small_disk::SmallDisk`].
    sees: Option<u32>,
    pub(crate) api: u16,
    pub(crate) ops: u16,
    pub(crate) admin: u16,
    pub(crate) rpc: u16,
}

impl Process {
    /// `storage-node dev` on `data_dir`.
    pub(crate) fn dev(data_dir: &Path) -> Self {
        Self::start_dev(PathBuf::from(PROGRAM), None, data_dir)
    }

    /// `dev` on `data_dir`, with a `storage-node` of another release.
    pub(crate) fn dev_of(program: PathBuf, data_dir: &Path) -> Self {
        Self::start_dev(program, None, data_dir)
    }

    /// `storage-node dev` on `data_dir`, with the file systems that the process `other` sees.
    pub(crate) fn dev_that_sees(other: u32, data_dir: &Path) -> Self {
        Self::start_dev(PathBuf::from(PROGRAM), Some(other), data_dir)
    }

    fn start_dev(program: PathBuf, sees: Option<u32>, data_dir: &Path) -> Self {
        let (api, ops) = (free_port(), free_port());
        let args = dev_arguments(data_dir, api, ops);
        let mut process = Self { program, child: None, args, sees, api, ops, admin: 0, rpc: 0 };
        process.start();
        process
    }

    /// Starts the process (again).
    pub(crate) fn start(&mut self) {
        let mut command = match self.sees {
            Some(other) => {
                let mut command = Command::new("nsenter");
                command.arg(format!("--target={other}"));
                command.args(["--user", "--mount", "--preserve-credentials"]);
                command.arg(&self.program);
                command
            }
            None => Command::new(&self.program),
        };
        command.args(&self.args).env_clear().stdout(Stdio::null()).stderr(
            if std::env::var_os("STATOR_TEST_LOGS").is_some() {
                Stdio::inherit()
            } else {
                Stdio::null()
            },
        );
        self.spawn(&mut command);
    }

    /// Runs `command` as the process of this node.
    pub(crate) fn spawn(&mut self, command: &mut Command) {
        self.child = Some(Server::start(command).unwrap());
    }

    /// SIGKILL, as a crash.
    pub(crate) fn kill(&mut self) {
        self.child = None;
    }

    /// Sends a signal, such as `STOP`.
    pub(crate) fn signal(&self, name: &str) {
        self.child.as_ref().unwrap().signal(name).unwrap();
    }

    /// Sends SIGTERM, and returns whether the process ended well.
    pub(crate) fn terminate(&mut self) -> bool {
        let Some(child) = self.child.take() else { return false };
        child.signal("TERM").unwrap();
        child.wait().unwrap().success()
    }

    /// The exit code of a process that ends by itself.
    pub(crate) fn wait(&mut self) -> Option<i32> {
        self.child.take().unwrap().wait().unwrap().code()
    }

    /// Starts the process again if it has ended by itself, as a supervisor does.
    pub(crate) fn supervise(&mut self) {
        if self.child.as_mut().is_some_and(|child| child.ended().unwrap().is_some()) {
            self.start();
        }
    }

    /// Runs a process that must end by itself with an error, and returns what it wrote.
    pub(crate) fn refusal(&self) -> String {
        let ended = Command::new(&self.program).args(&self.args).env_clear().output().unwrap();
        assert_eq!(ended.status.code(), Some(1));
        String::from_utf8(ended.stderr).unwrap()
    }

    /// The answer of `/readyz`: `Ok` when ready, else the reason.
    pub(crate) async fn ready(&self, client: &Client) -> Result<(), String> {
        match client.get(self.ops, "/readyz").await {
            Some((StatusCode::OK, _)) => Ok(()),
            Some((_, reason)) => Err(reason),
            None => Err("no answer".to_owned()),
        }
    }

    pub(crate) async fn wait_ready(&self, client: &Client) {
        eventually("ready", || async { self.ready(client).await.is_ok() }).await;
    }
}

/// Waits until `condition` holds.
pub(crate) async fn eventually<F: Future<Output = bool>>(what: &str, condition: impl Fn() -> F) {
    let deadline = Instant::now() + SOON;
    while !condition().await {
        assert!(Instant::now() < deadline, "not {what} within {SOON:?}");
        sleep(Duration::from_millis(20)).await;
    }
}

/// The key of an item whose partition key `pk` is a string. It is also the smallest item of such a table.
pub(crate) fn pk(value: impl ToString) -> Value {
    json!({"pk": {"S": value.to_string()}})
}

/// An UpdateItem that adds one to the number `hits`.
pub(crate) fn add_hit(table: &str, key: &Value) -> Value {
    json!({
        "TableName": table, "Key": key, "UpdateExpression": "ADD hits :one",
        "ExpressionAttributeValues": {":one": {"N": "1"}},
    })
}

/// The number `hits` of an item, 0 for one that is not there.
pub(crate) fn hits(item: &Value) -> u32 {
    item["hits"]["N"].as_str().unwrap_or("0").parse().unwrap()
}

/// Speaks DynamoDB JSON to nodes.
pub(crate) struct Client {
    http: HttpClient,
    signer: Option<Signer>,
    admin_signer: Option<Signer>,
    _tasks: TaskOwner,
}

/// The program under test.
pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_storage-node");

pub(crate) const KEY_ID: &str = "root";
pub(crate) const SECRET: &str = "not-so-secret";

impl Client {
    pub(crate) fn unsigned() -> Self {
        let tasks = TaskOwner::new("test client");
        let http = HttpClient::new(ClientOptions::default(), &tasks);
        Self { http, signer: None, admin_signer: None, _tasks: tasks }
    }

    pub(crate) fn signed() -> Self {
        Self::signed_for("us-east-1")
    }

    pub(crate) fn signed_for(region: &str) -> Self {
        let key = AccessKey::new(KEY_ID, SECRET);
        Self {
            signer: Some(Signer::new(key.clone(), region, "dynamodb")),
            admin_signer: Some(Signer::new(key, region, "stator-admin")),
            ..Self::unsigned()
        }
    }

    pub(crate) async fn send(
        &self,
        signer: Option<&Signer>,
        request: http::request::Builder,
        body: Bytes,
        timeout: Duration,
    ) -> Option<(StatusCode, Bytes)> {
        let (mut parts, ()) = request.body(()).unwrap().into_parts();
        if let Some(signer) = signer {
            signer.sign(&mut parts, &body, SystemWallClock.now()).unwrap();
        }
        let request = Request::from_parts(parts, body);
        let response = self.http.send(request, Instant::now() + timeout).await.ok()?;
        Some((response.status(), response.into_body()))
    }

    pub(crate) async fn get(&self, port: u16, path: &str) -> Option<(StatusCode, String)> {
        let request = Request::get(format!("http://127.0.0.1:{port}{path}"));
        let (status, body) = self.send(None, request, Bytes::new(), Duration::from_secs(2)).await?;
        Some((status, String::from_utf8_lossy(&body).into_owned()))
    }

    pub(crate) async fn admin(&self, port: u16, method: &str, path: &str) -> Option<Value> {
        let (status, answer) = self.try_admin(port, method, path).await?;
        assert_eq!(status, StatusCode::OK, "{answer}");
        Some(answer)
    }

    /// A call of the admin API, whatever its answer; `None` when no answer came.
    pub(crate) async fn try_admin(
        &self,
        port: u16,
        method: &str,
        path: &str,
    ) -> Option<(StatusCode, Value)> {
        let request =
            Request::builder().method(method).uri(format!("http://127.0.0.1:{port}{path}"));
        let signer = self.admin_signer.as_ref();
        let (status, body) =
            self.send(signer, request, Bytes::new(), Duration::from_secs(15)).await?;
        Some((status, serde_json::from_slice(&body).ok()?))
    }

    /// A call of the admin API with a body, which must succeed.
    pub(crate) async fn post_admin(&self, port: u16, path: &str, body: &Value) -> Value {
        let (status, answer) = self.try_post_admin(port, path, body).await;
        assert_eq!(status, StatusCode::OK, "{path}: {answer}");
        answer
    }

    pub(crate) async fn try_post_admin(
        &self,
        port: u16,
        path: &str,
        body: &Value,
    ) -> (StatusCode, Value) {
        self.try_post_admin_within(port, path, body, Duration::from_secs(60)).await
    }

    pub(crate) async fn try_post_admin_within(
        &self,
        port: u16,
        path: &str,
        body: &Value,
        limit: Duration,
    ) -> (StatusCode, Value) {
        let request = Request::post(format!("http://127.0.0.1:{port}{path}"))
            .header("content-type", "application/json");
        let body = Bytes::from(serde_json::to_vec(body).unwrap());
        let sent = self.send(self.admin_signer.as_ref(), request, body, limit);
        let (status, answer) = sent.await.unwrap();
        (status, serde_json::from_slice(&answer).unwrap_or(Value::Null))
    }

    /// One operation; `None` when no answer came.
    pub(crate) async fn try_call(
        &self,
        port: u16,
        operation: &str,
        body: &Value,
    ) -> Option<(StatusCode, Value)> {
        let target = format!("DynamoDB_20120810.{operation}");
        self.target(port, target, body).await
    }

    /// One operation of DynamoDB Streams that must succeed.
    pub(crate) async fn streams(&self, port: u16, operation: &str, body: Value) -> Value {
        let target = format!("DynamoDBStreams_20120810.{operation}");
        let (status, answer) = self.target(port, target, &body).await.unwrap();
        assert_eq!(status, StatusCode::OK, "{operation} {body}: {answer}");
        answer
    }

    async fn target(&self, port: u16, target: String, body: &Value) -> Option<(StatusCode, Value)> {
        // `serde_json::to_vec` is generic, so this crate would compile it without optimisation. That is slow for large items.
        let body = Bytes::from(body.to_string());
        let (status, body) = self.post(port, target, body).await?;
        Some((status, serde_json::from_slice(&body).unwrap_or(Value::Null)))
    }

    /// Sends any body to an operation.
    pub(crate) async fn post(
        &self,
        port: u16,
        target: String,
        body: Bytes,
    ) -> Option<(StatusCode, Bytes)> {
        let request = Request::post(format!("http://127.0.0.1:{port}/"))
            .header("content-type", "application/x-amz-json-1.0")
            .header("x-amz-target", target);
        let timeout = Duration::from_secs(8);
        self.send(self.signer.as_ref(), request, body, timeout).await
    }

    /// One operation that must succeed.
    pub(crate) async fn call(&self, port: u16, operation: &str, body: Value) -> Value {
        let (status, answer) = self.try_call(port, operation, &body).await.unwrap();
        assert_eq!(status, StatusCode::OK, "{operation} {body}: {answer}");
        answer
    }

    /// Puts an item, which must succeed.
    pub(crate) async fn put_item(&self, port: u16, table: &str, item: &Value) {
        self.call(port, "PutItem", json!({"TableName": table, "Item": item})).await;
    }

    /// The item with this key, by a strongly consistent read; `Null` when there is none.
    pub(crate) async fn get_item(&self, port: u16, table: &str, key: &Value) -> Value {
        let get = json!({"TableName": table, "Key": key, "ConsistentRead": true});
        let mut answer = self.call(port, "GetItem", get).await;
        if let Some(item) = answer.get_mut("Item") {
            return item.take();
        }
        assert_eq!(answer, json!({}));
        Value::Null
    }

    /// Deletes an item, which must succeed.
    pub(crate) async fn delete_item(&self, port: u16, table: &str, key: &Value) {
        self.call(port, "DeleteItem", json!({"TableName": table, "Key": key})).await;
    }

    /// The number of items in a table, by a strongly consistent scan.
    pub(crate) async fn count_items(&self, port: u16, table: &str) -> Value {
        let scan = json!({"TableName": table, "ConsistentRead": true, "Select": "COUNT"});
        self.call(port, "Scan", scan).await["Count"].take()
    }

    /// One operation that must fail. Returns the name of the error.
    pub(crate) async fn refused(&self, port: u16, operation: &str, body: Value) -> String {
        let (status, answer) = self.try_call(port, operation, &body).await.unwrap();
        assert_ne!(status, StatusCode::OK, "{operation} {body}: {answer}");
        answer["__type"].as_str().unwrap().rsplit('#').next().unwrap().to_owned()
    }

    pub(crate) async fn create_table(&self, port: u16, name: &str) -> Value {
        self.call(
            port,
            "CreateTable",
            json!({
                "TableName": name,
                "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
                "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
                "BillingMode": "PAY_PER_REQUEST",
            }),
        )
        .await
    }
}

/// Spreads each table over several groups, so that tests cover transactions across them.
const SEVERAL_GROUPS: &str = "--groups=6";

/// `serve` processes on loopback, without TLS unless told otherwise.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Process>,
    dir: TempDir,
}

impl Cluster {
    pub(crate) fn start() -> Self {
        Self::start_of(3)
    }

    /// Three nodes that are ready, a client, and the empty table `orders`.
    pub(crate) async fn with_orders() -> (Self, Arc<Client>) {
        Self::start().ready_with_orders().await
    }

    /// Waits until all nodes are ready, and makes the table `orders`.
    pub(crate) async fn ready_with_orders(self) -> (Self, Arc<Client>) {
        let client = Arc::new(Client::signed());
        self.wait_ready(&client).await;
        client.create_table(self.nodes[0].api, "orders").await;
        (self, client)
    }

    pub(crate) fn start_of(count: usize) -> Self {
        Self::start_with(count, |_| vec!["--insecure".to_owned()])
    }

    /// Three nodes with one more flag.
    pub(crate) fn start_with_flag(flag: &str) -> Self {
        Self::start_with(3, |_| vec!["--insecure".to_owned(), flag.to_owned()])
    }

    /// Three nodes under mutual TLS, each with the directory of certificates that `directory` names.
    pub(crate) fn start_with_certificates(directory: impl Fn(usize) -> PathBuf) -> Self {
        Self::start_with(3, |at| vec![format!("--tls-dir={}", directory(at).display())])
    }

    /// Three nodes, of which the last keeps its data in the existing folder `volume`.
    pub(crate) fn start_with_last_on(volume: &Path) -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(volume, dir.path().join("node-2")).unwrap();
        Self::start_in(dir, 3, |_| vec!["--insecure".to_owned(), SEVERAL_GROUPS.to_owned()])
    }

    /// Nodes with default settings, and so with the groups that they need. The first ones keep their data in `volumes`.
    pub(crate) fn start_with_default_groups(count: usize, volumes: &[PathBuf]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        for (at, volume) in volumes.iter().enumerate() {
            std::os::unix::fs::symlink(volume, dir.path().join(format!("node-{at}"))).unwrap();
        }
        Self::start_in(dir, count, |_| vec!["--insecure".to_owned()])
    }

    fn start_with(count: usize, flags: impl Fn(usize) -> Vec<String>) -> Self {
        let flags = |at| [flags(at), vec![SEVERAL_GROUPS.to_owned()]].concat();
        Self::start_in(tempfile::tempdir().unwrap(), count, flags)
    }

    fn start_in(dir: TempDir, count: usize, flags: impl Fn(usize) -> Vec<String>) -> Self {
        write_root_key(&dir.path().join("credentials.json"), KEY_ID, SECRET).unwrap();
        let rpc: Vec<u16> = (0..count).map(|_| free_port()).collect();
        let peers: Vec<String> = rpc
            .iter()
            .enumerate()
            .map(|(at, port)| format!("node-{at}=127.0.0.1:{port}"))
            .collect();
        let mut cluster = Self { nodes: Vec::new(), dir };
        for (at, rpc) in rpc.iter().enumerate() {
            cluster.add(&format!("node-{at}"), *rpc, &peers.join(","), &flags(at));
        }
        cluster
    }

    /// Starts one more process, on a directory of its own.
    pub(crate) fn add(&mut self, name: &str, rpc: u16, peers: &str, more: &[String]) {
        let at = self.nodes.len();
        let member = Member { name: name.to_owned(), rpc, ..Member::numbered(at) };
        let mut args = member.arguments(&self.data_dir(at), &self.credentials_file(), peers);
        let Member { api, ops, admin, .. } = member;
        args.extend_from_slice(more);
        let program = PathBuf::from(PROGRAM);
        let mut process = Process { program, child: None, args, sees: None, api, ops, admin, rpc };
        process.start();
        self.nodes.push(process);
    }

    /// Starts a node that joins, and knows only these nodes and itself. Returns its place among `nodes`.
    pub(crate) fn join(&mut self, knows: &[usize]) -> usize {
        let (at, rpc) = (self.nodes.len(), free_port());
        let known = knows.iter().map(|at| (*at, self.nodes[*at].rpc));
        let peers: Vec<String> = known
            .chain([(at, rpc)])
            .map(|(at, port)| format!("node-{at}=127.0.0.1:{port}"))
            .collect();
        self.add(&format!("node-{at}"), rpc, &peers.join(","), &["--insecure".to_owned()]);
        at
    }

    /// What the admin API of node `asked` says of the node `name`; `Null` if it does not know it.
    pub(crate) async fn seen(&self, client: &Client, asked: usize, name: &str) -> Value {
        let status = client.admin(self.nodes[asked].admin, "GET", "/v1/cluster").await;
        let nodes = status.unwrap_or_default()["nodes"].take();
        let nodes = nodes.as_array().cloned().unwrap_or_default();
        nodes.into_iter().find(|node| node["name"] == name).unwrap_or_default()
    }

    pub(crate) async fn wait_ready(&self, client: &Client) {
        for node in &self.nodes {
            node.wait_ready(client).await;
        }
    }

    pub(crate) fn data_dir(&self, at: usize) -> PathBuf {
        self.dir.path().join(format!("node-{at}"))
    }

    pub(crate) fn credentials_file(&self) -> PathBuf {
        self.dir.path().join("credentials.json")
    }

    /// The node that leads `group`, as node `at` sees it.
    pub(crate) async fn leader_of(&self, client: &Client, at: usize, group: u64) -> Option<usize> {
        let status = client.admin(self.nodes[at].admin, "GET", "/v1/cluster").await?;
        let groups = status["groups"].as_array()?;
        let group = groups.iter().find(|candidate| candidate["groupId"] == group)?;
        group["leader"].as_str()?.strip_prefix("node-")?.parse().ok()
    }

    /// Waits until no group lacks a replica, as node `at` sees it.
    pub(crate) async fn wait_replicated(&self, client: &Client, at: usize) {
        eventually("fully replicated", || async {
            let status = client.admin(self.nodes[at].admin, "GET", "/v1/cluster").await;
            status.is_some_and(|status| status["underReplicatedGroups"] == 0)
        })
        .await;
    }
}

/// Copies a file or a directory with its timestamps, as `cp -a` does.
pub(crate) fn copy_files(from: &Path, to: &Path) {
    // Log segments are mostly zeros. Only GNU's cp has this flag.
    let sparse = cfg!(target_os = "linux").then_some("--sparse=always");
    assert!(Command::new("cp").arg("-a").args(sparse).args([from, to]).status().unwrap().success());
}
