//! Chooses columns from the values that items have.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use anyhow::Result;
use stator_model::key::{KeyAttribute, ScalarType};
use stator_model::{AttributeValue, Item};

use crate::schema::{ATTRIBUTE_BYTES_MAX, Column, ColumnType, PRECISION, REST, Schema};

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

    /// Adds the columns that `schema` lacks: keys first, then the declared ones, then the most frequent attributes.
    ///
    /// # Errors
    /// A declared column conflicts with the schema.
    pub fn extend(
        &self,
        schema: &mut Schema,
        keys: &[KeyAttribute],
        declared: &[(String, ColumnType)],
        coverage: Coverage,
    ) -> Result<()> {
        for KeyAttribute { name, scalar_type } in keys {
            let inferred = match scalar_type {
                ScalarType::S => ColumnType::String,
                ScalarType::B => ColumnType::Binary,
                ScalarType::N => self
                    .0
                    .get(name)
                    .map_or(ColumnType::Decimal(OPEN_SCALE), |seen| seen.number_type(coverage)),
            };
            schema.add(
                name,
                declared
                    .iter()
                    .find(|(other, _)| other == name)
                    .map_or(inferred, |(_, kind)| *kind),
            );
        }
        declared.iter().try_for_each(|(attribute, kind)| schema.declare(attribute, *kind))?;
        let mut attributes = Vec::from_iter(&self.0);
        attributes.sort_by_key(|(_, seen)| Reverse(seen.counts.values().sum::<u64>()));
        for (name, seen) in attributes {
            match seen.counts.iter().max_by_key(|(_, count)| **count) {
                Some((ColumnType::Double, _)) => schema.add(name, seen.number_type(coverage)),
                Some((kind, _)) => schema.add(name, *kind),
                None => {}
            }
        }
        Ok(())
    }

    /// Returns a line for each column in which a query would miss values or digits.
    pub fn warnings(&self, schema: &Schema) -> Vec<String> {
        let warning = |Column { attribute, kind, .. }: &Column| {
            let Some(seen) = self.0.get(attribute) else {
                return (!self.0.is_empty())
                    .then(|| format!("no item has the attribute {attribute:?}"));
            };
            let counted_as = match kind {
                ColumnType::Json => return None,
                ColumnType::Integer | ColumnType::Decimal(_) => ColumnType::Double,
                other => *other,
            };
            let others: u64 = seen
                .counts
                .iter()
                .filter(|(kind, _)| **kind != counted_as)
                .map(|(_, count)| count)
                .sum();
            (others > 0).then(|| format!("the column of {attribute:?} has the type {kind}; values of other types ({others}) are only in {REST}"))
        };
        let rounding = |Column { attribute, kind, .. }: &Column| {
            let scale = match kind {
                ColumnType::Integer => 0,
                ColumnType::Decimal(scale) => *scale,
                _ => return None,
            };
            (self.0.get(attribute)?.scale > scale).then(|| format!("the column of {attribute:?} rounds numbers to {kind}; the exact ones are in {REST}"))
        };
        schema.0.iter().flat_map(|column| [warning(column), rounding(column)]).flatten().collect()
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
                ColumnType::Double
            }
            _ => ColumnType::Json,
        };
        *self.counts.entry(kind).or_default() += 1;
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
