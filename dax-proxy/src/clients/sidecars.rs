//! Answers sidecars, which ask on the port for clients what has changed in the caches.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use stator_kit::access::authorize;
use stator_kit::http::read_body;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tracing::debug;

use super::Clients;
use crate::message::{decode, encode};
use crate::sidecar::{Feed, FeedRequest};

const BODY_BYTES_MAX: usize = 1_024;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Sidecars that one node answers at once. The others are refused, and ask again or ask another node.
const SIDECARS_MAX: usize = 4_096;

pub(crate) struct SidecarService {
    /// `None` in a sidecar: others ask the cluster.
    feed: Option<Arc<Feed>>,
    permits: Semaphore,
}

impl SidecarService {
    pub(crate) fn new(feed: Option<Arc<Feed>>) -> Self {
        Self { feed, permits: Semaphore::new(SIDECARS_MAX) }
    }

    pub(super) async fn answer(
        &self,
        clients: &Clients,
        parts: &Parts,
        body: Incoming,
    ) -> Response<Full<Bytes>> {
        match self.try_answer(clients, parts, body).await {
            Ok(answer) => clients.front.text(StatusCode::OK, answer),
            Err(status) => clients.front.text(status, ""),
        }
    }

    async fn try_answer(
        &self,
        clients: &Clients,
        parts: &Parts,
        body: Incoming,
    ) -> Result<Bytes, StatusCode> {
        let (Some(feed), Ok(_permit)) = (&self.feed, self.permits.try_acquire()) else {
            return Err(StatusCode::SERVICE_UNAVAILABLE);
        };
        let deadline = Instant::now() + BODY_TIMEOUT;
        let body = read_body(body, BODY_BYTES_MAX, deadline).await;
        let body = body.map_err(|_| StatusCode::BAD_REQUEST)?;
        if !may_ask(clients, parts, &body) {
            return Err(StatusCode::FORBIDDEN);
        }
        let request: FeedRequest = decode(&body).map_err(|error| {
            debug!(%error, "cannot parse a sidecar's request");
            StatusCode::BAD_REQUEST
        })?;
        let proxy = &clients.proxy;
        proxy.metrics.feed_requests.inc();
        let serving = || proxy.may_hit(Instant::now());
        let answer = encode(&feed.answer(request, serving).await);
        let memory = clients.memory.reservation();
        memory.keep(answer.len()).await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)?;
        Ok(memory.attach(answer.into()))
    }
}

/// Whether the caller may read every table.
fn may_ask(clients: &Clients, parts: &Parts, body: &[u8]) -> bool {
    let resource = format!("{}*", clients.proxy.table_arn_prefix);
    clients.front.takes_any_caller()
        || clients
            .front
            .caller(parts, body)
            .is_ok_and(|caller| authorize(&caller.principal, "dynamodb:GetItem", &resource).is_ok())
}
