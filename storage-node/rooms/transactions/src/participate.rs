//! What the leader of a group does for a transaction: lock its items, and carry out the decision. Another group coordinates
//! the transaction, or this one.
//!
//! Both messages may come any number of times. A repeated preparation is recognised by its request id. A repeated decision
//! finds no locks of its attempt and has nothing left to do.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_catalog::message::Refusal;
use stator_catalog::message::transactions::{
    ActionMessage, Attempt, FinishMessage, Outcome, PrepareMessage, Prepared,
};
use stator_engine::Keyspace;
use stator_group::LocalGroup;
use stator_group::changes::Changes;
use stator_group::latch::Latch;
use stator_group::leader::{Entry, Leader, LogTarget, Unconfirmed};
use stator_group::locks::{LockWait, Owner, WAIT_MAX};
use stator_group::transaction_rows::{LockRow, LockedChange, decode, lock_key, lock_write};
use stator_replication::{GroupId, PartitionId, RequestId};
use stator_table::Image;
use stator_types::Hlc;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_128;

use super::Transactions;
use super::decide::{Decided, Denial, ReadyAction, keys_of, payer_of};

/// Bytes of changes in one command. The next change begins another command. A message to another node holds 32 MiB, and one
/// item with all its index entries and images is at most some 10 MiB.
pub(super) const COMMAND_SIZE_BYTES_MAX: usize = 8 << 20;

impl Transactions {
    /// Decides the actions of one group and locks their items.
    pub(super) async fn prepare_as_leader(
        &self,
        message: &PrepareMessage,
        deadline: Instant,
    ) -> Result<Prepared, Refusal> {
        let local = self.cluster.local_group(message.group)?;
        let ready = self.ready_actions(&message.actions, deadline).await?;
        let prepare = pin!(self.prepare_in_turn(&local, message, &ready, deadline));
        local.in_turn(payer_of(&ready)?, deadline, prepare).await
    }

    async fn prepare_in_turn(
        &self,
        local: &Arc<LocalGroup>,
        message: &PrepareMessage,
        ready: &[ReadyAction],
        deadline: Instant,
    ) -> Result<Prepared, Refusal> {
        let wait_millis = message.actions.iter().map(ActionMessage::wait_millis).min();
        let wait = Duration::from_millis(wait_millis.unwrap_or(0).into()).min(WAIT_MAX);
        let (keys, wait) = (keys_of(ready), LockWait::Until(Instant::now() + wait));
        let owner =
            Some(Owner { record: message.attempt.record, coordinator: message.coordinator });
        let latches = local.lead()?.latch_unlocked(&keys, owner, wait, deadline).await?;
        let leader = local.lead()?;
        let request_id = prepare_id(message.attempt, message.group);
        if let Some(first) = leader.repeated(request_id)? {
            return Ok(first);
        }
        let asker = (message.attempt, message.coordinator);
        let (decided, grant) = match self.decide_actions(&leader, asker, ready, None)? {
            Ok(granted) => granted,
            Err(denial) => {
                drop(latches);
                return match leader.confirm(denial, deadline).await? {
                    Denial::Cancelled(reasons) => {
                        Ok(Prepared::Failed(reasons.into_iter().map(Into::into).collect()))
                    }
                    Denial::Refused(error) => Err(Refusal::api(&error)),
                };
            }
        };
        let hlc = local.replica.next_hlc();
        let prepared = Prepared::Locked {
            hlc: hlc.0,
            charges: decided.iter().map(|one| one.charge.clone()).collect(),
        };
        let guard = local.lock_guard(items_of(&decided), latches);
        let place = decided.first().map_or(LogTarget::GROUP, |one| one.led.place());
        let mut chunks = lock_chunks(&decided, message, hlc);
        let last = chunks.pop().unwrap_or_default();
        for chunk in chunks {
            let entry = Entry { hlc: Some(hlc), ..Entry::new_write(grant, place, chunk) };
            leader.log(entry, Unconfirmed::new(()), Arc::clone(&guard), deadline).await?;
        }
        // The last command is the one that is remembered, because only then everything is locked.
        let entry = Entry {
            request_id: Some(request_id),
            hlc: Some(hlc),
            ..Entry::new_write(grant, place, last)
        };
        leader.log(entry, Unconfirmed::new(prepared), guard, deadline).await
    }

    /// Carries out the decision about an attempt in one group.
    pub(super) async fn finish_as_leader(
        &self,
        message: FinishMessage,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let local = self.cluster.local_group(message.group)?;
        let leader = local.lead()?;
        let held = leader.locks(|holder| holder.attempt == message.attempt)?;
        if held.is_empty() {
            // A leader that was deposed without noticing would not know of the locks either.
            return leader.confirm(Unconfirmed::new(()), deadline).await;
        }
        let latches = local.latch_all(held.iter().map(|(key, _)| &**key), deadline).await?;
        let mut locked = Vec::new();
        for (key, holder) in held {
            let row = self.lock_row(holder.partition_id, &key)?;
            // Somebody else may have carried it out while this request waited for the latches.
            if let Some(row) = row.filter(|row| row.attempt == message.attempt) {
                locked.push((key, row));
            }
        }
        let hlc = match message.outcome {
            Outcome::Committed { hlc } => Some(Hlc(hlc)),
            Outcome::Aborted => None,
            Outcome::Pending => return Err(Refusal::NotExecuted),
        };
        let count = locked.len();
        locked.retain(|(_, row)| hlc.is_none() || !self.waits_for_key(row));
        let is_all = locked.len() == count;
        self.finish_locked(&leader, locked, hlc, latches, deadline).await?;
        if is_all { Ok(()) } else { Err(Refusal::NotExecuted) }
    }

    /// Whether the lock's change cannot be written because its table's key is inaccessible.
    /// Such a lock stays. It must not keep the items of other tables locked.
    fn waits_for_key(&self, row: &LockRow) -> bool {
        let (catalog, id) = (&self.cluster.catalog, row.route.storage_id);
        row.change != LockedChange::Nothing
            && catalog.table_key(id).is_err()
            && catalog
                .table(&row.table)
                .is_some_and(|table| table.storage_id() == id && table.is_active())
    }

    /// Frees locks, and with a `commit` timestamp writes the changes that they stand for.
    async fn finish_locked(
        &self,
        leader: &Leader,
        locked: Vec<(Bytes, LockRow)>,
        commit: Option<Hlc>,
        latches: Vec<Latch>,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let items = locked.iter().map(|(key, row)| (row.route.partition_id, key.clone()));
        let guard = leader.local.lock_guard(items, latches);
        if let Some(hlc) = commit {
            leader.local.replica.observe_hlc(hlc);
        }
        let place = locked.last().map_or(LogTarget::GROUP, |(_, row)| row.route.into());
        let mut chunk = Changes::default();
        let mut chunks = Vec::new();
        for (key, row) in locked {
            if let Some(hlc) = commit
                && let Some(decided) = self.locked_change(leader, &key, &row, deadline).await?
            {
                let changes = self.changes(&*self.cluster.engine, &[decided], hlc)?;
                if !chunk.is_empty()
                    && chunk.size_bytes() + changes.size_bytes() > COMMAND_SIZE_BYTES_MAX
                {
                    chunks.push(std::mem::take(&mut chunk));
                }
                chunk.extend(changes);
            }
            chunk.add_row(lock_write(row.route.partition_id, &key, None));
        }
        chunks.push(chunk);
        for chunk in chunks.into_iter().filter(|chunk| !chunk.is_empty()) {
            // The items have the commit's timestamp. The entry has a new one, because a participant may carry out a decision
            // long after it was taken, and the log's times must not run back by more than a minute
            // (`storage-node/replication/src/state/remembered.rs`).
            let entry = Entry::maintenance(place, chunk);
            leader.log(entry, Unconfirmed::new(()), Arc::clone(&guard), deadline).await?;
        }
        Ok(())
    }

    /// The change that a lock stands for, for the readers that its partition has now. `None` if it changes nothing, or if
    /// the table is being deleted.
    async fn locked_change(
        &self,
        leader: &Leader,
        key: &Bytes,
        row: &LockRow,
        deadline: Instant,
    ) -> Result<Option<Decided>, Refusal> {
        if row.change == LockedChange::Nothing {
            return Ok(None);
        }
        let (table, partition) =
            match self.cluster.resolve_route(&row.table, row.route, deadline).await {
                Ok(found) => found,
                Err(Refusal::StaleRoute) => return Ok(None),
                Err(refusal) => return Err(refusal),
            };
        let checked = match leader.check(&partition) {
            Err(Refusal::StaleRoute) => return Ok(None),
            checked => checked?,
        };
        let led = checked.with_readers(&self.cluster.catalog, &table)?;
        Ok(Some(Decided {
            key: key.clone(),
            old: led.item(&*self.cluster.engine, key)?,
            change: match &row.change {
                LockedChange::Put(item) => {
                    LockedChange::Put(led.key.open(Image::Locked(row.hlc, key), item.clone())?)
                }
                other => other.clone(),
            },
            led,
            charge: Default::default(),
            growth: None,
            footprint: Default::default(),
        }))
    }

    fn lock_row(&self, partition_id: PartitionId, key: &[u8]) -> Result<Option<LockRow>, Refusal> {
        let value = self.cluster.engine.get(Keyspace::System, &lock_key(partition_id, key))?;
        Ok(value.map(|value| decode(&value)).transpose()?)
    }
}

/// Partition and key of each item.
fn items_of(decided: &[Decided]) -> impl Iterator<Item = (PartitionId, Bytes)> {
    decided.iter().map(|one| (one.led.partition().partition_id, one.key.clone()))
}

/// The writes that lock the items, in pieces of bounded size.
fn lock_chunks(decided: &[Decided], message: &PrepareMessage, hlc: Hlc) -> Vec<Changes> {
    let mut chunks = Vec::new();
    // The first command opens all partitions. A snapshot would not hold a lock in an unknown one.
    let mut chunk = Changes::default();
    decided.iter().for_each(|one| chunk.extend(one.led.opening()));
    for one in decided {
        let partition = one.led.partition();
        let row = LockRow {
            attempt: message.attempt,
            coordinator: message.coordinator,
            hlc: hlc.0,
            table: one.led.table.row.name.clone(),
            route: one.led.table.route(partition),
            change: match &one.change {
                LockedChange::Put(item) => LockedChange::Put(
                    one.led.key.seal(Image::Locked(hlc.0, &one.key), item.clone()),
                ),
                other => other.clone(),
            },
        };
        chunk.add_row(lock_write(partition.partition_id, &one.key, Some(&row)));
        if chunk.size_bytes() > COMMAND_SIZE_BYTES_MAX {
            chunks.push(std::mem::take(&mut chunk));
        }
    }
    chunks.push(chunk);
    chunks
}

/// The request id of a preparation. It is the same for every repetition of the message.
fn prepare_id(attempt: Attempt, group: GroupId) -> RequestId {
    let mut bytes = b"prepare".to_vec();
    bytes.extend_from_slice(&attempt.record.to_be_bytes());
    bytes.extend_from_slice(&attempt.term.to_be_bytes());
    bytes.extend_from_slice(&attempt.number.to_be_bytes());
    bytes.extend_from_slice(&group.0.to_be_bytes());
    RequestId(xxh3_128(&bytes))
}
