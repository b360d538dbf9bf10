//! The native DAX protocol on a connection (docs/internals/dax-protocol.md, "Overview in one page").
//!
//! Requests come one after another, and each is answered in one write. The node never closes an idle connection: a
//! client that has kept it in its pool would lose its next request. Only a request that has begun has a deadline.

mod authorization;
mod endpoints;
mod hits;
mod operations;
mod reads;
mod relay;

use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use stator_access::{Identity, Requester};
use stator_admission::Outcome;
use stator_dax_codec::native::{
    AttributeList, AttributeLists as _, FrameError, ListId, Maps, Method, NO_ERROR,
    REQUEST_BYTES_MAX, Request, Scanner, encode_endpoints, encode_error, encode_key_schema,
    encode_list_id, encode_names, frame_header,
};
use stator_dax_codec::read::Projections;
use stator_dax_upstream::{Sender, UpstreamError};
use stator_front::REQUEST_COPIES;
use stator_kit::memory::{BUFFER_BYTES, Intake, Pace, PacedWrites, Reservation, TooSlow};
use stator_model::{ApiError, Operation};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use self::authorization::Authorized;
pub(crate) use self::endpoints::ClientPort;
use self::endpoints::endpoints;
use self::reads::Layouts;
use self::relay::Relay;
use super::Clients;
use crate::access::Clearances;
use crate::attribute_lists::{ListRegistry, SAME_ID};
use crate::operations::handling::Handling;

/// How long a preamble or a request may take to arrive once it has begun, and how long the client may take to read an
/// answer.
const TIMEOUT: Duration = Duration::from_secs(60);

const READ_BYTES: usize = 16 * 1024;

/// How long the node drains the connection after it has refused a partly received request.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);

/// A request that is longer than this is refused at once if its caller is unknown.
const LARGE_BYTES: usize = 64 * 1024;

/// A request costs its raw bytes, plus what a JSON request of that size costs.
const FRAME_COPIES: usize = 1 + REQUEST_COPIES;

/// A buffer that has grown beyond this is replaced after its request.
const KEPT_BYTES: usize = 64 * 1024;

/// What all connections of the native protocol share.
pub(crate) struct NativeService {
    pub(crate) clients: Arc<Clients>,
    pub(crate) lists: Arc<ListRegistry>,
    /// Id of this node, below 2^53.
    pub(crate) node_id: i64,
    pub(crate) projections: Projections,
    pub(crate) layouts: Layouts,
}

impl NativeService {
    /// Serves a connection until it ends, or until `stop`.
    pub(crate) async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        port: ClientPort,
        stop: &CancellationToken,
    ) {
        let mut stream = PacedWrites::new(stream, self.clients.memory.clone());
        let mut connection = Connection {
            native: self,
            port,
            authorized: self.unsigned(),
            clearances: Clearances::default(),
            hit_memory: self.clients.memory.reservation(),
            relay: None,
            scanner: Scanner::default(),
            buffer: BytesMut::with_capacity(READ_BYTES),
            pace: Pace::default(),
            maps: Maps::Definite,
            selects_always: false,
        };
        // Every read registers with the token. A shared one would make all connections contend for its lock.
        match connection.run(&mut stream, &stop.child_token()).await {
            Ok(()) => {}
            Err(End::Io(error)) => debug!(%error, "native connection ended"),
            Err(End::Late) => debug!("native connection aborted: too slow"),
            Err(End::NoMemory) => connection.discard_rest(&mut stream).await,
            Err(End::Frame(error)) => debug!(%error, "native connection aborted"),
        }
        stream.shutdown().await.ok();
    }
}

/// Why the node ends a connection before the client does.
enum End {
    Io(std::io::Error),
    Late,
    /// The node cannot find the beginning of the next request.
    Frame(FrameError),
    /// The node has refused a request before it had all of it.
    NoMemory,
}

impl From<TooSlow> for End {
    fn from(_: TooSlow) -> Self {
        Self::Late
    }
}

impl From<std::io::Error> for End {
    fn from(error: std::io::Error) -> Self {
        Self::Io(error)
    }
}

struct Connection<'s> {
    native: &'s NativeService,
    port: ClientPort,
    authorized: Authorized,
    /// Those of the caller in `authorized`.
    clearances: Clearances,
    /// Covers the answer of a hit until it is written.
    hit_memory: Reservation,
    /// Only in a sidecar, for callers that it does not know.
    relay: Option<Relay>,
    scanner: Scanner,
    /// Bytes that have arrived and are not answered yet.
    buffer: BytesMut,
    /// Tracks the transfer rate of the request that is arriving.
    pace: Pace,
    maps: Maps,
    /// From the preamble: see [`stator_dax_codec::native::DataRequest`].
    selects_always: bool,
}

impl Connection<'_> {
    async fn run(
        &mut self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        stop: &CancellationToken,
    ) -> Result<(), End> {
        let started = Instant::now();
        let preamble = loop {
            match self.scanner.preamble(&self.buffer).map_err(End::Frame)? {
                Some(preamble) => break preamble,
                None if self.read(stream, Some(started), stop).await? => {}
                None => return Ok(()),
            }
        };
        let said = self.buffer.split_to(preamble.length);
        if self.native.clients.proxy.mode.is_sidecar() {
            self.relay = Some(Relay::new(&said, preamble.layered));
        }
        drop(said);
        if preamble.layered {
            self.maps = Maps::Indefinite;
        }
        self.selects_always = preamble.selects_always;
        loop {
            // An idle connection reserves nothing, and a hit arrives in one read.
            if self.buffer.is_empty() && !self.read(stream, None, stop).await? {
                return Ok(());
            }
            if let Some(answer) = self.hit() {
                send(stream, framed(answer, preamble.layered)).await?;
                self.hit_memory.shrink_to(0);
                continue;
            }
            let memory = self.native.clients.memory.reservation();
            let Some((answer, end)) = self.next(stream, &memory, stop).await? else {
                return Ok(());
            };
            send(stream, memory.attach(framed(answer, preamble.layered))).await?;
            if let Some(end) = end {
                return Err(end);
            }
        }
    }

    /// Reads and carries out requests until one has an answer. `None`: the client has closed the connection, or the
    /// node stops.
    async fn next(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        memory: &Reservation,
        stop: &CancellationToken,
    ) -> Result<Option<(Bytes, Option<End>)>, End> {
        let (mut started, intake) = (None, Intake::new(memory, FRAME_COPIES));
        loop {
            let found = self.scanner.request(&self.buffer);
            let frame = match found {
                Ok(Some(frame)) => frame,
                Ok(None) => {
                    if !self.buffer.is_empty() && started.is_none() {
                        started = Some(Instant::now());
                    }
                    if let Err((refusal, end)) = self.admit_partial(&intake).await {
                        return Ok(Some((refusal, Some(end))));
                    }
                    if self.read(stream, started, stop).await? {
                        continue;
                    }
                    return Ok(None);
                }
                // The client learns this once. Whatever it has sent after this cannot be read.
                Err(error) => {
                    let refusal =
                        ApiError::validation(format!("The request cannot be read: {error}"));
                    return Ok(Some((encode_error(&refusal).into(), Some(End::Frame(error)))));
                }
            };
            started = None;
            self.pace = Pace::default();
            let request = self.buffer.split_to(frame.length).freeze();
            if request.len() + self.buffer.capacity() > KEPT_BYTES {
                // The rest shares its allocation with the request, and would keep all of it.
                self.buffer = BytesMut::from(self.buffer.as_ref());
            }
            match Request::read(&frame, &request) {
                Ok(Request::Authorize(authorization)) => {
                    self.clearances = Clearances::default();
                    self.authorized = Box::pin(self.native.authorize(&authorization)).await;
                    if let Some(relay) = &mut self.relay {
                        let unknown = matches!(self.authorized, Authorized::No(..));
                        relay.authorize(unknown.then_some(&request));
                    }
                }
                // An authorisation that cannot be read counts as none. It is not answered either.
                Err(_) if frame.method == Method::AuthorizeConnection => {
                    self.clearances = Clearances::default();
                    self.authorized = self.native.unsigned();
                    if let Some(relay) = &mut self.relay {
                        relay.authorize(None);
                    }
                }
                parsed => {
                    if let Err(exhausted) = intake.exactly(request.len()).await {
                        return Ok(Some((self.native.refusal(&exhausted.into()), None)));
                    }
                    let mut ahead = std::mem::take(&mut self.buffer);
                    let answering = async {
                        match &mut self.relay {
                            Some(relay) if relay.is_open() => {
                                let native = self.native;
                                native.pass(relay, frame.method, &request, self.port, memory).await
                            }
                            _ => self.answer(frame.method, parsed, memory).await,
                        }
                    };
                    let answer = tokio::select! {
                        biased;
                        () = closed(stream, &mut ahead), if writes(frame.method) => {
                            debug!("the client of a write has closed the connection");
                            return Ok(None);
                        }
                        answer = answering => answer,
                    };
                    self.buffer = ahead;
                    return Ok(Some((answer, None)));
                }
            }
            intake.release();
        }
    }

    /// Reserves for a request that has not arrived whole. An error is the last answer of the connection.
    async fn admit_partial(&mut self, intake: &Intake) -> Result<(), (Bytes, End)> {
        if self.buffer.len() <= BUFFER_BYTES {
            return Ok(());
        }
        if self.buffer.len() > LARGE_BYTES && !self.relay.as_ref().is_some_and(Relay::is_open) {
            let sender = self.native.sender(&mut self.authorized, Instant::now());
            sender.map_err(|refusal| (refusal, End::Frame(FrameError::TooLong)))?;
        }
        let reserved = intake.at_least(self.buffer.len(), REQUEST_BYTES_MAX).await;
        reserved.map_err(|exhausted| (self.native.refusal(&exhausted.into()), End::NoMemory))
    }

    /// Drains the connection until the client closes it. A client that is still writing would see a reset instead of its answer.
    async fn discard_rest(&mut self, stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
        self.buffer = BytesMut::new();
        stream.shutdown().await.ok();
        let (mut rest, mut nowhere) = (stream.take(REQUEST_BYTES_MAX as u64), tokio::io::sink());
        drop(timeout(DISCARD_TIMEOUT, tokio::io::copy(&mut rest, &mut nowhere)).await);
    }

    async fn answer(
        &mut self,
        method: Method,
        request: Result<Request<'_>, Box<ApiError>>,
        memory: &Reservation,
    ) -> Bytes {
        let now = Instant::now();
        let sender = match self.native.sender(&mut self.authorized, now) {
            Ok(sender) => sender,
            Err(refusal) => return refusal,
        };
        let list_call = match method {
            Method::DefineAttributeListId => Some("DefineAttributeListId"),
            Method::DefineAttributeList => Some("DefineAttributeList"),
            _ => None,
        };
        if let Some(name) = list_call
            && let Err(refusal) = self.native.clients.proxy.authorize_lists(&sender, name).await
        {
            return self.native.refusal(&refusal);
        }
        let outcome = match request {
            Err(error) => Err(*error),
            Ok(Request::Data(mut request)) => {
                request.selects_always = self.selects_always;
                return self.native.data((sender, now), method, &request, self.maps, memory).await;
            }
            Ok(Request::Endpoints) => Ok(self.native.endpoints(self.port)),
            Ok(Request::DefineKeySchema(table)) => {
                match self.native.key_schema(&sender, Operation::DescribeTable, &table).await {
                    Ok(schema) => Ok(encode_key_schema(&schema)),
                    Err(refusal) => return self.native.refusal(&refusal),
                }
            }
            Ok(Request::DefineAttributeListId(names)) => {
                let list = AttributeList::new(names);
                let id = list.id;
                self.native.keep_lists(&sender, vec![list]).await.map(|()| encode_list_id(id))
            }
            Ok(Request::DefineAttributeList(id)) => match self.native.find_list(id).await {
                Ok(Some(names)) => Ok(encode_names(&names)),
                Err(error) => Err(error),
                Ok(None) => Err(ApiError::validation(format!(
                    "Attribute list {id} is not known; restart the client"
                ))),
            },
            // `next` has taken these requests already.
            Ok(Request::Authorize(_)) => {
                Err(ApiError::internal("Unexpected authorization request."))
            }
        };
        match outcome {
            Ok(bytes) => bytes.into(),
            Err(error) => self.native.refusal(&error.into()),
        }
    }

    /// Reads more bytes. `false`: the client has closed the connection, or the node stops and no request has begun.
    async fn read(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        started: Option<Instant>,
        stop: &CancellationToken,
    ) -> Result<bool, End> {
        self.buffer.reserve(READ_BYTES);
        // A read into all the spare space of a large buffer could take far more than is reserved.
        let mut stream = stream.take(LARGE_BYTES as u64);
        let read = stream.read_buf(&mut self.buffer);
        let read = match started {
            Some(started) => {
                let read = self.pace.wait_for(read, &self.native.clients.memory);
                timeout_at(started + TIMEOUT, read).await.map_err(|_| End::Late)???
            }
            None => tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(false),
                read = read => read?,
            },
        };
        self.pace.moved(read);
        Ok(read > 0)
    }
}

/// Header and answer go out in one write, and so in one segment.
fn framed(answer: Bytes, is_layered: bool) -> Bytes {
    match is_layered {
        true => [&frame_header(answer.len()), answer.as_ref()].concat().into(),
        false => answer,
    }
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), bytes: Bytes) -> Result<(), End> {
    let mut write = pin!(async {
        stream.write_all(&bytes).await?;
        stream.flush().await
    });
    // Nearly every answer is written at once, and then needs neither the clock nor a timer.
    match futures::poll!(&mut write) {
        Poll::Ready(written) => Ok(written?),
        Poll::Pending => Ok(timeout(TIMEOUT, write).await.map_err(|_| End::Late)??),
    }
}

fn writes(method: Method) -> bool {
    method.operation().is_some_and(|operation| Handling::of(operation).writes())
}

/// Returns when the client has closed the connection behind its write. It has then given up, and
/// may have written a newer item through another node. What it sends meanwhile is added to `ahead`.
async fn closed(stream: &mut (impl AsyncRead + Unpin), ahead: &mut BytesMut) {
    while ahead.len() < BUFFER_BYTES {
        let mut next = [0; 512];
        // Otherwise tokio may postpone a read that is ready.
        match tokio::task::unconstrained(stream.read(&mut next)).await {
            Ok(0) | Err(_) => return,
            Ok(length) => ahead.extend(next.iter().take(length)),
        }
    }
    std::future::pending().await
}

impl NativeService {
    /// Passes a request on to the cluster, because this sidecar does not know its caller.
    async fn pass(
        &self,
        relay: &mut Relay,
        method: Method,
        request: &[u8],
        port: ClientPort,
        memory: &Reservation,
    ) -> Bytes {
        let proxy = &self.clients.proxy;
        let operation =
            method.operation().inspect(|operation| proxy.metrics.count_request(*operation));
        let permit = match operation {
            Some(operation) => match proxy.permit_for_unread(operation, Instant::now()).await {
                Ok(permit) => Some(permit),
                Err(refusal) => return self.refusal(&refusal.into()),
            },
            None => None,
        };
        proxy.metrics.passed_signed.inc();
        let answer = relay.ask(&proxy.upstream, method, request, memory).await;
        if let Some(permit) = permit {
            let failed = |error: &UpstreamError| Outcome::of_error(&(*error).into());
            permit.end(answer.as_ref().map_or_else(failed, |_| Outcome::Answered));
        }
        match answer {
            Ok(answer) if method == Method::Endpoints && answer.first() == Some(&NO_ERROR) => {
                self.endpoints(port).into()
            }
            Ok(answer) => answer,
            Err(error) => self.refusal(&error.into()),
        }
    }

    /// The nodes that this client can reach.
    fn endpoints(&self, port: ClientPort) -> Vec<u8> {
        let cluster = self.clients.proxy.mode.cluster();
        let members = cluster.map(|cluster| cluster.members()).unwrap_or_default();
        let zone = &self.clients.region;
        encode_endpoints(&endpoints(self.node_id, &members, port, zone))
    }

    /// Sends lists to the other nodes and writes them to disk. Only then may clients get their ids.
    async fn keep_lists(&self, sender: &Sender, lists: Vec<AttributeList>) -> Result<(), ApiError> {
        if let Sender::Client(Requester { identity: Identity::Issued(key), .. }) = sender {
            let owner =
                key.caller.session().map_or_else(|| key.caller.arn(), |session| &session.role_arn);
            self.lists.charge(owner, &lists).await?;
        }
        self.lists.publish(&lists).await?;
        if let Some(cluster) = self.clients.proxy.mode.cluster() {
            let is_new = |list: &&AttributeList| self.lists.names(list.id).is_none();
            let new: Vec<_> = lists.iter().filter(is_new).cloned().collect();
            // The other nodes come first: one of them may have given a client this id for another list, and then nobody
            // may use it for this one.
            if !cluster.share_lists(&new).await {
                return Err(ApiError::internal(SAME_ID));
            }
        }
        self.lists.keep(lists).await
    }

    /// The names of a list whose id this node or another has given to a client.
    async fn find_list(&self, id: ListId) -> Result<Option<Arc<[String]>>, ApiError> {
        if let Some(names) = self.lists.find(id).await {
            return Ok(Some(names));
        }
        let of_peers = match self.clients.proxy.mode.cluster() {
            Some(cluster) => cluster.find_list(id).await.map(AttributeList::new),
            None => None,
        };
        let list = match of_peers.filter(|list| list.id == id) {
            Some(list) => Some(list),
            None => self.lists.find_published(id).await?,
        };
        let Some(list) = list else { return Ok(None) };
        let names = Arc::clone(&list.names);
        self.lists.keep(vec![list]).await?;
        Ok(Some(names))
    }
}
