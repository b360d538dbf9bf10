//! One attempt at a signed request. Callers decide about retries, and about what a status means.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::request::Builder;
use http::{Request, Response};
use serde_json::Value;
use stator_kit::http::{ClientError, HttpClient};
use stator_kit::sigv4::{SignError, Signer};
use stator_kit::task::boxed;
use tokio::time::Instant;

use crate::xml;

/// Why a request has no answer.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The URL or a header is invalid. Nothing was sent.
    #[error(transparent)]
    Malformed(#[from] http::Error),
    /// The request cannot be signed. Nothing was sent.
    #[error(transparent)]
    Unsigned(#[from] SignError),
    /// The connection failed, or the time ran out.
    #[error(transparent)]
    Transport(#[from] ClientError),
}

/// Signs a request as of `now`, sends it once, and returns the answer of any status.
///
/// Without a `signer` the request is anonymous, which `storage-node dev` accepts.
///
/// # Errors
/// [`SendError`], also if the answer takes longer than `limit`.
#[boxed]
pub async fn send(
    http: &HttpClient,
    request: Builder,
    body: Bytes,
    signer: Option<&Signer>,
    now: SystemTime,
    limit: Duration,
) -> Result<Response<Bytes>, SendError> {
    let (mut parts, body) = request.body(body)?.into_parts();
    if let Some(signer) = signer {
        signer.sign(&mut parts, &body, now)?;
    }
    Ok(http.send(Request::from_parts(parts, body), Instant::now() + limit).await?)
}

/// The code and message of an error answer from any of the APIs, including codes that DynamoDB does not have.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ErrorBody {
    /// The error code without its namespace. Empty for errors of the admin API that have only a message.
    pub code: String,
    /// The message. Empty if the answer has none.
    pub message: String,
}

impl ErrorBody {
    /// Parses JSON, or else the XML of IAM and STS. Any other body gives empty members.
    pub fn parse(body: &[u8]) -> Self {
        let json = serde_json::from_slice::<Value>(body);
        let text = |name: &str| match &json {
            Ok(json) => json.get(name)?.as_str().map(str::to_owned),
            Err(_) => xml::text(&String::from_utf8_lossy(body), name),
        };
        // Some errors have the message under both names.
        let [code, message] = [["__type", "Code"], ["message", "Message"]]
            .map(|names| names.into_iter().find_map(text).unwrap_or_default());
        Self { code: code.rsplit('#').next().unwrap_or_default().to_owned(), message }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_read_from_json_and_xml() {
        let check = |body: &str, code: &str, message: &str| {
            let expected = ErrorBody { code: code.to_owned(), message: message.to_owned() };
            assert_eq!(ErrorBody::parse(body.as_bytes()), expected);
        };
        check(r#"{"__type":"com.amazonaws#Busy","Message":"m"}"#, "Busy", "m");
        check(r#"{"__type":"Denied","message":"m","Message":"m"}"#, "Denied", "m");
        check(r#"{"message":"m"}"#, "", "m");
        check("<Error><Code>Gone</Code><Message>&#39;&amp;lt;</Message></Error>", "Gone", "'&lt;");
        check("<html>", "", "");
    }
}
