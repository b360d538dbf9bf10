//! Moves the ids of recent requests with their items, so that an SDK's retry counts once in the new
//! group too (ADR 0090).
//!
//! The leader of the sources sends the ids after the items, and the rest during the hand-over. The
//! target logs each id as an entry that writes nothing.

use bytes::Bytes;
use stator_catalog::message::Refusal;
use stator_catalog::message::reshape::{ReshapeAnswer, ReshapeAsk, ReshapeName};
use stator_catalog::rows::PartitionRow;
use stator_group::faults::{self, Fault};
use stator_group::leader::Leader;
use stator_group::migration::Migration;
use stator_group::stage::Stage;
use stator_replication::RequestId;
use tokio::time::Instant;

use super::{Reshape, Reshaper};

/// The bytes of one batch in the target's log, and those of one request in it.
const BATCH_SIZE_BYTES: usize = 128 << 10;
const REQUEST_SIZE_BYTES: usize = 128;

impl Reshaper {
    /// Sends the next requests of the sources to the target. Returns whether none is left.
    pub(super) async fn send_requests(
        &self,
        reshape: &Reshape,
        target: &PartitionRow,
        migration: &mut Migration,
        deadline: Instant,
    ) -> Result<bool, Refusal> {
        let row = &reshape.row;
        let count_max = self.cluster.batch_bytes(BATCH_SIZE_BYTES) / REQUEST_SIZE_BYTES;
        let local = self.cluster.local_group(row.source_group())?;
        let from = migration.requests_from;
        let batch = local.replica.requests_of(row.storage_id, &row.sources, from, count_max);
        // An older leader would refuse the message, and the move would wait for its upgrade.
        let is_skipped = batch.requests.is_empty()
            || self.cluster.has_older_leader(target.group_id, deadline).await
            || faults::has(Fault::RequestsNotMoved);
        if !is_skipped {
            let ask = ReshapeAsk::Remember(reshape.name(), batch.requests);
            self.ask_group(target.group_id, ask, deadline).await?;
        }
        migration.requests_from = batch.next_index;
        Ok(batch.is_complete)
    }

    /// Logs requests of the sources, as the leader of the target's group.
    pub(super) async fn remember_in_target(
        &self,
        leader: &Leader,
        name: &ReshapeName,
        requests: &[(RequestId, Bytes)],
        deadline: Instant,
    ) -> Result<ReshapeAnswer, Refusal> {
        let reshape = self.find_reshape(name, deadline).await?;
        let (_, stage, _latch) = self.latched_target(leader, &reshape, deadline).await?;
        // A target that serves has all requests. Its own writes must not meet a late batch.
        if matches!(stage, None | Some(Stage::Filling { .. })) {
            let grant = self.cluster.grant_space_for_requests(leader.local.replica.id())?;
            leader.remember(requests, grant, deadline).await?;
        }
        Ok(ReshapeAnswer::Done)
    }
}
