//! Generators for property tests.

use bytes::Bytes;
use proptest::prelude::*;
use stator_model::number::Number;
use stator_model::value::{AttributeValue, Item};

/// Any item that DynamoDB could hold, small enough for a property test.
pub fn any_item() -> impl Strategy<Value = Item> {
    proptest::collection::btree_map(".{1,8}", any_value(), 0..6)
}

fn any_number() -> impl Strategy<Value = Number> {
    (any::<i64>(), -60..60_i32).prop_filter_map("out of range", |(coefficient, exponent)| {
        Number::parse(&format!("{coefficient}e{exponent}")).ok()
    })
}

fn any_value() -> impl Strategy<Value = AttributeValue> {
    let bytes = || proptest::collection::vec(any::<u8>(), 0..20).prop_map(Bytes::from);
    let leaf = prop_oneof![
        ".{0,20}".prop_map(AttributeValue::S),
        any_number().prop_map(AttributeValue::N),
        bytes().prop_map(AttributeValue::B),
        proptest::collection::vec(".{0,6}", 1..4).prop_map(AttributeValue::Ss),
        proptest::collection::vec(any_number(), 1..4).prop_map(AttributeValue::Ns),
        proptest::collection::vec(bytes(), 1..4).prop_map(AttributeValue::Bs),
        any::<bool>().prop_map(AttributeValue::Bool),
        Just(AttributeValue::Null),
    ];
    leaf.prop_recursive(4, 24, 4, |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 0..4).prop_map(AttributeValue::L),
            proptest::collection::btree_map(".{0,6}", inner, 0..4).prop_map(AttributeValue::M),
        ]
    })
}
