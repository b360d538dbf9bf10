//! The table files of one keyspace at one version of its tree.

use std::collections::BTreeSet;
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;
use lsm_tree::table::filter::standard_bloom::Builder as Bloom;
use lsm_tree::{InternalValue, SeqNo, Slice, Table};

use super::blocks::{Blocks, Heat};
use super::reader::{Cursor, Reader};
use super::view::{Row, Source};
use crate::tree::verify::error;
use crate::{Direction, EngineError, KeyBounds};

/// One table file.
#[derive(Clone)]
pub(super) struct File {
    pub(super) table: Table,
}

impl File {
    pub(super) fn new(table: Table) -> Self {
        Self { table }
    }

    pub(super) fn first_key(&self) -> &[u8] {
        self.table.metadata.key_range.min()
    }

    pub(super) fn last_key(&self) -> &[u8] {
        self.table.metadata.key_range.max()
    }

    /// The size of the rows on disk, without filter and index. It is never zero.
    pub(super) fn size_bytes(&self) -> u64 {
        self.table.metadata.file_size
    }
}

/// A list of tables that never changes. Their files stay on the disk while it exists.
pub(super) struct Tables {
    pub(super) version: u64,
    /// The newest first: the runs of level 0, then one for each later level. The tables of a run are sorted, and do not overlap.
    pub(super) runs: Vec<Vec<File>>,
    /// `None` only while the engine opens, when there is no table yet.
    pub(super) blocks: Option<Blocks>,
}

impl Tables {
    /// Returns a list for reads, with only the tables that may have rows in `ranges`.
    pub(super) fn overlapping(&self, ranges: &[KeyBounds<'_>]) -> Self {
        let narrowed = |run: &Vec<File>| {
            let kept = BTreeSet::from_iter(ranges.iter().flat_map(|range| positions(run, *range)));
            kept.into_iter().filter_map(|at| run.get(at).cloned()).collect()
        };
        Self {
            runs: self.runs.iter().map(narrowed).collect(),
            blocks: self.blocks.clone(),
            version: self.version,
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Table> {
        self.runs.iter().flatten().map(|file| &file.table)
    }

    fn reader<'a>(&'a self, file: &'a File, heat: Heat) -> Reader<'a> {
        let blocks = self.blocks.as_ref().expect("a tree with a table has been opened");
        Reader { blocks, table: &file.table, heat }
    }

    pub(super) fn get(&self, key: &[u8], heat: Heat) -> Result<Option<Bytes>, EngineError> {
        Ok(self.newest(key, heat, |_| false)?.and_then(|found| row(found).1))
    }

    /// Whether `key` has a row with a greater sequence number, in a table before the first one that `is_own`.
    pub(super) fn has_newer(
        &self,
        key: &[u8],
        number: SeqNo,
        is_own: impl Fn(&Table) -> bool,
    ) -> Result<bool, EngineError> {
        Ok(self.newest(key, Heat::Cold, is_own)?.is_some_and(|found| found.key.seqno > number))
    }

    fn newest(
        &self,
        key: &[u8],
        heat: Heat,
        ends_search: impl Fn(&Table) -> bool,
    ) -> Result<Option<InternalValue>, EngineError> {
        let mut hash = None;
        for run in &self.runs {
            let first = run.partition_point(|file| file.last_key() < key);
            let Some(file) = run.get(first).filter(|file| file.first_key() <= key) else {
                continue;
            };
            if ends_search(&file.table) {
                break;
            }
            let hash = *hash.get_or_insert_with(|| Bloom::get_hash(key));
            if let Some(found) = self.reader(file, heat).get(key, hash).map_err(error)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The rows between two bounds, with tombstones, for each run that may have some. The newest run comes first.
    pub(super) fn sources<'a>(
        self: &'a Arc<Self>,
        bounds: &'a (Bound<Bytes>, Bound<Bytes>),
        direction: Direction,
        heat: Heat,
    ) -> impl Iterator<Item = Source> + 'a {
        self.runs.iter().enumerate().filter_map(move |(number, run)| {
            let mut files = positions(
                run,
                (bounds.0.as_ref().map(|key| &**key), bounds.1.as_ref().map(|key| &**key)),
            );
            if files.is_empty() {
                return None;
            }
            let tables = Arc::clone(self);
            let bounds = (bounds.0.clone().map(Slice::from), bounds.1.clone().map(Slice::from));
            let mut open = None::<(usize, Cursor)>;
            let next_row = move || loop {
                if open.is_none() {
                    let next = match direction {
                        Direction::Forward => files.next(),
                        Direction::Backward => files.next_back(),
                    };
                    open = Some((next?, Cursor::new(bounds.clone(), direction)));
                }
                let (at, cursor) = open.as_mut()?;
                let reader = tables.reader(tables.runs.get(number)?.get(*at)?, heat);
                match cursor.next(reader).transpose() {
                    Some(found) => return Some(found.map(row).map_err(error)),
                    None => open = None,
                }
            };
            Some(Box::new(std::iter::from_fn(next_row)) as Source)
        })
    }
}

fn row(found: InternalValue) -> Row {
    let value = (!found.is_tombstone()).then_some(found.value);
    (found.key.user_key.into(), value.map(Bytes::from))
}

/// Returns the files in `run` that overlap `file`.
pub(super) fn overlap<'a>(run: &'a [File], file: &File) -> &'a [File] {
    let range = (Bound::Included(file.first_key()), Bound::Included(file.last_key()));
    run.get(positions(run, range)).expect("the positions are within the run")
}

/// Returns the positions of the files in `run` that overlap a range.
fn positions(run: &[File], (lower, upper): KeyBounds<'_>) -> Range<usize> {
    run.partition_point(|file| is_before(&file.table, lower))
        ..run.partition_point(|file| !is_after(&file.table, upper))
}

fn is_before(table: &Table, lower: Bound<&[u8]>) -> bool {
    let last: &[u8] = table.metadata.key_range.max();
    match lower {
        Bound::Included(key) => last < key,
        Bound::Excluded(key) => last <= key,
        Bound::Unbounded => false,
    }
}

fn is_after(table: &Table, upper: Bound<&[u8]>) -> bool {
    let first: &[u8] = table.metadata.key_range.min();
    match upper {
        Bound::Included(key) => first > key,
        Bound::Excluded(key) => first >= key,
        Bound::Unbounded => false,
    }
}
