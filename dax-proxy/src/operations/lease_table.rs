//! Keeps clients from writing the table with the cluster's lease. A forged lease could make two nodes the primary.

use stator_dax_upstream::plain_name;
use stator_model::{ApiError, ErrorCode};

use super::tables_written::tables_named;
use super::{Call, Proxy};
use crate::mode::Mode;

impl Proxy {
    /// Refuses a write of the lease's table, and a statement that may be one.
    pub(super) fn protect_lease_table(&self, call: &Call) -> Result<(), ApiError> {
        let Mode::Member { lease_table: Some(table), .. } = &self.mode else { return Ok(()) };
        let writes_it = match tables_named(call) {
            Some(names) => names.iter().any(|name| plain_name(name) == table),
            None => serde_json::from_slice::<serde_json::Value>(&call.body)
                .map_or(true, |body| body.to_string().contains(table.as_str())),
        };
        if !writes_it {
            return Ok(());
        }
        let denial = format!(
            "The table {table} holds the lease of this cache cluster. Clients cannot change it through the cache."
        );
        Err(ApiError::new(ErrorCode::AccessDeniedException, denial))
    }
}
