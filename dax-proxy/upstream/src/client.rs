//! Sends requests to the upstream.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT_ENCODING, CONTENT_TYPE, USER_AGENT};
use http::uri::Scheme;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use stator_access::{AS_COMPONENT, CALLER_HEADER, Requester, Service};
use stator_change_feed::{CURRENT_HEADER, VERSIONS_HEADER};
use stator_front::Invocation;
use stator_kit::clock::SharedClock;
use stator_kit::http::{AMZ_JSON, ClientError, ClientOptions, HttpClient, Proxies, dial};
use stator_kit::memory::{Intake, Reservation};
use stator_kit::ops::Readiness;
use stator_kit::sigv4::Signer;
use stator_kit::task::TaskOwner;
use stator_kit::tls::{RELOAD_INTERVAL, ReloadingClientConfig, TlsError};
use stator_kit::trace;
use stator_model::{ErrorCode, Operation};
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::endpoints::Endpoints;
use super::exchange::{Exchange, RawConnection};
use super::key::OwnKey;
use super::metrics::UpstreamMetrics;
use super::response::{UpstreamAnswer, read_answer};
use super::retry::{RETRY_FOR, Retries};
use crate::{Question, Sender};

/// Time for a request and its whole answer. It is longer than any page of Scan takes, and shorter than the time that a
/// process has to drain.
const DEADLINE: Duration = Duration::from_secs(20);

/// Pause between two probes of an upstream that does not answer yet.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// An endpoint that leaves a request unanswered for this long is suspected. It is also the interval and the timeout of probes.
const SUSPECT_AFTER: Duration = Duration::from_secs(1);
/// Asks for a table that does not exist. A storage node confirms an absence with a quorum, so a node that is cut off from its
/// peers fails this probe, although it still answers other reads.
const PROBE: Bytes = Bytes::from_static(br#"{"TableName":"stator-cache-probe"}"#);
/// Time to open a connection for another protocol than HTTP; as long as HTTP connections have.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// An answer is in memory as it arrived, as entries of the cache, and as the client gets it.
const ANSWER_COPIES: usize = 3;

/// Most headers of a signed request. With space for all of them, the map is allocated once.
const HEADERS: usize = 14;

const TARGET: HeaderName = HeaderName::from_static("x-amz-target");
/// The proxy cuts answers into members, and would have to decompress them first.
const IDENTITY: HeaderValue = HeaderValue::from_static("identity");

const WANTED: HeaderValue = HeaderValue::from_static("true");

/// Headers that belong to one connection and not to a request (RFC 9110, section 7.6.1), and those that the client writes
/// itself.
const CONNECTION_HEADERS: [HeaderName; 7] = [
    http::header::CONNECTION,
    http::header::TE,
    http::header::TRANSFER_ENCODING,
    http::header::UPGRADE,
    http::header::CONTENT_LENGTH,
    http::header::EXPECT,
    HeaderName::from_static("keep-alive"),
];

#[derive(Clone)]
pub struct UpstreamOptions {
    /// Each is `http://host:port`, or each is `https://host:port`.
    pub endpoints: Arc<Endpoints>,
    /// The proxy's own key.
    pub key: Arc<OwnKey>,
    /// PEM of the authorities that an https endpoint is verified against.
    pub authorities: PathBuf,
}

/// The client of the upstream. It keeps connections open.
pub struct Upstream {
    endpoints: Arc<Endpoints>,
    client: Arc<dyn Exchange>,
    /// The connections for polls and for the lease, which must not queue behind clients. In the pool of the other requests, each poll of a sidecar could reach another
    /// node of the cluster, and a node that has not answered the previous question must say that anything may have
    /// changed.
    questions: Arc<dyn Exchange>,
    /// For connections that speak another protocol than HTTP.
    tls: Option<ReloadingClientConfig>,
    pub key: Arc<OwnKey>,
    /// Notified when a poll reports that the upstream encrypts at rest.
    pub encrypts: Notify,
    /// Notified whenever a sidecar's poll of the feed is refused.
    pub refuses_feed: Notify,
    /// Whether requests ask for the versions of their items.
    wants_versions: AtomicBool,
    clock: SharedClock,
    metrics: UpstreamMetrics,
    /// Since when no call has been answered. `None` if the last one was.
    outage: Mutex<Option<Instant>>,
}

/// Why a request has no answer.
#[derive(Clone, Copy, Debug)]
pub enum UpstreamError {
    /// It was surely not sent.
    NotSent,
    /// It was not sent, because too many such requests wait for the upstream.
    Busy,
    /// It may have been executed.
    Lost,
    /// The upstream has answered a read, and the memory budget had no space for the answer.
    NoMemory,
}

/// The memory in which an answer of the upstream is kept.
#[derive(Clone, Copy)]
pub enum AnswerMemory<'a> {
    /// The answer waits for space, and may be dropped.
    Read(&'a Reservation),
    /// The answer is always read, because the caches and the client must learn the outcome.
    Write(&'a Reservation),
}

/// Why a poll fails.
#[derive(Clone, Copy, Debug)]
pub enum FeedError {
    /// The endpoint has another answer to the question.
    Refused(StatusCode),
    NoAnswer,
}

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UpstreamStartError {
    #[error("cannot load the CA certificates for the upstream")]
    Tls(#[from] TlsError),
    #[error("cannot get a key for the upstream: {0}")]
    Key(String),
    #[error("the endpoint does not report its region; set --region")]
    Region,
}

impl AnswerMemory<'_> {
    pub fn intake(self) -> Intake {
        match self {
            Self::Read(memory) => Intake::new(memory, ANSWER_COPIES),
            Self::Write(memory) => Intake::forced(memory, ANSWER_COPIES),
        }
    }
}

impl Upstream {
    pub fn new(
        options: UpstreamOptions,
        clock: SharedClock,
        registry: &mut Registry,
        tasks: &TaskOwner,
    ) -> Result<Self, UpstreamStartError> {
        let UpstreamOptions { endpoints, key, authorities } = options;
        let options = client_options(endpoints.steady(), &authorities, tasks)?;
        Ok(Self {
            endpoints,
            tls: options.tls.clone(),
            client: Arc::new(HttpClient::new(options.clone(), tasks)),
            questions: Arc::new(HttpClient::new(options, tasks)),
            key,
            encrypts: Notify::new(),
            refuses_feed: Notify::new(),
            wants_versions: AtomicBool::new(false),
            clock,
            metrics: UpstreamMetrics::register(registry.sub_registry_with_prefix("upstream")),
            outage: Mutex::new(None),
        })
    }

    /// A client that reaches the upstream through `exchange`.
    #[cfg(any(test, feature = "testing"))]
    pub fn over(exchange: Arc<dyn Exchange>, clock: SharedClock) -> Self {
        Self {
            endpoints: Arc::new(Endpoints::new(Uri::from_static("http://store"), Vec::new())),
            client: Arc::clone(&exchange),
            questions: exchange,
            tls: None,
            key: OwnKey::fixed(stator_kit::sigv4::AccessKey::new("a", "b"), "us-east-1"),
            encrypts: Notify::new(),
            refuses_feed: Notify::new(),
            wants_versions: AtomicBool::new(false),
            clock,
            metrics: UpstreamMetrics::register(&mut Registry::default()),
            outage: Mutex::new(None),
        }
    }

    pub fn clock(&self) -> SharedClock {
        Arc::clone(&self.clock)
    }

    /// Sets whether later requests ask for the versions of their items. Only a cache that follows the change feed needs them.
    pub fn want_versions(&self, is_wanted: bool) {
        self.wants_versions.store(is_wanted, Ordering::Relaxed);
    }

    /// Sends a Query or Scan whose page must have every change that the change feed has reported.
    /// An answer without [`UpstreamAnswer::versions`] comes from a node that has not obeyed.
    pub async fn read_current(
        &self,
        sender: &Sender,
        operation: Operation,
        body: Bytes,
        memory: AnswerMemory<'_>,
    ) -> Result<UpstreamAnswer, UpstreamError> {
        let add_headers = |headers: &mut HeaderMap| {
            headers.insert(CURRENT_HEADER, WANTED);
        };
        self.call_with(sender, operation, body, add_headers, memory).await
    }

    /// Sends one operation of a client, once.
    pub async fn call_within(
        &self,
        sender: &Sender,
        operation: Operation,
        body: Bytes,
        memory: AnswerMemory<'_>,
    ) -> Result<UpstreamAnswer, UpstreamError> {
        self.call_named(sender, operation, body, None, memory).await
    }

    /// As [`Self::call_within`], and passes on the name that the attempts of an SDK's call share.
    /// The answer may then be [that of an earlier attempt](UpstreamAnswer::is_repeated).
    pub async fn call_named(
        &self,
        sender: &Sender,
        operation: Operation,
        body: Bytes,
        invocation: Option<Invocation>,
        memory: AnswerMemory<'_>,
    ) -> Result<UpstreamAnswer, UpstreamError> {
        let add_headers = |headers: &mut HeaderMap| {
            invocation.into_iter().for_each(|invocation| invocation.insert_into(headers));
        };
        self.call_with(sender, operation, body, add_headers, memory).await
    }

    async fn call_with(
        &self,
        sender: &Sender,
        operation: Operation,
        body: Bytes,
        add_headers: impl Fn(&mut HeaderMap),
        memory: AnswerMemory<'_>,
    ) -> Result<UpstreamAnswer, UpstreamError> {
        let request = || {
            let mut request = self.request(operation, body.clone())?;
            add_headers(request.headers_mut());
            if self.wants_versions.load(Ordering::Relaxed) {
                request.headers_mut().insert(VERSIONS_HEADER, WANTED);
            }
            request.extensions_mut().insert(memory.intake());
            self.signed_for(sender, request)
        };
        let answer = self.send(request).await?;
        // The upstream also verifies an issued key, which may have been revoked a moment ago.
        Ok(if sender.has_issued_key() { answer } else { answer.for_own_signature() })
    }

    /// Sends one operation that the proxy needs for itself, once.
    pub async fn call_for_itself(
        &self,
        operation: Operation,
        body: Bytes,
    ) -> Result<UpstreamAnswer, UpstreamError> {
        let request = || self.signed_for(&Sender::Itself, self.request(operation, body.clone())?);
        self.send(request).await.map(UpstreamAnswer::for_own_signature)
    }

    /// As [`Self::call_for_itself`], on connections that clients do not use, and with a timeout of its own.
    /// It tries each endpoint once.
    pub async fn call_urgently(
        &self,
        operation: Operation,
        body: Bytes,
        timeout: Duration,
    ) -> Result<UpstreamAnswer, UpstreamError> {
        let request = || self.signed_for(&Sender::Itself, self.request(operation, body.clone())?);
        self.send_to_any(self.questions.as_ref(), timeout, Duration::ZERO, request)
            .await
            .map(UpstreamAnswer::for_own_signature)
    }

    /// Asks a cache node about a read. Any other upstream executes the read instead.
    pub async fn ask(
        &self,
        sender: &Sender,
        question: Question,
        operation: Operation,
        body: Bytes,
    ) -> Result<UpstreamAnswer, UpstreamError> {
        let request = || {
            let mut request = self.request(operation, body.clone())?;
            question.insert_into(request.headers_mut());
            self.signed_for(sender, request)
        };
        self.send(request).await
    }

    pub async fn call_iam(
        &self,
        requester: &Requester,
        service: Service,
        form: Bytes,
        memory: AnswerMemory<'_>,
    ) -> Result<UpstreamAnswer, UpstreamError> {
        let request = || self.form_request(form.clone());
        self.send(|| self.signed_as(requester, service, request()?, memory)).await
    }

    /// Sends a call of Application Auto Scaling for a requester with an issued key. `original` names the operation.
    pub async fn call_auto_scaling(
        &self,
        requester: &Requester,
        original: &HeaderMap,
        body: Bytes,
        memory: AnswerMemory<'_>,
    ) -> Result<UpstreamAnswer, UpstreamError> {
        let request = || {
            let mut request = Request::post(self.endpoints.choose().clone());
            for name in ["content-type", "x-amz-target"] {
                request = request.header(name, original.get(name).ok_or(UpstreamError::NotSent)?);
            }
            request.body(body.clone()).map_err(|_| UpstreamError::NotSent)
        };
        self.send(|| self.signed_as(requester, Service::AutoScaling, request()?, memory)).await
    }

    fn signed_as(
        &self,
        requester: &Requester,
        service: Service,
        mut request: Request<Bytes>,
        memory: AnswerMemory<'_>,
    ) -> Result<Request<Bytes>, UpstreamError> {
        request.headers_mut().insert(CALLER_HEADER, requester.to_header());
        request.extensions_mut().insert(memory.intake());
        let key = self.key.current().ok_or(UpstreamError::NotSent)?;
        let signer = Signer::new(key.access_key.clone(), &key.region, service.as_str());
        self.signed(&signer, request)
    }

    /// For AssumeRoleWithWebIdentity.
    pub async fn call_unsigned(&self, form: Bytes) -> Result<UpstreamAnswer, UpstreamError> {
        self.send(|| self.form_request(form.clone())).await
    }

    /// Sends a request with the signature of its caller, so path and host name stay as they are.
    pub async fn pass_as_signed(
        &self,
        parts: &http::request::Parts,
        body: Bytes,
        memory: AnswerMemory<'_>,
    ) -> Result<UpstreamAnswer, UpstreamError> {
        let request = || {
            let mut uri = self.endpoints.choose().clone().into_parts();
            uri.path_and_query = parts.uri.path_and_query().cloned();
            let uri = Uri::from_parts(uri).map_err(|_| UpstreamError::NotSent)?;
            let mut request = Request::new(body.clone());
            *request.method_mut() = parts.method.clone();
            *request.uri_mut() = uri;
            let mut headers = parts.headers.clone();
            for name in CONNECTION_HEADERS {
                headers.remove(name);
            }
            *request.headers_mut() = headers;
            request.extensions_mut().insert(memory.intake());
            Ok(request)
        };
        self.send(request).await
    }

    /// Opens a connection for another protocol than HTTP.
    pub async fn dial(&self) -> Result<RawConnection, UpstreamError> {
        let mut retries = Retries::new(self.endpoints.len(), RETRY_FOR);
        loop {
            let uri = self.endpoints.choose();
            let attempt = self.endpoints.attempt(uri);
            match dial(uri.clone(), self.tls.as_ref(), DIAL_TIMEOUT).await {
                Ok(stream) => {
                    attempt.answered();
                    self.note_reachable(true, None);
                    return Ok(Box::new(stream));
                }
                Err(error) => {
                    self.metrics.not_sent.inc();
                    self.note_reachable(false, Some(&error));
                    drop(attempt);
                }
            }
            if !retries.wait(self.outage()).await {
                return Err(UpstreamError::NotSent);
            }
        }
    }

    /// Asks the upstream what has changed.
    pub async fn poll(
        &self,
        path: &'static str,
        question: Bytes,
        deadline: Instant,
    ) -> Result<Response<Bytes>, FeedError> {
        let mut uri = self.endpoints.steady().clone().into_parts();
        uri.path_and_query = Some(http::uri::PathAndQuery::from_static(path));
        let uri = Uri::from_parts(uri).map_err(|_| FeedError::NoAnswer)?;
        let request = Request::post(uri).body(question);
        let request = request.map_err(|_| FeedError::NoAnswer)?;
        let key = self.key.current().ok_or(FeedError::NoAnswer)?;
        let request = self.signed(&key.signer, request).map_err(|_| FeedError::NoAnswer)?;
        // A poll waits for news, so it is no load, and one that a stopping node abandons says nothing about the endpoint.
        let uri = request.uri().clone();
        let answer = self.questions.exchange(request, deadline).await;
        if !answer.as_ref().is_ok_and(|answer| !answer.status().is_server_error()) {
            self.endpoints.suspect(&uri);
        }
        match answer {
            Ok(answer) if answer.status() == StatusCode::OK => Ok(answer),
            Ok(answer) => Err(FeedError::Refused(answer.status())),
            Err(error) => {
                debug!(%error, "the upstream did not answer a poll for changes");
                Err(FeedError::NoAnswer)
            }
        }
    }

    /// Sends the request that `build` makes for an endpoint. If it was surely not sent,
    /// tries the other endpoints, and then retries for `patience`.
    async fn send_to_any(
        &self,
        client: &dyn Exchange,
        timeout: Duration,
        patience: Duration,
        build: impl Fn() -> Result<Request<Bytes>, UpstreamError>,
    ) -> Result<UpstreamAnswer, UpstreamError> {
        let deadline = Instant::now() + timeout;
        let mut retries = Retries::new(self.endpoints.len(), patience);
        loop {
            match self.send_over(client, build()?, deadline).await {
                Err(UpstreamError::NotSent) if Instant::now() < deadline => {}
                answered => return answered,
            }
            if !retries.wait(self.outage()).await {
                return Err(UpstreamError::NotSent);
            }
        }
    }

    async fn send(
        &self,
        build: impl Fn() -> Result<Request<Bytes>, UpstreamError>,
    ) -> Result<UpstreamAnswer, UpstreamError> {
        self.send_to_any(self.client.as_ref(), DEADLINE, RETRY_FOR, build).await
    }

    async fn send_over(
        &self,
        client: &dyn Exchange,
        mut request: Request<Bytes>,
        deadline: Instant,
    ) -> Result<UpstreamAnswer, UpstreamError> {
        trace::inject(request.headers_mut());
        let started = Instant::now();
        let response = self.exchange(client, request, deadline).await;
        self.metrics.seconds.observe(started.elapsed().as_secs_f64());

        match response {
            Ok(response) => {
                self.note_reachable(true, None);
                read_answer(response).await.inspect_err(|_| {
                    self.metrics.lost.inc();
                })
            }
            Err(ClientError::NotSent(source)) => {
                self.metrics.not_sent.inc();
                self.note_reachable(false, Some(&source));
                Err(UpstreamError::NotSent)
            }
            Err(error) if error.is_exhausted() => Err(UpstreamError::NoMemory),
            Err(error) => {
                self.metrics.lost.inc();
                self.note_reachable(false, Some(&error));
                Err(UpstreamError::Lost)
            }
        }
    }

    /// Sends a request once, and judges its endpoint by the result.
    async fn exchange(
        &self,
        client: &dyn Exchange,
        request: Request<Bytes>,
        deadline: Instant,
    ) -> Result<Response<Bytes>, ClientError> {
        if self.endpoints.len() == 1 {
            return client.exchange(request, deadline).await;
        }
        let attempt = self.endpoints.attempt(request.uri());
        let mut exchange = client.exchange(request, deadline);
        let response = match tokio::time::timeout(SUSPECT_AFTER, &mut exchange).await {
            Ok(response) => response,
            Err(_) => {
                attempt.suspect();
                exchange.await
            }
        };
        if response
            .as_ref()
            .map_or_else(ClientError::is_exhausted, |answer| !answer.status().is_server_error())
        {
            attempt.answered();
        }
        response
    }

    /// Returns the endpoints that get no requests, because they have failed.
    pub fn suspected_endpoints(&self) -> Vec<Uri> {
        self.endpoints.suspected()
    }

    /// Probes the suspected endpoints, and restores those that answer. It returns at once if there is only one endpoint.
    pub async fn probe_endpoints(self: Arc<Self>) {
        while self.endpoints.len() > 1 {
            tokio::time::sleep(SUSPECT_AFTER).await;
            let suspected = self.endpoints.suspected();
            futures::future::join_all(suspected.iter().map(|uri| self.probe(uri))).await;
        }
    }

    async fn probe(&self, uri: &Uri) -> Option<()> {
        let mut request = self.request(Operation::DescribeTable, PROBE).ok()?;
        *request.uri_mut() = uri.clone();
        let request = self.signed_for(&Sender::Itself, request).ok()?;
        let answer = self.questions.exchange(request, Instant::now() + SUSPECT_AFTER).await.ok()?;
        (!answer.status().is_server_error()).then(|| self.endpoints.restore(uri))
    }

    /// Sends requests until the upstream accepts one that is signed with this key. Until then, `readiness` shows the problem.
    pub async fn wait_until_it_answers(&self, readiness: &Readiness) {
        loop {
            match self
                .call_for_itself(Operation::ListTables, Bytes::from_static(b"{\"Limit\":1}"))
                .await
            {
                // A key that may not list tables may still read and write items.
                Ok(answered)
                    if answered.is_success()
                        || answered.is_error(ErrorCode::AccessDeniedException) =>
                {
                    return;
                }
                Ok(answered) => {
                    let name = answered.error_name().unwrap_or_default();
                    readiness
                        .set_not_ready(format!("the upstream answers {} {name}", answered.status));
                }
                Err(_) => readiness.set_not_ready("the upstream cannot be reached".to_owned()),
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }

    fn request(&self, operation: Operation, body: Bytes) -> Result<Request<Bytes>, UpstreamError> {
        let target = HeaderValue::try_from(operation.target());
        let mut request = Request::new(body);
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.endpoints.choose().clone();
        let headers = request.headers_mut();
        headers.reserve(HEADERS);
        headers.insert(TARGET, target.map_err(|_| UpstreamError::NotSent)?);
        headers.insert(CONTENT_TYPE, AMZ_JSON);
        headers.insert(ACCEPT_ENCODING, IDENTITY);
        Ok(request)
    }

    fn form_request(&self, form: Bytes) -> Result<Request<Bytes>, UpstreamError> {
        let request = Request::post(self.endpoints.choose().clone())
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        request.body(form).map_err(|_| UpstreamError::NotSent)
    }

    fn signed_for(
        &self,
        sender: &Sender,
        mut request: Request<Bytes>,
    ) -> Result<Request<Bytes>, UpstreamError> {
        let is_named = self.key.names_callers() || sender.has_issued_key();
        let (key, header) = match sender {
            Sender::Client(requester) => {
                (self.key.current(), is_named.then(|| (CALLER_HEADER, requester.to_header())))
            }
            Sender::Itself => {
                (self.key.current(), is_named.then_some((CALLER_HEADER, AS_COMPONENT)))
            }
            Sender::Pod { key, user_agent } => {
                (Some(Arc::clone(key)), user_agent.clone().map(|text| (USER_AGENT, text)))
            }
        };
        request.headers_mut().extend(header);
        self.signed(&key.ok_or(UpstreamError::NotSent)?.signer, request)
    }

    fn signed(
        &self,
        signer: &Signer,
        request: Request<Bytes>,
    ) -> Result<Request<Bytes>, UpstreamError> {
        let (mut parts, body) = request.into_parts();
        signer.sign(&mut parts, &body, self.clock.now()).map_err(|error| {
            warn!(%error, "a request could not be signed");
            UpstreamError::NotSent
        })?;
        Ok(Request::from_parts(parts, body))
    }

    fn outage(&self) -> Option<Instant> {
        *self.outage.lock()
    }

    /// Records the result of a call. Only a change of it is logged.
    fn note_reachable(&self, reachable: bool, error: Option<&dyn std::fmt::Display>) {
        let mut outage = self.outage.lock();
        let before = outage.is_none();
        *outage = (!reachable).then(|| outage.unwrap_or_else(Instant::now));
        drop(outage);
        let error = error.map(ToString::to_string);
        match (before, reachable) {
            (true, false) => warn!(error, "the upstream does not answer"),
            (false, true) => info!("the upstream answers again"),
            (false, false) => debug!(error, "the upstream does not answer"),
            (true, true) => {}
        }
    }
}

/// Options for an http or https endpoint.
pub(super) fn client_options(
    endpoint: &Uri,
    authorities: &Path,
    tasks: &TaskOwner,
) -> Result<ClientOptions, UpstreamStartError> {
    let tls = if endpoint.scheme() == Some(&Scheme::HTTPS) {
        let tls = ReloadingClientConfig::trusting(authorities)?;
        tls.follow(RELOAD_INTERVAL, tasks);
        Some(tls)
    } else {
        None
    };
    Ok(ClientOptions { tls, proxies: Proxies::of_environment(), ..ClientOptions::default() })
}
