//! The caller's answer, made of cached and fetched items.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::value::RawValue;
use stator_model::json::{Object, write_list};

use super::request::{BatchRequest, TablePart};
use super::{KeyState, outcome};
use crate::answer::Answer;
use crate::upstream::StoreAnswer;
use crate::wire::{CapacityMode, Members, ObjectWriter, ReadCapacity, array};

/// Most bytes of items in one answer; other keys are unprocessed (docs/internals/dynamodb.md, "Batches"). This counts
/// JSON, which is never smaller than what DynamoDB counts.
const ANSWER_BYTES_MAX: usize = 16 * 1024 * 1024;

/// What the cached and fetched items cost in the answer: once as JSON, and once as projections or in the native encoding.
pub(super) fn cost_bytes(request: &BatchRequest<'_>) -> usize {
    let keys = request.cached.iter().flat_map(|part| &part.keys);
    let items = keys.filter_map(|key| match &key.state {
        KeyState::Hit(item) | KeyState::Fetched(item) => item.item_json(),
        _ => None,
    });
    2 * items.map(<[u8]>::len).sum::<usize>().min(ANSWER_BYTES_MAX)
}

/// `fetched` is the store's answer with the strongly consistent tables, if it was asked for any.
pub(super) fn answer(
    request: &BatchRequest<'_>,
    fetched: Option<&StoreAnswer>,
) -> Result<Answer, Answer> {
    let outcome = outcome(request);
    let fetched_members = match fetched {
        Some(answered) => Members::parse(&answered.body).ok(),
        None => None,
    };
    // The JSON of the items by table. It is copied only once, into the body.
    let mut responses: Vec<(&str, Vec<Cow<'_, [u8]>>)> = Vec::new();
    let mut passed: Vec<(&str, &str)> = Vec::new();
    let mut unprocessed = ObjectWriter::new();
    let mut consumed: Vec<Vec<u8>> = Vec::new();
    let mut bytes = 0;
    for part in &request.cached {
        let written = write_part(part, &mut bytes)?;
        responses.push((part.name, written.items));
        if let Some(keys) = written.unprocessed {
            unprocessed.member(part.name, &part.members.with(&[("Keys", Some(&keys))]));
        }
        consumed.extend(written.consumed.json(request.capacity, part.name));
    }
    if let Some(members) = fetched_members.filter(|_| !request.passed.is_empty()) {
        let fetched_responses =
            Members::parse(members.get("Responses").unwrap_or("{}").as_bytes()).ok();
        let left = Members::parse(members.get("UnprocessedKeys").unwrap_or("{}").as_bytes()).ok();
        for (name, _) in &request.passed {
            if let Some(items) = fetched_responses.as_ref().and_then(|members| members.get(name)) {
                passed.push((name, items));
            }
            if let Some(keys) = left.as_ref().and_then(|members| members.get(name)) {
                unprocessed.member(name, keys.as_bytes());
            }
            consumed.extend(consumed_of(&members, name));
        }
    }
    let unprocessed = unprocessed.finish();
    let consumed = array(consumed.iter().map(Vec::as_slice));
    let cached = responses
        .iter()
        .map(|(name, items)| name.len() + items.iter().map(|item| item.len() + 1).sum::<usize>());
    let tables = cached.chain(passed.iter().map(|(name, items)| name.len() + items.len()));
    let length: usize = tables.map(|length| length + 8).sum();
    let mut json = Vec::with_capacity(length + unprocessed.len() + consumed.len() + 64);
    let mut body = Object::begin(&mut json);
    let mut by_table = Object::begin(body.member("Responses"));
    for (name, items) in &responses {
        write_list(items, by_table.member(name), |item, out| out.extend_from_slice(item));
    }
    for (name, items) in passed {
        by_table.member(name).extend_from_slice(items.as_bytes());
    }
    by_table.end();
    body.member("UnprocessedKeys").extend_from_slice(&unprocessed);
    if request.capacity != CapacityMode::None {
        body.member("ConsumedCapacity").extend_from_slice(&consumed);
    }
    body.end();
    Ok(Answer::ok(json, outcome))
}

/// The part of one table in the answer.
struct Written<'a> {
    items: Vec<Cow<'a, [u8]>>,
    /// The unprocessed keys, if there are any.
    unprocessed: Option<Vec<u8>>,
    consumed: ReadCapacity,
}

fn write_part<'a>(part: &'a TablePart<'_>, bytes: &mut usize) -> Result<Written<'a>, Answer> {
    let (mut items, mut unprocessed) = (Vec::new(), Vec::new());
    let mut consumed = ReadCapacity::default();
    for key in &part.keys {
        let (item, fetched) = match &key.state {
            KeyState::Hit(item) => (item, false),
            KeyState::Fetched(item) => (item, true),
            KeyState::Open | KeyState::Unprocessed | KeyState::Leads(_) | KeyState::Joins(_) => {
                unprocessed.push(key.key.as_slice());
                continue;
            }
        };
        if let Some(json) = item.item_json() {
            if *bytes + json.len() > ANSWER_BYTES_MAX {
                unprocessed.push(key.key.as_slice());
                continue;
            }
            *bytes += json.len();
            items.push(part.projection.apply(json)?);
        }
        if fetched {
            consumed.add(ReadCapacity::of_cached(item)?);
        }
    }
    Ok(Written {
        items,
        unprocessed: (!unprocessed.is_empty()).then(|| array(unprocessed.into_iter())),
        consumed,
    })
}

/// The store's `ConsumedCapacity` of one table.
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
