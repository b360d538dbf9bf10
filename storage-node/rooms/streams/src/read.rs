//! Reading shards and records of a stream on the leaders of its partitions.
//!
//! Even a deposed leader has applied a prefix of the committed log, so its answers are never wrong and at most old. Only the
//! answer that a stream has ended needs more than a prefix: either the log has a mark, or the leader is confirmed first.

use std::collections::BTreeMap;

use stator_catalog::message::{
    Refusal, ShardOutcome, StreamAnswer, StreamAsk, StreamMessage, StreamPage, StreamPlace,
};
use stator_catalog::rows::PartitionRow;
use stator_core::routing::deadline_in;
use stator_group::state::partitions_of;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::{GroupId, PartitionId};
use stator_table::TableKey;
use stator_table::change_log::ChangePosition;
use tokio::task::yield_now;
use tokio::time::Instant;

use super::view::{PartitionLog, SLICE_RECORDS, ShardsView, no_such_shard};
use super::{StreamSource, Streams};

impl Streams {
    /// The shards of a stream by partition, oldest first in each.
    ///
    /// # Errors
    /// A 500 if a partition has no leader before the deadline.
    #[boxed]
    pub async fn stream_shards(
        &self,
        source: &StreamSource,
        deadline: Instant,
    ) -> Result<Vec<(PartitionId, Vec<ShardOutcome>)>, ApiError> {
        let horizon = self.stream_horizon_millis();
        let former = source.former.iter().filter(|former| former.has_records_after(horizon));
        let former = former.map(|former| (&former.partition, true));
        let present = source.partitions.iter().map(|partition| (partition, source.is_closed()));
        let mut by_group: BTreeMap<(GroupId, bool), Vec<PartitionId>> = BTreeMap::new();
        for (partition, closed) in
            present.chain(former).filter(|(row, _)| !source.ended_before(row.partition_id))
        {
            by_group.entry((partition.group_id, closed)).or_default().push(partition.partition_id);
        }
        let messages: Vec<StreamMessage> = by_group
            .into_iter()
            .map(|((group_id, closed), ids)| StreamMessage {
                closed,
                ..message(source, group_id, ids, StreamAsk::Shards)
            })
            .collect();
        let routed = messages.iter().map(|message| self.cluster.route(message, deadline));
        let answers = futures::future::try_join_all(routed).await?;
        let mut all = Vec::new();
        for answer in answers {
            match answer {
                StreamAnswer::Shards(shards) => all.extend(shards),
                _ => return Err(unexpected()),
            }
        }
        Ok(all)
    }

    /// The position from which to read a shard.
    ///
    /// # Errors
    /// The errors of GetShardIterator: no such shard, or trimmed data.
    #[boxed]
    pub async fn stream_place(
        &self,
        source: &StreamSource,
        shard: (u64, u64),
        place: StreamPlace,
        deadline: Instant,
    ) -> Result<ChangePosition, ApiError> {
        let (start_millis, partition_id) = shard;
        let ask = StreamAsk::Place { start_millis, place };
        match self.ask_partition(source, PartitionId(partition_id), ask, deadline).await? {
            StreamAnswer::Place(position) => Ok(position),
            _ => Err(unexpected()),
        }
    }

    /// Records of a shard from `from` on. With `since_millis`, older records are skipped.
    ///
    /// # Errors
    /// The errors of GetRecords: no such shard, or trimmed data.
    #[boxed]
    pub async fn stream_records(
        &self,
        source: &StreamSource,
        shard: (u64, u64),
        from: ChangePosition,
        since_millis: Option<u64>,
        limit: u32,
        deadline: Instant,
    ) -> Result<StreamPage, ApiError> {
        let (start_millis, partition_id) = shard;
        let ask = StreamAsk::Records { start_millis, from, since_millis, limit };
        match self.ask_partition(source, PartitionId(partition_id), ask, deadline).await? {
            StreamAnswer::Page(page) => {
                let mut records = Vec::with_capacity(page.records.len());
                for slice in page.records.chunks(SLICE_RECORDS) {
                    if !records.is_empty() {
                        yield_now().await;
                    }
                    let open = |key: &TableKey| {
                        let opened = slice.iter().map(|(position, bytes)| {
                            let record = key.open_stream_record(bytes)?;
                            Ok((
                                *position,
                                if key.encrypts() { record.encode() } else { bytes.clone() },
                            ))
                        });
                        opened.collect::<Result<Vec<_>, _>>()
                    };
                    records.extend(self.cluster.decrypt(source.storage_id, deadline, open).await?);
                }
                Ok(StreamPage { records, ..page })
            }
            _ => Err(unexpected()),
        }
    }

    async fn ask_partition(
        &self,
        source: &StreamSource,
        partition_id: PartitionId,
        ask: StreamAsk,
        deadline: Instant,
    ) -> Result<StreamAnswer, ApiError> {
        let find = |source: &StreamSource| {
            let is_it = |partition: &&PartitionRow| partition.partition_id == partition_id;
            let former = source.former.iter().map(|former| &former.partition).find(is_it);
            let partition = source.partitions.iter().find(is_it).or(former)?;
            let message = message(source, partition.group_id, vec![partition_id], ask.clone());
            Some(StreamMessage { closed: message.closed || former.is_some(), ..message })
        };
        let mut message = find(source);
        if message.is_none() {
            // Another node may have told the client of a successor.
            self.cluster.barrier(deadline).await?;
            message = self.stream(&source.table_name, &source.label()).as_ref().and_then(find);
        }
        Ok(self.cluster.route(&message.ok_or_else(no_such_shard)?, deadline).await?)
    }

    /// Answers as the leader of the group.
    pub(crate) async fn stream_as_leader(
        &self,
        message: &StreamMessage,
        deadline: Instant,
    ) -> Result<StreamAnswer, Refusal> {
        let local = self.cluster.local_group(message.group_id)?;
        if message.closed {
            local.replica.read_index(deadline).await?;
        }
        let leader = local.lead()?;
        let state = self.cluster.engine.snapshot();
        let horizon_millis = self.stream_horizon_millis();
        let view = |partition_id| ShardsView {
            log: PartitionLog::new(&*state, partition_id),
            enabled_millis: message.enabled_millis,
            closed: message.closed,
            horizon_millis,
        };
        let first = message.partitions.first().copied().unwrap_or_default();
        match &message.ask {
            StreamAsk::Shards => message
                .partitions
                .iter()
                .map(|id| Ok((*id, view(*id).outcomes()?)))
                .collect::<Result<_, Refusal>>()
                .map(StreamAnswer::Shards),
            StreamAsk::Place { start_millis, place } => {
                view(first).place(*start_millis, *place).map(StreamAnswer::Place)
            }
            StreamAsk::Records { start_millis, from, since_millis, limit } => view(first)
                .page(*start_millis, *from, *since_millis, *limit)
                .await
                .map(StreamAnswer::Page),
            StreamAsk::Trim { before_millis } => {
                let mut rows = partitions_of(&*state, message.group_id)?;
                drop(state);
                rows.retain(|(id, _)| message.partitions.contains(id));
                let rows = rows.into_iter().map(|(id, row)| row.partition(message.group_id, id));
                self.trim_early(&leader, rows.collect(), *before_millis, deadline).await
            }
        }
    }

    /// Answers another node's router.
    #[boxed]
    pub async fn stream_for_router(&self, message: StreamMessage) -> Result<StreamAnswer, Refusal> {
        let deadline = deadline_in(message.deadline_millis);
        self.stream_as_leader(&message, deadline).await
    }
}

pub(super) fn message(
    source: &StreamSource,
    group_id: GroupId,
    partitions: Vec<PartitionId>,
    ask: StreamAsk,
) -> StreamMessage {
    StreamMessage {
        group_id,
        partitions,
        enabled_millis: source.row.enabled_millis,
        closed: source.is_closed(),
        ask,
        deadline_millis: 0,
    }
}

pub(super) fn unexpected() -> ApiError {
    ApiError::internal("another node sent an unexpected type of answer")
}
