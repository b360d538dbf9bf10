//! From an HTTP request to an operation and its body.

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue};
use http_body::Body;
use stator_kit::http::{AMZ_JSON, BodyError, CodingError, decoded, read_body_within};
use stator_kit::memory::{Intake, Reservation};
use stator_model::limits::BODY_SIZE_BYTES_MAX;
use stator_model::operations::Operation;
use stator_model::{ApiError, ErrorCode};
use tokio::time::Instant;
use tracing::debug;

use crate::cost::{REQUEST_COPIES, reserve_for_json, throttled};
use crate::payer::payer_of_body;

/// How long a body may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// The content type that clients may use beside [`AMZ_JSON`].
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// A request to the API whose body has been read.
#[derive(Debug)]
pub struct Received {
    /// The content type of the answer, which is that of the request.
    pub content_type: HeaderValue,
    /// What the caller wants, or the refusal that it is answered.
    pub call: Result<ApiCall, ApiError>,
}

/// An operation with its body as it was sent: not verified, and maybe compressed.
#[derive(Debug)]
pub struct ApiCall {
    /// The operation that `X-Amz-Target` names.
    pub operation: Operation,
    /// The bytes that the signature covers.
    pub body: Bytes,
}

/// The operation that a request names; `None` if the API has no such operation.
pub fn operation(headers: &HeaderMap) -> Option<Operation> {
    Operation::from_target(headers.get("x-amz-target")?.to_str().ok()?)
}

/// Reads the body of a `POST /`, whose `operation` the service has found by [`operation`]. `None`: the answer is
/// [`Front::not_found`](crate::Front::not_found), because the body has a content type that the API does not take.
pub async fn read_request<B>(
    headers: &HeaderMap,
    operation: Option<Operation>,
    body: B,
    memory: &Reservation,
) -> Option<Received>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    let body = read_body(body, memory).await;
    let content_type = match (content_type(headers), &body) {
        (Some(known), _) => known,
        (None, Ok(body)) if !body.is_empty() => return None,
        // Without a body there is nothing that the type could be wrong about.
        (None, _) => JSON,
    };
    let call = match (body, operation) {
        (Err(error), _) => Err(unread(&error)),
        (Ok(body), None) => Err(unknown_operation(&body)),
        (Ok(body), Some(operation)) => Ok(ApiCall { operation, body }),
    };
    Some(Received { content_type, call })
}

pub(crate) async fn read_body<B>(body: B, memory: &Reservation) -> Result<Bytes, BodyError>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    let deadline = Instant::now() + BODY_TIMEOUT;
    let intake = Intake::new(memory, REQUEST_COPIES).paid_by(payer_of_body);
    read_body_within(body, BODY_SIZE_BYTES_MAX, deadline, &intake).await
}

/// The body without its `Content-Encoding`, with memory reserved for its parsed form. Signatures are verified before this.
///
/// # Errors
/// What the caller is answered.
pub async fn decompressed(
    headers: &HeaderMap,
    body: Bytes,
    memory: &Reservation,
) -> Result<Bytes, ApiError> {
    let json = match headers.contains_key(CONTENT_ENCODING) {
        true => Box::pin(decode(headers, body, memory)).await?,
        false => body,
    };
    reserve_for_json(&json, memory).await?;
    Ok(json)
}

/// Nothing says how long the result is. So this reserves for a short one, and starts again with more if that was too little.
async fn decode(headers: &HeaderMap, body: Bytes, memory: &Reservation) -> Result<Bytes, ApiError> {
    let mut at_least = body.len();
    loop {
        let limit_bytes = Intake::assumed_length(at_least, BODY_SIZE_BYTES_MAX);
        if !memory.try_reserve(limit_bytes * REQUEST_COPIES) {
            memory.shrink_to(body.len());
            memory.reserve(limit_bytes * REQUEST_COPIES).await.map_err(throttled)?;
        }
        return match decoded(headers, body.clone(), limit_bytes).await {
            Ok(Some(json)) => {
                memory.shrink_to(json.len() * REQUEST_COPIES);
                Ok(json)
            }
            Ok(None) => Err(ApiError::not_supported("Content-Encoding")),
            Err(CodingError::TooLarge { .. }) if limit_bytes < BODY_SIZE_BYTES_MAX => {
                at_least = limit_bytes + 1;
                continue;
            }
            Err(CodingError::TooLarge { .. }) => {
                Err(ApiError::without_message(ErrorCode::RequestEntityTooLarge))
            }
            Err(error) => {
                debug!(%error, "a request's body could not be decompressed");
                Err(ApiError::without_message(ErrorCode::SerializationException))
            }
        };
    }
}

/// The content type to answer with; `None` if the request has none, or one that the API does not take.
pub fn content_type(headers: &HeaderMap) -> Option<HeaderValue> {
    let essence = media_type(headers)?;
    if essence.eq_ignore_ascii_case("application/x-amz-json-1.0") {
        Some(AMZ_JSON)
    } else if essence.eq_ignore_ascii_case("application/json") {
        Some(JSON)
    } else {
        None
    }
}

/// The content type without its parameters.
pub(crate) fn media_type(headers: &HeaderMap) -> Option<&str> {
    Some(headers.get(CONTENT_TYPE)?.to_str().ok()?.split(';').next()?.trim())
}

pub(crate) fn unread(error: &BodyError) -> ApiError {
    debug!(%error, "a request's body could not be read");
    match error {
        BodyError::TooLarge { .. } => ApiError::without_message(ErrorCode::RequestEntityTooLarge),
        BodyError::Exhausted(exhausted) => throttled(*exhausted),
        BodyError::TooSlow(_) | BodyError::TimedOut => {
            ApiError::unavailable("The body of the request did not arrive in time.")
        }
        _ => ApiError::without_message(ErrorCode::SerializationException),
    }
}

/// The refusal of a target that the API does not have. If the body is not JSON either, the service names that first.
fn unknown_operation(body: &[u8]) -> ApiError {
    let is_json = serde_json::from_slice::<serde::de::IgnoredAny>(body).is_ok();
    ApiError::without_message(if body.is_empty() || is_json {
        ErrorCode::UnknownOperationException
    } else {
        ErrorCode::SerializationException
    })
}

#[cfg(test)]
mod tests {
    use http_body_util::Full;
    use stator_kit::http::Coding;
    use stator_kit::memory::Budget;

    use super::*;

    /// The content type of the answer, and the operation or the refusal.
    async fn read(
        content_type: Option<&str>,
        target: &str,
        body: &'static str,
    ) -> Option<(HeaderValue, Result<Operation, ErrorCode>)> {
        let mut headers = HeaderMap::new();
        headers.insert("x-amz-target", target.parse().unwrap());
        if let Some(content_type) = content_type {
            headers.insert(CONTENT_TYPE, content_type.parse().unwrap());
        }
        let (body, memory) = (Full::from(body), Budget::default().reservation());
        let received = read_request(&headers, operation(&headers), body, &memory).await?;
        let call = received.call.map(|call| call.operation).map_err(|error| error.code);
        Some((received.content_type, call))
    }

    #[tokio::test]
    async fn content_types_are_echoed_without_their_parameters_and_others_are_not_found() {
        let get = "DynamoDB_20120810.GetItem";
        let found = Ok(Operation::GetItem);
        for (given, answered) in
            [("application/x-amz-json-1.0; charset=utf-8", AMZ_JSON), ("Application/JSON", JSON)]
        {
            assert_eq!(read(Some(given), get, "{}").await, Some((answered, found)));
        }
        assert_eq!(read(Some("text/plain"), get, "{}").await, None);
        assert_eq!(read(None, get, "{}").await, None);
        assert_eq!(read(Some("text/plain"), get, "").await, Some((JSON, found)));
    }

    #[tokio::test]
    async fn a_compressed_body_costs_what_it_grows_to() {
        let headers = HeaderMap::from_iter([(CONTENT_ENCODING, Coding::Gzip.header_value())]);
        let budget = Budget::new(128 << 20);
        for length in [10_000, 100_000, 1_000_000] {
            let memory = budget.reservation();
            let packed = Coding::Gzip.compress(&vec![b'x'; length]).await;
            assert_eq!(decompressed(&headers, packed, &memory).await.unwrap().len(), length);
            assert_eq!(memory.bytes(), length * REQUEST_COPIES);
        }
    }

    #[tokio::test]
    async fn an_unknown_target_is_named_unless_the_body_is_no_json() {
        for (body, refusal) in [
            ("{}", ErrorCode::UnknownOperationException),
            ("", ErrorCode::UnknownOperationException),
            ("{", ErrorCode::SerializationException),
        ] {
            for target in ["DynamoDB_20111205.GetItem", "DynamoDB_20120810.GetThing", "GetItem"] {
                let read = read(Some("application/json"), target, body).await;
                assert_eq!(read, Some((JSON, Err(refusal))), "{target}, {body}");
            }
        }
    }
}
