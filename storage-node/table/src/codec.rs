//! Attributes as compact binary: the body of a stored item and of items in node-to-node messages.
//!
//! ```text
//! attributes = varint count, then per attribute in ascending name order: name, value
//! name       = varint length, UTF-8 bytes
//! value      = tag (1 byte), body
//!   1 S     varint length, UTF-8 bytes        7 M     attributes
//!   2 N     1 byte length, canonical text     8 L     varint count, values
//!   3 B     varint length, bytes              9 BOOL true
//!   4 SS    varint count, each as S's body   10 BOOL false
//!   5 NS    varint count, each as N's body   11 NULL
//!   6 BS    varint count, each as B's body
//! ```
//! Numbers are kept as DynamoDB's canonical text. So JSON answers are written straight from stored bytes
//! ([`crate::codec_json`]), and a comparison parses only the numbers that it compares. The bytes come from disk and from other
//! nodes, so decoding never panics, and nesting is bounded.

use std::collections::BTreeMap;
use std::io::Write;

use bytes::Bytes;
use stator_model::number::Number;
use stator_model::value::{AttributeValue, Item};

/// The deepest nesting that can be decoded. DynamoDB allows 32 levels in an item, and values inside requests add a few.
pub const DEPTH_MAX: u32 = 40;

pub(crate) const TAG_S: u8 = 1;
pub(crate) const TAG_N: u8 = 2;
pub(crate) const TAG_B: u8 = 3;
pub(crate) const TAG_SS: u8 = 4;
pub(crate) const TAG_NS: u8 = 5;
pub(crate) const TAG_BS: u8 = 6;
pub(crate) const TAG_M: u8 = 7;
pub(crate) const TAG_L: u8 = 8;
pub(crate) const TAG_TRUE: u8 = 9;
pub(crate) const TAG_FALSE: u8 = 10;
pub(crate) const TAG_NULL: u8 = 11;

/// Bytes that this codec did not write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The bytes end too early, hold an unknown tag, or are otherwise not an encoding.
    #[error("stored attributes are corrupt: {0}")]
    Corrupt(&'static str),
    /// Written by a newer release.
    #[error("format version {found} is newer than {known}, the newest this release reads")]
    NewerVersion {
        /// The format version of the bytes.
        found: u8,
        /// The newest format version that this release reads.
        known: u8,
    },
    /// The reader has no key. The bytes may well be intact.
    #[error("the attributes are encrypted, and this node does not have their key yet")]
    Encrypted,
}

/// Appends the attributes of `item`.
pub fn encode_attributes(item: &Item, out: &mut Vec<u8>) {
    put_len(out, item.len());
    for (name, value) in item {
        put_bytes(out, name.as_bytes());
        encode_value(value, out);
    }
}

/// The attributes of `item` as bytes of their own.
pub fn attributes_to_bytes(item: &Item) -> Bytes {
    let mut out = Vec::with_capacity(256);
    encode_attributes(item, &mut out);
    Bytes::from(out)
}

/// Appends the tag and the body of `value` to `out`.
pub fn encode_value(value: &AttributeValue, out: &mut Vec<u8>) {
    match value {
        AttributeValue::S(text) => {
            out.push(TAG_S);
            put_bytes(out, text.as_bytes());
        }
        AttributeValue::N(number) => {
            out.push(TAG_N);
            put_number(out, number);
        }
        AttributeValue::B(bytes) => {
            out.push(TAG_B);
            put_bytes(out, bytes);
        }
        AttributeValue::Ss(set) => {
            out.push(TAG_SS);
            put_len(out, set.len());
            set.iter().for_each(|text| put_bytes(out, text.as_bytes()));
        }
        AttributeValue::Ns(set) => {
            out.push(TAG_NS);
            put_len(out, set.len());
            set.iter().for_each(|number| put_number(out, number));
        }
        AttributeValue::Bs(set) => {
            out.push(TAG_BS);
            put_len(out, set.len());
            set.iter().for_each(|bytes| put_bytes(out, bytes));
        }
        AttributeValue::M(map) => {
            out.push(TAG_M);
            encode_attributes(map, out);
        }
        AttributeValue::L(list) => {
            out.push(TAG_L);
            put_len(out, list.len());
            list.iter().for_each(|value| encode_value(value, out));
        }
        AttributeValue::Bool(true) => out.push(TAG_TRUE),
        AttributeValue::Bool(false) => out.push(TAG_FALSE),
        AttributeValue::Null => out.push(TAG_NULL),
    }
}

/// Decodes the output of [`encode_attributes`]. Nothing may follow it.
///
/// # Errors
/// [`CodecError::Corrupt`] for anything else.
pub fn decode_attributes(bytes: &[u8]) -> Result<Item, CodecError> {
    let mut reader = Reader::new(bytes);
    let item = decode_map(&mut reader, 0)?;
    reader.finish()?;
    Ok(item)
}

fn decode_map(reader: &mut Reader<'_>, depth: u32) -> Result<Item, CodecError> {
    if depth > DEPTH_MAX {
        return Err(CodecError::Corrupt("nested too deep"));
    }
    let count = reader.len()?;
    let mut map = BTreeMap::new();
    for _ in 0..count {
        let name = reader.text()?;
        let value = decode_value(reader, depth)?;
        // Ascending and unique, so that one item has one encoding.
        if map.last_key_value().is_some_and(|(last, _): (&String, _)| last.as_str() >= name) {
            return Err(CodecError::Corrupt("names out of order"));
        }
        map.insert(name.to_owned(), value);
    }
    Ok(map)
}

pub(crate) fn decode_value(
    reader: &mut Reader<'_>,
    depth: u32,
) -> Result<AttributeValue, CodecError> {
    Ok(match reader.byte()? {
        TAG_S => AttributeValue::S(reader.text()?.to_owned()),
        TAG_N => AttributeValue::N(reader.number()?),
        TAG_B => AttributeValue::B(Bytes::copy_from_slice(reader.bytes()?)),
        TAG_SS => AttributeValue::Ss(reader.list(|r| r.text().map(str::to_owned))?),
        TAG_NS => AttributeValue::Ns(reader.list(Reader::number)?),
        TAG_BS => AttributeValue::Bs(reader.list(|r| r.bytes().map(Bytes::copy_from_slice))?),
        TAG_M => AttributeValue::M(decode_map(reader, depth + 1)?),
        TAG_L => {
            if depth >= DEPTH_MAX {
                return Err(CodecError::Corrupt("nested too deep"));
            }
            AttributeValue::L(reader.list(|r| decode_value(r, depth + 1))?)
        }
        TAG_TRUE => AttributeValue::Bool(true),
        TAG_FALSE => AttributeValue::Bool(false),
        TAG_NULL => AttributeValue::Null,
        _ => return Err(CodecError::Corrupt("unknown value tag")),
    })
}

/// A LEB128 length.
pub(crate) fn put_len(out: &mut Vec<u8>, len: usize) {
    let mut rest = len as u64;
    loop {
        let low = u8::try_from(rest & 0x7f).unwrap_or(0);
        rest >>= 7;
        if rest == 0 {
            out.push(low);
            return;
        }
        out.push(low | 0x80);
    }
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_len(out, bytes.len());
    out.extend_from_slice(bytes);
}

fn put_number(out: &mut Vec<u8>, number: &Number) {
    let at = out.len();
    out.push(0);
    let written = write!(out, "{number}");
    assert!(written.is_ok(), "writing into a Vec cannot fail");
    // The longest canonical text is "-0." + 129 zeros + 38 digits: 170 bytes.
    let len = u8::try_from(out.len() - at - 1);
    assert!(len.is_ok(), "a canonical number is at most 170 bytes");
    if let (Some(slot), Ok(len)) = (out.get_mut(at), len) {
        *slot = len;
    }
}

/// Reads an encoding from front to back, never past its end.
#[derive(Debug, Clone)]
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub(crate) fn byte(&mut self) -> Result<u8, CodecError> {
        let (&first, rest) = self.rest.split_first().ok_or(CodecError::Corrupt("truncated"))?;
        self.rest = rest;
        Ok(first)
    }

    pub(crate) fn take(&mut self, len: usize) -> Result<&'a [u8], CodecError> {
        let (taken, rest) =
            self.rest.split_at_checked(len).ok_or(CodecError::Corrupt("truncated"))?;
        self.rest = rest;
        Ok(taken)
    }

    /// A LEB128 length. Everything that it counts has at least one byte, so a length beyond the rest of the input is refused
    /// here, before anybody allocates memory for it.
    pub(crate) fn len(&mut self) -> Result<usize, CodecError> {
        let mut value = 0_u64;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                let len = usize::try_from(value).unwrap_or(usize::MAX);
                if len > self.rest.len() {
                    return Err(CodecError::Corrupt("length beyond the end"));
                }
                return Ok(len);
            }
        }
        Err(CodecError::Corrupt("length too long"))
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], CodecError> {
        let len = self.len()?;
        self.take(len)
    }

    pub(crate) fn text(&mut self) -> Result<&'a str, CodecError> {
        std::str::from_utf8(self.bytes()?).map_err(|_| CodecError::Corrupt("text is not UTF-8"))
    }

    /// The canonical text of a number.
    pub(crate) fn number_text(&mut self) -> Result<&'a str, CodecError> {
        let len = usize::from(self.byte()?);
        std::str::from_utf8(self.take(len)?).map_err(|_| CodecError::Corrupt("number is not text"))
    }

    pub(crate) fn number(&mut self) -> Result<Number, CodecError> {
        Number::parse(self.number_text()?).map_err(|_| CodecError::Corrupt("not a number"))
    }

    pub(crate) fn list<T>(
        &mut self,
        mut one: impl FnMut(&mut Self) -> Result<T, CodecError>,
    ) -> Result<Vec<T>, CodecError> {
        let count = self.len()?;
        let mut list = Vec::with_capacity(count);
        for _ in 0..count {
            list.push(one(self)?);
        }
        Ok(list)
    }

    pub(crate) fn finish(&self) -> Result<(), CodecError> {
        if self.rest.is_empty() { Ok(()) } else { Err(CodecError::Corrupt("trailing bytes")) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::any_item;

    proptest! {
        #[test]
        fn items_come_back_as_they_were(item in any_item()) {
            let bytes = attributes_to_bytes(&item);
            prop_assert_eq!(decode_attributes(&bytes).unwrap(), item);
        }

        #[test]
        fn any_bytes_decode_or_fail_without_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            if let Ok(item) = decode_attributes(&bytes) {
                // Everything that can be decoded is canonical, except for the spelling of numbers and lengths.
                let again = attributes_to_bytes(&item);
                prop_assert_eq!(decode_attributes(&again).unwrap(), item);
            }
        }

        #[test]
        fn a_cut_or_flipped_encoding_never_panics(item in any_item(), at in any::<prop::sample::Index>(), bit in 0..8_u8) {
            let mut bytes = attributes_to_bytes(&item).to_vec();
            let at = at.index(bytes.len());
            let _cut = decode_attributes(&bytes[..at]);
            bytes[at] ^= 1 << bit;
            let _flipped = decode_attributes(&bytes);
        }
    }

    #[test]
    fn deep_nesting_is_an_error_and_not_a_stack_overflow() {
        let mut bytes = vec![1, 1, b'a'];
        for _ in 0..100_000 {
            bytes.extend([TAG_L, 1]);
        }
        bytes.push(TAG_NULL);
        assert_eq!(decode_attributes(&bytes), Err(CodecError::Corrupt("nested too deep")));
    }
}
