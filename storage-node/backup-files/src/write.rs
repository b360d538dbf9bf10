//! Writes files of items and of changes: JSON lines under gzip, straight from stored bytes.
//!
//! The first line says what the file is. Stamps are strings of digits, because most JSON readers would round such numbers.
//! ```text
//! {"Format":"stator-items","Version":1,"Table":"music"}
//! {"Stamp":"117440512","Item":{"pk":{"S":"a"},"n":{"N":"1"}}}
//!
//! {"Format":"stator-changes","Version":1,"Table":"music"}
//! {"Stamp":"117440512","Keys":{"pk":{"S":"a"}},"NewImage":{"pk":{"S":"a"},"n":{"N":"1"}}}
//! {"Stamp":"117440513","Keys":{"pk":{"S":"a"}}}
//! ```
//! An item that has a [`StoredItem::origin`](stator_table::StoredItem::origin) also has `"Origin":"<timestamp>-<Region id>"`.
//! Since release 0.6, a change also has a `Cause`. Older readers ignore it.

use stator_table::codec::{CodecError, decode_attributes};
use stator_table::codec_json::{attributes_to_json, string};
use stator_table::version::Version;
use stator_types::{Cause, Hlc};

use crate::blocks::{BlockWriter, KeyHash};
use crate::entry::{FileEntry, FinishedFile, sha256};

/// The `Format` of a file of items.
pub const ITEMS: &str = "stator-items";
/// The `Format` of a file of changes.
pub const CHANGES: &str = "stator-changes";
/// The newest version of both.
pub const LINES_VERSION: u32 = 1;

/// A file of items under construction, in memory.
pub struct ItemFileWriter(Lines);

impl ItemFileWriter {
    /// A file without items yet. The table's name is only for people who find the file.
    #[must_use]
    pub fn new(table: &str) -> Self {
        Self(Lines::new(ITEMS, table))
    }

    /// Adds an item that was last written at `hlc`. `attributes` are bytes of `table::codec::encode_attributes`.
    ///
    /// # Errors
    /// [`CodecError::Corrupt`]. The file then is as before.
    pub fn push(
        &mut self,
        hlc: Hlc,
        origin: Option<Version>,
        attributes: &[u8],
    ) -> Result<(), CodecError> {
        self.0.push(hlc, origin, None, |line| {
            line.extend_from_slice(b",\"Item\":");
            attributes_to_json(attributes, line)
        })
    }

    /// The size so far, before compression.
    #[must_use]
    pub fn len_bytes(&self) -> u64 {
        self.0.len_bytes
    }

    /// The file. Its entry has no path yet.
    #[must_use]
    pub fn finish(self) -> FinishedFile {
        self.0.finish()
    }
}

/// A file of changes under construction, in memory.
pub struct ChangeFileWriter(Lines);

impl ChangeFileWriter {
    /// A file without changes yet. The table's name is only for people who find the file.
    #[must_use]
    pub fn new(table: &str) -> Self {
        Self(Lines::new(CHANGES, table))
    }

    /// Adds a change that was made at `hlc`: the item as it was afterwards, or `None` if it was removed. `key` and `item` are bytes
    /// of `table::codec::encode_attributes`.
    ///
    /// # Errors
    /// [`CodecError::Corrupt`]. The file then is as before.
    pub fn push(
        &mut self,
        hlc: Hlc,
        origin: Option<Version>,
        key: &[u8],
        item: Option<&[u8]>,
    ) -> Result<(), CodecError> {
        self.push_caused(None, hlc, origin, key, item)
    }

    /// Like [`Self::push`], and records what made the change.
    ///
    /// # Errors
    /// [`CodecError::Corrupt`]. The file then is as before.
    pub fn push_caused(
        &mut self,
        cause: Option<Cause>,
        hlc: Hlc,
        origin: Option<Version>,
        key: &[u8],
        item: Option<&[u8]>,
    ) -> Result<(), CodecError> {
        let hash = KeyHash::of(&decode_attributes(key)?);
        self.0.push(hlc, origin, Some(hash), |line| {
            line.extend_from_slice(match cause {
                Some(Cause::Client) => br#","Cause":"client""#,
                Some(Cause::Ttl) => br#","Cause":"expiry""#,
                Some(Cause::Replication) => br#","Cause":"replication""#,
                None => b"",
            });
            line.extend_from_slice(b",\"Keys\":");
            attributes_to_json(key, line)?;
            let Some(item) = item else { return Ok(()) };
            line.extend_from_slice(b",\"NewImage\":");
            attributes_to_json(item, line)
        })
    }

    /// The size so far, before compression.
    #[must_use]
    pub fn len_bytes(&self) -> u64 {
        self.0.len_bytes
    }

    /// The file. Its entry has no path yet.
    #[must_use]
    pub fn finish(self) -> FinishedFile {
        self.0.finish()
    }
}

struct Lines {
    gzip: BlockWriter,
    /// The line that is being written, kept for its memory.
    line: Vec<u8>,
    len_bytes: u64,
    lines: u64,
    first: Hlc,
    last: Hlc,
}

impl Lines {
    fn new(format: &str, table: &str) -> Self {
        let head = format!("{{\"Format\":\"{format}\",\"Version\":{LINES_VERSION},\"Table\":");
        let mut line = head.into_bytes();
        string(table, &mut line);
        line.extend_from_slice(b"}\n");
        let (gzip, len_bytes) = (BlockWriter::new(&line), line.len() as u64);
        Self { gzip, line, len_bytes, lines: 0, first: Hlc(u64::MAX), last: Hlc::ZERO }
    }

    fn push(
        &mut self,
        hlc: Hlc,
        origin: Option<Version>,
        key: Option<KeyHash>,
        rest: impl FnOnce(&mut Vec<u8>) -> Result<(), CodecError>,
    ) -> Result<(), CodecError> {
        self.line.clear();
        self.line.extend_from_slice(format!("{{\"Stamp\":\"{}\"", hlc.0).as_bytes());
        if let Some(Version { timestamp, region, .. }) = origin {
            let member = format!(",\"Origin\":\"{timestamp}-{}\"", region.0);
            self.line.extend_from_slice(member.as_bytes());
        }
        rest(&mut self.line)?;
        self.line.extend_from_slice(b"}\n");
        self.gzip.push(&self.line, key);
        self.len_bytes += self.line.len() as u64;
        self.lines += 1;
        self.first = self.first.min(hlc);
        self.last = self.last.max(hlc);
        Ok(())
    }

    fn finish(self) -> FinishedFile {
        let body = self.gzip.finish();
        let entry = FileEntry {
            path: String::new(),
            size_bytes: body.len() as u64,
            sha256: sha256(&body),
            items: self.lines,
            first: if self.lines == 0 { Hlc::ZERO } else { self.first },
            last: self.last,
        };
        FinishedFile { body, entry }
    }
}
