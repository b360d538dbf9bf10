//! Drops all entries of a table at once, in constant time.
//!
//! Every entry carries the generation that its table had when the request behind it began. Raising the generation makes
//! all entries misses, and those of requests in flight are stored with a generation that is over. LRU removes their
//! bytes.
//!
//! Pages have a second number, which is raised alone when items of the table have changed and were dropped one by one.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::key::TableId;

/// Tables remembered. With more of them, tables without a handle are forgotten. No generation is given twice, so this
/// costs only hits.
const REMEMBERED_MAX: usize = 16_384;

/// Reads the current generations of one table without a lock.
#[derive(Clone, Debug)]
pub struct TableHandle {
    id: TableId,
    numbers: Arc<Numbers>,
}

#[derive(Debug)]
struct Numbers {
    all: AtomicU64,
    pages: AtomicU64,
}

impl TableHandle {
    /// Returns the id that the cache keys of this table begin with.
    pub fn id(&self) -> TableId {
        self.id
    }

    /// The current generation.
    pub fn generation(&self) -> u64 {
        self.numbers.all.load(Ordering::Acquire)
    }

    /// The current generation for pages. It changes whenever [`Self::generation`] does.
    pub fn page_generation(&self) -> (u64, u64) {
        (self.generation(), self.numbers.pages.load(Ordering::Acquire))
    }
}

/// The generations of all tables that have a handle.
#[derive(Debug, Default)]
pub struct Generations {
    next: AtomicU64,
    tables: Mutex<BTreeMap<TableId, Weak<Numbers>>>,
}

impl Generations {
    /// The handle of a table, which is made if there is none. All handles of a table share its generation.
    pub fn handle(&self, id: TableId) -> TableHandle {
        let mut tables = self.tables.lock();
        if let Some(numbers) = tables.get(&id).and_then(Weak::upgrade) {
            return TableHandle { id, numbers };
        }
        if tables.len() >= REMEMBERED_MAX {
            tables.retain(|_, numbers| numbers.strong_count() > 0);
        }
        let numbers =
            Arc::new(Numbers { all: AtomicU64::new(self.fresh()), pages: AtomicU64::new(0) });
        tables.insert(id, Arc::downgrade(&numbers));
        TableHandle { id, numbers }
    }

    /// The handle of a table, if somebody has one. Without any handle, the caches hold nothing of the table that they
    /// could serve.
    pub fn known(&self, id: TableId) -> Option<TableHandle> {
        let numbers = self.tables.lock().get(&id).and_then(Weak::upgrade)?;
        Some(TableHandle { id, numbers })
    }

    /// Makes every entry of the table a miss, including those of requests in flight.
    pub fn drop_table(&self, table: &TableHandle) {
        table.numbers.all.store(self.fresh(), Ordering::Release);
    }

    /// Makes every page of the table a miss, including those of requests in flight.
    pub fn drop_pages(&self, table: &TableHandle) {
        table.numbers.pages.store(self.fresh(), Ordering::Release);
    }

    /// Makes every entry of every known table a miss.
    pub fn drop_all(&self) {
        let tables = self.tables.lock();
        for numbers in tables.values().filter_map(Weak::upgrade) {
            numbers.all.store(self.fresh(), Ordering::Release);
        }
    }

    fn fresh(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handles_of_one_table_share_a_generation_and_a_number_never_returns() {
        let generations = Generations::default();
        let id = TableId::from_text("a");
        let (one, two) = (generations.handle(id), generations.handle(id));
        let other = generations.handle(TableId::from_text("b"));
        let (before, other_before) = (one.generation(), other.generation());
        generations.drop_table(&one);
        assert_eq!(one.generation(), two.generation());
        assert_ne!(two.generation(), before);
        assert_eq!(other.generation(), other_before);

        let last = one.generation();
        drop((one, two));
        assert_ne!(generations.handle(id).generation(), last, "forgotten, so nothing may match");
    }
}
