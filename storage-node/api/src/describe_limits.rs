//! DescribeLimits and DescribeEndpoints.

use bytes::Bytes;
use stator_model::error::ApiError;
use stator_model::operations::{
    DescribeEndpointsResponse, DescribeLimitsResponse, Operation, parse_no_members,
};

use super::call::Gate;

pub(super) fn limits(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    parse_no_members(gate.body())?;
    let call = gate.authorize(Operation::DescribeLimits.action(), "*")?;
    Ok(DescribeLimitsResponse::of(call.database.control.quotas).to_json().into())
}

/// Answers the address that the client has used for this request.
pub(super) fn endpoints(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    parse_no_members(gate.body())?;
    let call = gate.authorize(Operation::DescribeEndpoints.action(), "*")?;
    let address = call.host.map_or_else(
        || format!("dynamodb.{}.amazonaws.com", call.database.cluster.region()),
        str::to_owned,
    );
    Ok(DescribeEndpointsResponse { address }.to_json().into())
}
