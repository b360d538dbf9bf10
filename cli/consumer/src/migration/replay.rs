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
use super::pending::{Cause, Log, Pending};
use super::table::{GET_KEYS_MAX, Table};
use super::writer::{Change, Writer};
use super::{Job, STOP_TIMEOUT, Stopped};
use crate::reader::{
    Checkpoint, Ended, Fingerprint, OnExpiry, Processor, Reader, Record, RecordsExpired, Shard,
    Start, Status,
};
use crate::ttl::had_expired;

/// The source refuses signatures from a clock that differs from its own by more than 15 minutes.
const CLOCK_MARGIN: SignedDuration = SignedDuration::from_mins(16);
const SHOWN_KEY_CHARS_MAX: usize = 200;

/// What the stream has brought since this process started.
#[derive(Clone, Default)]
pub(super) struct Activity {
    /// The records that were not caused by TTL.
    pub(super) writes: u64,
    /// When the newest of those was created, by the source's clock.
    pub(super) written_at: Option<Timestamp>,
    /// The key of its item, for messages.
    pub(super) written_key: String,
    /// Rises before and after each write to the target.
    pub(super) steps: u64,
    /// The source's TTL attribute, by which the replay tells expiries from writes.
    pub(super) ttl_attribute: Option<String>,
}

pub(super) struct Replayer {
    source: Table,
    target: Table,
    keys: KeyNames,
    writer: Arc<Writer>,
    pending: Arc<Pending>,
    pub(super) activity: watch::Sender<Activity>,
}

/// The outcome of a run of records.
#[derive(Default)]
struct Outcome {
    /// By the last record of each item. `None` if that does not have the new image.
    changes: BTreeMap<Key, Option<Change>>,
    /// The creation times and keys of the records that were not caused by TTL.
    writes: Vec<(Timestamp, Key)>,
    /// Deletions that TTL may have made in another Region. They have no old image, so only the target's item can tell.
    unexplained: BTreeMap<Key, Timestamp>,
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
        // The plan binds the migration to its tables.
        table_id: None,
        stream_arn: plan.value.stream_arn.clone(),
        retention: Some(migration.stream_retention),
        state: migration.state.clone(),
        start: Start::At(plan.value.noted_at.checked_sub(CLOCK_MARGIN)?),
        // A migration has one worker at a time.
        settings: Fingerprint::default(),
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
            Ended::StreamEnded | Ended::OtherStream => stream_changed().into(),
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
    pub(super) fn new(job: &Job<'_>, pending: Arc<Pending>, ttl_attribute: Option<String>) -> Self {
        Self {
            source: job.source.clone(),
            target: job.target.clone(),
            keys: job.plan.value.keys.clone(),
            writer: Arc::clone(&job.writer),
            pending,
            activity: watch::Sender::new(Activity { ttl_attribute, ..Activity::default() }),
        }
    }

    async fn apply(&self, records: &[Record], log: &mut Log<'_>) -> Result<()> {
        let ttl_attribute = self.activity.borrow().ttl_attribute.clone();
        let Outcome { changes, mut writes, unexplained } =
            outcome(records, &self.keys, ttl_attribute.as_deref())?;
        if let Some(attribute) = &ttl_attribute {
            writes.extend(Box::pin(self.deletions_by_writers(unexplained, attribute)).await?);
        }
        self.activity.send_modify(|activity| {
            activity.writes += writes.len() as u64;
            if let Some((created, key)) = writes.iter().max_by_key(|(created, _)| *created) {
                activity.written_at = activity.written_at.max(Some(*created));
                activity.written_key =
                    String::from_utf8_lossy(&key.0).chars().take(SHOWN_KEY_CHARS_MAX).collect();
            }
            activity.steps += 1;
        });
        let keys = changes.keys().cloned().collect();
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
        log.add(keys).await?;
        self.activity.send_modify(|activity| activity.steps += 1);
        Ok(())
    }

    /// Returns the deletions whose items are in the target, and had not expired.
    async fn deletions_by_writers(
        &self,
        mut deletions: BTreeMap<Key, Timestamp>,
        ttl_attribute: &str,
    ) -> Result<Vec<(Timestamp, Key)>> {
        let (keys, mut writes) = (deletions.keys().cloned().collect::<Vec<_>>(), Vec::new());
        for keys in keys.chunks(GET_KEYS_MAX) {
            for (key, item) in self.target.get(keys, &self.keys).await? {
                if let Some(created) = deletions.remove(&key)
                    && !had_expired(&parse(&item)?, ttl_attribute, created)
                {
                    writes.push((created, key));
                }
            }
        }
        Ok(writes)
    }
}

impl Processor for Replayer {
    async fn process(&self, shard: &mut Shard) -> Result<()> {
        let mut log = self.pending.log(Cause::Changed);
        while let Some(records) = shard.next().await? {
            Box::pin(self.apply(&records, &mut log)).await?;
            let sequence_number = records.last().map(|record| record.sequence_number.clone());
            shard.progress().checkpoint(Checkpoint { sequence_number, ..Checkpoint::default() });
        }
        Ok(())
    }
}

fn outcome(records: &[Record], names: &KeyNames, ttl_attribute: Option<&str>) -> Result<Outcome> {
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
        old_image: Option<Box<RawValue>>,
    }
    let mut outcome = Outcome::default();
    for record in records {
        let event: Event = serde_json::from_str(record.json.get())
            .map_err(|_| anyhow!("the record {} is invalid", record.sequence_number))?;
        let (key, is_removal) = (names.key_of(&parse(&record.keys)?), event.event_name == "REMOVE");
        let is_write = match (ttl_attribute, &event.dynamodb.old_image) {
            _ if !is_removal => true,
            _ if event.user_identity.is_some() => false,
            (None, _) => true,
            (Some(attribute), Some(old)) => !had_expired(&parse(old)?, attribute, record.created),
            (Some(_), None) => {
                outcome.unexplained.insert(key.clone(), record.created);
                false
            }
        };
        if is_write {
            outcome.writes.push((record.created, key.clone()));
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
            exact_time: None,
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
            outcome(&records, &KeyNames(vec!["id".into()]), None).unwrap();
        let shown = changes.values().map(|change| match change {
            Some(Change::Put(item)) => item.get(),
            Some(Change::Delete(_)) => "delete",
            None => "read",
        });
        assert_eq!(shown.collect::<Vec<_>>(), ["2", "delete", "read"]);
        assert_eq!(writes.len(), 4);
    }

    #[test]
    fn a_deletion_without_an_identity_is_no_write_if_its_item_had_expired() {
        let removed = |images| json!({"eventName": "REMOVE", "dynamodb": images});
        let until = |second: &str| json!({"OldImage": {"until": {"N": second}}});
        let records = [
            record("1", &removed(until("-1"))),
            record("2", &removed(until("60"))),
            record("3", &removed(json!({}))),
        ];
        let found = outcome(&records, &KeyNames(vec!["id".into()]), Some("until")).unwrap();
        let key = |id: u8| Key(format!(r#"{{"id":{{"N":"{id}"}}}}"#).into());
        assert_eq!(found.writes, [(Timestamp::UNIX_EPOCH, key(2))]);
        assert!(found.unexplained.into_keys().eq([key(3)]));
    }
}
