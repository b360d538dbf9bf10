//! The segments of a node, within a memory limit.
//!
//! A search reads all its segments each time. If they do not fit, evicting the oldest would make every search load every segment.
//! So only idle segments are evicted, and a search reads from disk what does not fit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use stator_catalog::PartitionId;
use stator_catalog::message::Route;
use stator_engine::Watch;
use tokio::time::Instant;

use crate::VectorMetrics;
use crate::segment::Segment;

const IDLE_AFTER: Duration = Duration::from_secs(60);
/// Every write to the engine is compared with the range of each segment.
const SEGMENTS_MAX: usize = 512;

/// A partition, and the first key of the searched range in it.
pub(crate) type SegmentId = (PartitionId, Vec<u8>);

pub(crate) struct Cache {
    bytes_max: usize,
    held: Mutex<BTreeMap<SegmentId, Held>>,
    pub(crate) metrics: VectorMetrics,
}

/// A segment, and the writes that it has yet to take over.
pub(crate) struct Watched {
    pub(crate) segment: RwLock<Segment>,
    pub(crate) watch: Watch,
}

struct Held {
    watched: Arc<Watched>,
    table: String,
    route: Route,
    bytes: usize,
    used_at: Instant,
}

impl Cache {
    pub(crate) fn new(bytes_max: usize, metrics: VectorMetrics) -> Self {
        Self { bytes_max, held: Mutex::default(), metrics }
    }

    pub(crate) fn get(&self, id: &SegmentId) -> Option<Arc<Watched>> {
        self.held.lock().get_mut(id).map(|held| {
            held.used_at = Instant::now();
            Arc::clone(&held.watched)
        })
    }

    /// Adds an empty segment. Returns the one that the cache has now, which may be that of a concurrent search.
    pub(crate) fn insert(
        &self,
        id: &SegmentId,
        table: &str,
        route: Route,
        new: Watched,
    ) -> Arc<Watched> {
        let held = Held {
            watched: Arc::new(new),
            table: table.to_owned(),
            route,
            bytes: 0,
            used_at: Instant::now(),
        };
        Arc::clone(&self.held.lock().entry(id.clone()).or_insert(held).watched)
    }

    /// Records the size of a segment, and evicts idle ones for it. Returns how many bytes it may have.
    pub(crate) fn allowance(&self, id: &SegmentId, bytes: usize) -> usize {
        let mut all = self.held.lock();
        if let Some(held) = all.get_mut(id) {
            held.bytes = bytes;
        }
        let mut evicted = Vec::new();
        let allowed = loop {
            let others = || all.iter().filter(|(other, _)| *other != id);
            let allowed = match others().count() {
                SEGMENTS_MAX.. => 0,
                _ => self.bytes_max.saturating_sub(others().map(|(_, held)| held.bytes).sum()),
            };
            match others().min_by_key(|(_, held)| held.used_at) {
                Some((oldest, held))
                    if allowed <= bytes && held.used_at.elapsed() >= IDLE_AFTER =>
                {
                    let oldest = oldest.clone();
                    evicted.push(all.remove(&oldest));
                }
                _ => break allowed,
            }
        };
        self.report(&all);
        // Freeing a large segment takes milliseconds.
        drop(all);
        allowed
    }

    /// Keeps the segments whose table name and partition `stays` accepts.
    pub(crate) fn retain(&self, stays: impl Fn(&str, Route) -> bool) {
        let mut all = self.held.lock();
        all.retain(|_, held| stays(&held.table, held.route));
        self.report(&all);
    }

    fn report(&self, all: &BTreeMap<SegmentId, Held>) {
        let bytes: usize = all.values().map(|held| held.bytes).sum();
        self.metrics.cache_bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }
}
