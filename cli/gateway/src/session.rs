//! Exchanges bearer tokens for sessions, and calls the database with them.
//!
//! The gateway verifies no token itself: AssumeRoleWithWebIdentity does. It never retries a call, because a write may have taken effect.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, Request, StatusCode};
use moka::sync::Cache;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use stator_client::query::{FORM, form};
use stator_client::signed::{self, ErrorBody};
use stator_client::{with_causes, xml};
use stator_kit::clock::SharedClock;
use stator_kit::http::{AMZ_JSON, HttpClient};
use stator_kit::sigv4::{AccessKey, Secret, Signer};
use stator_model::ApiError;
use tokio::sync::Semaphore;

use crate::limits::busy;
use crate::problem::Problem;

/// After this time STS sees a token again, so a change of the role's trust policy takes effect.
const SESSION_REUSE: Duration = Duration::from_secs(60);
const SESSIONS_MAX: u64 = 10_000;
/// The calls to STS at once. Their callers are not verified yet, so they cannot take turns.
const CHECKS_MAX: usize = 256;
/// A node answers within five seconds.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The endpoints that a gateway calls.
pub struct Upstream {
    /// Keeps the connections.
    pub http: HttpClient,
    /// The URL of the DynamoDB API, without a slash at its end.
    pub endpoint: String,
    /// The URL of STS, without a slash at its end.
    pub sts_endpoint: String,
    /// The Region that requests are signed for.
    pub region: String,
    /// Gives the time for signatures, and for the expiry of tokens.
    pub clock: SharedClock,
}

pub(crate) struct Sessions {
    upstream: Upstream,
    role_arn: String,
    /// The user of each token, by its hash, and when the token expires.
    known: Cache<Vec<u8>, (Arc<User>, SystemTime)>,
    checks: Semaphore,
}

/// What STS has answered for a token.
struct User {
    signer: Signer,
    subject: String,
}

/// A caller whose token STS has accepted. It is the only way to the database.
pub(crate) struct Session {
    sessions: Arc<Sessions>,
    token_hash: Vec<u8>,
    user: Arc<User>,
}

/// The members of answers that the gateway uses.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Answer {
    #[serde(alias = "Attributes")]
    pub(crate) item: Option<Box<RawValue>>,
    #[serde(default)]
    pub(crate) items: Vec<Box<RawValue>>,
    pub(crate) last_evaluated_key: Option<Box<RawValue>>,
}

impl Sessions {
    pub(crate) fn new(upstream: Upstream, role_arn: String) -> Self {
        Self {
            upstream,
            role_arn,
            known: Cache::builder().max_capacity(SESSIONS_MAX).time_to_live(SESSION_REUSE).build(),
            checks: Semaphore::new(CHECKS_MAX),
        }
    }

    pub(crate) async fn of(self: &Arc<Self>, headers: &HeaderMap) -> Result<Session, Problem> {
        let header =
            headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
        let token = header
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("Bearer"))
            .map(|(_, token)| token.trim());
        let token = token.ok_or_else(|| {
            unauthorized("the request needs the header Authorization: Bearer TOKEN")
        })?;
        let (token_hash, now) =
            (digest(&SHA256, token.as_bytes()).as_ref().to_vec(), self.upstream.clock.now());
        let user = match self.known.get(&token_hash) {
            Some((user, expires)) if now < expires => user,
            _ => {
                let expires = expiry_of(token)
                    .ok_or_else(|| unauthorized("the token is not a JWT with the claim exp"))?;
                if expires <= now {
                    return Err(unauthorized(&format!(
                        "the token expired {} s ago, by the gateway's clock",
                        now.duration_since(expires).unwrap_or_default().as_secs()
                    )));
                }
                let _check = self.checks.try_acquire().map_err(|_| busy())?;
                let user = Arc::new(self.assume_role(token).await?);
                self.known.insert(token_hash.clone(), (Arc::clone(&user), expires));
                user
            }
        };
        Ok(Session { sessions: Arc::clone(self), token_hash, user })
    }

    async fn assume_role(&self, token: &str) -> Result<User, Problem> {
        let Upstream { http, sts_endpoint, clock, region, .. } = &self.upstream;
        let unavailable = |cause: &str| {
            Problem::upstream(
                StatusCode::SERVICE_UNAVAILABLE,
                "the token cannot be checked now",
                cause,
            )
        };
        let members = [
            ("RoleArn", self.role_arn.as_str()),
            ("RoleSessionName", "gateway"),
            ("DurationSeconds", "900"),
            ("WebIdentityToken", token),
        ];
        let request = Request::post(format!("{sts_endpoint}/")).header(CONTENT_TYPE, FORM);
        let body = form("AssumeRoleWithWebIdentity", "2011-06-15", &members);
        let answer = signed::send(http, request, body, None, clock.now(), CALL_TIMEOUT)
            .await
            .map_err(|error| unavailable(&with_causes(&error)))?;
        let text = String::from_utf8_lossy(answer.body());
        if answer.status().is_success()
            && let [Some(id), Some(secret), Some(session)] =
                ["AccessKeyId", "SecretAccessKey", "SessionToken"]
                    .map(|name| xml::text(&text, name))
        {
            let key = AccessKey {
                session_token: Some(Secret::new(session)),
                ..AccessKey::new(id, secret)
            };
            let subject = ["Provider", "SubjectFromWebIdentityToken"]
                .map(|name| xml::text(&text, name).unwrap_or_default());
            return Ok(User {
                signer: Signer::new(key, region, "dynamodb"),
                subject: subject.join(" "),
            });
        }
        let ErrorBody { code, message } = ErrorBody::parse(answer.body());
        Err(match code.as_str() {
            "InvalidIdentityToken"
            | "ExpiredToken"
            | "ExpiredTokenException"
            | "IDPRejectedClaim" => unauthorized(&message),
            "AccessDenied" => Problem::new(
                StatusCode::FORBIDDEN,
                "the gateway's role does not exist, or does not trust this token",
            ),
            _ => unavailable(&format!("STS answered {} {code}: {message}", answer.status())),
        })
    }
}

impl Session {
    /// Returns a text that is the same for all tokens of one user.
    pub(crate) fn subject(&self) -> &str {
        &self.user.subject
    }

    /// Calls an operation once. A failed condition gives 412.
    pub(crate) async fn call(&self, operation: &str, body: Vec<u8>) -> Result<Answer, Problem> {
        let Upstream { http, endpoint, clock, .. } = &self.sessions.upstream;
        let unavailable = |cause: &str| {
            let detail = match operation {
                "GetItem" | "Query" => "the database is unavailable",
                _ => "the database is unavailable; the write may have taken effect",
            };
            Problem::upstream(StatusCode::SERVICE_UNAVAILABLE, detail, cause)
        };
        let request = Request::post(format!("{endpoint}/"))
            .header(CONTENT_TYPE, AMZ_JSON)
            .header("x-amz-target", format!("DynamoDB_20120810.{operation}"));
        let answer = signed::send(
            http,
            request,
            body.into(),
            Some(&self.user.signer),
            clock.now(),
            CALL_TIMEOUT,
        )
        .await;
        let answer = answer.map_err(|error| {
            let cause = with_causes(&error);
            unavailable(&cause).caused_by(&ApiError::timed_out(cause))
        })?;
        if answer.status().is_success() {
            return serde_json::from_slice(answer.body())
                .map_err(|_| unavailable("its answer is not DynamoDB's"));
        }
        let ErrorBody { code, message } = ErrorBody::parse(answer.body());
        let error = ApiError::from_json_body(answer.status().as_u16(), answer.body());
        let misconfigured = |detail| {
            Problem::upstream(StatusCode::BAD_GATEWAY, detail, &format!("{code}: {message}"))
        };
        let status = match code.as_str() {
            "ValidationException" | "SerializationException" => StatusCode::BAD_REQUEST,
            "AccessDeniedException" => StatusCode::FORBIDDEN,
            "ConditionalCheckFailedException" => StatusCode::PRECONDITION_FAILED,
            "TransactionConflictException" | "ItemCollectionSizeLimitExceededException" => {
                StatusCode::CONFLICT
            }
            "ProvisionedThroughputExceededException"
            | "ThrottlingException"
            | "RequestLimitExceeded" => StatusCode::TOO_MANY_REQUESTS,
            "ResourceNotFoundException" => {
                return Err(misconfigured(
                    "the table of this route does not exist in the gateway's Region",
                ));
            }
            "InvalidSignatureException" => {
                return Err(misconfigured("the gateway has a wrong Region or clock"));
            }
            "UnrecognizedClientException" | "ExpiredTokenException" => {
                // The role may have been created again. The next request gets a new session.
                self.sessions.known.invalidate(&self.token_hash);
                return Err(Problem::upstream(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "the session has ended; repeat the request",
                    &message,
                ));
            }
            _ => {
                let cause = format!("{} {code}: {message}", answer.status());
                return Err(unavailable(&cause).caused_by(&error));
            }
        };
        Err(Problem::new(status, message).caused_by(&error))
    }
}

/// Reads the claim `exp`. It only ever shortens the use of a token, so it needs no verification.
fn expiry_of(token: &str) -> Option<SystemTime> {
    let claims =
        BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?.trim_end_matches('=')).ok()?;
    let seconds = serde_json::from_slice::<Value>(&claims).ok()?.get("exp")?.as_f64()?;
    SystemTime::UNIX_EPOCH.checked_add(Duration::try_from_secs_f64(seconds).ok()?)
}

fn unauthorized(detail: &str) -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, detail)
}
