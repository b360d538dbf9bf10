//! CloudEvents 1.0 in the structured mode of the HTTP binding: one event a request, one request at a time.

use bytes::Bytes;
use jiff::Timestamp;
use serde::Serialize;
use serde_json::value::RawValue;

use super::change::{Change, fingerprint, item_key};
use super::endpoint::Endpoint;
use super::{Failure, Source, Undelivered};
use crate::reader::Record;

const CONTENT_TYPE: &str = "application/cloudevents+json; charset=utf-8";
const BATCH_CONTENT_TYPE: &str = "application/cloudevents-batch+json; charset=utf-8";

pub(super) struct CloudEvents {
    pub(super) endpoint: Endpoint,
    pub(super) source: Source,
}

#[derive(Serialize)]
struct Event<'a> {
    specversion: &'static str,
    id: String,
    source: &'a str,
    r#type: String,
    subject: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<Timestamp>,
    /// A hash, because brokers copy attributes into HTTP headers and logs.
    partitionkey: String,
    datacontenttype: &'static str,
    data: &'a RawValue,
}

impl CloudEvents {
    pub(super) async fn deliver(&self, records: &[Record]) -> Result<(), Undelivered> {
        for (index, record) in records.iter().enumerate() {
            let sent = self.deliver_one(record).await;
            sent.map_err(|failure| Undelivered { index: Some(index), failure })?;
        }
        Ok(())
    }

    async fn deliver_one(&self, record: &Record) -> Result<(), Failure> {
        let Change { event_id, event_name, .. } = Change::of(record)?;
        let kind = format!("item.{}", event_name.to_ascii_lowercase());
        let event = self.event(event_id, &kind, &item_key(record)?, &record.json);
        self.send(&Event { time: Some(record.created), ..event }).await
    }

    /// Uses the batched mode, the only one that can carry no event.
    pub(super) async fn deliver_empty_batch(&self) -> Result<(), Failure> {
        self.post(BATCH_CONTENT_TYPE, Bytes::from_static(b"[]")).await
    }

    pub(super) async fn deliver_failure(
        &self,
        shard_id: &str,
        message: &[u8],
    ) -> Result<(), Failure> {
        let data: &RawValue = serde_json::from_slice(message)
            .map_err(|_| Failure::Rejected("the failure message is not JSON".to_owned()))?;
        let id = fingerprint([self.source.trigger.as_bytes(), shard_id.as_bytes(), message]);
        self.send(&self.event(id, "trigger.failure", shard_id, data)).await
    }

    fn event<'a>(&'a self, id: String, kind: &str, key: &str, data: &'a RawValue) -> Event<'a> {
        Event {
            specversion: "1.0",
            id,
            source: &self.source.stream_arn,
            r#type: format!("dev.stator.{kind}"),
            subject: &self.source.table,
            time: None,
            partitionkey: fingerprint([self.source.table.as_bytes(), key.as_bytes()]),
            datacontenttype: "application/json",
            data,
        }
    }

    async fn send(&self, event: &Event<'_>) -> Result<(), Failure> {
        let body = serde_json::to_vec(event)
            .map_err(|error| Failure::Rejected(format!("cannot encode an event: {error}")))?;
        self.post(CONTENT_TYPE, body.into()).await
    }

    async fn post(&self, content_type: &'static str, body: Bytes) -> Result<(), Failure> {
        let answer = self.endpoint.post(content_type, body, self.endpoint.timeout).await?;
        self.endpoint.check(answer.status())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::Batch;
    use super::super::testing::{Receiver, deliver, open, record, source};
    use super::*;

    #[tokio::test]
    async fn each_record_is_one_event_with_a_stable_id() {
        let receiver = Receiver::start(&[]).await;
        let target = open(json!({"CloudEvents": {"Url": receiver.url}})).await.unwrap();
        let records = [record(1, "ä\n"), record(2, "b"), record(3, "ä\n")];
        deliver(&target, &records).await.unwrap();
        deliver(&target, &records).await.unwrap();
        let events = receiver.bodies();
        assert_eq!(events[..3], events[3..]);
        let data: Value = serde_json::from_str(records[0].json.get()).unwrap();
        let expected = json!({
            "specversion": "1.0", "id": "event-1", "source": source().stream_arn,
            "type": "dev.stator.item.modify", "subject": "orders", "time": "2026-01-02T03:59:51Z",
            "partitionkey": events[2]["partitionkey"], "datacontenttype": "application/json", "data": data,
        });
        assert_eq!(events[0], expected);
        assert_ne!(events[0]["partitionkey"], events[1]["partitionkey"]);
        assert_eq!(receiver.header("content-type"), CONTENT_TYPE);
    }

    #[tokio::test]
    async fn a_failure_names_its_record_and_any_answer_of_the_receiver_passes_a_probe() {
        let receiver = Receiver::start(&[202, 502, 502, 415]).await;
        let target = open(json!({"CloudEvents": {"Url": receiver.url}})).await.unwrap();
        let records = &[1, 2, 3].map(|number| record(number, "a"));
        let batch = Batch { shard_id: "shard", epoch: 0, records, event: Bytes::new() };
        let Undelivered { index, failure } = target.deliver(batch).await.unwrap_err();
        assert!(matches!((index, failure), (Some(1), Failure::Unanswered(_))));
        target.probe(Bytes::new()).await.unwrap_err();
        target.probe(Bytes::new()).await.unwrap();
        assert_eq!(receiver.bodies()[2..], [json!([]), json!([])]);
        assert_eq!(receiver.header("content-type"), BATCH_CONTENT_TYPE);
    }

    #[tokio::test]
    async fn a_failure_is_an_event_of_its_own_type() {
        let receiver = Receiver::start(&[]).await;
        let target = open(json!({"CloudEvents": {"Url": receiver.url}})).await.unwrap();
        target.deliver_failure("shard", Bytes::from(r#"{"version":"1.0"}"#)).await.unwrap();
        let event = &receiver.bodies()[0];
        assert_eq!(event["type"], "dev.stator.trigger.failure");
        assert_eq!(event["data"], json!({"version": "1.0"}));
    }
}
