//! Calls of other AWS services, which arrive here when a client has one endpoint for all services.
//!
//! The services answer those of IAM, STS and Application Auto Scaling. Every other call gets an error in its own protocol, so that its SDK can parse it.

use std::error::Error;

use bytes::Bytes;
use http::header::CONTENT_TYPE;

use http::{HeaderMap, HeaderValue, Response, StatusCode};
use http_body::Body;
use http_body_util::Full;
use stator_kit::http::RequestId;
use stator_kit::memory::Reservation;
use stator_kit::sigv4::SigV4Error;
use stator_model::ApiError;

use crate::Front;
use crate::request::{media_type, read_body, unread};
use crate::response::status;

const FORM: &str = "application/x-www-form-urlencoded";
const JSON_1_1: &str = "application/x-amz-json-1.1";
const AUTO_SCALING_PREFIX: &str = "AnyScaleFrontendService.";

/// An error repeats the name of the operation, so the name is bounded.
const NAME_LENGTH_MAX: usize = 128;

/// A protocol of AWS that DynamoDB does not use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OtherProtocol {
    /// A form in, XML out: STS and IAM.
    Query,
    /// JSON 1.1: Application Auto Scaling, KMS and the control plane of DAX.
    Json,
}

impl OtherProtocol {
    /// Recognises the protocol by target and content type. `None` for a call of DynamoDB, and for any other content type.
    pub fn of(headers: &HeaderMap) -> Option<Self> {
        let (protocol, expected) = match target(headers) {
            Some(target) if target.starts_with("DynamoDB") => return None,
            Some(_) => (Self::Json, JSON_1_1),
            None => (Self::Query, FORM),
        };
        media_type(headers)?.eq_ignore_ascii_case(expected).then_some(protocol)
    }
}

/// A call of another AWS service, after its body was read.
pub enum OtherCall {
    /// The form of a call that may be one of IAM or STS. The signature is not verified yet.
    Query(Bytes),
    /// The name of an operation of Application Auto Scaling, and its body. The signature is not verified yet.
    AutoScaling(String, Bytes),
    /// The finished error response for a call that is unreadable or not supported.
    Refused(Response<Full<Bytes>>),
}

impl Front {
    /// Reads a `POST /` for another service.
    pub async fn read_other_call<B>(
        &self,
        protocol: OtherProtocol,
        headers: &HeaderMap,
        body: B,
        memory: &Reservation,
    ) -> OtherCall
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: Into<Box<dyn Error + Send + Sync>>,
    {
        let body = match read_body(body, memory).await {
            Ok(body) => body,
            Err(error) => return OtherCall::Refused(self.refuse_other(protocol, &unread(&error))),
        };
        let name = match protocol {
            OtherProtocol::Query => action(&body),
            OtherProtocol::Json => target(headers),
        };
        match (name.filter(|name| is_operation_name(name)), protocol) {
            (Some(_), OtherProtocol::Query) => OtherCall::Query(body),
            (Some(name), OtherProtocol::Json) => match name.strip_prefix(AUTO_SCALING_PREFIX) {
                Some(operation) => OtherCall::AutoScaling(operation.to_owned(), body),
                None => OtherCall::Refused(self.unknown_operation(name)),
            },
            (None, _) => OtherCall::Refused(self.not_found()),
        }
    }

    /// Refuses a call in JSON 1.1.
    pub fn unknown_operation(&self, name: &str) -> Response<Full<Bytes>> {
        let text = format!(
            "Stator does not support {name}. This endpoint serves DynamoDB, DynamoDB Streams, Application Auto Scaling, IAM and STS."
        );
        self.error(OtherProtocol::Json, StatusCode::BAD_REQUEST, "UnknownOperationException", &text)
    }

    /// A response in JSON 1.1.
    pub fn json(
        &self,
        status: StatusCode,
        body: Bytes,
        request_id: Option<HeaderValue>,
    ) -> Response<Full<Bytes>> {
        let mut response = self.response(status, body, None, request_id);
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(JSON_1_1));
        response
    }

    /// Writes an error such as throttling in another protocol.
    pub fn refuse_other(&self, protocol: OtherProtocol, error: &ApiError) -> Response<Full<Bytes>> {
        let text = error.message.as_deref().unwrap_or_default();
        match status(error) {
            StatusCode::PAYLOAD_TOO_LARGE => self.too_large(None),
            status => self.error(protocol, status, error.code.as_str(), text),
        }
    }

    /// A response of the query protocol.
    pub fn xml(
        &self,
        status: StatusCode,
        body: Bytes,
        request_id: Option<HeaderValue>,
    ) -> Response<Full<Bytes>> {
        let mut response = self.response(status, body, None, request_id);
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/xml"));
        response
    }

    /// An error of the query protocol, which repeats the request id in the body.
    pub fn query_error(
        &self,
        status: StatusCode,
        code: &str,
        text: &str,
        id: RequestId,
    ) -> Response<Full<Bytes>> {
        let side = if status.is_server_error() { "Receiver" } else { "Sender" };
        let body = format!(
            "<ErrorResponse><Error><Type>{side}</Type><Code>{code}</Code>\
             <Message>{}</Message></Error><RequestId>{}</RequestId></ErrorResponse>",
            escaped(text),
            id.as_str()
        );
        self.xml(status, body.into(), Some(id.header_value()))
    }

    /// Returns an error response in the format of `protocol`, so that the caller's SDK can parse it.
    pub fn error(
        &self,
        protocol: OtherProtocol,
        status: StatusCode,
        code: &str,
        text: &str,
    ) -> Response<Full<Bytes>> {
        match protocol {
            OtherProtocol::Query => self.query_error(status, code, text, self.request_id()),
            OtherProtocol::Json => {
                let body = serde_json::json!({"__type": code, "message": text});
                let mut response = self.text(status, body.to_string());
                response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(JSON_1_1));
                response
            }
        }
    }
}

fn target(headers: &HeaderMap) -> Option<&str> {
    headers.get("x-amz-target")?.to_str().ok()
}

fn action(form: &[u8]) -> Option<&str> {
    str::from_utf8(form).ok()?.split('&').find_map(|pair| pair.strip_prefix("Action="))
}

fn is_operation_name(name: &str) -> bool {
    (1..=NAME_LENGTH_MAX).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_graphic())
}

/// STS has other codes than DynamoDB for the same faults of a signature.
pub fn query_refusal(error: &SigV4Error) -> (StatusCode, &'static str) {
    let code = match error {
        SigV4Error::IncompleteSignature(_) => {
            return (StatusCode::BAD_REQUEST, "IncompleteSignature");
        }
        SigV4Error::Unavailable(_) => {
            return (StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable");
        }
        SigV4Error::MissingAuthenticationToken => "MissingAuthenticationToken",
        SigV4Error::UnrecognizedClient => "InvalidClientTokenId",
        SigV4Error::ExpiredToken => "ExpiredToken",
        _ => "SignatureDoesNotMatch",
    };
    (StatusCode::FORBIDDEN, code)
}

fn escaped(text: &str) -> String {
    // XML cannot hold control characters, not even escaped.
    let text = text.replace(char::is_control, " ");
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
