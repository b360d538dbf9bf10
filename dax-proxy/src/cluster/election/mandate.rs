//! Until when no other node can have taken the lease early: neither a voucher, nor a node of release 0.3.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::super::primary::LEASE;
use super::{CAUTIOUS_RENEW_EVERY, CAUTIOUS_TENURE, RELIED_ON, RENEW_EVERY, Roster, Voucher};

/// A voucher leaves the list when less than this is left of its promise. It has missed two questions by then, and a fast API
/// server has the new list before the holder must pause.
const UNLISTED_BELOW: Duration = Duration::from_millis(700);
/// No successor of a stopping node takes the lease for this long after its goodbye. The node waits half a second for its goodbye
/// to arrive, and the successor watches the lease for two seconds.
const HARMLESS_AFTER_GOODBYE: Duration = Duration::from_millis(1_400);
/// A doubt ends when the peer's name has not resolved for this long. A replaced pod is back sooner, and name servers have
/// forgotten by then that it was away.
const ABSENT_FOR: Duration = Duration::from_secs(60);

/// What the holder wants the lease to say.
#[derive(Clone, Debug)]
pub(crate) struct Wish {
    pub(crate) roster: Roster,
    /// How often it writes the lease even if nothing changes.
    pub(crate) renew_every: Duration,
}

/// The result of asking a peer which release it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    /// It follows the rules of this module, and is not stopping.
    Current,
    /// Its name does not resolve.
    Absent,
    /// Anything else.
    Unclear,
}

/// What limits the holder of the lease beside its tenure. Names must be those of peers, which bounds the maps.
#[derive(Debug, Default)]
pub(crate) struct Mandate {
    /// When the last successful write was sent.
    renewed: Option<Instant>,
    /// The newest promise of each replica: its token, and until when the holder may rely on it.
    promises: BTreeMap<String, (u64, Instant)>,
    /// Every voucher that the lease may list, with the end of its promise. A write counts from before it is sent, and the list
    /// before it until it has succeeded.
    bound: BTreeMap<Voucher, Instant>,
    /// The peers that may run release 0.3.
    doubts: BTreeMap<String, Doubt>,
    /// Outlasts the doubts until the next write: a doubted node may have taken the lease before it was replaced.
    caution: Option<Caution>,
}

#[derive(Debug)]
struct Doubt {
    /// An answer to an earlier question may come from the process before the doubted one.
    raised: Instant,
    /// When the peer's name last resolved.
    present: Instant,
}

#[derive(Clone, Copy, Debug)]
struct Caution {
    /// No doubted node takes the lease before this, however old it is.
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

    /// Records a promise that the holder asked for at `asked`.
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

    /// Returns what the lease should say with these replicas in sync. Its vouchers limit the holder from now on.
    pub(crate) fn wish(&mut self, in_sync: Vec<String>, now: Instant) -> Wish {
        let mut vouchers = BTreeSet::new();
        for name in &in_sync {
            let Some(&(token, until)) = self.promises.get(name) else { continue };
            let voucher = Voucher { name: name.clone(), token };
            // The promise of a new voucher must outlast the leases that replicas were granted without regard to it.
            let needed = if self.bound.contains_key(&voucher) { UNLISTED_BELOW } else { LEASE };
            if until >= now + needed {
                self.bound.insert(voucher.clone(), until);
                vouchers.insert(voucher);
            }
        }
        let renew_every = if self.caution.is_some() { CAUTIOUS_RENEW_EVERY } else { RENEW_EVERY };
        Wish { roster: Roster { in_sync, vouchers, doubted: self.doubted() }, renew_every }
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

    /// Records that a peer stops. In a rollback, the next process of its name is of release 0.3.
    pub(crate) fn doubt_successor(&mut self, name: &str, now: Instant) {
        self.raise(name, now + HARMLESS_AFTER_GOODBYE, now);
    }

    /// Records the result of a question that was sent at `asked`.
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
