//! Items and keys in a form that does not depend on how an endpoint writes them.

use anyhow::{Result, anyhow};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use stator_model::Item;
use stator_model::json::{item_to_json, parse_item};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct KeyNames(pub(super) Vec<String>);

/// Canonical DynamoDB JSON of the key attributes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key(pub(super) Vec<u8>);

impl KeyNames {
    pub(super) fn key_of(&self, item: &Item) -> Key {
        let attribute = |name: &String| Some((name.clone(), item.get(name)?.clone()));
        Key(item_to_json(&self.0.iter().filter_map(attribute).collect()))
    }
}

pub(super) fn parse(item: &RawValue) -> Result<Item> {
    // The parser's message may quote a value.
    parse_item(item.get().as_bytes()).map_err(|_| anyhow!("an item is not valid DynamoDB JSON"))
}
