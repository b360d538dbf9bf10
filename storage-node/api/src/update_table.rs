//! UpdateTable.

use bytes::Bytes;
use stator_access::Facts;
use stator_catalog::message::ControlOperation;
use stator_catalog::table::table_arn;
use stator_model::error::ApiError;
use stator_model::operations::{Operation, UpdateTableRequest};
use stator_tables::prefixes::only_for_administrators;

use super::call::Gate;

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = UpdateTableRequest::parse(gate.body())?;
    let name = gate.table_name(&request.table_name)?;
    let call = gate.authorize_table(Operation::UpdateTable.action(), name)?;
    let is_confined = call.is_confined(name);
    if !request.replica_updates.is_empty() || request.disassociation_protection_enabled.is_some() {
        if is_confined {
            return Err(only_for_administrators("the replicas"));
        }
        authorize_replicas(gate, &request)?;
        return Box::pin(call.database.global.update_replicas(&request)).await;
    }
    let operation = match is_confined {
        true => ControlOperation::UpdateTeamTable,
        false => ControlOperation::UpdateTable,
    };
    call.control(operation).await
}

/// Checks the caller's rights to the replicas that a request changes. Their Regions trust this one, and do not know the caller.
fn authorize_replicas(gate: &Gate<'_>, request: &UpdateTableRequest) -> Result<(), ApiError> {
    let name = gate.table_name(&request.table_name)?;
    for update in &request.replica_updates {
        for (replica, action) in [
            (&update.create, "dynamodb:CreateTableReplica"),
            (&update.update, Operation::UpdateTable.action()),
            (&update.delete, "dynamodb:DeleteTableReplica"),
            (&update.disassociate, "dynamodb:DisassociateTableReplica"),
        ] {
            if let Some(replica) = replica {
                gate.authorize_with(
                    action,
                    &table_arn(replica.region(), gate.account_id(), name),
                    Facts::whole_table(),
                )?;
            }
        }
        if update.create.is_some() {
            gate.authorize_table_with(Operation::Scan.action(), name, Facts::whole_table())?;
        }
    }
    Ok(())
}
