//! Reads in DynamoDB JSON: parses them, and writes their answers from what [`super::reads`] has found.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::value::RawValue;
use stator_dax_cache::{CachedItem, QueryPage};
use stator_dax_codec::read::{CapacityMode, ReadRequest, TableItems};
use stator_dax_codec::wire::{
    Members, ObjectWriter, ReadCapacity, array, batch_parts, item_json, parse_read,
};
use stator_dax_upstream::answer::{Answer, CacheOutcome, Refusal};
use stator_model::json::{Object, write_list};
use stator_model::{ApiError, Operation};
use tokio::time::Instant;

use super::reads::Read;
use super::reads::{Content, Found, FoundItems};
use super::{Call, Proxy};

impl Proxy {
    pub(super) async fn read_json(&self, call: &Call) -> Result<Answer, Refusal> {
        let Some(request) = parse_read(call.operation, &call.body, &self.projections)? else {
            return Box::pin(self.pass_parsed(call)).await;
        };
        request.table_names().into_iter().for_each(stator_kit::trace::record_table);
        let mut found = match self.hit(&call.sender, &request, Instant::now()) {
            Some(found) => found,
            // Boxed, so that a hit does not copy the large future of a call to the upstream.
            None => match Box::pin(self.read(call, &request)).await? {
                Read::Found(found) => found,
                Read::Passed(answer) => return Ok(answer),
            },
        };
        if let Content::Items(items) = &mut found.content {
            self.add_json(&request, items);
        }
        answer(call, &request, found).await
    }

    /// Adds the JSON to the entries that have only the native encoding, if the request asks for whole items.
    fn add_json(&self, request: &ReadRequest<'_>, found: &mut FoundItems) {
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
    match content {
        Content::Page(_, page) => Ok(page_answer(request, page, outcome)),
        Content::Items(found) if request.operation == Operation::GetItem => {
            Ok(item_answer(request, &found, outcome)?)
        }
        Content::Items(found) => {
            call.memory.reserve(found.cost_bytes()).await?;
            Ok(Answer::ok(batch_body(&call.body, request, &found)?, outcome))
        }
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

fn item_answer(
    request: &ReadRequest<'_>,
    found: &FoundItems,
    outcome: CacheOutcome,
) -> Result<Answer, ApiError> {
    let ([asked], [part]) = (request.parts(), &*found.parts) else {
        unreachable!("GetItem has one table");
    };
    let [Some(item)] = &*part.items else {
        unreachable!("GetItem has one key, which is processed")
    };
    if request.capacity == CapacityMode::None && asked.projection.is_none() {
        return Ok(Answer::item(item, outcome));
    }
    let mut body = ObjectWriter::new();
    if let Some(json) = projected(asked, item)? {
        body.member("Item", &json);
    }
    if let Some(consumed) = part.consumed.json(request.capacity, &asked.table) {
        body.member("ConsumedCapacity", &consumed);
    }
    Ok(Answer::ok(body.finish(), outcome))
}

fn batch_body(
    sent: &[u8],
    request: &ReadRequest<'_>,
    found: &FoundItems,
) -> Result<Vec<u8>, ApiError> {
    let fetched = found.fetched.as_ref().map(|answered| &answered.body);
    let separators = request.parts().iter().map(|asked| asked.table.len() + asked.keys.len() + 8);
    let length =
        found.json_bytes() + fetched.map_or(0, |body| body.len()) + separators.sum::<usize>();
    let mut json = Vec::with_capacity(length + 64);
    let mut body = Object::begin(&mut json);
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
    Ok(json)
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

/// Returns the answer to a request that has fetched nothing, and so has consumed nothing.
fn page_answer(request: &ReadRequest<'_>, page: QueryPage, outcome: CacheOutcome) -> Answer {
    let consumed = |table| ReadCapacity::default().json(request.capacity, table);
    let Some(consumed) = request.table_names().pop().and_then(consumed) else {
        return Answer { crc32: Some(page.crc32), ..Answer::ok(page.body, outcome) };
    };
    // A page is an object with at least a Count.
    let mut with_capacity = page.body.to_vec();
    while with_capacity.pop().is_some_and(|last| last != b'}') {}
    with_capacity.extend_from_slice(b",\"ConsumedCapacity\":");
    with_capacity.extend_from_slice(&consumed);
    with_capacity.push(b'}');
    Answer::ok(with_capacity, outcome)
}
