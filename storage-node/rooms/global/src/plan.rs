//! Plans the changes of the catalog that administrators and other Regions ask for. Pure.

use serde::{Deserialize, Serialize};
use stator_admin_api::ReplicationChange;
use stator_catalog::life::{Event, Life};
use stator_catalog::rows::global::{Departure, GlobalExtras, GlobalRow, PhaseRow, StampRow};
use stator_catalog::rows::{ClusterRow, CountersRow, TableRow};
use stator_catalog::{CatalogState, Table};
use stator_core::change::{Change, change_of};
use stator_formats::{FormatLevel, needs_level};
use stator_model::error::ApiError;
use stator_model::operations::replica_exists;
use stator_model::table::StreamViewType;
use stator_tables::describe::chosen_settings;
use stator_tables::plan::{Planner, check_not_changing, find};
use stator_tables::stream_plan::take_stream;
use stator_volume::identity::names::is_region;

use super::adopt::MEMBERS_MAX;
use super::peers::PeersCommand;
use super::protocol::ReplicaState;
use super::{peers, settings};
use crate::adopt::remove_member;
use crate::incarnation::{add_member, begin_rejoin, detach, new_replica, next_incarnation};
use crate::proof::note_first_incarnation;
use crate::settings::{follow_settings, ttl_of};

const REGION_LENGTH_MAX: usize = 64;
/// The stream that a global table needs. Its records are the change log that other Regions fetch.
const STREAM: Option<StreamViewType> = Some(StreamViewType::NewAndOldImages);

/// A command for the leader of the meta group: the body of `ControlOperation::Global`, as JSON.
#[derive(Serialize, Deserialize)]
pub(super) enum GlobalCommand {
    /// An administrator's join, rejoin, detach, force or removal of a Region.
    Change { table: String, change: ReplicationChange },
    /// An UpdateTable request with `ReplicaUpdates` or `DisassociationProtectionEnabled`, as JSON.
    UpdateReplicas { request: String },
    /// Creates a table as a replica of the one that has `state`.
    CreateReplica { state: Box<ReplicaState> },
    /// Takes one step towards the shared settings in another replica's `state`.
    FollowSettings { table: String, state: Box<ReplicaState> },
    /// Stops the replica because it could revive deleted items, unless it has left `incarnation` or is detached.
    MarkOutdated { table: String, incarnation: u64 },
    /// Changes the cluster's pairing.
    Peers(PeersCommand),
}

/// A [`Planner`] with the cluster that it plans for.
#[derive(Clone, Copy)]
pub(super) struct GlobalPlanner<'a> {
    pub(super) planner: Planner<'a>,
    pub(super) state: &'a CatalogState,
    pub(super) cluster: &'a ClusterRow,
}

/// Plans the change of the catalog for `body`, the JSON of a `ControlOperation::Global`.
pub fn plan_global(
    planner: Planner<'_>,
    body: &[u8],
    state: &CatalogState,
    cluster: &ClusterRow,
    counters: &mut CountersRow,
) -> Result<Change, ApiError> {
    check_level(state)?;
    let command = serde_json::from_slice(body)
        .map_err(|_| ApiError::internal("unreadable command for a global table"))?;
    let global = GlobalPlanner { planner, state, cluster };
    let mut row = match command {
        GlobalCommand::Peers(command) => return peers::plan(command, global),
        GlobalCommand::UpdateReplicas { request } => {
            return global.update_replicas(request.as_bytes(), counters);
        }
        GlobalCommand::CreateReplica { state } => global.create_replica(&state, counters)?,
        GlobalCommand::Change { table, change } => {
            global.change(active(state, &table)?, change, counters)?
        }
        GlobalCommand::FollowSettings { table, state: other } => {
            let table = active(state, &table)?;
            follow_settings(planner, state, table, &global_of(table)?, &other, counters)?
        }
        GlobalCommand::MarkOutdated { table, incarnation } => {
            let table = active(state, &table)?;
            let mut global = global_of(table)?;
            if global.incarnation() == incarnation {
                global.advance(Event::ProvedOutdated);
            }
            with_global(&table.row, global)
        }
    };
    row.extras.global.iter_mut().for_each(|global| fit_level(global, state.formats.level));
    let is_same = find(state, &row.name).is_ok_and(|held| held.row == row);
    Ok(if is_same { Change::default() } else { change_of(&row, Vec::new()) })
}

impl GlobalPlanner<'_> {
    /// Returns the table's row after an administrator's `change`.
    fn change(
        self,
        table: &Table,
        change: ReplicationChange,
        counters: &CountersRow,
    ) -> Result<TableRow, ApiError> {
        let (name, now_millis) = (&table.row.name, self.planner.now_millis);
        let (mut global, regions) = match change {
            ReplicationChange::Detach => {
                let mut global = global_of(table)?;
                detach(&mut global, now_millis);
                return Ok(with_global(&table.row, global));
            }
            ReplicationChange::Force => {
                let mut global = global_of(table)?;
                match global.life() {
                    Life::Leaving(Departure::Disassociation) => detach(&mut global, now_millis),
                    _ if global.advance(Event::Drained) => {}
                    _ => {
                        return Err(ApiError::validation(format!(
                            "The replica of {name} in this Region is neither being deleted nor disassociated"
                        )));
                    }
                }
                return Ok(with_global(&table.row, global));
            }
            ReplicationChange::Remove { region } => {
                let mut global = global_of(table)?;
                if region == global.region || !global.members.contains_key(&region) {
                    return Err(ApiError::validation(format!(
                        "{region} is not one of the other Regions of table {name}"
                    )));
                }
                remove_member(&mut global, &region, now_millis);
                return Ok(with_global(&table.row, global));
            }
            ReplicationChange::Join { regions, merge } => {
                let mut global = self.attached(table)?;
                global.merges = merge;
                // Other Regions refuse a former member that returns with items, because it may be a restored table. A detached
                // table is not one, so a merge counts as the administrator's command, until the new incarnation is first admitted.
                global.is_commanded |= merge && global.current_millis == 0 && global.was_detached;
                (global, regions)
            }
            ReplicationChange::Rejoin { regions, keep_items } => {
                let mut global = self.new_incarnation(&table.row);
                begin_rejoin(&mut global, keep_items);
                (global, regions)
            }
        };
        for region in regions.iter().filter(|region| **region != self.cluster.region) {
            self.add(&mut global, region)?;
        }
        if global.replicas().next().is_none() {
            return Err(ApiError::validation(format!(
                "Name at least one Region other than this one, {}",
                self.cluster.region
            )));
        }
        self.replicating(table, global, counters)
    }

    /// Returns the global row to which Regions can be added. A table that is not global, or is detached, gets a new incarnation.
    ///
    /// Fails in a clone of the cluster in which the table was global.
    pub(super) fn attached(self, table: &Table) -> Result<GlobalRow, ApiError> {
        match table.row.global() {
            Some(global) if matches!(global.phase, PhaseRow::Detached { .. }) => {
                let mut global =
                    GlobalRow { was_detached: true, ..self.new_incarnation(&table.row) };
                global.members.retain(|region, _| *region == self.cluster.region);
                Ok(global)
            }
            Some(global) if global.cluster_id != self.planner.cluster_id => {
                Err(ApiError::validation(format!(
                    "Table {} was global in the cluster that this one is a copy of. Detach it or rejoin it first",
                    table.row.name
                )))
            }
            Some(global) => Ok(global.clone()),
            None => {
                let mut global = self.new_incarnation(&table.row);
                // Without its gap, a table from a backup would claim too much.
                if self.state.formats.level >= FormatLevel::REPLICA_LIFE {
                    note_first_incarnation(&mut global, table.row.created_millis);
                }
                Ok(global)
            }
        }
    }

    /// Returns the global row of a new incarnation, with a stamp for each shared setting of the table.
    fn new_incarnation(self, row: &TableRow) -> GlobalRow {
        let (earlier, region) = (row.global().cloned().unwrap_or_default(), &self.cluster.region);
        let mut global = next_incarnation(earlier, region, self.planner.now_millis);
        global.cluster_id = self.planner.cluster_id;
        for name in row.shared_setting_names() {
            global
                .stamps
                .entry(name)
                .or_insert_with(|| StampRow { millis: 0, region: region.clone() });
        }
        global
    }

    /// Adds `region` to the members, if its name is valid and the table is below its limit of Regions.
    pub(super) fn add(self, global: &mut GlobalRow, region: &str) -> Result<(), ApiError> {
        check_region(region)?;
        add_member(global, region, self.planner.now_millis);
        if global.members.len() > MEMBERS_MAX {
            return Err(ApiError::validation(format!(
                "A table can have {MEMBERS_MAX} Regions, including those that were removed"
            )));
        }
        Ok(())
    }

    /// Returns the table's row with `global`, and with the stream that replication reads. The partitions are told of either if it
    /// is new.
    pub(super) fn replicating(
        self,
        table: &Table,
        global: GlobalRow,
        counters: &CountersRow,
    ) -> Result<TableRow, ApiError> {
        if chosen_settings(table).stream_view_type.or(STREAM) != STREAM {
            return Err(ApiError::validation(format!(
                "Table {} needs a stream with NEW_AND_OLD_IMAGES, or none, to get a replica",
                table.row.name
            )));
        }
        let mut row = with_global(&table.row, global);
        if take_stream(&mut row, STREAM, self.planner.now_millis) || table.row.global().is_none() {
            row.unsettle_readers(counters.version + 1);
        }
        Ok(row)
    }

    /// Returns the row of a new table that is a replica of `creator`. A retry of the same request returns the existing row.
    fn create_replica(
        self,
        creator: &ReplicaState,
        counters: &mut CountersRow,
    ) -> Result<TableRow, ApiError> {
        let (mut wanted, region) = (settings::parse(&creator.definition)?, &self.cluster.region);
        if let Ok(held) = find(self.state, &wanted.table_name) {
            let is_retry = held.row.global().is_some_and(|global| {
                global.created_by.as_ref() == Some(&creator.region)
                    && global.member(region).changed_millis == creator.member(region).changed_millis
            });
            return if is_retry {
                Ok(held.row.clone())
            } else {
                Err(replica_exists(&wanted.table_name))
            };
        }
        let mut global = new_replica(creator, region, self.planner.now_millis);
        global.cluster_id = self.planner.cluster_id;
        settings::apply_overrides(&mut global, &mut wanted);
        let mut row = self.planner.new_table(wanted.into(), self.state, self.cluster, counters)?;
        take_stream(&mut row, STREAM, self.planner.now_millis);
        row.ttl = ttl_of(self.planner, creator);
        Ok(with_global(&row, global))
    }
}

/// Fails unless the cluster's format level has global tables.
pub(super) fn check_level(state: &CatalogState) -> Result<(), ApiError> {
    if state.formats.level < FormatLevel::GLOBAL_TABLES {
        return Err(needs_level("global tables", FormatLevel::GLOBAL_TABLES, state.formats.level));
    }
    Ok(())
}

/// Drops what the row cannot store at the cluster's format level.
pub(super) fn fit_level(global: &mut GlobalRow, level: FormatLevel) {
    if level < FormatLevel::REPLICA_LIFE {
        global.extras = GlobalExtras::default();
    }
}

/// Fails unless the cluster's format level has `what`, which level 4 has added.
pub(super) fn check_level_4(state: &CatalogState, what: &str) -> Result<(), ApiError> {
    if state.formats.level < FormatLevel::REPLICA_LIFE {
        return Err(needs_level(what, FormatLevel::REPLICA_LIFE, state.formats.level));
    }
    Ok(())
}

/// Fails unless `region` is a valid Region name.
pub(super) fn check_region(region: &str) -> Result<(), ApiError> {
    if is_region(region) && region.len() <= REGION_LENGTH_MAX {
        return Ok(());
    }
    Err(ApiError::validation(format!(
        "'{region}' is no Region name: it needs 1 to {REGION_LENGTH_MAX} letters, digits or hyphens"
    )))
}

pub(super) fn with_global(row: &TableRow, global: GlobalRow) -> TableRow {
    let mut row = row.clone();
    row.extras.global = Some(Box::new(global));
    row
}

/// Returns the table `name`. Fails if it is missing, or is not active.
pub(super) fn active<'a>(state: &'a CatalogState, name: &str) -> Result<&'a Table, ApiError> {
    let table = find(state, name)?;
    if !table.is_active() {
        check_not_changing(&table.row)?;
    }
    Ok(table)
}

pub(super) fn global_of(table: &Table) -> Result<GlobalRow, ApiError> {
    table.row.global().cloned().ok_or_else(|| {
        ApiError::validation(format!("Table {} is not a global table", table.row.name))
    })
}
