//! The table files of one keyspace at one version of its tree.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use lsm_tree::mvcc_stream::MvccStream;
use lsm_tree::table::filter::standard_bloom::Builder as Bloom;
use lsm_tree::{AbstractTree as _, AnyTree, InternalValue, SeqNo, Slice, Table};

use super::view::{Row, Source};
use crate::tree::verify::error;
use crate::{Direction, EngineError};

/// A list of tables that never changes. Their files stay on the disk while it exists.
#[derive(Default)]
pub(super) struct Tables {
    pub(super) version: u64,
    /// The newest first. The tables of a run are sorted, and do not overlap.
    runs: Vec<Vec<Table>>,
    pub(super) level_sizes: Vec<u64>,
    pub(super) level_0_runs: usize,
}

impl Tables {
    /// Returns the newest version of `tree`. Waits while the tree syncs a new one.
    pub(super) fn current(tree: &AnyTree) -> Self {
        let version = tree.current_version();
        let runs = version.iter_levels().flat_map(|level| level.iter());
        Self {
            version: version.id(),
            runs: runs.map(|run| run.iter().cloned().collect()).collect(),
            level_sizes: version.iter_levels().map(|level| level.size()).collect(),
            level_0_runs: version.l0().run_count(),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Table> {
        self.runs.iter().flatten()
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let mut hash = None;
        for run in &self.runs {
            let first = run.partition_point(|table| &**table.metadata.key_range.max() < key);
            let Some(table) =
                run.get(first).filter(|table| &**table.metadata.key_range.min() <= key)
            else {
                continue;
            };
            let hash = *hash.get_or_insert_with(|| Bloom::get_hash(key));
            if let Some(found) = table.get(key, SeqNo::MAX, hash).map_err(error)? {
                return Ok(row(found).1);
            }
        }
        Ok(None)
    }

    /// The rows between two bounds, with tombstones, for each run that may have some. The newest run comes first.
    pub(super) fn sources<'a>(
        self: &'a Arc<Self>,
        bounds: &'a (Bound<Bytes>, Bound<Bytes>),
        direction: Direction,
    ) -> impl Iterator<Item = Source> + 'a {
        self.runs.iter().enumerate().filter_map(move |(number, run)| {
            let first = run.partition_point(|table| is_before(table, &bounds.0));
            let end = run.partition_point(|table| !is_after(table, &bounds.1));
            if first >= end {
                return None;
            }
            let tables = Arc::clone(self);
            let bounds = (bounds.0.clone().map(Slice::from), bounds.1.clone().map(Slice::from));
            // A table that fjall has written may have several versions of a key.
            let open = move |at: usize| {
                Some(MvccStream::new(tables.runs.get(number)?.get(at)?.range(bounds.clone())))
            };
            let rows =
                (first..end).filter_map(open).flatten().map(|found| found.map(row).map_err(error));
            Some(match direction {
                Direction::Forward => Box::new(rows) as Source,
                Direction::Backward => Box::new(rows.rev()),
            })
        })
    }
}

fn row(found: InternalValue) -> Row {
    let value = (!found.is_tombstone()).then_some(found.value);
    (found.key.user_key.into(), value.map(Bytes::from))
}

fn is_before(table: &Table, lower: &Bound<Bytes>) -> bool {
    let last: &[u8] = table.metadata.key_range.max();
    match lower {
        Bound::Included(key) => last < &**key,
        Bound::Excluded(key) => last <= &**key,
        Bound::Unbounded => false,
    }
}

fn is_after(table: &Table, upper: &Bound<Bytes>) -> bool {
    let first: &[u8] = table.metadata.key_range.min();
    match upper {
        Bound::Included(key) => first > &**key,
        Bound::Excluded(key) => first >= &**key,
        Bound::Unbounded => false,
    }
}
