//! How errors of the layers below become refusals. `?` converts them.
//!
//! An [`ApiError`] has no such conversion on purpose: one that tells something about stored data has to pass through
//! `Leader::answer`.

use stator_engine::EngineError;
use stator_model::error::ApiError;
use stator_replication::{ProposeError, ReadError};
use stator_table::codec::CodecError;

use crate::CatalogError;
use crate::keyring::KeyUnavailable;
use crate::message::Refusal;
use crate::rows::RowError;

impl Refusal {
    /// The refusal that carries an error of the API to the client.
    pub fn api(error: &ApiError) -> Self {
        Self::Api { status: error.code.http_status(), body: error.to_json_body().into() }
    }

    /// Logs that the store cannot be read. The client gets an internal error.
    fn storage(problem: &dyn std::error::Error) -> Self {
        tracing::error!(%problem, "the local store cannot be read");
        Self::StorageFailed
    }
}

impl From<EngineError> for Refusal {
    fn from(problem: EngineError) -> Self {
        Self::storage(&problem)
    }
}

impl From<CodecError> for Refusal {
    fn from(problem: CodecError) -> Self {
        match problem {
            // This node's catalog is behind the data.
            CodecError::Encrypted => Self::NotExecuted,
            _ => Self::storage(&problem),
        }
    }
}

impl From<KeyUnavailable> for Refusal {
    fn from(_: KeyUnavailable) -> Self {
        Self::NotExecuted
    }
}

impl From<RowError> for Refusal {
    fn from(problem: RowError) -> Self {
        Self::storage(&problem)
    }
}

impl From<CatalogError> for Refusal {
    fn from(problem: CatalogError) -> Self {
        Self::storage(&problem)
    }
}

impl From<ProposeError> for Refusal {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NotLeader { hint } => Self::NotLeader { hint },
            ProposeError::NotExecuted => Self::NotExecuted,
            ProposeError::StorageFailed => Self::StorageFailed,
            _ => Self::Unknown,
        }
    }
}

/// A failed read may be retried: nothing was written when a leader could not be confirmed.
impl From<ReadError> for Refusal {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NotLeader { hint } => Self::NotLeader { hint },
            ReadError::StorageFailed => Self::StorageFailed,
            _ => Self::NotExecuted,
        }
    }
}
