//! Deciding the actions of one group, under the latches of all their items.

use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::message::Refusal;
use stator_catalog::message::transactions::{ActionMessage, Attempt, Charge};
use stator_catalog::rows::PartitionRow;
use stator_engine::prefetch_items;
use stator_group::changes::Changes;
use stator_group::collections::Growth;
use stator_group::leader::round::Round;
use stator_group::leader::{Leader, Unconfirmed};
use stator_group::log_queue::Payer;
use stator_group::partition::{DecidedChange, ItemRows, LedPartition};
use stator_group::space::{Footprint, SpaceGrant};
use stator_group::state::deletion_mark_of;
use stator_group::transaction_rows::LockedChange;
use stator_items::decide::{Asker, Refused, Verdict, Why, decide};
use stator_items::write_message::from_message;
use stator_model::error::{ApiError, CancellationReason, Usage};
use stator_model::value::Item;
use stator_replication::{Cause, GroupId};
use stator_table::codec::{attributes_to_bytes, decode_attributes};
use stator_table::evaluate::Mutation;
use stator_table::{StoredItem, WriteOperation};
use stator_types::Hlc;
use tokio::time::Instant;

use super::Transactions;

/// An action, parsed, with the partition of its item.
pub(super) struct ReadyAction {
    table: Arc<Table>,
    partition: PartitionRow,
    /// Engine key of the item.
    key: Bytes,
    operation: WriteOperation,
    check_only: bool,
}

/// An action that may happen.
pub(super) struct Decided {
    pub(super) led: LedPartition,
    /// Engine key of the item.
    pub(super) key: Bytes,
    pub(super) old: Option<StoredItem>,
    pub(super) change: LockedChange,
    pub(super) charge: Charge,
    /// Only if the table's item collections are limited.
    pub(super) growth: Option<Growth>,
    /// The disk space of the lock and of the change.
    pub(super) footprint: Footprint,
}

/// The actions of a group, and the grant of disk space for all of them.
type Granted = (Vec<Decided>, SpaceGrant);

/// Why the actions of a group may not happen.
#[derive(Debug)]
pub(super) enum Denial {
    /// The transaction is cancelled. There is a reason for each action.
    Cancelled(Vec<CancellationReason>),
    /// The request is refused as a whole.
    Refused(ApiError),
}

/// Returns who pays for a transaction's bytes in one group's log: the table of its first action there.
pub(super) fn payer_of(actions: &[ReadyAction]) -> Result<Payer, Refusal> {
    let first = actions.first().ok_or(Refusal::NotExecuted)?;
    Ok(Payer::Client(first.table.storage_id()))
}

impl Transactions {
    /// Parses the actions of a message.
    ///
    /// # Errors
    /// Routers validate before they send. The client gets any other mistake as if it was its own.
    pub(super) async fn ready_actions(
        &self,
        actions: &[ActionMessage],
        deadline: Instant,
    ) -> Result<Vec<ReadyAction>, Refusal> {
        let mut ready = Vec::with_capacity(actions.len());
        for ActionMessage { write, check_only } in actions {
            let (table, partition) =
                self.cluster.resolve_route(&write.table, write.route, deadline).await?;
            let (key, operation) =
                from_message(&table, write).map_err(|error| Refusal::api(&error))?;
            let key = Bytes::from(table.stored_key(&partition, &key));
            self.items.await_collection(&table, &partition, &key, deadline).await?;
            ready.push(ReadyAction { key, table, partition, operation, check_only: *check_only });
        }
        let writes = Vec::from_iter(ready.iter().map(|it| (&*it.table, &it.partition)));
        self.cluster.await_pace(writes, deadline).await;
        prefetch_items(&*self.cluster.engine, keys_of(&ready));
        Ok(ready)
    }

    /// Decides all actions on the items as they are after `round`. `attempt` comes with its coordinator. The caller holds the latches of the items.
    pub(super) fn decide_actions(
        &self,
        leader: &Leader,
        attempt: (Attempt, GroupId),
        actions: &[ReadyAction],
        round: Option<&Round<'_>>,
    ) -> Result<Result<Granted, Unconfirmed<Denial>>, Refusal> {
        let mut decided = Vec::with_capacity(actions.len());
        let mut reasons = Unconfirmed::new(Vec::with_capacity(actions.len()));
        for action in actions {
            let reason = match self.decide_action(leader, attempt, action, round)? {
                Ok(one) => {
                    decided.push(one);
                    Unconfirmed::new(CancellationReason::none())
                }
                Err(Refused { why: Why::Invalid, error, .. }) => {
                    return Ok(Err(error.map(Denial::Refused)));
                }
                Err(refused) => refused.error.map(CancellationReason::of),
            };
            reasons = reasons.zip(reason).map(|(mut reasons, reason)| {
                reasons.push(reason);
                reasons
            });
        }
        if decided.len() < actions.len() {
            return Ok(Err(reasons.map(Denial::Cancelled)));
        }
        if let Some(denial) = self.check_collections(leader, &decided, round)? {
            return Ok(Err(denial));
        }
        Ok(self.grant_space(&decided).map(|grant| (decided, grant)))
    }

    /// Asks for the disk space of all actions. A commit cannot be refused, so this includes it.
    fn grant_space(&self, decided: &[Decided]) -> Result<SpaceGrant, Unconfirmed<Denial>> {
        let writes = decided.iter().map(|it| (&it.led.table, it.led.partition(), it.footprint));
        let granted = self.cluster.grant_space_to_all(writes);
        granted
            .map_err(|refusal| Unconfirmed::new(Denial::Refused(self.cluster.space_error(refusal))))
    }

    /// Checks the limits of item collections. The actions count together, so a transaction may replace items of a full collection.
    fn check_collections(
        &self,
        leader: &Leader,
        decided: &[Decided],
        round: Option<&Round<'_>>,
    ) -> Result<Option<Unconfirmed<Denial>>, Refusal> {
        let mut errors = Vec::with_capacity(decided.len());
        for Decided { led, growth, .. } in decided {
            let own = decided.iter().filter_map(|one| one.growth.as_ref());
            let all = round.into_iter().flat_map(|round| round.growths()).chain(own);
            errors.push(match growth {
                Some(growth) => self.items.check_collection(leader, &led.table, growth, all)?,
                None => None,
            });
        }
        if errors.iter().all(Option::is_none) {
            return Ok(None);
        }
        let reasons = errors
            .into_iter()
            .map(|error| error.map_or_else(CancellationReason::none, CancellationReason::of));
        Ok(Some(Unconfirmed::new(Denial::Cancelled(reasons.collect()))))
    }

    fn decide_action(
        &self,
        leader: &Leader,
        attempt: (Attempt, GroupId),
        action: &ReadyAction,
        round: Option<&Round<'_>>,
    ) -> Result<Result<Decided, Refused>, Refusal> {
        let ReadyAction { table, partition, key, operation, check_only } = action;
        let known = self.items.known(leader, table, partition, key)?.after(round);
        let asker = Asker::Transaction { attempt, check_only: *check_only };
        let allowed = match decide(asker, operation, key, &known)? {
            Verdict::Allowed(allowed) => allowed,
            Verdict::Refused(refused) => {
                if refused.why == Why::Locked {
                    self.cluster.metrics.conflicted(&table.row.name);
                }
                return Ok(Err(refused));
            }
        };
        // Whatever becomes of the transaction: its work is done twice, now and when it is carried out.
        let (units, index_units) = (2.0 * allowed.units, allowed.index_units);
        self.throughput.charge_write(
            &allowed.led.table,
            partition.partition_id,
            units,
            &index_units,
        );
        let (table, images) = (&allowed.led.table, (allowed.old.as_ref(), allowed.mutation.item()));
        self.throughput.hot_keys.count_write(table, key, images, (units, &index_units));
        self.throughput.activity.requested(key, Usage::Write);
        self.throughput.activity.rewrote(table.storage_id(), images, allowed.units);
        let growth =
            if self.items.limits_collections_of(table) && allowed.mutation != Mutation::Nothing {
                Growth::of(&table.local_indexes, key, images, Hlc::ZERO)?
            } else {
                None
            };
        let old_size = table.item_rules().metered_stored_bytes(allowed.old.as_ref());
        let new_size = table.item_rules().metered_bytes(allowed.mutation.item());
        self.throughput.traffic.wrote(partition.partition_id, key, new_size);
        let size_bytes = u32::try_from(old_size.max(new_size)).unwrap_or(u32::MAX);
        Ok(Ok(Decided {
            led: allowed.led,
            key: key.clone(),
            old: allowed.old,
            change: match &allowed.mutation {
                Mutation::Nothing => LockedChange::Nothing,
                Mutation::Remove => LockedChange::Remove,
                Mutation::Put(item) => LockedChange::Put(attributes_to_bytes(item)),
            },
            charge: Charge { size_bytes, index_units },
            growth,
            footprint: allowed.footprint,
        }))
    }

    /// All that these actions write on top of `rows`, with one timestamp.
    pub(super) fn changes(
        &self,
        rows: &(impl ItemRows + ?Sized),
        decided: &[Decided],
        hlc: Hlc,
    ) -> Result<Changes, Refusal> {
        let state = self.cluster.engine.snapshot();
        let mut changes = Changes::default();
        for one in decided {
            let mut written = one.changes(rows, hlc)?;
            // The group has given out timestamps since the item was locked, and a deletion mark must not run backwards.
            if one.change == LockedChange::Remove {
                let partition_id = one.led.partition().partition_id;
                if deletion_mark_of(&*state, partition_id, &one.key)? >= hlc {
                    written.drop_deletion_mark();
                }
            }
            changes.extend(written);
        }
        Ok(changes)
    }
}

/// Returns the engine keys of the actions' items.
pub(super) fn keys_of(actions: &[ReadyAction]) -> Vec<Bytes> {
    actions.iter().map(|action| action.key.clone()).collect()
}

impl Decided {
    fn changes(&self, rows: &(impl ItemRows + ?Sized), hlc: Hlc) -> Result<Changes, Refusal> {
        let new: Option<Item> = match &self.change {
            LockedChange::Nothing => return Ok(self.led.opening()),
            LockedChange::Remove => None,
            LockedChange::Put(item) => Some(decode_attributes(item)?),
        };
        let written = self.led.item_writes(&DecidedChange {
            key: &self.key,
            old: self.old.as_ref(),
            new: new.as_ref(),
            hlc,
            cause: Cause::Client,
            in_transaction: true,
            tombstone: self.led.tombstone(rows, &self.key, self.old.as_ref())?,
            origin: None,
        })?;
        Ok(written.changes)
    }
}
