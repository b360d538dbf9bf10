//! Files of items as rows.

use std::io::Read;

use stator_kit::text::{Encoding, TextError, Utf8Reader};
use stator_model::Item;

use crate::compression::{Compression, unpacked};
use crate::csv::{CsvOptions, CsvRows};
use crate::fault::{Fault, FileError, Remedy};
use crate::ion::IonRows;
use crate::json::{JsonRows, detect};
use crate::put_condition::PutCondition;
use crate::table_keys::TableKeys;
use crate::window::Window;

/// What a file holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Format {
    /// Items with types: `{"id":{"S":"a"}}`. They may be lines of an export, full or incremental; answers to Scan, Query or
    /// GetItem; an array; requests for BatchWriteItem; a NoSQL Workbench model; or a Data Pipeline export.
    DynamoDbJson,
    /// JSON without types: `{"id":"a","n":1}`, as lines or an array. Strings become S, numbers N.
    PlainJson,
    /// JSON with or without types, as its first items show.
    AnyJson,
    /// As [`Self::AnyJson`], but a file that does not begin like JSON is refused as a whole.
    Unknown,
    /// A table in text.
    Csv(CsvOptions),
    /// Ion in its text form.
    Ion,
}

/// How to read a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadOptions {
    /// What the file holds.
    pub format: Format,
    /// How it is compressed. Its first bytes tell if this is absent.
    pub compression: Option<Compression>,
    /// The encoding of text without a byte-order mark.
    pub encoding: Encoding,
    /// Whose items are read if a file has BatchWriteItem requests or a model for several tables. If absent, those of the first table.
    pub requests_for: Option<String>,
}

impl ReadOptions {
    /// The options for a file that tells everything but its format.
    pub fn new(format: Format) -> ReadOptions {
        ReadOptions { format, compression: None, encoding: Encoding::Unicode, requests_for: None }
    }
}

/// One row of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The line on which the row begins, from one.
    pub line: u64,
    /// The item, which may still lack its key: see [`TableKeys::check`]. Or what is wrong with the row.
    pub item: Result<Item, Fault>,
}

/// The rows of a file in their order. An error is the last thing that it gives: what follows cannot be read.
pub struct Rows<'s> {
    /// `None` after its end.
    reader: Option<Box<dyn RowReader + Send + 's>>,
    notices: Vec<Fault>,
}

/// Finds the rows of one format.
pub(crate) trait RowReader {
    /// The next row. `None` at the end of the file, and where the source failed.
    fn next_row(&mut self) -> Option<Row>;

    /// Why the rows ended before the file did.
    fn take_failure(&mut self) -> Option<FileError>;

    /// See [`Rows::notices`].
    fn notices(&self) -> Vec<Fault> {
        Vec::new()
    }

    /// See [`Rows::last_text`].
    fn last_text(&self) -> &[u8] {
        &[]
    }

    /// See [`Rows::last_condition`].
    fn last_condition(&self) -> Result<Option<PutCondition>, Fault> {
        Ok(None)
    }
}

/// Begins to read a file of items for a table. It holds the text and the values of one row at a
/// time, and leaves out a row that exceeds its [`RowBudget`](crate::RowBudget).
///
/// # Errors
/// The source fails, the file is something else than `options` say, or the first line of a CSV file does not name the columns.
pub fn read<'s>(
    source: impl Read + Send + 's,
    keys: &TableKeys,
    options: ReadOptions,
) -> Result<Rows<'s>, FileError> {
    let ReadOptions { format, compression, encoding, requests_for } = options;
    let source = unpacked(source, compression)?;
    let text = Utf8Reader::new(source, encoding).map_err(|error| match error {
        TextError::Unreadable(error) => FileError::Unreadable(error),
        other => FileError::Unsuitable(Fault::new(format!("the file {other}"))),
    })?;
    rows_in(Window::new(Box::new(text)), keys, format, requests_for)
}

fn rows_in<'s>(
    mut window: Window<'s>,
    keys: &TableKeys,
    format: Format,
    requests_for: Option<String>,
) -> Result<Rows<'s>, FileError> {
    if format == Format::Unknown && !detect::is_json(&mut window) {
        let fault = Fault::new("the format is not known, and the file does not begin like JSON");
        return Err(fault.with_remedy(Remedy::Format).into());
    }
    let reader: Box<dyn RowReader + Send + 's> = match format {
        Format::AnyJson | Format::Unknown if detect::is_plain(&mut window, keys) => {
            let notice = "read as JSON without types, which has no sets and no binary values";
            Box::new(JsonRows::plain(window, keys).with_notice(Fault::new(notice)))
        }
        Format::DynamoDbJson | Format::AnyJson | Format::Unknown => {
            Box::new(JsonRows::new(window, requests_for))
        }
        Format::PlainJson => Box::new(JsonRows::plain(window, keys)),
        Format::Csv(options) => Box::new(CsvRows::new(window, options, keys)?),
        Format::Ion => Box::new(IonRows::new(window)?),
    };
    Ok(Rows { reader: Some(reader), notices: Vec::new() })
}

impl Rows<'_> {
    /// What the user should know although no row is bad. Empty until the last row is read.
    pub fn notices(&self) -> &[Fault] {
        &self.notices
    }

    /// The text of the last row, for a report on it. Of a broken row, a part may be missing. CSV has none.
    pub fn last_text(&self) -> &[u8] {
        self.reader.as_ref().map_or(&[], |reader| reader.last_text().trim_ascii())
    }

    /// The condition of the last row. Only files for bulk puts have any.
    ///
    /// # Errors
    /// What is wrong with it. The item must not be written then.
    pub fn last_condition(&self) -> Result<Option<PutCondition>, Fault> {
        self.reader.as_ref().map_or(Ok(None), |reader| reader.last_condition())
    }
}

impl Iterator for Rows<'_> {
    type Item = Result<Row, FileError>;

    fn next(&mut self) -> Option<Result<Row, FileError>> {
        let reader = self.reader.as_mut()?;
        if let Some(row) = reader.next_row() {
            return Some(Ok(row));
        }
        let failure = reader.take_failure();
        self.notices = reader.notices();
        self.reader = None;
        failure.map(Err)
    }
}

#[cfg(test)]
mod tests;
