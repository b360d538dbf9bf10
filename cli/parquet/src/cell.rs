//! What a column holds for an attribute value.

use stator_exchange::write_plain_value;
use stator_model::AttributeValue;
use stator_model::number::Number;

use crate::schema::{ColumnType, PRECISION};

/// A value in one of Parquet's physical types.
#[derive(PartialEq)]
pub(crate) enum Cell {
    Bytes(Vec<u8>),
    Integer(i64),
    Decimal(i128),
    Double(f64),
    Boolean(bool),
}

impl Cell {
    /// Returns the nearest value that the column can hold, and whether a reader gets `value` back from it.
    /// `None` for a value of another type, or beyond the column's range.
    pub(crate) fn of(value: &AttributeValue, kind: ColumnType) -> Option<(Self, bool)> {
        Some(match (kind, value) {
            (ColumnType::String, AttributeValue::S(text)) => {
                (Self::Bytes(text.as_bytes().to_vec()), true)
            }
            (ColumnType::Binary, AttributeValue::B(bytes)) => (Self::Bytes(bytes.to_vec()), true),
            (ColumnType::Boolean, AttributeValue::Bool(flag)) => (Self::Boolean(*flag), true),
            (ColumnType::Integer, AttributeValue::N(number)) => {
                (Self::Integer(scaled(number, 0)?.try_into().ok()?), number.exponent() >= 0)
            }
            (ColumnType::Decimal(scale), AttributeValue::N(number)) => {
                (Self::Decimal(scaled(number, scale)?), number.exponent() >= -i16::from(scale))
            }
            (ColumnType::Double, AttributeValue::N(number)) => {
                let float = number.to_f64();
                (Self::Double(float), Number::parse(&format!("{float:e}")) == Ok(*number))
            }
            (ColumnType::Json, _) => {
                let mut json = Vec::new();
                write_plain_value(value, &mut json);
                (Self::Bytes(json), is_plain(value))
            }
            _ => return None,
        })
    }
}

/// Returns `number` times ten to the power of `scale`, rounded half away from zero. `None` if that has more than 38 digits.
fn scaled(number: &Number, scale: u8) -> Option<i128> {
    let (coefficient, exponent) = (number.coefficient(), number.exponent() + i16::from(scale));
    let power = 10_u128.checked_pow(exponent.unsigned_abs().into());
    let magnitude = match exponent {
        0.. => coefficient.checked_mul(power?)?,
        _ => power.map_or(0, |power| (coefficient + power / 2) / power),
    };
    let magnitude =
        i128::try_from(magnitude).ok().filter(|it| *it < 10_i128.pow(PRECISION.into()))?;
    Some(if number.is_negative() { -magnitude } else { magnitude })
}

/// Whether JSON without types keeps the value.
fn is_plain(value: &AttributeValue) -> bool {
    match value {
        AttributeValue::S(_)
        | AttributeValue::N(_)
        | AttributeValue::Bool(_)
        | AttributeValue::Null => true,
        AttributeValue::L(members) => members.iter().all(is_plain),
        AttributeValue::M(members) => members.values().all(is_plain),
        AttributeValue::B(_)
        | AttributeValue::Ss(_)
        | AttributeValue::Ns(_)
        | AttributeValue::Bs(_) => false,
    }
}
