//! The keys that callers may sign with.

use std::path::PathBuf;
use std::time::Duration;

use stator_front::{Access, Sts};
use stator_kit::access::{CredentialsError, CredentialsStore};
use stator_kit::sigv4::{Verifier, VerifierOptions};
use stator_kit::task::TaskOwner;

use super::{AccessOptions, FILES_INTERVAL, Options};

/// How far the clock of a client of the native protocol may be off. SDKs correct their clocks by the service's answers, but
/// these clients do not (docs/internals/dax-protocol.md, "What the server must verify").
const NATIVE_WINDOW: Duration = Duration::from_secs(15 * 60);

pub(super) struct Credentials {
    /// `None`: any caller is served.
    store: Option<CredentialsStore>,
    /// The file to read again when it changes.
    file: Option<PathBuf>,
}

/// Verifies callers in each protocol.
pub(super) struct Verifiers {
    pub(super) http: Access,
    /// Only with a credentials file.
    pub(super) sts: Option<Access>,
    /// `None`: any caller is served.
    pub(super) native: Option<Verifier>,
}

impl Credentials {
    pub(super) fn load(options: &Options) -> Result<Self, CredentialsError> {
        Ok(match &options.access {
            AccessOptions::Anyone => Self { store: None, file: None },
            AccessOptions::Signed { credentials_file } => Self {
                store: Some(CredentialsStore::load(credentials_file)?),
                file: Some(credentials_file.clone()),
            },
            AccessOptions::OwnKey => {
                Self { store: Some(CredentialsStore::of_key(&options.upstream_key)?), file: None }
            }
        })
    }

    /// Verifiers for callers who sign for `region`. They see changes of the credentials file.
    pub(super) fn into_verifiers(self, region: &str, tasks: &TaskOwner) -> Verifiers {
        let Some(store) = self.store else {
            return Verifiers { http: Access::AnyCaller, sts: None, native: None };
        };
        let sts = self.file.is_some().then(|| {
            Access::Signed(Verifier::new(VerifierOptions::new(region, Sts::SERVICE), store.clone()))
        });
        if let Some(file) = self.file {
            store.follow(&file, FILES_INTERVAL, tasks);
        }
        let dynamodb = VerifierOptions::new(region, "dynamodb");
        let dax = VerifierOptions { window: NATIVE_WINDOW, ..VerifierOptions::new(region, "dax") };
        Verifiers {
            http: Access::Signed(Verifier::new(dynamodb, store.clone())),
            sts,
            native: Some(Verifier::new(dax, store)),
        }
    }
}
