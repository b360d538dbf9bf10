//! What operations reserve in the memory budget beside their request (ADR 0037).
//!
//! Most reads cannot know the size of their answer, and it is usually small. They reserve when they have it. A write cannot be
//! refused once it has happened, and some reads collect much while they wait for other nodes. Both reserve for the worst case first.

use std::time::Duration;

use stator_core::stage::{Stage, note_stage};
use stator_front::throttled;
use stator_kit::memory::Reservation;
use stator_model::error::ApiError;
use stator_model::limits::ITEM_SIZE_BYTES_MAX;
use stator_model::operations::Operation;
use tokio::time::Instant;

use super::call::Call;

/// The largest item as it is stored, and as JSON.
pub(super) const ITEM_COST_BYTES: usize = 2 * ITEM_SIZE_BYTES_MAX;

impl Call<'_> {
    /// Adds `bytes` to the reservation. A wait for them does not count against the deadline.
    ///
    /// # Errors
    /// ThrottlingException.
    pub(super) async fn reserve_more(&mut self, bytes: usize) -> Result<(), ApiError> {
        self.deadline = self.deadline_after_reserving(bytes).await?;
        Ok(())
    }

    /// As [`Self::reserve_more`], for the last step of an operation.
    pub(super) async fn deadline_after_reserving(&self, bytes: usize) -> Result<Instant, ApiError> {
        Ok(self.deadline + grow_reservation(self.memory, bytes).await?)
    }
}

/// Adds `bytes` to a reservation. Returns how long it has waited for them.
///
/// # Errors
/// ThrottlingException.
async fn grow_reservation(memory: &Reservation, bytes: usize) -> Result<Duration, ApiError> {
    let total = memory.bytes().saturating_add(bytes);
    if memory.try_reserve(total) {
        return Ok(Duration::ZERO);
    }
    let started = Instant::now();
    note_stage(Stage::Memory);
    memory.reserve(total).await.map_err(throttled)?;
    note_stage(Stage::Replica);
    Ok(started.elapsed())
}

/// Whether the operation changes nothing and may have a large answer. The node drops such an answer if it has no space for it.
pub(super) fn is_large_read(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::GetItem
            | Operation::BatchGetItem
            | Operation::TransactGetItems
            | Operation::Query
            | Operation::Scan
            | Operation::SearchVectors
            | Operation::GetRecords
    )
}
