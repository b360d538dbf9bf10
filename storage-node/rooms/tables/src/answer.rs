//! How the answers of CreateTable and UpdateTable differ from that of DescribeTable. Pure.
//!
//! DynamoDB answers while the change is under way, and then describes some settings differently. Others have recorded its
//! answers (`ack-api-quirks`, October 2026).

use stator_model::operations::UpdateTableRequest;
use stator_model::table::{
    BillingMode, GlobalSecondaryIndexDescription, GlobalSecondaryIndexUpdate, IndexCapacityUpdate,
    IndexStatus, OnDemandThroughput, OnDemandThroughputDescription, SseDescription,
    TableDescription, TableSettings, TableStatus,
};

/// Leaves out dates of things that do not exist yet, and warm throughput unless the request set it for the table.
pub fn describe_as_creating(description: &mut TableDescription, settings: &TableSettings) {
    description.table_status = TableStatus::Creating;
    if let Some(summary) = &mut description.billing_mode_summary {
        summary.last_update_to_pay_per_request_date_time = None;
    }
    match &mut description.warm_throughput {
        Some(warm) if settings.warm_throughput.is_some() => warm.status = TableStatus::Updating,
        unasked => *unasked = None,
    }
    for index in &mut description.global_secondary_indexes {
        index.index_status = IndexStatus::Creating;
        index.warm_throughput = None;
    }
    for index in &mut description.vector_indexes {
        index.index_status = IndexStatus::Creating;
    }
}

/// Keeps the settings from `before` that DynamoDB reports until the new ones are in force. Only things that the change takes out
/// of service get the status `UPDATING`.
pub(super) fn describe_as_updating(
    description: &mut TableDescription,
    request: &UpdateTableRequest,
    before: &TableDescription,
) {
    if takes_the_table(request) {
        description.table_status = TableStatus::Updating;
    }
    // The units of a new billing mode are reported at once.
    let same_mode = mode_of(before) == mode_of(description);
    let units = &mut description.provisioned_throughput;
    if same_mode {
        units.read_capacity_units = before.provisioned_throughput.read_capacity_units;
        units.write_capacity_units = before.provisioned_throughput.write_capacity_units;
    }
    units.number_of_decreases_today = before.provisioned_throughput.number_of_decreases_today;
    if !same_mode && let Some(summary) = &mut description.billing_mode_summary {
        summary.last_update_to_pay_per_request_date_time = None;
    }
    if request.table_class.is_some() {
        description.table_class_summary = before.table_class_summary;
    }
    if request.sse_specification.is_some() {
        let held = before.sse_description.as_ref();
        description.sse_description = Some(SseDescription {
            status: "UPDATING".to_owned(),
            sse_type: held.and_then(|held| held.sse_type.clone()),
            kms_master_key_arn: held.and_then(|held| held.kms_master_key_arn.clone()),
        });
    }
    describe_throughput_limits(&mut description.on_demand_throughput, request.on_demand_throughput);
    description.warm_throughput = before.warm_throughput;
    if let (Some(_), Some(warm)) = (request.warm_throughput, &mut description.warm_throughput) {
        warm.status = TableStatus::Updating;
    }
    for update in &request.global_secondary_index_updates {
        let GlobalSecondaryIndexUpdate::Update(update) = update else {
            continue;
        };
        let mut described = description.global_secondary_indexes.iter_mut();
        let mut held = before.global_secondary_indexes.iter();
        if let (Some(index), Some(held)) = (
            described.find(|index| index.index_name == update.index_name),
            held.find(|index| index.index_name == update.index_name),
        ) {
            describe_index_as_updating(index, update, held, same_mode);
        }
    }
}

fn describe_index_as_updating(
    index: &mut GlobalSecondaryIndexDescription,
    update: &IndexCapacityUpdate,
    before: &GlobalSecondaryIndexDescription,
    same_mode: bool,
) {
    if update.provisioned_throughput.is_some() || update.on_demand_throughput.is_some() {
        index.index_status = IndexStatus::Updating;
    }
    let units = &mut index.provisioned_throughput;
    if same_mode {
        units.read_capacity_units = before.provisioned_throughput.read_capacity_units;
        units.write_capacity_units = before.provisioned_throughput.write_capacity_units;
    }
    units.number_of_decreases_today = before.provisioned_throughput.number_of_decreases_today;
    describe_throughput_limits(&mut index.on_demand_throughput, update.on_demand_throughput);
    index.warm_throughput = before.warm_throughput;
    if let (Some(_), Some(warm)) = (update.warm_throughput, &mut index.warm_throughput) {
        warm.status = IndexStatus::Updating;
    }
}

/// Whether the table is `UPDATING` during the change. Changes of deletion protection, encryption, limits, warm throughput and
/// the capacity of an index leave it `ACTIVE`.
pub(super) fn takes_the_table(request: &UpdateTableRequest) -> bool {
    request.billing_mode.is_some()
        || request.provisioned_throughput.is_some()
        || request.stream_specification.is_some()
        || request.table_class.is_some()
        || request.online_indexes().next().is_some()
}

/// Describes the limits of on-demand throughput.
/// A removed limit is reported as the request has it: -1.
fn describe_throughput_limits(
    described: &mut Option<OnDemandThroughputDescription>,
    asked: Option<OnDemandThroughput>,
) {
    let Some(asked) = asked else {
        return;
    };
    let held = described.unwrap_or_default();
    let told = OnDemandThroughputDescription {
        max_read_request_units: asked.max_read_request_units.or(held.max_read_request_units),
        max_write_request_units: asked.max_write_request_units.or(held.max_write_request_units),
    };
    *described = (told != OnDemandThroughputDescription::default()).then_some(told);
}

fn mode_of(description: &TableDescription) -> BillingMode {
    let summary = description.billing_mode_summary;
    summary.map_or(BillingMode::Provisioned, |summary| summary.billing_mode)
}
