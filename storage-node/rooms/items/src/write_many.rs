//! The writes of a batch. Those for one other node travel in one message, from format level 4 on (ADR 0056).
//!
//! Each write keeps its own request id and outcome. Only the first attempt is shared: a write that it leaves without a result goes
//! on alone, under the same id.

use std::collections::BTreeMap;

use futures::future::{join, join_all};
use stator_catalog::life::Need;
use stator_catalog::message::{DataAnswer, DataRequest, Refusal, WriteMessage, WriteOutcome};
use stator_core::routing::Routed;
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_model::value::item_size_bytes;
use stator_replication::{GroupId, NodeId};
use stator_table::WriteAction;
use tokio::time::Instant;

use super::Items;
use super::write::{ItemWrite, RoutedWrite};

/// The most bytes of items in one message. Larger items gain nothing from sharing one, and would hold up a slow link.
const MESSAGE_SIZE_BYTES_MAX: usize = 64 << 10;

/// A result, and the place of its write in the batch.
type Placed = (usize, Result<WriteOutcome, ApiError>);

/// The writes for one node.
#[derive(Default)]
struct Together<'a> {
    writes: Vec<(usize, RoutedWrite<'a>)>,
    size_bytes: usize,
}

impl Items {
    /// Writes several items, each by itself, and returns the results in their order. No item may occur twice.
    ///
    /// # Cancel safety
    /// As [`Items::write`].
    #[boxed]
    pub async fn write_many(
        &self,
        writes: &[&ItemWrite],
        deadline: Instant,
    ) -> Vec<Result<WriteOutcome, ApiError>> {
        if let Err(error) = self.await_disks(writes.iter().copied(), deadline).await {
            return writes.iter().map(|_| Err(error.clone())).collect();
        }
        let may_share = self.cluster.format_level() >= FormatLevel::SHARED_ENTRIES;
        let (mut by_node, mut alone) = (BTreeMap::<NodeId, Together<'_>>::new(), Vec::new());
        for (place, write) in writes.iter().copied().enumerate() {
            let Some((node, routed)) = may_share.then(|| self.for_other_node(write)).flatten()
            else {
                alone.push((place, write));
                continue;
            };
            let (together, size_bytes) = (by_node.entry(node).or_default(), size_bytes(write));
            if together.size_bytes + size_bytes > MESSAGE_SIZE_BYTES_MAX {
                alone.push((place, write));
            } else {
                together.size_bytes += size_bytes;
                together.writes.push((place, routed));
            }
        }
        let shared = by_node.into_iter().filter(|(_, together)| !together.writes.is_empty());
        let shared =
            join_all(shared.map(|(node, together)| self.forward(node, together, deadline)));
        let alone = alone
            .into_iter()
            .map(async |(place, write)| (place, self.write(write, deadline).await));
        let (shared, mut results) = join(shared, join_all(alone)).await;
        for (place, result) in shared.into_iter().flatten() {
            if let Some((write, outcome)) = writes.get(place).zip(result.as_ref().ok()) {
                self.charge_disks(write, outcome.units);
            }
            results.push((place, result));
        }
        results.sort_unstable_by_key(|(place, _)| *place);
        results.into_iter().map(|(_, result)| result).collect()
    }

    /// Carries out the writes that another node's router has sent together.
    #[boxed]
    pub async fn write_many_for_router(
        &self,
        messages: Vec<WriteMessage>,
    ) -> Vec<Result<WriteOutcome, Refusal>> {
        join_all(messages.into_iter().map(|message| self.write_for_router(message))).await
    }

    /// Routes a write whose leader is known, and is another node.
    fn for_other_node<'a>(&'a self, write: &'a ItemWrite) -> Option<(NodeId, RoutedWrite<'a>)> {
        write.table.check_serves(Need::of_write(&write.operation)).ok()?;
        let group = write.table.partition_for(&write.key).ok()?.group_id;
        let node = self.cluster.other_leader(group)?;
        Some((node, self.routed(write, write.table.clone(), self.cluster.request_id()).ok()?))
    }

    async fn forward(
        &self,
        node: NodeId,
        together: Together<'_>,
        deadline: Instant,
    ) -> Vec<Placed> {
        let answers = self.cluster.ask_once(&together, node, deadline).await;
        let answers = answers.unwrap_or_else(|refusal| vec![Err(refusal); together.writes.len()]);
        let (mut results, mut again) = (Vec::with_capacity(answers.len()), Vec::new());
        for ((place, routed), answer) in together.writes.into_iter().zip(answers) {
            match answer {
                Ok(outcome) => results.push((place, Ok(outcome))),
                Err(Refusal::Api { status, body }) => {
                    results.push((place, Err(ApiError::from_json_body(status, &body))))
                }
                Err(refusal) => again.push(async move {
                    (place, self.write_routed(routed, refusal == Refusal::Unknown, deadline).await)
                }),
            }
        }
        results.extend(join_all(again).await);
        results
    }
}

fn size_bytes(write: &ItemWrite) -> usize {
    match &write.operation.action {
        WriteAction::Put(item) => item_size_bytes(item),
        WriteAction::Update { .. } | WriteAction::Delete => 0,
    }
}

impl Routed for Together<'_> {
    type Output = Vec<Result<WriteOutcome, Refusal>>;

    /// A silent node loses all its groups at about the same time, so the router watches only the first.
    fn group(&self) -> GroupId {
        self.writes.first().map_or(GroupId::META, |(_, write)| write.group())
    }

    fn request(&self, deadline_millis: u32) -> DataRequest {
        DataRequest::Writes(
            self.writes.iter().map(|(_, write)| write.message(deadline_millis)).collect(),
        )
    }

    fn output(&self, answer: DataAnswer) -> Option<Self::Output> {
        match answer {
            DataAnswer::EachWritten(results) if results.len() == self.writes.len() => Some(results),
            _ => None,
        }
    }
}
