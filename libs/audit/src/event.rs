//! What a service reports about one call.

use std::net::IpAddr;
use std::time::SystemTime;

use bytes::Bytes;
use serde_json::Value;

use crate::redact;

const TEXT_BYTES_MAX: usize = 1024;
/// A transaction names at most 100 tables.
const RESOURCES_MAX: usize = 100;
/// Larger bodies are redacted before they are queued. The writer redacts the others.
const MANAGEMENT_BODY_BYTES_MAX: usize = 512 << 10;
const DATA_BODY_BYTES_MAX: usize = 32 << 10;

/// One finished call. The log adds the time and the event id.
#[derive(Clone, Default)]
pub struct Event {
    pub identity: Identity,
    pub source: Source,
    /// The operation, such as `PutItem`.
    pub name: String,
    pub category: Category,
    pub read_only: bool,
    pub region: String,
    pub account: String,
    pub source_ip: Option<IpAddr>,
    pub user_agent: Option<String>,
    pub tls: bool,
    pub request_id: String,
    /// ARNs.
    pub resources: Vec<String>,
    pub request: Body,
    /// Recorded only for successful management writes and STS calls.
    pub response: Body,
    pub error: Option<Failure>,
    pub cache: Option<CacheRole>,
}

#[derive(Clone, Debug)]
pub enum Identity {
    User {
        name: String,
        arn: String,
        principal_id: String,
        access_key_id: String,
    },
    AssumedRole(Session),
    /// The caller of `AssumeRoleWithWebIdentity`, once its token is verified.
    WebIdentity {
        provider: String,
        subject: String,
        audience: String,
    },
    /// A caller that was not authenticated.
    Unknown {
        claimed_access_key_id: Option<String>,
    },
}

#[derive(Clone, Debug, Default)]
pub struct Session {
    /// `arn:aws:sts::ACCOUNT:assumed-role/ROLE/SESSION`.
    pub arn: String,
    pub principal_id: String,
    pub access_key_id: String,
    pub role_arn: String,
    pub created: Option<SystemTime>,
    pub source_identity: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Source {
    #[default]
    DynamoDb,
    Iam,
    Sts,
    AutoScaling,
    Admin,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Category {
    #[default]
    Management,
    Data,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum CacheRole {
    Forwarded,
    Hit,
}

/// A request or response before redaction.
#[derive(Clone, Default)]
pub enum Body {
    #[default]
    None,
    /// Uncompressed. It may be malformed.
    Json(Bytes),
    Value(Value),
    /// The JSON that remains of a large body. Only the log creates this variant.
    Redacted(Box<str>),
}

#[derive(Clone)]
pub struct Failure {
    pub code: String,
    /// If an authenticated caller was refused, it is logged unchanged and must not quote items.
    pub message: String,
    /// Authentication or authorisation failed.
    pub is_refusal: bool,
}

impl Default for Identity {
    fn default() -> Self {
        Self::Unknown { claimed_access_key_id: None }
    }
}

impl Event {
    pub(crate) fn is_refused(&self) -> bool {
        self.error.as_ref().is_some_and(|error| error.is_refusal)
    }

    pub(crate) fn is_authenticated(&self) -> bool {
        !matches!(self.identity, Identity::Unknown { .. })
    }

    /// Releases what is never logged, and bounds the rest. Returns the size in memory.
    pub(crate) fn trim(&mut self) -> usize {
        let is_data = self.category == Category::Data;
        if !self.is_authenticated() {
            self.request = Body::None;
        }
        if is_data || self.error.is_some() || (self.read_only && self.source != Source::Sts) {
            self.response = Body::None;
        }
        self.resources.sort_unstable();
        self.resources.dedup();
        self.resources.truncate(RESOURCES_MAX);
        self.resources.shrink_to_fit();

        let texts = [&mut self.name, &mut self.region, &mut self.account, &mut self.request_id]
            .into_iter()
            .chain(&mut self.user_agent)
            .chain(&mut self.resources)
            .chain(self.error.iter_mut().flat_map(|error| [&mut error.code, &mut error.message]))
            .chain(self.identity.texts());
        let text_bytes: usize = texts.map(truncate).sum();
        size_of::<Self>()
            + text_bytes
            + self.request.detach(self.category)
            + self.response.detach(self.category)
    }
}

impl Identity {
    fn texts(&mut self) -> Vec<&mut String> {
        match self {
            Self::User { name, arn, principal_id, access_key_id } => {
                vec![name, arn, principal_id, access_key_id]
            }
            Self::AssumedRole(session) => {
                let Session { arn, principal_id, access_key_id, role_arn, source_identity, .. } =
                    session;
                [arn, principal_id, access_key_id, role_arn]
                    .into_iter()
                    .chain(source_identity)
                    .collect()
            }
            Self::WebIdentity { provider, subject, audience } => vec![provider, subject, audience],
            Self::Unknown { claimed_access_key_id } => claimed_access_key_id.iter_mut().collect(),
        }
    }
}

impl Body {
    /// Copies the body and returns its size. A slice would keep the connection's whole buffer alive.
    fn detach(&mut self, category: Category) -> usize {
        let bytes_max = match category {
            Category::Management => MANAGEMENT_BODY_BYTES_MAX,
            Category::Data => DATA_BODY_BYTES_MAX,
        };
        if let Self::Value(value) = self {
            *self = Self::Json(value.to_string().into());
        }
        let Self::Json(bytes) = self else { return 0 };
        if bytes.len() > bytes_max {
            let json = redact::body(self, category).value.to_string();
            let size = json.len();
            *self = Self::Redacted(json.into());
            return size;
        }
        *bytes = Bytes::copy_from_slice(bytes);
        bytes.len()
    }
}

/// Returns the size in memory.
fn truncate(text: &mut String) -> usize {
    if text.len() > TEXT_BYTES_MAX {
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        text.push('…');
        text.shrink_to_fit();
    }
    size_of::<String>() + text.capacity()
}
