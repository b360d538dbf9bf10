//! The throughput of a table or index on this node: all of it, or a share.

use std::time::Duration;

use super::account::{SHARE_LASTS, Share, ShareRequest};
use super::bucket::Bucket;

/// This node's part of the configured throughput of one table or index.
///
/// A node without a share of the account (`account.rs`) takes an even part. That is so until its first share has come, and when
/// the keeper of the account does not answer for longer than a share lasts.
#[derive(Debug)]
pub(super) struct Allowance {
    /// Rate of the whole table, units a second.
    rate: f64,
    keep: Duration,
    /// Number of nodes in the cluster.
    nodes: u32,
    bucket: Bucket,
    share: Option<Share>,
    /// When the share ends.
    until: Duration,
    /// Units consumed since the last report.
    units: f64,
    /// Whether there was any request since the last report.
    used: bool,
}

impl Allowance {
    /// Creates a full allowance with an even part of `rate`, for one of `nodes`.
    pub(super) fn new(rate: f64, keep: Duration, nodes: u32, now: Duration) -> Self {
        Self {
            rate,
            keep,
            nodes,
            bucket: Bucket::new(rate / f64::from(nodes), keep, now),
            share: None,
            until: now,
            units: 0.0,
            used: false,
        }
    }

    /// Takes over the number of nodes. The rate follows with the next request.
    pub(super) fn set_nodes(&mut self, nodes: u32) {
        if self.nodes == 1 {
            // Nobody kept an account of what a node consumed while it was alone.
            self.units = 0.0;
        }
        self.nodes = nodes;
    }

    /// Takes over changed settings, and ends an old share.
    pub(super) fn adopt(&mut self, rate: f64, keep: Duration, now: Duration) {
        (self.rate, self.keep) = (rate, keep);
        if now >= self.until {
            self.share = None;
        }
        let fraction = match self.share {
            Some(share) => share.fraction,
            None => 1.0 / f64::from(self.nodes),
        };
        self.bucket.set_rate(rate * fraction, keep, now);
    }

    /// Whether a request may be admitted. Also notes the request for the next report.
    pub(super) fn has_tokens(&mut self, now: Duration) -> bool {
        self.used = true;
        self.bucket.has_tokens(now)
    }

    /// Charges `units`, and notes them for the next report.
    pub(super) fn take(&mut self, units: f64, now: Duration) {
        self.used = true;
        self.units += units;
        self.bucket.take(units, now);
    }

    /// Whether a new allowance would be the same.
    pub(super) fn is_full(&self, now: Duration) -> bool {
        self.bucket.is_full(now)
    }

    /// Whether it is in use and could have a share, but has none.
    pub(super) fn lacks_share(&self) -> bool {
        self.nodes > 1 && self.used && self.share.is_none()
    }

    /// The report for the keeper of the account. `None` if there was no request.
    pub(super) fn report(&mut self, storage_id: u64, writes: bool) -> Option<ShareRequest> {
        if self.nodes == 1 || !std::mem::take(&mut self.used) {
            return None;
        }
        Some(ShareRequest {
            storage_id,
            writes,
            rate: self.rate,
            keep_seconds: u32::try_from(self.keep.as_secs()).unwrap_or(u32::MAX),
            units: std::mem::take(&mut self.units),
            balance: self.share.map(|share| share.balance),
        })
    }

    /// Takes a new share, which was asked for at `asked_at`.
    pub(super) fn accept(&mut self, share: Share, asked_at: Duration, now: Duration) {
        self.share = Some(share);
        self.until = asked_at + SHARE_LASTS;
        self.adopt(self.rate, self.keep, now);
        // The keeper does not know yet what was consumed since the report.
        self.bucket.set_tokens(share.fraction * share.balance - self.units, now);
    }
}
