use super::*;
use crate::store::MokaStore;
use crate::{Generations, Partition, TableId};

const TTL: Duration = Duration::from_secs(300);

#[test]
fn a_page_lives_to_its_ttl_and_misses_are_fetched_once() {
    let generations = Generations::default();
    let table = generations.handle(TableId::from_text("t"));
    let cache = QueryCache::<()>::new(Box::new(MokaStore::new(1 << 20, None)));
    let key = CacheKey::new(table.id(), |out| out.extend_from_slice(b"Query{}"));
    let start = Instant::now();
    let PageFillStart::Lead(ticket) = cache.start_fill(&table, &key, PageScope::Ttl, TTL, start)
    else {
        panic!()
    };
    let PageFillStart::Join(flight) = cache.start_fill(&table, &key, PageScope::Ttl, TTL, start)
    else {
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
    let PageFillStart::Lead(ticket) = cache.start_fill(&table, &key, PageScope::Ttl, TTL, now)
    else {
        panic!()
    };
    ticket.finish(Err("no"), now);
    let PageFillStart::Lead(ticket) = cache.start_fill(&table, &key, PageScope::Ttl, TTL, now)
    else {
        panic!()
    };
    drop(ticket);
    assert!(matches!(
        cache.start_fill(&table, &key, PageScope::Ttl, TTL, now),
        PageFillStart::Lead(_)
    ));
}

struct Pages {
    cache: Arc<QueryCache<()>>,
    table: TableHandle,
    key: CacheKey,
    start: Instant,
}

impl Pages {
    fn new() -> Self {
        let table = Generations::default().handle(TableId::from_text("t"));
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

    fn lead(&self, scope: PageScope, second: u64) -> PageTicket<()> {
        let now = self.start + Duration::from_secs(second);
        match self.cache.start_fill(&self.table, &self.key, scope, TTL, now) {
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
    pages.table.end_pages_of(&pages.item(&["a", "1"]));
    pages.finish(pages.lead(scope, 0), "new");
    pages.finish(slow, "old");
    pages.table.end_pages_of(&pages.item(&["ab", "1"]));
    assert_eq!(pages.hit(0).unwrap(), "new");
    pages.table.end_pages_of(&pages.item(&["a", "2"]));
    assert_eq!(pages.hit(0), None);
}

#[test]
fn a_page_of_a_global_index_lives_briefly_until_the_index_has_caught_up() {
    let pages = Pages::new();
    let fill = |second| pages.finish(pages.lead(PageScope::LaggingIndex(None), second), "page");
    for written in [0, 100] {
        fill(written);
        assert!(pages.hit(written + 1).is_some() && pages.hit(written + 2).is_none());
        fill(written + 5);
        assert!(pages.hit(written + 100).is_some());
        pages.table.end_pages_of(&pages.item(&["a"]));
        assert!(pages.hit(written + 100).is_none());
    }
}

#[test]
fn a_page_whose_writes_are_not_reported_lives_for_a_second() {
    let pages = Pages::new();
    pages.finish(pages.lead(PageScope::Unreported, 0), "page");
    assert!(pages.hit(0).is_some() && pages.hit(1).is_none());
}
