//! The flags of `stator gateway`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use stator_kit::telemetry::TelemetryArgs;

const EXAMPLE: &str = "A file of routes:
  roleArn: arn:aws:iam::000000000000:role/todo-user
  routes:
    - {path: /todos, table: todos, key: [owner, id], methods: [GET, PUT, PATCH, DELETE]}";

/// The flags of `stator gateway`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE)]
pub struct GatewayOptions {
    /// The file with the routes, in YAML or JSON.
    #[arg(long, value_name = "FILE", required_unless_present = "config_json")]
    pub config: Option<PathBuf>,
    /// The contents of that file.
    #[arg(long, value_name = "JSON", env = "STATOR_GATEWAY_JSON", hide_env_values = true)]
    pub config_json: Option<String>,
    /// Serve the routes on this address.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:8090")]
    pub listen: SocketAddr,
    /// The endpoint that exchanges tokens for sessions. Default: --endpoint.
    #[arg(long, value_name = "URL", env = "AWS_ENDPOINT_URL_STS")]
    pub sts_endpoint: Option<String>,
    /// Serve /metrics, /livez and /readyz on this address.
    #[arg(long, value_name = "ADDRESS")]
    pub ops_listen: Option<SocketAddr>,
    /// The format and filter of the log.
    #[command(flatten)]
    pub telemetry: TelemetryArgs,
}
