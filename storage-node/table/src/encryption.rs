//! Encrypts encoded attributes, wherever they are stored (ADR 0042).
//!
//! Sealed attributes begin with a zero and a form, and end with the output of the cipher. Plain attributes never begin like that,
//! because nothing follows a count of zero. So a table can hold both, and the headers and records around them keep their formats.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use stator_types::{Append, EngineWrite, Keyspace};

use crate::change_log::{CHANGE, OUTBOX, OutboxRecord, STREAM, StreamRecord, decode_with_rest};
use crate::change_record::ChangeRecord;
use crate::codec::CodecError;
use crate::compression::compressed;
use crate::keys::{position_of_key, storage_id_of};
use crate::stored::{ItemHeader, StoredItem};

/// The form of level 3: under the table's first data key. An image has no associated data.
const UNBOUND: u8 = 1;
/// The form of level 4: the generation of the data key follows, as u16.
const BOUND: u8 = 2;
/// A bound image outside its record: the length of its associated data (u16), that data, and the image.
const DETACHED: u8 = 3;
/// Capacity for the prefix, the nonce and the tag.
const OVERHEAD_LEN: usize = 64;

/// Authenticated encryption under the data keys of one table. Both methods append to `out`.
pub trait Cipher: Send + Sync {
    /// Returns how often the data key was rotated. `None` for a key of level 3, which is not bound to its table.
    fn generation(&self) -> Option<u16>;

    /// Encrypts `plain` under the newest key. `context` is authenticated but not stored, so [`Self::open`] needs it again.
    fn seal(&self, context: &[u8], plain: &[u8], out: &mut Vec<u8>);

    /// Returns whether `sealed` and `context` are authentic. `None` if the cipher lacks the key of this `generation`.
    fn open(
        &self,
        generation: u16,
        context: &[u8],
        sealed: &[u8],
        out: &mut Vec<u8>,
    ) -> Option<bool>;
}

/// Where attributes stand outside a stored item. From level 4 on, they decrypt only there.
#[derive(Debug, Clone, Copy)]
pub enum Image<'a> {
    /// The item before a change, with the timestamp and the encoded keys of its stream record.
    Old(u64, &'a [u8]),
    /// The item after a change, with the timestamp and the encoded keys of its stream record.
    New(u64, &'a [u8]),
    /// The item after a change, with the timestamp and the encoded keys of its archive record.
    Archived(u64, &'a [u8]),
    /// The item that a transaction will put, with the lock's timestamp and the item's key in the engine.
    Locked(u64, &'a [u8]),
    /// The answer that a group remembers for this request id.
    Outcome(u128),
}

impl Image<'_> {
    /// Adds to a sealed `image` what [`TableKey::open_detached`] needs, so that it can travel without its record.
    pub(crate) fn detach(self, image: Bytes) -> Bytes {
        let [0, BOUND, ..] = *image else { return image };
        let context = self.context();
        let length = u16::try_from(context.len()).unwrap_or(u16::MAX).to_be_bytes();
        [&[0, DETACHED], &length[..], &context, &image].concat().into()
    }

    /// Returns the associated data. No stored item's header begins with its first byte, so an image cannot decrypt as an item.
    fn context(self) -> Vec<u8> {
        let (kind, number, keys) = match self {
            Self::Old(hlc, keys) => (1, u128::from(hlc), keys),
            Self::New(hlc, keys) => (2, u128::from(hlc), keys),
            Self::Archived(hlc, keys) => (3, u128::from(hlc), keys),
            Self::Locked(hlc, key) => (4, u128::from(hlc), position_of_key(key)),
            Self::Outcome(request_id) => (5, request_id, [].as_slice()),
        };
        [&[0, kind], &number.to_be_bytes()[..], keys].concat()
    }
}

/// The data key of a table. The default is that of an unencrypted table, and changes nothing.
#[derive(Clone, Default)]
pub struct TableKey {
    cipher: Option<Arc<dyn Cipher>>,
    compresses: bool,
}

impl fmt::Debug for TableKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableKey").field("encrypts", &self.encrypts()).finish()
    }
}

impl TableKey {
    /// Returns the key of a table that is encrypted with `cipher`.
    pub fn new(cipher: Arc<dyn Cipher>) -> Self {
        Self { cipher: Some(cipher), compresses: false }
    }

    /// Returns this key, set to compress or not to compress the items and index entries that it seals.
    #[must_use]
    pub fn compressing(self, compresses: bool) -> Self {
        Self { compresses, ..self }
    }

    /// Whether sealing compresses items and index entries.
    pub fn compresses(&self) -> bool {
        self.compresses
    }

    /// Whether sealing encrypts. It is false for the key of an unencrypted table.
    pub fn encrypts(&self) -> bool {
        self.cipher.is_some()
    }

    /// For attributes outside a stored item.
    pub fn seal(&self, image: Image<'_>, attributes: Bytes) -> Bytes {
        let Some(cipher) = self.cipher.as_deref() else { return attributes };
        let context = cipher.generation().map(|_| image.context()).unwrap_or_default();
        sealed(cipher, &context, &[], &attributes)
    }

    /// Reverses [`Self::seal`]. Plain attributes pass.
    ///
    /// # Errors
    /// [`CodecError::Encrypted`] without their key, or [`CodecError::Corrupt`].
    pub fn open(&self, image: Image<'_>, attributes: Bytes) -> Result<Bytes, CodecError> {
        match *attributes {
            [0, UNBOUND, ..] => self.opened(&[], &[], &attributes),
            [0, BOUND, ..] => self.opened(&image.context(), &[], &attributes),
            _ => Ok(attributes),
        }
    }

    /// Decrypts the attributes of a [`LoggedChange`](crate::replicated::LoggedChange).
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_detached(&self, attributes: Bytes) -> Result<Bytes, CodecError> {
        match &*attributes {
            [0, DETACHED, high, low, rest @ ..] => {
                let parts = rest.split_at_checked(u16::from_be_bytes([*high, *low]).into());
                let (context, image) = parts.unwrap_or_default();
                self.opened(context, &[], image)
            }
            image if is_sealed(image) => self.opened(&[], &[], image),
            _ => Ok(attributes),
        }
    }

    /// Reads the item or index entry that the engine has under `key`.
    ///
    /// # Errors
    /// As [`Self::open`] and [`ItemHeader::read`].
    pub fn open_item(&self, key: &[u8], value: Bytes) -> Result<StoredItem, CodecError> {
        if !self.encrypts() {
            return StoredItem::open(value);
        }
        let (header, body) = value.split_at(ItemHeader::read(&value)?.len);
        StoredItem::open(if is_sealed(body) {
            self.opened(&context(key, header), header, body)?
        } else {
            value
        })
    }

    /// Decrypts the images of a stream record, and leaves out its trailer.
    ///
    /// # Errors
    /// As [`Self::open`] and [`StreamRecord::decode`].
    pub fn open_stream_record(&self, bytes: &[u8]) -> Result<StreamRecord, CodecError> {
        let mut record = StreamRecord::decode(bytes)?;
        let (old, new) =
            (Image::Old(record.hlc, &record.keys), Image::New(record.hlc, &record.keys));
        record.old_image = record.old_image.map(|image| self.open(old, image)).transpose()?;
        record.new_image = record.new_image.map(|image| self.open(new, image)).transpose()?;
        Ok(record)
    }

    /// Compresses and encrypts the items, index entries and records that a log command writes for this table.
    ///
    /// # Errors
    /// A value cannot be read, or is of an unknown kind.
    pub fn seal_writes(
        &self,
        writes: &mut [EngineWrite],
        appends: &mut [Append],
    ) -> Result<(), CodecError> {
        if !self.encrypts() && !self.compresses {
            return Ok(());
        }
        for EngineWrite { keyspace, key, value } in writes {
            let is_tombstone = storage_id_of(key).is_some_and(|id| id == id.tombstones());
            if let Some(value) = value
                && *keyspace == Keyspace::Items
                && !is_tombstone
            {
                self.seal_item(key, value)?;
            }
        }
        for Append { prefix, value, .. } in appends {
            *value = match prefix.first().copied() {
                kind if kind != Some(OUTBOX) && !self.encrypts() => continue,
                Some(STREAM) => {
                    let (mut record, trailer): (StreamRecord, _) = decode_with_rest(value)?;
                    let (hlc, keys) = (record.hlc, &record.keys);
                    record.old_image =
                        record.old_image.map(|it| self.seal(Image::Old(hlc, keys), it));
                    record.new_image =
                        record.new_image.map(|it| self.seal(Image::New(hlc, keys), it));
                    [&*record.encode(), trailer].concat().into()
                }
                Some(OUTBOX) => {
                    let mut record = OutboxRecord::decode(value)?;
                    if let Some((key, entry)) = &mut record.put {
                        self.seal_item(key, entry)?;
                    }
                    record.encode()
                }
                Some(CHANGE) => {
                    let mut record = ChangeRecord::decode(value)?;
                    let place = Image::Archived(record.hlc.0, &record.keys);
                    record.new_image = record.new_image.map(|image| self.seal(place, image));
                    record.encode()
                }
                _ => return Err(CodecError::Corrupt("a kind of record that cannot be encrypted")),
            };
        }
        Ok(())
    }

    fn seal_item(&self, key: &[u8], value: &mut Bytes) -> Result<(), CodecError> {
        if self.compresses
            && let Some(smaller) = compressed(value)
        {
            *value = smaller;
        }
        let (header, body) = value.split_at(ItemHeader::read(value)?.len);
        if let Some(cipher) = self.cipher.as_deref().filter(|_| !is_sealed(body)) {
            *value = sealed(cipher, &context(key, header), header, body);
        }
        Ok(())
    }

    /// Returns `header` and the plaintext of `body`.
    fn opened(&self, context: &[u8], header: &[u8], body: &[u8]) -> Result<Bytes, CodecError> {
        let cipher = self.cipher.as_ref().ok_or(CodecError::Encrypted)?;
        let (generation, sealed) = match body {
            [0, UNBOUND, sealed @ ..] => (0, sealed),
            [0, BOUND, high, low, sealed @ ..] => (u16::from_be_bytes([*high, *low]), sealed),
            _ => return Err(CodecError::Corrupt("encrypted attributes end early")),
        };
        let mut out = Vec::with_capacity(header.len() + body.len());
        out.extend_from_slice(header);
        match cipher.open(generation, context, sealed, &mut out) {
            Some(true) => Ok(out.into()),
            Some(false) => Err(CodecError::Corrupt("authentication failed")),
            // This node's catalog is older than a rotation.
            None => Err(CodecError::Encrypted),
        }
    }
}

pub(crate) fn is_sealed(attributes: &[u8]) -> bool {
    matches!(attributes, [0, UNBOUND | BOUND, ..])
}

fn sealed(cipher: &dyn Cipher, context: &[u8], header: &[u8], body: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(header.len() + body.len() + OVERHEAD_LEN);
    out.extend_from_slice(header);
    match cipher.generation() {
        Some(generation) => out.extend([0, BOUND].into_iter().chain(generation.to_be_bytes())),
        None => out.extend([0, UNBOUND]),
    }
    cipher.seal(context, body, &mut out);
    out.into()
}

/// Leaves out the prefix of the key, which changes when a partition moves.
fn context(key: &[u8], header: &[u8]) -> Vec<u8> {
    [header, position_of_key(key)].concat()
}
