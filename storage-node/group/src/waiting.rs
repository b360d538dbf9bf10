//! The requests that wait for a latch, so that whoever holds it can take them into a round (ADR 0068).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// The number of a latch, and that of a request's arrival.
pub(crate) type Position = (u64, u64);

/// The queue of each latch. Each element belongs to a running request, so the limit on requests bounds the queues.
#[derive(Debug)]
pub(crate) struct Waiting<T> {
    requests: Mutex<BTreeMap<Position, T>>,
    arrivals: AtomicU64,
}

/// Keeps one request in its queue. Dropping it withdraws the request, unless a round has taken it.
#[derive(Debug)]
pub(crate) struct Ticket<'a, T> {
    waiting: &'a Waiting<T>,
    position: Position,
}

impl<T> Default for Waiting<T> {
    fn default() -> Self {
        Self { requests: Mutex::default(), arrivals: AtomicU64::new(0) }
    }
}

impl<T> Waiting<T> {
    /// Appends a request to the queue of a latch.
    pub(crate) fn join(&self, latch: u64, request: T) -> Ticket<'_, T> {
        let position = (latch, self.arrivals.fetch_add(1, Ordering::Relaxed));
        self.requests.lock().insert(position, request);
        Ticket { waiting: self, position }
    }

    /// Removes the oldest request of a latch that `fits`, from the position `from` on. Returns it with the position after it.
    pub(crate) fn take(
        &self,
        from: Position,
        mut fits: impl FnMut(&mut T) -> bool,
    ) -> Option<(Position, T)> {
        let mut requests = self.requests.lock();
        let mut fitting =
            requests.extract_if(from..=(from.0, u64::MAX), |_, request| fits(request));
        fitting.next().map(|((latch, arrival), request)| ((latch, arrival + 1), request))
    }
}

impl<T> Ticket<'_, T> {
    /// Takes the request out of its queue. `None` if a round has taken it.
    pub(crate) fn withdraw(&self) -> Option<T> {
        self.waiting.requests.lock().remove(&self.position)
    }
}

impl<T> Drop for Ticket<'_, T> {
    fn drop(&mut self) {
        drop(self.withdraw());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_requests_of_one_latch_leave_in_order_and_only_once() {
        let waiting = Waiting::default();
        let others = [waiting.join(6, 0), waiting.join(8, 0)];
        let [first, gone, _third, _fourth] = [1, 2, 3, 4].map(|request| waiting.join(7, request));
        drop(gone);
        let (next, taken) = waiting.take((7, 0), |request| *request > 1).unwrap();
        assert_eq!(taken, 3, "a request that does not fit holds up no other");
        let take = |from| waiting.take(from, |_| true).map(|(_, request)| request);
        assert_eq!([take(next), take(next), take((7, 0))], [Some(4), None, Some(1)]);
        assert_eq!(first.withdraw(), None);
        drop(others);
        assert!(waiting.requests.lock().is_empty());
    }
}
