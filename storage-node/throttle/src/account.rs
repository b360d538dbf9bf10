//! The throughput of a table or index on all nodes together.
//!
//! One node keeps the account. The nodes that serve the table report what they consumed, and each gets a share: a part of the
//! saved capacity and of the rate, for a few seconds. Capacity that a node does not use is still in the account when the next
//! share is dealt. So capacity goes where the traffic is, and on average the table gets its whole rate.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::bucket::Bucket;

/// How long a share lasts: longer than an election.
pub(super) const SHARE_LASTS: Duration = Duration::from_secs(5);

/// A node's report of what it consumed of one account. It asks for a new share.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct ShareRequest {
    /// Identifies the table or index.
    pub storage_id: u64,
    /// Whether the account is for write units.
    pub writes: bool,
    /// The rate of the table or index, units a second.
    pub rate: f64,
    /// How long unused units are kept.
    pub keep_seconds: u32,
    /// Units consumed since the last report.
    pub units: f64,
    /// Units in the account when the node got its present share. A new keeper goes on with them.
    pub balance: Option<f64>,
}

/// A share of an account.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Share {
    /// A part of the account. All parts together are less than 1.
    pub fraction: f64,
    /// Units in the whole account. Negative after an overdraft.
    pub balance: f64,
}

/// An account, on the node that keeps it.
#[derive(Debug)]
pub(super) struct Account {
    bucket: Bucket,
    holders: BTreeMap<u64, Holder>,
}

/// A node with a share.
#[derive(Debug, Clone, Copy)]
struct Holder {
    fraction: f64,
    /// The consumption in its last report.
    units: f64,
    until: Duration,
}

impl Account {
    /// A full account.
    pub(super) fn new(request: &ShareRequest, now: Duration) -> Self {
        Self { bucket: Bucket::new(request.rate, keep(request), now), holders: BTreeMap::new() }
    }

    /// Books the consumption of `node` and deals it a share.
    pub(super) fn share(&mut self, node: u64, request: &ShareRequest, now: Duration) -> Share {
        self.bucket.set_rate(request.rate, keep(request), now);
        self.holders.retain(|_, holder| now < holder.until);
        if self.holders.remove(&node).is_none()
            && let Some(balance) = request.balance
        {
            self.bucket.set_tokens(balance.min(self.bucket.tokens(now)), now);
        }
        self.bucket.take(request.units, now);
        let fraction = fraction(request.units, self.holders.values());
        let holder = Holder { fraction, units: request.units, until: now + SHARE_LASTS };
        self.holders.insert(node, holder);
        Share { fraction, balance: self.bucket.tokens(now) }
    }

    /// Whether a new account would give the same answers.
    pub(super) fn is_idle(&self, now: Duration) -> bool {
        self.bucket.is_full(now) && self.holders.values().all(|holder| holder.until <= now)
    }
}

/// Returns how long the account keeps unused units.
fn keep(request: &ShareRequest) -> Duration {
    Duration::from_secs(request.keep_seconds.into())
}

/// The share of a node that consumed `units`. It grows with the node's part of the traffic, and a node without traffic gets
/// something, too. Half of the free part stays free, so there is always a share for another node.
fn fraction<'h>(units: f64, others: impl Iterator<Item = &'h Holder>) -> f64 {
    let (mut nodes, mut held, mut consumed) = (1.0, 0.0, units);
    for other in others {
        nodes += 1.0;
        held += other.fraction;
        consumed += other.units;
    }
    let of_traffic = if consumed > 0.0 { units / consumed } else { 0.0 };
    ((1.0 - held) / 2.0).min(of_traffic + 0.5 / nodes)
}

#[cfg(test)]
mod tests;
