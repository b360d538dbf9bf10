//! Tests of the removal of a retired partition's rows.

use stator_engine::WriteBatch;
use stator_engine::testing::CountingEngine;

use super::*;

fn write(engine: &dyn Engine, writes: Vec<EngineWrite>) {
    let mut batch = WriteBatch::new();
    for write in writes {
        match write.value {
            Some(value) => batch.put(write.keyspace, write.key, value),
            None => batch.delete(write.keyspace, write.key),
        }
    }
    engine.write(batch).unwrap();
}

/// A row of each range in turn.
fn fill(engine: &dyn Engine, ranges: &[OwnedRange], rows: usize) {
    let put = |number: usize| {
        let (keyspace, lower, _) = &ranges[number % ranges.len()];
        let (Bound::Included(lower) | Bound::Excluded(lower)) = lower else {
            unreachable!("a range of a partition has a lower bound");
        };
        let key = [&lower[..], &number.to_be_bytes()].concat();
        EngineWrite { keyspace: *keyspace, key: key.into(), value: Some("row".into()) }
    };
    write(engine, (0..rows).map(put).collect());
}

/// Regression: removing a partition took quadratic time, because every batch passed over the tombstones of all earlier ones.
#[test]
fn a_batch_does_not_pass_over_what_the_batches_before_it_removed() {
    let engine = CountingEngine::default();
    let ranges = owned_ranges(PartitionId(7), false);
    let rows = BATCH_KEYS_MAX * 3 + 5;
    fill(&engine, &ranges, rows);
    let (mut place, mut removed, mut batches) = (Some(PurgeCursor::default()), 0, 0);
    while let Some(at) = place {
        let batch = next_batch(&engine, &ranges, at).unwrap();
        assert!(batch.writes.len() <= BATCH_KEYS_MAX);
        removed += batch.writes.len();
        batches += 1;
        write(&engine, batch.writes);
        place = batch.next;
    }
    assert_eq!((removed, batches), (rows, 4));
    assert_eq!(engine.take_passed(), 0);
    // Nothing is left, which a look from the beginning confirms, over all the tombstones.
    let left = next_batch(&engine, &ranges, PurgeCursor::default()).unwrap();
    assert!(left.writes.is_empty() && left.next.is_none());
    assert_eq!(engine.take_passed(), rows);
}

#[test]
fn a_place_holds_for_its_term_and_its_ranges() {
    let purges = Purges::default();
    let place = PurgeCursor { range: 1, after: Some(vec![1]) };
    let purge = Purge { term: 3, keep_streams: true, place: place.clone() };
    purges.reached(PartitionId(7), purge);
    assert_eq!(purges.place(PartitionId(7), 3, true), place);
    for (partition, term, keep_streams) in [(8, 3, true), (7, 4, true), (7, 3, false)] {
        let begun_anew = purges.place(PartitionId(partition), term, keep_streams);
        assert_eq!(begun_anew, PurgeCursor::default());
    }
    purges.ended(PartitionId(7));
    assert_eq!(purges.place(PartitionId(7), 3, true), PurgeCursor::default());
}
