use std::collections::BTreeMap;

use proptest::prelude::*;
use stator_model::key::{KeyAttribute, ScalarType};
use stator_model::value::AttributeValue;
use stator_table::change_log::ChangePosition;
use stator_table::codec::attributes_to_bytes;
use stator_types::Cause;

use super::*;
use crate::read::item_of;
use crate::write::{ChangeFileWriter, ItemFileWriter};

const KEYS: u8 = 12;
/// The copy is made at this timestamp.
const COPIED: u64 = 20;

/// A key and its value afterwards. The write at index `n` has the timestamp `n + 1`.
type Write = (u8, Option<u8>);
/// A key, the timestamp of a change or 0 for the start of the period, and the value.
type Listed = (u8, u64, Option<u8>);

#[derive(Default)]
struct Files {
    files: BTreeMap<String, FinishedFile>,
    fetched: usize,
    versions: Vec<ItemVersion>,
}

impl Reader for Files {
    type Error = FileError;

    fn fetch(&mut self, entry: &FileEntry) -> Result<FinishedFile, FileError> {
        self.fetched += 1;
        Ok(self.files[&entry.path].clone())
    }

    fn take(&mut self, version: ItemVersion) -> Result<(), FileError> {
        self.versions.push(version);
        Ok(())
    }
}

impl Files {
    fn add(&mut self, file: FinishedFile) -> FileEntry {
        let file = file.named(self.files.len().to_string());
        self.files.insert(file.entry.path.clone(), file.clone());
        file.entry
    }
}

fn schema() -> KeySchema {
    let partition_key = KeyAttribute { name: "pk".to_owned(), scalar_type: ScalarType::S };
    KeySchema { partition_key, sort_key: None }
}

fn item(key: u8, value: Option<u8>) -> Item {
    let attributes = [("pk", Some(key)), ("value", value)].into_iter();
    let text = |number: u8| AttributeValue::S(number.to_string());
    let mut item: Item =
        attributes.filter_map(|(name, number)| Some((name.to_owned(), text(number?)))).collect();
    // With these sizes, a block of a file has from one to several lines.
    let padding = value.map(|value| AttributeValue::S("x".repeat(usize::from(value) * 140)));
    item.extend(padding.map(|padding| ("padding".to_owned(), padding)));
    item
}

fn primary(key: u8) -> PrimaryKey {
    schema().key_from_map(&item(key, None)).unwrap()
}

/// Returns the newest write of `key` at or before `time`, with its timestamp.
fn newest(writes: &[Write], key: u8, time: u64) -> Option<(u64, Option<u8>)> {
    let earlier = (1..=time).zip(writes).filter(|(_, write)| write.0 == key);
    earlier.last().map(|(hlc, write)| (hlc, write.1))
}

fn keys_in_order() -> Vec<u8> {
    let mut keys = Vec::from_iter(0..KEYS);
    keys.sort_by_key(|key| order(&primary(*key)));
    keys
}

/// Writes a copy and overlapping files of changes, with at most `length` lines each.
fn archive(writes: &[Write], length: usize) -> (Files, PartitionFiles) {
    let mut files = Files::default();
    let mut items = Vec::new();
    for keys in keys_in_order().chunks(length) {
        let mut file = ItemFileWriter::new("t");
        for key in keys {
            if let Some((hlc, value @ Some(_))) = newest(writes, *key, COPIED) {
                file.push(Hlc(hlc), None, &attributes_to_bytes(&item(*key, value))).unwrap();
            }
        }
        items.push(files.add(file.finish()));
    }
    let later = Vec::from_iter((1..).zip(writes).filter(|(hlc, _)| *hlc > COPIED - 5));
    let mut changes = Vec::new();
    for first in (0..later.len()).step_by(length) {
        let mut file = ChangeFileWriter::new("t");
        for (hlc, (key, value)) in later.iter().skip(first).take(length + 1) {
            let image = value.map(|value| attributes_to_bytes(&item(*key, Some(value))));
            let key = attributes_to_bytes(&item(*key, None));
            file.push_caused(Some(Cause::Ttl), Hlc(*hlc), None, &key, image.as_deref()).unwrap();
        }
        changes.push(files.add(file.finish()));
    }
    let (from, began, ended) = (ChangePosition::FIRST, Hlc(COPIED - 5), Hlc(COPIED));
    (files, PartitionFiles { partition: 1, from, began, ended, items, changes })
}

fn run(files: &mut Files, partition: &PartitionFiles, period: &Period, memory_bytes: usize) {
    let directory = tempfile::tempdir().unwrap();
    let scratch = Scratch { directory: directory.path().to_owned(), memory_bytes, key: None };
    list(period, partition, scratch, files).unwrap();
}

fn listed(version: &ItemVersion) -> Listed {
    let number = |item: &Item, name: &str| match &item[name] {
        AttributeValue::S(text) => text.parse().unwrap(),
        other => panic!("{other:?}"),
    };
    let value = version.item.as_deref().map(|json| number(&item_of(json).unwrap(), "value"));
    (number(&version.keys, "pk"), version.position.hlc.0, value)
}

fn expected(writes: &[Write], since: u64, cut: u64, only: Option<u8>) -> Vec<Listed> {
    let mut all = Vec::new();
    for key in keys_in_order().into_iter().filter(|key| only.is_none_or(|only| only == *key)) {
        let changes = (1..=cut).zip(writes).filter(|(hlc, write)| *hlc > since && write.0 == key);
        let changes = Vec::from_iter(changes.map(|(hlc, write)| (key, hlc, write.1)));
        let start = newest(writes, key, since).and_then(|(_, value)| value);
        if !changes.is_empty() || (only.is_some() && start.is_some()) {
            all.push((key, 0, start));
        }
        all.extend(changes);
    }
    all
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 120,
        rng_seed: prop::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_list_equals_the_writes_of_the_period(
        writes in prop::collection::vec((0..KEYS, prop::option::weighted(0.7, any::<u8>())), 60),
        (since, length) in (COPIED..60, 0..20_u64),
        only in prop::option::of(0..KEYS),
        lines in 1..14_usize,
        memory_bytes in prop::sample::select(vec![300, 1 << 20]),
    ) {
        let cut = since + length;
        let period = Period { schema: schema(), since: Hlc(since), cut: Hlc(cut), key: only.map(primary) };
        let (mut files, partition) = archive(&writes, lines);
        run(&mut files, &partition, &period, memory_bytes);
        let mut found = Vec::from_iter(files.versions.iter().map(listed));
        // An item that was deleted before the period is listed only if that change is among the files.
        if only.is_some() && matches!(found.as_slice(), [(_, 0, None)]) {
            found.clear();
        }
        prop_assert_eq!(found, expected(&writes, since, cut, only));
        prop_assert!(files.versions.is_sorted_by(|one, next| one.position < next.position));
        let mut changes = files.versions.iter().filter(|version| version.hlc > period.since);
        prop_assert!(changes.all(|version| version.cause == RecordedCause::Expiry));
    }
}

#[test]
fn a_recent_version_saves_the_older_files_and_the_copy() {
    let writes = Vec::from_iter((0..200).map(|number| (number % KEYS, Some(number))));
    let (mut files, partition) = archive(&writes, 12);
    let period = Period { schema: schema(), since: Hlc(195), cut: Hlc(200), key: Some(primary(0)) };
    run(&mut files, &partition, &period, 1 << 20);
    assert_eq!(Vec::from_iter(files.versions.iter().map(listed)), [(0, 0, Some(192))]);
    assert!(files.fetched <= 2, "{} files", files.fetched);
}
