//! Flags of `serve`: a cache node.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use http::Uri;
use stator_audit::AuditArgs;
use stator_kit::sigv4::AccessKeyArgs;
use stator_kit::telemetry::TelemetryArgs;

use super::{
    CacheArgs, ClusterArgs, ConfigError, UpstreamTlsArgs, checked_upstreams, endpoint, table_name,
    tls_options,
};
use crate::run::{AccessOptions, Options, UpstreamKey};

/// The flags of `dax-proxy serve`.
#[derive(Args, Debug)]
pub struct ServeArgs {
    /// Endpoint of the upstream, http or https. With several, separated by commas, the cache uses those that answer.
    #[arg(long, env = "STATOR_UPSTREAM", value_delimiter = ',', value_parser = endpoint, required = true)]
    upstream: Vec<Uri>,
    /// Region of the upstream. Callers must sign for it.
    #[arg(long, env = "STATOR_REGION", default_value = "us-east-1", value_parser = NonEmptyStringValueParser::new())]
    region: String,
    /// Account of the upstream, 12 digits; part of the ARNs that policies name.
    #[arg(long, env = "STATOR_ACCOUNT_ID", default_value = "000000000000")]
    account_id: String,
    /// JSON file of the callers' credentials: {"credentials": [{"accessKeyId": "..", "secretAccessKey": "..", "principal": ".."}]}.
    /// It is read again when it changes.
    #[arg(long, env = "STATOR_CREDENTIALS_FILE")]
    credentials_file: PathBuf,
    /// Where clients connect.
    #[arg(long, env = "STATOR_LISTEN", default_value = "0.0.0.0:8111")]
    listen: SocketAddr,
    /// Where clients connect over TLS, with --tls-dir.
    #[arg(long, env = "STATOR_TLS_LISTEN", default_value = "0.0.0.0:9111")]
    tls_listen: SocketAddr,
    /// Directory with tls.crt and tls.key for the TLS port. They are read again when they change. Without it there is no TLS
    /// port.
    #[arg(long, env = "STATOR_TLS_DIR")]
    tls_dir: Option<PathBuf>,
    /// Refuse plain text on --listen, except for the health check `GET /`.
    #[arg(long, env = "STATOR_REQUIRE_TLS", requires_if("true", "tls_dir"))]
    require_tls: bool,
    /// Where other nodes of the cache cluster connect, with --peers.
    #[arg(long, env = "STATOR_PEER_LISTEN", default_value = "0.0.0.0:8112")]
    peer_listen: SocketAddr,
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
    /// Port for liveness, readiness, metrics and the log filter.
    #[arg(long, env = "STATOR_OPS_LISTEN", default_value = "0.0.0.0:9091")]
    ops_listen: SocketAddr,
    /// Where the node keeps its identity, and the attribute lists of DAX clients.
    #[arg(long, env = "STATOR_DATA_DIR")]
    data_dir: PathBuf,
    /// Table of the upstream that keeps the attribute lists, too, so that --data-dir need not outlast the process. The node
    /// creates it when a DAX client first needs a list. With a key of kind cache, its name must begin with stator-cache.
    #[arg(long, env = "STATOR_LIST_TABLE", value_parser = table_name)]
    list_table: Option<String>,
    #[command(flatten)]
    tls: UpstreamTlsArgs,
    #[command(flatten)]
    cache: CacheArgs,
    #[command(flatten)]
    key: AccessKeyArgs,
    /// Profile of the AWS CLI to sign with, if there is no access key. Without both, the node uses a web identity, the default
    /// profile, or the role of its container.
    #[arg(long, env = "AWS_PROFILE")]
    profile: Option<String>,
    #[command(flatten)]
    audit: AuditArgs,
    #[command(flatten)]
    pub(super) telemetry: TelemetryArgs,
}

impl ServeArgs {
    pub(super) fn options(self) -> Result<Options, ConfigError> {
        let Self {
            upstream,
            region,
            account_id,
            credentials_file,
            listen,
            tls_listen,
            tls_dir,
            require_tls,
            peer_listen,
            cluster,
            ops_listen,
            data_dir,
            list_table,
            tls,
            cache,
            key,
            profile,
            audit,
            telemetry: _,
        } = self;
        if account_id.len() != 12 || !account_id.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(ConfigError::AccountId(account_id));
        }
        let (upstream, other_upstreams) = checked_upstreams(upstream)?;
        Ok(Options {
            upstream,
            other_upstreams,
            list_table,
            upstream_ca_file: tls.upstream_ca_file,
            upstream_key: key
                .access_key()
                .map_or(UpstreamKey::Chain { profile }, UpstreamKey::Static),
            region: Some(region),
            account_id,
            access: AccessOptions::Signed { credentials_file },
            listen,
            tls: tls_options(tls_listen, tls_dir, require_tls),
            cluster: cluster.options(peer_listen, listen, false)?,
            sidecar: false,
            ops_listen,
            data_dir: Some(data_dir),
            audit: audit.options(),
            coherence: cache.coherence()?,
            cache: cache.options()?,
        })
    }
}
