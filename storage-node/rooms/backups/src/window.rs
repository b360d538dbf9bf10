//! The recovery window: the period to which a table can be restored.

use std::time::Duration;

use stator_backup_files::manifest::Blur;
use stator_catalog::rows::{ArchiveRow, SpanRow, StoreFaultRow, SubjectRow};
use stator_catalog::store::Files;
use stator_catalog::unavailable::BackupsUnavailable;
use stator_catalog::{CatalogState, Table};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_model::operations::{ContinuousBackupsResponse, PointInTimeRecovery};
use stator_tables::describe::seconds;
use stator_types::Hlc;
use tokio::time::{Instant, timeout_at};

use super::Backups;
use super::due::copies_since;
use super::source::last_of;
use crate::describe::recovery_of;

const DAY_MILLIS: u64 = 24 * 60 * 60 * 1_000;
/// How long a description waits for the groups of a table.
const ASK_WITHIN: Duration = Duration::from_secs(3);
/// How long UpdateContinuousBackups waits for the first copy. Small tables have one by then.
const FIRST_COPY_WITHIN: Duration = Duration::from_secs(3);

/// The times to which a table can be restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Window {
    earliest: Hlc,
    /// Everything at or before this timestamp is archived.
    through: Hlc,
}

impl Window {
    /// Returns the first and the last whole second, which is how DynamoDB describes a window. A restore to a second includes all its
    /// writes, so the last second must be fully archived.
    fn seconds(self) -> (u64, u64) {
        let over = self.through.millis() / 1_000;
        (self.earliest.millis().div_ceil(1_000), over.saturating_sub(1))
    }

    /// Cuts the window to start after the `blurs` that it reaches. Its last second stays, because that has all archived writes.
    fn after(self, blurs: &[Blur]) -> Self {
        let reached = blurs.iter().filter(|blur| blur.from_millis <= self.through.millis());
        let clear = reached.map(|blur| blur.until_millis).max().unwrap_or(0);
        let (_, last) = self.seconds();
        Self { earliest: self.earliest.max(Hlc::of_millis(clear.min(last * 1_000))), ..self }
    }

    /// The first and the last millisecond that a request may name.
    fn millis(self) -> (u64, u64) {
        let (_, last) = self.seconds();
        (self.earliest.millis(), last * 1_000 + 999)
    }

    /// Converts the window for the API. With `is_for_latest`, the bounds are whole seconds.
    pub(super) fn recovery(self, days: u32, is_for_latest: bool) -> PointInTimeRecovery {
        let (earliest, latest) = match is_for_latest {
            true => {
                let (earliest, latest) = self.seconds();
                (earliest * 1_000, latest * 1_000)
            }
            false => self.millis(),
        };
        PointInTimeRecovery {
            period_in_days: i64::from(days),
            earliest: Some(seconds(earliest)),
            // A new window has no latest restorable time yet.
            latest: (latest >= earliest).then(|| seconds(latest)),
        }
    }
}

/// What the catalog knows of a window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Known {
    /// The first copy had ended by this timestamp.
    earliest: Hlc,
    /// The end of the window. `None` while it is open.
    ended: Option<Hlc>,
}

/// The windows of a table with recovery, newest first. Gaps and missing files separate them.
fn known_windows<'a>(
    archive: &ArchiveRow,
    files_of: impl Fn(&SpanRow) -> Files<'a>,
    (days, since_millis): (u32, u64),
    now_millis: u64,
) -> Vec<Known> {
    let oldest = Hlc(now_millis.saturating_sub(u64::from(days) * DAY_MILLIS) << 16);
    let mut windows = Vec::new();
    for span in archive.spans.iter().filter(|span| span.removed_millis.is_none()) {
        let files = files_of(span);
        let until = if let Files::Defective(defect) = files { defect.until } else { None };
        let end =
            |next: Option<u64>| [next, span.ended, until].into_iter().flatten().min().map(Hlc);
        let mut earliest = None;
        for copy in copies_since(span, since_millis) {
            if !files.breaks(copy) {
                earliest.get_or_insert_with(|| Hlc(copy.ended).max(oldest));
            } else if let Some(earliest) = earliest.take() {
                windows.push(Known { earliest, ended: end(Some(copy.ended)) });
            }
        }
        windows.extend(earliest.map(|earliest| Known { earliest, ended: end(None) }));
    }
    windows.retain(|known| known.ended.is_none_or(|ended| ended > known.earliest));
    windows.reverse();
    windows
}

impl Known {
    /// The window, when everything up to `through` is archived.
    fn until(self, through: Hlc) -> Window {
        Window { earliest: self.earliest, through: self.ended.unwrap_or(through) }
    }
}

impl Backups {
    /// The answer of DescribeContinuousBackups.
    #[boxed]
    pub async fn continuous_backups(&self, table: &Table) -> ContinuousBackupsResponse {
        if recovery_of(&self.cluster.catalog.current(), table).is_some() {
            self.refresh_store_view().await;
        }
        let state = self.cluster.catalog.current();
        let Some((days, since)) = recovery_of(&state, table) else {
            return ContinuousBackupsResponse::default();
        };
        let known = self.windows_of(&state, table, days, since).into_iter().next();
        let unknown =
            PointInTimeRecovery { period_in_days: i64::from(days), earliest: None, latest: None };
        let recovery = match known {
            Some(known) => {
                // The idle time of groups counts only while they can publish it to the store.
                let is_usable = self.archive.store_state.report().problem.is_none()
                    && state.store_fault().is_none();
                let through = match known.ended {
                    Some(ended) => ended,
                    None => {
                        self.archived(table, Hlc(u64::from(!is_usable))).await.unwrap_or_default()
                    }
                };
                let mut blurs = if is_usable { self.recent_blurs().await } else { Vec::new() };
                blurs.extend(self.present_blur(through));
                known.until(through).after(&blurs).recovery(days, true)
            }
            None => unknown,
        };
        ContinuousBackupsResponse { recovery: Some(recovery) }
    }

    /// Like `continuous_backups`, right after recovery was enabled. Waits briefly for the first copy.
    ///
    /// # Errors
    /// The catalog of this node does not catch up.
    #[boxed]
    pub async fn continuous_backups_soon(
        &self,
        table_name: &str,
        deadline: Instant,
    ) -> Result<ContinuousBackupsResponse, ApiError> {
        self.cluster.barrier(deadline).await?;
        let mut versions = self.cluster.catalog.versions();
        let until = deadline.min(Instant::now() + FIRST_COPY_WITHIN);
        loop {
            let Some(table) = self.cluster.catalog.table(table_name) else {
                return Ok(ContinuousBackupsResponse::default());
            };
            let state = self.cluster.catalog.current();
            let recovery = recovery_of(&state, &table).filter(|_| self.archive.has_store());
            let waits = recovery.is_some_and(|(days, since)| {
                self.windows_of(&state, &table, days, since).is_empty()
            });
            if !waits || !matches!(timeout_at(until, versions.changed()).await, Ok(Ok(()))) {
                return Ok(self.continuous_backups(&table).await);
            }
        }
    }

    /// Returns the first and the last timestamp of each recovery window, newest first. A window that is open has no last one.
    /// `None` if recovery is off.
    pub(super) fn window_bounds(&self, table: &Table) -> Option<Vec<(Hlc, Option<Hlc>)>> {
        let state = self.cluster.catalog.current();
        let (days, since) = recovery_of(&state, table)?;
        let windows = self.windows_of(&state, table, days, since).into_iter();
        Some(windows.map(|known| (known.earliest, known.ended)).collect())
    }

    /// Returns the table's recovery windows as the catalog knows them. A table without an archive has none.
    fn windows_of(&self, state: &CatalogState, table: &Table, days: u32, since: u64) -> Vec<Known> {
        let archive = state.archives.get(&table.row.table_id);
        let files_of = |span: &SpanRow| {
            state.files_of(SubjectRow::Span {
                table_id: table.row.table_id,
                began_millis: span.began_millis,
            })
        };
        archive.map_or_else(Vec::new, |row| {
            known_windows(row, files_of, (days, since), self.cluster.now_millis())
        })
    }

    /// Returns the timestamp through which the table is archived. Waits a limited time for it to reach `wanted`.
    pub(super) async fn archived(&self, table: &Table, wanted: Hlc) -> Result<Hlc, ApiError> {
        let deadline = Instant::now() + ASK_WITHIN;
        let archived = self.archive.table_archived_through(table, wanted, deadline).await;
        archived.map(|archived| archived.through).map_err(|_| {
            let name = &table.row.name;
            ApiError::unavailable(format!("The recovery window of table {name} is unknown, because one of its replica groups does not answer"))
        })
    }

    /// Returns the window that contains `wanted` (seconds since 1970), or else the newest window. `None` if recovery is off.
    ///
    /// The archive may lag by some seconds. A request for a more recent time makes the groups archive their changes early.
    #[boxed]
    pub async fn window_at(
        &self,
        table: &Table,
        wanted: Option<f64>,
    ) -> Result<Option<PointInTimeRecovery>, ApiError> {
        self.refresh_store_view().await;
        let state = self.cluster.catalog.current();
        let Some((days, since)) = recovery_of(&state, table) else { return Ok(None) };
        if let Some(fault @ StoreFaultRow::Missing { .. }) = state.store_fault() {
            return Err(BackupsUnavailable::of_fault(fault).to_error());
        }
        let known = self.windows_of(&state, table, days, since);
        // Wait at most for the current second to end.
        let newest_millis = self.newest_millis(table).await;
        let now = second_at(seconds(newest_millis));
        let cut = wanted.map_or(now, |wanted| second_at(wanted).min(now));
        // Times before a gap are restorable too, although DescribeContinuousBackups shows only the newest window.
        let older = known
            .iter()
            .find(|known| known.ended.is_some_and(|ended| known.earliest <= cut && cut < ended));
        let window = match older.or_else(|| known.first()) {
            Some(known) if known.ended.is_some() => known.until(Hlc::ZERO),
            Some(known) => {
                let through = match self.archived(table, cut.next()).await {
                    Ok(through) => through,
                    // A leader may have changed during the wait. The new leader reports the published progress at once.
                    Err(_) => self.archived(table, Hlc(1)).await?,
                };
                // An idle table's window may include a time that its groups have not published yet.
                if wanted.is_some()
                    && through <= cut
                    && self.archived(table, Hlc::ZERO).await? > cut
                {
                    return Err(ApiError::unavailable("The backup store does not answer"));
                }
                known.until(through)
            }
            None => {
                let period_in_days = i64::from(days);
                return Ok(Some(PointInTimeRecovery {
                    period_in_days,
                    earliest: None,
                    latest: None,
                }));
            }
        };
        let (first, last) = window.millis();
        // The last second is exempt: it is the latest restorable time, which describe requests report.
        if let Some(wanted) = wanted.map(|wanted| cut_at(wanted).millis())
            && (first..last.saturating_sub(999)).contains(&wanted)
        {
            self.refuse_blurred(wanted, newest_millis).await?;
        }
        Ok(Some(window.recovery(days, wanted.is_none())))
    }
}

/// Returns the last timestamp of the second that contains a time. A restore to that time includes all writes of that second.
pub fn second_at(seconds: f64) -> Hlc {
    let millis = cut_at(seconds).millis() / 1_000 * 1_000 + 999;
    last_of(millis.min((1 << 48) - 1))
}

/// Converts seconds since 1970 to the last timestamp of the nearest millisecond.
pub fn cut_at(seconds: f64) -> Hlc {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the cast saturates, as wanted"
    )]
    let millis = (seconds * 1_000.0).round() as u64;
    last_of(millis.min((1 << 48) - 1))
}

#[cfg(test)]
mod tests {
    use stator_catalog::rows::{CopyRow, DefectRow, TableId};

    use super::*;

    const DAYS: u32 = 35;
    const NOW: u64 = 1_700_000_000_500;

    fn span(began: u64, copies: &[u64], ended: Option<u64>) -> SpanRow {
        let copy =
            |millis: &u64| CopyRow { began_millis: *millis, ended: millis << 16, size_bytes: 1 };
        SpanRow {
            copies: copies.iter().map(copy).collect(),
            ended: ended.map(|millis| millis << 16),
            ..SpanRow::new(began)
        }
    }

    fn check(spans: &[SpanRow], since: u64, expected: &[(u64, u64)]) {
        check_files(spans, Files::Complete, since, expected);
    }

    fn check_files(spans: &[SpanRow], files: Files<'_>, since: u64, expected: &[(u64, u64)]) {
        let archive = ArchiveRow { spans: spans.to_vec(), ..ArchiveRow::new(TableId(1), "t") };
        let windows = known_windows(&archive, |_| files, (DAYS, since), NOW);
        let through = Hlc((NOW - 10) << 16);
        let found: Vec<_> =
            windows.into_iter().map(|known| known.until(through).seconds()).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn a_window_has_the_whole_seconds_between_the_first_copy_and_the_archive() {
        let (now, t) = (NOW / 1_000, NOW - 100_000);
        check(&[], 0, &[]);
        check(&[span(t, &[], None)], 0, &[]);
        check(&[span(t, &[t + 1, t + 50_000], None)], 0, &[(now - 99, now - 1)]);
        // Recovery was switched off and on again.
        check(&[span(t, &[t + 1, t + 50_000], None)], t + 2, &[(now - 49, now - 1)]);
        // A window reaches back at most `DAYS` days.
        check(&[span(1, &[2], None)], 0, &[(now - u64::from(DAYS) * 86_400 + 1, now - 1)]);
    }

    #[test]
    fn a_gap_parts_two_windows_and_the_newer_comes_first() {
        let (now, t) = (NOW / 1_000, NOW - 100_000);
        let spans = [span(t, &[t + 1], Some(t + 20_000)), span(t + 30_000, &[t + 31_000], None)];
        check(&spans, 0, &[(now - 68, now - 1), (now - 99, now - 81)]);
        // Until the new span has a copy, only the old one counts.
        check(&[spans[0].clone(), span(t + 30_000, &[], None)], 0, &[(now - 99, now - 81)]);
    }

    #[test]
    fn a_missing_file_takes_the_time_of_its_copy_out_of_the_window() {
        let (now, t) = (NOW / 1_000, NOW - 100_000);
        let copies = [t + 1, t + 30_000, t + 60_000];
        let check = |broken: &[usize], until: Option<u64>, expected: &[(u64, u64)]| {
            let broken_copies = broken.iter().map(|at| copies[*at]).collect();
            let defect = DefectRow {
                broken_copies,
                until: until.map(|at| at << 16),
                ..DefectRow::default()
            };
            check_files(&[span(t, &copies, None)], Files::Defective(&defect), 0, expected);
        };
        check(&[0], None, &[(now - 69, now - 1)]);
        check(&[1], None, &[(now - 39, now - 1), (now - 99, now - 71)]);
        check(&[2], None, &[(now - 99, now - 41)]);
        check(&[0, 1, 2], None, &[]);
        check(&[2], Some(t + 10_000), &[(now - 99, now - 91)]);
        check_files(&[span(t, &copies, None)], Files::Unverified, 0, &[]);
    }

    #[test]
    fn a_restore_has_everything_of_its_second() {
        assert_eq!(second_at(5.0), last_of(5_999));
        assert_eq!(second_at(5.5), last_of(5_999));
        assert_eq!(second_at(f64::MAX).millis(), (1 << 48) - 1);
    }

    #[test]
    fn a_time_has_everything_of_its_millisecond() {
        assert_eq!(cut_at(5.001), last_of(5_001));
        assert_eq!(cut_at(-1.0), last_of(0));
        assert_eq!(cut_at(f64::NAN), last_of(0));
        assert_eq!(cut_at(f64::MAX).millis(), (1 << 48) - 1);
    }
}
