//! One stored item: the value under an item's key.
//!
//! ```text
//! version  1 byte, 1 or 2
//! HLC      8 bytes, big endian: when the item was last written
//! size     4 bytes, big endian: DynamoDB's size of the item in bytes
//! origin   version 2 only: timestamp and Region of the write that won in a global table, 8 bytes each
//! body     attributes, see codec.rs, compression.rs and encryption.rs
//! ```
//! The size stands in front, so that pages are limited and capacity is computed without decoding the attributes.

use bytes::Bytes;
use stator_model::value::{AttributeValue, Item, item_size_bytes};
use stator_types::Hlc;

use crate::codec::{CodecError, Reader, decode_attributes, encode_attributes};
use crate::codec_find::find_attribute;
use crate::codec_json::attributes_to_json;
use crate::compression::inflated;
use crate::encryption::is_sealed;
use crate::version::{RegionId, Version};

/// The newest format version of a stored item. Only an item with an origin has it.
pub const STORED_ITEM_VERSION: u8 = 2;
const WITHOUT_ORIGIN: u8 = 1;
const ORIGIN_LEN: usize = 16;

const HEADER_LEN: usize = 13;

/// A stored item. Its header has been read, and its attributes are still encoded. They are never encrypted or compressed.
#[derive(Debug, Clone)]
pub struct StoredItem {
    bytes: Bytes,
    /// When the item was last written.
    pub hlc: Hlc,
    /// DynamoDB's size of the item (docs/internals/dynamodb.md, "Item size").
    pub size_bytes: usize,
}

/// The part of a stored item that needs no key.
#[derive(Debug, Clone, Copy)]
pub struct ItemHeader {
    /// The timestamp of the item's last write.
    pub hlc: Hlc,
    /// DynamoDB's size of the item, not the length of its encoding.
    pub size_bytes: usize,
    /// Whether the attributes after the header are sealed.
    pub is_encrypted: bool,
    pub(crate) len: usize,
}

impl ItemHeader {
    /// Returns about how long a stored value is once it is opened. Limit a step by this, because a compressed item can grow a thousandfold.
    pub fn opened_len(value: &[u8]) -> usize {
        Self::read(value).map_or(0, |header| header.size_bytes).max(value.len())
    }

    /// # Errors
    /// A newer format version, or bytes too short to be a stored item.
    pub fn read(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut reader = Reader::new(bytes);
        let version = reader.byte()?;
        if version > STORED_ITEM_VERSION {
            return Err(CodecError::NewerVersion { found: version, known: STORED_ITEM_VERSION });
        }
        if version == 0 {
            return Err(CodecError::Corrupt("format version 0"));
        }
        let hlc = reader.take(8)?.iter().fold(0_u64, |acc, &b| acc << 8 | u64::from(b));
        let size = reader.take(4)?.iter().fold(0_usize, |acc, &b| acc << 8 | usize::from(b));
        let mut len = HEADER_LEN;
        if version != WITHOUT_ORIGIN {
            len += reader.take(ORIGIN_LEN)?.len();
        }
        let is_encrypted = bytes.get(len..).is_some_and(is_sealed);
        Ok(Self { hlc: Hlc(hlc), size_bytes: size, is_encrypted, len })
    }
}

impl StoredItem {
    /// The value to store for `item`, written at `hlc`.
    pub fn encode(item: &Item, hlc: Hlc) -> Bytes {
        let size = item_size_bytes(item);
        let mut out = Vec::with_capacity(HEADER_LEN + size + size / 4 + 16);
        out.push(WITHOUT_ORIGIN);
        out.extend_from_slice(&hlc.0.to_be_bytes());
        out.extend_from_slice(&u32::try_from(size).unwrap_or(u32::MAX).to_be_bytes());
        encode_attributes(item, &mut out);
        Bytes::from(out)
    }

    /// The value to store for an item of this size that is encoded already.
    /// An `origin` needs format level 3.
    pub fn with_origin(
        attributes: &[u8],
        size_bytes: u32,
        hlc: Hlc,
        origin: Option<Version>,
    ) -> Bytes {
        let mut out = Vec::with_capacity(HEADER_LEN + ORIGIN_LEN + attributes.len());
        out.push(origin.map_or(WITHOUT_ORIGIN, |_| STORED_ITEM_VERSION));
        out.extend_from_slice(&hlc.0.to_be_bytes());
        out.extend_from_slice(&size_bytes.to_be_bytes());
        if let Some(origin) = origin {
            out.extend_from_slice(&origin.timestamp.to_be_bytes());
            out.extend_from_slice(&origin.region.0.to_be_bytes());
        }
        out.extend_from_slice(attributes);
        Bytes::from(out)
    }

    /// Reads the header. Values from the engine need [`TableKey::open_item`](crate::TableKey::open_item).
    ///
    /// # Errors
    /// As [`ItemHeader::read`], or [`CodecError::Encrypted`].
    pub fn open(bytes: Bytes) -> Result<Self, CodecError> {
        let header @ ItemHeader { hlc, size_bytes, is_encrypted, .. } = ItemHeader::read(&bytes)?;
        if is_encrypted {
            return Err(CodecError::Encrypted);
        }
        Ok(Self { bytes: inflated(bytes, header)?, hlc, size_bytes })
    }

    /// The version of the item, if it is not that of a write in this Region at [`Self::hlc`].
    pub fn origin(&self) -> Option<Version> {
        let (timestamp, region) =
            self.bytes.get(HEADER_LEN..self.header_len())?.split_first_chunk()?;
        let region = RegionId(u64::from_be_bytes(*region.first_chunk()?));
        Some(Version::new(Hlc(u64::from_be_bytes(*timestamp)), region))
    }

    /// Returns the version in a global table. An item without an origin counts as written in `local`, at its own timestamp.
    pub fn version(&self, local: RegionId) -> Version {
        self.origin().unwrap_or_else(|| Version::new(self.hlc, local))
    }

    /// The same item and commit timestamp under another version.
    #[must_use]
    pub fn with_version(&self, version: Version) -> Self {
        let size_bytes = u32::try_from(self.size_bytes).unwrap_or(u32::MAX);
        Self { bytes: Self::with_origin(self.body(), size_bytes, self.hlc, Some(version)), ..*self }
    }

    fn header_len(&self) -> usize {
        if self.bytes.first() == Some(&WITHOUT_ORIGIN) {
            HEADER_LEN
        } else {
            HEADER_LEN + ORIGIN_LEN
        }
    }

    /// The attributes, decoded.
    ///
    /// # Errors
    /// [`CodecError::Corrupt`].
    pub fn item(&self) -> Result<Item, CodecError> {
        decode_attributes(self.body())
    }

    /// One top-level attribute, without decoding the others.
    ///
    /// # Errors
    /// [`CodecError::Corrupt`].
    pub fn attribute(&self, name: &str) -> Result<Option<AttributeValue>, CodecError> {
        find_attribute(self.body(), name)
    }

    /// Appends the attributes as DynamoDB JSON, without decoding them into an [`Item`].
    ///
    /// # Errors
    /// [`CodecError::Corrupt`]. `out` must then be thrown away.
    pub fn write_json(&self, out: &mut Vec<u8>) -> Result<(), CodecError> {
        attributes_to_json(self.body(), out)
    }

    /// The bytes as stored, header included.
    pub fn as_bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The attributes, as `codec` writes them. They share the memory of the stored item.
    pub fn attributes(&self) -> Bytes {
        self.bytes.slice(self.header_len().min(self.bytes.len())..)
    }

    fn body(&self) -> &[u8] {
        self.bytes.get(self.header_len()..).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::any_item;

    #[test]
    fn items_are_those_of_every_release() {
        let every_type = r#"{
            "b": {"B": "AP8="}, "bs": {"BS": ["AQ==", "Ag=="]}, "f": {"BOOL": false}, "t": {"BOOL": true},
            "l": {"L": [{"S": "x"}, {"N": "1E-130"}]}, "m": {"M": {"k": {"NULL": true}}},
            "n": {"N": "-12.5"}, "ns": {"NS": ["1", "2"]}, "s": {"S": "\u00e9"}, "ss": {"SS": ["a", "b"]}
        }"#;
        let item: Item = stator_model::json::parse_item(every_type.as_bytes()).unwrap();
        let stored = StoredItem::encode(&item, Hlc(1 << 20));
        stator_frozen::hold_bytes(1, "stored item", "every type", &stored);
    }

    proptest! {
        #[test]
        fn a_stored_item_keeps_item_time_and_size(item in any_item(), hlc in any::<u64>()) {
            let stored = StoredItem::open(StoredItem::encode(&item, Hlc(hlc))).unwrap();
            prop_assert_eq!(stored.hlc, Hlc(hlc));
            prop_assert_eq!(stored.size_bytes, item_size_bytes(&item));
            prop_assert_eq!(stored.item().unwrap(), item);
        }

        #[test]
        fn an_attribute_is_found_without_the_others(item in any_item(), other in "[a-c]{1,3}") {
            let stored = StoredItem::open(StoredItem::encode(&item, Hlc(1))).unwrap();
            for (name, value) in &item {
                prop_assert_eq!(stored.attribute(name).unwrap(), Some(value.clone()));
            }
            prop_assert_eq!(stored.attribute(&other).unwrap(), item.get(&other).cloned());
        }

        #[test]
        fn json_from_stored_bytes_is_the_json_of_the_item(item in any_item()) {
            let stored = StoredItem::open(StoredItem::encode(&item, Hlc(1))).unwrap();
            let mut straight = Vec::new();
            stored.write_json(&mut straight).unwrap();
            let mut by_model = Vec::new();
            stator_model::json::write_item(&item, &mut by_model);
            let straight: serde_json::Value = serde_json::from_slice(&straight).unwrap();
            let by_model: serde_json::Value = serde_json::from_slice(&by_model).unwrap();
            prop_assert_eq!(straight, by_model);
        }

        #[test]
        fn any_bytes_open_or_fail_without_panic(bytes in proptest::collection::vec(any::<u8>(), 0..100)) {
            if let Ok(stored) = StoredItem::open(Bytes::from(bytes)) {
                let _item = stored.item();
                let _attribute = stored.attribute("a");
                let _json = stored.write_json(&mut Vec::new());
            }
        }
    }

    #[test]
    fn a_newer_format_version_is_refused_by_name() {
        let mut bytes = StoredItem::encode(&Item::new(), Hlc(1)).to_vec();
        bytes[0] = STORED_ITEM_VERSION + 1;
        let refused = StoredItem::open(Bytes::from(bytes));
        assert_eq!(
            refused.unwrap_err().to_string(),
            "format version 3 is newer than 2, the newest this release reads"
        );
    }
}
