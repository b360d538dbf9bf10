//! Maintenance through the admin API, as `stator` and `storage-node` share it: the requests, and the waits for their results.
//!
//! Names of nodes and tables go into paths as they are, so callers validate them.

pub mod backup_store;
pub mod nodes;
mod scrub;

use std::time::Duration;

use http::Method;
use serde::de::DeserializeOwned;
use stator_admin_api::{
    ChooseStateRequest, ChooseStateResponse, ClusterStatus, RaiseFormatsResponse,
    TrustClockResponse,
};

pub use self::scrub::scrub;
use crate::{ATTEMPT_MAX, CallError, Client};

/// The pause between two polls of the cluster's status.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How long a node may give no answer during a wait. It may restart meanwhile.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The admin API of one node. Each program has its own deadline and its own error texts.
pub trait AdminApi {
    /// Why a request or a wait has failed.
    type Error;

    /// Sends one request, without retries, and parses the JSON answer.
    fn request<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
    ) -> impl Future<Output = Result<T, Self::Error>>;

    /// Whether the node gave no answer. Some waits outlast that.
    fn is_unreachable(error: &Self::Error) -> bool;

    /// The error for work that cannot be completed although the node answers.
    fn failure(reason: String) -> Self::Error;
}

impl AdminApi for Client {
    type Error = CallError;

    async fn request<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
    ) -> Result<T, CallError> {
        self.ask(method, path, body, ATTEMPT_MAX).await
    }

    fn is_unreachable(error: &CallError) -> bool {
        matches!(error, CallError::Unreachable { .. })
    }

    fn failure(reason: String) -> CallError {
        CallError::Declined(reason)
    }
}

/// A line of output from a check that is still running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Line {
    /// What the check is doing.
    Progress(String),
    /// Something that the check has found.
    Finding(String),
}

/// The last line of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The check has found no problem.
    Passed(String),
    /// The check has found a problem, or could not cover everything.
    Failed(String),
}

/// Returns the cluster as the node sees it.
pub async fn status<A: AdminApi>(admin: &A) -> Result<ClusterStatus, A::Error> {
    admin.request(Method::GET, "/v1/cluster", Vec::new()).await
}

/// Raises the format level for good. Returns a line that says how far the cluster is.
pub async fn raise_formats<A: AdminApi>(admin: &A, level: u8) -> Result<String, A::Error> {
    let raised: RaiseFormatsResponse = post(admin, &format!("/v1/format-level/{level}")).await?;
    Ok(raised.summary(level))
}

/// Continues a cluster after volumes were rolled back. Returns a line that says whose data is kept.
pub async fn choose_state<A: AdminApi>(
    admin: &A,
    request: &ChooseStateRequest,
) -> Result<String, A::Error> {
    let body = serde_json::to_vec(request).map_err(|error| A::failure(error.to_string()))?;
    let chosen: ChooseStateResponse = admin.request(Method::POST, "/v1/choose-state", body).await?;
    Ok(chosen.to_string())
}

/// Sends a command that has no body, and returns its answer.
async fn post<A: AdminApi, T: DeserializeOwned>(admin: &A, path: &str) -> Result<T, A::Error> {
    admin.request(Method::POST, path, Vec::new()).await
}

/// Resumes expiry and retention after a clock jump. Returns the time that the cluster now trusts, in milliseconds since 1970.
pub async fn trust_clock<A: AdminApi>(admin: &A) -> Result<u64, A::Error> {
    let trusted: TrustClockResponse = post(admin, "/v1/trust-clock").await?;
    Ok(trusted.now_millis)
}
