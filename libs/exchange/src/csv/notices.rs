//! What the reader of a CSV file tells the user although no row is bad.

use std::borrow::Cow;

use stator_model::AttributeValue;

use super::header::Layout;
use super::types::{infer, resembles_number};
use crate::budget::RowBudget;
use crate::fault::{Fault, Remedy, listed, shown};

/// What the notices report.
#[derive(Default)]
pub(super) struct Seen {
    pub(super) columns: Vec<SeenValues>,
    /// The line of the first repeated header, and their number.
    pub(super) repeated_headers: Option<(u64, u64)>,
    /// The line of the first item that may be a header.
    pub(super) doubtful_header: Option<u64>,
}

/// What the values of a column without a type look like.
#[derive(Clone, Copy, Default)]
pub(super) struct SeenValues {
    strings: bool,
    other_types: bool,
    /// Strings that may be meant as numbers.
    doubtful_numbers: bool,
}

impl Seen {
    pub(super) fn new(columns: usize) -> Self {
        Self { columns: vec![SeenValues::default(); columns], ..Self::default() }
    }

    /// `infers` is [`CsvOptions::infer_types`](super::CsvOptions::infer_types).
    pub(super) fn notices(&self, layout: &Layout, infers: bool) -> Vec<Fault> {
        let titles = layout.titles.iter().map(|line| format!("line {line} was skipped as a title"));
        let repeated = self.repeated_headers.map(|(line, count)| match count {
            1 => format!("line {line} repeats the header, and was skipped"),
            _ => format!(
                "{count} lines repeat the header, and were skipped; the first is line {line}"
            ),
        });
        let doubtful = self.doubtful_header.map(|line| {
            format!(
                "line {line} has the name of the table's key, and was read as an item; if it is a header, the rows below it got the wrong columns"
            )
        });
        let on_lines = titles.chain(repeated).chain(doubtful).map(Fault::new);
        on_lines.chain(self.on_types(layout, infers).into_iter().flatten()).collect()
    }

    fn on_types(&self, layout: &Layout, infers: bool) -> [Option<Fault>; 2] {
        let notice = |text: &str, remedy, applies: fn(&SeenValues) -> bool| {
            let columns = layout.columns.iter().zip(&self.columns);
            let columns = columns.filter(|(_, seen)| applies(seen));
            let names = listed(columns.map(|(column, _)| shown(&column.name)));
            (!names.is_empty())
                .then(|| Fault::new(format!("{text} in {names}")).with_remedy(remedy))
        };
        if !infers {
            let text = "values that look like numbers, booleans or JSON were read as strings";
            return [notice(text, Remedy::InferTypes, |seen| seen.other_types), None];
        }
        let mixed = "some values were read as strings and some as other types";
        let doubtful = "values that may be numbers were read as strings";
        [
            notice(mixed, Remedy::ColumnTypes, |seen| seen.other_types && seen.strings),
            notice(doubtful, Remedy::ColumnTypes, |seen| {
                seen.doubtful_numbers && !seen.other_types
            }),
        ]
    }
}

impl SeenValues {
    /// Returns the value of a cell in this column, and records what it looks like.
    pub(super) fn untyped(
        &mut self,
        text: Cow<'_, str>,
        infers: bool,
        budget: &mut RowBudget,
    ) -> AttributeValue {
        let inferred = if infers || !self.other_types { infer(&text, budget) } else { None };
        self.other_types |= inferred.is_some();
        self.strings |= inferred.is_none();
        self.doubtful_numbers |= infers && inferred.is_none() && resembles_number(&text);
        inferred.filter(|_| infers).unwrap_or_else(|| AttributeValue::S(text.into_owned()))
    }
}
