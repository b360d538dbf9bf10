//! The upstream as an endpoint of DynamoDB Streams.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::Uri;
use stator_client::streams::{Answering, Endpoint};
use stator_client::{CallError, Pause};
use stator_dax_upstream::Upstream;
use stator_model::{ApiError, Operation};
use tokio::time::timeout;

/// An endpoint that hangs is as silent as one that is gone.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The attempts of one page of DescribeStream. After them, the listing begins again.
const ATTEMPTS: u32 = 5;

pub(super) struct StreamsEndpoint(pub(super) Arc<Upstream>);

impl StreamsEndpoint {
    async fn call(&self, operation: &str, body: Bytes) -> Result<Bytes, CallError> {
        let operation =
            [Operation::DescribeStream, Operation::GetShardIterator, Operation::GetRecords]
                .into_iter()
                .find(|known| known.as_str() == operation)
                .expect("the cache makes no other call of a stream");
        match timeout(CALL_TIMEOUT, self.0.call_for_itself(operation, body)).await {
            Ok(Ok(answer)) if answer.is_success() => Ok(answer.body),
            Ok(Ok(answer)) => Err(CallError::Refused(ApiError::from_json_body(
                answer.status.as_u16(),
                &answer.body,
            ))),
            Ok(Err(_)) | Err(_) => {
                Err(CallError::Declined(format!("{} does not answer", self.name())))
            }
        }
    }
}

impl Endpoint for StreamsEndpoint {
    fn name(&self) -> &'static str {
        "the endpoint of streams"
    }

    fn now(&self) -> SystemTime {
        self.0.clock().now()
    }

    fn send<'a>(&'a self, operation: &'a str, body: Bytes) -> Answering<'a> {
        Box::pin(self.call(operation, body))
    }

    fn send_with_retries<'a>(&'a self, operation: &'a str, body: Bytes) -> Answering<'a> {
        Box::pin(async move {
            let mut pause = Pause::default();
            for _ in 1..ATTEMPTS {
                match self.call(operation, body.clone()).await {
                    Err(CallError::Refused(error)) if error.code.is_retryable() => {
                        pause.wait().await
                    }
                    answer => return answer,
                }
            }
            self.call(operation, body).await
        })
    }
}

/// Amazon has an endpoint of its own for streams. Any other upstream has them at the same endpoint.
pub(crate) fn streams_endpoint(upstream: &Uri) -> Uri {
    let amazons = upstream.authority().filter(|authority| {
        let host = authority.host();
        host.starts_with("dynamodb.")
            && (host.ends_with(".amazonaws.com") || host.ends_with(".amazonaws.com.cn"))
    });
    let moved = amazons.and_then(|authority| {
        let scheme = upstream.scheme_str()?;
        format!("{scheme}://streams.{authority}").parse().ok()
    });
    moved.unwrap_or_else(|| upstream.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amazons_streams_have_an_endpoint_of_their_own() {
        for (upstream, streams) in [
            (
                "https://dynamodb.eu-west-1.amazonaws.com",
                "https://streams.dynamodb.eu-west-1.amazonaws.com",
            ),
            (
                "https://dynamodb.cn-north-1.amazonaws.com.cn",
                "https://streams.dynamodb.cn-north-1.amazonaws.com.cn",
            ),
            ("http://dynamodb.shop.svc:8000", "http://dynamodb.shop.svc:8000"),
        ] {
            let found = streams_endpoint(&upstream.parse().unwrap());
            assert_eq!(found.to_string().trim_end_matches('/'), streams);
        }
    }
}
