//! The physical values of one leaf column, with the levels that place them in their rows.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};

use anyhow::{Context as _, Result, ensure};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::{ByteArray, DataType, Int96};
use parquet::file::reader::RowGroupReader;
use parquet::schema::types::ColumnDescriptor;

use super::pages::{FlatPages, Repetitions};
use super::panics::catch_quietly;

/// The entries that are decoded at once. A byte array may be long, so it is decoded alone.
const BATCH_ENTRIES: usize = 64;
const TOO_FEW: &str = "a column has too few values";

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

/// Reads one leaf column of a row group. It holds a few entries, however long a row is.
pub(super) struct Leaf {
    reader: ColumnReader,
    /// The definition level of an entry that has a value.
    defined: i16,
    /// The repetition levels of the current page. `None` if the column is in no list.
    repetitions: Option<Repetitions>,
    /// Those of the following pages that the reader has opened.
    later_repetitions: Receiver<Repetitions>,
    /// The decoded entries that have not been taken.
    batch: VecDeque<Entry>,
    /// The rows of which an entry has been taken.
    rows_begun: usize,
}

/// A value, a null or an empty list, with its levels.
struct Entry {
    definition: i16,
    repetition: i16,
    value: Option<Physical>,
}

impl Leaf {
    /// Opens the leaf at this position in the schema.
    pub(super) fn open(group: &dyn RowGroupReader, position: usize) -> Result<Self> {
        let column = group.metadata().schema_descr().column(position);
        let defined = column.max_def_level();
        // The plan has refused columns with more than 32 levels, so a level has at most 6 bits.
        let width = usize::try_from(i16::BITS - column.max_rep_level().leading_zeros())?;
        // Each page has an entry, so a batch opens no more pages than it has entries.
        let (sender, later_repetitions) = sync_channel(if width > 0 { BATCH_ENTRIES } else { 0 });
        let pages = group.get_column_page_reader(position)?;
        let pages = FlatPages { pages, width, repetitions: sender };
        let flat = ColumnDescriptor::new(column.self_type_ptr(), defined, 0, column.path().clone());
        Ok(Self {
            reader: get_column_reader(Arc::new(flat), Box::new(pages)),
            defined,
            repetitions: (width > 0).then(Repetitions::default),
            later_repetitions,
            batch: VecDeque::new(),
            rows_begun: 0,
        })
    }

    /// Returns how many of the optional and repeated fields on the path of the next entry are present.
    pub(super) fn definition(&mut self) -> Result<i16> {
        Ok(self.peek()?.context(TOO_FEW)?.definition)
    }

    /// Returns the depth of the list that the next entry continues. 0 if it begins a row.
    pub(super) fn repetition(&mut self) -> Result<i16> {
        if self.repetitions.is_none() {
            return Ok(0);
        }
        Ok(self.peek()?.map_or(0, |entry| entry.repetition))
    }

    /// Takes the next entry. `None` if it is null, or stands for an empty list.
    pub(super) fn take(&mut self) -> Result<Option<Physical>> {
        self.peek()?;
        let entry = self.batch.pop_front().context(TOO_FEW)?;
        self.rows_begun += usize::from(entry.repetition == 0);
        Ok(entry.value)
    }

    /// Whether exactly the entries of the first `rows` rows have been taken.
    pub(super) fn is_behind(&mut self, rows: usize) -> Result<bool> {
        Ok(self.rows_begun == rows && self.repetition()? == 0)
    }

    /// Returns the next entry. `None` at the end of the column.
    fn peek(&mut self) -> Result<Option<&Entry>> {
        if self.batch.is_empty() {
            self.load()?;
        }
        Ok(self.batch.front())
    }

    /// Decodes the next batch.
    fn load(&mut self) -> Result<()> {
        let (definitions, values) = match &mut self.reader {
            ColumnReader::BoolColumnReader(it) => batch(it, BATCH_ENTRIES, Physical::Boolean),
            ColumnReader::Int32ColumnReader(it) => batch(it, BATCH_ENTRIES, Physical::Int32),
            ColumnReader::Int64ColumnReader(it) => batch(it, BATCH_ENTRIES, Physical::Int64),
            ColumnReader::Int96ColumnReader(it) => batch(it, BATCH_ENTRIES, Physical::Int96),
            ColumnReader::FloatColumnReader(it) => batch(it, BATCH_ENTRIES, Physical::Float),
            ColumnReader::DoubleColumnReader(it) => batch(it, BATCH_ENTRIES, Physical::Double),
            ColumnReader::ByteArrayColumnReader(it) => batch(it, 1, Physical::Bytes),
            ColumnReader::FixedLenByteArrayColumnReader(it) => {
                batch(it, 1, |bytes| Physical::Bytes(bytes.into()))
            }
        }?;
        let mut values = values.into_iter();
        for definition in definitions {
            let repetition = self.next_repetition().context("a page has too few levels")?;
            let value = if definition == self.defined { values.next() } else { None };
            ensure!(value.is_some() || definition != self.defined, TOO_FEW);
            self.batch.push_back(Entry { definition, repetition, value });
        }
        Ok(())
    }

    fn next_repetition(&mut self) -> Option<i16> {
        let Some(page) = &mut self.repetitions else { return Some(0) };
        if page.is_used_up() {
            *page = self.later_repetitions.try_recv().ok()?;
        }
        page.next()
    }
}

/// Decodes up to `entries` entries. Returns their definition levels, and the values that they have.
fn batch<T: DataType>(
    reader: &mut ColumnReaderImpl<T>,
    entries: usize,
    wrap: fn(T::T) -> Physical,
) -> Result<(Vec<i16>, Vec<Physical>)> {
    let mut definitions = Vec::new();
    let mut values = Vec::new();
    let read = || reader.read_records(entries, Some(&mut definitions), None, &mut values);
    // The crate's decoders assert the lengths in a page. After an error nobody uses the reader again.
    let read = catch_quietly(read).context("a page cannot be decoded")?;
    let (_, _, found) = read?;
    // A column that is required throughout stores no levels.
    definitions.resize(found, 0);
    Ok((definitions, values.into_iter().map(wrap).collect()))
}
