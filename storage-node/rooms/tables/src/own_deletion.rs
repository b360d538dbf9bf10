//! The DeleteTable that the cluster sends to itself, for a replica of a global table.
//!
//! It names the table's storage id beside its name. So a request that arrives late cannot delete a
//! newer table of that name. A leader of release 0.5 ignores the id.

use serde::{Deserialize, Serialize};
use stator_catalog::rows::TableRow;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct OwnDeletion {
    table_name: String,
    stator_storage_id: u64,
}

/// Returns the body of a DeleteTable for this table, and for no other of its name.
#[must_use]
pub fn body_for(row: &TableRow) -> Vec<u8> {
    let request = OwnDeletion { table_name: row.name.clone(), stator_storage_id: row.storage_id.0 };
    serde_json::to_vec(&request).expect("a string and a number are always JSON")
}

/// Whether `body` is meant for another table than `row`. A client's request has no id, and is not.
pub(crate) fn is_for_another(body: &[u8], row: &TableRow) -> bool {
    let request = serde_json::from_slice::<OwnDeletion>(body);
    request.is_ok_and(|request| request.stator_storage_id != row.storage_id.0)
}
