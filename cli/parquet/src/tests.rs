//! Whatever its columns are, a file gives back exactly its items.

mod memory;

use bytes::Bytes;
use parquet::data_type::Int32Type;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::select;
use stator_model::{AttributeValue, Item, KeyAttribute, ScalarType};

use crate::{Census, ColumnType, Coverage, Dataset, Layout, ReadOptions, Rows, Schema, Writer};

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
    census.extend(&mut schema, &[], declared, &Schema::default(), coverage).unwrap();
    schema
}

fn round_trip(items: &[Item], schema: &Schema) -> Vec<Item> {
    let mut writer = Writer::new(Vec::new(), schema, Layout::Items).unwrap();
    items.iter().for_each(|item| writer.write(item.clone(), None).unwrap());
    Rows::open(Bytes::from(writer.finish().unwrap()), &ReadOptions::default())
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

fn census_of(json: &str) -> Census {
    let AttributeValue::M(item) = stator_exchange::parse_plain_value(json).unwrap() else {
        panic!("{json}")
    };
    let mut census = Census::default();
    census.add(&item);
    census
}

#[test]
fn a_valid_name_keeps_its_column_and_what_a_query_would_miss_is_reported() {
    let census = census_of(
        r#"{"a-b": 1, "a_b": 2, "big": 1e30, "text": "x", "ratio": 0.30000000000000004}"#,
    );
    let declared = ["big", "text"].map(|name| (name.to_owned(), ColumnType::Integer));
    let mut schema = Schema::default();
    census.extend(&mut schema, &[], &declared, &Schema::default(), Coverage::All).unwrap();
    assert_eq!(schema.column_of("a_b").unwrap().name, "a_b");
    let warnings = census.warnings(&schema, &declared);
    let expected = ["larger numbers", "other types", "is called a_b_2", "sums are approximate"];
    assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
    assert!(warnings.iter().zip(expected).all(|(line, part)| line.contains(part)), "{warnings:?}");
}

#[test]
fn the_first_item_gives_a_number_key_its_type_and_a_new_copy_keeps_a_type_that_fits() {
    let keys = [KeyAttribute { name: "id".to_owned(), scalar_type: ScalarType::N }];
    let choose = |json: &str, earlier: &Schema| {
        let mut schema = Schema::default();
        for census in [Census::default(), census_of(json)] {
            census.extend(&mut schema, &keys, &[], earlier, Coverage::Sample).unwrap();
        }
        (Vec::from_iter(schema.0.iter().map(|it| it.kind.to_string())).join(" "), schema)
    };
    let (types, earlier) = choose(r#"{"id": 1e35, "total": "20"}"#, &Schema::default());
    assert_eq!(types, "decimal:0 string");
    assert_eq!(choose(r#"{"id": 1, "total": 20}"#, &earlier).0, "decimal:0 decimal:9");
}

#[test]
fn the_scripts_of_amazons_engines_name_only_s3_and_hide_no_long_value() {
    let schema = &Schema::default();
    let dataset = Dataset {
        table: "t",
        location: "gs://lake/t/",
        schema,
        earlier: schema,
        layout: Layout::Items,
    };
    let [_, (_, trino), (_, athena), (_, redshift)] = dataset.scripts();
    assert!(trino.contains("gs://") && !athena.contains("gs://") && !redshift.contains("gs://"));
    assert!(redshift.contains("'surplus_char_handling' = 'FAIL'"));
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_file_with_any_flipped_bit_ends_in_rows_or_an_error() {
    let item = |it: u64| {
        Item::from([
            ("a".to_owned(), AttributeValue::N(it.into())),
            ("b".to_owned(), AttributeValue::string("x")),
        ])
    };
    let items = Vec::from_iter((0..5).map(item));
    let mut writer =
        Writer::new(Vec::new(), &schema_of(&items, &[], Coverage::All), Layout::Items).unwrap();
    items.into_iter().for_each(|item| writer.write(item, None).unwrap());
    let whole = writer.finish().unwrap();
    let fails = |bit: &usize| {
        let mut file = whole.clone();
        file[bit / 8] ^= 1 << (bit % 8);
        let count =
            || Rows::open(Bytes::from(file), &ReadOptions::default()).map_or(0, Iterator::count);
        !std::panic::catch_unwind(count).is_ok_and(|count| count < 100)
    };
    assert_eq!(Vec::from_iter((0..8 * whole.len()).filter(fails)), [0_usize; 0]);
}

/// Returns the items of a file with one column of integers, which has these definition and repetition levels.
fn read_levels(schema: &str, definitions: &[i16], repetitions: &[i16]) -> String {
    let schema = parse_message_type(&format!("message m {{ {schema} }}")).unwrap();
    let mut file =
        SerializedFileWriter::new(Vec::new(), schema.into(), Default::default()).unwrap();
    let mut group = file.next_row_group().unwrap();
    let mut column = group.next_column().unwrap().unwrap();
    let writer = column.typed::<Int32Type>();
    let defined = writer.get_descriptor().max_def_level();
    let values =
        Vec::from_iter((1..).take(definitions.iter().filter(|it| **it == defined).count()));
    writer.write_batch(&values, Some(definitions), Some(repetitions)).unwrap();
    column.close().unwrap();
    group.close().unwrap();
    let mut json = Vec::new();
    for row in Rows::open(Bytes::from(file.into_inner().unwrap()), &ReadOptions::default()).unwrap()
    {
        stator_exchange::write_plain_item(&row.unwrap().unwrap(), &mut json);
    }
    String::from_utf8(json).unwrap()
}

#[test]
fn the_lists_of_older_writers_have_the_levels_that_the_format_gives_them() {
    for (schema, expected) in [
        ("required group a (LIST) { repeated int32 array; }", r#"{"a":[1,2]}{"a":[]}"#),
        ("repeated int32 a;", r#"{"a":[1,2]}{"a":[]}"#),
        (
            "required group a (LIST) { repeated group bag { required int32 x; } }",
            r#"{"a":[1,2]}{"a":[]}"#,
        ),
        (
            "required group a (LIST) { repeated group array { required int32 x; } }",
            r#"{"a":[{"x":1},{"x":2}]}{"a":[]}"#,
        ),
        (
            "required group a (LIST) { repeated group a_tuple { required int32 x; } }",
            r#"{"a":[{"x":1},{"x":2}]}{"a":[]}"#,
        ),
    ] {
        assert_eq!(read_levels(schema, &[1, 1, 0], &[0, 1, 0]), expected, "{schema}");
    }
    let nested =
        "optional group a (LIST) { repeated group array (LIST) { repeated int32 array; } }";
    assert_eq!(
        read_levels(nested, &[3, 3, 2, 3, 0], &[0, 2, 1, 1, 0]),
        r#"{"a":[[1,2],[],[3]]}{}"#
    );
}
