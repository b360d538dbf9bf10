//! A page of a Query or Scan.
//!
//! A page reads one partition after the other in hash order ([`evaluate`]). It ends at the end of the range, after `Limit`
//! evaluated items, before the item that would bring the evaluated bytes over 1 MB (but never before the first). It also ends
//! shortly before the request's deadline, so a slow page is short and does not fail.

mod evaluate;
mod routed;
mod source;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use stator_catalog::Table;
use stator_catalog::bounds::holders_of;
use stator_catalog::rows::PartitionRow;
use stator_core::routing::RouteError;
use stator_model::capacity::read_units;
use stator_model::error::{ApiError, Usage};
use stator_model::expression::{ConditionExpression, ProjectionExpression};
use stator_model::limits::PAGE_SIZE_BYTES_MAX;
use stator_model::value::{AttributeValue, Item};
use stator_replication::PartitionId;
use stator_table::keys::{KeyRange, beyond, common, hash_range};
use stator_throughput::hot_keys::{Access, is_any_enabled};
use tokio::time::Instant;

use self::evaluate::{PageBudget, TIME_SLICE};
use self::routed::RoutedPage;
pub use self::source::PageSource;
use super::Items;

/// A page is late when its request has only this much time left: for one more [`TIME_SLICE`], and the answer.
const LATE: Duration = Duration::from_secs(1);

/// A page that is late ends only after so many partitions, which is more than a small table has. Many programs read a small table
/// without looking at `LastEvaluatedKey`. During an election they should get all of it, or an error that their SDK retries.
const READ_BEFORE_ENDING_LATE: usize = 8;

/// After so many empty partitions in a row, a page asks several at once whether they have anything.
const EMPTY_BEFORE_PROBING: usize = 3;
const PROBED_AT_ONCE: usize = 32;

/// What a Query or Scan does with each item.
#[derive(Debug, Default)]
pub struct PageQuery {
    /// `FilterExpression`.
    pub filter: Option<ConditionExpression>,
    /// `ProjectionExpression`.
    pub projection: Option<ProjectionExpression>,
    /// Descending.
    pub backward: bool,
    /// `Select` is `COUNT`.
    pub count_only: bool,
    /// Strongly consistent.
    pub consistent: bool,
    /// Maximum number of items to evaluate.
    pub limit: Option<u32>,
    /// For a leader on another node.
    pub texts: PageTexts,
}

/// The expressions of a page as the client sent them.
#[derive(Debug, Default)]
pub struct PageTexts {
    /// `FilterExpression`.
    pub filter: Option<String>,
    /// `ProjectionExpression`.
    pub projection: Option<String>,
    /// `ExpressionAttributeNames`.
    pub names: Option<BTreeMap<String, String>>,
    /// `ExpressionAttributeValues`.
    pub values: Option<BTreeMap<String, AttributeValue>>,
}

/// The result of one Query or Scan request.
#[derive(Debug, Default)]
pub struct Page {
    /// Matching items as JSON objects separated by commas, without the brackets.
    pub items_json: Vec<u8>,
    /// Items that passed the filter.
    pub count: u32,
    /// Items evaluated.
    pub scanned_count: u32,
    /// Bytes evaluated: of items, or of entries of an index.
    pub scanned_size_bytes: u64,
    /// Read capacity units of items that were fetched for entries of a local index.
    pub fetched_units: f64,
    /// `LastEvaluatedKey`. `None` if nothing is left to read.
    pub last_key: Option<Item>,
    /// Read capacity units that have been charged for what was evaluated.
    charged_units: f64,
    /// Engine key of the last item evaluated.
    last_engine_key: Option<Bytes>,
    /// Bytes of fetched items, which count towards the size of the page.
    fetched_size_bytes: u64,
}

impl Page {
    /// Ends the page behind the last item that was evaluated.
    fn stop(&mut self, source: PageSource<'_>) -> Result<(), ApiError> {
        let damaged = || ApiError::internal("an item key in the store is damaged");
        let key_item = |last: &Bytes| source.key_item(last).ok_or_else(damaged);
        self.last_key = self.last_engine_key.as_ref().map(key_item).transpose()?;
        Ok(())
    }
}

impl Items {
    /// A page of the items in `range`, which all have `hash`.
    ///
    /// # Errors
    /// A throttling error, or a 500 at the deadline or if a stored item cannot be read.
    pub async fn query(
        &self,
        source: PageSource<'_>,
        hash: u64,
        range: KeyRange,
        query: &PageQuery,
        deadline: Instant,
    ) -> Result<Page, ApiError> {
        if let (None, Bound::Included(key) | Bound::Excluded(key)) = (source.index, &range.0) {
            self.throughput.activity.requested(key, Usage::Read);
        }
        let watched = is_any_enabled(source.table).then(|| range.clone());
        let page = self.page(source, (hash, hash), range, query, deadline).await;
        let access = match &page {
            Ok(page) => Some(Access::Read(page.charged_units + page.fetched_units)),
            Err(error) => error.is_throttled().then_some(Access::Throttled),
        };
        if let Some((range, access)) = watched.zip(access) {
            self.throughput.hot_keys.count_query(
                source.table,
                source.index,
                (hash, &range),
                access,
            );
        }
        page
    }

    /// A page of the items with a hash in `hashes` (inclusive) that come after `start` (a hash and an engine key), in hash
    /// order.
    ///
    /// # Errors
    /// As [`Self::query`].
    pub async fn scan(
        &self,
        source: PageSource<'_>,
        hashes: (u64, u64),
        start: Option<(u64, Vec<u8>)>,
        query: &PageQuery,
        deadline: Instant,
    ) -> Result<Page, ApiError> {
        let (first, lower) = match start {
            Some((hash, key)) => (hash.max(hashes.0), Bound::Excluded(key)),
            None => (hashes.0, Bound::Unbounded),
        };
        let segment = hash_range(source.storage_id(), hashes.0, hashes.1);
        match common(&segment, &(lower, Bound::Unbounded)) {
            Some(range) => self.page(source, (first, hashes.1), range, query, deadline).await,
            None => Ok(Page::default()),
        }
    }

    /// A page of `range`, whose keys have `hashes`. If a partition ends meanwhile, it goes on with the successors.
    async fn page(
        &self,
        source: PageSource<'_>,
        hashes: (u64, u64),
        mut range: KeyRange,
        query: &PageQuery,
        deadline: Instant,
    ) -> Result<Page, ApiError> {
        let (mut page, mut newer) = (Page::default(), None::<Arc<Table>>);
        loop {
            let source = match &newer {
                Some(table) => source.in_table(table).ok_or_else(ApiError::not_found)?,
                None => source,
            };
            match self.fill_page(&mut page, source, hashes, &mut range, query, deadline).await {
                Ok(()) => {
                    self.count_activity(source, query, &page);
                    return Ok(page);
                }
                Err(RouteError::Api(error)) => return Err(error),
                Err(RouteError::Stale) => {
                    // A page does not go on with another table of the same name, whatever its key.
                    let gone = |error: ApiError| {
                        if error.http_status() < 500 { ApiError::not_found() } else { error }
                    };
                    newer = Some(self.cluster.renewed(source.table, deadline).await.map_err(gone)?);
                }
            }
        }
    }

    /// Adds one partition after the other. After an error, `range` is what is left to read.
    async fn fill_page(
        &self,
        page: &mut Page,
        source: PageSource<'_>,
        hashes: (u64, u64),
        range: &mut KeyRange,
        query: &PageQuery,
        deadline: Instant,
    ) -> Result<(), RouteError> {
        let all = holders_of(source.partitions(), hashes);
        let nth =
            |at: usize| all.get(if query.backward { all.len().checked_sub(at + 1)? } else { at });
        let (mut at, mut empty) = (0, 0);
        while let Some(partition) = nth(at) {
            at += 1;
            let Some(part) = source.part_in(partition, range) else { continue };
            let (before, asked) = (page.scanned_count, Instant::now());
            let stopped = self.add_to_page(page, source, partition, part, query, deadline).await?;
            let is_late = deadline.saturating_duration_since(Instant::now()) <= LATE;
            if stopped {
                // A partition does not say why it stopped. If the page was full, too, the next answer is empty and ends it.
                let may_have_capacity = asked.elapsed() >= TIME_SLICE
                    && page.scanned_count > before
                    && query.limit.is_none_or(|limit| page.scanned_count < limit);
                let Some(last) =
                    page.last_engine_key.as_ref().filter(|_| may_have_capacity && !is_late)
                else {
                    return Ok(page.stop(source)?);
                };
                let start = if query.backward { &mut range.1 } else { &mut range.0 };
                *start = Bound::Excluded(last.to_vec());
                at -= 1;
                continue;
            }
            if at == all.len() {
                break;
            }
            if is_late && at >= READ_BEFORE_ENDING_LATE && page.last_engine_key.is_some() {
                return Ok(page.stop(source)?);
            }
            let (lower, upper) = partition.range(source.storage_id());
            match query.backward {
                true => range.1 = beyond(lower),
                false => range.0 = beyond(upper),
            }
            empty = if page.scanned_count == before { empty + 1 } else { 0 };
            if empty >= EMPTY_BEFORE_PROBING {
                let ahead = (at..at + PROBED_AT_ONCE).map_while(nth).collect();
                at += self.empty_ahead(source, ahead, range, query.consistent, deadline).await?;
            }
        }
        Ok(())
    }

    /// How many of the first `partitions` have nothing in `range`. A page cannot end before its first item, so it asks them side by
    /// side: one after the other, the partitions of an emptied table could take all its time.
    async fn empty_ahead(
        &self,
        source: PageSource<'_>,
        partitions: Vec<&PartitionRow>,
        range: &KeyRange,
        consistent: bool,
        deadline: Instant,
    ) -> Result<usize, RouteError> {
        let query = &PageQuery { consistent, count_only: true, ..PageQuery::default() };
        let room = PageBudget { limit: 1, size_bytes: u32::MAX, first_always: true };
        let is_empty = |partition| async move {
            let Some(range) = source.part_in(partition, range) else { return Ok(true) };
            let probe = RoutedPage { items: self, query, source, partition, range, room };
            probe.read(deadline).await.map(|outcome| outcome.scanned_count == 0)
        };
        let probes: Vec<_> = partitions.into_iter().map(is_empty).collect();
        Ok(try_join_all(probes).await?.into_iter().take_while(|is_empty| *is_empty).count())
    }

    /// Adds the items of one partition. Returns whether it stopped before the end of `range`.
    async fn add_to_page(
        &self,
        page: &mut Page,
        source: PageSource<'_>,
        partition: &PartitionRow,
        range: KeyRange,
        query: &PageQuery,
        deadline: Instant,
    ) -> Result<bool, RouteError> {
        // A page that has begun is finished. It is charged all the same.
        if page.scanned_count == 0 {
            self.admit_page(source, partition.partition_id)?;
        }
        let size_max = u64::try_from(PAGE_SIZE_BYTES_MAX).unwrap_or(u64::MAX);
        let used = page.scanned_size_bytes + page.fetched_size_bytes;
        let left = size_max.saturating_sub(used);
        let room = PageBudget {
            limit: query.limit.unwrap_or(u32::MAX).saturating_sub(page.scanned_count),
            size_bytes: u32::try_from(left).unwrap_or(u32::MAX),
            first_always: page.scanned_count == 0,
        };
        let routed = RoutedPage { items: self, query, source, partition, range, room };
        let outcome = routed.read(deadline).await?;
        let size = page.scanned_size_bytes + u64::from(outcome.scanned_size_bytes);
        // The units of a page are rounded once, however many partitions it reads.
        let total = read_units(usize::try_from(size).unwrap_or(usize::MAX), query.consistent);
        let units = total - page.charged_units;
        page.charged_units = total;
        self.charge_page(source, partition.partition_id, units, outcome.fetched_units);
        if !outcome.items_json.is_empty() {
            if !page.items_json.is_empty() {
                page.items_json.push(b',');
            }
            page.items_json.extend_from_slice(&outcome.items_json);
        }
        page.count += outcome.count;
        page.scanned_count += outcome.scanned_count;
        page.scanned_size_bytes += u64::from(outcome.scanned_size_bytes);
        page.fetched_size_bytes += u64::from(outcome.fetched_size_bytes);
        page.fetched_units += outcome.fetched_units;
        // A page may end before the first item of a partition. Its last key is then from an earlier one.
        if let Some(last) = outcome.last_key {
            page.last_engine_key = Some(last);
        }
        Ok(outcome.stopped)
    }

    /// Counts what [`Self::charge_page`] does not show: the share that passed a filter, and the read of a local index.
    fn count_activity(&self, source: PageSource<'_>, query: &PageQuery, page: &Page) {
        let activity = &self.throughput.activity;
        if query.filter.is_some() {
            activity.filtered(source.storage_id(), page.scanned_count, page.count);
        }
        if source.index.is_some_and(|index| index.is_local) {
            activity.consumed(source.storage_id(), Usage::Read, 0.0);
        }
    }

    /// Whether there is capacity for a page. A global index has its own, and everything else draws on the table's.
    fn admit_page(&self, source: PageSource<'_>, partition: PartitionId) -> Result<(), ApiError> {
        match source.global_index() {
            Some(index) => {
                self.throughput.admit_index(source.table, &index.name, Usage::Read, partition)
            }
            None => self.throughput.admit(source.table, Usage::Read, partition),
        }
    }

    /// Charges a page, with the items that were fetched for it.
    fn charge_page(
        &self,
        source: PageSource<'_>,
        partition: PartitionId,
        units: f64,
        fetched_units: f64,
    ) {
        let table = source.table;
        match source.global_index() {
            Some(index) => {
                self.throughput.charge_index(table, &index.name, Usage::Read, partition, units)
            }
            None => self.throughput.charge(table, Usage::Read, partition, units + fetched_units),
        }
    }
}
