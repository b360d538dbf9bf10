//! Size and traffic of the partitions of this node, as far as it has seen them. The leader of each group reports them.

pub mod samples;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use stator_catalog::message::reshape::Measure;
use stator_core::options::PartitionLimits;
use stator_model::limits::{PARTITION_READ_UNITS_MAX, PARTITION_WRITE_UNITS_MAX};
use stator_replication::{GroupId, PartitionId};
use tokio::time::Instant;

use self::samples::Samples;

/// A write counts as so many reads, as in DynamoDB's limits of a partition.
pub(crate) const WRITE_WEIGHT: u64 = (PARTITION_READ_UNITS_MAX / PARTITION_WRITE_UNITS_MAX) as u64;

/// The limit of [`Measure::heat`].
pub fn heat_limit(limits: &PartitionLimits) -> u64 {
    limits.writes * WRITE_WEIGHT
}

/// Pause between two looks at the partitions.
pub fn look_period(limits: &PartitionLimits) -> Duration {
    (limits.window / 4).min(Duration::from_secs(10))
}

/// The size and traffic of each partition, as far as this node has seen them.
#[derive(Debug)]
pub struct Traffic {
    limits: PartitionLimits,
    /// A lock for each of several maps, because every request comes here.
    partitions: [Mutex<BTreeMap<PartitionId, PartitionTraffic>>; 16],
    /// The term in which this node leads each group, and when it was first asked in it.
    led: Mutex<BTreeMap<GroupId, (u64, Instant)>>,
}

/// The last count of one partition, and its requests in the last two windows.
#[derive(Debug)]
struct PartitionTraffic {
    counted: Option<Counted>,
    /// Since that count began.
    written_bytes: u64,
    window: Window,
    /// The window before, and its length.
    last: Option<(Window, Duration)>,
}

/// The requests to a partition in one period. A read weighs 1, and a write [`WRITE_WEIGHT`].
#[derive(Debug)]
struct Window {
    began: Instant,
    weight: u64,
    samples: Samples,
}

/// The result of counting a partition.
#[derive(Debug, Clone)]
pub struct Counted {
    /// The size of all items, or of all entries of an index.
    pub size_bytes: u64,
    /// The number of items, or of entries of an index.
    pub items: u64,
    /// A position that divides the partition by size. `None` if no position divides it well.
    pub cut: Option<Bytes>,
}

impl Traffic {
    pub(crate) fn new(limits: PartitionLimits) -> Self {
        Self { limits, partitions: Default::default(), led: Mutex::default() }
    }

    /// Notes a read of an item, or of a page that begins at `key`.
    pub fn read(&self, partition: PartitionId, key: &[u8]) {
        self.with(partition, |load| load.window.add(key, 1));
    }

    /// Notes a write of `size_bytes` to the item under `key`.
    pub fn wrote(&self, partition: PartitionId, key: &[u8], size_bytes: usize) {
        self.with(partition, |load| {
            load.window.add(key, WRITE_WEIGHT);
            load.written_bytes += size_bytes as u64;
        });
    }

    /// Notes that a count of the partition begins. Only later writes make the next count due.
    pub fn begins_counting(&self, partition: PartitionId) {
        self.with(partition, |load| load.written_bytes = 0);
    }

    /// Stores the result of a count, in place of the previous one.
    pub fn counted(&self, partition: PartitionId, counted: Counted) {
        self.with(partition, |load| load.counted = Some(counted));
    }

    /// Whether the last count says too little. `is_new` for a partition that the count at the start of the node may have missed.
    ///
    /// A count reads the whole partition, so it waits for writes in proportion: each written byte causes eight read ones at most.
    pub fn needs_count(&self, partition: PartitionId, is_new: bool) -> bool {
        let held = self.shard(partition).lock();
        let Some(load) = held.get(&partition) else { return is_new };
        let (written, limit) = (load.written_bytes, self.limits.size_bytes);
        let Some(Counted { size_bytes, .. }) = load.counted else {
            return is_new || written >= limit / 16;
        };
        let may_be_too_large = size_bytes.saturating_add(written) > limit;
        written >= (size_bytes / if may_be_too_large { 8 } else { 2 }).max(limit / 16)
    }

    /// Whether this node has led a group for a whole window. As a follower it has seen only a part of the requests.
    pub fn knows_heat(&self, group: GroupId, term: u64) -> bool {
        let mut led = self.led.lock();
        let since = led.entry(group).or_insert_with(|| (term, Instant::now()));
        if since.0 != term {
            *since = (term, Instant::now());
        }
        since.1.elapsed() >= self.limits.window
    }

    /// Returns the partition's size, heat and possible cuts. `None` if nothing is known. See [`Samples::cut`] for `within_key`.
    pub fn measure(&self, partition: PartitionId, within_key: bool) -> Option<Measure> {
        let mut held = self.shard(partition).lock();
        let load = held.get_mut(&partition)?;
        load.turn(&self.limits, Instant::now());
        let heat = load.last.as_ref().map(|(window, length)| {
            let heat = u128::from(window.weight) * 1_000 / length.as_millis().max(1);
            u64::try_from(heat).unwrap_or(u64::MAX)
        });
        let hot = load.last.as_ref().filter(|_| heat > Some(heat_limit(&self.limits)));
        Some(Measure {
            size_bytes: load.counted.as_ref().map(|counted| counted.size_bytes),
            items: load.counted.as_ref().map(|counted| counted.items),
            heat,
            cut_by_size: load.counted.as_ref().and_then(|counted| counted.cut.clone()),
            cut_by_heat: hot.and_then(|(window, _)| window.samples.lasting_cut(within_key)),
        })
    }

    /// Forgets the partitions for which `is_kept` returns false.
    pub fn retain(&self, is_kept: impl Fn(PartitionId) -> bool) {
        for shard in &self.partitions {
            shard.lock().retain(|partition, _| is_kept(*partition));
        }
    }

    fn with(&self, partition: PartitionId, change: impl FnOnce(&mut PartitionTraffic)) {
        let now = Instant::now();
        let mut held = self.shard(partition).lock();
        let load = held.entry(partition).or_insert_with(|| PartitionTraffic {
            counted: None,
            written_bytes: 0,
            window: Window::new(&self.limits, now),
            last: None,
        });
        load.turn(&self.limits, now);
        change(load);
    }

    #[expect(clippy::indexing_slicing, reason = "the remainder is below the length")]
    fn shard(&self, partition: PartitionId) -> &Mutex<BTreeMap<PartitionId, PartitionTraffic>> {
        &self.partitions[usize::from(partition.0.to_le_bytes()[0]) % self.partitions.len()]
    }
}

impl PartitionTraffic {
    /// Begins a new window if the current one has reached its length.
    fn turn(&mut self, limits: &PartitionLimits, now: Instant) {
        let length = now.saturating_duration_since(self.window.began);
        if length >= limits.window {
            let ended = std::mem::replace(&mut self.window, Window::new(limits, now));
            self.last = Some((ended, length));
        }
    }
}

impl Window {
    fn new(limits: &PartitionLimits, began: Instant) -> Self {
        let expected = heat_limit(limits).saturating_mul(limits.window.as_secs());
        Self { began, weight: 0, samples: Samples::expecting(expected) }
    }

    fn add(&mut self, key: &[u8], weight: u64) {
        self.weight += weight;
        self.samples.add(key, weight);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: PartitionLimits =
        PartitionLimits { size_bytes: 1_600, writes: 10, window: Duration::from_secs(10) };

    fn key(number: u64) -> Vec<u8> {
        [1, xxhash_rust::xxh3::xxh3_64(&number.to_be_bytes())].map(u64::to_be_bytes).concat()
    }

    #[tokio::test(start_paused = true)]
    async fn heat_is_that_of_the_last_whole_window() {
        let loads = Traffic::new(LIMITS);
        (0..200).for_each(|number| loads.wrote(PartitionId(7), &key(number), 0));
        (0..100).for_each(|number| loads.read(PartitionId(7), &key(number)));
        assert_eq!(loads.measure(PartitionId(7), true).unwrap().heat, None);
        tokio::time::sleep(LIMITS.window).await;
        let hot = loads.measure(PartitionId(7), true).unwrap();
        assert_eq!((hot.heat, hot.cut_by_heat.is_some()), (Some(70), true));
        tokio::time::sleep(LIMITS.window).await;
        let cold = loads.measure(PartitionId(7), true).unwrap();
        assert_eq!((cold.heat, cold.cut_by_heat), (Some(0), None));
    }

    #[tokio::test]
    async fn a_partition_is_counted_again_sooner_when_it_may_be_too_large() {
        let needs_count = |size_bytes, written| {
            let loads = Traffic::new(LIMITS);
            loads.counted(PartitionId(7), Counted { size_bytes, items: 1, cut: None });
            loads.wrote(PartitionId(7), &key(0), written);
            loads.needs_count(PartitionId(7), false)
        };
        assert!(!needs_count(0, 99) && needs_count(0, 100));
        assert!(!needs_count(800, 399) && needs_count(800, 400));
        assert!(!needs_count(1_520, 189) && needs_count(1_520, 190));
    }
}
