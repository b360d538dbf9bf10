//! Keeps clients from writing the table with the cluster's lease. A forged lease could make two nodes the primary.

use stator_dax_codec::wire::Members;
use stator_dax_upstream::plain_name;
use stator_model::operations::TransactWriteItemsRequest;
use stator_model::{ApiError, ErrorCode};

use super::handling::Handling;
use super::tables_written::{TablesWritten, table_of_operation};
use super::{Call, Proxy, statements};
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

/// The tables that a write names; `None` if they are unclear. The proxy sends no write whose body it cannot parse.
fn tables_named(call: &Call) -> Option<Vec<String>> {
    let members = || Members::parse(&call.body).ok();
    let names = match Handling::of(call.operation) {
        Handling::Statements => match statements::tables_of(call) {
            Some(TablesWritten::Any) => return None,
            Some(TablesWritten::Named(names)) => Some(names.into_iter().collect()),
            None => None,
        },
        Handling::TransactWriteItems => {
            TransactWriteItemsRequest::parse(&call.body).ok().map(|request| {
                request.transact_items.into_iter().map(|action| action.table_name).collect()
            })
        }
        Handling::BatchWriteItem => members()
            .and_then(|members| Members::parse(members.get("RequestItems")?.as_bytes()).ok())
            .map(|by_table| by_table.iter().map(|(name, _)| name.to_owned()).collect()),
        _ => members()
            .and_then(|members| table_of_operation(call.operation, &members))
            .map(|name| vec![name]),
    };
    Some(names.unwrap_or_default())
}
