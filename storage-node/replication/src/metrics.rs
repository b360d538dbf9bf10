//! What replication counts.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

/// The metrics of one node's replication. Clones share their values.
#[derive(Clone, Debug)]
pub struct ReplicationMetrics {
    pub(crate) log: LogMetrics,
    /// Entries written to the engine, on leaders and followers, of all groups together.
    pub(crate) applied_entries: Counter,
    /// The commands in these entries.
    pub(crate) applied_commands: Counter,
    /// Commands that took no effect: logged in another term than they were evaluated in, or repeated.
    pub(crate) skipped_entries: Counter,
    /// From the proposal to its outcome.
    pub(crate) proposal_seconds: Histogram,
    /// Strongly consistent reads, and other answers that write nothing, which a leader gave without asking anybody.
    pub(crate) reads_by_lease: Counter,
    /// Strongly consistent reads, and other answers that write nothing, for which a leader or follower asked a majority.
    pub(crate) reads_by_round: Counter,
    /// Times that a group on this node saw a new leader.
    pub(crate) leader_changes: Counter,
    /// Successful persists of the engine.
    pub(crate) engine_persists: Counter,
    /// Bytes of the engine's journals.
    pub(crate) engine_journal_bytes: Gauge,
    /// Snapshots sent to followers that lagged behind the log.
    pub(crate) snapshots_sent: Counter,
    /// Snapshots installed on this node.
    pub(crate) snapshots_installed: Counter,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct LogMetrics {
    pub(crate) fsyncs: Counter,
    pub(crate) appends: Counter,
    pub(crate) size_bytes: Gauge,
}

impl Default for ReplicationMetrics {
    fn default() -> Self {
        Self {
            log: LogMetrics::default(),
            applied_entries: Counter::default(),
            applied_commands: Counter::default(),
            skipped_entries: Counter::default(),
            // 0.1 ms to 3.3 s in doublings: an fsync on a fast disk to an election.
            proposal_seconds: Histogram::new(exponential_buckets(0.0001, 2.0, 16)),
            reads_by_lease: Counter::default(),
            reads_by_round: Counter::default(),
            leader_changes: Counter::default(),
            engine_persists: Counter::default(),
            engine_journal_bytes: Gauge::default(),
            snapshots_sent: Counter::default(),
            snapshots_installed: Counter::default(),
        }
    }
}

impl ReplicationMetrics {
    /// Registers every metric; call it once. The text format adds the suffix `_total` to counters.
    pub fn register(&self, registry: &mut Registry) {
        registry.register("fsyncs", "Syncs of the Raft log", self.log.fsyncs.clone());
        registry.register(
            "log_appends",
            "Entries written to the Raft log",
            self.log.appends.clone(),
        );
        registry.register_with_unit(
            "log_size",
            "Size of the Raft log's segments",
            Unit::Bytes,
            self.log.size_bytes.clone(),
        );
        registry.register(
            "applied_entries",
            "Log entries written to the engine",
            self.applied_entries.clone(),
        );
        registry.register(
            "applied_commands",
            "Commands in the applied log entries",
            self.applied_commands.clone(),
        );
        registry.register(
            "skipped_entries",
            "Commands in the log that took no effect, repeated or evaluated in another term",
            self.skipped_entries.clone(),
        );
        registry.register_with_unit(
            "proposal_duration",
            "Time from a proposal to its outcome",
            Unit::Seconds,
            self.proposal_seconds.clone(),
        );
        registry.register(
            "reads_by_lease",
            "Strongly consistent reads that a leader answered by its lease",
            self.reads_by_lease.clone(),
        );
        registry.register(
            "reads_by_round",
            "Strongly consistent reads for which this node asked a majority",
            self.reads_by_round.clone(),
        );
        registry.register(
            "leader_changes",
            "New leaders seen by the groups of this node",
            self.leader_changes.clone(),
        );
        registry.register(
            "engine_persists",
            "Syncs of the embedded engine",
            self.engine_persists.clone(),
        );
        registry.register_with_unit(
            "engine_journal_size",
            "Size of the embedded engine's journals",
            Unit::Bytes,
            self.engine_journal_bytes.clone(),
        );
        registry.register(
            "snapshots_sent",
            "Snapshots sent to members that lagged behind the log",
            self.snapshots_sent.clone(),
        );
        registry.register(
            "snapshots_installed",
            "Snapshots installed on this node",
            self.snapshots_installed.clone(),
        );
    }

    /// Syncs of the log so far.
    #[must_use]
    pub fn fsyncs(&self) -> u64 {
        self.log.fsyncs.get()
    }

    /// The entries that this node has applied so far, and the commands in them.
    #[must_use]
    pub fn applied(&self) -> (u64, u64) {
        (self.applied_entries.get(), self.applied_commands.get())
    }

    /// Reads that leaders answered by their leases so far.
    #[must_use]
    pub fn reads_by_lease(&self) -> u64 {
        self.reads_by_lease.get()
    }

    /// Reads for which this node has asked a majority so far.
    #[must_use]
    pub fn reads_by_round(&self) -> u64 {
        self.reads_by_round.get()
    }

    /// Snapshots that members began to take so far.
    #[must_use]
    pub fn snapshots_sent(&self) -> u64 {
        self.snapshots_sent.get()
    }

    /// Snapshots installed so far.
    #[must_use]
    pub fn snapshots_installed(&self) -> u64 {
        self.snapshots_installed.get()
    }
}
