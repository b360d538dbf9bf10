//! Calls that outlast an expired key. The client reads its key again for each attempt, so a person has time to renew it.

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::Value;
use stator_client::{CallError, Client, Pause};
use stator_model::ErrorCode;
use tokio::time::Instant;

/// After this time the process ends, because only a restart renews a key that comes from variables.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(300);
const REMEDY: &str = "renew the key, and restart the worker if variables hold it";

/// As [`Client::read`], but retries while the key has expired. Each such refusal goes to `on_expired`.
pub(crate) async fn read<T: DeserializeOwned>(
    client: &Client,
    operation: &str,
    request: &Value,
    mut on_expired: impl FnMut(&CallError),
) -> Result<T, CallError> {
    let (mut pause, deadline) = (Pause::default(), Instant::now() + RENEWAL_TIMEOUT);
    loop {
        match client.read(operation, request).await {
            Err(error) if is_key_expired(&error) && Instant::now() < deadline => on_expired(&error),
            outcome => return outcome,
        }
        pause.wait().await;
    }
}

pub(crate) fn is_key_expired(error: &CallError) -> bool {
    error.has_code(ErrorCode::ExpiredTokenException)
}

/// Returns the text of `error`, with the remedy if the key has expired.
pub(crate) fn with_remedy(error: &CallError) -> String {
    if is_key_expired(error) {
        return format!("{error}; {REMEDY}");
    }
    error.to_string()
}

/// As [`with_remedy`], for an error and all its causes.
pub(crate) fn chain_with_remedy(error: &anyhow::Error) -> String {
    if error.downcast_ref().is_some_and(is_key_expired) {
        return format!("{error:#}; {REMEDY}");
    }
    format!("{error:#}")
}
