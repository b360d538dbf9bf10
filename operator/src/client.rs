//! The client of the API server. Every call has a deadline, and an operator that no longer leads can change nothing.

use std::{
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use anyhow::Context as _;
use bytes::Bytes;
use futures::StreamExt as _;
use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Either, Full, StreamBody, combinators::UnsyncBoxBody};
use kube::{
    Client,
    client::{Body, ClientBuilder},
    runtime::watcher,
};
use tower::{BoxError, Layer, Service};

use crate::{leadership::Leadership, metrics::Metrics};

/// How long a call may take, its whole answer included. On a connection that was silently dropped no answer ever comes.
pub const CALL_DEADLINE: Duration = Duration::from_secs(10);

/// The server ends a watch after this many seconds. The client allows no more.
const WATCH_SECONDS: u32 = 290;

/// Most servers send a bookmark every minute, so a watch that is silent for this long may have lost its connection. It then resumes
/// where it was. Objects that are known are checked at their own intervals meanwhile.
const WATCH_SILENCE_MAX: Duration = Duration::from_secs(75);

/// Returns the settings for a watch.
pub fn watch_config() -> watcher::Config {
    watcher::Config::default().timeout(WATCH_SECONDS)
}

/// A client that counts its writes. With `leadership` it can write only while this operator leads.
///
/// # Errors
///
/// When the configuration names no usable API server.
pub fn connect(
    config: kube::Config,
    metrics: &Metrics,
    leadership: Option<Leadership>,
) -> anyhow::Result<Client> {
    let metrics = metrics.clone();
    let count = tower::util::MapRequestLayer::new(move |request: Request<Body>| {
        metrics.observe_request(&request);
        request
    });
    let builder =
        ClientBuilder::try_from(config).context("cannot connect to the Kubernetes API")?;
    let limits = Limits { leadership };
    Ok(builder.with_layer(&limits).with_layer(&count).build())
}

/// Adds the deadline, and the check of the leadership, to a service.
#[derive(Clone, Debug, Default)]
pub struct Limits {
    /// Without it the client may always write.
    pub leadership: Option<Leadership>,
}

impl<S> Layer<S> for Limits {
    type Service = Limited<S>;

    fn layer(&self, inner: S) -> Limited<S> {
        Limited { inner, leadership: self.leadership.clone() }
    }
}

/// A service under [`Limits`].
#[derive(Clone, Debug)]
pub struct Limited<S> {
    inner: S,
    leadership: Option<Leadership>,
}

type Answer = Response<Either<UnsyncBoxBody<Bytes, BoxError>, Full<Bytes>>>;

impl<S, B> Service<Request<Body>> for Limited<S>
where
    S: Service<Request<Body>, Response = Response<B>>,
    S::Future: Send + 'static,
    S::Error: Into<BoxError>,
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    type Response = Answer;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Answer, BoxError>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.inner.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let reads = matches!(*request.method(), Method::GET | Method::HEAD);
        let lasts = self.leadership.as_ref().map(Leadership::remaining);
        let deadline = match lasts {
            Some(None) if !reads => {
                return Box::pin(async { Err("this operator is not the leader".into()) });
            }
            Some(Some(lasts)) if !reads => lasts.min(CALL_DEADLINE),
            _ => CALL_DEADLINE,
        };
        let streams = is_watch(request.uri());
        let answer = self.inner.call(request);
        Box::pin(async move {
            let whole = async {
                let (parts, body) = answer.await.map_err(Into::into)?.into_parts();
                let body = if streams {
                    Either::Left(until_silence(body))
                } else {
                    let body = body.collect().await.map_err(Into::into)?;
                    Either::Right(Full::new(body.to_bytes()))
                };
                Ok(Response::from_parts(parts, body))
            };
            match tokio::time::timeout(deadline, whole).await {
                Ok(answer) => answer,
                Err(_) => Err(format!("no answer within {} s", deadline.as_secs()).into()),
            }
        })
    }
}

/// Ends the answer of a watch, which comes bit by bit, after [`WATCH_SILENCE_MAX`] without a frame.
fn until_silence<B>(body: B) -> UnsyncBoxBody<Bytes, BoxError>
where
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    let body: UnsyncBoxBody<Bytes, BoxError> = body.map_err(Into::into).boxed_unsync();
    let frames = futures::stream::unfold(body, |mut body| async move {
        let frame = tokio::time::timeout(WATCH_SILENCE_MAX, body.frame()).await.ok()??;
        Some((frame, body))
    });
    StreamBody::new(frames.fuse()).boxed_unsync()
}

fn is_watch(uri: &http::Uri) -> bool {
    let query = uri.query().unwrap_or_default();
    query.split('&').any(|pair| matches!(pair, "watch=true" | "watch=1"))
}

#[cfg(test)]
mod tests {
    use futures::future::pending;
    use http_body_util::Empty;
    use tokio::time::Instant;
    use tower::{ServiceExt as _, service_fn};

    use super::*;

    fn request(method: Method, query: &str) -> Request<Body> {
        let uri = format!("/api/v1/namespaces/shop/pods?{query}");
        let request = Request::builder().method(method).uri(uri);
        request.body(Body::empty()).unwrap()
    }

    /// Frames that never come.
    fn silence() -> StreamBody<futures::stream::Pending<Result<http_body::Frame<Bytes>, BoxError>>>
    {
        StreamBody::new(futures::stream::pending())
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_server_is_given_up_after_ten_seconds() {
        let silent =
            service_fn(|_: Request<Body>| pending::<Result<Response<Empty<Bytes>>, BoxError>>());
        for query in ["", "watch=true&timeoutSeconds=25"] {
            let start = Instant::now();
            let service = Limits::default().layer(silent);
            let answer = service.oneshot(request(Method::GET, query)).await;
            assert_eq!(answer.unwrap_err().to_string(), "no answer within 10 s");
            assert_eq!(start.elapsed(), CALL_DEADLINE);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn half_an_answer_is_none_but_a_watch_goes_on_until_a_bookmark_is_missing() {
        let half =
            service_fn(|_: Request<Body>| async { Ok::<_, BoxError>(Response::new(silence())) });
        let service = Limits::default().layer(half);
        let answer = service.clone().oneshot(request(Method::GET, "limit=5"));
        assert!(answer.await.is_err());
        let watch = service.oneshot(request(Method::GET, "watch=true"));
        let (watch, start) = (watch.await.unwrap(), Instant::now());
        assert!(watch.into_body().collect().await.is_ok(), "an error would list everything anew");
        assert_eq!(start.elapsed(), WATCH_SILENCE_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn who_does_not_lead_reads_and_writes_nothing() {
        let ready = service_fn(|_: Request<Body>| async {
            Ok::<_, BoxError>(Response::new(Empty::<Bytes>::new()))
        });
        let leadership = Leadership::default();
        let limits = Limits { leadership: Some(leadership.clone()) };
        let service = limits.layer(ready);
        let ask = |method| service.clone().oneshot(request(method, ""));
        assert!(ask(Method::PATCH).await.is_err());
        assert!(ask(Method::GET).await.is_ok());
        leadership.extend(Instant::now() + Duration::from_secs(5));
        assert!(ask(Method::PATCH).await.is_ok());
        tokio::time::advance(Duration::from_secs(5)).await;
        assert!(ask(Method::DELETE).await.is_err());
    }
}
