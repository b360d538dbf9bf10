//! The answers of a service, with the headers that clients look at.

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, SERVER};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use http_body_util::Full;
use stator_kit::http::{CRC32_HEADER, Coding, REQUEST_ID_HEADER, RequestId};
use stator_kit::memory::Reservation;
use stator_model::ApiError;

use crate::Front;

/// Shortest body that is compressed for a client that takes it so (docs/internals/dynamodb.md, "HTTP").
const COMPRESSED_BYTES_MIN: usize = 4_096;

const SERVER_NAME: HeaderValue = HeaderValue::from_static("Server");

/// Headers of an answer: the four here, `Date`, `Content-Length` and `Connection`, which the server adds, and one of the
/// service's own. So the map is allocated once.
const HEADERS: usize = 8;

/// An answer of the API.
#[derive(Clone, Debug)]
pub struct ApiAnswer {
    /// 200, or the HTTP status of the error.
    pub status: StatusCode,
    /// The JSON of the result or the error, not yet compressed.
    pub body: Bytes,
    /// CRC-32 of `body`, where the service knows it already.
    pub crc32: Option<u32>,
    /// The id of the request, if another server has given it one; `None` makes a new one.
    pub request_id: Option<HeaderValue>,
}

impl From<Result<Bytes, ApiError>> for ApiAnswer {
    fn from(result: Result<Bytes, ApiError>) -> Self {
        let (status, body) = match result {
            Ok(body) => (StatusCode::OK, body),
            Err(error) => (status(&error), error.to_json_body().into()),
        };
        Self { status, body, crc32: None, request_id: None }
    }
}

/// The HTTP status of a refusal.
pub(crate) fn status(error: &ApiError) -> StatusCode {
    StatusCode::from_u16(error.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

impl Front {
    /// The HTTP response to a request with the headers `asked`, whose allocation it reuses. A long body is compressed if the client
    /// takes that. `memory` stays reserved until the body is written.
    pub async fn respond(
        &self,
        asked: HeaderMap,
        content_type: HeaderValue,
        answer: ApiAnswer,
        memory: Reservation,
    ) -> Response<Full<Bytes>> {
        let ApiAnswer { status, body, crc32, request_id } = answer;
        if status == StatusCode::PAYLOAD_TOO_LARGE {
            return self.too_large(request_id);
        }
        let is_long = body.len() >= COMPRESSED_BYTES_MIN;
        let coding = is_long.then(|| Coding::accepted(&asked)).flatten();
        let (body, crc32) = match coding {
            Some(coding) => (coding.compress(&body).await, None),
            None => (body, crc32),
        };
        let mut response = self.response_in(asked, status, memory.attach(body), crc32, request_id);
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, content_type);
        if let Some(coding) = coding {
            headers.insert(CONTENT_ENCODING, coding.header_value());
        }
        response
    }

    /// A response that is not JSON.
    pub fn text(&self, status: StatusCode, text: impl Into<Bytes>) -> Response<Full<Bytes>> {
        let text = text.into();
        let length = HeaderValue::from(text.len());
        let mut response = self.response(status, text, None, None);
        response.headers_mut().insert(CONTENT_LENGTH, length);
        response
    }

    /// The response to a path, a method or a content type that the API does not have.
    pub fn not_found(&self) -> Response<Full<Bytes>> {
        self.text(StatusCode::NOT_FOUND, "<UnknownOperationException/>\n")
    }

    /// DynamoDB answers an oversized request without a body, and closes the connection.
    pub(crate) fn too_large(&self, request_id: Option<HeaderValue>) -> Response<Full<Bytes>> {
        let mut response =
            self.response(StatusCode::PAYLOAD_TOO_LARGE, Bytes::new(), None, request_id);
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        response
    }

    /// `crc32` and `request_id` are made here if they are missing.
    pub(crate) fn response(
        &self,
        status: StatusCode,
        body: Bytes,
        crc32: Option<u32>,
        request_id: Option<HeaderValue>,
    ) -> Response<Full<Bytes>> {
        self.response_in(HeaderMap::new(), status, body, crc32, request_id)
    }

    /// As [`Self::response`], in the allocation of `headers`.
    fn response_in(
        &self,
        mut headers: HeaderMap,
        status: StatusCode,
        body: Bytes,
        crc32: Option<u32>,
        request_id: Option<HeaderValue>,
    ) -> Response<Full<Bytes>> {
        let crc32 = crc32.unwrap_or_else(|| crc32fast::hash(&body));
        let request_id =
            request_id.unwrap_or_else(|| RequestId::generate(self.random.as_ref()).header_value());
        headers.clear();
        headers.reserve(HEADERS);
        headers.insert(SERVER, SERVER_NAME);
        headers.insert(REQUEST_ID_HEADER, request_id);
        headers.insert(CRC32_HEADER, HeaderValue::from(crc32));
        let mut response = Response::new(Full::new(body));
        *response.status_mut() = status;
        *response.headers_mut() = headers;
        response
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use http::header::ACCEPT_ENCODING;
    use http_body_util::BodyExt as _;

    use stator_kit::http::AMZ_JSON;
    use stator_kit::rng::SeededRandom;

    use super::*;

    fn memory() -> Reservation {
        stator_kit::memory::Budget::default().reservation()
    }

    fn front() -> Front {
        Front::new(Arc::new(SeededRandom::new(1)))
    }

    #[tokio::test]
    async fn answers_carry_the_headers_that_clients_look_at() {
        let answer = ApiAnswer::from(Ok(Bytes::from_static(b"123456789")));
        let response = front().respond(HeaderMap::new(), AMZ_JSON, answer, memory()).await;
        let header = |name: &str| response.headers()[name].to_str().unwrap();
        assert_eq!(header("x-amz-crc32"), "3421780262", "the check value of CRC-32/IEEE");
        assert_eq!(header("x-amzn-requestid").len(), 52);
        assert_eq!(header("server"), "Server");
        assert_eq!(header("content-type"), "application/x-amz-json-1.0");
    }

    /// SDKs verify the checksum over what arrives.
    #[tokio::test]
    async fn the_checksum_of_a_compressed_body_is_that_of_the_bytes_sent() {
        let asked = HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static("gzip"))]);
        let body = Bytes::from(vec![b' '; COMPRESSED_BYTES_MIN]);
        let crc32 = Some(crc32fast::hash(&body));
        let answer = ApiAnswer { crc32, ..ApiAnswer::from(Ok(body.clone())) };
        let response = front().respond(asked, AMZ_JSON, answer, memory()).await;
        assert_eq!(response.headers()["content-encoding"], "gzip");
        assert!(!response.headers().contains_key(ACCEPT_ENCODING), "a header of the request");
        let given = response.headers()["x-amz-crc32"].to_str().unwrap().to_owned();
        let sent = response.into_body().collect().await.unwrap().to_bytes();
        assert_eq!(given, crc32fast::hash(&sent).to_string());
        assert_eq!(Coding::Gzip.decompress(&sent, body.len()).await.unwrap(), body);
    }
}
