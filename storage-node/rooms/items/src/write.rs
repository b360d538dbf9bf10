//! Writing one item: PutItem, UpdateItem and DeleteItem, and each write of a batch.
//!
//! The router finds the item's partition and sends the write to the leader of its group
//! (`write_router.rs`). The leader does, in this order:
//!
//! 1. It waits for its table's turn at the log. Then it takes the item's latch, so that nobody else writes the item meanwhile.
//! 2. It looks whether the group has answered the same request before.
//! 3. It decides ([`super::decide`]): may the write happen, and what does it change?
//! 4. It logs the change and hands the latch to the log, which frees it when the outcome is settled. If nothing changes, it
//!    frees the latch and confirms its leadership instead.
//! 5. It answers.
//!
//! Writes that have to wait for the latch, or for the lock of a transaction, take steps 2 to 4 together (`write_round.rs`).

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::message::{Refusal, WriteMessage, WriteOutcome, Written};
use stator_catalog::rows::PartitionRow;
use stator_core::routing::deadline_in;
use stator_group::LocalGroup;
use stator_group::leader::round::{Proof, Round};
use stator_group::leader::{Entry, Leader, Unconfirmed};
use stator_group::log_queue::Payer;
use stator_group::outcome::refused_before;
use stator_group::requests::Earlier;
use stator_model::error::{ApiError, Usage};
use stator_model::key::PrimaryKey;
use stator_model::value::AttributeValue;
use stator_replication::RequestId;
use stator_table::keys::StorageId;
use stator_table::{Image, ReturnValues, WriteOperation};
use stator_throughput::hot_keys::Access;
use tokio::time::Instant;

use super::Items;
use super::decide::{Allowed, Asker, Refused, Verdict, Why, decide};
use super::write_message::from_message;
pub use super::write_router::Acknowledged;

/// A write of one item, parsed, validated, and checked against the table's schema.
#[derive(Debug)]
pub struct ItemWrite {
    /// The table against whose schema the write was checked.
    pub table: Arc<Table>,
    /// The primary key of the item.
    pub key: PrimaryKey,
    /// The put, update or deletion, with its condition.
    pub operation: WriteOperation,
    /// For a leader on another node.
    pub texts: WriteTexts,
}

/// The expressions of a write as the client sent them.
#[derive(Debug, Default)]
pub struct WriteTexts {
    /// `ConditionExpression`.
    pub condition: Option<String>,
    /// `UpdateExpression`.
    pub update: Option<String>,
    /// `ExpressionAttributeNames`.
    pub names: Option<BTreeMap<String, String>>,
    /// `ExpressionAttributeValues`.
    pub values: Option<BTreeMap<String, AttributeValue>>,
}

/// A write as the leader of the item's group gets it.
pub(super) struct LedWrite<'a> {
    pub(super) table: &'a Arc<Table>,
    pub(super) partition: &'a PartitionRow,
    /// Engine key of the item.
    pub(super) key: Bytes,
    pub(super) request_id: RequestId,
    pub(super) operation: &'a WriteOperation,
}

/// A write of another node's router, resolved in this node's catalog.
pub(super) struct ForwardedWrite {
    table: Arc<Table>,
    partition: PartitionRow,
    /// Engine key of the item.
    pub(super) key: Bytes,
    operation: WriteOperation,
}

/// What the leader has made of a write, under its item's latch.
pub(super) enum Evaluation {
    /// An earlier attempt has succeeded. See [`Earlier::Succeeded`].
    Repeated(Option<WriteOutcome>),
    Unchanged(Unchanged),
    /// The change to log, and the outcome as the group will remember it.
    Changed(Entry, Unconfirmed<WriteOutcome>),
}

/// The answer to a write that is refused or changes nothing.
pub(super) struct Unchanged {
    answer: Unconfirmed<Result<WriteOutcome, ApiError>>,
    /// The write units that the table pays once the answer is confirmed.
    units: f64,
}

/// Returns the timestamp that the item gets by the change in `entry`.
pub(super) fn version_of(entry: &Entry) -> u64 {
    entry.hlc.expect("the decision has given the change a timestamp").0
}

impl Items {
    /// A write that another node's router sent here.
    pub async fn write_for_router(&self, message: WriteMessage) -> Result<Written, Refusal> {
        let deadline = deadline_in(message.deadline_millis);
        let resolved = self.resolve_forwarded(&message, deadline).await;
        self.write_forwarded(&message, &resolved, deadline).await
    }

    pub(super) async fn resolve_forwarded(
        &self,
        message: &WriteMessage,
        deadline: Instant,
    ) -> Result<ForwardedWrite, Refusal> {
        let (table, partition) =
            self.cluster.resolve_route(&message.table, message.route, deadline).await?;
        let (key, operation) =
            from_message(&table, message).map_err(|error| Refusal::api(&error))?;
        let key = Bytes::from(table.stored_key(&partition, &key));
        Ok(ForwardedWrite { table, partition, key, operation })
    }

    pub(super) async fn write_forwarded(
        &self,
        message: &WriteMessage,
        resolved: &Result<ForwardedWrite, Refusal>,
        deadline: Instant,
    ) -> Result<Written, Refusal> {
        let ForwardedWrite { table, partition, key, operation } = match resolved {
            Ok(write) => write,
            Err(Refusal::StaleRoute) => return self.deduplicated_outcome(message, deadline).await,
            Err(refusal) => return Err(refusal.clone()),
        };
        let request_id = message.request_id;
        let write = LedWrite { table, partition, key: key.clone(), request_id, operation };
        self.write_as_leader(write, deadline).await
    }

    /// Returns the remembered outcome of a write to a partition that is gone, or [`Refusal::StaleRoute`] if there is none.
    /// The write may be a retry of one that took effect there. Another group would not know that.
    async fn deduplicated_outcome(
        &self,
        message: &WriteMessage,
        deadline: Instant,
    ) -> Result<Written, Refusal> {
        let local = self.cluster.local_group(message.route.group_id)?;
        local.replica.read_index(deadline).await?;
        let Some(Earlier::Succeeded(first)) = local.lead()?.earlier(message.request_id)? else {
            return Err(Refusal::StaleRoute);
        };
        self.repeated(message.route.storage_id, message.request_id, message.return_values, first)
    }

    /// Returns the answer to a write whose earlier attempt has succeeded with the outcome `first`.
    /// A write that asks for no attributes does not need that outcome.
    pub(super) fn repeated(
        &self,
        table: StorageId,
        request_id: RequestId,
        asked: ReturnValues,
        first: Option<WriteOutcome>,
    ) -> Result<Written, Refusal> {
        Ok(Written::Repeated(match first {
            // A cache may have asked for attributes in the first attempt.
            first if asked == ReturnValues::None => {
                Some(WriteOutcome { attributes: None, ..first.unwrap_or_default() })
            }
            Some(first) => Some(self.opened(table, request_id, first)?),
            None => None,
        }))
    }

    /// Decrypts an outcome that the group remembers. The write has taken effect, so no failure may claim otherwise.
    pub(super) fn opened(
        &self,
        table: StorageId,
        request_id: RequestId,
        outcome: WriteOutcome,
    ) -> Result<WriteOutcome, Refusal> {
        let Some(attributes) = outcome.attributes else { return Ok(outcome) };
        let key = self.cluster.catalog.table_key(table).unwrap_or_default();
        let attributes =
            key.open(Image::Outcome(request_id.0), attributes).map_err(|_| Refusal::Unknown)?;
        Ok(WriteOutcome { attributes: Some(attributes), ..outcome })
    }

    /// Carries out a write as the leader of the item's group, in the steps that the module's comment lists.
    pub(super) async fn write_as_leader(
        &self,
        write: LedWrite<'_>,
        deadline: Instant,
    ) -> Result<Written, Refusal> {
        let local = self.cluster.local_group(write.partition.group_id)?;
        self.cluster.await_pace([(&**write.table, write.partition)], deadline).await;
        self.await_collection(write.table, write.partition, &write.key, deadline).await?;
        let payer = Payer::Client(write.table.storage_id());
        local.in_turn(payer, deadline, pin!(self.write_in_turn(&local, &write, deadline))).await
    }

    async fn write_in_turn(
        &self,
        local: &Arc<LocalGroup>,
        write: &LedWrite<'_>,
        deadline: Instant,
    ) -> Result<Written, Refusal> {
        let latch = local.latches.try_lock(&write.key);
        let leader = local.lead()?;
        let is_unlocked = leader.holder(&write.key)?.is_none();
        let Some(latch) = latch.filter(|_| is_unlocked) else {
            return Box::pin(self.write_in_round(local, write, deadline)).await;
        };
        let table = write.table.storage_id();
        match self.evaluate(&leader, write, None)? {
            Evaluation::Repeated(first) => {
                self.repeated(table, write.request_id, write.operation.return_values, first)
            }
            Evaluation::Changed(entry, outcome) => {
                let version = version_of(&entry);
                let outcome = leader.log(entry, outcome, latch, deadline).await?;
                Ok(Written::Changed(self.opened(table, write.request_id, outcome)?, version))
            }
            Evaluation::Unchanged(unchanged) => {
                drop(latch);
                self.answer_unchanged(write, unchanged, leader.into(), deadline).await
            }
        }
    }

    /// Decides a write on the item as it is after `round`, and charges the table for a change. The caller holds the item's latch.
    pub(super) fn evaluate(
        &self,
        leader: &Leader,
        write: &LedWrite<'_>,
        round: Option<&Round<'_>>,
    ) -> Result<Evaluation, Refusal> {
        let &LedWrite { table, partition, ref key, request_id, operation } = write;
        // After a refusal that is final, the write is decided again only to find its error.
        let was_refused = match leader.earlier(request_id)? {
            Some(Earlier::Succeeded(first)) => return Ok(Evaluation::Repeated(first)),
            Some(Earlier::Refused) => true,
            None => false,
        };
        let known = self.known(leader, table, partition, key)?.after(round);
        let verdict = decide(Asker::Client, operation, key, &known)?;
        let Allowed { led, old, mutation, entry, units, index_units, attributes, .. } =
            match self.within_collection_limit(leader, verdict, round)? {
                Verdict::Allowed(_) if was_refused => return Err(Refusal::api(&refused_before())),
                Verdict::Allowed(allowed) => allowed,
                Verdict::Refused(Refused { why, error, units }) => {
                    if units > 0.0 {
                        self.throughput.hot_keys.count_item(table, key, Access::Written(units));
                    }
                    if why == Why::Locked {
                        self.cluster.metrics.conflicted(&table.row.name);
                    }
                    return Ok(Evaluation::Unchanged(Unchanged { answer: error.map(Err), units }));
                }
            };
        let partition_id = partition.partition_id;
        let size_bytes = entry.as_ref().map_or(0, |entry| entry.changes.size_bytes());
        self.throughput.traffic.wrote(partition_id, key, size_bytes);
        let images = (old.as_ref(), mutation.item());
        self.throughput.activity.requested(key, Usage::Write);
        self.throughput.activity.rewrote(table.storage_id(), images, units);
        self.throughput.hot_keys.count_write(&led.table, key, images, (units, &index_units));
        let Some(entry) = entry else {
            let answer =
                attributes.map(|attributes| Ok(WriteOutcome { attributes, units, index_units }));
            return Ok(Evaluation::Unchanged(Unchanged { answer, units }));
        };
        self.throughput.charge_write(&led.table, partition_id, units, &index_units);
        let outcome = attributes.map(|attributes| WriteOutcome {
            attributes: attributes.map(|item| led.key.seal(Image::Outcome(request_id.0), item)),
            units,
            index_units,
        });
        Ok(Evaluation::Changed(Entry { request_id: Some(request_id), ..entry }, outcome))
    }

    /// Turns an allowed write into a refusal if it takes its item collection beyond the limit, together with the writes of `round`.
    fn within_collection_limit<'a>(
        &self,
        leader: &Leader,
        verdict: Verdict<'a>,
        round: Option<&Round<'_>>,
    ) -> Result<Verdict<'a>, Refusal> {
        if let Verdict::Allowed(Allowed { led, entry: Some(entry), .. }) = &verdict
            && let Some(growth) = entry.changes.growths.first()
            && let Some(error) = {
                let all = round.into_iter().flat_map(|round| round.growths()).chain([growth]);
                self.check_collection(leader, &led.table, growth, all)?
            }
        {
            let error = Unconfirmed::new(error);
            return Ok(Verdict::Refused(Refused { why: Why::Item, error, units: 0.0 }));
        }
        Ok(verdict)
    }

    /// Confirms the answer to a write that changes nothing, and charges the table for it.
    pub(super) async fn answer_unchanged(
        &self,
        write: &LedWrite<'_>,
        Unchanged { answer, units }: Unchanged,
        proof: Proof,
        deadline: Instant,
    ) -> Result<Written, Refusal> {
        let answer = proof.confirm(answer, deadline).await?;
        if units > 0.0 {
            self.throughput.charge(write.table, Usage::Write, write.partition.partition_id, units);
        }
        answer.map(Written::Unchanged).map_err(|error| Refusal::api(&error))
    }
}
