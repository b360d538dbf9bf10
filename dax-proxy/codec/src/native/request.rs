//! Requests of clients: as typed reads for the caches, and as DynamoDB JSON for the upstream.

mod batches;
mod body;
mod options;
mod pages;
mod reads;
mod single;
mod transactions;

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use minicbor::data::Type;
use smallvec::SmallVec;
use stator_model::expression::DocumentPath;
use stator_model::limits::BODY_SIZE_BYTES_MAX;
use stator_model::{ApiError, ErrorCode, KeySchema};

use super::answer::Shape;
use super::cbor::{Read, Reader, unreadable};
use super::lists::{AttributeLists, ListId};
use super::method::Method;
use super::scan::{Arguments, Frame};

/// The buffer that even the shortest part of a batch has.
const PART_BYTES_MIN: usize = 256;

#[derive(Debug)]
pub enum Request<'b> {
    /// Who the connection belongs to; has no answer.
    Authorize(Authorization<'b>),
    /// Asks for the nodes.
    Endpoints,
    /// Asks for the key schema of a table.
    DefineKeySchema(String),
    /// Asks for the id of a list of names.
    DefineAttributeListId(Vec<String>),
    /// Asks for the names behind an id.
    DefineAttributeList(ListId),
    Data(DataRequest<'b>),
}

/// Arguments of authorizeConnection (docs/internals/dax-protocol.md, "authorizeConnection").
#[derive(Debug)]
pub struct Authorization<'b> {
    pub access_key_id: Cow<'b, str>,
    /// 64 hexadecimal digits.
    pub signature: Cow<'b, str>,
    pub string_to_sign: Cow<'b, [u8]>,
    pub session_token: Option<Cow<'b, str>>,
}

/// An operation on items. So far only the names of its tables have been read.
#[derive(Debug)]
pub struct DataRequest<'b> {
    pub method: Method,
    /// Whether the client says ALL_ATTRIBUTES even if its caller says nothing. The preamble tells this, so the
    /// connection sets it.
    pub selects_always: bool,
    arguments: Arguments<&'b [u8]>,
    /// The proxy needs the key schemas of these tables to read the request.
    pub tables: TableNames<'b>,
}

/// Distinct table names, sorted. A single one needs no allocation.
type TableNames<'b> = SmallVec<[Cow<'b, str>; 1]>;

/// A request in DynamoDB JSON.
#[derive(Debug)]
pub struct Translated {
    pub body: Bytes,
    /// The form of its answer.
    pub shape: Shape,
}

/// The paths of an item that the request asks for; `None`: the whole item.
pub(super) type Paths = Option<Vec<DocumentPath>>;

/// The key schemas of the request's tables, and the lists that its items refer to.
struct Known<'k> {
    schemas: &'k BTreeMap<String, KeySchema>,
    lists: &'k dyn AttributeLists,
    /// The memory used so far by the parts of a batch or a transaction.
    parts_bytes: Cell<usize>,
}

impl Known<'_> {
    /// Counts the JSON of one part. A few bytes of CBOR name a whole list of attributes, so the JSON can be far longer.
    fn part(&self, json: Vec<u8>) -> Read<Vec<u8>> {
        self.parts_bytes.set(self.parts_bytes.get() + json.len().max(PART_BYTES_MIN));
        match self.parts_bytes.get() > BODY_SIZE_BYTES_MAX {
            true => Err(ApiError::without_message(ErrorCode::RequestEntityTooLarge).into()),
            false => Ok(json),
        }
    }

    fn schema(&self, table: &str) -> Read<&KeySchema> {
        self.schemas.get(table).ok_or_else(|| ApiError::not_found().into())
    }
}

impl<'b> Request<'b> {
    /// Reads a request that was found in `buffer`.
    ///
    /// # Errors
    /// The answer for the client. The connection goes on.
    pub fn read(frame: &Frame, buffer: &'b [u8]) -> Result<Self, Box<ApiError>> {
        let arguments = frame.arguments(buffer);
        let mut first = Reader::new(arguments.first().copied().unwrap_or_default());
        Ok(match frame.method {
            Method::AuthorizeConnection => Self::Authorize(authorization(&arguments)?),
            Method::Endpoints => Self::Endpoints,
            Method::DefineKeySchema => Self::DefineKeySchema(first.name()?),
            Method::DefineAttributeListId => {
                let mut names = Vec::new();
                // The client for Java sends the names as a string set.
                if first.kind()? == Type::Tag {
                    first.tag()?;
                }
                first.elements(|reader| {
                    names.push(reader.text()?.into_owned());
                    Ok(())
                })?;
                Self::DefineAttributeListId(names)
            }
            Method::DefineAttributeList => {
                let id = ListId::try_from(first.integer()?);
                Self::DefineAttributeList(id.map_err(|_| unreadable("not the id of a list"))?)
            }
            method => {
                let tables = tables(method, &arguments)?;
                Self::Data(DataRequest { method, selects_always: false, arguments, tables })
            }
        })
    }
}

impl DataRequest<'_> {
    /// Translates the request to DynamoDB JSON.
    ///
    /// # Errors
    /// The answer for the client. It is in the upstream's words where the upstream would find the same error.
    pub fn translate(
        &self,
        schemas: &BTreeMap<String, KeySchema>,
        lists: &dyn AttributeLists,
    ) -> Result<Translated, Box<ApiError>> {
        let known = &Known { schemas, lists, parts_bytes: Cell::new(0) };
        match self.method {
            Method::GetItem => single::get_item(self, known),
            Method::PutItem | Method::DeleteItem | Method::UpdateItem => single::write(self, known),
            Method::Query | Method::Scan => pages::page(self, known),
            Method::BatchGetItem => batches::batch_get_item(self, known),
            Method::BatchWriteItem => batches::batch_write_item(self, known),
            Method::TransactGetItems => transactions::transact_get_items(self, known),
            Method::TransactWriteItems => transactions::transact_write_items(self, known),
            _ => Err(unreadable("not an operation on items")),
        }
    }

    /// `place` counts from 0.
    fn argument(&self, place: usize) -> Reader<'_> {
        Reader::new(self.arguments.get(place).copied().unwrap_or_default())
    }

    /// The argument at `place`, which is an array: one reader for each element.
    fn column(&self, place: usize) -> Read<Vec<Reader<'_>>> {
        let mut column = Vec::new();
        self.argument(place).elements(|reader| {
            let item = reader.rest();
            reader.skip()?;
            column.push(Reader::new(item));
            Ok(())
        })?;
        Ok(column)
    }
}

fn authorization<'b>(arguments: &[&'b [u8]]) -> Read<Authorization<'b>> {
    let argument = |place: usize| Reader::new(arguments.get(place).copied().unwrap_or_default());
    Ok(Authorization {
        access_key_id: argument(0).text()?,
        signature: argument(1).text()?,
        string_to_sign: argument(2).bytes()?,
        session_token: argument(3).optional(Reader::text)?,
    })
}

fn tables<'b>(method: Method, arguments: &[&'b [u8]]) -> Read<TableNames<'b>> {
    let argument = |place: usize| Reader::new(arguments.get(place).copied().unwrap_or_default());
    let mut tables = BTreeSet::new();
    match method {
        Method::BatchGetItem | Method::BatchWriteItem => argument(0).entries(|reader| {
            tables.insert(reader.text()?);
            reader.skip()
        })?,
        Method::TransactGetItems | Method::TransactWriteItems => {
            let place = usize::from(method == Method::TransactWriteItems);
            argument(place).elements(|reader| {
                tables.insert(reader.borrowed_name()?);
                Ok(())
            })?;
        }
        _ => return Ok([argument(0).borrowed_name()?].into()),
    }
    Ok(tables.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::super::scan::Scanner;
    use super::*;

    fn names(request: &str) -> Vec<String> {
        let bytes = hex::decode(request).unwrap();
        let frame = Scanner::default().request(&bytes).unwrap().unwrap();
        match Request::read(&frame, &bytes) {
            Ok(Request::DefineAttributeListId(names)) => names,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_list_comes_as_an_array_or_from_java_as_a_string_set() {
        assert_eq!(names("013a495927bb826161616c"), ["a", "l"]);
        assert_eq!(names("013a495927bbd90cf9826161616c"), ["a", "l"]);
    }
}
