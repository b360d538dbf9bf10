//! Bugs that tests put in, to see that they would notice them.

/// A bug that a test can switch on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// A node believes whoever calls with the cluster's id.
    StrangersBelieved,
    /// Backups and recovery go by the wall clock, although timestamps lie in the future.
    FutureIgnored,
    /// Expiry and retention follow every jump of the clock.
    JumpsTrusted,
    /// The leader closes a timestamp without waiting for the writes in flight.
    LatchesIgnored,
    /// The leader closes a timestamp although a transaction has an older lock.
    LocksIgnored,
    /// The leader closes a timestamp without logging an entry.
    NothingLogged,
    /// The leader of a partition copies its items as they are later, although no changes are recorded then.
    NothingHeld,
    /// A partition ends while a transaction has a lock in it.
    HandedOverLocked,
    /// A migration target serves without the writes that came just before the hand-over.
    LastWritesNotMigrated,
    /// A restore reads the changes of a partition, but not those of its successors.
    SuccessorsIgnored,
    /// A node removes a replica as soon as the catalog wants it elsewhere.
    MembersNotAsked,
    /// The cluster writes into the backup store whatever its markers show.
    MarkersIgnored,
    /// Leaders admit writes while a stopping cluster uploads its last changes.
    WritesNotPaused,
    /// The daily check looks at no file.
    NothingChecked,
    /// No deletion is refused or paced for disk space, as in release 0.5.
    DeletionsUnlimited,
    /// A write of another Region revives a deleted item.
    TombstonesIgnored,
    /// A Region that was away continues behind the changes that have expired.
    TrimmedChangesSkipped,
    /// The last writes of a lost Region stay where they arrived.
    NothingRelayed,
    /// A restored Region keeps the items whose tombstones are gone.
    NothingPruned,
    /// A Region deletes every item that another one reports as expired.
    ExpiriesTrusted,
    /// A Region that was restored claims to have had the writes that it has lost.
    GapsIgnored,
    /// A deleted replica goes without waiting for its writes to arrive elsewhere.
    NothingDrained,
    /// The version of a write is its commit timestamp, even if that lies in the future.
    VersionsFromTheFuture,
    /// The writes of a round are all evaluated on the item as it was before the round.
    RoundNotRead,
    /// A failed condition is answered before the changes that it has seen are committed.
    AnsweredBeforeRound,
    /// A retry joins the round of its first attempt.
    RetryInSameRound,
    /// Transactions wait for the locks of groups in different orders.
    LocksInAnyOrder,
    /// No transaction waits for a lock, as in release 0.4.
    LocksNotAwaited,
    /// An answer without effect is not logged, although an earlier attempt may still arrive.
    AnswersNotFinalized,
    /// A node executes late requests, and copies.
    StampsIgnored,
    /// A partition moves without the ids of its requests.
    RequestsNotMoved,
    /// A transaction joins a round while a refusal of its call is being made final.
    CallNotLatched,
    /// A new coordinator runs a transaction without asking the former one for its token.
    TokensNotRecalled,
    /// A former coordinator still runs the transactions that a stale router sends.
    FenceIgnored,
    /// A replica gives the change feed a progress mark without confirming its leader.
    FeedNotConfirmed,
    /// The change feed reads only the groups in which its tables lie now.
    FeedSkipsFormerGroups,
}

#[cfg(any(test, feature = "testing"))]
thread_local! {
    static PRESENT: std::cell::Cell<Option<Fault>> = const { std::cell::Cell::new(None) };
}

/// Puts a bug into all groups of this thread, or takes it out.
#[cfg(any(test, feature = "testing"))]
pub fn set(fault: Option<Fault>) {
    PRESENT.set(fault);
}

/// Whether a test has switched `fault` on in this thread.
#[cfg(any(test, feature = "testing"))]
pub fn has(fault: Fault) -> bool {
    PRESENT.get() == Some(fault)
}

/// Whether a test has switched `fault` on: never, in a build without the feature `testing`.
#[cfg(not(any(test, feature = "testing")))]
pub const fn has(_fault: Fault) -> bool {
    false
}
