//! Writes items in batches.

use std::mem::take;
use std::sync::Arc;

use anyhow::Result;
use serde::Deserialize;
use serde_json::value::RawValue;
use stator_client::{CallError, Client, Pause};
use stator_model::ErrorCode;
use stator_model::json::{Object, write_text};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::report::{Report, RowOrigin};

/// What BatchWriteItem takes.
const BATCH_ITEMS_MAX: usize = 25;
/// A quarter of what BatchWriteItem takes, so that a slow connection shows progress.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// How long a table without capacity is asked again.
const THROTTLED_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(300);

/// An item on its way to the table.
#[derive(Debug)]
pub(super) struct Put {
    pub(super) place: RowOrigin,
    /// DynamoDB JSON of the key attributes.
    pub(super) key: Vec<u8>,
    /// DynamoDB JSON.
    pub(super) item: Vec<u8>,
}

/// Items of different keys for one request.
#[derive(Debug, Default)]
pub(super) struct Batch {
    puts: Vec<Put>,
    size_bytes: usize,
}

impl Batch {
    /// Adds an item. Returns the items before it if they have to be written first: the batch is full, or has the same key.
    pub(super) fn add(&mut self, put: Put) -> Option<Self> {
        let full = self.puts.len() >= BATCH_ITEMS_MAX
            || self.size_bytes + put.item.len() > BATCH_BYTES_MAX
            || self.puts.iter().any(|held| held.key == put.key);
        let before = (full && !self.puts.is_empty()).then(|| take(self));
        self.size_bytes += put.item.len();
        self.puts.push(put);
        before
    }

    pub(super) fn is_empty(&self) -> bool {
        self.puts.is_empty()
    }
}

pub(super) struct Writer {
    pub(super) client: Arc<Client>,
    pub(super) table: String,
    /// The name of the partition key, if existing items are kept.
    pub(super) unless_exists: Option<String>,
    pub(super) report: Arc<Report>,
}

/// The part of BatchWriteItem's answer that is used here.
#[derive(Deserialize)]
struct Answer {
    #[serde(rename = "UnprocessedItems", default)]
    unprocessed: Option<Box<RawValue>>,
}

impl Writer {
    /// Writes one batch after the other, until there are no more.
    pub(super) async fn run(self, mut batches: mpsc::Receiver<Batch>) -> Result<()> {
        while let Some(batch) = batches.recv().await {
            self.write(batch).await?;
        }
        Ok(())
    }

    async fn write(&self, batch: Batch) -> Result<()> {
        // BatchWriteItem has no conditions.
        if let Some(key) = &self.unless_exists {
            for put in &batch.puts {
                self.write_if_absent(put, key).await?;
            }
            return Ok(());
        }
        match self.write_all(self.request(&batch.puts)).await {
            Ok(()) => self.report.accepted(batch.puts.iter().map(|put| &put.place)),
            // One item may have spoilt it for all.
            Err(Failure::Refused(_)) => {
                for put in batch.puts {
                    self.write_alone(&put).await?;
                }
            }
            Err(Failure::Fatal(error)) => return Err(error),
        }
        Ok(())
    }

    async fn write_alone(&self, put: &Put) -> Result<()> {
        match self.write_all(self.request(std::slice::from_ref(put))).await {
            Ok(()) => self.report.accepted([&put.place]),
            Err(Failure::Refused(reason)) => self.report.leave_out(&put.place, &reason),
            Err(Failure::Fatal(error)) => return Err(error),
        }
        Ok(())
    }

    /// A retry may find the item of its first attempt, and count it as kept.
    async fn write_if_absent(&self, put: &Put, key: &str) -> Result<()> {
        let mut body = Vec::new();
        let mut request = Object::begin(&mut body);
        write_text(&self.table, request.member("TableName"));
        request.member("Item").extend_from_slice(&put.item);
        write_text("attribute_not_exists(#key)", request.member("ConditionExpression"));
        let mut names = Object::begin(request.member("ExpressionAttributeNames"));
        write_text(key, names.member("#key"));
        names.end();
        request.end();
        match self.client.call("PutItem", body).await {
            Ok(_) => self.report.accepted([&put.place]),
            Err(error) if error.has_code(ErrorCode::ConditionalCheckFailedException) => {
                self.report.kept(&put.place)
            }
            Err(error) => match Failure::from(error) {
                Failure::Refused(reason) => self.report.leave_out(&put.place, &reason),
                Failure::Fatal(error) => return Err(error),
            },
        }
        Ok(())
    }

    /// Sends a request, and then what the service has not processed of it, until nothing is left.
    async fn write_all(&self, mut request: Vec<u8>) -> Result<(), Failure> {
        let until = Instant::now() + THROTTLED_TIMEOUT;
        let mut pause = Pause::default();
        loop {
            let answer = self.client.call("BatchWriteItem", request).await?;
            let answer: Answer =
                serde_json::from_slice(&answer).map_err(|error| Failure::Fatal(error.into()))?;
            let Some(left) = answer.unprocessed.filter(|left| left.get().trim() != "{}") else {
                return Ok(());
            };
            if Instant::now() >= until {
                let table = &self.table;
                return Err(Failure::Fatal(anyhow::anyhow!(
                    "the table {table} has throttled writes for five minutes"
                )));
            }
            request = format!("{{\"RequestItems\":{}}}", left.get()).into_bytes();
            pause.wait().await;
        }
    }

    fn request(&self, puts: &[Put]) -> Vec<u8> {
        let size: usize = puts.iter().map(|put| put.item.len() + 32).sum();
        let mut out = Vec::with_capacity(size + 64);
        let mut request = Object::begin(&mut out);
        let items = request.member("RequestItems");
        items.push(b'{');
        write_text(&self.table, items);
        items.extend_from_slice(b":[");
        for (at, put) in puts.iter().enumerate() {
            items.extend_from_slice(if at == 0 { b"" } else { b"," });
            items.extend_from_slice(b"{\"PutRequest\":{\"Item\":");
            items.extend_from_slice(&put.item);
            items.extend_from_slice(b"}}");
        }
        items.extend_from_slice(b"]}");
        request.end();
        out
    }
}

enum Failure {
    /// The service refuses the items, for this reason.
    Refused(String),
    /// Nothing more can be written.
    Fatal(anyhow::Error),
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        match &error {
            CallError::Refused(refused) if refused.code.as_str() == "ValidationException" => {
                Self::Refused(refused.message.clone().unwrap_or_default())
            }
            _ => Self::Fatal(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &str, size: usize) -> Put {
        let place = RowOrigin { file: "f".into(), line: 1, number: 0 };
        Put { place, key: key.as_bytes().to_vec(), item: vec![b'x'; size] }
    }

    #[test]
    fn two_items_with_one_key_go_into_two_requests() {
        let mut batch = Batch::default();
        assert!(batch.add(put("a", 1)).is_none());
        assert!(batch.add(put("b", 1)).is_none());
        assert_eq!(batch.add(put("a", 1)).unwrap().puts.len(), 2);
        assert_eq!(batch.puts.len(), 1);
    }

    #[test]
    fn a_request_has_as_many_items_as_the_service_takes() {
        let mut batch = Batch::default();
        let mut sent = Vec::new();
        for number in 0..60 {
            sent.extend(batch.add(put(&number.to_string(), 10)).map(|batch| batch.puts.len()));
        }
        assert_eq!(sent, [25, 25]);
        let mut batch = Batch::default();
        assert!(batch.add(put("a", BATCH_BYTES_MAX)).is_none(), "one large item goes alone");
        assert_eq!(batch.add(put("b", 1)).unwrap().puts.len(), 1);
    }
}
