//! All ports of the proxy, bound before anything is served.

use std::net::SocketAddr;

use stator_kit::tls::{MutualTls, ReloadingServerConfig, TlsFiles};
use tokio::net::TcpListener;

use super::{Options, StartError};

pub(super) struct Ports {
    pub(super) clients: TcpListener,
    pub(super) tls: Option<TlsPort>,
    pub(super) peers: Option<TcpListener>,
    pub(super) ops: TcpListener,
    pub(super) addresses: Addresses,
}

/// The port for clients under TLS.
pub(super) struct TlsPort {
    pub(super) listener: TcpListener,
    pub(super) config: ReloadingServerConfig,
}

/// Where the ports are: an option may have asked for any free one.
#[derive(Clone, Copy)]
pub(super) struct Addresses {
    pub(super) clients: SocketAddr,
    pub(super) tls: Option<SocketAddr>,
    pub(super) peers: Option<SocketAddr>,
    pub(super) ops: SocketAddr,
}

impl Ports {
    pub(super) async fn bind(options: &Options) -> Result<Self, StartError> {
        let (clients, clients_address) = bind(options.listen, "--listen").await?;
        let (tls, tls_address) = match &options.tls {
            Some(tls) => {
                let (listener, address) = bind(tls.listen, "--tls-listen").await?;
                let config = ReloadingServerConfig::load(
                    TlsFiles::in_directory(&tls.directory),
                    MutualTls::Off,
                    // Native clients name no protocol, and HTTP clients do without.
                    &[],
                )?;
                (Some(TlsPort { listener, config }), Some(address))
            }
            None => (None, None),
        };
        let (peers, peers_address) = match &options.cluster {
            Some(cluster) => {
                let (listener, address) = bind(cluster.listen, "--peer-listen").await?;
                (Some(listener), Some(address))
            }
            None => (None, None),
        };
        let (ops, ops_address) = bind(options.ops_listen, "--ops-listen").await?;
        let addresses = Addresses {
            clients: clients_address,
            tls: tls_address,
            peers: peers_address,
            ops: ops_address,
        };
        Ok(Self { clients, tls, peers, ops, addresses })
    }
}

async fn bind(
    address: SocketAddr,
    flag: &'static str,
) -> Result<(TcpListener, SocketAddr), StartError> {
    let failed = |source| StartError::Listen { flag, address, source };
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    Ok((listener, bound))
}
