//! AWS Signature Version 4: signing requests and verifying them.
//!
//! Source: AWS General Reference, "Signature Version 4 signing process", and the published test
//! suite of that page. Error names and texts are those of `DynamoDB`, on which SDKs match.
//!
//! A signature may stand in the header `Authorization` or in the query string (`X-Amz-Algorithm` and so on).
//! It always covers the body: unsigned payloads are not supported.

mod authorization;
mod canonical;
mod detached;
mod key;
mod precedent;
mod signer;
mod timestamp;
mod verifier;

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;

use crate::text::trimmed;

pub use authorization::{claimed_key_id, claimed_region, signs_header, wrong_region};
pub use detached::{Detached, DetachedSignature, sign_detached};
pub use key::SigningSecret;
pub use precedent::Precedent;
pub use signer::{SignError, Signer, sign};
pub use verifier::{FoundKey, Keys, VerifierOptions};

/// The only supported algorithm.
const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// The last element of every credential scope.
const TERMINATOR: &str = "aws4_request";

/// Text that `Debug` does not show, so that it never gets into a log.
#[derive(Clone, Default, Deserialize, Eq, PartialEq)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    /// Wraps `text`.
    #[must_use]
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The text itself. Use it to sign and to write files, never to log.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<hidden>")
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text)
    }
}

/// The key with which a client signs.
#[derive(Clone, Debug)]
pub struct AccessKey {
    /// The public part.
    pub id: String,
    /// The secret part.
    pub secret: Secret,
    /// Only temporary keys have one. The client sends it, and the verifier requires it.
    pub session_token: Option<Secret>,
}

impl AccessKey {
    /// A permanent key.
    #[must_use]
    pub fn new(id: impl Into<String>, secret: impl Into<String>) -> Self {
        Self { id: id.into(), secret: Secret::new(secret), session_token: None }
    }
}

/// The access key with which a process signs, from the variables that AWS tools use.
#[derive(clap::Args, Clone, Debug)]
pub struct AccessKeyArgs {
    /// Access key id that requests are signed with.
    #[arg(long, env = "AWS_ACCESS_KEY_ID", requires = "aws_secret_access_key")]
    pub aws_access_key_id: Option<String>,

    /// Secret access key that requests are signed with. Set it in the environment: other users see flags.
    #[arg(long, env = "AWS_SECRET_ACCESS_KEY", hide_env_values = true)]
    pub aws_secret_access_key: Option<Secret>,

    /// Session token of a temporary key.
    #[arg(long, env = "AWS_SESSION_TOKEN", hide_env_values = true)]
    pub aws_session_token: Option<Secret>,
}

impl AccessKeyArgs {
    /// The key, if one is configured. An empty value counts as absent. Spaces and line ends around a value are removed: a Secret that
    /// was created from files has them.
    #[must_use]
    pub fn access_key(self) -> Option<AccessKey> {
        let Self { aws_access_key_id, aws_secret_access_key, aws_session_token } = self;
        let filled = |text: &str| Some(trimmed(text).to_owned()).filter(|text| !text.is_empty());
        let secret = |secret: Option<Secret>| filled(secret?.expose()).map(Secret::new);
        Some(AccessKey {
            id: filled(&aws_access_key_id?)?,
            secret: secret(aws_secret_access_key)?,
            session_token: secret(aws_session_token),
        })
    }
}

/// Why a signature is refused. Names and texts are those of `DynamoDB`.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{}: {}", self.name(), self.message())]
#[non_exhaustive]
pub enum SigV4Error {
    /// The request has no signature.
    MissingAuthenticationToken,
    /// Parts of the signature are missing or malformed.
    IncompleteSignature(String),
    /// The signature is wrong, outside its time window, or for another scope.
    InvalidSignature(Cow<'static, str>),
    /// The access key is unknown, or the session token does not belong to it.
    UnrecognizedClient,
    /// The temporary key has expired.
    ExpiredToken,
    /// The process cannot tell now whether the key is valid. Clients retry.
    Unavailable(Cow<'static, str>),
}

impl SigV4Error {
    /// The error code, without namespace.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::MissingAuthenticationToken => "MissingAuthenticationTokenException",
            Self::IncompleteSignature(_) => "IncompleteSignatureException",
            Self::InvalidSignature(_) => "InvalidSignatureException",
            Self::UnrecognizedClient => "UnrecognizedClientException",
            Self::ExpiredToken => "ExpiredTokenException",
            Self::Unavailable(_) => "ServiceUnavailable",
        }
    }

    /// The message, word for word.
    #[must_use]
    pub fn message(&self) -> &str {
        match self {
            Self::MissingAuthenticationToken => "Request is missing Authentication Token",
            Self::IncompleteSignature(message) => message,
            Self::InvalidSignature(message) | Self::Unavailable(message) => message,
            Self::UnrecognizedClient => "The security token included in the request is invalid.",
            Self::ExpiredToken => "The security token included in the request is expired",
        }
    }

    fn mismatch() -> Self {
        Self::InvalidSignature(Cow::Borrowed(
            "The request signature we calculated does not match the signature you provided. Check \
             your AWS Secret Access Key and signing method. Consult the service documentation for \
             details.",
        ))
    }
}
