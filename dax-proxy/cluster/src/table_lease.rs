//! The lease as an item in a table of the upstream, for clusters without Kubernetes (ADR 0073).
//!
//! Each write is conditional on the item's `version`, a random number that no write uses twice.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use prometheus_client::metrics::gauge::Gauge;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use stator_dax_upstream::Upstream;
use stator_kit::rng::SharedRandom;
use stator_model::{ApiError, ErrorCode, Operation};
use tracing::{info, warn};

use super::election::{LeaseError, LeaseRecord, LeaseStore, Roster, Term, Voucher};

/// Shorter than the election's timeout, so that an endpoint which hangs is replaced by the next.
const TIMEOUT: Duration = Duration::from_millis(2_500);

pub struct TableLease {
    upstream: Arc<Upstream>,
    table: String,
    name: String,
    random: SharedRandom,
    /// The upstream's last refusal. Only a change of it is logged.
    refusal: parking_lot::Mutex<Option<ErrorCode>>,
    /// Set to 1 by a denied call. The node clears it when it serves hits.
    denied: Gauge,
}

/// The JSON in the attribute `record`. It is `null` in a blank lease.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stored {
    holder: String,
    process: Option<u64>,
    transitions: u64,
    in_sync: Vec<String>,
    vouchers: Vec<(String, u64)>,
    /// Always empty.
    doubted: Vec<String>,
}

impl TableLease {
    pub fn new(
        upstream: Arc<Upstream>,
        table: String,
        name: String,
        random: SharedRandom,
        denied: Gauge,
    ) -> Self {
        Self { upstream, table, name, random, refusal: parking_lot::Mutex::default(), denied }
    }

    /// The inner error is the upstream's refusal.
    async fn call(
        &self,
        operation: Operation,
        body: Value,
    ) -> Result<Result<Value, ApiError>, LeaseError> {
        let answer = self.upstream.call_urgently(operation, body.to_string().into(), TIMEOUT).await;
        let answer = answer.map_err(|error| LeaseError(ApiError::from(error).to_string()))?;
        match answer.is_success() {
            true => serde_json::from_slice(&answer.body)
                .map(Ok)
                .map_err(|error| LeaseError(error.to_string())),
            false => Ok(Err(ApiError::from_json_body(answer.status.as_u16(), &answer.body))),
        }
    }

    /// Creates the table, which takes a while. Returns the error for the read that has not found it.
    async fn create_table(&self) -> LeaseError {
        let body = json!({
            "TableName": self.table,
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
        });
        match self.call(Operation::CreateTable, body).await {
            Ok(Ok(_)) => info!(table = self.table, "created the table for the lease"),
            Ok(Err(refusal)) if refusal.code == ErrorCode::ResourceInUseException => {}
            Ok(Err(refusal)) => return self.refused(&refusal),
            Err(error) => return error,
        }
        LeaseError(format!("the table {} is being created", self.table))
    }

    fn refused(&self, refusal: &ApiError) -> LeaseError {
        if refusal.code == ErrorCode::AccessDeniedException {
            self.denied.set(1);
        }
        if self.refusal.lock().replace(refusal.code) != Some(refusal.code) {
            warn!(table = self.table, %refusal, "the upstream refuses a call for the lease");
        }
        LeaseError(refusal.to_string())
    }
}

impl LeaseStore for TableLease {
    fn read(&self) -> BoxFuture<'_, Result<Option<(LeaseRecord, String)>, LeaseError>> {
        Box::pin(async move {
            let body = json!({"TableName": self.table, "Key": {"pk": {"S": self.name}}, "ConsistentRead": true});
            let answer = match self.call(Operation::GetItem, body).await? {
                Ok(answer) => answer,
                Err(refusal) if refusal.code == ErrorCode::ResourceNotFoundException => {
                    return Err(self.create_table().await);
                }
                Err(refusal) => return Err(self.refused(&refusal)),
            };
            let Some(item) = answer.get("Item") else { return Ok(None) };
            let text = |name: &str| item.get(name)?.get("S")?.as_str();
            let lease = || Some((decode(text("record")?)?, text("version")?.to_owned()));
            let foreign = || {
                self.refused(&ApiError::validation(format!(
                    "The item {:?} is not a lease.",
                    self.name
                )))
            };
            lease().map(Some).ok_or_else(foreign)
        })
    }

    fn write(
        &self,
        record: LeaseRecord,
        version: Option<String>,
    ) -> BoxFuture<'_, Result<Option<String>, LeaseError>> {
        Box::pin(async move {
            let next = format!("{:032x}", self.random.next_u128());
            let item = json!({"pk": {"S": self.name}, "version": {"S": next}, "record": {"S": encode(record)}});
            let body = match version {
                None => {
                    json!({"TableName": self.table, "Item": item, "ConditionExpression": "attribute_not_exists(pk)"})
                }
                Some(version) => json!({
                    "TableName": self.table, "Item": item, "ConditionExpression": "#version = :version",
                    "ExpressionAttributeNames": {"#version": "version"}, "ExpressionAttributeValues": {":version": {"S": version}},
                }),
            };
            match self.call(Operation::PutItem, body).await? {
                Ok(_) => Ok(Some(next)),
                Err(refusal) if refusal.code == ErrorCode::ConditionalCheckFailedException => {
                    Ok(None)
                }
                Err(refusal) => Err(self.refused(&refusal)),
            }
        })
    }
}

fn encode(record: LeaseRecord) -> String {
    let LeaseRecord { holder, process, transitions, term, roster } = record;
    let Roster { in_sync, vouchers } = roster;
    let vouchers = vouchers.into_iter().map(|Voucher { name, token }| (name, token)).collect();
    let stored = Stored { holder, process, transitions, in_sync, vouchers, doubted: Vec::new() };
    json!((term != Term::Blank).then_some(stored)).to_string()
}

/// No earlier release keeps a lease in a table, so one that is not blank has the current term.
fn decode(text: &str) -> Option<LeaseRecord> {
    let Some(Stored { holder, process, transitions, in_sync, vouchers, .. }) =
        serde_json::from_str(text).ok()?
    else {
        return Some(LeaseRecord::default());
    };
    let vouchers = vouchers.into_iter().map(|(name, token)| Voucher { name, token }).collect();
    let roster = Roster { in_sync, vouchers };
    Some(LeaseRecord { holder, process, transitions, term: Term::Current, roster })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_keeps_its_format() {
        let text = r#"{"holder":"a","process":18446744073709551615,"transitions":2,"inSync":["b"],"vouchers":[["b",7]],"doubted":[]}"#;
        let record = decode(text).unwrap();
        assert_eq!(
            (record.process, record.term, record.roster.vouchers.len()),
            (Some(u64::MAX), Term::Current, 1)
        );
        assert_eq!(encode(record).parse::<Value>().unwrap(), text.parse::<Value>().unwrap());
        assert_eq!(decode(&encode(LeaseRecord::default())), Some(LeaseRecord::default()));
        assert_eq!(decode("{}"), None);
    }
}
