//! Which attributes have a column, under which name and with which type.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use anyhow::{Result, bail, ensure};
use serde::{Deserialize, Serialize};

/// The column with the values that no typed column holds exactly.
pub(crate) const REST: &str = "_rest";
/// The entry of a file's metadata that has its [`Schema`].
pub(crate) const METADATA_KEY: &str = "stator.columns";
/// Some tables use data as attribute names. Their rarest attributes stay in [`REST`].
pub(crate) const COLUMNS_MAX: usize = 250;
/// An attribute with a longer name gets no column.
pub(crate) const ATTRIBUTE_BYTES_MAX: usize = 255;
/// The digits of a decimal column.
pub(crate) const PRECISION: u8 = 38;
/// Redshift allows 127 bytes, and a name may get a suffix.
const NAME_BYTES_MAX: usize = 120;

/// The typed columns of a file. Within a copy, columns are only ever added, so engines can read old and new files as one table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schema(pub(crate) Vec<Column>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) attribute: String,
    #[serde(rename = "type")]
    pub(crate) kind: ColumnType,
}

/// The type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum ColumnType {
    /// Strings.
    String,
    /// Numbers, as 64-bit integers.
    Integer,
    /// Numbers of 38 digits, of which this many follow the point.
    Decimal(u8),
    /// Numbers, as 64-bit floats.
    Double,
    /// Booleans.
    Boolean,
    /// Binary values.
    Binary,
    /// Any value, as JSON without types.
    Json,
}

impl Schema {
    /// Gives `attribute` a column of this type.
    ///
    /// # Errors
    /// It has a column of another type, or a limit is exceeded.
    pub fn declare(&mut self, attribute: &str, kind: ColumnType) -> Result<()> {
        self.declare_among(attribute, kind, &BTreeSet::new())
    }

    /// Adds the columns of `other` that differ in name or type, up to twice the limit of a file. The result describes several copies.
    #[must_use]
    pub fn with(mut self, other: Self) -> Self {
        for column in other.0 {
            if !self.0.contains(&column) && self.0.len() < 2 * COLUMNS_MAX {
                self.0.push(column);
            }
        }
        self
    }

    /// Returns the types of the number columns, as `NAME=TYPE`, without those that are `declared`.
    pub fn inferred_number_types(&self, declared: &[(String, ColumnType)]) -> Vec<String> {
        let inferred = self.0.iter().filter(|it| {
            it.kind.is_number() && declared.iter().all(|(name, _)| *name != it.attribute)
        });
        inferred.map(|it| format!("{}={}", it.attribute, it.kind)).collect()
    }

    pub(crate) fn declare_among(
        &mut self,
        attribute: &str,
        kind: ColumnType,
        others: &BTreeSet<String>,
    ) -> Result<()> {
        self.add(attribute, kind, others);
        let Some(column) = self.column_of(attribute) else {
            bail!(
                "{attribute:?} cannot have a column: there are at most {COLUMNS_MAX}, for names of 1 to {ATTRIBUTE_BYTES_MAX} bytes"
            );
        };
        ensure!(
            column.kind == kind,
            "{attribute:?} already has a column of type {}, not {kind}",
            column.kind
        );
        Ok(())
    }

    /// Adds a column, unless the attribute has one or cannot have one. It does not get the name of one of the `others`, which are
    /// attributes in lower case.
    pub(crate) fn add(&mut self, attribute: &str, kind: ColumnType, others: &BTreeSet<String>) {
        if self.0.len() < COLUMNS_MAX
            && (1..=ATTRIBUTE_BYTES_MAX).contains(&attribute.len())
            && self.column_of(attribute).is_none()
        {
            self.0.push(Column {
                name: self.free_name(attribute, others),
                attribute: attribute.to_owned(),
                kind,
            });
        }
    }

    pub(crate) fn column_of(&self, attribute: &str) -> Option<&Column> {
        self.0.iter().find(|column| column.attribute == attribute)
    }

    /// Engines ignore the case of names.
    fn free_name(&self, attribute: &str, others: &BTreeSet<String>) -> String {
        let base = plain_name(attribute);
        let is_free = |name: &String| {
            let lower = name.to_lowercase();
            (name == attribute || !others.contains(&lower))
                && self.0.iter().all(|column| column.name.to_lowercase() != lower)
        };
        let numbered = (2..).map(|number| format!("{base}_{number}"));
        std::iter::once(base.clone()).chain(numbered).find(is_free).unwrap_or_default()
    }
}

impl ColumnType {
    pub(crate) fn is_number(self) -> bool {
        matches!(self, Self::Integer | Self::Decimal(_) | Self::Double)
    }
}

/// Returns the name of an attribute's column if no other has it. Stator's own columns begin with an underscore.
pub(crate) fn plain_name(attribute: &str) -> String {
    let name = identifier(attribute);
    if name.starts_with('_') { format!("x{name}") } else { name }
}

/// Returns a name of letters, digits and underscores, which needs no escaping in any dialect of SQL.
pub(crate) fn identifier(text: &str) -> String {
    let kept = text.char_indices().take_while(|(at, _)| *at < NAME_BYTES_MAX);
    kept.map(|(_, letter)| if letter.is_alphanumeric() { letter } else { '_' }).collect()
}

impl fmt::Display for ColumnType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Decimal(scale) => return write!(f, "decimal:{scale}"),
            Self::String => "string",
            Self::Integer => "integer",
            Self::Double => "double",
            Self::Boolean => "boolean",
            Self::Binary => "binary",
            Self::Json => "json",
        })
    }
}

impl FromStr for ColumnType {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let plain =
            [Self::String, Self::Integer, Self::Double, Self::Boolean, Self::Binary, Self::Json];
        let mut all = plain.into_iter().chain((0..PRECISION).map(Self::Decimal));
        all.find(|kind| kind.to_string().eq_ignore_ascii_case(text))
            .ok_or("a column's type is string, integer, double, boolean, binary, json, or decimal:SCALE with a scale of 0 to 37")
    }
}

impl TryFrom<String> for ColumnType {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<ColumnType> for String {
    fn from(kind: ColumnType) -> Self {
        kind.to_string()
    }
}
