//! Keeps the cluster's identities, the policies and tags of tables, and scalable targets in the backup stores, and restores those of a lost cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_backup_files::identities::IdentityRow;
use stator_backup_files::{BackupStore, identities};
use stator_catalog::CatalogState;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::identities::IdentityRows;
use stator_catalog::rows::{TableId, TableRow};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_formats::FormatLevel;
use stator_iam::{Change, is_secret_row, is_token_key_row};
use stator_model::error::ApiError;
use stator_model::operations::stream_label;
use stator_scaling::{Command, Target};
use stator_types::Hlc;
use tokio::time::{Instant, timeout};

use super::Backups;
use super::describe::table_uuid;
use super::driver::Done;
use super::request::into_api_error;
use super::restore::plan::COMING_STREAM;
use super::retry::{JobError, RetryLater};

/// The pause that gathers a burst of changes into one file.
const PAUSE: Duration = Duration::from_secs(1);

/// With a TableId, the key of a row that has a [`TablePolicy`] as JSON.
const TABLE_POLICY: &str = "table-policy/";
/// With the id of a scalable target, the key of a row that has its settings as JSON.
const SCALABLE_TARGET: &str = "scalable-target/";

/// The identities, table policies and scalable targets of one version of the catalog.
#[derive(PartialEq)]
pub(super) struct Rights {
    identities: Arc<IdentityRows>,
    table_policies: BTreeMap<TableId, TablePolicy>,
    targets: Vec<Target>,
}

/// All of a table that access depends on, as the file of identities stores it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TablePolicy {
    pub(super) text: Option<String>,
    pub(super) is_enforced: bool,
    /// `None` in a file of release 0.3.
    #[serde(default)]
    pub(super) tags: Option<BTreeMap<String, String>>,
    /// `None` if the newest stream has neither policy nor tags.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) stream: Option<StreamRights>,
}

/// The enforced policy and the tags of a table's newest stream.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct StreamRights {
    pub(super) label: String,
    pub(super) policy: Option<String>,
    pub(super) tags: BTreeMap<String, String>,
}

impl StreamRights {
    /// Returns the rights of the stream `label` in `row`, if it has any.
    pub(crate) fn of(row: &TableRow, label: &str) -> Option<Self> {
        let (policy, tags) = (row.settings.enforced_policy(label), row.settings.stream_tags(label));
        (policy.is_some() || !tags.is_empty()).then(|| Self {
            label: label.to_owned(),
            policy: policy.map(str::to_owned),
            tags,
        })
    }

    /// Gives these rights to the stream `label` in `row`. The policy then names that stream in place of the earlier one.
    pub(crate) fn give_to(self, row: &mut TableRow, label: &str, now_millis: u64) {
        if let Some(policy) = self.policy {
            let [old, new] = [self.label.as_str(), label].map(|label| format!("/stream/{label}"));
            row.settings.set_policy(label, policy.replace(&old, &new), now_millis, true);
        }
        row.settings.set_stream_tags(label, &self.tags);
    }
}

/// The rows of a lost cluster's users, roles and policies.
struct SavedIdentities {
    rows: Vec<Change>,
    /// Only an encrypted file has secrets.
    is_encrypted: bool,
}

/// The identities, table policies and scalable targets of a lost cluster, kept until they are restored.
#[derive(Default)]
pub(super) struct RestoredRights {
    /// By TableId. `None` if the lost cluster never enforced a policy.
    table_policies: Option<BTreeMap<String, TablePolicy>>,
    /// By table name.
    targets: BTreeMap<String, Vec<Target>>,
    /// `None` if the store has no usable file of them.
    identities: Option<SavedIdentities>,
    /// The tables whose newest tags the lost cluster has not saved.
    with_old_tags: Vec<String>,
    pub(super) warnings: Vec<String>,
}

impl RestoredRights {
    /// Returns the policy and tags for a restored table. Prefers the newest, because those in the table's backup may grant what was
    /// revoked since.
    pub(super) fn policy_of(
        &mut self,
        table_id: &str,
        name: &str,
        in_backup: Option<String>,
    ) -> TablePolicy {
        let newest = self.table_policies.as_ref().map(|all| all.get(table_id));
        if newest.is_some_and(|newest| newest.is_none_or(|newest| newest.tags.is_none())) {
            self.with_old_tags.push(name.to_owned());
        }
        if let Some(newest) = newest.flatten() {
            return newest.clone();
        }
        let is_enforced = self.table_policies.is_some();
        if in_backup.is_some() {
            let advice = if is_enforced {
                "may be outdated"
            } else {
                "takes effect only when you put it again"
            };
            self.warnings
                .push(format!("The resource policy of {name} comes from its backup, and {advice}"));
        }
        TablePolicy { text: in_backup, is_enforced, tags: None, stream: None }
    }

    /// Adds a table to the warning about outdated tags, if the store has no file of identities.
    pub(super) fn note_tags_of_backup(&mut self, name: &str) {
        if self.table_policies.is_none() {
            self.with_old_tags.push(name.to_owned());
        }
    }

    /// Returns all warnings about the rights of the restored tables.
    pub(super) fn into_warnings(mut self) -> Vec<String> {
        if !self.with_old_tags.is_empty() {
            self.warnings.push(format!(
                "The tags of these tables come from their backups. If policies test tags, repeat any later change: {}",
                self.with_old_tags.join(", ")
            ));
        }
        self.warnings
    }
}

impl Rights {
    /// Whether the catalog has any identity, scalable target or enforced policy to save.
    /// Tags alone do not count, because an unencrypted file of identities would block a restore into an encrypted cluster.
    pub(super) fn exist_in(state: &CatalogState) -> bool {
        !state.identities.is_empty()
            || !state.scalable_targets.is_empty()
            || state.tables.values().any(|table| {
                let settings = &table.row.settings;
                settings
                    .resource_policies
                    .keys()
                    .any(|label| settings.enforced_policy(label).is_some())
            })
    }

    fn of(state: &CatalogState) -> Self {
        let policies = state.tables.values().map(|table| {
            let settings = &table.row.settings;
            let text = settings.resource_policies.get("").map(|(text, _)| text.clone());
            let label = table.row.streams.last().map(|stream| stream_label(stream.enabled_millis));
            let policy = TablePolicy {
                text,
                is_enforced: settings.enforced_policy("").is_some(),
                tags: Some(table.row.tags.clone()),
                stream: StreamRights::of(&table.row, label.as_deref().unwrap_or(COMING_STREAM)),
            };
            (table.row.table_id, policy)
        });
        Self {
            identities: Arc::clone(&state.identities),
            table_policies: policies.collect(),
            targets: state.scalable_targets.values().map(|target| target.settings()).collect(),
        }
    }
}

impl Backups {
    /// Returns the rows for the file of identities. Secrets are decrypted, because the restoring cluster has another data key.
    fn rows_to_save(&self, rights: &Rights) -> Result<Vec<IdentityRow>, ApiError> {
        let keys = self.identities.current()?;
        let identities = keys.directory.rows().filter(|(key, _)| !is_token_key_row(key));
        let identities =
            identities.map(|(key, value)| (key.to_owned(), Bytes::copy_from_slice(value)));
        let policies = rights.table_policies.iter().map(|(id, policy)| {
            (
                format!("{TABLE_POLICY}{}", table_uuid(*id)),
                serde_json::json!(policy).to_string().into(),
            )
        });
        let targets = rights.targets.iter().map(|target| {
            let key = format!("{SCALABLE_TARGET}{:032x}", target.id().0);
            (key, serde_json::json!(target).to_string().into())
        });
        Ok(identities
            .chain(policies)
            .chain(targets)
            .map(|(key, value)| IdentityRow { is_secret: is_secret_row(&key), key, value })
            .collect())
    }

    /// Writes the identities into the first store, or into the second one with this mark. Then waits until that is due again.
    pub(super) async fn save_identities(&self, second: Option<u64>) -> Result<Done, RetryLater> {
        // Otherwise this work would end with the last table policy, before it has saved the deletion.
        self.identities.mark_in_use().await.map_err(|error| RetryLater(error.to_string()))?;
        let mut versions = self.cluster.catalog.paced_versions();
        // The version is read first, so any later change of the rows has a greater one.
        let state = self.cluster.catalog.current();
        let (version, master_key) = (state.version, state.master_key_id());
        let saved = Rights::of(&state);
        drop(state);
        let rows = self.rows_to_save(&saved).map_err(|error| RetryLater(error.to_string()))?;
        let written = async move {
            let permit = self.archive.permit(Hlc::ZERO).await?;
            let store = if second.is_some() { self.second_history()? } else { permit.store };
            identities::save(&store, &self.archive.manifest_key()?, version, &rows).await
        };
        written.await.map_err(JobError::from)?;
        let changed = async {
            while Rights::of(&self.cluster.catalog.current()) == saved
                && self.cluster.catalog.current().master_key_id() == master_key
            {
                versions.changed().await;
            }
        };
        // Writing again without a change replaces a file that was lost.
        let _has_changed = timeout(self.timing.check_every, changed).await.is_ok();
        Ok(Done::for_now(PAUSE))
    }

    /// Restores the scalable targets of `table`. A failure becomes a warning in `rights`.
    ///
    /// It runs before the table is ordered. So an interrupted restore loses no target, and a repeated one revives none.
    pub(super) async fn restore_targets_of(&self, table: &str, rights: &mut RestoredRights) {
        let Some(targets) = rights.targets.remove(table) else { return };
        let restored = async {
            let (needed, level) = (FormatLevel::AUTO_SCALING, self.cluster.format_level());
            if level < needed {
                return Err(stator_formats::needs_level("auto scaling", needed, level));
            }
            let body = serde_json::json!(Command::restore(targets)).to_string().into();
            let deadline = Instant::now() + REQUEST_TIMEOUT;
            let answer =
                self.cluster.control(ControlOperation::AutoScaling, body, deadline).await?;
            match serde_json::from_slice::<Result<serde_json::Value, stator_scaling::Error>>(
                &answer,
            ) {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(error)) => Err(ApiError::validation(error.message)),
                Err(problem) => Err(ApiError::internal(problem.to_string())),
            }
        };
        if let Err(error) = Box::pin(restored).await {
            rights.warnings.push(format!("The auto scaling of {table} was not restored: {error}"));
        }
    }

    /// Returns the newest identities in `store`, with the rights that belong to tables. A damaged file gives only a warning, so
    /// that the tables can still be restored.
    pub(super) async fn read_rights(
        &self,
        store: &BackupStore,
    ) -> Result<RestoredRights, ApiError> {
        let found = match identities::newest(store).await.map_err(JobError::from) {
            // The rule ignores the other files in the store, because a forger could replace them all.
            Ok(Some(found)) if !found.is_encrypted && self.has_master_key() => {
                return Err(ApiError::validation(format!(
                    "The newest file in {store}/identities is not encrypted. If the lost cluster had a master key, remove that file \
                     and repeat the restore. Otherwise restore into a cluster without a master key, and add the key afterwards"
                )));
            }
            Ok(Some(found)) => found,
            Ok(None) => return Ok(RestoredRights::default()),
            Err(JobError::Permanent(reason)) => {
                return Ok(RestoredRights {
                    table_policies: Some(BTreeMap::new()),
                    warnings: vec![skipped(&reason)],
                    ..RestoredRights::default()
                });
            }
            Err(problem) => return Err(into_api_error(problem)),
        };
        let (mut table_policies, mut rows, mut warnings) =
            (BTreeMap::new(), Vec::new(), Vec::new());
        let mut targets = BTreeMap::<String, Vec<Target>>::new();
        for IdentityRow { key, value, .. } in found.rows {
            if let Some(id) = key.strip_prefix(TABLE_POLICY) {
                table_policies
                    .extend(serde_json::from_slice(&value).map(|policy| (id.to_owned(), policy)));
            } else if key.starts_with(SCALABLE_TARGET) {
                match serde_json::from_slice::<Target>(&value) {
                    Ok(target) => {
                        targets
                            .entry(target.dimension.resource.table.clone())
                            .or_default()
                            .push(target);
                    }
                    Err(_) => warnings.push(format!("The saved {key} cannot be read")),
                }
            } else {
                rows.push(Change { key, value: Some(value.into()) });
            }
        }
        Ok(RestoredRights {
            table_policies: Some(table_policies),
            targets,
            identities: Some(SavedIdentities { rows, is_encrypted: found.is_encrypted }),
            warnings,
            with_old_tags: Vec::new(),
        })
    }

    /// Restores the identities that `rights` has from `store`, and adds the warnings about them.
    pub(super) async fn restore_identities(
        &self,
        store: &BackupStore,
        rights: &mut RestoredRights,
    ) -> Result<(), ApiError> {
        let Some(SavedIdentities { rows, is_encrypted }) = rights.identities.take() else {
            return Ok(());
        };
        let warnings = &mut rights.warnings;
        let plain = "The identities come from an unencrypted file, which has no secrets. Review them, and create new access keys";
        // The folder is named after the lost cluster, in whichever store it is.
        let url = store.to_string();
        let before = Arc::clone(&self.cluster.catalog.current().identities);
        match self.identities.restore(url.rsplit('/').next().unwrap_or_default(), &rows).await {
            // The first restore always adds a row, which marks its source.
            Ok(_) if before == self.cluster.catalog.current().identities => {
                let repeated = "An earlier recovery has restored the identities. This one leaves them unchanged";
                warnings.extend((!rows.is_empty()).then(|| repeated.to_owned()));
            }
            Ok(kept) => {
                let as_saved = "The identities are as the lost cluster last saved them. Repeat any revocation from its last seconds, or from a time when its backups were failing";
                warnings.extend((!rows.is_empty()).then(|| as_saved.to_owned()));
                warnings.extend((!is_encrypted && !rows.is_empty()).then(|| plain.to_owned()));
                warnings.extend((!kept.is_empty()).then(|| {
                    format!(
                        "This cluster keeps its own identities of these names: {}",
                        kept.join(", ")
                    )
                }));
            }
            Err(error) if error.code.is_retryable() => return Err(error),
            Err(error) => warnings.push(skipped(&error.to_string())),
        }
        Ok(())
    }
}

fn skipped(reason: &str) -> String {
    format!("The identities were not restored: {reason}")
}
