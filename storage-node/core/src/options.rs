//! The intervals and limits of a node's background work.

use std::time::Duration;

use stator_model::limits::Quotas;

const HOUR: Duration = Duration::from_secs(3_600);

/// How often a node does its background work, and how long it keeps records of streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Upkeep {
    /// How long records of streams are kept.
    pub stream_retention: Duration,
    /// How long a shard of a stream stays open before a child continues it.
    pub stream_shard: Duration,
    /// Pause between two searches for expired items.
    pub expiry_scan: Duration,
    /// Pause between two measurements for auto scaling.
    pub auto_scaling: Duration,
    /// The longest pause between two updates of the sizes of all tables.
    pub table_sizes: Duration,
    /// After a node has been away for this long, other nodes get its replicas.
    pub rebuild_after: Duration,
    /// How often changes go to the backup store, for tables with recovery or a running backup.
    pub archive_every: Duration,
    /// The most bytes of changes that wait for the backup store in the groups that a node leads. Beyond it the largest are
    /// dropped. With `None` they all wait, and a full disk refuses writes.
    pub archive_waiting_bytes_max: Option<u64>,
    /// The limit of an item collection.
    pub item_collection_bytes: u64,
    /// The most items that the encryption of a table rewrites in one step. Writes that share a latch with one of them wait for it.
    pub sweep_step_items: usize,
    /// The delays and intervals of work on the backup store.
    pub store: StoreTiming,
    /// The delays and intervals of global tables.
    pub global: GlobalTiming,
    /// How often the node checks its data, and whether it repairs damage.
    pub scrub: ScrubOptions,
    /// When partitions split, move and merge.
    pub partitions: PartitionLimits,
    /// How partitions use the groups of the same nodes.
    pub spread: Spread,
    /// The limits of tables and of the account.
    pub quotas: Quotas,
    /// What expiry and retention do after the clock has jumped forward.
    pub after_clock_jump: AfterClockJump,
}

/// How partitions use the groups of the same nodes (ADR 0098).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Spread {
    /// They share one group, until it is too large or its leader is saturated.
    #[default]
    AsNeeded,
    /// They use all groups evenly, because `--groups` has asked for that many.
    Evenly,
}

/// What a node does after its clock has jumped forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AfterClockJump {
    /// Expiry and retention wait until the new time is trusted.
    Wait,
    /// The node logs a warning and uses the new time. This is for `dev`, where tests move clocks and laptops sleep.
    Warn,
}

impl Default for Upkeep {
    fn default() -> Self {
        Self {
            stream_retention: Duration::from_secs(24 * 60 * 60),
            stream_shard: Duration::from_secs(4 * 60 * 60),
            expiry_scan: Duration::from_secs(60),
            auto_scaling: Duration::from_secs(60),
            table_sizes: Duration::from_secs(6 * 60 * 60),
            rebuild_after: Duration::from_secs(15 * 60),
            archive_every: Duration::from_secs(10),
            archive_waiting_bytes_max: None,
            item_collection_bytes: 10 << 30,
            sweep_step_items: 128,
            store: StoreTiming::default(),
            global: GlobalTiming::default(),
            scrub: ScrubOptions::default(),
            partitions: PartitionLimits::default(),
            spread: Spread::AsNeeded,
            quotas: Quotas::DEFAULT,
            after_clock_jump: AfterClockJump::Wait,
        }
    }
}

/// The delays and intervals of a cluster's work on its backup store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreTiming {
    /// Between a note of deletion and the deletion.
    pub deletion_delay: Duration,
    /// Between two checks of an idle cluster for other writers. It is well below `deletion_delay`.
    pub look_every: Duration,
    /// Between two checks of all files.
    pub check_every: Duration,
    /// How long the cluster waits for its files to come back to a bucket that lacks them, before a new history begins.
    pub missing_bucket: Duration,
    /// How long the cluster waits for its files to come back to a directory, which may be a mount point that needs an administrator.
    pub missing_directory: Duration,
}

impl Default for StoreTiming {
    fn default() -> Self {
        Self {
            deletion_delay: 24 * HOUR,
            look_every: 6 * HOUR,
            check_every: 24 * HOUR,
            missing_bucket: HOUR / 12,
            missing_directory: HOUR,
        }
    }
}

impl StoreTiming {
    /// Returns how long the cluster waits for missing files, in a store that is a directory or a bucket.
    pub fn grace_period(self, is_directory: bool) -> Duration {
        if is_directory { self.missing_directory } else { self.missing_bucket }
    }
}

/// The delays and intervals of global tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GlobalTiming {
    /// Between two saves of a link's cursors.
    pub checkpoint_every: Duration,
    /// After a Region has delivered nothing for so long, the others compare their items.
    pub silence: Duration,
    /// How long a tombstone stays after all Regions have it. This covers clock skew and transactions that commit late.
    pub tombstone_retention: Duration,
    /// How long all tombstones stay after a Region has left, because it may return. It is the longest recovery window.
    pub removed_retention: Duration,
}

impl Default for GlobalTiming {
    fn default() -> Self {
        Self {
            checkpoint_every: Duration::from_secs(10),
            silence: Duration::from_secs(60),
            tombstone_retention: 24 * HOUR,
            removed_retention: 35 * 24 * HOUR,
        }
    }
}

/// How a node checks its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScrubOptions {
    /// From the beginning of one pass to that of the next. With zero, passes begin on request only.
    pub period: Duration,
    /// Whether a damaged node discards its data, and rebuilds its replicas from the others.
    pub repairs: bool,
}

impl Default for ScrubOptions {
    fn default() -> Self {
        Self { period: Duration::from_secs(7 * 24 * 60 * 60), repairs: true }
    }
}

/// When partitions split, move and merge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionLimits {
    /// A larger partition is split.
    pub size_bytes: u64,
    /// A partition with more writes a second, or three times as many reads, is split.
    pub writes: u64,
    /// Requests are counted over this time.
    pub window: Duration,
}

impl Default for PartitionLimits {
    /// DynamoDB's size. Its limit of 1,000 writes, which `--throttling full` enforces, has to be beyond the limit for a split.
    fn default() -> Self {
        Self { size_bytes: 10 << 30, writes: 800, window: Duration::from_secs(300) }
    }
}
