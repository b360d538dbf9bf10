//! The real boto3 with its own retries, in a process of its own. A hook of botocore reports each attempt, and changes nothing.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::client::{Answer, Key, REGION, classify};

const SERVER: &str = include_str!("boto3_server.py");
const START_WITHIN: Duration = Duration::from_secs(60);
/// Longer than ten attempts that each time out after a minute.
const ANSWER_WITHIN: Duration = Duration::from_secs(700);

/// It ends when this is dropped.
pub struct Boto3 {
    port: u16,
    _process: Child,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Attempt {
    Answered(u16, String),
    Unsent(serde::de::IgnoredAny),
    Lost(String),
}

impl Boto3 {
    /// Starts a client of `endpoint` that knows nothing of this machine's own AWS configuration. Without `attempts_max` it has
    /// the default retries.
    ///
    /// # Errors
    /// If `python` has no boto3.
    pub async fn start(
        python: &Path,
        endpoint: &str,
        key: &Key,
        attempts_max: Option<u32>,
    ) -> Result<Self> {
        let mut process = Command::new(python)
            .args(["-c", SERVER, endpoint])
            .env_clear()
            .envs([
                ("AWS_ACCESS_KEY_ID", &*key.id),
                ("AWS_SECRET_ACCESS_KEY", &*key.secret),
                ("AWS_DEFAULT_REGION", REGION),
                ("AWS_CONFIG_FILE", "/dev/null"),
                ("AWS_EC2_METADATA_DISABLED", "true"),
            ])
            .envs(attempts_max.map(|attempts| ("AWS_MAX_ATTEMPTS", attempts.to_string())))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start {}", python.display()))?;
        let mut lines = BufReader::new(process.stdout.take().context("no output")?).lines();
        let line = timeout(START_WITHIN, lines.next_line()).await??;
        let port = line.context("boto3 has not started")?.parse().context("no port")?;
        Ok(Self { port, _process: process })
    }

    /// The outcome of each attempt. There is at least one.
    pub(super) async fn call(&self, operation: &str, body: &Value) -> Vec<Answer> {
        let answer = |attempt| match attempt {
            Attempt::Answered(status, body) => classify(
                StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY),
                body.as_bytes(),
            ),
            Attempt::Unsent(_) => Answer::NotSent,
            Attempt::Lost(why) => Answer::Unknown { why },
        };
        match self.attempts(operation, body).await {
            Ok(attempts) => attempts.into_iter().map(answer).collect(),
            Err(error) => vec![Answer::Unknown { why: format!("boto3 has failed: {error:#}") }],
        }
    }

    async fn attempts(&self, operation: &str, body: &Value) -> Result<Vec<Attempt>> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).await?;
        let request = format!("{}\n", json!({"operation": operation, "body": body}));
        stream.write_all(request.as_bytes()).await?;
        let mut answer = Vec::new();
        timeout(ANSWER_WITHIN, stream.read_to_end(&mut answer)).await??;
        let attempts: Vec<Attempt> = serde_json::from_slice(&answer)?;
        ensure!(!attempts.is_empty(), "it has told of no attempt");
        Ok(attempts)
    }
}
