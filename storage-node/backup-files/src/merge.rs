//! Merges a copy of items with the changes that were made since: the items as they were at a moment.
//!
//! A copy is made while clients write, so its items are of different moments. But every item has the timestamp of its last write, and
//! every later change is in the files of changes. So the newest version at or before the moment is the right one for each key.
//!
//! First come all changes, in any order and as often as you like. They are sorted by key, on disk if they are many. Then come the files
//! of the copy in their order, which is that of the keys, and both are read side by side.

mod runs;
mod scratch_file;
#[cfg(test)]
mod tests;
pub mod versions;

use std::iter::Peekable;

use bytes::Bytes;
use stator_model::key::{KeySchema, PrimaryKey};
use stator_model::memcomparable;
use stator_model::value::Item;
use stator_table::version;
use stator_types::Hlc;

use self::runs::{Needed, Runs, Sorted, Version, next_key};
use crate::entry::FileEntry;
use crate::read::{ChangeLines, FileError, ItemLines, item_of};

pub use self::runs::Scratch;

/// Gathers changes.
pub struct Merge {
    keys: KeySchema,
    /// See [`Row::old`].
    since: Option<Hlc>,
    cut: Hlc,
    runs: Runs,
}

/// An item at the cut.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Row {
    /// In the order of files.
    key: Vec<u8>,
    /// When the item was written last, or removed.
    pub hlc: Hlc,
    /// [`StoredItem::origin`](stator_table::StoredItem::origin) of the item at the cut.
    pub origin: Option<version::Version>,
    /// The item as it was at the earlier moment of [`Merge::between`]. `None` if there was none, and in a merge of [`Merge::until`].
    pub old: Option<Item>,
    /// The item as it was at the cut. `None` if there was none; then [`Merge::until`] has no row.
    pub new: Option<Item>,
}

impl Row {
    /// The key attributes, also of an item that is not there any more.
    #[must_use]
    pub fn keys(&self, schema: &KeySchema) -> Item {
        let mut rest = self.key.get(8..).unwrap_or_default();
        let mut keys = Item::new();
        for attribute in schema.attributes() {
            if let Some((value, len)) = memcomparable::decode(rest) {
                keys.insert(attribute.name.clone(), value);
                rest = rest.get(len..).unwrap_or_default();
            }
        }
        keys
    }
}

/// The order of items in the files of a copy: by the XXH3-64 hash of the partition key, then by partition key, then by sort key.
fn order(key: &PrimaryKey) -> Vec<u8> {
    let mut out = key.partition_hash().to_be_bytes().to_vec();
    key.encode_partition(&mut out);
    key.encode_sort(&mut out);
    out
}

impl Merge {
    /// Finds all items as they were at `cut`. The copy must have ended before.
    #[must_use]
    pub fn until(keys: KeySchema, cut: Hlc, scratch: Scratch) -> Self {
        Self { keys, since: None, cut, runs: Runs::new(scratch, Needed::Newest) }
    }

    /// Finds the items that were changed after `since`, up to `cut`, as they were at both moments. The copy must have ended before
    /// `since`.
    #[must_use]
    pub fn between(keys: KeySchema, since: Hlc, cut: Hlc, scratch: Scratch) -> Self {
        Self { keys, since: Some(since), cut, runs: Runs::new(scratch, Needed::AlsoAt(since)) }
    }

    /// Takes the changes of one file.
    ///
    /// # Errors
    /// [`FileError`]. The merge then cannot go on.
    pub fn add_changes(&mut self, entry: &FileEntry, body: Bytes) -> Result<(), FileError> {
        for change in ChangeLines::open(entry, body)? {
            let change = change?;
            if change.hlc > self.cut {
                continue;
            }
            let key =
                self.keys.key_from_map(&change.keys).map_err(|error| damaged(entry, &error))?;
            self.runs.push(Version {
                key: order(&key),
                hlc: change.hlc,
                item: change.new_image,
                origin: change.origin,
                cause: change.cause,
            })?;
        }
        Ok(())
    }

    /// Goes on to the items, now that all changes are there.
    ///
    /// # Errors
    /// [`FileError::Scratch`].
    pub fn merge(self) -> Result<Merged, FileError> {
        let Self { keys, since, cut, runs } = self;
        let changes = runs.sorted()?.peekable();
        Ok(Merged { keys, since, cut, changes, copy: Reading::default(), has_ended: false })
    }
}

/// Reads the copy beside the changes.
pub struct Merged {
    keys: KeySchema,
    since: Option<Hlc>,
    cut: Hlc,
    changes: Peekable<Sorted>,
    copy: Reading,
    /// Whether the copy has no more files.
    has_ended: bool,
}

/// Where the reading of the copy is.
#[derive(Default)]
struct Reading {
    file: Option<(FileEntry, ItemLines)>,
    next: Option<Row>,
    last_key: Vec<u8>,
}

impl Merged {
    /// Takes the next file of the copy, when [`Self::next_row`] has no more rows.
    ///
    /// # Errors
    /// [`FileError`].
    pub fn add_items(&mut self, entry: &FileEntry, body: Bytes) -> Result<(), FileError> {
        assert!(self.copy.file.is_none(), "one file after the other");
        self.copy.file = Some((entry.clone(), ItemLines::open(entry, body)?));
        Ok(())
    }

    /// Says that the copy has no more files. [`Self::next_row`] then has the rest.
    pub fn end_items(&mut self) {
        self.has_ended = true;
    }

    /// The next row, in the order of keys. `None` until the next call of [`Self::add_items`] or [`Self::end_items`]. After the latter,
    /// `None` is the end.
    ///
    /// # Errors
    /// [`FileError`]. Then nothing of the merge may be used.
    pub fn next_row(&mut self) -> Result<Option<Row>, FileError> {
        loop {
            self.read_item()?;
            if self.copy.next.is_none() && !self.has_ended {
                return Ok(None);
            }
            if let Some(Err(_)) = self.changes.peek() {
                next_key(&mut self.changes)?;
            }
            let of_change = self.changes.peek().and_then(|version| version.as_ref().ok());
            let of_change = of_change.map(|version| &version.key);
            let of_item = self.copy.next.as_ref().map(|row| &row.key);
            let (takes_item, takes_changes) = match (of_item, of_change) {
                (None, None) => return Ok(None),
                (item, None) => (item.is_some(), false),
                (None, Some(_)) => (false, true),
                (Some(item), Some(change)) => (item <= change, change <= item),
            };
            let item = if takes_item { self.copy.next.take() } else { None };
            let changes = if takes_changes { next_key(&mut self.changes)? } else { Vec::new() };
            if let Some(row) = self.row(item, changes)? {
                return Ok(Some(row));
            }
        }
    }

    /// Reads the next item of the copy, unless there is one already.
    fn read_item(&mut self) -> Result<(), FileError> {
        let Some((entry, lines)) = &mut self.copy.file else { return Ok(()) };
        if self.copy.next.is_some() {
            return Ok(());
        }
        let Some((hlc, origin, item)) = lines.next().transpose()? else {
            self.copy.file = None;
            return Ok(());
        };
        let key = self.keys.key_of_batch_item(&item).map_err(|error| damaged(entry, &error))?;
        let key = order(&key);
        if key <= self.copy.last_key {
            return Err(damaged(entry, &"its items are not in order"));
        }
        if hlc > self.since.unwrap_or(self.cut) {
            return Err(damaged(
                entry,
                &"it has an item that is newer than the requested timestamp",
            ));
        }
        self.copy.last_key.clone_from(&key);
        self.copy.next = Some(Row { key, hlc, origin, old: None, new: Some(item) });
        Ok(())
    }

    /// What the versions of one key say. Those from the log are in ascending order.
    fn row(&self, item: Option<Row>, changes: Vec<Version>) -> Result<Option<Row>, FileError> {
        let mut row = item.unwrap_or_default();
        let mut is_changed = self.since.is_none();
        for Version { key, hlc, item, origin, .. } in changes {
            if hlc < row.hlc {
                continue;
            }
            if self.since.is_some_and(|since| hlc > since) && !is_changed {
                is_changed = true;
                row.old = row.new.take();
            }
            let new = item.as_deref().map(item_of).transpose();
            let path = || format!("the change with the timestamp {}", hlc.0);
            let new = new.map_err(|reason| FileError::Damaged { path: path(), reason })?;
            row = Row { key, hlc, origin, old: row.old, new };
        }
        let is_wanted = is_changed && (self.since.is_some() || row.new.is_some());
        Ok(is_wanted.then_some(row))
    }
}

fn damaged(entry: &FileEntry, reason: &dyn std::fmt::Display) -> FileError {
    FileError::Damaged { path: entry.path.clone(), reason: reason.to_string() }
}
