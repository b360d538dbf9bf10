//! The operations that are not built. They refuse the same requests as the service, answer that there are no global tables
//! and the like, and refuse to make any.

use bytes::Bytes;
use stator_model::error::ApiError;
use stator_model::operations::{Operation, UnbuiltRequest};
use stator_model::table::table_name_of;

use super::call::Gate;
use super::request::newest_catalog;

/// Answers an operation whose feature Stator lacks. It first validates and authorizes the request, and checks that its table exists.
pub(super) async fn run(operation: Operation, gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = UnbuiltRequest::parse(operation, gate.body())?;
    let action = operation.action();
    if let Some(given) = request.table() {
        // A table of another account or Region does not exist here either.
        let name =
            gate.table_name(given).map_err(|_| ApiError::table_not_found(table_name_of(given)))?;
        let call = gate.authorize_table(action, name)?;
        newest_catalog(&call).await?;
        call.database
            .cluster
            .catalog()
            .table(name)
            .ok_or_else(|| ApiError::table_not_found(name))?;
    } else {
        gate.authorize(action, "*")?;
    }
    request.answer().map(Bytes::from)
}
