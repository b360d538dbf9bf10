//! The settings whose fields were removed from a manifest.
//!
//! The status lists them until they have their defaults again. Under `reconciliation: strict` the operator resets them, except those
//! that protect data or that other programs follow: these change only by an explicit value.

use crate::{
    crd::table::{OnDemandThroughput, Table, TableSpec, TimeToLive},
    table_changes::{RESTORE_TAG, STREAM_POLICY_FIELD, ServiceTable, managed_fields},
};

/// The removed fields whose settings may still be in force.
pub fn fields(table: &Table) -> Vec<String> {
    let Some(before) = table.stator_status() else { return Vec::new() };
    let present = managed_fields(&table.spec);
    let known = before.managed_fields.iter().chain(&before.remaining_fields);
    let mut fields: Vec<String> = known.filter(|field| !present.contains(field)).cloned().collect();
    fields.sort();
    fields.dedup();
    fields
}

/// The spec with the default in place of each removed field that the operator may reset.
pub fn with_defaults(table: &Table) -> TableSpec {
    let mut spec = table.spec.clone();
    for field in fields(table) {
        reset(&mut spec, &field);
    }
    spec
}

/// Whether [`with_defaults`] resets this field.
pub(super) fn is_resettable(field: &str) -> bool {
    reset(&mut TableSpec::default(), field)
}

/// Returns whether the field is one that the operator may reset.
fn reset(spec: &mut TableSpec, field: &str) -> bool {
    match field {
        "contributorInsights" => spec.contributor_insights = Some("DISABLE".to_owned()),
        "globalSecondaryIndexes" => spec.global_secondary_indexes = Some(Vec::new()),
        "onDemandThroughput" => {
            spec.on_demand_throughput = Some(OnDemandThroughput {
                max_read_request_units: Some(-1),
                max_write_request_units: Some(-1),
            });
        }
        "resourcePolicy" => spec.resource_policy = Some(String::new()),
        STREAM_POLICY_FIELD => {
            spec.stream_specification.get_or_insert_default().resource_policy = Some(String::new());
        }
        "tableClass" => spec.table_class = Some("STANDARD".to_owned()),
        "tags" => spec.tags = Some(Vec::new()),
        // The request takes the attribute from the table.
        "timeToLive" => {
            spec.time_to_live =
                Some(TimeToLive { attribute_name: Some(String::new()), enabled: Some(false) });
        }
        "vectorIndexes" => spec.vector_indexes = Some(Vec::new()),
        _ => return false,
    }
    true
}

/// Whether the setting of a removed field differs from its default. `table` is described with [`with_defaults`].
pub(super) fn remains(field: &str, table: &ServiceTable) -> bool {
    let has_text = |policy: &Option<String>| policy.as_ref().is_some_and(|text| !text.is_empty());
    match field {
        "billingMode" => table.billing_mode != "PROVISIONED",
        "continuousBackups" => table.recovery.as_ref().is_some_and(|recovery| recovery.enabled),
        "contributorInsights" => table.contributor_insights == Some(true),
        "deletionProtectionEnabled" => table.deletion_protection_enabled,
        "globalSecondaryIndexes" => !table.global_secondary_indexes.is_empty(),
        "onDemandThroughput" => table.on_demand_throughput.as_ref().is_some_and(|bounds| {
            bounds.max_read_request_units.max(bounds.max_write_request_units) >= Some(0)
        }),
        "resourcePolicy" => has_text(&table.policy),
        "sseSpecification" => table.key_arn.is_some(),
        "streamSpecification" => table.stream_view_type.is_some(),
        STREAM_POLICY_FIELD => has_text(&table.stream_policy),
        "tableClass" => table.table_class != "STANDARD",
        "tableReplicas" => table.has_replicas,
        "tags" => table.tags.as_ref().is_some_and(|tags| tags.keys().any(|key| key != RESTORE_TAG)),
        "timeToLive" => table.time_to_live.as_ref().is_some_and(|expiry| expiry.enabled),
        "vectorIndexes" => !table.vector_indexes.is_empty(),
        // Provisioned and warm throughput have no default to return to.
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use crate::{
        table::{ServiceState, TableObservation, TableStep, plan, status, tests::converged},
        table_changes::{ServiceIndex, ServiceRecovery, ServiceTimeToLive, TableChange},
        testing::orders_in_service,
    };

    /// A table with many settings, whose fields have just been removed.
    fn reverted(fields: &[&str], is_strict: bool) -> TableObservation {
        let index = ServiceIndex {
            index_name: "byDay".to_owned(),
            status: "ACTIVE".to_owned(),
            ..ServiceIndex::default()
        };
        let table = ServiceTable {
            deletion_protection_enabled: true,
            global_secondary_indexes: vec![index],
            key_arn: Some("key".to_owned()),
            on_demand_throughput: from_value(json!({"maxReadRequestUnits": 5})).unwrap(),
            policy: Some("{}".to_owned()),
            recovery: Some(ServiceRecovery { enabled: true, ..ServiceRecovery::default() }),
            stream_view_type: Some("NEW_IMAGE".to_owned()),
            latest_stream_arn: Some("stream".to_owned()),
            stream_policy: Some("{}".to_owned()),
            time_to_live: Some(ServiceTimeToLive {
                enabled: true,
                attribute_name: Some("ends".to_owned()),
            }),
            ..orders_in_service()
        };
        let mut observed = converged();
        (observed.service, observed.is_strict) = (ServiceState::Present(table.into()), is_strict);
        let status = observed.table.status.as_mut().unwrap().stator.as_mut().unwrap();
        status.managed_fields = fields.iter().map(|field| (*field).to_owned()).collect();
        observed
    }

    /// Writes the status of the plan, and returns its step and the remaining fields.
    fn pass(observed: &mut TableObservation) -> (TableStep, Vec<String>) {
        let plan = plan(observed);
        observed.table.status = Some(status(&observed.table, &plan, jiff::Timestamp::UNIX_EPOCH));
        (plan.step, observed.table.stator_status().unwrap().remaining_fields.clone())
    }

    #[test]
    fn a_removed_field_is_reset_under_strict_and_listed_otherwise() {
        let policy = |arn: &str| TableChange::Policy { arn: arn.to_owned(), policy: String::new() };
        let none = from_value(json!({"maxReadRequestUnits": -1, "maxWriteRequestUnits": -1}));
        let expiry = TableChange::TimeToLive { attribute_name: "ends".to_owned(), enabled: false };
        for (field, change) in [
            ("globalSecondaryIndexes", TableChange::DeleteIndex("byDay".to_owned())),
            ("onDemandThroughput", TableChange::OnDemandThroughput(none.unwrap())),
            ("resourcePolicy", policy(&orders_in_service().arn)),
            (STREAM_POLICY_FIELD, policy("stream")),
            ("timeToLive", expiry),
        ] {
            let update = TableStep::Update { table_name: "orders".to_owned(), change };
            for (is_strict, step) in [(true, update), (false, TableStep::Report)] {
                let mut observed = reverted(&[field], is_strict);
                // The first request may get lost.
                for _ in 0..2 {
                    assert_eq!(pass(&mut observed), (step.clone(), vec![field.to_owned()]));
                }
                observed.service = ServiceState::Present(orders_in_service().into());
                assert_eq!(pass(&mut observed), (TableStep::Report, Vec::new()), "{field}");
            }
        }
    }

    #[test]
    fn what_protects_data_changes_only_by_an_explicit_value() {
        let fields = [
            "continuousBackups",
            "deletionProtectionEnabled",
            "sseSpecification",
            "streamSpecification",
        ];
        let (step, remaining) = pass(&mut reverted(&fields, true));
        assert_eq!(step, TableStep::Report);
        assert_eq!(remaining, fields);
    }

    #[test]
    fn a_setting_that_no_manifest_has_had_stays() {
        assert_eq!(pass(&mut reverted(&[], true)), (TableStep::Report, Vec::new()));
    }

    #[test]
    fn a_removal_is_remembered_while_the_database_is_away() {
        let mut observed = reverted(&["timeToLive"], true);
        observed.service = ServiceState::Unreachable("no route".to_owned());
        assert_eq!(pass(&mut observed).1, ["timeToLive"]);
    }
}
