//! Binds the ports of a node, before anything else begins.

use std::net::SocketAddr;

use tokio::net::TcpListener;

use super::NodeOptions;
use crate::error::StartError;

/// The addresses at which a node listens. In place of port 0, they have the port that the system chose.
#[derive(Debug, Clone, Copy)]
pub struct Addresses {
    /// The port of the DynamoDB API, if the node has one.
    pub api: Option<SocketAddr>,
    /// The port of node-to-node RPC, if the node has one.
    pub rpc: Option<SocketAddr>,
    /// The port of the admin API, if it has one of its own.
    pub admin: Option<SocketAddr>,
    /// The port of liveness, readiness and metrics, if the node has one.
    pub ops: Option<SocketAddr>,
}

/// The bound ports of a node. A port that the node does not open is `None`.
pub(super) struct Listeners {
    pub(super) api: Option<TcpListener>,
    pub(super) rpc: Option<TcpListener>,
    pub(super) admin: Option<TcpListener>,
    pub(super) replication: Option<TcpListener>,
    pub(super) ops: Option<TcpListener>,
}

impl Listeners {
    /// Binds all ports. If a node that is alone cannot have its port for others, it goes on without: `cut_off` then gets the reason.
    pub(super) async fn bind(
        options: &NodeOptions,
        cut_off: &mut Option<String>,
    ) -> Result<Self, StartError> {
        let rpc = match bind(options.rpc_listen.filter(|_| cut_off.is_none()), "--rpc-listen").await
        {
            Err(problem) if options.is_alone() => {
                tracing::warn!(%problem, "no other node can join this one; it still serves requests");
                *cut_off = Some(problem.to_string());
                None
            }
            bound => bound?,
        };
        Ok(Self {
            api: bind(options.api_listen, api_flag(options)).await?,
            rpc,
            replication: bind(options.replication_listen, "--replication-listen").await?,
            admin: bind(options.admin_listen, "--admin-listen").await?,
            ops: bind(options.ops_listen, "--ops-listen").await?,
        })
    }

    pub(super) fn addresses(&self, options: &NodeOptions) -> Result<Addresses, StartError> {
        let of = |listener: &Option<TcpListener>, asked: Option<SocketAddr>, flag| {
            let (Some(listener), Some(address)) = (listener, asked) else {
                return Ok(None);
            };
            let address = listener.local_addr().map_err(|source| StartError::Listen {
                flag,
                address,
                source,
            })?;
            Ok::<_, StartError>(Some(address))
        };
        Ok(Addresses {
            api: of(&self.api, options.api_listen, api_flag(options))?,
            rpc: of(&self.rpc, options.rpc_listen, "--rpc-listen")?,
            admin: of(&self.admin, options.admin_listen, "--admin-listen")?,
            ops: of(&self.ops, options.ops_listen, "--ops-listen")?,
        })
    }
}

/// Returns the flag that sets the address of the DynamoDB API, which differs between `serve` and `dev`.
fn api_flag(options: &NodeOptions) -> &'static str {
    if options.admin_listen.is_some() { "--api-listen" } else { "--listen" }
}

async fn bind(
    address: Option<SocketAddr>,
    flag: &'static str,
) -> Result<Option<TcpListener>, StartError> {
    let Some(address) = address else {
        return Ok(None);
    };
    let listener = TcpListener::bind(address).await;
    listener.map(Some).map_err(|source| StartError::Listen { flag, address, source })
}
