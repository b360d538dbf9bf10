//! Spreads the incoming changes of a busy link over the nodes. Since format level 4 (ADR 0057).
//!
//! The link stays on the leader of the meta group, and makes every decision. But the nodes take turns as the *delegate* of a page. A delegate
//! fetches the page, keeps its items, and writes them when the link says so. After any failure the link does without delegates for a while.

use std::collections::BTreeMap;
use std::time::Duration;

use stator_catalog::Table;
use stator_catalog::message::global::{CarriedPage, CarryAsk, RegionCall};
use stator_catalog::message::{DataAnswer, DataRequest, Refusal};
use stator_core::routing::{REQUEST_TIMEOUT, millis_until};
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_replication::NodeId;
use stator_table::replicated::VersionedItem;
use tokio::time::{Instant, timeout};

use super::GlobalTables;
use super::apply::Origin;
use super::protocol::{Answer, Request, to_json};

/// A link uses delegates while its pages are at least this large. For smaller ones, the two messages cost more than the items.
const BUSY_BYTES_MIN: usize = 64 << 10;
/// How long a link does without delegates after one has failed.
const REST: Duration = Duration::from_secs(60);
/// A delegate drops a page that no link has asked for within this time.
const KEPT_FOR: Duration = Duration::from_secs(30);
/// The most bytes of items that a delegate keeps.
const KEPT_BYTES_MAX: usize = 32 << 20;

/// A page whose items a delegate keeps.
#[derive(Debug, Clone, Copy)]
pub(super) struct Delegated {
    node: NodeId,
    id: u128,
    pub(super) items: usize,
    pub(super) size_bytes: usize,
}

/// Whether a link uses delegates.
#[derive(Debug, Default, Clone, Copy, PartialEq)]
pub(super) enum Flow {
    #[default]
    Light,
    Busy,
    /// A delegate has failed at this time.
    Resting(Instant),
}

impl Flow {
    /// Notes the size of the last page.
    pub(super) fn note(&mut self, size_bytes: usize) {
        if !matches!(self, Self::Resting(since) if since.elapsed() < REST) {
            *self = if size_bytes >= BUSY_BYTES_MIN { Self::Busy } else { Self::Light };
        }
    }
}

/// The pages that this node keeps as a delegate, each with its time of arrival and its size.
#[derive(Default)]
pub(super) struct KeptPages(BTreeMap<u128, (Instant, usize, Vec<VersionedItem>)>);

impl GlobalTables {
    /// Draws the delegate of a page from the nodes that answer. `None` for this node.
    pub(super) fn draw_delegate(&self) -> Option<NodeId> {
        let others = Vec::from_iter(
            self.cluster.other_nodes().filter(|node| !self.cluster.reach.is_silent(*node)),
        );
        let drawn = usize::try_from(self.cluster.random.below(others.len() as u64 + 1)).ok()?;
        others
            .get(drawn)
            .copied()
            .filter(|_| self.cluster.format_level() >= FormatLevel::DELEGATION)
    }

    /// Has `node` send `request` to `region`, and returns the answer without its items.
    pub(super) async fn fetch_on(
        &self,
        node: NodeId,
        region: &str,
        request: &Request,
        within: Duration,
    ) -> Option<Answer> {
        let (id, deadline) = (self.cluster.random.next_u128(), Instant::now() + within);
        let call = RegionCall {
            region: region.to_owned(),
            request: to_json(request),
            deadline_millis: millis_until(deadline),
        };
        let answered = self
            .cluster
            .call(node, &DataRequest::Carry(CarryAsk::Fetch(id, call)), deadline + REQUEST_TIMEOUT)
            .await;
        let Ok(DataAnswer::Carried(CarriedPage { answer, items, size_bytes })) = answered else {
            return None;
        };
        let delegated = (items > 0).then_some(Delegated { node, id, items, size_bytes });
        Some(Answer { delegated, ..Answer::decode(&answer)? })
    }

    /// Has the delegate write its page into `table`. Returns whether it has written all items.
    pub(super) async fn apply_on(
        &self,
        Delegated { node, id, .. }: Delegated,
        table: &Table,
    ) -> bool {
        let request =
            DataRequest::Carry(CarryAsk::Apply(id, table.row.name.clone(), table.storage_id()));
        matches!(
            self.cluster.call(node, &request, Instant::now() + 2 * REQUEST_TIMEOUT).await,
            Ok(DataAnswer::Done)
        )
    }

    /// Fetches or writes a page, as its delegate.
    #[boxed]
    pub async fn serve_as_delegate(&self, ask: CarryAsk) -> Result<DataAnswer, Refusal> {
        let answer = match ask {
            CarryAsk::Fetch(id, call) => {
                self.fetch_and_keep(id, call).await.map(DataAnswer::Carried)
            }
            CarryAsk::Apply(id, name, storage_id) => {
                let table = self
                    .cluster
                    .catalog
                    .table(&name)
                    .filter(|table| table.storage_id() == storage_id);
                let (table, (.., items)) =
                    table.zip(self.kept_pages.lock().0.remove(&id)).ok_or(Refusal::NotExecuted)?;
                tracing::debug!(
                    table = name,
                    items = items.len(),
                    "carrying changes of another Region"
                );
                // Nothing cancels this when the link ends. So it gets no longer than the link's own last request would.
                let applied =
                    timeout(REQUEST_TIMEOUT, self.apply(&table, items, Origin::Log)).await;
                matches!(applied, Ok(Ok(()))).then_some(DataAnswer::Done)
            }
        };
        answer.ok_or(Refusal::Unknown)
    }

    async fn fetch_and_keep(&self, id: u128, call: RegionCall) -> Option<CarriedPage> {
        let mut answer = Answer::decode(&self.call_for_peer(call).await.ok()?)?;
        let (size_bytes, items) = (answer.size_bytes(), std::mem::take(&mut answer.items));
        let page = CarriedPage { answer: answer.encode(), items: items.len(), size_bytes };
        let KeptPages(kept) = &mut *self.kept_pages.lock();
        kept.retain(|_, (since, ..)| since.elapsed() < KEPT_FOR);
        if kept.values().map(|(_, bytes, _)| bytes).sum::<usize>() + size_bytes > KEPT_BYTES_MAX {
            return None;
        }
        if !items.is_empty() {
            kept.insert(id, (Instant::now(), size_bytes, items));
        }
        Some(page)
    }
}
