//! Serves the ports for clients: one in the clear and one under TLS, each for HTTP and for the native protocol.

use std::sync::Arc;

use stator_kit::http::{HttpServer, OverLimit, Peer, ServerMetrics, ServerOptions};
use stator_kit::task::TaskOwner;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::caches::Caches;
use super::ports::TlsPort;
use super::{Base, FILES_INTERVAL, NativeState};
use crate::clients::{
    ClientPort, Clients, HttpHits, HttpService, NativeService, Protocol, SidecarService,
    accept_tls, protocol_of,
};
use crate::metrics::Metrics;

/// What the ports for clients share.
pub(super) struct ClientPorts {
    http: Arc<HttpService>,
    native: Arc<NativeService>,
    metrics: Arc<Metrics>,
    server_metrics: ServerMetrics,
    connections_max: usize,
    tasks: TaskOwner,
}

impl ClientPorts {
    pub(super) fn new(
        clients: Clients,
        native: NativeState,
        caches: &Caches,
        connections_max: usize,
        base: &mut Base,
    ) -> Self {
        let clients = Arc::new(clients);
        let sidecars = SidecarService::new(caches.feed_for_sidecars());
        Self {
            http: Arc::new(HttpService { clients: Arc::clone(&clients), sidecars }),
            native: Arc::new(NativeService {
                projections: Default::default(),
                layouts: Default::default(),
                clients,
                lists: native.lists,
                node_id: native.node_id,
            }),
            metrics: Arc::clone(&base.metrics),
            server_metrics: ServerMetrics::register(
                base.registry.sub_registry_with_prefix("client"),
            ),
            connections_max,
            tasks: base.tasks.clone(),
        }
    }

    pub(super) fn serve(self, listener: TcpListener, tls: Option<TlsPort>) {
        if let Some(tls) = tls {
            self.serve_tls(tls);
        }
        self.serve_plain(listener);
    }

    fn serve_plain(&self, listener: TcpListener) {
        let http = Arc::clone(&self.http);
        let handler = move |request| {
            let http = Arc::clone(&http);
            async move { http.handle(request).await }
        };
        let server = HttpServer::new(self.server_options("clients"), handler);
        let (native, http, clients) =
            (self.native_connections(), server.clone(), Arc::clone(&self.http.clients));
        let by_protocol = move |stream: TcpStream| {
            let (native, http, hits) =
                (native.clone(), http.clone(), HttpHits::new(Arc::clone(&clients)));
            async move {
                let port = ClientPort { address: stream.local_addr().ok()?, tls: false };
                let peer = Peer::of(&stream, false);
                match protocol_of(&stream).await? {
                    Protocol::Http => peer.scope(http.serve_with_shortcut(stream, hits)).await,
                    Protocol::Native => peer.scope(native.serve(stream, port)).await,
                }
                None
            }
        };
        let tasks = self.tasks.clone();
        self.tasks.spawn("clients", async move {
            server.run_with_door(listener, &tasks, by_protocol).await;
        });
    }

    fn serve_tls(&self, port: TlsPort) {
        let TlsPort { listener, config } = port;
        config.follow(FILES_INTERVAL, &self.tasks);
        let http = Arc::clone(&self.http);
        let handler = move |request| {
            let http = Arc::clone(&http);
            async move { http.handle(request).await }
        };
        let server = HttpServer::new(self.server_options("clients under TLS"), handler);
        let (native, http, clients) =
            (self.native_connections(), server.clone(), Arc::clone(&self.http.clients));
        let by_protocol = move |stream: TcpStream| {
            let (native, http, acceptor) = (native.clone(), http.clone(), config.acceptor());
            let hits = HttpHits::new(Arc::clone(&clients));
            async move {
                let port = ClientPort { address: stream.local_addr().ok()?, tls: true };
                let peer = Peer::of(&stream, true);
                match accept_tls(stream, acceptor).await? {
                    (stream, Protocol::Http) => {
                        peer.scope(http.serve_with_shortcut(stream, hits)).await
                    }
                    (stream, Protocol::Native) => peer.scope(native.serve(stream, port)).await,
                }
                None
            }
        };
        let tasks = self.tasks.clone();
        self.tasks.spawn("clients under TLS", async move {
            server.run_with_door(listener, &tasks, by_protocol).await;
        });
    }

    fn server_options(&self, name: &'static str) -> ServerOptions {
        ServerOptions {
            connections_max: self.connections_max,
            metrics: self.server_metrics.clone(),
            memory: self.http.clients.memory.clone(),
            // A client of a cluster has other nodes to go to. While it waits here, it does not know that it should.
            over_limit: OverLimit::IsClosed,
            ..ServerOptions::new(name)
        }
    }

    fn native_connections(&self) -> NativeConnections {
        NativeConnections {
            native: Arc::clone(&self.native),
            metrics: Arc::clone(&self.metrics),
            server_metrics: self.server_metrics.clone(),
            stop: self.tasks.token(),
        }
    }
}

/// Serves connections that speak the native protocol.
#[derive(Clone)]
struct NativeConnections {
    native: Arc<NativeService>,
    metrics: Arc<Metrics>,
    server_metrics: ServerMetrics,
    stop: CancellationToken,
}

impl NativeConnections {
    async fn serve(&self, stream: impl AsyncRead + AsyncWrite + Unpin, port: ClientPort) {
        self.metrics.native_connections.inc();
        let _counted = self.server_metrics.count_connection();
        Box::pin(self.native.serve(stream, port, &self.stop)).await;
    }
}
