//! What answers at the ports of a node. Except for the API of `dev`, they answer from the start, also while the node
//! is not part of a cluster.

use std::sync::Arc;
use std::time::Duration;

use prometheus_client::registry::Registry;
use stator_access::{Authenticator, Service};
use stator_api::admin::{Admin, Caches};
use stator_api::{Api, ApiMetrics, Guard, Port, RegionalDatabases};
use stator_front::Front;
use stator_global::RegionTransport;
use stator_kit::descriptors::Share;
use stator_kit::http::{HttpServer, ServerMetrics, ServerOptions};
use stator_kit::ops::Readiness;
use stator_kit::sigv4::VerifierOptions;
use stator_kit::tls::ReloadingServerConfig;
use stator_replication::rpc::RpcHandler;
use stator_volume::checked_clock::CheckedClock;
use stator_volume::identity::Bootstrap;
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

use super::access::Access;
use super::listeners::Listeners;
use super::memory::Budgets;
use super::regions::OtherRegions;
use super::replication_port::ReplicationPort;
use super::{Node, NodeOptions, Regions, Seams};

/// How long the first connections to `dev` wait for it to become ready. After that, its answers say why it is not.
const DEV_START_MAX: Duration = Duration::from_secs(20);
const READY_CHECK_PAUSE: Duration = Duration::from_millis(10);

/// What the ports need to answer.
pub(super) struct Ports<'n> {
    pub(super) node: &'n Node,
    pub(super) options: &'n NodeOptions,
    pub(super) seams: &'n Seams,
    pub(super) clock: &'n Arc<CheckedClock>,
    pub(super) bootstrap: &'n Arc<Bootstrap>,
    pub(super) access: Access,
    /// Whether each Region that a caller signs for has tables of its own.
    pub(super) regions_are_apart: bool,
    /// For node-to-node RPC; `None` for plain text.
    pub(super) server_tls: Option<ReloadingServerConfig>,
    pub(super) budgets: Budgets,
}

impl Ports<'_> {
    /// Answers at every port that is bound. Returns the transport to other Regions.
    pub(super) fn serve(
        self,
        listeners: Listeners,
        registry: Arc<Registry>,
        api_metrics: ApiMetrics,
        http_metrics: &ServerMetrics,
    ) -> Arc<dyn RegionTransport> {
        let Listeners { api, rpc, admin, replication, ops } = listeners;
        let others = api.as_ref().and_then(|_| self.other_regions());
        let port = ReplicationPort::new(
            &self.node.database,
            Arc::<CheckedClock>::clone(self.clock),
            &self.node.tasks.node,
        );
        if let Some(listener) = replication {
            port.serve(listener);
        }
        if let Some(listener) = rpc {
            self.serve_rpc(listener);
        }
        if let Some(listener) = admin {
            self.serve_admin(listener, api_metrics.clone());
        }
        if let Some(listener) = ops {
            self.serve_ops(listener, registry);
        }
        if let Some(listener) = api {
            self.serve_api(
                listener,
                others.clone().map(|others| others as _),
                api_metrics,
                http_metrics.clone(),
            );
        }
        match others {
            Some(others) => others.transport_of(&self.options.region),
            None => port,
        }
    }

    fn serve_rpc(&self, listener: TcpListener) {
        let handler = Arc::clone(&self.node.rpc) as Arc<dyn RpcHandler>;
        let (tls, memory) = (self.server_tls.clone(), self.budgets.rpc.clone());
        stator_replication::rpc::serve(listener, tls, handler, memory, &self.node.tasks.node);
    }

    fn serve_admin(&self, listener: TcpListener, metrics: ApiMetrics) {
        let api = Arc::new(self.api(None, metrics).at(Port::Admin(self.admin(None).router())));
        let answer = move |request| Arc::clone(&api).answer(request);
        let tasks = &self.node.tasks.node;
        stator_kit::http::serve(listener, self.server_options("admin"), answer, tasks);
    }

    fn admin(&self, others: Option<Arc<dyn RegionalDatabases>>) -> Arc<Admin> {
        Admin::new(
            Arc::clone(&self.node.database),
            Arc::clone(self.bootstrap),
            self.guard(),
            others,
            Caches::new(self.options.cache_metrics.clone(), &self.node.tasks.node),
        )
    }

    fn serve_ops(&self, listener: TcpListener, registry: Arc<Registry>) {
        let (readiness, filter) = (self.node.readiness.clone(), self.seams.log_filter.clone());
        let tasks = &self.node.tasks.ops;
        stator_kit::ops::serve(listener, registry, readiness, filter, tasks);
    }

    fn serve_api(
        &self,
        listener: TcpListener,
        others: Option<Arc<dyn RegionalDatabases>>,
        metrics: ApiMetrics,
        http_metrics: ServerMetrics,
    ) {
        // `dev` has no admin port. Its API's port stands in for it if only this machine can reach it.
        let is_local = self.node.addresses.api.is_some_and(|address| address.ip().is_loopback());
        let port = match self.options.regions {
            Regions::Every => Port::Dev(is_local.then(|| self.admin(others.clone()).router())),
            Regions::Own | Regions::Beside(_) => {
                Port::Api(Some(self.admin(others.clone()).router_of_versions()))
            }
        };
        let api = Arc::new(self.api(others, metrics).at(port));
        let http = ServerOptions {
            metrics: http_metrics,
            connections_max: self.options.connections_max as usize,
            share: Share::NodeApi,
            // The clients of a node without peers have no other to go on with.
            lame_duck: self.options.rpc_listen.map_or(Duration::ZERO, |_| ServerOptions::LAME_DUCK),
            ..self.server_options("api")
        };
        let answer = move |request| Arc::clone(&api).answer(request);
        let server = HttpServer::new(http, answer);
        // Testcontainers and scripts wait only for the port. So the connections to `dev` stay in the backlog until calls work.
        let awaited = (self.options.regions == Regions::Every).then(|| self.node.readiness.clone());
        let tasks = self.node.tasks.clients.clone();
        self.node.tasks.clients.spawn("http server", async move {
            if let Some(readiness) = awaited {
                tasks.token().run_until_cancelled(until_ready(readiness)).await;
            }
            server.run(listener, &tasks).await;
        });
    }

    fn api(&self, others: Option<Arc<dyn RegionalDatabases>>, metrics: ApiMetrics) -> Api {
        Api::new(self.guard(), Front::new(Arc::clone(&self.seams.random)), others, metrics)
            .within(self.budgets.clients.clone())
    }

    fn server_options(&self, name: &'static str) -> ServerOptions {
        ServerOptions {
            tls: self.access.tls.clone(),
            also_plain_text: true,
            share: Share::NodeInternal,
            memory: self.budgets.clients.clone(),
            ..ServerOptions::new(name)
        }
    }

    fn guard(&self) -> Arc<Guard> {
        let NodeOptions { region, account_id, access, regions, .. } = self.options;
        let scope = VerifierOptions::new(region, Service::DynamoDb.as_str());
        Arc::new(Guard {
            database: Arc::clone(&self.node.database),
            authenticator: Authenticator::new(self.access.credentials.clone(), scope),
            audit: self.access.audit.clone(),
            clock: Arc::<CheckedClock>::clone(self.clock),
            region: region.clone(),
            account_id: account_id.clone(),
            tasks: self.node.tasks.node.clone(),
            requires_tls: access.require_tls,
            is_dev: *regions != Regions::Own,
        })
    }

    /// Returns the databases of other Regions, if the node has any. One that verifies signatures accepts its own Region only.
    fn other_regions(&self) -> Option<Arc<OtherRegions>> {
        if !self.regions_are_apart || self.access.credentials.is_some() {
            return None;
        }
        let own = Arc::clone(&self.node.database);
        let tasks = self.node.tasks.node.clone();
        Some(OtherRegions::new(self.options.clone(), self.seams.clone(), own, tasks))
    }
}

/// Waits until the node is ready, for at most [`DEV_START_MAX`].
async fn until_ready(readiness: Readiness) {
    let deadline = Instant::now() + DEV_START_MAX;
    while !readiness.is_ready() && Instant::now() < deadline {
        sleep(READY_CHECK_PAUSE).await;
    }
}
