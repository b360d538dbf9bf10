//! The server on 8112, for the other nodes of the cluster.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use stator_dax_codec::message::{decode, encode};
use stator_dax_upstream::answer::Answer;
use stator_front::{REQUEST_COPIES, reserve_for_json};
use stator_kit::http::{BodyError, ServerOptions, read_body_within, serve as serve_http};
use stator_kit::memory::{Budget, Intake, Reservation};
use stator_kit::task::TaskOwner;
use stator_kit::tls::ReloadingServerConfig;
use stator_kit::trace::Trace;
use tokio::net::TcpListener;
use tokio::time::Instant;
use tracing::{info, warn};

use super::Cluster;
use super::forward::{Forward, ForwardError, Purpose, STAMP_REFUSED, to_http};
use super::message::{
    Admission, AllLists, Applied, Apply, Call, Clock, Doubt, Enlist, FindList, Freed, Goodbye,
    Hello, Identify, Join, KeepLists, Leave, MarkList, Marks, Position, Profile, Renew, Renewal,
    Replicate, Resigned, Resume, Resumption, Settle, TableIdentity, Vouch, Warm,
};
use super::primary::{FAST_CALL, Holdings};
use super::transport::call;

/// The longest body: a client's request.
const BODY_BYTES_MAX: usize = 17 * 1024 * 1024;
/// How long a body may take to arrive, with its wait for memory.
const BODY_WAIT: Duration = Duration::from_secs(10);
/// How long the primary waits for a joining node to answer it: less than that node waits for the primary.
const JOIN_TIMEOUT: Duration = Duration::from_millis(250);

/// What the rest of this node does for its peers.
pub trait PeerHandler: Send + Sync + 'static {
    /// Executes a client's write, or a replica's fill. `None`: this node is not the primary, and has done nothing.
    fn forwarded(
        &self,
        request: Forward,
        memory: Reservation,
    ) -> BoxFuture<'static, Option<Answer>>;

    /// Writes attribute lists to disk. Returns whether that succeeded.
    fn keep_lists(&self, lists: Vec<Vec<String>>) -> BoxFuture<'static, bool>;

    /// The names behind an attribute list's id, if this node knows them.
    fn find_list(&self, id: i64) -> BoxFuture<'static, Option<Vec<String>>>;

    /// Answers [`AllLists`].
    fn lists_after(&self, id: i64) -> Vec<Vec<String>>;
    /// Which table has that name, for the caches of the whole cluster. Only the primary knows.
    fn identify(&self, name: String) -> BoxFuture<'static, TableIdentity>;

    /// Returns this node's progress marks as they are now. `None` unless it is coherent and reads the changes itself.
    fn marks(&self, with_position: bool) -> Option<MarkList>;
}

/// Serves peers until the owner's token is cancelled.
pub fn serve(
    listener: TcpListener,
    tls: Option<ReloadingServerConfig>,
    cluster: Arc<Cluster>,
    handler: Arc<dyn PeerHandler>,
    memory: Budget,
    tasks: &TaskOwner,
) {
    let options = ServerOptions { tls, memory: memory.clone(), ..ServerOptions::new("peers") };
    let peers = Arc::new(PeerServer { cluster, handler });
    let handler = move |request| {
        let (peers, memory) = (Arc::clone(&peers), memory.reservation());
        async move { peers.handle(request, memory).await }
    };
    serve_http(listener, options, handler, tasks);
}

/// Answers the calls of peers.
pub struct PeerServer {
    pub cluster: Arc<Cluster>,
    pub handler: Arc<dyn PeerHandler>,
}

impl PeerServer {
    async fn handle(
        &self,
        request: Request<Incoming>,
        memory: Reservation,
    ) -> Response<Full<Bytes>> {
        let received = Instant::now();
        let (parts, body) = request.into_parts();
        if parts.method != Method::POST {
            return status(StatusCode::NOT_FOUND);
        }
        if let Some(purpose) = Purpose::of_path(parts.uri.path()) {
            return self.forwarded(purpose, &parts.headers, body, received, memory).await;
        }
        // Leases and changes never wait behind clients. Each peer sends few at a time.
        let intake = Intake::forced(&memory, 2);
        let body = read_body_within(body, BODY_BYTES_MAX, received + BODY_WAIT, &intake).await;
        let Ok(body) = body else {
            return status(StatusCode::BAD_REQUEST);
        };
        match self.answer(parts.uri.path(), &body, received).await {
            Some(answer) => Response::new(Full::new(memory.attach(answer.into()))),
            None => status(StatusCode::BAD_REQUEST),
        }
    }

    /// A forwarded write reserves like one of this node's own clients. The primary forwards nothing, so two nodes never wait for each
    /// other's memory.
    async fn forwarded(
        &self,
        purpose: Purpose,
        headers: &HeaderMap,
        body: Incoming,
        received: Instant,
        memory: Reservation,
    ) -> Response<Full<Bytes>> {
        let intake = Intake::new(&memory, REQUEST_COPIES);
        let body = match read_body_within(body, BODY_BYTES_MAX, received + BODY_WAIT, &intake).await
        {
            Ok(body) => body,
            Err(BodyError::Exhausted(exhausted)) => return to_http(exhausted.into()),
            Err(_) => return status(StatusCode::BAD_REQUEST),
        };
        if let Err(refusal) = reserve_for_json(&body, &memory).await {
            return to_http(refusal.into());
        }
        let request = match Forward::of_http(purpose, headers, body) {
            Ok(request) => request,
            Err(refusal) => return status(refusal),
        };
        let trace = Trace::resume(headers);
        match trace.scope(self.execute(request, memory.clone())).await {
            Ok(answer) => to_http(Answer { body: memory.attach(answer.body), ..answer }),
            Err(ForwardError::Lost) => status(STAMP_REFUSED),
            Err(_) => status(StatusCode::MISDIRECTED_REQUEST),
        }
    }

    /// Executes a forwarded request.
    ///
    /// A node that is not the primary uses up the stamp too. So it executes no copy after it has become the primary.
    ///
    /// # Errors
    /// [`ForwardError::Lost`] if the request is late or a copy, and [`ForwardError::NotPrimary`].
    pub async fn execute(
        &self,
        request: Forward,
        memory: Reservation,
    ) -> Result<Answer, ForwardError> {
        if request.stamp.is_some_and(|stamp| !self.cluster.stamps.receiver.admit(stamp)) {
            return Err(ForwardError::Lost);
        }
        self.handler.forwarded(request, memory).await.ok_or(ForwardError::NotPrimary)
    }

    /// Answers one call. `None`: the call is unknown or cannot be read.
    pub async fn answer(&self, path: &str, body: &[u8], received: Instant) -> Option<Vec<u8>> {
        let cluster = &self.cluster;
        Some(match path {
            Join::PATH => encode(&cluster.answer_join(read(body)?).await),
            Enlist::PATH => encode(&cluster.answer_join(read::<Enlist>(body)?.0).await),
            Resume::PATH => encode(&cluster.answer_resume(read(body)?).await),
            Profile::PATH => encode(&cluster.answer_profile(read(body)?)),
            AllLists::PATH => encode(&self.handler.lists_after(read::<AllLists>(body)?.after)),
            Replicate::PATH => {
                let Replicate { apply, position } = read(body)?;
                encode(&cluster.answer_apply(&apply, position))
            }
            Vouch::PATH => encode(&cluster.answer_vouch(&read(body)?)),
            Hello::PATH => encode(&read::<Hello>(body).map(|Hello| cluster.answer_hello())?),
            Clock::PATH => {
                encode(&read::<Clock>(body).map(|Clock| cluster.stamps.receiver.reading())?)
            }
            Leave::PATH => encode(&cluster.answer_leave(read(body)?)),
            Goodbye::PATH => encode(&cluster.answer_goodbye(&read(body)?).await),
            Renew::PATH => encode(&cluster.answer_renew(read(body)?, received)),
            Apply::PATH => encode(&cluster.answer_apply(&read(body)?, None)),
            Settle::PATH => {
                let Settle { changes } = read(body)?;
                encode(&cluster.settle_here(&changes).await)
            }
            KeepLists::PATH => {
                let KeepLists { lists } = read(body)?;
                encode(&self.handler.keep_lists(lists).await)
            }
            FindList::PATH => {
                let FindList { id } = read(body)?;
                encode(&self.handler.find_list(id).await)
            }
            Identify::PATH => {
                let Identify { name } = read(body)?;
                encode(&self.handler.identify(name).await)
            }
            Resigned::PATH => encode(&cluster.answer_resigned(read(body)?)),
            Freed::PATH => encode(&cluster.answer_freed(read(body)?)),
            Doubt::PATH => encode(&cluster.answer_doubt(&read(body)?)),
            Warm::PATH => encode(&cluster.answer_warm(read(body)?)),
            Marks::PATH => encode(&self.answer_marks(read(body)?).await),
            _ => return None,
        })
    }

    async fn answer_marks(&self, asked: Marks) -> Option<MarkList> {
        let marks = self.handler.marks(asked.wants_position)?;
        self.cluster.sessions.carried_out_by(asked.session).await.then_some(marks)
    }
}

impl Cluster {
    async fn answer_join(self: &Arc<Self>, join: Join) -> Admission {
        match self.admit(join, Holdings::OlderRelease).await {
            Resumption::FromNothing | Resumption::FromPosition => Admission::Granted,
            Resumption::NotPrimary => Admission::NotPrimary,
            Resumption::Unreachable => Admission::Unreachable,
        }
    }

    async fn answer_resume(self: &Arc<Self>, resume: Resume) -> Resumption {
        let Resume { join, position, is_warm } = resume;
        self.admit(join, Holdings::Current { position, is_warm }).await
    }

    async fn admit(self: &Arc<Self>, join: Join, holdings: Holdings) -> Resumption {
        let Some(peer) = self.peers.iter().find(|peer| peer.name == join.member.name) else {
            warn!(name = join.member.name, "refused a node that is not a peer");
            return Resumption::NotPrimary;
        };
        if !self.is_holder() {
            return Resumption::NotPrimary;
        }
        let number = join.session;
        // If changes could not reach the replica, it would hold up every write until its lease has run out, and then join
        // again.
        let nothing = Apply { session: number, first: 1, changes: Vec::new() };
        let asked = Instant::now();
        let heard = call(self.transport.as_ref(), peer, &nothing, JOIN_TIMEOUT).await;
        let is_still_slow = self.sessions.was_slow(&peer.name) && asked.elapsed() > FAST_CALL;
        if is_still_slow || !matches!(heard, Ok(Applied::UpTo(_))) {
            return Resumption::Unreachable;
        }
        let Some((session, start)) = self.sessions.join(join, holdings, Instant::now()) else {
            return Resumption::NotPrimary;
        };
        let resumption = match start.missed {
            Some(_) => Resumption::FromPosition,
            None => Resumption::FromNothing,
        };
        info!(replica = peer.name, session = number, ?resumption, "a replica has joined");
        let warm =
            Arc::clone(&session).warm(start, Arc::clone(&self.sessions), Arc::clone(&self.caches));
        let run =
            Arc::clone(&self.sessions).run(session, peer.clone(), Arc::clone(&self.transport));
        self.tasks.spawn_background("session", run);
        self.tasks.spawn_background("warming", warm);
        resumption
    }

    fn answer_leave(&self, leave: Leave) -> Admission {
        self.sessions.leave(leave.session);
        Admission::Granted
    }

    fn answer_renew(&self, renew: Renew, received: Instant) -> Renewal {
        self.sessions.renew(renew, self.listed(), received)
    }

    fn answer_apply(&self, apply: &Apply, position: Option<Position>) -> Applied {
        let position = position.map(|position| (position, &*self.sessions));
        self.role.apply(apply, position, self.caches.as_ref(), Instant::now())
    }
}

fn read<C: Call>(body: &[u8]) -> Option<C> {
    decode(body)
        .inspect_err(|error| tracing::warn!(path = C::PATH, %error, "a peer's call cannot be read"))
        .ok()
}

fn status(status: StatusCode) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::default());
    *response.status_mut() = status;
    response
}
