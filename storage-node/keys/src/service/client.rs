//! JSON over HTTP to one address. Errors quote no body and no header, because those hold keys and tokens.

use std::error::Error;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{StatusCode, Uri};
use http_body_util::{BodyExt as _, Limited};
use object_store::client::{HttpClient, HttpConnector as _, HttpRequest, ReqwestConnector};
use object_store::{Certificate, ClientOptions};
use serde_json::Value;
use stator_kit::task::blocking;
use stator_kit::text;

use crate::error::{ConfigError, KeyError};

const BYTES_MAX: usize = 4 << 20;

pub(super) struct Client {
    /// The base URL, without a trailing slash.
    pub(super) address: String,
    http: HttpClient,
}

pub(super) struct Answer {
    pub(super) status: StatusCode,
    /// Null unless the body is JSON.
    pub(super) body: Value,
}

impl Client {
    pub(super) fn new(flag: &str, address: &str, ca: Option<&Path>) -> Result<Self, ConfigError> {
        let address = address.trim().trim_end_matches('/').to_owned();
        if !is_url(&address) {
            return Err(ConfigError(format!("{flag} must be a URL such as https://host:8200")));
        }
        let is_plain = address.starts_with("http://");
        if is_plain {
            tracing::warn!(address, "the key service has no TLS: data keys travel in plain text");
        }
        let mut options = ClientOptions::new().with_allow_http(is_plain);
        for certificate in ca.map(authorities).transpose()?.unwrap_or_default() {
            options = options.with_root_certificate(certificate);
        }
        // Otherwise the client fails on a machine without CA roots.
        let options = options.with_no_system_certificates(is_plain);
        let http = ReqwestConnector::default().connect(&options);
        let http = http.map_err(|problem| ConfigError(format!("{flag}: {problem}")))?;
        Ok(Self { address, http })
    }

    pub(super) async fn send(&self, request: HttpRequest) -> Result<Answer, KeyError> {
        let response = self.http.execute(request).await.map_err(|problem| self.failed(&problem))?;
        let status = response.status();
        let body = Limited::new(response.into_body(), BYTES_MAX).collect().await;
        let body = body.map_err(|problem| self.failed(&*problem))?.to_bytes();
        Ok(Answer { status, body: serde_json::from_slice(&body).unwrap_or_default() })
    }

    pub(super) fn failed(&self, problem: &dyn Error) -> KeyError {
        match problem.source() {
            Some(cause) => self.failed(cause),
            None => self.unreachable(&problem.to_string()),
        }
    }

    pub(super) fn unreachable(&self, reason: &str) -> KeyError {
        KeyError::Unreachable(format!("{}: {reason}", self.address))
    }
}

impl Answer {
    pub(super) fn text(&self, pointer: &str) -> Result<&str, KeyError> {
        self.body.pointer(pointer).and_then(Value::as_str).ok_or_else(|| lacks(pointer))
    }

    pub(super) fn bytes(&self, pointer: &str) -> Result<Vec<u8>, KeyError> {
        STANDARD.decode(self.text(pointer)?).map_err(|_| lacks(pointer))
    }
}

fn lacks(pointer: &str) -> KeyError {
    KeyError::Unreachable(format!("its answer has no valid {pointer}"))
}

/// Reads a token or an access key. The result is valid in a header.
pub(super) async fn read_credential(path: &Path) -> Result<String, KeyError> {
    let failed = |problem: String| KeyError::Unreachable(format!("{} {problem}", path.display()));
    let file = path.to_owned();
    let read = blocking::spawn(move || text::read(&file, BYTES_MAX as u64)).await;
    let read = read.map_err(|problem| failed(problem.to_string()))?;
    let read = read.map_err(|problem| failed(problem.to_string()))?;
    let credential = text::trimmed(&read);
    if !is_credential(credential) {
        return Err(failed("must have one line without spaces".to_owned()));
    }
    Ok(credential.to_owned())
}

pub(super) fn is_credential(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Whether `text` is one segment of a path, needs no escaping, and is neither `.` nor `..`.
pub(super) fn is_segment(text: &str) -> bool {
    (1..=256).contains(&text.len())
        && !text.starts_with('.')
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

/// Strict, because the HTTP client panics on a URL that it cannot parse.
fn is_url(text: &str) -> bool {
    let Ok(url) = text.parse::<Uri>() else { return false };
    let (Some("http" | "https"), Some(authority)) = (url.scheme_str(), url.authority()) else {
        return false;
    };
    let host = authority.host();
    let is_name = is_segment(host) && host.contains(|c: char| c.is_ascii_alphabetic());
    (is_name || host.trim_matches(['[', ']']).parse::<std::net::IpAddr>().is_ok())
        && (authority.as_str() == host || authority.port_u16().is_some())
        && !text.contains(['@', '?', '#'])
}

fn authorities(path: &Path) -> Result<Vec<Certificate>, ConfigError> {
    let failed = |what: &str| ConfigError(format!("--key-service-ca {} {what}", path.display()));
    let pem = text::read(path, BYTES_MAX as u64).map_err(|problem| failed(&problem.to_string()))?;
    let found = Certificate::from_pem_bundle(pem.as_bytes()).ok();
    found.filter(|found| !found.is_empty()).ok_or_else(|| failed("has no certificate in PEM"))
}
