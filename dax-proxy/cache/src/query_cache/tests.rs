use stator_change_feed::IndexKey;
use stator_model::AttributeValue;

use super::*;
use crate::generations::Images;
use crate::store::MokaStore;
use crate::{CachedItem, Generations, Partition, TableId};

const TTL: Duration = Duration::from_secs(300);
const UNTIL_TTL: PageFill = PageFill { scope: PageScope::Ttl, may_lag: true };

#[test]
fn a_page_lives_to_its_ttl_and_misses_are_fetched_once() {
    let generations = Generations::default();
    let table = generations.handle(TableId::from_text("t"));
    let cache = QueryCache::<()>::new(Box::new(MokaStore::new(1 << 20, None)));
    let key = CacheKey::new(table.id(), |out| out.extend_from_slice(b"Query{}"));
    let start = Instant::now();
    let PageFillStart::Lead(ticket) = cache.start_fill(&table, &key, UNTIL_TTL, TTL, start) else {
        panic!()
    };
    let PageFillStart::Join(flight) = cache.start_fill(&table, &key, UNTIL_TTL, TTL, start) else {
        panic!()
    };
    let page = QueryPage::new(Bytes::from_static(b"{\"Count\":0}"));
    ticket.finish(Ok(page.clone()), start);
    assert_eq!(flight.borrow().clone(), Some(Ok(page.clone())));
    let just_before = start + TTL - Duration::from_millis(1);
    assert_eq!(cache.lookup(&table, key.as_bytes(), TTL, just_before), Some(page));
    assert_eq!(cache.lookup(&table, key.as_bytes(), TTL, start + TTL), None);
    assert!(cache.flights.lock().is_empty());
}

#[test]
fn a_failure_is_shared_but_not_kept_and_a_leader_that_leaves_frees_the_rest() {
    let generations = Generations::default();
    let table = generations.handle(TableId::from_text("t"));
    let cache = QueryCache::new(Box::new(MokaStore::new(1 << 20, None)));
    let key = CacheKey::new(table.id(), |out| out.push(1));
    let now = Instant::now();
    let PageFillStart::Lead(ticket) = cache.start_fill(&table, &key, UNTIL_TTL, TTL, now) else {
        panic!()
    };
    ticket.finish(Err("no"), now);
    let PageFillStart::Lead(ticket) = cache.start_fill(&table, &key, UNTIL_TTL, TTL, now) else {
        panic!()
    };
    drop(ticket);
    assert!(matches!(cache.start_fill(&table, &key, UNTIL_TTL, TTL, now), PageFillStart::Lead(_)));
}

struct Pages {
    cache: Arc<QueryCache<()>>,
    table: TableHandle,
    key: CacheKey,
    start: Instant,
}

impl Pages {
    fn new() -> Self {
        Self::of(&Generations::default())
    }

    fn of(generations: &Generations) -> Self {
        let table = generations.handle(TableId::from_text("t"));
        let key = CacheKey::new(table.id(), |out| out.extend_from_slice(b"Query{}"));
        let cache = QueryCache::new(Box::new(MokaStore::new(1 << 20, None)));
        Self { cache, table, key, start: Instant::now() }
    }

    fn item(&self, values: &[&str]) -> CacheKey {
        CacheKey::new(self.table.id(), |out| {
            for value in values {
                stator_model::memcomparable::encode(
                    &stator_model::AttributeValue::string(*value),
                    out,
                );
            }
        })
    }

    fn partition(&self, value: &str) -> Partition {
        Partition::of(self.item(&[value]).as_bytes()).unwrap()
    }

    /// Returns the key of the Queries of the index `by-g` for this value of `g`.
    fn index_key(&self, value: &str) -> IndexKey {
        assert!(self.table.trace_index("by-g", vec!["g".to_owned()]));
        let value = AttributeValue::string(value);
        IndexKey::of(self.table.id().as_bytes(), "by-g", [("g", &value)]).unwrap()
    }

    /// Writes an item whose `g` changes from `before` to `after`. `None`: that image is not known.
    fn write(&self, before: Option<&str>, after: Option<&str>, second: u64) {
        let item = |g| CachedItem::from_item_json(format!(r#"{{"g":{{"S":"{g}"}}}}"#).as_bytes());
        let (before, after) = (before.map(item), after.map(item));
        let images = Images { before: before.as_ref(), after: after.as_ref() };
        let now = self.start + Duration::from_secs(second);
        self.table.end_pages_of_write(&self.item(&["a"]), images, now);
    }

    fn lead(&self, scope: PageScope, second: u64) -> PageTicket<()> {
        let now = self.start + Duration::from_secs(second);
        let fill = PageFill { scope, may_lag: matches!(scope, PageScope::Index(..)) };
        match self.cache.start_fill(&self.table, &self.key, fill, TTL, now) {
            PageFillStart::Lead(ticket) => ticket,
            PageFillStart::Hit(_) | PageFillStart::Join(_) => panic!("no new fill"),
        }
    }

    fn finish(&self, ticket: PageTicket<()>, body: &'static str) {
        ticket.finish(Ok(QueryPage::new(body.into())), self.start);
    }

    fn hit(&self, second: u64) -> Option<Bytes> {
        let now = self.start + Duration::from_secs(second);
        Some(self.cache.lookup(&self.table, self.key.as_bytes(), TTL, now)?.bytes().clone())
    }
}

#[test]
fn a_write_ends_the_pages_and_the_fills_of_its_partition_key_and_no_others() {
    let pages = Pages::new();
    let scope = PageScope::Partition(pages.partition("a"));
    let slow = pages.lead(scope, 0);
    pages.table.end_pages_of(&pages.item(&["a", "1"]), pages.start);
    pages.finish(pages.lead(scope, 0), "new");
    pages.finish(slow, "old");
    pages.table.end_pages_of(&pages.item(&["ab", "1"]), pages.start);
    assert_eq!(pages.hit(0).unwrap(), "new");
    pages.table.end_pages_of(&pages.item(&["a", "2"]), pages.start);
    assert_eq!(pages.hit(0), None);
}

#[test]
fn a_page_of_a_global_index_lives_briefly_until_the_index_has_caught_up() {
    let pages = Pages::new();
    let scope = PageScope::Index(pages.index_key("x"), None);
    // Writes are counted from the first fill on.
    drop(pages.lead(scope, 0));
    pages.write(Some("y"), Some("x"), 100);
    pages.finish(pages.lead(scope, 101), "page");
    assert!(pages.hit(101).is_some() && pages.hit(102).is_none());
    pages.finish(pages.lead(scope, 107), "page");
    assert!(pages.hit(200).is_some());
}

#[test]
fn a_write_ends_the_pages_of_its_old_and_new_index_key_or_else_all() {
    for (before, after, stays) in [
        (Some("y"), Some("z"), true),
        (Some("x"), Some("z"), false),
        (Some("y"), Some("x"), false),
        (None, Some("z"), false),
        (Some("y"), None, false),
    ] {
        let pages = Pages::new();
        pages.finish(pages.lead(PageScope::Index(pages.index_key("x"), None), 0), "page");
        pages.write(before, after, 50);
        assert_eq!(pages.hit(60).is_some(), stays, "from {before:?} to {after:?}");
    }
}

#[test]
fn under_the_feed_only_its_own_index_key_ends_a_page_and_no_default_ttl() {
    let generations = Generations::default();
    generations.set_fed(true);
    let pages = Pages::of(&generations);
    pages.table.lifetimes().set_defaults(true, true);
    pages.finish(pages.lead(PageScope::Index(pages.index_key("x"), None), 0), "page");
    let report = |value| {
        let key = CacheKey::of_index(pages.table.id(), pages.index_key(value));
        pages.table.end_pages_of(&key, pages.start);
    };
    pages.write(None, None, 0);
    report("y");
    assert!(pages.hit(100_000).is_some());
    report("x");
    assert!(pages.hit(0).is_none());
}

#[test]
fn a_page_is_kept_and_not_served_without_a_progress_mark() {
    let generations = Generations::default();
    generations.require_marks();
    let pages = Pages::of(&generations);
    pages.finish(pages.lead(PageScope::Table, 0), "page");
    assert!(pages.hit(0).is_none());
    pages.table.mark(Some(pages.start + Duration::from_secs(1)));
    assert!(pages.hit(0).is_some() && pages.hit(1).is_none());
}

#[test]
fn a_page_whose_writes_are_not_reported_lives_for_a_second() {
    let pages = Pages::new();
    pages.finish(pages.lead(PageScope::Unreported, 0), "page");
    assert!(pages.hit(0).is_some() && pages.hit(1).is_none());
}
