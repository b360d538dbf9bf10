//! `spec.stator.restore`: the operator restores a table instead of creating it. A table that exists counts as restored only by its tag.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::{EventDraft, Health, LATER, ServiceTable, TableObservation, TablePlan, TableStep};
use crate::{
    crd::{
        Reason,
        table::{Table, TableRestoreStatus},
    },
    diff,
    restore::{RestoreReport, RestoreSource, RestoreState, text},
    table_changes::{RESTORE_TAG, TableChange},
};

/// After a restore that has left no table, the operator waits so long before it tries again.
const PAUSE: SignedDuration = SignedDuration::from_secs(600);

/// DynamoDB's quota of tags on a table.
const TAGS_MAX: usize = 50;

/// What matters for a Table whose manifest has `restore`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreView {
    /// What to restore from, or what is missing yet. Only known while there is no table.
    pub source: Result<RestoreSource, String>,
    /// What the storage nodes say, until the restore is known to be complete.
    pub report: Option<RestoreReport>,
    /// The time of the observation.
    pub now: Timestamp,
}

/// The restore that this object has asked for.
fn record(table: &Table) -> Option<&TableRestoreStatus> {
    table.status.as_ref()?.stator.as_ref()?.restore.as_ref()
}

/// Whether a restore was asked for, and nobody has seen its end.
pub fn is_unfinished(table: &Table) -> bool {
    record(table).is_some_and(|record| record.completed_at.is_none())
}

/// Whether the manifest still asks for a restore that is unfinished.
pub(super) fn is_under_way(table: &Table) -> bool {
    is_unfinished(table) && wanted(table).is_some()
}

/// Whether the manifest asks for a restore that the operator has neither begun nor ignored.
pub(super) fn is_new(table: &Table) -> bool {
    let before = table.stator_status().and_then(|status| status.ignored_restore.as_ref());
    ignored(table, None).is_some_and(|wanted| before != Some(&wanted))
}

pub(super) fn knows_a_table(table: &Table) -> bool {
    table.status.as_ref().is_some_and(|status| status.table_id.is_some())
}

/// The manifest's `restore` in words.
fn wanted(table: &Table) -> Option<String> {
    Some(text(table.spec.stator.as_ref()?.restore.as_ref()?))
}

/// The value of [`RESTORE_TAG`] for the manifest's `restore`. A hash, because a tag takes neither every character nor every length.
fn tag(table: &Table) -> Option<String> {
    Some(diff::hash(&wanted(table)?.into()))
}

/// Whether an object with the same `restore` has managed this table, or the table from which a recovery has restored it.
fn is_tagged(table: &Table, found: &ServiceTable) -> bool {
    let value = found.tags.as_ref().and_then(|tags| tags.get(RESTORE_TAG));
    value.is_some() && value == tag(table).as_ref()
}

/// The change that marks the manifest's `restore` as done. Unlike the status, a tag outlives the object and its namespace.
pub(super) fn mark(table: &Table, found: &ServiceTable) -> Option<TableChange> {
    let tags = found.tags.as_ref()?;
    let has_capacity = tags.len() < TAGS_MAX || tags.contains_key(RESTORE_TAG);
    let value = tag(table).filter(|_| has_capacity && !is_tagged(table, found))?;
    Some(TableChange::Tag {
        arn: found.arn.clone(),
        tags: [(RESTORE_TAG.to_owned(), value)].into(),
    })
}

/// Refuses a table that was there before this object restored anything.
pub(super) fn refuse(observed: &TableObservation, found: &ServiceTable) -> Option<TablePlan> {
    let table = &observed.table;
    let source = wanted(table)?;
    if knows_a_table(table) || is_unfinished(table) || is_tagged(table, found) {
        return None;
    }
    // Only an active table shows its tags.
    if found.status == "CREATING" {
        let message = format!("table {} is CREATING", table.spec.table_name);
        let health =
            Health::Progressing { available: false, reason: Reason::TableNotActive, message };
        return Some(TablePlan::new(TableStep::Report, health).again(LATER));
    }
    let message = format!(
        "spec.stator.restore: the table {} exists, and is not replaced by {source}: remove this field to manage the table as it \
         is, or choose another tableName",
        table.spec.table_name
    );
    // The plan is without the table, so deleting this object never deletes it.
    let health = Health::Terminal { available: false, reason: Reason::TableExists, message };
    Some(TablePlan::new(TableStep::Report, health))
}

/// Begins the restore. There is no table.
pub(super) fn begin(observed: &TableObservation, view: &RestoreView) -> TablePlan {
    let table = &observed.table;
    let name = &table.spec.table_name;
    let last = record(table).filter(|last| last.completed_at.is_none() && knows_a_table(table));
    if let Some(last) = last {
        let asked: Timestamp = last.requested_at.parse().unwrap_or(view.now);
        let why = match view.report.as_ref().map(|report| &report.state) {
            Some(RestoreState::Failed(why)) => format!(": {why}"),
            _ => String::new(),
        };
        let rest = PAUSE - view.now.duration_since(asked).abs();
        if let Ok(rest) = Duration::try_from(rest) {
            let message = format!(
                "the restore of table {name} from {} has left no table{why}; the operator retries ten minutes after the last \
                 attempt",
                last.source
            );
            let health =
                Health::Recoverable { available: false, reason: Reason::RestoreFailed, message };
            return TablePlan::new(TableStep::Report, health).again(rest.min(LATER));
        }
    }
    let source = match &view.source {
        Ok(source) => source.clone(),
        Err(why) => {
            let (reason, message) = (Reason::WaitingForBackup, why.clone());
            let health = Health::Recoverable { available: false, reason, message };
            return TablePlan::new(TableStep::Report, health).again(LATER);
        }
    };
    let words = wanted(table).unwrap_or_default();
    let message = format!("table {name} is being restored from {words}");
    let health = Health::Progressing { available: false, reason: Reason::Restoring, message };
    let mut plan = TablePlan::new(TableStep::Restore(source), health).again(LATER);
    plan.restore = Some(TableRestoreStatus {
        source: words,
        requested_at: format!("{:.0}", view.now),
        completed_at: None,
        items: None,
    });
    plan
}

/// Tells how far the restore is, while the database fills the table.
pub(super) fn progress(observed: &TableObservation, table: &ServiceTable) -> Option<TablePlan> {
    let last = record(&observed.table).filter(|last| last.completed_at.is_none())?;
    if table.status != "CREATING" {
        return None;
    }
    let name = &observed.table.spec.table_name;
    let report = observed.restore.as_ref().and_then(|view| view.report.as_ref());
    let far = report.map_or_else(String::new, |report| format!(": {} items", report.files.items));
    let message = format!("table {name} is being restored from {}{far}", last.source);
    let health = Health::Progressing { available: false, reason: Reason::Restoring, message };
    Some(TablePlan::new(TableStep::Report, health).service(table).again(LATER))
}

/// Adds to the plan for an active table that its restore is complete, or that a `restore` came too late.
pub(super) fn conclude(observed: &TableObservation, plan: &mut TablePlan) {
    let object = &observed.table;
    if let Some(last) = record(object).filter(|last| last.completed_at.is_none()) {
        let view = observed.restore.as_ref();
        let items = view.and_then(|view| view.report.as_ref()).map(|report| report.files.items);
        let far = items.map_or_else(String::new, |items| format!(" with {items} items"));
        let note =
            format!("table {} is restored from {}{far}", object.spec.table_name, last.source);
        plan.events.push(EventDraft::normal("Restored", note));
        let now = view.map_or(Timestamp::UNIX_EPOCH, |view| view.now);
        plan.restore = Some(TableRestoreStatus {
            completed_at: Some(format!("{now:.0}")),
            items,
            ..last.clone()
        });
    }
    let before = object.status.as_ref().and_then(|status| status.stator.as_ref());
    let before = before.and_then(|stator| stator.ignored_restore.as_ref());
    if let Some(ignored) = ignored(object, plan.restore.as_ref())
        && before != Some(&ignored)
        && !plan.service.as_ref().is_some_and(|found| is_tagged(object, found))
    {
        let name = &object.spec.table_name;
        let note = format!("table {name} exists, so spec.stator.restore ({ignored}) has no effect");
        plan.events.push(EventDraft::warning("RestoreIgnored", note));
    }
}

/// The manifest's `restore`, if it is not what the table was restored from.
pub(super) fn ignored(object: &Table, last: Option<&TableRestoreStatus>) -> Option<String> {
    let last = last.or_else(|| record(object));
    wanted(object).filter(|wanted| last.is_none_or(|last| last.source != *wanted))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        crd::table::TableRestore,
        restore::Contents,
        table::{ServiceState, plan, status, tests::converged},
        testing::orders_in_service,
    };

    const ARN: &str = "arn";

    fn now() -> Timestamp {
        Timestamp::from_second(1_700_000_000).unwrap()
    }

    /// A new Table that is to be restored from a Backup, and there is no table.
    fn new() -> TableObservation {
        let mut observed = converged();
        observed.table.status = None;
        observed.service = ServiceState::Missing;
        let restore =
            TableRestore { backup: Some("nightly".to_owned()), ..TableRestore::default() };
        observed.table.spec.stator.get_or_insert_default().restore = Some(restore);
        let source = Ok(RestoreSource::Backup { arn: ARN.to_owned() });
        observed.restore = Some(RestoreView { source, report: None, now: now() });
        observed
    }

    fn found(status: &str) -> ServiceState {
        let status = status.to_owned();
        ServiceState::Present(Box::new(ServiceTable { status, ..orders_in_service() }))
    }

    /// Follows the plan, as if the operator had ended after the step and another one went on.
    #[track_caller]
    fn next(observed: &mut TableObservation, step: TableStep, reason: &str) -> Vec<String> {
        let plan = plan(observed);
        assert_eq!(plan.step, step, "{:?}", plan.health);
        assert_eq!(plan.health.words().0, reason, "{:?}", plan.health);
        observed.table.status = Some(status(&observed.table, &plan, jiff::Timestamp::UNIX_EPOCH));
        plan.events.into_iter().map(|event| event.reason).collect()
    }

    fn restore() -> TableStep {
        TableStep::Restore(RestoreSource::Backup { arn: ARN.to_owned() })
    }

    #[test]
    fn a_new_table_is_restored_and_then_managed_as_always() {
        let mut observed = new();
        next(&mut observed, restore(), "Restoring");
        // The answer got lost.
        next(&mut observed, restore(), "Restoring");
        observed.service = found("CREATING");
        next(&mut observed, TableStep::Report, "Restoring");
        observed.service = found("ACTIVE");
        let files = Contents { items: 12, ..Contents::default() };
        let report = RestoreReport { state: RestoreState::Done, files, table: None };
        observed.restore.as_mut().unwrap().report = Some(report);
        let events = next(&mut observed, TableStep::Report, "Synced");
        assert_eq!(events, ["Restored"]);
        let told = record(&observed.table).unwrap();
        assert_eq!((told.items, told.source.as_str()), (Some(12), "Backup nightly"));
        assert_eq!(next(&mut observed, TableStep::Report, "Synced"), Vec::<String>::new());
    }

    #[test]
    fn a_table_that_exists_is_neither_replaced_nor_adopted() {
        let mut observed = new();
        observed.service = found("ACTIVE");
        for _ in 0..2 {
            next(&mut observed, TableStep::Report, "TableExists");
            assert!(!knows_a_table(&observed.table));
        }
    }

    #[test]
    fn a_later_change_of_restore_does_nothing_but_say_so() {
        let mut observed = new();
        observed.table.status = converged().table.status;
        observed.service = found("ACTIVE");
        assert_eq!(next(&mut observed, TableStep::Report, "Synced"), ["RestoreIgnored"]);
        assert_eq!(next(&mut observed, TableStep::Report, "Synced"), Vec::<String>::new());
    }

    #[test]
    fn a_backup_that_is_not_there_yet_is_waited_for() {
        let mut observed = new();
        observed.restore.as_mut().unwrap().source = Err("there is no Backup nightly".to_owned());
        next(&mut observed, TableStep::Report, "WaitingForBackup");
        assert!(record(&observed.table).is_none());
    }

    #[test]
    fn a_failed_restore_says_why_and_is_tried_again_later() {
        let mut observed = new();
        next(&mut observed, restore(), "Restoring");
        observed.service = found("CREATING");
        next(&mut observed, TableStep::Report, "Restoring");
        observed.service = ServiceState::Missing;
        let view = observed.restore.as_mut().unwrap();
        let state = RestoreState::Failed("items/3 is damaged".to_owned());
        view.report = Some(RestoreReport { state, files: Contents::default(), table: None });
        next(&mut observed, TableStep::Report, "RestoreFailed");
        assert!(plan(&observed).health.words().1.contains("items/3 is damaged"));
        observed.restore.as_mut().unwrap().now = now() + SignedDuration::from_secs(601);
        next(&mut observed, restore(), "Restoring");
    }
}
