//! Keeps the folder small: begins a new copy when the changes outweigh the scan, and deletes the copies before it (ADR 0081).

use std::time::Duration;

use anyhow::Result;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::copy::{CopyId, ScanState, TableCopy};
use super::{Parquet, id_text};

/// Opening a file costs a query engine about as much as reading this many rows.
const FILE_ROWS: u64 = 10_000;
/// Below this weight of changes, a query is quick anyway.
const WEIGHT_MIN: u64 = 16 * FILE_ROWS;
/// The view stands still during a scan, so the next one waits this many times as long.
const PAUSE_FACTOR: i32 = 10;
/// The files that are listed and deleted at once.
const RETIRED_AT_ONCE: usize = 1_000;

/// What decides when a copy is renewed. A copy of release 0.4 has the default.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Age {
    /// The scan begins after this time, so the copy leaves out the changes up to it.
    /// Otherwise a worker that has lost its shard could add an old change whose successor is only in the previous copy.
    pub(super) cutoff: Option<Timestamp>,
    newest_change: Option<Timestamp>,
    scanned_rows: u64,
    /// The changed rows, and [`FILE_ROWS`] for each of their files.
    weight: u64,
    /// When the file that completes the scan was written.
    pub(super) completed_at: Option<Timestamp>,
    /// Whether the files of earlier copies are deleted.
    is_alone: bool,
}

impl Age {
    pub(super) fn add_scanned(&mut self, rows: u64) {
        self.scanned_rows += rows;
    }

    pub(super) fn add_changes(&mut self, rows: u64, newest: Option<Timestamp>) {
        self.weight += rows + FILE_ROWS;
        self.newest_change = self.newest_change.max(newest);
    }

    fn is_retirement_due(&self, grace: Duration, now: Timestamp) -> bool {
        let is_over =
            |end| Duration::try_from(now.duration_since(end)).is_ok_and(|age| age >= grace);
        !self.is_alone && self.completed_at.is_some_and(is_over)
    }

    /// `began` is the id of the copy. The previous copy must be gone, so a folder has at most two.
    fn is_renewal_due(&self, began: i64, now: Timestamp) -> bool {
        let has_rested = |end: Timestamp| {
            let scan = SignedDuration::from_secs(end.as_second().saturating_sub(began));
            self.is_alone && now.duration_since(end) >= scan.saturating_mul(PAUSE_FACTOR)
        };
        self.weight >= self.scanned_rows.max(WEIGHT_MIN) && self.completed_at.is_none_or(has_rested)
    }
}

impl TableCopy {
    fn is_renewal_due(&self, now: Timestamp) -> bool {
        self.scan == ScanState::Ended && self.age.is_renewal_due(self.dataset.copy, now)
    }
}

impl Parquet {
    /// Retires, renews and scans, as far as that is due. The caller's batch is not done before, so `shard` cannot end without its scan.
    pub(super) async fn maintain(&self, mut copy: TableCopy, shard: &str) -> Result<()> {
        if let Some(grace) = self.retire_after {
            if copy.age.is_retirement_due(grace, self.now())
                && let Ok(_only) = self.retiring.try_lock()
            {
                match self.retire(copy.id()).await {
                    Ok(retired) => copy = retired,
                    // Old files only cost time, so the changes must not wait for this.
                    Err(error) => {
                        self.note(copy.id(), format!("older copies cannot be deleted: {error:#}"))
                            .await?
                    }
                }
            }
            if copy.is_renewal_due(self.now()) && !self.is_superseded().await? {
                copy = self
                    .change(copy.id(), |copy| {
                        self.renew(copy, shard);
                        Ok(())
                    })
                    .await?;
            }
        }
        self.scan(copy, shard).await
    }

    /// Begins the next copy of the same epoch. It keeps the columns, because nobody expects a new type at this moment.
    fn renew(&self, copy: &mut TableCopy, shard: &str) {
        let (now, cutoff) = (self.now(), copy.age.newest_change);
        copy.dataset.copy = now.as_second().max(copy.dataset.copy.saturating_add(1));
        copy.dataset.has_utc_times = true;
        copy.age = Age { cutoff, newest_change: cutoff, ..Age::default() };
        copy.scan = ScanState::Running { shard: shard.to_owned(), after: None };
        (copy.first_part, copy.newest_file) = (None, None);
        copy.notes.clear();
    }

    /// Deletes the files of the copies before a complete one.
    async fn retire(&self, id: CopyId) -> Result<TableCopy> {
        let own = id_text(id.copy)?;
        self.check_stored(&self.path(&format!("data/{own}-complete.parquet"))).await?;
        loop {
            let is_retired = |name: &str| is_of_earlier_copy(name, &own);
            let names = self.store.list(&self.path("data"), &is_retired, RETIRED_AT_ONCE).await?;
            for name in &names {
                self.store.delete(&self.path(&format!("data/{name}"))).await?;
            }
            if names.len() < RETIRED_AT_ONCE {
                break;
            }
        }
        self.change(id, |copy| {
            copy.age.is_alone = true;
            copy.dataset.earlier_columns = Default::default();
            Ok(())
        })
        .await
    }
}

/// Whether a trigger has written the file, for a copy before the one with the id `own`.
fn is_of_earlier_copy(name: &str, own: &str) -> bool {
    let Some((id, rest)) = name.strip_suffix(".parquet").and_then(|it| it.split_once('-')) else {
        return false;
    };
    let is_id =
        id.len() == own.len() && jiff::civil::DateTime::strptime(super::ID_FORMAT, id).is_ok();
    is_id
        && id < own
        && (rest == "complete" || rest.starts_with("items-") || rest.starts_with("changes-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn only_the_files_of_earlier_copies_are_retired() {
        let is_retired = |name| is_of_earlier_copy(name, "20260102T000000Z");
        assert!(is_retired("20260101T000000Z-items-a.parquet"));
        assert!(is_retired("20260101T000000Z-complete.parquet"));
        for name in [
            "20260102T000000Z-items-a.parquet",
            "20260103T000000Z-changes-a.parquet",
            "20260101T000000Z-mine.parquet",
            "1111111111111111-items-a.parquet",
            "20260101T000000Z-items-a.txt",
        ] {
            assert!(!is_retired(name), "{name}");
        }
    }

    #[test]
    fn the_files_of_a_month_stay_few_and_none_is_retired_within_the_grace_period() {
        let (grace, mut began) = (Duration::from_secs(300), 0);
        let fresh = |began| Age {
            scanned_rows: 10_000,
            completed_at: Some(at(began + 6)),
            ..Age::default()
        };
        let (mut age, mut files, mut old_files, mut most) = (fresh(0), 2, 0, 0);
        // Four shards write a file a minute each.
        for second in (15..30 * 86_400).step_by(15) {
            age.add_changes(15, Some(at(second)));
            files += 1;
            most = most.max(files + old_files);
            if age.is_retirement_due(grace, at(second)) {
                assert!(second >= began + 306);
                (age.is_alone, old_files) = (true, 0);
            }
            if age.is_renewal_due(began, at(second)) {
                assert_eq!(old_files, 0);
                (age, began, old_files, files) = (fresh(second), second, files, 2);
            }
        }
        assert!(most <= 46, "{most}");
    }

    #[test]
    fn a_large_table_is_not_scanned_for_a_few_changes_nor_without_a_pause() {
        let mut age = Age {
            scanned_rows: 1_000_000,
            completed_at: Some(at(100)),
            is_alone: true,
            ..Age::default()
        };
        age.add_changes(500_000, None);
        assert!(!age.is_renewal_due(0, at(9_999)));
        age.add_changes(500_000, None);
        assert_eq!([1_099, 1_100].map(|now| age.is_renewal_due(0, at(now))), [false, true]);
    }
}
