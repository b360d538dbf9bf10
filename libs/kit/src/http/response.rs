//! Headers that every answer of DynamoDB has, and the id of a request. SDKs verify `x-amz-crc32` and retry on a mismatch.

use std::fmt;

use http::{HeaderName, HeaderValue};

use crate::rng::RandomSource;

/// Carries the request id of an answer.
pub const REQUEST_ID_HEADER: HeaderName = HeaderName::from_static("x-amzn-requestid");

/// Carries the CRC-32 (IEEE) of the body as sent, in decimal.
pub const CRC32_HEADER: HeaderName = HeaderName::from_static("x-amz-crc32");

/// The content type of JSON answers.
pub const AMZ_JSON: HeaderValue = HeaderValue::from_static("application/x-amz-json-1.0");

const RANDOM_LENGTH: usize = 26;

/// The second half is constant, as in the request ids of `DynamoDB`.
const SUFFIX: &[u8; 26] = b"VV4KQNSO5AEMVJF66Q9ASUAAJG";

const LENGTH: usize = RANDOM_LENGTH + SUFFIX.len();

/// The id of one request: 52 characters, of which the first 26 carry 128 random bits in base 32.
#[derive(Clone, Copy, Eq, PartialEq)]
pub struct RequestId([u8; LENGTH]);

impl RequestId {
    /// A new id.
    #[must_use]
    pub fn generate(random: &dyn RandomSource) -> Self {
        Self::from_bits(random.next_u128())
    }

    /// The id that carries `bits`.
    #[must_use]
    pub fn from_bits(bits: u128) -> Self {
        const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHIJKLMNOPQRSTUV";
        let mut text = [b'0'; LENGTH];
        let (random, suffix) = text.split_at_mut(RANDOM_LENGTH);
        suffix.copy_from_slice(SUFFIX);
        let mut rest = bits;
        for digit in random.iter_mut().rev() {
            let index = usize::try_from(rest & 31).unwrap_or(0);
            *digit = ALPHABET.get(index).copied().unwrap_or(b'0');
            rest >>= 5;
        }
        Self(text)
    }

    /// Accepts only the length and alphabet of generated ids, so the result is safe to log.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let text = <[u8; LENGTH]>::try_from(text).ok()?;
        text.iter().all(|digit| matches!(digit, b'0'..=b'9' | b'A'..=b'V')).then_some(Self(text))
    }

    /// The id as the value of a header.
    #[must_use]
    pub fn header_value(&self) -> HeaderValue {
        HeaderValue::from_str(self.as_str()).unwrap_or(HeaderValue::from_static("0"))
    }

    /// The id as ASCII.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The id as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or_default()
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn ids_are_52_characters_of_base_32_and_as_different_as_their_bits(a: u128, b: u128) {
            let (first, second) = (RequestId::from_bits(a), RequestId::from_bits(b));
            prop_assert_eq!(first.as_str().len(), 52);
            prop_assert!(first.as_str().bytes().all(|c| matches!(c, b'0'..=b'9' | b'A'..=b'V')));
            prop_assert_eq!(first == second, a == b);
            prop_assert_eq!(RequestId::parse(first.as_str().as_bytes()), Some(first));
        }
    }
}
