//! Keys and items as people type them: `alice`, `total=7`, `paid:=true`.
//!
//! The table tells the type of a key attribute. Nothing is guessed for other attributes: `zip=01234` is a string.

use anyhow::{Result, anyhow, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::de::IgnoredAny;
use stator_exchange::{TableKeys, parse_plain_value};
use stator_model::{AttributeValue, Item, KeyAttribute, Number, ScalarType};

use crate::output::shell_word;
use crate::table::Key;

/// The value of a key attribute. A binary one is base64.
pub(super) fn scalar(text: &str, attribute: &KeyAttribute) -> Result<AttributeValue> {
    let name = &attribute.name;
    match attribute.scalar_type {
        ScalarType::S => Ok(AttributeValue::string(text)),
        ScalarType::N => Number::parse(text.trim()).map(AttributeValue::N).map_err(|_| {
            anyhow!("{name} is a number such as -12.5, of at most 38 digits; {text:?} is invalid")
        }),
        ScalarType::B => match BASE64.decode(text.trim()) {
            Ok(bytes) => Ok(AttributeValue::B(bytes.into())),
            Err(_) => bail!("{name} is binary, and {text:?} is not base64"),
        },
    }
}

/// Values for at least the first `needed` attributes of a key. A word is `NAME=VALUE` only if it begins with the name of one of
/// them. The other words stand for the remaining attributes, in their order.
pub(super) fn key(words: &[String], key: &Key, needed: usize) -> Result<Item> {
    let mut values = Item::new();
    let mut unnamed = Vec::new();
    for word in words {
        let named = key.attributes.iter().find_map(|attribute| {
            let rest = word.strip_prefix(attribute.name.as_str())?;
            // A word that ends with its first `=` is base64.
            Some((attribute, rest.strip_prefix('=').filter(|text| !matches!(*text, "" | "="))?))
        });
        match named {
            Some((attribute, text)) => add(&mut values, &attribute.name, scalar(text, attribute)?)?,
            None => unnamed.push(word),
        }
    }
    for word in unnamed {
        let free = key.attributes.iter().find(|attribute| !values.contains_key(&attribute.name));
        let Some(attribute) = free else {
            bail!("{word:?} is one value too many; the key is {}", key.shown());
        };
        values.insert(attribute.name.clone(), scalar(word, attribute)?);
    }
    without_gaps(values, key, needed)
}

/// The values that belong to a key, if they are those of its first attributes, and at least `needed`.
pub(super) fn without_gaps(mut values: Item, key: &Key, needed: usize) -> Result<Item> {
    values.retain(|name, _| key.attributes.iter().any(|attribute| attribute.name == *name));
    let mut first = key.attributes.iter().take(needed.max(values.len()));
    if let Some(missing) = first.find(|attribute| !values.contains_key(&attribute.name)) {
        bail!("a value for {} is missing; the key is {}", missing.name, key.shown());
    }
    Ok(values)
}

/// An item from words of the forms `NAME=TEXT` and `NAME:=JSON`.
pub(super) fn item(words: &[String], keys: &TableKeys) -> Result<Item> {
    let mut item = Item::new();
    for word in words {
        let Some((name, text)) = word.split_once('=').filter(|(name, _)| !name.is_empty()) else {
            bail!(
                "{word:?} is neither NAME=TEXT nor NAME:=JSON. For a file, write --file {}",
                shell_word(word)
            );
        };
        match (name.strip_suffix(':'), key_attribute(name, keys)) {
            (Some(name), _) => add(&mut item, name, json(name, text)?)?,
            (None, Some(attribute)) => add(&mut item, name, scalar(text, &attribute)?)?,
            (None, None) => add(&mut item, name, AttributeValue::string(text))?,
        }
    }
    Ok(item)
}

fn key_attribute(name: &str, keys: &TableKeys) -> Option<KeyAttribute> {
    let mut definitions = keys.attribute_definitions.iter();
    let definition = definitions.find(|definition| definition.attribute_name == name)?;
    Some(KeyAttribute { name: name.to_owned(), scalar_type: definition.attribute_type })
}

fn json(name: &str, text: &str) -> Result<AttributeValue> {
    if serde_json::from_str::<IgnoredAny>(text).is_err() {
        bail!("{name}: {text:?} is not JSON. For a string, write = in place of :=");
    }
    parse_plain_value(text).map_err(|fault| anyhow!("{name}: {fault}"))
}

fn add(item: &mut Item, name: &str, value: AttributeValue) -> Result<()> {
    if item.insert(name.to_owned(), value).is_some() {
        bail!("{name} is given twice");
    }
    Ok(())
}

#[cfg(test)]
pub(super) mod tests {
    use stator_model::KeySchema;
    use stator_model::json::item_to_json;
    use stator_model::table::AttributeDefinition;

    use super::*;

    /// The partition key `id` is a string, the sort key `n` a number, and the key `raw` of an index is binary.
    pub(in crate::items) fn keys() -> TableKeys {
        let all = [("id", ScalarType::S), ("n", ScalarType::N), ("raw", ScalarType::B)];
        let [id, n, _] =
            all.map(|(name, scalar_type)| KeyAttribute { name: name.to_owned(), scalar_type });
        let definitions = all.map(|(name, attribute_type)| AttributeDefinition {
            attribute_name: name.to_owned(),
            attribute_type,
        });
        TableKeys {
            key_schema: KeySchema { partition_key: id, sort_key: Some(n) },
            attribute_definitions: definitions.to_vec(),
        }
    }

    pub(in crate::items) fn table_key() -> Key {
        let KeySchema { partition_key, sort_key } = keys().key_schema;
        Key { attributes: vec![partition_key, sort_key.unwrap()], partition_attributes: 1 }
    }

    /// The item in DynamoDB JSON, or the error.
    pub(in crate::items) fn told(item: Result<Item>) -> String {
        item.map_or_else(
            |error| format!("{error:#}"),
            |item| String::from_utf8(item_to_json(&item)).unwrap(),
        )
    }

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn a_key_is_read_by_order_or_by_name() {
        let read = |line| told(key(&words(line), &table_key(), 2));
        for line in ["007 007", "n=7 id=007", "n=7 007", "id=007 7.0"] {
            assert_eq!(read(line), r#"{"id":{"S":"007"},"n":{"N":"7"}}"#, "{line}");
        }
        assert_eq!(read("a=b 1"), r#"{"id":{"S":"a=b"},"n":{"N":"1"}}"#);
        assert_eq!(read("id=n=2 1"), r#"{"id":{"S":"n=2"},"n":{"N":"1"}}"#);
        assert_eq!(read("id== 1"), r#"{"id":{"S":"id=="},"n":{"N":"1"}}"#);
    }

    #[test]
    fn a_wrong_key_is_explained() {
        let read = |line, needed| told(key(&words(line), &table_key(), needed));
        assert_eq!(read("a", 2), "a value for n is missing; the key is id (S), n (N)");
        assert_eq!(read("n=1", 1), "a value for id is missing; the key is id (S), n (N)");
        assert_eq!(read("a 1 2", 2), "\"2\" is one value too many; the key is id (S), n (N)");
        assert_eq!(read("n=1 n=2", 2), "n is given twice");
        assert!(read("a 1,5", 2).starts_with("n is a number such as"));
    }

    #[test]
    fn only_keys_and_json_are_other_than_strings() {
        let line =
            r#"n=1 raw=AQ== zip=01234 big:=12345678901234567890123456789012345678 l:=[true,"="]"#;
        assert_eq!(
            told(item(&words(line), &keys())),
            concat!(
                r#"{"big":{"N":"12345678901234567890123456789012345678"},"#,
                r#""l":{"L":[{"BOOL":true},{"S":"="}]},"n":{"N":"1"},"raw":{"B":"AQ=="},"zip":{"S":"01234"}}"#
            )
        );
    }

    #[test]
    fn a_wrong_word_is_explained() {
        let read = |line| told(item(&words(line), &keys()));
        assert!(read("order.json").ends_with("write --file order.json"));
        assert!(read("a:=yes").starts_with("a: \"yes\" is not JSON"));
        assert!(read(r#"a:=1,"value":2"#).contains("is not JSON"));
    }
}
