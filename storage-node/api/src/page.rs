//! What Query, Scan and the `SELECT` of PartiQL share: the way of a page into the cluster and out of it.

use bytes::Bytes;
use stator_items::page::{Page, PageQuery, PageTexts};
use stator_model::capacity::read_units;
use stator_model::error::Usage;
use stator_model::expression::{ConditionExpression, ProjectionExpression};
use stator_model::json::write_item;
use stator_model::operations::{Expressions, PageOptions};
use stator_table::IndexDefinition;

use super::call::Call;
use super::consumed::Consumed;
use super::respond::Body;

/// The part of a request that replicas evaluate item by item.
pub(super) fn page_query(
    call: &Call<'_>,
    options: &PageOptions,
    filter: Option<ConditionExpression>,
    projection: Option<ProjectionExpression>,
    texts: Expressions,
    backward: bool,
) -> PageQuery {
    PageQuery {
        filter,
        projection,
        backward,
        count_only: options.counts_only(),
        consistent: options.consistent_read || call.wants_current(),
        limit: options.limit,
        texts: PageTexts {
            filter: texts.filter,
            projection: texts.projection,
            names: texts.names,
            values: texts.values,
        },
    }
}

/// The capacity that a page consumed.
pub(super) fn consumed(page: &Page, index: Option<&IndexDefinition>, consistent: bool) -> Consumed {
    let size = usize::try_from(page.scanned_size_bytes).unwrap_or(usize::MAX);
    let units = read_units(size, consistent);
    match index {
        Some(index) => Consumed::of_index(index, units, page.fetched_units),
        None => Consumed::of_table(units),
    }
}

/// The answer to a Query or Scan.
pub(super) fn response(
    call: &Call<'_>,
    page: &Page,
    index: Option<&IndexDefinition>,
    options: &PageOptions,
    table_name: &str,
) -> Bytes {
    let mut body = Body::begin(page.items_json.len() + 256);
    if !options.counts_only() {
        let items = body.member("Items");
        items.push(b'[');
        items.extend_from_slice(&page.items_json);
        items.push(b']');
    }
    body.number("Count", u64::from(page.count));
    body.number("ScannedCount", u64::from(page.scanned_count));
    if let Some(last) = &page.last_key {
        write_item(last, body.member("LastEvaluatedKey"));
    }
    let mut consumed = consumed(page, index, options.consistent_read);
    if call.wants_current() && !options.consistent_read && index.is_some() {
        // The answer reports the capacity of the read that the client has asked for.
        consumed.table /= 2.0;
    }
    call.count_usage(table_name, Usage::Read, consumed.total());
    body.consumed(options.return_consumed_capacity, table_name, &consumed);
    body.end()
}
