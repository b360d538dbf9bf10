//! Manages the data keys of encryption at rest (ADR 0042).
//!
//! [`master`] starts encryption and rotates master keys, [`tables`] gives new tables their keys, [`customer`] follows key
//! services, [`commands`] carries out the commands of administrators, and [`sweep`] encrypts existing items.
//! Requests take their keys from the keyring in [`stator_catalog`].

mod commands;
pub mod customer;
mod master;
pub mod metrics;
pub mod sweep;
mod tables;

use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::CatalogState;
use stator_catalog::rows::CountersRow;
use stator_core::Cluster;
use stator_core::change::Change;
use stator_core::options::Upkeep;
use stator_core::room::Room;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_keys::KeySource;
use stator_model::error::ApiError;
use tokio::time::Instant;

use self::metrics::EncryptionMetrics;

/// The first position of a table, at which a sweep begins.
const FIRST_POSITION: Bytes = Bytes::from_static(&[0; 8]);

/// Keys of catalog rows with their new values.
type Rows = Vec<(Bytes, Option<Bytes>)>;
type Plan<'a> = dyn Fn(&CatalogState, &CountersRow) -> Result<Rows, ApiError> + Sync + 'a;

/// The room that creates, rewraps and fetches data keys. It runs no task on a node without a master key.
pub struct Encryption {
    cluster: Arc<Cluster>,
    source: Arc<KeySource>,
    sweep_step_items: usize,
    metrics: EncryptionMetrics,
}

impl Room for Encryption {
    fn start(self: Arc<Self>) {
        self.cluster.run_as_meta_leader("compress tables", &self, async |room| {
            room.cluster.tasks.token().run_until_cancelled(room.compress_tables()).await;
        });
        if self.source.master_key_ids().is_empty() {
            return;
        }
        let cluster = &self.cluster;
        cluster.run("fill keyring", &self, async |room| {
            room.cluster.tasks.token().run_until_cancelled(room.fill_keyring()).await;
        });
        cluster.run("check customer keys", &self, async |room| {
            room.cluster.tasks.token().run_until_cancelled(room.check_customer_keys()).await;
        });
        cluster.run("confirm customer keys", &self, async |room| {
            room.cluster.tasks.token().run_until_cancelled(room.confirm_customer_keys()).await;
        });
        cluster.run_as_meta_leader("manage data keys", &self, async |room| {
            room.follow_master_key().await;
            room.match_keys_to_tables().await;
            room.bind_keys().await;
        });
        cluster.run_as_meta_leader("encrypt existing items", &self, async |room| {
            room.cluster.tasks.token().run_until_cancelled(room.sweep_tables()).await;
        });
    }
}

impl Encryption {
    /// Creates the room, which takes its master keys from the catalog's key source.
    pub fn new(cluster: &Arc<Cluster>, upkeep: Upkeep, metrics: EncryptionMetrics) -> Arc<Self> {
        let source = Arc::clone(cluster.catalog.key_source());
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            source,
            sweep_step_items: upkeep.sweep_step_items,
            metrics,
        })
    }

    /// Commits the rows that `plan` returns. It only logs a failure, because background work plans again.
    async fn write_rows(&self, plan: &Plan<'_>) {
        let (request_id, deadline) = (self.cluster.request_id(), Instant::now() + REQUEST_TIMEOUT);
        let changed = self.cluster.change_catalog(request_id, deadline, |state, counters| {
            Ok(Change::of_rows(plan(state, counters)?, Vec::new()))
        });
        if let Err(refusal) = changed.await {
            tracing::debug!(?refusal, "cannot change the catalog; will retry");
        }
    }
}
