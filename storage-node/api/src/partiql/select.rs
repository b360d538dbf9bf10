//! `SELECT`: one page of a scan, or of one or more queries.

use std::cmp::Ordering;
use std::ops::Bound;

use stator_catalog::Table;
use stator_items::page::{Page, PageQuery, PageSource, PageTexts};
use stator_model::error::ApiError;
use stator_model::expression::{ExpressionKind, ProjectionExpression, SortCondition};
use stator_model::key::{KeySchema, partition_hash};
use stator_model::limits::PAGE_SIZE_BYTES_MAX;
use stator_model::operations::Operation;
use stator_model::partiql::{
    ExpressionTexts, KeyRead, NextToken, Select, SelectPlan, select_columns,
};
use stator_model::value::{AttributeValue, Item};
use stator_table::IndexDefinition;
use stator_table::codec_json::item_to_json;
use stator_table::keys::{KeyRange, partition_key_prefix, query_range};

use crate::call::Call;
use crate::consumed::Consumed;
use crate::page::consumed;
use crate::read_source;
use crate::read_source::Reading;

/// One page of a `SELECT`.
#[derive(Default)]
pub(crate) struct Selected {
    /// Items as JSON objects separated by commas. They do not have the shape of the columns yet: see [`shaped`].
    pub(crate) items_json: Vec<u8>,
    /// The place where the next page begins; absent at the end of the data.
    pub(crate) next: Option<NextToken>,
    pub(crate) consumed: Consumed,
}

const EVERYTHING: KeyRange = (Bound::Unbounded, Bound::Unbounded);

/// One query of the statement, ready to be run.
struct Range {
    partition_key: AttributeValue,
    hash: u64,
    range: KeyRange,
    /// Whether the range is the whole key of one item.
    is_item: bool,
    texts: ExpressionTexts,
}

/// Reads one page.
///
/// # Errors
/// A ValidationException for a statement that does not fit the table, or a 500 at the deadline.
pub(crate) async fn select(
    call: &Call<'_>,
    table: &Table,
    select: &Select,
    consistent: bool,
    limit: Option<u32>,
    token: Option<NextToken>,
) -> Result<Selected, ApiError> {
    let source = Source::of(table, select.index.as_deref(), consistent)?;
    let reader = Reader { call, source: &source, consistent, limit };
    let plan = match &source.schema {
        Some(schema) => select.plan(schema)?,
        None => SelectPlan::Scan(select.plan_scan()?),
    };
    match plan {
        SelectPlan::Scan(texts) => reader.scan(texts, token).await,
        SelectPlan::Queries { reads, instead, partition_descending, sort_descending } => {
            let ranges =
                disjoint_ranges(&source, reads, instead, partition_descending, sort_descending)?;
            reader.queries(ranges, sort_descending, token).await
        }
    }
}

/// The error for a `SELECT` of a batch or transaction that does not name one item. Overlapping conditions are reported first.
pub(crate) fn not_one_item(operation: Operation, table: &Table, select: &Select) -> ApiError {
    let source = Source { table, index: None, schema: Some(table.key_schema.clone()) };
    if select.index.is_none()
        && let Ok(SelectPlan::Queries { reads, instead, .. }) = select.plan(&table.key_schema)
        && let Err(overlap) = disjoint_ranges(&source, reads, instead, false, false)
    {
        return overlap;
    }
    ApiError::validation(format!(
        "Select statements within {} must specify the primary key in the where clause.",
        operation.as_str()
    ))
}

/// The ranges of a [`SelectPlan::Queries`], in the order of the answer.
fn disjoint_ranges(
    source: &Source<'_>,
    reads: Vec<KeyRead>,
    instead: Vec<KeyRead>,
    partition_descending: bool,
    sort_descending: bool,
) -> Result<Vec<Range>, ApiError> {
    let sorted = |reads: Vec<KeyRead>| {
        let mut ranges: Vec<_> = reads.into_iter().map(|read| Range::of(read, source)).collect();
        ranges.sort_by(|left, right| order(left, right, partition_descending, sort_descending));
        ranges
    };
    let ranges = sorted(reads);
    if !do_overlap(&ranges, sort_descending) {
        return Ok(ranges);
    }
    if instead.is_empty() {
        return Err(ApiError::validation(
            "Overlapping conditions with range keys are not supported in where clause",
        ));
    }
    Ok(sorted(instead))
}

/// The table or index that the statement reads.
struct Source<'a> {
    table: &'a Table,
    index: Option<&'a IndexDefinition>,
    /// The key that conditions can use. `None` for an index whose key has several HASH or RANGE attributes.
    schema: Option<KeySchema>,
}

impl<'a> Source<'a> {
    /// Returns the table or index that a `SELECT` reads, after checking that the index exists and allows the read.
    fn of(table: &'a Table, index: Option<&str>, consistent: bool) -> Result<Self, ApiError> {
        if index.is_some_and(|name| table.index(name).is_none()) {
            // The error of Query would name the index.
            return Err(ApiError::validation("The table does not have the specified index"));
        }
        let index = read_source::index(table, index, consistent, read_source::Reading::Scan)?;
        let schema = match index {
            Some(index) => index.single_key_schema(),
            None => Some(table.key_schema.clone()),
        };
        Ok(Self { table, index, schema })
    }

    /// The hash that finds the partition of a partition key, and the prefix of the engine keys of its items.
    fn prefix(&self, partition_key: &AttributeValue) -> (u64, Vec<u8>) {
        if let Some(index) = self.index {
            return index.key_prefix(std::slice::from_ref(partition_key), &[]);
        }
        let hash = partition_hash(partition_key);
        let storage_id = self.table.storage_id();
        (hash, partition_key_prefix(storage_id, hash, partition_key))
    }

    /// The place of the key in a token, which need not exist.
    fn start(&self, key: &Item) -> Result<(u64, Vec<u8>), ApiError> {
        read_source::start_of_scan(self.table, self.index, key)
    }

    /// Whether a read that has come to `key` has reached the inclusive bound `end`, so that no item can follow.
    fn is_at(&self, key: &Item, end: &Bound<Vec<u8>>, backward: bool) -> Result<bool, ApiError> {
        let (lower, upper) = query_range(&self.start(key)?.1, None);
        Ok(*end == if backward { lower } else { upper })
    }

    fn page_source(&self, reading: Reading, query: &PageQuery) -> Result<PageSource<'a>, ApiError> {
        read_source::source(
            self.table,
            self.index,
            reading,
            None,
            query.filter.as_ref(),
            query.projection.as_ref(),
        )
    }
}

/// Reads the pages of one statement from its table or index.
struct Reader<'a> {
    call: &'a Call<'a>,
    source: &'a Source<'a>,
    consistent: bool,
    limit: Option<u32>,
}

impl Reader<'_> {
    /// Scans one page of the whole table or index, from the key in `token` if there is one.
    async fn scan(
        &self,
        texts: ExpressionTexts,
        token: Option<NextToken>,
    ) -> Result<Selected, ApiError> {
        let query = self.page_query(texts, false, self.limit)?;
        let start =
            token.and_then(|token| token.key).map(|key| self.source.start(&key)).transpose()?;
        let source = self.source.page_source(Reading::Scan, &query)?;
        let deadline = self.call.deadline;
        let everywhere = (0, u64::MAX);
        let database = self.call.database;
        let page = database.items.scan(source, everywhere, start, &query, deadline).await?;
        let mut selected = Selected::default();
        self.add(&mut selected, &page, 0);
        Ok(selected)
    }

    /// Runs one query after the other until the page is full.
    async fn queries(
        &self,
        ranges: Vec<Range>,
        backward: bool,
        token: Option<NextToken>,
    ) -> Result<Selected, ApiError> {
        let first = token.as_ref().map_or(0, |token| token.read);
        let mut start = token.and_then(|token| token.key);
        let mut selected = Selected::default();
        let (mut left, mut size_bytes) = (self.limit, 0_u64);
        let size_max = u64::try_from(PAGE_SIZE_BYTES_MAX).unwrap_or(u64::MAX);
        let mut ranges = (0_u32..).zip(ranges).peekable();
        while let Some((at, mut range)) = ranges.next() {
            if at < first {
                continue;
            }
            if size_bytes >= size_max {
                selected.next = Some(NextToken { read: at, key: None });
                break;
            }
            if let Some(start) = start.take() {
                range.begin_after(&start, self.source, backward)?;
                // The page before has answered the only item of this range.
                if range.is_item {
                    continue;
                }
            }
            let is_last = ranges.peek().is_none();
            let end = if backward { &range.range.0 } else { &range.range.1 }.clone();
            let query = self.page_query(range.texts, backward, left)?;
            let source = self.source.page_source(Reading::Query, &query)?;
            let deadline = self.call.deadline;
            let database = self.call.database;
            let page =
                database.items.query(source, range.hash, range.range, &query, deadline).await?;
            size_bytes += page.scanned_size_bytes;
            left = left.map(|left| left.saturating_sub(page.scanned_count));
            self.add(&mut selected, &page, at);
            if is_last
                && let Some(key) = &page.last_key
                && (range.is_item || self.source.is_at(key, &end, backward)?)
            {
                selected.next = None;
            }
            if selected.next.is_some() {
                break;
            }
        }
        Ok(selected)
    }

    /// Appends the items and capacity of `page` to `selected`. The next token resumes read number `read` after the page's last key.
    fn add(&self, selected: &mut Selected, page: &Page, read: u32) {
        if !page.items_json.is_empty() {
            if !selected.items_json.is_empty() {
                selected.items_json.push(b',');
            }
            selected.items_json.extend_from_slice(&page.items_json);
        }
        let consumed = consumed(page, self.source.index, self.consistent);
        selected.consumed.add(consumed);
        selected.next =
            page.last_key.as_ref().map(|key| NextToken { read, key: Some(key.clone()) });
    }

    /// Parses the filter and projection in `texts` into the query for one page.
    fn page_query(
        &self,
        texts: ExpressionTexts,
        backward: bool,
        limit: Option<u32>,
    ) -> Result<PageQuery, ApiError> {
        let filter = texts.parse_condition(ExpressionKind::Filter)?;
        if let (Some(filter), Some(schema)) = (&filter, &self.source.schema) {
            filter.check_key_attributes_scalar(schema)?;
        }
        let projection = texts
            .projection
            .as_deref()
            .map(|text| ProjectionExpression::parse(text, &texts.context()))
            .transpose()?;
        Ok(PageQuery {
            filter,
            projection,
            backward,
            count_only: false,
            consistent: self.consistent,
            limit,
            texts: PageTexts {
                filter: texts.condition,
                projection: texts.projection,
                names: texts.names,
                values: texts.values,
            },
        })
    }
}

impl Range {
    /// Resolves `read` to the hash of its partition key and the key range that meets all its sort conditions.
    fn of(read: KeyRead, source: &Source<'_>) -> Self {
        let (hash, prefix) = source.prefix(&read.partition_key);
        let names_sort_key = || {
            let mut conditions = read.sort.iter();
            conditions.any(|condition| matches!(condition, SortCondition::Eq(_)))
        };
        let sort_key = source.table.key_schema.sort_key.as_ref();
        let is_item = source.index.is_none() && (sort_key.is_none() || names_sort_key());
        let range = read
            .sort
            .iter()
            .map(|condition| query_range(&prefix, Some(condition)))
            .fold(query_range(&prefix, None), intersection);
        Self { partition_key: read.partition_key, hash, range, is_item, texts: read.texts }
    }

    /// Narrows the range to the keys that follow `start` in the direction of the read.
    fn begin_after(
        &mut self,
        start: &Item,
        source: &Source<'_>,
        backward: bool,
    ) -> Result<(), ApiError> {
        let (_, key) = source.start(start)?;
        let behind = if backward {
            (Bound::Unbounded, Bound::Excluded(key))
        } else {
            (Bound::Excluded(key), Bound::Unbounded)
        };
        // The range is only narrowed, because the token may be forged.
        self.range = intersection(std::mem::replace(&mut self.range, EVERYTHING), behind);
        Ok(())
    }
}

/// Compares ranges for the order of the answer: by partition key, then by their beginning.
fn order(
    left: &Range,
    right: &Range,
    partition_descending: bool,
    sort_descending: bool,
) -> Ordering {
    let encoded = |range: &Range| {
        let mut key = Vec::new();
        stator_model::memcomparable::encode(&range.partition_key, &mut key);
        key
    };
    let directed = |ordering: Ordering, descending: bool| match descending {
        true => ordering.reverse(),
        false => ordering,
    };
    directed(encoded(left).cmp(&encoded(right)), partition_descending).then_with(|| {
        directed(
            lower_position(&left.range.0).cmp(&lower_position(&right.range.0)),
            sort_descending,
        )
    })
}

/// Whether two ranges share a key, so that the answer would have its item twice.
fn do_overlap(ranges: &[Range], descending: bool) -> bool {
    let mut reach: Option<&Range> = None;
    let ascending: Vec<&Range> = match descending {
        true => ranges.iter().rev().collect(),
        false => ranges.iter().collect(),
    };
    for range in ascending {
        if is_empty(&range.range) {
            continue;
        }
        let before = reach.filter(|before| before.partition_key.data_equal(&range.partition_key));
        if before.is_some_and(|before| !is_empty(&(range.range.0.clone(), before.range.1.clone())))
        {
            return true;
        }
        reach = Some(range);
    }
    false
}

/// The position of a lower bound: its key, and whether the range begins only after it.
fn lower_position(bound: &Bound<Vec<u8>>) -> (&[u8], bool) {
    match bound {
        Bound::Included(key) => (key, false),
        Bound::Excluded(key) => (key, true),
        Bound::Unbounded => (&[], false),
    }
}

/// The position of an upper bound: its key, and whether the range includes it. All ranges here have one.
fn upper_position(bound: &Bound<Vec<u8>>) -> (&[u8], bool) {
    match bound {
        Bound::Included(key) => (key, true),
        Bound::Excluded(key) => (key, false),
        Bound::Unbounded => (&[0xff; 32], true),
    }
}

fn intersection(left: KeyRange, right: KeyRange) -> KeyRange {
    let lower = match lower_position(&left.0) >= lower_position(&right.0) {
        true => left.0,
        false => right.0,
    };
    let upper = match upper_position(&left.1) <= upper_position(&right.1) {
        true => left.1,
        false => right.1,
    };
    (lower, upper)
}

/// Whether no key can lie in the range.
fn is_empty(range: &KeyRange) -> bool {
    let (low, behind_low) = lower_position(&range.0);
    let (high, with_high) = upper_position(&range.1);
    low > high || (low == high && (behind_low || !with_high))
}

/// Gives the items the shape of the statement's columns.
///
/// The cluster has already selected whole attributes. A column inside an attribute appears under the last name of its
/// path.
///
/// # Errors
/// An internal error for items of another node that cannot be read.
pub(crate) fn shaped(select: &Select, items_json: Vec<u8>) -> Result<Vec<u8>, ApiError> {
    if !select.columns.iter().any(|path| path.is_nested()) {
        return Ok(items_json);
    }
    let list = [b"[", items_json.as_slice(), b"]"].concat();
    let items = stator_model::json::parse_items(&list)
        .map_err(|_| ApiError::internal("items in an answer between nodes are damaged"))?;
    let mut out = Vec::with_capacity(items_json.len());
    for item in &items {
        if !out.is_empty() {
            out.push(b',');
        }
        item_to_json(&select_columns(&select.columns, item), &mut out);
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bound() -> impl Strategy<Value = Bound<Vec<u8>>> {
        (any::<bool>(), 0_u8..6).prop_map(|(included, at)| match included {
            true => Bound::Included(vec![at]),
            false => Bound::Excluded(vec![at]),
        })
    }

    fn contains(range: &KeyRange, key: u8) -> bool {
        let above = match &range.0 {
            Bound::Included(low) => vec![key] >= *low,
            Bound::Excluded(low) => vec![key] > *low,
            Bound::Unbounded => true,
        };
        let below = match &range.1 {
            Bound::Included(high) => vec![key] <= *high,
            Bound::Excluded(high) => vec![key] < *high,
            Bound::Unbounded => true,
        };
        above && below
    }

    fn range(range: KeyRange) -> Range {
        Range {
            partition_key: AttributeValue::string("a"),
            hash: 0,
            range,
            is_item: false,
            texts: ExpressionTexts::default(),
        }
    }

    proptest! {
        #[test]
        fn an_intersection_has_what_both_have(
            left in (bound(), bound()),
            right in (bound(), bound()),
        ) {
            let both = intersection(left.clone(), right.clone());
            for key in 0..6 {
                prop_assert_eq!(contains(&both, key), contains(&left, key) && contains(&right, key));
            }
        }

        #[test]
        fn ranges_that_share_a_key_overlap(
            bounds in proptest::collection::vec((bound(), bound()), 1..4),
            descending in any::<bool>(),
        ) {
            let mut ranges: Vec<Range> = bounds.into_iter().map(range).collect();
            ranges.sort_by(|left, right| order(left, right, false, descending));
            let shared = (0..6).any(|key| {
                ranges.iter().filter(|range| contains(&range.range, key)).count() > 1
            });
            let overlap = do_overlap(&ranges, descending);
            // Two ranges may also share keys that are not among the six.
            prop_assert!(overlap || !shared);
        }
    }

    #[test]
    fn ranges_side_by_side_do_not_overlap() {
        let (one, two, three) = (vec![1], vec![2], vec![3]);
        let ranges = [
            range((Bound::Included(one), Bound::Excluded(two.clone()))),
            range((Bound::Included(two.clone()), Bound::Included(two.clone()))),
            range((Bound::Excluded(two), Bound::Excluded(three))),
        ];
        assert!(!do_overlap(&ranges, false));
    }
}
