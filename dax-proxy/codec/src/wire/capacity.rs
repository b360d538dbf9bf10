//! `ConsumedCapacity` of answers from the cache.
//!
//! A hit consumes 0 units (docs/internals/dynamodb.md, "DAX behaviour"). After a miss, the client is charged for its
//! own, eventually consistent read, whatever the fill has cost.

use super::members::ObjectWriter;
use crate::read::CapacityMode;

/// The read units of eventually consistent reads.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ReadCapacity {
    pub half_units: u32,
}

impl ReadCapacity {
    /// The bytes that half a unit covers.
    pub const BLOCK_BYTES: usize = 4_096;

    /// An eventually consistent read of `size_bytes` (0: there is no item): half a unit for each 4 KB
    /// or part of it, and at least one half (docs/internals/dynamodb.md, "Capacity units").
    pub fn of_size(size_bytes: usize) -> Self {
        let half_units = u32::try_from(size_bytes.div_ceil(Self::BLOCK_BYTES)).unwrap_or(u32::MAX);
        Self { half_units: half_units.max(1) }
    }

    pub fn units(self) -> f64 {
        f64::from(self.half_units) / 2.0
    }

    pub fn add(&mut self, other: Self) {
        self.half_units = self.half_units.saturating_add(other.half_units);
    }

    /// The JSON object, with the table's name as the request has it; `None` in mode `NONE`.
    pub fn json(self, mode: CapacityMode, table_name: &str) -> Option<Vec<u8>> {
        if mode == CapacityMode::None {
            return None;
        }
        let units =
            format!("{}.{}", self.half_units / 2, if self.half_units % 2 == 1 { 5 } else { 0 });
        let mut writer = ObjectWriter::new();
        writer.text_member("TableName", table_name);
        writer.member("CapacityUnits", units.as_bytes());
        if mode == CapacityMode::Indexes {
            writer.member("Table", format!("{{\"CapacityUnits\":{units}}}").as_bytes());
        }
        Some(writer.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(capacity: ReadCapacity, mode: CapacityMode, expected: &str) {
        let json = capacity.json(mode, "t").map(|json| String::from_utf8(json).unwrap());
        assert_eq!(json.as_deref(), Some(expected));
    }

    #[test]
    fn a_hit_costs_nothing_and_a_miss_what_an_eventual_read_costs() {
        check(
            ReadCapacity::default(),
            CapacityMode::Total,
            r#"{"TableName":"t","CapacityUnits":0.0}"#,
        );
        check(
            ReadCapacity::of_size(0),
            CapacityMode::Total,
            r#"{"TableName":"t","CapacityUnits":0.5}"#,
        );
        check(
            ReadCapacity::of_size(4_096),
            CapacityMode::Total,
            r#"{"TableName":"t","CapacityUnits":0.5}"#,
        );
        let mut two = ReadCapacity::of_size(4_097);
        two.add(ReadCapacity::of_size(1));
        check(
            two,
            CapacityMode::Indexes,
            r#"{"TableName":"t","CapacityUnits":1.5,"Table":{"CapacityUnits":1.5}}"#,
        );
        assert_eq!(two.json(CapacityMode::None, "t"), None);
    }
}
