//! Says in words why a store did not do what it should.
//!
//! Of a server's answer, a message shows only the status or the error code. Servers quote the request with its token, and
//! [`Redaction`] does not know the tokens that a client has fetched by itself.

use std::error::Error;

use object_store::Error as Cause;

use crate::place::Service;
use crate::redaction::Redaction;

/// The error codes for a bucket or container that does not exist.
const NO_BUCKET_CODES: &[&str] = &["NoSuchBucket", "ContainerNotFound"];
/// The advice for [`RefusalKind::InvalidKey`].
const INVALID_KEY: &str =
    "the name of an object has an empty segment, `.`, `..` or a control character";
/// What precedes the status in the error for a server's answer. The body follows the status, after a colon.
const STATUS_MARK: &str = "status code: ";
/// The most characters of an error code that a message shows.
const CODE_CHARS_MAX: usize = 64;

/// Why a call to the store failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The store itself says that it has no such file. Only reads fail this way.
    #[error("{path} is missing in the backup store")]
    Missing {
        /// The path of the file, relative to the folder.
        path: String,
    },
    /// Somebody has to change something first: a key, a right, a setting.
    #[error("{store}: {reason}")]
    Refused {
        /// The URL of the store.
        store: String,
        /// The refusal, for callers that tell some apart.
        kind: RefusalKind,
        /// What to change, without secrets.
        reason: String,
    },
    /// The store cannot be reached, is too slow or full. Worth another try later.
    #[error("{store} is unavailable: {reason}")]
    Unavailable {
        /// The URL of the store.
        store: String,
        /// What has failed, without secrets.
        reason: String,
    },
    /// The file or the folder is larger than anything that Stator writes.
    #[error("{path} in {store} has more than {limit}")]
    TooLarge {
        /// The URL of the store.
        store: String,
        /// The path of the file or folder.
        path: String,
        /// The limit, with its unit.
        limit: String,
    },
}

/// The refusals that callers tell apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusalKind {
    /// The bucket or container does not exist.
    MissingBucket,
    /// A listing has an object whose name the client cannot address.
    InvalidKey,
    /// Any other refusal.
    Other,
}

impl StoreError {
    /// Whether another try can succeed, be it that somebody replaces a key meanwhile.
    #[must_use]
    pub fn may_pass(&self) -> bool {
        matches!(self, Self::Unavailable { .. } | Self::Refused { .. })
    }

    /// Whether another try can succeed although nobody has changed anything.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::Unavailable { .. })
    }

    /// Whether the bucket or container does not exist.
    #[must_use]
    pub fn is_missing_bucket(&self) -> bool {
        matches!(self, Self::Refused { kind: RefusalKind::MissingBucket, .. })
    }

    /// Whether a listing has met an object whose name the client cannot address.
    #[must_use]
    pub fn is_invalid_key(&self) -> bool {
        matches!(self, Self::Refused { kind: RefusalKind::InvalidKey, .. })
    }
}

/// Codes of S3, Google and Azure for what somebody has to change, and what that is.
const REFUSALS: &[(&[&str], &str)] = &[
    (NO_BUCKET_CODES, "this bucket does not exist"),
    (
        &[
            "RequestTimeTooSkewed",
            "RequestExpired",
            "iat and exp values",
            "Request date header too old",
        ],
        "the clock of this node differs from the store's; synchronize it with NTP",
    ),
    (
        &["InvalidAccessKeyId", "SignatureDoesNotMatch", "AuthenticationFailed", "invalid_grant"],
        "the store does not accept the key",
    ),
    (
        &["ExpiredToken", "InvalidToken", "TokenRefreshRequired"],
        "the session token is no longer valid",
    ),
    (
        &[
            "AccessDenied",
            "AuthorizationPermissionMismatch",
            "AuthorizationFailure",
            "AllAccessDisabled",
        ],
        "the key lacks permission for this",
    ),
    (
        &["AuthorizationHeaderMalformed", "PermanentRedirect", "incorrectly configured region"],
        "the bucket is in another Region; set aws_region",
    ),
    (
        &["x-amz-checksum- HTTP header is required", "MissingContentMD5"],
        "the bucket requires a checksum, as with Object Lock; set aws_checksum_algorithm=sha256",
    ),
    (
        &["BlobImmutableDueTo", "RetentionPolicyNotMet", "ObjectUnderActiveHold"],
        "a retention policy protects the file",
    ),
    (
        &["No CA certificates were loaded"],
        "this system has no CA certificates; install ca-certificates, or set --backup-ca",
    ),
    (
        &["unknown variant `external_account`"],
        "Google's workload identity federation works only on GKE; use the key of a service account",
    ),
    (&["KMS.", "InvalidEncryptionAlgorithm"], "the store cannot encrypt with this key"),
    (
        &["UnknownIssuer", "self-signed certificate", "CaUsedAsEndEntity"],
        "the certificate of the store is from an authority that this node does not know",
    ),
    (&["NotValidForName"], "the certificate of the store is for another name"),
    (&["certificate expired", "CertExpired"], "the certificate of the store has expired"),
    (&["Permission denied", "Read-only file system"], "this process may not write there"),
];

/// Whether the store itself says that the file does not exist. The status 404 alone is no proof: a gateway without a healthy
/// backend sends it too.
#[must_use]
pub fn is_missing(service: Service, error: &Cause) -> bool {
    if !matches!(error, Cause::NotFound { .. }) {
        return false;
    }
    let cause = causes(error).pop().unwrap_or_default();
    match service {
        Service::Directory | Service::Memory => true,
        Service::S3 | Service::Google => element(&cause, "Code") == Some("NoSuchKey"),
        // Of a batch of deletions, the client keeps only the reason phrases.
        Service::Azure => {
            element(&cause, "Code") == Some("BlobNotFound")
                || cause.contains("The specified blob does not exist")
        }
    }
}

/// What `error` means for a call to `store`, unless it [`is_missing`].
pub(crate) fn explain(store: &str, error: &Cause, redaction: &Redaction) -> StoreError {
    // The outer errors have the URL of the request, which may be signed.
    let cause = causes(error).pop().unwrap_or_default();
    let (store, detail) = (store.to_owned(), redaction.apply(&detail(&cause)));
    let kind = match error {
        Cause::InvalidPath { .. } => RefusalKind::InvalidKey,
        _ if NO_BUCKET_CODES.iter().any(|code| cause.contains(code)) => RefusalKind::MissingBucket,
        _ => RefusalKind::Other,
    };
    let words = (kind == RefusalKind::InvalidKey).then_some(INVALID_KEY);
    if let Some(words) = words.or_else(|| advice(&cause)) {
        return StoreError::Refused { store, kind, reason: format!("{words} ({detail})") };
    }
    match error {
        Cause::PermissionDenied { .. }
        | Cause::Unauthenticated { .. }
        | Cause::NotSupported { .. }
        | Cause::NotImplemented { .. }
        | Cause::UnknownConfigurationKey { .. } => {
            StoreError::Refused { store, kind, reason: detail }
        }
        _ => StoreError::Unavailable { store, reason: detail },
    }
}

/// Why a client cannot be built, down to the innermost cause.
pub(crate) fn explain_build(error: &Cause, redaction: &Redaction) -> String {
    // The outermost text of a generic error only adds the name of the service.
    let causes = causes(error).into_iter().skip(matches!(error, Cause::Generic { .. }).into());
    let text = causes.reduce(|text, cause| match text.contains(&cause) {
        true => text,
        false => format!("{text}: {cause}"),
    });
    let text = text.unwrap_or_default();
    let detail = redaction.apply(&text);
    match advice(&text) {
        Some(words) => format!("{words} ({detail})"),
        None => detail,
    }
}

/// Returns what somebody has to change, if `cause` is one of the [`REFUSALS`].
fn advice(cause: &str) -> Option<&'static str> {
    let refusal = REFUSALS.iter().find(|(marks, _)| marks.iter().any(|mark| cause.contains(mark)));
    refusal.map(|(_, words)| *words)
}

/// The texts of an error and of its causes. The last has the words of the store, of the system or of TLS.
fn causes(error: &Cause) -> Vec<String> {
    let first: &dyn Error = error;
    std::iter::successors(Some(first), |&cause| cause.source()).map(ToString::to_string).collect()
}

/// Returns the status and the error code of a server's answer, or else the innermost cause. It gives no advice.
pub(crate) fn summary(error: &Cause, redaction: &Redaction) -> String {
    let cause = causes(error).pop().unwrap_or_default();
    redaction.apply(&match (status(&cause), code(&cause)) {
        (Some((_, status)), Some(code)) => format!("{status} ({code})"),
        (Some((_, status)), None) => status.to_owned(),
        (None, _) => detail(&cause),
    })
}

/// Returns the error code of a server's answer. Without one it returns the first line of `cause`, up to the answer's body.
fn detail(cause: &str) -> String {
    let line = cause.lines().next().unwrap_or_default().trim();
    code(cause).unwrap_or_else(|| match status(line) {
        Some((before, status)) => format!("{before}{STATUS_MARK}{status}"),
        None => line.to_owned(),
    })
}

/// Returns the text before [`STATUS_MARK`] and the status after it, if `cause` is a server's answer.
fn status(cause: &str) -> Option<(&str, &str)> {
    let (before, answer) = cause.split_once(STATUS_MARK)?;
    Some((before, answer.split(':').next()?))
}

/// Returns the error code in a server's answer, such as `AccessDenied` or `KMS.DisabledException`.
fn code(cause: &str) -> Option<String> {
    let text = cause.split_once("<Code>")?.1.trim_start();
    let code = text.chars().take_while(|c| c.is_ascii_alphanumeric() || *c == '.');
    Some(code.take(CODE_CHARS_MAX).collect())
}

/// The text of an element of XML.
fn element<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (_, behind) = text.split_once(&format!("<{name}>"))?;
    let (inner, _) = behind.split_once(&format!("</{name}>"))?;
    Some(inner.lines().next().unwrap_or_default().trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: &str, is_temporary: bool) {
        let error = Cause::Generic { store: "S3", source: text.into() };
        let told = explain("s3://bucket", &error, &Redaction::default());
        assert_eq!(told.to_string(), expected);
        assert_eq!(told.is_temporary(), is_temporary, "{told}");
    }

    #[test]
    fn what_somebody_has_to_change_is_said_in_words() {
        let answer = |code: &str, message: &str| {
            format!(
                "Server returned non-2xx status code: 403 Forbidden: <?xml version=\"1.0\"?>\n<Error><Code>{code}</Code><Message>{message}</Message></Error>"
            )
        };
        check(
            &answer("RequestTimeTooSkewed", "The difference is too large."),
            "s3://bucket: the clock of this node differs from the store's; synchronize it with NTP (RequestTimeTooSkewed)",
            false,
        );
        check(
            &answer("SignatureDoesNotMatch", "Check your key."),
            "s3://bucket: the store does not accept the key (SignatureDoesNotMatch)",
            false,
        );
        check(
            "invalid peer certificate: UnknownIssuer",
            "s3://bucket: the certificate of the store is from an authority that this node does not know (invalid peer certificate: UnknownIssuer)",
            false,
        );
    }

    #[test]
    fn no_message_shows_the_body_of_an_answer() {
        let answer = "Server returned non-2xx status code: 400 Bad Request";
        for (text, explained, summarized) in [
            (format!("{answer}: token hush"), answer, "400 Bad Request"),
            (
                format!("{answer}: <Code>Odd.Token hush</Code><Message>hush</Message>"),
                "Odd.Token",
                "400 Bad Request (Odd.Token)",
            ),
            ("error response: <Code>Odd</Code>hush".to_owned(), "Odd", "Odd"),
            ("Connection reset\nhush".to_owned(), "Connection reset", "Connection reset"),
        ] {
            check(&text, &format!("s3://bucket is unavailable: {explained}"), true);
            let error = Cause::Generic { store: "S3", source: text.into() };
            assert_eq!(summary(&error, &Redaction::default()), summarized);
        }
    }

    #[test]
    fn a_missing_bucket_is_not_a_missing_right() {
        for (code, expected) in [("NoSuchBucket", true), ("AccessDenied", false)] {
            let error = Cause::Generic { store: "S3", source: code.into() };
            let refusal = explain("s3://bucket", &error, &Redaction::default());
            assert_eq!(refusal.is_missing_bucket(), expected, "{refusal}");
        }
    }

    #[test]
    fn what_passes_by_itself_is_temporary() {
        check(
            "Connection refused (os error 111)",
            "s3://bucket is unavailable: Connection refused (os error 111)",
            true,
        );
        check(
            "Server returned non-2xx status code: 503: <Error><Code>SlowDown</Code></Error>",
            "s3://bucket is unavailable: SlowDown",
            true,
        );
    }

    #[test]
    fn a_file_is_missing_only_if_the_store_says_so() {
        let check = |service, text: &str, expected: bool| {
            let error = Cause::NotFound { path: "a".to_owned(), source: text.into() };
            assert_eq!(is_missing(service, &error), expected, "{service:?}: {text}");
        };
        check(Service::S3, "<Code>NoSuchKey</Code>", true);
        check(Service::Google, "<Code>NoSuchKey</Code>", true);
        check(Service::Azure, "<Code>BlobNotFound</Code>", true);
        check(Service::Directory, "No such file or directory", true);
        for service in [Service::S3, Service::Google, Service::Azure] {
            check(service, "404 page not found", false);
            check(service, "<Code>NoSuchBucket</Code><Key>NoSuchKey</Key>", false);
            check(service, "<Code>ContainerNotFound</Code>", false);
        }
    }
}
