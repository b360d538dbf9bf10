//! The entry of one key in the item cache.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use stator_dax_codec::native::{Layout, PackedItem};
use stator_dax_codec::wire::{ReadCapacity, item_json, parse_attributes, parse_item_bytes};
use stator_model::expression::ProjectionExpression;
use stator_model::{ApiError, Item, item_size_bytes};

/// Every answer to a GetItem that found an item begins with `{"Item":`.
const HEAD: &[u8] = b"{\"Item\":";
/// The answer to a GetItem that found no item.
const NOTHING: &[u8] = b"{}";
/// CRC-32 of [`NOTHING`].
const NOTHING_CRC32: u32 = 0xa3a6_bf43;
const HEADER_BYTES: usize = 5;
/// The bit of the header's last byte that is set if the entry has the JSON. The other bits are the read units.
const HAS_JSON: u8 = 0x80;

/// The item at one moment, or that there was none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CachedItem {
    /// There was an item.
    Present(Encodings),
    /// There was no item.
    Absent,
}

/// An item in the encodings that its readers use, in one allocation (ADR 0017).
///
/// An item arrives as JSON. A read in the native protocol replaces that by the packed item. A read in JSON then adds the JSON again,
/// and both stay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encodings {
    /// The [`Header`], the JSON and the packed item. One of the two may be absent. A packed item is followed by the length of
    /// the JSON, in four bytes.
    bytes: Arc<[u8]>,
    /// Set if there is a packed item.
    layout: Option<Arc<Layout>>,
}

#[derive(Clone, Copy)]
struct Header {
    /// The CRC-32 (IEEE) of the answer to a GetItem in JSON.
    crc32: u32,
    has_json: bool,
    /// What a read of the item consumes. DynamoDB's largest item has 100.
    half_units: u8,
}

impl CachedItem {
    /// Makes an entry of an item's JSON, `{"name":{"S":"value"},...}`.
    pub fn from_item_json(item: &[u8]) -> Self {
        // DynamoDB never counts more than the length of the JSON.
        let parsed = (item.len() > ReadCapacity::BLOCK_BYTES).then(|| parse_item_bytes(item).ok());
        let size_bytes = parsed.flatten().map_or(item.len(), |item| item_size_bytes(&item));
        let half_units = u8::try_from(ReadCapacity::of_size(size_bytes).half_units);
        let half_units = half_units.unwrap_or(u8::MAX).min(!HAS_JSON);
        let mut crc32 = crc32fast::Hasher::new();
        [HEAD, item, b"}"].into_iter().for_each(|part| crc32.update(part));
        let header = Header { crc32: crc32.finalize(), has_json: true, half_units };
        Self::Present(Encodings { bytes: [&header.to_bytes(), item].concat().into(), layout: None })
    }

    /// Returns the same item with `packed` in place of its JSON.
    pub fn packed_as(&self, packed: &[u8], layout: Arc<Layout>) -> Self {
        let Self::Present(encodings) = self else { return Self::Absent };
        Self::Present(encodings.with_packed(&[], packed, layout))
    }

    /// Returns the same item in both encodings; `None` if it does not lack the JSON.
    pub fn with_json(&self) -> Option<Self> {
        let Self::Present(encodings) = self else { return None };
        let (layout, parts) = (encodings.layout.as_ref()?, encodings.parts());
        let json = (!parts.header.has_json).then(|| self.item_json()).flatten()?;
        Some(Self::Present(encodings.with_packed(&json, parts.packed, Arc::clone(layout))))
    }

    /// Whether the entry has the JSON, or needs none because there is no item.
    pub fn has_json(&self) -> bool {
        match self {
            Self::Present(encodings) => encodings.parts().header.has_json,
            Self::Absent => true,
        }
    }

    /// Returns the item in the native encoding, if the entry has that.
    pub fn packed(&self) -> Option<PackedItem<'_>> {
        let Self::Present(encodings) = self else { return None };
        Some(PackedItem { bytes: encodings.parts().packed, layout: encodings.layout.as_ref()? })
    }

    /// Whether this is the same entry, and not another one of the same content.
    pub(super) fn is(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Present(own), Self::Present(other)) => Arc::ptr_eq(&own.bytes, &other.bytes),
            _ => false,
        }
    }

    /// Whether both have the same length and checksum. That is enough to tell that a copy brings nothing new.
    pub(super) fn resembles(&self, other: &Self) -> bool {
        (self.json_bytes(), self.answer_crc32()) == (other.json_bytes(), other.answer_crc32())
    }

    /// Appends the answer to a GetItem of the whole item in JSON, and returns its CRC-32.
    pub fn write_answer(&self, out: &mut Vec<u8>) -> u32 {
        match self.item_json() {
            Some(json) => {
                out.reserve(HEAD.len() + json.len() + 1);
                [HEAD, &json, b"}"].into_iter().for_each(|part| out.extend_from_slice(part));
            }
            None => out.extend_from_slice(NOTHING),
        }
        self.answer_crc32()
    }

    /// As [`Self::write_answer`], in a new buffer.
    pub fn answer(&self) -> (Bytes, u32) {
        let mut body = Vec::new();
        let crc32 = self.write_answer(&mut body);
        (body.into(), crc32)
    }

    fn answer_crc32(&self) -> u32 {
        match self {
            Self::Present(encodings) => encodings.parts().header.crc32,
            Self::Absent => NOTHING_CRC32,
        }
    }

    /// Returns the item's JSON; `None` if there is no item.
    pub fn item_json(&self) -> Option<Cow<'_, [u8]>> {
        let Self::Present(encodings) = self else { return None };
        let parts = encodings.parts();
        Some(match parts.header.has_json {
            true => parts.json.into(),
            false => item_json(&self.packed()?.attributes(&|_| true)).into(),
        })
    }

    /// Decodes the attributes that the paths of `projection` begin with; `None` if there is no item.
    ///
    /// # Errors
    /// The item's JSON, which comes from the upstream, cannot be read.
    pub fn attributes_of(
        &self,
        projection: &ProjectionExpression,
    ) -> Result<Option<Item>, ApiError> {
        let wanted = &|name: &str| projection.paths().iter().any(|path| path.attribute() == name);
        match self.packed() {
            Some(packed) => Ok(Some(packed.attributes(wanted))),
            None => self.item_json().map(|json| parse_attributes(&json, wanted)).transpose(),
        }
        .map_err(|_| ApiError::internal("The item cannot be read."))
    }

    /// Returns the length of the item in JSON, which is its longest encoding; 0 for an absent item.
    pub fn json_bytes(&self) -> usize {
        match self {
            Self::Present(encodings) => encodings.parts().json_bytes,
            Self::Absent => 0,
        }
    }

    /// Returns what an eventually consistent read of the item consumes at the upstream.
    pub fn read_capacity(&self) -> ReadCapacity {
        match self {
            Self::Present(encodings) => {
                ReadCapacity { half_units: encodings.parts().header.half_units.into() }
            }
            Self::Absent => ReadCapacity::of_size(0),
        }
    }

    /// Returns the bytes of the stored encodings; 0 for an absent item.
    pub fn heap_bytes(&self) -> usize {
        match self {
            Self::Present(encodings) => encodings.bytes.len(),
            Self::Absent => 0,
        }
    }
}

/// The content of [`Encodings::bytes`]. An absent encoding is empty.
struct Parts<'a> {
    header: Header,
    json: &'a [u8],
    packed: &'a [u8],
    /// The length of the JSON, also if the entry lacks it.
    json_bytes: usize,
}

impl Encodings {
    /// Returns the same item with these encodings. `json` may be empty.
    fn with_packed(&self, json: &[u8], packed: &[u8], layout: Arc<Layout>) -> Self {
        let Parts { header, json_bytes, .. } = self.parts();
        let header = Header { has_json: !json.is_empty(), ..header }.to_bytes();
        let length = if json.is_empty() { json_bytes } else { json.len() };
        let length = u32::try_from(length).expect("a body has less than 4 GiB").to_le_bytes();
        Self { bytes: [&header, json, packed, &length].concat().into(), layout: Some(layout) }
    }

    fn parts(&self) -> Parts<'_> {
        let (header, rest) =
            self.bytes.split_first_chunk().expect("an entry begins with its header");
        let header = Header::from_bytes(*header);
        if self.layout.is_none() {
            return Parts { header, json: rest, packed: &[], json_bytes: rest.len() };
        }
        let (rest, length) =
            rest.split_last_chunk().expect("a packed item is followed by a length");
        let json_bytes = u32::from_le_bytes(*length) as usize;
        let (json, packed) = rest.split_at(if header.has_json { json_bytes } else { 0 });
        Parts { header, json, packed, json_bytes }
    }
}

impl Header {
    fn to_bytes(self) -> [u8; HEADER_BYTES] {
        let [a, b, c, d] = self.crc32.to_le_bytes();
        [a, b, c, d, self.half_units | if self.has_json { HAS_JSON } else { 0 }]
    }

    fn from_bytes([a, b, c, d, last]: [u8; HEADER_BYTES]) -> Self {
        let crc32 = u32::from_le_bytes([a, b, c, d]);
        Self { crc32, has_json: last & HAS_JSON != 0, half_units: last & !HAS_JSON }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use stator_model::{KeyAttribute, KeySchema, ScalarType};

    use super::*;

    pub(crate) const JSON: &[u8] = br#"{"pk":{"S":"a"}}"#;

    /// Returns an entry of [`JSON`] in the native encoding.
    pub(crate) fn packed(entry: &CachedItem) -> CachedItem {
        let partition_key = KeyAttribute { name: "pk".to_owned(), scalar_type: ScalarType::S };
        let schema = KeySchema { partition_key, sort_key: None };
        entry.packed_as(b"\x41a\x41\x01", Arc::new(Layout { schema, names: Arc::default() }))
    }

    #[test]
    fn an_entry_gives_the_same_json_in_every_encoding() {
        let in_json = CachedItem::from_item_json(JSON);
        let in_native = packed(&in_json);
        let in_both = in_native.with_json().unwrap();
        for entry in [&in_json, &in_native, &in_both] {
            let (body, crc32) = entry.answer();
            assert_eq!(&body[..], br#"{"Item":{"pk":{"S":"a"}}}"#);
            assert_eq!(crc32, crc32fast::hash(&body));
            assert_eq!(entry.item_json().as_deref(), Some(JSON));
            assert_eq!(entry.json_bytes(), JSON.len());
        }
        let stored =
            [&in_json, &in_native, &in_both].map(|entry| entry.heap_bytes() - HEADER_BYTES);
        assert_eq!(stored, [16, 8, 24]);
        assert_eq!(in_both.packed().unwrap().bytes, in_native.packed().unwrap().bytes);
        assert!(in_json.with_json().is_none() && in_both.with_json().is_none());
    }

    #[test]
    fn the_capacity_of_a_read_follows_the_item_and_not_its_json() {
        let half_units = |value_bytes| {
            let json = format!(r#"{{"v":{{"S":"{}"}}}}"#, "x".repeat(value_bytes));
            CachedItem::from_item_json(json.as_bytes()).read_capacity().half_units
        };
        assert_eq!([1, 4_095, 4_096, 400_000].map(half_units), [1, 1, 2, 98]);
    }

    #[test]
    fn a_negative_entry_answers_an_empty_object() {
        let (body, crc32) = CachedItem::Absent.answer();
        assert_eq!(&body[..], b"{}");
        assert_eq!(crc32, crc32fast::hash(b"{}"));
        assert_eq!(CachedItem::Absent.item_json(), None);
    }
}
