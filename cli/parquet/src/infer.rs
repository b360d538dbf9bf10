//! Chooses columns from the values that items have.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use stator_model::key::{KeyAttribute, ScalarType};
use stator_model::{AttributeValue, Item};

use crate::cell::Cell;
use crate::schema::{
    ATTRIBUTE_BYTES_MAX, COLUMNS_MAX, Column, ColumnType, PRECISION, REST, Schema, plain_name,
};

const COUNTED_ATTRIBUTES_MAX: usize = 10_000;
/// Numbers with more decimal places are mostly binary floats.
const SCALE_MAX: u8 = 12;
/// The least scale while more numbers may follow. The first prices may all be whole.
const OPEN_SCALE: u8 = 9;
/// Every number of this many digits is a 64-bit integer.
const INTEGER_DIGITS: u8 = 18;

/// Counts the types of the attributes of items.
#[derive(Default)]
pub struct Census(BTreeMap<String, Seen>);

/// Whether a census has seen all items that its columns will hold.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Coverage {
    /// It has.
    All,
    /// More items follow.
    Sample,
}

#[derive(Default)]
struct Seen {
    /// All numbers count as [`ColumnType::Double`].
    counts: BTreeMap<ColumnType, u64>,
    whole_digits: u8,
    scale: u8,
    /// Whether a number is beyond the range of 64-bit integers.
    is_beyond_integers: bool,
}

impl Census {
    /// Counts the attributes of one item.
    pub fn add(&mut self, item: &Item) {
        for (name, value) in item {
            if let Some(seen) = self.0.get_mut(name) {
                seen.add(value);
            } else if self.0.len() < COUNTED_ATTRIBUTES_MAX && name.len() <= ATTRIBUTE_BYTES_MAX {
                self.0.entry(name.clone()).or_default().add(value);
            }
        }
    }

    /// Whether an item has this attribute.
    pub fn has(&self, attribute: &str) -> bool {
        self.0.contains_key(attribute)
    }

    /// Adds the columns that `schema` lacks: keys first, then the declared ones, then the most frequent attributes.
    /// An attribute keeps its type in `earlier`, the columns of other files in the same folder, if that holds all its values.
    ///
    /// # Errors
    /// A declared column conflicts with the schema.
    pub fn extend(
        &self,
        schema: &mut Schema,
        keys: &[KeyAttribute],
        declared: &[(String, ColumnType)],
        earlier: &Schema,
        coverage: Coverage,
    ) -> Result<()> {
        let others = BTreeSet::from_iter(self.0.keys().map(|name| name.to_lowercase()));
        let choose = |name: &str, coverage| {
            let seen = self.0.get(name)?;
            let inferred = match seen.counts.iter().max_by_key(|(_, count)| **count)? {
                (ColumnType::Double, _) => seen.number_type(coverage),
                (kind, _) => *kind,
            };
            let kept = earlier.column_of(name).map(|column| column.kind);
            Some(kept.filter(|kind| seen.fits(*kind, inferred)).unwrap_or(inferred))
        };
        for KeyAttribute { name, scalar_type } in keys {
            let inferred = match scalar_type {
                ScalarType::S => Some(ColumnType::String),
                ScalarType::B => Some(ColumnType::Binary),
                // Whole keys are ids or times, and stay whole.
                ScalarType::N => match self.0.get(name) {
                    Some(seen) => {
                        choose(name, if seen.scale == 0 { Coverage::All } else { coverage })
                    }
                    None => (coverage == Coverage::All).then_some(ColumnType::Decimal(OPEN_SCALE)),
                },
            };
            let given = declared.iter().find(|(other, _)| other == name).map(|(_, kind)| *kind);
            if let Some(kind) = given.or(inferred) {
                schema.add(name, kind, &others);
            }
        }
        declared.iter().try_for_each(|(name, kind)| schema.declare_among(name, *kind, &others))?;
        let mut attributes = Vec::from_iter(&self.0);
        attributes.sort_by_key(|(_, seen)| Reverse(seen.counts.values().sum::<u64>()));
        for (name, _) in attributes {
            if let Some(kind) = choose(name, coverage) {
                schema.add(name, kind, &others);
            }
        }
        Ok(())
    }

    /// Returns a line for each way in which a query of these items would miss values or digits, or read another attribute.
    /// The lines have no counts, so those of different batches are equal.
    pub fn warnings(&self, schema: &Schema, declared: &[(String, ColumnType)]) -> Vec<String> {
        let mut warnings = Vec::new();
        for Column { name, attribute, kind } in &schema.0 {
            let Some(seen) = self.0.get(attribute) else { continue };
            let mut warn = |is_due: bool, text: String| {
                warnings.extend(is_due.then(|| format!("the column of {attribute:?} {text}")));
            };
            let plain = plain_name(attribute);
            warn(
                *name != plain,
                format!("is called {name}, because {plain} stands for another attribute"),
            );
            warn(
                seen.has_other_types(*kind),
                format!("has the type {kind}; values of other types are only in {REST}"),
            );
            warn(
                seen.is_beyond(*kind),
                format!("has the type {kind}; larger numbers are only in {REST}"),
            );
            warn(
                seen.is_rounded_by(*kind),
                format!("rounds numbers to {kind}; the exact ones are in {REST}"),
            );
            let is_inferred = declared.iter().all(|(other, _)| other != attribute);
            warn(
                *kind == ColumnType::Double && is_inferred,
                "has the type double, because a number has too many digits for a decimal; sums are approximate".to_owned(),
            );
        }
        let mut with_values = self.0.iter().filter(|(_, seen)| !seen.counts.is_empty());
        if with_values.any(|(name, _)| schema.column_of(name).is_none()) {
            warnings.push(format!(
                "there are at most {COLUMNS_MAX} columns; further attributes are only in {REST}"
            ));
        }
        warnings
    }
}

impl Seen {
    fn add(&mut self, value: &AttributeValue) {
        let kind = match value {
            AttributeValue::Null => return,
            AttributeValue::S(_) => ColumnType::String,
            AttributeValue::B(_) => ColumnType::Binary,
            AttributeValue::Bool(_) => ColumnType::Boolean,
            AttributeValue::N(number) => {
                let digits =
                    number.coefficient().checked_ilog10().map_or(0, |log| i64::from(log) + 1);
                let exponent = i64::from(number.exponent());
                self.whole_digits =
                    self.whole_digits.max(u8::try_from(digits + exponent).unwrap_or(0));
                self.scale = self.scale.max(u8::try_from(-exponent).unwrap_or(0));
                self.is_beyond_integers |= digits + exponent > INTEGER_DIGITS.into()
                    && Cell::of(value, ColumnType::Integer).is_none();
                ColumnType::Double
            }
            _ => ColumnType::Json,
        };
        *self.counts.entry(kind).or_default() += 1;
    }

    /// Whether a column of type `kind` holds these values as well as one of the `inferred` type.
    fn fits(&self, kind: ColumnType, inferred: ColumnType) -> bool {
        let is_exact = matches!(kind, ColumnType::Integer | ColumnType::Decimal(_));
        is_exact && inferred.is_number() && !self.is_beyond(kind) && !self.is_rounded_by(kind)
    }

    fn has_other_types(&self, kind: ColumnType) -> bool {
        let counted_as = if kind.is_number() { ColumnType::Double } else { kind };
        kind != ColumnType::Json && self.counts.keys().any(|other| *other != counted_as)
    }

    fn is_beyond(&self, kind: ColumnType) -> bool {
        match kind {
            ColumnType::Integer => self.is_beyond_integers,
            ColumnType::Decimal(scale) => self.whole_digits > PRECISION - scale,
            _ => false,
        }
    }

    fn is_rounded_by(&self, kind: ColumnType) -> bool {
        match kind {
            ColumnType::Integer => self.scale > 0,
            ColumnType::Decimal(scale) => self.scale > scale,
            _ => false,
        }
    }

    fn number_type(&self, coverage: Coverage) -> ColumnType {
        let scale = if coverage == Coverage::All { self.scale } else { self.scale.max(OPEN_SCALE) };
        match scale {
            0 if self.whole_digits <= INTEGER_DIGITS => ColumnType::Integer,
            ..=SCALE_MAX if self.whole_digits <= PRECISION - scale => ColumnType::Decimal(scale),
            _ => ColumnType::Double,
        }
    }
}
