//! The rows of a CSV file as items.

use std::borrow::Cow;
use std::mem::take;

use memchr::{memchr, memchr2};
use stator_model::{AttributeValue, Item, ScalarType};

use super::formula::unescape;
use super::header::{Column, Layout, delimiter_name, find_layout, is_padded};
use super::joined::{FirstHeader, Likeness};
use super::notices::{Seen, SeenValues};
use super::skip::skip_record;
use super::split::{CELLS_MAX, Cell, Quotes, Split, split};
use super::{ColumnType, CsvOptions};
use crate::budget::RowBudget;
use crate::fault::{Fault, FileError, Remedy, shown};
use crate::read::{Row, RowReader};
use crate::table_keys::TableKeys;
use crate::window::{ROW_BYTES_MAX, Window};

pub(crate) struct CsvRows<'s> {
    window: Window<'s>,
    layout: Layout,
    /// The number of columns up to the last one with a name.
    columns_min: usize,
    options: CsvOptions,
    /// The cells of the record at the beginning of the window.
    cells: Vec<Cell>,
    seen: Seen,
    first_header: Option<FirstHeader>,
    /// The last line that began with a byte-order mark.
    marked_line: Option<u64>,
    /// The line of the header at which reading has stopped.
    other_header: Option<u64>,
}

/// What a record of the file is.
enum Record {
    Blank,
    Row(Result<Item, Fault>),
    /// The first header once more. `report` is set if it must count as a bad row.
    SameHeader {
        is_padded: bool,
        report: Option<Fault>,
    },
    OtherHeader,
}

/// Why the text at the beginning of the window is no record that can be read.
enum Unread {
    /// Its quotes are wrong, so the next line may be a row.
    Broken(Fault),
    /// It exceeds a limit, and nothing shows that its quotes are wrong.
    Oversized(Fault),
}

/// How much of a bad line is searched for a header.
const SEARCHED_BYTES_MAX: usize = 64 * 1024;

impl<'s> CsvRows<'s> {
    pub(crate) fn new(
        mut window: Window<'s>,
        options: CsvOptions,
        keys: &TableKeys,
    ) -> Result<CsvRows<'s>, Fault> {
        let layout = find_layout(&mut window, &options, keys)?;
        let last_named = layout.columns.iter().rposition(|column| !column.name.is_empty());
        let columns_min = last_named.map_or(0, |at| at + 1);
        Ok(CsvRows {
            seen: Seen::new(layout.columns.len()),
            first_header: FirstHeader::of(&layout, keys),
            window,
            layout,
            columns_min,
            options,
            cells: Vec::new(),
            marked_line: None,
            other_header: None,
        })
    }

    /// Cuts the next record into cells, and returns its length.
    fn next_record(&mut self) -> Option<Result<usize, Unread>> {
        loop {
            while self.window.rest().starts_with("\u{feff}".as_bytes()) {
                self.window.advance("\u{feff}".len());
                self.marked_line = Some(self.window.line());
            }
            let reach = self.window.reach();
            let rest = self.window.rest();
            if rest.is_empty() && self.window.is_last() {
                return None;
            }
            let text = rest.get(..ROW_BYTES_MAX).unwrap_or(rest);
            let is_last = self.window.is_last() && text.len() == rest.len();
            let delimiter = self.layout.delimiter;
            let (searched, fault) = match split(text, is_last, delimiter, reach, &mut self.cells) {
                Split::Record(length) => {
                    let is_cut = length == rest.len()
                        && self.window.has_failed()
                        && !rest.ends_with(b"\n")
                        && !rest.ends_with(b"\r");
                    return (!is_cut).then_some(Ok(length));
                }
                Split::Open if text.len() < ROW_BYTES_MAX => {
                    self.window.read_more();
                    continue;
                }
                Split::Open => {
                    let megabytes = ROW_BYTES_MAX / 1024 / 1024;
                    let fault = Fault::new(format!("the row is longer than {megabytes} MB"));
                    return Some(Err(Unread::Oversized(fault)));
                }
                Split::Unclosed if self.window.has_failed() => return None,
                Split::Unclosed => (
                    rest.len().min(reach),
                    Fault::new("a value begins with a quote that is never closed"),
                ),
                Split::TooMany => {
                    let fault = Fault::new(format!("the row has more than {CELLS_MAX} values"));
                    return Some(Err(Unread::Oversized(fault)));
                }
                Split::BehindQuote(at) => (at, behind_quote(rest, at)),
            };
            self.window.waste(searched);
            return Some(Err(Unread::Broken(fault)));
        }
    }

    /// Moves behind an oversized record, and returns `fault` with the lines that it takes.
    fn skip_oversized(&mut self, mut fault: Fault) -> Fault {
        let first_line = self.window.line();
        let last_line = skip_record(&mut self.window, self.layout.delimiter);
        if last_line > first_line {
            fault.hide_lines_through(last_line);
        }
        fault
    }

    /// Reads the record of `length` bytes at the beginning of the window.
    fn record(&self, length: usize, seen: &mut Seen) -> Record {
        let record = self.window.rest().get(..length).unwrap_or_default();
        let text = match std::str::from_utf8(record) {
            Ok(text) => text,
            Err(error) => return self.bad_row(Fault::not_utf8(record, error)),
        };
        let values = self.cells.iter().map(|cell| raw(text, cell));
        if values.clone().all(|value| value.trim().is_empty()) {
            return Record::Blank;
        }
        let line = self.window.line();
        let compare = |first: &FirstHeader| first.compare(values, self.marked_line == Some(line));
        let likeness = self.first_header.as_ref().map_or(Likeness::None, compare);
        match likeness {
            Likeness::Same => return self.same_header(text, seen),
            Likeness::Other => return Record::OtherHeader,
            Likeness::None | Likeness::Doubtful => {}
        }
        // With short rows, a header with another delimiter passes for a single value.
        let is_one_of_several = self.cells.len() == 1 && self.columns_min > 1;
        match self.check_form(text).and_then(|()| self.attributes(text, &mut seen.columns)) {
            Err(fault) => self.bad_row(fault),
            Ok(_) if is_one_of_several && self.has_other_header() => Record::OtherHeader,
            Ok(item) => {
                if likeness == Likeness::Doubtful {
                    seen.doubtful_header.get_or_insert(line);
                }
                Record::Row(Ok(item))
            }
        }
    }

    fn same_header(&self, text: &str, seen: &mut Seen) -> Record {
        let must_report =
            !self.options.skip_repeated_headers && self.attributes(text, &mut seen.columns).is_ok();
        if !must_report {
            seen.repeated_headers.get_or_insert_with(|| (self.window.line(), 0)).1 += 1;
        }
        Record::SameHeader {
            is_padded: is_padded(text.as_bytes(), &self.cells, self.layout.delimiter),
            report: must_report.then(|| Fault::new("the row repeats the header; remove it")),
        }
    }

    fn bad_row(&self, fault: Fault) -> Record {
        if self.has_other_header() { Record::OtherHeader } else { Record::Row(Err(fault)) }
    }

    /// Whether the line at the beginning of the window, which is no proper row, has another header in it.
    fn has_other_header(&self) -> bool {
        let rest = self.window.rest();
        let rest = rest.get(..SEARCHED_BYTES_MAX).unwrap_or(rest);
        let line = memchr2(b'\n', b'\r', rest).and_then(|end| rest.get(..end)).unwrap_or(rest);
        self.first_header.as_ref().is_some_and(|first| first.finds_other_in(line))
    }

    fn check_form(&self, text: &str) -> Result<(), Fault> {
        if memchr(b'"', text.as_bytes()).is_some() {
            let is_wrong =
                |cell: &&Cell| cell.quotes == Quotes::None && raw(text, cell).contains('"');
            if let Some(cell) = self.cells.iter().find(is_wrong) {
                return Err(Fault::new(format!(
                    "the value {} has quotes; put it in quotes, and write those inside twice",
                    shown(raw(text, cell).trim())
                )));
            }
        }
        let count = self.cells.len();
        let mut extra = self.cells.iter().skip(self.layout.columns.len());
        if extra.any(|cell| !raw(text, cell).trim().is_empty()) {
            let delimiter = delimiter_name(self.layout.delimiter);
            return Err(Fault::new(format!(
                "the row has {count} values for {} columns; a value with {delimiter} in it must be in quotes",
                self.layout.columns.len()
            )));
        }
        if count < self.columns_min && !self.options.short_rows {
            return Err(Fault::new(format!(
                "the row has {count} of {} values; a line break inside a value must be in quotes, and an empty value needs its delimiter",
                self.columns_min
            ))
            .with_remedy(Remedy::ShortRows));
        }
        Ok(())
    }

    fn attributes(&self, text: &str, seen: &mut [SeenValues]) -> Result<Item, Fault> {
        let mut item = Item::new();
        let mut budget = RowBudget::default();
        for (at, ((column, cell), seen)) in
            self.layout.columns.iter().zip(&self.cells).zip(seen).enumerate()
        {
            let value = self.value(text, cell, at > 0);
            // The service leaves out empty values, too.
            if value.is_empty() {
                continue;
            }
            if column.name.is_empty() {
                if value.trim().is_empty() {
                    continue;
                }
                return Err(Fault::new(format!(
                    "column {} has the value {} and no name: name it in the header, or remove it, as index=False does in pandas",
                    at + 1,
                    shown(&value)
                )));
            }
            let value = match column.key_type.map(ColumnType::Scalar).or(column.given_type) {
                Some(column_type) => typed(column, column_type, &value, &mut budget)?,
                None => Some(seen.untyped(value, self.options.infer_types, &mut budget)),
            };
            if let Some(value) = value {
                budget.charge(&value)?;
                item.insert(column.name.clone(), value);
            }
        }
        Ok(item)
    }

    fn value<'t>(&self, text: &'t str, cell: &Cell, is_behind_delimiter: bool) -> Cow<'t, str> {
        let value = raw(text, cell);
        let value = match cell.quotes {
            Quotes::None if self.layout.is_padded && is_behind_delimiter => {
                Cow::Borrowed(value.strip_prefix(' ').unwrap_or(value))
            }
            Quotes::None | Quotes::Around => Cow::Borrowed(value),
            Quotes::AroundAndInside => Cow::Owned(value.replace("\"\"", "\"")),
        };
        if self.options.apostrophes { Cow::Owned(unescape(&value)) } else { value }
    }
}

impl RowReader for CsvRows<'_> {
    fn next_row(&mut self) -> Option<Row> {
        if let Some(row) = self.layout.misplaced.pop_front() {
            return Some(row);
        }
        loop {
            let line = self.window.line();
            let record = match self.next_record()? {
                Err(Unread::Oversized(fault)) => Record::Row(Err(self.skip_oversized(fault))),
                Err(Unread::Broken(fault)) => {
                    self.window.fill(SEARCHED_BYTES_MAX);
                    let record = self.bad_row(fault);
                    // The next line may be good, even if the value in quotes was thought to go on there.
                    self.window.skip_line();
                    record
                }
                Ok(length) => {
                    let mut seen = take(&mut self.seen);
                    let record = self.record(length, &mut seen);
                    self.seen = seen;
                    self.window.advance(length);
                    record
                }
            };
            match record {
                Record::Blank => {}
                Record::Row(item) => return Some(Row { line, item }),
                Record::SameHeader { is_padded, report } => {
                    self.layout.is_padded = is_padded;
                    if let Some(fault) = report {
                        return Some(Row { line, item: Err(fault) });
                    }
                }
                Record::OtherHeader => {
                    self.other_header = Some(line);
                    return None;
                }
            }
        }
    }

    fn notices(&self) -> Vec<Fault> {
        self.seen.notices(&self.layout, self.options.infer_types)
    }

    fn take_failure(&mut self) -> Option<FileError> {
        let Some(line) = self.other_header else {
            return self.window.take_failure().map(FileError::Unreadable);
        };
        Some(FileError::Unsuitable(Fault::new(format!(
            "line {line} has a header that differs from the first, so the rest of the file was not read; import each part as a file of its own"
        ))))
    }
}

fn behind_quote(text: &[u8], at: usize) -> Fault {
    let before = text.get(..at).unwrap_or_default().trim_ascii_end();
    if before.ends_with(b"\\\"") {
        return Fault::new(
            "a quote is written as \\\"; inside a value in quotes, write it twice: \"\"",
        );
    }
    Fault::new(
        "something follows the closing quote of a value; a quote inside a value must be written twice",
    )
}

/// What stands in the cell, with quotes inside still written twice.
fn raw<'t>(text: &'t str, cell: &Cell) -> &'t str {
    text.get(cell.start..cell.end).unwrap_or_default()
}

/// `None` for blanks in a column that does not hold strings.
fn typed(
    column: &Column,
    column_type: ColumnType,
    text: &str,
    budget: &mut RowBudget,
) -> Result<Option<AttributeValue>, Fault> {
    if column_type != ColumnType::Scalar(ScalarType::S) && text.trim().is_empty() {
        return Ok(None);
    }
    let parsed = column_type.parse_within(text, budget);
    budget.verdict()?;
    parsed.map(Some).map_err(|why| {
        let role = if column.key_type.is_some() { "key" } else { "column" };
        Fault::new(format!(
            "the value {} of the {role} {} {why}",
            shown(text.trim()),
            shown(&column.name)
        ))
    })
}

#[cfg(test)]
mod tests;
