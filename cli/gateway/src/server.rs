//! The router, and what every request passes before its operation: CORS, authentication and admission.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{FromRequestParts as _, Path, Request};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodFilter, get, on};
use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, RETRY_AFTER, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderMap, StatusCode};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use stator_admission::AdmissionMetrics;
use stator_kit::http::{ServerMetrics, ServerOptions};
use stator_kit::task::TaskOwner;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tower::ServiceExt as _;
use tower_http::cors::{AllowHeaders, AllowOrigin, CorsLayer};

use crate::config::{Config, Method, Route};
use crate::etag::Preconditions;
use crate::items::{ItemRequest, Write};
use crate::limits::Limits;
use crate::problem::Problem;
use crate::session::{Sessions, Upstream};
use crate::{openapi, query};

/// An item has 400 KB, and base64 and escapes add to that.
const BODY_BYTES_MAX: usize = 1 << 20;
/// The largest body arrives within this time at 150 kbit a second.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

struct Shared {
    sessions: Arc<Sessions>,
    limits: Limits,
    answered: Family<[(&'static str, String); 3], Counter>,
}

#[derive(Clone, Copy)]
enum Operation {
    Query,
    Item(Method),
}

/// Serves the routes until `tasks` shuts down. Returns the gateway's metrics.
pub fn serve(
    listener: TcpListener,
    config: Config,
    upstream: Upstream,
    tasks: &TaskOwner,
) -> Registry {
    let sessions = Arc::new(Sessions::new(upstream, config.role_arn.clone()));
    let mut registry = Registry::with_prefix("stator_gateway");
    let limits = Limits::new(AdmissionMetrics::register(&mut registry));
    let shared = Arc::new(Shared { sessions, limits, answered: Family::default() });
    registry.register("requests", "Requests on declared routes", shared.answered.clone());
    let options = ServerOptions {
        metrics: ServerMetrics::register(&mut registry),
        lame_duck: ServerOptions::LAME_DUCK,
        ..ServerOptions::new("gateway")
    };
    let router = router(config, &shared);
    let handler = move |request| {
        let answer = router.clone().oneshot(request);
        async { answer.await.unwrap_or_else(|never: Infallible| match never {}) }
    };
    stator_kit::http::serve(listener, options, handler, tasks);
    registry
}

fn router(config: Config, shared: &Arc<Shared>) -> Router {
    let document = Bytes::from(openapi::document(&config.routes).to_string());
    let mut router =
        Router::new().route("/openapi.json", get(([(CONTENT_TYPE, "application/json")], document)));
    for route in config.routes.into_iter().map(Arc::new) {
        let on_items = route.item_methods().iter().map(|method| Operation::Item(*method));
        for operation in on_items.chain(route.has_query().then_some(Operation::Query)) {
            let (filter, keys) = match operation {
                Operation::Query => (MethodFilter::GET, 1),
                Operation::Item(Method::Get) => (MethodFilter::GET, route.key.len()),
                Operation::Item(Method::Put) => (MethodFilter::PUT, route.key.len()),
                Operation::Item(Method::Patch) => (MethodFilter::PATCH, route.key.len()),
                Operation::Item(Method::Delete) => (MethodFilter::DELETE, route.key.len()),
            };
            let (path, shared, route) =
                (route.template(keys), Arc::clone(shared), Arc::clone(&route));
            router = router.route(
                &path,
                on(filter, move |request: Request| async move {
                    shared.answer(&route, operation, request).await
                }),
            );
        }
    }
    let origins = config.allowed_origins;
    let cors = CorsLayer::new()
        .allow_origin(AllowOrigin::predicate(move |origin, _| {
            origins.iter().any(|allowed| allowed == "*" || allowed == origin)
        }))
        .allow_methods([
            http::Method::GET,
            http::Method::PUT,
            http::Method::PATCH,
            http::Method::DELETE,
        ])
        .allow_headers(AllowHeaders::mirror_request())
        .expose_headers([ETAG, RETRY_AFTER])
        .max_age(Duration::from_secs(600));
    router
        .fallback(async || {
            Problem::new(
                StatusCode::NOT_FOUND,
                "no route has this path; /openapi.json lists the routes",
            )
        })
        .method_not_allowed_fallback(async || {
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, "this path does not have this method")
        })
        .layer(cors)
}

impl Shared {
    async fn answer(&self, route: &Route, operation: Operation, request: Request) -> Response {
        let method = request.method().to_string();
        // Another user of the same browser must not get an answer from its cache.
        let headers = [(CACHE_CONTROL, "no-store"), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
        let response = (headers, self.run(route, operation, request).await).into_response();
        let status = response.status().as_str().to_owned();
        self.answered
            .get_or_create(&[("route", route.path.clone()), ("method", method), ("status", status)])
            .inc();
        response
    }

    async fn run(
        &self,
        route: &Route,
        operation: Operation,
        request: Request,
    ) -> Result<Response, Problem> {
        let (mut parts, body) = request.into_parts();
        let session = &self.sessions.of(&parts.headers).await?;
        let (limits, subject) = (&self.limits, session.subject());
        let segments = Path::<Vec<String>>::from_request_parts(&mut parts, &()).await;
        let segments =
            segments.map_err(|_| Problem::bad_request("a key in the path is not UTF-8"))?.0;
        let key = route
            .key
            .iter()
            .zip(&segments)
            .map(|(name, text)| Ok((name.clone(), route.key_value(name, text)?)));
        let (key, parameters) =
            (key.collect::<Result<_, Problem>>()?, parts.uri.query().unwrap_or_default());
        let Operation::Item(method) = operation else {
            return limits
                .admitted(subject, pin!(query::page(session, route, &key, parameters)))
                .await;
        };
        if !parameters.is_empty() {
            return Err(Problem::bad_request(
                "a request on one item has no query parameters; in a key, write ? as %3F",
            ));
        }
        let request =
            ItemRequest { session, route, key, preconditions: Preconditions::of(&parts.headers)? };
        let write = match method {
            Method::Get => return limits.admitted(subject, pin!(request.get())).await,
            Method::Delete => {
                return limits.admitted(subject, pin!(request.write(Write::Delete))).await;
            }
            Method::Put => Write::Put,
            Method::Patch => Write::Patch,
        };
        let upload = limits.upload(subject)?;
        let json = read_json(&parts.headers, body).await?;
        let work = pin!(async {
            drop(upload);
            let _memory = limits.memory_for(&json).await?;
            request.write(write(route.attributes(&json, &request.key)?)).await
        });
        limits.admitted(subject, work).await
    }
}

async fn read_json(headers: &HeaderMap, body: Body) -> Result<Bytes, Problem> {
    let media_type = headers
        .get(CONTENT_TYPE)
        .and_then(|value| value.to_str().ok()?.split(';').next())
        .unwrap_or_default();
    if !["application/json", "application/merge-patch+json"]
        .iter()
        .any(|json| media_type.trim().eq_ignore_ascii_case(json))
    {
        return Err(Problem::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "the request needs the header Content-Type: application/json",
        ));
    }
    let body = timeout(BODY_TIMEOUT, to_bytes(body, BODY_BYTES_MAX)).await;
    let body = body.map_err(|_| {
        Problem::new(StatusCode::REQUEST_TIMEOUT, "the body did not arrive within a minute")
    })?;
    body.map_err(|_| {
        Problem::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "the body has more than 1 MiB, or is incomplete",
        )
    })
}
