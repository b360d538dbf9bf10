//! Writing one item: PutItem, UpdateItem and DeleteItem, and each write of a batch.
//!
//! The router finds the item's partition and sends the write to the leader of its group. The leader does, in this order:
//!
//! 1. It takes the item's latch, so that nobody else writes the item meanwhile.
//! 2. It looks whether the group has answered the same request before.
//! 3. It decides ([`super::decide`]): may the write happen, and what does it change?
//! 4. It logs the change and hands the latch to the log, which frees it when the outcome is settled. If nothing changes, it
//!    frees the latch and confirms its leadership instead.
//! 5. It answers.
//!
//! Writes that have to wait for the latch take steps 2 to 4 together (`write_round.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::life::Need;
use stator_catalog::message::{DataAnswer, DataRequest, Refusal, WriteMessage, WriteOutcome};
use stator_catalog::rows::PartitionRow;
use stator_core::Cluster;
use stator_core::routing::{RouteError, Routed, deadline_in};
use stator_group::leader::round::{Proof, Round};
use stator_group::leader::{Entry, Leader, Unconfirmed};
use stator_model::error::{ApiError, Usage};
use stator_model::key::PrimaryKey;
use stator_model::value::AttributeValue;
use stator_replication::{GroupId, RequestId};
use stator_table::Image;
use stator_table::WriteOperation;
use stator_table::keys::StorageId;
use stator_throughput::hot_keys::Access;
use tokio::time::Instant;

use super::Items;
use super::decide::{Allowed, Asker, Refused, Verdict, Why, decide};
use super::write_message::{from_message, to_message};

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

/// A write on its way to the leader of the item's group.
pub(super) struct RoutedWrite<'a> {
    items: &'a Items,
    write: &'a ItemWrite,
    /// By the newest catalog that the router has seen.
    table: Arc<Table>,
    partition: PartitionRow,
    /// Identifies the write in all its attempts, so that it takes effect at most once.
    request_id: RequestId,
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

/// What the leader has made of a write, under its item's latch.
pub(super) enum Evaluation {
    /// The outcome that the group remembers from an earlier attempt.
    Repeated(WriteOutcome),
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

impl Unchanged {
    /// Returns about how large the item is that the write was evaluated on. A write unit is a kilobyte.
    #[expect(clippy::cast_possible_truncation, reason = "an item has at most 400 units")]
    pub(super) fn read_bytes(&self) -> usize {
        self.units as usize * 1_024
    }
}

impl Items {
    /// Writes one item.
    ///
    /// # Errors
    /// The caller's error, or a 500 at the deadline: the outcome is then unknown.
    ///
    /// # Cancel safety
    /// A write that reached the log runs to its end even if the future is dropped.
    pub async fn write(
        &self,
        write: &ItemWrite,
        deadline: Instant,
    ) -> Result<WriteOutcome, ApiError> {
        self.await_disks([write], deadline).await?;
        let routed = self
            .route_write(write, Arc::clone(&write.table), self.cluster.request_id(), deadline)
            .await?;
        let outcome = self.write_routed(routed, false, deadline).await?;
        self.charge_disks(write, outcome.units);
        Ok(outcome)
    }

    /// Sends a write until it has a result. `is_unknown` says whether an earlier attempt on this route may have been executed.
    pub(super) async fn write_routed(
        &self,
        mut routed: RoutedWrite<'_>,
        mut is_unknown: bool,
        deadline: Instant,
    ) -> Result<WriteOutcome, ApiError> {
        loop {
            match self.cluster.route_on(&routed, deadline, &mut is_unknown).await {
                Ok(outcome) => return Ok(outcome),
                Err(RouteError::Api(error)) => return Err(error),
                Err(RouteError::Stale) => {
                    let table = self.cluster.renewed(&routed.table, deadline).await?;
                    let (write, request_id) = (routed.write, routed.request_id);
                    let renewed = self.route_write(write, table, request_id, deadline).await?;
                    (routed.table, routed.partition, is_unknown) =
                        (renewed.table, renewed.partition, false);
                }
            }
        }
    }

    /// Finds the partition of a write, in a newer version of `table` if that one does not serve it.
    async fn route_write<'a>(
        &'a self,
        write: &'a ItemWrite,
        mut table: Arc<Table>,
        request_id: RequestId,
        deadline: Instant,
    ) -> Result<RoutedWrite<'a>, ApiError> {
        let need = Need::of_write(&write.operation);
        if table.check_serves(need).is_err() {
            table = self.cluster.reconsider(&table, need, deadline).await?;
        }
        self.routed(write, table, request_id)
    }

    pub(super) fn routed<'a>(
        &'a self,
        write: &'a ItemWrite,
        table: Arc<Table>,
        request_id: RequestId,
    ) -> Result<RoutedWrite<'a>, ApiError> {
        let partition = table.partition_for(&write.key)?.clone();
        Ok(RoutedWrite { items: self, write, table, partition, request_id })
    }

    /// A write that another node's router sent here.
    pub async fn write_for_router(&self, message: WriteMessage) -> Result<WriteOutcome, Refusal> {
        let deadline = deadline_in(message.deadline_millis);
        let (table, partition) =
            match self.cluster.resolve_route(&message.table, message.route, deadline).await {
                Err(Refusal::StaleRoute) => {
                    return self.deduplicated_outcome(&message, deadline).await;
                }
                resolved => resolved?,
            };
        let (key, operation) =
            from_message(&table, &message).map_err(|error| Refusal::api(&error))?;
        let write = LedWrite {
            table: &table,
            partition: &partition,
            key: Bytes::from(table.stored_key(&partition, &key)),
            request_id: message.request_id,
            operation: &operation,
        };
        self.write_as_leader(write, deadline).await
    }

    /// Returns the remembered outcome of a write to a partition that is gone, or [`Refusal::StaleRoute`] if there is none.
    /// The write may be a retry of one that took effect there. Another group would not know that.
    async fn deduplicated_outcome(
        &self,
        message: &WriteMessage,
        deadline: Instant,
    ) -> Result<WriteOutcome, Refusal> {
        let local = self.cluster.local_group(message.route.group_id)?;
        local.replica.read_index(deadline).await?;
        let first = local.lead()?.repeated(message.request_id)?.ok_or(Refusal::StaleRoute)?;
        self.opened(message.route.storage_id, message.request_id, first)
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
    async fn write_as_leader(
        &self,
        write: LedWrite<'_>,
        deadline: Instant,
    ) -> Result<WriteOutcome, Refusal> {
        let local = self.cluster.local_group(write.partition.group_id)?;
        self.await_collection(write.table, write.partition, &write.key, deadline).await?;
        let latch = match local.latches.try_lock(&write.key) {
            Some(latch) => latch,
            None if local.replica.shares_entries() => {
                return Box::pin(self.write_in_round(&local, &write, deadline)).await;
            }
            None => local.latch(&write.key, deadline).await?,
        };
        let leader = local.lead()?;
        let outcome = match self.evaluate(&leader, &write, None)? {
            Evaluation::Repeated(first) => first,
            Evaluation::Changed(entry, outcome) => {
                leader.log(entry, outcome, latch, deadline).await?
            }
            Evaluation::Unchanged(unchanged) => {
                drop(latch);
                return self.answer_unchanged(&write, unchanged, leader.into(), deadline).await;
            }
        };
        self.opened(write.table.storage_id(), write.request_id, outcome)
    }

    /// Decides a write on the item as it is after `round`, and charges the table for a change. The caller holds the item's latch.
    pub(super) fn evaluate(
        &self,
        leader: &Leader,
        write: &LedWrite<'_>,
        round: Option<&Round<'_>>,
    ) -> Result<Evaluation, Refusal> {
        let &LedWrite { table, partition, ref key, request_id, operation } = write;
        if let Some(first) = leader.repeated(request_id)? {
            return Ok(Evaluation::Repeated(first));
        }
        let known = self.known(leader, table, partition, key)?.after(round);
        let verdict = decide(Asker::Client, operation, key, &known)?;
        let Allowed { led, old, mutation, entry, units, index_units, attributes } =
            match self.within_collection_limit(leader, verdict, round)? {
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
    ) -> Result<WriteOutcome, Refusal> {
        let answer = proof.confirm(answer, deadline).await?;
        if units > 0.0 {
            self.throughput.charge(write.table, Usage::Write, write.partition.partition_id, units);
        }
        answer.map_err(|error| Refusal::api(&error))
    }
}

impl RoutedWrite<'_> {
    pub(super) fn message(&self, deadline_millis: u32) -> WriteMessage {
        let message = to_message(self.write, &self.table, &self.partition);
        WriteMessage { request_id: self.request_id, deadline_millis, ..message }
    }
}

impl Routed for RoutedWrite<'_> {
    type Output = WriteOutcome;

    fn group(&self) -> GroupId {
        self.partition.group_id
    }

    fn tables(&self) -> Vec<StorageId> {
        vec![self.table.storage_id()]
    }

    async fn local(&self, _: &Cluster, deadline: Instant) -> Result<WriteOutcome, Refusal> {
        let write = LedWrite {
            table: &self.table,
            partition: &self.partition,
            key: Bytes::from(self.table.stored_key(&self.partition, &self.write.key)),
            request_id: self.request_id,
            operation: &self.write.operation,
        };
        self.items.write_as_leader(write, deadline).await
    }

    fn request(&self, deadline_millis: u32) -> DataRequest {
        DataRequest::Write(self.message(deadline_millis))
    }

    fn output(&self, answer: DataAnswer) -> Option<WriteOutcome> {
        match answer {
            DataAnswer::Written(outcome) => Some(outcome),
            _ => None,
        }
    }
}
