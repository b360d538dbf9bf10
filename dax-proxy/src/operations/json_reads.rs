//! Reads in DynamoDB JSON: parses them, and writes their answers from what [`super::reads`] has found.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::value::RawValue;
use stator_dax_cache::{CachedItem, QueryPage};
use stator_dax_codec::read::{CapacityMode, ReadRequest, TableItems};
use stator_dax_codec::wire::{
    Members, ObjectWriter, ReadCapacity, array, batch_parts, item_json, parse_read,
};
use stator_dax_upstream::answer::{Answer, Refusal};
use stator_model::json::{Object, write_list};
use stator_model::{ApiError, Operation};
use tokio::time::Instant;

use super::reads::Read;
use super::reads::{Content, Found, FoundItems};
use super::{Call, Proxy};
use crate::access::Clearances;

impl Proxy {
    pub(super) async fn read_json(&self, call: &Call) -> Result<Answer, Refusal> {
        let Some(request) = parse_read(call.operation, &call.body, &self.projections)? else {
            return Box::pin(self.pass_parsed(call)).await;
        };
        request.table_names().into_iter().for_each(stator_kit::trace::record_table);
        let mut found =
            match self.hit(&call.sender, &mut Clearances::default(), &request, Instant::now()) {
                Some(found) => {
                    self.count_hit(call.operation, &found.content);
                    found
                }
                // Boxed, so that a hit does not copy the large future of a call to the upstream.
                None => match Box::pin(self.read(call, &request)).await? {
                    Read::Found(found) => found,
                    Read::Passed(answer) => return Ok(answer),
                },
            };
        self.add_json(&request, &mut found.content);
        answer(call, &request, found).await
    }

    /// Adds the JSON to the entries that have only the native encoding, if the request asks for whole items.
    pub(crate) fn add_json(&self, request: &ReadRequest<'_>, content: &mut Content) {
        let Content::Items(found) = content else { return };
        for (asked, part) in request.cached_parts().zip(&mut found.parts) {
            let items =
                asked.keys.iter().zip(&mut part.items).filter(|_| asked.projection.is_none());
            for (key, held) in items.filter_map(|(key, held)| Some((key, held.as_mut()?))) {
                if let Some(item) = held.with_json() {
                    self.reencode(&part.table, key, held, item);
                }
            }
        }
    }
}

/// Returns the answer in JSON.
pub(super) async fn answer(
    call: &Call,
    request: &ReadRequest<'_>,
    Found { outcome, content }: Found,
) -> Result<Answer, Refusal> {
    if let (Content::Page(_, QueryPage::Json { body, crc32 }), CapacityMode::None) =
        (&content, request.capacity)
    {
        return Ok(Answer { crc32: Some(*crc32), ..Answer::ok(body.clone(), outcome) });
    }
    call.memory.reserve(content.cost_bytes()).await?;
    let mut body = Vec::new();
    let crc32 = write_answer(&call.body, request, &content, &mut body)?;
    Ok(Answer { crc32, ..Answer::ok(body, outcome) })
}

/// Appends the answer in JSON to the request with the body `sent`. Returns its CRC-32, if that is stored.
pub(crate) fn write_answer(
    sent: &[u8],
    request: &ReadRequest<'_>,
    content: &Content,
    out: &mut Vec<u8>,
) -> Result<Option<u32>, ApiError> {
    match content {
        Content::Page(_, page) => write_page(request, page, out),
        Content::Items(found) if request.operation == Operation::GetItem => {
            write_item(request, found, out)
        }
        Content::Items(found) => write_batch(sent, request, found, out).map(|()| None),
    }
}

/// Returns the JSON of the attributes that were asked for; `None` if there is no item.
fn projected<'i>(
    asked: &TableItems<'_>,
    item: &'i CachedItem,
) -> Result<Option<Cow<'i, [u8]>>, ApiError> {
    let Some(projection) = &asked.projection else { return Ok(item.item_json()) };
    let attributes = item.attributes_of(projection)?;
    Ok(attributes.map(|attributes| item_json(&projection.project(&attributes)).into()))
}

fn write_item(
    request: &ReadRequest<'_>,
    found: &FoundItems,
    out: &mut Vec<u8>,
) -> Result<Option<u32>, ApiError> {
    let ([asked], [part]) = (request.parts(), &*found.parts) else {
        unreachable!("GetItem has one table");
    };
    let [Some(item)] = &*part.items else {
        unreachable!("GetItem has one key, which is processed")
    };
    if request.capacity == CapacityMode::None && asked.projection.is_none() {
        return Ok(Some(item.write_answer(out)));
    }
    let mut body = Object::begin(out);
    if let Some(json) = projected(asked, item)? {
        body.member("Item").extend_from_slice(&json);
    }
    if let Some(consumed) = part.consumed.json(request.capacity, &asked.table) {
        body.member("ConsumedCapacity").extend(consumed);
    }
    body.end();
    Ok(None)
}

fn write_batch(
    sent: &[u8],
    request: &ReadRequest<'_>,
    found: &FoundItems,
    out: &mut Vec<u8>,
) -> Result<(), ApiError> {
    let fetched = found.fetched.as_ref().map(|answered| &answered.body);
    let separators = request.parts().iter().map(|asked| asked.table.len() + asked.keys.len() + 8);
    let length =
        found.json_bytes() + fetched.map_or(0, |body| body.len()) + separators.sum::<usize>();
    out.reserve(length + 64);
    let mut body = Object::begin(out);
    let mut responses = Object::begin(body.member("Responses"));
    let (mut unprocessed, mut consumed) = (ObjectWriter::new(), Vec::new());
    for (asked, part) in request.cached_parts().zip(&found.parts) {
        let items = part.present().filter_map(|item| projected(asked, item).transpose());
        let items: Vec<_> = items.collect::<Result<_, _>>()?;
        write_list(&items, responses.member(&asked.table), |item, out| out.extend_from_slice(item));
        let keys = part.unprocessed(asked);
        if !keys.is_empty() {
            let rest = Members::parse(batch_parts(sent)?.required(&asked.table)?.as_bytes())?;
            unprocessed
                .member(&asked.table, &rest.with(&[("Keys", Some(&array(keys.into_iter())))]));
        }
        consumed.extend(part.consumed.json(request.capacity, &asked.table));
    }
    if let Some(members) = fetched.and_then(|body| Members::parse(body).ok()) {
        let by_table = |name| Members::parse(members.get(name)?.as_bytes()).ok();
        let (items, left) = (by_table("Responses"), by_table("UnprocessedKeys"));
        for TableItems { table, .. } in request.parts().iter().filter(|asked| asked.is_consistent) {
            if let Some(items) = items.as_ref().and_then(|items| items.get(table)) {
                responses.member(table).extend_from_slice(items.as_bytes());
            }
            if let Some(keys) = left.as_ref().and_then(|left| left.get(table)) {
                unprocessed.member(table, keys.as_bytes());
            }
            consumed.extend(consumed_of(&members, table));
        }
    }
    responses.end();
    body.member("UnprocessedKeys").extend_from_slice(&unprocessed.finish());
    if request.capacity != CapacityMode::None {
        body.member("ConsumedCapacity").extend(array(consumed.iter().map(Vec::as_slice)));
    }
    body.end();
    Ok(())
}

/// Returns the upstream's `ConsumedCapacity` of one table.
fn consumed_of(members: &Members<'_>, table_name: &str) -> Option<Vec<u8>> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Named {
        table_name: String,
    }
    let all: Vec<&RawValue> = serde_json::from_str(members.get("ConsumedCapacity")?).ok()?;
    let of_table = all.iter().find(|raw| {
        serde_json::from_str::<Named>(raw.get()).is_ok_and(|named| named.table_name == table_name)
    })?;
    Some(of_table.get().as_bytes().to_vec())
}

/// A request that has fetched nothing has consumed nothing.
fn write_page(
    request: &ReadRequest<'_>,
    page: &QueryPage,
    out: &mut Vec<u8>,
) -> Result<Option<u32>, ApiError> {
    let QueryPage::Json { body, crc32 } = page else {
        return Err(ApiError::internal("The page cannot be read."));
    };
    let consumed = |table| ReadCapacity::default().json(request.capacity, table);
    let Some(consumed) = request.table_names().pop().and_then(consumed) else {
        out.extend_from_slice(body);
        return Ok(Some(*crc32));
    };
    // A page is an object with at least a Count.
    let members = body.trim_ascii_end().strip_suffix(b"}").unwrap_or(body);
    [members, b",\"ConsumedCapacity\":", &consumed, b"}"]
        .into_iter()
        .for_each(|part| out.extend_from_slice(part));
    Ok(None)
}
