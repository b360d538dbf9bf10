//! The text of a stored policy, parsed at most once.

use std::sync::{Arc, OnceLock};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use stator_policy::{Kind, ParseError, Policy};

use crate::error::{Result, error};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// A text that does not parse denies everything. So does the default.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub(crate) struct Document {
    text: Arc<str>,
    parsed: Arc<OnceLock<Arc<Policy>>>,
}

impl Document {
    pub(crate) fn parse(text: &str, kind: Kind) -> Result<Self> {
        let policy = Policy::parse(text, kind).map_err(|cause| match (cause, kind) {
            (ParseError::Json(_), Kind::Trust) => {
                error!(MalformedPolicyDocument, "This policy contains invalid Json")
            }
            (ParseError::Json(cause), Kind::Session) => {
                error!(MalformedPolicyDocument, "Unexpected IOException: {cause}")
            }
            (ParseError::Json(_), _) => error!(MalformedPolicyDocument, "Syntax errors in policy."),
            (ParseError::TooLarge { size_max, .. }, _) => {
                error!(LimitExceeded, "Cannot exceed quota for PolicySize: {size_max}")
            }
            (cause, _) => error!(MalformedPolicyDocument, "{cause}"),
        })?;
        Ok(Self { text: text.into(), parsed: Arc::new(Arc::new(policy).into()) })
    }

    /// Boundaries, managed and session policies have the grammar of identity policies, and lower size limits.
    pub(crate) fn policy(&self) -> &Arc<Policy> {
        self.parsed_as(Kind::Identity)
    }

    pub(crate) fn trust_policy(&self) -> &Arc<Policy> {
        self.parsed_as(Kind::Trust)
    }

    /// As the API returns it.
    pub(crate) fn encoded(&self) -> String {
        utf8_percent_encode(&self.text, RESERVED).to_string()
    }

    fn parsed_as(&self, kind: Kind) -> &Arc<Policy> {
        self.parsed.get_or_init(|| {
            Arc::new(Policy::parse(&self.text, kind).unwrap_or_else(|_| Policy::deny_all()))
        })
    }
}

impl PartialEq for Document {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl From<String> for Document {
    fn from(text: String) -> Self {
        Self { text: text.into(), parsed: Arc::default() }
    }
}

impl From<Document> for String {
    fn from(document: Document) -> Self {
        document.text.to_string()
    }
}
