//! The keys that callers may sign with.

use std::path::PathBuf;
use std::sync::Arc;

use stator_access::Authenticator;
use stator_kit::access::{CredentialsError, CredentialsStore};
use stator_kit::sigv4::VerifierOptions;

use super::{AccessOptions, Base, FILES_INTERVAL, Options, UpstreamKey};
use crate::access::Gate;
use crate::operations::Proxy;
use crate::sidecar::PodKeys;

pub(super) struct Credentials {
    /// `None` in `dev` and in a sidecar.
    store: Option<CredentialsStore>,
    /// The file to read again when it changes.
    file: Option<PathBuf>,
}

impl Credentials {
    pub(super) fn load(options: &Options) -> Result<Self, CredentialsError> {
        Ok(match &options.access {
            AccessOptions::Anyone | AccessOptions::OwnKey => Self { store: None, file: None },
            AccessOptions::Signed { credentials_file } => Self {
                store: Some(CredentialsStore::load(credentials_file)?),
                file: Some(credentials_file.clone()),
            },
        })
    }

    pub(super) fn store(&self) -> Option<CredentialsStore> {
        self.store.clone()
    }

    /// Starts to follow the credentials file, or to assume the sidecar's role.
    pub(super) fn into_gate(
        self,
        options: &Options,
        region: &str,
        proxy: &Proxy,
        base: &Base,
    ) -> Gate {
        if let (Some(store), Some(file)) = (&self.store, &self.file) {
            store.follow(file, FILES_INTERVAL, &base.tasks);
        }
        let pod = matches!(options.access, AccessOptions::OwnKey).then(|| {
            let role = match &options.upstream_key {
                UpstreamKey::Static(_) | UpstreamKey::Chain { .. } => None,
                UpstreamKey::Role(role) => Some(role.clone()),
            };
            let keys = PodKeys::new(Arc::clone(&proxy.upstream), role, region);
            base.spawn_until_stopped("role session", Arc::clone(&keys).renew(base.tasks.clone()));
            keys
        });
        let dynamodb = VerifierOptions::new(region, "dynamodb");
        let dax = VerifierOptions::new(region, "dax");
        Gate {
            authenticator: Authenticator::new(self.store, dynamodb.clone()),
            pod,
            policies: Arc::clone(&proxy.policies),
            dynamodb,
            dax,
        }
    }
}
