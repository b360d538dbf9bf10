//! Keeps the reads of a migration, a copy or an export within a share of a table's capacity.

use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until};

use super::description::Description;

pub(super) const READ_UNIT_BYTES: u64 = 4096;
/// Capacity that was not used is kept this long.
const BURST: Duration = Duration::from_secs(1);

/// How fast the source may be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadRate {
    /// A share of the table's read capacity, from 1 to 100 percent.
    PercentOfCapacity(u8),
    /// A fixed number of read units per second.
    UnitsPerSecond(u64),
}

/// A read costs what its answer reports, so later reads wait for the cost of earlier ones.
pub struct Pacer {
    capacity_units: u64,
    rate: Mutex<ReadRate>,
    paid_at: Mutex<Instant>,
}

impl Pacer {
    /// Returns a pacer for the table that `described` is the `Table` of DescribeTable for.
    ///
    /// # Errors
    /// The description lacks required members.
    pub fn of_table(rate: ReadRate, described: &serde_json::Value) -> serde_json::Result<Self> {
        Ok(Self::new(rate, Description::deserialize(described)?.read_capacity()))
    }

    /// Like [`Self::of_table`], for `percent` of the table's write capacity.
    ///
    /// # Errors
    /// The description lacks required members.
    pub fn of_writes(percent: u8, described: &serde_json::Value) -> serde_json::Result<Self> {
        let capacity = Description::deserialize(described)?.write_capacity();
        Ok(Self::new(ReadRate::PercentOfCapacity(percent), capacity))
    }

    pub(super) fn new(rate: ReadRate, capacity_units: u64) -> Self {
        Self { capacity_units, rate: Mutex::new(rate), paid_at: Mutex::new(Instant::now()) }
    }

    /// Also forgives the cost of earlier reads, which would delay the first reads after the writers' stop.
    pub(super) fn set_rate(&self, rate: ReadRate) {
        *self.rate.lock() = rate;
        *self.paid_at.lock() = Instant::now();
    }

    pub(super) fn units_per_second(&self) -> f64 {
        match *self.rate.lock() {
            ReadRate::PercentOfCapacity(percent) => {
                self.capacity_units.max(1) as f64 * f64::from(percent.max(1)) / 100.0
            }
            ReadRate::UnitsPerSecond(units) => units.max(1) as f64,
        }
    }

    /// Waits until the rate has paid for all units so far.
    pub async fn wait(&self) {
        let paid_at = *self.paid_at.lock();
        if paid_at > Instant::now() {
            sleep_until(paid_at).await;
        }
    }

    /// Reserves the next slot of one unit, and waits for it.
    ///
    /// Callers that arrive together start one after the other, and a pause earns no credit. So the requests never come as a burst,
    /// which would raise the tail latency of the table's other clients.
    pub async fn wait_for_slot(&self) {
        let cost = Duration::from_secs_f64(1.0 / self.units_per_second());
        let slot = {
            let mut paid_at = self.paid_at.lock();
            let slot = (*paid_at).max(Instant::now());
            *paid_at = slot + cost;
            slot
        };
        sleep_until(slot).await;
    }

    /// Counts the units that a request has consumed.
    pub fn charge(&self, units: f64) {
        let cost = Duration::try_from_secs_f64(units / self.units_per_second()).unwrap_or_default();
        let (now, mut paid_at) = (Instant::now(), self.paid_at.lock());
        *paid_at = (*paid_at).max(now.checked_sub(BURST).unwrap_or(now)) + cost;
    }

    /// The `Limit` with which one page of each segment uses about a second's capacity.
    #[expect(clippy::cast_possible_truncation, reason = "the cast saturates, and is an estimate")]
    pub(super) fn page_items(&self, segments: u16, item_bytes: u64) -> u64 {
        let units = (self.units_per_second() / f64::from(segments)).max(1.0) as u64;
        (units.saturating_mul(READ_UNIT_BYTES) / item_bytes.max(1)).clamp(1, 1_000_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn seconds_for(pacer: &Pacer, reads: u32) -> u64 {
        let began = Instant::now();
        for _ in 0..reads {
            pacer.charge(50.0);
            pacer.wait().await;
        }
        began.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn reads_keep_to_the_share_and_a_pause_earns_one_second() {
        let pacer = Pacer::new(ReadRate::PercentOfCapacity(25), 400);
        assert_eq!(seconds_for(&pacer, 20).await, 10);
        tokio::time::sleep(Duration::from_secs(3600)).await;
        assert_eq!(seconds_for(&pacer, 20).await, 9);
    }

    #[tokio::test(start_paused = true)]
    async fn slots_are_evenly_spaced_also_after_a_pause() {
        let pacer = Pacer::new(ReadRate::UnitsPerSecond(100), 1);
        tokio::time::sleep(Duration::from_secs(3600)).await;
        let began = Instant::now();
        let start = async |_| {
            pacer.wait_for_slot().await;
            began.elapsed().as_millis()
        };
        assert_eq!(futures::future::join_all((0..4).map(start)).await, [0, 10, 20, 30]);
    }

    #[test]
    fn a_low_rate_makes_small_pages() {
        let items =
            |units, bytes| Pacer::new(ReadRate::UnitsPerSecond(units), 1).page_items(4, bytes);
        assert_eq!(items(40, 1024), 40);
        assert_eq!(items(1, 1024), 4);
        assert_eq!(items(1, 400_000), 1);
    }
}
