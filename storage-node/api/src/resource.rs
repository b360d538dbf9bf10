//! Finds the table of operations that take the ARN of a resource.

use std::sync::Arc;

use stator_catalog::Table;
use stator_model::error::ApiError;
use stator_model::operations::ResourceArn;

use super::call::Call;
use super::request::newest_catalog;

/// Finds the table of a resource in the newest catalog. Returns it with the label of
/// the stream that the ARN names, which is empty for the table itself; `None` if this cluster has no such resource.
///
/// # Errors
/// A 500 when this node has never seen a catalog.
pub(super) async fn table_of<'a>(
    call: &Call<'_>,
    arn: &'a str,
) -> Result<Option<(Arc<Table>, &'a str)>, ApiError> {
    newest_catalog(call).await?;
    let parts = ResourceArn::parse(arn);
    let table = parts.and_then(|arn| call.database.cluster.catalog().table(arn.table.table_name));
    Ok(table.and_then(|table| {
        let part = table.part_named(arn)?;
        Some((table, part))
    }))
}
