//! Keeps a node whose catalog may lag from saying that something does not exist.
//!
//! Such a node still describes what it knows. But a client takes "not found" for a fact: it stops
//! waiting for a deletion, or gives up on a table that it has just created.

use std::sync::atomic::{AtomicBool, Ordering};

use stator_model::error::{ApiError, ErrorCode};

/// Whether a request has read a catalog that it could not bring up to date.
#[derive(Default)]
pub(super) struct CatalogLag(AtomicBool);

impl CatalogLag {
    /// Records that the request goes on with a catalog that may lag.
    pub(super) fn note(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Returns `error`, or a 500 if it claims an absence that the lag could explain.
    pub(super) fn judge(&self, error: ApiError) -> ApiError {
        if self.0.load(Ordering::Relaxed) && is_absence(error.code) {
            return ApiError::internal(
                "This node does not know the resource, and cannot reach the newest catalog",
            );
        }
        error
    }
}

fn is_absence(code: ErrorCode) -> bool {
    code.as_str().ends_with("NotFoundException")
}
