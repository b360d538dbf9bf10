//! What the operations on streams share: finding a stream by its ARN.

use stator_catalog::table::table_arn;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::StreamArn;
use stator_streams::StreamSource;

use super::call::Call;
use super::request::newest_catalog;

/// Finds a stream by its ARN. When this node does not know the stream, it first fetches the newest catalog.
///
/// # Errors
/// ValidationException for text that is not a stream's ARN, ResourceNotFoundException for an unknown stream.
pub(super) async fn find_stream(call: &Call<'_>, arn: &str) -> Result<StreamSource, ApiError> {
    let parts = StreamArn::parse(arn)?;
    let database = call.database;
    let is_ours = parts.region == database.cluster.region()
        && parts.account_id == database.cluster.account_id();
    if !is_ours {
        return Err(no_such_stream(arn));
    }
    if let Some(source) = database.streams.stream(parts.table_name, parts.label) {
        return Ok(source);
    }
    newest_catalog(call).await?;
    database.streams.stream(parts.table_name, parts.label).ok_or_else(|| no_such_stream(arn))
}

pub(super) fn stream_arn(call: &Call<'_>, source: &StreamSource) -> String {
    let database = call.database;
    let table =
        table_arn(database.cluster.region(), database.cluster.account_id(), &source.table_name);
    format!("{table}/stream/{}", source.label())
}

/// The error for a stream that does not exist, or no longer exists.
pub(super) fn no_such_stream(arn: &str) -> ApiError {
    ApiError::new(
        ErrorCode::ResourceNotFoundException,
        format!("Requested resource not found: Stream: {arn} not found"),
    )
}
