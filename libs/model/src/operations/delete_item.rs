//! DeleteItem: removes an item. When there is none, it succeeds all the same.

use crate::error::ApiError;
use crate::json::write::{Object, item_json_bytes};
use crate::operations::expressions::Expressions;
use crate::operations::item_write::{
    ValidatedWrite, WRITE_MEMBERS, WriteCondition, WriteKind, WriteMembers, WriteOptions,
};
use crate::operations::stages::Authorized;
use crate::operations::write_response::WriteResponse;
use crate::value::Item;

/// A parsed DeleteItem request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeleteItemRequest {
    /// Name or ARN of the table.
    pub table_name: String,
    /// The item's primary key.
    pub key: Item,
    /// What the item must satisfy to be removed.
    pub condition: WriteCondition,
    /// What the answer reports.
    pub options: WriteOptions,
}

/// The answer to a DeleteItem request.
pub type DeleteItemResponse = WriteResponse;

impl DeleteItemRequest {
    /// Reads a request and makes the checks that come before authorisation.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<DeleteItemRequest, ApiError> {
        let WriteMembers { table_name, key_or_item, condition, options, .. } =
            WriteMembers::parse(body, WriteKind::Delete, &[&["Key"], WRITE_MEMBERS])?;
        Ok(DeleteItemRequest { table_name, key: key_or_item, condition, options })
    }

    /// Takes the expressions out; legacy parameters become expressions.
    ///
    /// # Errors
    /// A ValidationException about legacy parameters.
    pub(crate) fn take_expressions(&mut self) -> Result<Expressions, ApiError> {
        self.condition.take_only_condition(self.options)
    }

    /// Writes the request as a client sends it.
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(item_json_bytes(&self.key) + 256);
        let mut object = Object::begin(&mut out);
        object.text("TableName", &self.table_name);
        object.request_item("Key", Some(&self.key));
        self.condition.write(&mut object);
        self.options.write(&mut object);
        object.end();
        out
    }
}

impl Authorized<DeleteItemRequest> {
    /// Parses the condition and makes the checks that come before the table is looked up.
    ///
    /// # Errors
    /// A ValidationException in the service's words.
    pub fn validate(self) -> Result<ValidatedWrite, ApiError> {
        let mut request = self.into_request();
        let texts = request.take_expressions().map_err(ApiError::in_item_write)?;
        let DeleteItemRequest { table_name, key, options, .. } = request;
        ValidatedWrite::new(WriteKind::Delete, table_name, key, texts, options)
            .map_err(ApiError::in_item_write)
    }
}
