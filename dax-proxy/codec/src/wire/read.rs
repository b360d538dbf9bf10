//! Parses the JSON of a read into a [`ReadRequest`].

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::value::RawValue;
use stator_model::expression::{ExpressionContext, ProjectionExpression};
use stator_model::{ApiError, AttributeValue, KeySchema, Operation, PrimaryKey};

use super::item::parse_item_bytes;
use super::members::{Members, Object, Record};
use super::normal::normalised;
use crate::read::{
    CapacityMode, Few, KeyCodec, KeyTexts, Projections, RawKey, ReadRequest, TableItems, TablePage,
    Target,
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

/// A BatchGetItem with only such members. It is parsed in one pass, because its keys make it long.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Batch<'r> {
    #[serde(borrow)]
    request_items: Object<'r, Record<BatchPart<'r>>>,
    return_consumed_capacity: Option<&'r str>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct BatchPart<'r> {
    #[serde(borrow)]
    keys: Vec<&'r RawValue>,
    consistent_read: Option<bool>,
    projection_expression: Option<&'r RawValue>,
    expression_attribute_names: Option<&'r RawValue>,
}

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

fn batch<'r>(body: &'r [u8], projections: &Projections) -> Option<ReadRequest<'r>> {
    let Record(Batch { request_items, return_consumed_capacity }) =
        serde_json::from_str(str::from_utf8(body).ok()?).ok()?;
    let part = |(table, Record(part)): (Cow<'r, str>, Record<BatchPart<'r>>)| {
        let texts = [part.projection_expression, part.expression_attribute_names];
        Some(TableItems {
            table,
            keys: part.keys.into_iter().map(|key| raw_key(key.get())).collect(),
            projection: projection(texts.map(|text| text.map(RawValue::get)), projections)?,
            is_consistent: part.consistent_read == Some(true),
        })
    };
    Some(ReadRequest {
        operation: Operation::BatchGetItem,
        capacity: CapacityMode::from_text(return_consumed_capacity)?,
        target: Target::batch(request_items.0.into_iter().map(part).collect::<Option<Few<_>>>()?)?,
    })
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
    let rest = token(token(rest, b':')?, b'{')?.trim_ascii_start().strip_prefix(b"\"S\"")?;
    let (text, rest) = unescaped_string(token(rest, b':')?)?;
    Some(((name, text), token(rest, b'}')?))
}

fn unescaped_string(json: &[u8]) -> Option<(&[u8], &[u8])> {
    let rest = token(json, b'"')?;
    let (text, rest) = rest.split_at(rest.iter().position(|byte| matches!(byte, b'"' | b'\\'))?);
    Some((text, rest.strip_prefix(b"\"")?))
}

/// Returns what follows `expected`, if that is the next byte after white space.
fn token(json: &[u8], expected: u8) -> Option<&[u8]> {
    json.trim_ascii_start().strip_prefix(&[expected])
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
