//! A temporary file in chunks, each sealed under a key that exists only in memory.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Cursor, Read, Seek as _, Write};
use std::sync::Arc;

use stator_keys::DataKey;

use super::Scratch;

/// Written once, rewound, and read once. Each write is one chunk, so callers buffer.
pub(super) struct ScratchFile {
    file: File,
    key: Option<Arc<DataKey>>,
    /// The tag and length of each chunk. They reveal a chunk that is missing, moved, or from another file.
    chunks: VecDeque<([u8; 16], usize)>,
    plain: Cursor<Vec<u8>>,
}

impl ScratchFile {
    pub(super) fn new(scratch: &Scratch) -> io::Result<Self> {
        let file = tempfile::tempfile_in(&scratch.directory)?;
        Ok(Self {
            file,
            key: scratch.key.clone(),
            chunks: VecDeque::new(),
            plain: Cursor::default(),
        })
    }

    pub(super) fn rewind(&mut self) -> io::Result<()> {
        self.file.rewind()
    }
}

impl Write for ScratchFile {
    fn write(&mut self, plain: &[u8]) -> io::Result<usize> {
        let Some(key) = self.key.as_ref().filter(|_| !plain.is_empty()) else {
            return self.file.write(plain);
        };
        let mut sealed = Vec::new();
        key.seal(&[], plain, &mut sealed);
        self.file.write_all(&sealed)?;
        self.chunks.extend(sealed.last_chunk().map(|tag| (*tag, sealed.len())));
        Ok(plain.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Read for ScratchFile {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let Some(key) = &self.key else { return self.file.read(out) };
        if self.plain.position() == self.plain.get_ref().len() as u64
            && let Some((tag, len)) = self.chunks.pop_front()
        {
            let (mut sealed, mut plain) = (vec![0; len], Vec::new());
            self.file.read_exact(&mut sealed)?;
            if !sealed.ends_with(&tag) || !key.open(&[], &sealed, &mut plain) {
                return Err(io::Error::other("a temporary file was changed"));
            }
            self.plain = Cursor::new(plain);
        }
        self.plain.read(out)
    }
}

#[cfg(test)]
mod tests {
    use stator_kit::rng::{OsRandom, SharedRandom};

    use super::*;

    /// Returns whether the disk had the marker, and what was read after `harm`.
    fn round_trip(encrypts: bool, harm: fn(&mut Vec<u8>, usize)) -> (bool, Option<String>) {
        let random: SharedRandom = Arc::new(OsRandom);
        let key = encrypts.then(|| Arc::new(DataKey::generate(&random)));
        let scratch = Scratch { directory: std::env::temp_dir(), memory_bytes: 0, key };
        let (mut file, mut stored) = (ScratchFile::new(&scratch).unwrap(), Vec::new());
        file.write_all(b"marker1").unwrap();
        file.write_all(b"marker2").unwrap();
        file.rewind().unwrap();
        let len = file.file.read_to_end(&mut stored).unwrap();
        harm(&mut stored, len / 2);
        file.file = tempfile::tempfile().unwrap();
        file.file.write_all(&stored).unwrap();
        file.rewind().unwrap();
        (stored.windows(6).any(|part| part == b"marker"), io::read_to_string(file).ok())
    }

    #[test]
    fn a_key_hides_the_chunks_and_fixes_their_order_and_number() {
        let whole = Some("marker1marker2".to_owned());
        assert_eq!(round_trip(false, |_, _| ()), (true, whole.clone()));
        assert_eq!(round_trip(true, |_, _| ()), (false, whole));
        assert_eq!(round_trip(true, |file, half| file.rotate_left(half)), (false, None));
        assert_eq!(round_trip(true, Vec::truncate), (false, None));
    }
}
