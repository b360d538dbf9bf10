//! Why a node cannot start.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use stator_catalog::CatalogError;
use stator_engine::EngineError;
use stator_volume::identity::{BootstrapError, IdentityError};

/// Why a node cannot start. Every variant ends the process with its message.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The port is taken, or the process may not use it.
    #[error("cannot listen on {address}: {source}; choose another address with {flag}")]
    Listen {
        /// The flag that sets the address.
        flag: &'static str,
        /// The address that cannot be bound.
        address: SocketAddr,
        /// The error of the operating system.
        #[source]
        source: io::Error,
    },
    /// The data directory cannot be used.
    #[error("{path}: {source}")]
    DataDir {
        /// The file or directory that cannot be used.
        path: PathBuf,
        /// The error of the file system.
        #[source]
        source: io::Error,
    },
    /// Another process holds the lock of the data directory.
    #[error("{path} is in use by another storage-node process")]
    InUse {
        /// The data directory.
        path: PathBuf,
    },
    /// The credentials file cannot be used.
    #[error(transparent)]
    Credentials(#[from] stator_kit::access::CredentialsError),
    /// The audit log cannot be started.
    #[error(transparent)]
    Audit(#[from] stator_audit::StartError),
    /// The certificates cannot be used.
    #[error("certificates: {0}")]
    Tls(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The volume's identity cannot be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The node cannot become part of its cluster.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// A node of several that no other can reach, and so would only be in the way.
    #[error("this node cannot communicate with the other nodes of its cluster: {0}")]
    CutOff(String),
    /// The node was given another name, and cannot have it.
    #[error("{0}")]
    Name(String),
    /// The store cannot be opened.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The groups cannot be started.
    #[error("replication: {0}")]
    Replication(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The catalog cannot be read.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
}

impl StartError {
    /// Returns what the volume has lost, if that is why the node cannot start.
    pub(crate) fn loss(&self) -> Option<String> {
        match self {
            Self::Engine(cause @ (EngineError::Damaged(_) | EngineError::Incomplete { .. })) => {
                Some(cause.to_string())
            }
            Self::Replication(cause) => {
                cause.downcast_ref::<stator_replication::StartError>()?.loss()
            }
            _ => None,
        }
    }
}
