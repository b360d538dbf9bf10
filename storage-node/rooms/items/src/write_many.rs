//! The writes of a batch. Those for one other node travel in one message, from format level 4 on (ADR 0056).
//!
//! Each write keeps its own request id and outcome. Only the first attempt is shared: a write that it leaves without a result goes
//! on alone, under the same id.

use std::collections::BTreeMap;

use futures::future::{join, join_all};
use stator_catalog::life::Need;
use stator_catalog::message::{DataAnswer, DataRequest, Refusal, WriteMessage, Written};
use stator_core::routing::finality::{EarlierAttempts, NamedCall, WriteError};
use stator_core::routing::{Routed, deadline_in};
use stator_engine::prefetch_items;
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_model::error::{ApiError, Usage};
use stator_model::value::item_size_bytes;
use stator_replication::{GroupId, NodeId};
use stator_table::WriteAction;
use tokio::time::Instant;

use super::Items;
use super::write::ItemWrite;
use super::write_router::{Acknowledged, RoutedWrite, acknowledge};

/// The most bytes of items in one message. Larger items gain nothing from sharing one, and would hold up a slow link.
const MESSAGE_SIZE_BYTES_MAX: usize = 64 << 10;

/// A result, and the place of its write in the batch.
type Placed = (usize, Result<Written, WriteError>);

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
        call: Option<NamedCall>,
        writes: &[&ItemWrite],
        deadline: Instant,
    ) -> Vec<Result<Acknowledged, WriteError>> {
        let may_share = self.cluster.format_level() >= FormatLevel::SHARED_ENTRIES;
        let (mut by_node, mut alone) = (BTreeMap::<NodeId, Together<'_>>::new(), Vec::new());
        for (place, write) in writes.iter().copied().enumerate() {
            let Some((node, routed)) =
                may_share.then(|| self.for_other_node(call, write)).flatten()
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
        let earlier = EarlierAttempts::of(call);
        let shared = join_all(
            shared.map(|(node, together)| self.forward(node, together, earlier, deadline)),
        );
        let alone = async {
            self.prefetch(alone.iter().map(|(_, write)| (&*write.table, &write.key)), Usage::Write);
            let writes = alone
                .into_iter()
                .map(async |(place, write)| (place, self.write_for(call, write, deadline).await));
            join_all(writes).await
        };
        let (shared, mut results) = join(shared, alone).await;
        let acknowledged =
            |(place, result): Placed| (place, result.and_then(|it| acknowledge(call, it)));
        results.extend(shared.into_iter().flatten().map(acknowledged));
        results.sort_unstable_by_key(|(place, _)| *place);
        results.into_iter().map(|(_, result)| result).collect()
    }

    /// Carries out the writes that another node's router has sent together.
    #[boxed]
    pub async fn write_many_for_router(
        &self,
        messages: Vec<WriteMessage>,
    ) -> Vec<Result<Written, Refusal>> {
        // The router has given all of them one deadline.
        let deadline = deadline_in(messages.first().map_or(0, |first| first.deadline_millis));
        let resolved =
            join_all(messages.iter().map(|it| self.resolve_forwarded(it, deadline))).await;
        let keys = resolved.iter().flatten().map(|write| write.key.clone());
        prefetch_items(&*self.cluster.engine, keys.collect());
        let writes = messages.iter().zip(&resolved);
        join_all(writes.map(|(message, it)| self.write_forwarded(message, it, deadline))).await
    }

    /// Routes a write whose leader is known, and is another node.
    fn for_other_node<'a>(
        &'a self,
        call: Option<NamedCall>,
        write: &'a ItemWrite,
    ) -> Option<(NodeId, RoutedWrite<'a>)> {
        write.table.check_serves(Need::of_write(&write.operation)).ok()?;
        let group = write.table.partition_for(&write.key).ok()?.group_id;
        let node = self.cluster.other_leader(group)?;
        Some((node, self.routed(call, write).ok()?))
    }

    async fn forward(
        &self,
        node: NodeId,
        together: Together<'_>,
        earlier: EarlierAttempts,
        deadline: Instant,
    ) -> Vec<Placed> {
        let answers = self.cluster.ask_once(&together, node, deadline).await;
        let answers = answers.unwrap_or_else(|refusal| vec![Err(refusal); together.writes.len()]);
        let (mut results, mut again) = (Vec::with_capacity(answers.len()), Vec::new());
        let is_first = earlier == EarlierAttempts::None;
        for ((place, mut routed), answer) in together.writes.into_iter().zip(answers) {
            let earlier = match answer {
                Ok(written @ (Written::Changed(..) | Written::Repeated(_))) => {
                    results.push((place, Ok(written)));
                    continue;
                }
                Ok(written) if is_first => {
                    results.push((place, Ok(written)));
                    continue;
                }
                Err(Refusal::Api { status, body }) if is_first => {
                    let error = ApiError::from_json_body(status, &body);
                    results.push((place, Err(WriteError::Final(error))));
                    continue;
                }
                Err(Refusal::Unknown) => EarlierAttempts::Unanswered,
                // There is no answer yet, or it is not final.
                Ok(_) | Err(_) => earlier,
            };
            again.push(async move {
                (place, self.cluster.write_finally(&mut routed, earlier, deadline).await)
            });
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
    type Output = Vec<Result<Written, Refusal>>;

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
        let results = match answer {
            DataAnswer::WroteEach(results) => results,
            DataAnswer::EachWritten(results) => {
                results.into_iter().map(|result| result.map(Written::Unspecified)).collect()
            }
            _ => return None,
        };
        (results.len() == self.writes.len()).then_some(results)
    }
}
