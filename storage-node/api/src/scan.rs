//! Scan.

use std::pin::pin;

use bytes::Bytes;
use stator_model::error::ApiError;
use stator_model::limits::PAGE_SIZE_BYTES_MAX;
use stator_model::operations::{ScanRequest, ValidatedPage, ValidatedScan};

use super::admission::{Kind, Scope};
use super::call::Gate;
use super::page::{page_query, response};
use super::read_source::{self, Reading};

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let (mut call, request) = gate.authorize_items(ScanRequest::parse(gate.body())?)?;
    let scan = request.validate()?;
    let ValidatedScan { segment, total_segments, page, .. } = scan;
    let ValidatedPage { table_name, options, filter, projection, texts, .. } = page;
    let index_name = options.index_name.as_deref();
    let table = read_source::table_with(&call, &table_name, index_name).await?;
    let index = read_source::index(&table, index_name, options.consistent_read, Reading::Scan)?;
    let start = options.exclusive_start_key.as_ref();
    let start = start.map(|key| read_source::start_of_scan(&table, index, key)).transpose()?;
    read_source::check_key_attributes(&table, filter.as_ref(), projection.as_ref())?;
    let hashes = segment_hashes(segment, total_segments);
    if let Some((hash, _)) = &start
        && (*hash < hashes.0 || *hash > hashes.1)
    {
        return Err(ApiError::validation(format!(
            "The provided starting key is invalid: Invalid ExclusiveStartKey. Please use \
             ExclusiveStartKey with correct Segment. TotalSegments: {total_segments} Segment: \
             {segment}"
        )));
    }
    let source = read_source::source(
        &table,
        index,
        Reading::Scan,
        options.select,
        filter.as_ref(),
        projection.as_ref(),
    )?;
    let query = page_query(&call, &options, filter, projection, texts, false);
    let admitted = call.admit(&table, Kind::Scan, Scope::Table).await?;
    let page = {
        let work = pin!(async {
            // The page grows while it waits for one partition after the other, and is then copied into the answer.
            call.reserve_more(2 * PAGE_SIZE_BYTES_MAX).await?;
            call.database.items.scan(source, hashes, start, &query, call.deadline).await
        });
        admitted.run(work).await?
    };
    let answer = response(&call, &page, index, &options, &table_name);
    call.database.throughput.count_returned(&table.row.name, "Scan", page.count, &answer);
    Ok(answer)
}

/// The first and the last hash of one of `total` even parts of the hash space. They do not depend on the table's
/// partitions.
fn segment_hashes(segment: u32, total: u32) -> (u64, u64) {
    let space = u128::from(u64::MAX) + 1;
    let start = |at: u32| space * u128::from(at) / u128::from(total.max(1));
    let first = u64::try_from(start(segment)).unwrap_or(u64::MAX);
    let last = u64::try_from(start(segment + 1) - 1).unwrap_or(u64::MAX);
    (first, last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_cover_every_hash_once() {
        for total in [1, 2, 3, 7, 1_000, 1_000_000] {
            assert_eq!(segment_hashes(0, total).0, 0);
            assert_eq!(segment_hashes(total - 1, total).1, u64::MAX);
            for segment in 0..total.min(100) - 1 {
                let (end, next) =
                    (segment_hashes(segment, total).1, segment_hashes(segment + 1, total).0);
                assert_eq!(end + 1, next);
            }
        }
    }
}
