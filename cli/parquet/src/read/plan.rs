//! Decides what becomes of each column of a file, before its first row is read.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, anyhow, ensure};
use parquet::basic::{Compression, Type as Storage};
use parquet::file::metadata::ParquetMetaData;
use parquet::file::reader::FileReader;
use stator_exchange::{ColumnType as GivenType, TooLarge, parse_plain_value};
use stator_model::{AttributeValue, ScalarType};

use super::hint::{RangeIndex, WriterSchemas, entry};
use super::leaf::{Leaf, Physical};
use super::meaning::Meaning;
use super::shape::{Planner, Shape};
use super::time::{Clock, Spelling, Time, nanos_of};
use super::{DAMAGED, ReadOptions};
use crate::schema::{ColumnType, METADATA_KEY, REST, Schema};
use crate::write::EVENT_COLUMNS;

const STRING: GivenType = GivenType::Scalar(ScalarType::S);
const NUMBER: GivenType = GivenType::Scalar(ScalarType::N);

pub(super) struct Plan {
    pub(super) columns: Vec<Column>,
    /// One for each leaf.
    pub(super) meanings: Vec<Meaning>,
    pub(super) index: Option<RangeIndex>,
    pub(super) notices: Vec<String>,
    /// The columns that only the metadata of pandas has.
    pub(super) missing_columns: Vec<String>,
}

pub(super) struct Column {
    pub(super) name: String,
    pub(super) attribute: String,
    pub(super) shape: Shape,
    /// Whether its numbers become strings.
    pub(super) is_numeral: bool,
}

impl Column {
    /// Returns the column as an error names it.
    pub(super) fn place(&self) -> String {
        format!("the column {:?}", self.name)
    }
}

impl Plan {
    /// # Errors
    /// A column cannot become attributes, or it is in doubt what it means.
    pub(super) fn of(file: &dyn FileReader, options: &ReadOptions) -> Result<Self> {
        check(file.metadata())?;
        let about = file.metadata().file_metadata();
        let own: Option<Schema> = entry(about, METADATA_KEY)
            .map(serde_json::from_str)
            .transpose()
            .context(METADATA_KEY)?;
        let known = |name: &str| own.as_ref()?.0.iter().find(|column| column.name == name);
        let (schemas, mut planner, mut columns) =
            (WriterSchemas::of(about), Planner::default(), Vec::new());
        for field in about.schema().get_fields() {
            let (name, shape) =
                (field.name(), planner.column(field, schemas.column(field.name()))?);
            if schemas.is_unnamed_index(name) && !options.keys.iter().any(|(key, _)| key == name) {
                planner.notices.push(format!("the column {name:?} is left out: it is the index of a pandas frame, and has no name"));
                continue;
            }
            let attribute = known(name).map_or(name, |column| &column.attribute).to_owned();
            columns.push(Column { name: name.to_owned(), attribute, shape, is_numeral: false });
        }
        let Planner { meanings, notices, .. } = planner;
        let is_stored =
            |name: &&str| about.schema().get_fields().iter().any(|it| it.name() == *name);
        let missing = schemas.frame_columns().filter(|name| !is_stored(name));
        let missing_columns = missing.map(str::to_owned).collect();
        let mut plan = Self { columns, meanings, index: None, notices, missing_columns };
        plan.add_index(file, schemas.range_index());
        plan.check_index_type(options)?;
        let rest = plan.columns.iter().find(|column| column.name == REST);
        let (is_export, has_annotations) =
            (rest.is_some(), rest.and_then(|it| plan.meaning(it)) == Some(Meaning::Json));
        for column in &mut plan.columns {
            let meaning = column.shape.scalar().and_then(|leaf| plan.meanings.get_mut(leaf));
            let given = options.types.iter().rfind(|(name, _)| *name == column.attribute);
            let is_binary = is_binary(file, column);
            let is_own_json = known(&column.name).is_some_and(|it| it.kind == ColumnType::Json);
            let storage = about.schema_descr().column(column.shape.leaves.start).physical_type();
            let key = options.keys.iter().find(|(name, _)| *name == column.attribute);
            let wanted =
                given.map(|(_, it)| *it).or_else(|| key.map(|(_, it)| GivenType::Scalar(*it)));
            match (meaning, given) {
                (Some(meaning), _)
                    if wanted == Some(STRING) && meaning.own_type(storage) == NUMBER =>
                {
                    column.is_numeral = true;
                }
                (Some(Meaning::Time(_)), None) if wanted == Some(NUMBER) => {
                    return Err(time_for_number(&column.attribute));
                }
                (Some(meaning @ Meaning::Text), None) if wanted == Some(NUMBER) => {
                    *meaning = Meaning::Given(NUMBER);
                }
                (Some(meaning @ (Meaning::Json | Meaning::Stored)), _)
                    if column.name == REST && is_binary =>
                {
                    *meaning = Meaning::Text;
                }
                (meaning, Some((name, given))) => {
                    let typed = meaning
                        .and_then(|it| it.with_type(*given, storage).map(|typed| *it = typed));
                    typed.with_context(|| format!("--types cannot change the column {name:?}: it converts strings, makes strings (S) of numbers, and makes seconds (N) of times"))?;
                }
                (Some(meaning @ (Meaning::Text | Meaning::Stored)), None)
                    if is_own_json && is_binary =>
                {
                    *meaning = Meaning::Json;
                }
                _ => {}
            }
        }
        if own.is_none() {
            plan.check_json(file, options, is_export && !has_annotations)?;
            if is_export {
                plan.note_renamed();
            }
        }
        plan.measure_int96(file, options.spelling)?;
        Ok(plan)
    }

    fn check_index_type(&self, options: &ReadOptions) -> Result<()> {
        if let Some(RangeIndex { name, .. }) = &self.index {
            let is_retyped = |(given, kind): &(String, _)| given == name && *kind != NUMBER;
            ensure!(
                !options.types.iter().any(is_retyped),
                "--types cannot change the index {name:?}, which has numbers"
            );
        }
        Ok(())
    }

    /// Returns the meaning of a column that is not nested.
    pub(super) fn meaning(&self, column: &Column) -> Option<Meaning> {
        self.meanings.get(column.shape.scalar()?).copied()
    }

    /// Takes the index of a pandas frame as an attribute, if pandas would restore it.
    fn add_index(&mut self, file: &dyn FileReader, index: Option<RangeIndex>) {
        let Some(index) = index else { return };
        let rows: i128 =
            file.metadata().row_groups().iter().map(|it| i128::from(it.num_rows())).sum();
        if index.rows() == rows && self.columns.iter().all(|it| it.attribute != index.name) {
            self.index = Some(index);
        } else {
            self.notices.push(format!(
                "the index {:?} of a pandas frame is left out: it has another length than the file, or a column has its name",
                index.name
            ));
        }
    }

    /// Looks for columns of JSON that have lost their type. pandas and Spark save them as strings, and polars as binary values.
    ///
    /// # Errors
    /// An export that `was_stripped` of that type has such a column. In another file, a binary one only gets a note.
    fn check_json(
        &mut self,
        file: &dyn FileReader,
        options: &ReadOptions,
        was_stripped: bool,
    ) -> Result<()> {
        let mut doubtful = Vec::new();
        for column in self.columns.iter().filter(|column| column.name != REST) {
            let may_be_json = match self.meaning(column) {
                Some(Meaning::Text) => was_stripped,
                Some(Meaning::Stored) => {
                    is_binary(file, column)
                        && options.types.iter().all(|(name, _)| *name != column.attribute)
                }
                _ => false,
            };
            if may_be_json && has_documents(file, column)? {
                doubtful.push(format!("{}=JSON", column.name));
            }
        }
        if !doubtful.is_empty() {
            let types = doubtful.join(",");
            ensure!(
                !was_stripped,
                "another program has saved this export, and dropped which columns have maps and lists. Add --types {types}, or S or B in place of JSON to keep them as they are"
            );
            self.notices
                .push(format!("binary values that look like JSON stay binary (--types {types})"));
        }
        Ok(())
    }

    /// Names the columns of an export that may have had other attribute names, before another program saved it.
    fn note_renamed(&mut self) {
        let others = || self.columns.iter().filter(|column| column.name != REST);
        let renamed =
            Vec::from_iter(others().map(|it| &*it.name).filter(|name| name.contains('_')))
                .join(", ");
        if !renamed.is_empty() {
            self.notices.push(format!("another program has dropped the names of the attributes, so these columns keep their own: {renamed}"));
        }
    }

    /// INT96 names no unit. Spark and Hive write microseconds, so only a column that has nanoseconds gets nine places.
    fn measure_int96(&mut self, file: &dyn FileReader, spelling: Spelling) -> Result<()> {
        for (leaf, meaning) in self.meanings.iter_mut().enumerate() {
            let Meaning::Time(Time { clock: Clock::Int96, digits, .. }) = meaning else { continue };
            let is_whole =
                |value| matches!(value, Physical::Int96(it) if nanos_of(&it) % 1_000 == 0);
            if spelling == Spelling::Short {
                let column = file.metadata().file_metadata().schema_descr().column(leaf);
                self.notices.push(format!(
                    "the INT96 timestamps of the column {} are cut to milliseconds",
                    column.path()
                ));
            } else if !all_values(file, leaf, is_whole)? {
                *digits = 9;
            }
        }
        Ok(())
    }
}

/// Whether a column is not nested, and is stored as byte arrays of any length.
fn is_binary(file: &dyn FileReader, column: &Column) -> bool {
    let leaves = file.metadata().file_metadata().schema_descr();
    column
        .shape
        .scalar()
        .is_some_and(|leaf| leaves.column(leaf).physical_type() == Storage::BYTE_ARRAY)
}

/// Whether all values of a column are JSON, and one is an object or an array.
fn has_documents(file: &dyn FileReader, column: &Column) -> Result<bool> {
    let mut has_document = false;
    let is_json = all_values(file, column.shape.leaves.start, |value| {
        let Physical::Bytes(text) = value else { return false };
        let Ok(parsed) = text.as_utf8().map(parse_plain_value) else { return false };
        has_document |= matches!(parsed, Ok(AttributeValue::M(_) | AttributeValue::L(_)));
        // A value that is too large for an item has been found to be JSON first.
        parsed.err().is_none_or(|fault| fault == TooLarge.into())
    })?;
    Ok(is_json && has_document)
}

/// Whether all values of a leaf pass a test. It stops reading at the first that does not.
pub(super) fn all_values(
    file: &dyn FileReader,
    leaf: usize,
    mut test: impl FnMut(Physical) -> bool,
) -> Result<bool> {
    for at in 0..file.num_row_groups() {
        let group = file.get_row_group(at).context(DAMAGED)?;
        let mut column = Leaf::open(&*group, leaf).context(DAMAGED)?;
        let rows = usize::try_from(group.metadata().num_rows()).context(DAMAGED)?;
        while !column.is_behind(rows).context(DAMAGED)? {
            if !column.take().context(DAMAGED)?.is_none_or(&mut test) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Refuses a file that cannot be read as a whole.
fn check(metadata: &ParquetMetaData) -> Result<()> {
    let mut names = BTreeSet::new();
    for field in metadata.file_metadata().schema().get_fields() {
        ensure!(names.insert(field.name()), "two columns have the name {:?}", field.name());
    }
    ensure!(
        !EVENT_COLUMNS.iter().all(|name| names.contains(name)),
        "the file is part of a trigger's history, which has old and deleted items: write the view of duckdb.sql to a file, and import that"
    );
    for chunk in metadata.row_groups().iter().flat_map(|group| group.columns()) {
        ensure!(
            !matches!(chunk.compression(), Compression::LZO | Compression::BROTLI(_)),
            "the column {} is compressed with Brotli or LZO: write the file with Snappy, gzip, LZ4 or Zstandard",
            chunk.column_path()
        );
        // The crate asserts this.
        let start = chunk.dictionary_page_offset().unwrap_or_else(|| chunk.data_page_offset());
        ensure!(start >= 0 && chunk.compressed_size() >= 0, DAMAGED);
    }
    Ok(())
}

/// The table may count seconds or milliseconds, and the wrong unit would give each time a second key.
fn time_for_number(name: &str) -> anyhow::Error {
    anyhow!(
        "the key {name:?} is a number, and its column has times. If the table has seconds since 1970, add --types {name}=N. \
         For milliseconds, write the column as integers"
    )
}
