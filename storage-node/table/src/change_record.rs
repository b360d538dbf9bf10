//! The record of one change, as the archive reads it (ADR 0025).
//!
//! ```text
//! bytes  field
//! 1      version, 1 or 2
//! 1      flags: 1 there was an item before, 2 there is one after, 4 the images are whole, 8 part of a transaction
//! 8      timestamp of the change
//! 8      timestamp of the item's previous change, 0 for none
//! 2      number of the Region in which the change was made, 0 for this one
//! 1      cause: 0 client, 1 expiry, 2 replication, 3 restore or import
//! 4      number of the key that encrypts the rest, 0 for none
//! 16     version 2 only: the origin of the item after the change, as in a stored item
//!        key attributes, image before, image after: each a LEB128 length and attributes (codec.rs)
//! ```
//! An image without bytes was left out. No item is that short, because it has its key. The archive does not need the image before,
//! so a record for the archive alone leaves it out, and the old item need not be decoded.

use bytes::Bytes;
use stator_model::key::KeySchema;
use stator_model::value::{AttributeValue, Item};
use stator_types::{Cause, Hlc};

use crate::codec::{CodecError, Reader, encode_value, put_bytes, put_len};
use crate::stored::StoredItem;
use crate::version::{RegionId, Version};

/// Only a record with an origin has the newest version.
const VERSION: u8 = 2;
const WITHOUT_ORIGIN: u8 = 1;
const HAS_OLD: u8 = 1;
const HAS_NEW: u8 = 2;
const IS_WHOLE: u8 = 4;
const IN_TRANSACTION: u8 = 8;
const KNOWN_FLAGS: u8 = HAS_OLD | HAS_NEW | IS_WHOLE | IN_TRANSACTION;
/// The greatest length of everything before the key attributes.
const HEAD_LEN: usize = 41;

/// One change of one item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeRecord {
    /// Stamp of the change.
    pub hlc: Hlc,
    /// Stamp of the item's previous change. Zero if there was no item.
    pub previous_hlc: Hlc,
    /// What made the change: a client, expiry, replication, or a restore or import.
    pub cause: Cause,
    /// Whether the change was part of a transaction.
    pub in_transaction: bool,
    /// The key attributes, as `codec` writes them.
    pub keys: Bytes,
    /// All attributes of the item after the change. `None` if it was removed.
    pub new_image: Option<Bytes>,
    /// [`StoredItem::origin`] of the item after the change. Needs format level 3.
    pub origin: Option<Version>,
}

impl ChangeRecord {
    /// The record as stored.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let new_image = self.new_image.as_deref().unwrap_or_default();
        let mut flags = IS_WHOLE;
        for (flag, is_set) in [
            (HAS_OLD, self.previous_hlc > Hlc::ZERO),
            (HAS_NEW, self.new_image.is_some()),
            (IN_TRANSACTION, self.in_transaction),
        ] {
            flags |= if is_set { flag } else { 0 };
        }
        // Three lengths have at most five bytes each.
        let mut out = Vec::with_capacity(HEAD_LEN + self.keys.len() + new_image.len() + 15);
        out.extend_from_slice(&[self.origin.map_or(WITHOUT_ORIGIN, |_| VERSION), flags]);
        out.extend_from_slice(&self.hlc.0.to_be_bytes());
        out.extend_from_slice(&self.previous_hlc.0.to_be_bytes());
        // This cluster's own Region.
        out.extend_from_slice(&0_u16.to_be_bytes());
        out.push(match self.cause {
            Cause::Client => 0,
            Cause::Ttl => 1,
            Cause::Replication => 2,
        });
        // Not encrypted.
        out.extend_from_slice(&0_u32.to_be_bytes());
        if let Some(origin) = self.origin {
            out.extend_from_slice(&origin.timestamp.to_be_bytes());
            out.extend_from_slice(&origin.region.0.to_be_bytes());
        }
        put_bytes(&mut out, &self.keys);
        put_bytes(&mut out, &[]);
        put_bytes(&mut out, new_image);
        Bytes::from(out)
    }

    /// Reads a stored record. The attributes share its memory.
    ///
    /// # Errors
    /// A newer format version, or bytes that are no such record.
    pub fn decode(bytes: &Bytes) -> Result<Self, CodecError> {
        let corrupt = CodecError::Corrupt("a change record");
        let mut reader = Reader::new(bytes);
        let version = reader.byte()?;
        if version > VERSION {
            return Err(CodecError::NewerVersion { found: version, known: VERSION });
        }
        let flags = reader.byte()?;
        let mut number = |len| -> Result<u64, CodecError> {
            Ok(reader.take(len)?.iter().fold(0, |acc, &byte| acc << 8 | u64::from(byte)))
        };
        let (hlc, previous_hlc) = (Hlc(number(8)?), Hlc(number(8)?));
        let region = number(2)?;
        let cause = match number(1)? {
            0 => Cause::Client,
            1 => Cause::Ttl,
            2 => Cause::Replication,
            _ => return Err(corrupt),
        };
        let key_number = number(4)?;
        if flags & !KNOWN_FLAGS != 0 || region != 0 || key_number != 0 {
            return Err(corrupt);
        }
        let origin = match version {
            VERSION => Some(Version::new(Hlc(number(8)?), RegionId(number(8)?))),
            _ => None,
        };
        let keys = bytes.slice_ref(reader.bytes()?);
        let _old_image = reader.bytes()?;
        let new_image = bytes.slice_ref(reader.bytes()?);
        reader.finish()?;
        Ok(Self {
            hlc,
            previous_hlc,
            cause,
            in_transaction: flags & IN_TRANSACTION != 0,
            keys,
            new_image: (flags & HAS_NEW != 0).then_some(new_image),
            origin,
        })
    }
}

/// The key attributes of an item, as `codec` writes them. `old` has them if the item was removed.
///
/// # Errors
/// [`CodecError`] if the stored item cannot be read.
pub(crate) fn key_attributes(
    schema: &KeySchema,
    old: Option<&StoredItem>,
    new: Option<&Item>,
) -> Result<Bytes, CodecError> {
    let mut out = Vec::with_capacity(64);
    // An item has its attributes in ascending order of their names.
    let mut names: Vec<&str> = schema.attributes().map(|key| key.name.as_str()).collect();
    names.sort_unstable();
    put_len(&mut out, names.len());
    let missing = CodecError::Corrupt("an item without its key");
    let mut put = |name: &str, value: &AttributeValue| {
        put_bytes(&mut out, name.as_bytes());
        encode_value(value, &mut out);
    };
    for name in names {
        match (new, old) {
            (Some(new), _) => put(name, new.get(name).ok_or(missing)?),
            (None, Some(old)) => put(name, &old.attribute(name)?.ok_or(missing)?),
            (None, None) => return Err(missing),
        }
    }
    Ok(Bytes::from(out))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn record() -> ChangeRecord {
        ChangeRecord {
            hlc: Hlc(7 << 16),
            previous_hlc: Hlc(5 << 16),
            cause: Cause::Client,
            in_transaction: true,
            keys: Bytes::from_static(b"keys"),
            new_image: Some(Bytes::from_static(b"item")),
            origin: None,
        }
    }

    #[test]
    fn records_are_those_of_level_2() {
        let removal =
            ChangeRecord { cause: Cause::Ttl, in_transaction: false, new_image: None, ..record() };
        let insertion = ChangeRecord { previous_hlc: Hlc::ZERO, ..record() };
        for (name, record) in [("put", record()), ("removal", removal), ("insertion", insertion)] {
            let bytes = record.encode();
            assert_eq!(ChangeRecord::decode(&bytes), Ok(record));
            stator_frozen::hold_bytes(2, "change record", name, &bytes);
        }
    }

    #[test]
    fn a_record_with_an_origin_is_that_of_level_3() {
        let record = ChangeRecord { origin: Some(Version::new(Hlc(3), RegionId(4))), ..record() };
        let bytes = record.encode();
        assert_eq!(ChangeRecord::decode(&bytes), Ok(record));
        stator_frozen::hold_bytes(3, "change record", "put with an origin", &bytes);
    }

    #[test]
    fn a_record_of_a_newer_version_is_refused() {
        let mut bytes = record().encode().to_vec();
        bytes[0] = VERSION + 1;
        let refused = ChangeRecord::decode(&bytes.into());
        assert!(matches!(refused, Err(CodecError::NewerVersion { .. })));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_are_no_record_and_no_panic(
            bytes in proptest::collection::vec(any::<u8>(), 0..80),
            cut in 0_usize..40,
        ) {
            let _record = ChangeRecord::decode(&bytes.clone().into());
            let whole = record().encode();
            let at = cut.min(whole.len() - 1);
            prop_assert!(ChangeRecord::decode(&whole.slice(..at)).is_err());
            let _changed = ChangeRecord::decode(&[&whole[..at], &bytes].concat().into());
        }
    }
}
