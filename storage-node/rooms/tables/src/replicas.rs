//! What the replicas of a global table mean for its description, its stream and its deletion. Pure.

use stator_catalog::life::{Event, Life};
use stator_catalog::rows::global::{Departure, DutyRow, GlobalRow, OverridesRow};
use stator_catalog::rows::{TableRow, TableStatusRow};
use stator_model::error::ApiError;
use stator_model::table::{
    GLOBAL_TABLE_VERSION, ReadUnitsOverride, ReplicaDescription, ReplicaIndex, ReplicaStatus,
    TableClass, TableClassSummary, TableDescription, TableSettings, TableStatus,
};

use super::describe::upper_limits;
use super::plan::{being_deleted, check_not_changing};
use super::stream_plan::view_type;

const DAY_MILLIS: u64 = 24 * 60 * 60 * 1_000;

/// Adds the replicas of a global table to its description, and the status that the local replica's state gives it.
pub(super) fn describe(description: &mut TableDescription, global: &GlobalRow) {
    let status = table_status(global);
    if description.table_status == TableStatus::Active
        || matches!(status, TableStatus::Creating | TableStatus::Deleting)
            && description.table_status == TableStatus::Updating
    {
        description.table_status = status;
    }
    let replicas = Vec::from_iter(global.replicas().map(|(region, _)| replica(global, region)));
    let is_global = !replicas.is_empty();
    description.global_table_version = is_global.then(|| GLOBAL_TABLE_VERSION.to_owned());
    description.disassociation_protection_enabled =
        is_global.then_some(!global.extras.allows_disassociation);
    description.replicas = Some(replicas);
}

fn table_status(global: &GlobalRow) -> TableStatus {
    let is_changing = |(region, _): (&String, _)| {
        let link = global.link(region);
        link.is_unsynced()
            || link.duty.is_some_and(|duty| duty != DutyRow::Copy) && link.problem.is_none()
    };
    match global.life() {
        Life::Copying => TableStatus::Creating,
        Life::Leaving(Departure::Deletion) => TableStatus::Deleting,
        Life::Outdated | Life::Rejoining | Life::Leaving(Departure::Disassociation) => {
            TableStatus::Updating
        }
        Life::Active | Life::Behind if global.replicas().any(is_changing) => TableStatus::Updating,
        Life::Active | Life::Behind | Life::Detached => TableStatus::Active,
    }
}

/// Describes the replica in another Region. It is ACTIVE only while changes pass in both directions.
fn replica(global: &GlobalRow, region: &str) -> ReplicaDescription {
    let (link, overrides) = (global.link(region), global.member(region).overrides);
    let outgoing = global.extras.outgoing_problems.get(region);
    let problem = match global.life() {
        Life::Outdated => Some("the table in this Region is outdated, and does not replicate; see `stator replica status`".to_owned()),
        _ => link.problem.clone().or_else(|| outgoing.cloned()),
    };
    let class = |is_infrequent| {
        if is_infrequent { TableClass::StandardInfrequentAccess } else { TableClass::Standard }
    };
    let units = |overrides: &OverridesRow| {
        overrides.read_units.map(|units| ReadUnitsOverride { read_capacity_units: Some(units) })
    };
    let indexes =
        global.extras.index_overrides.get(region).into_iter().flat_map(|row| &row.by_index);
    let indexes = indexes.map(|(name, overrides)| ReplicaIndex {
        index_name: Some(name.clone()),
        provisioned_throughput_override: units(overrides),
        on_demand_throughput_override: upper_limits(overrides.read_limit, None),
    });
    ReplicaDescription {
        region_name: region.to_owned(),
        replica_status: match link.duty {
            Some(DutyRow::Drain { .. } | DutyRow::Delete { .. }) => ReplicaStatus::Deleting,
            Some(DutyRow::Create) if link.problem.is_some() => ReplicaStatus::CreationFailed,
            _ if matches!(global.life(), Life::Outdated | Life::Rejoining) || link.is_returning => {
                ReplicaStatus::Updating
            }
            _ if !link.is_established() => ReplicaStatus::Creating,
            _ if problem.is_some() => ReplicaStatus::Updating,
            _ => ReplicaStatus::Active,
        },
        replica_status_description: problem,
        provisioned_throughput_override: units(&overrides),
        on_demand_throughput_override: upper_limits(overrides.read_limit, None),
        replica_table_class_summary: overrides.infrequent_access.map(|is_infrequent| {
            TableClassSummary { table_class: class(is_infrequent), last_update_date_time: None }
        }),
        global_secondary_indexes: indexes.collect(),
        global_table_settings_replication_mode: Some("ENABLED_WITH_OVERRIDES".to_owned()),
    }
}

/// Returns the row of a replica that begins to drain before its deletion. `None` if the table can go at once, because no other
/// Region would fetch its writes. `version` is that of the catalog after this change.
pub(super) fn draining(row: &TableRow, cluster_id: u128, version: u64) -> Option<TableRow> {
    let mut row = row.clone();
    let global = row.extras.global.as_mut().filter(|global| global.cluster_id == cluster_id)?;
    let has_peer = global.replicas().any(|(_, member)| member.incarnation > 0);
    if !has_peer || !global.advance(Event::Leave(Departure::Deletion)) {
        return None;
    }
    // Once the partitions have confirmed this version, they accept no further write.
    row.renew_readers(version);
    Some(row)
}

/// Refuses a change of a replica that is being deleted or disassociated.
pub(super) fn check_not_leaving(row: &TableRow) -> Result<(), ApiError> {
    match row.global().map(GlobalRow::life) {
        Some(Life::Leaving(Departure::Deletion)) => Err(being_deleted(&row.name)),
        Some(Life::Leaving(Departure::Disassociation)) => {
            check_not_changing(&TableRow { status: TableStatusRow::Updating, ..row.clone() })
        }
        _ => Ok(()),
    }
}

/// Refuses to disable the stream of a table that has replicas.
pub(super) fn check_stream_stays(row: &TableRow, wanted: &TableSettings) -> Result<(), ApiError> {
    if row.has_replicas() && view_type(row).is_some() && wanted.stream_view_type.is_none() {
        return Err(ApiError::invalid_parameter(
            "Disabling Stream is not allowed for a Global Table replica.",
        ));
    }
    Ok(())
}

/// Refuses to delete a replica that has seeded another one within the last 24 hours.
pub(super) fn check_not_seeding(row: &TableRow, now_millis: u64) -> Result<(), ApiError> {
    let mut seeded = row
        .global()
        .into_iter()
        .flat_map(|global| global.links.values())
        .filter_map(|link| link.seeded_millis);
    if row.has_replicas() && seeded.any(|millis| now_millis < millis + DAY_MILLIS) {
        return Err(ApiError::validation(
            "Replica cannot be deleted because it has acted as a source region for new replica(s) being \
             added to the table in the last 24 hours.",
        ));
    }
    Ok(())
}
