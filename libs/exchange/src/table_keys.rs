//! What the table demands of its items.

use stator_model::key::check_not_empty;
use stator_model::operations::check_put_size;
use stator_model::table::{AttributeDefinition, KeySchemaElement, KeyType, TableSettings};
use stator_model::{Item, KeyAttribute, KeySchema, PrimaryKey, ScalarType};

use crate::fault::Fault;

/// The key attributes of the table that items are for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableKeys {
    /// The table's own key.
    pub key_schema: KeySchema,
    /// The types of all key attributes, those of the table's indexes included.
    pub attribute_definitions: Vec<AttributeDefinition>,
}

impl From<&TableSettings> for TableKeys {
    fn from(settings: &TableSettings) -> TableKeys {
        TableKeys {
            key_schema: settings.key_schema.clone(),
            attribute_definitions: settings.attribute_definitions.clone(),
        }
    }
}

impl TableKeys {
    /// The keys as DescribeTable answers them. `None` if a part is missing.
    pub fn described(
        key_schema: &[KeySchemaElement],
        attribute_definitions: &[AttributeDefinition],
    ) -> Option<TableKeys> {
        let attribute = |key_type| {
            let element = key_schema.iter().find(|element| element.key_type == key_type)?;
            let mut definitions = attribute_definitions.iter();
            let definition = definitions
                .find(|definition| definition.attribute_name == element.attribute_name)?;
            Some(KeyAttribute {
                name: element.attribute_name.clone(),
                scalar_type: definition.attribute_type,
            })
        };
        let key_schema = KeySchema {
            partition_key: attribute(KeyType::Hash)?,
            sort_key: attribute(KeyType::Range),
        };
        Some(TableKeys { key_schema, attribute_definitions: attribute_definitions.to_vec() })
    }

    /// The type of an attribute that is part of some key.
    pub fn type_of(&self, name: &str) -> Option<ScalarType> {
        let mut definitions = self.attribute_definitions.iter();
        definitions
            .find(|definition| definition.attribute_name == name)
            .map(|definition| definition.attribute_type)
    }

    /// Refuses an item that PutItem refuses, and finds the key of any other.
    ///
    /// Only the limits that depend on the indexes themselves are left out: the length of keys with several attributes, and the size
    /// of an item with its entries in local indexes.
    ///
    /// # Errors
    /// What is wrong with the item.
    pub fn check(&self, item: &Item) -> Result<PrimaryKey, Fault> {
        let key = self.key_schema.key_of_item(item).map_err(Fault::refused)?;
        for definition in &self.attribute_definitions {
            let Some(value) = item.get(&definition.attribute_name) else { continue };
            let attribute = KeyAttribute {
                name: definition.attribute_name.clone(),
                scalar_type: definition.attribute_type,
            };
            if !attribute.scalar_type.matches(value) {
                return Err(Fault::new(format!(
                    "the key attribute {} of an index has the type {}, and must have {}",
                    attribute.name,
                    value.type_name(),
                    attribute.scalar_type.as_str()
                )));
            }
            check_not_empty(&attribute, value).map_err(Fault::refused)?;
        }
        check_put_size(item).map_err(Fault::refused)?;
        Ok(key)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use stator_model::AttributeValue;
    use stator_model::json::parse_item;

    use super::*;

    /// A table with the partition key `id`, the sort key `n`, and an index on `by`.
    pub(crate) fn keys() -> TableKeys {
        let element =
            |name: &str, key_type| KeySchemaElement { attribute_name: name.to_owned(), key_type };
        let definition = |name: &str, attribute_type| AttributeDefinition {
            attribute_name: name.to_owned(),
            attribute_type,
        };
        TableKeys::described(
            &[element("id", KeyType::Hash), element("n", KeyType::Range)],
            &[
                definition("id", ScalarType::S),
                definition("n", ScalarType::N),
                definition("by", ScalarType::S),
            ],
        )
        .unwrap()
    }

    fn check_refused(item: &str, expected: &str) {
        let item = parse_item(item.as_bytes()).unwrap();
        assert_eq!(keys().check(&item).unwrap_err().to_string(), expected);
    }

    #[test]
    fn what_put_item_refuses_is_refused() {
        check_refused(r#"{"n":{"N":"1"}}"#, "Missing the key id in the item");
        check_refused(
            r#"{"id":{"S":"a"},"n":{"S":"1"}}"#,
            "Type mismatch for key n expected: N actual: S",
        );
        check_refused(
            r#"{"id":{"S":""},"n":{"N":"1"}}"#,
            "The AttributeValue for a key attribute cannot contain an empty string value. Key: id",
        );
        check_refused(
            r#"{"id":{"S":"a"},"n":{"N":"1"},"by":{"N":"2"}}"#,
            "the key attribute by of an index has the type N, and must have S",
        );
        let mut item = parse_item(br#"{"id":{"S":"a"},"n":{"N":"1"},"by":{"S":"b"}}"#).unwrap();
        assert_eq!(keys().check(&item).unwrap().to_item(&keys().key_schema).len(), 2);
        item.insert("text".to_owned(), AttributeValue::string("x".repeat(409_600)));
        let fault = keys().check(&item).unwrap_err();
        assert_eq!(fault.to_string(), "Item size has exceeded the maximum allowed size");
    }
}
