//! Recognises the headers of later parts in a file that was joined from several.
//!
//! The reader stops at a header with other columns, and does not follow it. An item can look like a header, and following
//! one would put all later values into the wrong attributes.

use std::collections::BTreeSet;

use super::header::Layout;
use super::types::infer;
use crate::budget::RowBudget;
use crate::table_keys::TableKeys;

/// The header of a file's first part, to compare later lines with.
pub(super) struct FirstHeader {
    /// Up to the last column with a name.
    names: Vec<String>,
    /// The names that are not empty, in lower case.
    known: BTreeSet<String>,
    /// The names of the table's key attributes, in lower case.
    keys: Vec<String>,
    partition_key: String,
    delimiter: char,
}

/// How a line compares with the first header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Likeness {
    /// It does not name the table's key.
    None,
    /// It names the table's key, but so can an item: `word,12` in a list of words.
    Doubtful,
    /// It has the same names in the same order.
    Same,
    /// It is a header with other columns, or with another order.
    Other,
}

impl FirstHeader {
    /// Returns `None` if the caller has supplied the names. Every line is an item then, as in DynamoDB.
    pub(super) fn of(layout: &Layout, keys: &TableKeys) -> Option<Self> {
        let names: Vec<&str> = layout.columns.iter().map(|column| column.name.as_str()).collect();
        let names = without_empty_end(&names);
        let named = names.iter().filter(|name| !name.is_empty());
        layout.is_named_by_file.then(|| Self {
            names: names.iter().map(|name| (*name).to_owned()).collect(),
            known: named.map(|name| name.to_lowercase()).collect(),
            keys: keys.key_schema.attributes().map(|key| key.name.to_lowercase()).collect(),
            partition_key: keys.key_schema.partition_key.name.clone(),
            delimiter: char::from(layout.delimiter),
        })
    }

    /// Compares the values of a record. `follows_mark` says that a byte-order mark precedes it, so a file begins there.
    pub(super) fn compare<'t>(
        &self,
        values: impl Iterator<Item = &'t str> + Clone,
        follows_mark: bool,
    ) -> Likeness {
        let values = values.map(str::trim);
        // This test decides for nearly all rows, and allocates nothing.
        if !values.clone().any(|value| is_same_name(value, &self.partition_key)) {
            return Likeness::None;
        }
        let values: Vec<&str> = values.collect();
        let values = without_empty_end(&values);
        if self.is_repeated_by(values) {
            return Likeness::Same;
        }
        match self.known_names(values) {
            None => Likeness::None,
            Some(known) if known > 1 || follows_mark => Likeness::Other,
            Some(_) => Likeness::Doubtful,
        }
    }

    /// Whether a line that is no proper row has another header in it. That header may have another delimiter or encoding,
    /// or continue the last row of a part that lacks its final line break.
    pub(super) fn finds_other_in(&self, line: &[u8]) -> bool {
        const UTF_16_MARKS: [&[u8]; 2] = [b"\xFF\xFE", b"\xFE\xFF"];
        if UTF_16_MARKS.iter().any(|mark| line.starts_with(mark)) {
            return true;
        }
        let line = String::from_utf8_lossy(line);
        let has_delimiter = line.contains(self.delimiter);
        let separates =
            |c: char| if has_delimiter { c == self.delimiter } else { ",;\t|".contains(c) };
        let is_padding = |c: char| c == '"' || c.is_whitespace();
        let values: Vec<&str> =
            line.split(separates).map(|value| value.trim_matches(is_padding)).collect();
        let values = without_empty_end(&values);
        let header = self.behind_row(values);
        if values.len() < 2 || (has_delimiter && self.is_repeated_by(&header)) {
            return false;
        }
        let could_be_names =
            || values.iter().all(|value| infer(value, &mut RowBudget::default()).is_none());
        self.known_names(&header).is_some_and(|known| known > 1 || could_be_names())
    }

    /// Returns `values` from the first known name on. That name may be the end of a row's last value: `Grazid`.
    fn behind_row<'a>(&'a self, values: &[&'a str]) -> Vec<&'a str> {
        let is_known = |value: &&str| self.known.contains(&value.to_lowercase());
        let start = values.iter().position(is_known).unwrap_or(values.len());
        let (row, names) = values.split_at(start);
        let last = row.last().map(|value| value.to_lowercase()).unwrap_or_default();
        let later: BTreeSet<String> = names.iter().map(|name| name.to_lowercase()).collect();
        let attached =
            self.known.iter().filter(|name| last.ends_with(*name) && !later.contains(*name));
        let attached = attached.max_by_key(|name| name.len()).map(String::as_str);
        attached.into_iter().chain(names.iter().copied()).collect()
    }

    /// Counts the first header's names among `values`. Returns `None` unless they name the whole key.
    fn known_names(&self, values: &[&str]) -> Option<usize> {
        let names: BTreeSet<String> = values.iter().map(|value| value.to_lowercase()).collect();
        let names_key = self.keys.iter().all(|key| names.contains(key));
        names_key.then(|| names.intersection(&self.known).count())
    }

    fn is_repeated_by(&self, values: &[&str]) -> bool {
        // Case counts where it tells two columns apart, and in a single column: `Word` below `word` is an item.
        let named = self.names.iter().filter(|name| !name.is_empty()).count();
        let ignores_case = named > 1 && named == self.known.len();
        let is_same = |(value, name): (&&str, &String)| {
            value == name || (ignores_case && is_same_name(value, name))
        };
        values.len() == self.names.len() && values.iter().zip(&self.names).all(is_same)
    }
}

fn is_same_name(value: &str, name: &str) -> bool {
    value.chars().flat_map(char::to_lowercase).eq(name.chars().flat_map(char::to_lowercase))
}

fn without_empty_end<'a, 't>(values: &'a [&'t str]) -> &'a [&'t str] {
    let count = values.iter().rposition(|value| !value.is_empty()).map_or(0, |at| at + 1);
    values.split_at(count).0
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::write::GzEncoder;
    use stator_model::json::item_to_json;

    use crate::table_keys::tests::keys;
    use crate::{CsvOptions, Format, ReadOptions, Row, read};

    const FIRST: &str = "id,name,city\na,Anna,Graz\n";
    const ANNA: &str = r#"{"city":"Graz","id":"a","name":"Anna"}"#;
    const TOM: &str = r#"{"city":"Leeds","id":"b","name":"Tom"}"#;

    /// The options of `stator import`.
    fn with_notices() -> CsvOptions {
        CsvOptions { skip_repeated_headers: true, ..CsvOptions::default() }
    }

    /// Returns the rows, the error and the notices of a file, for a table whose key is the string `id`.
    fn outcome(file: &[u8], options: CsvOptions) -> Vec<String> {
        let mut keys = keys();
        keys.key_schema.sort_key = None;
        let mut rows = read(file, &keys, ReadOptions::new(Format::Csv(options))).unwrap();
        let show = |row| match row {
            Ok(Row { item: Ok(item), .. }) => {
                let json = String::from_utf8(item_to_json(&item)).unwrap();
                json.replace(r#"{"S":"#, "").replacen("\"}", "\"", item.len())
            }
            Ok(Row { line, item: Err(_) }) => format!("bad {line}"),
            Err(error) => format!("{error}"),
        };
        let mut found: Vec<String> = rows.by_ref().map(show).collect();
        found.extend(rows.notices().iter().map(ToString::to_string));
        found
    }

    fn stop_at(line: u64) -> String {
        format!(
            "line {line} has a header that differs from the first, so the rest of the file was not read; import each part as a file of its own"
        )
    }

    #[test]
    fn another_header_ends_the_file() {
        let short_rows = CsvOptions { short_rows: true, ..with_notices() };
        for second in [
            &b"id,city,name"[..],
            b"city,name,id",
            b"ID, City, Name",
            b"\"id\",\"city\",\"name\"",
            b"id,city",
            b"id,name",
            b"id,zip,name",
            b"id,name,city,zip",
            b"zip,id,phone,age",
            b"\xEF\xBB\xBFid,zip,phone",
            b"id;name;city",
            b"\"id\";\"name\";\"city\"",
            b"id,Gr\xF6\xDFe,name",
            b"\xFF\xFEi\0d\0",
        ] {
            let file = [FIRST.as_bytes(), second, b"\nb,Leeds,Tom\n"].concat();
            for options in [CsvOptions::default(), with_notices(), short_rows.clone()] {
                let second = String::from_utf8_lossy(second);
                assert_eq!(outcome(&file, options), [ANNA, &stop_at(3)], "{second}");
            }
        }
    }

    #[test]
    fn another_header_is_found_behind_a_row_without_a_line_break() {
        for joint in [
            "Grazid,city,name",
            "Graz\u{feff}id,city,name",
            "\"Graz\"id,city,name",
            "\"Graz\"\"id\",\"city\",\"name\"",
            "id,city,name",
            "Grazcity,id,name",
        ] {
            let file = format!("id,name,city\na,Anna,{joint}\nb,Leeds,Tom\n");
            assert_eq!(outcome(file.as_bytes(), with_notices()), [stop_at(2)], "{joint}");
        }
        let same = b"id,name,city\na,Anna,Grazid,name,city\nb,Tom,Leeds\n";
        assert_eq!(outcome(same, with_notices()), ["bad 2", TOM]);
    }

    #[test]
    fn another_header_is_found_in_a_later_gzip_member() {
        let gzip = |text: &str| {
            let mut out = GzEncoder::new(Vec::new(), flate2::Compression::fast());
            out.write_all(text.as_bytes()).unwrap();
            out.finish().unwrap()
        };
        let file = [gzip(FIRST), gzip("id,city,name\nb,Leeds,Tom\n")].concat();
        assert_eq!(outcome(&file, CsvOptions::default()), [ANNA, &stop_at(3)]);
    }

    #[test]
    fn the_same_header_is_recognised_however_it_is_written() {
        for second in [
            "\u{feff}id,name,city\nb,Tom,Leeds",
            "ID,Name,City\nb,Tom,Leeds",
            "id, name, city\nb, Tom, Leeds",
            "\"id\",\"name\",\"city\",\nb,Tom,Leeds,",
        ] {
            let file = format!("{FIRST}{second}");
            let skipped = "line 3 repeats the header, and was skipped";
            assert_eq!(outcome(file.as_bytes(), with_notices()), [ANNA, TOM, skipped], "{second}");
            assert_eq!(outcome(file.as_bytes(), CsvOptions::default()), [ANNA, "bad 3", TOM]);
        }
    }

    #[test]
    fn an_item_may_have_the_name_of_the_key_as_a_value() {
        let notice = "line 2 has the name of the table's key, and was read as an item; if it is a header, the rows below it got the wrong columns";
        for (file, item) in [
            ("id,note\nid,an identifier\n", r#"{"id":"id","note":"an identifier"}"#),
            ("id,field\na,id\n", r#"{"field":"id","id":"a"}"#),
            ("id\nID\n", r#"{"id":"ID"}"#),
        ] {
            assert_eq!(outcome(file.as_bytes(), with_notices()), [item, notice]);
        }
        let header = Some(vec!["id".to_owned(), "name".to_owned()]);
        let given = CsvOptions { header, ..with_notices() };
        assert_eq!(outcome(b"name,id\n", given), [r#"{"id":"name","name":"id"}"#]);
    }
}
