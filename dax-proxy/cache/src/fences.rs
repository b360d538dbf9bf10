//! The rules of invariant 6 as pure code: they decide what may be stored when a fill or a write ends.
//!
//! Events go in (a fill or a write of a key begins or ends), verdicts come out. [`super::item_cache`] carries a verdict
//! out under the same lock. The promise and the rules are in [`super`], and the comments below use the numbers of the
//! rules.

use std::collections::BTreeMap;

use stator_change_feed::Version;

use super::key::CacheKey;

/// The keys with a fill or a write in flight.
///
/// `F` is what a second reader of a key waits on until the fill in flight ends.
#[derive(Debug)]
pub struct Fences<F> {
    keys: BTreeMap<CacheKey, KeyState<F>>,
    /// The next number of an epoch or a fill; none is given twice.
    next: u64,
    #[cfg(test)]
    pub(super) planted_bug: Option<PlantedBug>,
}

/// A key with a fill or a write in flight.
#[derive(Debug)]
struct KeyState<F> {
    /// Changes whenever a write of the key begins or ends.
    epoch: u64,
    writes: u32,
    /// Whether two writes have overlapped since the last moment without a write in flight.
    overlapped: bool,
    /// The epoch that began when the last write without a version ended.
    unordered: u64,
    /// The greatest version among the writes that have ended, and the changes that the feed has reported.
    newest: Option<Version>,
    /// Fills in flight, with or without other readers. They keep this state, and so the epoch, alive.
    fills: u32,
    /// The one fill that readers may join.
    joinable: Option<JoinableFill<F>>,
}

#[derive(Debug)]
struct JoinableFill<F> {
    /// Number of the fill.
    number: u64,
    /// Generation of the key's table when the fill began.
    generation: u64,
    wait: F,
}

/// Who fetches the item after a miss. `F` lets a reader wait for another request's fill.
#[derive(Debug)]
pub enum FillBegin<F> {
    /// The caller fetches the item, and then calls [`Fences::end_fill`].
    Lead(FillFence),
    /// Another request fetches it.
    Join(F),
}

/// The state of the key when a fill began.
#[derive(Debug)]
#[must_use]
pub struct FillFence {
    number: u64,
    epoch: u64,
    /// Whether no write was in flight.
    clean: bool,
}

/// The moment at which a write began.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct WriteFence {
    epoch: u64,
}

/// How a write has ended, as far as the cache knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteEnd {
    /// The upstream has confirmed the write, perhaps with the version of the change.
    Acknowledged(Option<Version>),
    /// The upstream has refused it and surely written nothing.
    NotExecuted,
    /// Nobody knows.
    Unknown,
}

/// What the cache does with the key when a write has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteVerdict {
    /// Stores the item that was written.
    Store,
    /// Drops the entry.
    Drop,
    /// Leaves the entry, which is still right.
    Leave,
}

impl<F> KeyState<F> {
    /// Returns the verdict on a write that has just ended (rules 3 and 4), and notes the write for those still in flight.
    fn judge(&mut self, fence: WriteFence, end: WriteEnd) -> WriteVerdict {
        match end {
            WriteEnd::NotExecuted => WriteVerdict::Leave,
            WriteEnd::Acknowledged(version @ Some(_)) => {
                self.newest = self.newest.max(version);
                if self.unordered > fence.epoch {
                    WriteVerdict::Drop
                } else if version < self.newest {
                    // The later change has already replaced or dropped the entry.
                    WriteVerdict::Leave
                } else {
                    WriteVerdict::Store
                }
            }
            WriteEnd::Acknowledged(None) | WriteEnd::Unknown => {
                self.unordered = self.epoch;
                let is_alone = end != WriteEnd::Unknown && !self.overlapped;
                if is_alone { WriteVerdict::Store } else { WriteVerdict::Drop }
            }
        }
    }
}

impl<F> Default for Fences<F> {
    fn default() -> Self {
        Self {
            keys: BTreeMap::new(),
            next: 0,
            #[cfg(test)]
            planted_bug: None,
        }
    }
}

impl<F: Clone> Fences<F> {
    /// A reader has missed. It joins the fill in flight if it may. Else it begins one, which later readers join through
    /// `wait`.
    ///
    /// `generation` is that of the key's table. Dropping a whole table changes it, so that no reader joins an older
    /// fill.
    pub fn begin_fill(&mut self, key: &CacheKey, generation: u64, wait: F) -> FillBegin<F> {
        let number = self.number();
        let state = self.state(key);
        if let Some(joinable) = &state.joinable
            && joinable.generation == generation
        {
            return FillBegin::Join(joinable.wait.clone());
        }
        state.fills += 1;
        state.joinable = Some(JoinableFill { number, generation, wait });
        FillBegin::Lead(FillFence { number, epoch: state.epoch, clean: state.writes == 0 })
    }

    /// A fill has ended. Returns whether its answer may be stored (rule 1).
    pub fn end_fill(&mut self, key: &CacheKey, fence: FillFence) -> bool {
        let Some(state) = self.keys.get_mut(key) else {
            debug_assert!(false, "a fill in flight keeps its key's state");
            return false;
        };
        state.fills = state.fills.saturating_sub(1);
        if state.joinable.as_ref().is_some_and(|joinable| joinable.number == fence.number) {
            state.joinable = None;
        }
        let keep = fence.clean && fence.epoch == state.epoch;
        self.forget_if_idle(key);
        #[cfg(test)]
        if self.planted_bug == Some(PlantedBug::FillOverwritesNewerWrite) {
            return true;
        }
        keep
    }

    /// Notes that a write of `key` begins. Fills in flight then store nothing, and no reader joins them.
    pub fn begin_write(&mut self, key: &CacheKey) -> WriteFence {
        let epoch = self.number();
        #[cfg(test)]
        let keep_door = self.planted_bug == Some(PlantedBug::ReadersJoinAcrossAWrite);
        #[cfg(not(test))]
        let keep_door = false;
        let state = self.state(key);
        state.writes += 1;
        state.overlapped |= state.writes > 1;
        state.epoch = epoch;
        if !keep_door {
            state.joinable = None;
        }
        WriteFence { epoch }
    }

    /// Notes that a write of `key` has ended, and returns what the cache does with the entry.
    pub fn end_write(&mut self, key: &CacheKey, fence: WriteFence, end: WriteEnd) -> WriteVerdict {
        let epoch = self.number();
        #[cfg(test)]
        let keep_door = self.planted_bug == Some(PlantedBug::ReadersJoinAcrossAWrite);
        #[cfg(not(test))]
        let keep_door = false;
        let Some(state) = self.keys.get_mut(key) else {
            debug_assert!(false, "a write in flight keeps its key's state");
            return WriteVerdict::Drop;
        };
        state.epoch = epoch;
        if !keep_door {
            state.joinable = None;
        }
        let verdict = state.judge(fence, end);
        state.writes = state.writes.saturating_sub(1);
        if state.writes == 0 {
            state.overlapped = false;
        }
        self.forget_if_idle(key);
        #[cfg(test)]
        match self.planted_bug {
            Some(PlantedBug::OverlappingWriteIsStored)
                if matches!(end, WriteEnd::Acknowledged(_)) =>
            {
                return WriteVerdict::Store;
            }
            Some(PlantedBug::UnknownWriteLeavesTheEntry) if end == WriteEnd::Unknown => {
                return WriteVerdict::Leave;
            }
            _ => {}
        }
        verdict
    }

    /// Whether a write of `key` is in flight.
    pub fn has_write(&self, key: &CacheKey) -> bool {
        self.keys.get(key).is_some_and(|state| state.writes > 0)
    }

    /// Whether a fill of `key` is in flight that began in this generation, and that no write has overtaken.
    pub fn will_store(&self, key: &CacheKey, generation: u64) -> bool {
        let joinable = self.keys.get(key).and_then(|state| state.joinable.as_ref());
        joinable.is_some_and(|fill| fill.generation == generation)
    }

    /// Number of keys with a fill or a write in flight.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Whether no key has a fill or a write in flight.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    fn state(&mut self, key: &CacheKey) -> &mut KeyState<F> {
        self.keys.entry(key.clone()).or_insert_with(|| KeyState {
            epoch: 0,
            writes: 0,
            overlapped: false,
            unordered: 0,
            newest: None,
            fills: 0,
            joinable: None,
        })
    }

    fn number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    fn forget_if_idle(&mut self, key: &CacheKey) {
        if self.keys.get(key).is_some_and(|state| state.writes == 0 && state.fills == 0) {
            self.keys.remove(key);
        }
    }
}

/// Mistakes that the test of invariant 6 must catch; see `model_test`.
#[cfg(test)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PlantedBug {
    /// Against rule 1.
    FillOverwritesNewerWrite,
    /// Against rule 2.
    ReadersJoinAcrossAWrite,
    /// Against rule 3.
    OverlappingWriteIsStored,
    /// Against rule 4.
    UnknownWriteLeavesTheEntry,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::TableId;

    fn key() -> CacheKey {
        CacheKey::new(TableId::from_text("t"), |out| out.push(1))
    }

    fn lead(fences: &mut Fences<u8>) -> FillFence {
        match fences.begin_fill(&key(), 1, 0) {
            FillBegin::Lead(fence) => fence,
            FillBegin::Join(_) => panic!("a fill is in flight"),
        }
    }

    #[test]
    fn a_second_reader_joins_and_a_fill_alone_is_stored() {
        let mut fences = Fences::default();
        let fence = lead(&mut fences);
        assert!(matches!(fences.begin_fill(&key(), 1, 9), FillBegin::Join(0)));
        assert!(fences.end_fill(&key(), fence));
        assert!(fences.is_empty());
    }

    #[test]
    fn a_reader_does_not_join_a_fill_from_before_its_table_was_dropped() {
        let mut fences = Fences::default();
        let before = lead(&mut fences);
        let FillBegin::Lead(after) = fences.begin_fill(&key(), 2, 9) else {
            panic!("a fill of another generation")
        };
        fences.end_fill(&key(), before);
        assert!(matches!(fences.begin_fill(&key(), 2, 7), FillBegin::Join(9)));
        fences.end_fill(&key(), after);
        assert!(fences.is_empty());
    }

    #[test]
    fn a_fill_that_began_before_a_write_is_not_stored() {
        let mut fences = Fences::default();
        let fence = lead(&mut fences);
        let write = fences.begin_write(&key());
        assert_eq!(
            fences.end_write(&key(), write, WriteEnd::Acknowledged(None)),
            WriteVerdict::Store
        );
        assert!(!fences.end_fill(&key(), fence));
        assert!(fences.is_empty());
    }

    #[test]
    fn a_fill_that_began_during_a_write_is_not_stored() {
        let mut fences = Fences::default();
        let write = fences.begin_write(&key());
        let fence = lead(&mut fences);
        assert!(!fences.end_fill(&key(), fence));
        assert_eq!(
            fences.end_write(&key(), write, WriteEnd::Acknowledged(None)),
            WriteVerdict::Store
        );
        assert!(fences.is_empty());
    }

    #[test]
    fn a_reader_after_the_begin_or_the_end_of_a_write_starts_its_own_fill() {
        let mut fences = Fences::default();
        let first = lead(&mut fences);
        let write = fences.begin_write(&key());
        let second = lead(&mut fences);
        assert_eq!(
            fences.end_write(&key(), write, WriteEnd::Acknowledged(None)),
            WriteVerdict::Store
        );
        let third = lead(&mut fences);
        assert!(!fences.end_fill(&key(), second));
        assert!(!fences.end_fill(&key(), first));
        assert!(matches!(fences.begin_fill(&key(), 1, 9), FillBegin::Join(0)), "the third fill");
        assert!(fences.end_fill(&key(), third));
    }

    #[test]
    fn of_overlapping_writes_none_is_stored_even_when_one_has_long_ended() {
        let mut fences = Fences::<u8>::default();
        let first = fences.begin_write(&key());
        let write = fences.begin_write(&key());
        assert_eq!(
            fences.end_write(&key(), first, WriteEnd::Acknowledged(None)),
            WriteVerdict::Drop
        );
        assert_eq!(
            fences.end_write(&key(), write, WriteEnd::Acknowledged(None)),
            WriteVerdict::Drop
        );
        let write = fences.begin_write(&key());
        assert_eq!(
            fences.end_write(&key(), write, WriteEnd::Acknowledged(None)),
            WriteVerdict::Store
        );
    }

    #[test]
    fn versions_order_overlapping_writes_until_one_ends_without() {
        let mut fences = Fences::<u8>::default();
        let [first, second, third, fourth] = [(); 4].map(|()| fences.begin_write(&key()));
        let at = |version| WriteEnd::Acknowledged(Some(Version(version)));
        assert_eq!(fences.end_write(&key(), first, at(8)), WriteVerdict::Store);
        assert_eq!(fences.end_write(&key(), second, at(7)), WriteVerdict::Leave);
        assert_eq!(fences.end_write(&key(), third, WriteEnd::Unknown), WriteVerdict::Drop);
        let later = fences.begin_write(&key());
        assert_eq!(fences.end_write(&key(), fourth, at(9)), WriteVerdict::Drop);
        assert_eq!(fences.end_write(&key(), later, at(10)), WriteVerdict::Store);
        assert!(fences.is_empty());
    }

    #[test]
    fn an_unknown_write_drops_and_a_refused_one_leaves() {
        let mut fences = Fences::<u8>::default();
        let write = fences.begin_write(&key());
        assert_eq!(fences.end_write(&key(), write, WriteEnd::Unknown), WriteVerdict::Drop);
        let write = fences.begin_write(&key());
        assert_eq!(fences.end_write(&key(), write, WriteEnd::NotExecuted), WriteVerdict::Leave);
    }
}
