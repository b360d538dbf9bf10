//! CORS as DynamoDB answers it: a page of any site may call the API.

use bytes::Bytes;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD,
};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use http_body_util::Full;

use crate::Front;

/// The headers of a response that a page may read.
const EXPOSED_HEADERS: HeaderValue = HeaderValue::from_static(
    "x-amzn-RequestId,x-amzn-ErrorType,x-amzn-ErrorMessage,Date,x-amz-retry-after",
);

impl Front {
    /// Answers a browser that asks whether a page of another site may call.
    pub fn preflight(&self, asked: &HeaderMap) -> Response<Full<Bytes>> {
        let mut response = self.text(StatusCode::OK, "");
        let headers = response.headers_mut();
        share_with_any_origin(headers);
        headers.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("172800"));
        for (ask, answer) in [
            (ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_ALLOW_HEADERS),
            (ACCESS_CONTROL_REQUEST_METHOD, ACCESS_CONTROL_ALLOW_METHODS),
        ] {
            if let Some(value) = asked.get(ask) {
                headers.insert(answer, value.clone());
            }
        }
        response
    }
}

/// Adds the headers with which a browser shows a response to the page. For requests with the header `Origin`.
pub fn share_with_any_origin(headers: &mut HeaderMap) {
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED_HEADERS);
}
