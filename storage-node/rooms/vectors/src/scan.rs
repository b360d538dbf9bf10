//! One time slice of a search in one partition, on a blocking thread.
//!
//! A small range is scored exactly. A larger one gets a segment, which searches load as far as time and memory allow.
//! Only the first slice uses the codes. The others go on where the codes end, or scan the range if the codes cannot tell its entries apart.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use stator_catalog::message::vectors::{Hit, Searched};
use stator_catalog::message::{Refusal, Route};
use stator_engine::{Direction, Engine, Keyspace};
use stator_table::TableKey;
use stator_table::keys::{KeyRange, borrowed};
use tokio::time::Instant;

use crate::cache::{Cache, SegmentId, Watched};
use crate::search::{Point, Search};
use crate::segment::{Candidates, Loaded, Segment};

/// The entries between two checks of time and memory. A range with fewer needs no codes.
pub(crate) const STEP: usize = 256;
/// A segment that is further behind a search does not hold it up.
const CATCH_UP_STEPS: usize = 2;
/// A watch remembers keys of a quarter of its segment's size, within these limits. After more writes the segment is loaded again.
const WATCH_BYTES_MIN: usize = 16 << 10;
const WATCH_BYTES_MAX: usize = 1 << 20;

pub(crate) struct Scan {
    pub(crate) search: Arc<Search>,
    pub(crate) route: Route,
    pub(crate) range: KeyRange,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) key: TableKey,
    pub(crate) cache: Arc<Cache>,
    /// The end of the time slice.
    pub(crate) until: Instant,
}

/// What a time slice has achieved.
pub(crate) enum Slice {
    /// The answer for the router.
    Answer(Searched),
    /// The time slice ended while candidates were being scored. The router cannot resume there, so this replica continues.
    Paused(Scoring),
}

/// The exact scoring of the candidates that the codes have chosen.
pub(crate) struct Scoring {
    /// The remaining keys with the lower bounds of their costs, the lowest first.
    listed: std::vec::IntoIter<(f64, Box<[u8]>)>,
    /// The lowest bound of the entries that are not listed.
    unlisted: f64,
    /// Similar vectors have the same error, so one bound that is too high stands for many.
    excess: f64,
    best: Best,
    /// The keys that the codes cover.
    loaded: Loaded,
}

/// The best hits so far, best first.
pub(crate) struct Best {
    pub(crate) hits: Vec<Hit>,
    count: usize,
}

/// How far a segment has got, compared with the search that loads it.
enum Load {
    /// It has been loaded up to here, and the search has scored those entries.
    Reached(Loaded),
    /// It already has the search's next entries.
    Ahead,
    /// It has no space, or is far behind.
    Stopped,
}

impl Scan {
    /// Searches the range. Earlier slices have covered the keys up to `after`.
    pub(crate) fn run(&self, after: Option<Bytes>) -> Result<Slice, Refusal> {
        let mut best = Best::new(self.search.top_k);
        let mut covered = after.map_or(Loaded::Nothing, Loaded::Until);
        let mut watched = self.cache.get(&self.id());
        if watched.is_none() {
            let sample = self.score_step(&mut covered, &mut best)?;
            watched = (covered != Loaded::All).then(|| self.new_segment(&sample)).flatten();
        }
        if let Some(watched) = watched.as_ref().filter(|_| covered == Loaded::Nothing) {
            let segment = self.current(watched)?;
            let Candidates { listed, unlisted } = segment.candidates(&self.search);
            let listed = Vec::from_iter(listed.into_iter().map(|(lower, key)| (lower, key.into())));
            let (listed, loaded) = (listed.into_iter(), segment.loaded.clone());
            drop(segment);
            return self.score_candidates(Scoring { listed, unlisted, excess: 0.0, best, loaded });
        }
        self.scan_beyond(covered, watched, best).map(Slice::Answer)
    }

    /// Scores candidates exactly, until no other one can be among the best. Then it scans what the codes do not cover, or the whole
    /// range if they leave too many candidates.
    pub(crate) fn score_candidates(&self, mut scoring: Scoring) -> Result<Slice, Refusal> {
        let mut scored = 0_usize;
        let next_bound = loop {
            let Some((lower, key)) = scoring.listed.next() else { break scoring.unlisted };
            if lower - scoring.excess >= scoring.best.limit() {
                break lower;
            }
            if let Some(cost) = self.read(&key)?.and_then(|point| self.search.cost(&point)) {
                scoring.excess = scoring.excess.max(2.0 * (lower - cost));
                scoring.best.add(cost, &key);
            }
            scored += 1;
            if scored.is_multiple_of(STEP) && Instant::now() >= self.until {
                return Ok(Slice::Paused(scoring));
            }
        };
        let Scoring { excess, best, loaded, .. } = scoring;
        let covered = if next_bound - excess >= best.limit() {
            loaded
        } else {
            self.cache.metrics.exact_scans.inc();
            Loaded::Nothing
        };
        self.scan_beyond(covered, self.cache.get(&self.id()), best).map(Slice::Answer)
    }

    /// Scores the entries after `covered` for the rest of the time slice, and loads them into the segment if it has space.
    fn scan_beyond(
        &self,
        mut covered: Loaded,
        mut watched: Option<Arc<Watched>>,
        mut best: Best,
    ) -> Result<Searched, Refusal> {
        while covered != Loaded::All {
            if let Some(loading) = &watched {
                match self.load_beyond(&covered, loading, &mut best)? {
                    Load::Reached(loaded) => covered = loaded,
                    Load::Ahead => drop(self.score_step(&mut covered, &mut best)?),
                    Load::Stopped => {
                        watched = None;
                        continue;
                    }
                }
            } else {
                self.score_step(&mut covered, &mut best)?;
            }
            if Instant::now() >= self.until
                && let Loaded::Until(last) = covered
            {
                return Ok(Searched { hits: best.hits, resume_after: Some(last) });
            }
        }
        Ok(Searched { hits: best.hits, resume_after: None })
    }

    fn id(&self) -> SegmentId {
        match &self.range.0 {
            Bound::Included(key) | Bound::Excluded(key) => (self.route.partition_id, key.clone()),
            Bound::Unbounded => (self.route.partition_id, Vec::new()),
        }
    }

    fn new_segment(&self, sample: &[(Bytes, Point)]) -> Option<Arc<Watched>> {
        if !self.has_capacity_beyond(0) {
            return None;
        }
        let watch = self.engine.watches()?.watch(borrowed(&self.range), WATCH_BYTES_MIN);
        let watched = Watched { segment: RwLock::new(Segment::new(&self.search, sample)), watch };
        Some(self.cache.insert(&self.id(), &self.search.table.row.name, self.route, watched))
    }

    fn has_capacity_beyond(&self, bytes: usize) -> bool {
        let has_capacity = self.cache.allowance(&self.id(), bytes) > bytes;
        self.cache.metrics.cache_full.inc_by((!has_capacity).into());
        has_capacity
    }

    /// Returns the segment with all writes so far.
    fn current<'a>(&self, watched: &'a Watched) -> Result<RwLockReadGuard<'a, Segment>, Refusal> {
        let segment = watched.segment.read();
        if watched.watch.is_quiet() {
            return Ok(segment);
        }
        drop(segment);
        let mut segment = watched.segment.write();
        self.follow_writes(&mut segment, watched)?;
        Ok(RwLockWriteGuard::downgrade(segment))
    }

    /// Loads the segment until it ends behind `covered`. It scores what it reads, so a search reads each entry once.
    fn load_beyond(
        &self,
        covered: &Loaded,
        watched: &Watched,
        best: &mut Best,
    ) -> Result<Load, Refusal> {
        if watched.segment.read().loaded > *covered {
            return Ok(Load::Ahead);
        }
        let mut segment = watched.segment.write();
        for _ in 0..CATCH_UP_STEPS {
            self.follow_writes(&mut segment, watched)?;
            if segment.loaded > *covered {
                return Ok(Load::Ahead);
            }
            if !self.has_capacity_beyond(segment.memory_bytes()) {
                break;
            }
            let mut loaded = segment.loaded.clone();
            let points = self.score_step(&mut loaded, best)?;
            if segment.loaded == Loaded::Nothing {
                *segment = Segment::new(&self.search, &points);
            }
            points.into_iter().for_each(|(key, point)| segment.set(&key, Some(point)));
            segment.loaded = loaded.clone();
            self.cache.allowance(&self.id(), segment.memory_bytes());
            if loaded > *covered {
                return Ok(Load::Reached(loaded));
            }
        }
        Ok(Load::Stopped)
    }

    fn follow_writes(&self, segment: &mut Segment, watched: &Watched) -> Result<(), Refusal> {
        let before = segment.memory_bytes();
        let Some(keys) = watched.watch.take((before / 4).clamp(WATCH_BYTES_MIN, WATCH_BYTES_MAX))
        else {
            *segment = Segment::new(&self.search, &[]);
            return Ok(());
        };
        for key in keys {
            if Loaded::Until(key.clone()) <= segment.loaded {
                // The watch has handed over keys that the segment would lack.
                let point =
                    self.read(&key).inspect_err(|_| *segment = Segment::new(&self.search, &[]))?;
                segment.set(&key, point);
            }
        }
        segment.shrink_to(self.cache.allowance(&self.id(), segment.memory_bytes()).max(before));
        Ok(())
    }

    fn score_step(
        &self,
        covered: &mut Loaded,
        best: &mut Best,
    ) -> Result<Vec<(Bytes, Point)>, Refusal> {
        let points = self.read_step(covered)?;
        for (key, point) in &points {
            if let Some(cost) = self.search.cost(point) {
                best.add(cost, key);
            }
        }
        Ok(points)
    }

    /// Reads the next [`STEP`] entries after `done`, and advances it.
    fn read_step(&self, done: &mut Loaded) -> Result<Vec<(Bytes, Point)>, Refusal> {
        let ((mut lower, upper), mut state) = (borrowed(&self.range), self.engine.snapshot());
        if let Loaded::Until(last) = &*done {
            lower = Bound::Excluded(last);
            // A long scan must not displace the block cache.
            state.narrow_items(&[(lower, upper)]);
        }
        let mut points = Vec::new();
        for row in state.scan(Keyspace::Items, lower, upper, Direction::Forward).take(STEP) {
            let (key, value) = row?;
            points.push((Bytes::copy_from_slice(&key), self.open(&key, value)?));
        }
        *done = points.get(STEP - 1).map_or(Loaded::All, |(last, _)| Loaded::Until(last.clone()));
        Ok(points)
    }

    fn read(&self, key: &[u8]) -> Result<Option<Point>, Refusal> {
        self.engine.get(Keyspace::Items, key)?.map(|value| self.open(key, value)).transpose()
    }

    fn open(&self, key: &[u8], value: Bytes) -> Result<Point, Refusal> {
        self.cache.metrics.entries_read.inc();
        Ok(self.search.point(&self.key.open_item(key, value)?)?)
    }
}

impl Best {
    pub(crate) fn new(count: usize) -> Self {
        Self { hits: Vec::new(), count }
    }

    /// Returns the cost that a further hit has to beat.
    fn limit(&self) -> f64 {
        self.hits.get(self.count - 1).map_or(f64::INFINITY, |hit| hit.cost)
    }

    /// Adds a hit, unless its key is there already. The key breaks ties, so the order of answers does not matter.
    pub(crate) fn add(&mut self, cost: f64, key: &[u8]) {
        if cost <= self.limit() && self.hits.iter().all(|hit| hit.key != key) {
            let at = self.hits.partition_point(|hit| (hit.cost, &*hit.key) < (cost, key));
            self.hits.insert(at, Hit { cost, key: Bytes::copy_from_slice(key) });
            self.hits.truncate(self.count);
        }
    }
}
