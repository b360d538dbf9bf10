//! BatchWriteItem: puts and deletes up to 25 items of one or more tables, each by itself.

use std::collections::BTreeMap;

use serde::de::MapAccess;

use crate::capacity::ConsumedCapacity;
use crate::error::ApiError;
use crate::json::read::{Context, List, MapOf, Member, Members, NewStructure, read_answer};
use crate::json::write::{Object, item_json_bytes, write_list};
use crate::json::{AttributeMap, NO_TYPE, SEVERAL_TYPES};
use crate::limits;
use crate::operations::constraints::Constraints;
use crate::operations::name::Operation;
use crate::operations::parameters::{ReturnConsumedCapacity, ReturnItemCollectionMetrics};
use crate::operations::parts_wire::PartsWire;
use crate::operations::put_item::check_put_size;
use crate::value::{Item, item_size_bytes};

/// A parsed BatchWriteItem request. It has no expressions, so that it is valid as soon as it is authorised.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BatchWriteItemRequest {
    /// What to write, by the table's name or ARN.
    pub request_items: BTreeMap<String, Vec<WriteRequest>>,
    /// Whether the answer reports the capacity that the writes consumed.
    pub return_consumed_capacity: ReturnConsumedCapacity,
    /// Whether the answer reports the sizes of the item collections.
    pub return_item_collection_metrics: ReturnItemCollectionMetrics,
}

/// One write of a batch.
#[derive(Clone, Debug, PartialEq)]
pub enum WriteRequest {
    /// Puts this item.
    Put(Item),
    /// Deletes the item that has this key.
    Delete(Item),
}

impl WriteRequest {
    /// Writes the structure as a client sends it.
    pub fn write(&self, out: &mut Vec<u8>) {
        let (outer, inner, item) = match self {
            WriteRequest::Put(item) => ("PutRequest", "Item", item),
            WriteRequest::Delete(key) => ("DeleteRequest", "Key", key),
        };
        let mut member = Object::begin(out);
        let mut request = Object::begin(member.member(outer));
        request.request_item(inner, Some(item));
        request.end();
        member.end();
    }
}

/// The answer to a BatchWriteItem request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BatchWriteItemResponse {
    /// The writes that were not executed, as the client can send them again. The answer always has this member,
    /// even when it is empty.
    pub unprocessed_items: BTreeMap<String, Vec<WriteRequest>>,
    /// The capacity that the writes consumed, a report for each table, if the request asked for it.
    pub consumed_capacity: Option<Vec<ConsumedCapacity>>,
}

const OPTIONS: &[&str] = &["ReturnConsumedCapacity", "ReturnItemCollectionMetrics"];

impl BatchWriteItemRequest {
    /// Reads a request and makes all checks that need no table.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<BatchWriteItemRequest, ApiError> {
        let context = Context::default();
        let parts = ("RequestItems", MapOf(List(NewStructure::<WriteRequestWire>::new())));
        let mut wire = PartsWire::read(body, &context, parts, OPTIONS)?;
        let mut constraints = Constraints::default();
        let tables = constraints.batch_tables(
            wire.parts.take(),
            Operation::BatchWriteItem,
            limits::BATCH_WRITE_REQUESTS_MAX,
            show_tables,
        )?;
        let return_consumed_capacity = wire.capacity(&mut constraints);
        let return_item_collection_metrics = wire.collection_metrics(&mut constraints);
        for (table_name, requests) in &tables {
            for (at, request) in requests.iter().flatten().enumerate() {
                request.require_members(table_name, at, &mut constraints);
            }
        }
        constraints.finish()?;
        check_counts(&tables)?;
        if let Some(error) = context.take_noted() {
            return Err(error);
        }
        check_sizes(&tables)?;
        let mut request_items = BTreeMap::new();
        for (table_name, requests) in tables {
            let requests = requests.unwrap_or_default().into_iter();
            let writes: Result<Vec<_>, _> = requests.map(WriteRequestWire::check).collect();
            request_items.insert(table_name, writes?);
        }
        Ok(BatchWriteItemRequest {
            request_items,
            return_consumed_capacity,
            return_item_collection_metrics,
        })
    }

    /// Writes the request as a client sends it.
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(batch_json_bytes(&self.request_items));
        let mut object = Object::begin(&mut out);
        write_tables(&self.request_items, object.member("RequestItems"));
        object.write_reports(
            self.return_consumed_capacity,
            self.return_item_collection_metrics,
            Default::default(),
        );
        object.end();
        out
    }
}

/// The tables of a request as errors about their names show them: in the notation of the service's Java, without the
/// items.
fn show_tables(tables: &BTreeMap<String, Option<Vec<WriteRequestWire>>>) -> String {
    let show = |request: &WriteRequestWire| {
        let put = match request.put {
            Some(_) => "PutRequest(item={}, workloadProfileName=null)",
            None => "null",
        };
        let delete = match request.delete {
            Some(_) => "DeleteRequest(key={})",
            None => "null",
        };
        format!("WriteRequest(putRequest={put}, deleteRequest={delete})")
    };
    let shown: Vec<String> = tables
        .iter()
        .map(|(name, requests)| {
            let requests: Vec<String> = requests.iter().flatten().map(show).collect();
            format!("{name}=[{}]", requests.join(", "))
        })
        .collect();
    format!("{{{}}}", shown.join(", "))
}

fn check_counts(tables: &BTreeMap<String, Option<Vec<WriteRequestWire>>>) -> Result<(), ApiError> {
    let count = |requests: &Option<Vec<WriteRequestWire>>| requests.as_ref().map_or(0, Vec::len);
    let allowed = 1..=limits::BATCH_WRITE_REQUESTS_MAX;
    if tables.values().any(|requests| !allowed.contains(&count(requests))) {
        let shown: Vec<String> = tables
            .iter()
            .map(|(name, requests)| match count(requests) {
                0 => format!("{name}=[]"),
                _ => format!("{name}=[...]"),
            })
            .collect();
        return Err(ApiError::validation(format!(
            "1 validation error detected: Value '{{{}}}' at 'requestItems' failed to satisfy \
             constraint: Map value must satisfy constraint: [Member must have length less than or \
             equal to 25, Member must have length greater than or equal to 1]",
            shown.join(", ")
        )));
    }
    if tables.values().map(count).sum::<usize>() > limits::BATCH_WRITE_REQUESTS_MAX {
        return Err(ApiError::validation("Too many items requested for the BatchWriteItem call"));
    }
    Ok(())
}

/// Checks the sizes of the items to put, each alone and all together. This comes before the check that each request is
/// a put or a delete.
fn check_sizes(tables: &BTreeMap<String, Option<Vec<WriteRequestWire>>>) -> Result<(), ApiError> {
    let mut size_bytes = 0usize;
    let puts = tables
        .values()
        .flatten()
        .flatten()
        .filter_map(|request| request.put.as_ref()?.item.as_ref());
    for item in puts {
        check_put_size(item)?;
        size_bytes += item_size_bytes(item);
    }
    if size_bytes > limits::BATCH_WRITE_SIZE_BYTES_MAX {
        return Err(ApiError::validation(
            "Items in the BatchWriteItem request have exceeded the maximum allowed size",
        ));
    }
    Ok(())
}

impl BatchWriteItemResponse {
    /// Writes the body of the answer.
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(batch_json_bytes(&self.unprocessed_items));
        let mut object = Object::begin(&mut out);
        write_tables(&self.unprocessed_items, object.member("UnprocessedItems"));
        object.optional_capacities(self.consumed_capacity.as_deref());
        object.end();
        out
    }

    /// Reads an answer, for clients.
    ///
    /// # Errors
    /// The body is not an answer of this kind.
    pub fn parse(body: &[u8]) -> Result<BatchWriteItemResponse, ApiError> {
        let wire: ResponseWire = read_answer(body)?;
        let mut response = BatchWriteItemResponse {
            consumed_capacity: wire.consumed_capacity,
            ..Default::default()
        };
        for (table_name, requests) in wire.unprocessed_items.unwrap_or_default() {
            let requests = requests.unwrap_or_default();
            let writes = requests.into_iter().map(WriteRequestWire::check);
            response.unprocessed_items.insert(table_name, writes.collect::<Result<_, _>>()?);
        }
        Ok(response)
    }
}

fn batch_json_bytes(tables: &BTreeMap<String, Vec<WriteRequest>>) -> usize {
    let bytes = |write: &WriteRequest| match write {
        WriteRequest::Put(item) | WriteRequest::Delete(item) => item_json_bytes(item) + 32,
    };
    tables.values().flatten().map(bytes).sum::<usize>() + 256
}

fn write_tables(tables: &BTreeMap<String, Vec<WriteRequest>>, out: &mut Vec<u8>) {
    let mut object = Object::begin(out);
    for (table_name, writes) in tables {
        write_list(writes, object.member(table_name), WriteRequest::write);
    }
    object.end();
}

#[derive(Default)]
struct ResponseWire {
    unprocessed_items: Option<BTreeMap<String, Option<Vec<WriteRequestWire>>>>,
    consumed_capacity: Option<Vec<ConsumedCapacity>>,
}

impl Members for ResponseWire {
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "UnprocessedItems" => {
                self.unprocessed_items = value.read(MapOf(List(NewStructure::new())))?;
            }
            "ConsumedCapacity" => self.consumed_capacity = value.structures()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}

#[derive(Default)]
struct WriteRequestWire {
    put: Option<PutWire>,
    delete: Option<DeleteWire>,
}

impl WriteRequestWire {
    /// Adds a constraint for a put without an item and for a delete without a key; `at` counts from 0.
    fn require_members(&self, table_name: &str, at: usize, constraints: &mut Constraints) {
        let path = format!("requestItems.{table_name}.member.{}.member", at + 1);
        if self.put.as_ref().is_some_and(|put| put.item.is_none()) {
            constraints.add_null(&format!("{path}.putRequest.item"));
        }
        if self.delete.as_ref().is_some_and(|delete| delete.key.is_none()) {
            constraints.add_null(&format!("{path}.deleteRequest.key"));
        }
    }

    fn check(self) -> Result<WriteRequest, ApiError> {
        match (self.put, self.delete) {
            (Some(put), None) => Ok(WriteRequest::Put(put.item.unwrap_or_default())),
            (None, Some(delete)) => Ok(WriteRequest::Delete(delete.key.unwrap_or_default())),
            (Some(_), Some(_)) => Err(ApiError::validation(SEVERAL_TYPES)),
            (None, None) => Err(ApiError::validation(NO_TYPE)),
        }
    }
}

impl Members for WriteRequestWire {
    const CLASS: &'static str = "WriteRequest";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "PutRequest" => self.put = value.new_structure()?,
            "DeleteRequest" => self.delete = value.new_structure()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}

#[derive(Default)]
struct PutWire {
    item: Option<Item>,
}

impl Members for PutWire {
    const CLASS: &'static str = "PutRequest";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "Item" => self.item = value.read(AttributeMap::ITEM)?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}

#[derive(Default)]
struct DeleteWire {
    key: Option<Item>,
}

impl Members for DeleteWire {
    const CLASS: &'static str = "DeleteRequest";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "Key" => self.key = value.read(AttributeMap::ITEM)?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}
