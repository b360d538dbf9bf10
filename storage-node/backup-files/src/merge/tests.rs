//! Compares merges with a list of all writes, for random histories, copies, moments and files.

use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use stator_model::key::{KeyAttribute, ScalarType};
use stator_model::number::Number;
use stator_model::value::AttributeValue;
use stator_table::codec::attributes_to_bytes;

use super::*;
use crate::entry::FinishedFile;
use crate::write::{ChangeFileWriter, ItemFileWriter};

/// A few versions of items fill this memory, so that most histories go to the disk, some through files that are made of files.
const MEMORY_BYTES: usize = 600;

/// What may be wrong with a merge. The test has to notice each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mistake {
    None,
    /// Stamps do not count.
    NoStamps,
    /// Changes after the cut count.
    LaterCut,
    /// Changes that happened while the copy was made do not count.
    NoChangesDuringTheCopy,
}

/// Writes of a table, and how they came into files.
#[derive(Debug, Clone)]
struct History {
    /// Key, and the value that was put; `None` for a removal. The place in the list gives the timestamp.
    writes: Vec<(u8, Option<u8>)>,
    /// When the copy began and ended, and the two moments that are wanted. Ascending.
    moments: [u64; 4],
    /// When the copy read each key.
    reads: [u64; 8],
    /// For each write, its place among the files of changes.
    places: Vec<u8>,
    /// How many items and changes a file has.
    lengths: (usize, usize),
}

fn histories() -> impl Strategy<Value = History> {
    let writes = proptest::collection::vec((0..8_u8, any::<Option<u8>>()), 1..150);
    writes.prop_flat_map(|writes| {
        let end = writes.len() as u64 + 1;
        let places = proptest::collection::vec(any::<u8>(), writes.len());
        (Just(writes), any::<[u64; 4]>(), any::<[u64; 8]>(), places, (1..5_usize, 1..9_usize))
            .prop_map(move |(writes, moments, reads, places, lengths)| {
                let mut moments = moments.map(|moment| moment % end);
                moments.sort_unstable();
                let reads = reads.map(|read| moments[0] + read % (moments[1] - moments[0] + 1));
                History { writes, moments, reads, places, lengths }
            })
    })
}

fn schema() -> KeySchema {
    let key = |name: &str, scalar_type| KeyAttribute { name: name.to_owned(), scalar_type };
    KeySchema { partition_key: key("pk", ScalarType::S), sort_key: Some(key("sk", ScalarType::N)) }
}

fn keys(key: u8) -> Item {
    Item::from([
        ("pk".to_owned(), AttributeValue::S(format!("partition {}", key % 3))),
        ("sk".to_owned(), AttributeValue::N(Number::from(i64::from(key)))),
    ])
}

fn item(key: u8, value: u8) -> Item {
    let mut item = keys(key);
    item.insert("value".to_owned(), AttributeValue::N(Number::from(i64::from(value))));
    item
}

impl History {
    fn stamped(&self) -> impl Iterator<Item = (Hlc, u8, Option<u8>)> {
        let stamps = (1..).map(Hlc);
        stamps.zip(&self.writes).map(|(hlc, (key, value))| (hlc, *key, *value))
    }

    /// The last write of a key up to a moment.
    fn last(&self, key: u8, moment: u64) -> Option<(Hlc, Option<Item>)> {
        let writes = self.stamped().filter(|(hlc, of, _)| *of == key && hlc.0 <= moment);
        writes.last().map(|(hlc, _, value)| (hlc, value.map(|value| item(key, value))))
    }

    /// The files of the copy. It has read each key at another moment.
    fn items(&self, mistake: Mistake) -> Vec<FinishedFile> {
        let items = (0..8).zip(self.reads).filter_map(|(key, read)| {
            let (hlc, item) = self.last(key, read)?;
            Some((order_of(key), hlc, item?))
        });
        let mut items: Vec<_> = items.collect();
        items.sort_by(|a, b| a.0.cmp(&b.0));
        let files = items.chunks(self.lengths.0).map(|items| {
            let mut file = ItemFileWriter::new("music");
            for (_, hlc, item) in items {
                file.push(mistake.stamp(*hlc), mistake.origin(*hlc), &attributes_to_bytes(item))
                    .unwrap();
            }
            file.finish()
        });
        files.collect()
    }

    /// The files of changes since the copy began, in any order and some twice.
    fn changes(&self, mistake: Mistake) -> Vec<FinishedFile> {
        let [began, ended, ..] = self.moments;
        let began = if mistake == Mistake::NoChangesDuringTheCopy { ended } else { began };
        let changes = self.places.iter().zip(self.stamped());
        let mut changes: Vec<_> = changes.filter(|(_, (hlc, ..))| hlc.0 > began).collect();
        changes.sort_by_key(|(place, _)| **place);
        let files = changes.chunks(self.lengths.1).map(|changes| {
            let mut file = ChangeFileWriter::new("music");
            for (_, (hlc, key, value)) in changes {
                let item = value.map(|value| attributes_to_bytes(&item(*key, value)));
                let keys = attributes_to_bytes(&keys(*key));
                file.push(mistake.stamp(*hlc), mistake.origin(*hlc), &keys, item.as_deref())
                    .unwrap();
            }
            file.finish()
        });
        let mut files: Vec<_> = files.collect();
        let again: Vec<_> = files.iter().step_by(3).cloned().collect();
        files.extend(again);
        files
    }

    /// What a merge makes of the files.
    fn merged(&self, wanted: Wanted, mistake: Mistake) -> Vec<Row> {
        let folder = tempfile::tempdir().unwrap();
        let scratch = Scratch {
            directory: folder.path().to_path_buf(),
            memory_bytes: MEMORY_BYTES,
            key: Some(scratch_key()),
        };
        let [.., since, cut] = self.moments.map(Hlc);
        let cut = if mistake == Mistake::LaterCut { Hlc(u64::MAX) } else { cut };
        let mut merge = match wanted {
            Wanted::Items => Merge::until(schema(), cut, scratch),
            Wanted::Differences => Merge::between(schema(), since, cut, scratch),
        };
        for file in self.changes(mistake) {
            merge.add_changes(&file.entry, file.body).unwrap();
        }
        let mut merged = merge.merge().unwrap();
        let mut rows = Vec::new();
        for file in self.items(mistake) {
            merged.add_items(&file.entry, file.body).unwrap();
            while let Some(row) = merged.next_row().unwrap() {
                rows.push(row);
            }
        }
        merged.end_items();
        while let Some(row) = merged.next_row().unwrap() {
            rows.push(row);
        }
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "files are left");
        rows
    }

    /// Returns the rows that a merge must give, computed from the list of all writes.
    fn expected(&self, wanted: Wanted, mistake: Mistake) -> Vec<Row> {
        let [.., since, cut] = self.moments;
        let rows = (0..8).filter_map(|key| {
            let (hlc, new) = self.last(key, cut)?;
            let old = match wanted {
                Wanted::Items if new.is_none() => return None,
                Wanted::Items => None,
                Wanted::Differences if hlc.0 <= since => return None,
                Wanted::Differences => self.last(key, since).and_then(|(_, item)| item),
            };
            Some(Row {
                key: order_of(key),
                hlc: mistake.stamp(hlc),
                origin: mistake.origin(hlc),
                old,
                new,
            })
        });
        let mut rows: Vec<_> = rows.collect();
        rows.sort_by(|a, b| a.key.cmp(&b.key));
        rows
    }

    fn check(&self, wanted: Wanted, mistake: Mistake) -> Result<(), TestCaseError> {
        prop_assert_eq!(self.merged(wanted, mistake), self.expected(wanted, mistake));
        Ok(())
    }
}

#[derive(Debug, Clone, Copy)]
enum Wanted {
    /// All items at the cut.
    Items,
    /// What has changed between two moments.
    Differences,
}

impl Mistake {
    /// Two of three writes have one. Origins descend, so a merge that orders by them fails.
    fn origin(self, hlc: Hlc) -> Option<version::Version> {
        let Hlc(stamp) = self.stamp(hlc);
        (stamp % 3 > 0).then(|| version::Version::new(Hlc(!stamp), version::RegionId(stamp)))
    }

    fn stamp(self, hlc: Hlc) -> Hlc {
        if self == Self::NoStamps { Hlc::ZERO } else { hlc }
    }
}

fn order_of(key: u8) -> Vec<u8> {
    order(&schema().key_from_map(&keys(key)).unwrap())
}

proptest! {
    #[test]
    fn a_merge_finds_the_items_of_any_moment(history in histories()) {
        history.check(Wanted::Items, Mistake::None)?;
    }

    #[test]
    fn a_merge_finds_what_has_changed_between_any_two_moments(history in histories()) {
        history.check(Wanted::Differences, Mistake::None)?;
    }
}

#[test]
fn a_merge_with_a_mistake_is_noticed() {
    for (wanted, mistake) in [
        (Wanted::Items, Mistake::NoStamps),
        (Wanted::Items, Mistake::LaterCut),
        (Wanted::Items, Mistake::NoChangesDuringTheCopy),
        (Wanted::Differences, Mistake::LaterCut),
    ] {
        let config = Config { failure_persistence: None, max_shrink_iters: 0, ..Config::default() };
        let checked =
            TestRunner::new(config).run(&histories(), |history| history.check(wanted, mistake));
        assert!(checked.is_err(), "{wanted:?} with {mistake:?} was not noticed");
    }
}

#[test]
fn a_row_tells_its_key_also_when_the_item_is_gone() {
    let row = Row { key: order_of(5), ..Row::default() };
    assert_eq!(row.keys(&schema()), keys(5));
}

#[test]
fn a_copy_that_does_not_fit_is_refused() {
    let scratch =
        || Scratch { directory: std::env::temp_dir(), memory_bytes: MEMORY_BYTES, key: None };
    let refusal = |stamps: [u64; 2], order: [u8; 2]| {
        let mut file = ItemFileWriter::new("music");
        for (stamp, key) in stamps.into_iter().zip(order) {
            file.push(Hlc(stamp), None, &attributes_to_bytes(&item(key, 0))).unwrap();
        }
        let file = file.finish().named("items/1".to_owned());
        let mut merged = Merge::until(schema(), Hlc(5), scratch()).merge().unwrap();
        merged.add_items(&file.entry, file.body).unwrap();
        let outcome = (0..3).map(|_| merged.next_row()).find_map(Result::err);
        outcome.map(|error| error.to_string()).unwrap_or_default()
    };
    let mut ascending = [0, 1];
    ascending.sort_by_key(|key| order_of(*key));
    let [low, high] = ascending;
    assert_eq!(refusal([1, 5], [low, high]), "");
    assert_eq!(refusal([1, 1], [high, low]), "items/1 is damaged: its items are not in order");
    assert_eq!(
        refusal([1, 6], [low, high]),
        "items/1 is damaged: it has an item that is newer than the requested timestamp"
    );
}

fn scratch_key() -> std::sync::Arc<stator_keys::DataKey> {
    let random: stator_kit::rng::SharedRandom = std::sync::Arc::new(stator_kit::rng::OsRandom);
    stator_keys::DataKey::generate(&random).into()
}
