//! DeleteTable: removes a table with all its items.

use crate::error::ApiError;
use crate::operations::describe_table::{
    description_body, parse_description, parse_managed_table, table_name_body,
};
use crate::table::TableDescription;

/// A request to delete a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteTableRequest {
    /// Name or ARN of the table.
    pub table_name: String,
}

/// The answer to DeleteTable.
#[derive(Clone, Debug, PartialEq)]
pub struct DeleteTableResponse {
    /// The description of the table, shortened by [`TableDescription::for_delete`].
    pub table_description: TableDescription,
}

impl DeleteTableRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<DeleteTableRequest, ApiError> {
        parse_managed_table(body).map(|table_name| DeleteTableRequest { table_name })
    }

    /// Writes the request as a client sends it.
    pub fn to_json(&self) -> Vec<u8> {
        table_name_body(&self.table_name)
    }
}

impl DeleteTableResponse {
    /// Writes the body of the answer.
    pub fn to_json(&self) -> Vec<u8> {
        description_body("TableDescription", &self.table_description)
    }

    /// Reads an answer, for clients.
    ///
    /// # Errors
    /// The body is not an answer of this kind.
    pub fn parse(body: &[u8]) -> Result<DeleteTableResponse, ApiError> {
        parse_description("TableDescription", body)
            .map(|table_description| DeleteTableResponse { table_description })
    }
}
