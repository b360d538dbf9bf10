//! The commands of administrators: moving to the master key in the file, and rotating a data key.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use stator_admin_api::{AdoptKeyResponse, RotateKeyResponse};
use stator_catalog::CatalogState;
use stator_catalog::message::{ControlMessage, ControlOperation, Refusal};
use stator_catalog::rows::keys::{CLUSTER_KEY_ID, DataKeyRow};
use stator_catalog::rows::{Row as _, TableRow, table_key};
use stator_core::change::Change;
use stator_formats::{FormatLevel, needs_level};
use stator_keys::{DataKey, WrappedKey, Wrapper};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::RequestId;
use tokio::time::{Instant, sleep};

use super::master::{REPORT_TIMEOUT, labelled};
use super::{Encryption, FIRST_POSITION};

/// A table's row keeps every earlier key, in 32 bytes each.
const ROTATIONS_MAX: u16 = 1_000;
/// Each node reads its key file once a second.
const RELOAD_WITHIN: Duration = Duration::from_millis(1_500);

/// The body of [`ControlOperation::Keys`].
#[derive(Serialize, Deserialize)]
enum KeysCommand {
    Adopt,
    /// The name of a table, or `None` for the cluster's own key.
    Rotate(Option<String>),
}

/// The data key that a command is to rotate.
struct Rotation<'a> {
    row: &'a DataKeyRow,
    label: &'a str,
    table: Option<&'a TableRow>,
}

impl Encryption {
    /// Wraps all data keys with the first key of the nodes' files, even if those lack the key in use.
    ///
    /// # Errors
    /// The cluster is unencrypted, or the nodes have different first keys.
    #[boxed]
    pub async fn adopt_master_key(&self, deadline: Instant) -> Result<AdoptKeyResponse, ApiError> {
        let mut adopted: AdoptKeyResponse = self.send(&KeysCommand::Adopt, deadline).await?;
        // The leader may have started after a key had left the file.
        adopted.removed_keys.extend(self.removed_keys());
        Ok(adopted)
    }

    /// Gives `table`, or else the cluster, a new data key. The table's items are then encrypted again in the background.
    ///
    /// # Errors
    /// The format level is below 4, or the table is missing, closed, or still being encrypted.
    #[boxed]
    pub async fn rotate_data_key(
        &self,
        table: Option<String>,
        deadline: Instant,
    ) -> Result<RotateKeyResponse, ApiError> {
        let (needed, level) = (FormatLevel::BOUND_KEYS, self.cluster.format_level());
        if level < needed {
            return Err(needs_level("rotating a data key", needed, level));
        }
        self.send(&KeysCommand::Rotate(table), deadline).await
    }

    /// Carries out [`ControlOperation::Keys`], as the leader of the meta group.
    #[boxed]
    pub async fn order_as_leader(
        &self,
        message: &ControlMessage,
        deadline: Instant,
    ) -> Result<Bytes, Refusal> {
        match serde_json::from_slice(&message.body) {
            Ok(KeysCommand::Adopt) => self.adopt(message.request_id, deadline).await,
            Ok(KeysCommand::Rotate(table)) => {
                self.rotate(table.as_deref(), message.request_id, deadline).await
            }
            Err(problem) => Err(Refusal::api(&ApiError::internal(problem.to_string()))),
        }
    }

    async fn send<T: DeserializeOwned>(
        &self,
        command: &KeysCommand,
        deadline: Instant,
    ) -> Result<T, ApiError> {
        let body = json!(command).to_string().into();
        let answer = self.cluster.control(ControlOperation::Keys, body, deadline).await?;
        serde_json::from_slice(&answer).map_err(|problem| ApiError::internal(problem.to_string()))
    }

    fn removed_keys(&self) -> impl Iterator<Item = (String, String)> + use<> {
        let keys = self.source.removed_keys(&self.cluster.random).into_iter();
        keys.map(|(id, line)| (id.to_string(), line))
    }

    async fn adopt(&self, request_id: RequestId, deadline: Instant) -> Result<Bytes, Refusal> {
        let refused = |message: String| Refusal::api(&ApiError::validation(message));
        let others: Vec<_> = self.cluster.other_nodes().collect();
        // The files may have changed a moment ago. A key that has left them must not be called adopted.
        if !others.is_empty() {
            sleep(RELOAD_WITHIN).await;
        }
        self.source.reload().await;
        if let Some(problem) = self.source.file_problem() {
            let own = &self.cluster.identity.name;
            return Err(refused(format!(
                "On {own}, {problem}. Restart no node. Give all nodes the same file, with the old key or a new one, and repeat the command"
            )));
        }
        let next = self.source.master_key_ids().first().copied();
        let Some(next) = next.filter(|_| self.cluster.catalog.current().is_encrypted()) else {
            return Err(Refusal::api(&not_encrypted()));
        };
        let reports = others.iter().map(|node| self.cluster.report_within(*node, REPORT_TIMEOUT));
        let mut silent_nodes = Vec::new();
        for (node, report) in others.iter().zip(join_all(reports).await) {
            let (name, own) = (self.cluster.name_of(*node), &self.cluster.identity.name);
            match report {
                Some(report) if report.master_keys.first() == Some(&next) => {}
                Some(_) => {
                    return Err(refused(format!(
                        "{own} and {name} have different first master keys. Copy one key file to all nodes, and repeat the command"
                    )));
                }
                None => silent_nodes.push(name),
            }
        }
        let removed_keys = self.removed_keys().collect();
        let answer =
            AdoptKeyResponse { master_key_id: next.to_string(), removed_keys, silent_nodes };
        let changed = self.cluster.change_catalog(request_id, deadline, |state, counters| {
            if state.master_key_id() == Some(next) {
                return Ok(Change::default());
            }
            // The lines are encrypted. They are in the log in case the answer is lost.
            tracing::warn!(master_key = %next, add_to_key_file = ?answer.removed_keys, "adopting a master key");
            Ok(Change::of_rows(self.plan_master_key(state, counters, next)?, Vec::new()))
        });
        changed.await?;
        Ok(json!(answer).to_string().into())
    }

    async fn rotate(
        &self,
        name: Option<&str>,
        request_id: RequestId,
        deadline: Instant,
    ) -> Result<Bytes, Refusal> {
        let key = Arc::new(DataKey::generate(&self.cluster.random));
        // A key service must not be called while the catalog is latched.
        let seen = self.cluster.catalog.current();
        let mut wrapped = None;
        if let Ok(found) = Rotation::of(&seen, name) {
            let new = self.wrap_like(&found, &key).await.map_err(|error| Refusal::api(&error))?;
            wrapped = Some((found.row.wrapped.clone(), new));
        }
        let plan = |state: &CatalogState, version: u64| {
            let Rotation { row, table, .. } = Rotation::of(state, name)?;
            let Some((_, wrapped)) = wrapped.clone().filter(|(old, _)| *old == row.wrapped) else {
                return Err(ApiError::unavailable("The data key has just changed; try again"));
            };
            let keys = self.cluster.catalog.keyring.cipher(row)?.rotated(Arc::clone(&key));
            let new = DataKeyRow {
                earlier_keys: keys.sealed_earlier_keys(row.storage_id),
                sweep_from: table.map(|_| FIRST_POSITION),
                ..row.rewrapped(wrapped, self.cluster.now_millis())
            };
            let mut rows = vec![new.put()];
            if let Some(mut table) = table.cloned() {
                // Once the partitions have this version, no leader with an older catalog writes under the earlier key.
                table.renew_readers(version);
                rows.push((table_key(&table.name), Some(table.encode())));
            }
            let answer = RotateKeyResponse { generation: new.generation().unwrap_or(0) };
            Ok(Change::of_rows(rows, json!(answer).to_string().into_bytes()))
        };
        let changed = self.cluster.change_catalog(request_id, deadline, |state, counters| {
            plan(state, counters.version + 1)
        });
        changed.await
    }

    /// Wraps `key` with the key that wraps the one before it.
    async fn wrap_like(&self, old: &Rotation<'_>, key: &DataKey) -> Result<WrappedKey, ApiError> {
        let label = Some(old.label);
        match &old.row.wrapped.wrapper {
            Wrapper::Master(id) => Ok(self.wrap(*id, false, key, label)?),
            Wrapper::Managed(id) => Ok(self.wrap(*id, true, key, label)?),
            Wrapper::Customer(arn) => self.wrap_by_customer(arn, key, label).await,
        }
    }
}

impl<'a> Rotation<'a> {
    /// Finds the key of the table `name`, or of the cluster, and checks that it can be rotated now.
    fn of(state: &'a CatalogState, name: Option<&str>) -> Result<Self, ApiError> {
        let table =
            name.map(|name| state.tables.get(name).ok_or_else(ApiError::not_found)).transpose()?;
        let id = table.map_or(CLUSTER_KEY_ID, |table| table.storage_id());
        let found = labelled(state).find(|(row, _)| row.storage_id == id);
        let (row, label) = found.ok_or_else(not_encrypted)?;
        state.check_accessible(id)?;
        if row.sweep_from.is_some() || table.is_some_and(|table| !table.is_active()) {
            return Err(ApiError::validation(format!(
                "The table {label} is not active, or is still being encrypted under its newest key. Try again later"
            )));
        }
        if row.generation() >= Some(ROTATIONS_MAX) {
            return Err(ApiError::validation(format!(
                "The data key of {label} has been rotated {ROTATIONS_MAX} times, which is the limit. A restored table has a new key"
            )));
        }
        Ok(Self { row, label, table: table.map(|table| &table.row) })
    }
}

fn not_encrypted() -> ApiError {
    ApiError::validation(
        "Nothing is encrypted yet: start all nodes with the same --master-key-file",
    )
}
