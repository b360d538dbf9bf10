//! What the writer of a file says about its columns, beyond Parquet's own types.
//!
//! Parquet has no type for durations or 128-bit integers. Arrow, Spark and pandas store them as something else, and keep their own
//! schema in the file's metadata.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use parquet::file::metadata::FileMetaData;
use serde_json::Value;

/// The variants of the union `Type` in Arrow's `Schema.fbs`.
const ARROW_INT: u8 = 2;
const ARROW_DURATION: u8 = 18;
/// The slots of its table `Field`.
const FIELD_NAME: usize = 0;
const FIELD_TYPE_VARIANT: usize = 2;
const FIELD_TYPE: usize = 3;
const FIELD_CHILDREN: usize = 5;
const FIELD_METADATA: usize = 6;

/// The schemas in the metadata of a file. One that is absent or unreadable says nothing.
pub(super) struct WriterSchemas {
    arrow: Vec<u8>,
    spark: Value,
    pandas: Value,
}

/// The row labels of a pandas frame, as a Python range.
pub(super) struct RangeIndex {
    pub(super) name: String,
    next: i128,
    stop: i128,
    step: i128,
}

impl RangeIndex {
    pub(super) fn rows(&self) -> i128 {
        ((self.stop - self.next + self.step - self.step.signum()) / self.step).max(0)
    }

    /// Returns the label of the next row.
    pub(super) fn advance(&mut self) -> i128 {
        self.next += self.step;
        self.next - self.step
    }
}

/// The writer's description of one field.
#[derive(Clone, Copy)]
pub(super) enum Hint<'a> {
    None,
    Arrow(FlatTable<'a>),
    Spark(&'a Value),
    Pandas(&'a Value),
}

/// A type that Parquet's annotation does not show.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Declared<'a> {
    /// A count of units with this many decimal places of a second. `None` if Parquet's annotation has the unit.
    Duration(Option<u32>),
    Months,
    Int128 {
        is_signed: bool,
    },
    Variant,
    /// An extension type of Arrow, by its name.
    Extension(&'a str),
}

impl WriterSchemas {
    pub(super) fn of(file: &FileMetaData) -> Self {
        let json = |key| serde_json::from_str(entry(file, key)?).ok();
        Self {
            arrow: entry(file, "ARROW:schema")
                .and_then(|text| BASE64_STANDARD.decode(text).ok())
                .unwrap_or_default(),
            spark: json("org.apache.spark.sql.parquet.row.metadata").unwrap_or_default(),
            pandas: json("pandas").unwrap_or_default(),
        }
    }

    /// Returns the hint for a top-level column.
    pub(super) fn column(&self, name: &str) -> Hint<'_> {
        let arrow = || {
            // An IPC message begins with its length, and since Arrow 0.15 with a marker before that.
            let message = self.arrow.strip_prefix(&[0xFF; 4]).unwrap_or(&self.arrow).get(4..)?;
            let schema = FlatTable::at_offset(message, 0)?.table(2)?;
            schema.tables(1).find(|field| field.text(FIELD_NAME) == Some(name)).map(Hint::Arrow)
        };
        let pandas = || named(self.pandas.get("columns")?, name).map(Hint::Pandas);
        arrow().or_else(pandas).unwrap_or_else(|| Hint::Spark(&self.spark).member(name))
    }

    /// Returns the names under which pandas has stored the columns of its frame.
    pub(super) fn frame_columns(&self) -> impl Iterator<Item = &str> {
        let columns = self.pandas.get("columns").and_then(Value::as_array);
        columns.into_iter().flatten().filter_map(|column| column.get("field_name")?.as_str())
    }

    /// Whether the column has the row labels of a pandas frame whose index has no name.
    pub(super) fn is_unnamed_index(&self, name: &str) -> bool {
        let columns = self.pandas.get("index_columns").and_then(Value::as_array);
        name.starts_with("__index_level_") && columns.is_some_and(|it| it.contains(&name.into()))
    }

    /// Returns the named index of a pandas frame whose labels are evenly spaced integers. pandas writes no column for it.
    pub(super) fn range_index(&self) -> Option<RangeIndex> {
        let indexes = self.pandas.get("index_columns")?.as_array()?;
        let index = indexes.iter().find(|it| it.get("kind").is_some_and(|kind| kind == "range"))?;
        let name = match index.get("name")? {
            Value::Null => return None,
            Value::String(name) => name.clone(),
            other => other.to_string(),
        };
        let [next, stop, step] =
            ["start", "stop", "step"].map(|part| index.get(part)?.as_i64().map(i128::from));
        Some(RangeIndex { name, next: next?, stop: stop?, step: step.filter(|step| *step != 0)? })
    }
}

impl<'a> Hint<'a> {
    /// Returns the hint for a field of a struct.
    pub(super) fn member(self, name: &str) -> Self {
        let found = match self {
            Self::Arrow(field) => field
                .tables(FIELD_CHILDREN)
                .find(|child| child.text(FIELD_NAME) == Some(name))
                .map(Self::Arrow),
            Self::Spark(kind) => {
                kind.get("fields").and_then(|it| named(it, name)?.get("type")).map(Self::Spark)
            }
            Self::Pandas(_) | Self::None => None,
        };
        found.unwrap_or(Self::None)
    }

    /// Returns the hint for the elements of a list.
    pub(super) fn element(self) -> Self {
        self.child(0, "elementType")
    }

    /// Returns the hints for the keys and the values of a map.
    pub(super) fn entry(self) -> [Self; 2] {
        // Arrow's map is a list of pairs.
        let pair = if let Self::Arrow(_) = self { self.element() } else { self };
        [pair.child(0, "keyType"), pair.child(1, "valueType")]
    }

    pub(super) fn declared(self) -> Option<Declared<'a>> {
        match self {
            Self::Arrow(field) => arrow_type(field),
            Self::Spark(kind) => match Vec::from_iter(kind.as_str()?.split(' '))[..] {
                ["variant"] => Some(Declared::Variant),
                ["interval", "year" | "month", ..] => Some(Declared::Months),
                ["interval", _, ..] => Some(Declared::Duration(Some(6))),
                _ => None,
            },
            Self::Pandas(column) => {
                let is_duration = column.get("numpy_type")?.as_str()?.starts_with("timedelta64");
                is_duration.then_some(Declared::Duration(None))
            }
            Self::None => None,
        }
    }

    fn child(self, in_arrow: usize, in_spark: &str) -> Self {
        let found = match self {
            Self::Arrow(field) => field.tables(FIELD_CHILDREN).nth(in_arrow).map(Self::Arrow),
            Self::Spark(kind) => kind.get(in_spark).map(Self::Spark),
            Self::Pandas(_) | Self::None => None,
        };
        found.unwrap_or(Self::None)
    }
}

/// Returns an entry of the file's metadata.
pub(super) fn entry<'a>(file: &'a FileMetaData, key: &str) -> Option<&'a str> {
    file.key_value_metadata()?.iter().find(|entry| entry.key == key)?.value.as_deref()
}

fn named<'a>(list: &'a Value, name: &str) -> Option<&'a Value> {
    list.as_array()?.iter().find(|it| it.get("name").is_some_and(|own| own == name))
}

fn arrow_type(field: FlatTable<'_>) -> Option<Declared<'_>> {
    let mut metadata = field.tables(FIELD_METADATA);
    if let Some(extension) = metadata.find(|pair| pair.text(0) == Some("ARROW:extension:name")) {
        return extension.text(1).map(Declared::Extension);
    }
    let details = field.table(FIELD_TYPE)?;
    match field.scalar(FIELD_TYPE_VARIANT)? {
        [ARROW_INT] if details.scalar(0).map(i32::from_le_bytes) == Some(128) => {
            Some(Declared::Int128 { is_signed: details.scalar(1) == Some([1]) })
        }
        // The units are seconds, milliseconds (the default), microseconds and nanoseconds.
        [ARROW_DURATION] => match details.scalar(0).map_or(1, u16::from_le_bytes) {
            unit @ 0..=3 => Some(Declared::Duration(Some(3 * u32::from(unit)))),
            _ => None,
        },
        _ => None,
    }
}

/// A table in a FlatBuffer. Every access checks its bounds.
#[derive(Clone, Copy)]
pub(super) struct FlatTable<'a> {
    buffer: &'a [u8],
    start: usize,
}

impl<'a> FlatTable<'a> {
    /// Returns the table to which the offset at `at` points.
    fn at_offset(buffer: &'a [u8], at: usize) -> Option<Self> {
        Some(Self { buffer, start: follow(buffer, at)? })
    }

    /// Returns where the field of a slot is. `None` if it has its default.
    fn position(self, slot: usize) -> Option<usize> {
        let back = i32::from_le_bytes(bytes(self.buffer, self.start)?);
        let vtable = self.start.checked_add_signed(isize::try_from(back).ok()?.checked_neg()?)?;
        let entry = |at| bytes(self.buffer, vtable + at).map(u16::from_le_bytes).map(usize::from);
        let at = 4 + 2 * slot;
        let offset = if at < entry(0)? { entry(at)? } else { 0 };
        (offset > 0).then_some(self.start + offset)
    }

    fn scalar<const N: usize>(self, slot: usize) -> Option<[u8; N]> {
        bytes(self.buffer, self.position(slot)?)
    }

    fn table(self, slot: usize) -> Option<Self> {
        Self::at_offset(self.buffer, self.position(slot)?)
    }

    /// Returns where the elements of a string or vector begin, and their number.
    fn vector(self, slot: usize) -> Option<(usize, usize)> {
        let start = follow(self.buffer, self.position(slot)?)?;
        let length = unsigned(self.buffer, start)?;
        Some((start + 4, length))
    }

    fn text(self, slot: usize) -> Option<&'a str> {
        let (start, length) = self.vector(slot)?;
        str::from_utf8(self.buffer.get(start..)?.get(..length)?).ok()
    }

    fn tables(self, slot: usize) -> impl Iterator<Item = Self> {
        let (start, length) = self.vector(slot).unwrap_or_default();
        (0..length).map_while(move |at| Self::at_offset(self.buffer, start + 4 * at))
    }
}

fn bytes<const N: usize>(buffer: &[u8], at: usize) -> Option<[u8; N]> {
    buffer.get(at..)?.first_chunk().copied()
}

fn unsigned(buffer: &[u8], at: usize) -> Option<usize> {
    u32::from_le_bytes(bytes(buffer, at)?).try_into().ok()
}

fn follow(buffer: &[u8], at: usize) -> Option<usize> {
    at.checked_add(unsigned(buffer, at)?)
}
