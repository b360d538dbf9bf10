use super::*;
use crate::entry::tests::{JSON, packed};
use crate::lifetimes::BRIEF;
use crate::store::MokaStore;
use crate::{Generations, TableId};

/// Of a write that the upstream executed later, perhaps only the table is known. Other nodes hold what the observer
/// sends them.
#[test]
fn a_write_that_ends_after_its_table_was_dropped_is_told_as_unknown() {
    #[derive(Default)]
    struct Told(Mutex<Vec<bool>>);
    impl Observer for Told {
        fn changed(&self, _: &CacheKey, item: Option<&CachedItem>, _: Instant) {
            self.0.lock().push(item.is_some());
        }
    }
    let (generations, told) = (Generations::default(), Arc::<Told>::default());
    let table = generations.handle(TableId::from_text("t"));
    let observer = Arc::clone(&told) as Arc<dyn Observer>;
    let store = Box::new(MokaStore::new(1 << 20, None));
    let cache = ItemCache::<()>::observed(store, None, Some(observer));
    let key = CacheKey::new(table.id(), |out| out.push(1));
    let ticket = cache.start_write(&table, key);
    generations.drop_table(&table);
    ticket.finish(WriteOutcome::Image(CachedItem::Absent), Instant::now());
    assert_eq!(told.0.lock().last(), Some(&false));
}

/// Entries expire; with an item TTL of 0 they do not.
#[test]
fn an_entry_lives_for_its_ttl_or_for_ever() {
    let table = Generations::default().handle(TableId::from_text("t"));
    let now = Instant::now();
    let minute = Duration::from_secs(60);
    let year = minute * 60 * 24 * 365;
    for (ttl, after, held) in
        [(Some(minute), minute / 2, true), (Some(minute), minute, false), (None, year, true)]
    {
        let cache = ItemCache::<()>::new(Box::new(MokaStore::new(1 << 20, None)), ttl);
        let key = CacheKey::new(table.id(), |out| out.push(1));
        let ticket = cache.start_write(&table, key.clone());
        ticket.finish(WriteOutcome::Image(CachedItem::Absent), now);
        let found = cache.lookup(&table, key.as_bytes(), now + after);
        assert_eq!(found.is_some(), held, "{ttl:?} after {after:?}");
    }
}

#[tokio::test]
async fn ten_thousand_misses_of_one_key_are_one_read() {
    const READERS: usize = 10_000;
    let table = Generations::default().handle(TableId::from_text("t"));
    let cache = ItemCache::<()>::new(Box::new(MokaStore::new(1 << 20, None)), None);
    let key = CacheKey::new(table.id(), |out| out.push(1));
    let waiting = Arc::new(tokio::sync::Barrier::new(READERS));
    let readers = (0..READERS).map(|_| {
        let (table, cache, key) = (table.clone(), Arc::clone(&cache), key.clone());
        let waiting = Arc::clone(&waiting);
        async move {
            let start = cache.start_fill(&table, &key, Instant::now());
            // The upstream answers only when all have asked.
            waiting.wait().await;
            match start {
                FillStart::Lead(ticket) => {
                    ticket.finish(Ok(CachedItem::Absent), Instant::now());
                    1
                }
                FillStart::Join(flight) => {
                    assert!(matches!(joined(flight).await, Some(Ok(_))));
                    0
                }
                FillStart::Hit(_) => panic!("nothing was there"),
            }
        }
    });
    let reads = futures::future::join_all(readers).await;
    assert_eq!(reads.iter().sum::<usize>(), 1);
}

/// Another encoding replaces only the entry that it was made of, and never brings a dropped entry back (invariant 6).
#[test]
fn another_encoding_belongs_to_one_entry() {
    let table = Generations::default().handle(TableId::from_text("t"));
    let cache = ItemCache::<()>::new(Box::new(MokaStore::new(1 << 20, None)), None);
    let key = CacheKey::new(table.id(), |out| out.push(1));
    let now = Instant::now();
    let write = || {
        let ticket = cache.start_write(&table, key.clone());
        ticket.finish(WriteOutcome::Image(CachedItem::from_item_json(JSON)), now);
    };
    let held = || cache.lookup(&table, key.as_bytes(), now);
    let is_packed = || held().unwrap().packed().is_some();

    write();
    let first = held().unwrap();
    cache.reencode(&table, &key, &first, packed(&first));
    assert!(is_packed());
    // Another entry with the same content does not count.
    write();
    cache.reencode(&table, &key, &first, packed(&first));
    assert!(!is_packed());
    // A dropped entry stays dropped.
    let second = held().unwrap();
    cache.changed_elsewhere(&table, key.clone(), now);
    cache.reencode(&table, &key, &second, packed(&second));
    assert!(held().is_none());
}

#[test]
fn a_dropped_write_ends_the_entry_and_shortens_the_next_ones() {
    let table = Generations::default().handle(TableId::from_text("t"));
    let cache = ItemCache::<()>::new(Box::new(MokaStore::new(1 << 20, None)), None);
    let key = CacheKey::new(table.id(), |out| out.push(1));
    let write = |now| {
        let ticket = cache.start_write(&table, key.clone());
        ticket.finish(WriteOutcome::Image(CachedItem::Absent), now);
    };
    let is_held = |now| cache.lookup(&table, key.as_bytes(), now).is_some();
    let before = Instant::now();
    write(before);
    drop(cache.start_write(&table, key.clone()));
    assert!(!is_held(before));
    write(before);
    assert!(is_held(before) && !is_held(before + BRIEF));
    let later = Instant::now() + LATE_WRITES_WITHIN;
    write(later);
    assert!(is_held(later + BRIEF));
}
