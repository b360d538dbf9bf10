use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::super::Target;
use super::super::testing::{deliver, folder, open, record};
use super::mock::Brokers;
use super::*;

fn config(brokers: &Mutex<Brokers>) -> Value {
    json!({"Kafka": {"Brokers": [brokers.lock().addresses[0].to_string()], "Topic": "changes"}})
}

async fn send(target: &Target, numbers: Range<i64>) -> Result<Bytes, Failure> {
    let records = numbers.map(|number| record(number, &format!("item {}", number % 10)));
    deliver(target, &records.collect::<Vec<_>>()).await
}

/// The brokers have the records `0..count`, each once and in order, and each item in one partition.
#[track_caller]
fn check(brokers: &Mutex<Brokers>, count: i64) {
    let (mut all, mut items) = (Vec::new(), BTreeMap::new());
    for (partition, messages) in brokers.lock().partitions.iter().enumerate() {
        let mut numbers = Vec::new();
        for message in messages {
            let value: Value = serde_json::from_slice(message.value.as_ref().unwrap()).unwrap();
            let (key, change) = (message.key.clone().unwrap(), &value["dynamodb"]);
            assert_eq!(key, change["Keys"].to_string());
            assert_eq!(*items.entry(key).or_insert(partition), partition);
            numbers.push(change["SequenceNumber"].as_str().unwrap().parse::<i64>().unwrap());
        }
        assert!(!numbers.is_empty() && numbers.is_sorted(), "{numbers:?}");
        all.extend(numbers);
    }
    all.sort_unstable();
    assert_eq!(all, (0..count).collect::<Vec<_>>());
}

#[tokio::test]
async fn old_and_new_brokers_get_each_item_in_order() {
    for version_max in [4, 5, 7, 12] {
        let brokers = Brokers::start().await;
        brokers.lock().version_max = version_max;
        send(&open(config(&brokers)).await.unwrap(), 0..50).await.unwrap();
        check(&brokers, 50);
    }
}

#[tokio::test]
async fn a_new_leader_and_a_broken_connection_lose_and_repeat_nothing() {
    let brokers = Brokers::start().await;
    let target = open(config(&brokers)).await.unwrap();
    send(&target, 0..20).await.unwrap();
    brokers.lock().leaders = [1, 1];
    send(&target, 20..40).await.unwrap();
    brokers.lock().faults = [None, Some(ResponseError::NotEnoughReplicas)].into();
    send(&target, 40..60).await.unwrap();
    check(&brokers, 60);
}

#[tokio::test]
async fn metadata_comes_from_the_broker_that_last_answered() {
    let brokers = Brokers::start().await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addresses = [listener.local_addr().unwrap(), brokers.lock().addresses[0]];
    let connections = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&connections);
    TaskOwner::new("test").spawn("broken broker", async move {
        while let Ok(_closed) = listener.accept().await {
            counted.fetch_add(1, Ordering::Relaxed);
        }
    });
    let target = open(json!({"Kafka": {"Brokers": addresses, "Topic": "changes"}})).await.unwrap();
    send(&target, 0..20).await.unwrap();
    brokers.lock().leaders = [1, 1];
    send(&target, 20..40).await.unwrap();
    assert_eq!(connections.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn batches_shrink_to_the_limit_and_a_message_above_it_is_rejected() {
    let brokers = Brokers::start().await;
    brokers.lock().batch_bytes_max = 2_000;
    let target = open(config(&brokers)).await.unwrap();
    send(&target, 0..100).await.unwrap();
    let outcome = deliver(&target, &[record(100, &"x".repeat(2_000))]).await;
    assert!(matches!(outcome, Err(Failure::Rejected(text)) if text.contains("MessageTooLarge")));
    check(&brokers, 100);
}

#[tokio::test]
async fn a_missing_permission_is_not_the_fault_of_the_records() {
    let brokers = Brokers::start().await;
    brokers.lock().faults = [Some(ResponseError::TopicAuthorizationFailed); 9].into();
    let outcome = send(&open(config(&brokers)).await.unwrap(), 0..1).await;
    assert!(matches!(outcome, Err(Failure::Unavailable(text)) if text.contains("Authorization")));
}

#[tokio::test]
async fn plain_needs_the_right_password() {
    let brokers = Brokers::start().await;
    brokers.lock().plain = Some("\0user\0right");
    for password in ["sesame", "right\n"] {
        let secret =
            folder(&[("username", "user"), ("password", password), ("mechanism", "plain")]);
        let mut config = config(&brokers);
        config["Kafka"]["CredentialsDir"] = json!(secret.path());
        if let Err(failure) = send(&open(config).await.unwrap(), 0..20).await {
            let Failure::Unavailable(text) = failure else { panic!("{failure}") };
            assert!(
                text.contains("SaslAuthenticationFailed") && !text.contains("sesame"),
                "{text}"
            );
        }
    }
    check(&brokers, 20);
}

#[tokio::test]
async fn a_failure_has_its_shard_as_the_key() {
    let brokers = Brokers::start().await;
    open(config(&brokers)).await.unwrap().deliver_failure("shard", "{}".into()).await.unwrap();
    let messages = brokers.lock().partitions.concat();
    assert_eq!(messages.len(), 1);
    assert_eq!((&messages[0].key, &messages[0].value), (&Some("shard".into()), &Some("{}".into())));
}

#[tokio::test]
async fn a_failure_loses_its_payload_only_if_it_is_too_large() {
    let brokers = Brokers::start().await;
    brokers.lock().batch_bytes_max = 2_000;
    let target = open(config(&brokers)).await.unwrap();
    for size in [1, 2_000] {
        let message = json!({"payload": "x".repeat(size), "version": "1.0"}).to_string();
        target.deliver_failure("shard", message.into()).await.unwrap();
    }
    let messages = brokers.lock().partitions.concat();
    let values: Vec<_> = messages.into_iter().filter_map(|message| message.value).collect();
    assert_eq!(values, [r#"{"payload":"x","version":"1.0"}"#, r#"{"version":"1.0"}"#]);
}

#[test]
fn the_key_does_not_depend_on_how_the_endpoint_writes_it() {
    let keys = RawValue::from_string(r#"{ "sk": {"N": "1"}, "pk": {"S": "\u00e4"} }"#.to_owned());
    let record = Record { keys: keys.unwrap(), ..record(1, "") };
    assert_eq!(item_key(&record).unwrap(), r#"{"pk":{"S":"ä"},"sk":{"N":"1"}}"#);
}

#[tokio::test]
async fn wrong_settings_are_refused() {
    let (brokers, nameless) = (Brokers::start().await, folder(&[("password", "a")]));
    for (member, value, expected) in [
        ("Brokers", json!([]), "kafka:9092"),
        ("Brokers", json!(["127.0.0.1"]), "kafka:9092"),
        ("Topic", json!("a b"), "249"),
        ("CredentialsDir", json!(nameless.path()), "username"),
        ("TlsDir", json!(nameless.path()), "ca.crt"),
    ] {
        let mut config = config(&brokers);
        config["Kafka"][member] = value;
        let error = format!("{:#}", open(config).await.err().unwrap());
        assert!(error.contains(expected), "{error}");
    }
}
