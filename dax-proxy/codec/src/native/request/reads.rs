//! Parses a read into a [`ReadRequest`], without the key schema and without JSON.

use std::borrow::Cow;
use std::str::from_utf8;
use std::sync::Arc;

use stator_model::expression::ProjectionExpression;
use stator_model::{KeySchema, Operation, PrimaryKey};

use super::super::cbor::{Read, Reader, Writer, unreadable};
use super::super::expression::read_projection;
use super::super::key::read_key_values;
use super::DataRequest;
use super::body::checked_projection;
use super::options::Options;
use crate::read::{
    BATCH_KEYS_MAX, CapacityMode, Few, KeyCodec, KeyTexts, Projections, RawKey, ReadRequest,
    TableItems, TablePage, Target,
};

impl DataRequest<'_> {
    /// Returns the request as a read that the caches may answer. `None`: it is something else, or invalid, and must be translated.
    pub fn as_read(&self, projections: &Projections) -> Option<ReadRequest<'_>> {
        let operation = self.method.operation()?;
        let options = match operation {
            Operation::GetItem | Operation::Query => 2,
            Operation::BatchGetItem | Operation::Scan => 1,
            _ => return None,
        };
        let options = Options::read(&mut self.argument(options)).ok()?;
        let capacity = CapacityMode::from_text(options.return_consumed_capacity().ok()?)?;
        let table = Cow::Borrowed(&**self.tables.first()?);
        let target = match operation {
            _ if options.consistent_read == Some(true) => return None,
            Operation::GetItem => {
                let projection = projection(options.projection.as_deref(), projections).ok()?;
                Target::item(table, raw_key(&mut self.argument(1)).ok()?, projection)
            }
            Operation::BatchGetItem => Target::batch(self.batch_parts(projections).ok()?)?,
            _ => Target::Page(TablePage {
                table,
                identity: Some(self.page_identity(operation, &options).ok()?),
                index: options.index_name.map(Cow::Owned),
            }),
        };
        Some(ReadRequest { operation, capacity, target })
    }

    fn batch_parts(&self, projections: &Projections) -> Read<Few<TableItems<'_>>> {
        let (mut parts, mut room) = (Few::new(), BATCH_KEYS_MAX);
        let is_not_cached = || unreadable("the upstream must answer it");
        self.argument(0).entries(|reader| {
            let table = reader.text()?;
            if reader.array_of()? != 3 || reader.flag()? || parts.len() == BATCH_KEYS_MAX {
                return Err(is_not_cached());
            }
            let projection = projection(reader.optional(Reader::bytes)?.as_deref(), projections)?;
            let mut keys = Few::new();
            reader.elements(|reader| {
                room = room.checked_sub(1).ok_or_else(is_not_cached)?;
                keys.push(raw_key(reader)?);
                Ok(())
            })?;
            parts.push(TableItems { table, keys, projection, is_consistent: false });
            Ok(())
        })?;
        // `tables` has each name once.
        if parts.len() == self.tables.len() { Ok(parts) } else { Err(is_not_cached()) }
    }

    /// Expressions count by their bytes. Another encoding of the same expression costs a miss, and is never wrong.
    fn page_identity(&self, operation: Operation, options: &Options<'_>) -> Read<Vec<u8>> {
        let condition = match operation {
            Operation::Query => self.argument(1).optional(Reader::bytes)?,
            _ => None,
        };
        let mut writer = Writer::new();
        writer.raw(operation.as_str().as_bytes());
        // The identity of a request in JSON never has this byte after the name.
        writer.boolean(options.scan_index_forward != Some(false));
        for bytes in [
            condition.as_deref(),
            options.filter.as_deref(),
            options.projection.as_deref(),
            options.exclusive_start_key.as_deref(),
            options.index_name.as_deref().map(str::as_bytes),
            options.select(self.selects_always)?.map(str::as_bytes),
        ] {
            match bytes {
                Some(bytes) => writer.bytes(bytes),
                None => writer.null(),
            }
        }
        for number in [options.limit, options.segment, options.total_segments] {
            match number {
                Some(number) => writer.integer(number),
                None => writer.null(),
            }
        }
        Ok(writer.finish())
    }
}

fn raw_key<'b>(reader: &mut Reader<'b>) -> Read<RawKey<'b>> {
    Ok(RawKey { bytes: reader.bytes()?, codec: &KeyCodec { decode: decode_key, texts: key_texts } })
}

fn decode_key(schema: &KeySchema, bytes: &[u8]) -> Option<PrimaryKey> {
    let (partition_key, sort_key) = read_key_values(schema, bytes).ok()?;
    schema.key_of_values(partition_key, sort_key).ok()
}

/// See [`read_key_values`]. A partition key in several chunks is left to that.
fn key_texts<'b>(schema: &KeySchema, bytes: &'b [u8]) -> Option<KeyTexts<'b>> {
    if schema.sort_key.is_none() {
        return Some((from_utf8(bytes).ok()?, None));
    }
    let mut reader = Reader::new(bytes);
    let Cow::Borrowed(partition) = reader.text().ok()? else { return None };
    Some((partition, Some(from_utf8(reader.rest()).ok()?)))
}

fn projection(
    tree: Option<&[u8]>,
    projections: &Projections,
) -> Read<Option<Arc<ProjectionExpression>>> {
    let known = |tree| {
        let parse = || checked_projection(&read_projection(tree).ok()?).ok();
        projections.get(tree, parse).ok_or_else(|| unreadable("not a projection"))
    };
    tree.map(known).transpose()
}
