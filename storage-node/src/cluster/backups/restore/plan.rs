//! Planning new tables that a job fills: restores. Pure.

use serde::{Deserialize, Serialize};
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{
    CreateTableRequest, RestoreTableFromBackupResponse, backup_table_not_found, job_errors,
};

use crate::cluster::backups::describe::no_backup;
use crate::cluster::catalog::rows::{
    BackupIdRow, BackupStateRow, ClusterRow, ComparisonRow, ContentsRow, CountersRow,
    IndexStatusRow, JobRow, JobStateRow, JobWorkRow, LaterSettingsRow, LoadId, MirrorRow,
    RestoreRow, Row as _, SourceRow, TableRow, TableStatusRow, TtlRow, job_key, table_key,
};
use crate::cluster::catalog::unavailable::Outlook;
use crate::cluster::catalog::{CatalogState, Table};
use crate::cluster::core::change::Change;
use crate::cluster::tables::answer::describe_as_creating;
use crate::cluster::tables::describe::add_restore_summary;
use crate::cluster::tables::plan::Planner;
use crate::cluster::tables::stream_plan::take_stream;
use crate::formats::FormatLevel;
use crate::formats::message::decode;

/// Tables that are restored at the same time (docs/internals/dynamodb.md, "Backups and restores").
const RESTORES_MAX: usize = 50;

/// A further member of [`RestoreOrder::create_table`]: a resource policy that is described, but has no effect.
pub(in crate::cluster) const STORED_POLICY: &str = "StoredPolicy";

/// A restore request to the leader of the meta group: the body of `ControlOperation::RestoreTable`. Nodes send it since format level 2.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::cluster) struct RestoreOrder {
    /// The CreateTable request for the new table, as JSON.
    pub(in crate::cluster) create_table: String,
    pub(in crate::cluster) restore: RestoreRow,
    /// Whether this is part of a cluster restore, which may exceed `RESTORES_MAX`. Its tables then queue.
    pub(in crate::cluster) is_one_of_all: bool,
}

impl Planner<'_> {
    /// Plans a new table and its restore job. The table exists at once, and becomes active when the job has loaded it.
    pub(in crate::cluster) fn restore(
        self,
        body: &[u8],
        state: &CatalogState,
        cluster: &ClusterRow,
        counters: &mut CountersRow,
    ) -> Result<Change, ApiError> {
        let RestoreOrder { create_table, restore, is_one_of_all } =
            decode(body).map_err(|problem| {
                ApiError::internal(format!("a restore cannot be read: {problem}"))
            })?;
        // A restore writes nothing to the first store. So a restore from another location may proceed while that store is down.
        let is_set_up = self
            .backups
            .err()
            .is_none_or(|why| matches!(why.outlook, Outlook::Settling | Outlook::Passing));
        let has_fault = state.store_fault().is_some();
        if !(may_read_elsewhere(state, &restore) && (is_set_up || has_fault))
            || state.formats.level < FormatLevel::BACKUPS
        {
            self.check_backups("restores", state)?;
        }
        check_source(state, &restore)?;
        check_target(state, &restore)?;
        if !is_one_of_all && state.running_jobs().count() >= RESTORES_MAX {
            return Err(ApiError::new(
                ErrorCode::LimitExceededException,
                format!(
                    "Subscriber limit exceeded: There is a limit of {RESTORES_MAX} concurrent table restores"
                ),
            ));
        }
        let request = CreateTableRequest::parse(create_table.as_bytes())?;
        let settings = request.settings.clone();
        let mut row = self.new_table(request, state, cluster, counters)?;
        let members: serde_json::Value = serde_json::from_str(&create_table).unwrap_or_default();
        if let Some(policy) = members.get(STORED_POLICY).and_then(|text| text.as_str()) {
            row.settings.set_policy("", policy.to_owned(), self.now_millis, false);
        }
        let job = JobRow {
            id: LoadId::of_restore(row.table_id),
            began_millis: self.now_millis,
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
        let mut description = table.description(self.now_millis, self.sizes);
        describe_as_creating(&mut description, &settings);
        add_restore_summary(&mut description, &job);
        let answer = RestoreTableFromBackupResponse { table_description: description }.to_json();
        let writes = vec![
            (table_key(&table.row.name), Some(table.row.encode())),
            (job_key(job.id), Some(job.encode())),
        ];
        Ok(Change::of_rows(writes, answer))
    }
}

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
pub(in crate::cluster) fn check_target(
    state: &CatalogState,
    restore: &RestoreRow,
) -> Result<(), ApiError> {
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

impl CatalogState {
    pub(in crate::cluster) fn running_jobs(&self) -> impl Iterator<Item = &JobRow> {
        let jobs = self.jobs.values().map(|job| &**job);
        jobs.filter(|job| job.state == JobStateRow::Running)
    }

    /// Whether a table is being restored from the backup.
    pub(in crate::cluster) fn restores_from(&self, backup: BackupIdRow) -> bool {
        let mut restores = self.running_jobs().filter_map(JobRow::restore);
        restores.any(|restore| restore.source == SourceRow::Backup(backup))
    }

    /// Returns the reason of the latest failed restore to this table name, while the catalog still has the job.
    pub fn failed_restore(&self, table_name: &str) -> Option<&str> {
        let failed = self.jobs.values().filter_map(|job| match &job.state {
            JobStateRow::Failed { reason, since_millis }
                if job.restore()?.table_name == table_name =>
            {
                Some((*since_millis, reason.as_str()))
            }
            _ => None,
        });
        failed.max().map(|(_, reason)| reason)
    }
}

/// Plans the change that completes a restore. The table becomes active, and gets its deferred settings. `version` is the catalog version
/// after the change.
pub(in crate::cluster) fn finished_restore(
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
pub(in crate::cluster) fn failed_restore(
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

fn restored_table(state: &CatalogState, job: LoadId) -> Option<(&RestoreRow, &Table)> {
    let restore = state.jobs.get(&job)?.restore()?;
    let table = state.tables.get(restore.table_name.as_str())?;
    (table.row.extras.loading == Some(job)).then_some((restore, &**table))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::message::encode;

    #[test]
    fn an_order_is_that_of_level_2() {
        let encode = |order: &RestoreOrder| encode(order).to_vec();
        crate::frozen::hold(2, "restore order", encode, |bytes| decode(bytes).ok());
    }
}
