//! What a node knows about the health of its data (ADR 0031).
//!
//! It is in the file `scrub` of the volume, and not in the engine: a node whose engine does not open needs it most.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use stator_admin_api::{Damage, DamageKind, ScrubStatus};
use stator_core::options::ScrubOptions;
use stator_volume::identity::volume::replace_file;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::metrics::ScrubMetrics;
use super::record::Record;

const FILE: &str = "scrub";
const FRESH_FILE: &str = "scrub.new";

/// The scrub of one volume. It exists before the engine is open, and after it has failed.
pub struct Scrub {
    /// The scrub's configuration, such as the period of its passes.
    pub options: ScrubOptions,
    directory: PathBuf,
    record: Mutex<Record>,
    /// The record as last persisted. The lock is held while the file is written.
    saved: Mutex<Record>,
    /// Whether this process has found the damage, and not an earlier one.
    is_news: AtomicBool,
    metrics: ScrubMetrics,
    /// Tells the task that a pass is in a hurry.
    pub(crate) wake: Notify,
    /// Cancelled when the peers are ready for the repair and the process should restart.
    pub repair_is_due: CancellationToken,
}

impl Scrub {
    /// Reads the volume's `scrub` file. If it is unreadable, the scrub starts over and finds any
    /// damage again.
    pub fn open(directory: &Path, options: ScrubOptions, registry: &mut Registry) -> Arc<Self> {
        let record = match std::fs::read(directory.join(FILE)) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|problem| problem.to_string()),
            Err(problem) if problem.kind() == std::io::ErrorKind::NotFound => Ok(Record::default()),
            Err(problem) => Err(problem.to_string()),
        };
        let record: Record = record.unwrap_or_else(|problem| {
            tracing::warn!(problem, "the file `scrub` cannot be read; the scrub restarts");
            Record::default()
        });
        let metrics = ScrubMetrics::register(registry);
        metrics.show(&record);
        Arc::new(Self {
            options,
            directory: directory.to_owned(),
            saved: Mutex::new(record.clone()),
            record: Mutex::new(record),
            is_news: AtomicBool::new(false),
            metrics,
            wake: Notify::new(),
            repair_is_due: CancellationToken::new(),
        })
    }

    /// Returns the passes, the damage and the last repair, for the admin API.
    pub fn status(&self) -> ScrubStatus {
        let record = self.record.lock();
        ScrubStatus {
            period_seconds: self.options.period.as_secs(),
            running: record.running.as_ref().map(|running| running.pass.clone()),
            last: record.last.clone(),
            damage: record.damage.clone(),
            repaired: record.repaired.clone(),
        }
    }

    /// Damage that is not repaired, and the id of the node that has found it.
    pub fn damage(&self) -> Option<(u64, Damage)> {
        let record = self.record.lock();
        record.damage.clone().map(|damage| (record.damaged_node, damage))
    }

    /// Whether this process has found the damage, and not an earlier one.
    pub fn is_news(&self) -> bool {
        self.is_news.load(Ordering::Relaxed)
    }

    /// Notes a damaged file, or with `group_id` a replica that differs.
    pub fn note_damage(&self, node_id: u64, description: String, group_id: Option<u32>, now: u64) {
        tracing::error!(
            description,
            "the data of this node is damaged; see docs/how-to/troubleshoot.md"
        );
        let kind = if group_id.is_some() { DamageKind::Replica } else { DamageKind::File };
        let damage =
            Damage { kind, description, group_id, found_at_millis: now, ..Damage::default() };
        if self.change(|record| record.note_damage(node_id, damage)) {
            self.is_news.store(true, Ordering::Relaxed);
        }
    }

    /// Records damage that keeps the volume from opening. It always counts as new, because the node
    /// cannot start without a repair.
    pub fn note_failed_start(&self, node_id: u64, description: &str, now: u64) {
        let is_only_damage = self.change(|record| record.damage.is_none() || record.prevents_start);
        self.note_damage(node_id, description.to_owned(), None, now);
        self.change(|record| record.prevents_start = is_only_damage);
        self.is_news.store(true, Ordering::Relaxed);
    }

    /// Notes that the volume has opened, which disproves a failed start.
    pub fn note_start(&self) {
        self.change(|record| {
            if std::mem::take(&mut record.prevents_start) {
                record.damage = None;
            }
        });
    }

    /// Notes that the volume has none of the damaged data any more.
    pub fn note_repair(&self, now: u64) {
        self.change(|record| record.note_repair(now));
    }

    /// Whether the current record is persisted. `false` during a write.
    pub(crate) fn is_saved(&self) -> bool {
        self.saved.try_lock().is_some_and(|saved| *saved == *self.record.lock())
    }

    /// Persists the record if it has changed, and returns whether that succeeded. Blocks on the
    /// disk.
    pub fn save(&self) -> bool {
        let mut saved = self.saved.lock();
        let record = self.record.lock().clone();
        if *saved == record {
            return true;
        }
        let json = serde_json::to_vec(&record).unwrap_or_default();
        match replace_file(&self.directory, FRESH_FILE, self.directory.join(FILE), &json) {
            Ok(()) => *saved = record,
            Err(problem) => {
                tracing::debug!(%problem, "cannot save the scrub state; will retry");
                return false;
            }
        }
        true
    }

    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Record) -> T) -> T {
        let mut record = self.record.lock();
        let result = change(&mut record);
        self.metrics.show(&record);
        result
    }

    /// What `/readyz` says about the data of the node `name`, if anything is wrong.
    pub fn remark(&self, name: &str) -> Option<String> {
        let ScrubStatus { damage, last, .. } = self.status();
        if let Some(Damage { description, repair_waits_for, .. }) = damage {
            let waits = repair_waits_for.map(|reason| format!("; not repaired yet: {reason}"));
            let waits = waits.unwrap_or_default();
            return Some(format!(
                "the data of storage node {name} is damaged: {description}{waits}"
            ));
        }
        let group = *last?.disputed_groups.first()?;
        Some(format!("the replicas of group {group} differ, and no majority says which is right"))
    }

    pub(crate) fn show_age(&self, now: u64) {
        self.metrics.show_age(self.record.lock().age(now));
    }
}
