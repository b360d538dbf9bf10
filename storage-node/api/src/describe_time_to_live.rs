//! DescribeTimeToLive, from the newest catalog.

use bytes::Bytes;
use stator_expiry::plan::describe_time_to_live;
use stator_model::error::ApiError;
use stator_model::operations::{DescribeTimeToLiveRequest, DescribeTimeToLiveResponse, Operation};

use super::call::Gate;
use super::request::described_table;

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let given = DescribeTimeToLiveRequest::parse(gate.body())?.table_name;
    let operation = Operation::DescribeTimeToLive;
    let (_, table) = described_table(gate, operation, &given, ApiError::table_not_found).await?;
    let answer =
        DescribeTimeToLiveResponse { time_to_live_description: describe_time_to_live(&table) };
    Ok(answer.to_json().into())
}
