use std::collections::BTreeMap;
use std::io::{self, BufRead as _};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};
use stator_kit::{clock::ManualWallClock, rng::OsRandom, task::TaskOwner};

use crate::sink::Sink;
use crate::writer::Writer;
use crate::*;

const GRACE: Duration = Duration::from_secs(60);

fn process() -> Process {
    let clock = Arc::new(ManualWallClock::new(UNIX_EPOCH));
    Process { name: "../node".into(), clock, random: Arc::new(OsRandom), store: None }
}

fn call(category: Category, request: Value) -> Event {
    let session = Session { source_identity: Some("ann".into()), ..Session::default() };
    Event {
        identity: Identity::AssumedRole(session),
        category,
        request: Body::Value(request),
        ..Event::default()
    }
}

fn failure(message: &str, is_refusal: bool) -> Option<Failure> {
    Some(Failure { code: "Code".into(), message: message.into(), is_refusal })
}

fn render(mut event: Event) -> Value {
    event.trim();
    record::event(&event, UNIX_EPOCH, &process())
}

fn records(file: &[u8]) -> Vec<Value> {
    let text = io::read_to_string(flate2::read::GzDecoder::new(file)).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn a_management_event_has_the_form_of_cloudtrail() {
    let event = call(Category::Management, json!({"tableName": "decoy", "TableName": "t"}));
    let response = Body::Value(json!({"TableDescription": {"TableStatus": "DELETING"}}));
    let record = render(Event { response, ..event });
    assert_eq!(record["requestParameters"], json!({"tableName": "t"}));
    assert_eq!(record["responseElements"]["tableDescription"]["tableStatus"], "DELETING");
    assert_eq!(record["userIdentity"]["sessionContext"]["sourceIdentity"], "ann");
    assert_eq!(record["eventTime"], "1970-01-01T00:00:00.000Z");
    assert_eq!((record.get("errorCode"), record.get("errorMessage")), (None, None));

    let event = call(Category::Management, json!({"Tags": [{"Key": "team"}, {"Key": "a"}]}));
    let record = render(Event { error: failure("no such role", false), ..event });
    assert_eq!(record["requestParameters"], json!({"tags": [{"key": "team"}, {"key": "a"}]}));
    assert_eq!(record["errorMessage"], "no such role");
}

#[test]
fn no_item_or_secret_is_logged() {
    let item = json!({"MARK": {"S": "MARK"}, "name": "MARK"});
    for body in [
        json!({"Item": item, "Key": item, "RequestItems": {"t": [item]}, "Statement": "MARK"}),
        json!({"FilterSpecification": {"FilterExpression": "MARK"}}),
        json!({"Tags": [{"MARK": 1}], "WebIdentityToken": "MARK"}),
        json!({"Credentials": {"SecretAccessKey": "MARK", "SessionToken": "MARK"}}),
        json!({"location": "s3://id:MARK@bucket", "tables": [{"location": "az://c?sig=MARK"}]}),
        json!(["MARK"]),
        json!({"Item": "MARK".repeat(140_000)}),
    ] {
        for category in [Category::Management, Category::Data] {
            for error in [None, failure("invalid: MARK", false)] {
                let response = Body::Value(body.clone());
                let record = render(Event { response, error, ..call(category, body.clone()) });
                assert!(!record.to_string().contains("MARK"), "{record}");
            }
        }
    }
    let identity = Identity::Unknown { claimed_access_key_id: Some("MARK".repeat(10)) };
    let event = call(Category::Management, json!({"TableName": "MARK"}));
    let record = render(Event { identity, error: failure("MARK", true), ..event });
    assert!(!record.to_string().contains("MARK"), "{record}");
}

#[test]
fn an_event_is_bounded() {
    for text in ["€".repeat(50_000), "€".repeat(200_000)] {
        let event = call(Category::Management, json!({"Policy": text}));
        let record = render(Event { user_agent: Some(text), ..event });
        assert_eq!(record["requestParameters"], json!({"policy": {"omitted": "too large"}}));
        assert!(record.to_string().len() < 4096);
    }
}

#[test]
fn padding_hides_no_parameter() {
    let spaces = " ".repeat(270_000);
    for padding in [
        format!(r#"{spaces}"tableName": "decoy""#),
        format!(r#""Unknown": "{spaces}""#),
        format!(r#""Select": "{0}", "Description": "{0}""#, "x".repeat(140_000)),
        format!(r#""Tags": [{}0]"#, "0,".repeat(60_000)),
        format!(r#""Tags": [{}0]"#, format!("{:?},", "x".repeat(99)).repeat(900)),
        format!(r#""Tags": {}{}"#, "[".repeat(200), "]".repeat(200)),
        r#""Limit": 1e999, "Segment": "x", "Name": "\ud800""#.to_owned(),
    ] {
        let body = format!(
            r#"{{"TableName": "t", {padding}, "StreamSpecification": {{{padding}, "StreamEnabled": false}}}}"#
        );
        let [management, data] = [Category::Management, Category::Data].map(|category| {
            let request = Body::Json(body.clone().into());
            let mut event = Event { request, ..call(category, Value::Null) };
            assert!(event.trim() < 512 << 10);
            record::event(&event, UNIX_EPOCH, &process())["requestParameters"].take()
        });
        assert_eq!([&management["tableName"], &data["tableName"]], ["t", "t"], "{padding:.30}");
        assert_eq!(management["streamSpecification"]["streamEnabled"], false, "{padding:.30}");
        assert!(management.to_string().len() <= 100 << 10);
    }
    let event = call(Category::Management, json!({"policyDocument": format!("{{{spaces}}}")}));
    assert_eq!(render(event)["requestParameters"], json!({"policyDocument": "{ }"}));
}

#[tokio::test]
async fn a_directory_gets_the_selected_events() {
    let root = tempfile::tempdir().unwrap();
    let options = AuditOptions {
        destination: Some(Destination::Directory(root.path().into())),
        data_events: DataEvents::Writes,
        tables: vec!["b".into()],
    };
    let (log, writer) = AuditLog::start(&options, process(), &mut Registry::default()).unwrap();
    for (name, tables, read_only, error) in [
        ("denied\n\"", "a", true, failure("no", true)),
        ("batch", "a b/index/i", false, None),
        ("read", "b", true, None),
        ("other table", "bb", false, None),
    ] {
        let resources =
            tables.split(' ').map(|table| format!("arn:aws:dynamodb:r:1:table/{table}")).collect();
        let event = call(Category::Data, json!({"Limit": 1, "Key": {}}));
        log.record(Event { name: name.into(), resources, read_only, error, ..event });
    }
    assert_eq!(writer.shutdown(GRACE).await, 0);
    let files = root.path().join("1970/01/01").read_dir().unwrap();
    let found: Vec<_> =
        files.flat_map(|file| records(&std::fs::read(file.unwrap().path()).unwrap())).collect();
    let mut names: Vec<_> =
        found.iter().filter_map(|record| record["eventName"].as_str()).collect();
    names.sort_unstable();
    assert_eq!(names, ["batch", "denied\n\""]);
    assert_eq!(found[0]["requestParameters"], json!({"limit": 1}));
}

/// Stores every object, but reports a timeout until it is healthy.
#[derive(Default)]
struct FlakyStore {
    objects: Mutex<BTreeMap<String, Bytes>>,
    is_healthy: AtomicBool,
}

impl AuditStore for FlakyStore {
    fn put(&self, name: String, bytes: Bytes) -> BoxFuture<'_, io::Result<()>> {
        self.objects.lock().insert(name, bytes);
        let is_healthy = self.is_healthy.load(Ordering::SeqCst);
        Box::pin(
            async move { if is_healthy { Ok(()) } else { Err(io::ErrorKind::TimedOut.into()) } },
        )
    }
}

#[tokio::test]
async fn a_flood_during_an_outage_is_counted_and_spares_management_events() {
    let (store, mut registry) = (Arc::new(FlakyStore::default()), Registry::default());
    let options = AuditOptions { destination: Some(Destination::Store), ..AuditOptions::default() };
    assert!(matches!(
        AuditLog::start(&options, process(), &mut Registry::default()),
        Err(StartError::NoStore)
    ));
    let process = Process { store: Some(store.clone()), ..process() };
    let (log, writer) = AuditLog::start(&options, process, &mut registry).unwrap();
    let resources = (0..50).map(|number| format!("{number:1000}")).collect();
    let stranger = Event { error: failure("", true), resources, ..Event::default() };
    let mut sent = 0;
    let mut is_failing = false;
    while !is_failing {
        tokio::time::sleep(Duration::from_millis(20)).await;
        is_failing = !store.objects.lock().is_empty();
        (0..100).for_each(|_| log.record(stranger.clone()));
        sent += 100;
    }
    log.record(Event { name: "DeleteTable".into(), ..call(Category::Management, json!({})) });
    store.is_healthy.store(true, Ordering::SeqCst);
    assert_eq!(writer.shutdown(GRACE).await, 0);

    let found: Vec<_> = store.objects.lock().values().flat_map(|file| records(file)).collect();
    let count =
        |name: &str| found.iter().filter(|record| record["eventName"] == name).count() as u64;
    let dropped: u64 =
        found.iter().filter_map(|record| record["serviceEventDetails"]["count"].as_u64()).sum();
    assert!(dropped > 0);
    assert_eq!((count("DeleteTable"), count("") + dropped), (1, sent));
    let mut metrics = String::new();
    prometheus_client::encoding::text::encode(&mut metrics, &registry).unwrap();
    assert!(metrics.contains(&format!("dropped_total{{kind=\"unauthenticated\"}} {dropped}\n")));
    assert!(metrics.contains(&format!("audit_events_written_total {}\n", count("") + 1)));
}

#[tokio::test]
async fn a_blocked_pipe_delays_neither_requests_nor_shutdown() {
    let (reader, pipe) = io::pipe().unwrap();
    let sink = Sink::Stream { file: OwnedFd::from(pipe).into(), is_mid_line: false };
    let writer = Writer { queue: Arc::default(), sink, process: process() };
    let (log, writer) =
        AuditLog::spawn(AuditOptions::default(), writer, TaskOwner::new("test")).unwrap();
    (0..3000).for_each(|_| log.record(Event::default()));
    let mut lines = io::BufReader::new(reader).lines();
    serde_json::from_str::<Value>(&lines.next().unwrap().unwrap()).unwrap();
    log.record(Event::default());
    assert!(writer.shutdown(Duration::from_millis(100)).await > 0);
}

#[tokio::test]
async fn a_nearly_full_disk_takes_only_management_writes() {
    let root = tempfile::tempdir().unwrap();
    let sink = Sink::Directory { root: root.path().into(), reserve_bytes: |_| u64::MAX };
    let queue = Arc::new(queue::Queue::default());
    let writer = Writer { queue: Arc::clone(&queue), sink, process: process() };
    let (log, writer) =
        AuditLog::spawn(AuditOptions::default(), writer, TaskOwner::new("test")).unwrap();
    log.record(call(Category::Management, json!({})));
    (0..2).for_each(|_| log.record(Event { error: failure("", true), ..Event::default() }));
    queue.close();
    while queue.failures.get() == 0 && queue.pending.get() > 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(writer.shutdown(Duration::ZERO).await, 2);
}
