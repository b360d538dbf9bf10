//! Parses the JSON of a read into a [`ReadRequest`].

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::value::RawValue;
use stator_model::expression::{ExpressionContext, ProjectionExpression};
use stator_model::{ApiError, AttributeValue, KeySchema, Operation, PrimaryKey};

use super::cursor::{Cursor, after_space, token};
use super::item::parse_item_bytes;
use super::members::Members;
use super::normal::normalised;
use crate::read::{
    BATCH_KEYS_MAX, CapacityMode, Few, KeyCodec, KeyTexts, Projections, RawKey, ReadRequest,
    TableItems, TablePage, Target,
};

/// The members that the cache understands. The upstream answers a request with others.
const OF_GET_ITEM: [&str; 6] = [
    "TableName",
    "Key",
    "ConsistentRead",
    "ProjectionExpression",
    "ExpressionAttributeNames",
    "ReturnConsumedCapacity",
];

/// Parses a GetItem, BatchGetItem, Query or Scan. `None`: only the upstream can answer it, or say what is wrong with it.
///
/// # Errors
/// The body is not an object, or names no table.
pub fn parse_read<'r>(
    operation: Operation,
    body: &'r [u8],
    projections: &Projections,
) -> Result<Option<ReadRequest<'r>>, ApiError> {
    if operation == Operation::BatchGetItem {
        let request = batch(body, projections);
        if request.is_none() {
            batch_parts(body)?;
        }
        return Ok(request);
    }
    let members = Members::parse(body)?;
    let target = match members.table_name()? {
        _ if members.is_true("ConsistentRead") != Ok(false) => None,
        table if operation == Operation::GetItem => item(table, &members, projections),
        table => page(operation, table, &members),
    };
    let capacity = members.text("ReturnConsumedCapacity").ok();
    let capacity = capacity.and_then(|text| CapacityMode::from_text(text.as_deref()));
    Ok(target.zip(capacity).map(|(target, capacity)| ReadRequest { operation, capacity, target }))
}

/// Returns the part of each table in a BatchGetItem, as the client sent it.
///
/// # Errors
/// The body has no such parts.
pub fn batch_parts(body: &[u8]) -> Result<Members<'_>, ApiError> {
    Ok(Members::parse(Members::parse(body)?.required("RequestItems")?.as_bytes())?)
}

fn item<'r>(
    table: Cow<'r, str>,
    members: &Members<'r>,
    projections: &Projections,
) -> Option<Target<'r>> {
    let key = members.get("Key").filter(|_| members.are_among(&OF_GET_ITEM))?;
    let texts = ["ProjectionExpression", "ExpressionAttributeNames"].map(|name| members.get(name));
    Some(Target::item(table, raw_key(key), projection(texts, projections)?))
}

/// Parses a BatchGetItem in one pass, because its keys make it long.
fn batch<'r>(body: &'r [u8], projections: &Projections) -> Option<ReadRequest<'r>> {
    let mut cursor = Cursor::new(str::from_utf8(body).ok()?);
    let (mut parts, mut capacity) = (Few::new(), None);
    cursor.object(|name, cursor| match &*name {
        "RequestItems" => cursor.object(|table, cursor| {
            batch_part(table, cursor, projections).map(|part| parts.push(part))
        }),
        "ReturnConsumedCapacity" => cursor.value().map(|text| capacity = text),
        _ => None,
    })?;
    cursor.is_at_end().then_some(ReadRequest {
        operation: Operation::BatchGetItem,
        capacity: CapacityMode::from_text(capacity)?,
        target: Target::batch(parts)?,
    })
}

fn batch_part<'r>(
    table: Cow<'r, str>,
    cursor: &mut Cursor<'r>,
    projections: &Projections,
) -> Option<TableItems<'r>> {
    let (mut keys, mut is_consistent) = (Few::new(), None);
    let (mut expression, mut names) = (None, None);
    cursor.object(|name, cursor| match &*name {
        "Keys" => cursor.array(|cursor| {
            (keys.len() < BATCH_KEYS_MAX).then_some(())?;
            let json = cursor.skipped(after_string_key);
            let json = json.or_else(|| cursor.value().map(RawValue::get));
            json.map(|json| keys.push(raw_key(json)))
        }),
        "ConsistentRead" => cursor.value().map(|value| is_consistent = value),
        "ProjectionExpression" => cursor.value().map(|value| expression = value),
        "ExpressionAttributeNames" => cursor.value().map(|value| names = value),
        _ => None,
    })?;
    let texts = [expression, names].map(|text: Option<&RawValue>| text.map(RawValue::get));
    let projection = projection(texts, projections)?;
    Some(TableItems { table, keys, projection, is_consistent: is_consistent == Some(true) })
}

/// Returns what follows a key of one or two strings without escapes. serde takes several times as long to skip one.
fn after_string_key(json: &[u8]) -> Option<&[u8]> {
    let (_, rest) = string_attribute(token(json, b'{')?)?;
    match token(rest, b',') {
        Some(second) => token(string_attribute(second)?.1, b'}'),
        None => token(rest, b'}'),
    }
}

fn page<'r>(
    operation: Operation,
    table: Cow<'r, str>,
    members: &Members<'r>,
) -> Option<Target<'r>> {
    let mut identity = Vec::with_capacity(256);
    let identity = normalised(operation, members, &mut identity).map(|()| identity);
    Some(Target::Page(TablePage { table, index: members.text("IndexName").ok()?, identity }))
}

fn raw_key(json: &str) -> RawKey<'_> {
    RawKey {
        bytes: json.as_bytes().into(),
        codec: &KeyCodec { decode: decode_key, texts: key_texts },
    }
}

fn decode_key(schema: &KeySchema, json: &[u8]) -> Option<PrimaryKey> {
    match key_texts(schema, json) {
        Some((partition, sort)) => schema
            .key_of_values(AttributeValue::string(partition), sort.map(AttributeValue::string))
            .ok(),
        None => schema.take_key(parse_item_bytes(json).ok()?).ok(),
    }
}

/// Reads a key of strings without escapes, which most keys are. `json` is valid JSON. `None` is not final.
fn key_texts<'b>(schema: &KeySchema, json: &'b [u8]) -> Option<KeyTexts<'b>> {
    let (first, rest) = string_attribute(token(json, b'{')?)?;
    let (partition, sort, rest) = match &schema.sort_key {
        None => (first, None, rest),
        Some(sort_key) => {
            let (second, rest) = string_attribute(token(rest, b',')?)?;
            let (partition, sort) =
                if first.0 == sort_key.name.as_bytes() { (second, first) } else { (first, second) };
            (sort.0 == sort_key.name.as_bytes()).then_some((
                partition,
                Some(str::from_utf8(sort.1).ok()?),
                rest,
            ))?
        }
    };
    let is_key = partition.0 == schema.partition_key.name.as_bytes() && token(rest, b'}').is_some();
    is_key.then_some((str::from_utf8(partition.1).ok()?, sort))
}

/// The name and the text of an attribute.
type StringAttribute<'b> = (&'b [u8], &'b [u8]);

/// Reads `"name":{"S":"text"}`, and returns what follows, too.
fn string_attribute(json: &[u8]) -> Option<(StringAttribute<'_>, &[u8])> {
    let (name, rest) = unescaped_string(json)?;
    let rest = after_space(token(token(rest, b':')?, b'{')?).strip_prefix(b"\"S\"")?;
    let (text, rest) = unescaped_string(token(rest, b':')?)?;
    Some(((name, text), token(rest, b'}')?))
}

fn unescaped_string(json: &[u8]) -> Option<(&[u8], &[u8])> {
    let rest = token(json, b'"')?;
    let (text, rest) =
        rest.split_at(rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..0x20))?);
    Some((text, rest.strip_prefix(b"\"")?))
}

/// Returns `None` if the upstream refuses the projection, and `Some(None)` if the request has none.
fn projection(
    [expression, names]: [Option<&str>; 2],
    projections: &Projections,
) -> Option<Option<Arc<ProjectionExpression>>> {
    let Some(expression) = expression else {
        return names.is_none().then_some(None);
    };
    let parse = || {
        let text: String = serde_json::from_str(expression).ok()?;
        let names: Option<BTreeMap<String, String>> =
            names.map(serde_json::from_str).transpose().ok()?;
        let context = ExpressionContext::new(names.as_ref(), None);
        let projection = ProjectionExpression::parse(&text, &context).ok()?;
        context.finish().ok().map(|()| projection)
    };
    // A JSON value marks its own end, so no two pairs have the same bytes.
    projections.get([expression, names.unwrap_or_default()].concat().as_bytes(), parse).map(Some)
}

#[cfg(test)]
mod tests {
    use stator_model::{KeyAttribute, ScalarType};

    use super::*;

    #[test]
    fn the_short_way_decodes_no_key_that_the_model_refuses() {
        let attribute =
            |name: &str| KeyAttribute { name: name.to_owned(), scalar_type: ScalarType::S };
        let schema = KeySchema { partition_key: attribute("p"), sort_key: Some(attribute("s")) };
        for (json, is_key) in [
            (r#"{"s":{"S":"b"},"\u0070":{"S":"\u00e9"}}"#, true),
            (r#"{ "s" : { "S" : "b é" } , "p":{"S":"}}"} }"#, true),
            (r#"{"p":{"S":"a\"b"},"s":{"S":"c"}}"#, true),
            (r#"{"s":{"S":"a"},"s":{"S":"b"}}"#, false),
            (r#"{"p":{"N":"1"},"s":{"S":"b"}}"#, false),
            (r#"{"p":{"S":"a"}}"#, false),
            (r#"{"p":{"S":"a"},"s":{"S":""}}"#, false),
            (r#"{"p":{"S":"a"},"s":{"S":"b"},"x":{"S":"c"}}"#, false),
            (r#"{"p":{"S":"a"},"s":{"S":"b","N":"1"}}"#, false),
            (r#"{"p":{"S":"a"},"p":{"S":"b"},"s":{"S":"c"}}"#, true),
        ] {
            let model = parse_item_bytes(json.as_bytes()).and_then(|key| schema.take_key(key));
            let (model, key) = (model.ok(), raw_key(json));
            assert_eq!((key.decode(&schema), model.is_some()), (model.clone(), is_key), "{json}");
            let (mut encoded, mut expected) = (Vec::new(), Vec::new());
            let is_encoded = key.encode(&schema, &mut encoded).is_some();
            model.iter().for_each(|key| key.encode_partition(&mut expected));
            model.iter().for_each(|key| key.encode_sort(&mut expected));
            assert!(encoded == expected || (is_encoded && json.contains(r#""""#)), "{json}");
        }
    }

    proptest::proptest! {
        #[test]
        fn a_damaged_batch_is_typed_only_if_serde_finds_the_same_keys(
            edits in proptest::collection::vec((0..140_usize, 0..2_usize, r#"[\{\}\[\]",:\\ \x0c\x01aé]?"#), 0..3),
        ) {
            let mut json = r#"{"RequestItems":{"t":{"Keys":[{"p":{"S":"a"},"s":{"S":"b"}}, {"p":{"N":"1"}}],"ConsistentRead":false}},"ReturnConsumedCapacity":"NONE"}"#.as_bytes().to_vec();
            for (at, removed, inserted) in &edits {
                let at = (*at).min(json.len() - 1);
                json.splice(at..at + removed, inserted.bytes());
            }
            let Some(read) = batch(&json, &Projections::default()) else {
                assert!(!edits.is_empty());
                return Ok(());
            };
            let whole: serde_json::Value = serde_json::from_slice(&json).unwrap();
            for part in read.parts() {
                let keys = part.keys.iter().map(|key| serde_json::from_slice(&key.bytes).unwrap());
                let keys = serde_json::Value::Array(keys.collect());
                assert_eq!(keys, whole["RequestItems"][&*part.table]["Keys"]);
            }
        }
    }

    #[test]
    fn a_batch_is_typed_only_if_the_upstream_reads_it_the_same_way() {
        let is_typed = |json: &str| {
            let read =
                parse_read(Operation::BatchGetItem, json.as_bytes(), &Projections::default());
            read.ok().map(|read| read.is_some())
        };
        for (json, typed) in [
            (r#"{"RequestItems":{"t":{"Keys":[{}],"ProjectionExpression":null}}}"#, Some(true)),
            (r#"{"RequestItems":{"t":{"Keys":[{}],"AttributesToGet":["a"]}}}"#, Some(false)),
            (r#"{"RequestItems":{"t":{"Keys":[{}],"Keys":[{}]}}}"#, Some(false)),
            (r#"{"RequestItems":{"t":{"Keys":[]}}}"#, Some(false)),
            (r#"{"RequestItems":{"t":[[{}],null,null,null]}}"#, Some(false)),
            (r#"{"RequestItems":{"t":{"Keys":[{}]},"t":{"Keys":[{}]}}}"#, None),
            (r#"[{"t":{"Keys":[{}]}},null]"#, None),
        ] {
            assert_eq!(is_typed(json), typed, "{json}");
        }
    }
}
