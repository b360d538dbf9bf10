use stator_catalog::table::example::orders;
use stator_model::value::AttributeValue;

use super::*;

fn row(name: &str, size: usize) -> LoadRow {
    let text = |text: String| AttributeValue::S(text);
    let item: Item =
        [("pk".to_owned(), text(name.to_owned())), ("x".to_owned(), text("x".repeat(size)))].into();
    LoadRow { key: orders(1).key_schema.key_of_item(&item).unwrap(), item, hlc: None, origin: None }
}

fn batches(rows: impl Iterator<Item = LoadRow>) -> Vec<Batch> {
    let mut batches = Batches::new(Arc::new(orders(1)));
    let mut full: Vec<Batch> = rows.filter_map(|row| batches.add(&row).unwrap()).collect();
    full.extend(batches.rest());
    full
}

#[test]
fn a_batch_ends_when_it_is_large_enough() {
    let full = batches((0..100).map(|number| row(&number.to_string(), 100_000)));
    assert!(full.len() > 5, "{}", full.len());
    assert_eq!(full.iter().map(|batch| batch.items.len()).sum::<usize>(), 100);
    assert!(full.iter().all(|batch| batch.size_bytes < BATCH_SIZE_BYTES + 200_000));
}

/// Regression: a leader in a debug build needed more than the time of an attempt for 8,192 items with an index, again and again.
#[test]
fn a_batch_of_small_items_ends_too() {
    let full = batches((0..5_000).map(|number| row(&number.to_string(), 1)));
    assert!(full.iter().all(|batch| batch.items.len() <= WRITTEN_MAX));
    assert_eq!(full.iter().map(|batch| batch.items.len()).sum::<usize>(), 5_000);
}

/// Regression: an engine does not say which of two values counts that one batch has for the same key.
#[test]
fn the_later_of_two_rows_with_the_same_key_goes_into_a_later_batch() {
    let full = batches([row("a", 1), row("b", 1), row("a", 2), row("c", 1)].into_iter());
    let sizes: Vec<usize> = full.iter().map(|batch| batch.items.len()).collect();
    assert_eq!(sizes, [2, 2]);
    assert_eq!(full[0].items[0].key, full[1].items[0].key);
    assert!(full[0].items[0].size_bytes < full[1].items[0].size_bytes);
}
