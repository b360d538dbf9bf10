//! Bugs that a test can plant, to show that a simulation finds them. Production builds do not contain them.

/// A bug in how replication treats slow links and disks.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Bug {
    /// The response to a heartbeat counts only within one heartbeat interval, and the leader never gives up.
    LateAnswersDropped,
    /// An append times out after one second, whatever its size.
    FixedDeadline,
    /// A leader begins a handover although its successor is far behind.
    EarlyHandover,
    /// No timer follows the measured syncs, and failed elections do not back off.
    FixedElectionTimers,
    /// A replica never counts as behind.
    LagIgnored,
}

#[cfg(any(test, feature = "testing"))]
thread_local! {
    static PRESENT: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Plants a bug in all nodes of this thread. `None` removes it.
#[cfg(any(test, feature = "testing"))]
pub fn set(bug: Option<Bug>) {
    PRESENT.set(bug);
}

#[cfg(any(test, feature = "testing"))]
pub(crate) fn has(bug: Bug) -> bool {
    PRESENT.get() == Some(bug)
}

#[cfg(not(any(test, feature = "testing")))]
pub(crate) const fn has(_bug: Bug) -> bool {
    false
}
