//! Throttling: decides whether a table, an index or a partition has capacity for a request.
//!
//! Pure: time comes in as a parameter. A request is admitted while its buckets are not empty, and afterwards charged for what it
//! really consumed. So one request (a page of Query or Scan, or a large item) can bring a bucket below zero. A throttled
//! request consumes nothing. Unused capacity is kept for 300 seconds.
//!
//! The leader of a partition counts its writes, and the node that a client asked counts the read. The nodes share the throughput
//! of a table (`account.rs`), and each admits requests by itself. A node without a share wakes the task that waits in
//! [`Throttle::share_wanted`]. DynamoDB's own ceilings are counted on each node alone. A bucket that was idle for 300 seconds is
//! full, so it can be dropped.
//!
//! Source: developer guide, "Burst and adaptive capacity", "On-demand capacity mode".

mod account;
mod allowance;
mod bucket;
mod meter;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stator_kit::task::boxed;
use stator_model::error::{ApiError, Throttled, Usage};
use stator_model::table::index_arn;
use tokio::sync::Notify;

use self::account::Account;
pub use self::account::{Share, ShareRequest};
pub use self::meter::Limits;
use self::meter::Meter;

/// With more meters or accounts than this, idle ones are dropped. It is enough for all tables of an account with one index each.
const METERS_MAX: usize = 5_000;

/// Which limits of throughput are enforced.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Throttling {
    /// Nothing.
    Off,
    /// The settings of tables: provisioned units and `OnDemandThroughput`.
    #[default]
    Configured,
    /// Also DynamoDB's own ceilings: 3,000 read and 1,000 write units a second for one partition, the present limit of an
    /// on-demand table, and 10 GB for an item collection.
    Full,
}

/// A table or index that a request consumes capacity of.
#[derive(Debug, Clone, Copy)]
pub struct Consumer<'a> {
    /// Identifies it.
    pub storage_id: u64,
    /// The ARN of the table, also for an index. Throttling errors name it.
    pub table_arn: &'a str,
    /// `None` for the table itself.
    pub index_name: Option<&'a str>,
    /// What the table or index may consume.
    pub limits: Limits,
    /// The group whose leader keeps its accounts.
    pub group: u32,
}

/// The capacity of all tables and indexes that one node serves.
#[derive(Debug)]
pub struct Throttle {
    mode: Throttling,
    nodes: AtomicU32,
    meters: Mutex<BTreeMap<u64, Meter>>,
    share_wanted: Notify,
    /// The accounts that this node keeps for all nodes, by storage id and whether they are for writes.
    accounts: Mutex<BTreeMap<(u64, bool), Account>>,
}

impl Throttle {
    /// Creates the throttle of one node in a cluster of `nodes`.
    pub fn new(mode: Throttling, nodes: u32) -> Self {
        Self {
            mode,
            nodes: AtomicU32::new(nodes.max(1)),
            meters: Mutex::default(),
            share_wanted: Notify::new(),
            accounts: Mutex::default(),
        }
    }

    /// Whether the consumer has capacity for another request on `partition`. `now` comes from any clock that never runs
    /// backwards.
    ///
    /// # Errors
    /// ProvisionedThroughputExceededException or ThrottlingException with its reason.
    pub fn admit(
        &self,
        consumer: &Consumer<'_>,
        usage: Usage,
        partition: u64,
        now: Duration,
    ) -> Result<(), ApiError> {
        if !self.counts(consumer, usage) {
            return Ok(());
        }
        let mut meters = self.meters.lock();
        let meter = self.meter_of(&mut meters, consumer, now);
        let admitted = meter.admit(self.mode, &consumer.limits, usage, partition, now);
        if meter.lacks_share(usage) {
            self.share_wanted.notify_one();
        }
        drop(meters);
        admitted.map_err(|limit| {
            let of_index = consumer.index_name.map(|name| index_arn(consumer.table_arn, name));
            ApiError::from(Throttled {
                resource: of_index.as_deref().unwrap_or(consumer.table_arn),
                is_index: of_index.is_some(),
                on_demand: consumer.limits.on_demand,
                usage,
                limit,
            })
        })
    }

    /// Charges a request.
    pub fn charge(
        &self,
        consumer: &Consumer<'_>,
        usage: Usage,
        partition: u64,
        units: f64,
        now: Duration,
    ) {
        if units <= 0.0 || !self.counts(consumer, usage) {
            return;
        }
        let mut meters = self.meters.lock();
        self.meter_of(&mut meters, consumer, now).charge(
            self.mode,
            &consumer.limits,
            usage,
            partition,
            units,
            now,
        );
    }

    /// Takes over the number of nodes that draw on the same accounts.
    pub fn set_nodes(&self, nodes: u32) {
        let nodes = nodes.max(1);
        let mut meters = self.meters.lock();
        if self.nodes.swap(nodes, Ordering::Relaxed) != nodes {
            meters.values_mut().for_each(|meter| meter.set_nodes(nodes));
        }
    }

    /// Whether anything is limited.
    pub fn is_on(&self) -> bool {
        self.mode != Throttling::Off
    }

    /// Waits until a request consumes capacity of which this node has no share.
    #[boxed]
    pub async fn share_wanted(&self) {
        self.share_wanted.notified().await;
    }

    /// The consumption since the last call, by the group whose leader keeps the accounts. A report that gets lost is not
    /// repeated.
    pub fn report(&self) -> BTreeMap<u32, Vec<ShareRequest>> {
        let mut reports = BTreeMap::<u32, Vec<ShareRequest>>::new();
        for (storage_id, meter) in &mut *self.meters.lock() {
            let group = meter.group;
            for request in meter.report(*storage_id) {
                reports.entry(group).or_default().push(request);
            }
        }
        reports
    }

    /// Takes new shares, one for each request. They were asked for at `asked_at`.
    pub fn accept(
        &self,
        requests: &[ShareRequest],
        shares: &[Share],
        asked_at: Duration,
        now: Duration,
    ) {
        let mut meters = self.meters.lock();
        for (request, share) in requests.iter().zip(shares) {
            if let Some(meter) = meters.get_mut(&request.storage_id) {
                let usage = if request.writes { Usage::Write } else { Usage::Read };
                meter.accept(usage, *share, asked_at, now);
            }
        }
    }

    /// Books what `node` consumed, and deals it a share for each request. This node keeps the accounts.
    pub fn share(&self, node: u64, requests: &[ShareRequest], now: Duration) -> Vec<Share> {
        let mut accounts = self.accounts.lock();
        if accounts.len() >= METERS_MAX {
            accounts.retain(|_, account| !account.is_idle(now));
        }
        let dealt = requests.iter().map(|request| {
            accounts
                .entry((request.storage_id, request.writes))
                .or_insert_with(|| Account::new(request, now))
                .share(node, request, now)
        });
        dealt.collect()
    }

    /// Whether anything limits the consumer. If not, the request needs no lock and no clock.
    #[must_use]
    pub fn counts(&self, consumer: &Consumer<'_>, usage: Usage) -> bool {
        match self.mode {
            Throttling::Off => false,
            Throttling::Configured => consumer.limits.configured(usage).is_some(),
            Throttling::Full => true,
        }
    }

    /// Returns the consumer's meter, and creates it if needed. Drops idle meters first if there are too many.
    fn meter_of<'m>(
        &self,
        meters: &'m mut BTreeMap<u64, Meter>,
        consumer: &Consumer<'_>,
        now: Duration,
    ) -> &'m mut Meter {
        if meters.len() >= METERS_MAX && !meters.contains_key(&consumer.storage_id) {
            meters.retain(|_, meter| !meter.is_idle(now));
        }
        let nodes = self.nodes.load(Ordering::Relaxed);
        let meter = meters.entry(consumer.storage_id).or_insert_with(|| Meter::new(nodes, now));
        meter.group = consumer.group;
        meter
    }
}

#[cfg(test)]
mod tests;
