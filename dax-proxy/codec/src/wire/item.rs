//! Reads and writes items and keys as JSON, with the reader and writer of the model.

use std::fmt;

use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;
use stator_model::json::{Object, item_to_json, parse_item as parse};
use stator_model::{ApiError, Item};

use super::members::{MembersError, Text};

/// Reads an item, a `Key`, or a map of expression values, which all have the same JSON.
///
/// # Errors
/// What DynamoDB says about a value that is not valid.
pub fn parse_item(json: &str) -> Result<Item, ApiError> {
    parse(json.as_bytes())
}

/// As [`parse_item`], from bytes.
///
/// # Errors
/// As [`parse_item`].
pub fn parse_item_bytes(json: &[u8]) -> Result<Item, ApiError> {
    parse(json)
}

/// As [`parse_item_bytes`], but parses only the attributes whose name is `wanted`.
///
/// # Errors
/// As [`parse_item`].
pub fn parse_attributes(json: &[u8], wanted: &dyn Fn(&str) -> bool) -> Result<Item, ApiError> {
    struct Selection<'w>(&'w dyn Fn(&str) -> bool);
    impl<'de> Visitor<'de> for Selection<'_> {
        type Value = Vec<u8>;
        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("an item")
        }
        fn visit_map<M: MapAccess<'de>>(self, mut attributes: M) -> Result<Vec<u8>, M::Error> {
            let mut json = Vec::with_capacity(256);
            let mut selected = Object::begin(&mut json);
            while let Some((Text(name), value)) = attributes.next_entry::<_, &RawValue>()? {
                if self.0(&name) {
                    selected.member(&name).extend_from_slice(value.get().as_bytes());
                }
            }
            selected.end();
            Ok(json)
        }
    }
    let selected = serde_json::Deserializer::from_slice(json).deserialize_map(Selection(wanted));
    parse(&selected.map_err(|_| MembersError::Malformed)?)
}

/// The JSON of an item, as DynamoDB writes it.
pub fn item_json(item: &Item) -> Vec<u8> {
    item_to_json(item)
}
