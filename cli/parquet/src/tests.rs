//! Whatever its columns are, a file gives back exactly its items.

use bytes::Bytes;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::select;
use stator_model::{AttributeValue, Item};

use crate::{Census, ColumnType, Coverage, Layout, Rows, Schema, Writer};

const NAMES: [&str; 7] = ["a", "A", "a_2", "_rest", "x_rest", "é \"b\"", "_key"];

fn value() -> impl Strategy<Value = AttributeValue> {
    let leaf = prop_oneof![
        ".{0,4}".prop_map(AttributeValue::S),
        r"-?[0-9]{1,19}(\.[0-9]{1,19})?(e-?[0-9]{1,2})?"
            .prop_map(|text| AttributeValue::N(text.parse().unwrap())),
        r"-?[0-9]\.[0-9]{2}|9{38}(e88)?|1e-130|-9223372036854775808"
            .prop_map(|text| AttributeValue::N(text.parse().unwrap())),
        vec(any::<u8>(), 0..3).prop_map(|bytes| AttributeValue::B(bytes.into())),
        ".".prop_map(|text| AttributeValue::Ss(vec![text])),
        any::<bool>().prop_map(AttributeValue::Bool),
        Just(AttributeValue::Null),
    ];
    prop_oneof![
        4 => leaf.clone(),
        1 => vec(leaf.clone(), 0..3).prop_map(AttributeValue::L),
        1 => btree_map("[a-c]", leaf, 0..3).prop_map(AttributeValue::M),
    ]
}

fn schema_of(items: &[Item], declared: &[(String, ColumnType)], coverage: Coverage) -> Schema {
    let (mut census, mut schema) = (Census::default(), Schema::default());
    items.iter().for_each(|item| census.add(item));
    census.extend(&mut schema, &[], declared, coverage).unwrap();
    schema
}

fn round_trip(items: &[Item], schema: &Schema) -> Vec<Item> {
    let mut writer = Writer::new(Vec::new(), schema, Layout::Items).unwrap();
    items.iter().for_each(|item| writer.write(item.clone(), None).unwrap());
    Rows::open(Bytes::from(writer.finish().unwrap()))
        .unwrap()
        .map(|row| row.unwrap().unwrap())
        .collect()
}

proptest! {
    #[test]
    fn no_choice_of_columns_loses_anything(
        items in vec(btree_map(select(&NAMES[..]).prop_map(String::from), value(), 0..7), 0..12),
        declared in btree_map(select(&NAMES[..]), "string|integer|double|json|binary|boolean|decimal:(0|2|37)", 0..7),
    ) {
        let declared = Vec::from_iter(declared.iter().map(|(name, kind)| (name.to_string(), kind.parse().unwrap())));
        prop_assert_eq!(round_trip(&items, &schema_of(&items, &declared, Coverage::All)), items);
    }
}

#[test]
fn numbers_get_the_narrowest_exact_type_unless_more_may_follow() {
    let check = |numbers: &[&str], of_all: &str, of_sample: &str| {
        let items = Vec::from_iter(
            numbers
                .iter()
                .map(|it| Item::from([("n".to_owned(), AttributeValue::N(it.parse().unwrap()))])),
        );
        let types = [Coverage::All, Coverage::Sample]
            .map(|coverage| schema_of(&items, &[], coverage).0[0].kind.to_string());
        assert_eq!(types, [of_all, of_sample], "{numbers:?}");
    };
    check(&["0", "-1200"], "integer", "decimal:9");
    check(&["19.90", "0.25"], "decimal:2", "decimal:9");
    check(&["1e37"], "decimal:0", "double");
    check(&["1e37", "0.5"], "double", "double");
    check(&["0.30000000000000004"], "double", "double");
}

#[test]
fn the_rarest_attributes_of_a_wide_table_get_no_column() {
    let item = |at| {
        Item::from(
            [format!("a{at}"), "z".to_owned()].map(|name| (name, AttributeValue::Bool(true))),
        )
    };
    let items = Vec::from_iter((0..300).map(item));
    let schema = schema_of(&items, &[], Coverage::All);
    assert_eq!((schema.0.len(), schema.0[0].name.as_str()), (250, "z"));
    assert_eq!(round_trip(&items, &schema), items);
}
