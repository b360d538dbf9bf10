//! Failures, as the problem details of RFC 9457.

use axum::response::{IntoResponse, Response};
use http::header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderValue, StatusCode};
use serde_json::json;
use stator_admission::Outcome;
use stator_model::ApiError;

pub(crate) const PROBLEM_JSON: &str = "application/problem+json";

#[derive(Debug)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) detail: String,
    /// What admission control learns from it.
    pub(crate) outcome: Outcome,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        Self { status, detail: detail.into(), outcome: Outcome::Rejected }
    }

    pub(crate) fn bad_request(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, detail)
    }

    /// Returns this problem as the consequence of the database's `error`.
    pub(crate) fn caused_by(self, error: &ApiError) -> Self {
        Self { outcome: Outcome::of_error(error), ..self }
    }

    /// Returns a failure that is not the caller's. Its `cause` may name internal hosts, so only the log gets it.
    pub(crate) fn upstream(status: StatusCode, detail: &str, cause: &str) -> Self {
        tracing::warn!(cause, "{detail}");
        Self::new(status, detail)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let Self { status, detail, outcome: _ } = self;
        let body = json!({"status": status.as_u16(), "title": status.canonical_reason(), "detail": detail});
        let mut response =
            (status, [(CONTENT_TYPE, PROBLEM_JSON)], body.to_string()).into_response();
        response.headers_mut().extend(match status {
            StatusCode::UNAUTHORIZED => {
                Some((WWW_AUTHENTICATE, HeaderValue::from_static("Bearer")))
            }
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                Some((RETRY_AFTER, HeaderValue::from_static("1")))
            }
            _ => None,
        });
        response
    }
}
