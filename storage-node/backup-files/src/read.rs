//! Reads files of items and of changes line by line, and finds out whether they are as they were written.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _};

use bytes::Bytes;
use bytes::buf::Buf as _;
use flate2::bufread::MultiGzDecoder;
use serde::Deserialize;
use serde_json::value::RawValue;
use stator_keys::KeyError;
use stator_model::key::KeySchema;
use stator_model::value::Item;
use stator_table::version::{RegionId, Version};
use stator_types::Hlc;

use crate::blocks::{Block, Index, KeyHash, Text};
use crate::entry::{FileEntry, sha256, stamp};
use crate::store::StoreError;
use crate::write::{CHANGES, ITEMS, LINES_VERSION};

/// An item has at most 400 KB, which grow to six times as much if all its characters have to be escaped.
const LINE_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// How much a reader decompresses at a time: if it reads all lines, if it looks for single ones, and for the first of a block.
const STEP_BYTES: usize = 64 * 1024;
const SEEK_STEP_BYTES: usize = 4 * 1024;
const PEEK_STEP_BYTES: usize = 1_024;

/// Why files cannot be restored. The message names the file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    /// The file is not as it was written.
    #[error("{path} is damaged: {reason}")]
    Damaged {
        /// The path of the file.
        path: String,
        /// What is wrong with the file, for people.
        reason: String,
    },
    /// A later release wrote the file.
    #[error(
        "{path} has version {found} of the format {format}, and this release reads versions up to {known}"
    )]
    NewerVersion {
        /// The path of the file.
        path: String,
        /// The name of the file's format.
        format: String,
        /// The version that the file has.
        found: u32,
        /// The newest version that this release reads.
        known: u32,
    },
    /// The file may well be intact.
    #[error("{path} is encrypted, and {problem}")]
    Key {
        /// The path of the encrypted file.
        path: String,
        /// Why its data key cannot be unwrapped.
        problem: KeyError,
    },
    /// The store has no such file, or does not give it out.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The disk on which changes are sorted does not take them.
    #[error("the scratch directory cannot be used: {0}")]
    Scratch(#[from] std::io::Error),
}

/// The items of a file, each with the timestamp and the origin of its last write.
pub struct ItemLines(Lines);

impl ItemLines {
    /// Begins to read the file that `entry` names.
    ///
    /// # Errors
    /// [`FileError::Damaged`] if `body` is another one, and [`FileError::NewerVersion`].
    pub fn open(entry: &FileEntry, body: Bytes) -> Result<Self, FileError> {
        Lines::open(ITEMS, entry, body).map(Self)
    }

    /// Moves to the next item, and returns only its key attributes. That is several times cheaper than the whole item.
    pub(crate) fn next_key(&mut self, schema: &KeySchema) -> Option<Result<Item, FileError>> {
        self.0.next(|line| keys_of(line, schema))
    }

    /// Returns the first block after the line that comes next, and the key attributes of its first item.
    pub(crate) fn next_block(
        &self,
        schema: &KeySchema,
    ) -> Result<Option<(Block, Item)>, FileError> {
        let Lines { index, read, .. } = &self.0;
        let later = index.blocks.partition_point(|block| u64::from(block.line) <= *read);
        let Some(block) = index.blocks.get(later) else { return Ok(None) };
        let (mut text, mut line) = (index.text_from(*block, PEEK_STEP_BYTES), Vec::new());
        let keys = read_line(&mut text, &mut line).and_then(|()| keys_of(&line, schema));
        Ok(Some((*block, keys.map_err(|reason| self.0.damaged(reason))?)))
    }

    /// Continues with the first item of `block`.
    pub(crate) fn seek(&mut self, block: Block) {
        self.0.seek(block);
    }

    /// Returns the timestamp and the DynamoDB JSON of the item that [`Self::next_key`] has moved to.
    pub(crate) fn current(&self) -> Result<(Hlc, String), FileError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Line<'a> {
            #[serde(with = "stamp")]
            stamp: Hlc,
            #[serde(borrow)]
            item: &'a RawValue,
        }
        let line = serde_json::from_slice(&self.0.line);
        let Line { stamp, item } = line.map_err(|error| self.0.damaged(error.to_string()))?;
        Ok((stamp, item.get().to_owned()))
    }
}

/// Returns the key attributes in a line of a file of items.
fn keys_of(line: &[u8], schema: &KeySchema) -> Result<Item, String> {
    #[derive(Deserialize)]
    struct Line<'a> {
        #[serde(borrow, rename = "Item")]
        item: BTreeMap<String, &'a RawValue>,
    }
    let Line { mut item } = serde_json::from_slice(line).map_err(|error| error.to_string())?;
    item.retain(|name, _| schema.attributes().any(|key| key.name == *name));
    item_of(&serde_json::to_string(&item).map_err(|error| error.to_string())?)
}

impl Iterator for ItemLines {
    type Item = Result<(Hlc, Option<Version>, Item), FileError>;

    fn next(&mut self) -> Option<Self::Item> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Line<'a> {
            #[serde(with = "stamp")]
            stamp: Hlc,
            origin: Option<&'a str>,
            #[serde(borrow)]
            item: &'a RawValue,
        }
        self.0.next(|line| {
            let Line { stamp, origin, item } =
                serde_json::from_slice(line).map_err(|error| error.to_string())?;
            Ok((stamp, origin.map(origin_of).transpose()?, item_of(item.get())?))
        })
    }
}

/// One change of an item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The timestamp of the change.
    pub hlc: Hlc,
    /// When and where the write was first made, if it has a version of a global table.
    pub origin: Option<Version>,
    /// The key attributes.
    pub keys: Item,
    /// The item afterwards as DynamoDB JSON, for [`item_of`]. `None` if it was removed.
    pub new_image: Option<String>,
    /// What made the change.
    pub cause: RecordedCause,
}

/// What made a change, as far as its file says.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum RecordedCause {
    /// A client of this Region.
    Client,
    /// The item's time to live has ended.
    Expiry,
    /// Another Region of a global table.
    Replication,
    /// Releases before 0.6 recorded no cause, and later ones may know more causes.
    #[default]
    #[serde(other)]
    Unknown,
}

/// The changes of a file.
pub struct ChangeLines(Lines);

impl ChangeLines {
    /// Begins to read the file that `entry` names.
    ///
    /// # Errors
    /// [`FileError::Damaged`] if `body` is another one, and [`FileError::NewerVersion`].
    pub fn open(entry: &FileEntry, body: Bytes) -> Result<Self, FileError> {
        Lines::open(CHANGES, entry, body).map(Self)
    }

    /// Returns the next change whose key `is_wanted`. If the file has no index of its keys, it returns every change.
    pub(crate) fn next_of(
        &mut self,
        is_wanted: impl Fn(KeyHash) -> bool,
    ) -> Option<Result<Change, FileError>> {
        let lines = &mut self.0;
        if !lines.index.keys.is_empty() {
            let mut later = lines.index.keys.iter().skip(usize::try_from(lines.read).ok()?);
            let wanted = lines.read + later.position(|key| is_wanted(*key))? as u64;
            let blocks = &lines.index.blocks;
            let begun = blocks.partition_point(|block| u64::from(block.line) <= wanted);
            let own = begun.checked_sub(1).and_then(|last| blocks.get(last)).copied();
            if let Some(block) = own.filter(|block| u64::from(block.line) > lines.read) {
                lines.seek(block);
            }
            while lines.read < wanted {
                if let Err(error) = lines.next(|_| Ok(()))? {
                    return Some(Err(error));
                }
            }
        }
        self.next()
    }
}

impl Iterator for ChangeLines {
    type Item = Result<Change, FileError>;

    fn next(&mut self) -> Option<Self::Item> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Line<'a> {
            #[serde(with = "stamp")]
            stamp: Hlc,
            origin: Option<&'a str>,
            #[serde(borrow)]
            keys: &'a RawValue,
            #[serde(borrow)]
            new_image: Option<&'a RawValue>,
            #[serde(default)]
            cause: RecordedCause,
        }
        self.0.next(|line| {
            let Line { stamp, origin, keys, new_image, cause } =
                serde_json::from_slice(line).map_err(|error| error.to_string())?;
            let new_image = new_image.map(|image| image.get().to_owned());
            let origin = origin.map(origin_of).transpose()?;
            Ok(Change { hlc: stamp, origin, keys: item_of(keys.get())?, new_image, cause })
        })
    }
}

/// Reads an item from DynamoDB JSON.
///
/// # Errors
/// What is wrong with it.
pub fn item_of(json: &str) -> Result<Item, String> {
    stator_model::json::parse_item(json.as_bytes()).map_err(|error| error.to_string())
}

fn origin_of(text: &str) -> Result<Version, String> {
    let origin = text.split_once('-').and_then(|(timestamp, region)| {
        Some(Version::new(Hlc(timestamp.parse().ok()?), RegionId(region.parse().ok()?)))
    });
    origin.ok_or_else(|| format!("the origin {text:?} is not a timestamp and a Region id"))
}

struct Lines {
    entry: FileEntry,
    index: Index,
    text: Text,
    /// The last line that was read.
    line: Vec<u8>,
    read: u64,
    has_ended: bool,
}

impl Lines {
    fn open(format: &str, entry: &FileEntry, body: Bytes) -> Result<Self, FileError> {
        check(entry, &body)?;
        let (entry, index) = (entry.clone(), Index::of(&body, entry.items));
        let text: Text =
            BufReader::with_capacity(STEP_BYTES, Box::new(MultiGzDecoder::new(body.reader())));
        let mut lines = Self { entry, index, text, line: Vec::new(), read: 0, has_ended: false };
        read_line(&mut lines.text, &mut lines.line).map_err(|reason| lines.damaged(reason))?;
        check_head(format, LINES_VERSION, &lines.entry.path, &lines.line)?;
        Ok(lines)
    }

    fn next<T>(
        &mut self,
        parse: impl FnOnce(&[u8]) -> Result<T, String>,
    ) -> Option<Result<T, FileError>> {
        if self.has_ended {
            return None;
        }
        let outcome = read_line(&mut self.text, &mut self.line).and_then(|()| {
            if !self.line.is_empty() {
                self.read += 1;
                return parse(&self.line).map(Some);
            }
            let (read, expected) = (self.read, self.entry.items);
            if read == expected {
                Ok(None)
            } else {
                Err(format!("it has {read} lines instead of {expected}"))
            }
        });
        self.has_ended = !matches!(outcome, Ok(Some(_)));
        outcome.map_err(|reason| self.damaged(reason)).transpose()
    }

    fn seek(&mut self, block: Block) {
        self.text = self.index.text_from(block, SEEK_STEP_BYTES);
        self.read = block.line.into();
    }

    fn damaged(&self, reason: String) -> FileError {
        FileError::Damaged { path: self.entry.path.clone(), reason }
    }
}

/// Replaces `line` by the next one. It is empty at the end of the file.
fn read_line(text: &mut Text, line: &mut Vec<u8>) -> Result<(), String> {
    line.clear();
    let read = text.take(LINE_BYTES_MAX).read_until(b'\n', line);
    if read.map_err(|error| error.to_string())? as u64 == LINE_BYTES_MAX {
        return Err("a line is longer than 8 MiB".to_owned());
    }
    Ok(())
}

/// Checks that `body` is the file that `entry` names.
///
/// # Errors
/// [`FileError::Damaged`].
pub fn check(entry: &FileEntry, body: &[u8]) -> Result<(), FileError> {
    let size = body.len() as u64;
    let reason = if size != entry.size_bytes {
        format!("it has {size} bytes instead of {}", entry.size_bytes)
    } else if sha256(body) == entry.sha256 {
        return Ok(());
    } else {
        "its SHA-256 does not match the manifest".to_owned()
    };
    Err(FileError::Damaged { path: entry.path.clone(), reason })
}

/// Checks what a file says it is.
pub(crate) fn check_head(
    format: &str,
    known: u32,
    path: &str,
    text: &[u8],
) -> Result<(), FileError> {
    /// In lines with capitals, in manifests without.
    #[derive(Deserialize)]
    struct Head {
        #[serde(alias = "Format")]
        format: String,
        #[serde(alias = "Version")]
        version: u32,
    }
    let damaged = |reason| FileError::Damaged { path: path.to_owned(), reason };
    let head: Head = serde_json::from_slice(text).map_err(|error| damaged(error.to_string()))?;
    if head.format != format {
        return Err(damaged(format!("it is a file of {:?} and not of {format:?}", head.format)));
    }
    if head.version > known {
        let (path, format) = (path.to_owned(), head.format);
        return Err(FileError::NewerVersion { path, format, found: head.version, known });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use stator_model::value::AttributeValue;
    use stator_table::codec::attributes_to_bytes;
    use stator_table::testing::any_item;

    use super::*;
    use crate::write::{ChangeFileWriter, ItemFileWriter};

    fn item(value: &str) -> Item {
        Item::from([("pk".to_owned(), AttributeValue::S(value.to_owned()))])
    }

    /// Items that the API takes: sets have no member twice.
    fn stored_item() -> impl Strategy<Value = Item> {
        any_item().prop_filter("the API does not take it", |item| {
            let json = String::from_utf8(stator_model::json::item_to_json(item)).unwrap();
            item_of(&json).is_ok_and(|same| same == *item)
        })
    }

    proptest! {
        #[test]
        fn items_and_changes_come_back_as_they_were(
            items in proptest::collection::vec((any::<u64>(), stored_item(), any::<bool>()), 0..8)
        ) {
            let mut item_file = ItemFileWriter::new("mu\"sic");
            let mut change_file = ChangeFileWriter::new("music");
            for (hlc, item, is_put) in &items {
                let bytes = attributes_to_bytes(item);
                item_file.push(Hlc(*hlc), None, &bytes).unwrap();
                change_file.push(Hlc(*hlc), None, &bytes, is_put.then_some(&bytes[..])).unwrap();
            }
            let file = item_file.finish();
            let read: Vec<_> =
                ItemLines::open(&file.entry, file.body).unwrap().map(Result::unwrap).collect();
            let expected: Vec<_> =
                items.iter().map(|(hlc, item, _)| (Hlc(*hlc), None, item.clone())).collect();
            prop_assert_eq!(read, expected);
            let file = change_file.finish();
            let read = ChangeLines::open(&file.entry, file.body).unwrap().map(Result::unwrap);
            for (change, (hlc, item, is_put)) in read.zip(&items) {
                prop_assert_eq!((change.hlc, &change.keys), (Hlc(*hlc), item));
                let image = change.new_image.map(|image| item_of(&image).unwrap());
                prop_assert_eq!(image.as_ref(), is_put.then_some(item));
            }
            prop_assert_eq!(file.entry.first.0, items.iter().map(|item| item.0).min().unwrap_or(0));
            prop_assert_eq!(file.entry.last.0, items.iter().map(|item| item.0).max().unwrap_or(0));
        }

        #[test]
        fn any_bytes_are_an_error_and_no_panic(body in proptest::collection::vec(any::<u8>(), 0..60)) {
            let entry = FileEntry {
                path: "a".to_owned(),
                size_bytes: body.len() as u64,
                sha256: sha256(&body),
                items: 0,
                first: Hlc::ZERO,
                last: Hlc::ZERO,
            };
            prop_assert!(ItemLines::open(&entry, Bytes::from(body)).is_err());
        }
    }

    #[test]
    fn only_the_line_of_an_item_with_an_origin_has_one() {
        let origin = Some(Version::new(Hlc(3), RegionId(u64::MAX)));
        let bytes = attributes_to_bytes(&item("a"));
        let (mut items, mut changes) = (ItemFileWriter::new("t"), ChangeFileWriter::new("t"));
        for origin in [None, origin] {
            items.push(Hlc(7), origin, &bytes).unwrap();
            changes.push(Hlc(7), origin, &bytes, Some(&bytes)).unwrap();
        }
        let both = [items.finish().body, changes.finish().body].concat();
        let text = std::io::read_to_string(MultiGzDecoder::new(&both[..])).unwrap();
        let expected = r#"{"Format":"stator-items","Version":1,"Table":"t"}
{"Stamp":"7","Item":{"pk":{"S":"a"}}}
{"Stamp":"7","Origin":"3-18446744073709551615","Item":{"pk":{"S":"a"}}}
{"Format":"stator-changes","Version":1,"Table":"t"}
{"Stamp":"7","Keys":{"pk":{"S":"a"}},"NewImage":{"pk":{"S":"a"}}}
{"Stamp":"7","Origin":"3-18446744073709551615","Keys":{"pk":{"S":"a"}},"NewImage":{"pk":{"S":"a"}}}
"#;
        assert_eq!(text, expected);
    }

    #[test]
    fn a_malformed_origin_is_refused() {
        for text in ["", "3", "3-", "-4", "3-4-5", "3-18446744073709551616"] {
            assert!(origin_of(text).is_err(), "{text}");
        }
    }

    fn refusal(entry: &FileEntry, body: Bytes) -> String {
        match ItemLines::open(entry, body).and_then(|lines| lines.collect::<Result<Vec<_>, _>>()) {
            Ok(items) => panic!("{items:?}"),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn a_damaged_file_is_named_with_what_is_wrong() {
        let mut writer = ItemFileWriter::new("music");
        writer.push(Hlc(1), None, &attributes_to_bytes(&item("a"))).unwrap();
        let file = writer.finish().named("items/1-000000.jsonl.gz".to_owned());
        let cut = file.body.slice(1..);
        assert_eq!(
            refusal(&file.entry, cut.clone()),
            format!(
                "items/1-000000.jsonl.gz is damaged: it has {} bytes instead of {}",
                cut.len(),
                cut.len() + 1
            )
        );
        let mut flipped = file.body.to_vec();
        flipped[20] ^= 1;
        assert_eq!(
            refusal(&file.entry, Bytes::from(flipped)),
            "items/1-000000.jsonl.gz is damaged: its SHA-256 does not match the manifest"
        );
        let wrong = FileEntry { items: 2, ..file.entry };
        assert_eq!(
            refusal(&wrong, file.body),
            "items/1-000000.jsonl.gz is damaged: it has 1 lines instead of 2"
        );
    }

    #[test]
    fn a_file_of_another_kind_or_a_later_version_is_refused() {
        let file = ChangeFileWriter::new("music").finish();
        assert!(refusal(&file.entry, file.body).contains("not of \"stator-items\""));
        let check = |text: &str| check_head(ITEMS, 1, "a", text.as_bytes());
        assert!(check(r#"{"Format":"stator-items","Version":1,"Colour":"red"}"#).is_ok());
        assert_eq!(
            check(r#"{"format":"stator-items","version":3}"#).unwrap_err().to_string(),
            "a has version 3 of the format stator-items, and this release reads versions up to 1"
        );
    }

    #[test]
    fn corrupt_attributes_leave_the_file_as_it_was() {
        let mut writer = ItemFileWriter::new("music");
        writer.push(Hlc(1), None, &attributes_to_bytes(&item("a"))).unwrap();
        let before = writer.len_bytes();
        assert!(writer.push(Hlc(2), None, &[1, 1, b'a']).is_err());
        assert_eq!(writer.len_bytes(), before);
        let file = writer.finish();
        assert_eq!(ItemLines::open(&file.entry, file.body).unwrap().count(), 1);
        assert_eq!((file.entry.items, file.entry.last), (1, Hlc(1)));
    }
}
