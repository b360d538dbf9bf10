//! Items as a CSV file for people.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::io::{self, BufWriter, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use stator_model::{AttributeValue, Item, KeySchema};

use super::formula::escape;
use crate::json::write_plain_value;

/// For whom a CSV file is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CsvStyle {
    /// For other programs: the text is written as it is.
    Exact,
    /// For spreadsheets. A byte-order mark tells Excel that the file is UTF-8. A text that a spreadsheet would run as a formula, or
    /// turn into a number as `+49 30 1234`, gets an apostrophe in front. [`CsvOptions::apostrophes`](super::CsvOptions::apostrophes)
    /// takes it away again.
    Spreadsheet,
}

/// Gathers the columns that a table's items need: the key first, then all other attributes by name.
#[derive(Clone, Debug)]
pub struct Columns {
    key: Vec<String>,
    others: BTreeSet<String>,
}

impl Columns {
    /// Only the key.
    pub fn new(key_schema: &KeySchema) -> Columns {
        let key = key_schema.attributes().map(|attribute| attribute.name.clone()).collect();
        Columns { key, others: BTreeSet::new() }
    }

    /// Adds the attributes of an item.
    pub fn add(&mut self, item: &Item) {
        for name in item.keys() {
            if !self.others.contains(name) && !self.key.contains(name) {
                self.others.insert(name.clone());
            }
        }
    }

    /// The names in their order.
    pub fn into_names(self) -> Vec<String> {
        self.key.into_iter().chain(self.others).collect()
    }
}

/// Writes items as rows of a CSV file.
///
/// A string is written as its text, a number as its digits, and a binary value as base64. Any other value becomes JSON: `true`, `null`,
/// `["a","b"]`. An absent attribute is an empty value, and so is an empty string.
pub struct CsvWriter<W: Write> {
    out: BufWriter<W>,
    columns: Vec<String>,
    style: CsvStyle,
    left_out: u64,
}

impl<W: Write> CsvWriter<W> {
    /// Writes the names of the columns.
    ///
    /// # Errors
    /// Those of `out`.
    pub fn new(mut out: W, columns: Vec<String>, style: CsvStyle) -> io::Result<CsvWriter<W>> {
        if style == CsvStyle::Spreadsheet {
            out.write_all("\u{feff}".as_bytes())?;
        }
        let mut out = BufWriter::new(out);
        write_row(columns.iter().map(|name| styled(name.into(), style)), &mut out)?;
        Ok(CsvWriter { out, columns, style, left_out: 0 })
    }

    /// Writes a row. Attributes without a column are left out, and counted.
    ///
    /// # Errors
    /// Those of the output.
    pub fn write(&mut self, item: &Item) -> io::Result<()> {
        let mut written = 0;
        let cells = self.columns.iter().map(|name| {
            let Some(value) = item.get(name) else { return Cow::Borrowed("") };
            written += 1;
            cell(value, self.style)
        });
        write_row(cells, &mut self.out)?;
        self.left_out += u64::try_from(item.len().saturating_sub(written)).unwrap_or(0);
        Ok(())
    }

    /// How many attributes had no column.
    pub fn left_out(&self) -> u64 {
        self.left_out
    }

    /// Writes what is still buffered.
    ///
    /// # Errors
    /// Those of the output.
    pub fn finish(self) -> io::Result<W> {
        self.out.into_inner().map_err(|error| error.into_error())
    }
}

fn write_row<'t>(
    cells: impl Iterator<Item = Cow<'t, str>>,
    out: &mut impl Write,
) -> io::Result<()> {
    for (at, cell) in cells.enumerate() {
        if at > 0 {
            out.write_all(b",")?;
        }
        // Some spreadsheets also split at semicolons and tabs.
        if cell.contains(['"', ',', ';', '\t', '\r', '\n']) {
            write!(out, "\"{}\"", cell.replace('"', "\"\""))?;
        } else {
            out.write_all(cell.as_bytes())?;
        }
    }
    out.write_all(b"\n")
}

fn cell(value: &AttributeValue, style: CsvStyle) -> Cow<'_, str> {
    let json = || {
        let mut json = Vec::new();
        write_plain_value(value, &mut json);
        Cow::Owned(String::from_utf8_lossy(&json).into_owned())
    };
    match value {
        AttributeValue::S(text) => styled(text.into(), style),
        AttributeValue::B(bytes) => styled(BASE64.encode(bytes).into(), style),
        AttributeValue::N(_) => json(),
        _ => styled(json(), style),
    }
}

fn styled(text: Cow<'_, str>, style: CsvStyle) -> Cow<'_, str> {
    match style {
        CsvStyle::Exact => text,
        CsvStyle::Spreadsheet => escape(&text).into(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use stator_model::json::parse_item;

    use super::*;
    use crate::table_keys::tests::keys;
    use crate::{CsvOptions, Format, ReadOptions, read};

    fn written(items: &[Item], style: CsvStyle) -> String {
        let mut columns = Columns::new(&keys().key_schema);
        items.iter().for_each(|item| columns.add(item));
        let mut out = CsvWriter::new(Vec::new(), columns.into_names(), style).unwrap();
        items.iter().for_each(|item| out.write(item).unwrap());
        assert_eq!(out.left_out(), 0);
        String::from_utf8(out.finish().unwrap()).unwrap()
    }

    #[test]
    fn values_are_written_for_people() {
        let items = [
            parse_item(br#"{"n":{"N":"-1"},"id":{"S":"a,b"},"x":{"L":[{"N":"1"},{"S":"b"}]}}"#)
                .unwrap(),
            parse_item(br#"{"n":{"N":"2"},"id":{"S":"=1+1"},"a":{"BOOL":true},"x":{"B":"+/8="}}"#)
                .unwrap(),
        ];
        assert_eq!(
            written(&items, CsvStyle::Exact),
            "id,n,a,x\n\"a,b\",-1,,\"[1,\"\"b\"\"]\"\n=1+1,2,true,+/8=\n"
        );
        assert_eq!(
            written(&items, CsvStyle::Spreadsheet),
            "\u{feff}id,n,a,x\n\"a,b\",-1,,\"[1,\"\"b\"\"]\"\n'=1+1,2,true,'+/8=\n"
        );
    }

    #[test]
    fn attributes_without_a_column_are_counted() {
        let mut out = CsvWriter::new(Vec::new(), vec!["id".to_owned()], CsvStyle::Exact).unwrap();
        out.write(&parse_item(br#"{"id":{"S":"a"},"x":{"S":"b"},"y":{"S":"c"}}"#).unwrap())
            .unwrap();
        assert_eq!(out.left_out(), 2);
    }

    proptest! {
        #[test]
        fn texts_come_back_whatever_they_are(
            texts in prop::collection::vec("['=+\\-@\"\\n\\r\\t;, a-cé]{1,6}", 1..5),
            is_for_spreadsheets: bool,
        ) {
            let items: Vec<Item> = texts.iter().enumerate().map(|(at, text)| {
                let at = u64::try_from(at).unwrap();
                Item::from([
                    ("id".to_owned(), AttributeValue::string("a")),
                    ("n".to_owned(), AttributeValue::N(at.into())),
                    ("x".to_owned(), AttributeValue::string(text)),
                ])
            }).collect();
            let style = if is_for_spreadsheets { CsvStyle::Spreadsheet } else { CsvStyle::Exact };
            let file = written(&items, style);
            let mut cells = file.split([';', '\t', '\r', '\n']).map(|cell| cell.trim_start_matches('"'));
            prop_assert!(!is_for_spreadsheets || !cells.any(|cell| cell.starts_with(['=', '+', '-', '@'])));
            let options = CsvOptions { apostrophes: is_for_spreadsheets, ..CsvOptions::default() };
            let rows = read(file.as_bytes(), &keys(), ReadOptions::new(Format::Csv(options))).unwrap();
            let found: Vec<Item> = rows.map(|row| row.unwrap().item.unwrap()).collect();
            prop_assert_eq!(found, items);
        }
    }
}
