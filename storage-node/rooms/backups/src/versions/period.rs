//! Checks that one recovery window has all of a period.

use stator_catalog::Table;
use stator_model::error::ApiError;
use stator_model::operations::stream_label;
use stator_types::Hlc;

use crate::Backups;

impl Backups {
    /// Returns the first and the last millisecond of the period, with the defaults filled in.
    pub(super) async fn checked_period(
        &self,
        table: &Table,
        from: Option<u64>,
        to: Option<u64>,
    ) -> Result<(u64, u64), ApiError> {
        self.refresh_store_view().await;
        let Some(windows) = self.window_bounds(table) else {
            return Err(ApiError::validation(format!(
                "Table {} has no point-in-time recovery, so its earlier versions are not kept. \
                 Turning it on keeps those from then on",
                table.row.name
            )));
        };
        let newest = self.newest_millis(table).await;
        let period = within(&windows, from, to, newest).map_err(ApiError::validation)?;
        for millis in [from, to.filter(|to| *to < newest)].into_iter().flatten() {
            self.refuse_blurred(millis, newest).await?;
        }
        Ok(period)
    }
}

/// Returns the period if one of `windows` has it, or else the reason. A period ends at `newest` at the latest.
fn within(
    windows: &[(Hlc, Option<Hlc>)],
    from: Option<u64>,
    to: Option<u64>,
    newest: u64,
) -> Result<(u64, u64), String> {
    // The versions at the start of a period are those of the millisecond before it, which must be whole.
    let whole = |(first, last): &(Hlc, Option<Hlc>)| {
        (first.millis() + 1, last.map_or(newest, |last| last.millis().saturating_sub(1)))
    };
    let windows = Vec::from_iter(windows.iter().map(whole));
    let Some((start, _)) = windows.first() else {
        return Err(
            "The table's recovery window has not begun: its first copy is still running".into()
        );
    };
    let to = to.map_or(newest, |to| to.min(newest));
    let from = from.unwrap_or_else(|| to.min(*start));
    let [first, last] = [from, to].map(|millis| stream_label(millis) + "Z");
    if from > to {
        return Err(format!("The period begins at {first}, after its end at {last}"));
    }
    if windows.iter().any(|(start, end)| *start <= from && to <= *end) {
        return Ok((from, to));
    }
    let text =
        |(start, end): &(u64, u64)| format!("{}Z to {}Z", stream_label(*start), stream_label(*end));
    let windows = Vec::from_iter(windows.iter().rev().map(text)).join(", and from ");
    Err(format!(
        "The archive lacks a part of the time from {first} to {last}. It has all changes from {windows}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_must_lie_within_one_window() {
        let at = Hlc::of_millis;
        let windows = [(at(500), None), (at(100), Some(at(300)))];
        let period = |from, to| within(&windows, from, to, 900).ok();
        assert_eq!(period(None, None), Some((501, 900)));
        assert_eq!(period(Some(600), Some(5_000)), Some((600, 900)));
        assert_eq!(period(Some(101), Some(299)), Some((101, 299)));
        for (from, to) in [(100, 200), (200, 300), (200, 600), (700, 600), (901, 950)] {
            assert_eq!(period(Some(from), Some(to)), None, "{from} to {to}");
        }
        assert!(within(&[], None, None, 900).unwrap_err().contains("first copy"));
        assert!(period(Some(u64::MAX), None).is_none());
    }
}
