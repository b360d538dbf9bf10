//! What a node knows about rollbacks of its own volume and of its peers' volumes (ADR 0035).
//!
//! Invariant: a version of this volume is in [`RollbackGuard::knowledge`] only after it was synced. So no crash makes the volume older
//! than a peer knows it to be.

pub(in crate::cluster) mod file;
pub(in crate::cluster) mod lineage;
pub(in crate::cluster) mod record;

use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use stator_model::admin::Rollback;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use self::file::{RecordFile, RecordStore};
use self::record::{Cause, Knowledge, Record};
use crate::cluster::handle::Cluster;
use crate::replication::{Gate, NodeId, SyncedBatch};

/// Decides whether this node takes part in Raft. It exists before the engine is open.
pub struct RollbackGuard {
    gate: Arc<Gate>,
    store: Arc<dyn RecordStore>,
    record: Mutex<Record>,
    /// The last saved record. A writer of the file holds this lock.
    saved: Mutex<Record>,
    /// The random id of this process in the volume's lineage.
    run: u64,
    /// The peers that an unconfirmed volume waits for, or what the refill of an outdated one waits for.
    pub(in crate::cluster) waits_for: Mutex<Option<String>>,
    /// Signals a version that the peers have not heard of.
    pub(in crate::cluster) advanced: Notify,
    /// Cancelled when the process has to restart.
    pub(in crate::cluster) restart: CancellationToken,
}

impl RollbackGuard {
    /// Reads the record of the volume of node `node_id`. `run` is a random number.
    ///
    /// # Errors
    /// Any error of the file system.
    pub fn open(
        directory: &Path,
        node_id: u64,
        run: u64,
        restart: CancellationToken,
    ) -> io::Result<Arc<Self>> {
        Self::of(Arc::new(RecordFile { directory: directory.to_owned() }), node_id, run, restart)
    }

    pub(in crate::cluster) fn of(
        store: Arc<dyn RecordStore>,
        node_id: u64,
        run: u64,
        restart: CancellationToken,
    ) -> io::Result<Arc<Self>> {
        // A refill gives the volume another node.
        let found = store.read()?.filter(|record| record.knowledge.node_id == node_id);
        let record = found.unwrap_or_else(|| Record::new(node_id));
        Ok(Arc::new(Self {
            gate: Arc::new(Gate::closed(record.knowledge.choice.floors.clone())),
            store,
            saved: Mutex::new(record.clone()),
            record: Mutex::new(record),
            run,
            waits_for: Mutex::default(),
            advanced: Notify::new(),
            restart,
        }))
    }

    /// How far the log of the volume was when its version was last saved.
    pub fn synced_batch(directory: &Path) -> Option<SyncedBatch> {
        RecordFile { directory: directory.to_owned() }.synced_batch()
    }

    pub fn gate(&self) -> &Arc<Gate> {
        &self.gate
    }

    /// Whether a choice has given up the data of this volume, and the data is still there.
    pub fn must_discard(&self) -> bool {
        self.record.lock().must_discard
    }

    /// Notes durably that the data is removed.
    ///
    /// # Errors
    /// Any error of the file system. The node must not start then, or its next start would remove its new data.
    pub fn note_discarded(&self) -> io::Result<()> {
        self.record.lock().must_discard = false;
        self.save(false)
    }

    /// Whether the cluster has continued from a chosen state. Its groups exist then, even if this volume has no log.
    pub fn follows_choice(&self) -> bool {
        self.record.lock().knowledge.choice.number > 0
    }

    pub(in crate::cluster) fn knowledge(&self) -> Knowledge {
        self.record.lock().knowledge.clone()
    }

    /// Reads or changes the record. Closes the gate if the node has to stay out afterwards.
    pub(in crate::cluster) fn with_record<T>(&self, change: impl FnOnce(&mut Record) -> T) -> T {
        let mut record = self.record.lock();
        let result = change(&mut record);
        if record.stays_out() {
            self.gate.close();
        }
        result
    }

    /// Opens the gate, unless the node has to stay out.
    pub(in crate::cluster) fn admit(&self) {
        let mut record = self.record.lock();
        record.is_unconfirmed = false;
        *self.waits_for.lock() = None;
        if !record.stays_out() {
            self.gate.open();
        }
    }

    pub(in crate::cluster) fn is_saved(&self) -> bool {
        self.saved.try_lock().is_some_and(|saved| *saved == *self.record.lock())
    }

    /// Makes the record durable, with a new version of this volume if `advances`. Blocks on the disk.
    pub(in crate::cluster) fn save(&self, advances: bool) -> io::Result<()> {
        let mut saved = self.saved.lock();
        let mut next = self.record.lock().clone();
        let me = next.knowledge.node_id;
        let own = advances.then(|| {
            let own = next.knowledge.lineages.entry(me).or_default();
            own.advance(self.run);
            own.clone()
        });
        if next != *saved {
            self.store.write(&next)?;
            *saved = next;
        }
        if let Some(own) = own {
            self.record.lock().knowledge.lineages.insert(me, own);
            self.advanced.notify_one();
        }
        Ok(())
    }
}

impl Cluster {
    /// Why this node stays out because of a rollback, with a message for the operator.
    pub(in crate::cluster) fn rollback(&self) -> Option<(Rollback, String)> {
        let guard = self.rollback.get()?;
        let (cause, is_paused, is_unconfirmed) = guard.with_record(|record| {
            let is_paused = record.paused_for.is_some() || record.must_restart;
            (record.verdict.as_ref().map(|verdict| verdict.cause), is_paused, record.is_unconfirmed)
        });
        let waits_for = guard.waits_for.lock().clone();
        Some(match cause {
            _ if is_paused => {
                let reason =
                    "`choose-state` has paused this node; if this stays, run the command again";
                (Rollback::Paused, reason.to_owned())
            }
            Some(cause) if cause.allows_refill() => {
                let waits = waits_for.map(|why| format!("; its refill waits: {why}"));
                (Rollback::Outdated, self.describe_rollback(cause) + &waits.unwrap_or_default())
            }
            Some(cause) => {
                let remedy =
                    "; nothing was erased, and `choose-state` selects the history that continues";
                (Rollback::Diverged, self.describe_rollback(cause) + remedy)
            }
            None => {
                let peers = waits_for.filter(|_| is_unconfirmed)?;
                let reason = format!(
                    "this volume is a copy, and waits for {peers} to confirm that it is not outdated"
                );
                (Rollback::Unconfirmed, reason)
            }
        })
    }

    /// Whether a group without a leader waits for a replica that has the chosen state, which the one on this node lacks.
    pub(in crate::cluster) fn lacks_chosen_state(&self) -> bool {
        let Some(guard) = self.rollback.get() else { return false };
        let floors = guard.record.lock().knowledge.choice.floors.clone();
        self.replication.groups().iter().any(|group| {
            let is_behind = |floor| group.log_end().is_none_or(|end| end.last < floor);
            floors.get(&group.id().0).copied().is_some_and(is_behind)
                && self.groups.get(group.id()).is_some_and(|local| !local.replica.is_led())
        })
    }

    pub(in crate::cluster) fn describe_rollback(&self, cause: Cause) -> String {
        let name = |node| self.name_of(NodeId(node));
        match cause {
            Cause::RolledBack { witness } => {
                format!("this volume was rolled back: {} knows a later state of it", name(witness))
            }
            Cause::MissedChoice => {
                "this volume is outdated: the cluster continues from a state that was chosen without it".to_owned()
            }
            Cause::Forked { node, peer } => format!(
                "this node and {} have different histories, because {} has served from a volume that was rolled back",
                name(peer),
                name(node)
            ),
            Cause::Diverged { group, leader } => format!(
                "this node and {} have different histories: it leads replica group {group} without writes that this node has",
                name(leader)
            ),
        }
    }
}
