//! SearchVectors.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::Table;
use stator_core::routing::{REQUEST_TIMEOUT, RouteError};
use stator_model::error::ApiError;
use stator_model::json::{item_to_json, write_list};
use stator_model::limits::{SEARCH_RESULTS_BYTES_MAX, VECTOR_REQUEST_BYTES_MIN};
use stator_model::operations::{ReturnConsumedCapacity, SearchVectorsRequest, ValidatedSearch};
use stator_model::value::item_size_bytes;
use stator_vectors::{SEARCH_TIMEOUT, Search};
use tokio::time::Instant;

use super::admission::{Kind, Scope};
use super::call::{Call, Gate};
use super::request::active_table;
use super::respond::Body;

/// Entries that are read at once. They can have 400 KB each, and memory is reserved only after the read.
const READ_AT_ONCE: usize = 10;

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let (mut call, request) = gate.authorize_items(SearchVectorsRequest::parse(gate.body())?)?;
    let (asked, cluster) = (request.validate()?, &call.database.cluster);
    let mut table = active_table(&call, &asked.request.table_name).await?;
    let mut search = Search::new(&table, &asked, gate.body());
    if search.is_err() {
        // This node may not know yet that the index is ready.
        cluster.barrier(call.deadline).await?;
        table = active_table(&call, &asked.request.table_name).await?;
        search = Search::new(&table, &asked, gate.body());
    }
    call.database.indexes.indexes_follow(&table).await;
    let search = search?;
    let admitted = call.admit(&table, Kind::Search, Scope::Table).await?;
    admitted
        .run(pin!(follow_partitions(&call, &asked, gate.body(), Arc::clone(&table), search)))
        .await
}

/// Answers a search, and begins it again whenever a partition has ended meanwhile.
async fn follow_partitions(
    call: &Call<'_>,
    asked: &ValidatedSearch,
    body: &Bytes,
    mut table: Arc<Table>,
    mut search: Arc<Search>,
) -> Result<Bytes, ApiError> {
    let (cluster, until) = (&call.database.cluster, Instant::now() + SEARCH_TIMEOUT);
    loop {
        match answer(call, asked, &search, until).await {
            Err(RouteError::Stale) => {
                table = cluster.renewed(&table, until.min(Instant::now() + REQUEST_TIMEOUT)).await?
            }
            outcome => return Ok(outcome?),
        }
        search = Search::new(&table, asked, body)?;
    }
}

async fn answer(
    call: &Call<'_>,
    asked: &ValidatedSearch,
    search: &Arc<Search>,
    until: Instant,
) -> Result<Bytes, RouteError> {
    let vectors = &call.database.vectors;
    let (mut results, mut item_bytes) = (Vec::new(), 0);
    for hits in vectors.search(search, until).await?.chunks(READ_AT_ONCE) {
        for (cost, entry) in vectors.read(search, hits).await? {
            let item = search.result(&entry, asked.projection.as_ref())?;
            item_bytes += item_size_bytes(&item);
            if item_bytes > SEARCH_RESULTS_BYTES_MAX {
                let message =
                    "The search results exceed 16 MB. Lower TopK, or use a ProjectionExpression.";
                return Err(ApiError::validation(message).into());
            }
            let json = item_to_json(&item);
            call.deadline_after_reserving(2 * json.len()).await?;
            results.push((cost, json));
        }
    }
    // An entry may have changed since it was found.
    results.sort_by(|one, other| one.0.total_cmp(&other.0));
    let mut body = Body::begin(results.iter().map(|(_, json)| json.len() + 48).sum());
    write_list(results, body.member("SearchResults"), |(cost, json), out| {
        out.extend_from_slice(br#"{"Item":"#);
        out.extend(json);
        out.extend(format!(r#","Score":{:?}}}"#, search.score(cost)).bytes());
    });
    if asked.request.return_consumed_capacity != ReturnConsumedCapacity::None {
        let bytes = size_of_val(asked.request.search_vector.as_slice()) + item_bytes;
        let report =
            format!(r#"{{"VectorSearchRequestBytes":{}.0}}"#, bytes.max(VECTOR_REQUEST_BYTES_MIN));
        body.member("ConsumedCapacity").extend(report.bytes());
    }
    Ok(body.end())
}
