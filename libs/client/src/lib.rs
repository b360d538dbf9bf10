//! Calls of the DynamoDB API and of the admin API: signed, and retried when that can help.

mod attempts;
pub mod credentials;
pub mod maintenance;
mod outage;
pub mod query;
pub mod signed;
pub mod streams;
pub mod xml;

use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use http::request::Builder;
use http::{Method, Request, Response, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use stator_kit::backoff::Backoff;
use stator_kit::clock::SharedClock;
use stator_kit::http::{AMZ_JSON, ClientError, HttpClient};
use stator_kit::rng::{OsRandom, RandomSource as _};
use stator_kit::sigv4::{AccessKey, Signer};
use stator_kit::task::boxed;
use stator_model::error::{ApiError, ErrorCode};
use tokio::time::{Instant, sleep};

pub use self::attempts::Attempts;
pub use self::outage::Outage;
use crate::credentials::Credentials;
use crate::signed::{ErrorBody, SendError};

/// Where `storage-node dev` listens.
pub const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:8000";
/// How long one attempt may take. A node answers within five seconds, even if a leader has just died.
pub const ATTEMPT_MAX: Duration = Duration::from_secs(30);
/// The first pause before a repetition. It doubles, up to [`PAUSE_MAX`].
const PAUSE_FIRST: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The errors by which DynamoDB, IAM and STS refuse a key that has expired or was replaced.
const KEY_REFUSALS: [&str; 6] = [
    "ExpiredTokenException",
    "ExpiredToken",
    "UnrecognizedClientException",
    "InvalidClientTokenId",
    "InvalidSignatureException",
    "SignatureDoesNotMatch",
];

/// Whether `url` has the scheme `https`, in any case.
#[must_use]
pub fn is_https(url: &str) -> bool {
    url.to_ascii_lowercase().starts_with("https:")
}

/// An endpoint, and who calls it.
#[derive(Clone)]
pub struct Client {
    /// Sends the requests, and keeps the connections.
    pub http: HttpClient,
    /// A URL without a slash at its end.
    pub endpoint: String,
    /// As messages call the endpoint.
    pub name: String,
    /// The Region that requests are signed for.
    pub region: String,
    /// The service that requests are signed for, such as `dynamodb`.
    pub service: &'static str,
    /// Where the key for signing comes from.
    pub credentials: Credentials,
    /// Gives the time for signatures.
    pub clock: SharedClock,
    /// How long a failed call is retried.
    pub retry_policy: RetryPolicy,
}

/// How long a call is retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryPolicy {
    /// Somebody waits: ten seconds, and not at all if the endpoint does not answer.
    Short,
    /// A long job should survive the restart of a node: two minutes.
    Long,
}

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The service refuses the request.
    #[error("{}", told(.0))]
    Refused(ApiError),
    /// A failure without one of DynamoDB's codes: of the admin API, IAM or STS.
    #[error("{0}")]
    Declined(String),
    /// No answer has arrived.
    #[error("{endpoint} does not answer: {reason}")]
    Unreachable {
        /// The endpoint, as messages call it.
        endpoint: String,
        /// The error with its causes.
        reason: String,
        /// How far the call got, which tells whether it may have been executed.
        outage: Outage,
    },
    /// Something answers, and does not know the path or sends something else.
    #[error("{endpoint} does not serve {path}")]
    NotServed {
        /// The endpoint, as messages call it.
        endpoint: String,
        /// What the client asked for.
        path: String,
    },
}

impl CallError {
    /// Returns the error for a request to `endpoint` that got no answer.
    pub fn unreachable(endpoint: &str, error: &ClientError) -> Self {
        Self::Unreachable {
            endpoint: endpoint.to_owned(),
            reason: with_causes(error),
            outage: Outage::of(error),
        }
    }

    /// Whether the service has refused the request with `code`.
    #[must_use]
    pub fn has_code(&self, code: ErrorCode) -> bool {
        matches!(self, Self::Refused(error) if error.code == code)
    }

    /// Whether the service may have executed the request despite this error.
    #[must_use]
    pub fn may_have_been_executed(&self) -> bool {
        matches!(self, Self::Unreachable { outage: Outage::NoAnswer, .. })
            || self.has_code(ErrorCode::InternalServerError)
            || self.has_code(ErrorCode::ServiceUnavailable)
    }
}

/// The code and the message, as the service's other clients show them.
fn told(error: &ApiError) -> String {
    let code = error.code.as_str();
    match &error.message {
        Some(message) => format!("{code}: {message}"),
        None => code.to_owned(),
    }
}

impl Client {
    /// Calls an operation that may be executed twice without harm.
    ///
    /// # Errors
    /// [`CallError`], after as many retries as the client's [`RetryPolicy`] allows if they could have helped.
    #[boxed]
    pub async fn call(&self, operation: &str, body: Vec<u8>) -> Result<Bytes, CallError> {
        self.retry(operation, body.into(), true).await
    }

    /// Calls an operation that must not be executed twice. An error has a [`CallError`] as its cause.
    #[boxed]
    pub async fn change(&self, operation: &str, request: &Value) -> Result<Value> {
        match self.retry(operation, request.to_string().into(), false).await {
            // TagResource answers without a body.
            Ok(answer) if answer.is_empty() => Ok(Value::Null),
            Ok(answer) => Ok(serde_json::from_slice(&answer).map_err(|_| self.not_served("/"))?),
            Err(error) if error.may_have_been_executed() => {
                Err(error).context(format!("it is unknown whether {operation} took effect"))
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn retry(
        &self,
        operation: &str,
        body: Bytes,
        is_idempotent: bool,
    ) -> Result<Bytes, CallError> {
        let mut retries = Retries::new(self.retry_policy);
        let mut attempts = Attempts::default();
        loop {
            let failure = match self.attempt(operation, body.clone(), &mut attempts).await {
                Ok(answer) => return Ok(answer),
                Err(failure) => failure,
            };
            let may_repeat = is_idempotent || !failure.may_have_been_executed();
            if !may_repeat || !retries.wait_after(&failure).await {
                return Err(failure);
            }
        }
    }

    /// # Errors
    /// [`CallError`].
    #[boxed]
    pub async fn call_once(&self, operation: &str, body: Bytes) -> Result<Bytes, CallError> {
        self.send(Self::request(operation), "/", body, ATTEMPT_MAX).await
    }

    /// As [`Self::call_once`], for a caller that retries by itself with the same `attempts`.
    ///
    /// # Errors
    /// [`CallError`].
    #[boxed]
    pub async fn attempt(
        &self,
        operation: &str,
        body: Bytes,
        attempts: &mut Attempts,
    ) -> Result<Bytes, CallError> {
        self.send(attempts.next(Self::request(operation)), "/", body, ATTEMPT_MAX).await
    }

    fn request(operation: &str) -> Builder {
        let api = match operation {
            "DescribeStream" | "GetRecords" | "GetShardIterator" | "ListStreams" => {
                "DynamoDBStreams"
            }
            _ => "DynamoDB",
        };
        Request::builder()
            .method(Method::POST)
            .header("content-type", AMZ_JSON)
            .header("x-amz-target", format!("{api}_20120810.{operation}"))
    }

    /// As [`Self::call`], and reads the answer.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn read<T: DeserializeOwned>(
        &self,
        operation: &str,
        request: &Value,
    ) -> Result<T, CallError> {
        let answer = self.call(operation, request.to_string().into_bytes()).await?;
        serde_json::from_slice(&answer).map_err(|_| self.not_served("/"))
    }

    /// Asks the admin API once.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, CallError> {
        self.ask(Method::GET, path, Vec::new(), ATTEMPT_MAX).await
    }

    /// Sends a command to the admin API once.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: Vec<u8>,
    ) -> Result<T, CallError> {
        self.ask(Method::POST, path, body, ATTEMPT_MAX).await
    }

    /// Calls the admin API once, and waits for at most `limit`.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
        limit: Duration,
    ) -> Result<T, CallError> {
        let request = Request::builder().method(method).header("content-type", "application/json");
        let answer = self.send(request, path, Bytes::from(body), limit).await?;
        serde_json::from_slice(&answer).map_err(|_| self.not_served(path))
    }

    #[boxed]
    async fn send(
        &self,
        request: Builder,
        path: &str,
        body: Bytes,
        limit: Duration,
    ) -> Result<Bytes, CallError> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Plain {
            message: String,
        }

        let request = request.uri(format!("{}{path}", self.endpoint));
        let (parts, body) = self.exchange(request, self.service, body, limit).await?.into_parts();
        if parts.status.is_success() {
            return Ok(body);
        }
        Err(match serde_json::from_slice(&body) {
            Ok(Plain { message }) if path != "/" => CallError::Declined(message),
            _ if parts.status == StatusCode::NOT_FOUND => self.not_served(path),
            _ => CallError::Refused(ApiError::from_json_body(parts.status.as_u16(), &body)),
        })
    }

    /// Signs and sends a request. If its key is refused and the source has another, it sends the request once more.
    async fn exchange(
        &self,
        request: Builder,
        service: &str,
        body: Bytes,
        limit: Duration,
    ) -> Result<Response<Bytes>, CallError> {
        let key = self.key().await?;
        let (Credentials::Renewed(provider), Some(again)) = (&self.credentials, copy_of(&request))
        else {
            return self.exchange_as(key, request, service, body, limit).await;
        };
        let answer = self.exchange_as(key.clone(), request, service, body.clone(), limit).await?;
        if answer.status().is_client_error()
            && KEY_REFUSALS.contains(&ErrorBody::parse(answer.body()).code.as_str())
            && let Some(key) = provider.replace(&key, &self.http, self.clock.now()).await?
        {
            return self.exchange_as(key, again, service, body, limit).await;
        }
        Ok(answer)
    }

    #[boxed]
    async fn exchange_as(
        &self,
        key: AccessKey,
        request: Builder,
        service: &str,
        body: Bytes,
        limit: Duration,
    ) -> Result<Response<Bytes>, CallError> {
        let signer = Signer::new(key, &self.region, service);
        let answer =
            signed::send(&self.http, request, body, Some(&signer), self.clock.now(), limit);
        let not_sent = |reason| CallError::Unreachable {
            endpoint: self.name.clone(),
            reason,
            outage: Outage::NoConnection,
        };
        answer.await.map_err(|error| match error {
            SendError::Malformed(error) => not_sent(with_causes(&error)),
            SendError::Unsigned(error) => {
                not_sent(format!("the request cannot be signed: {error}"))
            }
            SendError::Transport(error) => CallError::unreachable(&self.name, &error),
        })
    }

    /// The key to sign with now. A temporary one is renewed first if it expires soon.
    #[boxed]
    pub async fn key(&self) -> Result<AccessKey, CallError> {
        match &self.credentials {
            Credentials::Key(key) => Ok(key.clone()),
            Credentials::Renewed(provider) => provider.key(&self.http, self.clock.now()).await,
        }
    }

    fn not_served(&self, path: &str) -> CallError {
        let path = path.split('?').next().unwrap_or(path).to_owned();
        CallError::NotServed { endpoint: self.name.clone(), path }
    }
}

/// `None` if the request is invalid.
fn copy_of(request: &Builder) -> Option<Builder> {
    let mut copy = Request::builder().method(request.method_ref()?).uri(request.uri_ref()?);
    copy.headers_mut()?.clone_from(request.headers_ref()?);
    Some(copy)
}

/// Decides whether a failed call gets another attempt.
#[derive(Debug)]
pub struct Retries {
    policy: RetryPolicy,
    until: Instant,
    pause: Pause,
}

impl Retries {
    /// Starts the time that `policy` allows.
    #[must_use]
    pub fn new(policy: RetryPolicy) -> Self {
        let seconds = if policy == RetryPolicy::Long { 120 } else { 10 };
        let until = Instant::now() + Duration::from_secs(seconds);
        Self { policy, until, pause: Pause::default() }
    }

    /// Returns `true` after a pause if another attempt can help, and else `false` at once.
    pub async fn wait_after(&mut self, failure: &CallError) -> bool {
        let may_help = match failure {
            CallError::Refused(error) => error.code.is_retryable(),
            CallError::Unreachable { outage, .. } => {
                self.policy == RetryPolicy::Long
                    && !matches!(outage, Outage::Tls | Outage::UnknownCa | Outage::Certificate)
            }
            CallError::Declined(_) | CallError::NotServed { .. } => false,
        };
        if !may_help || Instant::now() >= self.until {
            return false;
        }
        self.pause.wait().await;
        true
    }
}

/// Growing pauses between attempts, each with a random part, so that many clients do not come back at once.
#[derive(Debug)]
pub struct Pause(Backoff);

impl Default for Pause {
    fn default() -> Self {
        Self(Backoff::new(PAUSE_FIRST, PAUSE_MAX))
    }
}

impl Pause {
    /// Sleeps, and doubles the next pause.
    #[boxed]
    pub async fn wait(&mut self) {
        let part = u32::try_from(OsRandom.next_u128() % 512).unwrap_or(0);
        let pause = self.0.next_pause();
        sleep(pause / 2 + pause * part / 1024).await;
    }
}

/// The message of an error and of its causes.
pub fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}
