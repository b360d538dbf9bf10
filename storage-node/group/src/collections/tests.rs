//! Tests of the sizes of item collections.

use stator_engine::{MemoryEngine, WriteBatch};
use stator_kit::rng::{RandomSource as _, SeededRandom};
use stator_model::key::{KeyAttribute, KeySchema, ScalarType};
use stator_model::value::AttributeValue;
use stator_table::index::Projection;
use stator_table::keys::{StorageId, item_key};

use super::*;

/// A table with one local index, whose leader may log several changes before it applies them.
struct Fixture {
    engine: Arc<dyn Engine>,
    local: [IndexDefinition; 1],
    collections: Collections,
    term: u64,
    clock: u64,
}

impl Fixture {
    fn new() -> Self {
        let attribute =
            |name: &str| KeyAttribute { name: name.to_owned(), scalar_type: ScalarType::S };
        let index = IndexDefinition {
            name: "by-l".to_owned(),
            storage_id: StorageId(9),
            is_local: true,
            hash_keys: vec![attribute("pk")],
            range_keys: vec![attribute("l")],
            projection: Projection::KeysOnly,
            vector: None,
            table_key: KeySchema {
                partition_key: attribute("pk"),
                sort_key: Some(attribute("sk")),
            },
        };
        let engine = Arc::new(MemoryEngine::new());
        Self { engine, local: [index], collections: Collections::default(), term: 1, clock: 0 }
    }

    fn key(&self, pk: &str, sk: u64) -> Bytes {
        let key = self.local[0].table_key.key_of_item(&item(pk, sk, 0)).unwrap();
        item_key(StorageId(7), &key).into()
    }

    fn log(&mut self, key: &Bytes, new: Option<&Item>) -> (WriteBatch, Option<InFlight>) {
        self.clock += 1;
        let (hlc, index) = (Hlc(self.clock), &self.local[0]);
        let old = self.engine.get(Keyspace::Items, key).unwrap();
        let old = old.map(|old| StoredItem::open(old).unwrap());
        let mut batch = WriteBatch::new();
        let old_entry = old.as_ref().and_then(|old| index.entry_key(&old.item().unwrap()));
        let new_entry = new.and_then(|new| index.entry_key(new));
        if let Some(entry) = old_entry.filter(|entry| Some(entry) != new_entry.as_ref()) {
            batch.delete(Keyspace::Items, entry);
        }
        if let Some((entry, new)) = new_entry.zip(new) {
            batch.put(Keyspace::Items, entry, StoredItem::encode(&index.project(new), hlc));
        }
        match new {
            Some(new) => batch.put(Keyspace::Items, key.clone(), StoredItem::encode(new, hlc)),
            None => batch.delete(Keyspace::Items, key.clone()),
        };
        let growth = Growth::of(&self.local, key, (old.as_ref(), new), hlc).unwrap();
        (batch, self.collections.logging(&self.engine, self.term, growth.into_iter().collect()))
    }

    fn ask(&self, pk: &str) -> (Arc<CollectionSize>, Option<Measurement>) {
        self.collections.size_of(&*self.engine, self.term, &self.local, &self.key(pk, 0)).unwrap()
    }

    fn size(&self, pk: &str) -> u64 {
        let (size, measurement) = self.ask(pk);
        if let Some(mut measurement) = measurement {
            while measurement.step().unwrap() {}
        }
        size.bytes()
    }

    fn put(&mut self, pk: &str, sk: u64, length: u64) {
        let (batch, _in_flight) = self.log(&self.key(pk, sk), Some(&item(pk, sk, length)));
        self.engine.write(batch).unwrap();
    }
}

/// An item with an odd `length` has an entry in the index.
fn item(pk: &str, sk: u64, length: u64) -> Item {
    let text = "x".repeat(usize::try_from(length).unwrap());
    let name = if length % 2 == 1 { "l" } else { "v" };
    [("pk", pk.to_owned()), ("sk", format!("{sk:04}")), (name, text)]
        .map(|(name, value)| (name.to_owned(), AttributeValue::S(value)))
        .into()
}

#[test]
fn a_collection_has_its_items_and_their_entries_and_is_read_once() {
    let mut fixture = Fixture::new();
    (0..700).for_each(|sk| fixture.put("a", sk, 1));
    fixture.put("ab", 0, 10);
    assert_eq!(fixture.size("a"), 700 * 2 * 11);
    fixture.put("a", 0, 10);
    let (size, measurement) = fixture.ask("a");
    assert!(measurement.is_none());
    assert_eq!(size.bytes(), 699 * 2 * 11 + 20);
}

#[test]
fn a_size_stays_exact_whenever_it_is_measured_and_whichever_writes_fail() {
    for seed in 0..200 {
        let (random, mut fixture) = (SeededRandom::new(seed), Fixture::new());
        let mut logged = BTreeMap::new();
        let first_asked = random.below(100);
        for round in 0..100 {
            if round == first_asked {
                fixture.size("a");
            }
            let sk = random.below(6);
            match logged.remove(&sk) {
                None => {
                    let new = (random.below(3) > 0).then(|| item("a", sk, random.below(50)));
                    let (batch, in_flight) = fixture.log(&fixture.key("a", sk), new.as_ref());
                    logged.insert(sk, (Some(batch), in_flight));
                }
                Some((Some(batch), in_flight)) if random.below(4) > 0 => {
                    fixture.engine.write(batch).unwrap();
                    logged.insert(sk, (None, in_flight));
                }
                Some(_settled) => {}
            }
        }
        logged.clear();
        let followed = fixture.size("a");
        fixture.term += 1;
        assert_eq!(followed, fixture.size("a"), "seed {seed}");
    }
}

#[test]
fn a_new_term_and_a_broken_measurement_begin_anew() {
    let mut fixture = Fixture::new();
    fixture.put("a", 0, 10);
    drop(fixture.ask("a"));
    assert_eq!(fixture.size("a"), 20);
    fixture.term += 1;
    assert!(fixture.ask("a").1.is_some());
}

#[test]
fn memory_is_bounded_and_large_collections_stay() {
    let mut fixture = Fixture::new();
    fixture.put("large", 0, 10);
    fixture.size("large");
    for number in 0..1_500 {
        fixture.size(&format!("{number:02000}"));
        assert!(fixture.collections.0.lock().memory_bytes < MEMORY_BYTES_MAX + 4_096);
    }
    assert!(fixture.ask("large").1.is_none());
}
