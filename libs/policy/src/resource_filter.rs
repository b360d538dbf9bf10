//! Skips most statements about other resources, without reading their patterns.

use crate::arn::ArnPattern;
use crate::document::Element;

/// A Bloom filter of the last segments of ARNs, such as `table/orders`, with one bit for each.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResourceFilter(u64);

impl ResourceFilter {
    pub(crate) const ALL: Self = Self(u64::MAX);

    pub(crate) fn of_segment(segment: &str) -> Self {
        let hash =
            segment.bytes().fold(0_u32, |hash, byte| hash.wrapping_mul(31) ^ u32::from(byte));
        Self(1 << (hash % 61))
    }

    /// Has the bit of every resource that `resources` may match.
    pub(crate) fn of_element(resources: Option<&Element<ArnPattern>>) -> Self {
        let Some(Element { is_negated: false, patterns }) = resources else { return Self::ALL };
        let of_pattern =
            |arn: &ArnPattern| arn.literal_resource().map_or(Self::ALL, Self::of_segment);
        Self(patterns.iter().fold(0, |bits, arn| bits | of_pattern(arn).0))
    }

    pub(crate) fn overlaps(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}
