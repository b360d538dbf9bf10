//! Decides how much of the oldest log may go.
//!
//! The log is one sequence of segments for all groups, so the cut is between two segments. Entries before the cut are
//! purged, or written again behind it. A group that nobody writes to loses its last entries like any other, because the
//! engine has persisted their effect.

use std::collections::BTreeMap;

use crate::ids::GroupId;
use crate::log::SegmentContents;

/// How many bytes the log may have.
#[derive(Copy, Clone, Debug, Eq, PartialEq)]
pub(crate) struct Limits {
    /// Bytes that stay for members that were away.
    pub(crate) kept: u64,
    /// The most bytes that stay for members that are being served from the log.
    pub(crate) max: u64,
}

/// The oldest segments that may go.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Cut {
    /// The last of these segments.
    pub(crate) upto: u64,
    /// The last index of each group that has entries in these segments.
    pub(crate) last_index: BTreeMap<GroupId, u64>,
    /// Whether a member that is being served needs some of these entries, so that it has to get a snapshot.
    pub(crate) is_forced: bool,
    pub(crate) size_bytes: u64,
}

/// Finds the segments that may go, if any.
///
/// `wanted` has the groups whose members are being served from this log, each with the last index that all members have.
pub(crate) fn plan(
    segments: &BTreeMap<u64, SegmentContents>,
    wanted: &BTreeMap<GroupId, u64>,
    limits: Limits,
) -> Option<Cut> {
    let mut left: u64 = segments.values().map(|contents| contents.size_bytes).sum();
    let mut cut = Cut { upto: 0, last_index: BTreeMap::new(), is_forced: false, size_bytes: 0 };
    // The writer still writes to the last segment.
    for (segment, contents) in segments.iter().take(segments.len().saturating_sub(1)) {
        let is_wanted = contents
            .last_index
            .iter()
            .any(|(group, last)| wanted.get(group).is_some_and(|all_have| last > all_have));
        if left - contents.size_bytes < limits.kept || is_wanted && left <= limits.max {
            break;
        }
        left -= contents.size_bytes;
        cut.upto = *segment;
        cut.is_forced |= is_wanted;
        cut.size_bytes += contents.size_bytes;
        for (group, last) in &contents.last_index {
            let held = cut.last_index.entry(*group).or_default();
            *held = (*held).max(*last);
        }
    }
    (cut.upto > 0).then_some(cut)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits { kept: 20, max: 40 };

    /// Segments of 10 bytes, each with the last index of group 1 and of group 2, where 0 stands for none.
    fn segments(last: &[(u64, u64)]) -> BTreeMap<u64, SegmentContents> {
        let segment = |(one, two): &(u64, u64)| SegmentContents {
            last_index: [(GroupId(1), *one), (GroupId(2), *two)]
                .into_iter()
                .filter(|(_, last)| *last > 0)
                .collect(),
            size_bytes: 10,
        };
        (3..).zip(last.iter().map(segment)).collect()
    }

    fn upto(last: &[(u64, u64)], wanted: &[(u32, u64)]) -> Option<(u64, bool)> {
        let wanted = wanted.iter().map(|(group, all)| (GroupId(*group), *all));
        plan(&segments(last), &wanted.collect(), LIMITS).map(|cut| (cut.upto, cut.is_forced))
    }

    #[test]
    fn the_newest_bytes_stay_and_the_segment_that_is_written() {
        assert_eq!(upto(&[], &[]), None);
        assert_eq!(upto(&[(5, 0), (9, 0)], &[]), None);
        assert_eq!(upto(&[(5, 0), (9, 0), (12, 0)], &[]), Some((3, false)));
        assert_eq!(upto(&[(0, 0); 6], &[]), Some((6, false)));
    }

    #[test]
    fn a_quiet_group_holds_nothing() {
        let cut = plan(&segments(&[(5, 2), (9, 0), (12, 0), (15, 0)]), &BTreeMap::new(), LIMITS);
        let cut = cut.unwrap();
        assert_eq!(cut.upto, 4);
        assert_eq!(cut.last_index, BTreeMap::from([(GroupId(1), 9), (GroupId(2), 2)]));
        assert_eq!(cut.size_bytes, 20);
    }

    #[test]
    fn what_a_member_is_being_served_from_stays_up_to_the_limit() {
        let four = [(5, 0), (9, 0), (12, 0), (15, 0)];
        assert_eq!(upto(&four, &[(1, 5)]), Some((3, false)));
        assert_eq!(upto(&four, &[(1, 4)]), None);
        assert_eq!(upto(&four, &[(1, 15), (2, 0)]), Some((4, false)));
        // Beyond the limit only as much goes as has to.
        let six = [(5, 0), (9, 0), (12, 0), (15, 0), (18, 0), (19, 0)];
        assert_eq!(upto(&six, &[(1, 4)]), Some((4, true)));
    }
}
