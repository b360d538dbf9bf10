//! Reads the source or the target. Items stay the JSON that the endpoint sent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use stator_client::{CallError, Client, Pause};
use stator_model::ErrorCode;
use tokio::sync::watch;
use tokio::time::Instant;

use super::description::Description;
use super::item::{Key, KeyNames, parse};
use super::pace::{Pacer, READ_UNIT_BYTES};
use super::scan::{Page, Scan, Segment, bytes};
use super::{Progress, ReadRate};
use crate::{renewal, ttl};

/// A quarter of what BatchGetItem takes, so that the largest items fit into one answer.
pub(super) const GET_KEYS_MAX: usize = 25;
/// How long a table may process nothing of a batch.
pub(super) const THROTTLING_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Clone)]
pub(super) struct Table {
    pub(super) client: Arc<Client>,
    pub(super) name: String,
    pub(super) side: Side,
    pub(super) pacer: Option<Arc<Pacer>>,
    /// Shows an expired key as an outage.
    pub(super) progress: watch::Sender<Progress>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Source,
    Target,
}

impl Table {
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        operation: &str,
        request: &Value,
    ) -> Result<T> {
        let mut has_waited = false;
        let report = |error: &CallError| {
            has_waited = true;
            let outage = format!("{} refuses: {}", self.client.name, renewal::with_remedy(error));
            self.progress.send_modify(|progress| progress.outage = Some(outage));
        };
        let outcome = renewal::read(&self.client, operation, request, report).await;
        if has_waited {
            self.progress.send_modify(|progress| progress.outage = None);
        }
        outcome.map_err(|error| self.failure(operation, error))
    }

    pub(super) fn failure(&self, operation: &str, error: CallError) -> anyhow::Error {
        let name = &self.name;
        match self.side {
            // Only as text: the command line's advice for a `CallError` names the flags of the target.
            Side::Source => anyhow!("{operation} on the source table {name} failed: {error}"),
            Side::Target => anyhow::Error::new(error)
                .context(format!("{operation} on the target table {name} failed")),
        }
    }

    pub(super) async fn describe(&self) -> Result<Option<Description>> {
        let described = describe(&self.client, &self.name).await;
        described.map_err(|error| self.failure("DescribeTable", error))
    }

    /// `None` if TTL is off.
    pub(super) async fn ttl_attribute(&self) -> Result<Option<String>> {
        let answer = self.call("DescribeTimeToLive", &json!({"TableName": self.name})).await?;
        Ok(ttl::attribute(&answer))
    }

    /// Returns a strongly consistent scan, for [`Self::next_page`].
    pub(super) fn scan(&self, number: u16, total: u16, after: Option<Value>) -> Scan<'_> {
        let pacer = self.pacer.as_deref();
        Scan::new(Segment { table: &self.name, number, total, is_consistent: true, pacer }, after)
    }

    /// As [`Scan::next`], but it waits for the renewal of an expired key.
    pub(super) async fn next_page(&self, scan: &mut Scan<'_>) -> Result<Option<Page>> {
        let Some(request) = scan.next_request().await else { return Ok(None) };
        Ok(Some(scan.advance(self.call("Scan", &request).await?)))
    }

    /// The items that exist among at most [`GET_KEYS_MAX`] keys, read with strong consistency.
    pub(super) async fn get(
        &self,
        keys: &[Key],
        names: &KeyNames,
    ) -> Result<BTreeMap<Key, Box<RawValue>>> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Answer {
            responses: BTreeMap<String, Vec<Box<RawValue>>>,
            #[serde(default)]
            unprocessed_keys: BTreeMap<String, Value>,
        }
        let keys: Result<Vec<Value>, _> =
            keys.iter().map(|key| serde_json::from_slice(&key.0)).collect();
        let (mut keys, mut found) = (keys?, BTreeMap::new());
        let (mut pause, mut deadline) = (Pause::default(), Instant::now() + THROTTLING_TIMEOUT);
        loop {
            let asked = keys.len();
            let wanted = json!({"Keys": keys, "ConsistentRead": true});
            self.wait().await;
            let request = json!({"RequestItems": {&self.name: wanted}});
            let answer: Answer = self.call("BatchGetItem", &request).await?;
            let items: Vec<_> = answer.responses.into_values().flatten().collect();
            // An item costs a unit even if it is missing.
            self.charge((asked as u64 + bytes(&items) / READ_UNIT_BYTES) as f64);
            for item in items {
                found.insert(names.key_of(&parse(&item)?), item);
            }
            let Some(left) = answer.unprocessed_keys.into_values().next() else { return Ok(found) };
            let left = left.get("Keys").and_then(Value::as_array);
            keys = left.context("the answer to BatchGetItem is invalid")?.clone();
            if keys.len() < asked {
                deadline = Instant::now() + THROTTLING_TIMEOUT;
            }
            ensure!(
                Instant::now() < deadline,
                "{} has throttled reads for five minutes",
                self.name
            );
            pause.wait().await;
        }
    }

    /// The read rate. It is infinite for the target.
    pub(super) fn units_per_second(&self) -> f64 {
        self.pacer.as_ref().map_or(f64::INFINITY, |pacer| pacer.units_per_second())
    }

    pub(super) fn set_rate(&self, rate: ReadRate) {
        if let Some(pacer) = &self.pacer {
            pacer.set_rate(rate);
        }
    }

    async fn wait(&self) {
        if let Some(pacer) = &self.pacer {
            pacer.wait().await;
        }
    }

    fn charge(&self, units: f64) {
        if let Some(pacer) = &self.pacer {
            pacer.charge(units);
        }
    }
}

/// `None` if the table does not exist.
pub(super) async fn describe(
    client: &Client,
    name: &str,
) -> Result<Option<Description>, CallError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Answer {
        table: Description,
    }
    match client.read::<Answer>("DescribeTable", &json!({"TableName": name})).await {
        Err(error) if error.has_code(ErrorCode::ResourceNotFoundException) => Ok(None),
        answer => answer.map(|answer| Some(answer.table)),
    }
}
