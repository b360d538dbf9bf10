//! IAM identities in the catalog: decodes them, knows how fresh they are, and changes them (ADR 0041).

pub mod plan;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use stator_access::{IssuedKey, IssuedKeys, KeyDirectory, STALENESS_MAX};
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::identities::{IdentityRow, IdentityRows};
use stator_core::Cluster;
use stator_core::room::Room;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_iam::{Change, Directory, Seed, is_secret_row};
use stator_kit::clock::WallClock as _;
use stator_kit::sigv4::SigV4Error;
use stator_kit::task::boxed;
use stator_model::error::{ApiError, ErrorCode};
use tokio::time::{Instant, sleep, timeout_at};

use self::plan::IdentitiesCommand;

/// How often a node confirms its identities. Changes arrive by replication, so this only tells a current node from one that is cut
/// off.
pub const CONFIRM_EVERY: Duration = Duration::from_secs(5);
const CONFLICT_BACKOFF_MAX: Duration = Duration::from_millis(30);

/// Rows with this prefix have no value, and are not part of the directory.
const MARKERS: &str = "cluster/";
/// A marker that outlives the last identity, so that backups also record the deletion of that one.
const IN_USE: &str = "cluster/in-use";

/// The room that keeps the catalog's IAM identities decoded, and commits their changes.
pub struct Identities {
    cluster: Arc<Cluster>,
    decoded: RwLock<Decoded>,
    /// The catalog has every change from before this moment. `None` after a start.
    confirmed: Mutex<Option<Instant>>,
    /// Held during a change, because concurrent changes from one node would only conflict.
    changing: tokio::sync::Mutex<()>,
}

/// The catalog's rows of identities, and the directory that was decoded from them.
#[derive(Clone)]
struct Decoded {
    rows: Arc<IdentityRows>,
    keys: Arc<KeyDirectory>,
}

impl Room for Identities {
    fn start(self: Arc<Self>) {
        self.cluster.run("identities", &self, async |room| {
            room.cluster.tasks.token().run_until_cancelled(room.keep_up()).await;
        });
    }
}

impl IssuedKeys for Identities {
    fn issued_key(
        &self,
        id: &str,
        session_token: Option<&[u8]>,
    ) -> Result<Arc<IssuedKey>, SigV4Error> {
        let keys = self
            .trusted()
            .map_err(|error| SigV4Error::Unavailable(error.message.unwrap_or_default().into()))?;
        keys.issued_key(id, session_token)
    }
}

impl Identities {
    /// Creates the room. It trusts no identity until its first confirmation.
    pub fn new(cluster: &Arc<Cluster>) -> Arc<Self> {
        let keys = Arc::new(KeyDirectory::new(Directory::new(cluster.account_id())));
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            decoded: RwLock::new(Decoded { rows: Arc::default(), keys }),
            confirmed: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
        })
    }

    /// Returns the identities in this node's catalog, which may be stale.
    ///
    /// # Errors
    /// A 5xx if a row cannot be decrypted or decoded.
    pub fn current(&self) -> Result<Arc<KeyDirectory>, ApiError> {
        let decoded = self.decoded.read();
        if Arc::ptr_eq(&decoded.rows, &self.cluster.catalog.current().identities) {
            return Ok(Arc::clone(&decoded.keys));
        }
        drop(decoded);
        Ok(self.decode()?.keys)
    }

    /// Returns the identities in this node's catalog, unless this node has been cut off for too long.
    ///
    /// # Errors
    /// A 5xx if the last confirmation is too old, or a row cannot be read.
    pub fn trusted(&self) -> Result<Arc<KeyDirectory>, ApiError> {
        if self.confirmed.lock().is_none_or(|confirmed| confirmed.elapsed() > STALENESS_MAX) {
            return Err(ApiError::unavailable(
                "This node cannot confirm its IAM identities with a majority of its cluster.",
            ));
        }
        self.current()
    }

    /// Returns random bytes for new secrets and ids.
    pub fn seed(&self) -> Seed {
        let mut seed = Seed::default();
        self.cluster.random.fill_bytes(&mut seed);
        seed
    }

    /// Brings the whole catalog up to date.
    ///
    /// # Errors
    /// Those of [`Cluster::barrier`].
    #[boxed]
    pub async fn confirm(&self, deadline: Instant) -> Result<(), ApiError> {
        let began = Instant::now();
        self.cluster.barrier(deadline).await?;
        let mut confirmed = self.confirmed.lock();
        *confirmed = Some(began).max(*confirmed);
        Ok(())
    }

    /// Commits the changes that `plan` makes of the newest identities. After a conflict, `plan` runs again.
    ///
    /// # Errors
    /// ThrottlingException if nothing was changed until the deadline. After a 500 the outcome is unknown.
    #[boxed]
    pub async fn change(
        &self,
        deadline: Instant,
        plan: &mut (dyn FnMut(&KeyDirectory) -> Vec<Change> + Send),
    ) -> Result<(), ApiError> {
        let busy =
            || ApiError::new(ErrorCode::ThrottlingException, "Too many concurrent IAM changes");
        let _alone = timeout_at(deadline, self.changing.lock()).await.map_err(|_| busy())?;
        while Instant::now() < deadline {
            self.confirm(deadline).await?;
            let Decoded { rows, keys } = self.decode()?;
            let changes = plan(&keys);
            if changes.is_empty() {
                return Ok(());
            }
            match self.commit(&rows, changes, deadline).await {
                Err(error) if error.code == plan::CONFLICT => {
                    sleep(self.cluster.random.jitter(CONFLICT_BACKOFF_MAX)).await
                }
                outcome => return outcome,
            }
        }
        Err(busy())
    }

    /// Makes all nodes encrypt new session tokens under `secret`: see [`Directory::pin_token_key`].
    ///
    /// # Errors
    /// Those of [`Self::change`].
    #[boxed]
    pub async fn pin_token_key(&self, secret: &str, deadline: Instant) -> Result<(), ApiError> {
        let now = self.cluster.clock.now();
        self.change(deadline, &mut |keys| keys.directory.pin_token_key(secret, now)).await
    }

    /// From now on, the catalog has rows of identities, even if it has no identity.
    #[boxed]
    pub async fn mark_in_use(&self) -> Result<(), ApiError> {
        if !self.cluster.catalog.current().identities.is_empty() {
            return Ok(());
        }
        self.commit(&IdentityRows::new(), Vec::new(), Instant::now() + REQUEST_TIMEOUT).await
    }

    /// Adds the rows of a lost cluster. Returns the names of those that this cluster has with other contents, and keeps.
    ///
    /// A second restore from `source` adds nothing, because it would bring back what was deleted since the first.
    #[boxed]
    pub async fn restore(&self, source: &str, rows: &[Change]) -> Result<Vec<String>, ApiError> {
        let (done, mut kept) = (format!("{MARKERS}restored/{source}"), Vec::new());
        self.change(Instant::now() + REQUEST_TIMEOUT, &mut |keys| {
            kept.clear();
            if self.cluster.catalog.current().identities.contains_key(&done) {
                return Vec::new();
            }
            let mut added = vec![marker(&done)];
            for row in rows {
                match keys.directory.row(&row.key) {
                    None => added.push(row.clone()),
                    held if held == row.value.as_deref() => {}
                    Some(_) => kept.push(row.key.clone()),
                }
            }
            added
        })
        .await?;
        Ok(kept)
    }

    /// Has the leader of the meta group commit `changes`, provided that the identities still equal `basis`.
    async fn commit(
        &self,
        basis: &IdentityRows,
        changes: Vec<Change>,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        // A leader of an older release could not read the command.
        plan::check_level(&self.cluster.catalog.current())?;
        let mut command =
            IdentitiesCommand { basis: plan::digest(basis), ..IdentitiesCommand::default() };
        for Change { key: name, value } in changes.into_iter().chain([marker(IN_USE)]) {
            match value {
                Some(value) => command.put.push(self.seal(name, value)?),
                None => command.delete.push(name),
            }
        }
        let body = postcard::to_stdvec(&command)
            .map_err(|problem| ApiError::internal(problem.to_string()))?;
        self.cluster.control(ControlOperation::Identities, body.into(), deadline).await?;
        // The caller's next request to this node should see the change. It is committed either way.
        drop(self.confirm(deadline).await);
        Ok(())
    }

    /// Brings the decoded directory up to date with this node's catalog, and returns it.
    fn decode(&self) -> Result<Decoded, ApiError> {
        let mut held = self.decoded.write();
        let rows = Arc::clone(&self.cluster.catalog.current().identities);
        if !Arc::ptr_eq(&held.rows, &rows) {
            let deleted = held.rows.keys().filter(|name| !rows.contains_key(*name));
            let mut changes: Vec<Change> =
                deleted.map(|name| Change { key: name.clone(), value: None }).collect();
            for row in rows.values().filter(|row| held.rows.get(&row.name) != Some(row)) {
                changes.push(Change { key: row.name.clone(), value: Some(self.open(row)?) });
            }
            changes.retain(|change| !change.key.starts_with(MARKERS));
            let directory = held.keys.directory.apply(changes);
            for row in directory.unreadable_rows() {
                tracing::error!(row, "an IAM entity cannot be read, and grants nothing");
            }
            *held = Decoded { rows, keys: Arc::new(KeyDirectory::new(directory)) };
        }
        Ok(held.clone())
    }

    /// Returns the row for a value. A secret is encrypted if the cluster encrypts at rest.
    fn seal(&self, name: String, value: Vec<u8>) -> Result<IdentityRow, ApiError> {
        let sealed = if is_secret_row(&name) {
            self.cluster.seal_secret(name.as_bytes(), &value)?
        } else {
            None
        };
        Ok(IdentityRow {
            name,
            is_sealed: sealed.is_some(),
            value: sealed.unwrap_or_else(|| value.into()),
        })
    }

    /// Returns the row's value, decrypted if it is sealed.
    fn open(&self, row: &IdentityRow) -> Result<Vec<u8>, ApiError> {
        match row.is_sealed {
            true => Ok(self.cluster.open_secret(row.name.as_bytes(), &row.value)?),
            false => Ok(row.value.to_vec()),
        }
    }

    /// Confirms the identities periodically. The leader of the meta group also maintains them. Never returns.
    async fn keep_up(&self) {
        loop {
            if !self.cluster.catalog.current().identities.is_empty() {
                let deadline = Instant::now() + REQUEST_TIMEOUT;
                let outcome = match self.cluster.leads_meta() {
                    true => self.change(deadline, &mut |keys| self.upkeep(&keys.directory)).await,
                    false => self.confirm(deadline).await,
                };
                if let Err(problem) = outcome {
                    tracing::debug!(%problem, "the identities could not be confirmed");
                }
            }
            sleep(CONFIRM_EVERY).await;
        }
    }

    /// Rotates the keys of session tokens, and encrypts the secrets from before the master key.
    fn upkeep(&self, directory: &Directory) -> Vec<Change> {
        let (rotation, state) = (
            directory.maintain(self.cluster.clock.now(), &self.seed()),
            self.cluster.catalog.current(),
        );
        if !rotation.is_empty() || !state.is_encrypted() {
            return rotation;
        }
        let plain =
            state.identities.values().filter(|row| is_secret_row(&row.name) && !row.is_sealed);
        plain.map(|row| Change { key: row.name.clone(), value: Some(row.value.to_vec()) }).collect()
    }
}

fn marker(name: &str) -> Change {
    Change { key: name.to_owned(), value: Some(Vec::new()) }
}
