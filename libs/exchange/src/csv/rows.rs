//! The rows of a CSV file as items.

use std::borrow::Cow;
use std::io;
use std::mem::take;

use memchr::memchr;
use stator_model::{AttributeValue, Item, ScalarType};

use super::formula::unescape;
use super::header::{Column, Layout, delimiter_name, find_layout};
use super::split::{CELLS_MAX, Cell, Quotes, Split, split};
use super::types::infer;
use super::{ColumnType, CsvOptions};
use crate::fault::{Fault, Remedy, listed, shown};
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
}

/// What the notices report.
#[derive(Default)]
struct Seen {
    columns: Vec<SeenValues>,
    /// The line of the first repeated header, and their number.
    repeated_headers: Option<(u64, u64)>,
}

/// What the values of a column without a type look like.
#[derive(Clone, Copy, Default)]
struct SeenValues {
    strings: bool,
    other_types: bool,
}

impl<'s> CsvRows<'s> {
    pub(crate) fn new(
        mut window: Window<'s>,
        options: CsvOptions,
        keys: &TableKeys,
    ) -> Result<CsvRows<'s>, Fault> {
        let layout = find_layout(&mut window, &options, keys)?;
        let last_named = layout.columns.iter().rposition(|column| !column.name.is_empty());
        let columns_min = last_named.map_or(0, |at| at + 1);
        let seen = Seen {
            columns: vec![SeenValues::default(); layout.columns.len()],
            repeated_headers: None,
        };
        Ok(CsvRows { window, layout, columns_min, options, cells: Vec::new(), seen })
    }

    /// Cuts the next record into cells, and returns its length.
    fn next_record(&mut self) -> Option<Result<usize, Fault>> {
        loop {
            if self.window.rest().starts_with("\u{feff}".as_bytes()) {
                self.window.advance("\u{feff}".len());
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
                    (0, Fault::new(format!("the row is longer than {megabytes} MB")))
                }
                Split::Unclosed if self.window.has_failed() => return None,
                Split::Unclosed => (
                    rest.len().min(reach),
                    Fault::new("a value begins with a quote that is never closed"),
                ),
                Split::TooMany => {
                    (0, Fault::new(format!("the row has more than {CELLS_MAX} values")))
                }
                Split::BehindQuote(at) => (at, behind_quote(rest, at)),
            };
            self.window.waste(searched);
            return Some(Err(fault));
        }
    }

    /// `None` for a row that has no item and no fault.
    fn item(&self, record: &[u8], seen: &mut Seen) -> Option<Result<Item, Fault>> {
        let text = match std::str::from_utf8(record) {
            Ok(text) => text,
            Err(error) => return Some(Err(Fault::not_utf8(record, error))),
        };
        let is_blank = self.cells.iter().all(|cell| raw(text, cell).trim().is_empty());
        if is_blank {
            return None;
        }
        if self.is_header(text) {
            if !self.options.skip_repeated_headers
                && self.attributes(text, &mut seen.columns).is_ok()
            {
                return Some(Err(Fault::new("the row repeats the header; remove it")));
            }
            seen.repeated_headers.get_or_insert_with(|| (self.window.line(), 0)).1 += 1;
            return None;
        }
        Some(self.check_form(text).and_then(|()| self.attributes(text, &mut seen.columns)))
    }

    fn is_header(&self, text: &str) -> bool {
        let mut pairs = self.layout.columns.iter().zip(&self.cells);
        self.layout.is_named_by_file
            && self.cells.len() == self.layout.columns.len()
            && pairs.all(|(column, cell)| raw(text, cell).trim() == column.name)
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
                    "column {} has the value {} and no name",
                    at + 1,
                    shown(&value)
                )));
            }
            let value = match column.key_type.map(ColumnType::Scalar).or(column.given_type) {
                Some(column_type) => typed(column, column_type, &value)?,
                None => Some(self.untyped(value, seen)),
            };
            if let Some(value) = value {
                item.insert(column.name.clone(), value);
            }
        }
        Ok(item)
    }

    fn untyped(&self, text: Cow<'_, str>, seen: &mut SeenValues) -> AttributeValue {
        let infers = self.options.infer_types;
        let inferred = if infers || !seen.other_types { infer(&text) } else { None };
        seen.other_types |= inferred.is_some();
        seen.strings |= inferred.is_none();
        inferred.filter(|_| infers).unwrap_or_else(|| AttributeValue::S(text.into_owned()))
    }

    fn notice_on_types(&self) -> Option<Fault> {
        let infers = self.options.infer_types;
        let columns = self.layout.columns.iter().zip(&self.seen.columns);
        let doubtful = columns.filter(|(_, seen)| seen.other_types && (seen.strings || !infers));
        let names = listed(doubtful.map(|(column, _)| shown(&column.name)));
        let (text, remedy) = if infers {
            ("some values were read as strings and some as other types", Remedy::ColumnTypes)
        } else {
            (
                "values that look like numbers, booleans or JSON were read as strings",
                Remedy::InferTypes,
            )
        };
        (!names.is_empty()).then(|| Fault::new(format!("{text} in {names}")).with_remedy(remedy))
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
            let record = self.next_record()?;
            let item = match record {
                Err(fault) => {
                    // The next line may be good, even if the value in quotes was thought to go on there.
                    self.window.skip_line();
                    Some(Err(fault))
                }
                Ok(length) => {
                    let record = self.window.rest().get(..length).unwrap_or_default();
                    let mut seen = take(&mut self.seen);
                    let item = self.item(record, &mut seen);
                    self.seen = seen;
                    self.window.advance(length);
                    item
                }
            };
            if let Some(item) = item {
                return Some(Row { line, item });
            }
        }
    }

    fn notices(&self) -> Vec<Fault> {
        let titles =
            self.layout.titles.iter().map(|line| format!("line {line} was skipped as a title"));
        let headers = self.seen.repeated_headers.map(|(line, count)| match count {
            1 => format!("line {line} repeats the header, and was skipped"),
            _ => format!(
                "{count} lines repeat the header, and were skipped; the first is line {line}"
            ),
        });
        titles.chain(headers).map(Fault::new).chain(self.notice_on_types()).collect()
    }

    fn take_failure(&mut self) -> Option<io::Error> {
        self.window.take_failure()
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
) -> Result<Option<AttributeValue>, Fault> {
    if column_type != ColumnType::Scalar(ScalarType::S) && text.trim().is_empty() {
        return Ok(None);
    }
    column_type.parse(text).map(Some).map_err(|why| {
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
