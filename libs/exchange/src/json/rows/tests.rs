use proptest::prelude::*;
use stator_model::json::item_to_json;

use super::*;
use crate::table_keys::tests::keys;
use crate::{Format, ReadOptions, read};

/// The rows of a file as lines of text: the line, and the item or the fault.
fn rows(file: &[u8], options: ReadOptions) -> Vec<String> {
    let show = |row: Row| match row.item {
        Ok(item) => format!("{} {}", row.line, String::from_utf8(item_to_json(&item)).unwrap()),
        Err(fault) => format!("{} {fault}", row.line),
    };
    read(file, &keys(), options).unwrap().map(|row| show(row.unwrap())).collect()
}

fn check(file: &str, expected: &[&str]) {
    let options = ReadOptions::new(Format::DynamoDbJson);
    assert_eq!(rows(file.as_bytes(), options), expected, "{file}");
}

const A: &str = r#"{"id":{"S":"a"}}"#;
const B: &str = r#"{"id":{"S":"b"},"l":{"L":[{"M":{}}]}}"#;

#[test]
fn lines_lists_and_answers_of_the_command_line_are_read() {
    let indented = |item: &str, indent: &str| -> String {
        let value: serde_json::Value = serde_json::from_str(item).unwrap();
        serde_json::to_string_pretty(&value).unwrap().replace('\n', &format!("\n{indent}"))
    };
    let (a, b) = (indented(A, ""), indented(B, ""));
    check(&format!("{A}\n{B}\n"), &[&format!("1 {A}"), &format!("2 {B}")]);
    check(&format!("\u{feff}{A}\r\n\r\n  \r\n{B}"), &[&format!("1 {A}"), &format!("4 {B}")]);
    check(
        &format!("{{\"Item\":{A}}},\r{{\"Item\":{B}}}\r"),
        &[&format!("1 {A}"), &format!("2 {B}")],
    );
    check(&format!("{a}\n{b}"), &[&format!("1 {A}"), &format!("6 {B}")]);
    check(&format!("[{A},{B}]"), &[&format!("1 {A}"), &format!("1 {B}")]);
    check(&format!("[\n  {A},\n  {B},\n]\n"), &[&format!("2 {A}"), &format!("3 {B}")]);
    let page = |item: &str| {
        format!(
            "{{\n    \"Items\": [\n        {}\n    ],\n    \"Count\": 1,\n    \"LastEvaluatedKey\": {A},\n    \"ConsumedCapacity\": null\n}}\n",
            indented(item, "        ")
        )
    };
    check(&format!("{}{}", page(A), page(B)), &[&format!("3 {A}"), &format!("15 {B}")]);
    check(
        &format!(r#"{{"Count":2,"Items":[{A},{B}],"ScannedCount":2}}"#),
        &[&format!("1 {A}"), &format!("1 {B}")],
    );
}

#[test]
fn requests_for_one_table_are_read() {
    let put = |item: &str| format!(r#"{{"PutRequest":{{"Item":{item}}}}}"#);
    let file = format!(r#"{{"one":[{}],"two":[{},{}]}}"#, put(A), put(B), put(B));
    check(
        &file,
        &[
            &format!("1 {A}"),
            r#"1 the requests for the table "two" are left out, because those for "one" are read"#,
        ],
    );
    check(
        &format!("{{\"RequestItems\":{file}}}{A}"),
        &[
            &format!("1 {A}"),
            r#"1 the requests for the table "two" are left out, because those for "one" are read"#,
            &format!("1 {A}"),
        ],
    );
    let options = ReadOptions {
        requests_for: Some("two".to_owned()),
        ..ReadOptions::new(Format::DynamoDbJson)
    };
    assert_eq!(rows(file.as_bytes(), options)[1..], [format!("1 {B}"), format!("1 {B}")]);
}

#[test]
fn a_model_gives_the_items_of_one_table_and_of_its_facets() {
    let file = format!(
        r#"{{"ModelName":"m","ModelMetadata":{{"Author":""}},"DataModel":[
        {{"TableName":"one","NonKeyAttributes":[{{"AttributeName":"l"}}],"TableData":[{A}]}},
        {{"TableData":[{B}],"TableFacets":[{{"TableData":[]}},{{}},{{"TableData":[
        {A}]}}],"TableName":"two"}}],"Version":1}}"#
    );
    let read = |table: Option<&str>| {
        let requests_for = table.map(str::to_owned);
        rows(file.as_bytes(), ReadOptions { requests_for, ..ReadOptions::new(Format::AnyJson) })
    };
    assert_eq!(read(Some("two")), [format!("3 {B}"), format!("4 {A}")]);
    assert_eq!(read(Some("x")), [r#"1 the model has no table "x"; it has "one", "two""#]);
    assert_eq!(
        read(None),
        [r#"1 the model's other tables are left out: "two""#, &format!("2 {A}")]
    );
    check(&format!(r#"{{"DataModel":[{{"PutRequest":{{"Item":{A}}}}}]}}"#), &[&format!("1 {A}")]);
}

#[test]
fn data_pipeline_has_its_types_renamed_and_its_attributes_not() {
    check(
        r#"{"Item":{"s":"a"},"m":{"m":{"s":{"l":[{"bOOL":true},{"nULLValue":true}]}}},"n":{"nS":["1"]}}"#,
        &[
            r#"1 {"Item":{"S":"a"},"m":{"M":{"s":{"L":[{"BOOL":true},{"NULL":true}]}}},"n":{"NS":["1"]}}"#,
        ],
    );
    check(
        r#"{"n":{"n":"x"}}"#,
        &[r#"1 attribute "n": The parameter cannot be converted to a numeric value: x"#],
    );
}

#[test]
fn types_are_detected_behind_a_bad_row_and_in_a_long_one() {
    let last =
        |file: String| rows(file.as_bytes(), ReadOptions::new(Format::AnyJson)).pop().unwrap();
    let (plain, long) = (r#"{"id":"a"}"#, "x".repeat(300_000));
    assert_eq!(last(format!("{plain}\n{A}\n{A}")), format!("3 {A}"));
    assert_eq!(last(format!("{A}\n{plain}\n{plain}")), format!("3 {A}"));
    assert_eq!(last(format!("{{\"a\":[{{}}],\"id\":\"{long}\"}}\n{plain}")), format!("2 {A}"));
}

#[test]
fn attributes_may_be_called_like_lists() {
    let item = r#"{"Items":{"L":[{"S":"a"}]},"RequestItems":{"SS":["a"]},"id":{"S":"a"}}"#;
    check(item, &[&format!("1 {item}")]);
    check(&item.replace(',', ",\n"), &[&format!("1 {item}")]);
}

#[test]
fn a_broken_row_names_its_cause_and_hides_no_good_one() {
    let check = |row: &str, cause: &str| {
        check(
            &format!("{A}\n{row}\n{B}\n{A}\n"),
            &[&format!("1 {A}"), &format!("2 {cause}"), &format!("3 {B}"), &format!("4 {A}")],
        );
    };
    check(r#"{"id":{"S":"a"}"#, "this is not JSON: expected `,` or `}` (line 3, column 1)");
    check(r#"{"id":{"S":"a"},"#, "this is not JSON: key must be a string (line 3, column 1)");
    check(r#"{"id":"#, "this is not JSON: expected `,` or `}` (line 4, column 1)");
    check(
        r#"{"id":{"S":"a"#,
        "this is not JSON: a string has a line break or another control character, or does not end (line 2, column 13)",
    );
    check(
        r#"{"id":{"S":"a"},}"#,
        "this is not JSON: the comma before `}` is one too many (line 2, column 17)",
    );
    check(
        r#"{“id”:{"S":"a"}}"#,
        "this is not JSON: it has a typographic quote (U+201C); type it again (line 2, column 2)",
    );
    check("// comment", "the line is a comment, which JSON does not have");
    check("id,name", r#""id,name" is not the beginning of an item in JSON"#);
}

#[test]
fn an_indented_item_breaks_alone() {
    let file = format!(
        "{{\n  \"Items\": [\n    {{\n      \"id\": {{\n        \"S\": \"x\n      }},\n      \"l\": {{\n        \"L\": [\n          \
         {{\"S\": \"y\"}}\n        ]\n      }}\n    }},\n    {A}\n  ],\n  \"Count\": 2\n}}\n{B}\n"
    );
    let found = rows(file.as_bytes(), ReadOptions::new(Format::DynamoDbJson));
    assert!(found[0].starts_with("3 this is not JSON"), "{found:?}");
    assert_eq!(found[1..], [format!("13 {A}"), format!("17 {B}")]);
}

#[test]
fn a_file_that_ends_too_early_gives_its_whole_items() {
    check(
        &format!("[{A},\n{{\"id\""),
        &[&format!("1 {A}"), "2 the file ends inside the value that begins here"],
    );
}

#[test]
fn json_without_types_is_read_when_told() {
    let item = r#"{"id":{"S":"a"},"l":{"L":[{"N":"1.5"}]},"n":{"N":"12345678901234567890"}}"#;
    let plain = r#"{"id": "a", "n": 12345678901234567890, "l": [1.5]}"#;
    for file in [plain.to_owned(), format!("[{plain}]"), plain.replace(' ', "\n")] {
        let found = rows(file.as_bytes(), ReadOptions::new(Format::PlainJson));
        assert_eq!(found, [format!("1 {item}")], "{file}");
    }
}

#[test]
fn items_longer_than_what_is_read_at_once_are_whole() {
    let long = format!(r#"{{"id":{{"S":"{}"}}}}"#, "x".repeat(300_000));
    let expected = [format!("1 {long}"), format!("2 {long}"), format!("3 {A}")];
    check(&format!("{long}\n{long}\n{A}"), &expected.each_ref().map(String::as_str));
    let expected = [format!("1 {long}"), format!("1 {long}"), format!("1 {A}")];
    check(&format!("[{long},{long},{A}]"), &expected.each_ref().map(String::as_str));
}

proptest! {
    #[test]
    fn a_damaged_file_never_panics_and_always_ends(
        at in 0usize..400,
        cut in 0usize..20,
        with in "[\\[\\]{}\",:\\\\n a]{0,3}",
        is_plain: bool,
    ) {
        let mut file = format!("{A}\n[{B},\n{A}]\n{{\"Items\":[{A}],\"Count\":1}}\n{{\"t12\":[{{\"PutRequest\":{{\"Item\":{B}}}}}]}}\n");
        let end = (at + cut).min(file.len());
        file.replace_range(at.min(file.len())..end, &with);
        let format = if is_plain { Format::PlainJson } else { Format::DynamoDbJson };
        let rows = read(file.as_bytes(), &keys(), ReadOptions::new(format)).unwrap();
        prop_assert!(rows.count() <= file.len());
    }
}
