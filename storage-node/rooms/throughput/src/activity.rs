//! Counts how each table and index is used on this node, for [`crate::advice`] (ADR 0101).
//!
//! The counts are in memory, for the present period and the one before. So a pattern that has ended leaves the advice within a day.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use stator_catalog::message::figures::{ActivityCounts, HotWindow};
use stator_model::error::Usage;
use stator_model::value::{Item, item_size_bytes};
use stator_table::keys::{StorageId, hash_of, position_of_key, storage_id_of};
use tokio::time::Instant;

use super::hot_keys::Images;
use super::traffic::WRITE_WEIGHT;

pub(crate) const PERIOD: Duration = Duration::from_hours(12);
/// The time over which one partition key's share of the load is judged.
pub(crate) const WINDOW: Duration = Duration::from_secs(10);
/// The weight from which a key is hot: a tenth of DynamoDB's limit for a partition.
pub(crate) const HOT_WEIGHT: u64 = 300 * WINDOW.as_secs();
/// The write units from which an item is wide.
pub(crate) const WIDE_UNITS: f64 = 8.0;
/// One in so many rewrites of wide items is compared with the old item. It is a prime, so that it meets each step of a cycle.
const COMPARED_EVERY: u64 = 31;
/// A change is small if it is at most one in so many bytes of its item.
pub(crate) const SMALL_PART: usize = 10;

/// This node's counts.
pub struct Activity {
    began: Instant,
    /// A lock for each of several maps, because every request comes here.
    storages: [Mutex<BTreeMap<StorageId, Counted>>; 16],
}

/// The counts of one table or index.
#[derive(Default)]
struct Counted {
    /// The number of the period of `current`.
    period: u64,
    current: ActivityCounts,
    before: ActivityCounts,
    vote: Vote,
}

/// Boyer and Moore's majority vote over the partition keys of one window. `lead` is a lower bound of the candidate's weight.
#[derive(Default)]
struct Vote {
    window: u64,
    /// The hash of the partition key.
    candidate: u64,
    lead: u64,
    all: u64,
    /// A key of the candidate. It is copied only when the lead makes it hot.
    key: Option<Bytes>,
}

impl Activity {
    pub(crate) fn new() -> Self {
        Self { began: Instant::now(), storages: Default::default() }
    }

    /// Counts a request for the item, or for the partition key, of a table's `engine_key`.
    pub fn requested(&self, engine_key: &[u8], usage: Usage) {
        let ids = storage_id_of(engine_key).zip(hash_of(position_of_key(engine_key)));
        let Some((storage_id, hash)) = ids else { return };
        let weight = if usage == Usage::Write { WRITE_WEIGHT } else { 1 };
        self.with(storage_id, |counted| counted.vote.add(hash, engine_key, weight));
    }

    /// Counts the units of a read or a write.
    pub fn consumed(&self, storage_id: StorageId, usage: Usage, units: f64) {
        self.with(storage_id, |Counted { current, .. }| {
            let (requests, sum) = match usage {
                Usage::Read => (&mut current.reads, &mut current.read_units),
                Usage::Write => (&mut current.writes, &mut current.write_units),
            };
            *requests += 1;
            *sum += units;
        });
    }

    pub(crate) fn throttled(&self, storage_id: StorageId) {
        self.with(storage_id, |counted| counted.current.throttled += 1);
    }

    /// Counts a page with a filter, which has read `scanned` items and returned `passed`.
    pub fn filtered(&self, storage_id: StorageId, scanned: u32, passed: u32) {
        self.with(storage_id, |Counted { current, .. }| {
            current.filtered += u64::from(scanned);
            current.passed += u64::from(passed);
        });
    }

    /// Counts a write of `units` that replaces a wide item. Other writes cost one comparison of numbers.
    pub fn rewrote(&self, storage_id: StorageId, images: Images<'_>, units: f64) {
        let (Some(old), Some(new)) = images else { return };
        if units < WIDE_UNITS {
            return;
        }
        let rewrites = self.with(storage_id, |Counted { current, .. }| {
            current.wide_rewrites += 1;
            current.wide_rewrites
        });
        if rewrites.is_multiple_of(COMPARED_EVERY)
            && let Ok(old) = old.item()
        {
            let is_small = is_small_change(&old, new);
            self.with(storage_id, |Counted { current, .. }| {
                current.compared += 1;
                current.small_changes += u64::from(is_small);
            });
        }
    }

    /// Returns for how many seconds this node has counted, and the counts of each of `storage_ids`.
    pub fn counted(&self, storage_ids: &[StorageId]) -> (u64, Vec<ActivityCounts>) {
        let age = self.began.elapsed();
        let counts = |storage_id: &StorageId| {
            let mut storages = self.shard(*storage_id).lock();
            let Some(counted) = storages.get_mut(storage_id) else {
                return ActivityCounts::default();
            };
            counted.advance(age);
            let running =
                ActivityCounts { hot_key: counted.vote.hot(), ..ActivityCounts::default() };
            let mut sum = counted.before.clone();
            add(&mut sum, &counted.current);
            add(&mut sum, &running);
            sum
        };
        let seconds = age.as_secs().min(PERIOD.as_secs() + age.as_secs() % PERIOD.as_secs());
        (seconds, storage_ids.iter().map(counts).collect())
    }

    /// Drops the counts that are too old to be reported, such as those of deleted tables.
    pub(crate) fn expire(&self) {
        let period = self.began.elapsed().as_secs() / PERIOD.as_secs();
        for storages in &self.storages {
            storages.lock().retain(|_, counted| counted.period + 1 >= period);
        }
    }

    fn with<T>(&self, storage_id: StorageId, change: impl FnOnce(&mut Counted) -> T) -> T {
        let mut storages = self.shard(storage_id).lock();
        let counted = storages.entry(storage_id).or_default();
        counted.advance(self.began.elapsed());
        change(counted)
    }

    #[expect(clippy::indexing_slicing, reason = "the remainder is below the length")]
    fn shard(&self, storage_id: StorageId) -> &Mutex<BTreeMap<StorageId, Counted>> {
        &self.storages[usize::from(storage_id.0.to_le_bytes()[0]) % self.storages.len()]
    }
}

impl Counted {
    /// Ends the window and the period that are over when the node has the age `age`.
    fn advance(&mut self, age: Duration) {
        let window = age.as_secs() / WINDOW.as_secs();
        if window == self.vote.window {
            return;
        }
        let ended = std::mem::replace(&mut self.vote, Vote { window, ..Vote::default() });
        add(
            &mut self.current,
            &ActivityCounts { hot_key: ended.hot(), ..ActivityCounts::default() },
        );
        let period = age.as_secs() / PERIOD.as_secs();
        if period != self.period {
            let ended = std::mem::take(&mut self.current);
            self.before = if period == self.period + 1 { ended } else { ActivityCounts::default() };
            self.period = period;
        }
    }
}

impl Vote {
    fn add(&mut self, hash: u64, key: &[u8], weight: u64) {
        self.all += weight;
        if hash == self.candidate {
            self.lead += weight;
        } else if let Some(lead) = self.lead.checked_sub(weight) {
            self.lead = lead;
            return;
        } else {
            *self = Self { candidate: hash, lead: weight - self.lead, key: None, ..*self };
        }
        if self.lead >= HOT_WEIGHT && self.key.is_none() {
            self.key = Some(Bytes::copy_from_slice(key));
        }
    }

    fn hot(&self) -> Option<HotWindow> {
        let is_hot = self.lead >= HOT_WEIGHT && 2 * self.lead >= self.all;
        let key = self.key.clone().filter(|_| is_hot)?;
        Some(HotWindow { key, weight: self.lead, all: self.all })
    }
}

/// Adds the counts of another period or node. Of two hot keys, the hotter one stays.
pub(crate) fn add(sum: &mut ActivityCounts, more: &ActivityCounts) {
    sum.reads += more.reads;
    sum.read_units += more.read_units;
    sum.writes += more.writes;
    sum.write_units += more.write_units;
    sum.throttled += more.throttled;
    sum.filtered += more.filtered;
    sum.passed += more.passed;
    sum.wide_rewrites += more.wide_rewrites;
    sum.compared += more.compared;
    sum.small_changes += more.small_changes;
    let weight = |counts: &ActivityCounts| counts.hot_key.as_ref().map(|hot| hot.weight);
    if weight(more) > weight(sum) {
        sum.hot_key.clone_from(&more.hot_key);
    }
}

/// Whether the attributes that differ between two versions of an item are a small part of it.
fn is_small_change(old: &Item, new: &Item) -> bool {
    let kept = new.iter().filter(|(name, value)| old.get(*name) == Some(value));
    let kept: usize = kept.map(|(name, value)| name.len() + value.size_bytes()).sum();
    let size = item_size_bytes(old).max(item_size_bytes(new));
    size.saturating_sub(kept) * SMALL_PART <= size
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const TABLE: StorageId = StorageId(1);

    /// Returns the hot key after 2,000 writes, whose partition keys have the hashes that `hash` gives.
    fn hot_key(hash: impl Fn(u64) -> u64) -> Option<HotWindow> {
        let activity = Activity::new();
        for number in 0..2_000 {
            activity.requested(&stator_table::keys::hash_prefix(TABLE, hash(number)), Usage::Write);
        }
        activity.counted(&[TABLE]).1.remove(0).hot_key
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_key_with_most_of_a_high_load_is_hot() {
        let hot = hot_key(|number| if number % 10 == 0 { number } else { 7 }).unwrap();
        assert_eq!(hash_of(position_of_key(&hot.key)), Some(7));
        assert!(hot.weight <= 5_400 && hot.all == 6_000, "{hot:?}");
        assert_eq!(hot_key(|number| number % 3), None);
        // A bulk load that is sorted by its partition key.
        assert_eq!(hot_key(|number| number / 200), None);
    }

    #[tokio::test(start_paused = true)]
    async fn counts_last_for_one_to_two_periods_and_then_free_their_memory() {
        let activity = Activity::new();
        activity.consumed(TABLE, Usage::Read, 0.5);
        advance(PERIOD + WINDOW).await;
        activity.consumed(TABLE, Usage::Read, 0.5);
        let reads = || {
            let (seconds, counts) = activity.counted(&[TABLE]);
            (Duration::from_secs(seconds), counts[0].reads)
        };
        assert_eq!(reads(), (PERIOD + WINDOW, 2));
        advance(PERIOD).await;
        assert_eq!(reads(), (PERIOD + WINDOW, 1));
        advance(2 * PERIOD).await;
        activity.expire();
        assert!(activity.shard(TABLE).lock().is_empty());
    }
}
