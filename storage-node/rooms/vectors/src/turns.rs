//! Shares the processors between the searches of all tables.

use stator_admission::{Admission, AdmissionMetrics, Limits, Outcome, Permit, Request, id_of};
use stator_model::error::{ApiError, ErrorCode};
use tokio::time::Instant;

const OVERLOADED: &str =
    "The node has too many searches of this table to start another in time. Retry with backoff.";

/// One flow, in which the tables take turns. So a search waits for one time slice of each busy table, not for its backlog.
pub(crate) struct Turns(Admission);

/// The right to run one time slice.
pub(crate) struct Turn(Permit);

impl Turns {
    /// One slice runs on each processor, so that searches cannot take all blocking threads.
    pub(crate) fn new(processors: usize) -> Self {
        // Each search has a connection, and waits with a bounded number of slices.
        let limits = Limits { requests_max: usize::MAX, running_max: Some(processors) };
        Self(Admission::new(limits, AdmissionMetrics::default()))
    }

    /// Waits for a turn.
    ///
    /// # Errors
    /// ThrottlingException if there is none by `until`, or if the searches overload the node.
    pub(crate) async fn take(&self, table: &str, until: Instant) -> Result<Turn, ApiError> {
        let request =
            Request { flow: 0, key: None, caller: id_of(table), size_bytes: 0, origin: None };
        let permit = self.0.admit(request, until - Instant::now()).await;
        permit.map(Turn).map_err(|_| ApiError::new(ErrorCode::ThrottlingException, OVERLOADED))
    }
}

impl Turn {
    pub(crate) fn end(self) {
        self.0.end(Outcome::Answered);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_busy_table_is_throttled_and_holds_up_no_other() {
        let (turns, slice) = (Turns::new(2), Duration::from_millis(100));
        let until = Instant::now() + 3 * slice / 2;
        let search = async |table| {
            let _turn = turns.take(table, until).await.map_err(|error| error.code)?;
            tokio::time::sleep(slice).await;
            Ok(())
        };
        let outcomes = join_all(["busy"; 20].into_iter().chain(["small"]).map(search)).await;
        assert_eq!(outcomes[19..], [Err(ErrorCode::ThrottlingException), Ok(())]);
    }
}
