//! Refuses a part of a flood before its requests are verified and parsed (ADR 0066).

use http::request::Parts;
use stator_access::audit_class;
use stator_database::Database;
use stator_front::named_table;
use stator_kit::sigv4::claimed_key_id;
use stator_model::error::ApiError;
use stator_model::operations::Operation;
use stator_throughput::admission::{Kind, Origin};

use super::guard::Guard;

/// Returns the origin of a request while the node is flooded, and `None` otherwise.
///
/// # Errors
/// ThrottlingException, if requests of this origin are refused.
pub(super) async fn screen(
    guard: &Guard,
    operation: Operation,
    parts: &Parts,
    body: &[u8],
) -> Result<Option<Origin>, ApiError> {
    let is_flooded = |database: &&Database| database.throughput.admission.is_flooded();
    let Some(database) = guard.database().ok().map(AsRef::as_ref).filter(is_flooded) else {
        return Ok(None);
    };
    let (category, read_only) = audit_class(operation);
    // An audit event names the verified caller.
    let name = named_table(body).filter(|_| !guard.audit.wants(category, read_only, false));
    let table =
        name.and_then(|name| database.cluster.catalog().current().tables.get(name).cloned());
    let Some(table) = table else { return Ok(None) };
    let origin = Origin::of(claimed_key_id(parts).as_deref(), operation.as_str(), &table);
    let kind = if read_only { Kind::Read } else { Kind::Write };
    database.throughput.admission.screen(&table, kind, origin).await?;
    Ok(Some(origin))
}
