//! No row takes more memory than an item can need, and every item fits.

#[path = "../../../../libs/exchange/src/budget/heap.rs"]
mod heap;

use bytes::Bytes;
use parquet::data_type::{ByteArray, ByteArrayType, DataType, Int32Type};
use parquet::file::properties::{WriterProperties, WriterVersion};
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::parser::parse_message_type;
use stator_exchange::{ROW_BYTES_MAX, ROW_MEMORY_BYTES, TooLarge};
use stator_model::limits::ITEM_SIZE_BYTES_MAX;
use stator_model::value::item_size_bytes;
use stator_model::{AttributeValue, Item};

use self::heap::peak_bytes;
use super::{round_trip, schema_of};
use crate::{Coverage, ReadOptions, Rows};

type Group<'a> = SerializedRowGroupWriter<'a, Vec<u8>>;

fn file(schema: &str, properties: WriterProperties, write: impl FnOnce(&mut Group<'_>)) -> Bytes {
    let schema = parse_message_type(&format!("message m {{ {schema} }}")).unwrap();
    let mut file = SerializedFileWriter::new(Vec::new(), schema.into(), properties.into()).unwrap();
    let mut group = file.next_row_group().unwrap();
    write(&mut group);
    group.close().unwrap();
    file.into_inner().unwrap().into()
}

/// Writes a repeated column. Each row is a value, and how often its list has it.
fn write_lists<T: DataType>(group: &mut Group<'_>, rows: &[(T::T, usize)]) {
    let mut column = group.next_column().unwrap().unwrap();
    for (value, count) in rows {
        let mut repetitions = vec![1; *count];
        repetitions[0] = 0;
        let values = vec![value.clone(); *count];
        let definitions = vec![1; *count];
        column.typed::<T>().write_batch(&values, Some(&definitions), Some(&repetitions)).unwrap();
    }
    column.close().unwrap();
}

/// Checks that the first row of a file is too large, and that the second is `item`.
#[track_caller]
fn check_left_out(file: Bytes, item: &str) {
    let (found, peak) = peak_bytes(|| {
        let rows = Rows::open(file, &ReadOptions::default()).unwrap();
        Vec::from_iter(rows.map(|row| row.unwrap().map_err(|error| format!("{error:#}"))))
    });
    assert!(peak <= ROW_MEMORY_BYTES + ROW_BYTES_MAX, "{} MiB", peak >> 20);
    assert_eq!(found.len(), 2);
    assert_eq!(found[0].as_ref().err(), Some(&TooLarge.to_string()));
    let expected = stator_exchange::parse_plain_value(item).unwrap();
    assert_eq!(AttributeValue::M(found[1].clone().unwrap()), expected);
}

#[test]
fn a_list_that_is_too_large_is_skipped_in_all_columns() {
    let schema = "repeated int32 a; repeated group b { required int32 x; } repeated int32 c;";
    let file = file(schema, WriterProperties::new(), |group| {
        write_lists::<Int32Type>(group, &[(1, 2), (2, 1)]);
        write_lists::<Int32Type>(group, &[(0, 300_000), (3, 2)]);
        write_lists::<Int32Type>(group, &[(4, 100), (5, 1)]);
    });
    check_left_out(file, r#"{"a":[2],"b":[{"x":3},{"x":3}],"c":[5]}"#);
}

#[test]
fn each_use_of_a_string_in_the_dictionary_is_charged() {
    let long = ByteArray::from(vec![b'x'; 200_000]);
    let file = file("repeated binary a (UTF8);", WriterProperties::new(), |group| {
        write_lists::<ByteArrayType>(group, &[(long, 600), ("y".into(), 1)]);
    });
    check_left_out(file, r#"{"a":["y"]}"#);
}

#[test]
fn the_json_of_a_row_shares_its_budget() {
    let maps = format!("[{}]", vec![r#"{"x":1}"#; 50_000].join(","));
    let file = file("repeated binary a (JSON);", WriterProperties::new(), |group| {
        write_lists::<ByteArrayType>(group, &[(maps.as_str().into(), 4), ("1".into(), 1)]);
    });
    check_left_out(file, r#"{"a":[1]}"#);
}

#[test]
fn lists_keep_their_lengths_across_pages_and_runs() {
    let lengths = Vec::from_iter((0..200_usize).map(|row| 1 + (row * row) % 150 * (row % 3)));
    for version in [WriterVersion::PARQUET_1_0, WriterVersion::PARQUET_2_0] {
        let properties = WriterProperties::builder().set_writer_version(version);
        let properties = properties.set_data_page_row_count_limit(7).build();
        let rows = Vec::from_iter((0..).zip(lengths.iter().copied()));
        let file = file("repeated int32 a;", properties, |it| write_lists::<Int32Type>(it, &rows));
        let found = Rows::open(file, &ReadOptions::default()).unwrap();
        let found = Vec::from_iter(found.map(|row| row.unwrap().unwrap().remove("a").unwrap()));
        let list =
            |(row, length)| AttributeValue::L(vec![AttributeValue::N(u64::into(row)); length]);
        assert_eq!(found, Vec::from_iter((0..).zip(lengths.iter().copied()).map(list)));
    }
}

/// A list with a set is both in its column and in `_rest`. The sets are at the deepest level.
#[test]
fn the_largest_item_of_nested_maps_comes_back() {
    let in_map = |inner, _| AttributeValue::M([("m".to_owned(), inner)].into());
    let member = (0..30).fold(AttributeValue::Ss(vec![String::new()]), in_map);
    let count = (ITEM_SIZE_BYTES_MAX - 4) / (1 + member.size_bytes());
    let items = [Item::from([("v".to_owned(), AttributeValue::L(vec![member; count]))])];
    assert!(item_size_bytes(&items[0]) > ITEM_SIZE_BYTES_MAX - 200);
    assert!(round_trip(&items, &schema_of(&items, &[], Coverage::All)) == items);
}
