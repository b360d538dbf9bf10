//! What the values of a leaf column mean, and their attribute values.

use std::fmt::LowerExp;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use parquet::basic::{ConvertedType as Converted, LogicalType, TimeUnit, Type as Storage};
use parquet::schema::types::Type;
use stator_exchange::{ColumnType as GivenType, RowBudget, parse_plain_value_within};
use stator_model::number::Number;
use stator_model::{AttributeValue, ScalarType};

use super::ReadOptions;
use super::hint::Declared;
use super::leaf::Physical;
use super::time::{Clock, Time};

/// Twice the size of Arrow's widest decimal. The conversion takes quadratic time.
const DECIMAL_BYTES_MAX: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Meaning {
    /// A boolean, a signed integer, a float or a binary value, as it is stored.
    Stored,
    /// In little-endian order, as polars writes it.
    Int128 {
        is_signed: bool,
    },
    Unsigned,
    Float16,
    /// A big-endian integer, divided by ten to the power of `scale`.
    Decimal {
        scale: i32,
    },
    Text,
    Json,
    /// Text that the user has given a type.
    Given(GivenType),
    Uuid,
    Months,
    Time(Time),
}

impl Meaning {
    /// Returns the meaning of a leaf, and the name of its type if only its storage can be imported.
    ///
    /// # Errors
    /// The storage would mislead. The message continues a sentence about the column.
    pub(super) fn of<'a>(
        leaf: &Type,
        declared: Option<Declared<'a>>,
    ) -> Result<(Self, Option<&'a str>)> {
        let (annotated, unknown) = Self::annotated(leaf)?;
        let meaning = match (declared, annotated, leaf.get_physical_type()) {
            (Some(Declared::Duration(Some(digits))), Self::Stored, Storage::INT64)
            | (
                Some(Declared::Duration(None)),
                Self::Time(Time { clock: Clock::OfDay, digits, .. }),
                _,
            ) => Self::Time(Time::new(Clock::Duration, digits)),
            (Some(Declared::Months), Self::Stored, Storage::INT32) => Self::Months,
            (Some(Declared::Int128 { is_signed }), Self::Stored, Storage::FIXED_LEN_BYTE_ARRAY) => {
                Self::Int128 { is_signed }
            }
            (Some(Declared::Extension(name)), Self::Stored, _) => {
                return Ok((annotated, Some(name)));
            }
            _ => annotated,
        };
        Ok((meaning, unknown))
    }

    fn annotated(leaf: &Type) -> Result<(Self, Option<&'static str>)> {
        let time = |clock, digits| Self::Time(Time::new(clock, digits));
        let digits = |unit: &TimeUnit| match unit {
            TimeUnit::MILLIS => 3,
            TimeUnit::MICROS => 6,
            TimeUnit::NANOS => 9,
        };
        let about = leaf.get_basic_info();
        // The crate derives the converted type from the logical one, where that has an equivalent.
        let meaning = match (about.logical_type_ref(), about.converted_type()) {
            _ if leaf.get_physical_type() == Storage::INT96 => time(Clock::Int96, 6),
            (Some(LogicalType::Timestamp(it)), _) if it.is_adjusted_to_u_t_c => {
                time(Clock::Utc, digits(&it.unit))
            }
            (Some(LogicalType::Timestamp(it)), _) => time(Clock::Local, digits(&it.unit)),
            (Some(LogicalType::Time(it)), _) => time(Clock::OfDay, digits(&it.unit)),
            (Some(LogicalType::Uuid), _) => Self::Uuid,
            (Some(LogicalType::Float16), _) => Self::Float16,
            (Some(LogicalType::Geometry(_) | LogicalType::Geography(_)), _) => {
                return Ok((Self::Stored, Some("geometry (WKB)")));
            }
            (_, Converted::BSON) => return Ok((Self::Stored, Some("BSON"))),
            (_, Converted::TIMESTAMP_MILLIS) => time(Clock::Utc, 3),
            (_, Converted::TIMESTAMP_MICROS) => time(Clock::Utc, 6),
            (_, Converted::TIME_MILLIS) => time(Clock::OfDay, 3),
            (_, Converted::TIME_MICROS) => time(Clock::OfDay, 6),
            (_, Converted::DATE) => time(Clock::Date, 0),
            (_, Converted::UTF8 | Converted::ENUM) => Self::Text,
            (_, Converted::JSON) => Self::Json,
            (_, Converted::DECIMAL) => Self::Decimal { scale: leaf.get_scale() },
            (
                _,
                Converted::UINT_8 | Converted::UINT_16 | Converted::UINT_32 | Converted::UINT_64,
            ) => Self::Unsigned,
            (_, Converted::INT_8 | Converted::INT_16 | Converted::INT_32 | Converted::INT_64)
            | (None | Some(LogicalType::Unknown), Converted::NONE) => Self::Stored,
            (_, Converted::INTERVAL) => bail!("has intervals: cast it to text or a number"),
            _ => bail!("has an unknown type: cast it to text or a number"),
        };
        Ok((meaning, None))
    }

    /// Returns the type that the column's values get by themselves.
    pub(super) fn own_type(self, storage: Storage) -> GivenType {
        match (self, storage) {
            (Self::Stored, Storage::BOOLEAN) => GivenType::Bool,
            (Self::Stored, Storage::BYTE_ARRAY | Storage::FIXED_LEN_BYTE_ARRAY) => {
                GivenType::Scalar(ScalarType::B)
            }
            (
                Self::Stored
                | Self::Int128 { .. }
                | Self::Unsigned
                | Self::Float16
                | Self::Decimal { .. },
                _,
            ) => GivenType::Scalar(ScalarType::N),
            _ => GivenType::Scalar(ScalarType::S),
        }
    }

    /// Returns the meaning with the type that the user has given the column. `None` if the column cannot have it.
    pub(super) fn with_type(self, given: GivenType, storage: Storage) -> Option<Self> {
        match (self, given) {
            (Self::Text | Self::Json, _) => Some(Self::Given(given)),
            (Self::Stored, GivenType::Json) if storage == Storage::BYTE_ARRAY => {
                Some(Self::Given(given))
            }
            (Self::Time(time), GivenType::Scalar(ScalarType::N)) => {
                Some(Self::Time(Time { is_number: true, ..time }))
            }
            _ => (given == self.own_type(storage)).then_some(self),
        }
    }

    /// Converts a value. JSON is parsed only if it fits `budget`.
    pub(super) fn value(
        self,
        stored: &Physical,
        options: &ReadOptions,
        budget: &mut RowBudget,
    ) -> Result<AttributeValue> {
        let float = |float: &dyn LowerExp, is_nan: bool| {
            ensure!(
                !is_nan || options.nan_as_null,
                "NaN is not a number that DynamoDB can store (--nan-as-null)"
            );
            if is_nan { Ok(AttributeValue::Null) } else { number(&format!("{float:e}")) }
        };
        match (self, stored) {
            (Self::Stored, Physical::Boolean(it)) => Ok(AttributeValue::Bool(*it)),
            (Self::Stored, Physical::Int32(it)) => number(&it.to_string()),
            (Self::Stored, Physical::Int64(it)) => number(&it.to_string()),
            (Self::Stored, Physical::Float(it)) => float(it, it.is_nan()),
            (Self::Stored, Physical::Double(it)) => float(it, it.is_nan()),
            (Self::Stored, Physical::Bytes(it)) => Ok(AttributeValue::B(it.data().to_vec().into())),
            (Self::Unsigned, Physical::Int32(it)) => number(&it.cast_unsigned().to_string()),
            (Self::Unsigned, Physical::Int64(it)) => number(&it.cast_unsigned().to_string()),
            (Self::Float16, Physical::Bytes(it)) => {
                let wide = widen(u16::from_le_bytes(it.data().try_into()?));
                float(&wide, wide.is_nan())
            }
            (Self::Decimal { scale }, Physical::Int32(it)) => number(&format!("{it}e-{scale}")),
            (Self::Decimal { scale }, Physical::Int64(it)) => number(&format!("{it}e-{scale}")),
            (Self::Int128 { is_signed }, Physical::Bytes(it)) => {
                let bits = u128::from_le_bytes(it.data().try_into()?);
                number(&if is_signed { bits.cast_signed().to_string() } else { bits.to_string() })
            }
            (Self::Decimal { scale }, Physical::Bytes(it)) => {
                number(&format!("{}e-{scale}", digits_of(it.data())?))
            }
            (Self::Text, Physical::Bytes(it)) => Ok(AttributeValue::string(text(it.data())?)),
            (Self::Json, Physical::Bytes(it)) => {
                Ok(parse_plain_value_within(text(it.data())?, budget)?)
            }
            (Self::Given(given), Physical::Bytes(it)) => given
                .parse_within(text(it.data())?, budget)
                .map_err(|why| anyhow!("the value {why}")),
            (Self::Uuid, Physical::Bytes(it)) => {
                Ok(AttributeValue::S(uuid::Uuid::from_slice(it.data())?.to_string()))
            }
            (Self::Months, Physical::Int32(it)) => {
                let sign = if *it < 0 { "-" } else { "" };
                Ok(AttributeValue::S(format!("{sign}P{}M", it.unsigned_abs())))
            }
            (Self::Time(time), _) => time.value(stored, options.spelling),
            _ => bail!("its annotation does not fit its physical type"),
        }
    }
}

pub(super) fn number(text: &str) -> Result<AttributeValue> {
    Ok(AttributeValue::N(Number::parse(text)?))
}

fn text(bytes: &[u8]) -> Result<&str> {
    str::from_utf8(bytes).context("the text is not UTF-8")
}

/// Converts a half-precision float, which is exact.
fn widen(bits: u16) -> f32 {
    let (exponent, fraction) = (i32::from((bits >> 10) & 0x1F), f32::from(bits & 0x3FF));
    let magnitude = match exponent {
        0 => fraction * 2_f32.powi(-24),
        31 if fraction == 0.0 => f32::INFINITY,
        31 => f32::NAN,
        _ => (1024.0 + fraction) * 2_f32.powi(exponent - 25),
    };
    if bits >> 15 == 1 { -magnitude } else { magnitude }
}

/// Returns a big-endian integer of two's complement in decimal notation.
fn digits_of(bytes: &[u8]) -> Result<String> {
    const LIMB: u64 = 1_000_000_000_000_000;
    ensure!(bytes.len() <= DECIMAL_BYTES_MAX, "a decimal has more than 38 digits");
    let is_negative = bytes.first().is_some_and(|byte| *byte >= 0x80);
    // The least significant limb comes first.
    let mut limbs = vec![0_u64];
    let mut multiply_and_add = |factor: u64, mut carry: u64| {
        for limb in &mut limbs {
            let sum = *limb * factor + carry;
            (*limb, carry) = (sum % LIMB, sum / LIMB);
        }
        limbs.extend((carry > 0).then_some(carry));
    };
    for byte in bytes {
        multiply_and_add(256, u64::from(if is_negative { !byte } else { *byte }));
    }
    multiply_and_add(1, is_negative.into());
    let sign = String::from(if is_negative { "-" } else { "" });
    Ok(limbs.iter().rev().fold(sign, |text, limb| format!("{text}{limb:015}")))
}
