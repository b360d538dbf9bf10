//! Counters in every partition. A write that is lost or counts twice changes every later sum.
//!
//! The registers and the lists have few keys at a time, so most splits pass them by. Each counter has one writer, who adds to it
//! alone and in transactions. Strongly consistent scans read all of them, and the checker of histories judges both.

use anyhow::{Result, ensure};
use rand::RngExt as _;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::tables::{INDEX, Items, TABLE, all_pages, key_of};
use super::{Ended, LIMIT};
use crate::client::Answer;
use crate::history::{Action, Recorded};
use crate::sdk::{Attempt, Clients, Sdk};
use crate::workload::{number, outcome, register};

pub(super) const WRITERS: u32 = 2;
/// Four for each of 64 partitions.
const COUNTERS: u32 = 256;
/// Of one transaction.
const COUNTERS_TOGETHER: u32 = 3;
/// A scan takes many pages, so that partitions change between them.
const PAGE_ITEMS: u32 = 40;

pub(super) async fn write(clients: Clients, writer: u32, stop: CancellationToken) -> Result<Ended> {
    let (mut sdk, mut history) = (clients.sdk(writer), Vec::new());
    while !stop.is_cancelled() {
        sdk.keep_pace().await;
        let first = sdk.random.random_range(0..COUNTERS);
        let own = |next: u32| name(((first + next) * WRITERS + writer) % COUNTERS);
        let mut record = |key: &str, attempt: &Attempt, action, is_known: bool| {
            let (call, answer) = (attempt.call, is_known.then_some(attempt.end));
            history.push(Recorded { client: writer, key: key.to_owned(), call, answer, action });
        };
        let one = Action::Add { by: 1, sum: None };
        if sdk.random.random_ratio(1, 5) {
            let keys = Vec::from_iter((0..COUNTERS_TOGETHER).map(own));
            let token = format!("count-{writer}-{}", clients.balancer.now());
            let updates = Vec::from_iter(keys.iter().map(|key| json!({"Update": add(key)})));
            let request = json!({"TransactItems": updates, "ClientRequestToken": token});
            let attempt = sdk.once("TransactWriteItems", &request).await;
            check_alone(&clients, &request, &attempt)?;
            if let Some((_, is_known)) = outcome(one.clone(), &attempt.answer) {
                keys.iter().for_each(|key| record(key, &attempt, one.clone(), is_known));
            }
        } else {
            let (key, mut request) = (own(0), add(&own(0)));
            request["ReturnValues"] = json!("UPDATED_NEW");
            for attempt in sdk.attempts("UpdateItem", &request).await {
                check_alone(&clients, &request, &attempt)?;
                if let Some((action, is_known)) = outcome(one.clone(), &attempt.answer) {
                    record(&key, &attempt, action, is_known);
                }
            }
        }
    }
    Ok(Ended::Counters(history))
}

/// Scans the table again and again, in one to three segments, and asks the index between two scans.
pub(super) async fn scan(clients: Clients, stop: CancellationToken) -> Result<Ended> {
    let (mut sdk, mut history) = (clients.sdk(0), Vec::new());
    loop {
        let (began, mut seen) = (clients.balancer.now(), Items::new());
        let segments = sdk.random.random_range(1..=3);
        for segment in 0..segments {
            let mut request = json!({
                "TableName": TABLE, "ConsistentRead": true, "Limit": PAGE_ITEMS,
                "Segment": segment, "TotalSegments": segments, "ProjectionExpression": "pk, v",
            });
            loop {
                if stop.run_until_cancelled(sdk.keep_pace()).await.is_none() {
                    return Ok(Ended::Counters(history));
                }
                let call = clients.balancer.now();
                let mut page = sdk.insist("Scan", &request, LIMIT).await?;
                let end = clients.balancer.now();
                for item in page["Items"].as_array().into_iter().flatten() {
                    let key = key_of(item)?;
                    if key.starts_with("count-") {
                        history.push(read(key.clone(), Some(item), call, end));
                    }
                    ensure!(seen.insert(key, item.clone()).is_none(), "scanned twice: {item}");
                }
                match page["LastEvaluatedKey"].take() {
                    Value::Null => break,
                    last => request["ExclusiveStartKey"] = last,
                }
            }
        }
        // A counter that the scan has left out must have been absent at some moment of it.
        let all = reads(&seen, began, clients.balancer.now());
        history.extend(all.filter(|read| !seen.contains_key(&read.key)));
        if let Some(value) = seen.get(&name(0)).and_then(register) {
            query_index(&mut sdk, value).await?;
        }
    }
}

/// What a scan between these times has read of every counter.
pub(super) fn reads(items: &Items, call: i64, end: i64) -> impl Iterator<Item = Recorded> {
    (0..COUNTERS).map(name).map(move |key| read(key.clone(), items.get(&key), call, end))
}

/// The index may be behind, but it has no entry twice, and none under another value.
async fn query_index(sdk: &mut Sdk, value: i64) -> Result<()> {
    let query = json!({
        "TableName": TABLE, "IndexName": INDEX, "Limit": PAGE_ITEMS,
        "KeyConditionExpression": "v = :v", "ExpressionAttributeValues": {":v": number(value)},
    });
    let mut seen = Items::new();
    for entry in all_pages(sdk, "Query", query).await? {
        ensure!(register(&entry) == Some(value), "the index has {entry} under {value}");
        ensure!(seen.insert(key_of(&entry)?, Value::Null).is_none(), "twice in the index: {entry}");
    }
    Ok(())
}

/// Nobody else writes a counter. So a conflict is an error, which no SDK retries, unless a transaction that was given up lingers.
fn check_alone(clients: &Clients, request: &Value, attempt: &Attempt) -> Result<()> {
    if let Answer::Refused { code, message, .. } = &attempt.answer {
        let is_explained = !clients.balancer.tally().given_up.is_empty();
        ensure!(is_explained || !code.starts_with("TransactionC"), "{request}: {code}: {message}");
    }
    Ok(())
}

fn read(key: String, item: Option<&Value>, call: i64, end: i64) -> Recorded {
    let action = Action::Read(item.and_then(register));
    Recorded { client: WRITERS, key, call, answer: Some(end), action }
}

fn name(counter: u32) -> String {
    format!("count-{counter}")
}

fn add(key: &str) -> Value {
    json!({
        "TableName": TABLE,
        "Key": {"pk": {"S": key}},
        "UpdateExpression": "ADD v :one",
        "ExpressionAttributeValues": {":one": number(1)},
    })
}
