//! Change notifications for loops that scan the whole catalog.
//!
//! A scan after every change would make N changes of N tables cost N² steps, as in a restore of a whole cluster. So such a loop
//! learns of the first change at once, and of all further ones together after a pause that grows with the catalog.

use std::time::Duration;

use stator_kit::task::boxed;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::{Catalog, CatalogState};

/// The pause for each row of the catalog: many times as long as all loops together need for one row.
const PAUSE_PER_ROW: Duration = Duration::from_micros(100);
/// The number of partitions of one table that count as one row.
const PARTITIONS_PER_ROW: usize = 10;
/// Smaller catalogs get no pause, because their scan costs less than the change that causes it.
const PACED_ROWS_MIN: usize = 100;
const PAUSE_MAX: Duration = Duration::from_secs(1);

impl CatalogState {
    /// The shortest time between two scans that changes cause.
    pub fn scan_pause(&self) -> Duration {
        let partitions: usize = self
            .tables
            .values()
            .map(|table| table.row.partition_count() / PARTITIONS_PER_ROW)
            .sum();
        scan_pause(partitions + self.tables.len() + self.backups.len() + self.jobs.len())
    }
}

fn scan_pause(rows: usize) -> Duration {
    if rows < PACED_ROWS_MIN {
        return Duration::ZERO;
    }
    PAUSE_PER_ROW.saturating_mul(u32::try_from(rows).unwrap_or(u32::MAX)).min(PAUSE_MAX)
}

/// Notifies of new versions, at most once in [`CatalogState::scan_pause`].
pub struct PacedVersions<'a> {
    catalog: &'a Catalog,
    versions: watch::Receiver<u64>,
    paused_until: Instant,
}

impl Catalog {
    /// Subscribes to new versions, for a loop that scans the whole catalog.
    pub fn paced_versions(&self) -> PacedVersions<'_> {
        PacedVersions { catalog: self, versions: self.versions(), paused_until: Instant::now() }
    }
}

impl PacedVersions<'_> {
    /// Waits until the pause is over and the catalog has a new version.
    ///
    /// # Cancel safety
    /// No change is lost by dropping the future.
    #[boxed]
    pub async fn changed(&mut self) {
        if Instant::now() < self.paused_until {
            sleep_until(self.paused_until).await;
        }
        // The sender belongs to the borrowed catalog, so the channel is open.
        let _open = self.versions.changed().await;
        self.paused_until = Instant::now() + self.catalog.current().scan_pause();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_that_a_loop_scans_in_a_second_do_not_grow_with_the_catalog() {
        assert_eq!(scan_pause(PACED_ROWS_MIN - 1), Duration::ZERO);
        for rows in [100, 2_000, 10_000] {
            assert_eq!(rows as u128 * 1_000 / scan_pause(rows).as_millis(), 10_000);
        }
        assert_eq!(scan_pause(usize::MAX), PAUSE_MAX);
    }
}
