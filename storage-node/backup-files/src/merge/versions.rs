//! Lists the versions of the items that changed in a period (ADR 0102).
//!
//! A file of changes has only new images. So an item's version at the start of the period is in an earlier change, or in the copy.
//! Few items change in a period, and this module reads as little as it can of the others:
//!
//! 1. It sorts the changes of the period by key, and notes their keys in a Bloom filter.
//! 2. Of the earlier changes, it decompresses only the blocks with a key that the filter has.
//! 3. It walks through the copy for the items that no change describes at the start. It decompresses only the blocks that have one.

#[cfg(test)]
mod tests;

use std::slice;

use stator_model::key::{KeySchema, PrimaryKey};
use stator_model::value::Item;
use stator_table::version;
use stator_types::Hlc;

use super::runs::{Needed, Runs, Version};
use super::{Row, Scratch, damaged, order};
use crate::blocks::{Block, KeyHash};
use crate::entry::{FileEntry, FinishedFile};
use crate::manifest::PartitionFiles;
use crate::read::{ChangeLines, FileError, ItemLines, RecordedCause};

/// The size of the Bloom filter. A false positive only costs time, and a million keys give about 3 % of them.
const FILTER_BITS: u32 = 32 << 20;

/// Which versions to list.
#[derive(Debug, Clone)]
pub struct Period {
    /// The key attributes of the table.
    pub schema: KeySchema,
    /// The period begins after this timestamp. The copy must have ended by then.
    pub since: Hlc,
    /// The last timestamp of the period.
    pub cut: Hlc,
    /// Only this item, which is then listed even if it did not change.
    pub key: Option<PrimaryKey>,
}

/// The place of a version in the list: by key in the order of files, and then by time. It does not depend on the files.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The item's key, in the order of files.
    pub key: Vec<u8>,
    /// The timestamp of the change. It is zero for the version at the start of the period.
    pub hlc: Hlc,
}

/// An item at the start of the period, or after one of its changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ItemVersion {
    /// The version's place in the list.
    pub position: Position,
    /// The key attributes.
    pub keys: Item,
    /// The item as DynamoDB JSON. `None` if there was none.
    pub item: Option<String>,
    /// When the version was written. Zero if the files have no trace of an item at the start of the period.
    pub hlc: Hlc,
    /// What wrote the version.
    pub cause: RecordedCause,
    /// When and where the write was first made, if the table is global.
    pub origin: Option<version::Version>,
}

/// Gives [`list`] its files, and takes its results. Both calls may block.
pub trait Reader {
    /// Why the reader cannot go on.
    type Error: From<FileError>;

    /// Returns a file, decrypted.
    ///
    /// # Errors
    /// The list ends with any error.
    fn fetch(&mut self, entry: &FileEntry) -> Result<FinishedFile, Self::Error>;

    /// Takes the next version, in the order of [`Position`].
    ///
    /// # Errors
    /// The list ends with any error.
    fn take(&mut self, version: ItemVersion) -> Result<(), Self::Error>;
}

/// Lists the versions of one partition's items: for each item its version at the start of the period, and then its changes.
///
/// # Errors
/// A file is damaged, or `reader` fails. The versions so far are right, but some are missing.
pub fn list<R: Reader>(
    period: &Period,
    files: &PartitionFiles,
    scratch: Scratch,
    reader: &mut R,
) -> Result<(), R::Error> {
    let runs = gather(period, files, scratch, reader)?;
    let mut versions = runs.sorted().map_err(FileError::from)?.peekable();
    let mut copy = CopyCursor::new(&period.schema, &files.items);
    let mut listed_key = None;
    while let Some(version) = versions.next().transpose().map_err(FileError::from)? {
        if listed_key.as_ref() == Some(&version.key) {
            reader.take(period.listed(version))?;
            continue;
        }
        listed_key = Some(version.key.clone());
        let (earlier, change) = match version.hlc <= period.since {
            true => (version, None),
            false => (absent(version.key.clone()), Some(version)),
        };
        let is_changed = change.is_some()
            || matches!(versions.peek(), Some(Ok(next)) if next.key == earlier.key);
        if !is_changed && period.key.is_none() {
            continue;
        }
        // The copy has nothing that is newer than its end.
        let copied = match earlier.hlc > files.ended {
            true => None,
            false => copy.find(&earlier.key, reader)?,
        };
        let start = copied.filter(|copied| copied.hlc > earlier.hlc).unwrap_or(earlier);
        // All partitions are asked for the one key, and only its own knows anything.
        if is_changed || start.hlc > Hlc::ZERO {
            reader.take(period.listed(start))?;
        }
        if let Some(change) = change {
            reader.take(period.listed(change))?;
        }
    }
    Ok(())
}

/// Collects the changes of the period, and the earlier changes of the same items.
fn gather<R: Reader>(
    period: &Period,
    files: &PartitionFiles,
    scratch: Scratch,
    reader: &mut R,
) -> Result<Runs, R::Error> {
    let mut runs = Runs::new(scratch, Needed::AllSince(period.since));
    let only = period.key.as_ref().map(order);
    if let Some(key) = &only {
        runs.push(absent(key.clone())).map_err(FileError::from)?;
    }
    let mut wanted = KeyFilter::new();
    period.key.iter().for_each(|key| wanted.insert(KeyHash::of(&key.to_item(&period.schema))));
    // Newest first, so that the filter is complete before the first file that ends before the period.
    let mut entries = Vec::from_iter(&files.changes);
    entries.sort_by_key(|entry| std::cmp::Reverse(entry.last));
    // The newest change of the one key before the period. Files that end before it have nothing to add.
    let mut known = Hlc::ZERO;
    for entry in entries {
        let is_in_period = entry.last > period.since;
        let is_of_interest = if only.is_some() { entry.last > known } else { !wanted.is_empty };
        if !is_in_period && !is_of_interest {
            break;
        }
        let FinishedFile { entry, body } = reader.fetch(entry)?;
        let (mut lines, is_whole) =
            (ChangeLines::open(&entry, body)?, is_in_period && only.is_none());
        while let Some(change) = lines.next_of(|hash| is_whole || wanted.may_have(hash)) {
            let change = change?;
            let hash = KeyHash::of(&change.keys);
            if !(is_whole || wanted.may_have(hash)) || change.hlc > period.cut {
                continue;
            }
            let key = period.schema.key_from_map(&change.keys);
            let key = order(&key.map_err(|error| damaged(&entry, &error))?);
            if only.as_ref().is_some_and(|only| *only != key) {
                continue;
            }
            if change.hlc > period.since {
                wanted.insert(hash);
            } else {
                known = known.max(change.hlc);
            }
            let crate::read::Change { hlc, origin, new_image: item, cause, .. } = change;
            runs.push(Version { key, hlc, item, origin, cause }).map_err(FileError::from)?;
        }
    }
    Ok(runs)
}

/// The version of an item of which nothing is known.
fn absent(key: Vec<u8>) -> Version {
    Version { key, hlc: Hlc::ZERO, item: None, origin: None, cause: RecordedCause::Unknown }
}

impl Period {
    fn listed(&self, version: Version) -> ItemVersion {
        let Version { key, hlc, item, origin, cause } = version;
        let row = Row { key, ..Row::default() };
        let keys = row.keys(&self.schema);
        let place = if hlc > self.since { hlc } else { Hlc::ZERO };
        ItemVersion {
            position: Position { key: row.key, hlc: place },
            keys,
            item,
            hlc,
            cause,
            origin,
        }
    }
}

/// A Bloom filter with one hash function.
struct KeyFilter {
    words: Vec<u64>,
    is_empty: bool,
}

impl KeyFilter {
    fn new() -> Self {
        Self { words: vec![0; (FILTER_BITS / 64) as usize], is_empty: true }
    }

    /// Returns the index of the key's word, and its bit.
    fn place_of(key: KeyHash) -> (usize, u64) {
        let bit = key.0 % FILTER_BITS;
        ((bit / 64) as usize, 1 << (bit % 64))
    }

    fn insert(&mut self, key: KeyHash) {
        let (index, bit) = Self::place_of(key);
        *self.words.get_mut(index).expect("the hash is within the filter") |= bit;
        self.is_empty = false;
    }

    fn may_have(&self, key: KeyHash) -> bool {
        let (index, bit) = Self::place_of(key);
        self.words.get(index).is_some_and(|word| word & bit != 0)
    }
}

/// Finds items in the files of a copy, in ascending order of their keys.
struct CopyCursor<'a> {
    schema: &'a KeySchema,
    unopened: slice::Iter<'a, FileEntry>,
    current: Option<OpenFile>,
    /// The file after `current`. Its first key tells whether `current` can be skipped.
    next: Option<OpenFile>,
}

/// A file of items, at one of its items.
struct OpenFile {
    entry: FileEntry,
    lines: ItemLines,
    key: Vec<u8>,
    /// A block of the file and its first key, which tells whether the items before it can be skipped.
    ahead: Option<(Block, Vec<u8>)>,
}

impl<'a> CopyCursor<'a> {
    fn new(schema: &'a KeySchema, files: &'a [FileEntry]) -> Self {
        Self { schema, unopened: files.iter(), current: None, next: None }
    }

    fn find<R: Reader>(&mut self, key: &[u8], reader: &mut R) -> Result<Option<Version>, R::Error> {
        loop {
            if self.next.is_none() {
                self.next = self.open_next(reader)?;
            }
            match self.next.take_if(|next| next.key.as_slice() <= key) {
                Some(next) => self.current = Some(next),
                None => break,
            }
        }
        if let Some(file) = &mut self.current {
            file.skip_blocks_before(key, self.schema)?;
        }
        while let Some(file) = self.current.take_if(|file| file.key.as_slice() < key) {
            self.current = file.advance(self.schema)?;
        }
        let Some(file) = self.current.as_ref().filter(|file| file.key == key) else {
            return Ok(None);
        };
        let (hlc, item) = file.lines.current()?;
        Ok(Some(Version { hlc, item: Some(item), ..absent(key.to_vec()) }))
    }

    /// Opens the next file that has any items.
    fn open_next<R: Reader>(&mut self, reader: &mut R) -> Result<Option<OpenFile>, R::Error> {
        for entry in self.unopened.by_ref() {
            let FinishedFile { entry, body } = reader.fetch(entry)?;
            let lines = ItemLines::open(&entry, body)?;
            let file = OpenFile { entry, lines, key: Vec::new(), ahead: None };
            if let Some(file) = file.advance(self.schema)? {
                return Ok(Some(file));
            }
        }
        Ok(None)
    }
}

impl OpenFile {
    /// Seeks to the last block that begins at or before `key`, unless the file has reached it.
    fn skip_blocks_before(&mut self, key: &[u8], schema: &KeySchema) -> Result<(), FileError> {
        loop {
            if self.ahead.as_ref().is_none_or(|(_, first)| *first <= self.key) {
                let Some((block, keys)) = self.lines.next_block(schema)? else { return Ok(()) };
                self.ahead = Some((block, self.order(&keys, schema)?));
            }
            match self.ahead.take_if(|(_, first)| first.as_slice() <= key) {
                Some((block, _)) => self.lines.seek(block),
                None => return Ok(()),
            }
        }
    }

    fn order(&self, keys: &Item, schema: &KeySchema) -> Result<Vec<u8>, FileError> {
        Ok(order(&schema.key_from_map(keys).map_err(|error| damaged(&self.entry, &error))?))
    }

    /// Returns the file at its next item, or `None` at its end.
    fn advance(mut self, schema: &KeySchema) -> Result<Option<Self>, FileError> {
        let Some(keys) = self.lines.next_key(schema).transpose()? else { return Ok(None) };
        let key = self.order(&keys, schema)?;
        if key <= self.key {
            return Err(damaged(&self.entry, &"its items are not in order"));
        }
        Ok(Some(Self { key, ..self }))
    }
}
