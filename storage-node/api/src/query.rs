//! Query.

use std::ops::Bound;
use std::pin::pin;

use bytes::Bytes;
use stator_catalog::Table;
use stator_model::error::ApiError;
use stator_model::expression::KeyConditionExpression;
use stator_model::operations::{Authorized, QueryRequest, ValidatedPage, ValidatedQuery};
use stator_model::value::Item;
use stator_table::IndexDefinition;
use stator_table::keys::{KeyRange, item_key, partition_key_prefix, query_range};

use super::admission::{Kind, Scope};
use super::call::{Call, Gate};
use super::page::{page_query, response};
use super::read_source;
use super::read_source::Reading;

const OUTSIDE: &str = "The provided starting key is outside query boundaries based on provided \
                       conditions";

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let (mut call, query) = authorize(gate)?;
    let ValidatedQuery { key_condition, scan_index_forward: is_forward, page, .. } = query;
    let ValidatedPage { table_name, options, filter, projection, texts, .. } = page;
    let index_name = options.index_name.as_deref();
    let table = read_source::table_with(&call, &table_name, index_name).await?;
    let index = read_source::index(&table, index_name, options.consistent_read, Reading::Query)?;
    let start = options.exclusive_start_key.as_ref();
    let start = start.map(|key| start_of_query(&table, index, key)).transpose()?;
    let (hash, range) = match index {
        Some(index) => read_source::query_of_index(index, &key_condition)?,
        None => query_of_table(&table, &key_condition)?,
    };
    if let Some(filter) = &filter {
        match index {
            Some(index) => read_source::check_filter(index, filter)?,
            None => filter.check_no_key_attributes(&table.key_schema)?,
        }
    }
    read_source::check_key_attributes(&table, filter.as_ref(), projection.as_ref())?;
    let source = read_source::source(
        &table,
        index,
        Reading::Query,
        options.select,
        filter.as_ref(),
        projection.as_ref(),
    )?;
    let range = range_after(hash, range, start, is_forward)?;
    let query = page_query(&call, &options, filter, projection, texts, !is_forward);
    let scope = if query.consistent { Scope::Partition(hash) } else { Scope::Table };
    let (admitted, items) = (call.admit(&table, Kind::Query, scope).await?, &call.database.items);
    let mut page =
        admitted.run(pin!(items.query(source, hash, range, &query, call.deadline))).await?;
    if index.is_none() && table.key_schema.sort_key.is_none() {
        // There is at most one item, so no next page could begin after it.
        page.last_key = None;
    }
    let answer = response(&call, &page, index, &options, &table_name);
    call.database.throughput.count_returned(&table.row.name, "Query", page.count, &answer);
    Ok(answer)
}

/// Validates and authorises a Query. Policies read the key condition, so validating first saves parsing it twice.
/// A denial still precedes a validation error.
fn authorize<'a>(gate: &Gate<'a>) -> Result<(Call<'a>, ValidatedQuery), ApiError> {
    let parse = || QueryRequest::parse(gate.body());
    match Authorized::new(parse()?, |_| Ok(()))?.validate() {
        Ok(query) => gate.authorize_items(query).map(|(call, query)| (call, query.into_request())),
        Err(invalid) => gate.authorize_items(parse()?).and(Err(invalid)),
    }
}

/// The hash and the engine key of an `ExclusiveStartKey`.
fn start_of_query(
    table: &Table,
    index: Option<&IndexDefinition>,
    key: &Item,
) -> Result<(u64, Vec<u8>), ApiError> {
    if let Some(index) = index {
        return read_source::start_of_index(index, Reading::Query, key);
    }
    let start = table.key_schema.start_key_from_map(key)?;
    Ok((start.partition_hash(), item_key(table.storage_id(), &start)))
}

/// The hash that finds the partition of a Query of a table, and the range of engine keys to read.
fn query_of_table(
    table: &Table,
    condition: &KeyConditionExpression,
) -> Result<(u64, KeyRange), ApiError> {
    let condition = condition.resolve(&table.key_schema)?;
    let hash = stator_model::key::partition_hash(&condition.partition_key);
    let prefix = partition_key_prefix(table.storage_id(), hash, &condition.partition_key);
    Ok((hash, query_range(&prefix, condition.sort.as_ref())))
}

/// The part of `range` that comes after `start`, which must lie in it.
fn range_after(
    hash: u64,
    range: KeyRange,
    start: Option<(u64, Vec<u8>)>,
    forward: bool,
) -> Result<KeyRange, ApiError> {
    let (lower, upper) = range;
    let Some((start_hash, key)) = start else {
        return Ok((lower, upper));
    };
    if start_hash != hash {
        return Err(ApiError::validation(OUTSIDE));
    }
    if !above(&lower, &key) || !below(&upper, &key) {
        return Err(ApiError::validation(
            "The provided starting key does not match the range key predicate",
        ));
    }
    Ok(if forward { (Bound::Excluded(key), upper) } else { (lower, Bound::Excluded(key)) })
}

/// Whether `key` satisfies the lower bound.
fn above(lower: &Bound<Vec<u8>>, key: &[u8]) -> bool {
    match lower {
        Bound::Included(low) => key >= low.as_slice(),
        Bound::Excluded(low) => key > low.as_slice(),
        Bound::Unbounded => true,
    }
}

/// Whether `key` satisfies the upper bound.
fn below(upper: &Bound<Vec<u8>>, key: &[u8]) -> bool {
    match upper {
        Bound::Included(high) => key <= high.as_slice(),
        Bound::Excluded(high) => key < high.as_slice(),
        Bound::Unbounded => true,
    }
}
