//! The name that all attempts of one SDK call share, so that its retries count once (ADR 0090).
//!
//! An SDK keeps one `amz-sdk-invocation-id` over its attempts, and counts them in `amz-sdk-request`.
//! A cache changes the body that it passes on. So it derives the name from the client's request, and
//! sends that name in a header of its own.

use std::fmt::Write as _;

use http::{HeaderMap, HeaderName, HeaderValue};
use stator_model::Operation;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128, xxh3_128_with_seed};

const SDK_INVOCATION_ID: HeaderName = HeaderName::from_static("amz-sdk-invocation-id");
/// Such as `ttl=20270104T120000Z; attempt=2; max=3`.
const SDK_REQUEST: HeaderName = HeaderName::from_static("amz-sdk-request");
/// The name in hexadecimal, and then [`RETRY`] and [`NO_VALUES`] where they apply.
const PASSED_ON: HeaderName = HeaderName::from_static("x-amz-stator-invocation");
const RETRY: &str = "retry";
const NO_VALUES: &str = "no-values";

/// Marks an answer that an earlier attempt may have produced. Other writes may then lie between, so
/// a cache must not store the item.
pub const REPEATED_HEADER: HeaderName = HeaderName::from_static("x-stator-repeated");
/// The value of [`REPEATED_HEADER`].
pub const REPEATED: HeaderValue = HeaderValue::from_static("true");

/// One attempt of an SDK's call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Invocation {
    /// A hash of the invocation id, the operation and the body.
    pub name: u128,
    /// Whether the SDK may have made an attempt before this one.
    pub is_retry: bool,
    /// `false` if a cache asks for attributes that its client has not asked for.
    pub needs_values: bool,
}

impl Invocation {
    /// Returns the invocation of a request with the uncompressed `body`. `None` if it names none.
    pub fn of(headers: &HeaderMap, operation: Operation, body: &[u8]) -> Option<Self> {
        if let Some(passed_on) = Self::passed_on(headers) {
            return Some(passed_on);
        }
        let id = headers.get(SDK_INVOCATION_ID).filter(|id| !id.is_empty())?;
        let of_body = xxh3_128_with_seed(body, xxh3_64(operation.as_str().as_bytes()));
        let counter = headers.get(SDK_REQUEST).and_then(|value| value.to_str().ok());
        let is_first =
            counter.is_some_and(|text| text.split(';').any(|part| part.trim() == "attempt=1"));
        Some(Self {
            name: xxh3_128(id.as_bytes()) ^ of_body,
            is_retry: !is_first,
            needs_values: true,
        })
    }

    /// Returns the invocation that [`Self::insert_into`] has written.
    pub fn passed_on(headers: &HeaderMap) -> Option<Self> {
        let mut parts = headers.get(PASSED_ON)?.to_str().ok()?.split(';');
        let name = u128::from_str_radix(parts.next()?, 16).ok()?;
        let has = |flag| parts.clone().any(|part| part == flag);
        Some(Self { name, is_retry: has(RETRY), needs_values: !has(NO_VALUES) })
    }

    /// Adds the invocation to a request that a cache sends for its client.
    pub fn insert_into(self, headers: &mut HeaderMap) {
        let mut text = format!("{:032x}", self.name);
        for (flag, applies) in [(RETRY, self.is_retry), (NO_VALUES, !self.needs_values)] {
            if applies {
                write!(text, ";{flag}").expect("a string takes any text");
            }
        }
        headers.insert(PASSED_ON, HeaderValue::try_from(text).expect("the text is ASCII"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(id: &'static str, counter: &'static str, body: &str) -> Option<Invocation> {
        let headers = [(SDK_INVOCATION_ID, id), (SDK_REQUEST, counter)];
        let headers = headers.map(|(name, text)| (name, HeaderValue::from_static(text)));
        Invocation::of(&HeaderMap::from_iter(headers), Operation::PutItem, body.as_bytes())
    }

    #[test]
    fn attempts_share_a_name_only_if_the_id_and_the_body_are_the_same() {
        let first = of("a", "attempt=1; max=3", "{}").unwrap();
        assert!(!first.is_retry);
        for counter in ["ttl=20270104T120000Z; attempt=2; max=3", "attempt=10", ""] {
            assert_eq!(of("a", counter, "{}"), Some(Invocation { is_retry: true, ..first }));
        }
        assert_ne!(of("b", "attempt=1", "{}"), Some(first));
        assert_ne!(of("a", "attempt=1", "{ }"), Some(first));
        assert_eq!(of("", "attempt=1", "{}"), None);
        assert_eq!(Invocation::of(&HeaderMap::new(), Operation::PutItem, b"{}"), None);
    }

    #[test]
    fn an_invocation_that_a_cache_passes_on_does_not_depend_on_the_new_body() {
        for (is_retry, needs_values) in [(false, true), (true, true), (true, false)] {
            let sent = Invocation { name: 7, is_retry, needs_values };
            let mut headers = HeaderMap::new();
            sent.insert_into(&mut headers);
            assert_eq!(Invocation::of(&headers, Operation::UpdateItem, b"other"), Some(sent));
        }
    }
}
