//! Dates, times and durations as ISO 8601 strings, or as seconds.

use anyhow::{Context as _, Result, ensure};
use jiff::SignedDuration;
use jiff::civil::date;
use parquet::data_type::Int96;
use stator_model::AttributeValue;

use super::leaf::Physical;
use super::meaning::number;

const NANOS_PER_SECOND: i128 = 1_000_000_000;
const NANOS_PER_DAY: i128 = 86_400 * NANOS_PER_SECOND;
const JULIAN_DAY_OF_1970: i128 = 2_440_588;

/// How many decimal places the seconds of timestamps and times of day get.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Spelling {
    /// As many as the column's unit has, so that the strings sort by time.
    #[default]
    Fixed,
    /// As release 0.4 wrote them: without trailing zeros, and INT96 cut to milliseconds.
    Short,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Time {
    pub(super) clock: Clock,
    /// The decimal places of a second that the column's unit has.
    pub(super) digits: u32,
    /// Whether the user has asked for seconds instead of a string.
    pub(super) is_number: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Clock {
    Date,
    Utc,
    /// The timestamps of Spark and Hive: a Julian day and its nanoseconds, in UTC.
    Int96,
    Local,
    OfDay,
    Duration,
}

impl Time {
    pub(super) fn new(clock: Clock, digits: u32) -> Self {
        Self { clock, digits, is_number: false }
    }

    /// Whether the column's strings end in the decimal places of a second, so that they have several spellings.
    pub(super) fn has_fraction(self) -> bool {
        !self.is_number && !matches!(self.clock, Clock::Date | Clock::Duration)
    }

    /// Returns how many decimal places a value has without its trailing zeros.
    pub(super) fn needed_places(self, stored: &Physical) -> usize {
        self.nanos(stored).map_or(0, |nanos| fraction(nanos, None).len().saturating_sub(1))
    }

    /// Returns a value in nanoseconds. `None` if no time has its physical type.
    fn nanos(self, stored: &Physical) -> Option<i128> {
        let unit_nanos =
            if self.clock == Clock::Date { NANOS_PER_DAY } else { 10_i128.pow(9 - self.digits) };
        match stored {
            Physical::Int32(count) => Some(i128::from(*count) * unit_nanos),
            Physical::Int64(count) => Some(i128::from(*count) * unit_nanos),
            Physical::Int96(time) => Some(nanos_of(time)),
            _ => None,
        }
    }

    pub(super) fn value(self, stored: &Physical, spelling: Spelling) -> Result<AttributeValue> {
        let mut nanos =
            self.nanos(stored).context("its annotation does not fit its physical type")?;
        if self.clock == Clock::Int96 && spelling == Spelling::Short {
            nanos = nanos.div_euclid(1_000_000) * 1_000_000;
        }
        if self.is_number {
            return number(&format!("{nanos}e-9"));
        }
        let (format, zone) = match self.clock {
            Clock::Date => ("%Y-%m-%d", ""),
            Clock::Utc | Clock::Int96 => ("%Y-%m-%dT%H:%M:%S", "Z"),
            Clock::Local => ("%Y-%m-%dT%H:%M:%S", ""),
            Clock::OfDay => {
                ensure!(
                    (0..NANOS_PER_DAY).contains(&nanos),
                    "a time of day is not within 24 hours"
                );
                ("%H:%M:%S", "")
            }
            Clock::Duration => {
                let (sign, nanos) = (if nanos < 0 { "-" } else { "" }, nanos.abs());
                let (seconds, fraction) = (nanos / NANOS_PER_SECOND, fraction(nanos, None));
                return Ok(AttributeValue::S(format!("{sign}PT{seconds}{fraction}S")));
            }
        };
        // A civil time reaches 9999-12-31, which many tables use for "never". A `Timestamp` ends a day earlier.
        let time = SignedDuration::try_from_nanos_i128(nanos)
            .and_then(|since| date(1970, 1, 1).at(0, 0, 0, 0).checked_add(since).ok())
            .context("a date is beyond the year 9999")?;
        let fraction = fraction(nanos, (spelling == Spelling::Fixed).then_some(self.digits));
        let mut text = format!("{}{fraction}{zone}", time.strftime(format));
        // The format counts the sign as one of the year's four digits.
        if spelling == Spelling::Fixed && (-999..0).contains(&time.year()) {
            text.insert(1, '0');
        }
        Ok(AttributeValue::S(text))
    }
}

/// Returns the nanoseconds since 1970.
pub(super) fn nanos_of(time: &Int96) -> i128 {
    let &[low, high, day] = time.data() else { unreachable!("an INT96 has three words") };
    let of_day = (i128::from(high.cast_signed()) << 32) + i128::from(low);
    (i128::from(day.cast_signed()) - JULIAN_DAY_OF_1970) * NANOS_PER_DAY + of_day
}

/// Returns the point and the decimal places of a second: so many, or else up to the last that is not zero.
fn fraction(nanos: i128, digits: Option<u32>) -> String {
    let mut text = format!(".{:09}", nanos.rem_euclid(NANOS_PER_SECOND));
    text.truncate(digits.map_or_else(|| text.trim_end_matches('0').len(), |it| 1 + it as usize));
    if text == "." { String::new() } else { text }
}
