//! Counting what one table or index consumes on this node.

use std::collections::BTreeMap;
use std::time::Duration;

use stator_model::error::{ThroughputLimit, Usage};
use stator_model::limits::{
    ON_DEMAND_READ_UNITS_INITIAL, ON_DEMAND_WRITE_UNITS_INITIAL, PARTITION_READ_UNITS_MAX,
    PARTITION_WRITE_UNITS_MAX,
};

use super::Throttling;
use super::account::{Share, ShareRequest};
use super::allowance::Allowance;
use super::bucket::Bucket;

/// How long unused provisioned capacity is kept.
const BURST: Duration = Duration::from_secs(300);
/// Ceilings are per second, so no unused capacity is kept longer.
const SECOND: Duration = Duration::from_secs(1);

/// What a table or index may consume, units a second.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Limits {
    /// Whether the table is on-demand and not provisioned.
    pub on_demand: bool,
    /// Read units: provisioned, or `MaxReadRequestUnits` if there is one.
    pub read: Option<f64>,
    /// Write units: provisioned, or `MaxWriteRequestUnits` if there is one.
    pub write: Option<f64>,
    /// Read units that an on-demand table serves from the beginning, if more than usual: `WarmThroughput`, or its provisioned
    /// units from before.
    pub warm_read: f64,
    /// Write units that an on-demand table serves from the beginning, if more than usual: `WarmThroughput`, or its provisioned
    /// units from before.
    pub warm_write: f64,
}

impl Limits {
    /// Returns the units a second that the settings allow. `None` if they set no limit.
    pub(super) fn configured(&self, usage: Usage) -> Option<f64> {
        match usage {
            Usage::Read => self.read,
            Usage::Write => self.write,
        }
    }

    /// The first limit of an on-demand table.
    fn initial(&self, usage: Usage) -> f64 {
        let (usual, warm) = match usage {
            Usage::Read => (ON_DEMAND_READ_UNITS_INITIAL, self.warm_read),
            Usage::Write => (ON_DEMAND_WRITE_UNITS_INITIAL, self.warm_write),
        };
        f64::from(u32::try_from(usual).unwrap_or(u32::MAX)).max(warm)
    }
}

/// The buckets of one table or index on this node, for reads and for writes.
#[derive(Debug)]
pub(super) struct Meter {
    /// The group whose leader keeps the accounts.
    pub(super) group: u32,
    read: Side,
    write: Side,
}

impl Meter {
    /// Creates a meter with nothing consumed, for one node in a cluster of `nodes`.
    pub(super) fn new(nodes: u32, now: Duration) -> Self {
        Self { group: 0, read: Side::new(nodes, now), write: Side::new(nodes, now) }
    }

    pub(super) fn set_nodes(&mut self, nodes: u32) {
        for side in [&mut self.read, &mut self.write] {
            side.nodes = nodes;
            if let Some(configured) = &mut side.configured {
                configured.set_nodes(nodes);
            }
        }
    }

    /// Checks that there is capacity for another request. The error names the first limit that is exhausted.
    pub(super) fn admit(
        &mut self,
        mode: Throttling,
        limits: &Limits,
        usage: Usage,
        partition: u64,
        now: Duration,
    ) -> Result<(), ThroughputLimit> {
        let side = self.side(usage);
        side.adopt(limits, usage, now);
        if let Some(configured) = &mut side.configured
            && !configured.has_tokens(now)
        {
            return Err(match limits.on_demand {
                true => ThroughputLimit::MaxOnDemandThroughput,
                false => ThroughputLimit::ProvisionedThroughput,
            });
        }
        if mode != Throttling::Full {
            return Ok(());
        }
        if !side.partition(usage, partition, now).has_tokens(now) {
            return Err(ThroughputLimit::KeyRangeThroughput);
        }
        if limits.on_demand && !side.rising.admits(limits.initial(usage), now) {
            return Err(ThroughputLimit::AccountLimit);
        }
        Ok(())
    }

    /// Charges `units` against every limit that `mode` enforces.
    pub(super) fn charge(
        &mut self,
        mode: Throttling,
        limits: &Limits,
        usage: Usage,
        partition: u64,
        units: f64,
        now: Duration,
    ) {
        let side = self.side(usage);
        side.adopt(limits, usage, now);
        if let Some(configured) = &mut side.configured {
            configured.take(units, now);
        }
        if mode == Throttling::Full {
            side.partition(usage, partition, now).take(units, now);
            side.rising.take(units, now);
        }
    }

    /// Whether a new meter would give the same answers.
    pub(super) fn is_idle(&self, now: Duration) -> bool {
        [&self.read, &self.write].into_iter().all(|side| side.is_idle(now))
    }

    /// Whether the usage could have a share of its account, but has none.
    pub(super) fn lacks_share(&mut self, usage: Usage) -> bool {
        let configured = &self.side(usage).configured;
        configured.as_ref().is_some_and(Allowance::lacks_share)
    }

    /// The reports for the keeper of the accounts.
    pub(super) fn report(&mut self, storage_id: u64) -> impl Iterator<Item = ShareRequest> {
        let read = self.read.configured.as_mut();
        let write = self.write.configured.as_mut();
        let reads = read.and_then(|allowance| allowance.report(storage_id, false));
        let writes = write.and_then(|allowance| allowance.report(storage_id, true));
        reads.into_iter().chain(writes)
    }

    /// Takes a new share, which was asked for at `asked_at`.
    pub(super) fn accept(&mut self, usage: Usage, share: Share, asked_at: Duration, now: Duration) {
        if let Some(allowance) = &mut self.side(usage).configured {
            allowance.accept(share, asked_at, now);
        }
    }

    fn side(&mut self, usage: Usage) -> &mut Side {
        match usage {
            Usage::Read => &mut self.read,
            Usage::Write => &mut self.write,
        }
    }
}

/// The reads or the writes of a meter.
#[derive(Debug)]
struct Side {
    nodes: u32,
    /// `None` if the table's settings have no limit.
    configured: Option<Allowance>,
    partitions: BTreeMap<u64, Bucket>,
    rising: Rising,
}

impl Side {
    fn new(nodes: u32, now: Duration) -> Self {
        Self { nodes, configured: None, partitions: BTreeMap::new(), rising: Rising::new(now) }
    }

    /// Takes over the table's settings, which may have changed.
    fn adopt(&mut self, limits: &Limits, usage: Usage, now: Duration) {
        let keep = if limits.on_demand { SECOND } else { BURST };
        match (limits.configured(usage), &mut self.configured) {
            (None, configured) => *configured = None,
            (Some(rate), Some(allowance)) => allowance.adopt(rate, keep, now),
            (Some(rate), configured @ None) => {
                *configured = Some(Allowance::new(rate, keep, self.nodes, now));
            }
        }
    }

    /// Returns the bucket of DynamoDB's ceiling for one partition, and creates it if needed.
    fn partition(&mut self, usage: Usage, partition: u64, now: Duration) -> &mut Bucket {
        let rate = match usage {
            Usage::Read => PARTITION_READ_UNITS_MAX,
            Usage::Write => PARTITION_WRITE_UNITS_MAX,
        };
        self.partitions
            .entry(partition)
            .or_insert_with(|| Bucket::new(f64::from(rate), SECOND, now))
    }

    fn is_idle(&self, now: Duration) -> bool {
        self.configured.as_ref().is_none_or(|b| b.is_full(now)) && self.rising.is_idle(now)
    }
}

/// The present limit of an on-demand table: twice the units of its highest second.
#[derive(Debug)]
struct Rising {
    /// Units of the highest second before this one.
    peak: f64,
    /// When this second began.
    second: Duration,
    /// Units of this second.
    units: f64,
}

impl Rising {
    fn new(now: Duration) -> Self {
        Self { peak: 0.0, second: now, units: 0.0 }
    }

    /// Whether this second's units are below the limit, which is at least `initial`.
    fn admits(&mut self, initial: f64, now: Duration) -> bool {
        self.turn(now);
        self.units < initial.max(2.0 * self.peak)
    }

    fn take(&mut self, units: f64, now: Duration) {
        self.turn(now);
        self.units += units;
    }

    /// Begins a new second if the present one is over, and updates the peak.
    fn turn(&mut self, now: Duration) {
        if now.saturating_sub(self.second) >= SECOND {
            self.peak = self.peak.max(self.units);
            self.units = 0.0;
            self.second = now;
        }
    }

    fn is_idle(&self, now: Duration) -> bool {
        now.saturating_sub(self.second) >= BURST
    }
}
