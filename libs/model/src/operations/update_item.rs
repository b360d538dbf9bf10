//! UpdateItem: changes attributes of an item, or makes it.

use crate::error::ApiError;
use crate::json::write::{Object, item_json_bytes};
use crate::operations::expressions::Expressions;
use crate::operations::item_write::{
    ValidatedWrite, WRITE_MEMBERS, WriteCondition, WriteKind, WriteMembers, WriteOptions,
};
use crate::operations::legacy::AttributeUpdates;
use crate::operations::stages::Authorized;
use crate::operations::write_response::WriteResponse;
use crate::value::Item;

/// A parsed UpdateItem request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UpdateItemRequest {
    /// Name or ARN of the table.
    pub table_name: String,
    /// The item's primary key.
    pub key: Item,
    /// What to change; without it, UpdateItem makes an item of only its key where there is none.
    pub update_expression: Option<String>,
    /// The legacy form of `update_expression`.
    pub attribute_updates: Option<AttributeUpdates>,
    /// What the item must satisfy to be changed.
    pub condition: WriteCondition,
    /// What the answer reports.
    pub options: WriteOptions,
}

/// The answer to an UpdateItem request.
pub type UpdateItemResponse = WriteResponse;

const MEMBERS: &[&str] = &["Key", "UpdateExpression", "AttributeUpdates"];

impl UpdateItemRequest {
    /// Reads a request and makes the checks that come before authorisation.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<UpdateItemRequest, ApiError> {
        let members = WriteMembers::parse(body, WriteKind::Update, &[MEMBERS, WRITE_MEMBERS])?;
        Ok(UpdateItemRequest {
            table_name: members.table_name,
            key: members.key_or_item,
            update_expression: members.update_expression,
            attribute_updates: members.attribute_updates,
            condition: members.condition,
            options: members.options,
        })
    }

    /// Takes the expressions out; legacy parameters become expressions.
    ///
    /// # Errors
    /// A ValidationException about legacy parameters.
    pub(crate) fn take_expressions(&mut self) -> Result<Expressions, ApiError> {
        if !self.condition.is_legacy() && self.attribute_updates.is_none() {
            return Ok(Expressions {
                update: self.update_expression.take(),
                ..self.condition.take_expressions()
            });
        }
        let mut rewriter = self.condition.rewrite()?;
        rewriter.attribute_updates(self.attribute_updates.take().unwrap_or_default())?;
        Ok(rewriter.finish())
    }

    /// Writes the request as a client sends it.
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(item_json_bytes(&self.key) + 256);
        let mut object = Object::begin(&mut out);
        object.text("TableName", &self.table_name);
        object.request_item("Key", Some(&self.key));
        object.optional_text("UpdateExpression", self.update_expression.as_deref());
        object.attribute_updates(self.attribute_updates.as_ref());
        self.condition.write(&mut object);
        self.options.write(&mut object);
        object.end();
        out
    }
}

impl Authorized<UpdateItemRequest> {
    /// Parses the expressions and makes the checks that come before the table is looked up.
    ///
    /// # Errors
    /// A ValidationException in the service's words.
    pub fn validate(self) -> Result<ValidatedWrite, ApiError> {
        let mut request = self.into_request();
        let texts = request.take_expressions().map_err(ApiError::in_item_write)?;
        let UpdateItemRequest { table_name, key, options, .. } = request;
        ValidatedWrite::new(WriteKind::Update, table_name, key, texts, options)
            .map_err(ApiError::in_item_write)
    }
}
