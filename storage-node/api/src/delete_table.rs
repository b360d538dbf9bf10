//! DeleteTable. The answer says DELETING. The name is free once every partition is closed, and the data is removed in
//! the background.

use bytes::Bytes;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::TableStatusRow;
use stator_model::error::ApiError;
use stator_model::operations::{DeleteTableRequest, Operation};
use tokio::time::timeout_at;

use super::call::{Call, Gate};

/// Answers DeleteTable. `dev` answers only when the name is free, because test suites create the same table again at once.
pub(super) async fn run(gate: &Gate<'_>, is_dev: bool) -> Result<Bytes, ApiError> {
    let request = DeleteTableRequest::parse(gate.body())?;
    let name = gate.table_name(&request.table_name)?;
    let call = gate.authorize_table(Operation::DeleteTable.action(), name)?;
    let answer = call.control(ControlOperation::DeleteTable).await?;
    // The deletion is committed, so a timeout is no error.
    if is_dev && timeout_at(call.deadline, until_gone(&call, name)).await.is_err() {
        tracing::warn!(table = name, "DeleteTable returns while the table is still being deleted");
    }
    Ok(answer)
}

/// Waits until this node's catalog no longer has the table as `DELETING`. The caller has to limit the wait.
async fn until_gone(call: &Call<'_>, name: &str) {
    let catalog = call.database.cluster.catalog();
    let mut versions = catalog.versions();
    while catalog.table(name).is_some_and(|table| table.row.status == TableStatusRow::Deleting) {
        if versions.changed().await.is_err() {
            return;
        }
    }
}
