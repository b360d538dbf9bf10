//! Converts Parquet's values into attribute values. Dates and times become ISO 8601 strings.

use std::collections::BTreeMap;
use std::fmt::LowerExp;

use anyhow::{Context as _, Result, bail, ensure};
use jiff::Timestamp;
use parquet::basic::{ConvertedType, LogicalType};
use parquet::data_type::Decimal;
use parquet::record::Field;
use parquet::schema::types::Type;
use stator_exchange::parse_plain_value;
use stator_model::AttributeValue;
use stator_model::number::Number;

const DATE: &str = "%Y-%m-%d";
const TIME: &str = "%H:%M:%S%.f";
const NANOS_PER_DAY: i128 = 86_400_000_000_000;

pub(crate) fn value_of(field: &Field, kind: &Type) -> Result<AttributeValue> {
    let logical = kind.get_basic_info().logical_type_ref();
    let timestamp = match logical {
        Some(LogicalType::Timestamp(it)) if !it.is_adjusted_to_u_t_c => "%Y-%m-%dT%H:%M:%S%.f",
        _ => "%Y-%m-%dT%H:%M:%S%.fZ",
    };
    match (field, logical) {
        (Field::Null, _) => Ok(AttributeValue::Null),
        (Field::Bool(flag), _) => Ok(AttributeValue::Bool(*flag)),
        (Field::Long(nanos), Some(LogicalType::Timestamp(_))) => time(*nanos, 1, timestamp),
        (Field::Long(nanos), Some(LogicalType::Time(_))) => time(*nanos, 1, TIME),
        (Field::TimestampMicros(micros), _) => time(*micros, 1_000, timestamp),
        (Field::TimestampMillis(millis), _) => time(*millis, 1_000_000, timestamp),
        (Field::TimeMicros(micros), _) => time(*micros, 1_000, TIME),
        (Field::TimeMillis(millis), _) => time((*millis).into(), 1_000_000, TIME),
        (Field::Date(days), _) => time((*days).into(), NANOS_PER_DAY, DATE),
        (Field::Byte(it), _) => number(it),
        (Field::Short(it), _) => number(it),
        (Field::Int(it), _) => number(it),
        (Field::Long(it), _) => number(it),
        (Field::UByte(it), _) => number(it),
        (Field::UShort(it), _) => number(it),
        (Field::UInt(it), _) => number(it),
        (Field::ULong(it), _) => number(it),
        (Field::Float16(it), _) => number(it),
        (Field::Float(it), _) => number(it),
        (Field::Double(it), _) => number(it),
        (Field::Decimal(it), _) => decimal(it),
        (Field::Str(json), _) if kind.get_basic_info().converted_type() == ConvertedType::JSON => {
            Ok(parse_plain_value(json)?)
        }
        (Field::Str(text), _) => Ok(AttributeValue::string(text)),
        (Field::Bytes(bytes), Some(LogicalType::Uuid)) => {
            Ok(AttributeValue::S(uuid::Uuid::from_slice(bytes.data())?.to_string()))
        }
        (Field::Bytes(bytes), _) => Ok(AttributeValue::B(bytes.data().to_vec().into())),
        (Field::ListInternal(list), _) => {
            let element = element_of(kind);
            list.elements()
                .iter()
                .map(|it| value_of(it, element))
                .collect::<Result<_>>()
                .map(AttributeValue::L)
        }
        (Field::Group(row), _) => {
            let members = row.get_column_iter().enumerate();
            map(members.map(|(at, (name, it))| {
                Ok((AttributeValue::string(name), value_of(it, child(kind, at))?))
            }))
        }
        (Field::MapInternal(entries), _) => {
            let [keys, values] = [0, 1].map(|at| child(child(kind, 0), at));
            map(entries
                .entries()
                .iter()
                .map(|(key, value)| Ok((value_of(key, keys)?, value_of(value, values)?))))
        }
    }
}

/// Returns a field of a group, or else the type itself.
fn child(kind: &Type, at: usize) -> &Type {
    kind.is_group().then(|| kind.get_fields().get(at)).flatten().map_or(kind, AsRef::as_ref)
}

/// A list has three levels. Old writers leave out one or two.
fn element_of(list: &Type) -> &Type {
    let repeated = child(list, 0);
    match list.get_basic_info().converted_type() {
        ConvertedType::LIST if repeated.is_group() && repeated.get_fields().len() == 1 => {
            child(repeated, 0)
        }
        ConvertedType::LIST => repeated,
        _ => list,
    }
}

fn map(
    entries: impl Iterator<Item = Result<(AttributeValue, AttributeValue)>>,
) -> Result<AttributeValue> {
    let mut members = BTreeMap::new();
    for entry in entries {
        let (name, value) = match entry? {
            (AttributeValue::S(name), value) => (name, value),
            (AttributeValue::N(name), value) => (name.to_string(), value),
            _ => bail!("the keys of a map must be strings or numbers"),
        };
        ensure!(members.insert(name, value).is_none(), "a map has a key twice");
    }
    Ok(AttributeValue::M(members))
}

fn number(value: &dyn LowerExp) -> Result<AttributeValue> {
    Ok(AttributeValue::N(Number::parse(&format!("{value:e}"))?))
}

fn decimal(decimal: &Decimal) -> Result<AttributeValue> {
    // Big-endian two's complement, of any length.
    let sign = if decimal.data().first().is_some_and(|byte| *byte >= 0x80) { -1_i128 } else { 0 };
    let scaled = decimal
        .data()
        .iter()
        .try_fold(sign, |sum, byte| sum.checked_mul(256)?.checked_add((*byte).into()));
    let scaled = scaled.context("a decimal has more than 38 digits")?;
    Ok(AttributeValue::N(Number::parse(&format!("{scaled}e-{}", decimal.scale()))?))
}

fn time(count: i64, unit_nanos: i128, format: &str) -> Result<AttributeValue> {
    let nanos = i128::from(count) * unit_nanos;
    // A civil time reaches 9999-12-31, which many tables use for "never". A `Timestamp` ends a day earlier.
    let since = jiff::SignedDuration::try_from_nanos_i128(nanos);
    let time = since.and_then(|since| {
        jiff::tz::Offset::UTC.to_datetime(Timestamp::UNIX_EPOCH).checked_add(since).ok()
    });
    Ok(AttributeValue::S(
        time.context("a date is beyond the year 9999")?.strftime(format).to_string(),
    ))
}
