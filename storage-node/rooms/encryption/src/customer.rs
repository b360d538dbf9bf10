//! Follows customer managed keys: each node fetches their data keys, and the leader of the meta group checks for revocations.

use std::sync::Arc;
use std::time::Duration;

use futures::stream;
use futures::stream::{FuturesUnordered, StreamExt as _};
use stator_catalog::keyring::KeyUnavailable;
use stator_catalog::message::{DataAnswer, DataRequest, Refusal};
use stator_catalog::rows::keys::{DataKeyRow, KeyAccess};
use stator_keys::{DataKey, KeyError, WrappedKey};
use stator_table::keys::StorageId;
use tokio::time::{Instant, sleep, timeout};

use super::Encryption;

/// How long nodes keep the key of a closed table, so that committed transactions and the archive can finish.
const DRAIN_MILLIS: u64 = 300_000;
const RETRY_AFTER: Duration = Duration::from_secs(1);
const CONFIRM_EVERY: Duration = Duration::from_secs(5);
const PEER_TIMEOUT: Duration = Duration::from_millis(500);
const CALLS_AT_ONCE: usize = 16;

impl Encryption {
    /// Keeps exactly the keys in memory that this node may have. Never returns.
    pub(super) async fn fill_keyring(&self) {
        let catalog = &self.cluster.catalog;
        let mut versions = catalog.paced_versions();
        loop {
            self.source.reload().await;
            let (state, now) = (catalog.current(), self.cluster.now_millis());
            self.metrics.observe(&state);
            catalog
                .keyring
                .retain(|id| state.keys.get(&id).is_some_and(|row| may_hold(&row.access, now)));
            let mut fetches = Vec::new();
            for row in state.keys.values().filter(|row| may_hold(&row.access, now)) {
                if matches!(catalog.keyring.get(row), Err(KeyUnavailable::NotFetched)) {
                    fetches.push(self.fetch(row));
                }
            }
            stream::iter(fetches).buffer_unordered(CALLS_AT_ONCE).collect::<()>().await;
            let _changed = timeout(RETRY_AFTER, versions.changed()).await;
        }
    }

    /// Puts the row's data key into the keyring. Asks the peers first, so that a node can restart while the key service is away.
    async fn fetch(&self, row: &DataKeyRow) {
        let key = match self.key_of_peers(row.storage_id).await {
            Some(key) => Ok(key),
            None if row.access.is_closed() => return,
            None => self.source.unwrap(&row.wrapped, &self.cluster.random).await,
        };
        match key {
            Ok(key) => self.cluster.catalog.keyring.insert(row.storage_id, key),
            Err(problem) => tracing::debug!(%problem, "cannot fetch a data key; will retry"),
        }
    }

    async fn key_of_peers(&self, id: StorageId) -> Option<DataKey> {
        let (request, deadline) =
            (DataRequest::DataKey(id), self.cluster.deadline_after(PEER_TIMEOUT, 2));
        let mut answers: FuturesUnordered<_> = self
            .cluster
            .other_nodes()
            .map(|node| self.cluster.call(node, &request, deadline))
            .collect();
        while let Some(answer) = answers.next().await {
            if let Ok(DataAnswer::DataKey(wrapped)) = answer
                && let Ok(key) = self.source.unwrap_local(&wrapped, &self.cluster.random)
            {
                return Some(key);
            }
        }
        None
    }

    /// Returns a table's data key for another node, wrapped with the cluster's master key.
    pub fn key_for_peer(&self, id: StorageId) -> Result<WrappedKey, Refusal> {
        let (key, wrapped) = self.cluster.catalog.data_key(id)?.ok_or(Refusal::NotExecuted)?;
        self.cluster.catalog.keyring.check_confirmed(&wrapped)?;
        let master = self.cluster.catalog.current().master_key_id().ok_or(Refusal::NotExecuted)?;
        Ok(self.wrap(master, false, &key)?)
    }

    /// Periodically confirms that this node's catalog is current. Revocations arrive by replication, so this loop only detects that
    /// the node is cut off. Never returns.
    pub(super) async fn confirm_customer_keys(&self) {
        let catalog = &self.cluster.catalog;
        loop {
            let began = Instant::now();
            let has_none =
                catalog.current().keys.values().all(|row| row.wrapped.customer_arn().is_none());
            if has_none || self.cluster.barrier(began + CONFIRM_EVERY).await.is_ok() {
                catalog.keyring.confirm(began);
            }
            sleep(CONFIRM_EVERY).await;
        }
    }

    /// Periodically checks the customer keys with their key services, as the leader of the meta group. Never returns.
    pub(super) async fn check_customer_keys(&self) {
        loop {
            if !self.cluster.leads_meta() {
                sleep(RETRY_AFTER).await;
                continue;
            }
            let state = self.cluster.catalog.current();
            let rows = state.keys.values().filter(|row| row.wrapped.master_key_id().is_none());
            let checks: Vec<_> = rows.map(|row| self.check(Arc::clone(row))).collect();
            stream::iter(checks).buffer_unordered(CALLS_AT_ONCE).collect::<()>().await;
            sleep(self.source.check_interval()).await;
        }
    }

    /// Asks the key service to unwrap the row's data key, and records any change of access.
    async fn check(&self, row: Arc<DataKeyRow>) {
        let problem = self.source.unwrap(&row.wrapped, &self.cluster.random).await.err();
        let access = next_access(
            &row.access,
            problem.as_ref(),
            self.cluster.now_millis(),
            self.source.grace(),
        );
        if access == row.access {
            if problem.is_none()
                && let Err(problem) = Box::pin(self.follow_rotation(&row)).await
            {
                tracing::warn!(%problem, "cannot rewrap a data key with the newest version of its key");
            }
            return;
        }
        let key = row.wrapped.customer_arn();
        match &problem {
            Some(problem) => {
                tracing::warn!(key, %problem, is_closed = access.is_closed(), "a table's key is inaccessible")
            }
            None => tracing::info!(key, "a table's key is accessible again"),
        }
        self.write_rows(&|state, _| {
            let held = state
                .keys
                .get(&row.storage_id)
                .filter(|held| held.wrapped == row.wrapped && held.access == row.access);
            Ok(Vec::from_iter(held.map(|held| {
                DataKeyRow { access: access.clone(), ..DataKeyRow::clone(held) }.put()
            })))
        })
        .await;
    }

    /// Rewraps the data key after a rotation in Vault, so that the owner can retire the old version.
    async fn follow_rotation(&self, row: &DataKeyRow) -> Result<(), KeyError> {
        let Some(arn) = row.wrapped.customer_arn() else { return Ok(()) };
        if !self.source.has_newer_version(arn, &row.wrapped.ciphertext).await? {
            return Ok(());
        }
        let key = self.source.unwrap(&row.wrapped, &self.cluster.random).await?;
        let (region, account) = (self.cluster.region(), self.cluster.account_id());
        let wrapped = self.source.wrap_customer(arn, region, account, &key).await?;
        self.write_rows(&|state, _| {
            let held = state.keys.get(&row.storage_id).filter(|held| ***held == *row);
            Ok(Vec::from_iter(
                held.map(|held| held.rewrapped(wrapped.clone(), self.cluster.now_millis()).put()),
            ))
        })
        .await;
        Ok(())
    }
}

/// Whether a node may keep a data key in memory. The key of a closed table stays for some minutes, so that pending work can finish.
pub fn may_hold(access: &KeyAccess, now_millis: u64) -> bool {
    !matches!(access, KeyAccess::Closed { since_millis, .. } if now_millis.saturating_sub(*since_millis) > DRAIN_MILLIS)
}

/// Returns the access to a table after a check of its customer key, which has failed with `problem` or succeeded.
///
/// A revocation closes the table at once. Other failures close it after they have lasted for `grace`.
pub fn next_access(
    held: &KeyAccess,
    problem: Option<&KeyError>,
    now_millis: u64,
    grace: Duration,
) -> KeyAccess {
    let Some(problem) = problem else { return KeyAccess::Granted };
    let since_millis = match held {
        KeyAccess::Granted => now_millis,
        KeyAccess::Unreachable { since_millis } => *since_millis,
        KeyAccess::Closed { .. } => return held.clone(),
    };
    if !problem.is_revoked()
        && Duration::from_millis(now_millis.saturating_sub(since_millis)) < grace
    {
        return KeyAccess::Unreachable { since_millis };
    }
    KeyAccess::Closed { since_millis: now_millis, message: problem.api_message() }
}
