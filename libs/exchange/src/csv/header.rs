//! Finds out how a CSV file is written: its delimiter, and the names of its columns.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::slice;

use memchr::memchr2;
use stator_model::ScalarType;

use super::formula::unescape;
use super::split::{Cell, Quotes, Split, split};
use super::{ColumnType, CsvOptions, DELIMITERS};
use crate::fault::{Fault, shown};
use crate::read::Row;
use crate::table_keys::TableKeys;
use crate::window::Window;

/// What is known of a file before its first item.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Layout {
    pub(super) delimiter: u8,
    pub(super) columns: Vec<Column>,
    /// The names are from the file itself. Where several files were joined, they come again.
    pub(super) is_named_by_file: bool,
    /// A space follows each delimiter and is no part of the value.
    pub(super) is_padded: bool,
    /// A bad row for each line above the header that could hold an item.
    pub(super) misplaced: VecDeque<Row>,
    /// The other lines above the header, except blank ones.
    pub(super) titles: Vec<u64>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Column {
    /// Empty for a column without a name.
    pub(super) name: String,
    /// The type of a key attribute.
    pub(super) key_type: Option<ScalarType>,
    /// From [`CsvOptions::types`].
    pub(super) given_type: Option<ColumnType>,
}

/// The line with the names, and where in the text it ends.
struct Header {
    end: usize,
    names: Vec<String>,
    is_padded: bool,
}

/// At least this much is looked at. Many lines of titles, or the names of many columns, fit in.
const SAMPLE_BYTES: usize = 64 * 1024;

/// The line with the names must be one of the first. Titles, dates and empty lines may stand above it.
const HEADER_LINE_MAX: usize = 20;

/// Reads to the first item.
///
/// # Errors
/// No line names the table's key.
pub(super) fn find_layout(
    window: &mut Window<'_>,
    options: &CsvOptions,
    keys: &TableKeys,
) -> Result<Layout, Fault> {
    window.fill(SAMPLE_BYTES);
    while window.rest().starts_with("\u{feff}".as_bytes()) {
        window.advance("\u{feff}".len());
    }
    let hint = separator_line(window);
    let told = options.delimiter.or(hint);
    let candidates = told.as_ref().map_or(DELIMITERS, slice::from_ref);
    let sample = Sample { text: window.rest(), is_last: window.is_last(), keys, options };
    if let Some(names) = &options.header {
        let fits = |delimiter: &&u8| sample.first_cells(**delimiter) == names.len();
        let delimiter = candidates.iter().find(fits).or_else(|| candidates.first()).copied();
        return Ok(Layout {
            delimiter: delimiter.unwrap_or(b','),
            columns: columns(names.clone(), keys, options)?,
            ..Layout::default()
        });
    }
    if sample.text.trim_ascii().is_empty() {
        return Ok(Layout { delimiter: b',', ..Layout::default() });
    }
    let headers =
        candidates.iter().filter_map(|delimiter| Some((*delimiter, sample.header(*delimiter)?)));
    // A later value may contain the key's name between other delimiters. A title may contain it between spaces or colons.
    let first = headers.min_by_key(|(delimiter, header)| {
        (Reverse(sample.matching_rows(*delimiter, header)), b": ".contains(delimiter), header.end)
    });
    let Some((delimiter, header)) = first else {
        return Err(sample.without_header(told));
    };
    let used = sample.text.get(..header.end).unwrap_or_default();
    std::str::from_utf8(used).map_err(|error| Fault::not_utf8(used, error))?;
    let above: Vec<Header> =
        sample.lines(delimiter).take_while(|line| line.end < header.end).collect();
    let (mut misplaced, mut titles, mut start) = (Vec::new(), Vec::new(), 0);
    for line in above {
        if could_be_row(&line.names, &header.names, keys, options) {
            misplaced.push(window.line());
        } else if line.names.iter().any(|value| !value.is_empty()) {
            titles.push(window.line());
        }
        window.advance(line.end - start);
        start = line.end;
    }
    let fault = Fault::new(format!(
        "the row is above the header, which is line {}; put the header first",
        window.line()
    ));
    window.advance(header.end - start);
    Ok(Layout {
        delimiter,
        columns: columns(header.names, keys, options)?,
        is_named_by_file: true,
        is_padded: header.is_padded,
        misplaced: misplaced
            .into_iter()
            .map(|line| Row { line, item: Err(fault.clone()) })
            .collect(),
        titles,
    })
}

/// A title has a single value, and would not make an item. A line with wrong quotes has no `values`.
fn could_be_row(
    values: &[String],
    names: &[String],
    keys: &TableKeys,
    options: &CsvOptions,
) -> bool {
    let has =
        |key: &str| names.iter().zip(values).any(|(name, value)| name == key && !value.is_empty());
    let is_complete = options.short_rows || names.iter().skip(values.len()).all(String::is_empty);
    values.is_empty()
        || values.iter().filter(|value| !value.is_empty()).count() > 1
        || (is_complete && keys.key_schema.attributes().all(|key| has(&key.name)))
}

/// Skips the line `sep=;`, with which Excel is told the delimiter, and returns what it says.
fn separator_line(window: &mut Window<'_>) -> Option<u8> {
    let text = window.rest();
    let line = text.get(..memchr2(b'\n', b'\r', text)?)?;
    let line = line.strip_prefix(b"\"").unwrap_or(line);
    let name = line.get(..4)?;
    let delimiter = *line.get(4)?;
    if !name.eq_ignore_ascii_case(b"sep=") {
        return None;
    }
    window.skip_line();
    Some(delimiter)
}

fn columns(
    names: Vec<String>,
    keys: &TableKeys,
    options: &CsvOptions,
) -> Result<Vec<Column>, Fault> {
    let mut seen = BTreeMap::new();
    for (at, name) in names.iter().enumerate().filter(|(_, name)| !name.is_empty()) {
        if let Some(twin) = seen.insert(name, at) {
            return Err(Fault::new(format!(
                "the columns {} and {} are both called {}; rename one of them",
                twin + 1,
                at + 1,
                shown(name)
            )));
        }
    }
    for (name, given) in &options.types {
        if !seen.contains_key(name) && !options.supplied.contains(name) {
            return Err(Fault::new(format!(
                "a type is given for {}, but there is no such column",
                shown(name)
            )));
        }
        if let Some(declared) = keys.type_of(name).filter(|key| ColumnType::Scalar(*key) != *given)
        {
            return Err(Fault::new(format!(
                "the column {} is a key of type {}, and cannot get another type",
                shown(name),
                declared.as_str()
            )));
        }
    }
    let column = |name: String| {
        let given = options.types.iter().rfind(|(column, _)| *column == name);
        Column { key_type: keys.type_of(&name), given_type: given.map(|(_, given)| *given), name }
    };
    Ok(names.into_iter().map(column).collect())
}

/// The beginning of a file.
struct Sample<'a> {
    text: &'a [u8],
    is_last: bool,
    keys: &'a TableKeys,
    options: &'a CsvOptions,
}

impl Sample<'_> {
    fn key_names(&self) -> impl Iterator<Item = &str> {
        let names = self.keys.key_schema.attributes().map(|attribute| &attribute.name);
        names.filter(|name| !self.options.supplied.contains(name)).map(String::as_str)
    }

    /// The first line that names all key attributes of the table when it is cut at this delimiter.
    fn header(&self, delimiter: u8) -> Option<Header> {
        self.lines(delimiter)
            .take(HEADER_LINE_MAX)
            .find(|header| self.key_names().all(|key| header.names.iter().any(|name| name == key)))
    }

    /// How many consecutive lines below `header` have as many values. A single column says nothing about the delimiter.
    fn matching_rows(&self, delimiter: u8, header: &Header) -> usize {
        let width = header.names.len();
        let rows = self.lines(delimiter).skip_while(|line| line.end <= header.end);
        rows.take(HEADER_LINE_MAX).take_while(|row| width > 1 && row.names.len() == width).count()
    }

    /// The number of values on the first line that is not blank.
    fn first_cells(&self, delimiter: u8) -> usize {
        self.first_line(delimiter).map_or(0, |header| header.names.len())
    }

    fn first_line(&self, delimiter: u8) -> Option<Header> {
        self.lines(delimiter).find(|header| header.names.iter().any(|name| !name.is_empty()))
    }

    /// The lines, each as if it were the header.
    fn lines(&self, delimiter: u8) -> impl Iterator<Item = Header> {
        let mut cells = Vec::new();
        let mut start = 0;
        std::iter::from_fn(move || {
            let text = self.text.get(start..).filter(|text| !text.is_empty())?;
            let length = match split(text, self.is_last, delimiter, text.len(), &mut cells) {
                Split::Record(length) => length,
                // A line with wrong quotes names no columns.
                Split::Open | Split::Unclosed | Split::TooMany | Split::BehindQuote(_) => {
                    cells.clear();
                    memchr2(b'\n', b'\r', text)? + 1
                }
            };
            start += length;
            let names = cells.iter().map(|cell| self.name(text, cell)).collect();
            Some(Header { end: start, names, is_padded: is_padded(text, &cells, delimiter) })
        })
    }

    fn name(&self, text: &[u8], cell: &Cell) -> String {
        let name = String::from_utf8_lossy(text.get(cell.start..cell.end).unwrap_or_default());
        let name = name.trim().replace("\"\"", "\"");
        if self.options.apostrophes { unescape(&name) } else { name }
    }

    /// Why no line names the columns.
    fn without_header(&self, told: Option<u8>) -> Fault {
        if let Some(b'{' | b'[') = self.text.trim_ascii_start().first() {
            return Fault::new("the file looks like JSON, but the specified format is CSV");
        }
        let right = DELIMITERS.iter().find(|delimiter| self.header(**delimiter).is_some());
        if let (Some(told), Some(right)) = (told, right) {
            return Fault::new(format!(
                "the values are separated by {}, and not by {}",
                delimiter_name(*right),
                delimiter_name(told)
            ));
        }
        let told = told.as_ref().map_or(DELIMITERS, slice::from_ref);
        let lines = told.iter().filter_map(|delimiter| self.first_line(*delimiter));
        let names =
            lines.max_by_key(|line| line.names.len()).map(|line| line.names).unwrap_or_default();
        if names.is_empty() && !self.is_last {
            return Fault::new(format!(
                "no header ends within the first {} KB of the file",
                self.text.len() / 1024
            ));
        }
        let is_missing = |key: &&str| !names.iter().any(|name| name == key);
        let key = self.key_names().find(is_missing).unwrap_or_default();
        if let Some(like) = names.iter().find(|name| name.to_lowercase() == key.to_lowercase()) {
            return Fault::new(format!(
                "the column {} has another name than the table's key {}; names are case-sensitive",
                shown(like),
                shown(key)
            ));
        }
        Fault::new(format!(
            "no column is called {}, like the table's key; the first line has {}",
            shown(key),
            shown(&names.join(", "))
        ))
    }
}

/// Whether a space follows each delimiter of a header.
pub(super) fn is_padded(text: &[u8], cells: &[Cell], delimiter: u8) -> bool {
    delimiter != b' '
        && cells.len() > 1
        && cells.iter().skip(1).all(|cell| cell.start == cell.end || has_space_before(text, cell))
}

fn has_space_before(text: &[u8], cell: &Cell) -> bool {
    let at = match cell.quotes {
        Quotes::None => Some(cell.start),
        Quotes::Around | Quotes::AroundAndInside => cell.start.checked_sub(2),
    };
    at.and_then(|at| text.get(at)) == Some(&b' ')
}

/// A delimiter in a sentence.
pub(super) fn delimiter_name(delimiter: u8) -> String {
    match delimiter {
        b'\t' => "tabs".to_owned(),
        b' ' => "spaces".to_owned(),
        other => format!("`{}`", char::from(other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table_keys::tests::keys;

    fn layout(text: &str, options: &CsvOptions) -> Result<(Layout, String), Fault> {
        let mut window = Window::new(Box::new(text.as_bytes()));
        let layout = find_layout(&mut window, options, &keys())?;
        Ok((layout, String::from_utf8(window.rest().to_vec()).unwrap()))
    }

    fn check(text: &str, delimiter: u8, names: &[&str], rest: &str) {
        let (layout, found) = layout(text, &CsvOptions::default()).unwrap();
        let found_names: Vec<_> = layout.columns.iter().map(|column| &*column.name).collect();
        assert_eq!(
            (layout.delimiter, &*found_names, &*found),
            (delimiter, names, rest),
            "{text:?}"
        );
    }

    #[test]
    fn the_header_and_the_delimiter_are_found() {
        check("id,n\na,1\n", b',', &["id", "n"], "a,1\n");
        check("\u{feff}id;name, first;n\r\na", b';', &["id", "name, first", "n"], "a");
        check("n\tid\t\n", b'\t', &["n", "id", ""], "");
        check("id|n\n", b'|', &["id", "n"], "");
        check("id:n\n", b':', &["id", "n"], "");
        check("id n\n", b' ', &["id", "n"], "");
        check("sep=;\r\nid;n\r\na;1", b';', &["id", "n"], "a;1");
        check(" id , \"n\" \n", b',', &["id", "n"], "");
        check("The id and n of all,,\n,,\n\"id\",n,x\na,1,", b',', &["id", "n", "x"], "a,1,");
        check("id;n;x\na;1;b,id,n\n", b';', &["id", "n", "x"], "a;1;b,id,n\n");
        check("id:n\na:1\nb:x,id,n\nc:x,y,z\n", b':', &["id", "n"], "a:1\nb:x,id,n\nc:x,y,z\n");
        check("Sorted by x; id; n\nid,n\na,1\n", b',', &["id", "n"], "a,1\n");
        check("", b',', &[], "");
    }

    #[test]
    fn given_names_leave_the_first_line_to_the_items() {
        let header = Some(vec!["id".to_owned(), "n".to_owned(), "x".to_owned()]);
        let options = CsvOptions { header, ..CsvOptions::default() };
        let (layout, rest) = layout("a,b;1;c\n", &options).unwrap();
        assert_eq!((layout.delimiter, &*rest), (b';', "a,b;1;c\n"));
        assert_eq!(layout.columns[1].key_type, Some(ScalarType::N));
    }

    #[test]
    fn a_file_without_the_key_is_refused_with_the_cause() {
        let check = |text, delimiter, expected: &str| {
            let options = CsvOptions { delimiter, ..CsvOptions::default() };
            assert_eq!(layout(text, &options).unwrap_err().to_string(), expected);
        };
        check(
            "ID;n\n",
            None,
            r#"the column "ID" has another name than the table's key "id"; names are case-sensitive"#,
        );
        check(
            "id;name\n",
            None,
            r#"no column is called "n", like the table's key; the first line has "id, name""#,
        );
        let long = format!("id,n{}\n", ",column".repeat(100_000));
        let error = layout(&long, &CsvOptions::default()).unwrap_err().to_string();
        assert!(error.starts_with("no header ends within the first "), "{error}");
        check("id;n\n", Some(b','), "the values are separated by `;`, and not by `,`");
        check("{\"id\":1}\n", None, "the file looks like JSON, but the specified format is CSV");
        check("id,n,x,x\n", None, r#"the columns 3 and 4 are both called "x"; rename one of them"#);
    }
}
