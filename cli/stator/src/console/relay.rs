//! Answers the browser: with the files of the page, or with the endpoint's answer to one of its calls.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, DATE, HOST, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use serde_json::json;
use stator_client::{ATTEMPT_MAX, with_causes};
use stator_console::{Settings, is_from_other_site, names_this_machine};
use stator_kit::http::{HttpClient, REQUEST_BYTES_MAX, read_body};
use tokio::time::Instant;

use crate::target::Address;

pub(super) struct Relay {
    pub(super) http: HttpClient,
    pub(super) api: Address,
    pub(super) admin: Address,
    pub(super) settings: Settings,
}

impl Relay {
    pub(super) async fn answer(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Response<Full<Bytes>> {
        let (parts, body) = request.into_parts();
        // The endpoint may be a `storage-node dev`, which takes every caller.
        if !names_this_machine(&parts.headers) || is_from_other_site(&parts.headers) {
            let reason =
                "only the console's own page may call this port, as 127.0.0.1 or localhost";
            return refusal(StatusCode::FORBIDDEN, reason).map(Full::new);
        }
        let response = match (&parts.method, parts.uri.path()) {
            (&Method::POST, "/") => self.pass_on(&self.api, &parts, body).await,
            (_, path) if path.starts_with("/v1/") && self.settings.has_admin_api => {
                self.pass_on(&self.admin, &parts, body).await
            }
            _ => self
                .page(&parts)
                .unwrap_or_else(|| refusal(StatusCode::NOT_FOUND, "the console is at /console/")),
        };
        response.map(Full::new)
    }

    /// Adds the endpoint's URL to `settings.json`. The page cannot tell otherwise whether the endpoint uses TLS.
    fn page(&self, parts: &Parts) -> Option<Response<Bytes>> {
        let mut answer = stator_console::answer(parts, &self.settings)?;
        if parts.uri.path() == "/console/settings.json" && answer.status().is_success() {
            let mut settings = json!(self.settings);
            settings.as_object_mut()?.insert("endpoint".to_owned(), json!(self.api.url));
            *answer.body_mut() = settings.to_string().into();
        }
        Some(answer)
    }

    async fn pass_on(&self, address: &Address, parts: &Parts, body: Incoming) -> Response<Bytes> {
        let deadline = Instant::now() + ATTEMPT_MAX;
        let body = match read_body(body, REQUEST_BYTES_MAX, deadline).await {
            Ok(body) => body,
            Err(error) => return refusal(StatusCode::BAD_REQUEST, &error.to_string()),
        };
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        let request = Request::builder()
            .method(parts.method.clone())
            .uri(format!("{}{path}", address.url))
            .header(HOST, self.settings.signed_host.as_deref().unwrap_or_default())
            .body(body);
        let Ok(mut request) = request else {
            return refusal(StatusCode::BAD_REQUEST, "the request path is invalid");
        };
        request.headers_mut().extend(of_the_api(&parts.headers));
        match self.http.send(request, deadline).await {
            Ok(mut answer) => {
                *answer.headers_mut() = of_the_api(answer.headers());
                let never = HeaderValue::from_static("nosniff");
                answer.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, never);
                answer
            }
            Err(error) => {
                let reason = format!("{} does not answer: {}", address.name, with_causes(&error));
                refusal(StatusCode::BAD_GATEWAY, &reason)
            }
        }
    }
}

/// The headers that a call or its answer needs. Cookies of other local servers, and what the endpoint allows other sites, stay behind.
fn of_the_api(headers: &HeaderMap) -> HeaderMap {
    let is_needed = |name: &HeaderName| {
        [AUTHORIZATION, CONTENT_TYPE, DATE].contains(name) || name.as_str().starts_with("x-amz")
    };
    let needed = headers.iter().filter(|(name, _)| is_needed(name));
    needed.map(|(name, value)| (name.clone(), value.clone())).collect()
}

fn refusal(status: StatusCode, message: &str) -> Response<Bytes> {
    let mut response = Response::new(json!({"message": message}).to_string().into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
