//! How the commands of `storage-node` reach the admin API of a running node, and how they word its failures.

use std::time::Duration;

use http::{Method, Request, StatusCode};
use serde::de::DeserializeOwned;
use stator_admin_api::ADMIN_SERVICE_NAME;
use stator_client::maintenance::{AdminApi, Line, Verdict};
use stator_client::signed;
use stator_kit::clock::WallClock;
use stator_kit::http::{ClientOptions, HttpClient};
use stator_kit::sigv4::Signer;
use stator_kit::task::TaskOwner;
use stator_kit::tls::{ReloadingClientConfig, TlsError};
use stator_model::error::{ApiError, ErrorCode};

use crate::config::{AdminArgs, is_node_name};

/// Longer than the node waits for the other nodes.
const DEADLINE: Duration = Duration::from_secs(20);

/// Why a command has had no effect.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    /// The node demands a signature, and the command has no access key.
    #[error(
        "an access key of the cluster is needed: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
    )]
    NoKey,
    /// The node refuses the signature, with this message.
    #[error(
        "the node refuses the signature: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to a key of its credentials file, \
         --region to its Region, and --admin to its admin port. The node says: {0}"
    )]
    WrongKey(String),
    /// The CA certificates for an `https` URL cannot be used.
    #[error("--ca-file: {0}")]
    CaFile(#[from] TlsError),
    /// No answer came, or none of an admin API.
    #[error("the admin API at {endpoint} does not answer: {reason}")]
    Unreachable {
        /// The URL of the admin API.
        endpoint: String,
        /// What happened in place of an answer.
        reason: String,
    },
    /// The node refuses, for this reason.
    #[error("{0}")]
    Refused(String),
}

/// Asks one node. The caller keeps its tasks.
pub(crate) struct AdminClient<'c> {
    http: HttpClient,
    endpoint: String,
    /// `None` without a key.
    signer: Option<Signer>,
    clock: &'c dyn WallClock,
}

impl<'c> AdminClient<'c> {
    pub(crate) fn new(
        args: AdminArgs,
        tasks: &TaskOwner,
        clock: &'c dyn WallClock,
    ) -> Result<Self, AdminError> {
        let AdminArgs { admin, ca_file, region, key } = args;
        let tls = admin
            .starts_with("https:")
            .then(|| ReloadingClientConfig::trusting(&ca_file))
            .transpose()?;
        Ok(Self {
            http: HttpClient::new(ClientOptions { tls, ..ClientOptions::default() }, tasks),
            endpoint: admin.trim_end_matches('/').to_owned(),
            signer: key.access_key().map(|key| Signer::new(key, region, ADMIN_SERVICE_NAME)),
            clock,
        })
    }
}

impl AdminApi for AdminClient<'_> {
    type Error = AdminError;

    fn is_unreachable(error: &AdminError) -> bool {
        matches!(error, AdminError::Unreachable { .. })
    }

    fn failure(reason: String) -> AdminError {
        AdminError::Refused(reason)
    }

    async fn request<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
    ) -> Result<T, AdminError> {
        let unreachable =
            |reason: String| AdminError::Unreachable { endpoint: self.endpoint.clone(), reason };
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.endpoint))
            .header(http::header::CONTENT_TYPE, "application/json");
        let (signer, now) = (self.signer.as_ref(), self.clock.now());
        let answer = signed::send(&self.http, request, body.into(), signer, now, DEADLINE).await;
        let answer = answer.map_err(|error| {
            let cause = std::error::Error::source(&error).map(ToString::to_string);
            unreachable(cause.unwrap_or_else(|| error.to_string()))
        })?;
        if answer.status() == StatusCode::NOT_FOUND {
            return Err(unreachable("this port does not serve it".to_owned()));
        }
        if answer.status() != StatusCode::OK {
            let refused = ApiError::from_json_body(answer.status().as_u16(), answer.body());
            let reason = refused.message.unwrap_or_else(|| refused.code.as_str().to_owned());
            return Err(match refused.code {
                ErrorCode::MissingAuthenticationTokenException => AdminError::NoKey,
                ErrorCode::InvalidSignatureException
                | ErrorCode::UnrecognizedClientException
                | ErrorCode::ExpiredTokenException => AdminError::WrongKey(reason),
                _ => AdminError::Refused(reason),
            });
        }
        serde_json::from_slice(answer.body()).map_err(|error| unreachable(error.to_string()))
    }
}

/// Refuses a name that cannot stand in a path of the admin API.
pub(crate) fn check_name(name: &str) -> Result<(), AdminError> {
    match is_node_name(name) {
        true => Ok(()),
        false => Err(AdminError::Refused(format!("{name:?} is not a valid node name"))),
    }
}

/// Adapts `tell` to the lines of a check. Progress and findings go to the same output.
pub(crate) fn all_lines(tell: impl Fn(&str)) -> impl AsyncFn(Line) {
    async move |line: Line| {
        let (Line::Progress(line) | Line::Finding(line)) = line;
        tell(&line);
    }
}

/// The last line of a check that has passed. A failed check is an error, so that the program exits with 1.
pub(crate) fn passed(verdict: Verdict) -> Result<String, AdminError> {
    match verdict {
        Verdict::Passed(line) => Ok(line),
        Verdict::Failed(line) => Err(AdminError::Refused(line)),
    }
}
