//! The production transport, over mutual TLS unless told otherwise.
//!
//! A node keeps a stream to each other node, and up to two gRPC connections. The first call makes a connection, and the first call
//! after a break makes a new one. Connecting is a separate step: when it fails, the call was surely not sent.

mod grpc;
mod watched;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use stator_kit::dns::Lookups;
use stator_kit::task::TaskOwner;
use stator_kit::task::boxed;
use stator_kit::tls::ReloadingClientConfig;
use tokio::time::Instant;
use tonic::metadata::AsciiMetadataValue;

use super::stream::{Caller, PAYLOAD_BYTES_MAX, Reply};
use super::{
    AddressBook, FETCH_PATH, NodeId, RpcError, Service, Socket, Transport, TransportError,
};

/// The longest time to resolve a name, connect and shake hands. That takes three round trips.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// Stands for a node whose id is not known. No node has it.
const UNKNOWN: NodeId = NodeId(0);

/// Calls other nodes. Clones share connections.
#[derive(Clone)]
pub struct RpcClient {
    inner: Arc<Inner>,
}

struct Inner {
    addresses: AddressBook,
    /// The cluster of `addresses`, as [`super::CLUSTER_HEADER`] has it.
    cluster: OnceLock<AsciiMetadataValue>,
    tls: Option<ReloadingClientConfig>,
    owner: TaskOwner,
    lookups: Lookups,
    /// By address and whether the connection is for Raft: two for each other node.
    slots: Mutex<BTreeMap<(String, bool), Arc<grpc::Slot>>>,
    /// By address.
    streams: Mutex<BTreeMap<String, Arc<StreamSlot>>>,
    /// The addresses whose problem with TLS was logged.
    tls_problems: Mutex<BTreeSet<String>>,
}

/// A connection, or none yet. Whoever makes it holds the lock meanwhile, so that callers share the attempt.
type StreamSlot = tokio::sync::RwLock<Option<Arc<Caller>>>;

impl RpcClient {
    /// A client that finds nodes in `addresses`. Without `tls` it speaks plain text, for loopback and tests only.
    #[must_use]
    pub fn new(
        addresses: AddressBook,
        tls: Option<ReloadingClientConfig>,
        owner: TaskOwner,
    ) -> Self {
        let (cluster, lookups, slots, streams, tls_problems) = Default::default();
        Self {
            inner: Arc::new(Inner {
                addresses,
                cluster,
                tls,
                owner,
                lookups,
                slots,
                streams,
                tls_problems,
            }),
        }
    }

    /// Calls a node by its address, for the time before its id is known. A node that has replaced another one answers only
    /// questions about bootstrap then.
    ///
    /// # Errors
    /// [`TransportError`], which names node 0.
    #[boxed]
    pub async fn call_address(
        &self,
        address: &str,
        service: Service,
        payload: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, TransportError> {
        self.inner.call(UNKNOWN, address, service, payload, deadline).await
    }
}

impl Transport for RpcClient {
    fn call(
        &self,
        to: NodeId,
        service: Service,
        payload: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let inner = self.inner.clone();
        Box::pin(async move {
            let Some(address) = inner.addresses.shared(to) else {
                return Err(not_sent(to, &"no address is known"));
            };
            inner.call(to, &address, service, payload, deadline).await
        })
    }

    fn is_refused_by(&self, node: NodeId) -> BoxFuture<'static, bool> {
        let (address, lookups) = (self.inner.addresses.get(node), self.inner.lookups.clone());
        Box::pin(async move {
            let Some(address) = address else { return false };
            let connected = lookups.connect(&address).await;
            connected.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
        })
    }
}

fn not_sent(to: NodeId, reason: &impl ToString) -> TransportError {
    TransportError::NotSent { to, reason: reason.to_string() }
}

fn lost(to: NodeId, reason: &impl ToString) -> TransportError {
    TransportError::Lost { to, reason: reason.to_string() }
}

async fn in_time<T>(
    to: NodeId,
    deadline: Instant,
    connecting: impl Future<Output = Result<T, TransportError>>,
) -> Result<T, TransportError> {
    let connected = tokio::time::timeout_at(deadline, connecting).await;
    connected.map_err(|_| not_sent(to, &"deadline exceeded while connecting"))?
}

impl Inner {
    async fn call(
        &self,
        to: NodeId,
        address: &str,
        service: Service,
        payload: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, TransportError> {
        if service != Service::Bootstrap
            && to != UNKNOWN
            && payload.len() <= PAYLOAD_BYTES_MAX
            && self.addresses.has_streams()
            && let Some(cluster) = self.addresses.cluster()
        {
            let caller = in_time(to, deadline, self.stream(to, address, cluster)).await?;
            if let Some(mut call) = caller.try_call(to, service, &payload) {
                return match tokio::time::timeout_at(deadline, call.reply()).await {
                    Ok(Ok(Reply::Answer(answer))) => Ok(answer),
                    Ok(Ok(Reply::Parked { ticket })) => {
                        let fetch = self.call_grpc(to, address, FETCH_PATH, ticket, deadline);
                        // The call has been executed, even if the fetch was not sent.
                        Box::pin(fetch).await.map_err(|error| lost(to, &error))
                    }
                    Ok(Err(RpcError::Refused(reason))) => Err(not_sent(to, &reason)),
                    Ok(Err(RpcError::Failed(reason))) => Err(lost(to, &reason)),
                    Err(_) => Err(lost(to, &"deadline")),
                };
            }
        }
        Box::pin(self.call_grpc(to, address, service.path(), payload, deadline)).await
    }

    async fn stream(
        &self,
        to: NodeId,
        address: &str,
        cluster: u128,
    ) -> Result<Arc<Caller>, TransportError> {
        let known = self.streams.lock().get(address).cloned();
        let slot = known.unwrap_or_else(|| {
            Arc::clone(self.streams.lock().entry(address.to_owned()).or_default())
        });
        let open = |slot: &Option<Arc<Caller>>| slot.clone().filter(|caller| !caller.is_closed());
        if let Some(caller) = open(&*slot.read().await) {
            return Ok(caller);
        }
        let mut slot = slot.write().await;
        if let Some(caller) = open(&slot) {
            return Ok(caller);
        }
        let socket = Box::pin(self.connect(to, address)).await?;
        let caller = Caller::start(socket, cluster, &self.owner).await;
        Ok(Arc::clone(slot.insert(caller.map_err(|error| not_sent(to, &error))?)))
    }

    async fn connect(&self, to: NodeId, address: &str) -> Result<Socket, TransportError> {
        let dialled = tokio::time::timeout(CONNECT_TIMEOUT, self.dial(to, address)).await;
        dialled.map_err(|_| not_sent(to, &"connecting timed out"))?
    }

    async fn dial(&self, to: NodeId, address: &str) -> Result<Socket, TransportError> {
        let stream = self.lookups.connect(address).await.map_err(|error| not_sent(to, &error))?;
        super::tune(&stream).map_err(|error| not_sent(to, &error))?;
        let Some(tls) = &self.tls else {
            return Ok(Box::new(stream));
        };
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let name = ServerName::try_from(host.to_owned()).map_err(|error| not_sent(to, &error))?;
        let stream = tls.connector().connect(name, stream).await;
        let stream = stream.map_err(|error| self.explain_tls_failure(to, address, &error))?;
        self.tls_problems.lock().remove(address);
        Ok(Box::new(stream))
    }

    /// Logs a problem with a certificate or the protocol once. A dropped connection does not count as one.
    fn explain_tls_failure(
        &self,
        to: NodeId,
        address: &str,
        error: &std::io::Error,
    ) -> TransportError {
        if !error.get_ref().is_some_and(|cause| cause.is::<rustls::Error>()) {
            return not_sent(to, error);
        }
        // The text about an expired certificate has the present time, so only the first problem is logged.
        let problem = format!("the TLS handshake fails with {address}: {error}");
        if self.tls_problems.lock().insert(address.to_owned()) {
            tracing::warn!(problem, "another node cannot be called; check the certificates");
        }
        TransportError::Tls { to, reason: problem }
    }
}

#[cfg(test)]
mod tests;
