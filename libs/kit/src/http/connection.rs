//! The server's open connections, and how it closes them.
//!
//! Invariants: a connection is in the registry exactly while its task runs. The server stores a verdict
//! before it wakes the connection, and a connection registers its waker before it reads
//! its verdict, so that it misses none.
//!
//! Once a second the server looks for idle connections in the registry. hyper's own timer for headers would cost an allocation
//! and a timer for each request.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::error::Error;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, Ordering};
use std::task::ready;
use std::task::{Poll, Waker};

use futures::FutureExt as _;
use futures::task::AtomicWaker;
use http::header::CONNECTION;
use http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode, Version};
use http_body::Body;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};

use super::half_close::HalfClosable;
use super::own_wakes::OwnWakes;
use super::shortcut::Turns;

/// `DynamoDB` sends this header to HTTP/1.1 clients, too, although keeping the connection is their default.
const KEEP_ALIVE: HeaderValue = HeaderValue::from_static("keep-alive");
const CLOSE: HeaderValue = HeaderValue::from_static("close");

/// Tells AWS SDKs how many milliseconds to wait before they retry. Every 503 has it, because their
/// own pauses add up to 0.2 s, which is shorter than any restart or failover.
const RETRY_AFTER: HeaderName = HeaderName::from_static("x-amz-retry-after");
const RETRY_AFTER_MILLIS: HeaderValue = HeaderValue::from_static("1000");

/// Seconds that a connection may take to write its last answer after it was told to close.
pub(super) const CLOSE_TICKS: u32 = 10;

/// At the connection limit, a connection may be closed after this many sweeps without a request. One that was just used is likely
/// to have the next request on its way.
pub(super) const EVICTABLE_TICKS: u32 = 2;

/// Close after the present request. Without a verdict (0) a connection stays open.
const VERDICT_CLOSE: u8 = 1;
/// Drop the connection.
const VERDICT_DROP: u8 = 2;

/// Every open connection of one server.
#[derive(Default)]
pub(super) struct Connections {
    /// Number of sweeps so far, one each second. It is the clock for the activity of connections.
    tick: AtomicU32,
    open: Mutex<Open>,
    /// Whether each answer tells its client to close the connection.
    is_lame_duck: AtomicBool,
}

#[derive(Default)]
struct Open {
    next_id: u64,
    draining: bool,
    by_id: BTreeMap<u64, Arc<ConnectionState>>,
}

#[derive(Default)]
pub(super) struct ConnectionState {
    verdict: AtomicU8,
    /// True from the arrival of a request's head until its response is handed to hyper.
    in_handler: AtomicBool,
    last_active_tick: AtomicU32,
    waker: AtomicWaker,
}

impl Connections {
    pub(super) fn register(self: &Arc<Self>) -> Registered {
        let state = Arc::new(ConnectionState::default());
        state.last_active_tick.store(self.tick.load(Ordering::Relaxed), Ordering::Relaxed);
        let mut open = self.open.lock();
        if open.draining {
            state.verdict.store(VERDICT_CLOSE, Ordering::Release);
        }
        let id = open.next_id;
        open.next_id = id.wrapping_add(1);
        open.by_id.insert(id, Arc::clone(&state));
        Registered { connections: Arc::clone(self), id, state }
    }

    /// Closes connections that have been idle for `idle_ticks`, and drops those that are still open
    /// [`CLOSE_TICKS`] later. It never interrupts a handler, which has a deadline of its own.
    pub(super) fn sweep(&self, idle_ticks: u32) {
        let now = self.tick.fetch_add(1, Ordering::Relaxed).wrapping_add(1);
        for state in self.open.lock().by_id.values() {
            if state.in_handler.load(Ordering::Acquire) {
                continue;
            }
            let idle = now.wrapping_sub(state.last_active_tick.load(Ordering::Relaxed));
            if idle > idle_ticks.saturating_add(CLOSE_TICKS) {
                state.judge(VERDICT_DROP);
            } else if idle > idle_ticks {
                state.judge(VERDICT_CLOSE);
            }
        }
    }

    /// Tells the connection that has been idle the longest to close. Returns `false` if none has been idle for [`EVICTABLE_TICKS`].
    pub(super) fn close_longest_idle(&self) -> bool {
        let (now, open) = (self.tick.load(Ordering::Relaxed), self.open.lock());
        let idle = |state: &ConnectionState| {
            now.wrapping_sub(state.last_active_tick.load(Ordering::Relaxed))
        };
        let evictable = open.by_id.values().filter(|state| {
            !state.in_handler.load(Ordering::Acquire)
                && state.verdict.load(Ordering::Acquire) == 0
                && idle(state) >= EVICTABLE_TICKS
        });
        let longest = evictable.max_by_key(|state| idle(state));
        longest.inspect(|state| state.judge(VERDICT_CLOSE)).is_some()
    }

    /// Makes every further answer the last one of its connection. Unlike [`Self::drain`], it closes none between two requests.
    pub(super) fn begin_lame_duck(&self) {
        self.is_lame_duck.store(true, Ordering::Relaxed);
    }

    /// Tells all connections, also those that register later, to close after their present request.
    pub(super) fn drain(&self) {
        let mut open = self.open.lock();
        open.draining = true;
        for state in open.by_id.values() {
            state.judge(VERDICT_CLOSE);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.open.lock().by_id.len()
    }
}

impl ConnectionState {
    fn judge(&self, verdict: u8) {
        if self.verdict.fetch_max(verdict, Ordering::AcqRel) < verdict {
            self.waker.wake();
        }
    }
}

/// An entry in the registry. Dropping it removes the connection.
pub(super) struct Registered {
    connections: Arc<Connections>,
    id: u64,
    state: Arc<ConnectionState>,
}

impl Registered {
    /// Records that the connection is in use now.
    fn touch(&self) {
        self.state
            .last_active_tick
            .store(self.connections.tick.load(Ordering::Relaxed), Ordering::Relaxed);
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.connections.open.lock().by_id.remove(&self.id);
    }
}

/// Marks a connection as busy while a handler runs. It borrows the entry, which is cheaper than counting references for each
/// request.
struct InHandler<'a>(&'a Registered);

impl<'a> InHandler<'a> {
    fn enter(registered: &'a Registered) -> Self {
        registered.state.in_handler.store(true, Ordering::Release);
        Self(registered)
    }
}

impl Drop for InHandler<'_> {
    fn drop(&mut self) {
        self.0.touch();
        self.0.state.in_handler.store(false, Ordering::Release);
    }
}

/// Whether the client closes the connection after this request, or may do so because it speaks HTTP/1.0.
fn closes(request: &Request<Incoming>) -> bool {
    let asked = request.headers().get_all(CONNECTION).iter();
    let mut asked = asked.filter_map(|value| value.to_str().ok());
    request.version() != Version::HTTP_11
        || asked.any(|value| value.to_ascii_lowercase().contains("close"))
}

/// Runs one connection to its end.
pub(super) async fn drive<I, H, F, B>(
    builder: &http1::Builder,
    io: I,
    registered: Registered,
    handler: &H,
    turns: &impl Turns,
) -> Result<(), Box<dyn Error + Send + Sync>>
where
    I: AsyncRead + AsyncWrite + Unpin,
    H: Fn(Request<Incoming>) -> F,
    F: Future<Output = Response<B>>,
    B: Body + 'static,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    let registered = &registered;
    let answers_get = &AtomicBool::new(false);
    let io = TokioIo::new(HalfClosable::new(io, answers_get));
    let service = service_fn(|request: Request<Incoming>| {
        let busy = InHandler::enter(registered);
        let is_get = matches!(*request.method(), Method::GET | Method::HEAD);
        answers_get.store(is_get && request.body().is_end_stream(), Ordering::Relaxed);
        let closes = closes(&request);
        // An `async` block would hold the handler's future twice, and hyper copies it.
        handler(request).map(move |mut response| {
            // hyper adds `close` when it closes the connection. Then this header must not be there, too.
            if !closes && registered.state.verdict.load(Ordering::Acquire) == 0 {
                let is_last = registered.connections.is_lame_duck.load(Ordering::Relaxed);
                response.headers_mut().entry(CONNECTION).or_insert(if is_last {
                    CLOSE
                } else {
                    KEEP_ALIVE
                });
            }
            if response.status() == StatusCode::SERVICE_UNAVAILABLE {
                response.headers_mut().insert(RETRY_AFTER, RETRY_AFTER_MILLIS);
            }
            answers_get.store(false, Ordering::Relaxed);
            drop(busy);
            turns.handled();
            Ok::<_, Infallible>(response)
        })
    });
    let mut connection = pin!(builder.serve_connection(io, service));
    let mut own_waker = Waker::noop().clone();
    let mut told_to_close = false;
    let own_wakes = OwnWakes::new();
    poll_fn(|cx| {
        let state = &registered.state;
        // Each verdict consumes the registered waker, so a connection that has had one registers at every poll.
        if !own_waker.will_wake(cx.waker()) || state.verdict.load(Ordering::Acquire) != 0 {
            own_waker.clone_from(cx.waker());
            state.waker.register(&own_waker);
        }
        let verdict = state.verdict.load(Ordering::Acquire);
        if verdict == VERDICT_DROP {
            return Poll::Ready(Ok(()));
        }
        loop {
            ready!(turns.poll_own(cx, verdict == VERDICT_CLOSE, || registered.touch()))?;
            // A request that has arrived is served before the connection closes.
            if verdict == VERDICT_CLOSE && !told_to_close && turns.has_input() {
                let polled = own_wakes.poll(cx, |cx| connection.as_mut().poll(cx));
                if polled?.is_ready() {
                    return Poll::Ready(Ok(()));
                }
            }
            if verdict == VERDICT_CLOSE && !std::mem::replace(&mut told_to_close, true) {
                connection.as_mut().graceful_shutdown();
            }
            let polled = own_wakes.poll(cx, |cx| connection.as_mut().poll(cx))?;
            if polled.is_ready() || !turns.has_turn() {
                return polled.map(Ok);
            }
        }
    })
    .await
}
