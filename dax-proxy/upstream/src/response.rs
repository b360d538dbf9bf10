//! The upstream's answers, and what they say about a write.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use serde::Deserialize;
use stator_change_feed::{VERSIONS_HEADER, Version, Versions};
use stator_dax_cache::CacheKey;
use stator_front::REPEATED_HEADER;
use stator_kit::http::{CRC32_HEADER, REQUEST_ID_HEADER, decoded};
use stator_model::ErrorCode;
use stator_model::error::ApiError;
use tracing::warn;

use super::client::UpstreamError;

/// The longest answer, decompressed: of a BatchGetItem, 16 MB.
const ANSWER_BYTES_MAX: usize = 17 * 1024 * 1024;

const SIGNATURE_ERRORS: [ErrorCode; 3] = [
    ErrorCode::InvalidSignatureException,
    ErrorCode::UnrecognizedClientException,
    ErrorCode::ExpiredTokenException,
];

/// An answer of any status.
#[derive(Clone, Debug)]
pub struct UpstreamAnswer {
    pub status: StatusCode,
    pub body: Bytes,
    pub request_id: Option<HeaderValue>,
    /// Whether an earlier attempt of the write may have produced the answer. The item may have
    /// changed since, so no cache may store it.
    pub is_repeated: bool,
    /// Only from a storage node with the change feed, and only if the request has asked for them.
    pub versions: Option<Arc<Versions>>,
}

impl UpstreamAnswer {
    /// Returns the version of an item that the request has read or changed, if the upstream has named one.
    pub fn version_of(&self, key: &CacheKey) -> Option<Version> {
        self.versions.as_ref()?.of(key.as_bytes())
    }

    pub fn is_success(&self) -> bool {
        self.status == StatusCode::OK
    }

    pub fn is_error(&self, code: ErrorCode) -> bool {
        !self.is_success() && self.error_name().as_deref() == Some(code.as_str())
    }

    /// Whether the answer says that a write has surely not happened, because the upstream itself has refused it. A 5xx, or
    /// an answer of something between the proxy and the upstream, says nothing. A 413 has no body, and is a refusal whoever sends it.
    pub fn surely_not_executed(&self) -> bool {
        if self.status == StatusCode::PAYLOAD_TOO_LARGE {
            return true;
        }
        let refused = self.status == StatusCode::BAD_REQUEST;
        // The running transaction with this token may be the same request, whose first answer was lost.
        let in_progress = ErrorCode::TransactionInProgressException.as_str();
        refused && self.error_name().is_some_and(|name| name != in_progress)
    }

    /// Whether the upstream has refused the sender. It has then executed nothing, and may serve another sender.
    pub fn refuses_sender(&self) -> bool {
        self.is_error(ErrorCode::AccessDeniedException)
            || SIGNATURE_ERRORS.iter().any(|code| self.is_error(*code))
    }

    /// Rewords a refusal of the proxy's signature, which a client would take for a refusal of its own. The error code stays.
    pub(super) fn for_own_signature(self) -> Self {
        let is_refusal = |name: String| SIGNATURE_ERRORS.iter().any(|code| code.as_str() == name);
        if self.is_success() || !self.error_name().is_some_and(is_refusal) {
            return self;
        }
        let refusal = ApiError::from_json_body(self.status.as_u16(), &self.body);
        let message = format!(
            "The upstream refuses the cache's own signature, not yours. Check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and \
             --region of dax-proxy. The upstream says: {}",
            refusal.message.unwrap_or_default()
        );
        Self { body: ApiError::new(refusal.code, message).to_json_body().into(), ..self }
    }

    /// The error's name without its namespace.
    pub(super) fn error_name(&self) -> Option<String> {
        #[derive(Deserialize)]
        struct ErrorBody {
            #[serde(rename = "__type")]
            error_type: String,
        }
        let body: ErrorBody = serde_json::from_slice(&self.body).ok()?;
        let name = body.error_type.rsplit('#').next()?;
        (!name.is_empty()).then(|| name.to_owned())
    }
}

/// Reads an answer, and verifies its checksum if it has one. The proxy asks for uncompressed answers, but callers of
/// requests that it passes on may have asked for others.
pub(super) async fn read_answer(
    response: Response<Bytes>,
) -> Result<UpstreamAnswer, UpstreamError> {
    let (parts, body) = response.into_parts();
    if !crc32_matches(&parts.headers, &body) {
        warn!("an answer of the upstream does not match its checksum");
        return Err(UpstreamError::Lost);
    }
    let Ok(Some(body)) = decoded(&parts.headers, body, ANSWER_BYTES_MAX).await else {
        warn!("an answer of the upstream cannot be decompressed");
        return Err(UpstreamError::Lost);
    };
    let versions = parts.headers.get(VERSIONS_HEADER).and_then(|text| text.to_str().ok());
    Ok(UpstreamAnswer {
        versions: versions.and_then(Versions::parse).map(Arc::new),
        status: parts.status,
        body,
        request_id: parts.headers.get(REQUEST_ID_HEADER).cloned(),
        is_repeated: parts.headers.contains_key(REPEATED_HEADER),
    })
}

fn crc32_matches(headers: &HeaderMap, body: &[u8]) -> bool {
    let Some(given) = headers.get(CRC32_HEADER) else {
        return true;
    };
    let given = given.to_str().ok().and_then(|given| given.parse::<u32>().ok());
    given == Some(crc32fast::hash(body))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(status: u16, body: &'static str) -> UpstreamAnswer {
        UpstreamAnswer {
            status: StatusCode::from_u16(status).unwrap(),
            body: Bytes::from_static(body.as_bytes()),
            request_id: None,
            is_repeated: false,
            versions: None,
        }
    }

    #[test]
    fn only_the_upstreams_own_refusal_says_that_nothing_was_written() {
        let refusal =
            r#"{"__type":"com.amazonaws.dynamodb.v20120810#ConditionalCheckFailedException"}"#;
        assert!(answer(400, refusal).surely_not_executed());
        assert!(answer(400, refusal).is_error(ErrorCode::ConditionalCheckFailedException));
        assert!(!answer(400, "<html>bad request</html>").surely_not_executed());
        assert!(!answer(500, refusal).surely_not_executed());
        assert!(answer(413, "").surely_not_executed());
        assert!(!answer(503, "").surely_not_executed());
        assert!(!answer(408, refusal).surely_not_executed());
    }

    #[tokio::test]
    async fn an_answer_that_was_damaged_on_the_way_is_no_answer() {
        let response = |crc32: &str| {
            Response::builder().header(CRC32_HEADER, crc32).body(Bytes::from_static(b"{}")).unwrap()
        };
        assert!(read_answer(response("2745614147")).await.is_ok());
        assert!(read_answer(response("1")).await.is_err());
        assert!(read_answer(response("x")).await.is_err());
    }
}
