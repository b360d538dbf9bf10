//! Compares all items with those of another Region, and fetches the pages that differ. A new replica is filled in the same way.
//!
//! The link reads a page of its own items and tombstones, and sends the page's digest. The source sends its page only if the
//! digests differ. A `Span` here is a range of positions, not a period of an archive.

use bytes::Bytes;
use futures::future::try_join_all;
use stator_catalog::life::Life;
use stator_catalog::rows::global::Span;
use stator_catalog::table::even_ranges;
use stator_group::faults;
use stator_group::faults::Fault;
use stator_table::replicated::VersionedItem;

use super::apply::Origin;
use super::link::{Interrupt, Link};
use super::proof::pruned;
use super::protocol::{Ask, ReplicaState, Reply};
use super::scan::{digest, is_before};

/// How many key ranges are compared concurrently.
const LANES: u32 = 4;

/// Returns the key ranges with which a comparison begins. Together they cover the table.
pub(super) fn whole_table() -> Vec<Span> {
    let position = |hash: u64| Bytes::copy_from_slice(&hash.to_be_bytes());
    even_ranges(LANES)
        .into_iter()
        .map(|(first, last)| Span {
            from: position(first),
            before: last.checked_add(1).map(position),
        })
        .collect()
}

impl Link {
    /// Compares the key ranges that the link's progress lists as uncompared. Returns when none is left.
    pub(super) async fn compare(&self, other: &ReplicaState) -> Result<(), Interrupt> {
        let spans = self.progress.lock().uncompared.clone();
        self.note(|health| health.is_comparing = !spans.is_empty());
        try_join_all(spans.into_iter().map(|span| self.compare_span(other, span))).await?;
        self.note(|health| health.is_comparing = false);
        self.advanced.notify_one();
        Ok(())
    }

    /// Compares one key range page by page, and shrinks it in the link's progress after each page.
    async fn compare_span(&self, other: &ReplicaState, mut span: Span) -> Result<(), Interrupt> {
        loop {
            let next = self
                .compare_page(other, &span)
                .await?
                .filter(|next| is_before(next, span.before.as_ref()));
            let uncompared = &mut self.progress.lock().uncompared;
            uncompared.retain(|held| *held != span);
            let Some(next) = next else { return Ok(()) };
            span.from = next;
            uncompared.push(span.clone());
        }
    }

    /// Compares the first page of `span`, and applies the source's items that win. Returns where the next page begins, or `None` at
    /// the end of the table.
    ///
    /// A rejoining replica also deletes the items that the source once had and no longer has.
    async fn compare_page(
        &self,
        other: &ReplicaState,
        span: &Span,
    ) -> Result<Option<Bytes>, Interrupt> {
        let own = self.room.scan(&self.table, span).await?;
        let page = Span { from: span.from.clone(), before: own.next.clone() };
        let mut answer =
            self.ask(other.digest, Ask::Compare { span: page, digest: digest(&own.items) }).await?;
        let next = match answer.reply {
            Reply::Equal => return Ok(own.next),
            Reply::Items { next } if is_before(&span.from, next.as_ref()) => next,
            reply => return Err(self.refused(reply)),
        };
        let (_, global) = self.current()?;
        let mut deletions = Vec::new();
        if global.life() == Life::Rejoining && !faults::has(Fault::NothingPruned) {
            let lacking = own.items.iter().filter(|item| {
                is_before(&item.position, next.as_ref()) && find(&answer.items, item).is_none()
            });
            deletions.extend(lacking.filter_map(|item| pruned(item, other, &global.region)));
        }
        let count = deletions.len();
        answer.items.retain(|item| item.beats(find(&own.items, item)));
        answer.items.extend(deletions);
        self.receive(answer.items, Origin::Comparison).await?;
        self.room.metrics.pruned(count);
        Ok(next)
    }
}

/// Returns the entry of the sorted `page` that has the position of `item`.
pub(super) fn find<'a>(
    page: &'a [VersionedItem],
    item: &VersionedItem,
) -> Option<&'a VersionedItem> {
    page.get(page.binary_search_by(|held| held.position.cmp(&item.position)).ok()?)
}
