//! The flags of a node's background work and limits.

use std::time::Duration;

use clap::Args;
use stator_core::options::{PartitionLimits, ScrubOptions, Upkeep};

use super::QuotaArgs;

/// The most bytes that wait with `--archive-drop-changes`. At one megabyte of changes a second, they last for an hour.
const ARCHIVE_WAITING_BYTES: u64 = 4 << 30;

/// Times of a node's background work.
#[derive(Debug, Clone, Copy, Args)]
pub struct UpkeepArgs {
    /// Seconds between two scans for expired items (TTL).
    #[arg(long, env = "STATOR_TTL_SCAN_SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub ttl_scan_seconds: u64,
    /// Seconds between two measurements for auto scaling. Capacity rises after two high ones, and falls after 15 low ones.
    #[arg(long, env = "STATOR_AUTO_SCALING_SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    pub auto_scaling_seconds: u64,
    /// Seconds for which a stream keeps its records.
    #[arg(long, env = "STATOR_STREAM_RETENTION_SECONDS", default_value_t = 86_400, value_parser = clap::value_parser!(u64).range(1..=604_800))]
    pub stream_retention_seconds: u64,
    /// Seconds for which a shard of a stream stays open before a child shard continues it.
    #[arg(long, env = "STATOR_STREAM_SHARD_SECONDS", default_value_t = 14_400, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub stream_shard_seconds: u64,
    /// The most seconds between two updates of ItemCount and TableSizeBytes. From format level 4 on, they follow within seconds anyway.
    #[arg(long, env = "STATOR_TABLE_SIZE_SECONDS", default_value_t = 21_600, value_parser = clap::value_parser!(u64).range(1..=604_800))]
    pub table_size_seconds: u64,
    /// Seconds for which a node may be unreachable before its replicas are rebuilt on nodes with enough disk space. Use the same on all nodes.
    #[arg(long, env = "STATOR_REBUILD_AFTER_SECONDS", default_value_t = 900, value_parser = clap::value_parser!(u64).range(10..=31_536_000))]
    pub rebuild_after_seconds: u64,
    /// Seconds between two uploads of a table's changes, for point-in-time recovery. If the cluster is lost, about this many
    /// seconds of writes are lost. Each upload costs requests to the store.
    #[arg(long, env = "STATOR_ARCHIVE_SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    pub archive_seconds: u64,
    /// Drop changes when too many wait for the backup store, which leaves a gap in recovery windows. Without this they wait until the disk
    /// is full, and writes are refused. Use the same on all nodes.
    #[arg(long, env = "STATOR_ARCHIVE_DROP_CHANGES")]
    pub archive_drop_changes: bool,
    /// Bytes of items above which a partition is split. Use the same on all nodes.
    #[arg(long, env = "STATOR_PARTITION_SIZE_BYTES", default_value_t = PartitionLimits::default().size_bytes, value_parser = clap::value_parser!(u64).range(65_536..=1 << 50))]
    pub partition_size_bytes: u64,
    /// Writes a second above which a partition is split. Three reads count as one write. Use the same on all nodes.
    #[arg(long, env = "STATOR_PARTITION_WRITES", default_value_t = PartitionLimits::default().writes, value_parser = clap::value_parser!(u64).range(1..=1_000_000_000))]
    pub partition_writes: u64,
    /// Seconds over which the requests of a partition are counted. Partitions merge 288 such windows after a split at the earliest.
    #[arg(long, env = "STATOR_PARTITION_WINDOW_SECONDS", default_value_t = PartitionLimits::default().window.as_secs(), value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub partition_window_seconds: u64,
    /// Bytes that an item collection may have with `--throttling full`. SizeEstimateRangeGB counts in tenths of it. Lower it to
    /// test an application. Use the same on all nodes.
    #[arg(long, env = "STATOR_ITEM_COLLECTION_BYTES", default_value_t = Upkeep::default().item_collection_bytes, value_parser = clap::value_parser!(u64).range(1_000..=1 << 50))]
    pub item_collection_bytes: u64,
    /// Seconds within which the node reads all its data once, to find damage. With 0 it does so on request only.
    #[arg(long, env = "STATOR_SCRUB_SECONDS", default_value_t = 604_800, value_parser = clap::value_parser!(u64).range(0..=31_536_000))]
    pub scrub_seconds: u64,
    /// Whether a node with damaged data discards it and rebuilds its replicas from the other nodes, once these have verified theirs.
    #[arg(long, env = "STATOR_SCRUB_REPAIR", default_value_t = true, action = clap::ArgAction::Set)]
    pub scrub_repair: bool,
    /// Flags for the limits of tables and of the account.
    #[command(flatten)]
    pub quotas: QuotaArgs,
}

impl UpkeepArgs {
    /// Returns the intervals and limits that the flags set, with defaults for those that have no flag.
    #[must_use]
    pub fn upkeep(self) -> Upkeep {
        Upkeep {
            stream_retention: Duration::from_secs(self.stream_retention_seconds),
            stream_shard: Duration::from_secs(self.stream_shard_seconds),
            expiry_scan: Duration::from_secs(self.ttl_scan_seconds),
            auto_scaling: Duration::from_secs(self.auto_scaling_seconds),
            table_sizes: Duration::from_secs(self.table_size_seconds),
            rebuild_after: Duration::from_secs(self.rebuild_after_seconds),
            archive_every: Duration::from_secs(self.archive_seconds),
            archive_waiting_bytes_max: self.archive_drop_changes.then_some(ARCHIVE_WAITING_BYTES),
            item_collection_bytes: self.item_collection_bytes,
            quotas: self.quotas.into(),
            scrub: ScrubOptions {
                period: Duration::from_secs(self.scrub_seconds),
                repairs: self.scrub_repair,
            },
            partitions: PartitionLimits {
                size_bytes: self.partition_size_bytes,
                writes: self.partition_writes,
                window: Duration::from_secs(self.partition_window_seconds),
            },
            ..Upkeep::default()
        }
    }
}
