//! Compresses the attributes of stored items, for tables of the class `STANDARD_INFREQUENT_ACCESS` (ADR 0058).
//!
//! Compressed attributes are two bytes and a raw DEFLATE stream. Plain attributes never begin with these bytes, so a table can hold both.

use std::io::Read as _;

use bytes::Bytes;
use flate2::bufread::DeflateDecoder;
use flate2::{Compress, Compression, FlushCompress, Status};

use crate::codec::CodecError;
use crate::stored::ItemHeader;

/// A count of zero, and a form that `encryption.rs` does not use.
const PREFIX: [u8; 2] = [0, 4];
/// Smaller items gain more from the engine's compression of whole blocks, which finds what neighbours have in common.
const SIZE_BYTES_MIN: usize = 1_000;
/// Several times the encoding of the largest item.
const INFLATED_BYTES_MAX: u64 = 16 << 20;

/// Whether a stored item is large enough to compress, and not known to be compressed.
#[must_use]
pub fn may_shrink(value: &[u8]) -> bool {
    ItemHeader::read(value).is_ok_and(|header| {
        header.size_bytes >= SIZE_BYTES_MIN && !value.split_at(header.len).1.starts_with(&PREFIX)
    })
}

/// Returns the stored item `value` with compressed attributes. `None` unless that saves an eighth.
pub(crate) fn compressed(value: &[u8]) -> Option<Bytes> {
    let header =
        ItemHeader::read(value).ok().filter(|header| !header.is_encrypted && may_shrink(value))?;
    let (header, body) = value.split_at(header.len);
    let mut out = Vec::with_capacity(value.len() - value.len() / 8);
    out.extend(header.iter().chain(&PREFIX));
    // The compressor stops at the capacity.
    let status = Compress::new(Compression::default(), false).compress_vec(
        body,
        &mut out,
        FlushCompress::Finish,
    );
    matches!(status, Ok(Status::StreamEnd)).then(|| Bytes::copy_from_slice(&out))
}

/// Reverses [`compressed`]. An item with plain attributes passes.
pub(crate) fn inflated(value: Bytes, header: ItemHeader) -> Result<Bytes, CodecError> {
    let (header, body) = value.split_at(header.len);
    let Some(stream) = body.strip_prefix(&PREFIX) else { return Ok(value) };
    let mut out = header.to_vec();
    match DeflateDecoder::new(stream).take(INFLATED_BYTES_MAX).read_to_end(&mut out) {
        Ok(length) if (length as u64) < INFLATED_BYTES_MAX => Ok(out.into()),
        _ => Err(CodecError::Corrupt("compressed attributes cannot be read")),
    }
}

#[cfg(test)]
mod tests {
    use stator_model::value::AttributeValue;
    use stator_types::Hlc;
    use xxhash_rust::xxh3::xxh3_64;

    use super::*;
    use crate::StoredItem;

    fn stored(value: Vec<u8>) -> Bytes {
        StoredItem::encode(&[("v".to_owned(), AttributeValue::B(value.into()))].into(), Hlc(5))
    }

    #[test]
    fn a_compressed_item_opens_as_the_plain_one_and_a_truncated_one_is_corrupt() {
        let plain = stored(b"to be or not ".repeat(200));
        let small = compressed(&plain).unwrap();
        assert!(small.len() < 100 && compressed(&small).is_none());
        assert_eq!(*StoredItem::open(small.clone()).unwrap().as_bytes(), plain);
        assert!(
            StoredItem::open(small.slice(..small.len() - 8)).and_then(|item| item.item()).is_err()
        );
    }

    #[test]
    fn small_and_random_items_stay_plain() {
        let random = (0..500_u64).flat_map(|number| xxh3_64(&number.to_le_bytes()).to_le_bytes());
        assert_eq!(compressed(&stored(random.collect())), None);
        assert_eq!(compressed(&stored(vec![0; 900])), None);
    }
}
