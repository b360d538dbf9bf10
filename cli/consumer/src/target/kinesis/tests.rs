use std::sync::Arc;

use axum::http::StatusCode;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use parking_lot::Mutex;
use serde_json::value::to_raw_value;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::*;
use crate::target::Target;
use crate::target::testing::{deliver, folder, open, record, source};

/// Opens a Kinesis target in front of a server. `answer` gets the data of each call's records.
async fn target_of(
    answer: impl FnMut(Vec<Value>) -> (StatusCode, Value) + Send + 'static,
) -> Target {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let answer = Arc::new(Mutex::new(answer));
    let handler = move |body: Bytes| {
        let request: Value = serde_json::from_slice(&body).unwrap();
        let data = |record: &Value| {
            let bytes = BASE64_STANDARD.decode(record["Data"].as_str().unwrap()).unwrap();
            serde_json::from_slice(&bytes).unwrap()
        };
        let records = request["Records"].as_array().unwrap().iter().map(data).collect();
        let (status, body) = answer.lock()(records);
        std::future::ready((status, body.to_string()))
    };
    let server = axum::serve(listener, axum::Router::new().fallback(handler));
    TaskOwner::new("test").spawn("kinesis", async move { server.await.unwrap() });
    let key = folder(&[("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")]);
    let config =
        json!({"Stream": "s", "Region": "r", "Endpoint": url, "CredentialsDir": key.path()});
    open(json!({"Kinesis": config})).await.unwrap()
}

#[test]
fn a_change_has_the_members_of_dynamodb_s_record_in_their_order() {
    let image = json!({"B": {"S": "AA=="}, "l": {"L": [{"M": {"b": {"BS": ["AA=="]}}}]}});
    let json = json!({
        "eventID": "0123456789abcdef0123456789abcdef", "eventName": "REMOVE",
        "userIdentity": {"PrincipalId": "dynamodb.amazonaws.com", "Type": "Service"},
        "dynamodb": {"Keys": {"pk": {"B": "AA=="}}, "OldImage": image, "SequenceNumber": "1", "SizeBytes": 9},
    });
    let exact_time = "2026-01-01T00:00:00.123004Z".parse().ok();
    let change = Record { json: to_raw_value(&json).unwrap(), exact_time, ..record(1, "a") };
    let expected = concat!(
        r#"{"awsRegion":"here","eventID":"01234567-89ab-cdef-0123-456789abcdef","eventName":"REMOVE","#,
        r#""userIdentity":{"principalId":"dynamodb.amazonaws.com","type":"Service"},"#,
        r#""recordFormat":"application/json","tableName":"orders","dynamodb":{"#,
        r#""ApproximateCreationDateTime":1767225600123,"Keys":{"pk":{"B":"QUE9PQ=="}},"#,
        r#""OldImage":{"B":{"S":"AA=="},"l":{"L":[{"M":{"b":{"BS":["QUE9PQ=="]}}}]}},"SizeBytes":9},"#,
        r#""eventSource":"aws:dynamodb"}"#,
    );
    assert_eq!(record::data(&change, &source(), Precision::Millisecond).unwrap(), expected);
    let micros = r#"600123004,"ApproximateCreationDateTimePrecision":"MICROSECOND","#;
    let data = record::data(&change, &source(), Precision::Microsecond).unwrap();
    assert_eq!(data, expected.replace("600123,", micros));
}

#[tokio::test]
async fn the_changes_of_an_item_stay_in_order_when_a_call_is_stored_backwards_and_in_part() {
    let stored = Arc::new(Mutex::new(Vec::new()));
    let (log, mut count) = (Arc::clone(&stored), 0);
    let target = target_of(move |records| {
        let outcome = |record: &Value| {
            count += 1;
            if count % 3 == 0 {
                return json!({"ErrorCode": "ProvisionedThroughputExceededException"});
            }
            log.lock().push(record["eventID"].as_str().unwrap()[6..].parse::<i64>().unwrap());
            json!({"SequenceNumber": "1"})
        };
        let mut outcomes = Vec::from_iter(records.iter().rev().map(outcome));
        outcomes.reverse();
        (StatusCode::OK, json!({"Records": outcomes}))
    });
    let records = Vec::from_iter((0..12).map(|number| record(number, &(number % 4).to_string())));
    deliver(&target.await, &records).await.unwrap();
    for item in 0..4 {
        let changes = Vec::from_iter(stored.lock().iter().copied().filter(|it| it % 4 == item));
        assert_eq!(changes, [item, item + 4, item + 8]);
    }
}

#[tokio::test]
async fn only_a_record_that_is_too_large_uses_up_retries() {
    let refusal = json!({"__type": "ValidationException", "message": "a value"});
    let target = target_of(move |_| (StatusCode::BAD_REQUEST, refusal.clone())).await;
    let outage = Failure::Unavailable("kinesis answers ValidationException for s".to_owned());
    assert_eq!(deliver(&target, &[record(1, "a")]).await, Err(outage));
    let large = record(1, &"x".repeat(RECORD_BYTES_MAX / 2));
    assert!(matches!(deliver(&target, &[large]).await, Err(Failure::Rejected(_))));
}

#[test]
fn a_call_keeps_to_the_limits_of_the_service() {
    let call = |sizes: &[usize]| {
        let entry =
            |size: &usize| Entry { partition_key: String::new(), data: vec![0; *size].into() };
        next_call(&Vec::from_iter(sizes.iter().map(entry)), false).len()
    };
    assert_eq!(call(&[1; 501]), 500);
    assert_eq!(call(&[RECORD_BYTES_MAX; 5]), 4);
    assert_eq!(call(&[1, 1, RECORD_BYTES_MAX + 1, 1]), 2);
    assert_eq!(call(&[RECORD_BYTES_MAX + 1, 1]), 1);
}
