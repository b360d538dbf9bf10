//! Tables: the plans of CreateTable, UpdateTable and DeleteTable, their descriptions, and the removal of their data.
//!
//! A change of an item appends a record for each *reader* to the change log of its partition: for indexes, streams and the archive.
//! [`readers`] tells each partition which readers it has. A new kind of reader needs a field in `ReadersRow`, a record from `owed` in
//! `storage-node/table/src/changes.rs`, a limit for its lag, and its part in `storage-node/group/src/purge.rs`.

pub mod answer;
mod capacity_plan;
mod cold;
pub mod describe;
mod describe_index;
mod index_plan;
mod leftovers;
mod lifecycle;
pub mod own_deletion;
pub mod plan;
pub mod prefixes;
mod quotas;
mod readers;
pub mod removal;
mod replicas;
pub mod settings_plan;
pub mod stream_plan;
pub mod unsupported;

use std::sync::Arc;

use stator_core::Cluster;
use stator_core::room::Room;
use stator_streams::Streams;

/// The room that describes tables, continues their creation, change and deletion, and removes their data.
pub struct Tables {
    cluster: Arc<Cluster>,
    /// The room of streams, whose marks and retention a table's changes depend on.
    pub streams: Arc<Streams>,
}

impl Room for Tables {
    fn start(self: Arc<Self>) {
        self.cluster.run_as_meta_leader("maintain tables", &self, async |room| {
            room.maintain_tables().await
        });
        self.cluster.run_as_meta_leader("remove dropped data", &self, async |room| {
            room.remove_dropped().await
        });
        self.cluster.run("remove leftovers", &self, async |room| room.remove_leftovers().await);
        self.cluster.run("name cold tables", &self, async |room| {
            room.cluster.tasks.token().run_until_cancelled(room.name_cold_tables()).await;
        });
    }
}

impl Tables {
    /// Creates the room. Its tasks begin when it is started.
    pub fn new(cluster: &Arc<Cluster>, streams: &Arc<Streams>) -> Arc<Self> {
        Arc::new(Self { cluster: Arc::clone(cluster), streams: Arc::clone(streams) })
    }
}
