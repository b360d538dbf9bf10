//! Snapshots of the volumes of [`TestNodes`], and the restarts that nodes ask for after a rollback.
//!
//! A snapshot is one of the block device: nothing on the volume shows that it is a copy.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stator_database::Database;
use stator_kit::rng::RandomSource as _;
use stator_replication::NodeId;
use stator_rollback::file::RecordStore;
use stator_rollback::record::Record;
use stator_volume::identity::bootstrap::{Admission, Renewal};
use tokio::time::{Instant, sleep};

use super::machines::Machine;
use super::{SOON, TestNodes};

/// Whether the nodes guard against rollbacks. Those that do also scrub, because a refill needs that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guarding {
    Off,
    On,
    /// A planted bug: a node that restarts has forgotten the versions of its peers' volumes.
    Forgetful,
}

/// The file `lineage`.
#[derive(Default)]
pub(super) struct StoredRecord(Mutex<Option<Record>>);

impl StoredRecord {
    pub(super) fn copy(&self) -> Arc<Self> {
        Arc::new(Self(Mutex::new(self.0.lock().clone())))
    }

    pub(super) fn forget_peers(&self) {
        if let Some(Record { knowledge, .. }) = &mut *self.0.lock() {
            knowledge.lineages.retain(|node, _| *node == knowledge.node_id);
        }
    }
}

impl RecordStore for StoredRecord {
    fn read(&self) -> io::Result<Option<Record>> {
        Ok(self.0.lock().clone())
    }

    fn write(&self, record: &Record) -> io::Result<()> {
        *self.0.lock() = Some(Record { must_restart: false, ..record.clone() });
        Ok(())
    }
}

pub struct Snapshot(pub(super) Machine);

impl TestNodes {
    /// What a power cut at this moment would leave of a volume. Its node may be running.
    pub fn snapshot(&self, node: NodeId) -> Snapshot {
        let machine = self.site.machines.lock()[&node].clone();
        Snapshot(machine.after_crash(&self.random))
    }

    /// Whether the volume of `witness` has a later version of the snapshot's volume than the snapshot itself.
    pub fn has_seen_past(&self, witness: NodeId, snapshot: &Snapshot) -> bool {
        let knowledge =
            |machine: &Machine| machine.record.0.lock().clone().unwrap_or_default().knowledge;
        let theirs = knowledge(&self.site.machines.lock()[&witness]);
        theirs.is_ahead_of(&knowledge(&snapshot.0), snapshot.0.identity.node_id)
    }

    /// Stops the node, and puts the snapshot in the place of its volume.
    pub async fn roll_back(&self, snapshot: Snapshot) {
        let node = snapshot.0.identity.node_id;
        self.crash(&[node]).await;
        self.site.machines.lock().insert(node, snapshot.0);
    }

    /// Restarts a node that asks for it, as a real process restarts itself. Returns the new process, which has a new id after a refill.
    pub async fn restart_if_asked(&self, process: &Database) -> Option<Arc<Database>> {
        if !process.rollbacks.guard.get()?.restart.is_cancelled() {
            return None;
        }
        let node = process.cluster.node_id();
        self.crash(&[node]).await;
        let Some((_, damage)) = process.scrubber.state()?.damage() else {
            return Some(self.restart(node).await);
        };
        let renewal = Renewal {
            cluster_id: process.cluster.identity.founding.cluster_id,
            name: process.cluster.identity.name.clone(),
            node_id: node,
            token: self.random.next_u128(),
            found_at_millis: damage.found_at_millis,
        };
        let deadline = Instant::now() + SOON;
        loop {
            match self.any_node().await.scrubber.renew_node(&renewal).await {
                Admission::Granted { seat, .. } => {
                    self.site.machines.lock().remove(&node);
                    let new = self.give_volume(
                        &renewal.name,
                        &process.membership.rack,
                        seat.node_id,
                        seat.incarnation,
                    );
                    return Some(self.restart(new).await);
                }
                other => assert!(Instant::now() < deadline, "not refilled: {other:?}"),
            }
            sleep(Duration::from_millis(250)).await;
        }
    }
}
