//! Decides what to do for a `ScheduledBackup`: which `Backup` objects to make, and which to remove.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jiff::{SignedDuration, Timestamp};
use kube::core::{Selector, SelectorExt as _};
use stator_schedule::Timetable;

use super::{
    EventDraft, Health,
    retention::{BackupHealth, BackupView, outdated},
    table::LATER,
    timetable,
};
use crate::{
    crd::{
        Backup, Reason, ScheduledBackup, Table,
        backup::{BackupSpec, BackupStator},
        condition::{Condition, DEGRADED, find},
        scheduled_backup::{ScheduledBackupStatus, TableSelector, TimetableStatus},
        table::DEFAULT_STORAGE_CLUSTER,
    },
    names::SCHEDULE_LABEL,
};

/// Everything that the decision depends on.
#[derive(Clone, Debug)]
pub struct ScheduleObservation {
    /// The object that is reconciled.
    pub object: ScheduledBackup,
    /// All `Table` objects of the namespace.
    pub tables: Vec<Table>,
    /// The `Backup` objects with this schedule's label.
    pub backups: Vec<Backup>,
    /// Whether its storage cluster exists, and admits this namespace.
    pub has_cluster: bool,
    /// What the schedule says while its storage cluster hibernates. It counts as suspended meanwhile.
    pub hibernation: Option<Health>,
    /// The creation time of the newest backup that may lack its key.
    pub keys_in_doubt_until: Option<Timestamp>,
    /// The time of the observation, which decides whether a run is due.
    pub now: Timestamp,
}

/// What to do, and the report about the object once it is done.
#[derive(Clone, Debug, PartialEq)]
pub struct SchedulePlan {
    /// Objects to make. Each has a name that follows from the run, so a second operator makes no others.
    pub create: Vec<Backup>,
    /// Objects to remove, with their files.
    pub discard: Vec<Backup>,
    /// The state from which the conditions follow.
    pub health: Health,
    /// The status without conditions.
    pub status: ScheduledBackupStatus,
    /// Events besides the one about a change of the health.
    pub events: Vec<EventDraft>,
    /// Time until the next run.
    pub again: Option<Duration>,
    /// For the metric: since when each table has had a good backup, or could have had one.
    pub last_good: Option<Timestamp>,
}

/// Returns the `Backup` objects to make and to remove now. It refuses a schedule that is invalid or has no future run.
pub fn plan(observed: &ScheduleObservation) -> SchedulePlan {
    let spec = &observed.object.spec;
    let parsed = timetable::parse(&spec.schedule, spec.time_zone.as_deref());
    let selected = selected_tables(observed, exists);
    match (parsed, selected) {
        (Ok(timetable), Ok(tables)) if timetable.next(observed.now).is_some() => {
            follow(observed, &timetable, &tables)
        }
        (Err(message), _) | (_, Err(message)) => refuse(observed, message),
        _ => refuse(observed, "spec.schedule: matches no future date".to_owned()),
    }
}

fn refuse(observed: &ScheduleObservation, message: String) -> SchedulePlan {
    let status = ScheduledBackupStatus {
        observed_generation: observed.object.metadata.generation,
        next_schedule_time: None,
        conditions: Vec::new(),
        ..observed.object.status.clone().unwrap_or_default()
    };
    SchedulePlan {
        create: Vec::new(),
        discard: Vec::new(),
        health: Health::Terminal { available: false, reason: Reason::InvalidSpec, message },
        status,
        events: Vec::new(),
        again: None,
        last_good: created(&observed.object),
    }
}

fn follow(
    observed: &ScheduleObservation,
    timetable: &Timetable,
    tables: &BTreeSet<String>,
) -> SchedulePlan {
    let (object, spec) = (&observed.object, &observed.object.spec);
    let before = object.status.clone().unwrap_or_default();
    let is_suspended = spec.suspend == Some(true) || observed.hibernation.is_some();
    let in_force = in_force(observed, &before);
    let last = parsed(before.last_schedule_time.as_deref());
    let awaited = awaited_table(observed).filter(|_| tables.is_empty());
    // A run without tables would be lost.
    let due =
        due(observed, timetable, &in_force, last).filter(|_| !is_suspended && awaited.is_none());
    let mut backups = by_table(&observed.backups);
    let create: Vec<Backup> = due.map_or_else(Vec::new, |time| {
        let tables = tables.iter();
        tables
            .map(|table| {
                let is_checked = is_check_due(observed, &backups, table);
                backup(object, table, time, is_checked)
            })
            .collect()
    });
    let discard: Vec<Backup> = match &spec.keep {
        Some(keep) if !is_suspended => backups
            .values()
            .flat_map(|backups| outdated(backups, keep, observed.keys_in_doubt_until, observed.now))
            .cloned()
            .collect(),
        _ => Vec::new(),
    };
    let count = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
    let kept = (observed.backups.len() + create.len()).saturating_sub(discard.len());
    // Tables that have left the selection no longer count.
    backups.retain(|table, _| tables.contains(*table));
    let next = timetable.next(observed.now).filter(|_| !is_suspended);
    let status = ScheduledBackupStatus {
        observed_generation: object.metadata.generation,
        conditions: Vec::new(),
        last_schedule_time: due.or(last).map(|time| time.to_string()),
        next_schedule_time: next.map(|time| time.to_string()),
        timetable: Some(in_force),
        tables: count(tables.len()),
        backups: count(kept),
        last_good_backup_time: oldest(&backups, tables, last_good),
        verified_at: oldest(&backups, tables, |backups| {
            backups.iter().filter_map(|backup| backup.verified_at).max()
        }),
    };
    SchedulePlan {
        events: events(&create, &discard),
        create,
        discard,
        again: match awaited {
            Some(_) => Some(LATER),
            None => next.and_then(|next| next.duration_since(observed.now).try_into().ok()),
        },
        health: observed
            .hibernation
            .clone()
            .or_else(|| without_cluster(observed))
            .or(awaited)
            .unwrap_or_else(|| health(tables, &backups)),
        status,
        last_good: backups
            .values()
            .filter_map(|backups| {
                last_good(backups).or_else(|| backups.iter().map(|backup| backup.time).min())
            })
            .min()
            .or_else(|| created(object)),
    }
}

/// The times in force. After a change of the schedule they begin anew, so no run comes at once that only the new times have.
fn in_force(observed: &ScheduleObservation, before: &ScheduledBackupStatus) -> TimetableStatus {
    let spec = &observed.object.spec;
    let schedule = format!("{} {}", spec.schedule, spec.time_zone.as_deref().unwrap_or("UTC"));
    let since = match &before.timetable {
        Some(known) if known.schedule == schedule => return known.clone(),
        Some(_) => observed.now,
        None => created(&observed.object).unwrap_or(observed.now),
    };
    TimetableStatus { schedule, since: format!("{since:.0}") }
}

/// The run that has to be made now. However many were missed, it is one.
fn due(
    observed: &ScheduleObservation,
    timetable: &Timetable,
    in_force: &TimetableStatus,
    last: Option<Timestamp>,
) -> Option<Timestamp> {
    if observed.object.spec.immediate == Some(true) && last.is_none() {
        return created(&observed.object);
    }
    let since = parsed(Some(&in_force.since)).max(last).unwrap_or(observed.now);
    timetable.due(since, observed.now)
}

fn parsed(time: Option<&str>) -> Option<Timestamp> {
    time.and_then(|time| time.parse().ok())
}

fn created(object: &ScheduledBackup) -> Option<Timestamp> {
    object.metadata.creation_timestamp.as_ref().map(|time| time.0)
}

fn exists(table: &Table) -> bool {
    table.status.as_ref().is_some_and(|status| status.table_id.is_some())
}

/// The health while a selected `Table` is on its way, such as the first one of a cluster that starts.
fn awaited_table(observed: &ScheduleObservation) -> Option<Health> {
    let is_coming = |table: &Table| {
        let degraded = table.status.as_ref().and_then(|status| find(&status.conditions, DEGRADED));
        !exists(table) && !degraded.is_some_and(Condition::is_true)
    };
    let name = selected_tables(observed, is_coming).ok()?.pop_first()?;
    let message = format!("table {name} is not created yet");
    Some(Health::Progressing { available: false, reason: Reason::WaitingForTable, message })
}

/// The names of the tables, from the list and by the labels of those `Table` objects that count.
fn selected_tables(
    observed: &ScheduleObservation,
    counts: fn(&Table) -> bool,
) -> Result<BTreeSet<String>, String> {
    let spec = &observed.object.spec;
    let cluster = spec.storage_cluster.as_deref().unwrap_or(DEFAULT_STORAGE_CLUSTER);
    let mut names: BTreeSet<String> = spec.table_names.iter().flatten().cloned().collect();
    let selector = match &spec.table_selector {
        Some(selector) => selector_of(selector)?,
        None if spec.table_names.is_some() => return Ok(names),
        None => Selector::default(),
    };
    let none = BTreeMap::new();
    let selected = observed.tables.iter().filter(|table| {
        let labels = table.metadata.labels.as_ref().unwrap_or(&none);
        counts(table) && table.spec.storage_cluster() == cluster && selector.matches(labels)
    });
    names.extend(selected.map(|table| table.spec.table_name.clone()));
    Ok(names)
}

fn selector_of(selector: &TableSelector) -> Result<Selector, String> {
    let text = serde_json::to_value(selector).and_then(serde_json::from_value);
    let selector: k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector =
        text.map_err(|error| format!("spec.tableSelector: {error}"))?;
    Selector::try_from(selector).map_err(|error| format!("spec.tableSelector: {error}"))
}

type ByTable<'a> = BTreeMap<&'a str, Vec<BackupView<'a>>>;

/// The backups of each table, without those that are being removed already.
fn by_table(backups: &[Backup]) -> ByTable<'_> {
    let mut tables = ByTable::new();
    for backup in backups.iter().filter(|backup| backup.metadata.deletion_timestamp.is_none()) {
        let views = tables.entry(backup.spec.table_name.as_str()).or_default();
        views.push(BackupView::new(backup));
    }
    tables
}

/// Whether the next backup of this table is to be restored for a check. Half a day early counts, since a check ends some time after
/// its run began.
fn is_check_due(observed: &ScheduleObservation, backups: &ByTable<'_>, table: &str) -> bool {
    let Some(days) = observed.object.spec.verify_every_days else {
        return false;
    };
    let wait = SignedDuration::from_hours(days.clamp(1, 365) * 24 - 12);
    let checked = backups.get(table).into_iter().flatten().filter_map(|backup| backup.verified_at);
    checked.max().is_none_or(|last| observed.now.duration_since(last) >= wait)
}

/// The object for one table of a run. Its name holds the minute at which the run was due, in UTC, where no minute comes twice.
fn backup(object: &ScheduledBackup, table: &str, due: Timestamp, is_checked: bool) -> Backup {
    let schedule = object.metadata.name.as_deref().unwrap_or_default();
    let minute = due.strftime("%Y%m%d%H%M");
    let cluster = object.spec.storage_cluster.as_deref().unwrap_or(DEFAULT_STORAGE_CLUSTER);
    let spec = BackupSpec {
        backup_name: format!("{schedule}-{minute}"),
        table_name: table.to_owned(),
        stator: Some(BackupStator {
            storage_cluster: Some(cluster.to_owned()),
            verify: is_checked.then_some(true),
        }),
    };
    let mut backup = Backup::new(&format!("{schedule}-{}-{minute}", part_of_name(table)), spec);
    backup.metadata.namespace.clone_from(&object.metadata.namespace);
    let label = (SCHEDULE_LABEL.to_owned(), schedule.to_owned());
    backup.metadata.labels = Some(BTreeMap::from([label]));
    backup
}

/// A table's name as a part of an object's name, which has only small letters, digits and `-` here, and room for 253 characters.
fn part_of_name(table: &str) -> String {
    const LENGTH_MAX: usize = 100;
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if table.len() <= LENGTH_MAX && table.chars().all(is_allowed) {
        return table.to_owned();
    }
    let similar = table.chars().take(LENGTH_MAX).map(|c| c.to_ascii_lowercase());
    let similar: String = similar.map(|c| if is_allowed(c) { c } else { '-' }).collect();
    // It keeps `Orders` and `orders` apart.
    let hash = xxhash_rust::xxh3::xxh3_64(table.as_bytes()) >> 32;
    format!("{similar}-{hash:08x}")
}

fn last_good(backups: &[BackupView<'_>]) -> Option<Timestamp> {
    let good = backups.iter().filter(|backup| backup.health == BackupHealth::Good);
    good.map(|backup| backup.time).max()
}

/// The oldest of the tables' times; nothing while a table has none.
fn oldest(
    backups: &ByTable<'_>,
    tables: &BTreeSet<String>,
    time: impl Fn(&[BackupView<'_>]) -> Option<Timestamp>,
) -> Option<String> {
    let times = tables.iter().map(|table| time(backups.get(table.as_str())?));
    let times: Option<Vec<Timestamp>> = times.collect();
    times?.into_iter().min().map(|time| time.to_string())
}

/// Returns the health of a schedule whose storage cluster is gone. Its earlier backups say nothing about the next run.
fn without_cluster(observed: &ScheduleObservation) -> Option<Health> {
    let name = observed.object.spec.storage_cluster.as_deref().unwrap_or(DEFAULT_STORAGE_CLUSTER);
    (!observed.has_cluster).then(|| Health::Recoverable {
        available: false,
        reason: Reason::StorageClusterNotFound,
        message: super::guests::not_found(name),
    })
}

/// The last backup of each table decides.
fn health(tables: &BTreeSet<String>, backups: &ByTable<'_>) -> Health {
    if tables.is_empty() {
        let message = "no table is selected: there is no Table object with these labels in the storage cluster";
        let (reason, message) = (Reason::NoTables, message.to_owned());
        return Health::Recoverable { available: false, reason, message };
    }
    let last = backups.values().filter_map(|of_table| of_table.iter().max_by_key(|it| it.time));
    let troubles: Vec<(&str, &str)> = last
        .filter_map(|backup| {
            let name = backup.object.metadata.name.as_deref().unwrap_or_default();
            backup.trouble.map(|trouble| (name, trouble))
        })
        .collect();
    let Some((name, trouble)) = troubles.first() else {
        return Health::Synced;
    };
    let message = match troubles.len() {
        1 => format!("Backup {name}: {trouble}"),
        count => format!("Backup {name}: {trouble} (and {} more)", count - 1),
    };
    Health::Recoverable { available: true, reason: Reason::RunFailed, message }
}

fn events(create: &[Backup], discard: &[Backup]) -> Vec<EventDraft> {
    let told = |reason: &str, verb: &str, backups: &[Backup]| {
        let first = backups.first()?.metadata.name.as_deref().unwrap_or_default();
        let note = match backups.len() {
            1 => format!("Backup {first} is {verb}"),
            count => format!("Backup {first} and {} more are {verb}", count - 1),
        };
        Some(EventDraft::normal(reason, note))
    };
    let created = told("BackupsCreated", "created", create);
    created.into_iter().chain(told("BackupsRemoved", "removed", discard)).collect()
}

#[cfg(test)]
mod tests;
