//! Asks an endpoint for its Region.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Uri};
use stator_kit::http::HttpClient;
use stator_kit::task::TaskOwner;
use tokio::time::Instant;
use tracing::{debug, warn};

use super::client::{PROBE_INTERVAL, UpstreamStartError, client_options};

/// How long a starting sidecar asks the endpoint for its Region.
const REGION_TIMEOUT: Duration = Duration::from_secs(60);
/// How long it waits for one answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The Region that an endpoint names in its answer to `GET /`: `healthy: dynamodb.REGION.amazonaws.com`.
///
/// # Errors
/// [`UpstreamStartError`], also if the endpoint does not name a Region within a minute.
pub async fn region_of(
    endpoint: &Uri,
    authorities: &Path,
    tasks: &TaskOwner,
) -> Result<String, UpstreamStartError> {
    let client = HttpClient::new(client_options(endpoint, authorities, tasks)?, tasks);
    let deadline = Instant::now() + REGION_TIMEOUT;
    let mut said = false;
    loop {
        let request = Request::get(endpoint.clone()).body(Bytes::new());
        let request = request.map_err(|_| UpstreamStartError::Region)?;
        let answer = client.send(request, Instant::now() + ANSWER_TIMEOUT).await;
        match answer.map(|answer| region_in(answer.body())) {
            Ok(Some(region)) => return Ok(region),
            Ok(None) => debug!(%endpoint, "the endpoint does not name its region"),
            Err(error) => debug!(%endpoint, %error, "the endpoint does not answer"),
        }
        if !std::mem::replace(&mut said, true) {
            warn!(%endpoint, "waiting for the endpoint to name its region; set --region to skip this");
        }
        if Instant::now() >= deadline {
            return Err(UpstreamStartError::Region);
        }
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

fn region_in(answer: &[u8]) -> Option<String> {
    let text = str::from_utf8(answer).ok()?.trim();
    let region = text.strip_prefix("healthy: dynamodb.")?.strip_suffix(".amazonaws.com")?;
    let sane = !region.is_empty()
        && region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    sane.then(|| region.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_names_its_region() {
        let region = |text: &str| region_in(text.as_bytes());
        assert_eq!(
            region("healthy: dynamodb.eu-west-1.amazonaws.com ").as_deref(),
            Some("eu-west-1")
        );
        for other in
            ["", "ok", "healthy: dynamodb..amazonaws.com", "healthy: dynamodb.a/b.amazonaws.com"]
        {
            assert_eq!(region(other), None, "{other}");
        }
    }
}
