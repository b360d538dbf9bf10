//! Writes a file, with one row group in memory.

use std::io::Write;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use jiff::Timestamp;
use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::column::writer::ColumnWriter;
use parquet::data_type::{ByteArray, FixedLenByteArray};
use parquet::file::metadata::KeyValue;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::Type;
use stator_model::Item;
use stator_model::json::item_to_json;

use crate::cell::Cell;
use crate::schema::{ColumnType, METADATA_KEY, PRECISION, REST, Schema};

const ROW_GROUP_BYTES: usize = 32 << 20;
/// What a buffered value needs beside its bytes.
const CELL_OVERHEAD_BYTES: usize = 48;
/// The text columns of an [`Event`], in the order of its fields.
pub(crate) const EVENT_COLUMNS: [&str; 4] = ["_copy", "_event", "_key", "_sequence"];
pub(crate) const TIME: &str = "_time";

/// What the rows of a file are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// Each row is an item.
    Items,
    /// Each row is a version of an item, with its [`Event`].
    History,
    /// As [`Self::History`], in a copy that release 0.4 began. It declares the time as local, and all files of a copy must agree.
    LocalHistory,
}

/// Where a row of a history comes from.
#[derive(Clone, Debug)]
pub struct Event {
    /// The copy that the row belongs to. Later copies have greater ids.
    pub copy: String,
    /// [`Self::COPY`], [`Self::COMPLETE`], or the `eventName` of a stream record.
    pub name: String,
    /// A text that is the same for all versions of an item.
    pub key: String,
    /// Orders the versions of an item. It is empty for a copied item.
    pub sequence: String,
    /// When the item was changed or copied.
    pub time: Timestamp,
}

impl Event {
    /// A scan has read the item.
    pub const COPY: &str = "COPY";
    /// The row has no item, and says that the scan has ended.
    pub const COMPLETE: &str = "COMPLETE";
}

/// A file under construction.
pub struct Writer<W: Write + Send> {
    file: SerializedFileWriter<W>,
    schema: Schema,
    columns: Vec<Values>,
    buffered_bytes: usize,
}

/// One column of a row group. Only the list of its type has values.
#[derive(Default)]
struct Values {
    /// For each row: 1 if it has a value, else 0.
    levels: Vec<i16>,
    bytes: Vec<ByteArray>,
    integers: Vec<i64>,
    decimals: Vec<FixedLenByteArray>,
    doubles: Vec<f64>,
    booleans: Vec<bool>,
}

impl<W: Write + Send> Writer<W> {
    /// Begins a file.
    ///
    /// # Errors
    /// `out` fails.
    pub fn new(out: W, schema: &Schema, layout: Layout) -> Result<Self> {
        let typed = schema.0.iter().map(|column| field(&column.name, column.kind));
        let mut fields = Vec::from_iter(typed.chain([field(REST, ColumnType::Json)]));
        if layout != Layout::Items {
            fields.extend(EVENT_COLUMNS.map(|name| field(name, ColumnType::String)));
            let time = LogicalType::timestamp(layout == Layout::History, TimeUnit::MILLIS);
            fields.push(
                Type::primitive_type_builder(TIME, Physical::INT64)
                    .with_logical_type(Some(time))
                    .build(),
            );
        }
        let columns = fields.iter().map(|_| Values::default()).collect();
        let fields =
            fields.into_iter().map(|field| field.map(Arc::new)).collect::<Result<_, _>>()?;
        let root = Type::group_type_builder("item").with_fields(fields).build()?;
        let properties = WriterProperties::builder()
            .set_compression(Compression::SNAPPY)
            // Statistics of pages would stay in memory until the end of the file.
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_key_value_metadata(Some(vec![KeyValue::new(
                METADATA_KEY.to_owned(),
                serde_json::to_string(schema)?,
            )]));
        let file = SerializedFileWriter::new(out, Arc::new(root), Arc::new(properties.build()))?;
        Ok(Self { file, schema: schema.clone(), columns, buffered_bytes: 0 })
    }

    /// Adds a row. Only a history keeps the `event`.
    ///
    /// # Errors
    /// The output fails.
    pub fn write(&mut self, mut item: Item, event: Option<Event>) -> Result<()> {
        let mut row = Vec::with_capacity(self.columns.len());
        for column in &self.schema.0 {
            let (cell, is_exact) =
                item.get(&column.attribute).and_then(|value| Cell::of(value, column.kind)).unzip();
            if is_exact == Some(true) {
                item.remove(&column.attribute);
            }
            row.push(cell);
        }
        row.push((!item.is_empty()).then(|| Cell::Bytes(item_to_json(&item))));
        if let Some(Event { copy, name, key, sequence, time }) = event {
            row.extend(
                [copy, name, key, sequence].map(|text| Some(Cell::Bytes(text.into_bytes()))),
            );
            row.push(Some(Cell::Integer(time.as_millisecond())));
        }
        let mut cells = row.into_iter();
        for values in &mut self.columns {
            self.buffered_bytes += values.push(cells.next().flatten());
        }
        if self.buffered_bytes >= ROW_GROUP_BYTES { self.flush() } else { Ok(()) }
    }

    /// Returns the size of the finished row groups.
    pub fn written_bytes(&self) -> usize {
        self.file.bytes_written()
    }

    /// Writes the last rows and the footer.
    ///
    /// # Errors
    /// The output fails.
    pub fn finish(mut self) -> Result<W> {
        self.flush()?;
        Ok(self.file.into_inner()?)
    }

    fn flush(&mut self) -> Result<()> {
        if std::mem::take(&mut self.buffered_bytes) == 0 {
            return Ok(());
        }
        let mut group = self.file.next_row_group()?;
        for values in self.columns.iter_mut().map(std::mem::take) {
            let (mut column, levels) = (
                group.next_column()?.context("a column is missing")?,
                Some(values.levels.as_slice()),
            );
            match column.untyped() {
                ColumnWriter::ByteArrayColumnWriter(out) => {
                    out.write_batch(&values.bytes, levels, None)
                }
                ColumnWriter::Int64ColumnWriter(out) => {
                    out.write_batch(&values.integers, levels, None)
                }
                ColumnWriter::FixedLenByteArrayColumnWriter(out) => {
                    out.write_batch(&values.decimals, levels, None)
                }
                ColumnWriter::DoubleColumnWriter(out) => {
                    out.write_batch(&values.doubles, levels, None)
                }
                ColumnWriter::BoolColumnWriter(out) => {
                    out.write_batch(&values.booleans, levels, None)
                }
                _ => unreachable!("`field` makes no other type"),
            }?;
            column.close()?;
        }
        Ok(group.close().map(drop)?)
    }
}

impl Values {
    /// Adds a row, and returns about how much memory it takes.
    fn push(&mut self, cell: Option<Cell>) -> usize {
        self.levels.push(cell.is_some().into());
        let mut size = CELL_OVERHEAD_BYTES;
        match cell {
            None => size = size_of::<i16>(),
            Some(Cell::Bytes(bytes)) => {
                size += bytes.capacity();
                self.bytes.push(bytes.into());
            }
            Some(Cell::Integer(integer)) => self.integers.push(integer),
            Some(Cell::Decimal(scaled)) => self.decimals.push(scaled.to_be_bytes().to_vec().into()),
            Some(Cell::Double(float)) => self.doubles.push(float),
            Some(Cell::Boolean(flag)) => self.booleans.push(flag),
        }
        size
    }
}

fn field(name: &str, kind: ColumnType) -> parquet::errors::Result<Type> {
    let of =
        |physical, logical| Type::primitive_type_builder(name, physical).with_logical_type(logical);
    let builder = match kind {
        ColumnType::String => of(Physical::BYTE_ARRAY, Some(LogicalType::String)),
        ColumnType::Json => of(Physical::BYTE_ARRAY, Some(LogicalType::Json)),
        ColumnType::Binary => of(Physical::BYTE_ARRAY, None),
        ColumnType::Integer => of(Physical::INT64, None),
        ColumnType::Double => of(Physical::DOUBLE, None),
        ColumnType::Boolean => of(Physical::BOOLEAN, None),
        ColumnType::Decimal(scale) => of(
            Physical::FIXED_LEN_BYTE_ARRAY,
            Some(LogicalType::decimal(scale.into(), PRECISION.into())),
        )
        .with_length(16)
        .with_precision(PRECISION.into())
        .with_scale(scale.into()),
    };
    builder.with_repetition(Repetition::OPTIONAL).build()
}
