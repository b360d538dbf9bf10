//! Planning CreateTable, UpdateTable and DeleteTable. Pure.

use std::collections::BTreeSet;

use stator_catalog::rows::global::{Departure, PhaseRow};
use stator_catalog::rows::{
    BackupRow, BillingRow, ClusterRow, CountersRow, Cuts, IndexStatusRow, PartitionRow, Row as _,
    SettingsRow, TableExtras, TableId, TableRow, TableStatusRow, backup_key, table_key,
};
use stator_catalog::sizes::Sizes;
use stator_catalog::table::even_ranges;
use stator_catalog::unavailable::BackupsUnavailable;
use stator_catalog::{CatalogState, Table};
use stator_core::change::{Change, change_of};
use stator_formats::FormatLevel;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::limits::Quotas;
use stator_model::operations::{
    CreateTableRequest, CreateTableResponse, DeleteTableRequest, DeleteTableResponse,
    UpdateTableRequest, UpdateTableResponse, check_quotas,
};
use stator_model::table::{BillingMode, TableSettings, table_name_of};
use stator_replication::{Epoch, GroupId};
use stator_table::keys::FIRST_EPOCH;

use super::answer::{describe_as_creating, describe_as_updating, takes_the_table};
use super::capacity_plan::count_changes;
use super::describe::{definition_row, key_rows, take_settings};
use super::index_plan::check_one_online;
pub use super::index_plan::check_vector_level;
use super::stream_plan::take_stream;
use super::unsupported::UnsupportedSettings;
use super::{own_deletion, quotas, replicas};
use crate::describe::{chosen_settings, table_description};

/// Partitions of a new table. They can move to other nodes without a split, and cost four rows.
pub const PARTITIONS_DEFAULT: u32 = 4;

/// Everything that a plan needs besides the catalog.
#[derive(Debug, Clone, Copy)]
pub struct Planner<'a> {
    /// Milliseconds since 1970.
    pub now_millis: u64,
    /// Of the volumes. The catalog of a clone still has the id of its original.
    pub cluster_id: u128,
    /// For a new table.
    pub table_id: u128,
    /// The groups that may get partitions.
    pub groups: &'a [GroupId],
    /// The one group in which a new table begins, with its indexes. With `None`, `groups` take turns.
    pub home: Option<GroupId>,
    /// Whether the plan refuses or stores settings that this node cannot act on.
    pub unsupported_settings: UnsupportedSettings,
    /// Whether the cluster has only one node.
    pub is_alone: bool,
    /// For descriptions.
    pub sizes: &'a Sizes,
    /// The limits of tables and of the account.
    pub quotas: Quotas,
    /// Whether the cluster can back up now.
    pub backups: Result<(), &'a BackupsUnavailable>,
}

impl Planner<'_> {
    /// Plans CreateTable from the request's JSON `body`. The ids of the table's parts come from `counters`.
    pub fn create(
        self,
        body: &[u8],
        state: &CatalogState,
        cluster: &ClusterRow,
        counters: &mut CountersRow,
    ) -> Result<Change, ApiError> {
        let request = CreateTableRequest::parse(body)?;
        let settings = request.settings.clone();
        let mut row = self.new_table(request, state, cluster, counters)?;
        // Each partition learns of the stream with its first write.
        take_stream(&mut row, settings.stream_view_type, self.now_millis);
        let table = Table::new(row, cluster);
        let mut description = table_description(&table, self.now_millis, self.sizes);
        describe_as_creating(&mut description, &settings);
        let answer = CreateTableResponse { table_description: description }.to_json();
        Ok(change_of(&table.row, answer))
    }

    /// The row of a new table, which is active and has no stream.
    ///
    /// # Errors
    /// The caller's error.
    pub fn new_table(
        self,
        request: CreateTableRequest,
        state: &CatalogState,
        cluster: &ClusterRow,
        counters: &mut CountersRow,
    ) -> Result<TableRow, ApiError> {
        let CreateTableRequest { settings, names_class, tags, resource_policy } = request;
        let name = settings.table_name.clone();
        if state.tables.contains_key(name.as_str()) {
            return Err(in_use(format!("Table already exists: {name}")));
        }
        quotas::check_table_count(self.quotas, state)?;
        self.sizes.check_quota(state, &name)?;
        check_vector_level(&settings, state)?;
        check_quotas(&settings, None, self.quotas.table_units, &cluster.region)?;
        let mut other_settings = SettingsRow::default();
        if let Some(policy) = resource_policy {
            other_settings.set_policy("", policy, self.now_millis, self.enforces_policies(state)?);
        }
        let (partition_key, sort_key) = key_rows(&settings.key_schema);
        let mut row = TableRow {
            name,
            table_id: TableId(uuid_v4(self.table_id)),
            storage_id: counters.next_storage_id,
            status: TableStatusRow::Active,
            created_millis: self.now_millis,
            partition_key,
            sort_key,
            billing: BillingRow {
                on_demand: false,
                on_demand_since_millis: None,
                read_units: 0,
                write_units: 0,
                last_increase_millis: None,
                last_decrease_millis: None,
                max_read_request_units: None,
                max_write_request_units: None,
            },
            infrequent_access: names_class.then_some(false),
            class_changed_millis: None,
            deletion_protection: false,
            partitions: self.partitions(settings.billing_mode, counters),
            attribute_definitions: settings
                .attribute_definitions
                .iter()
                .map(definition_row)
                .collect(),
            local_indexes: Vec::new(),
            global_indexes: Vec::new(),
            streams: Vec::new(),
            ttl: None,
            tags: tags.into_iter().map(|tag| (tag.key, tag.value)).collect(),
            settings: other_settings,
            // The change that is planned raises the catalog's version by one.
            readers_version: counters.version + 1,
            readers_settled: true,
            extras: TableExtras::default(),
        };
        take_settings(&mut row, &settings, self.now_millis);
        // The first class of a table is no change.
        row.class_changed_millis = None;
        counters.next_storage_id.0 += 1;
        self.make_indexes(&mut row, &settings, counters);
        quotas::check_account(self.quotas, state, &row, &cluster.region)?;
        Ok(row)
    }

    /// Even parts of the hash space. Without a home group, each table begins at another of the groups.
    pub(super) fn partitions(
        self,
        billing_mode: BillingMode,
        counters: &mut CountersRow,
    ) -> Vec<PartitionRow> {
        let count = match billing_mode {
            // Some programs read only the first shard of a stream, and a small table of DynamoDB has only one. In a cluster
            // of several nodes a table begins with more partitions, so that its initial traffic is spread.
            BillingMode::Provisioned if self.is_alone => 1,
            _ => PARTITIONS_DEFAULT,
        };
        self.even_partitions(count, counters)
    }

    /// Gives a new table a partition in every group, if the cluster has more than three nodes.
    ///
    /// It is for a table that a restore or import fills. Such a table neither splits nor moves, so few nodes would take all its items.
    pub fn spread(self, row: &mut TableRow, state: &CatalogState, counters: &mut CountersRow) {
        let used = BTreeSet::from_iter(row.partitions.iter().map(|it| it.group_id));
        if state.nodes.len() > 3 && self.groups.len() > used.len() {
            let count = row.partitions.len().next_multiple_of(self.groups.len());
            let count = u32::try_from(count).unwrap_or(PARTITIONS_DEFAULT);
            row.partitions = Self { home: None, ..self }.even_partitions(count, counters);
            // Otherwise they could merge before the first load arrives.
            row.extras.layout.split_millis = self.now_millis;
        }
    }

    fn even_partitions(self, count: u32, counters: &mut CountersRow) -> Vec<PartitionRow> {
        let groups = self.groups.len().max(1) as u64;
        even_ranges(count)
            .into_iter()
            .map(|(first_hash, last_hash)| {
                let partition_id = counters.next_partition_id;
                counters.next_partition_id.0 += 1;
                let turn =
                    usize::try_from((partition_id.0 - 1 + counters.next_storage_id.0) % groups);
                let in_turn = turn.ok().and_then(|at| self.groups.get(at)).copied();
                PartitionRow {
                    partition_id,
                    first_hash,
                    last_hash,
                    group_id: self.home.or(in_turn).unwrap_or(GroupId(1)),
                    epoch: Epoch(FIRST_EPOCH),
                    cuts: Cuts::default(),
                }
            })
            .collect()
    }

    /// Plans UpdateTable from the request's JSON `body`. The ids of new indexes come from `counters`.
    pub fn update(
        self,
        body: &[u8],
        state: &CatalogState,
        cluster: &ClusterRow,
        counters: &mut CountersRow,
    ) -> Result<Change, ApiError> {
        let request = UpdateTableRequest::parse(body)?;
        let table = find(state, &request.table_name)?;
        // Only a node of an earlier release sends them here.
        if !request.check_replicas(&cluster.region, |_| false)?.is_empty() {
            return Err(ApiError::not_supported("ReplicaUpdates"));
        }
        replicas::check_not_leaving(&table.row)?;
        check_one_online(&table.row, &request)?;
        // Changes that leave the table active are possible while another change is under way.
        if table.row.status != TableStatusRow::Updating || takes_the_table(&request) {
            check_not_changing(&table.row)?;
        }
        let before = chosen_settings(table);
        let described_before = table_description(table, self.now_millis, self.sizes);
        let settings = request.apply(&before)?;
        replicas::check_stream_stays(&table.row, &settings)?;
        check_vector_level(&settings, state)?;
        check_quotas(&settings, Some(&before), self.quotas.table_units, &cluster.region)?;
        let indexes =
            |it: &TableSettings| it.global_secondary_indexes.len() + it.vector_indexes.len();
        if indexes(&settings) > indexes(&before) {
            self.sizes.check_quota(state, &table.row.name)?;
        }
        let mut row = table.row.clone();
        count_changes(&mut row, &before, &settings, self.now_millis)?;
        self.take_all(&mut row, &settings, counters);
        quotas::check_account(self.quotas, state, &row, &cluster.region)?;
        row.mark_shared_changes(&table.row, self.now_millis);
        let table = Table::new(row, cluster);
        let mut description = table_description(&table, self.now_millis, self.sizes);
        describe_as_updating(&mut description, &request, &described_before);
        let answer = UpdateTableResponse { table_description: description }.to_json();
        Ok(change_of(&table.row, answer))
    }

    /// Gives `row` the settings, stream and indexes of `settings`.
    pub fn take_all(
        self,
        row: &mut TableRow,
        settings: &TableSettings,
        counters: &mut CountersRow,
    ) {
        take_settings(row, settings, self.now_millis);
        let stream_changed = take_stream(row, settings.stream_view_type, self.now_millis);
        // A new index begins beside its table, unless that group should get no more.
        let beside = row.partitions.first().map(|first| first.group_id);
        let beside = beside.filter(|group| self.groups.contains(group));
        let planner = Self { home: self.home.map(|home| beside.unwrap_or(home)), ..self };
        if planner.take_indexes(row, settings, counters) || stream_changed {
            row.unsettle_readers(counters.version + 1);
        }
    }

    /// Plans DeleteTable from the request's JSON `body`. `last_backup` returns the backup to take before the data goes, if any.
    ///
    /// A replica of a global table only begins to drain. The room `global` repeats the request when that is done.
    pub fn delete(
        self,
        body: &[u8],
        state: &CatalogState,
        cluster: &ClusterRow,
        last_backup: impl FnOnce(&Table) -> Option<BackupRow>,
    ) -> Result<Change, ApiError> {
        let request = DeleteTableRequest::parse(body)?;
        let table = find(state, &request.table_name)?;
        if own_deletion::is_for_another(body, &table.row) {
            return Err(ApiError::table_not_found(&table.row.name));
        }
        let mut draining = None;
        // A replica that has drained has passed the checks before.
        let phase = table.row.global().map(|global| global.phase);
        if !table.is_active() || phase != Some(PhaseRow::Drained(Departure::Deletion)) {
            self.check_deletable(&table.row)?;
            draining = replicas::draining(&table.row, self.cluster_id, state.version + 1)
                .filter(|_| state.formats.level >= FormatLevel::REPLICA_LIFE);
        }
        let row = draining
            .unwrap_or_else(|| TableRow { status: TableStatusRow::Deleting, ..table.row.clone() });
        let table = Table::new(row, cluster);
        let answer = DeleteTableResponse {
            table_description: table_description(&table, self.now_millis, self.sizes).for_delete(),
        }
        .to_json();
        // Its partitions stay until the backup is complete.
        let Some(backup) = (!table.is_active()).then(|| last_backup(&table)).flatten() else {
            return Ok(change_of(&table.row, answer));
        };
        let writes = vec![
            (table_key(&table.row.name), Some(table.row.encode())),
            (backup_key(backup.id), Some(backup.encode())),
        ];
        Ok(Change::of_rows(writes, answer))
    }

    fn check_deletable(self, row: &TableRow) -> Result<(), ApiError> {
        check_no_index_in_the_making(row)?;
        check_not_changing(row)?;
        replicas::check_not_leaving(row)?;
        replicas::check_not_seeding(row, self.now_millis)?;
        if row.deletion_protection {
            return Err(ApiError::validation(
                "Resource cannot be deleted as it is currently protected against deletion. Disable \
                 deletion protection first.",
            ));
        }
        Ok(())
    }
}

/// Checks that the table is not being created, updated or deleted.
///
/// # Errors
/// ResourceInUseException if the table is being created, updated or deleted.
pub fn check_not_changing(row: &TableRow) -> Result<(), ApiError> {
    let doing = match row.status {
        TableStatusRow::Active => return Ok(()),
        TableStatusRow::Creating => "created",
        TableStatusRow::Updating => "updated",
        TableStatusRow::Deleting => return Err(being_deleted(&row.name)),
    };
    Err(in_use(format!(
        "Attempt to change a resource which is still in use: Table is being {doing}: {}",
        row.name
    )))
}

/// Checks that no index of the table is being created.
///
/// # Errors
/// ResourceInUseException if an index of the table is being created. Such a table cannot be deleted.
fn check_no_index_in_the_making(row: &TableRow) -> Result<(), ApiError> {
    let making = row.global_indexes.iter().any(|index| {
        matches!(index.status, IndexStatusRow::Creating | IndexStatusRow::Backfilling)
    });
    if making {
        return Err(in_use(
            "Attempt to change a resource which is still in use: Cannot delete table while indexes \
             are being created, updated, or deleted."
                .to_owned(),
        ));
    }
    Ok(())
}

/// Returns the table that `reference` names, by its name or ARN, or a ResourceNotFoundException.
pub fn find<'a>(state: &'a CatalogState, reference: &str) -> Result<&'a Table, ApiError> {
    let name = table_name_of(reference);
    state.tables.get(name).map(|table| &**table).ok_or_else(|| ApiError::table_not_found(name))
}

fn in_use(message: String) -> ApiError {
    ApiError::new(ErrorCode::ResourceInUseException, message)
}

/// Returns the ResourceInUseException for a change of a table that is being deleted.
pub fn being_deleted(name: &str) -> ApiError {
    in_use(format!(
        "Attempt to change a resource which is still in use: Table is being deleted: {name}"
    ))
}

/// Random bits as a version 4 UUID.
fn uuid_v4(random: u128) -> u128 {
    uuid::Builder::from_random_bytes(random.to_be_bytes()).into_uuid().as_u128()
}

#[cfg(test)]
mod tests;
