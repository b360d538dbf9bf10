//! Starts encryption and rotates the master key, as the leader of the meta group.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use stator_catalog::CatalogState;
use stator_catalog::keyring::KeyUnavailable;
use stator_catalog::rows::keys::{CLUSTER_KEY_ID, DataKeyRow, data_key_key};
use stator_catalog::rows::{CountersRow, Row as _, TableRow, TableStatusRow, table_key};
use stator_formats::FormatLevel;
use stator_keys::{DataKey, MasterKeyId, WrappedKey, Wrapper};
use stator_model::error::ApiError;
use stator_table::keys::StorageId;

use super::{Encryption, Rows};

/// How long to wait for the reports of other nodes. The first CreateTable of a cluster may wait this long.
const REPORT_TIMEOUT: Duration = Duration::from_millis(500);
/// The most tables in one change. It keeps a log entry with whole table rows to a few MiB.
const TABLES_PER_CHANGE: usize = 64;
const FIRST_POSITION: Bytes = Bytes::from_static(&[0; 8]);

impl Encryption {
    /// Wraps a data key with a master key. With `is_managed`, the wrapper stands for the AWS managed key.
    pub(super) fn wrap(
        &self,
        master: MasterKeyId,
        is_managed: bool,
        key: &DataKey,
    ) -> Result<WrappedKey, KeyUnavailable> {
        let wrapper = if is_managed { Wrapper::Managed(master) } else { Wrapper::Master(master) };
        self.source.wrap_local(&wrapper, key).map_err(|_| KeyUnavailable::Master(master))
    }

    /// Takes this node's first master key into use, once it is the first one of all nodes.
    pub(super) async fn follow_master_key(&self) {
        let (seen, ids) = (self.cluster.catalog.current(), self.source.master_key_ids());
        let Some(next) = ids.first().copied() else { return };
        // A file without the key in use is a mistake, not a rotation.
        let is_due = seen.master_key_id().is_none_or(|used| used != next && ids.contains(&used));
        if !is_due || seen.formats.level < FormatLevel::ENCRYPTION {
            return;
        }
        let reports =
            self.cluster.other_nodes().map(|node| self.cluster.report_within(node, REPORT_TIMEOUT));
        let all_agree = join_all(reports).await.into_iter().all(|report| match report {
            Some(report) => report.master_keys.first() == ids.first(),
            // A founder that starts late must not leave the first tables unencrypted.
            None => !seen.is_encrypted() && seen.tables.is_empty(),
        });
        if !all_agree {
            return;
        }
        self.write_rows(&|state, counters| {
            if state.nodes != seen.nodes || state.master_key_id() != seen.master_key_id() {
                return Ok(Vec::new());
            }
            tracing::info!(master_key = %next, "wrapping the data keys with a new master key");
            self.plan_master_key(state, counters, next)
        })
        .await;
    }

    /// Returns the rows that start encryption with `master`, or that rewrap every data key under a master key with it.
    fn plan_master_key(
        &self,
        state: &CatalogState,
        counters: &CountersRow,
        master: MasterKeyId,
    ) -> Result<Rows, ApiError> {
        if !state.is_encrypted() {
            let key = DataKey::generate(&self.cluster.random);
            let row = DataKeyRow::new(
                CLUSTER_KEY_ID,
                self.wrap(master, false, &key)?,
                self.cluster.now_millis(),
            );
            let follows_plain_data =
                counters.next_storage_id != CountersRow::default().next_storage_id;
            return Ok(vec![DataKeyRow { follows_plain_data, ..row }.put()]);
        }
        let rows = state.keys.values().filter(|row| row.wrapped.master_key_id().is_some());
        rows.map(|row| {
            let key = self.cluster.catalog.keyring.get(row)?;
            let wrapped =
                self.wrap(master, matches!(row.wrapped.wrapper, Wrapper::Managed(_)), &key)?;
            Ok(row.rewrapped(wrapped, self.cluster.now_millis()).put())
        })
        .collect()
    }

    /// Gives keys to the tables that are older than the cluster's key, and removes those of tables that are gone.
    pub(super) async fn match_keys_to_tables(&self) {
        let seen = self.cluster.catalog.current();
        if !seen.is_encrypted() || (keyless(&seen).next().is_none() && unused(&seen).is_empty()) {
            return;
        }
        self.write_rows(&|state, counters| {
            let Some(master) = state.master_key_id() else { return Ok(Vec::new()) };
            let mut rows: Rows =
                unused(state).into_iter().map(|id| (data_key_key(id), None)).collect();
            for mut table in keyless(state).take(TABLES_PER_CHANGE).cloned() {
                // Once the partitions have this version, no leader with an older catalog writes unencrypted items.
                table.renew_readers(counters.version + 1);
                // `dev` has only stored this name. The description must not claim that the key is in use.
                table.settings.sse.take_if(|sse| sse.kms_key.is_some());
                let key = DataKey::generate(&self.cluster.random);
                let wrapped = self.wrap(master, table.settings.sse.is_some(), &key)?;
                let key = DataKeyRow::new(table.storage_id, wrapped, self.cluster.now_millis());
                rows.push(
                    DataKeyRow {
                        follows_plain_data: true,
                        sweep_from: Some(FIRST_POSITION),
                        ..key
                    }
                    .put(),
                );
                rows.push((table_key(&table.name), Some(table.encode())));
            }
            Ok(rows)
        })
        .await;
    }
}

/// Returns the tables that have no data key, except those that are being deleted.
fn keyless(state: &CatalogState) -> impl Iterator<Item = &TableRow> {
    let rows = state.tables.values().map(|table| &table.row);
    rows.filter(|row| {
        row.status != TableStatusRow::Deleting && !state.keys.contains_key(&row.storage_id)
    })
}

/// Returns the ids of the data keys that neither the cluster nor any table uses, including dropped tables.
fn unused(state: &CatalogState) -> Vec<StorageId> {
    let tables = state.tables.values().map(|table| table.storage_id());
    let used: BTreeSet<_> =
        tables.chain(state.dropped.keys().copied()).chain([CLUSTER_KEY_ID]).collect();
    state.keys.keys().copied().filter(|id| !used.contains(id)).collect()
}
