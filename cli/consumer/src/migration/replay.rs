//! Applies the changes in the source's stream to the target.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow};
use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use tokio::sync::watch;
use tokio::time::timeout;

use super::entries::stream_changed;
use super::item::{Key, KeyNames, parse};
use super::table::{GET_KEYS_MAX, Table};
use super::writer::{Change, Writer};
use super::{Job, STOP_TIMEOUT, Stopped};
use crate::reader::{
    Checkpoint, Ended, OnExpiry, Processor, Reader, Record, RecordsExpired, Shard, Start, Status,
};

/// The source refuses signatures from a clock that differs from its own by more than 15 minutes.
const CLOCK_MARGIN: SignedDuration = SignedDuration::from_mins(16);

/// What the stream has brought since this process started.
#[derive(Clone, Copy, Default)]
pub(super) struct Activity {
    /// The records that were not caused by TTL.
    pub(super) writes: u64,
    /// When the newest of those was created, by the source's clock.
    pub(super) written_at: Option<Timestamp>,
    /// Rises before and after each write to the target.
    pub(super) steps: u64,
}

pub(super) struct Replayer {
    source: Table,
    keys: KeyNames,
    writer: Arc<Writer>,
    pub(super) activity: watch::Sender<Activity>,
}

/// The outcome of a run of records.
#[derive(Default)]
struct Outcome {
    /// By the last record of each item. `None` if that does not have the new image.
    changes: BTreeMap<Key, Option<Change>>,
    writes: u64,
    written_at: Option<Timestamp>,
}

/// Runs the reader for as long as `work` takes. After `Ok`, the processor has stopped.
pub(super) async fn reading<T>(
    job: &Job<'_>,
    processor: Arc<Replayer>,
    status: watch::Sender<Option<Status>>,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let Job { migration, plan, .. } = job;
    // The lease has ended any earlier worker, so the reader need not wait until that counts as dead.
    for worker in migration.state.list::<IgnoredAny>("worker/").await? {
        migration.state.delete(&worker.name).await?;
    }
    let reader = Reader {
        streams: Arc::clone(&migration.source_streams),
        table: plan.value.source_table.clone(),
        stream_arn: plan.value.stream_arn.clone(),
        state: migration.state.clone(),
        start: Start::At(plan.value.noted_at.checked_sub(CLOCK_MARGIN)?),
        on_expiry: OnExpiry::Fail,
        tasks: migration.tasks.clone(),
        status,
    };
    let stop = job.stop.child_token();
    let guard = stop.clone().drop_guard();
    let mut reader = Box::pin(reader.run(processor, stop));
    let failed = |error: anyhow::Error| {
        if error.is::<RecordsExpired>() {
            return error;
        }
        anyhow!("cannot read the source's stream: {error:#}")
    };
    let outcome = tokio::select! {
        biased;
        ended = &mut reader => return Err(match ended.map_err(failed)? {
            Ended::Stopped => Stopped.into(),
            Ended::StreamEnded => stream_changed().into(),
        }),
        outcome = Box::pin(job.watching(work)) => outcome,
    };
    drop(guard);
    let ended = timeout(STOP_TIMEOUT, reader).await;
    let value = outcome?;
    ended.context("the reader of the stream has not stopped in time")?.map_err(failed)?;
    Ok(value)
}

impl Replayer {
    pub(super) fn new(job: &Job<'_>) -> Self {
        Self {
            source: job.source.clone(),
            keys: job.plan.value.keys.clone(),
            writer: Arc::clone(&job.writer),
            activity: watch::Sender::default(),
        }
    }

    async fn apply(&self, records: &[Record]) -> Result<()> {
        let Outcome { changes, writes, written_at } = outcome(records, &self.keys)?;
        self.activity.send_modify(|activity| {
            activity.writes += writes;
            activity.written_at = activity.written_at.max(written_at);
            activity.steps += 1;
        });
        let (mut known, mut unknown) = (Vec::new(), Vec::new());
        for (key, change) in changes {
            match change {
                Some(change) => known.push(change),
                None => unknown.push(key),
            }
        }
        self.writer.write(&known).await?;
        for keys in unknown.chunks(GET_KEYS_MAX) {
            let mut items = self.source.get(keys, &self.keys).await?;
            let changes: Vec<_> =
                keys.iter().map(|key| Change::to(key, items.remove(key))).collect();
            self.writer.write(&changes).await?;
        }
        self.activity.send_modify(|activity| activity.steps += 1);
        Ok(())
    }
}

impl Processor for Replayer {
    async fn process(&self, shard: &mut Shard) -> Result<()> {
        while let Some(records) = shard.next().await? {
            Box::pin(self.apply(&records)).await?;
            let sequence_number = records.last().map(|record| record.sequence_number.clone());
            shard.progress().checkpoint(Checkpoint { sequence_number, ..Checkpoint::default() });
        }
        Ok(())
    }
}

fn outcome(records: &[Record], names: &KeyNames) -> Result<Outcome> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Event {
        event_name: String,
        user_identity: Option<IgnoredAny>,
        dynamodb: Images,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Images {
        new_image: Option<Box<RawValue>>,
    }
    let mut outcome = Outcome::default();
    for record in records {
        let event: Event = serde_json::from_str(record.json.get())
            .map_err(|_| anyhow!("the record {} is invalid", record.sequence_number))?;
        let (key, is_removal) = (names.key_of(&parse(&record.keys)?), event.event_name == "REMOVE");
        // Only the deletions of TTL have an identity.
        if !is_removal || event.user_identity.is_none() {
            outcome.writes += 1;
            outcome.written_at = Some(record.created);
        }
        let change = if is_removal {
            Some(Change::Delete(key.clone()))
        } else {
            event.dynamodb.new_image.map(Change::Put)
        };
        outcome.changes.insert(key, change);
    }
    Ok(outcome)
}

#[cfg(test)]
mod tests {
    use serde_json::value::to_raw_value;
    use serde_json::{Value, json};

    use super::*;

    fn record(id: &str, event: &Value) -> Record {
        Record {
            sequence_number: "1".to_owned(),
            created: Timestamp::UNIX_EPOCH,
            keys: to_raw_value(&json!({"id": {"N": id}})).unwrap(),
            json: to_raw_value(event).unwrap(),
        }
    }

    #[test]
    fn the_last_record_of_an_item_decides_and_ttl_is_no_writer() {
        let put = |version| json!({"eventName": "MODIFY", "dynamodb": {"NewImage": version}});
        let removed = json!({"eventName": "REMOVE", "dynamodb": {}});
        let expired =
            json!({"eventName": "REMOVE", "dynamodb": {}, "userIdentity": {"Type": "Service"}});
        let records = [
            record("1", &removed),
            record("1.0", &put(2)),
            record("2", &put(3)),
            record("2", &expired),
            record("3", &json!({"eventName": "INSERT", "dynamodb": {}})),
        ];
        let Outcome { changes, writes, .. } =
            outcome(&records, &KeyNames(vec!["id".into()])).unwrap();
        let shown = changes.values().map(|change| match change {
            Some(Change::Put(item)) => item.get(),
            Some(Change::Delete(_)) => "delete",
            None => "read",
        });
        assert_eq!(shown.collect::<Vec<_>>(), ["2", "delete", "read"]);
        assert_eq!(writes, 4);
    }
}
