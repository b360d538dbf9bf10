//! The state table. Each consumer has one partition key in it, so a policy can confine a worker to its own entries.
//!
//! An entry is a JSON document with a version. Workers agree through conditional writes on that version.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use stator_client::{CallError, Client};
use stator_model::error::ErrorCode;
use tokio::time::{Instant, sleep};

use crate::renewal;

/// The name of the state table, unless a flag names another.
pub const DEFAULT_TABLE: &str = "stator-consumers";
const CREATION_TIMEOUT: Duration = Duration::from_secs(300);

/// The entries of one consumer.
#[derive(Clone)]
pub struct StateTable {
    client: Arc<Client>,
    table: String,
    consumer: String,
    waits_for_key: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("the state table {0} does not exist")]
pub(crate) struct TableMissing(String);

/// Identifies one write of an entry. It is random, so a retry can recognise its own first attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version(String);

/// One entry of a consumer, as read from the state table.
#[derive(Clone, Debug)]
pub struct Entry<T> {
    /// The name within the consumer, such as `status`.
    pub name: String,
    /// The version that was read. A conditional write names it.
    pub version: Version,
    /// The decoded JSON document.
    pub value: T,
}

#[derive(Deserialize)]
struct Text {
    #[serde(rename = "S")]
    text: String,
}

#[derive(Deserialize)]
struct Item {
    entry: Text,
    version: Text,
    json: Text,
}

impl StateTable {
    /// `consumer` is `trigger/NAME` or `migration/NAME`.
    #[must_use]
    pub fn new(client: Arc<Client>, table: &str, consumer: &str) -> Self {
        Self {
            client,
            table: table.to_owned(),
            consumer: consumer.to_owned(),
            waits_for_key: false,
        }
    }

    /// Returns the client of the endpoint that has the table.
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Makes reads and writes wait some minutes for the renewal of an expired key.
    pub(crate) fn wait_for_key(&mut self) {
        self.waits_for_key = true;
    }

    /// Creates the table if it is missing, and waits until it is active.
    ///
    /// # Errors
    /// A call fails, or the table has other keys.
    pub async fn create_if_missing(&self) -> Result<()> {
        let Self { client, table, .. } = self;
        let keys = json!([
            {"AttributeName": "consumer", "KeyType": "HASH"},
            {"AttributeName": "entry", "KeyType": "RANGE"},
        ]);
        let deadline = Instant::now() + CREATION_TIMEOUT;
        while Instant::now() < deadline {
            match client.read::<Value>("DescribeTable", &json!({"TableName": table})).await {
                Ok(answer) => {
                    ensure!(
                        answer.pointer("/Table/KeySchema") == Some(&keys),
                        "the table {table} is not a state table: its keys must be `consumer` and `entry`"
                    );
                    let status = answer.pointer("/Table/TableStatus").and_then(Value::as_str);
                    if matches!(status, Some("ACTIVE" | "UPDATING")) {
                        return Ok(());
                    }
                    sleep(Duration::from_millis(200)).await;
                }
                Err(error) if error.has_code(ErrorCode::ResourceNotFoundException) => {
                    self.create(&keys).await?;
                }
                Err(error) => {
                    return Err(error).context(format!("cannot describe the state table {table}"));
                }
            }
        }
        bail!("the state table {table} has not become active within five minutes")
    }

    async fn create(&self, keys: &Value) -> Result<()> {
        let request = json!({
            "TableName": self.table,
            "KeySchema": keys,
            "AttributeDefinitions": [
                {"AttributeName": "consumer", "AttributeType": "S"},
                {"AttributeName": "entry", "AttributeType": "S"},
            ],
            "BillingMode": "PAY_PER_REQUEST",
            "DeletionProtectionEnabled": true,
        });
        match self.client.read::<Value>("CreateTable", &request).await {
            Err(error) if !error.has_code(ErrorCode::ResourceInUseException) => {
                Err(error).context(format!("cannot create the state table {}", self.table))
            }
            _ => Ok(()),
        }
    }

    /// A strongly consistent read.
    ///
    /// # Errors
    /// The call fails, or the entry is not a `T`.
    pub async fn get<T: DeserializeOwned>(&self, name: &str) -> Result<Option<Entry<T>>> {
        #[derive(Deserialize)]
        struct Answer {
            #[serde(rename = "Item")]
            item: Option<Item>,
        }
        let request =
            json!({"TableName": self.table, "Key": self.key(name), "ConsistentRead": true});
        let answer: Answer = self.call("GetItem", &request).await?;
        answer.item.map(|item| self.entry(item)).transpose()
    }

    /// The entries whose names begin with `prefix`, in the order of their names. A strongly consistent read.
    ///
    /// # Errors
    /// A call fails, or an entry is not a `T`.
    pub async fn list<T: DeserializeOwned>(&self, prefix: &str) -> Result<Vec<Entry<T>>> {
        // A key cannot be empty.
        self.list_from(if prefix.is_empty() { " " } else { prefix }, prefix).await
    }

    /// As [`Self::list`], without the entries whose names sort before `first`.
    pub(crate) async fn list_from<T: DeserializeOwned>(
        &self,
        first: &str,
        prefix: &str,
    ) -> Result<Vec<Entry<T>>> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Answer {
            items: Vec<Item>,
            last_evaluated_key: Option<Value>,
        }
        let (mut entries, mut after) = (Vec::new(), None);
        loop {
            let mut request = json!({
                "TableName": self.table,
                "ConsistentRead": true,
                "KeyConditionExpression": "#c = :c AND #e >= :e",
                "ExpressionAttributeNames": {"#c": "consumer", "#e": "entry"},
                "ExpressionAttributeValues": {":c": {"S": self.consumer}, ":e": {"S": first}},
            });
            if let (Some(request), Some(after)) = (request.as_object_mut(), after) {
                request.insert("ExclusiveStartKey".to_owned(), after);
            }
            let answer: Answer = self.call("Query", &request).await?;
            for item in answer.items {
                if !item.entry.text.starts_with(prefix) {
                    return Ok(entries);
                }
                entries.push(self.entry(item)?);
            }
            after = answer.last_evaluated_key;
            if after.is_none() {
                return Ok(entries);
            }
        }
    }

    /// Writes an entry, whatever it held.
    ///
    /// # Errors
    /// The call fails.
    pub async fn put(&self, name: &str, value: &impl Serialize) -> Result<()> {
        let request =
            json!({"TableName": self.table, "Item": self.item(name, &Version::random(), value)?});
        self.call::<Value>("PutItem", &request).await.map(drop)
    }

    /// Writes an entry if it has the version `expected`; `None` means that it must not exist.
    /// Returns `None` if another writer came first.
    ///
    /// # Errors
    /// The call fails. The write may have taken effect.
    pub async fn swap(
        &self,
        name: &str,
        expected: Option<&Version>,
        value: &impl Serialize,
    ) -> Result<Option<Version>> {
        let new = Version::random();
        let (condition, values) = match expected {
            Some(old) => {
                ("#v = :old OR #v = :new", json!({":old": {"S": old.0}, ":new": {"S": new.0}}))
            }
            None => ("attribute_not_exists(#v) OR #v = :new", json!({":new": {"S": new.0}})),
        };
        let request = json!({
            "TableName": self.table,
            "Item": self.item(name, &new, value)?,
            "ConditionExpression": condition,
            "ExpressionAttributeNames": {"#v": "version"},
            "ExpressionAttributeValues": values,
        });
        match self.send::<Value>("PutItem", &request).await {
            Ok(_) => Ok(Some(new)),
            Err(error) if error.has_code(ErrorCode::ConditionalCheckFailedException) => Ok(None),
            Err(error) => Err(self.failure(error)),
        }
    }

    /// # Errors
    /// The call fails.
    pub async fn delete(&self, name: &str) -> Result<()> {
        let request = json!({"TableName": self.table, "Key": self.key(name)});
        self.call::<Value>("DeleteItem", &request).await.map(drop)
    }

    async fn call<T: DeserializeOwned>(&self, operation: &str, request: &Value) -> Result<T> {
        self.send(operation, request).await.map_err(|error| self.failure(error))
    }

    async fn send<T: DeserializeOwned>(
        &self,
        operation: &str,
        request: &Value,
    ) -> Result<T, CallError> {
        if !self.waits_for_key {
            return self.client.read(operation, request).await;
        }
        let warn = |error: &CallError| {
            tracing::warn!("cannot use the state table: {}", renewal::with_remedy(error));
        };
        renewal::read(&self.client, operation, request, warn).await
    }

    fn failure(&self, error: CallError) -> anyhow::Error {
        if error.has_code(ErrorCode::ResourceNotFoundException) {
            return anyhow::Error::new(error).context(TableMissing(self.table.clone()));
        }
        anyhow::Error::new(error).context(format!("cannot use the state table {}", self.table))
    }

    fn key(&self, name: &str) -> Value {
        json!({"consumer": {"S": self.consumer}, "entry": {"S": name}})
    }

    fn item(&self, name: &str, version: &Version, value: &impl Serialize) -> Result<Value> {
        Ok(json!({
            "consumer": {"S": self.consumer},
            "entry": {"S": name},
            "version": {"S": version.0},
            "json": {"S": serde_json::to_string(value)?},
        }))
    }

    fn entry<T: DeserializeOwned>(&self, item: Item) -> Result<Entry<T>> {
        let name = item.entry.text;
        let value = serde_json::from_str(&item.json.text).with_context(|| {
            format!("the entry {name} of {} in {} is invalid", self.consumer, self.table)
        })?;
        Ok(Entry { name, version: Version(item.version.text), value })
    }
}

impl Version {
    pub(crate) fn random() -> Self {
        Self(uuid::Uuid::new_v4().simple().to_string())
    }
}
