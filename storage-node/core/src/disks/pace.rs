//! Slows writes down while a tight disk frees its garbage, so that the disk does not become short (ADR 0088). Reads no clock.
//!
//! A write is charged after it has happened, because only then is its size known. The next write of the table waits until that is paid.
//! Tables share the rate equally, so a table that writes little hardly waits.

use std::collections::BTreeMap;
use std::time::Duration;

use stator_admin_api::DiskStatus;
use stator_engine::Space;
use stator_replication::GroupId;
use stator_table::keys::StorageId;
use stator_volume::disk::{cushion_bytes, space_of};
use tokio::time::Instant;

/// Writes may fill the usable space of a disk in this many seconds, and its part beyond the cushion in fewer.
const FILL_SECONDS: u64 = 120;
const FILL_SECONDS_BEYOND_CUSHION: u64 = 4;
const BYTES_PER_SECOND_MIN: u64 = 128 << 10;
/// A table owes no more than this, so that one burst does not stop it for long.
const DEBT_MAX: Duration = Duration::from_secs(15);

/// Returns the rate of writes for a disk that is freeing garbage. `None` if it has ample space.
pub(super) fn bytes_per_second(disk: &DiskStatus) -> Option<u64> {
    let beyond_cushion = disk.usable_bytes().saturating_sub(cushion_bytes(disk));
    let rate = disk.usable_bytes() / FILL_SECONDS + beyond_cushion / FILL_SECONDS_BEYOND_CUSHION;
    (space_of(disk) != Space::Ample).then_some(rate.max(BYTES_PER_SECOND_MIN))
}

/// The pace of the writes that clients send to this node.
#[derive(Default)]
pub(super) struct Pace {
    /// This node's share of the rate of each group that has a limit, in bytes a second.
    pub(super) rates: BTreeMap<GroupId, u64>,
    /// When the writes so far of each table will have been paid for.
    paid_at: BTreeMap<StorageId, Instant>,
}

impl Pace {
    /// Returns the time until which a write of `table` to `group` waits. It may have passed.
    pub(super) fn turn(&self, table: StorageId, group: GroupId) -> Option<Instant> {
        self.paid_at.get(&table).copied().filter(|_| self.rates.contains_key(&group))
    }

    pub(super) fn charge(&mut self, table: StorageId, group: GroupId, bytes: f64, now: Instant) {
        let Some(rate) = self.rates.get(&group) else { return };
        self.paid_at.retain(|_, paid_at| *paid_at > now);
        let owed_from = self.paid_at.remove(&table).unwrap_or(now);
        let tables = self.paid_at.len() + 1;
        let cost = Duration::from_secs_f64(bytes * tables as f64 / *rate as f64);
        self.paid_at.insert(table, (owed_from + cost).min(now + DEBT_MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_falls_with_the_free_space() {
        let mebibytes = |usable: u64| {
            let (size_bytes, reserved_bytes) = (10_000 << 20, 1_000 << 20);
            let free_bytes = reserved_bytes + (usable << 20);
            let disk = DiskStatus { size_bytes, free_bytes, reserved_bytes, is_short: false };
            bytes_per_second(&disk).map(|rate| rate >> 20)
        };
        let rates = [2_000, 1_999, 1_200, 1_000, 120].map(mebibytes);
        assert_eq!(rates, [None, Some(266), Some(60), Some(8), Some(1)]);
    }

    #[test]
    fn the_table_that_writes_much_waits() {
        let (tight, ample, now) = (GroupId(1), GroupId(2), Instant::now());
        let [busy, quiet] = [StorageId(1), StorageId(2)];
        let mut pace = Pace { rates: [(tight, 1_000_000)].into(), ..Pace::default() };
        let wait = |pace: &Pace, table, group| Some((pace.turn(table, group)? - now).as_millis());
        pace.charge(busy, tight, 500_000.0, now);
        pace.charge(busy, ample, 500_000.0, now);
        pace.charge(quiet, tight, 1_000.0, now);
        assert_eq!((wait(&pace, busy, tight), wait(&pace, quiet, tight)), (Some(500), Some(2)));
        assert_eq!(wait(&pace, busy, ample), None);
        pace.charge(busy, tight, 1e9, now);
        assert_eq!(wait(&pace, busy, tight), Some(DEBT_MAX.as_millis()));
    }
}
