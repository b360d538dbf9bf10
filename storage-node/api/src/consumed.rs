//! The capacity that a request consumed, as answers report it.

use std::collections::BTreeMap;

use stator_catalog::message::WriteOutcome;
use stator_model::json::{Object, write_list};
use stator_model::operations::ReturnConsumedCapacity;
use stator_table::IndexDefinition;
use stator_table::IndexKind;

use super::respond::Body;

/// A value for each table of a request, with the place at which the request first names the table.
pub(super) struct ByTable<'a, T>(BTreeMap<&'a str, (usize, T)>);

impl<'a, T: Default> ByTable<'a, T> {
    pub(super) fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// The value of this table, which begins as the default.
    pub(super) fn of(&mut self, table: &'a str) -> &mut T {
        let next = self.0.len();
        let (_, held) = self.0.entry(table).or_insert_with(|| (next, T::default()));
        held
    }

    /// The tables with their values, in the order in which the request first names them.
    pub(super) fn in_order(&self) -> Vec<(&'a str, &T)> {
        let mut all: Vec<_> = self.0.iter().collect();
        all.sort_by_key(|(_, (place, _))| *place);
        all.into_iter().map(|(name, (_, held))| (*name, held)).collect()
    }
}

/// Capacity units of a table and of each of its indexes. Indexes that the request did not touch are absent.
#[derive(Debug, Default, Clone, PartialEq)]
pub(super) struct Consumed {
    pub(super) table: f64,
    local: BTreeMap<String, f64>,
    global: BTreeMap<String, f64>,
    /// In KiB, and not part of the total.
    vector: BTreeMap<String, f64>,
}

impl Consumed {
    pub(super) fn of_table(units: f64) -> Self {
        Self { table: units, ..Self::default() }
    }

    pub(super) fn of_write(outcome: &WriteOutcome) -> Self {
        let mut consumed = Self::default();
        consumed.add_write(outcome);
        consumed
    }

    /// A page of an index consumes units for its entries, and for the items that were fetched for them.
    pub(super) fn of_index(index: &IndexDefinition, units: f64, fetched_units: f64) -> Self {
        let mut consumed = Self::of_table(fetched_units);
        consumed.arm(index.kind()).insert(index.name.clone(), units);
        consumed
    }

    pub(super) fn add_write(&mut self, outcome: &WriteOutcome) {
        self.table += outcome.units;
        for index in &outcome.index_units {
            *self.arm(index.kind).entry(index.name.clone()).or_default() += index.units;
        }
    }

    /// Adds the units of another part of the request.
    pub(super) fn add(&mut self, other: Self) {
        self.table += other.table;
        for (name, units) in other.local {
            *self.local.entry(name).or_default() += units;
        }
        for (name, units) in other.global {
            *self.global.entry(name).or_default() += units;
        }
        for (name, kib) in other.vector {
            *self.vector.entry(name).or_default() += kib;
        }
    }

    fn arm(&mut self, kind: IndexKind) -> &mut BTreeMap<String, f64> {
        match kind {
            IndexKind::Local => &mut self.local,
            IndexKind::Global => &mut self.global,
            IndexKind::Vector => &mut self.vector,
        }
    }

    pub(super) fn total(&self) -> f64 {
        self.table + self.local.values().sum::<f64>() + self.global.values().sum::<f64>()
    }

    /// Appends the report on the table that the request calls `table`; `mode` is TOTAL or INDEXES.
    pub(super) fn write(&self, mode: ReturnConsumedCapacity, table: &str, out: &mut Vec<u8>) {
        let mut report = Object::begin(out);
        report.text("TableName", table);
        write_units(self.total(), &mut report);
        if mode == ReturnConsumedCapacity::Indexes {
            let mut object = Object::begin(report.member("Table"));
            write_units(self.table, &mut object);
            object.end();
            write_indexes("LocalSecondaryIndexes", &self.local, &mut report);
            write_indexes("GlobalSecondaryIndexes", &self.global, &mut report);
            write_vector_indexes(&self.vector, &mut report);
        }
        report.end();
    }
}

/// Appends `ConsumedCapacity` of a request on several tables, if the caller asked for it.
pub(super) fn write_reports<'a>(
    body: &mut Body,
    mode: ReturnConsumedCapacity,
    tables: impl IntoIterator<Item = (&'a str, &'a Consumed)>,
) {
    if mode != ReturnConsumedCapacity::None {
        write_list(tables, body.member("ConsumedCapacity"), |(name, consumed), out| {
            consumed.write(mode, name, out);
        });
    }
}

/// Writes the units of each index as the object `member`, or nothing if `indexes` is empty.
fn write_indexes(member: &str, indexes: &BTreeMap<String, f64>, report: &mut Object<'_>) {
    if indexes.is_empty() {
        return;
    }
    let mut object = Object::begin(report.member(member));
    for (name, units) in indexes {
        let mut index = Object::begin(object.member(name));
        write_units(*units, &mut index);
        index.end();
    }
    object.end();
}

/// Reports the KiB that were written to each vector index.
pub(super) fn write_vector_indexes(indexes: &BTreeMap<String, f64>, report: &mut Object<'_>) {
    if indexes.is_empty() {
        return;
    }
    let mut object = Object::begin(report.member("VectorIndexes"));
    for (name, kib) in indexes {
        object
            .member(name)
            .extend(format!(r#"{{"VectorWriteRequestBytes":{:?}}}"#, kib * 1_024.0).bytes());
    }
    object.end();
}

/// Units always have a fraction: `1.0`.
fn write_units(units: f64, object: &mut Object<'_>) {
    object.member("CapacityUnits").extend_from_slice(format!("{units:?}").as_bytes());
}

#[cfg(test)]
mod tests {
    use stator_table::IndexUnits;

    use super::*;

    #[test]
    fn a_report_names_the_indexes_that_took_part() {
        let index = |name: &str, kind, units| IndexUnits { name: name.to_owned(), kind, units };
        let mut consumed = Consumed::of_write(&WriteOutcome {
            attributes: None,
            units: 1.0,
            index_units: vec![
                index("g", IndexKind::Global, 2.0),
                index("l", IndexKind::Local, 1.0),
            ],
        });
        consumed.add_write(&WriteOutcome {
            attributes: None,
            units: 3.0,
            index_units: vec![index("g", IndexKind::Global, 1.0)],
        });
        let text = |consumed: &Consumed, mode| {
            let mut out = Vec::new();
            consumed.write(mode, "T", &mut out);
            String::from_utf8(out).unwrap()
        };
        assert_eq!(
            text(&consumed, ReturnConsumedCapacity::Total),
            r#"{"TableName":"T","CapacityUnits":8.0}"#
        );
        assert_eq!(
            text(&consumed, ReturnConsumedCapacity::Indexes),
            r#"{"TableName":"T","CapacityUnits":8.0,"Table":{"CapacityUnits":4.0},"LocalSecondaryIndexes":{"l":{"CapacityUnits":1.0}},"GlobalSecondaryIndexes":{"g":{"CapacityUnits":3.0}}}"#
        );
        assert_eq!(
            text(&Consumed::of_table(0.5), ReturnConsumedCapacity::Indexes),
            r#"{"TableName":"T","CapacityUnits":0.5,"Table":{"CapacityUnits":0.5}}"#
        );
    }
}
