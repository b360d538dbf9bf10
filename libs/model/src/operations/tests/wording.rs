//! Messages in the current wording, which the service has had since 2026. The other tests have the classic wording.

use super::{body, text};
use crate::error::ApiError;
use crate::operations::*;

const TABLE: &str = r#""TableName":"Thread""#;
const ITEM: &str = r#""Item":{"pk":{"S":"a"}}"#;
const KEY: &str = r#""Key":{"pk":{"S":"a"}}"#;
const DETECTED: &str = "1 validation error detected: ";

fn put(parts: &[&str]) -> String {
    let parsed = PutItemRequest::parse(&body(parts));
    text(
        parsed
            .and_then(|mut request| request.take_expressions().map_err(ApiError::in_item_write))
            .unwrap_err(),
    )
}

fn update(parts: &[&str]) -> String {
    let parsed = UpdateItemRequest::parse(&body(parts));
    text(
        parsed
            .and_then(|mut request| request.take_expressions().map_err(ApiError::in_item_write))
            .unwrap_err(),
    )
}

fn delete(parts: &[&str]) -> String {
    let parsed = DeleteItemRequest::parse(&body(parts));
    text(
        parsed
            .and_then(|mut request| request.take_expressions().map_err(ApiError::in_item_write))
            .unwrap_err(),
    )
}

fn get(parts: &[&str]) -> String {
    text(GetItemRequest::parse(&body(parts)).unwrap_err())
}

fn query(parts: &[&str]) -> String {
    let parsed = QueryRequest::parse(&body(parts));
    text(parsed.and_then(|request| request.check_select()).unwrap_err())
}

fn scan(parts: &[&str]) -> String {
    let parsed = ScanRequest::parse(&body(parts));
    text(parsed.and_then(|request| request.check_select()).unwrap_err())
}

#[test]
fn names_of_tables_have_three_characters_and_the_empty_one_lacks_one() {
    let short = "1 validation error detected: Value 'ab' at 'tableName' failed to satisfy constraint: \
                 Member must have length greater than or equal to 3";
    let table = r#""TableName":"ab""#;
    assert_eq!(get(&[table, KEY]), short);
    assert_eq!(put(&[table, ITEM]), short);
    assert_eq!(delete(&[table, KEY]), short);
    assert_eq!(query(&[table]), short);
    assert_eq!(
        get(&[r#""TableName":"""#, KEY]),
        "1 validation error detected: Value '' at 'tableName' failed to satisfy constraint: Member must \
         have length greater than or equal to 1"
    );
}

#[test]
fn a_batch_shows_the_tables_whose_names_are_wrong() {
    let rule = "at 'requestItems' failed to satisfy constraint: Map keys must satisfy constraint: [Member \
                must have length less than or equal to 255, Member must have length greater than or equal \
                to 3, Member must satisfy regular expression pattern: [a-zA-Z0-9_.-]+]";
    let keys = r#""RequestItems":{"ab":{"Keys":[{"pk":{"S":"a"}}]}}"#;
    assert_eq!(
        text(BatchGetItemRequest::parse(&body(&[keys])).unwrap_err()),
        format!(r#"{DETECTED}Value '{{"ab":{{"Keys":[{{"pk":{{"S":"a"}}}}]}}}}' {rule}"#)
    );
    let writes = r#""RequestItems":{"ab":[{"PutRequest":{"Item":{"pk":{"S":"a"}}}}]}"#;
    assert_eq!(
        text(BatchWriteItemRequest::parse(&body(&[writes])).unwrap_err()),
        format!(
            "{DETECTED}Value '{{ab=[WriteRequest(putRequest=PutRequest(item={{}}, \
             workloadProfileName=null), deleteRequest=null)]}}' {rule}"
        )
    );
}

#[test]
fn all_broken_constraints_are_told() {
    let parts =
        [r#""TableName":"""#, r#""ReturnConsumedCapacity":"BOGUS""#, r#""ReturnValues":"BOGUS2""#];
    assert_eq!(
        update(&parts),
        "4 validation errors detected: Value 'BOGUS' at 'returnConsumedCapacity' failed to satisfy \
         constraint: Member must satisfy enum value set: [INDEXES, TOTAL, NONE]; Value '' at 'tableName' \
         failed to satisfy constraint: Member must have length greater than or equal to 1; Value \
         'BOGUS2' at 'returnValues' failed to satisfy constraint: Member must satisfy enum value set: \
         [ALL_NEW, UPDATED_OLD, ALL_OLD, NONE, UPDATED_NEW]; Value null at 'key' failed to satisfy \
         constraint: Member must not be null"
    );
}

#[test]
fn two_words_have_a_text_of_their_own_where_nothing_else_is_wrong() {
    let returned = format!(
        "{DETECTED}Failed to satisfy constraint: Member must satisfy enum value set: [ALL_OLD, \
         UPDATED_OLD, ALL_NEW, UPDATE_NEW, NONE]"
    );
    assert_eq!(put(&[TABLE, ITEM, r#""ReturnValues":"X""#]), returned);
    let operator = format!(
        "{DETECTED}Failed to satisfy constraint: Member must satisfy enum value set: [ALL, OR]"
    );
    let xor = r#""ConditionalOperator":"XOR""#;
    assert_eq!(put(&[TABLE, ITEM, xor]), operator);
    assert_eq!(scan(&[TABLE, xor]), operator);
    assert_eq!(
        scan(&[TABLE, r#""Select":"X""#]),
        format!(
            "{DETECTED}Value 'X' at 'select' failed to satisfy constraint: Member must satisfy enum value \
             set: [SPECIFIC_ATTRIBUTES, COUNT, ALL_ATTRIBUTES, ALL_PROJECTED_ATTRIBUTES]"
        )
    );
}

#[test]
fn writes_tell_of_bad_values_that_they_were_detected() {
    let number = "The parameter cannot be converted to a numeric value: ";
    let overflow =
        "Number overflow. Attempting to store a number with magnitude larger than supported range";
    let nesting = "Nesting Levels have exceeded supported limits: Attributes in the item have nested \
                   levels beyond supported limit";
    let wrong = "One or more parameter values were invalid: ";
    let deep =
        format!("{}1{}", r#"{"L":["#.repeat(33), "]}".repeat(33)).replace('1', r#"{"S":"x"}"#);
    let duplicates = format!(r#"{wrong}Input collection ["a", "a"] contains duplicates."#);
    for (value, message) in [
        (r#"{"N":"dog"}"#, format!("{number}dog")),
        (r#"{"N":""}"#, number.to_owned()),
        (r#"{"N":"1E126"}"#, overflow.to_owned()),
        (&*deep, nesting.to_owned()),
        (r#"{"SS":["a","a"]}"#, duplicates),
        (r#"{"NS":["1","1"]}"#, format!("{wrong}Input collection contains duplicates.")),
    ] {
        let detected = format!("{DETECTED}{message}");
        let item = format!(r#""Item":{{"pk":{{"S":"a"}},"v":{value}}}"#);
        assert_eq!(put(&[TABLE, &item]), detected);
        let key = format!(r#""Key":{{"pk":{value}}}"#);
        assert_eq!(delete(&[TABLE, &key]), detected);
        assert_eq!(get(&[TABLE, &key]), message);
        let expected = format!(r#""Expected":{{"v":{{"Value":{value}}}}}"#);
        assert_eq!(update(&[TABLE, KEY, &expected]), detected);
        // The message names neither the member nor the placeholder.
        let values = format!(r#""ExpressionAttributeValues":{{":v":{value}}}"#);
        let condition = r#""ConditionExpression":"a = :v""#;
        assert_eq!(put(&[TABLE, ITEM, condition, &values]), detected);
        let filter = r#""FilterExpression":"a = :v""#;
        assert_eq!(scan(&[TABLE, filter, &values]), message);
    }
}

#[test]
fn an_attribute_name_may_not_be_empty() {
    assert_eq!(put(&[TABLE, r#""Item":{"":{"S":"a"}}"#]), "Empty attribute name");
    let names = r##""ExpressionAttributeNames":{"#x":""}"##;
    let condition = r##""ConditionExpression":"#x = #x""##;
    assert_eq!(
        put(&[TABLE, ITEM, condition, names]),
        format!(
            "{DETECTED}ExpressionAttributeNames contains invalid value: Empty attribute name for key #x"
        )
    );
}

#[test]
fn placeholders_without_an_expression() {
    let names = r##""ExpressionAttributeNames":{"#a":"a"}"##;
    let rule = "ExpressionAttributeNames can only be specified when using expressions";
    assert_eq!(put(&[TABLE, ITEM, names]), format!("{DETECTED}{rule}"));
    assert_eq!(delete(&[TABLE, KEY, names]), format!("{DETECTED}{rule}"));
    assert_eq!(get(&[TABLE, KEY, names]), rule);
    let values = r#""ExpressionAttributeValues":{":a":{"S":"a"}}"#;
    assert_eq!(
        put(&[TABLE, ITEM, values]),
        format!("{DETECTED}ExpressionAttributeValues can only be specified when using expressions")
    );
    assert_eq!(
        scan(&[TABLE, values]),
        "ExpressionAttributeValues can only be specified when using expressions"
    );
}

#[test]
fn legacy_conditions_of_writes() {
    let alone = "ConditionalOperator cannot be used without Filter or Expected";
    let one =
        "ConditionalOperator can only be used when Filter or Expected has two or more elements";
    let or = r#""ConditionalOperator":"OR""#;
    let expected = r#""Expected":{"a":{"Exists":false}}"#;
    for write in [put, delete, update] {
        let write = |parts: &[&str]| write(&[&[TABLE, ITEM, KEY][..], parts].concat());
        assert_eq!(write(&[or]), format!("{DETECTED}{alone}"));
        assert_eq!(write(&[or, expected]), format!("{DETECTED}{one}"));
        assert_eq!(
            write(&[r#""Expected":{"a":{"Exists":true}}"#]),
            format!(
                "{DETECTED}One or more parameter values were invalid: Value must be provided when Exists \
                 is true for Attribute: a"
            )
        );
    }
    let mut scan = ScanRequest::parse(&body(&[TABLE, or])).unwrap();
    assert_eq!(text(scan.take_expressions().unwrap_err()), alone);
}

#[test]
fn what_query_and_scan_may_select() {
    let projection = r#""ProjectionExpression":"a""#;
    for (select, rest) in [("ALL_ATTRIBUTES", "ALL_ATTRIBUTES"), ("COUNT", "only the Count")] {
        let select = format!(r#""Select":"{select}""#);
        let message = format!(
            "{DETECTED}Cannot specify the ProjectionExpression when choosing to get {rest}"
        );
        assert_eq!(query(&[TABLE, projection, &select]), message);
        assert_eq!(scan(&[TABLE, projection, &select]), message);
    }
    let specific = r#""Select":"SPECIFIC_ATTRIBUTES""#;
    let message = "Must specify the AttributesToGet or ProjectionExpression when choosing to get \
                   SPECIFIC_ATTRIBUTES";
    assert_eq!(query(&[TABLE, specific]), format!("{DETECTED}{message}"));
    assert_eq!(scan(&[TABLE, specific]), message);
}

#[test]
fn some_members_are_told_without_their_value() {
    let rule = "failed to satisfy constraint: Member must have";
    assert_eq!(
        query(&[TABLE, r#""AttributesToGet":[]"#]),
        format!("{DETECTED}Value at 'AttributesToGet' {rule} length greater than or equal to 1")
    );
    assert_eq!(
        query(&[TABLE, r#""Limit":0"#]),
        format!("{DETECTED}Value at 'Limit' {rule} value greater than or equal to 1")
    );
    assert_eq!(
        text(BatchGetItemRequest::parse(&body(&[r#""RequestItems":{}"#])).unwrap_err()),
        format!("{DETECTED}Value at 'RequestItems' {rule} length greater than or equal to 1")
    );
    assert_eq!(
        text(BatchWriteItemRequest::parse(&body(&[r#""RequestItems":{}"#])).unwrap_err()),
        "The requestItems parameter is required for BatchWriteItem"
    );
}

#[test]
fn a_placeholder_may_be_too_long() {
    let names = format!(r##""ExpressionAttributeNames":{{"#{}":"a"}}"##, "a".repeat(255));
    assert_eq!(
        get(&[TABLE, KEY, r#""ProjectionExpression":"a""#, &names]),
        "ExpressionAttributeNames contains invalid key: The expression attribute map contains a key that \
         is too long; size of key: 256"
    );
}
