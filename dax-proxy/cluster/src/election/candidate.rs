//! Decides when a node reads the lease, and when it may write it.
//!
//! Every write is a compare-and-swap on the lease's version. So a decision based on a stale read is safe: its write fails.

use std::time::Duration;

use stator_lease::{Decision, Election, Lease, Rules};
use tokio::time::Instant;

use super::promise::Promise;
use super::{
    DURATION, LEASES_OVER, LeaseRecord, PROMISE, RENEW_EVERY, ROUND, Roster, TENURE, Term,
};

/// If the holder requests no promise for this long, a replica reads the lease. A takeover needs the lease's current version.
const OVERDUE_AFTER: Duration = Duration::from_millis(500);

/// How much longer a node that is not in sync waits for a released lease. It would become the primary without any entries.
const HEAD_START: Duration = Duration::from_millis(1_500);

/// Every new primary waits before it serves, because the replicas' session leases outlive the old primary's process. A candidate's
/// identity includes its process id, so a restarted node does not mistake its previous process's lease for its own.
const RULES: Rules = Rules {
    tenure: TENURE,
    wait_if_released: LEASES_OVER,
    wait_if_missing: DURATION,
    trusts_own_name: true,
};

/// What a node does next about the lease.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Do nothing: another node holds the lease.
    Rest,
    /// Do nothing: this node holds the lease, no renewal is due, and the roster is up to date.
    Keep,
    Read,
    /// Create a blank lease, to get a version. Without one, a node cannot tell if the lease was held and deleted between two reads.
    Create,
    Write(Attempt),
}

/// A write of the lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Attempt {
    pub record: LeaseRecord,
    /// The version of the Lease that this write replaces.
    pub version: String,
    /// Whether this node has applied every acknowledged write.
    pub is_in_sync: bool,
}

/// The election state of one process.
#[derive(Debug)]
pub(crate) struct Candidate {
    me: String,
    process: u64,
    election: Election,
    promise: Promise,
    /// The lease and its version, as last read or written. `None`: it must be read first.
    known: Option<(LeaseRecord, String)>,
    /// Whether the last call was a read that found no lease.
    is_missing: bool,
    /// When the last read was sent.
    read_at: Option<Instant>,
    /// When the last write was sent, if it is known to have succeeded.
    renewed: Option<Instant>,
    /// Whether a write has succeeded, and no read has shown another holder since.
    holds: bool,
    /// Whether the tenure of the last successful write has lapsed.
    has_lapsed: bool,
    /// Whether a write was sent, whatever its outcome, and no read has shown another holder since.
    may_hold: bool,
    /// The version of a blank lease, and when all peers had confirmed that they do not hold a deleted predecessor of it.
    vacancy: Option<(String, Instant)>,
    /// The version of a released lease under which no node serves hits any more.
    freed: Option<String>,
}

impl Candidate {
    /// `process` must be random.
    pub(crate) fn new(me: String, process: u64) -> Self {
        Self {
            election: Election::new(identity(&me, Some(process)), RULES),
            promise: Promise::new(process),
            me,
            process,
            known: None,
            read_at: None,
            renewed: None,
            holds: false,
            has_lapsed: false,
            may_hold: false,
            is_missing: false,
            vacancy: None,
            freed: None,
        }
    }

    /// Returns the next step. If `stands` is false, the node is not standing for election, and only reads.
    ///
    /// The caller reports a successful call by [`Self::read`] or [`Self::written`]. After any other outcome the next step is a read.
    pub(crate) fn next(&mut self, desired: &Roster, stands: bool, now: Instant) -> Step {
        let Some((record, version)) = self.known.take() else {
            let creates = std::mem::take(&mut self.is_missing) && stands;
            return if creates { Step::Create } else { Step::Read };
        };
        let decision = self.decide(&record, &version, now);
        let step = match decision {
            Decision::Renew if stands => {
                let is_recent = self.renewed.is_some_and(|sent| now < sent + RENEW_EVERY);
                if !is_recent || record.roster != *desired {
                    return Step::Write(self.attempt(&record, version, desired, decision));
                }
                Step::Keep
            }
            _ if stands
                && (decision == Decision::Take || self.may_take_early(&record, &version, now)) =>
            {
                return Step::Write(self.attempt(&record, version, desired, Decision::Take));
            }
            _ if self.is_read_due(now) => return Step::Read,
            _ => Step::Rest,
        };
        self.known = Some((record, version));
        step
    }

    /// Records a read that was sent at `sent`. A missing lease is a blank record without a version.
    pub(crate) fn read(&mut self, record: LeaseRecord, version: Option<String>, sent: Instant) {
        if !self.is_mine(&record) {
            // This includes a deleted lease: a replica may have taken it over just before the deletion.
            self.election.resign();
            (self.holds, self.may_hold) = (false, false);
        }
        self.vacancy.take_if(|(vacant, _)| version.as_ref() != Some(vacant));
        self.is_missing = version.is_none();
        (self.known, self.read_at) = (version.map(|version| (record, version)), Some(sent));
    }

    /// Records a successful write that was sent at `sent` and produced `version`. Returns until when this node holds the lease.
    pub(crate) fn written(
        &mut self,
        record: LeaseRecord,
        version: String,
        sent: Instant,
    ) -> Instant {
        self.known = Some((record, version));
        (self.renewed, self.holds, self.has_lapsed) = (Some(sent), true, false);
        self.election.written(sent)
    }

    /// Returns the next step in releasing the lease; [`Step::Rest`] when done. The node must have stopped serving.
    pub(crate) fn release(&mut self) -> Step {
        (self.holds, self.renewed) = (false, None);
        if !self.may_hold {
            return Step::Rest;
        }
        let Some((mut record, version)) = self.known.take() else {
            return Step::Read;
        };
        (record.holder, record.process) = (String::new(), None);
        Step::Write(Attempt { record, version, is_in_sync: false })
    }

    /// Promises not to take over for a while, and returns the token of the promise.
    pub(crate) fn vouch(&mut self, now: Instant) -> u64 {
        self.promise.give(now)
    }

    /// Records that the tenure has lapsed, so that the next write begins a new one.
    pub(crate) fn lapsed(&mut self) {
        self.has_lapsed = true;
    }

    /// Whether the last write or read has shown this process as the holder.
    pub(crate) fn holds(&self) -> bool {
        self.holds
    }

    /// Whether this process may be the holder. That includes a write whose response has not arrived yet.
    pub(crate) fn may_hold(&self) -> bool {
        self.may_hold
    }

    /// Whether the lease is blank, and the peers have yet to confirm that none of them holds a deleted predecessor of it.
    pub(crate) fn needs_vacancy(&self) -> bool {
        let is_blank = self.known.as_ref().is_some_and(|(record, _)| record.term == Term::Blank);
        is_blank && self.vacancy.is_none()
    }

    /// Records that all peers have confirmed, since the last read, that they hold no lease.
    pub(crate) fn found_vacant(&mut self, now: Instant) {
        self.vacancy = self.known.as_ref().map(|(_, version)| (version.clone(), now));
    }

    /// Records that the last holder has released the lease as `version`, and has ended the leases of all its replicas.
    pub(crate) fn freed(&mut self, version: String) {
        (self.freed, self.known) = (Some(version), None);
    }

    /// Returns when the next round is due. The holder counts from `began`, the start of the last round, so a slow round adds no wait.
    pub(crate) fn next_round(&self, began: Instant, now: Instant) -> Instant {
        let due = if self.holds { began + ROUND } else { now + ROUND };
        self.promise.running_since(now).map_or(due, |given| due.min(given + PROMISE))
    }

    fn is_mine(&self, record: &LeaseRecord) -> bool {
        record.term == Term::Current
            && record.holder == self.me
            && record.process == Some(self.process)
    }

    fn decide(&mut self, record: &LeaseRecord, version: &str, now: Instant) -> Decision {
        let (duration, holder) = match record.term {
            // Some node may still hold the lease that this one replaces.
            Term::Blank => (DURATION, "an unknown holder".to_owned()),
            Term::Current if self.yields(record) => {
                (LEASES_OVER + HEAD_START, "a replica in sync".to_owned())
            }
            Term::Current => (DURATION, identity(&record.holder, record.process)),
        };
        self.election.decide(Some(Lease { version, holder: &holder, duration }), now)
    }

    /// Whether the lease was released, and lists other nodes as in sync, but not this one.
    fn yields(&self, record: &LeaseRecord) -> bool {
        let in_sync = &record.roster.in_sync;
        let is_released = record.holder.is_empty() && record.process.is_none();
        is_released && !in_sync.is_empty() && !in_sync.contains(&self.me)
    }

    /// Whether this node may take the lease before it expires, because no other node can still be serving under it.
    fn may_take_early(&mut self, record: &LeaseRecord, version: &str, now: Instant) -> bool {
        match record.term {
            Term::Blank => {
                self.vacancy.as_ref().is_some_and(|(_, since)| now >= *since + LEASES_OVER)
            }
            Term::Current if self.freed.as_deref() == Some(version) => !self.yields(record),
            Term::Current => {
                let mut vouchers = record.roster.vouchers.iter();
                let listed = vouchers.find(|voucher| voucher.name == self.me);
                listed.is_some_and(|voucher| self.promise.redeem(voucher.token, now))
            }
        }
    }

    /// Whether to read the lease now. When the holder falls silent, a replica reads only once while its promise is valid: with a
    /// slow API server, a second read would delay the takeover.
    fn is_read_due(&self, now: Instant) -> bool {
        let (Some(given), Some(read_at)) = (self.promise.running_since(now), self.read_at) else {
            return true;
        };
        now >= read_at + RENEW_EVERY || (now >= given + OVERDUE_AFTER && read_at <= given)
    }

    fn attempt(
        &mut self,
        before: &LeaseRecord,
        version: String,
        desired: &Roster,
        decision: Decision,
    ) -> Attempt {
        // If the response to a takeover was lost, this node already holds the lease, but must still start as a new primary.
        let is_renewal = decision == Decision::Renew && self.holds;
        let roster = match is_renewal && !self.has_lapsed {
            true => desired.clone(),
            // Until the new tenure numbers the changes, a write without a primary must still reach the replicas in sync.
            false => Roster { in_sync: before.roster.in_sync.clone(), ..Roster::default() },
        };
        (self.renewed, self.may_hold) = (None, true);
        Attempt {
            record: LeaseRecord {
                holder: self.me.clone(),
                process: Some(self.process),
                transitions: before.transitions + u64::from(decision == Decision::Take),
                term: Term::Current,
                roster,
            },
            version,
            is_in_sync: is_renewal || before.roster.in_sync.contains(&self.me),
        }
    }
}

/// Returns the identity of a process in the election. It is unambiguous, because peer names have no spaces.
fn identity(name: &str, process: Option<u64>) -> String {
    process.map_or_else(|| name.to_owned(), |process| format!("{name} {process}"))
}
