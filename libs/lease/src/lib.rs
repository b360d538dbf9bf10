//! Leader election by a lease: when a candidate may write the lease, and until when it then leads.
//!
//! The crate is pure. The caller reads the clock and the lease, and writes the lease only if it still has the version that was read.
//!
//! Candidates never compare their clocks. For the others a lease has run out when they have seen it unchanged for its duration.
//! The holder stops [`Rules::tenure`] after it *sent* its last successful write. That is earlier, because the others count from
//! when they see the write.

use std::time::Duration;

use tokio::time::Instant;

/// The parameters of an election.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// How long a candidate leads after it has sent a successful write.
    /// It must be shorter than [`Lease::duration`], by a margin for clocks of different speed.
    pub tenure: Duration,
    /// How long to wait for a lease that was given back. Promises of its last holder may still be running.
    pub wait_if_released: Duration,
    /// How long to wait for a lease that does not exist. It may have been deleted while its holder still leads.
    pub wait_if_missing: Duration,
    /// Whether a lease in the candidate's name is its own even if an earlier process wrote it.
    /// That is unsafe if promises of a holder outlive its process.
    pub trusts_own_name: bool,
}

/// A lease as it was read.
#[derive(Clone, Copy, Debug)]
pub struct Lease<'a> {
    /// The version, which changes with every write.
    pub version: &'a str,
    /// The name of the holder. It is empty if the lease was given back.
    pub holder: &'a str,
    /// How long the lease must stay unchanged before another candidate may take it from its holder.
    pub duration: Duration,
}

/// What a candidate may do with the lease that it has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Write it: the candidate holds it already.
    Renew,
    /// Write it: it is free, or has run out.
    Take,
    /// Leave it: somebody else may still lead.
    Wait,
}

/// One candidate's state in an election.
#[derive(Debug)]
pub struct Election {
    name: String,
    rules: Rules,
    /// The version that the candidate waits on, and when it first saw it. A missing lease has the empty version.
    seen: Option<(String, Instant)>,
    /// When this process sent its last successful write, if it holds the lease.
    held: Option<Instant>,
}

impl Election {
    /// Returns the state of the candidate `name`, which has not read the lease yet.
    #[must_use]
    pub fn new(name: String, rules: Rules) -> Self {
        Self { name, rules, seen: None, held: None }
    }

    /// Returns what the candidate may do with `lease`, which is `None` if it does not exist.
    ///
    /// `now` must be taken after the read. An earlier time would count a wait for a version that did not exist yet.
    pub fn decide(&mut self, lease: Option<Lease<'_>>, now: Instant) -> Decision {
        let has_own_name = lease.is_some_and(|lease| lease.holder == self.name);
        // The holder writes a deleted lease again, as long as nobody else can have taken it meanwhile.
        self.held = self
            .held
            .filter(|sent| has_own_name || lease.is_none() && now < *sent + self.rules.tenure);
        if self.held.is_some() || has_own_name && self.rules.trusts_own_name {
            return Decision::Renew;
        }
        let (version, wait) = match lease {
            None => ("", self.rules.wait_if_missing),
            Some(Lease { version, holder: "", .. }) => (version, self.rules.wait_if_released),
            Some(Lease { version, duration, .. }) => (version, duration),
        };
        let since = match &self.seen {
            Some((seen, since)) if seen == version => *since,
            _ => self.seen.insert((version.to_owned(), now)).1,
        };
        if now >= since + wait { Decision::Take } else { Decision::Wait }
    }

    /// Records a successful write, and returns until when the candidate leads. `sent` must be taken before the write.
    pub fn written(&mut self, sent: Instant) -> Instant {
        // If the lease is missing again later, the wait begins anew.
        (self.held, self.seen) = (Some(sent), None);
        sent + self.rules.tenure
    }

    /// Records that the candidate no longer leads. Call it before giving the lease back, because that write may fail.
    pub fn resign(&mut self) {
        self.held = None;
    }
}

#[cfg(test)]
mod tests;
