//! Upkeep of change logs, by the leader of each group. It removes old records in bounded batches. It closes a shard that has
//! been open for long and continues it with a child, as DynamoDB does every few hours.

use std::time::Duration;

use stator_catalog::message::{Refusal, StreamAnswer};
use stator_catalog::rows::{PartitionRow, PartitionStateRow};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_engine::{Direction, Keyspace};
use stator_group::changes::Changes;
use stator_group::leader::Leader;
use stator_group::state::partitions_of;
use stator_replication::{EngineWrite, GroupId, PartitionId};
use stator_table::change_log::{
    ChangePosition, MarkKind, ShardMark, StreamRecord, key_at, mark_prefix, stream_prefix,
    trimmed_key,
};
use stator_table::shards::{needless_marks, shards};
use stator_types::Hlc;
use tokio::time::{Instant, sleep};

use super::Streams;
use super::mark::mark_append;
use super::view::PartitionLog;

/// The records that one log entry removes, and their bytes. The leader reads them on a thread of the runtime.
const TRIMMED_AT_ONCE: usize = 500;
const TRIMMED_BYTES_AT_ONCE: usize = 2 << 20;
/// The longest pause between two rounds.
const LOOK_EVERY_MAX: Duration = Duration::from_secs(60);
const LOOK_EVERY_MIN: Duration = Duration::from_millis(100);

/// The records that one log entry removes.
#[derive(Default)]
struct Batch {
    positions: Vec<ChangePosition>,
    size_bytes: usize,
    /// Whether more records may be due.
    is_full: bool,
}

impl Streams {
    /// Tends the change logs of the groups that this node leads, until it stops.
    pub(crate) async fn maintain_change_logs(&self) {
        let token = self.cluster.tasks.token();
        let shortest = self.upkeep.stream_retention.min(self.upkeep.stream_shard);
        let every = (shortest / 4).clamp(LOOK_EVERY_MIN, LOOK_EVERY_MAX);
        loop {
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = sleep(every) => {}
            }
            for (group, local) in &*self.cluster.groups.all() {
                let Ok(leader) = local.lead() else { continue };
                if let Err(refusal) = self.maintain_group(*group, &leader).await {
                    tracing::debug!(%group, ?refusal, "change log maintenance failed; will retry");
                }
            }
        }
    }

    async fn maintain_group(&self, group: GroupId, leader: &Leader) -> Result<(), Refusal> {
        let partitions = partitions_of(&*self.cluster.engine.snapshot(), group)?;
        for (partition_id, row) in partitions {
            let partition = row.partition(group, partition_id);
            // Only full batches are repeated. On a busy table, another record expires during each batch.
            while self.trim(leader, &partition).await?.is_some_and(|batch| batch.is_full) {}
            self.maintain_marks(leader, &partition, &row).await?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Removes records older than `before_millis`, for half of the time until `deadline`. The regular rounds remove the rest.
    pub(super) async fn trim_early(
        &self,
        leader: &Leader,
        partitions: Vec<PartitionRow>,
        before_millis: u64,
        deadline: Instant,
    ) -> Result<StreamAnswer, Refusal> {
        let end = Instant::now() + deadline.saturating_duration_since(Instant::now()) / 2;
        let mut trims = self.trims.lock().await;
        for partition in &partitions {
            let horizon = trims.entry(partition.partition_id).or_default();
            *horizon = before_millis.max(*horizon);
        }
        drop(trims);
        let mut removed_bytes = 0;
        for partition in &partitions {
            while let Some(batch) = self.trim(leader, partition).await? {
                removed_bytes += batch.size_bytes as u64;
                if Instant::now() >= end {
                    return Ok(StreamAnswer::Trimmed { removed_bytes, is_complete: false });
                }
            }
        }
        Ok(StreamAnswer::Trimmed { removed_bytes, is_complete: true })
    }

    /// Removes the next old records, and returns them. `None` if there are none.
    async fn trim(
        &self,
        leader: &Leader,
        partition: &PartitionRow,
    ) -> Result<Option<Batch>, Refusal> {
        let (id, mut trims) = (partition.partition_id, self.trims.lock().await);
        let horizon = self.removal_horizon_millis().max(trims.get(&id).copied().unwrap_or(0));
        let old = self.old_records(id, horizon)?;
        let Some(last) = old.positions.last() else {
            trims.remove(&id);
            return Ok(None);
        };
        let trimmed = EngineWrite {
            keyspace: Keyspace::Changes,
            key: trimmed_key(id.0).into(),
            value: Some(last.encode()),
        };
        let mut writes = removals(&stream_prefix(id.0), &old.positions);
        writes.push(trimmed);
        let changes = Changes::of_rows(writes, Vec::new());
        leader.log_own(partition, changes, Instant::now() + REQUEST_TIMEOUT).await?;
        Ok(Some(old))
    }

    /// Returns the next records that are older than `horizon_millis`.
    fn old_records(
        &self,
        partition_id: PartitionId,
        horizon_millis: u64,
    ) -> Result<Batch, Refusal> {
        let state = self.cluster.engine.snapshot();
        let log = PartitionLog::new(&*state, partition_id);
        let mut old = Batch::default();
        for entry in log.records(ChangePosition::default(), None, Direction::Forward) {
            let (position, value) = entry?;
            old.is_full =
                old.positions.len() == TRIMMED_AT_ONCE || old.size_bytes >= TRIMMED_BYTES_AT_ONCE;
            if old.is_full || Hlc(StreamRecord::decode(&value)?.hlc).millis() >= horizon_millis {
                break;
            }
            old.positions.push(position);
            old.size_bytes += value.len();
        }
        Ok(old)
    }

    /// Removes marks that are no longer needed, and ends a shard that has been open for long.
    async fn maintain_marks(
        &self,
        leader: &Leader,
        partition: &PartitionRow,
        row: &PartitionStateRow,
    ) -> Result<(), Refusal> {
        let partition_id = partition.partition_id;
        let (needless, roll) = {
            let state = self.cluster.engine.snapshot();
            let log = PartitionLog::new(&*state, partition_id);
            let marks = log.marks()?;
            let horizon = self.removal_horizon_millis();
            let stream = row.readers.stream.map(|stream| stream.enabled_millis);
            let open = stream.and_then(|enabled| {
                let newest = shards(&marks, enabled, horizon).pop()?;
                newest.end.is_none().then_some((enabled, newest))
            });
            let roll = match open {
                Some((enabled, shard)) if self.has_been_open_for_long(shard.start_millis) => {
                    // An empty shard stays open, so that a table at rest costs nothing.
                    let first = log.records(shard.start.next(), None, Direction::Forward).next();
                    first.transpose()?.map(|_| ShardMark {
                        stream_enabled_millis: enabled,
                        millis: self.cluster.now_millis(),
                        kind: MarkKind::Rolled,
                    })
                }
                _ => None,
            };
            (needless_marks(&marks, horizon), roll)
        };
        if needless.is_empty() && roll.is_none() {
            return Ok(());
        }
        let writes = removals(&mark_prefix(partition_id.0), &needless);
        let appends =
            roll.map(|mark| mark_append(partition_id, partition.epoch, mark)).into_iter().collect();
        let changes = Changes::of_rows(writes, appends);
        leader.log_own(partition, changes, Instant::now() + REQUEST_TIMEOUT).await
    }

    fn has_been_open_for_long(&self, start_millis: u64) -> bool {
        let open = self.cluster.now_millis().saturating_sub(start_millis);
        Duration::from_millis(open) >= self.upkeep.stream_shard
    }

    /// Returns the time before which stream records cannot be read any more.
    pub fn stream_horizon_millis(&self) -> u64 {
        let kept = u64::try_from(self.upkeep.stream_retention.as_millis()).unwrap_or(u64::MAX);
        self.cluster.retention_millis().saturating_sub(kept)
    }

    /// Returns the time before which stream records are removed. 0, which removes nothing, while the time is in doubt.
    pub fn removal_horizon_millis(&self) -> u64 {
        if self.cluster.may_delete_by_time() { self.stream_horizon_millis() } else { 0 }
    }
}

fn removals(prefix: &[u8], positions: &[ChangePosition]) -> Vec<EngineWrite> {
    positions
        .iter()
        .map(|position| EngineWrite {
            keyspace: Keyspace::Changes,
            key: key_at(prefix.to_vec(), *position).into(),
            value: None,
        })
        .collect()
}
