//! Compares the searches of one replica with a naive search.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use stator_catalog::Table;
use stator_catalog::table::{example, route_to};
use stator_engine::{Engine, Keyspace, MemoryEngine, WriteBatch};
use stator_model::key::{KeyAttribute, ScalarType};
use stator_model::operations::{Authorized, SearchVectorsRequest};
use stator_model::table::DistanceFunction::{self, Cosine, DotProduct, Euclidean};
use stator_model::value::{AttributeValue, Item};
use stator_table::{StoredItem, TableKey, VectorDefinition};
use stator_types::Hlc;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

use crate::cache::Cache;
use crate::scan::{Best, STEP, Scan, Slice};
use crate::{Search, VectorMetrics};

const DIMENSIONS: usize = 20;

struct Replica {
    table: Arc<Table>,
    engine: Arc<MemoryEngine>,
    cache: Arc<Cache>,
    distance: DistanceFunction,
    /// The HASH value of all writes and searches.
    tenant: &'static str,
    vectors: BTreeMap<u64, Vec<f32>>,
    /// The most entries that one time slice has read.
    slice_reads_max: Cell<u64>,
}

/// Returns a vector far from the origin, where codes without a centre would all be alike.
fn vector(seed: u64) -> Vec<f32> {
    let element = |at: u64| 5.0 + (xxh3_64(&(seed << 8 | at).to_le_bytes()) % 1_024) as f32 / 512.0;
    (0..).map(element).take(DIMENSIONS).collect()
}

impl Replica {
    fn new(distance: DistanceFunction, count: u64, cache_bytes: usize) -> Self {
        let mut table = example::orders(1);
        let filters = vec![KeyAttribute { name: "n".to_owned(), scalar_type: ScalarType::N }];
        table.global_indexes[0].vector = Some(VectorDefinition {
            attribute: "v".to_owned(),
            dimensions: DIMENSIONS,
            distance,
            filters,
        });
        let cache = Arc::new(Cache::new(cache_bytes, VectorMetrics::default()));
        let mut replica = Self {
            table: Arc::new(table),
            engine: Arc::default(),
            cache,
            distance,
            tenant: "a",
            vectors: BTreeMap::new(),
            slice_reads_max: Cell::new(0),
        };
        (0..count).for_each(|id| replica.write(id, Some(vector(id))));
        replica
    }

    fn write(&mut self, id: u64, vector: Option<Vec<f32>>) {
        let numbers =
            vector.iter().flatten().map(|it| AttributeValue::N(it.to_string().parse().unwrap()));
        let item = Item::from([
            ("pk".to_owned(), AttributeValue::string(id.to_string())),
            ("g".to_owned(), AttributeValue::string(self.tenant)),
            ("n".to_owned(), AttributeValue::N(id.into())),
            ("v".to_owned(), AttributeValue::L(numbers.collect())),
        ]);
        let (index, mut batch) = (&self.table.global_indexes[0], WriteBatch::new());
        match index.entry(&item) {
            Some((key, entry)) => {
                batch.put(Keyspace::Items, key, StoredItem::encode(&entry, Hlc(1)))
            }
            None => batch.delete(Keyspace::Items, index.entry_key(&item).unwrap()),
        }
        self.engine.write(batch).unwrap();
        self.vectors.remove(&id);
        self.vectors.extend(vector.map(|vector| (id, vector)));
    }

    /// Returns the best ten ids from `first_id` on, and the number of entries that were read. Every time slice ends at once.
    fn search(&self, query: &[f32], first_id: u64) -> (Vec<u64>, u64) {
        let body = json!({
            "TableName": "orders", "IndexName": "by-g", "TopK": 10,
            "SearchVector": Vec::from_iter(query.iter().map(|it| json!({"N": it.to_string()}))),
            "SearchConditionExpression": "g = :g AND n >= :n",
            "ExpressionAttributeValues": {":g": {"S": self.tenant}, ":n": {"N": first_id.to_string()}},
        }).to_string();
        let request = SearchVectorsRequest::parse(body.as_bytes()).unwrap();
        let asked = Authorized::new(request, |_| Ok(())).unwrap().validate().unwrap();
        let search = Search::new(&self.table, &asked, &body.into()).unwrap();
        let scan = Scan {
            route: route_to(search.index, &search.partitions()[0]),
            range: search.range_in(&search.partitions()[0]).unwrap(),
            search,
            engine: self.engine.clone(),
            key: TableKey::default(),
            cache: Arc::clone(&self.cache),
            until: Instant::now(),
        };
        let (mut best, mut next, before) =
            (Best::new(10), Some(None), self.cache.metrics.entries_read.get());
        while let Some(after) = next {
            let mut slice = self.one_slice(|| scan.run(after).unwrap());
            let searched = loop {
                match slice {
                    Slice::Answer(searched) => break searched,
                    Slice::Paused(scoring) => {
                        slice = self.one_slice(|| scan.score_candidates(scoring).unwrap());
                    }
                }
            };
            searched.hits.iter().for_each(|hit| best.add(hit.cost, &hit.key));
            next = searched.resume_after.map(Some);
        }
        let ids = best.hits.iter().map(|hit| {
            match &self.table.global_indexes[0].key_item(&hit.key).unwrap()["pk"] {
                AttributeValue::S(id) => id.parse::<u64>().unwrap(),
                other => panic!("{other:?}"),
            }
        });
        (ids.collect(), self.cache.metrics.entries_read.get() - before)
    }

    /// Runs a time slice, and notes how many entries it has read.
    fn one_slice(&self, run: impl FnOnce() -> Slice) -> Slice {
        let before = self.cache.metrics.entries_read.get();
        let slice = run();
        let read = self.cache.metrics.entries_read.get() - before;
        self.slice_reads_max.set(self.slice_reads_max.get().max(read));
        slice
    }

    fn naive(&self, query: &[f32], first_id: u64) -> Vec<u64> {
        let dot = |a: &[f32], b: &[f32]| {
            a.iter().zip(b).map(|(a, b)| f64::from(*a) * f64::from(*b)).sum::<f64>()
        };
        let cost = |it: &[f32]| match self.distance {
            Cosine => -dot(it, query) / dot(it, it).sqrt(),
            DotProduct => -dot(it, query),
            Euclidean => dot(it, it) - 2.0 * dot(it, query),
        };
        let mut all =
            Vec::from_iter(self.vectors.range(first_id..).map(|(id, it)| (cost(it), *id)));
        all.sort_by(|a, b| a.0.total_cmp(&b.0));
        all.iter().take(10).map(|(_, id)| *id).collect()
    }

    /// Runs twenty searches, asserts their recall, and returns how many entries the last one read.
    #[track_caller]
    fn check_recall(&self) -> u64 {
        let (mut found, mut last_read) = (0, 0);
        for query in (1_000_000..1_000_020).map(vector) {
            let (ids, read) = self.search(&query, 0);
            found += self.naive(&query, 0).iter().filter(|id| ids.contains(id)).count();
            last_read = read;
        }
        assert!(found >= 196, "{found} of 200 with {:?}", self.distance);
        last_read
    }
}

#[test]
fn the_codes_find_the_best_entries_and_spare_most_reads() {
    for distance in [Cosine, DotProduct, Euclidean] {
        let replica = Replica::new(distance, 1_500, 1 << 20);
        assert!(replica.check_recall() < 75, "{distance:?}");
        // A selective filter costs no results.
        assert_eq!(replica.search(&vector(3), 1_492), (replica.naive(&vector(3), 1_492), 8));
    }
}

#[test]
fn the_codes_follow_puts_and_deletes_also_beyond_the_limit_of_the_watch() {
    let mut replica = Replica::new(Euclidean, 1_000, 1 << 20);
    replica.check_recall();
    for id in 0..20 {
        replica.write(id, None);
        replica.write(500 + id * 50, Some(vector(5_000 + id)));
        let (ids, read) = replica.search(&vector(5_000 + id), 0);
        assert!(ids[0] == 500 + id * 50 && read < 75, "{ids:?} after {read} reads");
        assert!(!replica.search(&vector(id), 0).0.contains(&id));
    }
    (0..1_000).for_each(|id| replica.write(id, Some(vector(9_000 + id))));
    assert!(replica.check_recall() < 75);
}

#[test]
fn what_does_not_fit_in_memory_is_read_from_the_engine() {
    assert_eq!(Replica::new(Cosine, 600, 0).check_recall(), 600);
    let mut replica = Replica::new(Cosine, 1_000, 100_000);
    assert!((400..700).contains(&replica.check_recall()));
    for id in 1_000..1_400 {
        replica.write(id, Some(vector(id)));
        if id % 50 == 0 {
            assert_eq!(replica.search(&vector(id), 0).0[0], id);
        }
    }
    replica.check_recall();
    assert!(replica.cache.metrics.cache_bytes.get() < 125_000);
}

#[tokio::test(start_paused = true)]
async fn only_an_idle_segment_makes_space_for_another() {
    let mut replica = Replica::new(Cosine, 500, 100_000);
    assert!(replica.check_recall() < STEP as u64);
    replica.tenant = "b";
    (0..500).for_each(|id| replica.write(id, Some(vector(id))));
    assert_eq!(replica.check_recall(), 500);
    tokio::time::advance(Duration::from_secs(61)).await;
    assert!(replica.check_recall() < STEP as u64);
}

impl Replica {
    /// Searches for some stored vectors. Asserts the recall, and that no search reads much more than a scan.
    #[track_caller]
    fn check_stored_vectors(&self) {
        let (count, mut found) = (self.vectors.len() as u64, 0);
        for query in self.vectors.values().step_by(self.vectors.len() / 4 + 1) {
            let (ids, read) = self.search(query, 0);
            found += self.naive(query, 0).iter().filter(|id| ids.contains(id)).count();
            assert!(read <= count + count / 8 + 3 * STEP as u64, "{read} reads of {count}");
        }
        assert!(found >= 39, "{found} of 40");
    }
}

/// Returns a vector in one of two tight clusters that are far apart.
fn clustered(id: u64) -> Vec<f32> {
    vector(id).iter().map(|it| it / 64.0 + (id % 2 * 40) as f32).collect()
}

#[test]
fn vectors_that_the_codes_cannot_tell_apart_are_scanned() {
    let mut replica = Replica::new(Euclidean, 0, 1 << 20);
    (0..2_000).for_each(|id| replica.write(id, Some(clustered(id))));
    replica.check_stored_vectors();
    assert_eq!(replica.cache.metrics.exact_scans.get(), 3, "all but the search that loads");
}

#[test]
#[ignore = "cargo xtask test --long"]
fn the_recall_holds_for_many_dense_skewed_and_drifting_vectors() {
    let skewed = |id| if id % 50 == 0 { vec![-9_999.0; DIMENSIONS] } else { vector(id) };
    for make in [clustered, skewed] {
        let mut replica = Replica::new(Euclidean, 0, 1 << 26);
        (0..50_000).for_each(|id| replica.write(id, Some(make(id))));
        for query in [7, 8, 9].map(make) {
            assert_eq!(replica.search(&query, 0).0, replica.naive(&query, 0));
        }
    }
    let mut replica = Replica::new(Euclidean, 20_000, 1 << 26);
    replica.search(&vector(0), 0);
    for id in 0..20_000 {
        replica.write(id, Some(vector(id).iter().map(|it| it + 200.0).collect()));
        if id % 1_000 == 999 {
            replica.search(&vector(0), 0);
        }
    }
    replica.check_stored_vectors();
}

#[test]
fn the_scoring_of_candidates_honours_the_time_slice() {
    let mut replica = Replica::new(Euclidean, 0, 1 << 20);
    (0..2_000).for_each(|id| replica.write(id, Some(clustered(id))));
    replica.search(&clustered(0), 0);
    replica.slice_reads_max.set(0);
    let (_, read) = replica.search(&clustered(0), 0);
    assert!(read > 2_000 + STEP as u64, "the codes have left few candidates: {read} reads");
    assert_eq!(replica.slice_reads_max.get(), STEP as u64);
}
