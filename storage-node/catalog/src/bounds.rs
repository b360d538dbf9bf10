//! Which keys a partition has, and how two partitions follow from one. Pure.
//!
//! A *position* is a key without its storage id: the hash, the partition key and the sort key. Most partitions begin and end
//! between two hashes. Only those that share a partition key with a neighbour have [`Cuts`].

use std::ops::Bound;

use bytes::Bytes;
use stator_table::keys::{KeyRange, StorageId, hash_of, hash_range};

use super::rows::{Cuts, PartitionRow, ReshapeRow};

/// Length of a position that is only a hash.
const HASH_LEN: usize = 8;

impl PartitionRow {
    /// Returns the partition's keys in the table or index `storage`, as they lie in the engine.
    #[must_use]
    pub fn stored_range(&self, storage: StorageId) -> KeyRange {
        self.range(storage.in_epoch(self.epoch.0))
    }

    /// Returns the partition's keys under the prefix `storage`, ignoring its epoch.
    #[must_use]
    pub fn range(&self, storage: StorageId) -> KeyRange {
        let (lower, upper) = hash_range(storage, self.first_hash, self.last_hash);
        let key = |position: &Bytes| [&storage.0.to_be_bytes()[..], position].concat();
        (
            self.cuts.from.as_ref().map(key).map_or(lower, Bound::Included),
            self.cuts.before.as_ref().map(key).map_or(upper, Bound::Excluded),
        )
    }

    /// The parts before `position` and from there on, with the partition's id. `None` if one would have no keys.
    #[must_use]
    pub fn split_at(&self, position: &Bytes) -> Option<[Self; 2]> {
        let hash = hash_of(position)?;
        let first = self.first_hash.to_be_bytes();
        let first = self.cuts.from.as_deref().unwrap_or(&first);
        if **position <= *first || self.ends_before(position) {
            return None;
        }
        let cut = (position.len() > HASH_LEN).then(|| position.clone());
        let last_hash = if cut.is_some() { hash } else { hash - 1 };
        let low = Cuts { from: self.cuts.from.clone(), before: cut.clone() };
        let high = Cuts { from: cut, before: self.cuts.before.clone() };
        Some([
            Self { last_hash, cuts: low, ..*self },
            Self { first_hash: hash, cuts: high, ..*self },
        ])
    }

    /// The position in the middle of its hashes. `None` if it has only one.
    #[must_use]
    pub fn middle(&self) -> Option<Bytes> {
        let middle = self.first_hash + (self.last_hash - self.first_hash).div_ceil(2);
        (middle > self.first_hash).then(|| Bytes::copy_from_slice(&middle.to_be_bytes()))
    }

    /// This partition with the keys of the one that follows it.
    #[must_use]
    pub fn joined(&self, next: &Self) -> Self {
        let cuts = Cuts { from: self.cuts.from.clone(), before: next.cuts.before.clone() };
        Self { last_hash: next.last_hash, cuts, ..*self }
    }

    /// The first position of the next partition. `None` for the last one.
    #[must_use]
    pub fn end(&self) -> Option<Bytes> {
        self.interval()?.end
    }

    fn ends_before(&self, position: &[u8]) -> bool {
        hash_of(position).is_some_and(|hash| self.last_hash < hash)
            || self.cuts.before.as_deref().is_some_and(|before| before <= position)
    }

    /// Returns the partition's positions. `None` if it has no keys, or if a cut contradicts its hashes.
    fn interval(&self) -> Option<Interval> {
        let position = |hash: u64| Bytes::copy_from_slice(&hash.to_be_bytes());
        let Cuts { from, before } = self.cuts.clone();
        let cuts_fit = from.as_deref().is_none_or(|cut| hash_of(cut) == Some(self.first_hash))
            && before.as_deref().is_none_or(|cut| hash_of(cut) == Some(self.last_hash));
        let start = from.unwrap_or_else(|| position(self.first_hash));
        let end = before.or_else(|| self.last_hash.checked_add(1).map(position));
        let has_keys = end.as_ref().is_none_or(|end| start < *end);
        (cuts_fit && has_keys).then_some(Interval { start, end })
    }
}

/// A half-open interval of positions.
#[derive(PartialEq, Eq)]
struct Interval {
    start: Bytes,
    /// `None` for the end of the key space.
    end: Option<Bytes>,
}

/// Returns the positions that the partitions cover. `None` unless they are well-formed and adjacent, without gap or overlap.
fn interval_of(partitions: &[PartitionRow]) -> Option<Interval> {
    let (first, rest) = partitions.split_first()?;
    let mut all = first.interval()?;
    for partition in rest {
        let next = partition.interval()?;
        if all.end.as_ref() != Some(&next.start) {
            return None;
        }
        all.end = next.end;
    }
    Some(all)
}

impl ReshapeRow {
    /// Whether the successors have each key of the sources exactly once, and no other key.
    pub fn covers_sources(&self) -> bool {
        let sources = interval_of(&self.sources);
        sources.is_some() && sources == interval_of(&self.successors)
    }

    /// Returns the plan after asserting that its successors cover its sources. `None` if the sources are malformed or not adjacent.
    ///
    /// Call it only for successors that this process has just computed.
    pub fn checked_plan(self) -> Option<Self> {
        if interval_of(&self.sources).is_none() {
            tracing::error!(
                storage_id = self.storage_id.0,
                "refused to reshape partitions whose key ranges are malformed or not adjacent"
            );
            return None;
        }
        // The sources are one interval, and a move or `joined` keeps both its ends. So does `split_at`, which refuses a
        // position that is not strictly inside.
        assert!(self.covers_sources(), "successors must cover their sources exactly");
        Some(self)
    }
}

/// The partition that holds `position`. `partitions` ascend.
pub fn holder_of<'a>(partitions: &'a [PartitionRow], position: &[u8]) -> Option<&'a PartitionRow> {
    let hash = hash_of(position)?;
    let at = partitions.partition_point(|partition| partition.ends_before(position));
    partitions.get(at).filter(|partition| partition.first_hash <= hash)
}

/// The partitions that have some hash from `first` to `last`. `partitions` ascend.
pub fn holders_of(partitions: &[PartitionRow], (first, last): (u64, u64)) -> &[PartitionRow] {
    let from = partitions.partition_point(|partition| partition.last_hash < first);
    let before = partitions.partition_point(|partition| partition.first_hash <= last);
    partitions.get(from..before).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::ops::RangeBounds as _;

    use proptest::prelude::*;
    use stator_replication::{Epoch, GroupId, PartitionId};

    use super::*;
    use crate::rows::{HeritageRow, StepRow};

    fn whole() -> PartitionRow {
        let (first_hash, last_hash, cuts) = (0, u64::MAX, Cuts::default());
        PartitionRow {
            partition_id: PartitionId(1),
            first_hash,
            last_hash,
            group_id: GroupId(1),
            epoch: Epoch(1),
            cuts,
        }
    }

    fn part(first_hash: u64, last_hash: u64) -> PartitionRow {
        PartitionRow { first_hash, last_hash, ..whole() }
    }

    fn reshape(sources: Vec<PartitionRow>, successors: Vec<PartitionRow>) -> ReshapeRow {
        let (step, heritage) = (StepRow::Preparing, HeritageRow::default());
        ReshapeRow { storage_id: StorageId(1), sources, successors, step, heritage }
    }

    /// Few hashes and short keys, so that positions often meet.
    fn position() -> impl Strategy<Value = Bytes> {
        let hash = prop_oneof![0..4_u64, Just(u64::MAX)];
        let rest = proptest::collection::vec(0..3_u8, 0..3);
        (hash, rest).prop_map(|(hash, rest)| [&hash.to_be_bytes()[..], &rest].concat().into())
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn after_any_splits_each_key_has_one_partition_and_merges_undo_them(
            cuts in proptest::collection::vec(position(), 0..12),
            keys in proptest::collection::vec(position(), 20),
        ) {
            let mut all = vec![whole()];
            for cut in &cuts {
                let split = |row: PartitionRow| row.split_at(cut).map_or_else(|| vec![row], Vec::from);
                let before = all.len();
                all = all.into_iter().flat_map(split).collect();
                prop_assert!(all.len() <= before + 1);
                prop_assert!(reshape(vec![whole()], all.clone()).covers_sources());
            }
            for position in &keys {
                let key = [&7_u64.to_be_bytes()[..], position].concat();
                let has = |row: &&PartitionRow| row.range(StorageId(7)).contains(&key);
                let having: Vec<_> = all.iter().filter(has).collect();
                prop_assert_eq!(&having, &[holder_of(&all, position).unwrap()]);
                let hash = hash_of(position).unwrap();
                prop_assert!(holders_of(&all, (hash, hash)).contains(having[0]));
            }
            prop_assert_eq!(all.into_iter().reduce(|low, high| low.joined(&high)), Some(whole()));
        }
    }

    #[test]
    fn the_middle_halves_the_hashes() {
        let [low, high] = whole().split_at(&whole().middle().unwrap()).unwrap();
        assert_eq!((low.last_hash, high.first_hash), (u64::MAX / 2, 1 << 63));
        assert_eq!(PartitionRow { last_hash: 0, ..whole() }.middle(), None);
    }

    #[test]
    fn a_gap_an_overlap_or_another_end_is_no_cover() {
        let covers = |high| reshape(vec![part(0, 9)], vec![part(0, 4), high]).covers_sources();
        assert!(covers(part(5, 9)));
        for high in [part(6, 9), part(4, 9), part(5, 8), part(5, 10)] {
            assert!(!covers(high));
        }
    }

    #[test]
    fn a_plan_with_malformed_sources_is_refused() {
        let cuts = Cuts { from: Some(Bytes::from_static(b"short")), before: None };
        let badly_cut = vec![PartitionRow { cuts, ..whole() }];
        for sources in [Vec::new(), vec![part(9, 0)], vec![part(0, 3), part(5, 9)], badly_cut] {
            assert_eq!(reshape(sources, vec![part(0, 9)]).checked_plan(), None);
        }
    }

    #[test]
    #[should_panic(expected = "successors must cover their sources exactly")]
    fn a_plan_that_loses_keys_panics() {
        let _plan = reshape(vec![part(0, 9)], vec![part(0, 8)]).checked_plan();
    }
}
