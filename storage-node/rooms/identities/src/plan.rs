//! Changes rows of identities, by compare-and-set. Pure.
//!
//! The node that receives an IAM call evaluates it. So its answer, which may hold a secret, never enters the log.

use serde::{Deserialize, Serialize};
use stator_catalog::CatalogState;
use stator_catalog::rows::Row as _;
use stator_catalog::rows::identities::{IdentityRow, IdentityRows, identity_key};
use stator_core::change::Change;
use stator_formats::{FormatLevel, needs_level};
use stator_model::error::{ApiError, ErrorCode};
use xxhash_rust::xxh3::Xxh3;

/// The error for a command that was made from older rows.
pub(super) const CONFLICT: ErrorCode = ErrorCode::TransactionConflictException;

/// The body of `ControlOperation::Identities`, in postcard.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct IdentitiesCommand {
    /// The [`digest`] of the rows from which it was made.
    pub(super) basis: u128,
    pub(super) put: Vec<IdentityRow>,
    pub(super) delete: Vec<String>,
}

/// Hashes all rows of identities, so that a command can name the state from which it was made.
pub(super) fn digest(rows: &IdentityRows) -> u128 {
    let mut hash = Xxh3::new();
    rows.values().for_each(|row| hash.update(&row.encode()));
    hash.digest128()
}

/// Fails unless the cluster is initialized, and its format level has IAM.
pub fn check_level(state: &CatalogState) -> Result<(), ApiError> {
    if state.cluster.is_none() {
        return Err(ApiError::unavailable("The cluster is being initialized"));
    }
    let level = state.formats.level;
    match level >= FormatLevel::ACCESS {
        true => Ok(()),
        false => Err(needs_level("IAM", FormatLevel::ACCESS, level)),
    }
}

/// Plans the command in `body`. Fails with a conflict if the identities have changed since the command was made.
pub fn plan(body: &[u8], state: &CatalogState) -> Result<Change, ApiError> {
    check_level(state)?;
    let command: IdentitiesCommand = postcard::from_bytes(body)
        .map_err(|_| ApiError::internal("a change of identities cannot be read"))?;
    if command.basis != digest(&state.identities) {
        return Err(ApiError::without_message(CONFLICT));
    }
    let deleted = command.delete.iter().map(|name| (identity_key(name), None));
    let put = command.put.iter().map(|row| (identity_key(&row.name), Some(row.encode())));
    Ok(Change::of_rows(deleted.chain(put).collect(), Vec::new()))
}
