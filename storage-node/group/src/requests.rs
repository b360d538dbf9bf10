//! What a leader does with the ids of requests: it looks them up, makes answers final, and takes
//! over the ids of a partition that moves (ADR 0090).

use std::ops::RangeInclusive;

use bytes::Bytes;
use futures::future::try_join_all;
use stator_catalog::message::finality::{Finality, FinalizeMessage};
use stator_catalog::message::{Refusal, WriteOutcome};
use stator_catalog::rows::PartitionRow;
use stator_kit::task::boxed;
use stator_replication::RequestId;
use stator_table::keys::StorageId;
use tokio::time::Instant;

use super::changes::Changes;
use super::guard::Known;
use super::leader::{Entry, Leader, LogTarget, Unconfirmed};
use super::outcome::{Outcome, REFUSED};
use super::replica::Replica;
use super::space::SpaceGrant;

/// The bits of a [`located`] id that stay random.
const RANDOM_BITS: u32 = 88;

/// What a group remembers of an earlier attempt of a write.
#[derive(Debug, PartialEq)]
pub enum Earlier {
    /// It has succeeded. `None` if this node no longer has the outcome, which was large.
    Succeeded(Option<WriteOutcome>),
    /// It was refused, and no attempt may take effect any more.
    Refused,
}

/// Requests of some partitions that took effect within the last two minutes.
#[derive(Debug)]
pub struct RequestBatch {
    /// Each id with its outcome.
    pub requests: Vec<(RequestId, Bytes)>,
    /// The log index at which the next batch begins.
    pub next_index: u64,
    /// Whether no applied entry is left.
    pub is_complete: bool,
}

/// Returns `id` with the table and the partition hash of its item in its high bits.
///
/// So a move can find the requests of a partition among those of its group, whatever splits and
/// merges lie between.
pub fn located(id: RequestId, table: StorageId, hash: u64) -> RequestId {
    let random = id.0 & ((1 << RANDOM_BITS) - 1);
    RequestId(location(table, hash) << RANDOM_BITS | random)
}

/// Returns the key whose latch stands for a request that has no single item, such as a transaction.
pub fn latch_key(id: RequestId) -> [u8; 16] {
    id.0.to_be_bytes()
}

/// Returns the low 16 bits of the storage id, followed by the high 24 bits of the hash.
fn location(table: StorageId, hash: u64) -> u128 {
    u128::from((table.0 & 0xffff) << 24 | hash >> 40)
}

impl Replica {
    /// Whether this replica has applied an entry of the request, and still remembers that.
    pub fn remembers(&self, request_id: RequestId) -> bool {
        self.handle.remembered(request_id).is_some()
    }

    /// Whether the group is idle, and needs an entry with the present time to forget old requests.
    pub fn awaits_time(&self) -> bool {
        self.handle.awaits_time()
    }

    /// Returns about `count_max` of the [`located`] requests of `partitions`, from the log index
    /// `from` on. A few requests of other partitions may be among them.
    pub fn requests_of(
        &self,
        table: StorageId,
        partitions: &[PartitionRow],
        from: u64,
        count_max: usize,
    ) -> RequestBatch {
        let locations: Vec<RangeInclusive<u128>> = partitions
            .iter()
            .map(|row| location(table, row.first_hash)..=location(table, row.last_hash))
            .collect();
        let is_wanted =
            |id: RequestId| locations.iter().any(|range| range.contains(&(id.0 >> RANDOM_BITS)));
        let recent = self.handle.recent_requests(from, count_max, is_wanted);
        let with_outcome = |id| Some((id, self.handle.remembered_in_row(id)?));
        RequestBatch {
            requests: recent.ids.into_iter().filter_map(with_outcome).collect(),
            next_index: recent.next_index,
            is_complete: recent.is_complete,
        }
    }
}

impl Leader {
    /// Returns what has become of an earlier attempt. Conclusive under the latch of the item.
    ///
    /// # Errors
    /// [`Refusal::Unknown`] if the outcome cannot be read.
    pub fn earlier(&self, request_id: RequestId) -> Result<Option<Earlier>, Refusal> {
        let Some(outcome) = self.repeated::<Bytes>(request_id)? else { return Ok(None) };
        Ok(Some(if outcome == REFUSED {
            Earlier::Refused
        } else if outcome.is_empty() {
            Earlier::Succeeded(None)
        } else {
            Earlier::Succeeded(Some(WriteOutcome::recall(&outcome)?))
        }))
    }

    /// Logs an answer under the id of its request, unless the group remembers that id.
    /// `latch` is the one that the request's own attempts take. `grant` counts only for a new entry.
    ///
    /// # Errors
    /// As [`Leader::log`].
    #[boxed]
    pub async fn finalize(
        &self,
        message: &FinalizeMessage,
        latch: Box<dyn Send>,
        grant: Result<SpaceGrant, Refusal>,
        deadline: Instant,
    ) -> Result<Finality, Refusal> {
        let finality = |remembered: Bytes| match remembered == message.outcome {
            true => Finality::Final,
            false => Finality::Superseded,
        };
        if let Some(remembered) = self.repeated(message.request_id)? {
            return Ok(finality(remembered));
        }
        if let Some((partition_id, _)) = &message.item {
            self.check_fence(*partition_id)?;
            match self.known(*partition_id)? {
                // A successor has got its requests already, and an SDK's earlier attempt can still reach it.
                Known::Ended(_) | Known::Retired => return Ok(Finality::Superseded),
                Known::New | Known::Open { .. } => {}
            }
        }
        let outcome = Unconfirmed::new(message.outcome.clone());
        let entry = remembering(grant?, message.request_id);
        self.log(entry, outcome, latch, deadline).await.map(finality)
    }

    /// Logs that these requests took effect in another group, each with its outcome.
    ///
    /// # Errors
    /// As [`Leader::log`].
    #[boxed]
    pub async fn remember(
        &self,
        requests: &[(RequestId, Bytes)],
        grant: SpaceGrant,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let new = requests.iter().filter(|(id, _)| !self.local.replica.remembers(*id));
        let logged = new.map(|(id, outcome)| {
            self.log(remembering(grant, *id), Unconfirmed::new(outcome.clone()), (), deadline)
        });
        try_join_all(logged).await.map(drop)
    }
}

/// Returns an entry that writes nothing, and makes the group remember `request_id`.
fn remembering(grant: SpaceGrant, request_id: RequestId) -> Entry {
    Entry {
        request_id: Some(request_id),
        ..Entry::new_write(grant, LogTarget::GROUP, Changes::default())
    }
}
