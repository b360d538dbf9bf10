//! Connects the backups with the identities in the catalog.

use std::sync::Arc;

use stator_model::error::ApiError;

use crate::backup_files::identities::IdentityRow;
use crate::cluster::core::Cluster;

type Identities = [IdentityRow];

/// Cheap, and returns the same `Arc` until the identities change. `None` only if the cluster never had any.
pub(in crate::cluster::backups) fn identity_rows(_cluster: &Cluster) -> Option<Arc<Identities>> {
    None
}

/// Secrets leave in plain text, because the restoring cluster has another data key.
pub(super) fn export_identities(
    _cluster: &Cluster,
    identities: &Identities,
) -> Result<Vec<IdentityRow>, ApiError> {
    Ok(identities.to_vec())
}

/// Runs again with each repetition of `restore-cluster`.
pub(super) async fn restore_identities(
    _cluster: &Cluster,
    _rows: Vec<IdentityRow>,
) -> Result<(), ApiError> {
    Err(ApiError::validation("this release has no identities"))
}
