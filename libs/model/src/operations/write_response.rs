//! The answer of PutItem, UpdateItem and DeleteItem.

use serde::de::MapAccess;

use crate::capacity::ConsumedCapacity;
use crate::error::ApiError;
use crate::json::AttributeMap;
use crate::json::read::{Member, Members, read_answer};
use crate::json::write::{Object, item_json_bytes};
use crate::value::Item;

/// The answer to a write of one item: `{}` unless the request asked for attributes or capacity.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WriteResponse {
    /// The attributes that `ReturnValues` asked for; absent when there are none.
    pub attributes: Option<Item>,
    /// The capacity that the write consumed, if the request asked for it.
    pub consumed_capacity: Option<ConsumedCapacity>,
}

impl WriteResponse {
    /// Writes the body of the answer.
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.attributes.as_ref().map_or(0, item_json_bytes) + 128);
        let mut object = Object::begin(&mut out);
        object.optional_item(
            "Attributes",
            self.attributes.as_ref().filter(|attributes| !attributes.is_empty()),
        );
        object.optional_capacity(self.consumed_capacity.as_ref());
        object.end();
        out
    }

    /// Reads an answer, for clients.
    ///
    /// # Errors
    /// The body is not an answer of this kind.
    pub fn parse(body: &[u8]) -> Result<WriteResponse, ApiError> {
        read_answer(body)
    }
}

impl Members for WriteResponse {
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "Attributes" => self.attributes = value.read(AttributeMap::ITEM)?,
            "ConsumedCapacity" => self.consumed_capacity = value.new_structure()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}
