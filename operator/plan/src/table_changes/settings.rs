//! Compares stream, expiry, tags, contributor insights and point-in-time recovery of a table with its manifest.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};

use crate::crd::table::{RecoveryWindow, TableSpec, Tag};

use super::{ServiceTable, TableChange};

/// The operator's own tag, which says that the table has had the `spec.stator.restore` of its manifest.
pub const RESTORE_TAG: &str = "stator.dev/restore";

/// Expiry of items, as DescribeTimeToLive shows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceTimeToLive {
    /// True also while it is being enabled.
    pub enabled: bool,
    /// The attribute with an item's time of expiry, if the table has one.
    pub attribute_name: Option<String>,
}

/// Point-in-time recovery, as DescribeContinuousBackups shows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceRecovery {
    /// Whether point-in-time recovery is on.
    pub enabled: bool,
    /// For how many days the database keeps changes, if it says so.
    pub period_in_days: Option<i64>,
    /// The span to which the table can be restored. Its end follows the present time.
    pub earliest: Option<Timestamp>,
    /// The latest moment to which the table can be restored.
    pub latest: Option<Timestamp>,
}

/// Where a table comes from, as DescribeTable shows it during the restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceRestore {
    /// The backup that is restored, if the source is a backup.
    pub source_backup_arn: Option<String>,
    /// The table that the data comes from, if the database names it.
    pub source_table_arn: Option<String>,
    /// RFC 3339.
    pub restore_date_time: Option<String>,
    /// Whether the restore is still running.
    pub in_progress: bool,
}

/// How old the span in a status may be. It moves all the time, and every table would cause a write at each look.
const WINDOW_AGE_MAX: SignedDuration = SignedDuration::from_hours(1);

/// The span for the status: the one that was last written, as long as it is nearly right.
pub fn window(
    before: Option<&RecoveryWindow>,
    now: Option<&ServiceRecovery>,
) -> Option<RecoveryWindow> {
    let now = now.filter(|recovery| recovery.enabled)?;
    let is_near = |before: &Option<String>, now: Option<Timestamp>| match (before, now) {
        (Some(before), Some(now)) => before
            .parse::<Timestamp>()
            .is_ok_and(|before| now.duration_since(before).abs() < WINDOW_AGE_MAX),
        (before, now) => before.is_none() && now.is_none(),
    };
    let kept = before.filter(|before| {
        before.recovery_period_in_days == now.period_in_days
            && is_near(&before.earliest_restorable_date_time, now.earliest)
            && is_near(&before.latest_restorable_date_time, now.latest)
    });
    kept.cloned().or_else(|| {
        Some(RecoveryWindow {
            recovery_period_in_days: now.period_in_days,
            earliest_restorable_date_time: now.earliest.map(|time| time.to_string()),
            latest_restorable_date_time: now.latest.map(|time| time.to_string()),
        })
    })
}

/// The next change of these settings.
pub(super) fn next_change(spec: &TableSpec, table: &ServiceTable) -> Option<TableChange> {
    stream_change(spec, table)
        .or_else(|| expiry_change(spec, table))
        .or_else(|| tags_change(spec, table))
        .or_else(|| insights_change(spec, table))
        .or_else(|| recovery_change(spec, table))
}

/// A period alone changes nothing while recovery is off.
fn recovery_change(spec: &TableSpec, table: &ServiceTable) -> Option<TableChange> {
    let wanted = spec.continuous_backups.as_ref()?;
    let enabled = wanted.point_in_time_recovery_enabled?;
    let real = table.recovery.as_ref()?;
    let period_in_days = wanted.recovery_period_in_days.filter(|_| enabled);
    let differs = enabled != real.enabled
        || period_in_days.is_some_and(|days| real.period_in_days != Some(days));
    differs.then_some(TableChange::Recovery { enabled, period_in_days })
}

/// Like ACK, accepts `ENABLED` as well as `ENABLE`.
fn insights_change(spec: &TableSpec, table: &ServiceTable) -> Option<TableChange> {
    let wanted = spec.contributor_insights.as_deref()?.starts_with("ENABLE");
    (wanted != table.contributor_insights?).then_some(TableChange::ContributorInsights(wanted))
}

/// A stream cannot change its view, so another view needs a new stream: first disable, then enable.
fn stream_change(spec: &TableSpec, table: &ServiceTable) -> Option<TableChange> {
    let wanted = spec.stream_specification.as_ref()?;
    let view = match wanted.stream_enabled? {
        true => Some(wanted.stream_view_type.as_deref()?),
        false => None,
    };
    match (view, table.stream_view_type.as_deref()) {
        (Some(view), None) => Some(TableChange::EnableStream(view.to_owned())),
        (Some(view), Some(real)) if view == real => None,
        (_, Some(_)) => Some(TableChange::DisableStream),
        (None, None) => None,
    }
}

/// The attribute can change only while expiry is off: first disable, then enable.
fn expiry_change(spec: &TableSpec, table: &ServiceTable) -> Option<TableChange> {
    let wanted = spec.time_to_live.as_ref()?;
    let real = table.time_to_live.as_ref()?;
    let name = wanted.attribute_name.as_deref()?;
    let enabled = wanted.enabled?;
    let same = real.attribute_name.as_deref() == Some(name);
    match (enabled, real.enabled) {
        (true, false) => {
            Some(TableChange::TimeToLive { attribute_name: name.to_owned(), enabled: true })
        }
        (false, true) | (true, true) if !enabled || !same => Some(TableChange::TimeToLive {
            attribute_name: real.attribute_name.clone().unwrap_or_else(|| name.to_owned()),
            enabled: false,
        }),
        _ => None,
    }
}

fn tags_change(spec: &TableSpec, table: &ServiceTable) -> Option<TableChange> {
    let mut wanted = tags(spec.tags.as_ref()?);
    // An adopted spec may have it.
    wanted.remove(RESTORE_TAG);
    let real = table.tags.as_ref()?;
    let gone: Vec<String> = real
        .keys()
        .filter(|key| !wanted.contains_key(*key) && *key != RESTORE_TAG)
        .cloned()
        .collect();
    if !gone.is_empty() {
        return Some(TableChange::Untag { arn: table.arn.clone(), keys: gone });
    }
    let new: BTreeMap<String, String> =
        wanted.into_iter().filter(|(key, value)| real.get(key) != Some(value)).collect();
    (!new.is_empty()).then(|| TableChange::Tag { arn: table.arn.clone(), tags: new })
}

/// Tags by name; a tag without a value has the empty one.
pub fn tags(list: &[Tag]) -> BTreeMap<String, String> {
    list.iter()
        .filter_map(|tag| Some((tag.key.clone()?, tag.value.clone().unwrap_or_default())))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::table::{ContinuousBackups, StreamSpecification, TimeToLive};
    use crate::testing::{orders, orders_in_service};

    fn stream(enabled: bool, view: Option<&str>) -> TableSpec {
        let mut spec = orders();
        spec.stream_specification = Some(StreamSpecification {
            stream_enabled: Some(enabled),
            stream_view_type: view.map(str::to_owned),
            resource_policy: None,
        });
        spec
    }

    #[test]
    fn another_view_is_a_stream_off_and_a_stream_on() {
        let mut table = orders_in_service();
        let wanted = stream(true, Some("NEW_IMAGE"));
        let on = Some(TableChange::EnableStream("NEW_IMAGE".to_owned()));
        assert_eq!(next_change(&wanted, &table), on);
        table.stream_view_type = Some("KEYS_ONLY".to_owned());
        assert_eq!(next_change(&wanted, &table), Some(TableChange::DisableStream));
        table.stream_view_type = Some("NEW_IMAGE".to_owned());
        assert_eq!(next_change(&wanted, &table), None);
        assert_eq!(next_change(&stream(false, None), &table), Some(TableChange::DisableStream));
        assert_eq!(next_change(&orders(), &table), None, "unmanaged");
    }

    #[test]
    fn expiry_moves_to_another_attribute_by_way_of_off() {
        let mut spec = orders();
        spec.time_to_live =
            Some(TimeToLive { attribute_name: Some("until".to_owned()), enabled: Some(true) });
        let mut table = orders_in_service();
        assert_eq!(next_change(&spec, &table), None, "not asked for yet");
        let expiry = |name: &str, enabled| {
            Some(TableChange::TimeToLive { attribute_name: name.to_owned(), enabled })
        };
        table.time_to_live = Some(ServiceTimeToLive::default());
        assert_eq!(next_change(&spec, &table), expiry("until", true));
        table.time_to_live =
            Some(ServiceTimeToLive { enabled: true, attribute_name: Some("old".to_owned()) });
        assert_eq!(next_change(&spec, &table), expiry("old", false));
        table.time_to_live =
            Some(ServiceTimeToLive { enabled: true, attribute_name: Some("until".to_owned()) });
        assert_eq!(next_change(&spec, &table), None);
        spec.time_to_live.as_mut().unwrap().enabled = Some(false);
        assert_eq!(next_change(&spec, &table), expiry("until", false));
    }

    #[test]
    fn contributor_insights_are_switched() {
        let (mut spec, mut table) = (orders(), orders_in_service());
        table.contributor_insights = Some(false);
        assert_eq!(next_change(&spec, &table), None, "unmanaged");
        spec.contributor_insights = Some("ENABLED".to_owned());
        let on = TableChange::ContributorInsights(true);
        assert_eq!(next_change(&spec, &table), Some(on));
        table.contributor_insights = Some(true);
        assert_eq!(next_change(&spec, &table), None);
    }

    #[test]
    fn recovery_is_switched_and_its_period_follows() {
        let (mut spec, mut table) = (orders(), orders_in_service());
        let real = |enabled, period_in_days| {
            Some(ServiceRecovery { enabled, period_in_days, ..ServiceRecovery::default() })
        };
        table.recovery = real(false, None);
        assert_eq!(next_change(&spec, &table), None, "unmanaged");
        spec.continuous_backups = Some(ContinuousBackups {
            point_in_time_recovery_enabled: Some(true),
            recovery_period_in_days: Some(7),
        });
        let on = TableChange::Recovery { enabled: true, period_in_days: Some(7) };
        assert_eq!(next_change(&spec, &table), Some(on.clone()));
        table.recovery = real(true, Some(35));
        assert_eq!(next_change(&spec, &table), Some(on));
        table.recovery = real(true, Some(7));
        assert_eq!(next_change(&spec, &table), None);
        spec.continuous_backups.as_mut().unwrap().point_in_time_recovery_enabled = Some(false);
        let off = TableChange::Recovery { enabled: false, period_in_days: None };
        assert_eq!(next_change(&spec, &table), Some(off));
    }

    #[test]
    fn the_span_of_recovery_is_written_once_an_hour() {
        let at = |seconds: i64| Timestamp::from_second(1_700_000_000 + seconds).ok();
        let real = |latest| ServiceRecovery {
            enabled: true,
            period_in_days: Some(7),
            earliest: at(0),
            latest,
        };
        let first = window(None, Some(&real(at(60))));
        assert!(first.is_some());
        assert_eq!(window(first.as_ref(), Some(&real(at(3_000)))), first);
        let later = window(first.as_ref(), Some(&real(at(3_660))));
        assert_ne!(later, first);
        assert_ne!(window(first.as_ref(), Some(&real(None))), first, "there is none any more");
        let off = ServiceRecovery { enabled: false, ..real(at(60)) };
        assert_eq!(window(first.as_ref(), Some(&off)), None);
    }

    #[test]
    fn tags_become_those_of_the_manifest() {
        let tag = |key: &str, value: &str| Tag {
            key: Some(key.to_owned()),
            value: Some(value.to_owned()),
        };
        let mut spec = orders();
        let mut table = orders_in_service();
        table.tags = Some(BTreeMap::from([
            ("a".to_owned(), "1".to_owned()),
            ("b".to_owned(), "2".to_owned()),
        ]));
        assert_eq!(next_change(&spec, &table), None, "unmanaged");
        spec.tags = Some(vec![tag("a", "9")]);
        let arn = table.arn.clone();
        assert_eq!(
            next_change(&spec, &table),
            Some(TableChange::Untag { arn: arn.clone(), keys: vec!["b".to_owned()] })
        );
        table.tags = Some(BTreeMap::from([("a".to_owned(), "1".to_owned())]));
        assert_eq!(
            next_change(&spec, &table),
            Some(TableChange::Tag {
                arn,
                tags: BTreeMap::from([("a".to_owned(), "9".to_owned())])
            })
        );
        table.tags = Some(BTreeMap::from([("a".to_owned(), "9".to_owned())]));
        assert_eq!(next_change(&spec, &table), None);
    }
}
