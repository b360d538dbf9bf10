//! The physical values of one leaf column, with the levels that place them in their rows.

use std::panic::{AssertUnwindSafe, catch_unwind};

use anyhow::{Context as _, Result, ensure};
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::{ByteArray, DataType, Int96};
use parquet::errors::ParquetError;
use parquet::file::reader::RowGroupReader;

/// A value in one of Parquet's physical types.
pub(super) enum Physical {
    Boolean(bool),
    Int32(i32),
    Int64(i64),
    Int96(Int96),
    Float(f32),
    Double(f64),
    Bytes(ByteArray),
}

/// Reads one leaf column of a row group, a batch of whole rows at a time.
pub(super) struct Leaf {
    reader: ColumnReader,
    /// The definition level of an entry that has a value.
    defined: i16,
    /// Empty if the column is required throughout.
    definitions: Vec<i16>,
    /// Empty if the column is in no list.
    repetitions: Vec<i16>,
    values: std::vec::IntoIter<Physical>,
    entries: usize,
    /// The next entry of the batch.
    at: usize,
}

/// The pages of a column without the empty ones. pyarrow can write such pages, and the crate takes one for the end of the column.
/// It looks ahead by reading, because the crate's own peek panics at a damaged header.
struct FilledPages {
    pages: Box<dyn PageReader>,
    is_in_list: bool,
    ahead: Option<Result<Page, ParquetError>>,
}

impl Leaf {
    /// Opens the leaf at this position in the schema.
    pub(super) fn open(group: &dyn RowGroupReader, position: usize) -> Result<Self> {
        let column = group.metadata().schema_descr().column(position);
        let (defined, pages) = (column.max_def_level(), group.get_column_page_reader(position)?);
        let pages = FilledPages { pages, is_in_list: column.max_rep_level() > 0, ahead: None };
        let reader = get_column_reader(column, Box::new(pages));
        let (definitions, repetitions, values) = Default::default();
        Ok(Self { reader, defined, definitions, repetitions, values, entries: 0, at: 0 })
    }

    /// Replaces the batch by the next `rows` rows.
    pub(super) fn load(&mut self, rows: usize) -> Result<()> {
        ensure!(self.at == self.entries, "its columns disagree on the length of a list");
        self.definitions.clear();
        self.repetitions.clear();
        let levels = (&mut self.definitions, &mut self.repetitions);
        let (values, entries) = match &mut self.reader {
            ColumnReader::BoolColumnReader(it) => batch(it, rows, levels, Physical::Boolean),
            ColumnReader::Int32ColumnReader(it) => batch(it, rows, levels, Physical::Int32),
            ColumnReader::Int64ColumnReader(it) => batch(it, rows, levels, Physical::Int64),
            ColumnReader::Int96ColumnReader(it) => batch(it, rows, levels, Physical::Int96),
            ColumnReader::FloatColumnReader(it) => batch(it, rows, levels, Physical::Float),
            ColumnReader::DoubleColumnReader(it) => batch(it, rows, levels, Physical::Double),
            ColumnReader::ByteArrayColumnReader(it) => batch(it, rows, levels, Physical::Bytes),
            ColumnReader::FixedLenByteArrayColumnReader(it) => {
                batch(it, rows, levels, |bytes| Physical::Bytes(bytes.into()))
            }
        }?;
        (self.values, self.entries, self.at) = (values.into_iter(), entries, 0);
        Ok(())
    }

    /// Returns how many of the optional and repeated fields on the path of the next entry are present.
    pub(super) fn definition(&self) -> i16 {
        self.definitions.get(self.at).copied().unwrap_or(0)
    }

    /// Returns the depth of the list that the next entry continues. 0 if it begins a row.
    pub(super) fn repetition(&self) -> i16 {
        self.repetitions.get(self.at).copied().unwrap_or(0)
    }

    /// Takes the next entry. `None` if it is null, or stands for an empty list.
    pub(super) fn take(&mut self) -> Result<Option<Physical>> {
        ensure!(self.at < self.entries, "a column has too few values");
        let has_value = self.definition() == self.defined;
        self.at += 1;
        has_value.then(|| self.values.next().context("a column has too few values")).transpose()
    }

    /// Takes all values of the batch.
    pub(super) fn take_all(&mut self) -> impl Iterator<Item = Physical> {
        self.at = self.entries;
        self.values.by_ref()
    }
}

impl PageReader for FilledPages {
    fn get_next_page(&mut self) -> Result<Option<Page>, ParquetError> {
        self.next().transpose()
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>, ParquetError> {
        Err(ParquetError::NYI("only a reader that skips rows peeks".to_owned()))
    }

    fn skip_next_page(&mut self) -> Result<(), ParquetError> {
        self.get_next_page().map(drop)
    }

    /// A list may go on in the next page.
    fn at_record_boundary(&mut self) -> Result<bool, ParquetError> {
        if self.is_in_list {
            self.ahead = self.next();
        }
        Ok(self.ahead.is_none())
    }
}

impl Iterator for FilledPages {
    type Item = Result<Page, ParquetError>;

    fn next(&mut self) -> Option<Self::Item> {
        let is_empty = |page: &Page| page.is_data_page() && page.num_values() == 0;
        self.ahead.take().or_else(|| self.pages.find(|page| !page.as_ref().is_ok_and(is_empty)))
    }
}

/// Returns the values of the next rows, and the number of their entries.
fn batch<T: DataType>(
    reader: &mut ColumnReaderImpl<T>,
    rows: usize,
    (definitions, repetitions): (&mut Vec<i16>, &mut Vec<i16>),
    wrap: fn(T::T) -> Physical,
) -> Result<(Vec<Physical>, usize)> {
    let mut values = Vec::new();
    let read = || reader.read_records(rows, Some(definitions), Some(repetitions), &mut values);
    // The crate's decoders assert the lengths in a page. After an error nobody uses the reader again.
    let read = catch_unwind(AssertUnwindSafe(read)).ok().context("a page cannot be decoded")?;
    let (found, _, entries) = read?;
    ensure!(found == rows, "a column has fewer rows than its row group");
    Ok((values.into_iter().map(wrap).collect(), entries))
}
