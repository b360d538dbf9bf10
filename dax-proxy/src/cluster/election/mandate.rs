//! Tracks how long the holder may serve: until a voucher or a node of release 0.3 could take over before the lease expires.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::super::primary::LEASE;
use super::{CAUTIOUS_RENEW_EVERY, CAUTIOUS_TENURE, RELIED_ON, RENEW_EVERY, Roster, Voucher};

/// The holder removes a voucher from the lease when its promise has less than this time left. The voucher has missed two
/// requests by then, and a fast API server stores the new list before the holder must pause.
const UNLISTED_BELOW: Duration = Duration::from_millis(700);
/// After a node's goodbye, its next process cannot take the lease for this long. The old process waits at most 0.5 s for the
/// goodbye to arrive, and the next one must watch the lease for 2 s.
const HARMLESS_AFTER_GOODBYE: Duration = Duration::from_millis(1_400);
/// A peer is no longer doubted when its name has not resolved for this long. A replaced pod returns sooner, and negative DNS
/// caches have expired by then.
const ABSENT_FOR: Duration = Duration::from_secs(60);

/// The roster that the holder wants in the lease, and its renewal interval.
#[derive(Clone, Debug)]
pub(crate) struct DesiredLease {
    pub(crate) roster: Roster,
    /// How often the holder writes the lease even if the roster is unchanged.
    pub(crate) renew_every: Duration,
}

/// The result of asking a peer which release it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    /// The peer follows the current election rules, and is not stopping.
    Current,
    /// Its name does not resolve.
    Absent,
    /// Anything else.
    Unclear,
}

/// The limits that promises and doubted peers put on the holder's tenure. Callers pass only names of peers, which bounds the maps.
#[derive(Debug, Default)]
pub(crate) struct Mandate {
    /// When the last successful write was sent.
    renewed: Option<Instant>,
    /// The newest promise of each replica: its token, and until when the holder may rely on it.
    promises: BTreeMap<String, (u64, Instant)>,
    /// Every voucher that the lease may list, with the expiry of its promise. A voucher enters before the write that adds it is
    /// sent, and leaves only after the write that removes it has succeeded.
    bound: BTreeMap<Voucher, Instant>,
    /// The peers that may run release 0.3.
    doubts: BTreeMap<String, Doubt>,
    /// Set while the holder is cautious. It stays until the first write after the last doubt has ended, because a doubted node
    /// may have taken the lease before it was replaced.
    caution: Option<Caution>,
}

#[derive(Debug)]
struct Doubt {
    /// When the doubt began. Earlier probes are ignored, because the peer's previous process may have answered them.
    raised: Instant,
    /// When the peer's name last resolved.
    present: Instant,
}

#[derive(Clone, Copy, Debug)]
struct Caution {
    /// No doubted node takes the lease before this time, however long ago the last renewal was.
    harmless_until: Instant,
    /// When a doubt last began or ended.
    changed: Instant,
}

impl Mandate {
    /// Until when the holder may serve; `None`: for its whole tenure.
    pub(crate) fn limit(&self) -> Option<Instant> {
        let cautious = self
            .caution
            .zip(self.renewed)
            .map(|(caution, renewed)| caution.harmless_until.max(renewed + CAUTIOUS_TENURE));
        self.bound.values().copied().chain(cautious).min()
    }

    /// Records a promise. `asked` is when the holder sent the request for it.
    pub(crate) fn vouched(&mut self, voucher: Voucher, asked: Instant) {
        let until = asked + RELIED_ON;
        if let Some(bound) = self.bound.get_mut(&voucher) {
            *bound = until.max(*bound);
        }
        if self.promises.get(&voucher.name).is_none_or(|(_, newest)| *newest <= until) {
            self.promises.insert(voucher.name, (voucher.token, until));
        }
    }

    /// Whether the lease may list a voucher of that name.
    pub(crate) fn is_bound_to(&self, name: &str) -> bool {
        self.bound.keys().any(|voucher| voucher.name == name)
    }

    /// Returns the roster to write, given the replicas in sync. The promises of its vouchers limit the holder from now on.
    pub(crate) fn desired_lease(&mut self, in_sync: Vec<String>, now: Instant) -> DesiredLease {
        let mut vouchers = BTreeSet::new();
        for name in &in_sync {
            let Some(&(token, until)) = self.promises.get(name) else { continue };
            let voucher = Voucher { name: name.clone(), token };
            // A new voucher's promise must outlast the session leases granted so far, because it did not limit those.
            let needed = if self.bound.contains_key(&voucher) { UNLISTED_BELOW } else { LEASE };
            if until >= now + needed {
                self.bound.insert(voucher.clone(), until);
                vouchers.insert(voucher);
            }
        }
        let renew_every = if self.caution.is_some() { CAUTIOUS_RENEW_EVERY } else { RENEW_EVERY };
        DesiredLease { roster: Roster { in_sync, vouchers, doubted: self.doubted() }, renew_every }
    }

    /// Records that the lease has this roster, and that no earlier write can still take effect.
    pub(crate) fn listed(&mut self, roster: &Roster) {
        self.bound.retain(|voucher, _| roster.vouchers.contains(voucher));
    }

    /// Records a successful write that was sent at `sent`.
    pub(crate) fn renewed(&mut self, sent: Instant) {
        self.renewed = Some(sent);
        self.caution.take_if(|caution| self.doubts.is_empty() && caution.changed <= sent);
    }

    /// The peers that may run release 0.3.
    pub(crate) fn doubted(&self) -> BTreeSet<String> {
        self.doubts.keys().cloned().collect()
    }

    /// Records that a peer may run release 0.3.
    pub(crate) fn doubt(&mut self, name: &str, now: Instant) {
        self.raise(name, now, now);
    }

    /// Doubts a peer that is stopping, because after a downgrade its next process runs release 0.3.
    pub(crate) fn doubt_successor(&mut self, name: &str, now: Instant) {
        self.raise(name, now + HARMLESS_AFTER_GOODBYE, now);
    }

    /// Records the result of a probe that was sent at `asked`.
    pub(crate) fn probed(&mut self, name: &str, probe: Probe, asked: Instant, now: Instant) {
        let Some(doubt) = self.doubts.get_mut(name).filter(|doubt| doubt.raised < asked) else {
            return;
        };
        match probe {
            Probe::Unclear => doubt.present = now,
            Probe::Absent if now < doubt.present + ABSENT_FOR => {}
            Probe::Absent | Probe::Current => {
                self.doubts.remove(name);
                self.caution = self.caution.map(|caution| Caution { changed: now, ..caution });
            }
        }
    }

    fn raise(&mut self, name: &str, harmless_until: Instant, now: Instant) {
        self.doubts.insert(name.to_owned(), Doubt { raised: now, present: now });
        let before = self.caution.map_or(harmless_until, |caution| caution.harmless_until);
        self.caution = Some(Caution { harmless_until: harmless_until.min(before), changed: now });
    }
}
