//! Reads the written keys from the log of one group.

use std::collections::BTreeMap;

use stator_catalog::message::feed::{Coverage, FeedMessage, FeedPage};
use stator_catalog::message::{DataAnswer, DataRequest, Refusal};
use stator_core::routing::{Routed, deadline_in};
use stator_engine::Keyspace;
use stator_group::LocalGroup;
use stator_group::faults::{self, Fault};
use stator_group::stage::{Stage, stage_of};
use stator_kit::task::boxed;
use stator_replication::{GroupId, PartitionId, Tail};
use stator_table::ItemHeader;
use stator_table::keys::{FIRST_EPOCH, storage_id_of};
use tokio::time::{Instant, timeout_at};

use crate::Feed;

/// The bytes of keys after which a page ends.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// A [`FeedMessage`] on its way to the leader of its group.
struct ToLeader(FeedMessage);

impl Feed {
    /// Returns a group's page, from this node's replica if that can confirm its leader. `None` if no replica answers in time.
    pub(crate) async fn read_group(
        &self,
        message: FeedMessage,
        deadline: Instant,
    ) -> Option<FeedPage> {
        let read = async {
            if let Some(local) = self.cluster.groups.get(message.group_id)
                && (faults::has(Fault::FeedNotConfirmed)
                    || local.replica.follower_read_index(deadline).await)
                && let Ok(page) = self.read_log(&local, &message, deadline).await
                // The leader may still have the entries that this replica lacks.
                && (page.coverage != Coverage::Restarted || message.after.is_none())
            {
                return Some(page);
            }
            self.cluster.route(&ToLeader(message), deadline).await.ok()
        };
        timeout_at(deadline, Box::pin(read)).await.ok().flatten()
    }

    /// Answers another node's poll, as the leader of the group.
    ///
    /// # Errors
    /// This node does not lead, or cannot read its log.
    #[boxed]
    pub async fn read_as_leader(&self, message: &FeedMessage) -> Result<FeedPage, Refusal> {
        let deadline = deadline_in(message.deadline_millis);
        let local = self.cluster.local_group(message.group_id)?;
        local.replica.read_index(deadline).await?;
        self.read_log(&local, message, deadline).await
    }

    /// Reads up to the entry that the replica has applied now. It stops early after half the time to `deadline`, so that a
    /// subscriber far behind still gets a page.
    async fn read_log(
        &self,
        local: &LocalGroup,
        message: &FeedMessage,
        deadline: Instant,
    ) -> Result<FeedPage, Refusal> {
        let (end, began) = (local.replica.tail_position(), Instant::now());
        let restarted = FeedPage { position: end, coverage: Coverage::Restarted, writes: vec![] };
        let Some(position) = message.after else { return Ok(restarted) };
        let mut page = FeedPage { position, coverage: Coverage::Partial, writes: Vec::new() };
        let (stop, mut bytes) = (began + deadline.saturating_duration_since(began) / 2, 0);
        loop {
            let tail = local.replica.tail(page.position).map_err(|error| {
                tracing::warn!(%error, group = %message.group_id, "the feed cannot read the log");
                Refusal::StorageFailed
            })?;
            let Some(tail) = tail else { return Ok(restarted) };
            let known = page.writes.len();
            self.add_writes(&mut page, &tail, message)?;
            bytes += page.writes.iter().skip(known).map(|(key, _)| key.len()).sum::<usize>();
            page.position = tail.position;
            if page.position.log_index >= end.log_index {
                return Ok(FeedPage { coverage: Coverage::Complete, ..page });
            }
            if bytes >= PAGE_BYTES_MAX || Instant::now() >= stop {
                return Ok(page);
            }
            tokio::task::yield_now().await;
        }
    }

    /// Adds the wanted writes of `tail` to `page`.
    fn add_writes(
        &self,
        page: &mut FeedPage,
        tail: &Tail,
        message: &FeedMessage,
    ) -> Result<(), Refusal> {
        let mut filling = BTreeMap::new();
        for command in &tail.commands {
            for write in command.writes.iter().filter(|write| write.keyspace == Keyspace::Items) {
                let owner = storage_id_of(&write.key).unwrap_or_default();
                if message.owners.binary_search(&owner.in_epoch(FIRST_EPOCH)).is_err() {
                    continue;
                }
                // Only a partition of a later epoch has migrated.
                if owner.epoch() != FIRST_EPOCH
                    && self.is_filling(message.group_id, command.partition, &mut filling)?
                {
                    continue;
                }
                let stored = write.value.as_deref().and_then(|value| ItemHeader::read(value).ok());
                let version = stored.map_or(command.hlc, |header| header.hlc);
                // A copy, because the key shares the memory of its whole entry.
                page.writes.push((bytes::Bytes::copy_from_slice(&write.key), version.0));
            }
        }
        Ok(())
    }

    /// Whether items still migrate to the partition. Its writes are then copies, and the feed has the originals.
    fn is_filling(
        &self,
        group: GroupId,
        partition: PartitionId,
        known: &mut BTreeMap<PartitionId, bool>,
    ) -> Result<bool, Refusal> {
        if let Some(is_filling) = known.get(&partition) {
            return Ok(*is_filling);
        }
        let stage = stage_of(&*self.cluster.engine.snapshot(), group, partition)?;
        let is_filling = matches!(stage, Some(Stage::Filling { .. }));
        known.insert(partition, is_filling);
        Ok(is_filling)
    }
}

impl Routed for ToLeader {
    type Output = FeedPage;

    fn group(&self) -> GroupId {
        self.0.group_id
    }

    fn is_read(&self) -> bool {
        true
    }

    fn request(&self, deadline_millis: u32) -> DataRequest {
        DataRequest::Feed(FeedMessage { deadline_millis, ..self.0.clone() })
    }

    fn output(&self, answer: DataAnswer) -> Option<FeedPage> {
        match answer {
            DataAnswer::Feed(page) => Some(page),
            _ => None,
        }
    }
}
