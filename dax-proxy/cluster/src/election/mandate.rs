//! Tracks how long the holder may serve: until a voucher could take over before the lease expires.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::super::primary::LEASE;
use super::{RELIED_ON, Roster, Voucher};

/// The holder removes a voucher from the lease when its promise has less than this time left. The voucher has missed two
/// requests by then, and a fast API server stores the new list before the holder must pause.
const UNLISTED_BELOW: Duration = Duration::from_millis(700);

/// The limit that promises put on the holder's tenure. Callers pass only names of peers, which bounds the maps.
#[derive(Debug, Default)]
pub(crate) struct Mandate {
    /// The newest promise of each replica: its token, and until when the holder may rely on it.
    promises: BTreeMap<String, (u64, Instant)>,
    /// Every voucher that the lease may list, with the expiry of its promise. A voucher enters before the write that adds it is
    /// sent, and leaves only after the write that removes it has succeeded.
    bound: BTreeMap<Voucher, Instant>,
}

impl Mandate {
    /// Until when the holder may serve; `None`: for its whole tenure.
    pub(crate) fn limit(&self) -> Option<Instant> {
        self.bound.values().copied().min()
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
    pub(crate) fn desired_roster(&mut self, in_sync: Vec<String>, now: Instant) -> Roster {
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
        Roster { in_sync, vouchers }
    }

    /// Records that the lease has this roster, and that no earlier write can still take effect.
    pub(crate) fn listed(&mut self, roster: &Roster) {
        self.bound.retain(|voucher, _| roster.vouchers.contains(voucher));
    }
}
