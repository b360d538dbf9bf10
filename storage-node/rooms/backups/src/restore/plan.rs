//! Planning new tables that a job fills: restores. Pure.

use serde::{Deserialize, Serialize};
use stator_catalog::life::Event;
use stator_catalog::rows::global::{GlobalRow, MemberRow};
use stator_catalog::rows::{
    BackupIdRow, BackupStateRow, ClusterRow, ComparisonRow, ContentsRow, CountersRow,
    IndexStatusRow, JobRow, JobStateRow, JobWorkRow, LaterSettingsRow, LoadId, MirrorRow,
    RestoreRow, Row as _, SourceRow, TableRow, TableStatusRow, TtlRow, job_key, table_key,
};
use stator_catalog::unavailable::Outlook;
use stator_catalog::{CatalogState, Table};
use stator_core::change::Change;
use stator_formats::FormatLevel;
use stator_formats::message::decode;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::limits::Quotas;
use stator_model::operations::{
    CreateTableRequest, RestoreTableFromBackupResponse, backup_table_not_found, job_errors,
    stream_label,
};
use stator_tables::answer::describe_as_creating;
use stator_tables::describe::{add_restore_summary, table_description};
use stator_tables::plan::Planner;
use stator_tables::stream_plan::take_stream;

use crate::backup::plan::check_backups;
use crate::describe::no_backup;
use crate::identities::StreamRights;

/// Tables that are restored at the same time (docs/internals/dynamodb.md, "Backups and restores").
const RESTORES_MAX: usize = 50;

/// A further member of [`RestoreOrder::create_table`]: a resource policy that is described, but has no effect.
pub(crate) const STORED_POLICY: &str = "StoredPolicy";
/// A further member of [`RestoreOrder::create_table`]: the other Regions of the global table whose replica is restored.
pub(crate) const REPLICA_REGIONS: &str = "ReplicaRegions";

/// A further member of [`RestoreOrder::create_table`]: the [`StreamRights`] for the stream that begins after the restore.
pub(crate) const STREAM_RIGHTS: &str = "StreamRights";
/// The label under which a table's row keeps those rights until then.
pub(crate) const COMING_STREAM: &str = "restored";

/// A restore request to the leader of the meta group: the body of `ControlOperation::RestoreTable`. Nodes send it since format level 2.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RestoreOrder {
    /// The CreateTable request for the new table, as JSON.
    pub(crate) create_table: String,
    pub(crate) restore: RestoreRow,
    /// Whether this is part of a cluster restore, which may exceed `RESTORES_MAX`. Its tables then queue.
    pub(crate) is_one_of_all: bool,
}

/// Plans a new table and its restore job. The table exists at once, and becomes active when the job has loaded it.
pub fn plan_restore(
    planner: Planner<'_>,
    body: &[u8],
    state: &CatalogState,
    cluster: &ClusterRow,
    counters: &mut CountersRow,
) -> Result<Change, ApiError> {
    let RestoreOrder { create_table, restore, is_one_of_all } = decode(body)
        .map_err(|problem| ApiError::internal(format!("a restore cannot be read: {problem}")))?;
    // A restore writes nothing to the first store. So a restore from another location may proceed while that store is down.
    let is_set_up = planner
        .backups
        .err()
        .is_none_or(|why| matches!(why.outlook, Outlook::Settling | Outlook::Passing));
    let has_fault = state.store_fault().is_some();
    if !(may_read_elsewhere(state, &restore) && (is_set_up || has_fault))
        || state.formats.level < FormatLevel::BACKUPS
    {
        check_backups(planner, "restores", state)?;
    }
    check_source(state, &restore)?;
    check_target(state, &restore)?;
    if !is_one_of_all && running_jobs(state).count() >= RESTORES_MAX {
        return Err(ApiError::new(
            ErrorCode::LimitExceededException,
            format!(
                "Subscriber limit exceeded: There is a limit of {RESTORES_MAX} concurrent table restores"
            ),
        ));
    }
    let request = CreateTableRequest::parse(create_table.as_bytes())?;
    let settings = request.settings.clone();
    // A cluster's recovery brings back all tables, even onto nodes with lower quotas.
    let quotas = if is_one_of_all { Quotas::NONE } else { planner.quotas };
    let mut row = Planner { quotas, ..planner }.new_table(request, state, cluster, counters)?;
    // The many tables of a cluster's recovery spread by themselves.
    if !is_one_of_all {
        planner.spread(&mut row, state, counters);
    }
    let members: serde_json::Value = serde_json::from_str(&create_table).unwrap_or_default();
    if let Some(policy) = members.get(STORED_POLICY).and_then(|text| text.as_str()) {
        row.settings.set_policy("", policy.to_owned(), planner.now_millis, false);
    }
    if let Some(Ok(rights)) = members.get(STREAM_RIGHTS).map(StreamRights::deserialize)
        && state.formats.level >= FormatLevel::ACCESS
    {
        rights.give_to(&mut row, COMING_STREAM, planner.now_millis);
    }
    if let Some(regions) = members.get(REPLICA_REGIONS).and_then(|regions| regions.as_array())
        && state.formats.level >= FormatLevel::GLOBAL_TABLES
    {
        let regions = regions.iter().filter_map(|region| region.as_str());
        row.extras.global = Some(Box::new(outdated_replica(planner, &cluster.region, regions)));
    }
    let job = JobRow {
        id: LoadId::of_restore(row.table_id),
        began_millis: planner.now_millis,
        work: JobWorkRow::Restore(restore),
        state: JobStateRow::Running,
        units_done: Vec::new(),
        contents: ContentsRow::default(),
    };
    row.status = TableStatusRow::Creating;
    row.extras.loading = Some(job.id);
    for index in &mut row.global_indexes {
        index.status = IndexStatusRow::Creating;
    }
    let table = Table::new(row, cluster);
    let mut description = table_description(&table, planner.now_millis, planner.sizes);
    describe_as_creating(&mut description, &settings);
    add_restore_summary(&mut description, &job);
    let answer = RestoreTableFromBackupResponse { table_description: description }.to_json();
    let writes = vec![
        (table_key(&table.row.name), Some(table.row.encode())),
        (job_key(job.id), Some(job.encode())),
    ];
    Ok(Change::of_rows(writes, answer))
}

/// Returns the global row of a restored replica, which waits for a rejoin with the `others`.
fn outdated_replica<'a>(
    planner: Planner<'_>,
    region: &str,
    others: impl Iterator<Item = &'a str>,
) -> GlobalRow {
    let mut global = GlobalRow {
        region: region.to_owned(),
        cluster_id: planner.cluster_id,
        members: others.map(|other| (other.to_owned(), MemberRow::default())).collect(),
        ..GlobalRow::default()
    };
    global.members.entry(region.to_owned()).or_default().incarnation = planner.now_millis;
    global.advance(Event::ProvedOutdated);
    global
}

/// Whether the restore may find its files outside the cluster's own store: in a complete mirror, or at a given location.
fn may_read_elsewhere(state: &CatalogState, restore: &RestoreRow) -> bool {
    match &restore.source {
        SourceRow::Backup(id) => {
            let row = state.backups.get(id);
            row.is_some_and(|row| matches!(row.mirror, MirrorRow::Complete { .. }))
        }
        SourceRow::Table { .. } => false,
        SourceRow::Location { .. } => true,
    }
}

/// Checks that the source still exists. It may have been removed since the request was validated.
fn check_source(state: &CatalogState, restore: &RestoreRow) -> Result<(), ApiError> {
    let is_there = match &restore.source {
        SourceRow::Backup(id) => {
            state.backups.get(id).is_some_and(|row| row.state == BackupStateRow::Available)
        }
        SourceRow::Table { table_id, .. } => state.archives.contains_key(table_id),
        SourceRow::Location { .. } => true,
    };
    match (&restore.backup_arn, &restore.table_arn) {
        _ if is_there => Ok(()),
        (Some(arn), _) => Err(no_backup(state, arn)),
        (None, arn) => Err(backup_table_not_found(arn.as_deref().unwrap_or_default())),
    }
}

/// Refuses a name that is taken.
///
/// # Errors
/// TableAlreadyExistsException, or TableInUseException while the table is being restored from the same backup.
pub(crate) fn check_target(state: &CatalogState, restore: &RestoreRow) -> Result<(), ApiError> {
    let name = restore.table_name.as_str();
    let Some(table) = state.tables.get(name) else {
        return Ok(());
    };
    let job = table.row.extras.loading.and_then(|job| state.jobs.get(&job));
    let same = job.and_then(|job| job.restore()?.backup_arn.as_ref());
    match &restore.backup_arn {
        Some(arn) if same == Some(arn) => Err(job_errors::table_being_restored(name, arn)),
        _ => Err(job_errors::restored_table_exists(name)),
    }
}

pub(crate) fn running_jobs(state: &CatalogState) -> impl Iterator<Item = &JobRow> {
    let jobs = state.jobs.values().map(|job| &**job);
    jobs.filter(|job| job.state == JobStateRow::Running)
}

/// Whether a table is being restored from the backup.
pub(crate) fn restores_from(state: &CatalogState, backup: BackupIdRow) -> bool {
    let mut restores = running_jobs(state).filter_map(JobRow::restore);
    restores.any(|restore| restore.source == SourceRow::Backup(backup))
}

/// Returns the reason of the latest failed restore to this table name, while the catalog still has the job.
pub fn restore_failure<'a>(state: &'a CatalogState, table_name: &str) -> Option<&'a str> {
    let failed = state.jobs.values().filter_map(|job| match &job.state {
        JobStateRow::Failed { reason, since_millis } if job.restore()?.table_name == table_name => {
            Some((*since_millis, reason.as_str()))
        }
        _ => None,
    });
    failed.max().map(|(_, reason)| reason)
}

/// Plans the change that completes a restore. The table becomes active, and gets its deferred settings. `version` is the catalog version
/// after the change.
pub(crate) fn finished_restore(
    state: &CatalogState,
    job: LoadId,
    now_millis: u64,
    version: u64,
) -> Change {
    let Some((restore, table)) = restored_table(state, job) else { return Change::default() };
    let mut row = table.row.clone();
    let LaterSettingsRow { stream, time_to_live, recovery_days } = &restore.later;
    row.ttl = time_to_live.as_ref().map(|attribute| TtlRow {
        attribute: attribute.clone(),
        enabled: true,
        changed_millis: now_millis,
    });
    row.settings.point_in_time_recovery = recovery_days.map(|days| (days, now_millis));
    if take_stream(&mut row, stream.map(Into::into), now_millis) {
        // The partitions must learn of the stream before the table becomes active.
        (row.readers_version, row.readers_settled) = (version, false);
    }
    let rights = StreamRights::of(&row, COMING_STREAM);
    row.settings.remove_policy(COMING_STREAM);
    row.settings.set_stream_tags(COMING_STREAM, &std::collections::BTreeMap::new());
    let label = row.streams.last().map(|stream| stream_label(stream.enabled_millis));
    if let Some((rights, label)) = rights.zip(label) {
        rights.give_to(&mut row, &label, now_millis);
    }
    row.is_loaded_by(job);
    let mut writes = vec![(table_key(&row.name), Some(row.encode()))];
    if let Some(held) = state.jobs.get(&job) {
        let done =
            JobStateRow::Done { since_millis: now_millis, comparison: ComparisonRow::Unasked };
        let held = JobRow { state: done, units_done: Vec::new(), ..(**held).clone() };
        writes.push((job_key(job), Some(held.encode())));
    }
    Change::of_rows(writes, Vec::new())
}

/// Plans the change that fails a restore. The table is deleted, and the job's row keeps the reason.
pub(crate) fn failed_restore(
    state: &CatalogState,
    job: LoadId,
    now_millis: u64,
    reason: String,
) -> Change {
    let Some(held) = state.jobs.get(&job) else { return Change::default() };
    let failed = JobStateRow::Failed { reason, since_millis: now_millis };
    let held = JobRow { state: failed, units_done: Vec::new(), ..(**held).clone() };
    let mut writes = vec![(job_key(job), Some(held.encode()))];
    if let Some((_, table)) = restored_table(state, job) {
        let row = TableRow { status: TableStatusRow::Deleting, ..table.row.clone() };
        writes.push((table_key(&row.name), Some(row.encode())));
    }
    Change::of_rows(writes, Vec::new())
}

/// Returns the restore of `job` and its target table, as long as that job is loading the table.
fn restored_table(state: &CatalogState, job: LoadId) -> Option<(&RestoreRow, &Table)> {
    let restore = state.jobs.get(&job)?.restore()?;
    let table = state.tables.get(restore.table_name.as_str())?;
    (table.row.extras.loading == Some(job)).then_some((restore, &**table))
}

#[cfg(test)]
mod tests {
    use stator_formats::message::encode;

    use super::*;

    #[test]
    fn an_order_is_that_of_level_2() {
        let encode = |order: &RestoreOrder| encode(order).to_vec();
        stator_frozen::hold(2, "restore order", encode, |bytes| decode(bytes).ok());
    }
}
