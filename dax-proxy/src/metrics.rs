//! The metrics of the proxy. Their help texts give the names that Amazon's DAX has for them.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock, Weak};

use http::StatusCode;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::{Registry, Unit};
use stator_admission::AdmissionMetrics;
use stator_dax_cache::store::Usage;
use stator_dax_cache::{ItemCache, QueryCache};
use stator_dax_cluster::Cluster;
use stator_dax_upstream::TableCounters;
use stator_dax_upstream::answer::Failure;
use stator_kit::metrics::RegistryExt as _;
use stator_model::Operation;
use tokio::time::Instant;

use crate::sidecar::FeedReader;

/// The role of a node in its cluster, found out when the metrics are read.
#[derive(Debug)]
pub(crate) struct ClusterCollector(pub(crate) Weak<Cluster>);

impl Collector for ClusterCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let Some(cluster) = self.0.upgrade() else {
            return Ok(());
        };
        let gauges = [
            (
                "cluster_primary",
                "1 on the primary of the cache cluster",
                i64::from(cluster.is_primary()),
            ),
            (
                "cluster_serves_hits",
                "1 while the node may serve hits: as the primary, or under its lease",
                i64::from(cluster.may_hit(Instant::now())),
            ),
            (
                "cluster_warming",
                "1 while this replica copies the primary's entries",
                i64::from(cluster.is_warming()),
            ),
            (
                "cluster_differing_peers",
                "Peers whose flags differ from this node's; /readyz names a difference",
                i64::try_from(cluster.differences().len()).unwrap_or(i64::MAX),
            ),
            (
                "cluster_replicas",
                "Replicas in session with this node, if it is the primary",
                i64::try_from(cluster.sessions.count()).unwrap_or(i64::MAX),
            ),
        ];
        for (name, help, value) in gauges {
            encode_gauge(&mut encoder, name, help, None, value)?;
        }
        Ok(())
    }
}

/// Whether a sidecar may serve hits, found out when the metrics are read.
#[derive(Clone)]
pub(crate) struct SidecarCollector(pub(crate) Arc<FeedReader>);

impl std::fmt::Debug for SidecarCollector {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("SidecarCollector").finish_non_exhaustive()
    }
}

impl Collector for SidecarCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        encode_gauge(
            &mut encoder,
            "sidecar_serves_hits",
            "1 while the sidecar may serve hits: for a second after it has heard from its cluster",
            None,
            i64::from(self.0.may_hit(Instant::now())),
        )?;
        encode_gauge(
            &mut encoder,
            "sidecar_paused_tables",
            "Tables of which this sidecar serves no hits, because its cluster has paused them",
            None,
            i64::try_from(self.0.paused_tables()).unwrap_or(i64::MAX),
        )
    }
}

fn encode_gauge(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    unit: Option<&Unit>,
    value: i64,
) -> Result<(), std::fmt::Error> {
    let gauge = ConstGauge::new(value);
    let metric = encoder.encode_descriptor(name, help, unit, gauge.metric_type())?;
    gauge.encode(metric)
}

/// Its values are the operations of the API.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OperationLabel {
    operation: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CauseLabel {
    cause: &'static str,
}

/// Tables with series of their own. All later ones share the label `*`, which is not a valid table name.
const LABELLED_TABLES_MAX: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct TableLabels {
    table: String,
    /// `item` or `query`.
    cache: &'static str,
}

#[derive(Debug, Default)]
pub(crate) struct Metrics {
    requests: Family<OperationLabel, Counter>,
    /// One series of `requests`, so that the cheapest hit need not look it up.
    get_item_requests: OnceLock<Counter>,
    table_hits: Family<TableLabels, Counter>,
    table_misses: Family<TableLabels, Counter>,
    table_units_saved: Family<TableLabels, Counter<f64, AtomicU64>>,
    labelled_tables: Mutex<BTreeSet<String>>,
    pub(crate) admission: AdmissionMetrics,
    pub(crate) lease_table_denied: Gauge,
    pub(crate) errors: Counter,
    pub(crate) faults: Counter,
    pub(crate) throttled: Counter,
    pub(crate) native_connections: Counter,
    pub(crate) item_hits: Counter,
    pub(crate) item_misses: Counter,
    pub(crate) fills: Counter,
    pub(crate) changes_seen: Counter,
    pub(crate) changes_dropped: Counter,
    pub(crate) streams_lost: Counter,
    paused_tables: Family<CauseLabel, Gauge>,
    pub(crate) feed_requests: Counter,
    pub(crate) told_changes: Counter,
    pub(crate) passed_signed: Counter,
    query_hits: Counter,
    query_misses: Counter,
    scan_hits: Counter,
    scan_misses: Counter,
}

impl Metrics {
    /// Creates the metrics, and adds them to `registry`.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        Self {
            requests: registry.create(
                "requests",
                "Requests by operation (DAX: TotalRequestCount and the counts by operation)",
            ),
            table_hits: registry.create("table_hits", "Lookups that a cache answered, by table"),
            table_misses: registry
                .create("table_misses", "Lookups that a cache could not answer, by table"),
            table_units_saved: registry.create(
                "table_saved_read_units",
                "Read units that the hits would have consumed at the upstream, by table; a page \
                counts by the size of its JSON",
            ),
            lease_table_denied: registry.create(
                "lease_table_denied",
                "1 while the upstream denies this node access to the table of --lease-table",
            ),
            admission: AdmissionMetrics::register(registry),
            errors: registry.create("errors", "Answers with a 4xx status (DAX: ErrorRequestCount)"),
            faults: registry.create("faults", "Answers with a 5xx status (DAX: FaultRequestCount)"),
            throttled: registry.create(
                "throttled",
                "Requests refused because too many were waiting for the upstream (DAX: \
                ThrottledRequestCount)",
            ),
            native_connections: registry
                .create("native_connections", "Native protocol connections opened"),
            item_hits: registry.create(
                "item_cache_hits",
                "Keys answered from the item cache (DAX: ItemCacheHits)",
            ),
            item_misses: registry.create(
                "item_cache_misses",
                "Keys that the item cache did not hold (DAX: ItemCacheMisses)",
            ),
            fills: registry
                .create("item_cache_fills", "Requests to the upstream that fill the item cache"),
            changes_seen: registry
                .create("coherence_changes", "Changes of items that the coherent mode has read"),
            changes_dropped: registry.create(
                "coherence_drops",
                "Items that the coherent mode invalidated because another writer changed them",
            ),
            streams_lost: registry.create(
                "coherence_streams_lost",
                "Failed reads of the change feed or of a stream",
            ),
            paused_tables: registry.create(
                "coherence_paused_tables",
                "Tables that have had no hits for five seconds because their changes are not known, by cause",
            ),
            feed_requests: registry
                .create("followed", "Polls for changes from sidecars that this node answered"),
            told_changes: registry.create(
                "sidecar_changes",
                "Invalidations that this sidecar applied; it applies each change several times",
            ),
            passed_signed: registry.create(
                "sidecar_passed",
                "Requests that this sidecar forwarded with the caller's signature",
            ),
            query_hits: registry.create(
                "query_cache_hits",
                "Queries answered from the query cache (DAX: QueryCacheHits)",
            ),
            query_misses: registry.create(
                "query_cache_misses",
                "Queries that the query cache did not hold (DAX: QueryCacheMisses)",
            ),
            scan_hits: registry.create(
                "scan_cache_hits",
                "Scans answered from the query cache (DAX: ScanCacheHits)",
            ),
            scan_misses: registry.create(
                "scan_cache_misses",
                "Scans that the query cache did not hold (DAX: ScanCacheMisses)",
            ),
            get_item_requests: OnceLock::new(),
            labelled_tables: Mutex::default(),
        }
    }

    /// Returns the counters of a table, so that a hit need not look them up.
    pub(crate) fn of_table(&self, name: &str) -> TableCounters {
        let mut labelled = self.labelled_tables.lock();
        // Labels are not escaped, and another endpoint may allow more characters than DynamoDB.
        let is_plain =
            name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte));
        if is_plain && labelled.len() < LABELLED_TABLES_MAX {
            labelled.insert(name.to_owned());
        }
        let table = if labelled.contains(name) { name } else { "*" };
        let labels = |cache| TableLabels { table: table.to_owned(), cache };
        let counter = |family: &Family<TableLabels, Counter>, cache| {
            family.get_or_create(&labels(cache)).clone()
        };
        let saved = |cache| self.table_units_saved.get_or_create(&labels(cache)).clone();
        TableCounters {
            item_hits: counter(&self.table_hits, "item"),
            item_misses: counter(&self.table_misses, "item"),
            page_hits: counter(&self.table_hits, "query"),
            page_misses: counter(&self.table_misses, "query"),
            item_units_saved: saved("item"),
            page_units_saved: saved("query"),
        }
    }

    pub(crate) fn set_paused_tables(&self, cause: &'static str, count: usize) {
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        self.paused_tables.get_or_create(&CauseLabel { cause }).set(count);
    }

    pub(crate) fn count_request(&self, operation: Operation) {
        let counter =
            || self.requests.get_or_create(&OperationLabel { operation: operation.as_str() });
        match operation {
            Operation::GetItem => self.get_item_requests.get_or_init(|| counter().clone()).inc(),
            _ => counter().inc(),
        };
    }

    pub(crate) fn count_outcome(&self, status: StatusCode) {
        if status.is_client_error() {
            self.errors.inc();
        } else if status.is_server_error() {
            self.faults.inc();
        }
    }

    pub(crate) fn page_hit(&self, operation: Operation) {
        match operation {
            Operation::Scan => self.scan_hits.inc(),
            _ => self.query_hits.inc(),
        };
    }

    pub(crate) fn page_miss(&self, operation: Operation) {
        match operation {
            Operation::Scan => self.scan_misses.inc(),
            _ => self.query_misses.inc(),
        };
    }
}

/// The size of the caches, found out when the metrics are read.
#[derive(Clone)]
pub(crate) struct UsageCollector {
    pub(crate) items: Arc<ItemCache<Failure>>,
    pub(crate) queries: Option<Arc<QueryCache<Failure>>>,
    pub(crate) capacity_bytes: u64,
}

impl std::fmt::Debug for UsageCollector {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("UsageCollector").finish_non_exhaustive()
    }
}

impl Collector for UsageCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let items = self.items.usage();
        let queries = self.queries.as_ref().map_or_else(Usage::default, |queries| queries.usage());
        for (name, help, unit, value) in [
            ("item_cache_entries", "Entries of the item cache", None, items.entries),
            ("query_cache_entries", "Entries of the query cache", None, queries.entries),
            (
                "item_cache_size",
                "Bytes held by the item cache, overhead included",
                Some(Unit::Bytes),
                items.bytes,
            ),
            (
                "query_cache_size",
                "Bytes held by the query cache, overhead included",
                Some(Unit::Bytes),
                queries.bytes,
            ),
            (
                "cache_capacity",
                "Bytes that both caches may hold (DAX: with the sizes, \
                CacheMemoryUtilization)",
                Some(Unit::Bytes),
                self.capacity_bytes,
            ),
            (
                "keys_in_flight",
                "Keys with a fill or a write in flight",
                None,
                u64::try_from(self.items.in_flight()).unwrap_or(u64::MAX),
            ),
        ] {
            let value = i64::try_from(value).unwrap_or(i64::MAX);
            encode_gauge(&mut encoder, name, help, unit.as_ref(), value)?;
        }
        let evicted = ConstCounter::new(items.evicted_bytes.saturating_add(queries.evicted_bytes));
        let metric = encoder.encode_descriptor(
            "evicted",
            "Bytes evicted to free memory (DAX: EvictedSize)",
            Some(&Unit::Bytes),
            <ConstCounter<u64> as EncodeMetric>::metric_type(&evicted),
        )?;
        evicted.encode(metric)
    }
}
