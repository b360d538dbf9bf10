//! The typed values of conditions.

use std::net::IpAddr;

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::Offset;

pub(crate) const BOOLEAN: &str = "true or false";
pub(crate) const DATE: &str = "a date, such as 2026-05-01T12:00:00Z, or seconds since 1970";
pub(crate) const NUMBER: &str =
    "a decimal number with at most 20 digits before the point and 18 after it";

const DECIMALS: usize = 18;

/// A CIDR block.
#[derive(Clone, Copy, Debug)]
pub(super) struct Network {
    is_ipv4: bool,
    bits: u128,
    prefix_length: u32,
}

pub(crate) fn boolean(text: &str) -> Option<bool> {
    text.to_ascii_lowercase().parse().ok()
}

/// Parses a decimal into fixed-point units of 10⁻¹⁸, so that comparisons are exact.
pub(crate) fn number(text: &str) -> Option<i128> {
    let (sign, digits) = text.strip_prefix('-').map_or((1, text), |digits| (-1, digits));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if !(1..=20).contains(&whole.len()) {
        return None;
    }
    let zeros = std::iter::repeat_n('0', DECIMALS.checked_sub(fraction.len())?);
    let mut digits = whole.chars().chain(fraction.chars()).chain(zeros);
    digits.try_fold(0, |sum, digit| Some(sum * 10 + sign * i128::from(digit.to_digit(10)?)))
}

/// Seconds since 1970, as a [`number`]. A day or month without a time begins at midnight in UTC.
pub(crate) fn date(text: &str) -> Option<i128> {
    let midnight = |day: Date| Offset::UTC.to_timestamp(day.into()).ok();
    let time: Timestamp = match (text.split_once('-'), text.len()) {
        // Four digits could be a year or seconds.
        (None, 4) => return None,
        (None, _) => return number(text),
        (Some((year, month)), 7) => {
            midnight(Date::new(year.parse().ok()?, month.parse().ok()?, 1).ok()?)?
        }
        (Some(_), 10) => midnight(text.parse().ok()?)?,
        (Some(_), _) => text.parse().ok()?,
    };
    Some(time.as_nanosecond() * 1_000_000_000)
}

impl Network {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(2, '/');
        let address: IpAddr = parts.next()?.parse().ok()?;
        let width = if address.is_ipv4() { 32 } else { 128 };
        let prefix_length = parts.next().map_or(Ok(width), str::parse).ok()?;
        // No address would match an IPv4-mapped block.
        let is_valid = prefix_length <= width && address == address.to_canonical();
        is_valid.then(|| Self {
            is_ipv4: address.is_ipv4(),
            bits: left_aligned(address),
            prefix_length,
        })
    }

    pub(super) fn contains(&self, address: IpAddr) -> bool {
        // A dual-stack socket reports IPv4 clients as IPv4-mapped addresses.
        let address = address.to_canonical();
        address.is_ipv4() == self.is_ipv4
            && (left_aligned(address) ^ self.bits).leading_zeros() >= self.prefix_length
    }
}

fn left_aligned(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u128::from(address.to_bits()) << 96,
        IpAddr::V6(address) => address.to_bits(),
    }
}
