//! Answers in the native form, made of DynamoDB JSON or of stored bytes
//! (docs/internals/dax-protocol.md, "Response").

mod batches;
mod capacity;
mod error;
mod items;
mod metadata;
mod pages;
mod parts;
mod stored;
mod transactions;

use std::collections::BTreeMap;

use http::StatusCode;
use stator_model::{ApiError, KeySchema};

pub use self::error::encode_error;
pub(super) use self::items::value_bytes;
pub use self::metadata::{
    Endpoint, encode_endpoints, encode_key_schema, encode_list_id, encode_names,
};
pub use self::parts::{joined, next_part};
pub use self::stored::{AnswerItem, BatchPart, Consumed, batch_answer, item_answer, page_answer};
use super::cbor::Writer;
use super::lists::{AttributeList, AttributeLists, ListIds};
use super::request::Paths;
use crate::wire::{Members, MembersError};

/// The form of an answer, which depends on the request.
#[derive(Debug)]
pub enum Shape {
    /// GetItem.
    Item { schema: KeySchema, paths: Paths },
    /// PutItem, DeleteItem, UpdateItem.
    Write { schema: KeySchema, attributes: Attributes },
    /// Query, Scan.
    Page { schema: KeySchema, paths: Paths, index: bool },
    /// BatchGetItem.
    BatchGet { tables: BTreeMap<String, (KeySchema, Paths)> },
    /// BatchWriteItem.
    BatchWrite { tables: BTreeMap<String, KeySchema> },
    /// TransactGetItems, in the order of the request.
    TransactGet { items: Vec<(KeySchema, Paths)> },
    /// TransactWriteItems: the tables in the order of the request.
    TransactWrite { schemas: Vec<(String, KeySchema)> },
}

/// How to write maps whose names are numbers: whole answers, and the attributes that an update touched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Maps {
    /// With their length. All clients but one take this, and some need it.
    Definite,
    /// Up to a break, which the client for Java waits for.
    Indefinite,
}

impl Maps {
    fn begin(self, length: usize, writer: &mut Writer) {
        match self {
            Self::Definite => writer.map(length),
            Self::Indefinite => writer.begin_map(),
        }
    }

    fn end(self, writer: &mut Writer) {
        if self == Self::Indefinite {
            writer.end();
        }
    }
}

/// What a write returns of its item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attributes {
    /// The whole item, before or after the write.
    Whole,
    /// The attributes that the update touched.
    Updated,
}

/// An answer of the upstream, or of the cache in its place, that cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("an answer cannot be read")]
pub(super) struct Unreadable;

impl From<serde_json::Error> for Unreadable {
    fn from(_: serde_json::Error) -> Self {
        Self
    }
}

impl From<MembersError> for Unreadable {
    fn from(_: MembersError) -> Self {
        Self
    }
}

impl From<ApiError> for Unreadable {
    fn from(_: ApiError) -> Self {
        Self
    }
}

pub(super) type Written<T> = Result<T, Unreadable>;

/// The bytes for the client, and the lists that must be on disk before it gets them.
#[derive(Debug)]
pub struct Encoded {
    pub bytes: Vec<u8>,
    pub new_lists: Vec<AttributeList>,
}

/// The answer to a request of `shape`, for which the rest of the proxy has answered `status` and `json`.
pub fn encode_answer(
    shape: &Shape,
    status: StatusCode,
    json: &[u8],
    request_id: Option<&str>,
    maps: Maps,
    lists: &dyn AttributeLists,
) -> Encoded {
    let mut ids = ListIds::new(lists);
    let written = if status.is_success() {
        encode_success(shape, json, maps, &mut ids)
    } else {
        error::encode_refusal(Some(shape), status, json, request_id, &mut ids)
    };
    match written {
        Ok(bytes) => Encoded { bytes, new_lists: ids.new },
        Err(Unreadable) => {
            tracing::warn!("cannot parse the upstream's response");
            let error = ApiError::internal("The answer cannot be read.");
            Encoded { bytes: encode_error(&error), new_lists: Vec::new() }
        }
    }
}

/// The answer to a request that was refused before it had a shape.
pub fn encode_failure(
    status: StatusCode,
    json: &[u8],
    request_id: Option<&str>,
    lists: &dyn AttributeLists,
) -> Vec<u8> {
    let mut ids = ListIds::new(lists);
    error::encode_refusal(None, status, json, request_id, &mut ids).unwrap_or_else(|Unreadable| {
        encode_error(&ApiError::internal("The answer cannot be read."))
    })
}

fn encode_success(
    shape: &Shape,
    json: &[u8],
    maps: Maps,
    ids: &mut ListIds<'_>,
) -> Written<Vec<u8>> {
    let members = Members::parse(json)?;
    let mut writer = Writer::new();
    // A success begins with an empty array. What the method answers follows.
    writer.array(0);
    match shape {
        Shape::Item { schema, paths } => {
            items::item(schema, paths, maps, &members, ids, &mut writer)?
        }
        Shape::Write { schema, attributes } => {
            items::written(schema, *attributes, maps, &members, ids, &mut writer)?;
        }
        Shape::Page { schema, paths, index } => {
            pages::page(schema, paths, *index, maps, &members, ids, &mut writer)?;
        }
        Shape::BatchGet { tables } => batches::batch_get(tables, &members, ids, &mut writer)?,
        Shape::BatchWrite { tables } => batches::batch_write(tables, &members, ids, &mut writer)?,
        Shape::TransactGet { items } => {
            transactions::transact_get(items, &members, ids, &mut writer)?;
        }
        Shape::TransactWrite { .. } => transactions::transact_write(&members, &mut writer)?,
    }
    Ok(writer.finish())
}

/// A map whose number of entries is known only at its end.
#[derive(Default)]
struct Entries {
    entries: Vec<(i128, Vec<u8>)>,
}

impl Entries {
    fn push(&mut self, key: i128, write: impl FnOnce(&mut Writer)) {
        let mut writer = Writer::new();
        write(&mut writer);
        self.entries.push((key, writer.finish()));
    }

    /// Writes the map as the whole answer.
    fn write_answer(&self, maps: Maps, writer: &mut Writer) {
        maps.begin(self.entries.len(), writer);
        for (key, value) in &self.entries {
            writer.integer(*key);
            writer.raw(value);
        }
        maps.end(writer);
    }

    fn write(&self, writer: &mut Writer) {
        writer.map(self.entries.len());
        for (key, value) in &self.entries {
            writer.integer(*key);
            writer.raw(value);
        }
    }
}
