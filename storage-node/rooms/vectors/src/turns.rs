//! Shares the processors between the searches of all tables.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use stator_model::error::{ApiError, ErrorCode};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

const OVERLOADED: &str =
    "The node has too many searches of this table to start another in time. Retry with backoff.";

/// Each table has its own queue before the shared one. So a search waits for one time slice of each busy table, not for its backlog.
pub(crate) struct Turns {
    processors: usize,
    /// One permit for each processor, so that searches cannot take all blocking threads.
    shared: Arc<Semaphore>,
    /// The queues of the tables that are being searched.
    by_table: Mutex<BTreeMap<String, Weak<Semaphore>>>,
}

/// The right to run one time slice.
pub(crate) struct Turn {
    _permits: [OwnedSemaphorePermit; 2],
}

impl Turns {
    pub(crate) fn new(processors: usize) -> Self {
        Self {
            processors,
            shared: Arc::new(Semaphore::new(processors)),
            by_table: Mutex::default(),
        }
    }

    /// Waits for a turn.
    ///
    /// # Errors
    /// ThrottlingException if there is none by `until`.
    pub(crate) async fn take(&self, table: &str, until: Instant) -> Result<Turn, ApiError> {
        let permits = async {
            let own = self.queue_of(table).acquire_owned().await.ok()?;
            Some(Turn { _permits: [own, Arc::clone(&self.shared).acquire_owned().await.ok()?] })
        };
        let turn = timeout_at(until, permits).await.ok().flatten();
        turn.ok_or_else(|| ApiError::new(ErrorCode::ThrottlingException, OVERLOADED))
    }

    fn queue_of(&self, table: &str) -> Arc<Semaphore> {
        let mut all = self.by_table.lock();
        all.get(table).and_then(Weak::upgrade).unwrap_or_else(|| {
            let queue = Arc::new(Semaphore::new(self.processors));
            all.retain(|_, other| other.strong_count() > 0);
            all.insert(table.to_owned(), Arc::downgrade(&queue));
            queue
        })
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
