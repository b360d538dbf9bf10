//! Sets up what guards a node's ports: credentials, TLS, identity providers and the audit log.

mod discovery;

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use prometheus_client::registry::Registry;
use stator_audit::{AuditLog, AuditStore, AuditWriter, Process};
use stator_backup_files::BackupStore;
use stator_database::Database;
use stator_kit::access::CredentialsStore;
use stator_kit::task::TaskOwner;
use stator_kit::tls::{ALPN_HTTP1, MutualTls, ReloadingServerConfig, TlsFiles};

use super::{BackupPlace, NodeOptions, Seams};
use crate::error::StartError;

const RELOAD_EVERY: Duration = Duration::from_secs(2);

/// The credentials, the certificate and the audit log of a node's ports. Both files are reloaded when they change.
pub(super) struct Access {
    pub(super) credentials: Option<CredentialsStore>,
    pub(super) tls: Option<ReloadingServerConfig>,
    pub(super) audit: AuditLog,
}

impl Access {
    pub(super) fn start(
        options: &NodeOptions,
        seams: &Seams,
        database: &Arc<OnceLock<Arc<Database>>>,
        registry: &mut Registry,
        tasks: &TaskOwner,
    ) -> Result<(Self, AuditWriter), StartError> {
        let (mut credentials, mut tls) = (None, None);
        if let Some(path) = &options.credentials_file {
            credentials.insert(CredentialsStore::load(path)?).follow(path, RELOAD_EVERY, tasks);
        }
        let unusable = |problem| StartError::Tls(Box::new(problem));
        if let Some(dir) = &options.access.api_tls_dir {
            let loaded = ReloadingServerConfig::load(
                TlsFiles::in_directory(dir),
                MutualTls::Off,
                &[ALPN_HTTP1],
            );
            tls.insert(loaded.map_err(unusable)?).follow(RELOAD_EVERY, tasks);
        }
        discovery::start(&options.access, database, tasks).map_err(unusable)?;
        let store = AuditFolder {
            place: options.backups.clone(),
            database: Arc::clone(database),
            opened: OnceLock::new(),
        };
        let process = Process {
            name: options.name.clone(),
            clock: Arc::clone(&seams.clock),
            random: Arc::clone(&seams.random),
            store: (!matches!(options.backups, BackupPlace::None)).then(|| Arc::new(store) as _),
        };
        let (audit, writer) = AuditLog::start(&options.access.audit, process, registry)?;
        Ok((Self { credentials, tls, audit }, writer))
    }
}

/// `audit/` in the cluster's folder of the backup store, which no import can read.
struct AuditFolder {
    place: BackupPlace,
    /// The folder is named after the cluster.
    database: Arc<OnceLock<Arc<Database>>>,
    opened: OnceLock<BackupStore>,
}

impl AuditFolder {
    fn store(&self) -> io::Result<&BackupStore> {
        if let Some(store) = self.opened.get() {
            return Ok(store);
        }
        let database = self
            .database
            .get()
            .ok_or_else(|| io::Error::other("this node is not part of a cluster yet"))?;
        let store = self
            .place
            .open(database.cluster.identity().founding.cluster_id)
            .map_err(io::Error::other)?;
        let store = store.ok_or(io::ErrorKind::NotFound)?;
        Ok(self.opened.get_or_init(|| store))
    }
}

impl AuditStore for AuditFolder {
    fn put(&self, name: String, bytes: Bytes) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            self.store()?.put(&format!("audit/{name}"), bytes).await.map_err(io::Error::other)
        })
    }
}
