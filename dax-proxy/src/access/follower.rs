//! Long-polls the upstream for its snapshot.

use std::sync::Arc;
use std::time::Duration;

use http::{StatusCode, Uri};
use stator_access::{Poll, SNAPSHOT_PATH, Snapshot};
use stator_dax_upstream::{FeedError, Tables, Upstream};
use stator_iam::is_issued_key_id;
use stator_kit::rng::SharedRandom;
use stator_kit::sigv4::AccessKey;
use stator_kit::task::TaskOwner;
use tokio::time::{Instant, sleep_until};
use tracing::{info, warn};

use super::{Policies, State, View};

/// A revocation holds within five seconds even if one poll is lost.
const POLL_TIMEOUT: Duration = Duration::from_secs(4);
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// How soon the cache notices that an upstream was upgraded.
const ABSENT_INTERVAL: Duration = Duration::from_secs(3);
const AMAZON_DOMAINS: [&str; 3] = [".amazonaws.com", ".amazonaws.com.cn", ".api.aws"];

pub(crate) struct SnapshotFollower {
    pub(crate) policies: Arc<Policies>,
    pub(crate) upstream: Arc<Upstream>,
    pub(crate) tables: Arc<Tables>,
    pub(crate) region: String,
    pub(crate) random: SharedRandom,
    pub(crate) tasks: TaskOwner,
}

/// Whether the endpoint is DynamoDB itself. A load balancer of AWS may have a Stator behind it.
pub(crate) fn is_amazon(endpoint: &Uri) -> bool {
    let host = endpoint.host().unwrap_or_default();
    AMAZON_DOMAINS.iter().any(|domain| host.ends_with(domain))
        && host.split('.').any(|label| matches!(label, "dynamodb" | "dynamodb-fips" | "ddb"))
}

pub(crate) fn may_have_snapshot(endpoint: &Uri, key: &AccessKey) -> bool {
    !is_amazon(endpoint) && !is_issued_key_id(&key.id)
}

/// Whether a refused poll shows an upstream without snapshots. `has_policies` is `None` before the first snapshot.
///
/// An upstream can go back to a release without the route only while it has no policies. After that, a 404 comes from a proxy.
pub(crate) fn means_absent(status: StatusCode, has_policies: Option<bool>) -> bool {
    match has_policies {
        Some(has_policies) => status == StatusCode::NOT_FOUND && !has_policies,
        None => !matches!(status.as_u16(), 426 | 429 | 502..=504),
    }
}

fn advice(error: &FeedError) -> Option<&'static str> {
    match error {
        FeedError::Refused(StatusCode::UPGRADE_REQUIRED) => {
            Some("the upstream requires TLS: give --upstream an https:// URL")
        }
        FeedError::Refused(StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN) => {
            Some("the upstream refuses the cache's own key: check the upstream's credentials file")
        }
        _ => None,
    }
}

/// The snapshot's JSON. It is empty while the digest `known` is current.
async fn fetch(
    upstream: &Upstream,
    random: &SharedRandom,
    known: Option<String>,
    sent: Instant,
    upstream_has_secret: &mut bool,
) -> Result<Vec<u8>, FeedError> {
    let poll = Poll { nonce: random.next_u128().to_be_bytes(), known };
    let body = serde_json::to_vec(&poll).map_err(|_| FeedError::NoAnswer)?;
    let sealed = upstream.poll(SNAPSHOT_PATH, body.into(), sent + POLL_TIMEOUT).await?.into_body();
    let key = upstream.key.current().ok_or(FeedError::NoAnswer)?;
    let json = poll.open(Some(&key.access_key.secret), &sealed);
    *upstream_has_secret |= json.is_some();
    // `storage-node dev` knows no secret. Anybody can forge its answers, so they never replace an authenticated one.
    let json = json.or_else(|| poll.open(None, &sealed).filter(|_| !*upstream_has_secret));
    json.ok_or(FeedError::Refused(StatusCode::OK))
}

/// For a sidecar whose upstream is the upstream itself, which has no feed. Polls only while the feed is refused.
pub(crate) async fn wait_until_upstream_encrypts(upstream: &Upstream, random: &SharedRandom) {
    let (mut known, mut upstream_has_secret) = (None, false);
    loop {
        upstream.refuses_feed.notified().await;
        let json = fetch(upstream, random, known.clone(), Instant::now(), &mut upstream_has_secret);
        let json = json.await.unwrap_or_default();
        match serde_json::from_slice::<Snapshot>(&json) {
            Ok(snapshot) if snapshot.is_encrypted => return,
            Ok(_) => known = Some(Snapshot::digest(&json)),
            Err(_) => {}
        }
    }
}

impl SnapshotFollower {
    pub(crate) async fn run(self) {
        let mut upstream_has_secret = false;
        loop {
            let sent = Instant::now();
            let interval = match self.poll(sent, &mut upstream_has_secret).await {
                Ok(view) => {
                    self.policies.set_failing(false);
                    self.enforce(view, sent);
                    POLL_INTERVAL_MIN
                }
                Err(FeedError::Refused(status))
                    if means_absent(
                        status,
                        self.policies.view().map(|view| view.has_policies()),
                    ) =>
                {
                    if !self.policies.are_absent() {
                        info!(%status, "the upstream shares no policies: callers have the rights of the cache's key");
                    }
                    self.policies.set(State::Absent);
                    self.policies.set_failing(false);
                    self.upstream.key.set_names_callers(false);
                    ABSENT_INTERVAL
                }
                Err(error) => {
                    if !self.policies.set_failing(true) {
                        let advice = advice(&error);
                        warn!(
                            ?error,
                            advice, "cannot get identities and policies from the upstream"
                        );
                    }
                    RETRY_INTERVAL
                }
            };
            sleep_until(sent + interval).await;
        }
    }

    async fn poll(
        &self,
        sent: Instant,
        upstream_has_secret: &mut bool,
    ) -> Result<Arc<View>, FeedError> {
        let known = self.policies.view();
        let digest = known.as_ref().map(|view| view.digest.clone());
        let json = fetch(&self.upstream, &self.random, digest, sent, upstream_has_secret).await?;
        if json.is_empty() {
            return known.ok_or(FeedError::NoAnswer);
        }
        let (region, received) = (self.region.clone(), Instant::now());
        let parsed = self
            .tasks
            .spawn_blocking("parse snapshot", move || View::parse(&json, &region, received));
        parsed.await.ok().flatten().map(Arc::new).ok_or(FeedError::NoAnswer)
    }

    fn enforce(&self, view: Arc<View>, confirmed: Instant) {
        let before = self.policies.view();
        self.upstream.key.set_names_callers(true);
        if view.is_encrypted {
            self.upstream.encrypts.notify_one();
        }
        self.policies.set(State::Enforced { view: Arc::clone(&view), confirmed });
        if before.is_none() {
            info!("the cache enforces the upstream's policies");
        }
        for name in view.outdated_tables(before.as_deref()) {
            self.tables.forget(name);
            self.tables.forget(&format!("{}{name}", view.arn_prefix));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_refused_poll_discards_policies() {
        let is_absent = |status, has_policies| {
            means_absent(StatusCode::from_u16(status).unwrap(), has_policies)
        };
        assert!(is_absent(404, None) && is_absent(404, Some(false)));
        assert!(!is_absent(426, None) && !is_absent(503, None));
        assert!((200..600).all(|status| !is_absent(status, Some(true))));
    }

    #[test]
    fn dynamodb_is_never_polled() {
        for (host, is_polled) in [
            ("dynamodb.eu-west-1.amazonaws.com", false),
            ("123456789012.ddb.eu-west-1.api.aws", false),
            ("stator-1.elb.eu-west-1.amazonaws.com", true),
            ("dynamodb.default.svc", true),
        ] {
            assert_eq!(
                may_have_snapshot(&Uri::from_static(host), &AccessKey::new("a", "b")),
                is_polled,
                "{host}"
            );
        }
    }
}
