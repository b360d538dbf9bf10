//! Gauges that follow from the state of the node: tables, groups, other nodes, indexes.
//!
//! `survey.rs` replaces the whole [`Survey`] every second. So no request pays for these gauges, and a series ends with
//! the table or the node that it describes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeGaugeValue, EncodeLabelSet};
use prometheus_client::metrics::MetricType;
use stator_admin_api::IndexLag;
use stator_catalog::CatalogState;
use stator_catalog::rows::TableStatusRow;
use stator_replication::{GroupId, NodeId};

/// A longer lag of a global index is a finding. A failover causes a shorter one.
const INDEX_LAG_MAX: Duration = Duration::from_secs(5);
/// The most tables whose lag a node reports.
const INDEX_LAGS_MAX: usize = 5;

/// The node's state at its last survey.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub(crate) catalog: Arc<CatalogState>,
    pub(crate) groups: GroupCounts,
    /// Replicas that have been behind in receiving or applying entries for several seconds. Covers
    /// this node's replicas and the followers of the groups that it leads.
    pub(crate) stalled: BTreeSet<(GroupId, NodeId)>,
    pub(crate) is_rolled_back: bool,
    /// The other nodes, by name.
    pub(crate) peers: BTreeMap<String, PeerLag>,
    /// The tables that have global indexes, by name.
    pub(crate) index_lags: BTreeMap<Arc<str>, Lag>,
    /// The backfilled fraction by table and index, in the partitions that this node leads.
    pub(crate) backfills: BTreeMap<(Arc<str>, String), f64>,
}

/// How many groups the cluster has, and how many this node leads or sees in trouble.
#[derive(Debug, Default)]
pub(crate) struct GroupCounts {
    /// All groups of the cluster.
    pub(crate) all: usize,
    pub(crate) led: usize,
    /// Counts only groups that this node leads.
    pub(crate) under_replicated: usize,
    /// Counts only groups that this node needs.
    pub(crate) leaderless: usize,
    /// The longest time that one of these has had no leader.
    pub(crate) leaderless_for: Duration,
}

/// Whether another node is silent, and how far its replicas lag.
#[derive(Debug, Default)]
pub(crate) struct PeerLag {
    pub(crate) is_silent: bool,
    /// In the groups that this node leads.
    pub(crate) lag: Lag,
}

/// A backlog of log entries or index changes.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Lag {
    pub(crate) count: u64,
    /// The age of the oldest one.
    pub(crate) age: Duration,
}

impl Lag {
    pub(crate) fn add(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        self.age = self.age.max(other.age);
    }
}

/// The newest survey. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Surveyed(Arc<Mutex<Option<Arc<Survey>>>>);

impl Surveyed {
    pub(crate) fn replace(&self, survey: Survey) {
        *self.0.lock() = Some(Arc::new(survey));
    }

    /// Returns the tables whose global indexes lag the most. An import or a backfill keeps a backlog on purpose, and is left out.
    pub(crate) fn long_index_lags(&self) -> Vec<IndexLag> {
        let Some(survey) = self.0.lock().clone() else { return Vec::new() };
        let is_loading = |name: &Arc<str>| {
            survey.catalog.tables.get(name).is_none_or(|it| it.row.status != TableStatusRow::Active)
                || survey.backfills.keys().any(|(table, _)| table == name)
        };
        let long = survey.index_lags.iter().filter(|(_, lag)| lag.age > INDEX_LAG_MAX);
        let mut lags =
            Vec::from_iter(long.filter(|(name, _)| !is_loading(name)).map(|(name, lag)| {
                IndexLag { table: name.to_string(), seconds: lag.age.as_secs(), entries: lag.count }
            }));
        lags.sort_by_key(|lag| std::cmp::Reverse(lag.seconds));
        lags.truncate(INDEX_LAGS_MAX);
        lags
    }

    pub(crate) fn stalled(&self) -> BTreeSet<(GroupId, NodeId)> {
        self.0.lock().as_ref().map(|survey| survey.stalled.clone()).unwrap_or_default()
    }
}

impl Collector for Surveyed {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        // A node that has not joined its cluster knows nothing, and zeros would say that all is well.
        let Some(survey) = self.0.lock().clone() else { return Ok(()) };
        survey.encode_groups(&mut encoder)?;
        survey.encode_peers(&mut encoder)?;
        survey.encode_capacity(&mut encoder)?;
        survey.encode_indexes(&mut encoder)
    }
}

impl Survey {
    fn encode_groups(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let GroupCounts { all, led, under_replicated, leaderless, leaderless_for } = self.groups;
        let counts = [
            ("tables", "Tables of the cluster (TableCount)", self.catalog.tables.len()),
            ("nodes", "Nodes of the cluster", self.peers.len() + 1),
            ("groups", "Replica groups of the cluster", all),
            ("led_groups", "Replica groups that this node leads", led),
            (
                "under_replicated_groups",
                "Replica groups that this node leads and that lack an up-to-date replica",
                under_replicated,
            ),
            (
                "leaderless_groups",
                "Replica groups of this node in which it hears no leader",
                leaderless,
            ),
        ];
        for (name, help, count) in counts {
            gauge(encoder, name, help, count)?;
        }
        let help =
            "1 if this node is out of service because a volume was rolled back, or may have been";
        gauge(encoder, "volume_rolled_back", help, i64::from(self.is_rolled_back))?;
        let help = "The longest time for which this node has heard no leader in one of its groups";
        gauge(encoder, "leaderless_seconds", help, leaderless_for.as_secs_f64())
    }

    fn encode_peers(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let peers = || self.peers.iter().map(|(name, peer)| ([("peer", name.as_str())], peer));
        gauges(
            encoder,
            "peer_silent",
            "1 if the other node did not answer the last call of this one",
            peers().map(|(labels, peer)| (labels, i64::from(peer.is_silent))),
        )?;
        gauges(
            encoder,
            "replica_lag_entries",
            "Log entries that the other node lacks in the groups that this one leads",
            peers().map(|(labels, peer)| (labels, peer.lag.count)),
        )?;
        gauges(
            encoder,
            "replica_lag_seconds",
            "Age of the oldest log entry that the other node lacks in the groups that this one leads",
            peers().map(|(labels, peer)| (labels, peer.lag.age.as_secs_f64())),
        )
    }

    fn encode_capacity(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let mut all = Vec::new();
        for table in self.catalog.tables.values() {
            let (name, own) = (table.row.name.as_str(), &table.row.billing);
            let limits = |provisioned: [u64; 2], most| limits(own.on_demand, provisioned, most);
            let most = [own.max_read_request_units, own.max_write_request_units];
            all.push((name, "", limits([own.read_units, own.write_units], most)));
            for index in table.row.global_secondary_indexes() {
                let (index, its) = (index.name.as_str(), &index.billing);
                let most = [its.max_read_request_units, its.max_write_request_units];
                all.push((name, index, limits([its.read_units, its.write_units], most)));
            }
        }
        for (at, (name, help)) in LIMITS.into_iter().enumerate() {
            let series = all.iter().filter_map(|(table, index, limits)| {
                Some(([("table", *table), ("index", *index)], limits.get(at).copied().flatten()?))
            });
            gauges(encoder, name, help, series)?;
        }
        Ok(())
    }

    fn encode_indexes(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let lags = || self.index_lags.iter().map(|(table, lag)| ([("table", &**table)], lag));
        gauges(
            encoder,
            "index_waiting_changes",
            "Changes on their way to the global indexes of a table, in the partitions that this node leads",
            lags().map(|(labels, lag)| (labels, lag.count)),
        )?;
        gauges(
            encoder,
            "index_lag_seconds",
            "Age of the oldest change on its way to the global indexes of a table",
            lags().map(|(labels, lag)| (labels, lag.age.as_secs_f64())),
        )?;
        gauges(
            encoder,
            "index_backfill_ratio",
            "Backfill progress of a new index in the partitions that this node leads (OnlineIndexPercentageProgress)",
            self.backfills.iter().map(|((table, index), part)| {
                ([("table", &**table), ("index", index.as_str())], *part)
            }),
        )
    }
}

/// Name and help of each value of [`limits`].
const LIMITS: [(&str, &str); 4] = [
    ("provisioned_read_capacity_units", "Provisioned read units (ProvisionedReadCapacityUnits)"),
    ("provisioned_write_capacity_units", "Provisioned write units (ProvisionedWriteCapacityUnits)"),
    (
        "on_demand_max_read_request_units",
        "Maximum read units per second (OnDemandMaxReadRequestUnits)",
    ),
    (
        "on_demand_max_write_request_units",
        "Maximum write units per second (OnDemandMaxWriteRequestUnits)",
    ),
];

/// Returns the limits that apply in a billing mode. Each pair is reads, then writes. A maximum of
/// -1 means unlimited.
fn limits(on_demand: bool, provisioned: [u64; 2], most: [Option<i64>; 2]) -> [Option<u64>; 4] {
    let [read, write] = provisioned.map(Some);
    let [most_read, most_write] = most.map(|most| u64::try_from(most?).ok());
    if on_demand { [None, None, most_read, most_write] } else { [read, write, None, None] }
}

fn gauge(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    value: impl EncodeGaugeValue,
) -> fmt::Result {
    encoder.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)
}

fn gauges(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    series: impl Iterator<Item = (impl EncodeLabelSet, impl EncodeGaugeValue)>,
) -> fmt::Result {
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (labels, value) in series {
        family.encode_family(&labels)?.encode_gauge(&value)?;
    }
    Ok(())
}
