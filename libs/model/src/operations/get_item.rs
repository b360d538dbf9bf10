//! GetItem: reads one item.

use serde::de::MapAccess;

use crate::capacity::ConsumedCapacity;
use crate::error::ApiError;
use crate::expression::ProjectionExpression;
use crate::json::AttributeMap;
use crate::json::read::{Member, Members, read_answer};
use crate::json::write::{Object, item_json_bytes};
use crate::operations::constraints::{Constraints, attributes_to_get};
use crate::operations::data_wire::DataWire;
use crate::operations::item_projection::ItemProjection;
use crate::operations::legacy::check_attributes_to_get;
use crate::operations::parameters::ReturnConsumedCapacity;
use crate::operations::stages::Authorized;
use crate::value::Item;

/// A parsed GetItem request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GetItemRequest {
    /// Name or ARN of the table.
    pub table_name: String,
    /// The item's primary key.
    pub key: Item,
    /// Whether the answer must reflect all writes that were acknowledged before.
    pub consistent_read: bool,
    /// Which attributes to answer.
    pub projection: ItemProjection,
    /// Whether the answer reports the capacity that the read consumed.
    pub return_consumed_capacity: ReturnConsumedCapacity,
}

/// The answer to a GetItem request; `{}` when there is no item.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GetItemResponse {
    /// The item, or what the projection left of it, which may be nothing: `Item: {}`.
    pub item: Option<Item>,
    /// The capacity that the read consumed, if the request asked for it.
    pub consumed_capacity: Option<ConsumedCapacity>,
}

const MEMBERS: &[&str] = &[
    "TableName",
    "Key",
    "AttributesToGet",
    "ConsistentRead",
    "ReturnConsumedCapacity",
    "ProjectionExpression",
    "ExpressionAttributeNames",
];

impl GetItemRequest {
    /// Reads a request and makes the checks that come before authorisation.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<GetItemRequest, ApiError> {
        let mut wire = DataWire::read(body, &[MEMBERS])?;
        let mut constraints = Constraints::default();
        let (table_name, return_consumed_capacity) = constraints.table_and_capacity(&mut wire);
        attributes_to_get("attributesToGet", wire.attributes_to_get.as_deref(), &mut constraints);
        constraints.require("key", wire.key.as_ref());
        constraints.finish()?;
        wire.check_values_and_expressions()?;
        check_attributes_to_get(wire.attributes_to_get.as_deref())?;
        Ok(GetItemRequest {
            table_name,
            key: wire.key.unwrap_or_default(),
            consistent_read: wire.consistent_read.unwrap_or_default(),
            projection: ItemProjection {
                projection_expression: wire.projection_expression,
                attributes_to_get: wire.attributes_to_get,
                expression_attribute_names: wire.expression_attribute_names,
            },
            return_consumed_capacity,
        })
    }

    /// Writes the request as a client sends it.
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(item_json_bytes(&self.key) + 192);
        let mut object = Object::begin(&mut out);
        object.text("TableName", &self.table_name);
        object.request_item("Key", Some(&self.key));
        object.optional_boolean("ConsistentRead", self.consistent_read.then_some(true));
        self.projection.write(&mut object);
        object.capacity_mode(self.return_consumed_capacity);
        object.end();
        out
    }
}

impl Authorized<GetItemRequest> {
    /// Parses the projection and makes the checks that come before the table is looked up.
    ///
    /// # Errors
    /// A ValidationException in the service's words.
    pub fn validate(self) -> Result<(GetItemRequest, Option<ProjectionExpression>), ApiError> {
        let projection = self.projection.parse()?;
        Ok((self.into_request(), projection))
    }
}

impl GetItemResponse {
    /// Writes the body of the answer.
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.item.as_ref().map_or(0, item_json_bytes) + 128);
        let mut object = Object::begin(&mut out);
        object.optional_item("Item", self.item.as_ref());
        object.optional_capacity(self.consumed_capacity.as_ref());
        object.end();
        out
    }

    /// Reads an answer, for clients.
    ///
    /// # Errors
    /// The body is not an answer of this kind.
    pub fn parse(body: &[u8]) -> Result<GetItemResponse, ApiError> {
        read_answer(body)
    }
}

impl Members for GetItemResponse {
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "Item" => self.item = value.read(AttributeMap::ITEM)?,
            "ConsumedCapacity" => self.consumed_capacity = value.new_structure()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}
