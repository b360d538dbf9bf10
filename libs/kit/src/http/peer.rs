//! The client of the connection that the current task serves.

use std::net::IpAddr;

use tokio::net::TcpStream;

tokio::task_local! {
    // An extension of each request would cost three allocations.
    static PEER: Peer;
}

/// What policies and the audit log know of a connection.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Peer {
    /// Behind a proxy, that of the proxy.
    pub address: Option<IpAddr>,
    /// Whether TLS ends in this process.
    pub is_tls: bool,
}

impl Peer {
    /// An IPv4 client of a dual-stack listener gets its IPv4 address.
    #[must_use]
    pub fn of(stream: &TcpStream, is_tls: bool) -> Self {
        Self { address: stream.peer_addr().ok().map(|address| address.ip().to_canonical()), is_tls }
    }

    /// Outside of [`Self::scope`], the peer has no address and no TLS.
    #[must_use]
    pub fn current() -> Self {
        PEER.try_with(|peer| *peer).unwrap_or_default()
    }

    /// Makes this the [`Self::current`] peer while `connection` runs. A spawned task does not inherit it.
    pub fn scope<F: Future>(self, connection: F) -> impl Future<Output = F::Output> {
        PEER.scope(self, connection)
    }
}
