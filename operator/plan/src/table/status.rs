//! The status of a `Table`.

use jiff::Timestamp;

use super::{TablePlan, TableStep, is_serving, loss, removed, restore::ignored};
use crate::{
    Health,
    crd::{
        Reason,
        condition::AckResourceMetadata,
        table::{
            GlobalSecondaryIndexDescription, RestoreSummary, Table, TableStatorStatus, TableStatus,
        },
    },
    figures,
    table_changes::{ServiceTable, TableChange, managed_fields, window},
};

/// The status that follows from a plan. Of the conditions it has only `DataLost`.
///
/// The table's state and figures are current, or absent if the database has not described it.
pub fn status(object: &Table, plan: &TablePlan, now: Timestamp) -> TableStatus {
    let before = object.status.clone().unwrap_or_default();
    let table = plan.service.as_deref();
    let before_stator = before.stator.clone().unwrap_or_default();
    let mut stator = TableStatorStatus {
        storage_cluster: object.spec.storage_cluster().to_owned(),
        managed_fields: managed_fields(&object.spec),
        remaining_fields: removed::fields(object),
        lost_table: plan.lost_table.clone(),
        restore: plan.restore.clone().or(before_stator.restore),
        shared_settings: plan.shared_settings.clone().or(before_stator.shared_settings),
        size: table.map(|table| figures::size(table.size_bytes)),
        recovery_point: table
            .and_then(|table| figures::recovery_point(table.recovery.as_ref()?, now))
            .map(str::to_owned),
        ..before_stator
    };
    if let Some(table) = &plan.service {
        stator.ignored_restore = ignored(object, plan.restore.as_ref());
        stator.recovery = window(stator.recovery.as_ref(), table.recovery.as_ref());
        // The description of any other table lacks the settings.
        if is_serving(table) {
            stator.remaining_fields.retain(|field| removed::remains(field, table));
        }
    }
    let sets_key = matches!(
        plan.step,
        TableStep::Create(_) | TableStep::Update { change: TableChange::Key(_), .. }
    );
    // After a failed step, the health is a trouble, or a wait for the cluster.
    let is_done = matches!(plan.health, Health::Progressing { reason, .. } if reason != Reason::WaitingForStorageCluster);
    if (plan.health == Health::Synced && stator.key_name.is_some()) || (sets_key && is_done) {
        stator.key_name = object.spec.key_name().map(str::to_owned).or(stator.key_name);
    }
    let mut status = TableStatus {
        observed_generation: object.metadata.generation,
        conditions: plan.lost_table.iter().map(|lost| loss::condition(object, lost)).collect(),
        stator: Some(stator),
        table_status: table.map(|table| table.status.clone()),
        item_count: table.map(|table| figures::rounded(table.item_count)),
        table_size_bytes: table.map(|table| figures::rounded(table.size_bytes)),
        global_secondary_indexes_descriptions: table.and_then(index_descriptions),
        ..before
    };
    if let Some(table) = &plan.service {
        status.restore_summary = restore_summary(status.restore_summary, table);
        status.table_id = Some(table.table_id.clone()).filter(|id| !id.is_empty());
        status.creation_date_time = table.creation_date_time.clone();
        status.ack_resource_metadata = resource_metadata(&table.arn);
        status.latest_stream_arn = table.latest_stream_arn.clone();
        status.latest_stream_label = table.latest_stream_label.clone();
    }
    status
}

/// The database forgets where a table came from when it is active. The status does not.
fn restore_summary(before: Option<RestoreSummary>, table: &ServiceTable) -> Option<RestoreSummary> {
    match &table.restore {
        Some(restore) => Some(RestoreSummary {
            restore_date_time: restore.restore_date_time.clone(),
            restore_in_progress: Some(restore.in_progress),
            source_backup_arn: restore.source_backup_arn.clone(),
            source_table_arn: restore.source_table_arn.clone(),
        }),
        None => {
            before.map(|summary| RestoreSummary { restore_in_progress: Some(false), ..summary })
        }
    }
}

/// The global indexes as ACK describes them.
fn index_descriptions(table: &ServiceTable) -> Option<Vec<GlobalSecondaryIndexDescription>> {
    let indexes = &table.global_secondary_indexes;
    (!indexes.is_empty()).then(|| {
        indexes
            .iter()
            .map(|index| GlobalSecondaryIndexDescription {
                backfilling: index.backfilling,
                index_arn: Some(index.arn.clone()).filter(|arn| !arn.is_empty()),
                index_name: Some(index.index_name.clone()),
                index_size_bytes: Some(figures::rounded(index.size_bytes)),
                index_status: Some(index.status.clone()),
                item_count: Some(figures::rounded(index.item_count)),
                ..GlobalSecondaryIndexDescription::default()
            })
            .collect()
    })
}

/// Account and Region of an ARN, `arn:aws:dynamodb:REGION:ACCOUNT:table/NAME`.
pub(crate) fn resource_metadata(arn: &str) -> Option<AckResourceMetadata> {
    let mut parts = arn.split(':');
    let (_, partition, _, region, account) =
        (parts.next()?, parts.next()?, parts.next()?, parts.next()?, parts.next()?);
    Some(AckResourceMetadata {
        arn: Some(arn.to_owned()),
        owner_account_id: account.to_owned(),
        partition: Some(partition.to_owned()),
        region: region.to_owned(),
    })
}
