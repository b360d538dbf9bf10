//! Where a request on items asks for admission (ADR 0066).
//!
//! A handler asks after it has validated the request, and before it reserves memory or calls a room. A request on several tables counts
//! for the first one. Other operations are not admitted, so an overloaded table can still be described and changed.

use stator_catalog::Table;
use stator_model::error::ApiError;
use stator_throughput::admission::{Admitted, Caller};
pub(super) use stator_throughput::admission::{Kind, Scope};
use stator_throughput::hot_keys::Access;

use super::call::Call;

impl<'a> Call<'a> {
    /// Waits until the request may start. The wait does not count against the deadline.
    ///
    /// # Errors
    /// ThrottlingException.
    pub(super) async fn admit<'t>(
        &mut self,
        table: &'t Table,
        kind: Kind,
        scope: Scope<'_>,
    ) -> Result<Admitted<'t>, ApiError>
    where
        'a: 't,
    {
        let caller = Caller { name: self.caller(), origin: self.origin };
        let throughput = &self.database.throughput;
        let admitted = throughput.admission.admit(table, kind, scope, caller).await;
        let admitted = admitted.inspect_err(|_| {
            if let Scope::Item(key) = scope {
                throughput.hot_keys.count_key(table, key, Access::Throttled);
            }
        })?;
        self.deadline += admitted.waited();
        Ok(admitted)
    }
}

/// Returns the first of a request's tables, or of their parts. Validation has refused a request without any.
pub(super) fn first<T>(parts: &[T]) -> Result<&T, ApiError> {
    parts.first().ok_or_else(|| ApiError::internal("the request names no table to admit"))
}
