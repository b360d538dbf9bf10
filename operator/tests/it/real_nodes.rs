//! The controllers with a real storage node and a folder as its backup store. Only the API server lives in memory.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use serde_json::{Value, from_value, json};
use stator_client::{CallError, Client, RetryPolicy, credentials::Credentials};
use stator_kit::{
    clock::{SystemWallClock, WallClock as _},
    http::{ClientOptions, HttpClient},
    sigv4::AccessKey,
    task::TaskOwner,
};
use stator_launcher::Server;
use stator_operator::{
    children::secrets::KeyPair,
    controller::table::reconcile_table,
    service::{
        AdminService, BackupService, Clients, Endpoint, IamService, ServiceError, SignedClients,
        StateService, TableService, iam::entities,
    },
};
use tokio::time::{Instant, sleep};

use crate::{
    access::GROUP,
    guest_identities::greedy,
    world::{STORAGE, TABLE, World},
};

const CARTS: &str = "/apis/stator.dev/v1alpha1/namespaces/shop/tables/carts";
const LIMIT: Duration = Duration::from_secs(180);

fn key() -> AccessKey {
    AccessKey::new("operator", "secret")
}

/// Sends all calls of the operator to one node.
struct Redirected {
    clients: SignedClients,
    api: Endpoint,
    admin: Endpoint,
}

impl Clients for Redirected {
    fn tables(&self, _: &Endpoint, region: &str, _: AccessKey) -> Arc<dyn TableService> {
        self.clients.tables(&self.api, region, key())
    }

    fn backups(&self, _: &Endpoint, region: &str, _: AccessKey) -> Arc<dyn BackupService> {
        self.clients.backups(&self.api, region, key())
    }

    fn admin(&self, _: &Endpoint, region: &str, _: AccessKey) -> Arc<dyn AdminService> {
        self.clients.admin(&self.admin, region, key())
    }

    fn readiness(&self, _: SocketAddr) -> BoxFuture<'_, Result<Option<String>, ServiceError>> {
        Box::pin(async { Ok(None) })
    }

    fn iam(&self, _: &Endpoint, region: &str, _: AccessKey) -> Arc<dyn IamService> {
        self.clients.iam(&self.api, region, key())
    }

    fn state(&self, _: &Endpoint, region: &str, _: AccessKey) -> Arc<dyn StateService> {
        self.clients.state(&self.api, region, key())
    }

    fn remote_state(&self, _: &Endpoint, region: &str, _: AccessKey) -> Arc<dyn StateService> {
        self.clients.state(&self.api, region, key())
    }
}

/// Starts a node with an empty volume in `folder`. Returns it with its API and admin endpoints.
async fn start_node(folder: &Path, store: &str) -> (Server, [Endpoint; 2]) {
    fs::create_dir_all(folder).unwrap();
    let entry =
        json!({"accessKeyId": "operator", "secretAccessKey": "secret", "principal": "operator"});
    fs::write(folder.join("keys.json"), json!({"credentials": [entry]}).to_string()).unwrap();
    let built = || std::env::current_exe().unwrap().with_file_name("../storage-node");
    let program = std::env::var_os("STATOR_STORAGE_NODE").map_or_else(built, PathBuf::from);
    let log = File::create(folder.join("log")).unwrap();
    let mut command = Command::new(program);
    command.env_clear().current_dir(folder).stdout(log.try_clone().unwrap()).stderr(log);
    command.args(["serve", "--data-dir=data", "--credentials-file=keys.json", "--no-rpc"]);
    command.args(["--node-name=default-storage-a-0", "--peers=default-storage-a-0=127.0.0.1:1"]);
    command.args(["api", "admin", "ops"].map(|port| format!("--{port}-listen=127.0.0.1:0")));
    command.args(["--rack=a", "--archive-seconds=1", "--backup-store", store]);
    let (node, until) = (Server::start(&mut command).unwrap(), Instant::now() + LIMIT);
    loop {
        let log = fs::read_to_string(folder.join("log")).unwrap();
        let endpoint = |server: &str| {
            let (_, rest) = log.split_once(&format!("listening server=\"{server}\""))?;
            let (address, _) = rest.split_once("address=Some(")?.1.split_once(')')?;
            Some(Endpoint { url: format!("http://{address}"), authority: None })
        };
        if let (Some(api), Some(admin)) = (endpoint("api"), endpoint("admin")) {
            return (node, [api, admin]);
        }
        assert!(Instant::now() < until, "{log}");
        sleep(Duration::from_millis(50)).await;
    }
}

/// One life of the namespace. Dropping it loses everything but the backup store.
struct Namespace {
    world: World,
    client: Client,
    admin: Arc<dyn AdminService>,
    _node: Server,
}

impl Namespace {
    /// Applies the constant manifests. `orders` has point-in-time recovery, and `carts` only backups.
    async fn apply(root: &Path, life: &str) -> Self {
        let store = format!("file://{}/store", root.display());
        let (node, [api, admin]) = start_node(&root.join(life), &store).await;
        let (tasks, clock) = (TaskOwner::new("test"), Arc::new(SystemWallClock));
        let client = Client {
            http: HttpClient::new(ClientOptions::default(), &tasks),
            endpoint: api.url.clone(),
            name: life.to_owned(),
            region: "us-east-1".to_owned(),
            service: "dynamodb",
            credentials: Credentials::Key(key()),
            clock: clock.clone(),
            retry_policy: RetryPolicy::Long,
        };
        let clients = Redirected { clients: SignedClients::new(&tasks, clock, None), api, admin };
        let admin = clients.admin(&clients.admin, "us-east-1", key());
        let mut world = World::new();
        world.context.clients = Arc::new(clients);
        world.context.defaults.dax_cluster.enabled = false;
        let lineage = json!({"name": "production", "restoreLatest": true});
        let spec = json!({
            "racks": [{"name": "a"}], "backup": {"destination": store}, "lineage": lineage, "reconciliation": "strict",
        });
        world.apply(STORAGE, "StorageCluster", spec);
        world.apply_orders();
        let mut carts = world.api.get(TABLE).unwrap()["spec"].clone();
        carts["tableName"] = json!("carts");
        world.apply(CARTS, "Table", carts);
        let recovery = json!({"continuousBackups": {"pointInTimeRecoveryEnabled": true}});
        world.api.change(TABLE, json!({"spec": recovery}));
        Self { world, client, admin, _node: node }
    }

    /// Runs the controllers until each of `paths` has this reason.
    async fn until(&self, paths: &[&str], reason: &str) {
        let (world, until) = (&self.world, Instant::now() + LIMIT);
        while paths.iter().any(|path| world.ready(path).0 != reason) {
            assert!(
                Instant::now() < until,
                "{:?}",
                [STORAGE, TABLE, CARTS].map(|it| world.ready(it))
            );
            world.passes(1).await;
            let carts = from_value(world.api.get(CARTS).unwrap()).unwrap();
            Box::pin(reconcile_table(&carts, None, &world.context)).await.unwrap();
            sleep(Duration::from_millis(200)).await;
        }
    }

    async fn call(&self, operation: &str, request: Value) -> Value {
        let answer = self.client.call(operation, request.to_string().into_bytes()).await.unwrap();
        serde_json::from_slice(&answer).unwrap()
    }

    async fn put(&self, table: &str, id: &str) {
        let item = json!({"customerId": {"S": id}, "orderId": {"S": "1"}});
        self.call("PutItem", json!({"TableName": table, "Item": item})).await;
    }

    /// The items of `table`, without the filler of [`Self::archive`].
    async fn ids(&self, table: &str) -> Vec<String> {
        let page = self.call("Scan", json!({"TableName": table, "ConsistentRead": true})).await;
        let items = page["Items"].as_array().unwrap().iter();
        let ids = items.map(|item| item["customerId"]["S"].as_str().unwrap().to_owned());
        let mut ids = Vec::from_iter(ids.filter(|id| id != "filler"));
        ids.sort();
        ids
    }

    async fn unprotected(&self) -> Value {
        self.world.passes(1).await;
        self.world.api.get(STORAGE).unwrap()["status"]["unprotectedTables"].take()
    }

    fn location(&self) -> String {
        from_value(self.world.api.get(STORAGE).unwrap()["status"]["backupLocation"].clone())
            .unwrap()
    }

    /// Waits until the store has all orders so far, and the `others`.
    async fn archive(&self, others: &[&str]) {
        let now = jiff::Timestamp::try_from(SystemWallClock.now()).unwrap();
        let until = Instant::now() + LIMIT;
        loop {
            // An idle cluster archives only up to its last write.
            self.put("orders", "filler").await;
            let preview = self.admin.preview_restore(&self.location()).await.unwrap();
            let time =
                |name: &str| preview.tables.iter().find(|(it, _)| it == name).and_then(|it| it.1);
            if time("orders") > Some(now) && others.iter().all(|name| time(name).is_some()) {
                return;
            }
            assert!(Instant::now() < until, "{preview:?}");
            sleep(Duration::from_millis(300)).await;
        }
    }
}

/// All files below `folder` with their contents.
fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            all.append(&mut files(&path));
        } else {
            all.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    all
}

#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn a_namespace_that_is_lost_twice_has_all_archived_items_and_damage_means_waiting() {
    let root = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("lost-{}", std::process::id()));
    drop(fs::remove_dir_all(&root));
    fs::create_dir_all(root.join("store")).unwrap();
    let folder_of = |it: &Namespace| PathBuf::from(it.location().trim_start_matches("file://"));
    let all = [STORAGE, TABLE, CARTS];

    let first = Box::pin(Namespace::apply(&root, "first")).await;
    first.until(&all, "Synced").await;
    first.put("orders", "first").await;
    first.put("carts", "first").await;
    assert_eq!(first.unprotected().await, json!({"count": 1, "names": ["carts"]}));
    first.call("CreateBackup", json!({"TableName": "carts", "BackupName": "nightly"})).await;
    first.archive(&["carts"]).await;
    assert_eq!(first.unprotected().await, json!({"count": 0}));
    assert_eq!(first.world.api.get(STORAGE).unwrap()["status"]["archiveAge"], "<5m");
    let oldest = folder_of(&first);
    drop(first);
    let before = files(&oldest);

    let second = Box::pin(Namespace::apply(&root, "second")).await;
    second.until(&all, "Synced").await;
    second.put("orders", "second").await;
    second.archive(&["carts"]).await;
    drop(second);

    let third = Box::pin(Namespace::apply(&root, "third")).await;
    third.until(&all, "Synced").await;
    assert_eq!(third.ids("orders").await, ["first", "second"]);
    assert_eq!(third.ids("carts").await, ["first"]);
    assert!(third.world.condition(STORAGE, "DataLost").is_null());
    assert!(files(&oldest) == before, "a successor only reads the folder of its predecessor");
    let newest = folder_of(&third);
    drop(third);

    let fourth = Box::pin(Namespace::apply(&root, "fourth")).await;
    let backups = files(&newest.join("backups")).into_keys();
    backups
        .filter(|it| it.extension().is_some_and(|it| it == "gz"))
        .for_each(|it| fs::remove_file(it).unwrap());
    fourth.until(&[STORAGE], "PredecessorNotRestored").await;
    let (_, message) = fourth.world.ready(STORAGE);
    assert!(message.contains("damaged (Table carts"), "{message}");
    fs::write(newest.join("origin.json"), "{").unwrap();
    fourth.world.passes(2).await;
    let (_, message) = fourth.world.ready(STORAGE);
    assert!(
        message.contains("may be a predecessor") && message.contains("origin.json"),
        "{message}"
    );
    assert_eq!(fourth.call("ListTables", json!({})).await["TableNames"], json!([]));
    drop(fourth);
    fs::remove_dir_all(root).unwrap();
}

#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn after_a_loss_only_the_table_that_had_no_backup_waits() {
    let root =
        Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("scratch-{}", std::process::id()));
    drop(fs::remove_dir_all(&root));
    fs::create_dir_all(root.join("store")).unwrap();
    let first = Box::pin(Namespace::apply(&root, "first")).await;
    first.until(&[STORAGE, TABLE, CARTS], "Synced").await;
    first.put("orders", "first").await;
    first.archive(&[]).await;
    drop(first);

    let second = Box::pin(Namespace::apply(&root, "second")).await;
    second.until(&[STORAGE, TABLE], "Synced").await;
    second.until(&[CARTS], "TableLost").await;
    assert_eq!(second.call("ListTables", json!({})).await["TableNames"], json!(["orders"]));
    let (_, message) = second.world.ready(CARTS);
    let (name, id) = message.rsplit(' ').next().unwrap().split_once('=').unwrap();
    second.world.api.change(CARTS, json!({"metadata": {"annotations": {name: id}}}));
    second.until(&[CARTS], "Synced").await;
    assert_eq!(second.ids("orders").await, ["first"]);
    drop(second);
    fs::remove_dir_all(root).unwrap();
}

/// Returns a CreateTable request.
fn create(name: &str) -> Value {
    json!({
        "TableName": name, "BillingMode": "PAY_PER_REQUEST",
        "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
        "StreamSpecification": {"StreamEnabled": true, "StreamViewType": "KEYS_ONLY"},
    })
}

/// Checks that `guest` can create and list a second table, but no third one, and that it can store only 10 KiB.
async fn check_quotas(guest: &Client, shop: &Namespace) {
    let until = Instant::now() + LIMIT;
    let call = async |operation, request: Value| {
        guest.call(operation, request.to_string().into_bytes()).await
    };
    call("CreateTable", create("blog.new")).await.unwrap();
    let listed: Value =
        serde_json::from_slice(&call("ListTables", json!({})).await.unwrap()).unwrap();
    assert_eq!(listed["TableNames"], json!(["blog.new", "blog.posts"]));
    // `call` would retry a LimitExceededException.
    let is_over_quota = async |operation, request: Value| {
        let answer = guest.call_once(operation, request.to_string().into()).await;
        answer.is_err_and(|error| error.to_string().contains("their quota is"))
    };
    assert!(is_over_quota("CreateTable", create("blog.third")).await);
    let put = |id: &str, bytes| json!({"TableName": "blog.new", "Item": {"id": {"S": id}, "text": {"S": "x".repeat(bytes)}}});
    call("PutItem", put("large", 20_000)).await.unwrap();
    for expected in [true, false] {
        while is_over_quota("PutItem", put("small", 1)).await != expected {
            assert!(Instant::now() < until, "the quota of bytes does not follow the size");
            // A write that changes nothing would pass.
            call("DeleteItem", json!({"TableName": "blog.new", "Key": {"id": {"S": "small"}}}))
                .await
                .unwrap();
            sleep(Duration::from_millis(200)).await;
        }
        shop.put("orders", "unaffected").await;
        call("DeleteItem", json!({"TableName": "blog.new", "Key": {"id": {"S": "large"}}}))
            .await
            .unwrap();
    }
}

#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn the_key_of_a_guest_reaches_only_its_own_tables_within_its_quotas() {
    let root = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("guest-{}", std::process::id()));
    drop(fs::remove_dir_all(&root));
    fs::create_dir_all(root.join("store")).unwrap();
    let shop = Namespace::apply(&root, "only").await;
    shop.until(&[STORAGE, TABLE], "Synced").await;
    let world = &shop.world;
    world.api.put(GROUP, json!({"metadata": {}, "resources": [{"name": "accesskeys"}]}));
    let quotas =
        json!({"namespace": "blog", "tablePrefix": "blog.", "maxTables": 2, "maxSize": "10Ki"});
    world.admit(json!([quotas])).await;
    let posts = world.guest_table("blog", "blog.posts", json!({})).await;
    let (ci, until) = (world.put_in("blog", "AccessKey", "ci", greedy()), Instant::now() + LIMIT);
    while [&posts, &ci].iter().any(|object| world.ready(object).0 != "Synced") {
        assert!(Instant::now() < until, "{:?}", [&posts, &ci].map(|it| world.ready(it)));
        world.reconciled(&posts).await;
        world.access_pass().await;
        sleep(Duration::from_millis(200)).await;
    }
    // A resource policy grants more than a boundary allows, unless the boundary denies it.
    let orders = "arn:aws:dynamodb:us-east-1:000000000000:table/orders";
    let user = "arn:aws:iam::000000000000:user/stator-operator/accesskey_@blog@ci";
    let statement = json!({"Effect": "Allow", "Principal": {"AWS": user}, "Action": "dynamodb:GetItem", "Resource": orders});
    let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    shop.call("PutResourcePolicy", json!({"ResourceArn": orders, "Policy": policy})).await;

    let secret = world.api.get("/api/v1/namespaces/blog/secrets/ci").unwrap();
    let issued = KeyPair::from_secret(&from_value(secret).unwrap()).unwrap().access_key();
    let guest = Client { credentials: Credentials::Key(issued), ..shop.client.clone() };
    let call = async |operation, request: Value| {
        guest.call(operation, request.to_string().into_bytes()).await
    };
    let item = json!({"customerId": {"S": "1"}, "orderId": {"S": "1"}});
    call("PutItem", json!({"TableName": "blog.posts", "Item": item})).await.unwrap();
    call("Scan", json!({"TableName": "blog.posts"})).await.unwrap();
    let own = orders.replace("orders", "blog.posts");
    let with = |name: &str, value: Value| {
        let mut request = create("blog.new");
        request[name] = value;
        request
    };
    let warm = json!({"ReadUnitsPerSecond": 20_000, "WriteUnitsPerSecond": 20_000});
    let replica = json!([{"Update": {"RegionName": "us-east-1", "KMSMasterKeyId": "alias/shop"}}]);
    for (operation, request) in [
        ("GetItem", json!({"TableName": "orders", "Key": item})),
        ("PutItem", json!({"TableName": "orders", "Item": item})),
        ("CreateTable", create("new")),
        ("CreateTable", with("WarmThroughput", warm.clone())),
        ("CreateTable", with("ResourcePolicy", json!(policy.replace("orders", "blog.new")))),
        ("UpdateTable", json!({"TableName": "orders", "DeletionProtectionEnabled": true})),
        ("UpdateTable", json!({"TableName": "blog.posts", "WarmThroughput": warm})),
        ("UpdateTable", json!({"TableName": "blog.posts", "ReplicaUpdates": replica})),
        ("DeleteTable", json!({"TableName": "orders"})),
        (
            "RestoreTableToPointInTime",
            json!({"SourceTableName": "orders", "TargetTableName": "blog.new", "UseLatestRestorableTime": true}),
        ),
        ("CreateBackup", json!({"TableName": "blog.posts", "BackupName": "mine"})),
        ("PutResourcePolicy", json!({"ResourceArn": own, "Policy": policy.replace(orders, &own)})),
    ] {
        let answer = call(operation, request).await;
        let is_denied = matches!(&answer, Err(CallError::Refused(error)) if format!("{error:?}").contains("AccessDenied"));
        assert!(is_denied, "{operation}: {answer:?}");
    }

    check_quotas(&guest, &shop).await;

    world.admit(json!([])).await;
    world.access_pass().await;
    call("Scan", json!({"TableName": "blog.posts"})).await.unwrap_err();
    let iam = world.context.clients.iam(
        &Endpoint { url: String::new(), authority: None },
        "us-east-1",
        key(),
    );
    assert_eq!(entities(iam.as_ref(), "000000000000").await.unwrap(), BTreeMap::new());
    drop(shop);
    fs::remove_dir_all(&root).unwrap();
}
