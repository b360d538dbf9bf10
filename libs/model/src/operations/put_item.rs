//! PutItem: replaces an item, or makes it.

use crate::error::ApiError;
use crate::json::write::{Object, item_json_bytes};
use crate::limits;
use crate::operations::expressions::Expressions;
use crate::operations::item_write::{
    ValidatedWrite, WRITE_MEMBERS, WriteCondition, WriteKind, WriteMembers, WriteOptions,
};
use crate::operations::stages::Authorized;
use crate::operations::write_response::WriteResponse;
use crate::value::{Item, item_size_bytes};

/// A parsed PutItem request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PutItemRequest {
    /// Name or ARN of the table.
    pub table_name: String,
    /// The whole new item.
    pub item: Item,
    /// What an item that the new one replaces must satisfy.
    pub condition: WriteCondition,
    /// What the answer reports.
    pub options: WriteOptions,
}

/// The answer to a PutItem request.
pub type PutItemResponse = WriteResponse;

impl PutItemRequest {
    /// Reads a request and makes the checks that come before authorisation.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<PutItemRequest, ApiError> {
        let WriteMembers { table_name, key_or_item, condition, options, .. } =
            WriteMembers::parse(body, WriteKind::Put, &[&["Item"], WRITE_MEMBERS])?;
        Ok(PutItemRequest { table_name, item: key_or_item, condition, options })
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
        let mut out = Vec::with_capacity(item_json_bytes(&self.item) + 256);
        let mut object = Object::begin(&mut out);
        object.text("TableName", &self.table_name);
        object.request_item("Item", Some(&self.item));
        self.condition.write(&mut object);
        self.options.write(&mut object);
        object.end();
        out
    }
}

impl Authorized<PutItemRequest> {
    /// Parses the condition and makes the checks that come before the table is looked up.
    ///
    /// # Errors
    /// A ValidationException in the service's words.
    pub fn validate(self) -> Result<ValidatedWrite, ApiError> {
        let mut request = self.into_request();
        let texts = request.take_expressions().map_err(ApiError::in_item_write)?;
        let PutItemRequest { table_name, item, options, .. } = request;
        ValidatedWrite::new(WriteKind::Put, table_name, item, texts, options)
            .map_err(ApiError::in_item_write)
    }
}

/// Refuses an item that is too large to be put. PutItem checks it after it has found the table.
///
/// # Errors
/// A ValidationException.
pub fn check_put_size(item: &Item) -> Result<(), ApiError> {
    if item_size_bytes(item) > limits::ITEM_SIZE_BYTES_MAX {
        return Err(ApiError::validation("Item size has exceeded the maximum allowed size"));
    }
    Ok(())
}
