//! `GET /v1/metrics`: what the ops ports of all nodes and caches show. A browser cannot reach those ports itself.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Json;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::future::join_all;
use stator_admin_api::{MetricsResponse, ProcessMetrics};
use stator_kit::http::{ClientOptions, HttpClient};
use stator_kit::task::TaskOwner;
use tokio::time::{Instant, timeout_at};

use super::{Permitted, ask_another};

/// For the name and the answers together.
const CACHE_TIMEOUT: Duration = Duration::from_secs(2);
/// More addresses of one name are not asked. A cache cluster has at most 11 nodes.
const ADDRESSES_MAX: usize = 16;

/// The caches in front of this cluster.
pub struct Caches {
    /// Their ops ports, `host:port`. A host may have many addresses.
    names: Vec<String>,
    client: HttpClient,
}

impl Caches {
    /// Creates the client for the ops ports in `names`, each `host:port`.
    pub fn new(names: Vec<String>, tasks: &TaskOwner) -> Self {
        let options = ClientOptions { idle_connections_max: 2, ..ClientOptions::default() };
        Self { names, client: HttpClient::new(options, tasks) }
    }

    /// Scrapes all caches concurrently, under one deadline.
    async fn metrics(&self) -> Vec<ProcessMetrics> {
        let deadline = Instant::now() + CACHE_TIMEOUT;
        let asked = self.names.iter().map(|name| self.metrics_behind(name, deadline));
        join_all(asked).await.concat()
    }

    /// Resolves `name` and scrapes its addresses. A name that does not resolve yields one entry with the problem.
    async fn metrics_behind(&self, name: &str, deadline: Instant) -> Vec<ProcessMetrics> {
        let Ok(Ok(addresses)) = timeout_at(deadline, tokio::net::lookup_host(name)).await else {
            let problem = "no cache runs under this name".to_owned();
            return vec![ProcessMetrics::new(name.to_owned(), Err(problem))];
        };
        let asked = of_one_family(addresses.collect()).map(|address| async move {
            ProcessMetrics::new(address.to_string(), self.metrics_at(address, deadline).await)
        });
        join_all(asked).await
    }

    /// Returns the text of `/metrics` at `address`, or why the scrape failed.
    async fn metrics_at(&self, address: SocketAddr, deadline: Instant) -> Result<String, String> {
        let request = http::Request::get(format!("http://{address}/metrics")).body(Bytes::new());
        let request = request.map_err(|error| error.to_string())?;
        match self.client.send(request, deadline).await {
            Ok(answer) if answer.status().is_success() => {
                Ok(String::from_utf8_lossy(answer.body()).into_owned())
            }
            Ok(answer) => Err(format!("the answer is {}: is this an ops port?", answer.status())),
            Err(_) => Err("the cache does not answer".to_owned()),
        }
    }
}

/// Keeps the IPv4 addresses if there are any, and otherwise those of IPv6. A process that has both must count once.
fn of_one_family(addresses: BTreeSet<SocketAddr>) -> impl Iterator<Item = SocketAddr> {
    let has_ipv4 = addresses.iter().any(SocketAddr::is_ipv4);
    addresses.into_iter().filter(move |address| address.is_ipv4() == has_ipv4).take(ADDRESSES_MAX)
}

/// Answers with the metrics of the nodes and of the caches.
pub(super) async fn metrics(admin: Permitted) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    let (nodes, caches) = tokio::join!(database.status.metrics_of_nodes(), admin.caches.metrics());
    Json(MetricsResponse { nodes, caches }).into_response()
}
