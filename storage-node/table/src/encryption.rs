//! Encrypts encoded attributes, wherever they are stored (ADR 0042).
//!
//! Sealed attributes are the bytes `00 01` and the output of the cipher. Plain attributes never begin like that, because nothing
//! follows a count of zero. So a table can hold both, and the headers and records around them keep their formats.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use stator_types::{Append, EngineWrite, Keyspace};

use crate::change_log::{CHANGE, OUTBOX, OutboxRecord, STREAM, StreamRecord, decode_with_rest};
use crate::change_record::ChangeRecord;
use crate::codec::CodecError;
use crate::keys::{position_of_key, storage_id_of};
use crate::stored::{ItemHeader, StoredItem};

const SEALED: &[u8] = &[0, 1];
/// Capacity for the prefix, the nonce and the tag.
const OVERHEAD_LEN: usize = 64;

/// Authenticated encryption under one data key. Both methods append to `out`.
pub trait Cipher: Send + Sync {
    /// Encrypts `plain`. `context` is authenticated but not stored, so [`Self::open`] needs it again.
    fn seal(&self, context: &[u8], plain: &[u8], out: &mut Vec<u8>);

    /// Returns whether `sealed` and `context` are authentic.
    fn open(&self, context: &[u8], sealed: &[u8], out: &mut Vec<u8>) -> bool;
}

/// The data key of a table. The default is that of an unencrypted table, and changes nothing.
#[derive(Clone, Default)]
pub struct TableKey(Option<Arc<dyn Cipher>>);

impl fmt::Debug for TableKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableKey").field("encrypts", &self.encrypts()).finish()
    }
}

impl TableKey {
    /// Returns the key of a table that is encrypted with `cipher`.
    pub fn new(cipher: Arc<dyn Cipher>) -> Self {
        Self(Some(cipher))
    }

    /// Whether sealing encrypts. It is false for the key of an unencrypted table.
    pub fn encrypts(&self) -> bool {
        self.0.is_some()
    }

    /// For attributes outside a stored item.
    pub fn seal(&self, attributes: Bytes) -> Bytes {
        match &self.0 {
            Some(cipher) => sealed(&**cipher, &[], &[], &attributes),
            None => attributes,
        }
    }

    /// Reverses [`Self::seal`]. Plain attributes pass.
    ///
    /// # Errors
    /// [`CodecError::Encrypted`] without a key, or [`CodecError::Corrupt`].
    pub fn open(&self, attributes: Bytes) -> Result<Bytes, CodecError> {
        if is_sealed(&attributes) { self.opened(&[], &[], &attributes) } else { Ok(attributes) }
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
        StoredItem::open(if is_sealed(body) { self.opened(key, header, body)? } else { value })
    }

    /// Decrypts the images of a stream record, and leaves out its trailer.
    ///
    /// # Errors
    /// As [`Self::open`] and [`StreamRecord::decode`].
    pub fn open_stream_record(&self, bytes: &[u8]) -> Result<StreamRecord, CodecError> {
        let mut record = StreamRecord::decode(bytes)?;
        for image in [&mut record.old_image, &mut record.new_image].into_iter().flatten() {
            *image = self.open(std::mem::take(image))?;
        }
        Ok(record)
    }

    /// Encrypts the items, index entries and records that a log command writes for this table.
    ///
    /// # Errors
    /// A value cannot be read, or is of an unknown kind.
    pub fn seal_writes(
        &self,
        writes: &mut [EngineWrite],
        appends: &mut [Append],
    ) -> Result<(), CodecError> {
        let Some(cipher) = self.0.as_deref() else { return Ok(()) };
        for EngineWrite { keyspace, key, value } in writes {
            let is_tombstone = storage_id_of(key).is_some_and(|id| id == id.tombstones());
            if let Some(value) = value
                && *keyspace == Keyspace::Items
                && !is_tombstone
            {
                seal_item(cipher, key, value)?;
            }
        }
        let seal = |image| self.seal(image);
        for Append { prefix, value, .. } in appends {
            *value = match prefix.first().copied() {
                Some(STREAM) => {
                    let (mut record, trailer): (StreamRecord, _) = decode_with_rest(value)?;
                    record.old_image = record.old_image.map(seal);
                    record.new_image = record.new_image.map(seal);
                    [&*record.encode(), trailer].concat().into()
                }
                Some(OUTBOX) => {
                    let mut record = OutboxRecord::decode(value)?;
                    if let Some((key, entry)) = &mut record.put {
                        seal_item(cipher, key, entry)?;
                    }
                    record.encode()
                }
                Some(CHANGE) => {
                    let record = ChangeRecord::decode(value)?;
                    ChangeRecord { new_image: record.new_image.map(seal), ..record }.encode()
                }
                _ => return Err(CodecError::Corrupt("a kind of record that cannot be encrypted")),
            };
        }
        Ok(())
    }

    fn opened(&self, key: &[u8], header: &[u8], body: &[u8]) -> Result<Bytes, CodecError> {
        let cipher = self.0.as_ref().ok_or(CodecError::Encrypted)?;
        let mut out = Vec::with_capacity(header.len() + body.len());
        out.extend_from_slice(header);
        let sealed = body.get(SEALED.len()..).unwrap_or_default();
        if !cipher.open(&context(key, header), sealed, &mut out) {
            return Err(CodecError::Corrupt("authentication failed"));
        }
        Ok(out.into())
    }
}

pub(crate) fn is_sealed(attributes: &[u8]) -> bool {
    attributes.starts_with(SEALED)
}

fn seal_item(cipher: &dyn Cipher, key: &[u8], value: &mut Bytes) -> Result<(), CodecError> {
    let (header, body) = value.split_at(ItemHeader::read(value)?.len);
    if !is_sealed(body) {
        *value = sealed(cipher, key, header, body);
    }
    Ok(())
}

fn sealed(cipher: &dyn Cipher, key: &[u8], header: &[u8], body: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(header.len() + body.len() + OVERHEAD_LEN);
    out.extend_from_slice(header);
    out.extend_from_slice(SEALED);
    cipher.seal(&context(key, header), body, &mut out);
    out.into()
}

/// Leaves out the prefix of the key, which changes when a partition moves.
fn context(key: &[u8], header: &[u8]) -> Vec<u8> {
    [header, position_of_key(key)].concat()
}
