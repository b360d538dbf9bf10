//! Flags of `dev`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use http::Uri;
use stator_audit::AuditArgs;
use stator_kit::sigv4::{AccessKey, AccessKeyArgs};
use stator_kit::telemetry::TelemetryArgs;

use super::{
    CacheArgs, ClusterArgs, ConfigError, UpstreamTlsArgs, checked_upstreams, endpoint, tls_options,
};
use crate::run::{AccessOptions, Options};

/// The flags of `dax-proxy dev`.
#[derive(Args, Debug)]
pub struct DevArgs {
    /// Endpoint of the upstream, http or https. With several, separated by commas, the cache uses those that answer.
    #[arg(
        long,
        env = "STATOR_UPSTREAM",
        value_delimiter = ',', value_parser = endpoint,
        default_value = "http://127.0.0.1:8000"
    )]
    upstream: Vec<Uri>,
    /// Where clients connect; a loopback address.
    #[arg(long, env = "STATOR_LISTEN", default_value = "127.0.0.1:8111")]
    listen: SocketAddr,
    /// Port for liveness, readiness, metrics and the log filter.
    #[arg(long, env = "STATOR_OPS_LISTEN", default_value = "127.0.0.1:9091")]
    ops_listen: SocketAddr,
    /// Where clients connect over TLS, with --tls-dir; a loopback address.
    #[arg(long, env = "STATOR_TLS_LISTEN", default_value = "127.0.0.1:9111")]
    tls_listen: SocketAddr,
    /// Directory with tls.crt and tls.key for the TLS port. They are read again when they change. Without it there is no TLS
    /// port.
    #[arg(long, env = "STATOR_TLS_DIR")]
    tls_dir: Option<PathBuf>,
    /// Where other nodes of the cache cluster connect, with --peers.
    #[arg(long, env = "STATOR_PEER_LISTEN", default_value = "127.0.0.1:8112")]
    peer_listen: SocketAddr,
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
    /// Where the node keeps its identity, and the attribute lists of DAX clients. Without it, restart those clients with the node.
    #[arg(long, env = "STATOR_DATA_DIR")]
    data_dir: Option<PathBuf>,
    /// Region that requests to the upstream are signed for.
    #[arg(long, env = "STATOR_REGION", default_value = "us-east-1", value_parser = NonEmptyStringValueParser::new())]
    region: String,
    #[command(flatten)]
    tls: UpstreamTlsArgs,
    #[command(flatten)]
    cache: CacheArgs,
    #[command(flatten)]
    key: AccessKeyArgs,
    #[command(flatten)]
    audit: AuditArgs,
    #[command(flatten)]
    pub(super) telemetry: TelemetryArgs,
}

impl DevArgs {
    pub(super) fn options(self) -> Result<Options, ConfigError> {
        let Self {
            upstream,
            listen,
            ops_listen,
            tls_listen,
            tls_dir,
            peer_listen,
            cluster,
            data_dir,
            region,
            tls,
            cache,
            key,
            audit,
            telemetry: _,
        } = self;
        for (flag, address) in [
            ("--listen", listen),
            ("--ops-listen", ops_listen),
            ("--tls-listen", tls_listen),
            ("--peer-listen", peer_listen),
        ] {
            if !address.ip().is_loopback() {
                return Err(ConfigError::NotLoopback(flag, address));
            }
        }
        let (upstream, other_upstreams) = checked_upstreams(upstream)?;
        Ok(Options {
            upstream,
            other_upstreams,
            list_table: None,
            upstream_ca_file: tls.upstream_ca_file,
            // The upstream's own `dev` takes any key.
            upstream_key: key.access_key().unwrap_or_else(|| AccessKey::new("dev", "dev")).into(),
            region: Some(region),
            account_id: "000000000000".to_owned(),
            access: AccessOptions::Anyone,
            listen,
            tls: tls_options(tls_listen, tls_dir, false),
            // Peers need no TLS on loopback.
            cluster: cluster.options(peer_listen, listen, true)?,
            sidecar: false,
            ops_listen,
            data_dir,
            audit: audit.options(),
            coherence: cache.coherence()?,
            cache: cache.options()?,
        })
    }
}
