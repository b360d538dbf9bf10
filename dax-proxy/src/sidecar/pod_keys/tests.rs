//! A sidecar renews its session, in paused time.

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response, StatusCode};
use parking_lot::Mutex;
use stator_dax_cache::ItemCache;
use stator_dax_cache::store::MokaStore;
use stator_dax_upstream::{Exchange, Tables};
use stator_kit::clock::SystemWallClock;
use stator_kit::http::ClientError;
use tokio::time::Instant;

use super::*;
use crate::sidecar::{FEED_PATH, FeedReader};

/// Most of the hour that a session lasts.
const MOST_OF_A_SESSION: Duration = Duration::from_secs(45 * 60);
const SOON: Duration = Duration::from_secs(10);

/// Names each session after its token. Refuses the token `expired`, and every poll of the feed.
#[derive(Default)]
struct Cluster {
    attempts: Mutex<usize>,
}

impl Exchange for Cluster {
    fn exchange(
        &self,
        request: Request<Bytes>,
        _: Instant,
    ) -> BoxFuture<'_, Result<Response<Bytes>, ClientError>> {
        let mut response = Response::new(Bytes::new());
        *response.status_mut() = StatusCode::FORBIDDEN;
        if request.uri().path() != FEED_PATH {
            *self.attempts.lock() += 1;
            let mut form = form_urlencoded::parse(request.body());
            let (_, token) = form.find(|pair| pair.0 == "WebIdentityToken").unwrap();
            if token != "expired" {
                let xml =
                    ["AccessKeyId", "SecretAccessKey", "SessionToken", "Arn", "AssumedRoleId"]
                        .map(|name| format!("<{name}>{token}</{name}>"))
                        .concat();
                response =
                    Response::new((xml + "<Expiration>2100-01-01T00:00:00Z</Expiration>").into());
            }
        }
        Box::pin(async move { Ok(response) })
    }
}

struct Pod {
    cluster: Arc<Cluster>,
    upstream: Arc<Upstream>,
    token: tempfile::NamedTempFile,
    tasks: TaskOwner,
}

impl Pod {
    async fn start() -> Self {
        let cluster = Arc::new(Cluster::default());
        let upstream =
            Arc::new(Upstream::over(Arc::clone(&cluster) as _, Arc::new(SystemWallClock)));
        let (token, tasks) = (tempfile::NamedTempFile::new().unwrap(), TaskOwner::new("test"));
        let role = Role { arn: "role".to_owned(), token_file: token.path().to_owned() };
        let keys = PodKeys::new(Arc::clone(&upstream), Some(role), "here");
        tasks.spawn_background("renew", keys.renew(tasks.clone()));
        let pod = Self { cluster, upstream, token, tasks };
        assert_eq!(pod.session_after("first", SOON).await, "first");
        pod
    }

    /// Replaces the token file as a kubelet does, waits, and returns the session that signs.
    async fn session_after(&self, token: &str, wait: Duration) -> String {
        std::fs::remove_file(&self.token).unwrap();
        std::fs::write(&self.token, format!("{token}\n")).unwrap();
        sleep(wait).await;
        self.upstream.key.current().unwrap().access_key.id.clone()
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_is_renewed_in_time_with_the_rotated_token() {
    let pod = Pod::start().await;
    assert_eq!(pod.session_after("second", MOST_OF_A_SESSION).await, "second");
    assert_eq!(*pod.cluster.attempts.lock(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_failed_renewal_keeps_the_session_and_retries_with_backoff() {
    let pod = Pod::start().await;
    assert_eq!(pod.session_after("expired", MOST_OF_A_SESSION).await, "first");
    assert!((3..150).contains(&*pod.cluster.attempts.lock()));
    assert_eq!(pod.session_after("second", SOON).await, "second");
}

#[tokio::test(start_paused = true)]
async fn a_session_that_the_feed_refuses_is_replaced_early() {
    let pod = Pod::start().await;
    assert_eq!(pod.session_after("second", SOON).await, "first");
    let items = ItemCache::observed(Box::new(MokaStore::new(1_024, None)), None, None);
    let tables = Tables::with_peers(None, Arc::clone(&pod.upstream), pod.tasks.clone());
    let reader = FeedReader::new(Arc::clone(&pod.upstream), items, tables, Arc::default());
    pod.tasks.spawn_background("feed", async move { reader.run().await });
    assert_eq!(pod.session_after("second", SOON).await, "second");
    assert!(*pod.cluster.attempts.lock() <= 3);
}
