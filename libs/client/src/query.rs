//! The query protocol of IAM and STS: a form in, XML out.

use bytes::Bytes;
use http::{Request, Response};
use stator_kit::task::boxed;
use stator_model::{ApiError, ErrorCode};

use super::{ATTEMPT_MAX, CallError, Client, xml};

/// The content type of a request in the query protocol.
pub const FORM: &str = "application/x-www-form-urlencoded";

/// A successful answer. It has no `Debug`, because it may contain a secret.
pub struct Xml(String);

impl Client {
    /// Calls an action of IAM once.
    #[boxed]
    pub async fn iam(&self, action: &str, members: &[(&str, &str)]) -> Result<Xml, CallError> {
        let request = Request::post(format!("{}/", self.endpoint)).header("content-type", FORM);
        let body = iam_form(action, members);
        Xml::of(&self.exchange(request, "iam", body, ATTEMPT_MAX).await?, action, &self.name)
    }
}

/// The body of a request for an action of IAM.
pub fn iam_form(action: &str, members: &[(&str, &str)]) -> Bytes {
    form(action, "2010-05-08", members)
}

/// Returns the body of a request for `action`, in this `version` of the API.
pub fn form(action: &str, version: &str, members: &[(&str, &str)]) -> Bytes {
    let mut form = form_urlencoded::Serializer::new(String::new());
    form.append_pair("Action", action).append_pair("Version", version);
    form.extend_pairs(members).finish().into()
}

impl Xml {
    /// Returns the XML of a successful answer to `action`, or the error that the answer holds. Messages name `endpoint`.
    pub fn of(answer: &Response<Bytes>, action: &str, endpoint: &str) -> Result<Self, CallError> {
        let (status, xml) = (answer.status(), Self(String::from_utf8_lossy(answer.body()).into()));
        if status.is_success() && xml.0.contains(&format!("<{action}Response")) {
            return Ok(xml);
        }
        let Some((code, message)) = xml.text("Code").zip(xml.text("Message")) else {
            return Err(CallError::Declined(format!(
                "{endpoint} does not serve {action}: it answered {status}"
            )));
        };
        // Retries and advice go by DynamoDB's codes.
        let code = match code.as_str() {
            "AccessDenied" => ErrorCode::AccessDeniedException,
            "InvalidClientTokenId" => ErrorCode::UnrecognizedClientException,
            "SignatureDoesNotMatch" => ErrorCode::InvalidSignatureException,
            _ if status.is_server_error() => ErrorCode::ServiceUnavailable,
            _ => return Err(CallError::Declined(format!("{code}: {message}"))),
        };
        Err(CallError::Refused(ApiError::new(code, message)))
    }

    /// The text of the first element with this name.
    pub fn text(&self, name: &str) -> Option<String> {
        xml::text(&self.0, name)
    }
}
