//! Slows writes down while a tight disk frees its garbage, so that the disk does not become short (ADR 0088). Reads no clock.
//!
//! The leader charges a write for the bytes that it appends. The next write of the table waits
//! until that is paid.
//! Tables share the rate equally, so a table that writes little hardly waits.

use std::collections::BTreeMap;
use std::time::Duration;

use stator_admin_api::DiskStatus;
use stator_engine::Space;
use stator_group::space::Footprint;
use stator_replication::GroupId;
use stator_table::keys::StorageId;
use stator_volume::disk::{cushion_bytes, space_of};
use tokio::time::Instant;

/// Writes may fill the usable space of a disk in this many seconds, and its part beyond the cushion in fewer.
const FILL_SECONDS: u64 = 120;
const FILL_SECONDS_BEYOND_CUSHION: u64 = 4;
const BYTES_PER_SECOND_MIN: u64 = 128 << 10;
/// A table that is further ahead of its pace gets no grant.
pub(super) const AHEAD_MAX: Duration = Duration::from_millis(2_500);
/// A table owes no more than this, so that one burst does not stop it for long.
const DEBT_MAX: Duration = Duration::from_secs(15);

/// The bytes a second that writes may append to a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rate {
    /// For writes that add data. They spend the space above the reserve.
    adding: u64,
    /// For writes that free space later. They spend the space above the floor.
    freeing: u64,
}

impl Rate {
    /// Returns the rate for a disk that is short or frees garbage. `None` if it has ample space.
    pub(super) fn of(disk: &DiskStatus) -> Option<Self> {
        let beyond_cushion = disk.usable_bytes().saturating_sub(cushion_bytes(disk));
        let adding =
            disk.usable_bytes() / FILL_SECONDS + beyond_cushion / FILL_SECONDS_BEYOND_CUSHION;
        let adding = adding.max(BYTES_PER_SECOND_MIN);
        let above_floor = disk.free_bytes.saturating_sub(disk.floor_bytes());
        let freeing = adding.max(above_floor / FILL_SECONDS);
        (space_of(disk) != Space::Ample).then_some(Self { adding, freeing })
    }

    /// Returns the rate that keeps to both.
    pub(super) fn lower(self, other: Self) -> Self {
        Self { adding: self.adding.min(other.adding), freeing: self.freeing.min(other.freeing) }
    }

    /// Returns the share of one of `nodes`.
    pub(super) fn share(self, nodes: u64) -> Self {
        Self { adding: self.adding.div_ceil(nodes), freeing: self.freeing.div_ceil(nodes) }
    }
}

/// The pace of the new writes in the groups that this node leads.
#[derive(Default)]
pub(super) struct Pace {
    /// This node's share of the rate of each group that has a limit.
    pub(super) rates: BTreeMap<GroupId, Rate>,
    /// When the writes so far of each table will have been paid for.
    paid_at: BTreeMap<StorageId, Instant>,
}

impl Pace {
    /// Returns the time until which a write of `table` to `groups` waits. It may have passed.
    pub(super) fn turn(&self, table: StorageId, groups: &[GroupId]) -> Option<Instant> {
        self.paid_at.get(&table).copied().filter(|_| self.rate(groups).is_some())
    }

    /// Charges `table` for a write that `groups` store.
    pub(super) fn charge(
        &mut self,
        table: StorageId,
        groups: &[GroupId],
        footprint: Footprint,
        now: Instant,
    ) {
        let Some(rate) = self.rate(groups) else { return };
        let rate = if footprint.adds_data { rate.adding } else { rate.freeing };
        self.paid_at.retain(|_, paid_at| *paid_at > now);
        let owed_from = self.paid_at.remove(&table).unwrap_or(now);
        let tables = self.paid_at.len() + 1;
        let bytes = footprint.appended_bytes as f64;
        let cost = Duration::from_secs_f64(bytes * tables as f64 / rate as f64);
        self.paid_at.insert(table, (owed_from + cost).min(now + DEBT_MAX));
    }

    /// Returns the bytes that the slowest group's pace pays for within [`AHEAD_MAX`].
    pub(super) fn burst_bytes(&self) -> Option<usize> {
        let rate = self.rates.values().map(|rate| rate.adding).min()?;
        usize::try_from(u128::from(rate) * AHEAD_MAX.as_millis() / 1_000).ok()
    }

    fn rate(&self, groups: &[GroupId]) -> Option<Rate> {
        groups.iter().filter_map(|group| self.rates.get(group)).copied().reduce(Rate::lower)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_falls_with_the_free_space() {
        let mebibytes = |free: u64| {
            let disk = DiskStatus {
                size_bytes: 10_000 << 20,
                free_bytes: free << 20,
                reserved_bytes: 1_000 << 20,
                is_short: free < 1_000,
            };
            Rate::of(&disk).map(|rate| (rate.adding >> 20, rate.freeing >> 20))
        };
        assert_eq!(mebibytes(3_000), None);
        let rates = [2_999, 2_200, 2_000, 1_120, 980, 500].map(|free| mebibytes(free).unwrap());
        assert_eq!(rates, [(266, 266), (60, 60), (8, 12), (1, 5), (0, 4), (0, 0)]);
    }

    #[test]
    fn the_table_that_writes_much_waits() {
        let (tight, ample, now) = (GroupId(1), GroupId(2), Instant::now());
        let [busy, quiet] = [StorageId(1), StorageId(2)];
        let rate = Rate { adding: 1_000_000, freeing: 2_000_000 };
        let mut pace = Pace { rates: [(tight, rate)].into(), ..Pace::default() };
        let wait =
            |pace: &Pace, table, group| Some((pace.turn(table, &[group])? - now).as_millis());
        let adding = |appended_bytes| Footprint { appended_bytes, adds_data: true };
        pace.charge(busy, &[ample, tight], adding(250_000), now);
        pace.charge(busy, &[tight], Footprint { appended_bytes: 500_000, adds_data: false }, now);
        pace.charge(busy, &[ample], adding(500_000), now);
        pace.charge(quiet, &[tight], adding(1_000), now);
        assert_eq!((wait(&pace, busy, tight), wait(&pace, quiet, tight)), (Some(500), Some(2)));
        assert_eq!(wait(&pace, busy, ample), None);
        assert_eq!((pace.burst_bytes(), Pace::default().burst_bytes()), (Some(2_500_000), None));
        pace.charge(busy, &[tight], adding(1 << 30), now);
        assert_eq!(wait(&pace, busy, tight), Some(DEBT_MAX.as_millis()));
    }
}
