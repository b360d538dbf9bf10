//! No row takes more memory than an item can need, and every item fits.

use std::io::{self, Read, Write as _};

use flate2::write::GzEncoder;
use stator_model::json::item_to_json;
use stator_model::limits::ITEM_SIZE_BYTES_MAX;
use stator_model::value::item_size_bytes;
use stator_model::{AttributeValue, Item};

use super::heap::peak_bytes;
use super::{ROW_MEMORY_BYTES, TooLarge};
use crate::ion::write_ion_item;
use crate::table_keys::tests::keys;
use crate::{CsvOptions, Format, ROW_BYTES_MAX, ReadOptions, read, write_plain_item};

/// The values of a row, and its text.
const PEAK_BYTES_MAX: usize = ROW_MEMORY_BYTES + ROW_BYTES_MAX;

/// Reads a file within [`PEAK_BYTES_MAX`]. Returns the size of each item, or why a row has none.
#[track_caller]
fn outcomes(format: Format, file: impl Read + Send) -> Vec<Result<usize, String>> {
    let (outcomes, peak) = peak_bytes(|| {
        let mut rows = read(file, &keys(), ReadOptions::new(format)).unwrap();
        let mut outcomes = Vec::new();
        while let Some(row) = rows.next() {
            let size = row.unwrap().item.and_then(|item| {
                keys().check(&item)?;
                rows.last_condition()?;
                Ok(item_size_bytes(&item))
            });
            outcomes.push(size.map_err(|fault| fault.to_string()));
        }
        outcomes
    });
    assert!(peak <= PEAK_BYTES_MAX, "{} MiB", peak >> 20);
    outcomes
}

/// Checks that the first row of a file is too large, and that the second is read.
#[track_caller]
fn check_left_out(format: Format, file: impl AsRef<[u8]>) {
    assert_eq!(outcomes(format, file.as_ref()), [Err(TooLarge.to_string()), Ok(SMALL_BYTES)]);
}

/// An item that has only its key, and its size.
const TYPED: &str = r#"{"id":{"S":"a"},"n":{"N":"1"}}"#;
const PLAIN: &str = r#"{"id":"a","n":1}"#;
const SMALL_BYTES: usize = 6;

/// A map of one member takes the most memory for its text.
const TYPED_MAP: &str = r#"{"M":{"x":{"N":"1"}}}"#;
const PLAIN_MAP: &str = r#"{"x":1}"#;

fn list(member: &str, count: usize) -> String {
    format!("[{}{member}]", format!("{member},").repeat(count - 1))
}

fn quoted(cell: &str) -> String {
    format!("\"{}\"", cell.replace('"', "\"\""))
}

fn csv(types: &[(&str, &str)]) -> Format {
    let types = types.iter().map(|(name, kind)| ((*name).to_owned(), kind.parse().unwrap()));
    let types = Vec::from_iter(types);
    let infer_types = types.is_empty();
    Format::Csv(CsvOptions { delimiter: Some(b','), types, infer_types, ..CsvOptions::default() })
}

#[test]
fn a_row_of_dynamodb_json_that_is_too_large_is_not_built() {
    let maps = list(TYPED_MAP, 130_000);
    let item = format!(r#"{{"id":{{"S":"a"}},"n":{{"N":"1"}},"v":{{"L":{maps}}}}}"#);
    let of_data_pipeline = item.replace("\"S\"", "\"s\"").replace("\"L\"", "\"l\"");
    let values = format!(r#""ConditionExpression":"a","ExpressionAttributeValues":{item}"#);
    for row in [
        format!(r#"{{"Item":{item}}}"#),
        of_data_pipeline,
        format!(r#"{{"Item":{TYPED},{values}}}"#),
    ] {
        check_left_out(Format::DynamoDbJson, format!("{row}\n{TYPED}"));
    }
}

#[test]
fn a_compressed_row_of_plain_json_that_is_too_large_is_not_built_nor_hides_the_format() {
    let maps = list(PLAIN_MAP, 200_000);
    let mut file = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    write!(file, "{{\"id\":\"a\",\"n\":1,\"v\":{maps}}}\n{PLAIN}").unwrap();
    check_left_out(Format::Unknown, file.finish().unwrap());
    let alone = format!(r#"{{"id":"a","n":1,"v":{maps}}}"#);
    assert_eq!(outcomes(Format::Unknown, alone.as_bytes()), [Err(TooLarge.to_string())]);
}

#[test]
fn the_cells_of_a_row_of_csv_share_its_budget() {
    let maps = quoted(&list(PLAIN_MAP, 50_000));
    let file = format!("id,n,a,b,c\na,1,{maps},{maps},{maps}\na,1,,,\n");
    check_left_out(csv(&[]), &file);
    check_left_out(csv(&[("a", "L"), ("b", "JSON"), ("c", "L")]), &file);
    let typed = quoted(&list(TYPED_MAP, 130_000));
    check_left_out(csv(&[]), format!("id,n,a\na,1,{typed}\na,1,\n"));
}

#[test]
fn a_row_of_ion_that_is_too_large_is_not_built() {
    let maps = list("{x:{y:{z:1}}}", 35_000);
    check_left_out(Format::Ion, format!("{{Item:{{id:\"a\",n:1,v:{maps}}}}}\n{PLAIN}"));
}

#[test]
#[ignore = "cargo xtask test --long"]
fn a_row_of_one_long_string_or_of_very_many_members_is_not_built() {
    let long = format!("{}\\n", "x".repeat(15 << 20));
    let plain = format!("{{\"id\":\"a\",\"n\":1,\"v\":\"{long}\"}}\n{PLAIN}");
    check_left_out(Format::PlainJson, &plain);
    check_left_out(Format::Ion, &plain);
    let members = r#""":0,"#.repeat(2_200_000);
    check_left_out(Format::DynamoDbJson, format!("{{{members}\"Item\":{TYPED}}}\n{TYPED}"));
}

#[test]
#[ignore = "cargo xtask test --long"]
fn the_blanks_behind_a_broken_row_are_not_held() {
    let blanks = io::repeat(b' ').take(70 << 20);
    let found = outcomes(Format::PlainJson, b"{x\n".chain(blanks).chain(PLAIN.as_bytes()));
    assert!(matches!(found[..], [Err(_), Ok(SMALL_BYTES)]), "{found:?}");
}

#[test]
fn a_fault_does_not_keep_its_row() {
    let row = format!(r#"{{"id":{{"N":"{}"}}}}"#, "x".repeat(100_000));
    let found = outcomes(Format::DynamoDbJson, row.as_bytes());
    assert!(found[0].as_ref().unwrap_err().len() < 3_000);
}

/// Checks that every format reads an item of 400 KB whose list repeats `member`.
fn check_largest_item(member: &AttributeValue) {
    let room = ITEM_SIZE_BYTES_MAX - SMALL_BYTES - "v".len() - 3;
    let members = AttributeValue::L(vec![member.clone(); room / (1 + member.size_bytes())]);
    let mut typed_list = Vec::new();
    stator_model::json::write_value(&members, &mut typed_list);
    let cell = quoted(str::from_utf8(&typed_list[r#"{"L":"#.len()..typed_list.len() - 1]).unwrap());
    let mut item: Item = stator_model::json::parse_item(TYPED.as_bytes()).unwrap();
    item.insert("v".to_owned(), members);
    let written = |write: fn(&Item, &mut Vec<u8>)| {
        let mut text = Vec::new();
        write(&item, &mut text);
        text
    };
    for (format, file) in [
        (Format::DynamoDbJson, item_to_json(&item)),
        (Format::PlainJson, written(write_plain_item)),
        (Format::Ion, written(write_ion_item)),
        (csv(&[]), format!("id,n,v\na,1,{cell}\n").into_bytes()),
    ] {
        let found = outcomes(format.clone(), file.as_slice());
        assert_eq!(found, [Ok(item_size_bytes(&item))], "{format:?}");
    }
}

/// Each map is called as its type is, so that a reader must tell names from types.
#[test]
fn the_largest_item_of_nested_maps_is_read_in_every_format() {
    let in_map = |inner, _| AttributeValue::M([("M".to_owned(), inner)].into());
    check_largest_item(&(0..30).fold(AttributeValue::string(""), in_map));
}

#[test]
#[ignore = "cargo xtask test --long"]
fn the_largest_items_of_tiny_values_are_read_in_every_format() {
    check_largest_item(&AttributeValue::string(""));
    check_largest_item(&AttributeValue::M(Item::new()));
    check_largest_item(&AttributeValue::N("1e100".parse().unwrap()));
}
