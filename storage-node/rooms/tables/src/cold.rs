//! Tells the engine which tables are rarely read.

use std::sync::Arc;
use std::time::Duration;

use stator_table::keys::storage_id_of;
use tokio::time::timeout;

use super::Tables;

/// An engine that was converted to format level 4 has to be told again, and the catalog does not show when that has happened.
const REPEAT_EVERY: Duration = Duration::from_secs(60);

impl Tables {
    /// Follows the classes of all tables. Never returns.
    pub(crate) async fn name_cold_tables(&self) {
        let mut versions = self.cluster.catalog.paced_versions();
        loop {
            let cold = self.cluster.catalog.current().cold_storage();
            let is_cold = move |key: &[u8]| {
                storage_id_of(key).is_some_and(|prefix| cold.contains(&prefix.owner()))
            };
            self.cluster.engine.set_cold(Arc::new(is_cold));
            let _changed = timeout(REPEAT_EVERY, versions.changed()).await;
        }
    }
}
