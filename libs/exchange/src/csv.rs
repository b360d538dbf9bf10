//! CSV as the service reads it, and as spreadsheets and people write it.

mod formula;
mod header;
mod joined;
mod notices;
mod rows;
mod skip;
mod split;
mod types;
mod write;

pub(crate) use rows::CsvRows;
pub use types::ColumnType;
pub use write::{Columns, CsvStyle, CsvWriter};

/// How a CSV file is written, as far as it does not tell itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CsvOptions {
    /// Stands between the values: one of `,;:|`, a tab or a space. Found out if absent.
    pub delimiter: Option<u8>,
    /// The names of the columns. The first line is then an item. If absent, the first line has the names.
    pub header: Option<Vec<String>>,
    /// The attributes that the caller adds to each row. The file needs no column for them, even if they are keys or have a type.
    pub supplied: Vec<String>,
    /// Takes a row with fewer values than there are columns, as if the others were empty. Excel leaves out separators behind the last
    /// value of some rows. Without this option such a row is bad, because it may also be one half of a broken line.
    pub short_rows: bool,
    /// Undoes the apostrophes of [`CsvStyle::Spreadsheet`].
    pub apostrophes: bool,
    /// Types by column name. Key attributes always have their declared type.
    pub types: Vec<(String, ColumnType)>,
    /// In a column without a type, a value that looks like a number, boolean, null, list, map or set becomes one.
    pub infer_types: bool,
    /// For callers that show [`Rows::notices`](crate::Rows::notices). Otherwise a repeated header that could be an item is a bad row.
    pub skip_repeated_headers: bool,
}

/// Possible delimiters. A space comes last, because it also stands in titles and names.
const DELIMITERS: &[u8] = b",;\t|: ";
