//! BatchGetItem: reads up to 100 items of one or more tables.

use std::collections::BTreeMap;

use serde::de::MapAccess;

use crate::capacity::ConsumedCapacity;
use crate::error::ApiError;
use crate::expression::ProjectionExpression;
use crate::json::AttributeMap;
use crate::json::read::{Context, List, MapOf, Member, Members, NewStructure, Text, read_answer};
use crate::json::write::{Object, item_json_bytes, write_item, write_list};
use crate::limits;
use crate::operations::constraints::{Constraints, attributes_to_get};
use crate::operations::data_wire::{attribute_names, names};
use crate::operations::expressions::{ExpressionUse, mixed_forms};
use crate::operations::item_projection::ItemProjection;
use crate::operations::legacy::check_attributes_to_get;
use crate::operations::messages;
use crate::operations::name::Operation;
use crate::operations::parameters::ReturnConsumedCapacity;
use crate::operations::parts_wire::PartsWire;
use crate::operations::stages::Authorized;
use crate::value::Item;
use crate::wording;

/// A parsed BatchGetItem request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BatchGetItemRequest {
    /// What to read, by the table's name or ARN.
    pub request_items: BTreeMap<String, KeysAndAttributes>,
    /// Whether the answer reports the capacity that the reads consumed.
    pub return_consumed_capacity: ReturnConsumedCapacity,
}

/// What to read of one table.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KeysAndAttributes {
    /// The primary keys.
    pub keys: Vec<Item>,
    /// Whether the answer must reflect all writes that were acknowledged before. Kept as it was given, because
    /// `UnprocessedKeys` repeats it.
    pub consistent_read: Option<bool>,
    /// Which attributes to answer.
    pub projection: ItemProjection,
}

/// One table of a parsed BatchGetItem request. The service authorises and validates one table after the other.
#[derive(Clone, Debug, PartialEq)]
pub struct BatchGetTable {
    /// Name or ARN of the table.
    pub table_name: String,
    /// What to read of it.
    pub asked: KeysAndAttributes,
}

impl Authorized<BatchGetTable> {
    /// Parses the projection.
    ///
    /// # Errors
    /// A ValidationException in the service's words.
    pub fn validate(self) -> Result<(BatchGetTable, Option<ProjectionExpression>), ApiError> {
        let projection = self.asked.projection.parse()?;
        Ok((self.into_request(), projection))
    }
}

/// The answer to a BatchGetItem request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BatchGetItemResponse {
    /// The items that were found, for each table of the request, in no particular order.
    pub responses: BTreeMap<String, Vec<Item>>,
    /// The keys that were not read, as the client can send them again.
    pub unprocessed_keys: BTreeMap<String, KeysAndAttributes>,
    /// The capacity that the reads consumed, a report for each table, if the request asked for it.
    pub consumed_capacity: Option<Vec<ConsumedCapacity>>,
}

impl BatchGetItemRequest {
    /// Reads a request and makes the checks that come before authorisation.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<BatchGetItemRequest, ApiError> {
        let context = Context::default();
        let parts = ("RequestItems", MapOf(NewStructure::<KeysWire>::new()));
        let mut wire = PartsWire::read(body, &context, parts, &["ReturnConsumedCapacity"])?;
        let mut constraints = Constraints::default();
        let request_items = constraints.batch_tables(
            wire.parts.take(),
            Operation::BatchGetItem,
            limits::BATCH_GET_KEYS_MAX,
            show_tables,
        )?;
        let return_consumed_capacity = wire.capacity(&mut constraints);
        for (table_name, table) in &request_items {
            match &table.keys {
                None => constraints.add_null(&format!("requestItems.{table_name}.member.keys")),
                Some(keys) if keys.is_empty() => constraints.add(
                    &format!("requestItems.{table_name}.member.keys"),
                    "[]",
                    "have length greater than or equal to 1",
                ),
                Some(_) => {}
            }
            attributes_to_get(
                &format!("requestItems.{table_name}.member.attributesToGet"),
                table.attributes_to_get.as_deref(),
                &mut constraints,
            );
        }
        constraints.finish()?;
        check_key_count(&request_items)?;
        let mut noted = context.take();
        if let Some(noted) = noted.take_if(|noted| !noted.untyped) {
            return Err(noted.error);
        }
        check_one_form(&request_items)?;
        let mut tables = BTreeMap::new();
        for (table_name, table) in request_items {
            tables.insert(table_name, table.check()?);
        }
        if let Some(noted) = noted {
            return Err(noted.error);
        }
        check_distinct_keys(&tables)?;
        Ok(BatchGetItemRequest { request_items: tables, return_consumed_capacity })
    }

    /// The tables of the request, to be authorised and validated one by one.
    pub fn into_tables(self) -> impl Iterator<Item = BatchGetTable> {
        let tables = self.request_items.into_iter();
        tables.map(|(table_name, asked)| BatchGetTable { table_name, asked })
    }

    /// Writes the request as a client sends it.
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(1024);
        let mut object = Object::begin(&mut out);
        write_tables(&self.request_items, object.member("RequestItems"));
        object.capacity_mode(self.return_consumed_capacity);
        object.end();
        out
    }
}

/// The tables of a request as JSON, for errors about their names.
fn show_tables(tables: &BTreeMap<String, KeysWire>) -> String {
    let tables =
        tables.iter().map(|(name, table)| (name.clone(), table.clone().unchecked())).collect();
    let mut out = Vec::new();
    write_tables(&tables, &mut out);
    String::from_utf8_lossy(&out).into_owned()
}

/// All tables of a batch must name their attributes in the same form.
fn check_one_form(request_items: &BTreeMap<String, KeysWire>) -> Result<(), ApiError> {
    let tables = || request_items.values();
    let legacy = tables().any(|table| table.attributes_to_get.is_some());
    let expressions = tables().any(|table| table.projection_expression.is_some());
    if legacy && expressions {
        return Err(mixed_forms(&["AttributesToGet"], &["ProjectionExpression"]));
    }
    Ok(())
}

/// Refuses the same key twice in a table. Whether they are keys of the table is checked once the table is known.
fn check_distinct_keys(tables: &BTreeMap<String, KeysAndAttributes>) -> Result<(), ApiError> {
    for table in tables.values() {
        for (at, key) in table.keys.iter().enumerate() {
            // At most 100 keys of two attributes.
            if table.keys.iter().skip(at + 1).any(|other| other == key) {
                return Err(ApiError::validation(messages::DUPLICATE_KEYS));
            }
        }
    }
    Ok(())
}

fn check_key_count(request_items: &BTreeMap<String, KeysWire>) -> Result<(), ApiError> {
    let count = |table: &KeysWire| table.keys.as_ref().map_or(0, Vec::len);
    let too_many =
        request_items.iter().find(|(_, table)| count(table) > limits::BATCH_GET_KEYS_MAX);
    if let Some((table_name, _)) = too_many {
        return Err(ApiError::validation(wording::BATCH_GET_KEYS.fill(&[("table", table_name)])));
    }
    if request_items.values().map(count).sum::<usize>() > limits::BATCH_GET_KEYS_MAX {
        return Err(ApiError::validation("Too many items requested for the BatchGetItem call"));
    }
    Ok(())
}

impl BatchGetItemResponse {
    /// Writes the body of the answer.
    pub fn to_json(&self) -> Vec<u8> {
        let bytes: usize = self.responses.values().flatten().map(item_json_bytes).sum();
        let mut out = Vec::with_capacity(bytes + 512);
        let mut object = Object::begin(&mut out);
        let mut responses = Object::begin(object.member("Responses"));
        for (table_name, items) in &self.responses {
            write_list(items, responses.member(table_name), write_item);
        }
        responses.end();
        write_tables(&self.unprocessed_keys, object.member("UnprocessedKeys"));
        object.optional_capacities(self.consumed_capacity.as_deref());
        object.end();
        out
    }

    /// Reads an answer, for clients.
    ///
    /// # Errors
    /// The body is not an answer of this kind.
    pub fn parse(body: &[u8]) -> Result<BatchGetItemResponse, ApiError> {
        let wire: ResponseWire = read_answer(body)?;
        let mut response = BatchGetItemResponse {
            consumed_capacity: wire.consumed_capacity,
            ..Default::default()
        };
        for (table_name, items) in wire.responses.unwrap_or_default() {
            let items = items.unwrap_or_default();
            response
                .responses
                .insert(table_name, items.into_iter().map(Option::unwrap_or_default).collect());
        }
        for (table_name, table) in wire.unprocessed_keys.unwrap_or_default() {
            response.unprocessed_keys.insert(table_name, table.check()?);
        }
        Ok(response)
    }
}

impl KeysAndAttributes {
    /// Writes the structure as a client sends it, with these `keys`: all of them, or those that were not read.
    pub fn write(&self, keys: &[Item], out: &mut Vec<u8>) {
        let mut object = Object::begin(out);
        write_list(keys, object.member("Keys"), write_item);
        object.optional_boolean("ConsistentRead", self.consistent_read);
        self.projection.write(&mut object);
        object.end();
    }
}

fn write_tables(tables: &BTreeMap<String, KeysAndAttributes>, out: &mut Vec<u8>) {
    let mut object = Object::begin(out);
    for (table_name, table) in tables {
        table.write(&table.keys, object.member(table_name));
    }
    object.end();
}

#[derive(Default)]
struct ResponseWire {
    responses: Option<BTreeMap<String, Option<Vec<Option<Item>>>>>,
    unprocessed_keys: Option<BTreeMap<String, KeysWire>>,
    consumed_capacity: Option<Vec<ConsumedCapacity>>,
}

impl Members for ResponseWire {
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "Responses" => self.responses = value.read(MapOf(List(AttributeMap::ITEM)))?,
            "UnprocessedKeys" => self.unprocessed_keys = value.read(MapOf(NewStructure::new()))?,
            "ConsumedCapacity" => self.consumed_capacity = value.structures()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}

#[derive(Clone, Default)]
struct KeysWire {
    keys: Option<Vec<Option<Item>>>,
    consistent_read: Option<bool>,
    projection_expression: Option<String>,
    expression_attribute_names: Option<BTreeMap<String, String>>,
    attributes_to_get: Option<Vec<String>>,
}

impl KeysWire {
    fn check(self) -> Result<KeysAndAttributes, ApiError> {
        let legacy = self.attributes_to_get.as_ref().map(|_| "AttributesToGet");
        ExpressionUse {
            expressions: &[("ProjectionExpression", self.projection_expression.as_deref())],
            legacy: legacy.as_slice(),
            names: self.expression_attribute_names.as_ref(),
            values: None,
            value_error: None,
            needs_expression: true,
        }
        .check()?;
        check_attributes_to_get(self.attributes_to_get.as_deref())?;
        Ok(self.unchecked())
    }

    fn unchecked(self) -> KeysAndAttributes {
        let keys = self.keys.unwrap_or_default();
        KeysAndAttributes {
            keys: keys.into_iter().map(Option::unwrap_or_default).collect(),
            consistent_read: self.consistent_read,
            projection: ItemProjection {
                projection_expression: self.projection_expression,
                attributes_to_get: self.attributes_to_get,
                expression_attribute_names: self.expression_attribute_names,
            },
        }
    }
}

impl Members for KeysWire {
    const CLASS: &'static str = "KeysAndAttributes";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "Keys" => self.keys = value.read(List(AttributeMap::ITEM))?,
            "ConsistentRead" => self.consistent_read = value.boolean()?,
            "ProjectionExpression" => self.projection_expression = value.text()?,
            "ExpressionAttributeNames" => {
                self.expression_attribute_names = names(value.read(MapOf(Text))?);
            }
            "AttributesToGet" => self.attributes_to_get = attribute_names(value.read(List(Text))?),
            _ => value.ignore()?,
        }
        Ok(())
    }
}
