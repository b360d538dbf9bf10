//! Flags and environment variables.

mod cache;
mod cluster;
mod dev;
mod serve;
mod sidecar;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use http::Uri;
use stator_kit::telemetry::TelemetryArgs;
use stator_model::wording::Wording;

pub use self::cache::{CacheArgs, FillConsistency, SizeArgs};
pub use self::cluster::ClusterArgs;
pub use self::dev::DevArgs;
pub use self::serve::ServeArgs;
pub use self::sidecar::SidecarArgs;
use crate::invalidate::InvalidateArgs;
use crate::run::{Options, TlsOptions};

/// A DAX-compatible cache in front of any DynamoDB endpoint.
#[derive(Debug, Parser)]
#[command(name = "dax-proxy", version)]
pub struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub action: Action,
    /// Wording of error messages for which DynamoDB has two: `classic` or `current`. Set the same value on
    /// the upstream and on all its caches.
    #[arg(long, env = "STATOR_WORDING", default_value_t = Wording::Current, global = true)]
    pub wording: Wording,
}

/// The subcommands of the program.
#[derive(Debug, Subcommand)]
#[expect(clippy::large_enum_variant, reason = "a process has one")]
pub enum Action {
    /// Runs the proxy.
    #[command(flatten)]
    Run(Command),
    /// Drops a table or an item from all nodes of a running cache. Needs an administrator's key.
    Invalidate(InvalidateArgs),
}

/// The modes in which the proxy runs.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Runs on a developer's machine: serves any caller, and listens on loopback only.
    Dev(DevArgs),
    /// Runs a cache node: verifies every signature, and signs requests to the upstream with its own key.
    Serve(ServeArgs),
    /// Runs in a pod, in front of a cache cluster: listens on loopback, serves hits to callers with its own key or role, and
    /// forwards all other requests.
    Sidecar(SidecarArgs),
}

/// Flags of an https upstream.
#[derive(Args, Clone, Debug)]
pub struct UpstreamTlsArgs {
    /// PEM file of the CA certificates that an https upstream is verified against. It is read again when it changes.
    #[arg(
        long,
        env = "STATOR_UPSTREAM_CA_FILE",
        default_value = stator_kit::tls::SYSTEM_CA_FILE
    )]
    upstream_ca_file: PathBuf,
}

/// Flags that contradict each other, or a value that is not valid.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The endpoint of the upstream is not an http or https URL, or has a path.
    #[error("{0}: must be an http or https URL without a path")]
    Upstream(Uri),
    /// `dev` takes any caller, and a sidecar is for its own pod.
    #[error("{0} {1}: dev and sidecar listen on loopback addresses only")]
    NotLoopback(&'static str, SocketAddr),
    /// A failover must not lose TLS.
    #[error("--upstream or --cluster must have only http URLs, or only https URLs")]
    MixedSchemes,
    /// A sidecar has neither an access key nor a role to sign with.
    #[error(
        "a key is needed in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or a role in AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE"
    )]
    NoKeyOrRole,
    /// After a stream has invalidated an item, a fill from a replica that lags would bring the old one back.
    #[error("--coherent needs --fill-consistency strong")]
    CoherentFills,
    /// An endpoint for streams is named, but the coherent mode is off.
    #[error("--streams-upstream needs --coherent")]
    UnusedStreams,
    /// The node has peers, but no name of its own.
    #[error("--peers needs --node-name, this node's name among them")]
    NoNodeName,
    /// The node's name is not among the peers.
    #[error("--node-name {0} is not in --peers")]
    NodeName(String),
    /// A name or an address that two peers have.
    #[error("--peers has {0} twice")]
    SamePeer(String),
    /// A lease is named, but there are no peers to elect from.
    #[error("--lease and --lease-table need --peers")]
    UnusedLease,
    /// Clients would be sent to an unspecified address.
    #[error(
        "--listen {0}: clients cannot connect to this address, so --advertise must name one for discovery"
    )]
    Advertise(SocketAddr),
    /// Nodes believe what their peers say about callers.
    #[error(
        "--peers needs --peer-tls-dir, or --insecure-peers if nobody else can reach the peer ports"
    )]
    PeersInTheClear,
    /// A table has two TTLs.
    #[error("{0} has the table {1} twice")]
    SameTable(&'static str, String),
    /// The account id is not 12 digits.
    #[error("--account-id {0}: not 12 digits")]
    AccountId(String),
}

impl Command {
    /// Returns the flags for logging, which every mode has.
    pub fn telemetry(&self) -> &TelemetryArgs {
        match self {
            Self::Dev(args) => &args.telemetry,
            Self::Serve(args) => &args.telemetry,
            Self::Sidecar(args) => &args.telemetry,
        }
    }

    /// How long new clients are served after SIGTERM.
    pub fn lame_duck(&self) -> Duration {
        match self {
            Self::Dev(args) => args.cluster.lame_duck(),
            Self::Serve(args) => args.cluster.lame_duck(),
            Self::Sidecar(_) => Duration::ZERO,
        }
    }

    /// Checks all flags, and opens nothing yet.
    ///
    /// # Errors
    /// See [`ConfigError`].
    pub fn options(self) -> Result<Options, ConfigError> {
        match self {
            Self::Dev(args) => args.options(),
            Self::Serve(args) => args.options(),
            Self::Sidecar(args) => args.options(),
        }
    }
}

fn tls_options(
    listen: SocketAddr,
    directory: Option<PathBuf>,
    is_required: bool,
) -> Option<TlsOptions> {
    directory.map(|directory| TlsOptions { listen, directory, is_required })
}

/// Checks the name of a table in a flag. A name that no table can have would silently match nothing.
fn table_name(text: &str) -> Result<String, &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
    match (3..=255).contains(&text.len()) && text.bytes().all(is_allowed) {
        true => Ok(text.to_owned()),
        false => Err("must be a table's name: 3 to 255 letters, digits, `_`, `-` and `.`"),
    }
}

/// Reads one endpoint of a list, which may have spaces after its commas.
fn endpoint(text: &str) -> Result<Uri, http::uri::InvalidUri> {
    text.trim().parse()
}

/// Returns the first of the upstream's endpoints, and the others.
fn checked_upstreams(upstreams: Vec<Uri>) -> Result<(Uri, Vec<Uri>), ConfigError> {
    let mut checked = upstreams.into_iter().map(checked_upstream);
    let first = checked.next().unwrap_or_else(|| Err(ConfigError::Upstream(Uri::default())))?;
    let others: Vec<Uri> = checked.collect::<Result<_, _>>()?;
    match others.iter().all(|other| other.scheme() == first.scheme()) {
        true => Ok((first, others)),
        false => Err(ConfigError::MixedSchemes),
    }
}

pub(crate) fn checked_upstream(upstream: Uri) -> Result<Uri, ConfigError> {
    let scheme = matches!(upstream.scheme_str(), Some("http" | "https"));
    if scheme && upstream.host().is_some() && matches!(upstream.path(), "" | "/") {
        Ok(upstream)
    } else {
        Err(ConfigError::Upstream(upstream))
    }
}
