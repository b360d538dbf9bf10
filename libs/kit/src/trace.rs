//! Follows one request from the cache to a storage node and on to the leader.
//!
//! The log filter `request=debug` logs every request, and `slow_request=debug` only the slow ones. Both put a span around
//! the request, so its other log lines show the id, too. The span never holds keys or item contents.
//!
//! The id travels in an HTTP header, which gRPC treats as metadata. A process passes a received id on, whatever its own filter.
//! Without a filter or a received id, nothing is allocated and no header is sent.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use parking_lot::Mutex;
use tokio::task::futures::TaskLocalFuture;
use tokio::time::Instant;
use tracing::field::Empty;
use tracing::instrument::Instrumented;
use tracing::{Instrument as _, Span, debug, debug_span};

use crate::http::RequestId;

const ID_HEADER: HeaderName = HeaderName::from_static("x-stator-request-id");
const SLOW: Duration = Duration::from_millis(100);
/// The longest table ARN. Names are recorded before they are validated.
const TABLE_BYTES_MAX: usize = 1024;

tokio::task_local! {
    static CURRENT: Trace;
}

/// One request in this process. It is logged when the last clone is dropped, so a cancelled request is logged, too.
#[derive(Clone, Debug, Default)]
pub struct Trace(Option<Arc<Active>>);

#[derive(Debug)]
struct Active {
    id: HeaderValue,
    span: Span,
    started: Instant,
    has_table: AtomicBool,
    groups: Mutex<BTreeSet<u32>>,
}

impl Trace {
    /// Traces a client's request, under the id in `headers` or else a new one.
    pub fn begin(
        headers: &HeaderMap,
        operation: Option<&str>,
        new_id: impl FnOnce() -> RequestId,
    ) -> Self {
        let span = request_span(operation);
        match received_id(headers) {
            Some(id) => Self::active(id, span),
            None if span.is_disabled() => Self(None),
            None => Self::active(new_id(), span),
        }
    }

    /// Traces a peer's call only if it carries an id. That keeps heartbeats out of the log.
    pub fn resume(headers: &HeaderMap) -> Self {
        Self::resume_id(headers.get(ID_HEADER).and_then(|id| id.to_str().ok()))
    }

    /// Traces a peer's call under the request id that it carries, if any.
    pub fn resume_id(id: Option<&str>) -> Self {
        match id.and_then(|id| RequestId::parse(id.as_bytes())) {
            Some(id) => Self::active(id, request_span(None)),
            None => Self(None),
        }
    }

    /// The trace of the enclosing [`Self::scope`]. A spawned task does not inherit it.
    pub fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    fn active(id: RequestId, span: Span) -> Self {
        span.record("id", id.as_str());
        Self(Some(Arc::new(Active {
            id: id.header_value(),
            span,
            started: Instant::now(),
            has_table: AtomicBool::new(false),
            groups: Mutex::default(),
        })))
    }

    /// Runs `work` as a part of this request.
    pub fn scope<F: Future>(&self, work: F) -> TaskLocalFuture<Self, Instrumented<F>> {
        let span = self.0.as_ref().map_or_else(Span::none, |active| active.span.clone());
        CURRENT.scope(self.clone(), work.instrument(span))
    }

    /// Records the status, and gives an answer without an id that of the trace.
    ///
    /// DynamoDB and older nodes answer with an id of their own. The client gets that one, so it is logged as `upstream_id`.
    pub fn record_answer(&self, status: StatusCode, answer_id: &mut Option<HeaderValue>) {
        let Some(active) = &self.0 else { return };
        active.span.record("status", status.as_u16());
        let answer_id = answer_id.get_or_insert_with(|| active.id.clone());
        if *answer_id != active.id {
            active.span.record("upstream_id", answer_id.to_str().unwrap_or_default());
        }
    }
}

impl Drop for Active {
    fn drop(&mut self) {
        let _entered = self.span.enter();
        let elapsed = self.started.elapsed();
        debug!(target: "request", ?elapsed, "request ended");
        if elapsed >= SLOW {
            debug!(target: "slow_request", ?elapsed, "slow request");
        }
    }
}

/// Whether a log filter asks for the traces of requests.
#[must_use]
pub fn is_enabled() -> bool {
    !request_span(None).is_disabled()
}

/// Records the first table of the current request.
pub fn record_table(name: &str) {
    if let Some(active) = Trace::current().0
        && name.len() <= TABLE_BYTES_MAX
        && !active.has_table.swap(true, Ordering::Relaxed)
    {
        active.span.record("table", name);
    }
}

/// Records a replica group of the current request. Text logs show each group once, and JSON logs the last one.
pub fn record_group(group: u32) {
    let Some(active) = Trace::current().0 else { return };
    if active.groups.lock().insert(group) {
        active.span.record("group", group);
    }
}

/// Adds the id of the current request to an outgoing call. An existing header stays, because a signature may cover it.
pub fn inject(headers: &mut HeaderMap) {
    if let Some(active) = Trace::current().0 {
        headers.entry(ID_HEADER).or_insert_with(|| active.id.clone());
    }
}

/// The id of the current request, for a call without HTTP headers.
pub fn current_id() -> Option<String> {
    Trace::current().0?.id.to_str().ok().map(str::to_owned)
}

fn received_id(headers: &HeaderMap) -> Option<RequestId> {
    RequestId::parse(headers.get(ID_HEADER)?.as_bytes())
}

fn request_span(operation: Option<&str>) -> Span {
    // A span has one constant target, and either filter must enable it.
    macro_rules! span_for {
        ($target:expr) => {
            debug_span!(
                target: $target,
                "request",
                operation = operation,
                id = Empty,
                table = Empty,
                group = Empty,
                status = Empty,
                upstream_id = Empty
            )
        };
    }
    let span = span_for!("request");
    if span.is_disabled() { span_for!("slow_request") } else { span }
}

#[cfg(test)]
mod tests;
