//! The rows of usage: what a booking or a new count writes, and what a report reads. It only reads a snapshot.

use std::collections::BTreeMap;
use std::ops::Bound;

use stator_catalog::message::figures::Booking;
use stator_catalog::rows::Row;
use stator_catalog::rows::usage::{
    BookedRow, DAYS_PREFIX, STORED_PREFIX, StoredRow, UsageRow, booked_key, stored_key, usage_key,
};
use stator_catalog::{CatalogError, read};
use stator_core::change::catalog_write;
use stator_engine::{Direction, EngineSnapshot, Keyspace};
use stator_kit::task::boxed;
use stator_replication::EngineWrite;
use stator_table::keys::after_prefix;

/// How many days are kept, with today.
pub const DAYS_MAX: u64 = 100;
/// Old rows that one entry removes at most. That is more than an entry adds.
const REMOVED_MAX: usize = 4_096;

/// The usage of one table on one UTC day.
#[derive(Debug, Clone, PartialEq)]
pub struct DayOfTable {
    /// The table's name.
    pub table: String,
    /// UTC days since 1970.
    pub day: u64,
    /// Read units that the table and its indexes have consumed on the day.
    pub read_units: f64,
    /// Write units that the table and its indexes have consumed on the day.
    pub write_units: f64,
    /// The last count up to the end of the day.
    pub bytes: u64,
}

/// The rows as one snapshot has them.
pub struct Ledger {
    pub(super) state: Box<dyn EngineSnapshot>,
    pub(super) today: u64,
}

impl Ledger {
    /// Returns the writes that add `booking` to the rows. There are none if it is in them already, or if its day is no longer kept.
    pub(super) fn book(&self, booking: &Booking) -> Result<Vec<EngineWrite>, CatalogError> {
        let Booking { run, sequence, day, ref tables } = *booking;
        let booked: BookedRow = read(&*self.state, &booked_key(day, run))?.unwrap_or_default();
        if sequence <= booked.sequence || day < self.first_day() {
            return Ok(Vec::new());
        }
        let mut writes = vec![catalog_write(booked_key(day, run).into(), &BookedRow { sequence })];
        for (table, read_units, write_units) in tables {
            let key = usage_key(day, table);
            let mut row: UsageRow = read(&*self.state, &key)?.unwrap_or_default();
            row.read_units += read_units;
            row.write_units += write_units;
            writes.push(catalog_write(key.into(), &row));
        }
        self.with_removals(writes)
    }

    /// Returns the writes that record the sizes of tables. There are none unless a size has changed.
    /// `counted` has every table, with its bytes if they are known.
    pub(super) fn note_sizes(
        &self,
        counted: &BTreeMap<String, Option<u64>>,
    ) -> Result<Vec<EngineWrite>, CatalogError> {
        let stored = self.stored()?;
        let deleted = stored.keys().filter(|table| !counted.contains_key(*table));
        let known = counted.iter().filter_map(|(table, bytes)| Some((table, (*bytes)?)));
        let mut writes = Vec::new();
        for (table, bytes) in known.chain(deleted.map(|table| (table, 0))) {
            let before = stored.get(table).copied().unwrap_or(0);
            if bytes == before {
                continue;
            }
            let key = usage_key(self.today, table);
            let mut row: UsageRow = read(&*self.state, &key)?.unwrap_or_default();
            row.bytes_before.get_or_insert(before);
            writes.push(catalog_write(key.into(), &row));
            let value = (bytes > 0).then(|| StoredRow { bytes }.encode());
            let key = stored_key(table).into();
            writes.push(EngineWrite { keyspace: Keyspace::Catalog, key, value });
        }
        if writes.is_empty() { Ok(writes) } else { self.with_removals(writes) }
    }

    /// The last `days` days, by table and day. A day without units and bytes is left out.
    #[boxed]
    pub async fn report(&self, days: u64) -> Result<Vec<DayOfTable>, CatalogError> {
        let mut sizes = self.stored()?;
        let mut all = Vec::new();
        for day in (self.first_day()..=self.today).rev().take_while(|day| self.today - day < days) {
            let mut rows: BTreeMap<String, UsageRow> = self.rows(&usage_key(day, ""))?;
            for table in sizes.keys() {
                rows.entry(table.clone()).or_default();
            }
            for (table, UsageRow { read_units, write_units, bytes_before }) in rows {
                let bytes = sizes.get(&table).copied().unwrap_or(0);
                sizes.extend(bytes_before.map(|before| (table.clone(), before)));
                if bytes > 0 || read_units + write_units > 0.0 {
                    all.push(DayOfTable { table, day, read_units, write_units, bytes });
                }
            }
            tokio::task::yield_now().await;
        }
        all.sort_by(|one, other| (&one.table, one.day).cmp(&(&other.table, other.day)));
        Ok(all)
    }

    fn first_day(&self) -> u64 {
        (self.today + 1).saturating_sub(DAYS_MAX)
    }

    fn stored(&self) -> Result<BTreeMap<String, u64>, CatalogError> {
        let rows = self.rows::<StoredRow>(STORED_PREFIX)?;
        Ok(rows.into_iter().map(|(table, row)| (table, row.bytes)).collect())
    }

    /// Reads the rows under `prefix`, by the table name that follows it in their keys.
    fn rows<R: Row>(&self, prefix: &[u8]) -> Result<BTreeMap<String, R>, CatalogError> {
        let end = after_prefix(prefix.to_vec());
        let (lower, upper) = (Bound::Included(prefix), Bound::Excluded(end.as_slice()));
        let mut rows = BTreeMap::new();
        for row in self.state.scan(Keyspace::Catalog, lower, upper, Direction::Forward) {
            let (key, value) = row?;
            let table = String::from_utf8_lossy(key.get(prefix.len()..).unwrap_or_default());
            rows.insert(table.into_owned(), R::decode(&value)?);
        }
        Ok(rows)
    }

    /// Adds the removal of old rows to `writes`. Old rows go only with a write that is due anyway.
    fn with_removals(
        &self,
        mut writes: Vec<EngineWrite>,
    ) -> Result<Vec<EngineWrite>, CatalogError> {
        let end = usage_key(self.first_day(), "");
        let (lower, upper) = (Bound::Included(DAYS_PREFIX), Bound::Excluded(end.as_slice()));
        let old = self.state.scan(Keyspace::Catalog, lower, upper, Direction::Forward);
        for row in old.take(REMOVED_MAX + writes.len()) {
            writes.push(EngineWrite { keyspace: Keyspace::Catalog, key: row?.0, value: None });
        }
        Ok(writes)
    }
}

#[cfg(test)]
mod tests {
    use stator_engine::{Engine as _, MemoryEngine, WriteBatch};

    use super::*;

    struct Rows(MemoryEngine);

    impl Rows {
        fn on(&self, today: u64) -> Ledger {
            Ledger { state: self.0.snapshot(), today }
        }

        /// Returns how many rows it has written.
        fn apply(&self, writes: Vec<EngineWrite>) -> usize {
            let (mut batch, count) = (WriteBatch::new(), writes.len());
            for EngineWrite { keyspace, key, value } in writes {
                match value {
                    Some(value) => batch.put(keyspace, key, value),
                    None => batch.delete(keyspace, key),
                };
            }
            self.0.write(batch).unwrap();
            count
        }

        fn book(&self, today: u64, (run, sequence): (u128, u64), day: u64) -> usize {
            let booking = Booking { run, sequence, day, tables: vec![("t".to_owned(), 0.5, 2.0)] };
            self.apply(self.on(today).book(&booking).unwrap())
        }

        fn count(&self, today: u64, tables: &[(&str, Option<u64>)]) -> usize {
            let counted = tables.iter().map(|(name, bytes)| ((*name).to_owned(), *bytes)).collect();
            self.apply(self.on(today).note_sizes(&counted).unwrap())
        }

        async fn days(&self, today: u64, days: u64) -> Vec<(u64, f64, f64, u64)> {
            let report = self.on(today).report(days).await.unwrap();
            report.iter().map(|one| (one.day, one.read_units, one.write_units, one.bytes)).collect()
        }
    }

    #[tokio::test]
    async fn a_repeated_or_late_booking_counts_once() {
        let rows = Rows(MemoryEngine::new());
        for booking in [(1, 1), (1, 1), (1, 2), (2, 1), (1, 1), (1, 2), (2, 1)] {
            rows.book(500, booking, 500);
        }
        rows.book(501, (1, 3), 500);
        rows.book(501, (1, 4), 501);
        assert_eq!(rows.days(501, 7).await, [(500, 2.0, 8.0, 0), (501, 0.5, 2.0, 0)]);
        assert_eq!(rows.days(501, 1).await, [(501, 0.5, 2.0, 0)]);
    }

    #[tokio::test]
    async fn bytes_last_through_idle_days_without_a_write_and_end_with_the_table() {
        let rows = Rows(MemoryEngine::new());
        rows.count(500, &[("t", Some(5))]);
        rows.count(500, &[("t", Some(10))]);
        assert_eq!(rows.count(501, &[("t", Some(10)), ("empty", Some(0))]), 0);
        assert_eq!(rows.count(501, &[("t", None)]), 0);
        rows.count(502, &[("t", Some(30))]);
        rows.count(504, &[]);
        let bytes: Vec<_> = rows.days(505, 30).await.iter().map(|one| (one.0, one.3)).collect();
        assert_eq!(bytes, [(500, 10), (501, 10), (502, 30), (503, 30)]);
    }

    #[tokio::test]
    async fn old_days_are_removed_and_never_come_back() {
        let rows = Rows(MemoryEngine::new());
        rows.count(500, &[("t", Some(7))]);
        (500..650).for_each(|day| assert!(rows.book(day, (1, day), day) > 0));
        assert_eq!(rows.book(649, (1, 500), 500), 0);
        let days = rows.days(649, 1_000).await;
        assert_eq!((days.len(), days[0]), (100, (550, 0.5, 2.0, 7)));
        let all =
            rows.0.scan(Keyspace::Catalog, Bound::Unbounded, Bound::Unbounded, Direction::Forward);
        assert_eq!(all.count(), 2 * 100 + 1);
    }
}
