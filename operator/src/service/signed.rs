//! The operator's rules for signed requests: which CA it trusts, how long it waits, and which errors are final.
//!
//! A request is sent once. The next reconcile is its retry, and observes everything again first.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::Path,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Method, Request, StatusCode};
use parking_lot::Mutex;
use stator_admin_api::ADMIN_SERVICE_NAME;
use stator_client::{
    signed::{self, ErrorBody, SendError},
    with_causes,
};
use stator_kit::{
    clock::SharedClock,
    http::{ClientError, ClientOptions, HttpClient},
    sigv4::{AccessKey, Signer},
    task::TaskOwner,
    tls::ReloadingClientConfig,
};

use crate::{leadership::Leadership, names::PUBLIC_ROOTS_FILE};

use super::{
    AdminService, BackupService, Clients, Endpoint, IamService, ServiceError, StateService,
    TableService, admin::AdminClient, dynamodb::DynamoDbClient, scaling::ScalingClient,
};

/// Longer than an election and a write to the catalog take. A reconcile that has waited longer should read everything again.
const DEADLINE: Duration = Duration::from_secs(10);

/// The deadline of a request that reads several manifests for each table of a cluster.
const SURVEY_DEADLINE: Duration = Duration::from_secs(300);

/// The timeout of each of the two attempts at an ops port. The kubelet waits two seconds.
const PROBE_DEADLINE: Duration = Duration::from_secs(3);
/// The longest part of a pod's readiness message that a status quotes.
const PROBE_CHARS_MAX: usize = 500;

/// Beyond this, all pools are dropped. That clears away those of deleted clusters and replaced CAs.
const POOLS_MAX: usize = 1024;

/// Creates the real clients.
pub struct SignedClients {
    /// One pool for each CA bundle, so that one namespace's CA is never trusted for another.
    pools: Mutex<BTreeMap<Option<String>, HttpClient>>,
    /// The pool that trusts the public CAs.
    public_pool: OnceLock<Result<HttpClient, String>>,
    tasks: TaskOwner,
    clock: SharedClock,
    leadership: Option<Leadership>,
}

impl SignedClients {
    /// With `leadership` the clients send requests only while this operator leads, and no resource policy locks them out.
    pub fn new(tasks: &TaskOwner, clock: SharedClock, leadership: Option<Leadership>) -> Self {
        Self {
            pools: Mutex::default(),
            public_pool: OnceLock::new(),
            tasks: tasks.clone(),
            clock,
            leadership,
        }
    }

    fn pool(&self, endpoint: &Endpoint) -> Result<HttpClient, String> {
        let mut pools = self.pools.lock();
        if let Some(pool) = pools.get(&endpoint.authority) {
            return Ok(pool.clone());
        }
        let tls =
            endpoint.authority.as_deref().map(ReloadingClientConfig::trusting_pem).transpose();
        let tls = tls.map_err(|error| format!("cannot load the cluster's CA: {error}"))?;
        let pool = HttpClient::new(ClientOptions { tls, ..ClientOptions::default() }, &self.tasks);
        if pools.len() >= POOLS_MAX {
            pools.clear();
        }
        pools.insert(endpoint.authority.clone(), pool.clone());
        Ok(pool)
    }

    fn public_pool(&self) -> Result<HttpClient, String> {
        let pool = self.public_pool.get_or_init(|| {
            let tls = ReloadingClientConfig::trusting(Path::new(PUBLIC_ROOTS_FILE))
                .map_err(|error| format!("cannot load the public CAs: {error}"))?;
            Ok(HttpClient::new(
                ClientOptions { tls: Some(tls), ..ClientOptions::default() },
                &self.tasks,
            ))
        });
        pool.clone()
    }

    fn dynamodb(&self, endpoint: &Endpoint, region: &str, key: AccessKey) -> DynamoDbClient {
        let scaling = self.client(endpoint, region, "application-autoscaling", key.clone());
        DynamoDbClient {
            client: self.client(endpoint, region, "dynamodb", key),
            scaling: ScalingClient { client: scaling },
        }
    }

    fn client(
        &self,
        endpoint: &Endpoint,
        region: &str,
        service: &str,
        key: AccessKey,
    ) -> SignedClient {
        SignedClient {
            http: self.pool(endpoint),
            clock: Arc::clone(&self.clock),
            leadership: self.leadership.clone(),
            is_operator: self.leadership.is_some(),
            endpoint: endpoint.url.trim_end_matches('/').to_owned(),
            signer: Signer::new(key, region, service),
        }
    }
}

impl Clients for SignedClients {
    fn tables(&self, endpoint: &Endpoint, region: &str, key: AccessKey) -> Arc<dyn TableService> {
        Arc::new(self.dynamodb(endpoint, region, key))
    }

    fn backups(&self, endpoint: &Endpoint, region: &str, key: AccessKey) -> Arc<dyn BackupService> {
        Arc::new(self.dynamodb(endpoint, region, key))
    }

    fn admin(&self, endpoint: &Endpoint, region: &str, key: AccessKey) -> Arc<dyn AdminService> {
        Arc::new(AdminClient { client: self.client(endpoint, region, ADMIN_SERVICE_NAME, key) })
    }

    fn readiness(&self, ops: SocketAddr) -> BoxFuture<'_, Result<Option<String>, ServiceError>> {
        Box::pin(async move {
            let endpoint = Endpoint { url: format!("http://{ops}/readyz"), authority: None };
            let http = self.pool(&endpoint).map_err(ServiceError::Unreachable)?;
            let ask = || {
                let (request, now) = (Request::get(&endpoint.url), self.clock.now());
                signed::send(&http, request, Bytes::new(), None, now, PROBE_DEADLINE)
            };
            // One lost packet or stale connection must not change a status.
            let answer = match ask().await {
                Err(_) => ask().await,
                answer => answer,
            };
            let answer = answer.map_err(|error| ServiceError::Unreachable(with_causes(&error)))?;
            let text = String::from_utf8_lossy(answer.body());
            let is_unready = answer.status() == StatusCode::SERVICE_UNAVAILABLE;
            Ok(is_unready.then(|| text.trim().chars().take(PROBE_CHARS_MAX).collect()))
        })
    }

    fn iam(&self, endpoint: &Endpoint, region: &str, key: AccessKey) -> Arc<dyn IamService> {
        Arc::new(self.client(endpoint, region, "iam", key))
    }

    fn state(&self, endpoint: &Endpoint, region: &str, key: AccessKey) -> Arc<dyn StateService> {
        Arc::new(self.dynamodb(endpoint, region, key))
    }

    fn remote_state(
        &self,
        endpoint: &Endpoint,
        region: &str,
        key: AccessKey,
    ) -> Arc<dyn StateService> {
        let mut dynamodb = self.dynamodb(endpoint, region, key);
        dynamodb.client.is_operator = false;
        if endpoint.authority.is_none() && endpoint.url.starts_with("https:") {
            dynamodb.client.http = self.public_pool();
        }
        Arc::new(dynamodb)
    }
}

/// One endpoint under one key.
pub(super) struct SignedClient {
    http: Result<HttpClient, String>,
    clock: SharedClock,
    leadership: Option<Leadership>,
    /// Whether requests ask to be exempt from resource policies.
    is_operator: bool,
    endpoint: String,
    signer: Signer,
}

impl SignedClient {
    /// Sends a request and returns the body of a successful answer.
    pub(super) async fn send(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> Result<Bytes, ServiceError> {
        let (status, body) = self.answer(method, path, headers, body, None).await?;
        if status.is_success() { Ok(body) } else { Err(refusal(&self.endpoint, status, &body)) }
    }

    /// As [`Self::send`], for what may not be there; also for a route that older releases do not know.
    pub(super) async fn look_for(&self, path: &str) -> Result<Option<Bytes>, ServiceError> {
        self.if_known(Method::GET, path).await
    }

    /// As [`Self::look_for`], with any method.
    pub(super) async fn if_known(
        &self,
        method: Method,
        path: &str,
    ) -> Result<Option<Bytes>, ServiceError> {
        self.send_if_known(method, path, &[], Bytes::new()).await
    }

    /// As [`Self::if_known`], with a body.
    pub(super) async fn send_if_known(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> Result<Option<Bytes>, ServiceError> {
        self.unless_unknown(self.answer(method, path, headers, body, None).await?)
    }

    /// As [`Self::look_for`], for a slow read of the backup store. It changes nothing, so it may outlast the leadership.
    pub(super) async fn survey(&self, path: &str) -> Result<Option<Bytes>, ServiceError> {
        let answer = self.answer(Method::GET, path, &[], Bytes::new(), Some(SURVEY_DEADLINE));
        self.unless_unknown(answer.await?)
    }

    fn unless_unknown(&self, answer: (StatusCode, Bytes)) -> Result<Option<Bytes>, ServiceError> {
        match answer {
            (StatusCode::NOT_FOUND, _) => Ok(None),
            (status, body) if status.is_success() => Ok(Some(body)),
            (status, body) => Err(refusal(&self.endpoint, status, &body)),
        }
    }

    async fn answer(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: Bytes,
        deadline: Option<Duration>,
    ) -> Result<(StatusCode, Bytes), ServiceError> {
        let mut request = Request::builder().method(method).uri(format!("{}{path}", self.endpoint));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        if self.is_operator {
            request = request.header("x-amz-stator-caller", "self");
        }
        let unreachable =
            |error: String| ServiceError::Unreachable(format!("{}: {error}", self.endpoint));
        let lasts = match &self.leadership {
            None => DEADLINE,
            Some(leadership) => leadership
                .remaining()
                .ok_or_else(|| unreachable("this operator is not the leader".to_owned()))?
                .min(DEADLINE),
        };
        let lasts = deadline.unwrap_or(lasts);
        let http = self.http.as_ref().map_err(|error| unreachable(error.clone()))?;
        let answer = signed::send(http, request, body, Some(&self.signer), self.clock.now(), lasts)
            .await
            .map_err(|error| {
                let message = format!("{}: {}", self.endpoint, with_causes(&error));
                match error {
                    SendError::Transport(ClientError::NotSent(_)) => ServiceError::NotSent(message),
                    _ => ServiceError::Unreachable(message),
                }
            })?;
        let (parts, body) = answer.into_parts();
        Ok((parts.status, body))
    }
}

/// A 4xx is a refusal, unless it asks to try again (throttling, or something that is busy or too new).
fn refusal(endpoint: &str, status: StatusCode, body: &[u8]) -> ServiceError {
    let ErrorBody { code, message } = ErrorBody::parse(body);
    let code = match status {
        StatusCode::BAD_REQUEST | StatusCode::CONFLICT
            if code.is_empty() && !message.is_empty() =>
        {
            status.canonical_reason().unwrap_or_default()
        }
        _ => &code,
    }
    .to_owned();
    let again = [
        "ThrottlingException",
        "ProvisionedThroughputExceededException",
        "RequestLimitExceeded",
        "ResourceInUseException",
        "LimitExceededException",
        "BackupInUseException",
        "TableInUseException",
        "ContinuousBackupsUnavailableException",
    ];
    if status.is_client_error() && !code.is_empty() && !again.contains(&code.as_str()) {
        return ServiceError::Refused { code, message };
    }
    ServiceError::Unreachable(format!("{endpoint} answered {}: {code} {message}", status.as_u16()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(status: u16, body: &str, refused: Option<&str>) {
        let error = refusal("http://x", StatusCode::from_u16(status).unwrap(), body.as_bytes());
        match refused {
            Some(code) => assert!(error.is(code), "{error}"),
            None => assert!(matches!(error, ServiceError::Unreachable(_)), "{error}"),
        }
    }

    #[tokio::test]
    async fn a_pod_is_asked_why_it_is_not_ready() {
        use stator_kit::{clock::SystemWallClock, ops, telemetry::LogFilterHandle};
        let (server, client) = (TaskOwner::new("pod"), TaskOwner::new("operator"));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, readiness) = (listener.local_addr().unwrap(), ops::Readiness::new());
        let filter = LogFilterHandle::detached("info");
        ops::serve(listener, Arc::default(), readiness.clone(), filter, &server);
        let clients = SignedClients::new(&client, Arc::new(SystemWallClock), None);
        readiness.set_not_ready("it waits".to_owned());
        assert_eq!(clients.readiness(address).await.unwrap().unwrap(), "not ready: it waits");
        readiness.set_ready();
        assert_eq!(clients.readiness(address).await.unwrap(), None);
        server.shutdown(Duration::from_secs(5)).await;
        assert!(clients.readiness(address).await.is_err());
    }

    #[test]
    fn a_refusal_is_final_unless_it_asks_to_come_again() {
        let body = |code: &str| {
            format!(r#"{{"__type":"com.amazonaws.dynamodb.v20120810#{code}","message":"m"}}"#)
        };
        check(400, &body("ValidationException"), Some("ValidationException"));
        check(400, &body("ResourceInUseException"), None);
        check(400, &body("ContinuousBackupsUnavailableException"), None);
        check(500, &body("InternalServerError"), None);
        check(502, "<html>", None);
        check(404, "", None);
        check(409, r#"{"message":"another node is being replaced"}"#, Some("Conflict"));
        check(409, "", None);
        check(503, r#"{"message":"this node is not part of a cluster"}"#, None);
    }
}
