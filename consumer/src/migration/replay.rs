//! Reads the source's stream: first only to note its position, and after the copy to apply its changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow};
use jiff::SignedDuration;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::sync::watch;
use tokio::time::timeout;

use super::entries::stream_changed;
use super::item::{Key, KeyNames, parse};
use super::table::{GET_KEYS_MAX, Table};
use super::writer::{Change, Writer};
use super::{Job, Phase, STOP_TIMEOUT, Stopped};
use crate::reader::{
    Checkpoint, Ended, OnExpiry, Processor, Reader, Record, RecordsExpired, Shard, Start, Status,
};

/// The source refuses signatures from a clock that differs from its own by more than 15 minutes.
const CLOCK_MARGIN: SignedDuration = SignedDuration::from_mins(16);
/// Up to this lag the writers may stop: their pause is then hardly longer than the comparison.
const SMALL_LAG_MILLIS: u64 = 5_000;

/// What the stream has brought since this process started.
#[derive(Clone, Copy, Default)]
pub(super) struct Activity {
    /// The records that were not caused by TTL.
    pub(super) writes: u64,
    /// Rises before and after each write to the target.
    pub(super) steps: u64,
}

pub(super) struct Replayer {
    source: Table,
    keys: KeyNames,
    writer: Arc<Writer>,
    pub(super) activity: watch::Sender<Activity>,
}

/// The scan begins later, and sees what these records say.
struct Skipper;

/// The outcome of a run of records.
#[derive(Default)]
struct Outcome {
    /// By the last record of each item. `None` if that does not have the new image.
    changes: BTreeMap<Key, Option<Change>>,
    writes: u64,
}

/// Moves the checkpoints to the end of the stream. From there the reader notices records that expire during the copy.
pub(super) async fn note_position(job: &Job<'_>) -> Result<()> {
    let (status, mut statuses) = watch::channel(None);
    let is_near = |status: &Option<Status>| {
        status.as_ref().and_then(|status| status.lag_millis).is_some_and(is_small)
    };
    let near_the_end = async {
        loop {
            if statuses.changed().await.is_err() {
                // The reader has ended, and says why.
                std::future::pending::<()>().await;
            }
            let status = statuses.borrow_and_update();
            if is_near(&status) {
                return Ok(());
            }
            let error = status.as_ref().and_then(|status| status.last_error.clone());
            job.migration.report(Phase::Preparing, error.map(|error| error.message));
        }
    };
    reading(job, Arc::new(Skipper), status, Box::pin(near_the_end)).await
}

pub(super) fn is_small(lag_millis: u64) -> bool {
    lag_millis <= SMALL_LAG_MILLIS
}

/// Runs the reader for as long as `work` takes. After `Ok`, the processor has stopped.
pub(super) async fn reading<T>(
    job: &Job<'_>,
    processor: Arc<impl Processor>,
    status: watch::Sender<Option<Status>>,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let Job { migration, plan, .. } = job;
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

impl Processor for Skipper {
    async fn process(&self, shard: &mut Shard) -> Result<()> {
        while let Some(records) = shard.next().await? {
            shard.progress().checkpoint(after(&records));
        }
        Ok(())
    }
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
        let Outcome { changes, writes } = outcome(records, &self.keys)?;
        self.activity.send_modify(|activity| {
            activity.writes += writes;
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
            let changes: Vec<_> = keys.iter().map(|key| Change::to(key, items.remove(key))).collect();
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
            shard.progress().checkpoint(after(&records));
        }
        Ok(())
    }
}

fn after(records: &[Record]) -> Checkpoint {
    let sequence_number = records.last().map(|record| record.sequence_number.clone());
    Checkpoint { sequence_number, ..Checkpoint::default() }
}

fn outcome(records: &[Record], names: &KeyNames) -> Result<Outcome> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Event {
        event_name: String,
        user_identity: Option<serde::de::IgnoredAny>,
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
        outcome.writes += u64::from(!is_removal || event.user_identity.is_none());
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
            created: jiff::Timestamp::UNIX_EPOCH,
            keys: to_raw_value(&json!({"id": {"N": id}})).unwrap(),
            json: to_raw_value(event).unwrap(),
        }
    }

    #[test]
    fn the_last_record_of_an_item_decides_and_ttl_is_no_writer() {
        let put = |version| json!({"eventName": "MODIFY", "dynamodb": {"NewImage": version}});
        let removed = json!({"eventName": "REMOVE", "dynamodb": {}});
        let expired = json!({"eventName": "REMOVE", "dynamodb": {}, "userIdentity": {"Type": "Service"}});
        let records = [
            record("1", &removed),
            record("1.0", &put(2)),
            record("2", &put(3)),
            record("2", &expired),
            record("3", &json!({"eventName": "INSERT", "dynamodb": {}})),
        ];
        let Outcome { changes, writes } = outcome(&records, &KeyNames(vec!["id".into()])).unwrap();
        let shown = changes.values().map(|change| match change {
            Some(Change::Put(item)) => item.get(),
            Some(Change::Delete(_)) => "delete",
            None => "read",
        });
        assert_eq!(shown.collect::<Vec<_>>(), ["2", "delete", "read"]);
        assert_eq!(writes, 4);
    }
}
