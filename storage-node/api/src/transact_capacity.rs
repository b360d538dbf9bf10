//! The capacity that transactions report: tables count twice and indexes once, and every number is repeated under its
//! kind (docs/internals/dynamodb.md, "Capacity units").

use std::collections::BTreeMap;

use stator_catalog::message::transactions::TransactWritten;
use stator_model::capacity::{read_units, write_units};
use stator_model::error::Usage;
use stator_model::json::{Object, write_list};
use stator_model::operations::ReturnConsumedCapacity;
use stator_table::IndexKind;

use super::call::Call;
use super::consumed::ByTable;
use super::consumed::write_vector_indexes;
use super::respond::Body;

/// The units that a transaction consumed on one table and its indexes.
#[derive(Default)]
struct Units {
    table: f64,
    global: BTreeMap<String, f64>,
    local: BTreeMap<String, f64>,
    vector: BTreeMap<String, f64>,
}

/// The capacity of a transaction, by table.
pub(super) struct Capacity<'a> {
    usage: Usage,
    by_table: ByTable<'a, Units>,
}

/// The capacity of a write transaction; `tables` has the table of each action as the request names it. A
/// repetition with the same token is charged as reads of what the first call wrote.
pub(super) fn written<'a>(tables: &[&'a str], written: &TransactWritten) -> Capacity<'a> {
    let usage = if written.replayed { Usage::Read } else { Usage::Write };
    let mut by_table = ByTable::<Units>::new();
    for (table, charge) in tables.iter().zip(&written.charges) {
        let units = by_table.of(table);
        let size = usize::try_from(charge.size_bytes).unwrap_or(usize::MAX);
        if written.replayed {
            units.table += 2.0 * read_units(size, true);
            continue;
        }
        units.table += 2.0 * write_units(size, 0);
        for index in &charge.index_units {
            let indexes = match index.kind {
                IndexKind::Local => &mut units.local,
                IndexKind::Global => &mut units.global,
                IndexKind::Vector => &mut units.vector,
            };
            *indexes.entry(index.name.clone()).or_default() += index.units;
        }
    }
    Capacity { usage, by_table }
}

/// The capacity of a read transaction; `sizes` has the size of each item, 0 for a missing one.
pub(super) fn read<'a>(tables: &[&'a str], sizes: impl Iterator<Item = usize>) -> Capacity<'a> {
    let mut by_table = ByTable::<Units>::new();
    for (table, size) in tables.iter().zip(sizes) {
        by_table.of(table).table += 2.0 * read_units(size, true);
    }
    Capacity { usage: Usage::Read, by_table }
}

impl Capacity<'_> {
    /// Counts the units as usage, and appends them if the caller asked for them.
    pub(super) fn report(&self, call: &Call<'_>, mode: ReturnConsumedCapacity, body: &mut Body) {
        for (table, units) in self.by_table.in_order() {
            call.count_usage(table, self.usage, units.total());
        }
        append(body, mode, self);
    }
}

impl Units {
    fn total(&self) -> f64 {
        self.table + self.global.values().chain(self.local.values()).sum::<f64>()
    }
}

/// Appends a transaction's `ConsumedCapacity` to `body`, in the detail that `mode` asks for.
fn append(body: &mut Body, mode: ReturnConsumedCapacity, capacity: &Capacity<'_>) {
    let (kind, by_table) = (capacity.usage, &capacity.by_table);
    if mode == ReturnConsumedCapacity::None {
        return;
    }
    write_list(by_table.in_order(), body.member("ConsumedCapacity"), |(table, units), out| {
        let mut report = Object::begin(out);
        report.text("TableName", table);
        append_units(kind, units.total(), &mut report);
        if mode == ReturnConsumedCapacity::Indexes {
            let mut object = Object::begin(report.member("Table"));
            append_units(kind, units.table, &mut object);
            object.end();
            write_indexes("GlobalSecondaryIndexes", kind, &units.global, &mut report);
            write_indexes("LocalSecondaryIndexes", kind, &units.local, &mut report);
            write_vector_indexes(&units.vector, &mut report);
        }
        report.end();
    });
}

/// Writes the units of each index as the object `member`, or nothing if `indexes` is empty.
fn write_indexes(
    member: &str,
    kind: Usage,
    indexes: &BTreeMap<String, f64>,
    report: &mut Object<'_>,
) {
    if indexes.is_empty() {
        return;
    }
    let mut object = Object::begin(report.member(member));
    for (name, units) in indexes {
        let mut index = Object::begin(object.member(name));
        append_units(kind, *units, &mut index);
        index.end();
    }
    object.end();
}

/// Writes `units` twice: as `CapacityUnits`, and as the read or write units of `kind`.
fn append_units(kind: Usage, units: f64, object: &mut Object<'_>) {
    let member = match kind {
        Usage::Read => "ReadCapacityUnits",
        Usage::Write => "WriteCapacityUnits",
    };
    for member in ["CapacityUnits", member] {
        object.member(member).extend_from_slice(format!("{units:?}").as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use stator_table::IndexUnits;
    use stator_transactions::Charge;

    use super::*;

    fn text(fill: impl FnOnce(&mut Body)) -> String {
        let mut body = Body::begin(0);
        fill(&mut body);
        String::from_utf8(body.end().to_vec()).unwrap()
    }

    fn outcome(replayed: bool) -> TransactWritten {
        let index_units =
            vec![IndexUnits { name: "i".to_owned(), kind: IndexKind::Global, units: 1.0 }];
        TransactWritten {
            replayed,
            charges: vec![
                Charge { size_bytes: 500, index_units },
                Charge { size_bytes: 1025, index_units: Vec::new() },
            ],
        }
    }

    #[test]
    fn writes_cost_twice_on_the_table_and_once_on_indexes() {
        let report = |mode| text(|body| append(body, mode, &written(&["T", "T"], &outcome(false))));
        assert_eq!(report(ReturnConsumedCapacity::None), "{}");
        assert_eq!(
            report(ReturnConsumedCapacity::Total),
            r#"{"ConsumedCapacity":[{"TableName":"T","CapacityUnits":7.0,"WriteCapacityUnits":7.0}]}"#
        );
        assert_eq!(
            report(ReturnConsumedCapacity::Indexes),
            concat!(
                r#"{"ConsumedCapacity":[{"TableName":"T","CapacityUnits":7.0,"WriteCapacityUnits":7.0,"#,
                r#""Table":{"CapacityUnits":6.0,"WriteCapacityUnits":6.0},"GlobalSecondaryIndexes":"#,
                r#"{"i":{"CapacityUnits":1.0,"WriteCapacityUnits":1.0}}}]}"#
            )
        );
    }

    #[test]
    fn a_replay_costs_reads_of_what_was_written() {
        let mode = ReturnConsumedCapacity::Total;
        assert_eq!(
            text(|body| append(body, mode, &written(&["U", "T"], &outcome(true)))),
            concat!(
                r#"{"ConsumedCapacity":[{"TableName":"U","CapacityUnits":2.0,"ReadCapacityUnits":2.0},"#,
                r#"{"TableName":"T","CapacityUnits":2.0,"ReadCapacityUnits":2.0}]}"#
            )
        );
    }

    #[test]
    fn each_read_is_rounded_before_it_is_doubled() {
        let mode = ReturnConsumedCapacity::Total;
        let sizes = [0, 4097];
        assert_eq!(
            text(|body| append(body, mode, &read(&["T", "T"], sizes.into_iter()))),
            r#"{"ConsumedCapacity":[{"TableName":"T","CapacityUnits":6.0,"ReadCapacityUnits":6.0}]}"#
        );
    }
}
