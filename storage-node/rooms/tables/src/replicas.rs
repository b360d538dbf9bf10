//! What the replicas of a global table mean for its description, its stream and its deletion. Pure.

use stator_catalog::rows::TableRow;
use stator_catalog::rows::global::{DutyRow, GlobalRow};
use stator_model::error::ApiError;
use stator_model::table::{
    GLOBAL_TABLE_VERSION, ReadUnitsOverride, ReplicaDescription, ReplicaStatus, TableClass,
    TableClassSummary, TableDescription, TableSettings, TableStatus,
};

use super::describe::upper_limits;

const DAY_MILLIS: u64 = 24 * 60 * 60 * 1_000;

/// Adds the replicas of a global table to its description. The table serves requests whatever status this gives it.
pub(super) fn describe(description: &mut TableDescription, global: &GlobalRow) {
    let mut replicas = Vec::new();
    for (region, member) in global.replicas() {
        let (link, overrides) = (global.link(region), member.overrides);
        if description.table_status == TableStatus::Active
            && link.problem.is_none()
            && let Some(duty) = link.duty
        {
            description.table_status =
                if duty == DutyRow::Copy { TableStatus::Creating } else { TableStatus::Updating };
        }
        let class = |is_infrequent| {
            if is_infrequent { TableClass::StandardInfrequentAccess } else { TableClass::Standard }
        };
        replicas.push(ReplicaDescription {
            region_name: region.clone(),
            replica_status: match link.duty {
                Some(DutyRow::Drain { .. } | DutyRow::Delete { .. }) => ReplicaStatus::Deleting,
                Some(DutyRow::Create) if link.problem.is_some() => ReplicaStatus::CreationFailed,
                _ if link.is_established() => ReplicaStatus::Active,
                _ => ReplicaStatus::Creating,
            },
            replica_status_description: link.problem.clone(),
            provisioned_throughput_override: overrides
                .read_units
                .map(|units| ReadUnitsOverride { read_capacity_units: Some(units) }),
            on_demand_throughput_override: upper_limits(overrides.read_limit, None),
            replica_table_class_summary: overrides.infrequent_access.map(|is_infrequent| {
                TableClassSummary { table_class: class(is_infrequent), last_update_date_time: None }
            }),
        });
    }
    description.global_table_version =
        (!replicas.is_empty()).then(|| GLOBAL_TABLE_VERSION.to_owned());
    description.replicas = Some(replicas);
}

/// Refuses to disable the stream of a table that has replicas.
pub(super) fn check_stream_stays(row: &TableRow, wanted: &TableSettings) -> Result<(), ApiError> {
    if row.has_replicas() && wanted.stream_view_type.is_none() {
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
