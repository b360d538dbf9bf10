//! What a proxy can be told, checked by [`crate::config`].

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use http::Uri;
use stator_audit::AuditOptions;
use stator_dax_cluster::election::LeaseStore;
use stator_dax_cluster::peer::Peer;
use stator_kit::sigv4::AccessKey;

use crate::operations::TableTtls;
use crate::sidecar::Role;

/// All settings of a proxy, in any of its modes.
#[derive(Debug)]
pub struct Options {
    /// The upstream: an endpoint of DynamoDB, or the cache cluster behind a sidecar.
    pub upstream: Uri,
    /// Other endpoints of the same upstream. The proxy spreads its requests over those that answer.
    pub other_upstreams: Vec<Uri>,
    /// PEM of the authorities that an https upstream is verified against.
    pub upstream_ca_file: PathBuf,
    /// Signs the requests to the upstream.
    pub upstream_key: UpstreamKey,
    /// Region of the upstream, which callers sign for. `None`: the proxy asks the upstream.
    pub region: Option<String>,
    /// Account of the upstream.
    pub account_id: String,
    /// Whose requests the proxy serves.
    pub access: AccessOptions,
    /// Where clients connect. Port 0 takes any free port, here and below.
    pub listen: SocketAddr,
    /// Where clients connect under TLS, if that port is wanted.
    pub tls: Option<TlsOptions>,
    /// The cache cluster that this node belongs to; `None`: it is alone.
    pub cluster: Option<ClusterOptions>,
    /// Whether this is a sidecar: the upstream is a cache cluster, which says what changes.
    pub sidecar: bool,
    /// Where the proxy serves liveness, readiness and metrics.
    pub ops_listen: SocketAddr,
    /// Where the identity and the attribute lists are kept. `None`: they are as old as the process.
    pub data_dir: Option<PathBuf>,
    /// The table of the upstream that keeps the attribute lists, for nodes whose directories do not last.
    pub list_table: Option<String>,
    /// Whether the cache follows the writes that bypass it.
    pub coherence: Option<CoherenceOptions>,
    /// The size, the TTLs and the read consistency of the caches.
    pub cache: CacheOptions,
    /// What the audit log records, and where.
    pub audit: AuditOptions,
}

/// The source of the key that signs requests to the upstream.
#[derive(Debug)]
pub enum UpstreamKey {
    /// One access key for the life of the process.
    Static(AccessKey),
    /// The places where AWS tools look for a key or a role. The key is renewed before it expires.
    Chain {
        /// The profile to use instead of the default order.
        profile: Option<String>,
    },
    /// Only for a sidecar.
    Role(Role),
}

impl From<AccessKey> for UpstreamKey {
    fn from(key: AccessKey) -> Self {
        Self::Static(key)
    }
}

/// The coherent mode.
#[derive(Clone, Debug, Default)]
pub struct CoherenceOptions {
    /// Whether [`CacheOptions::item_ttl`] is only the default, which does not apply under the change feed.
    pub is_item_ttl_default: bool,
    /// The same for [`CacheOptions::query_ttl`].
    pub is_query_ttl_default: bool,
    /// Endpoint of the streams. `None`: the one that belongs to the upstream.
    pub streams: Option<Uri>,
}

/// The port for clients under TLS. It takes both protocols, like the other port.
#[derive(Clone, Debug)]
pub struct TlsOptions {
    /// Where clients connect under TLS.
    pub listen: SocketAddr,
    /// Directory with `tls.crt` and `tls.key`, as Kubernetes mounts a `kubernetes.io/tls` Secret. The proxy reads them again
    /// when they change.
    pub directory: PathBuf,
    /// Whether the other port refuses everything but the health check.
    pub is_required: bool,
}

/// Whose requests are served.
#[derive(Debug)]
pub enum AccessOptions {
    /// Any caller's, unsigned ones included. Only for loopback.
    Anyone,
    /// Those signed with a key of the credentials file, or one that the upstream has issued.
    Signed {
        /// The JSON file with the callers' keys. The proxy reads it again when it changes.
        credentials_file: PathBuf,
    },
    /// Those signed with the key of this process, or a session of its role. A sidecar passes all others on.
    OwnKey,
}

/// The caches.
#[derive(Clone, Debug)]
pub struct CacheOptions {
    /// Bytes of both caches, overhead counted.
    pub size_bytes: u64,
    /// `None`: items do not expire.
    pub item_ttl: Option<Duration>,
    /// `None`: pages are not cached.
    pub query_ttl: Option<Duration>,
    /// The tables with another `item_ttl`.
    pub item_ttls: TableTtls,
    /// The tables with another `query_ttl`.
    pub query_ttls: TableTtls,
    /// Whether a Query sees every write that was acknowledged through the cache. A sidecar follows its cluster instead.
    pub fresh_queries: bool,
    /// Whether a missing item is read consistently.
    pub strong_fills: bool,
    /// Requests that wait for the upstream; the proxy refuses more.
    pub requests_max: usize,
    /// The most connections to each port for clients.
    pub connections_max: usize,
    /// The budget for the bytes of all requests in flight. `None`: it follows the memory limit of the process.
    pub request_memory_bytes: Option<usize>,
}

/// The cache cluster that a node belongs to.
#[derive(Debug)]
pub struct ClusterOptions {
    /// Where peers connect.
    pub listen: SocketAddr,
    /// This node's name among the peers.
    pub name: String,
    /// All nodes that may ever run, this one among them.
    pub peers: Vec<Peer>,
    /// The address that clients reach this node at.
    pub advertise: IpAddr,
    /// How the nodes find their primary.
    pub primary: PrimaryOptions,
    /// Directory with `ca.crt`, `tls.crt` and `tls.key` of the nodes, for mutual TLS between them. `None`: no TLS.
    pub tls_dir: Option<PathBuf>,
}

/// How the nodes find their primary.
pub enum PrimaryOptions {
    /// By the Lease of this name in the pod's namespace.
    Kubernetes(String),
    /// By the item `name` in this table of the upstream.
    Table {
        /// The table, which the nodes create if it is missing.
        table: String,
        /// The partition key of the item.
        name: String,
    },
    /// By a lease that is kept elsewhere.
    Lease(Box<dyn LeaseStore>),
    /// It is always the node of this name.
    Fixed(String),
}

impl std::fmt::Debug for PrimaryOptions {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Kubernetes(name) => formatter.debug_tuple("Kubernetes").field(name).finish(),
            Self::Table { table, name } => {
                formatter.debug_tuple("Table").field(table).field(name).finish()
            }
            Self::Lease(_) => formatter.write_str("Lease"),
            Self::Fixed(name) => formatter.debug_tuple("Fixed").field(name).finish(),
        }
    }
}
