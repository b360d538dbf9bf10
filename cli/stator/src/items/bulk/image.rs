//! Items in the files of a run, as DynamoDB JSON.

use serde::de::Error as _;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use stator_model::Item;
use stator_model::json::parse_item;

use crate::items::wire;

/// An item, or `None` where there is none.
pub(super) type Image = Option<Item>;

/// For `#[serde(with)]` on an [`Image`]. A missing member is an error, because `null` would delete an item.
pub(super) mod optional {
    use super::*;

    pub(in super::super) fn serialize<S: Serializer>(
        image: &Image,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        image.as_ref().map(wire).transpose().map_err(S::Error::custom)?.serialize(serializer)
    }

    pub(in super::super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Image, D::Error> {
        let json = Value::deserialize(deserializer)?;
        let item = (!json.is_null()).then(|| parse_item(json.to_string().as_bytes())).transpose();
        item.map_err(|error| D::Error::custom(error.message.unwrap_or_default()))
    }
}

/// For `#[serde(with)]` on an [`Item`].
pub(super) mod required {
    use super::*;

    pub(in super::super) fn serialize<S: Serializer>(
        item: &Item,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        wire(item).map_err(S::Error::custom)?.serialize(serializer)
    }

    pub(in super::super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Item, D::Error> {
        optional::deserialize(deserializer)?.ok_or_else(|| D::Error::custom("the key is null"))
    }
}
