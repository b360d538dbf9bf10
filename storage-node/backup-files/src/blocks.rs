//! Gzip files of lines in which a reader can seek, as in dictzip.
//!
//! The compressor forgets its history at the beginning of each *block* of lines, and the gzip header has an index of the blocks.
//! The file is still one ordinary gzip member, so a reader that does not know the index ignores it.

use std::io::{BufReader, Read};

use bytes::buf::Buf as _;
use bytes::{BufMut as _, Bytes};
use flate2::bufread::DeflateDecoder;
use flate2::{Compress, Compression, Crc, FlushCompress, Status};
use stator_model::memcomparable;
use stator_model::value::{AttributeValue as Value, Item};
use xxhash_rust::xxh3::xxh3_64;

/// The fastest level of zlib-rs with codes of its own for each block.
const LEVEL: u32 = 2;
/// The uncompressed size at which a block ends. It is the size of deflate's window.
const BLOCK_BYTES: usize = 32 * 1024;
/// The magic number, deflate, the flag of an extra field, no time, no hint, and an unknown system.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 4, 0, 0, 0, 0, 0, 255];
/// The ids of the extra field's subfields.
const BLOCKS: [u8; 2] = *b"SB";
const KEYS: [u8; 2] = *b"SK";

/// A hash of an item's key attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyHash(pub(crate) u32);

/// Where a block begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Block {
    /// In bytes from the end of the gzip header.
    offset: u32,
    /// The number of lines before the block, without the file's first line.
    pub(crate) line: u32,
}

/// The index of one file. It is empty for a file of an earlier release.
#[derive(Default)]
pub(crate) struct Index {
    /// All blocks but the first.
    pub(crate) blocks: Vec<Block>,
    /// The hash of each line's key, or none at all.
    pub(crate) keys: Vec<KeyHash>,
    /// The file after its gzip header.
    deflated: Bytes,
}

/// Compresses the lines of one file.
pub(crate) struct BlockWriter {
    compress: Compress,
    crc: Crc,
    /// The lines of the current block.
    pending: Vec<u8>,
    deflated: Vec<u8>,
    lines: u64,
    /// Each block's offset and line.
    blocks: Vec<[u64; 2]>,
    keys: Vec<KeyHash>,
}

impl KeyHash {
    pub(crate) fn of(keys: &Item) -> Self {
        let mut bytes = Vec::new();
        // Only damaged bytes give a key of another type.
        let is_key = |value: &&_| matches!(value, Value::S(_) | Value::N(_) | Value::B(_));
        keys.values().filter(is_key).for_each(|value| memcomparable::encode(value, &mut bytes));
        let [low @ .., _, _, _, _] = xxh3_64(&bytes).to_le_bytes();
        Self(u32::from_le_bytes(low))
    }
}

impl BlockWriter {
    /// Begins a file with its first line.
    pub(crate) fn new(head: &[u8]) -> Self {
        Self {
            compress: Compress::new(Compression::new(LEVEL), false),
            crc: Crc::new(),
            pending: head.to_vec(),
            deflated: Vec::new(),
            lines: 0,
            blocks: Vec::new(),
            keys: Vec::new(),
        }
    }

    /// Adds a line with its line feed. Either all lines of a file have a `key`, or none has.
    pub(crate) fn push(&mut self, line: &[u8], key: Option<KeyHash>) {
        if self.pending.len() >= BLOCK_BYTES {
            self.deflate(FlushCompress::Full);
            self.blocks.push([self.deflated.len() as u64, self.lines]);
        }
        self.pending.extend_from_slice(line);
        self.lines += 1;
        self.keys.extend(key);
    }

    /// Returns the gzip file.
    pub(crate) fn finish(mut self) -> Bytes {
        self.deflate(FlushCompress::Finish);
        // A file whose index does not fit into a header is read from its beginning.
        let extra = self.extra_field().unwrap_or_else(|| vec![0; 2]);
        let trailer = [self.crc.sum(), self.crc.amount()].map(u32::to_le_bytes);
        [&HEADER[..], &extra, &self.deflated, trailer.as_flattened()].concat().into()
    }

    /// Returns the extra field with its length, or `None` if a number is too large for it.
    fn extra_field(&self) -> Option<Vec<u8>> {
        let blocks = self.blocks.iter().flatten().map(|number| u32::try_from(*number).ok());
        let blocks: Vec<u32> = blocks.collect::<Option<_>>()?;
        let mut field = Vec::new();
        // The only block of a small file is read whole.
        let keys = self.keys.iter().filter(|_| !blocks.is_empty()).map(|key| key.0).collect();
        for (id, numbers) in [(BLOCKS, blocks), (KEYS, keys)] {
            if !numbers.is_empty() {
                field.put_slice(&id);
                field.put_u16_le(u16::try_from(numbers.len() * 4).ok()?);
                numbers.into_iter().for_each(|number| field.put_u32_le(number));
            }
        }
        Some([&u16::try_from(field.len()).ok()?.to_le_bytes()[..], &field].concat())
    }

    fn deflate(&mut self, flush: FlushCompress) {
        self.crc.update(&self.pending);
        let first = self.compress.total_in();
        loop {
            self.deflated.reserve(self.pending.len() + 1_024);
            let done = usize::try_from(self.compress.total_in() - first).expect("it is in memory");
            let rest = self.pending.get(done..).expect("no more is taken than was given");
            let status = self.compress.compress_vec(rest, &mut self.deflated, flush);
            let status = status.expect("any bytes can be compressed");
            // A flush is complete if it has left space.
            if status == Status::StreamEnd || self.deflated.len() < self.deflated.capacity() {
                return self.pending.clear();
            }
        }
    }
}

impl Index {
    /// Reads the index of a file with so many `lines`. One that does not fit the file counts as none.
    pub(crate) fn of(file: &Bytes, lines: u64) -> Self {
        let fits = |index: &Self| {
            index.blocks.iter().all(|block| u64::from(block.line) < lines)
                && index.blocks.is_sorted_by_key(|block| block.line)
                && [0, lines].contains(&(index.keys.len() as u64))
        };
        Self::parse(file).filter(fits).unwrap_or_default()
    }

    fn parse(file: &Bytes) -> Option<Self> {
        fn sized(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
            let (length, rest) = bytes.split_first_chunk()?;
            rest.split_at_checked(u16::from_le_bytes(*length).into())
        }
        let (mut field, deflated) = sized(file.strip_prefix(&HEADER)?)?;
        let mut index = Self { deflated: file.slice_ref(deflated), ..Self::default() };
        while let Some((id, rest)) = field.split_first_chunk() {
            let data;
            (data, field) = sized(rest)?;
            let numbers =
                Vec::from_iter(data.as_chunks().0.iter().copied().map(u32::from_le_bytes));
            let block = |&[offset, line]: &[u32; 2]| Block { offset, line };
            match *id {
                BLOCKS => index.blocks = numbers.as_chunks().0.iter().map(block).collect(),
                KEYS => index.keys = numbers.into_iter().map(KeyHash).collect(),
                _ => {}
            }
        }
        Some(index)
    }

    /// Returns the text from the beginning of `block` to the end of the file. It decompresses `step_bytes` at a time.
    pub(crate) fn text_from(&self, block: Block, step_bytes: usize) -> Text {
        let deflated = self.deflated.slice(self.deflated.len().min(block.offset as usize)..);
        BufReader::with_capacity(step_bytes, Box::new(DeflateDecoder::new(deflated.reader())))
    }
}

/// The decompressed lines of a file.
pub(crate) type Text = BufReader<Box<dyn Read + Send + Sync>>;

#[cfg(test)]
mod tests {
    use std::io::read_to_string;

    use flate2::read::GzDecoder;

    use super::*;

    fn file_of(count: u32) -> (Bytes, Vec<String>) {
        let lines = Vec::from_iter((0..count).map(|number| format!("{number:>90}\n")));
        let mut writer = BlockWriter::new(b"head\n");
        (0..).zip(&lines).for_each(|(key, line)| writer.push(line.as_bytes(), Some(KeyHash(key))));
        (writer.finish(), lines)
    }

    #[test]
    fn a_reader_of_one_gzip_member_gets_all_lines() {
        for count in [0, 1, 5_000, 20_000] {
            let (file, lines) = file_of(count);
            let text = read_to_string(GzDecoder::new(&file[..])).unwrap();
            assert_eq!(text, format!("head\n{}", lines.concat()));
        }
    }

    #[test]
    fn each_block_can_be_read_without_those_before_it() {
        let (file, lines) = file_of(5_000);
        let index = Index::of(&file, 5_000);
        assert_eq!(index.keys, Vec::from_iter((0..5_000).map(KeyHash)));
        assert_eq!(index.blocks.len(), 13);
        for block in &index.blocks {
            let text = read_to_string(index.text_from(*block, 1_024)).unwrap();
            assert_eq!(text, lines[block.line as usize..].concat());
        }
    }

    #[test]
    fn an_index_that_is_too_long_or_does_not_fit_its_file_counts_as_none() {
        assert_eq!(Index::of(&file_of(20_000).0, 20_000).blocks, []);
        let (file, _) = file_of(5_000);
        assert_eq!(Index::of(&file, 5_001).blocks, []);
        assert_eq!(Index::of(&file.slice(..40), 5_000).blocks, []);
    }

    /// Stored files have these hashes.
    #[test]
    fn the_hash_of_a_key_is_that_of_its_stored_values() {
        let keys = crate::read::item_of(r#"{"sk":{"S":"b"},"pk":{"S":"a"}}"#).unwrap();
        let stored = [0x20, b'a', 0, 1, 0x20, b'b', 0, 1];
        assert_eq!(u64::from(KeyHash::of(&keys).0), xxh3_64(&stored) & 0xffff_ffff);
    }
}
