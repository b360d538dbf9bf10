//! The way to other nodes: RPC under mutual TLS, or none for a node that is alone.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use stator_kit::task::TaskOwner;
use stator_kit::tls::{
    MutualTls, ReloadingClientConfig, ReloadingServerConfig, TlsError, TlsFiles,
};
use stator_replication::rpc::{AddressBook, NodeId, RpcClient, Service, Transport, TransportError};
use stator_volume::identity::contact_at;
use tokio::time::Instant;

use super::{NodeOptions, Security};
use crate::error::StartError;

/// How often the node looks for renewed certificates.
const CERTIFICATES_EVERY: Duration = Duration::from_secs(5);
/// gRPC runs over HTTP/2.
const ALPN: &[&str] = &["h2"];

/// The transport, and the TLS settings of the RPC port that belong to it.
pub(super) struct Ways {
    pub(super) transport: Arc<dyn Transport>,
    pub(super) server_tls: Option<ReloadingServerConfig>,
    /// Why there is no way to other nodes, if there is none. Only a node that is alone can do without.
    pub(super) cut_off: Option<String>,
}

impl Ways {
    fn none(reason: String) -> Self {
        Self { transport: Arc::new(Alone), server_tls: None, cut_off: Some(reason) }
    }
}

/// The way to each node in `addresses`, where this adds the peers. Every connect looks a name up again.
pub(super) fn ways(
    options: &NodeOptions,
    addresses: &AddressBook,
    tasks: &TaskOwner,
) -> Result<Ways, StartError> {
    if options.rpc_listen.is_none() {
        let reason =
            "it has no RPC port; run `serve` without --no-rpc, and with the other nodes in --peers";
        return Ok(Ways::none(reason.to_owned()));
    }
    let (client_tls, server_tls) = match &options.security {
        Security::Insecure => (None, None),
        Security::Tls(dir) => match load(dir, tasks) {
            Ok((client, server)) => (Some(client), Some(server)),
            Err(problem) if options.is_alone() => {
                tracing::warn!(%problem, "the certificates cannot be used, so no other node can join this one; it still serves requests");
                return Ok(Ways::none(format!("certificates: {problem}")));
            }
            Err(problem) => return Err(StartError::Tls(Box::new(problem))),
        },
    };
    for (at, peer) in options.peers.iter().enumerate() {
        addresses.set(contact_at(at), peer.address.clone());
    }
    let transport = Arc::new(RpcClient::new(addresses.clone(), client_tls, tasks.clone()));
    Ok(Ways { transport, server_tls, cut_off: None })
}

fn load(
    dir: &Path,
    tasks: &TaskOwner,
) -> Result<(ReloadingClientConfig, ReloadingServerConfig), TlsError> {
    let client =
        ReloadingClientConfig::load(TlsFiles::in_directory(dir), MutualTls::Required, ALPN)?;
    let server =
        ReloadingServerConfig::load(TlsFiles::in_directory(dir), MutualTls::Required, ALPN)?;
    client.follow(CERTIFICATES_EVERY, tasks);
    server.follow(CERTIFICATES_EVERY, tasks);
    Ok((client, server))
}

/// The transport of a node that reaches no other.
struct Alone;

impl Transport for Alone {
    fn call(
        &self,
        to: NodeId,
        _service: Service,
        _payload: Bytes,
        _deadline: Instant,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let reason = "this node cannot reach other nodes".to_owned();
        Box::pin(async move { Err(TransportError::NotSent { to, reason }) })
    }
}
