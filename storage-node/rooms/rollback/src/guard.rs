//! What a node knows about rollbacks of its own volume and of its peers' volumes (ADR 0035).
//!
//! Invariant: a version of this volume is in [`RollbackGuard::knowledge`] only after it was synced. So no crash makes the volume older
//! than a peer knows it to be.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use stator_replication::{Gate, NodeId, SyncedBatch, TermAndIndex};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::file::{RecordFile, RecordStore};
use super::record::{Knowledge, Record};

/// Decides whether this node takes part in Raft. It exists before the engine is open.
pub struct RollbackGuard {
    gate: Arc<Gate>,
    store: Arc<dyn RecordStore>,
    record: Mutex<Record>,
    /// The last saved record. A writer of the file holds this lock.
    saved: Mutex<Record>,
    /// The random id of this process in the volume's lineage.
    pub(crate) run: u64,
    /// The peers whose last answer said that they cannot reach this process at its member's address.
    pub(crate) unreached_by: Mutex<BTreeSet<NodeId>>,
    /// The peers that an unconfirmed volume waits for, or what the refill of an outdated one waits for.
    pub(crate) waits_for: Mutex<Option<String>>,
    /// Signals a version that the peers have not heard of.
    pub(crate) advanced: Notify,
    /// Cancelled when the process has to restart.
    pub restart: CancellationToken,
}

impl RollbackGuard {
    /// Reads the record of the volume of node `node_id`. `run` is a random number.
    ///
    /// # Errors
    /// Any error of the file system.
    pub fn open(
        directory: &Path,
        node_id: NodeId,
        run: u64,
        restart: CancellationToken,
    ) -> io::Result<Arc<Self>> {
        Self::of(Arc::new(RecordFile { directory: directory.to_owned() }), node_id, run, restart)
    }

    /// Creates a guard with a closed gate from the record in `store`. It ignores the record of another node id. `run` is random.
    pub fn of(
        store: Arc<dyn RecordStore>,
        node_id: NodeId,
        run: u64,
        restart: CancellationToken,
    ) -> io::Result<Arc<Self>> {
        // A refill gives the volume a new node id.
        let found = store.read()?.filter(|record| record.knowledge.node_id == node_id);
        let record = found.unwrap_or_else(|| Record::new(node_id));
        Ok(Arc::new(Self {
            gate: Arc::new(Gate::closed(record.knowledge.choice.floors.clone())),
            store,
            saved: Mutex::new(record.clone()),
            record: Mutex::new(record),
            run,
            unreached_by: Mutex::default(),
            waits_for: Mutex::default(),
            advanced: Notify::new(),
            restart,
        }))
    }

    /// Returns the log's synced position when the volume's version was last saved.
    pub fn synced_batch(directory: &Path) -> Option<SyncedBatch> {
        RecordFile { directory: directory.to_owned() }.synced_batch()
    }

    /// Returns the gate that keeps this node out of Raft until its volume has passed the check.
    pub fn gate(&self) -> &Arc<Gate> {
        &self.gate
    }

    /// Whether a choice has discarded this volume's data, and the data is not removed yet.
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

    pub(crate) fn knowledge(&self) -> Knowledge {
        self.record.lock().knowledge.clone()
    }

    /// Reads or changes the record. Closes the gate if the node has to stay out afterwards.
    pub(crate) fn with_record<T>(&self, change: impl FnOnce(&mut Record) -> T) -> T {
        let mut record = self.record.lock();
        let result = change(&mut record);
        if record.stays_out() {
            self.gate.close();
        }
        result
    }

    /// Opens the gate, unless the node has to stay out.
    pub(crate) fn admit(&self) {
        let mut record = self.record.lock();
        record.is_unconfirmed = false;
        *self.waits_for.lock() = None;
        if !record.stays_out() {
            self.gate.open();
        }
    }

    pub(crate) fn is_saved(&self) -> bool {
        self.saved.try_lock().is_some_and(|saved| *saved == *self.record.lock())
    }

    /// Makes the record durable, with a new version of this volume if `advances`. Blocks on the disk.
    pub(crate) fn save(&self, advances: bool) -> io::Result<()> {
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

    pub(super) fn floors(&self) -> BTreeMap<u32, TermAndIndex> {
        self.record.lock().knowledge.choice.floors.clone()
    }
}
