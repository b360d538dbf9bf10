//! Becoming a node of a cache cluster, in two steps: the operations need the cluster, and peers need the operations.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use stator_dax_cluster::election::Electorate;
use stator_dax_cluster::{Cluster, ClusterParts, HttpTransport, Member, Settings, TableLease};
use stator_kit::tls::{
    ALPN_HTTP1, MutualTls, ReloadingClientConfig, ReloadingServerConfig, TlsFiles,
};
use tokio::net::TcpListener;

use super::caches::Caches;
use super::ports::{Addresses, Ports};
use super::{Base, ClusterOptions, FILES_INTERVAL, Options, PrimaryOptions, StartError, TableTtls};
use crate::metrics::ClusterCollector;
use crate::node::{LocalCaches, PeerRequests};

/// This node as clients reach it.
pub(super) fn member(options: &ClusterOptions, node_id: i64, addresses: Addresses) -> Member {
    Member {
        name: options.name.clone(),
        node_id,
        address: SocketAddr::new(options.advertise, addresses.clients.port()),
        tls_port: addresses.tls.map(|address| address.port()),
        leader: false,
    }
}

/// Returns the settings that the nodes compare, spelt as flags.
fn settings(primary: &PrimaryOptions, options: &Options) -> Settings {
    let election = match primary {
        PrimaryOptions::Kubernetes(name) => format!("--lease {name}"),
        PrimaryOptions::Table { table, name } => {
            format!("--lease-table {table} with --lease {name}")
        }
        PrimaryOptions::Lease(_) => "a lease".to_owned(),
        PrimaryOptions::Fixed(name) => format!("no lease and the fixed primary '{name}'"),
    };
    let millis = |ttl: &Option<Duration>| ttl.unwrap_or_default().as_millis().to_string();
    let by_table = |ttls: &TableTtls| {
        let pairs = ttls.iter().map(|(table, ttl)| format!("{table}={}", millis(ttl)));
        format!("'{}'", Vec::from_iter(pairs).join(","))
    };
    let cache = &options.cache;
    let flags = [
        ("--item-ttl-millis", millis(&cache.item_ttl)),
        ("--query-ttl-millis", millis(&cache.query_ttl)),
        ("--table-item-ttl-millis", by_table(&cache.item_ttls)),
        ("--table-query-ttl-millis", by_table(&cache.query_ttls)),
        ("--fresh-queries", cache.fresh_queries.to_string()),
        ("--coherent", options.coherence.is_some().to_string()),
        ("--fill-consistency", if cache.strong_fills { "strong" } else { "eventual" }.to_owned()),
        ("--list-table", format!("'{}'", options.list_table.as_deref().unwrap_or_default())),
    ];
    Settings { election, flags: flags.map(|(flag, value)| (flag.to_owned(), value)).into() }
}

/// Registers how long the certificates for clients and peers stay valid.
pub(super) fn register_validity(ports: &Ports, node: Option<&ClusterNode>, base: &mut Base) {
    let api = ports.tls.as_ref().map(|port| &port.config);
    let peer = node.and_then(|node| node.tls.as_ref());
    stator_kit::tls::register_validity(&mut base.registry, &[("api", api), ("peer", peer)]);
}

/// A node that does not take part yet.
pub(super) struct ClusterNode {
    pub(super) cluster: Arc<Cluster>,
    listener: TcpListener,
    tls: Option<ReloadingServerConfig>,
    primary: PrimaryOptions,
}

impl ClusterNode {
    /// Loads the certificates of the node. Only finding the lease can fail after this.
    pub(super) fn prepare(
        options: ClusterOptions,
        me: Member,
        all: &Options,
        listener: TcpListener,
        caches: &Caches,
        base: &Base,
    ) -> Result<Self, StartError> {
        let (tls, client_tls) = match &options.tls_dir {
            None => (None, None),
            Some(directory) => {
                let files = TlsFiles::in_directory(directory);
                let server =
                    ReloadingServerConfig::load(files.clone(), MutualTls::Required, &[ALPN_HTTP1])?;
                let client =
                    ReloadingClientConfig::load(files, MutualTls::Required, &[ALPN_HTTP1])?;
                server.follow(FILES_INTERVAL, &base.tasks);
                client.follow(FILES_INTERVAL, &base.tasks);
                (Some(server), Some(client))
            }
        };
        let cluster = Cluster::new(ClusterParts {
            me,
            settings: settings(&options.primary, all),
            peers: options.peers,
            sessions: caches.publisher.sessions(),
            caches: Arc::new(LocalCaches::new(
                Arc::clone(&caches.items),
                caches.queries.clone(),
                caches.page_rules,
                Arc::clone(&caches.tables),
                Arc::clone(&caches.feed),
                caches.coherence.clone(),
            )),
            transport: Arc::new(HttpTransport::new(client_tls, &base.tasks)),
            random: Arc::clone(&base.random),
            tasks: base.tasks.clone(),
        });
        caches.publisher.set_cluster(&cluster);
        Ok(Self { cluster, listener, tls, primary: options.primary })
    }

    /// Serves peers and takes part in the election.
    pub(super) async fn start(
        self,
        requests: PeerRequests,
        base: &mut Base,
    ) -> Result<(), StartError> {
        let Self { cluster, listener, tls, primary } = self;
        base.registry.register_collector(Box::new(ClusterCollector(Arc::downgrade(&cluster))));
        let electorate = match primary {
            PrimaryOptions::Fixed(name) => Electorate::Fixed(name),
            PrimaryOptions::Table { table, name } => {
                let (upstream, random) =
                    (Arc::clone(&requests.proxy.upstream), Arc::clone(&base.random));
                let denied = base.metrics.lease_table_denied.clone();
                Electorate::Lease(Box::new(TableLease::new(upstream, table, name, random, denied)))
            }
            PrimaryOptions::Lease(store) => Electorate::Lease(store),
            #[cfg(feature = "kubernetes")]
            PrimaryOptions::Kubernetes(name) => {
                let clock = Arc::clone(&base.clock);
                let lease =
                    stator_dax_cluster::kubernetes::KubernetesLease::in_cluster(&name, clock)
                        .await?;
                Electorate::Lease(Box::new(lease))
            }
            #[cfg(not(feature = "kubernetes"))]
            PrimaryOptions::Kubernetes(_) => {
                let problem = "this program was built without the feature `kubernetes`";
                return Err(stator_dax_cluster::election::LeaseError(problem.to_owned()).into());
            }
        };
        let (requests, memory) = (Arc::new(requests), base.memory.clone());
        stator_dax_cluster::serve(
            listener,
            tls,
            Arc::clone(&cluster),
            requests,
            memory,
            &base.tasks,
        );
        cluster.start(electorate);
        Ok(())
    }
}
