//! An item in the native encoding, as the cache stores it: its key bytes and its value bytes, each as a CBOR byte string.
//!
//! That is what BatchGetItem answers for an item, and GetItem answers the second half.

use std::sync::Arc;

use stator_model::{Item, KeySchema};

use super::answer::value_bytes;
use super::cbor::{Read, Reader, Writer};
use super::key::{key_bytes, read_key};
use super::lists::{AttributeList, AttributeLists, ListId, ListIds};
use super::value::read_value;

/// The names that a packed item lacks. Items with the same attributes share one.
#[derive(Debug, PartialEq, Eq)]
pub struct Layout {
    pub schema: KeySchema,
    /// The attribute list that the value bytes refer to.
    pub names: Arc<[String]>,
}

/// Bytes that a [`Packer`] has written, with their names.
#[derive(Clone, Copy)]
pub struct PackedItem<'a> {
    pub bytes: &'a [u8],
    pub layout: &'a Layout,
}

/// Packs items, and collects the attribute lists that must be on disk before a client gets them.
pub struct Packer<'l>(ListIds<'l>);

impl<'l> Packer<'l> {
    pub fn new(lists: &'l dyn AttributeLists) -> Self {
        Self(ListIds::new(lists))
    }

    /// Returns the item's bytes and the id of its attribute list; `None` if it lacks a key attribute, or could not be
    /// decoded again. Another upstream may allow deeper or larger values than DynamoDB.
    pub fn pack(&mut self, schema: &KeySchema, item: &Item) -> Option<(Vec<u8>, ListId)> {
        let (key, values) = (key_bytes(schema, item)?, value_bytes(schema, item, &mut self.0));
        let mut reader = Reader::new(&values);
        let id = ListId::try_from(reader.integer().ok()?).ok()?;
        while !reader.is_at_end() {
            read_value(&mut reader).ok()?;
        }
        read_key(schema, &key).ok()?;
        let mut writer = Writer::with_capacity(key.len() + values.len() + 10);
        writer.bytes(&key);
        writer.bytes(&values);
        Some((writer.finish(), id))
    }

    pub fn new_lists(self) -> Vec<AttributeList> {
        self.0.new
    }
}

impl<'a> PackedItem<'a> {
    /// Returns the byte string of the values.
    pub(super) fn values(self) -> &'a [u8] {
        let mut reader = Reader::new(self.bytes);
        reader.skip().expect("a packed item begins with its key");
        reader.rest()
    }

    /// Decodes the attributes whose name is `wanted`.
    pub fn attributes(self, wanted: &dyn Fn(&str) -> bool) -> Item {
        self.read(wanted).expect("a packed item is readable with its layout")
    }

    fn read(self, wanted: &dyn Fn(&str) -> bool) -> Read<Item> {
        let Layout { schema, names } = self.layout;
        let mut reader = Reader::new(self.bytes);
        let (key, values) = (reader.bytes()?, reader.bytes()?);
        let mut item = Item::new();
        if schema.attributes().any(|attribute| wanted(&attribute.name)) {
            item = read_key(schema, &key)?;
            item.retain(|name, _| wanted(name));
        }
        let mut reader = Reader::new(&values);
        reader.integer()?;
        for name in names.iter() {
            match wanted(name) {
                true => drop(item.insert(name.clone(), read_value(&mut reader)?)),
                false => reader.skip()?,
            }
        }
        Ok(item)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use stator_model::{AttributeValue, ScalarType};

    use super::super::key::tests::schema;
    use super::super::lists::tests::Given;
    use super::*;
    use crate::wire::{parse_attributes, parse_item};

    #[test]
    fn an_item_that_could_not_be_decoded_again_is_not_packed() {
        let schema = schema(("p", ScalarType::S), None);
        let is_packed = |key: AttributeValue, depth| {
            let value =
                (0..depth).fold(AttributeValue::Null, |inner, _| AttributeValue::L(vec![inner]));
            let item = Item::from([("p".to_owned(), key), ("v".to_owned(), value)]);
            Packer::new(&Given::default()).pack(&schema, &item).is_some()
        };
        assert!(is_packed(AttributeValue::string("a"), 32));
        assert!(!is_packed(AttributeValue::string("a"), 40));
        assert!(!is_packed(AttributeValue::B(vec![0xff].into()), 0));
    }

    proptest! {
        #[test]
        fn a_packed_item_has_the_attributes_of_its_json(
            number in "-?[1-9]\\.[0-9]{0,37}1?E-?[0-9]{1,2}",
            text in "[a-z😀é]{1,4}",
            mask: u8,
        ) {
            let json = format!(
                r#"{{"p":{{"N":"{number}"}},"s":{{"N":"{number}"}},"{text}\"":{{"S":"{text}"}},"0":{{"NS":["{number}","0"]}},
                "1":{{"M":{{"{text}":{{"L":[{{"NULL":true}},{{"B":""}},{{"BOOL":false}}]}}}}}},"2":{{"BS":["AQ=="]}}}}"#
            );
            let item = parse_item(&json);
            prop_assume!(item.is_ok());
            let (mut item, lists) = (item.unwrap(), Given::default());
            let schema = schema(("p", ScalarType::N), Some(("s", ScalarType::N)));
            let mut packer = Packer::new(&lists);
            let (bytes, id) = packer.pack(&schema, &item).unwrap();
            let list = packer.new_lists().remove(0);
            prop_assert_eq!(id, list.id);
            let packed = PackedItem { bytes: &bytes, layout: &Layout { schema, names: list.names } };
            prop_assert_eq!(&packed.attributes(&|_| true), &item);

            let wanted = |name: &str| mask >> (name.as_bytes()[0] % 8) & 1 == 1;
            item.retain(|name, _| wanted(name));
            prop_assert_eq!(&packed.attributes(&wanted), &item);
            prop_assert_eq!(parse_attributes(json.as_bytes(), &wanted).unwrap(), item);
        }
    }
}
