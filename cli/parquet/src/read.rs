//! Reads the rows of a file as items, whichever program has written it.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use parquet::basic::{Compression, ConvertedType, Type as Physical};
use parquet::file::metadata::ParquetMetaData;
use parquet::file::reader::{ChunkReader, FileReader as _, SerializedFileReader};
use parquet::record::reader::RowIter;
use parquet::record::{Field, Row};
use parquet::schema::types::TypePtr;
use stator_model::json::parse_item;
use stator_model::{AttributeValue, Item};

use crate::cell::Cell;
use crate::field::value_of;
use crate::schema::{ColumnType, METADATA_KEY, REST, Schema};
use crate::write::EVENT_COLUMNS;

/// The first bytes of every Parquet file.
pub const MAGIC: [u8; 4] = *b"PAR1";
/// The values of each column that are decoded at once. One may have 400 KB.
const BATCH_VALUES: usize = 64;

/// The rows of a file. The outer error ends the file, and the inner one concerns one row.
pub struct Rows {
    /// What the user should know about the conversion.
    pub notices: Vec<String>,
    /// The number of rows that the footer states.
    pub count: u64,
    rows: RowIter<'static>,
    /// The attribute and the type of each column.
    columns: Vec<(String, TypePtr)>,
}

impl Rows {
    /// Reads the footer.
    ///
    /// # Errors
    /// The file is no whole Parquet file, or has something that cannot become items.
    pub fn open(file: impl ChunkReader + 'static) -> Result<Self> {
        let reader = SerializedFileReader::new(file)
            .context("this is not a Parquet file, or its end is missing")?;
        let (mut notices, about) = (check(reader.metadata())?, reader.metadata().file_metadata());
        let own = about
            .key_value_metadata()
            .into_iter()
            .flatten()
            .find(|entry| entry.key == METADATA_KEY);
        let schema: Option<Schema> = own
            .and_then(|entry| entry.value.as_deref())
            .map(serde_json::from_str)
            .transpose()
            .context(METADATA_KEY)?;
        let names = || about.schema().get_fields().iter().map(|field| field.name());
        let doubtful = Vec::from_iter(names().filter(|name| *name != REST && name.contains('_')));
        if schema.is_none() && names().any(|name| name == REST) && !doubtful.is_empty() {
            notices.push(format!("another program has dropped the names of the attributes, so these columns keep their own: {}", doubtful.join(", ")));
        }
        let column = |field: &TypePtr| {
            let known = schema
                .iter()
                .flat_map(|schema| &schema.0)
                .find(|column| column.name == field.name());
            (
                known.map_or_else(|| field.name(), |column| &column.attribute).to_owned(),
                field.clone(),
            )
        };
        let (columns, count) = (
            about.schema().get_fields().iter().map(column).collect(),
            about.num_rows().unsigned_abs(),
        );
        Ok(Self {
            notices,
            count,
            columns,
            rows: RowIter::from_file_into(Box::new(reader)).with_batch_size(BATCH_VALUES),
        })
    }

    fn item(&self, row: &Row) -> Result<Item> {
        let mut item = match row.get_column_iter().find(|(name, _)| *name == REST) {
            None | Some((_, Field::Null)) => Item::new(),
            Some((_, Field::Str(json))) => parse_item(json.as_bytes())
                .map_err(|_| anyhow!("the column {REST} is not DynamoDB JSON"))?,
            Some(_) => bail!("the column {REST} is not text"),
        };
        for ((name, field), (attribute, kind)) in row.get_column_iter().zip(&self.columns) {
            if name == REST || *field == Field::Null {
                continue;
            }
            let value = value_of(field, kind).with_context(|| format!("the column {name:?}"));
            match item.get(attribute) {
                Some(exact) => ensure!(
                    agrees(field, value.ok().as_ref(), exact),
                    "the column {name:?} and {REST} have different values for it: remove one"
                ),
                None => drop(item.insert(attribute.clone(), value?)),
            }
        }
        Ok(item)
    }
}

impl Iterator for Rows {
    type Item = Result<Result<Item>>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.rows.next()?.map(|row| self.item(&row)).context("the file is damaged"))
    }
}

/// Whether a column has what an export writes there for `exact`. If not, somebody has edited one of the two.
fn agrees(field: &Field, value: Option<&AttributeValue>, exact: &AttributeValue) -> bool {
    let kind = match field {
        Field::Decimal(it) => ColumnType::Decimal(it.scale().try_into().unwrap_or(0)),
        Field::Long(_) => ColumnType::Integer,
        // The nearest double may be beyond the range of numbers, and so have no `value`.
        Field::Double(it) => {
            return Cell::of(exact, ColumnType::Double)
                .is_some_and(|(cell, _)| cell == Cell::Double(*it));
        }
        _ => ColumnType::Json,
    };
    let cell = |value| Cell::of(value, kind).map(|(cell, _)| cell);
    // Some writers turn a column of JSON into one of strings.
    value.is_some_and(|value| cell(exact) == cell(value))
        || matches!((field, cell(exact)), (Field::Str(text), Some(Cell::Bytes(json))) if text.as_bytes() == json)
}

/// Refuses what cannot be read, before the first row is written. Returns notices.
fn check(metadata: &ParquetMetaData) -> Result<Vec<String>> {
    let (schema, mut names, mut notices) =
        (metadata.file_metadata().schema_descr(), BTreeSet::new(), Vec::new());
    for field in schema.root_schema().get_fields() {
        ensure!(names.insert(field.name()), "two columns have the name {:?}", field.name());
    }
    ensure!(
        !EVENT_COLUMNS.iter().all(|name| names.contains(name)),
        "the file is part of a trigger's history, which has old and deleted items: write the view of duckdb.sql to a file, and import that"
    );
    for column in schema.columns() {
        ensure!(
            column.converted_type() != ConvertedType::INTERVAL,
            "the column {} has intervals: cast it to text or a number",
            column.path()
        );
        if column.physical_type() == Physical::INT96 {
            notices.push(format!(
                "the INT96 timestamps of the column {} are cut to milliseconds",
                column.path()
            ));
        }
    }
    for chunk in metadata.row_groups().iter().flat_map(|group| group.columns()) {
        let is_known = matches!(
            chunk.compression(),
            Compression::UNCOMPRESSED
                | Compression::SNAPPY
                | Compression::GZIP(_)
                | Compression::ZSTD(_)
        );
        ensure!(
            is_known,
            "the compression {} is not supported: write the file with Snappy, gzip or Zstandard",
            chunk.compression()
        );
    }
    Ok(notices)
}
