//! What a request costs in memory, estimated from its JSON before it is parsed.

use std::io::BufRead as _;

use stator_kit::memory::{Exhausted, Reservation};
use stator_model::error::Wait;
use stator_model::{ApiError, ErrorCode};

/// The data of a write is in memory four times: as JSON, parsed, and in two encodings on its way to the log or the store.
pub const REQUEST_COPIES: usize = 4;

/// A body up to this length is not scanned, and costs [`SHORT_COPIES`] times its length. That is what a body of many tiny
/// attributes costs.
const SHORT_BYTES_MAX: usize = 4 * 1024;
const SHORT_COPIES: usize = 16;

/// The smallest allocation.
const STRING_BYTES: usize = 16;
/// An attribute value in a vector that is half full, or a name and a value in a B-tree.
const VALUE_BYTES: usize = 64;
/// A B-tree node, which even a map of one entry has.
const MAP_BYTES: usize = 640;
/// A member of a list of the request itself, such as a key of a batch.
const PART_BYTES: usize = 2_048;
/// A member of `TransactItems`, which has space for all four kinds of action. Even `{}` takes 5 KB.
const ACTION_BYTES: usize = 6 * 1_024;

/// The answer to a request for which the budget has no space. SDKs retry it with backoff.
pub fn throttled(_: Exhausted) -> ApiError {
    ApiError::new(
        ErrorCode::ThrottlingException,
        "The memory for requests in flight is used up. Retry with backoff.",
    )
    .after(Wait::Memory)
}

/// Reserves what `json` costs until it is answered.
///
/// # Errors
/// ThrottlingException, or a ValidationException for a request whose parsed form could never fit.
pub async fn reserve_for_json(json: &[u8], memory: &Reservation) -> Result<(), ApiError> {
    if json.len() <= SHORT_BYTES_MAX {
        return memory.reserve(json.len() * SHORT_COPIES).await.map_err(throttled);
    }
    let structure = structure_bytes(json);
    if structure > memory.budget().request_bytes_max() {
        memory.refuse();
        return Err(ApiError::validation(
            "The request has too many values for the memory of this server. Send smaller batches, \
             or raise --request-memory-bytes.",
        ));
    }
    let cost = json.len() * REQUEST_COPIES + structure;
    if !memory.try_reserve(cost) {
        // Nothing is parsed yet. The less a waiter holds, the more fit into the queues.
        memory.shrink_to(json.len());
    }
    memory.reserve(cost).await.map_err(throttled)
}

/// The bytes that the parsed form of `json` takes beside its texts. `json` need not be valid.
fn structure_bytes(json: &[u8]) -> usize {
    let (mut rest, mut total) = (json, 0_usize);
    let mut last_string: &[u8] = &[];
    // One bit for each open container, the innermost lowest: whether it is a list of the request itself.
    let mut has_parts = 0_u128;
    let mut part_bytes = PART_BYTES;
    while let Some((byte, after)) = rest.split_first() {
        rest = after;
        total = total.saturating_add(match byte {
            b'"' => {
                last_string = take_string(&mut rest);
                if last_string == b"TransactItems" {
                    part_bytes = ACTION_BYTES;
                }
                if last_string == b"M" { MAP_BYTES } else { STRING_BYTES }
            }
            b'{' | b'[' => {
                let is_value = matches!(last_string, b"L" | b"SS" | b"NS" | b"BS");
                has_parts = has_parts << 1 | u128::from(*byte == b'[' && !is_value);
                0
            }
            b'}' | b']' => {
                has_parts >>= 1;
                0
            }
            b',' if has_parts & 1 == 1 => part_bytes,
            b',' => VALUE_BYTES,
            _ => 0,
        });
    }
    total
}

/// Takes a string and its closing quote from `rest`, and returns the string with its escapes.
fn take_string<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let whole = *rest;
    let mut length = 0;
    // `skip_until` searches many bytes at once.
    while let Ok(skipped @ 1..) = rest.skip_until(b'"') {
        length += skipped;
        let text = whole.get(..length - 1).unwrap_or_default();
        let backslashes = text.iter().rev().take_while(|byte| **byte == b'\\').count();
        if backslashes.is_multiple_of(2) {
            return text;
        }
    }
    whole
}

#[cfg(test)]
mod tests {
    use stator_kit::memory::Budget;

    use super::*;

    fn list_of(element: &str, count: usize) -> String {
        format!(r#"{{"Item":{{"a":{{"L":[{}]}}}}}}"#, vec![element; count].join(","))
    }

    #[test]
    fn structure_counts_and_text_that_looks_like_it_does_not() {
        let each = |element| {
            let bytes = |count| structure_bytes(list_of(element, count).as_bytes());
            bytes(2) - bytes(1)
        };
        let plain = each(r#"{"S":"x"}"#);
        assert!(plain >= 2 * size_of::<stator_model::AttributeValue>());
        assert_eq!(each(r#"{"S":"{\"M\":[1,2,3]}"}"#), plain);
        assert_eq!(each(r#"{"S":"\\"}"#), plain);
        assert!(each(r#"{"M":{"a":{"N":"1"}}}"#) > MAP_BYTES);
        assert!(structure_bytes(br#"{"TransactItems":[{},{},{}]}"#) > 2 * ACTION_BYTES);
        for broken in [&b"\""[..], b"\"\\", b"\"\\\"", b"]]}}"] {
            assert!(structure_bytes(broken) <= STRING_BYTES);
        }
    }

    #[tokio::test]
    async fn a_request_whose_parsed_form_could_never_fit_is_refused_for_good() {
        let budget = Budget::new(32 << 20);
        let reserve = async |json: String| {
            let memory = budget.reservation();
            let reserved = reserve_for_json(json.as_bytes(), &memory).await;
            reserved.map(|()| memory.bytes() >> 20).map_err(|error| error.code)
        };
        let map = r#"{"M":{"a":{"N":"1"}}}"#;
        assert_eq!(reserve(list_of(map, 10_000)).await, Ok(8));
        assert_eq!(reserve(list_of(map, 50_000)).await, Err(ErrorCode::ValidationException));
        let text = format!(r#"{{"S":"{}"}}"#, "x".repeat(400_000));
        assert_eq!(reserve(list_of(&text, 25)).await, Ok(20));
    }
}
