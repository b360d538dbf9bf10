//! The admission webhook. The API server calls it before it creates a pod with our annotation.
//! It also calls it before it replaces one of our CRDs by that of an earlier release ([`definitions`]).
//!
//! Every operator answers, leading or not, because the decision writes nothing
//! ([`crate::children::sidecar`]). With `failurePolicy: Ignore` the API server creates pods without a cache while no operator runs.
//! It refuses pods that request a role meanwhile, because their SDK would call AWS.

pub mod certificate;
pub mod definitions;
pub mod lookups;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header::CONTENT_TYPE};
use http_body::Body;
use http_body_util::Full;
use k8s_openapi::api::core::v1::Pod;
use kube::core::{
    DynamicObject,
    admission::{AdmissionRequest, AdmissionResponse, AdmissionReview},
};
use parking_lot::Mutex;
use serde_json::Value;
use stator_kit::{
    http::{ServerOptions, read_body, serve},
    task::TaskOwner,
    tls::{ALPN_HTTP1, PemPair, ReloadingServerConfig},
};
use tokio::{
    net::TcpListener,
    time::{Instant, sleep},
};
use tracing::warn;

use self::certificate::Authority;
use crate::{
    apply::Kubernetes,
    children::sidecar::{Injection, inject, likely_mistake},
    controller::ReconcileError,
    defaults::Defaults,
    metrics::{AdmissionLabels, Metrics},
};

/// The path that the chart registers.
pub const PATH: &str = "/inject-dax";

/// An object has at most 1.5 MiB in etcd, and the review repeats a part of it.
const BODY_BYTES_MAX: usize = 4 * 1024 * 1024;
/// How long a request may take to arrive. The API server waits five seconds for the answer.
const BODY_WAIT: Duration = Duration::from_secs(5);

/// How often the certificate is checked for renewal.
const LOOK: Duration = Duration::from_secs(30);
/// The pause after a failure to get the first certificate.
const RETRY: Duration = Duration::from_secs(2);

/// The server that answers the API server's admission reviews of new pods.
pub struct Webhook {
    kubernetes: Kubernetes,
    defaults: Defaults,
    metrics: Metrics,
}

impl Webhook {
    /// Returns a webhook that serves nothing until [`Self::run`] is called.
    pub fn new(kubernetes: Kubernetes, defaults: Defaults, metrics: Metrics) -> Self {
        Self { kubernetes, defaults, metrics }
    }

    /// Serves on `listener` as soon as there is a certificate, and renews it, until the token of `tasks` is cancelled.
    pub async fn run(self, listener: TcpListener, authority: &Authority, tasks: &TaskOwner) {
        let token = tasks.token();
        let looking = async {
            let (shown, tls) = loop {
                match Self::first_certificate(authority).await {
                    Ok(first) => break first,
                    Err(error) => {
                        warn!(%error, "the webhook has no certificate yet");
                        sleep(RETRY).await;
                    }
                }
            };
            self.serve(listener, tls.clone(), tasks);
            loop {
                sleep(LOOK).await;
                let renewed = authority.converge().await.and_then(|pair| {
                    *shown.lock() = pair;
                    Ok(tls.reload()?)
                });
                if let Err(error) = renewed {
                    warn!(%error, "cannot renew the webhook's certificate; the old one stays");
                }
            }
        };
        tokio::select! {
            biased;
            () = token.cancelled() => {}
            () = looking => {}
        }
    }

    async fn first_certificate(
        authority: &Authority,
    ) -> Result<(Arc<Mutex<PemPair>>, ReloadingServerConfig), ReconcileError> {
        let shown = Arc::new(Mutex::new(authority.converge().await?));
        let source = Arc::clone(&shown);
        let tls = ReloadingServerConfig::from_source(move || source.lock().clone(), &[ALPN_HTTP1])?;
        Ok((shown, tls))
    }

    fn serve(self, listener: TcpListener, tls: ReloadingServerConfig, tasks: &TaskOwner) {
        let options = ServerOptions { tls: Some(tls), ..ServerOptions::new("webhook") };
        let webhook = Arc::new(self);
        let handler = move |request| {
            let webhook = Arc::clone(&webhook);
            async move { webhook.handle(request).await }
        };
        serve(listener, options, handler, tasks);
    }

    /// Answers one HTTP request with an `AdmissionReview`. Another path or method gets 404.
    pub async fn handle<B>(&self, request: Request<B>) -> Response<Full<Bytes>>
    where
        B: Body<Data = Bytes> + Send + Unpin,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let is_definition = request.uri().path() == definitions::PATH;
        if request.method() != Method::POST || !(is_definition || request.uri().path() == PATH) {
            return status(StatusCode::NOT_FOUND);
        }
        let deadline = Instant::now() + BODY_WAIT;
        let Ok(body) = read_body(request.into_body(), BODY_BYTES_MAX, deadline).await else {
            return status(StatusCode::BAD_REQUEST);
        };
        let review = match is_definition {
            true => definitions::review(&body),
            false => Box::pin(self.review(&body)).await,
        };
        let Ok(json) = serde_json::to_vec(&review) else {
            return status(StatusCode::INTERNAL_SERVER_ERROR);
        };
        let mut response = Response::new(Full::new(Bytes::from(json)));
        let json = http::HeaderValue::from_static("application/json");
        response.headers_mut().insert(CONTENT_TYPE, json);
        response
    }

    /// Answers one `AdmissionReview`.
    pub async fn review(&self, body: &[u8]) -> AdmissionReview<DynamicObject> {
        let review: Result<AdmissionReview<Pod>, _> = serde_json::from_slice(body);
        let request = review.map_err(|error| error.to_string()).and_then(|review| {
            let request: Result<AdmissionRequest<Pod>, _> = review.try_into();
            request.map_err(|error| error.to_string())
        });
        let (response, outcome) = match request {
            Ok(request) => Box::pin(self.decide(&request)).await,
            Err(error) => {
                warn!(error, "cannot read a request of the API server");
                (AdmissionResponse::invalid(error), "unreadable")
            }
        };
        let labels = AdmissionLabels { outcome };
        self.metrics.admissions.get_or_create(&labels).inc();
        response.into_review()
    }

    async fn decide(&self, request: &AdmissionRequest<Pod>) -> (AdmissionResponse, &'static str) {
        let mut allowed = AdmissionResponse::from(request);
        let Some(pod) = &request.object else {
            return (allowed, "untouched");
        };
        let namespace = request.namespace.as_deref().unwrap_or_default();
        let lookups = lookups::look_up(pod, namespace, &self.kubernetes, &self.defaults).await;
        // The pod is admitted all the same: its Table may be further down in the same file.
        let missing_grant = lookups.as_ref().ok().and_then(|found| found.missing_grant.clone());
        let warnings = Vec::from_iter(missing_grant.into_iter().chain(likely_mistake(pod)));
        allowed.warnings = Some(warnings).filter(|warnings| !warnings.is_empty());
        match lookups.map_or_else(Injection::Refused, |lookups| {
            inject(pod, namespace, &self.defaults, &lookups)
        }) {
            Injection::Nothing => (allowed, "untouched"),
            Injection::Refused(reason) => (allowed.deny(reason), "refused"),
            Injection::Patch(operations) => {
                let patch = serde_json::from_value(Value::Array(operations));
                let patched = patch
                    .map_err(|error| error.to_string())
                    .and_then(|patch| allowed.with_patch(patch).map_err(|e| e.to_string()));
                match patched {
                    Ok(patched) => (patched, "injected"),
                    // The operations are built from texts and numbers, so this does not happen.
                    Err(error) => (AdmissionResponse::invalid(error), "unreadable"),
                }
            }
        }
    }
}

fn status(status: StatusCode) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::default());
    *response.status_mut() = status;
    response
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::children::sidecar::{MEMORY_ANNOTATION, SIDECAR_ANNOTATION};

    fn webhook() -> Webhook {
        let unavailable = tower::service_fn(|_| async {
            Ok::<_, std::convert::Infallible>(status(StatusCode::FORBIDDEN))
        });
        Webhook::new(
            Kubernetes::new(kube::Client::new(unavailable, "shop"), None),
            Defaults::default(),
            Metrics::default(),
        )
    }

    /// As the API server asks.
    fn question(annotations: Value) -> Vec<u8> {
        let kind = json!({"group": "", "version": "v1", "kind": "Pod"});
        let resource = json!({"group": "", "version": "v1", "resource": "pods"});
        json!({
            "apiVersion": "admission.k8s.io/v1",
            "kind": "AdmissionReview",
            "request": {
                "uid": "u-1",
                "kind": kind,
                "resource": resource,
                "requestKind": kind,
                "requestResource": resource,
                "namespace": "shop",
                "operation": "CREATE",
                "userInfo": {"username": "u"},
                "object": {
                    "apiVersion": "v1",
                    "kind": "Pod",
                    "metadata": {"generateName": "app-", "annotations": annotations},
                    "spec": {"containers": [{"name": "app", "image": "app"}]},
                },
                "oldObject": null,
                "dryRun": false,
                "options": {"kind": "CreateOptions", "apiVersion": "meta.k8s.io/v1"},
            },
        })
        .to_string()
        .into_bytes()
    }

    async fn answer(body: &[u8]) -> Value {
        let review = serde_json::to_value(Box::pin(webhook().review(body)).await).unwrap();
        assert_eq!(review["kind"], "AdmissionReview");
        review["response"].clone()
    }

    #[tokio::test]
    async fn a_pod_is_patched_refused_or_left_alone() {
        let injected = answer(&question(json!({SIDECAR_ANNOTATION: "default"}))).await;
        assert_eq!(
            (&injected["allowed"], &injected["uid"], &injected["patchType"]),
            (&json!(true), &json!("u-1"), &json!("JSONPatch"))
        );
        let left = answer(&question(json!({}))).await;
        assert_eq!((&left["allowed"], &left["patch"]), (&json!(true), &Value::Null));
        let annotations = json!({SIDECAR_ANNOTATION: "default", MEMORY_ANNOTATION: "x"});
        let refused = answer(&question(annotations)).await;
        assert_eq!(refused["allowed"], false);
        let reason = refused["status"]["message"].as_str().unwrap();
        assert!(reason.contains(MEMORY_ANNOTATION), "{reason}");
    }

    #[tokio::test]
    async fn what_is_no_question_is_refused() {
        for body in [&b""[..], b"{}", b"{\"request\": 1}"] {
            assert_eq!(answer(body).await["allowed"], false);
        }
    }

    #[tokio::test]
    async fn it_answers_on_its_path_alone() {
        let ask = async |method: &str, path: &str| {
            let request = Request::builder()
                .method(method)
                .uri(path)
                .body(Full::new(Bytes::from(question(json!({})))))
                .unwrap();
            webhook().handle(request).await.status().as_u16()
        };
        assert_eq!(ask("POST", PATH).await, 200);
        assert_eq!(ask("GET", PATH).await, 404);
        assert_eq!(ask("POST", "/").await, 404);
    }
}
