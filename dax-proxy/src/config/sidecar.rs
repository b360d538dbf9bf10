//! Flags of `sidecar`: a cache in a pod.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use http::Uri;
use stator_audit::AuditArgs;
use stator_kit::sigv4::AccessKeyArgs;
use stator_kit::telemetry::TelemetryArgs;

use super::{ConfigError, SizeArgs, checked_upstreams, endpoint};
use crate::run::{AccessOptions, Options, Role, UpstreamKey};

/// The flags of `dax-proxy sidecar`.
#[derive(Args, Debug)]
pub struct SidecarArgs {
    /// Endpoint of the cache cluster, http or https. With several, separated by commas, the sidecar uses those that answer.
    #[arg(long, env = "STATOR_CLUSTER", value_delimiter = ',', value_parser = endpoint, required = true)]
    cluster: Vec<Uri>,
    /// PEM file of the CA certificates that an https endpoint is verified against. It is read again when it changes.
    #[arg(
        long,
        env = "STATOR_CLUSTER_CA_FILE",
        default_value = stator_kit::tls::SYSTEM_CA_FILE
    )]
    cluster_ca_file: PathBuf,
    /// Region that callers sign for. The default is the Region that the cluster reports.
    #[arg(long, env = "STATOR_REGION", value_parser = NonEmptyStringValueParser::new())]
    region: Option<String>,
    /// Where the programs of this pod connect; a loopback address.
    #[arg(long, env = "STATOR_LISTEN", default_value = "127.0.0.1:8111")]
    listen: SocketAddr,
    /// Port for liveness, readiness, metrics and the log filter. The default differs from a cache node's, to avoid a
    /// conflict with the pod's other containers.
    #[arg(long, env = "STATOR_OPS_LISTEN", default_value = "0.0.0.0:19091")]
    ops_listen: SocketAddr,
    /// Directory that persists attribute lists, for clients that outlive this process. Without it, a restart loses
    /// them.
    #[arg(long, env = "STATOR_DATA_DIR")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    size: SizeArgs,
    #[command(flatten)]
    key: AccessKeyArgs,
    /// Role that the sidecar assumes if it has no access key.
    #[arg(long, env = "AWS_ROLE_ARN")]
    aws_role_arn: Option<String>,
    /// File with the web identity token for that role. It is read again for each session.
    #[arg(long, env = "AWS_WEB_IDENTITY_TOKEN_FILE")]
    aws_web_identity_token_file: Option<String>,
    #[command(flatten)]
    audit: AuditArgs,
    #[command(flatten)]
    pub(super) telemetry: TelemetryArgs,
}

impl SidecarArgs {
    pub(super) fn options(self) -> Result<Options, ConfigError> {
        let Self {
            cluster,
            cluster_ca_file,
            region,
            listen,
            ops_listen,
            data_dir,
            size,
            key,
            aws_role_arn,
            aws_web_identity_token_file,
            audit,
            telemetry: _,
        } = self;
        if !listen.ip().is_loopback() {
            return Err(ConfigError::NotLoopback("--listen", listen));
        }
        let upstream_key = match (key.access_key(), aws_role_arn, aws_web_identity_token_file) {
            (Some(key), ..) => key.into(),
            (None, Some(arn), Some(file)) if !arn.is_empty() && !file.is_empty() => {
                UpstreamKey::Role(Role { arn, token_file: file.into() })
            }
            _ => return Err(ConfigError::NoKeyOrRole),
        };
        let (upstream, other_upstreams) = checked_upstreams(cluster)?;
        Ok(Options {
            upstream,
            other_upstreams,
            list_table: None,
            upstream_ca_file: cluster_ca_file,
            upstream_key,
            region,
            // Part of the ARNs that policies name; those are the cluster's.
            account_id: "000000000000".to_owned(),
            access: AccessOptions::OwnKey,
            listen,
            tls: None,
            cluster: None,
            sidecar: true,
            ops_listen,
            data_dir,
            audit: audit.options(),
            coherence: None,
            // Even to an eventually consistent read, the cluster answers nothing older than the last acknowledged write.
            cache: size.options(false)?,
        })
    }
}
