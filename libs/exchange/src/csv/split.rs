//! Cuts one record of CSV into its cells (RFC 4180).

use memchr::{memchr, memchr3};

/// Where a value lies in its record, without the quotes around it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cell {
    pub(super) start: usize,
    pub(super) end: usize,
    pub(super) quotes: Quotes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quotes {
    None,
    Around,
    /// The value has quotes itself, each written twice.
    AroundAndInside,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Split {
    /// The record has this many bytes, its line end included.
    Record(usize),
    /// The record goes on behind the text.
    Open,
    /// A quoted value does not end.
    Unclosed,
    /// The row has more than [`CELLS_MAX`] values.
    TooMany,
    /// Something stands between a closing quote and the next delimiter. This many bytes come before it.
    BehindQuote(usize),
}

/// The most values of a row. An item of 400 KB has no space for more attributes, and a row of delimiters alone would fill the memory.
pub(super) const CELLS_MAX: usize = 200_000;

/// Cuts the record at the beginning of `text` into `cells`. All values in quotes end within its first
/// `quoted_bytes_max` bytes.
pub(super) fn split(
    text: &[u8],
    is_last: bool,
    delimiter: u8,
    quoted_bytes_max: usize,
    cells: &mut Vec<Cell>,
) -> Split {
    cells.clear();
    let mut start = 0;
    loop {
        if cells.len() == CELLS_MAX {
            return Split::TooMany;
        }
        let behind = match opening_quote(text, start, delimiter) {
            Some(quote) => {
                let Some(cell) = quoted(text, quote + 1, quoted_bytes_max) else {
                    let is_cut = !is_last && text.len() <= quoted_bytes_max;
                    return if is_cut { Split::Open } else { Split::Unclosed };
                };
                cells.push(cell);
                without_spaces(text, cell.end + 1, delimiter)
            }
            None => {
                let rest = text.get(start..).unwrap_or_default();
                let end =
                    memchr3(delimiter, b'\n', b'\r', rest).map_or(text.len(), |at| start + at);
                cells.push(Cell { start, end, quotes: Quotes::None });
                end
            }
        };
        match (text.get(behind), text.get(behind + 1)) {
            (Some(byte), _) if *byte == delimiter => start = behind + 1,
            (Some(b'\r'), Some(b'\n')) => return Split::Record(behind + 2),
            (Some(b'\r'), None) if !is_last => return Split::Open,
            (Some(b'\n' | b'\r'), _) => return Split::Record(behind + 1),
            (Some(_), _) => return Split::BehindQuote(behind),
            (None, _) if is_last => return Split::Record(text.len()),
            (None, _) => return Split::Open,
        }
    }
}

/// The quote with which the value at `start` begins. Spaces may stand before it, as people type them behind a comma.
fn opening_quote(text: &[u8], start: usize, delimiter: u8) -> Option<usize> {
    let at = without_spaces(text, start, delimiter);
    (text.get(at) == Some(&b'"')).then_some(at)
}

fn without_spaces(text: &[u8], start: usize, delimiter: u8) -> usize {
    let rest = text.get(start..).unwrap_or_default();
    let is_space = |byte: &&u8| **byte == b' ' && delimiter != b' ';
    start + rest.iter().take_while(is_space).count()
}

/// The value whose opening quote stands before `start`. It ends within the first `bytes_max` bytes of the text.
fn quoted(text: &[u8], start: usize, bytes_max: usize) -> Option<Cell> {
    let end = text.len().min(bytes_max);
    let mut quotes = Quotes::Around;
    let mut at = start;
    loop {
        let quote = at + memchr(b'"', text.get(at..end)?)?;
        if text.get(quote + 1) != Some(&b'"') {
            return Some(Cell { start, end: quote, quotes });
        }
        quotes = Quotes::AroundAndInside;
        at = quote + 2;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cells(text: &str) -> (Split, Vec<&str>) {
        let mut cells = Vec::new();
        let split = split(text.as_bytes(), true, b',', 100, &mut cells);
        (split, cells.iter().map(|cell| &text[cell.start..cell.end]).collect())
    }

    #[test]
    fn a_record_ends_at_its_line_end_and_not_in_quotes() {
        let check = |text, length, expected: &[&str]| {
            assert_eq!(cells(text), (Split::Record(length), expected.to_vec()), "{text:?}");
        };
        check("a,b\nc", 4, &["a", "b"]);
        check("a,b\r\nc", 5, &["a", "b"]);
        check("a,b\rc", 4, &["a", "b"]);
        check("a,", 2, &["a", ""]);
        check("\n", 1, &[""]);
        check("\"a,\n\"\"b\",c\n", 11, &["a,\n\"\"b", "c"]);
        check("\"a\" , \"b\" \n", 11, &["a", "b"]);
        check("a b, c \n", 8, &["a b", " c "]);
        check("5\" pipe,b\n", 10, &["5\" pipe", "b"]);
    }

    #[test]
    fn wrong_quotes_are_noticed() {
        assert_eq!(cells("a,\"b\nc,d").0, Split::Unclosed);
        assert_eq!(cells("\"a\" b,c\n").0, Split::BehindQuote(4));
        assert_eq!(cells(&format!("\"{}\",b\n", "x".repeat(101))).0, Split::Unclosed);
        assert_eq!(cells(&"5\",\"b\n".repeat(20)).0, Split::Unclosed);
    }

    #[test]
    fn a_record_that_is_cut_anywhere_is_open() {
        let text = b"\"a\"\"\n\",b\r\n";
        let mut cells = Vec::new();
        for end in 0..text.len() {
            let found = split(&text[..end], false, b',', 100, &mut cells);
            assert_eq!(found, Split::Open, "{end}");
        }
        assert_eq!(split(text, false, b',', 100, &mut cells), Split::Record(text.len()));
    }
}
