//! What an operation answers, before it becomes an HTTP response or an answer of the native protocol.

use bytes::Bytes;
use http::{HeaderValue, StatusCode};
use stator_dax_codec::wire::MembersError;
use stator_kit::memory::Exhausted;
use stator_model::{ApiError, ErrorCode};

use crate::{TableError, UpstreamAnswer, UpstreamError};

/// Where an answer came from: the value of the header `x-stator-cache`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CacheOutcome {
    /// The whole answer came from the cache.
    Hit,
    /// At least a part was fetched, and may be stored.
    Miss,
    /// The upstream answered, and no part may be stored: strongly consistent reads, writes, errors.
    Bypass,
}

impl CacheOutcome {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Hit => "hit",
            Self::Miss => "miss",
            Self::Bypass => "bypass",
        }
    }
}

#[derive(Clone, Debug)]
pub struct Answer {
    pub status: StatusCode,
    pub body: Bytes,
    /// Checksum of `body`, where it is known already.
    pub crc32: Option<u32>,
    pub outcome: CacheOutcome,
    /// The id that the upstream gave the request, so that one id finds the request in the logs of both.
    pub request_id: Option<HeaderValue>,
    /// See [`UpstreamAnswer::is_repeated`]. The client may be a sidecar.
    pub is_repeated: bool,
}

/// An answer that is an error, from the cache or from the upstream. It is the `Err` of every operation, and no
/// constructor takes a success.
#[derive(Clone, Debug)]
pub struct Refusal(Answer);

/// Why a request has no answer of its own. All requests that waited for one fill share it.
#[derive(Clone, Debug)]
pub enum Failure {
    /// The upstream's answer, which is passed on unchanged.
    Refused(UpstreamAnswer),
    /// The upstream did not answer.
    Upstream(UpstreamError),
}

impl Answer {
    /// Status 200 with a body made here.
    pub fn ok(body: impl Into<Bytes>, outcome: CacheOutcome) -> Self {
        Self {
            status: StatusCode::OK,
            body: body.into(),
            crc32: None,
            outcome,
            request_id: None,
            is_repeated: false,
        }
    }

    pub fn passed(answered: UpstreamAnswer, outcome: CacheOutcome) -> Self {
        let UpstreamAnswer { status, body, request_id, is_repeated, versions: _ } = answered;
        Self { status, body, crc32: None, outcome, request_id, is_repeated }
    }

    pub fn is_error(&self, code: ErrorCode) -> bool {
        !self.status.is_success()
            && ApiError::from_json_body(self.status.as_u16(), &self.body).code == code
    }

    /// A refusal by the cache itself.
    pub fn error(error: &ApiError) -> Self {
        Self {
            status: StatusCode::from_u16(error.http_status())
                .unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
            body: error.to_json_body().into(),
            crc32: None,
            outcome: CacheOutcome::Bypass,
            request_id: None,
            is_repeated: false,
        }
    }
}

impl Failure {
    /// Such a failure must not reach the other readers of a fill.
    pub fn refuses_sender(&self) -> bool {
        matches!(self, Self::Refused(answer) if answer.refuses_sender())
    }

    /// The upstream's answer is not what the API describes.
    pub fn unreadable() -> Self {
        tracing::warn!("cannot parse the upstream's response");
        Self::Upstream(UpstreamError::Lost)
    }
}

impl Refusal {
    /// Passes on what the upstream has answered in place of a result. A success with such a body is unreadable.
    fn passed(answered: UpstreamAnswer) -> Self {
        match answered.status.is_success() {
            true => Failure::unreadable().into(),
            false => Self(Answer::passed(answered, CacheOutcome::Bypass)),
        }
    }

    pub fn answer(&self) -> &Answer {
        &self.0
    }

    /// Returns the id of the request, which the trace and the audit log may set.
    pub fn request_id_mut(&mut self) -> &mut Option<HeaderValue> {
        &mut self.0.request_id
    }
}

impl From<Refusal> for Answer {
    fn from(refusal: Refusal) -> Self {
        refusal.0
    }
}

impl From<ApiError> for Answer {
    fn from(error: ApiError) -> Self {
        Self::error(&error)
    }
}

impl From<Exhausted> for Answer {
    fn from(exhausted: Exhausted) -> Self {
        Refusal::from(exhausted).0
    }
}

impl From<UpstreamError> for Answer {
    fn from(error: UpstreamError) -> Self {
        Refusal::from(error).0
    }
}

impl From<&ApiError> for Refusal {
    fn from(error: &ApiError) -> Self {
        Self(Answer::error(error))
    }
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Self {
        Self::from(&error)
    }
}

impl From<Box<ApiError>> for Refusal {
    fn from(error: Box<ApiError>) -> Self {
        Self::from(&*error)
    }
}

impl From<MembersError> for Refusal {
    fn from(error: MembersError) -> Self {
        ApiError::from(error).into()
    }
}

impl From<Exhausted> for Refusal {
    fn from(exhausted: Exhausted) -> Self {
        stator_front::throttled(exhausted).into()
    }
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Refused(answered) => Self::passed(answered),
            Failure::Upstream(error) => error.into(),
        }
    }
}

impl From<TableError> for Refusal {
    fn from(error: TableError) -> Self {
        match error {
            TableError::Refused(answered) => Self::passed(answered),
            TableError::Unreachable(error) => error.into(),
        }
    }
}

impl From<UpstreamError> for Refusal {
    fn from(error: UpstreamError) -> Self {
        ApiError::from(error).into()
    }
}

impl From<UpstreamError> for ApiError {
    fn from(error: UpstreamError) -> Self {
        match error {
            UpstreamError::NotSent => ApiError::unavailable("The upstream cannot be reached."),
            // 500 leaves open whether a write has happened, and that is what DynamoDB answers then.
            UpstreamError::Lost => ApiError::timed_out("The upstream did not answer."),
            UpstreamError::Busy => throttled(),
            UpstreamError::NoMemory => stator_front::throttled(Exhausted),
        }
    }
}

/// Too many requests at once. DAX, too, answers `ThrottlingException`.
pub fn throttled() -> ApiError {
    ApiError::new(ErrorCode::ThrottlingException, "Rate exceeded")
}
