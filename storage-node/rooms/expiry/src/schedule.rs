//! When each range of a partition has to be read again: at the earliest expiry of its items. Pure.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use stator_model::value::AttributeValue;
use stator_table::expiry::is_expired;

/// The time of a range in which nothing expires.
pub(crate) const NEVER: i64 = i64::MAX;
/// The time of a range that has not been read.
const AT_ONCE: i64 = i64::MIN;

/// The ranges of a partition by their first keys, each with a time in seconds before which none of its items expires.
///
/// The first range begins with the empty key. A range has up to one step of items, unless writes have added more.
pub(crate) struct Schedule(BTreeMap<Vec<u8>, i64>);

/// A range of a schedule.
pub(crate) struct Due {
    pub(crate) start: Vec<u8>,
    /// The start of the next range.
    pub(crate) end: Option<Vec<u8>>,
}

/// How far a step has read a range.
pub(crate) enum Reached {
    /// It has stopped after this key.
    Key(Vec<u8>),
    /// It has read the whole range, which has so few items that it should join the one before it, or not.
    End { is_small: bool },
}

/// Returns the second in which an item with this TTL attribute expires, or has expired.
pub(crate) fn expiry_seconds(value: Option<&AttributeValue>, now_seconds: i64) -> i64 {
    let Some(value @ AttributeValue::N(number)) = value else { return NEVER };
    #[expect(clippy::cast_possible_truncation, reason = "it saturates, at times that never come")]
    let seconds = number.to_f64().floor() as i64;
    if seconds >= now_seconds || is_expired(value, now_seconds) { seconds } else { NEVER }
}

impl Schedule {
    /// Returns the schedule of a partition about which nothing is known.
    pub(crate) fn new() -> Self {
        Self([(Vec::new(), AT_ONCE)].into())
    }

    /// Notes that the item under `key` expires at `seconds`.
    pub(crate) fn note(&mut self, key: &[u8], seconds: i64) {
        let mut earlier = self.0.range_mut::<[u8], _>((Unbounded, Included(key)));
        let (_, due) = earlier.next_back().expect("the first range begins with the empty key");
        *due = seconds.min(*due);
    }

    /// Returns the first range that is due, of those that begin at `from` or later.
    pub(crate) fn next_due(&self, from: &[u8], now_seconds: i64) -> Option<Due> {
        let mut ranges = self.0.range::<[u8], _>((Included(from), Unbounded));
        let (start, _) = ranges.find(|(_, due)| **due <= now_seconds)?;
        Some(Due { start: start.clone(), end: ranges.next().map(|(end, _)| end.clone()) })
    }

    /// Records a step, whose remaining items expire at `seconds` or later. Returns the start of the next range.
    pub(crate) fn record(&mut self, range: Due, reached: Reached, seconds: i64) -> Option<Vec<u8>> {
        let Due { start, mut end } = range;
        self.0.insert(start.clone(), seconds);
        match reached {
            Reached::Key(mut next) => {
                next.push(0);
                self.0.entry(next.clone()).or_insert(AT_ONCE);
                end = Some(next);
            }
            Reached::End { is_small: true } if !start.is_empty() => {
                self.0.remove(&start);
                self.note(&start, seconds);
            }
            Reached::End { .. } => {}
        }
        end
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Bound::Excluded;
    use std::ops::RangeBounds as _;

    use super::*;

    const STEP: usize = 8;

    /// Deletes the items that have expired by `now`, as the room does. Returns how many items it has read.
    fn sweep(schedule: &mut Schedule, items: &mut BTreeMap<Vec<u8>, i64>, now: i64) -> usize {
        let (mut from, mut read) = (Some(Vec::new()), 0);
        while let Some(range) = from.and_then(|from| schedule.next_due(&from, now)) {
            let keys =
                (Included(range.start.clone()), range.end.clone().map_or(Unbounded, Excluded));
            let step = items.iter().filter(|(key, _)| keys.contains(*key)).take(STEP);
            let step = Vec::from_iter(step.map(|(key, seconds)| (key.clone(), *seconds)));
            read += step.len();
            let reached = match step.get(STEP - 1) {
                Some((key, _)) => Reached::Key(key.clone()),
                None => Reached::End { is_small: step.len() < STEP / 4 },
            };
            let (expired, kept): (Vec<_>, Vec<_>) = step.iter().partition(|(_, at)| *at < now);
            items.retain(|key, _| expired.iter().all(|(gone, _)| gone != key));
            from =
                schedule.record(range, reached, kept.iter().map(|it| it.1).min().unwrap_or(NEVER));
        }
        read
    }

    #[test]
    fn only_ranges_with_an_expiry_are_read_and_no_expired_item_stays() {
        let key = |number: i64| (number * 7_919 % 1_000).to_be_bytes().to_vec();
        let mut items = BTreeMap::from_iter((0..400).map(|number| (key(number), 100 + number)));
        let mut schedule = Schedule::new();
        assert_eq!(sweep(&mut schedule, &mut items, 0), 400);
        assert_eq!(sweep(&mut schedule, &mut items, 99), 0);
        assert_eq!(sweep(&mut schedule, &mut items, 100), STEP);
        for now in 101..2_000 {
            if now < 1_000 {
                items.insert(key(now * 3), now + now % 300);
                schedule.note(&key(now * 3), now + now % 300);
            }
            sweep(&mut schedule, &mut items, now);
            assert!(items.values().all(|seconds| *seconds >= now), "at {now}");
        }
        assert!(items.is_empty() && schedule.0.len() < 100, "{} ranges", schedule.0.len());
    }

    #[test]
    fn only_a_time_within_the_last_five_years_or_later_is_an_expiry() {
        let of = |seconds: i64| expiry_seconds(Some(&AttributeValue::N(seconds.into())), 1 << 30);
        assert_eq!([of(1 << 31), of((1 << 30) - 1), of(1)], [1 << 31, (1 << 30) - 1, NEVER]);
        assert_eq!(expiry_seconds(None, 0), NEVER);
    }
}
