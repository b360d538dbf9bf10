//! The file `watermark`: which segments and batches the log must contain (ADR 0034).
//!
//! Without it, a log that lacks its newest segment or its last batches looks like a log that never had them.
//!
//! The writer overwrites the file after it has synced a batch, and before it acknowledges the batch. So every version of the file
//! describes durable state, and the file needs no sync of its own for each batch. After a power loss it may only demand less.

use std::io;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _};

use crate::{LogDirectory, LogFile};

const FILE: &str = "watermark";
const MAGIC: &[u8; 8] = b"STATORWM";
const VERSION: u8 = 1;
/// Less than a sector, so a write of it is atomic.
const SIZE: usize = 45;

/// The content of the file.
#[derive(Copy, Clone, Debug, Eq, PartialEq)]
pub struct Watermark {
    /// The salt of the log that the file belongs to.
    pub salt: u64,
    /// The oldest segment that the log needs.
    pub first_segment: u64,
    /// The segment that holds `last_batch`.
    pub last_segment: u64,
    /// The newest batch that was synced.
    pub last_batch: u64,
}

impl Watermark {
    /// `None` if the file is missing or invalid. Earlier releases do not write it, and the log is complete without it.
    ///
    /// # Errors
    /// The disk fails.
    pub fn read(directory: &dyn LogDirectory) -> io::Result<Option<Self>> {
        let mut bytes = [0; SIZE];
        match directory.open(FILE).and_then(|file| file.read_at(0, &mut bytes)) {
            Ok(()) => Ok(Self::decode(&bytes)),
            Err(error) => match error.kind() {
                io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof => Ok(None),
                _ => Err(error),
            },
        }
    }

    /// Opens the file for [`Watermark::write`], and creates it if it is missing.
    ///
    /// # Errors
    /// The disk fails.
    pub fn open(directory: &dyn LogDirectory) -> io::Result<Arc<dyn LogFile>> {
        match directory.open(FILE) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let file = directory.create(FILE, 0)?;
                directory.sync()?;
                Ok(file)
            }
            opened => opened,
        }
    }

    /// Does not sync.
    ///
    /// # Errors
    /// The disk fails.
    pub fn write(&self, file: &dyn LogFile) -> io::Result<()> {
        file.write_at(0, &self.encode())
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(SIZE);
        out.put_slice(MAGIC);
        out.put_u8(VERSION);
        for number in [self.salt, self.first_segment, self.last_segment, self.last_batch] {
            out.put_u64(number);
        }
        out.put_u32(crc32c::crc32c(&out));
        out
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (covered, checksum) = bytes.split_last_chunk::<4>()?;
        if crc32c::crc32c(covered) != u32::from_be_bytes(*checksum) {
            return None;
        }
        let mut rest = covered.strip_prefix(MAGIC)?.strip_prefix(&[VERSION])?;
        let mut next = || rest.try_get_u64().ok();
        Some(Self {
            salt: next()?,
            first_segment: next()?,
            last_segment: next()?,
            last_batch: next()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flipped_bit_or_a_cut_is_no_watermark() {
        let watermark = Watermark { salt: 7, first_segment: 2, last_segment: 3, last_batch: 90 };
        let bytes = watermark.encode();
        assert_eq!((bytes.len(), Watermark::decode(&bytes)), (SIZE, Some(watermark)));
        for at in 0..SIZE {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert_eq!(Watermark::decode(&flipped), None);
            assert_eq!(Watermark::decode(&bytes[..at]), None);
        }
    }
}
