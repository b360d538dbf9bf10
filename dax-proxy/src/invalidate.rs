//! The command `dax-proxy invalidate`: asks a cache node to drop a table or an item on all nodes.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use http::Uri;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};
use stator_dax_codec::wire::parse_item;
use stator_dax_upstream::{
    Endpoints, OwnKey, Question, Sender, Upstream, UpstreamOptions, UpstreamStartError,
};
use stator_kit::clock::SharedClock;
use stator_kit::sigv4::{AccessKey, AccessKeyArgs};
use stator_kit::task::TaskOwner;
use stator_model::{ApiError, Operation};

use crate::config::{ConfigError, checked_upstream};

/// The flags of `dax-proxy invalidate`.
#[derive(Args, Debug)]
pub struct InvalidateArgs {
    /// Endpoint of any cache node, http or https.
    #[arg(long, env = "STATOR_CLUSTER", default_value = "http://127.0.0.1:8111")]
    cluster: Uri,
    /// PEM file of the CA certificates that an https endpoint is verified against.
    #[arg(long, env = "STATOR_CLUSTER_CA_FILE", default_value = stator_kit::tls::SYSTEM_CA_FILE)]
    cluster_ca_file: PathBuf,
    /// Region that the request is signed for.
    #[arg(long, env = "STATOR_REGION", default_value = "us-east-1", value_parser = NonEmptyStringValueParser::new())]
    region: String,
    /// Name or ARN of the table.
    #[arg(long, env = "STATOR_INVALIDATE_TABLE")]
    table: String,
    /// Key of one item in DynamoDB JSON, such as {"id":{"S":"7"}}. Without it, all items and pages of the table are dropped.
    #[arg(long, env = "STATOR_INVALIDATE_KEY", value_parser = key_json)]
    key: Option<Value>,
    #[command(flatten)]
    access_key: AccessKeyArgs,
}

/// Why the entries may still be cached.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidateError {
    /// The endpoint is not a valid URL.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The CA certificates cannot be loaded.
    #[error(transparent)]
    Tls(#[from] UpstreamStartError),
    /// The node was not reached, or its answer was lost.
    #[error("{0} does not answer")]
    NoAnswer(Uri),
    /// The node has answered with an error.
    #[error("the cache has refused the invalidation: {0}")]
    Refused(Box<ApiError>),
    /// The endpoint has executed the request as a read.
    #[error("{0} is not a cache node of release 0.5 or later; nothing was invalidated")]
    Unsupported(Uri),
}

impl InvalidateArgs {
    /// Sends the request, and returns when no node serves the entries any more.
    ///
    /// # Errors
    /// See [`InvalidateError`].
    pub async fn run(self, clock: SharedClock) -> Result<(), InvalidateError> {
        let Self { cluster, cluster_ca_file, region, table, key, access_key } = self;
        // `dax-proxy dev` takes any key.
        let access_key = access_key.access_key().unwrap_or_else(|| AccessKey::new("dev", "dev"));
        let options = UpstreamOptions {
            endpoints: Arc::new(Endpoints::new(checked_upstream(cluster.clone())?, Vec::new())),
            key: OwnKey::fixed(access_key, &region),
            authorities: cluster_ca_file,
        };
        let tasks = TaskOwner::new("invalidate");
        let node = Upstream::new(options, clock, &mut Registry::default(), &tasks)?;
        let (operation, body) = match key {
            Some(key) => (Operation::GetItem, json!({"TableName": table, "Key": key})),
            None => (Operation::DescribeTable, json!({"TableName": table})),
        };
        let answer = node
            .ask(&Sender::Itself, Question::Invalidate, operation, body.to_string().into())
            .await;
        let answer = answer.map_err(|_| InvalidateError::NoAnswer(cluster.clone()))?;
        if !answer.is_success() {
            let refusal = ApiError::from_json_body(answer.status.as_u16(), &answer.body);
            return Err(InvalidateError::Refused(Box::new(refusal)));
        }
        match serde_json::from_slice::<Value>(&answer.body) {
            Ok(body) if body.get("Invalidated").is_some() => Ok(()),
            _ => Err(InvalidateError::Unsupported(cluster)),
        }
    }
}

/// Checks that the key is an object of attribute values. `null` would stand for the whole table.
fn key_json(text: &str) -> Result<Value, &'static str> {
    let key = serde_json::from_str(text).ok().filter(Value::is_object);
    key.filter(|_| parse_item(text).is_ok())
        .ok_or(r#"the key must be DynamoDB JSON, such as {"id":{"S":"7"}}"#)
}
