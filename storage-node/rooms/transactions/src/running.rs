//! The transactions that this node runs as coordinator, and the requests that wait for them.
//!
//! An attempt is registered before it asks for the first lock, and stays until its decision is settled in the log. So an
//! attempt that is not registered and has no record never happens. Every router that repeats the request gets the same result.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use stator_catalog::message::Refusal;
use stator_catalog::message::transactions::{Attempt, TransactWritten};
use stator_replication::{GroupId, RequestId};
use tokio::sync::watch;

/// Transactions that one node runs at the same time. Each holds up to 4 MB of parameters, and more of them would only wait for
/// the same disk.
const RUNNING_MAX: usize = 4096;

/// The result of an attempt.
pub(crate) type Ran = Result<TransactWritten, Refusal>;

/// The attempts that this node coordinates, by their group and the id of their record.
#[derive(Debug, Default)]
pub struct Running {
    by_record: Mutex<BTreeMap<(GroupId, u128), Entry>>,
}

/// A registered attempt, with the channel that carries its result.
#[derive(Debug)]
struct Entry {
    attempt: Attempt,
    request_id: RequestId,
    fingerprint: u128,
    result: watch::Receiver<Option<Ran>>,
}

/// The registration of an attempt. It ends when the last clone is dropped.
#[derive(Debug)]
pub struct Registration {
    running: Arc<Running>,
    group: GroupId,
    pub(crate) attempt: Attempt,
    result: watch::Sender<Option<Ran>>,
}

/// What a request finds when it enters.
#[derive(Debug)]
pub enum Entered {
    /// Nothing: the caller runs the attempt.
    First(Arc<Registration>),
    /// An attempt that runs for the same request of the same router.
    Same(watch::Receiver<Option<Ran>>),
    /// An attempt that runs for another request with the same token.
    Other {
        /// Whether both requests have the same fingerprint.
        same_parameters: bool,
    },
    /// Too many attempts run.
    Full,
}

impl Running {
    /// Registers an attempt, unless another one of the same term runs for its record.
    pub fn enter(
        self: &Arc<Self>,
        group: GroupId,
        attempt: Attempt,
        request_id: RequestId,
        fingerprint: u128,
    ) -> Entered {
        let mut by_record = self.by_record.lock();
        if let Some(entry) = by_record.get(&(group, attempt.record))
            && entry.attempt.term == attempt.term
        {
            if entry.request_id == request_id {
                return Entered::Same(entry.result.clone());
            }
            let same_parameters = entry.fingerprint == fingerprint;
            return Entered::Other { same_parameters };
        }
        if by_record.len() >= RUNNING_MAX {
            return Entered::Full;
        }
        let (result, receiver) = watch::channel(None);
        let entry = Entry { attempt, request_id, fingerprint, result: receiver };
        by_record.insert((group, attempt.record), entry);
        Entered::First(Arc::new(Registration { running: Arc::clone(self), group, attempt, result }))
    }

    /// Whether any attempt for the record is registered.
    pub(crate) fn has_any(&self, group: GroupId, record: u128) -> bool {
        self.by_record.lock().contains_key(&(group, record))
    }

    /// Whether any attempt is registered that `group` coordinates.
    pub fn has_of_group(&self, group: GroupId) -> bool {
        self.by_record.lock().keys().any(|(of, _)| *of == group)
    }

    /// Whether the attempt is registered.
    pub(crate) fn has(&self, group: GroupId, attempt: Attempt) -> bool {
        self.by_record
            .lock()
            .get(&(group, attempt.record))
            .is_some_and(|entry| entry.attempt == attempt)
    }
}

impl Registration {
    /// Sends the result to all waiting requests. The registration ends first, unless somebody else holds a clone. So a client
    /// that then repeats the token finds the decision and no running attempt.
    pub(crate) fn publish(self: Arc<Self>, result: Ran) {
        let waiting = self.result.clone();
        drop(self);
        waiting.send_replace(Some(result));
    }

    /// Receives the result.
    pub(crate) fn result(&self) -> watch::Receiver<Option<Ran>> {
        self.result.subscribe()
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut by_record = self.running.by_record.lock();
        let key = (self.group, self.attempt.record);
        if by_record.get(&key).is_some_and(|entry| entry.attempt == self.attempt) {
            by_record.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(term: u64, number: u64) -> Attempt {
        Attempt { record: 1, term, number }
    }

    #[test]
    fn one_attempt_of_a_request_runs_and_repetitions_join_it() {
        let running = Arc::new(Running::default());
        let Entered::First(first) = running.enter(GroupId(1), attempt(1, 1), RequestId(10), 7)
        else {
            panic!("nothing runs yet");
        };
        assert!(running.has(GroupId(1), attempt(1, 1)));
        assert!(matches!(
            running.enter(GroupId(1), attempt(1, 2), RequestId(10), 7),
            Entered::Same(_)
        ));
        assert!(matches!(
            running.enter(GroupId(1), attempt(1, 2), RequestId(11), 7),
            Entered::Other { same_parameters: true }
        ));
        assert!(matches!(
            running.enter(GroupId(1), attempt(1, 2), RequestId(11), 8),
            Entered::Other { same_parameters: false }
        ));
        let mut result = first.result();
        first.publish(Err(Refusal::NotExecuted));
        assert_eq!(
            *result.borrow_and_update(),
            Some(Err(Refusal::NotExecuted)),
            "whoever comes late still sees it"
        );
        assert!(!running.has(GroupId(1), attempt(1, 1)));
    }

    #[test]
    fn an_attempt_that_the_log_has_not_settled_runs_on_behind_its_answer() {
        let running = Arc::new(Running::default());
        let Entered::First(first) = running.enter(GroupId(1), attempt(1, 1), RequestId(10), 7)
        else {
            panic!("nothing runs yet");
        };
        let in_the_log = Arc::clone(&first);
        first.publish(Err(Refusal::Unknown));
        assert!(running.has(GroupId(1), attempt(1, 1)));
        drop(in_the_log);
        assert!(!running.has(GroupId(1), attempt(1, 1)));
    }

    #[test]
    fn a_later_term_takes_the_place_of_an_attempt_that_cannot_happen_any_more() {
        let running = Arc::new(Running::default());
        let Entered::First(old) = running.enter(GroupId(1), attempt(1, 5), RequestId(10), 7) else {
            panic!("nothing runs yet");
        };
        let Entered::First(new) = running.enter(GroupId(1), attempt(2, 1), RequestId(10), 7) else {
            panic!("the term is over");
        };
        drop(old);
        assert!(running.has(GroupId(1), new.attempt), "the old one's end is not its");
    }
}
