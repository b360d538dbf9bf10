//! The rules for which members of an UpdateTable request may be combined.

use super::UpdateTableRequest;
use crate::error::ApiError;
use crate::operations::control_wire::IndexUpdateShape;
use crate::table::VectorIndexUpdate;
use crate::table::{BillingMode, WarmThroughput};

/// Refuses members that may not be combined. The billing mode may be combined with throughput and, when it becomes
/// on-demand, with a stream, upper limits, or a new or removed index. A changed capacity of an index (`indexes` are
/// the changes of indexes) may be combined with everything but encryption, class and deletion protection.
///
/// # Errors
/// A ValidationException that names the first member that must be alone. Its words about IOPS and stream status mean
/// the request, not a change that is under way.
pub(super) fn check(
    request: &UpdateTableRequest,
    indexes: &[IndexUpdateShape],
) -> Result<(), ApiError> {
    let units = request.provisioned_throughput.is_some();
    let billing = request.billing_mode.is_some();
    let limits = request.on_demand_throughput.is_some();
    // An empty structure asks for nothing.
    let warm = request.warm_throughput.is_some_and(|warm| warm != WarmThroughput::default());
    let stream = request.stream_specification.is_some();
    let encryption = request.sse_specification.is_some();
    let class = request.table_class.is_some();
    let protection = request.deletion_protection_enabled.is_some();
    let concerns = [
        units || billing,
        limits,
        warm,
        stream,
        encryption,
        class,
        protection,
        !indexes.is_empty() || request.vector_index_update.is_some(),
    ];
    if concerns.iter().filter(|asked| **asked).count() < 2 {
        return Ok(());
    }
    for (asked, words) in [
        (
            encryption,
            "Server-Side Encryption modification must be the only operation in the request",
        ),
        (class, "TableClass modification must be the only operation in the request"),
        (protection, "DeletionProtection modification must be the only operation in the request"),
    ] {
        if asked {
            return Err(ApiError::invalid_parameter(words));
        }
    }
    let creates = indexes.iter().any(|index| index.create.is_some())
        || matches!(request.vector_index_update, Some(VectorIndexUpdate::Create(_)));
    let deletes = indexes.iter().any(|index| index.delete.is_some())
        || matches!(request.vector_index_update, Some(VectorIndexUpdate::Delete(_)));
    if warm && creates {
        return Err(ApiError::invalid_parameter(
            "Create global secondary index cannot be specified when updating WarmThroughput",
        ));
    }
    // The warm throughput of the table and that of its indexes may be combined.
    if warm && (units || billing || stream || deletes) {
        return Err(ApiError::invalid_parameter(
            "WarmThroughput must be the only operation in the request",
        ));
    }
    // So may the upper limits. Provisioned units beside upper limits have an error of their own.
    if limits && (stream || warm || creates || deletes) {
        return Err(ApiError::invalid_parameter(
            "OnDemandThroughput can only be combined with BillingMode in an UpdateTable request",
        ));
    }
    let provisioned = units || request.billing_mode == Some(BillingMode::Provisioned);
    if provisioned && stream {
        return Err(ApiError::invalid_parameter(
            "You cannot modify stream status while updating table IOPS",
        ));
    }
    if provisioned && (creates || deletes) {
        return Err(ApiError::invalid_parameter(
            "You cannot create or delete index while updating table IOPS",
        ));
    }
    if stream && (creates || deletes) {
        return Err(ApiError::invalid_parameter(
            "You cannot create or delete index while changing stream status",
        ));
    }
    Ok(())
}
