//! The memtables and tables that make up the engine at one moment, and how reads merge them.

use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::blocks::Heat;
use super::memtable::{Memtable, NEWEST};
use super::tables::Tables;
use super::walk::Walk;
use crate::each::Each;
use crate::waits::off_runtime;
use crate::{
    Direction, EngineError, EngineSnapshot, IsCold, KeyBounds, Keyspace, ScanIterator, Steps,
    is_empty_range,
};

/// A scan that has passed this many tombstones in a row leaves the runtime's worker to other tasks.
const INLINE_TOMBSTONES_MAX: usize = 1_024;

/// The generation of a view that lacks some tables. No empty ranges have it.
const NARROWED: u64 = u64::MAX;

/// A key with its value, or with `None` for a tombstone.
pub(super) type Row = (Bytes, Option<Bytes>);

/// Rows in the order of a scan, each key once.
pub(super) type Source = Box<dyn Iterator<Item = Result<Row, EngineError>> + Send>;

/// Only the active memtable changes while a view exists.
#[derive(Clone, Default)]
pub(super) struct View {
    pub(super) active: Arc<Memtable>,
    /// The memtables that wait for their flush, the newest first.
    pub(super) sealed: Vec<Arc<Memtable>>,
    pub(super) tables: Each<Arc<Tables>>,
    pub(super) is_cold: Option<IsCold>,
    /// The generation of the empty ranges that hold for these tables.
    pub(super) generation: u64,
    /// The lists of tables that only readers still use, shared by all views. A reader must not be the last owner: removing a file
    /// takes milliseconds.
    pub(super) old_tables: Arc<Mutex<Vec<Arc<Tables>>>>,
}

impl View {
    /// Returns the size of all memtables.
    pub(super) fn unflushed_size_bytes(&self) -> u64 {
        self.sealed.iter().chain([&self.active]).map(|it| it.size_bytes()).sum()
    }

    /// Returns the value of `key`, ignoring batches of the active memtable that are newer than `batch`.
    pub(super) fn get(
        &self,
        keyspace: Keyspace,
        key: &[u8],
        batch: u64,
    ) -> Result<Option<Bytes>, EngineError> {
        let in_sealed = || self.sealed.iter().find_map(|sealed| sealed.get(keyspace, key, NEWEST));
        match self.active.get(keyspace, key, batch).or_else(in_sealed) {
            Some(found) => Ok(found),
            None => self.tables.of(keyspace).get(key, self.heat(keyspace, key)),
        }
    }

    fn heat(&self, keyspace: Keyspace, key: &[u8]) -> Heat {
        let is_cold = keyspace == Keyspace::Items
            && self.is_cold.as_ref().is_some_and(|is_cold| is_cold(key));
        if is_cold { Heat::Cold } else { Heat::Warm }
    }

    /// The state to which a crash would lead.
    pub(super) fn without_memtables(&self) -> Self {
        Self {
            tables: self.tables.clone(),
            old_tables: Arc::clone(&self.old_tables),
            ..Self::default()
        }
    }

    /// The rows of the sealed memtables, with tombstones, in ascending order.
    pub(super) fn sealed_rows(
        &self,
        keyspace: Keyspace,
    ) -> impl Iterator<Item = Result<Row, EngineError>> {
        let all = (Bound::Unbounded, Bound::Unbounded);
        let source = |sealed| memtable_source(sealed, keyspace, &all, Direction::Forward, NEWEST);
        Merged::new(self.sealed.iter().map(source), Direction::Forward)
    }
}

fn memtable_source(
    memtable: &Arc<Memtable>,
    keyspace: Keyspace,
    bounds: &(Bound<Bytes>, Bound<Bytes>),
    direction: Direction,
    batch: u64,
) -> Source {
    Box::new(Arc::clone(memtable).rows(keyspace, bounds.clone(), direction, batch).map(Ok))
}

/// A view, up to one batch of its active memtable.
pub(super) struct Snapshot {
    view: Arc<View>,
    batch: u64,
}

impl Snapshot {
    pub(super) fn of(view: Arc<View>) -> Self {
        Self { batch: view.active.observe(), view }
    }

    /// Returns a scan that outlives the snapshot. It keeps the memtables, and the tables of its own keyspace.
    pub(super) fn rows(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        direction: Direction,
    ) -> ScanIterator<'static> {
        let bounds = (lower.map(Bytes::copy_from_slice), upper.map(Bytes::copy_from_slice));
        let mut rows = self.merged(keyspace, &bounds, direction);
        Box::new(std::iter::from_fn(move || rows.next_value()))
    }

    /// Returns the rows between two bounds, with tombstones.
    pub(super) fn merged(
        &self,
        keyspace: Keyspace,
        bounds: &(Bound<Bytes>, Bound<Bytes>),
        direction: Direction,
    ) -> Merged {
        let [lower, upper] = [&bounds.0, &bounds.1].map(|bound| bound.as_ref().map(|key| &**key));
        if is_empty_range(lower, upper) {
            return Merged::new(std::iter::empty(), direction);
        }
        let View { active, sealed, tables, .. } = &*self.view;
        let heat = match lower {
            Bound::Included(key) | Bound::Excluded(key) => self.view.heat(keyspace, key),
            Bound::Unbounded => Heat::Warm,
        };
        let memtables =
            [(active, self.batch)].into_iter().chain(sealed.iter().map(|it| (it, NEWEST)));
        let sources = memtables
            .map(|(memtable, batch)| memtable_source(memtable, keyspace, bounds, direction, batch))
            .chain(tables.of(keyspace).sources(bounds, direction, heat));
        Merged::new(sources, direction)
    }

    /// Returns a range around `key` in which this snapshot has no item, if one is known.
    pub(super) fn empty_range_around(&self, key: &[u8]) -> Option<Range<Bytes>> {
        self.view.active.empty_range_around(key, self.batch, self.view.generation)
    }

    /// Reports a range in which this snapshot has no item.
    pub(super) fn add_empty_range(&self, range: Range<Bytes>) {
        if self.view.generation != NARROWED {
            self.view.active.add_empty_range(range, self.view.generation);
        }
    }
}

impl EngineSnapshot for Snapshot {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.view.get(keyspace, key, self.batch)
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        direction: Direction,
    ) -> ScanIterator<'_> {
        self.rows(keyspace, lower, upper, direction)
    }

    fn walk_items(
        &self,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        direction: Direction,
    ) -> Steps<'_> {
        let bounds = (lower.map(Bytes::copy_from_slice), upper.map(Bytes::copy_from_slice));
        Box::new(Walk::new(self, bounds, direction))
    }

    fn narrow_items(&mut self, ranges: &[KeyBounds<'_>]) {
        let view = Arc::make_mut(&mut self.view);
        let items = view.tables.of_mut(Keyspace::Items);
        *items = Arc::new(items.overlapping(ranges));
        view.old_tables.lock().push(Arc::clone(items));
        view.is_cold = Some(Arc::new(|_| true));
        view.generation = NARROWED;
    }
}

/// Merges sources, of which the earlier ones are newer. It ends with the first error, because older rows would show otherwise.
pub(super) struct Merged {
    /// Each source that has not ended, and its next row if that has been read.
    sources: Vec<(Source, Option<Row>)>,
    direction: Direction,
    hidden_bytes: usize,
}

impl Merged {
    fn new(sources: impl Iterator<Item = Source>, direction: Direction) -> Self {
        Self { sources: sources.map(|source| (source, None)).collect(), direction, hidden_bytes: 0 }
    }

    /// Returns the size of the older values that the last row has hidden.
    pub(super) fn hidden_bytes(&self) -> usize {
        self.hidden_bytes
    }

    /// Returns the next row that is no tombstone.
    fn next_value(&mut self) -> Option<Result<(Bytes, Bytes), EngineError>> {
        let live = |row: Result<Row, _>| row.map(|(key, value)| Some((key, value?))).transpose();
        for _ in 0..INLINE_TOMBSTONES_MAX {
            if let Some(found) = live(self.next()?) {
                return Some(found);
            }
        }
        off_runtime(|| self.find_map(live))
    }

    fn read_heads(&mut self) -> Result<(), EngineError> {
        for (source, head) in self.sources.iter_mut().filter(|(_, head)| head.is_none()) {
            *head = source.next().transpose()?;
        }
        self.sources.retain(|(_, head)| head.is_some());
        Ok(())
    }
}

impl Iterator for Merged {
    type Item = Result<Row, EngineError>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Err(error) = self.read_heads() {
            self.sources.clear();
            return Some(Err(error));
        }
        let keys = self
            .sources
            .iter()
            .enumerate()
            .filter_map(|(at, (_, head))| Some((at, &head.as_ref()?.0)));
        // Of equal keys, `min_by` returns the first.
        let (first, _) = match self.direction {
            Direction::Forward => keys.min_by(|one, other| one.1.cmp(other.1)),
            Direction::Backward => keys.min_by(|one, other| other.1.cmp(one.1)),
        }?;
        let mut heads = self.sources.iter_mut().skip(first).map(|(_, head)| head);
        let row = heads.next()?.take()?;
        let hidden = heads.filter_map(|head| head.take_if(|(key, _)| *key == row.0)?.1);
        self.hidden_bytes = hidden.map(|value| value.len()).sum();
        Some(Ok(row))
    }
}
