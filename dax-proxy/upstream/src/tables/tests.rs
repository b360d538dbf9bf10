//! Tests when the upstream is asked for a table, and what happens when its answer changes. The upstream is a socket that
//! answers `DescribeTable` with the identity that the test has set.

use std::path::PathBuf;

use bytes::Bytes;
use http::{Response, StatusCode};
use http_body_util::Full;
use prometheus_client::registry::Registry;
use stator_kit::clock::SystemWallClock;
use stator_kit::http::{ServerOptions, serve};
use stator_kit::sigv4::AccessKey;
use stator_model::ScalarType;
use tokio::net::TcpListener;

use super::*;
use crate::{Endpoints, OwnKey, UpstreamOptions};

struct TestUpstream {
    tables: Arc<Tables>,
    /// `None`: the upstream has no such table.
    identity: Arc<Mutex<Option<&'static str>>>,
    asked: Arc<Mutex<usize>>,
    tasks: TaskOwner,
}

const FIRST: &str = "00000000-0000-4000-8000-000000000001";
const SECOND: &str = "00000000-0000-4000-8000-000000000002";
/// In place of an identity: the upstream refuses to answer.
const THROTTLED: &str = "throttled";

async fn upstream() -> TestUpstream {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
    let tasks = TaskOwner::new("test");
    let identity = Arc::new(Mutex::new(Some(FIRST)));
    let asked = Arc::new(Mutex::new(0));
    let (answers, counts) = (Arc::clone(&identity), Arc::clone(&asked));
    let handler = move |_| {
        *counts.lock() += 1;
        let (status, body) = match *answers.lock() {
            Some(THROTTLED) => (400, "{\"__type\":\"x#ThrottlingException\"}".to_owned()),
            Some(id) => (200, describe(id)),
            None => (400, "{\"__type\":\"x#ResourceNotFoundException\"}".to_owned()),
        };
        let mut response = Response::new(Full::new(Bytes::from(body)));
        *response.status_mut() = StatusCode::from_u16(status).unwrap();
        async move { response }
    };
    serve(listener, ServerOptions::new("upstream"), handler, &tasks);
    let options = UpstreamOptions {
        endpoints: Arc::new(Endpoints::new(endpoint, Vec::new())),
        key: OwnKey::fixed(AccessKey::new("a", "b"), "us-east-1"),
        authorities: PathBuf::new(),
    };
    let upstream =
        Upstream::new(options, Arc::new(SystemWallClock), &mut Registry::default(), &tasks)
            .unwrap();
    TestUpstream { tables: Tables::new(Arc::new(upstream), tasks.clone()), identity, asked, tasks }
}

fn describe(id: &str) -> String {
    format!(
        r#"{{"Table":{{"TableName":"t","TableId":"{id}","Other":1,
            "KeySchema":[{{"AttributeName":"a","KeyType":"HASH"}},{{"AttributeName":"b","KeyType":"RANGE"}}],
            "AttributeDefinitions":[{{"AttributeName":"b","AttributeType":"N"}},
                {{"AttributeName":"a","AttributeType":"S"}}]}}}}"#
    )
}

#[tokio::test]
async fn a_table_is_known_by_its_id_and_key_and_asked_for_once() {
    let upstream = upstream().await;
    let now = Instant::now();
    let table = upstream.tables.get("t", now).await.unwrap();
    assert_eq!(table.handle.id(), TableId::from_text(FIRST));
    assert_eq!(table.key_schema.partition_key.name, "a");
    let sort_key = table.key_schema.sort_key.as_ref().unwrap();
    assert_eq!((sort_key.name.as_str(), sort_key.scalar_type), ("b", ScalarType::N));
    upstream.tables.get("t", now + REFRESH_AFTER / 2).await.unwrap();
    assert_eq!(*upstream.asked.lock(), 1);
    assert!(table.may_store());
}

#[tokio::test]
async fn an_old_table_is_used_while_one_request_asks_again() {
    let upstream = upstream().await;
    let first = upstream.tables.get("t", Instant::now()).await.unwrap();
    *upstream.identity.lock() = Some(SECOND);
    let later = Instant::now() + REFRESH_AFTER;
    let used = upstream.tables.get("t", later).await.unwrap();
    assert_eq!(used.handle.id(), first.handle.id());
    // A task of its own asks the upstream: wait until it has done so.
    while upstream.tables.current("t").unwrap().handle.id() == first.handle.id() {
        tokio::task::yield_now().await;
    }
    assert_eq!(*upstream.asked.lock(), 2);
}

#[tokio::test]
async fn nothing_of_a_new_identity_is_stored_while_someone_uses_the_old_one() {
    let upstream = upstream().await;
    let old = upstream.tables.get("t", Instant::now()).await.unwrap();
    *upstream.identity.lock() = Some(SECOND);
    let much_later = Instant::now() + USE_AT_MOST;
    let new = upstream.tables.get("t", much_later).await.unwrap();
    assert_ne!(new.handle.id(), old.handle.id());
    assert!(!new.may_store());
    drop(old);
    assert!(new.may_store());
}

#[tokio::test]
async fn the_same_identity_asked_again_may_store_at_once() {
    let upstream = upstream().await;
    let old = upstream.tables.get("t", Instant::now()).await.unwrap();
    upstream.tables.forget("t");
    let new = upstream.tables.get("t", Instant::now()).await.unwrap();
    assert_eq!(new.handle.id(), old.handle.id());
    assert!(new.may_store());
    assert_eq!(*upstream.asked.lock(), 2);
}

#[tokio::test]
async fn a_table_that_has_gone_is_forgotten_and_so_is_its_name() {
    let upstream = upstream().await;
    let table = upstream.tables.get("t", Instant::now()).await.unwrap();
    let generation = table.handle.generation();
    drop(table);
    *upstream.identity.lock() = None;
    let gone = upstream.tables.get("t", Instant::now() + USE_AT_MOST).await;
    assert!(matches!(gone, Err(TableError::Refused(_))));
    assert!(upstream.tables.names.read().is_empty());
    *upstream.identity.lock() = Some(FIRST);
    let again = upstream.tables.get("t", Instant::now()).await.unwrap();
    assert_ne!(again.handle.generation(), generation, "what was held is dropped");
}

#[tokio::test]
async fn a_table_is_used_on_while_the_upstream_refuses_to_say_what_it_is() {
    let upstream = upstream().await;
    let now = Instant::now();
    let table = upstream.tables.get("t", now).await.unwrap();
    *upstream.identity.lock() = Some(THROTTLED);
    let refused = upstream.tables.ask("t", now + REFRESH_AFTER).await;
    let Err(TableError::Refused(answer)) = refused else { panic!("{refused:?}") };
    assert!(answer.is_error(ErrorCode::ThrottlingException));
    let used = upstream.tables.get("t", now + REFRESH_AFTER / 2).await;
    assert_eq!(
        used.unwrap().handle.generation(),
        table.handle.generation(),
        "what is held of it is held on"
    );
    // Not for ever, because it may be another table by then.
    let much_later = upstream.tables.get("t", now + USE_AT_MOST).await;
    assert!(matches!(much_later, Err(TableError::Refused(_))));
    assert!(upstream.tables.current("t").is_none());
}

#[tokio::test]
async fn an_unreachable_upstream_is_told_apart_from_a_missing_table() {
    let upstream = upstream().await;
    upstream.tables.get("t", Instant::now()).await.unwrap();
    upstream.tasks.clone().shutdown(Duration::from_secs(5)).await;
    let unreachable = upstream.tables.get("other", Instant::now()).await;
    assert!(matches!(unreachable, Err(TableError::Unreachable(_))));
    let known = upstream.tables.get("t", Instant::now()).await;
    assert!(known.is_ok(), "what is known is used on");
}

/// A table may be used by its name and by its ARN.
#[tokio::test]
async fn what_is_forgotten_under_one_name_is_forgotten_under_all() {
    let upstream = upstream().await;
    let now = Instant::now();
    let generation = async || {
        let table = upstream.tables.get("arn:t", now).await.unwrap();
        table.handle.generation()
    };
    upstream.tables.get("t", now).await.unwrap();
    let before = generation().await;
    upstream.tables.forget("t");
    assert!(upstream.tables.current("arn:t").is_none());
    let after = generation().await;
    assert_ne!(after, before);
    // If one name stands for another table, so does the other.
    *upstream.identity.lock() = Some(SECOND);
    upstream.tables.get("t", now + USE_AT_MOST).await.unwrap();
    assert!(upstream.tables.current("arn:t").is_none());
}

#[tokio::test]
async fn a_doubted_table_is_used_on_and_asked_for_again_once_a_second() {
    let upstream = upstream().await;
    let now = Instant::now();
    let table = upstream.tables.get("t", now).await.unwrap();
    let (id, generation) = (table.handle.id(), table.handle.generation());
    upstream.tables.doubt_id(id);
    assert_ne!(table.handle.generation(), generation, "what was held");
    upstream.tables.get("t", now).await.unwrap();
    assert_eq!(*upstream.asked.lock(), 1);
    *upstream.identity.lock() = Some(SECOND);
    let used = upstream.tables.get("t", now + REFRESH_PAUSE).await.unwrap();
    assert_eq!(used.handle.id(), id);
    while upstream.tables.current("t").unwrap().handle.id() == id {
        tokio::task::yield_now().await;
    }
    assert_eq!(*upstream.asked.lock(), 2);
}
