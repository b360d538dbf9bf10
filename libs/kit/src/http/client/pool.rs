//! A client's idle connections, and an exchange over one of them.
//!
//! The task that sends a request also runs its connection. hyper-util's client has a task for each connection instead. There a
//! request changes tasks twice, and often threads, which would make every cache miss slower.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Bytes;
use http::uri::{Authority, Scheme};
use http::{Request, Response, Uri};
use hyper::client::conn::http1::{Builder, Connection, SendRequest};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::super::body::read_answer;
use super::super::connector::{ClientStream, Connector};
use super::super::own_wakes::OwnWakes;
use super::{BoxError, TrackedBody};
use crate::collections::SeededHashMap;
use crate::memory::{BUFFER_BYTES, Intake};

/// The server at the other end.
type Server = (Scheme, Authority);

/// The idle connections of a client, newest last.
pub(super) struct Pool {
    connector: Connector,
    idle_timeout: Duration,
    /// Most idle connections to one server.
    idle_max: usize,
    idle: Mutex<SeededHashMap<Server, VecDeque<(Instant, Driven)>>>,
}

/// A connection that makes progress only while a call of its methods runs.
pub(super) struct Driven {
    sender: SendRequest<TrackedBody>,
    driver: Driver,
}

/// The half of a connection that reads and writes.
struct Driver {
    /// `None` when the connection has ended.
    connection: Option<Connection<ClientStream, TrackedBody>>,
    own_wakes: OwnWakes,
}

/// Why an exchange failed.
pub(super) enum ExchangeError {
    /// The connection was closed before the request was written. Here is the request, to send again.
    Unused(Box<Request<TrackedBody>>),
    /// A later failure.
    Broken(BoxError),
}

impl Pool {
    pub(super) fn new(connector: Connector, idle_timeout: Duration, idle_max: usize) -> Self {
        Self { connector, idle_timeout, idle_max, idle: Mutex::default() }
    }

    /// An idle connection to the server of `uri` that is still open. The one that was used last comes first.
    pub(super) async fn take(&self, uri: &Uri) -> Option<Driven> {
        let server = server_of(uri)?;
        loop {
            let (since, mut connection) = self.idle.lock().get_mut(&server)?.pop_back()?;
            if since.elapsed() < self.idle_timeout && connection.is_ready().await {
                return Some(connection);
            }
        }
    }

    /// A new connection to the server of `uri`.
    pub(super) async fn connect(&self, uri: &Uri) -> Result<Driven, BoxError> {
        let stream = self.connector.connect(uri).await?;
        // A connection keeps its read buffer, which would grow to 400 KiB.
        let (sender, connection) =
            Builder::new().max_buf_size(2 * BUFFER_BYTES).handshake(stream).await?;
        let driver = Driver { connection: Some(connection), own_wakes: OwnWakes::new() };
        Ok(Driven { sender, driver })
    }

    /// Keeps a connection whose exchange is over.
    pub(super) fn put(&self, uri: &Uri, connection: Driven) {
        let Some(server) = server_of(uri).filter(|_| !connection.has_ended()) else {
            return;
        };
        let mut idle = self.idle.lock();
        let idle = idle.entry(server).or_default();
        idle.push_back((Instant::now(), connection));
        if idle.len() > self.idle_max {
            idle.pop_front();
        }
    }

    /// Removes connections that have been idle for too long, or that the server has closed.
    pub(super) fn sweep(&self) {
        let mut nobody = Context::from_waker(Waker::noop());
        self.idle.lock().retain(|_, idle| {
            idle.retain_mut(|(since, connection)| {
                turn(&mut connection.driver.connection, &mut nobody);
                since.elapsed() < self.idle_timeout && !connection.has_ended()
            });
            !idle.is_empty()
        });
    }
}

fn server_of(uri: &Uri) -> Option<Server> {
    Some((uri.scheme()?.clone(), uri.authority()?.clone()))
}

impl Driven {
    /// Sends `request`, whose URI is a path, and reads the whole answer.
    pub(super) async fn exchange(
        &mut self,
        request: Request<TrackedBody>,
        response_bytes_max: usize,
        deadline: Instant,
    ) -> Result<Response<Bytes>, ExchangeError> {
        let intake = request.extensions().get::<Intake>().cloned();
        let answer = self.sender.try_send_request(request);
        let whole = async {
            let response = answer.await.map_err(|mut error| match error.take_message() {
                Some(request) => ExchangeError::Unused(Box::new(request)),
                None => ExchangeError::Broken(error.into_error().into()),
            })?;
            let (parts, body) = response.into_parts();
            match read_answer(body, response_bytes_max, deadline, intake.as_ref()).await {
                Ok(body) => Ok(Response::from_parts(parts, body)),
                Err(error) => Err(ExchangeError::Broken(error.into())),
            }
        };
        self.driver.drive(whole).await
    }

    /// Whether the connection is open and its last exchange over.
    async fn is_ready(&mut self) -> bool {
        self.driver.drive(self.sender.ready()).await.is_ok()
    }

    fn has_ended(&self) -> bool {
        self.driver.connection.is_none() || self.sender.is_closed()
    }
}

impl Driver {
    /// Runs `work`, and the connection for which it waits.
    async fn drive<F: Future>(&mut self, work: F) -> F::Output {
        let mut work = pin!(work);
        let Self { connection, own_wakes } = self;
        poll_fn(|cx| {
            own_wakes.poll(cx, |cx| {
                let done = work.as_mut().poll(cx);
                if done.is_pending() {
                    turn(connection, cx);
                }
                done
            })
        })
        .await
    }
}

/// Lets a connection read and write what it can.
fn turn(connection: &mut Option<Connection<ClientStream, TrackedBody>>, cx: &mut Context<'_>) {
    // The future that waits for an answer gets the error, too.
    if let Some(open) = connection
        && Pin::new(open).poll(cx).is_ready()
    {
        *connection = None;
    }
}
