//! The operations that are not built, on global tables and streams to Kinesis.
//!
//! Their requests are checked like the service checks them, with its errors. Tools ask every account for its global tables
//! and the like. They get the true answer that there are none. Only a request to make something is refused as not
//! supported.

use crate::error::{ApiError, ErrorCode};
use crate::json::write::{Object, write_list};
use crate::operations::member_rules::Given;
use crate::operations::name::Operation;
use crate::table::table_name_of;

/// A legal request of an operation that is not built.
#[derive(Debug)]
pub struct UnbuiltRequest {
    operation: Operation,
    given: Given,
}

impl UnbuiltRequest {
    /// Reads a request and checks it by the service's model.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(operation: Operation, body: &[u8]) -> Result<UnbuiltRequest, ApiError> {
        let given = Given::parse(operation, body)?;
        Ok(UnbuiltRequest { operation, given })
    }

    /// Name or ARN of the table that must exist, if the operation needs one.
    pub fn table(&self) -> Option<&str> {
        match self.operation {
            Operation::DescribeKinesisStreamingDestination
            | Operation::DisableKinesisStreamingDestination
            | Operation::EnableKinesisStreamingDestination
            | Operation::UpdateKinesisStreamingDestination => self.given.text("TableName"),
            _ => None,
        }
    }

    /// Answers the request, after the table was checked.
    ///
    /// # Errors
    /// The requested global table does not exist, or the operation is not supported.
    pub fn answer(&self) -> Result<Vec<u8>, ApiError> {
        match self.operation {
            Operation::DescribeKinesisStreamingDestination => {
                Ok(self.empty_list("KinesisDataStreamDestinations"))
            }
            Operation::ListGlobalTables => Ok(self.empty_list("GlobalTables")),
            Operation::DescribeGlobalTable => Err(self.no_global_table("Global table not found: ")),
            Operation::DescribeGlobalTableSettings | Operation::UpdateGlobalTableSettings => {
                Err(self.no_global_table(""))
            }
            Operation::CreateGlobalTable | Operation::UpdateGlobalTable => {
                Err(ApiError::invalid_parameter(
                    "DynamoDB global tables version 2017.11.29 is not supported. We recommend using \
                     DynamoDB global tables version 2019.11.21, instead of version 2017.11.29 \
                     (Legacy).",
                ))
            }
            Operation::DescribeTableReplicaAutoScaling
            | Operation::UpdateTableReplicaAutoScaling => Err(self.no_replicas()),
            Operation::DisableKinesisStreamingDestination => Err(ApiError::validation(
                "Table is not in a valid state to enable Kinesis Streaming Destination: \
                 KinesisStreamingDestination must be ACTIVE to perform DISABLE operation.",
            )),
            Operation::EnableKinesisStreamingDestination
            | Operation::UpdateKinesisStreamingDestination => Err(ApiError::validation(format!(
                "The operation {} is not supported by this version. A trigger with a Kinesis target sends the same \
                 records: see `stator trigger run --help`, or the resource Trigger on Kubernetes",
                self.operation
            ))),
            _ => Err(self.operation.not_supported()),
        }
    }

    /// Writes an answer with an empty list in `member`, and with the table of the request.
    fn empty_list(&self, member: &str) -> Vec<u8> {
        let mut out = Vec::with_capacity(128);
        let mut object = Object::begin(&mut out);
        object.optional_text("TableName", self.table().map(table_name_of));
        write_list(std::iter::empty::<()>(), object.member(member), |(), _| {});
        object.end();
        out
    }

    fn no_replicas(&self) -> ApiError {
        let name = self.given.text("TableName").map(table_name_of);
        ApiError::new(
            ErrorCode::ResourceNotFoundException,
            format!("Global table with name: '{}' does not exist.", name.unwrap_or_default()),
        )
    }

    fn no_global_table(&self, prefix: &str) -> ApiError {
        let name = self.given.text("GlobalTableName").unwrap_or_default();
        ApiError::new(
            ErrorCode::GlobalTableNotFoundException,
            format!("{prefix}Global table with name: '{name}' does not exist."),
        )
    }
}
