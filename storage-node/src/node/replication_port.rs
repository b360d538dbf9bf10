//! The replication port and its client: HTTP/1.1 under mutual TLS, between paired Regions. It serves global tables and nothing else.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{CONNECTION, HeaderValue};
use http::{Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use parking_lot::Mutex;
use stator_catalog::rows::global::PeerRow;
use stator_database::Database;
use stator_global::{RegionError, RegionTransport};
use stator_kit::clock::WallClock;
use stator_kit::descriptors::Share;
use stator_kit::http::{ClientOptions, HttpClient, HttpServer, ServerOptions, read_body};
use stator_kit::task::TaskOwner;
use stator_kit::tls::paired;
use stator_kit::tls::paired::Pairing;
use stator_table::version::RegionId;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};

const PATH: &str = "/v1/replicate";
const REQUEST_SIZE_BYTES_MAX: usize = 1 << 20;
/// Before and after compression. Each group may add one large item to a full page.
const ANSWER_SIZE_BYTES_MAX: usize = 64 << 20;
/// For a handshake, and for the body of a request.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// To one Region. Each table keeps one call open, and four more during a comparison.
const CALLS_MAX: usize = 4_096;
const RENEW_AFTER: Duration = Duration::from_secs(24 * 60 * 60);
const HINT: &str = "check --replication-listen there, the clocks, and that each side has the other's current peer file";

tokio::task_local! {
    /// The Region that the handshake of this task's connection has authenticated.
    static CALLER: Arc<Paired>;
}

/// Answers the calls of paired Regions, and sends this Region's calls to them.
pub(super) struct ReplicationPort {
    /// Weak, because the database holds this as its transport.
    database: Weak<OnceLock<Arc<Database>>>,
    clock: Arc<dyn WallClock>,
    tasks: TaskOwner,
    paired: Mutex<BTreeMap<String, Arc<Paired>>>,
}

/// The certificate and the client for one paired Region.
struct Paired {
    region: String,
    row: PeerRow,
    /// The certificate of this cluster's authority that has issued this node's.
    authority: String,
    tls: Pairing,
    issued: Instant,
    /// The time from which the certificate is valid.
    dated: SystemTime,
    client: HttpClient,
    /// Selects the address. It advances when a call fails.
    turn: AtomicUsize,
}

impl ReplicationPort {
    pub(super) fn new(
        database: &Arc<OnceLock<Arc<Database>>>,
        clock: Arc<dyn WallClock>,
        tasks: &TaskOwner,
    ) -> Arc<Self> {
        Arc::new(Self {
            database: Arc::downgrade(database),
            clock,
            tasks: tasks.clone(),
            paired: Mutex::default(),
        })
    }

    pub(super) fn serve(self: &Arc<Self>, listener: TcpListener) {
        let (port, tasks) = (Arc::clone(self), self.tasks.clone());
        let http =
            ServerOptions { share: Share::NodeInternal, ..ServerOptions::new("replication") };
        let server = HttpServer::new(http, move |request| {
            let port = Arc::clone(&port);
            async move {
                let answered = port.answer(request).await;
                let mut response = Response::new(Full::new(answered.clone().unwrap_or_default()));
                if let Err(status) = answered {
                    *response.status_mut() = status;
                    // After a rotation, only a new handshake shows whether the caller is still trusted.
                    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                }
                response
            }
        });
        let (port, connections) = (Arc::clone(self), server.clone());
        let door = move |stream: TcpStream| {
            let (port, server) = (Arc::clone(&port), connections.clone());
            async move {
                let handshake = Box::pin(timeout(
                    READ_TIMEOUT,
                    paired::accept(stream, |label| port.caller(label)),
                ));
                match port.tasks.token().run_until_cancelled(handshake).await? {
                    Ok(Ok((stream, caller))) => {
                        Box::pin(CALLER.scope(caller, server.serve_connection(stream))).await
                    }
                    Ok(Err(error)) => {
                        tracing::debug!(%error, "refused a connection to the replication port")
                    }
                    Err(_) => tracing::debug!("a handshake on the replication port timed out"),
                }
                None
            }
        };
        self.tasks.spawn("replication port", async move {
            server.run_with_door(listener, &tasks, door).await
        });
    }

    async fn answer(&self, request: Request<Incoming>) -> Result<Bytes, StatusCode> {
        // The Region may have been unpaired since the handshake.
        let is_trusted = |caller: &Arc<Paired>| {
            self.paired(&caller.region)
                .is_ok_and(|now| now.row.certificate == caller.row.certificate)
        };
        let caller =
            CALLER.try_with(Arc::clone).ok().filter(is_trusted).ok_or(StatusCode::FORBIDDEN)?;
        if request.uri().path() != PATH {
            return Err(StatusCode::NOT_FOUND);
        }
        let body =
            read_body(request.into_body(), REQUEST_SIZE_BYTES_MAX, Instant::now() + READ_TIMEOUT)
                .await
                .map_err(|_| StatusCode::BAD_REQUEST)?;
        let database = self.database().ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
        let answer = database.global.answer_region(&caller.region, &body).await;
        if !is_trusted(&caller) {
            return Err(StatusCode::FORBIDDEN);
        }
        Ok(lz4_flex::compress_prepend_size(&answer).into())
    }

    fn caller(&self, claimed: &str) -> Option<(Pairing, Arc<Paired>)> {
        let row = self.database()?.global.peers()?;
        let caller = self.paired(row.peers.keys().find(|region| label(region) == claimed)?).ok()?;
        Some((caller.tls.clone(), caller))
    }

    /// Returns the pairing with `region`. Issues a new certificate when the peer's row or the authority has changed, once a day, and when the clock
    /// has been corrected.
    fn paired(&self, region: &str) -> Result<Arc<Paired>, RegionError> {
        let database = self
            .database()
            .ok_or_else(|| RegionError::Unreachable("this node is starting".to_owned()))?;
        let own = database.global.peers().ok_or(RegionError::NotPaired)?;
        let mut all = self.paired.lock();
        all.retain(|region, held| {
            let age = self.clock.now().duration_since(held.dated);
            own.peers.get(region) == Some(&held.row)
                && own.certificate == held.authority
                && age.is_ok_and(|age| age.max(held.issued.elapsed()) < RENEW_AFTER)
        });
        if let Some(held) = all.get(region) {
            return Ok(Arc::clone(held));
        }
        let row = own.peers.get(region).ok_or(RegionError::NotPaired)?.clone();
        let authority = database.global.authority(&own).map_err(RegionError::Unreachable)?;
        let tls = Pairing::new(
            &authority,
            &label(database.cluster.region()),
            &row.certificate,
            self.clock.now(),
        )
        .map_err(|error| RegionError::Unreachable(cause(&error)))?;
        let options = ClientOptions {
            tls: Some(tls.client.clone()),
            response_bytes_max: ANSWER_SIZE_BYTES_MAX,
            connect_timeout: READ_TIMEOUT / 2,
            requests_max: CALLS_MAX,
            ..ClientOptions::default()
        };
        let client = HttpClient::new(options, &self.tasks);
        let paired = Arc::new(Paired {
            region: region.to_owned(),
            row,
            authority: own.certificate.clone(),
            tls,
            issued: Instant::now(),
            dated: self.clock.now(),
            client,
            turn: AtomicUsize::new(0),
        });
        all.insert(region.to_owned(), Arc::clone(&paired));
        Ok(paired)
    }

    fn database(&self) -> Option<Arc<Database>> {
        self.database.upgrade()?.get().cloned()
    }
}

impl RegionTransport for ReplicationPort {
    fn call<'a>(
        &'a self,
        region: &'a str,
        request: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Bytes, RegionError>> {
        Box::pin(async move {
            let mut is_retry = false;
            loop {
                let paired = self.paired(region)?;
                let (turn, addresses) =
                    (paired.turn.load(Ordering::Relaxed), &paired.row.addresses);
                let address =
                    addresses.get(turn % addresses.len().max(1)).ok_or(RegionError::NotPaired)?;
                let answer = paired.send(address, request.clone(), deadline).await;
                if matches!(answer, Err(Failure::Distrusted))
                    && !std::mem::replace(&mut is_retry, true)
                {
                    // The Region's certificates for this cluster have changed since the handshakes of the open connections.
                    self.paired.lock().retain(|_, held| !Arc::ptr_eq(held, &paired));
                    continue;
                }
                // A node that is cut off from its own cluster still answers here.
                if answer.as_ref().map_or(true, stator_global::protocol::is_failure) {
                    paired.turn.store(turn.wrapping_add(1), Ordering::Relaxed);
                }
                return answer
                    .map_err(|failure| RegionError::Unreachable(format!("{address}: {failure}")));
            }
        })
    }
}

/// Why a call to one address of a Region has no answer.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("403 Forbidden; {HINT}")]
    Distrusted,
    #[error("{0}; {HINT}")]
    Status(StatusCode),
    #[error("{0}; if it is up, {HINT}")]
    Transport(String),
    #[error("the answer is damaged or too large")]
    Damaged,
}

impl Paired {
    async fn send(&self, address: &str, body: Bytes, deadline: Instant) -> Result<Bytes, Failure> {
        let request = Request::post(format!("https://{address}{PATH}"))
            .body(body)
            .map_err(|error| Failure::Transport(error.to_string()))?;
        let response = self
            .client
            .send(request, deadline)
            .await
            .map_err(|error| Failure::Transport(cause(&error)))?;
        match response.status() {
            StatusCode::FORBIDDEN => return Err(Failure::Distrusted),
            status if !status.is_success() => return Err(Failure::Status(status)),
            _ => {}
        }
        let sized = lz4_flex::block::uncompressed_size(response.body())
            .ok()
            .filter(|(size, _)| *size <= ANSWER_SIZE_BYTES_MAX);
        let answer =
            sized.and_then(|(size, compressed)| lz4_flex::decompress(compressed, size).ok());
        answer.map(Bytes::from).ok_or(Failure::Damaged)
    }
}

/// A Region as a DNS label. Its name may be too long for one, and has case.
fn label(region: &str) -> String {
    format!("r{:016x}", RegionId::of(region).0)
}

fn cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), cause)
}
