//! Client and server over loopback, in plain text and under mutual TLS.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_kit::tls::issue::CertificateAuthority;
use stator_kit::tls::{ALPN_HTTP2, MutualTls, ReloadingServerConfig, TlsFiles};
use tokio::net::TcpListener;

use super::*;
use crate::{RpcHandler, serve};

#[derive(Clone, Copy, PartialEq)]
enum Wire {
    Grpc,
    Stream,
}

impl Wire {
    fn addresses(self, cluster: u128) -> AddressBook {
        let addresses = AddressBook::new();
        addresses.set_cluster(cluster);
        if self == Self::Stream {
            addresses.enable_streams();
        }
        addresses
    }
}

macro_rules! on_both_wires {
    ($($name:ident,)*) => {$(
        mod $name {
            #[tokio::test]
            async fn grpc() {
                super::$name(super::Wire::Grpc).await;
            }

            #[tokio::test]
            async fn stream() {
                super::$name(super::Wire::Stream).await;
            }
        }
    )*};
}

on_both_wires! {
    calls_reach_their_service_and_errors_tell_about_delivery,
    a_call_names_the_node_that_it_is_meant_for,
    a_call_for_another_cluster_is_refused,
    a_broken_connection_is_made_again,
    under_mutual_tls_a_caller_without_our_certificate_is_refused,
    a_handler_that_panics_is_seen_by_the_owner,
}

struct Echo;

/// The cluster of [`Echo`].
const CLUSTER: u128 = 7;

impl RpcHandler for Echo {
    fn cluster(&self) -> Option<u128> {
        Some(CLUSTER)
    }

    fn handle(
        &self,
        to: Option<NodeId>,
        service: Service,
        payload: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, RpcError>> {
        Box::pin(async move {
            match payload.as_ref() {
                b"refuse" => Err(RpcError::Refused("not now".to_owned())),
                b"fail" => Err(RpcError::Failed("half-way".to_owned())),
                b"hang" => std::future::pending().await,
                b"panic" => panic!("met by a handler"),
                b"to whom" => Ok(format!("{to:?}").into()),
                _ => Ok([format!("{service:?} ").as_bytes(), &payload].concat().into()),
            }
        })
    }
}

async fn start(tls: Option<ReloadingServerConfig>, owner: &TaskOwner) -> String {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    serve(listener, tls, Arc::new(Echo), stator_kit::memory::Budget::default(), owner);
    address
}

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(5)
}

async fn calls_reach_their_service_and_errors_tell_about_delivery(wire: Wire) {
    let owner = TaskOwner::new("test");
    let addresses = wire.addresses(CLUSTER);
    addresses.set(NodeId(1), start(None, &owner).await);
    let client = RpcClient::new(addresses, None, owner.clone());
    for service in [Service::Raft, Service::Data, Service::Bootstrap] {
        let answer = client.call(NodeId(1), service, "ping".into(), soon()).await.unwrap();
        assert_eq!(answer, format!("{service:?} ping"));
    }
    assert_eq!(client.inner.streams.lock().len(), usize::from(wire == Wire::Stream));
    let large = Bytes::from(vec![7; 20 << 20]);
    let answer = client.call(NodeId(1), Service::Data, large.clone(), soon()).await.unwrap();
    assert_eq!(answer.len(), large.len() + 5);

    let call = |payload: &'static str, deadline| {
        client.call(NodeId(1), Service::Data, payload.into(), deadline)
    };
    assert!(matches!(call("refuse", soon()).await, Err(TransportError::NotSent { .. })));
    assert!(matches!(call("fail", soon()).await, Err(TransportError::Lost { .. })));
    let deadline = Instant::now() + Duration::from_millis(100);
    assert!(matches!(call("hang", deadline).await, Err(TransportError::Lost { .. })));
    let unknown = client.call(NodeId(2), Service::Data, "ping".into(), soon()).await;
    assert!(matches!(unknown, Err(TransportError::NotSent { .. })));
}

#[tokio::test]
async fn only_a_closed_port_counts_as_a_refusal() {
    let (owner, addresses) = (TaskOwner::new("test"), AddressBook::new());
    // Bound, so that no other test gets the port, and not listening.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    addresses.set(NodeId(1), closed.local_addr().unwrap().to_string());
    addresses.set(NodeId(2), start(None, &owner).await);
    addresses.set(NodeId(3), "no port".to_owned());
    let client = RpcClient::new(addresses, None, owner.clone());
    for (node, is_refused) in [(1, true), (2, false), (3, false), (4, false)] {
        assert_eq!(client.is_refused_by(NodeId(node)).await, is_refused, "node {node}");
    }
}

/// Two nodes can have had one address: the first lost its volume, and the second has replaced it.
async fn a_call_names_the_node_that_it_is_meant_for(wire: Wire) {
    let owner = TaskOwner::new("test");
    let addresses = wire.addresses(CLUSTER);
    let address = start(None, &owner).await;
    addresses.set(NodeId(1), address.clone());
    addresses.set(NodeId(4), address.clone());
    let client = RpcClient::new(addresses, None, owner.clone());
    for node in [NodeId(1), NodeId(4)] {
        let named = client.call(node, Service::Raft, "to whom".into(), soon()).await.unwrap();
        assert_eq!(named, format!("{:?}", Some(node)));
    }
    let named = client.call_address(&address, Service::Data, "to whom".into(), soon()).await;
    assert_eq!(named.unwrap(), "None");
}

/// The first nodes of two clusters have the same id, and one may get the address that the other had.
async fn a_call_for_another_cluster_is_refused(wire: Wire) {
    let owner = TaskOwner::new("test");
    let address = start(None, &owner).await;
    let called_from = async |cluster, service| {
        let addresses = wire.addresses(cluster);
        addresses.set(NodeId(1), address.clone());
        let client = RpcClient::new(addresses, None, owner.clone());
        client.call(NodeId(1), service, "ping".into(), soon()).await
    };
    assert!(called_from(CLUSTER, Service::Raft).await.is_ok());
    for service in [Service::Raft, Service::Data] {
        let refused = called_from(CLUSTER + 1, service).await;
        assert!(matches!(refused, Err(TransportError::NotSent { .. })), "{refused:?}");
    }
    assert!(called_from(CLUSTER + 1, Service::Bootstrap).await.is_ok());
}

async fn a_broken_connection_is_made_again(wire: Wire) {
    let first = TaskOwner::new("first");
    let address = start(None, &first).await;
    let owner = TaskOwner::new("test");
    let addresses = wire.addresses(CLUSTER);
    addresses.set(NodeId(1), address.clone());
    let client = RpcClient::new(addresses, None, owner.clone());
    client.call(NodeId(1), Service::Data, "ping".into(), soon()).await.unwrap();
    first.shutdown(Duration::from_secs(1)).await;
    let call = || client.call(NodeId(1), Service::Data, "ping".into(), soon());
    assert!(call().await.is_err());
    let listener = TcpListener::bind(&address).await.unwrap();
    serve(listener, None, Arc::new(Echo), stator_kit::memory::Budget::default(), &owner);
    // The first call may still meet the old connection; then a new one is made.
    let deadline = soon();
    while call().await.is_err() {
        assert!(Instant::now() < deadline, "no new connection");
    }
}

fn write_certificates(directory: &Path, authority: &CertificateAuthority) {
    let names = vec!["localhost".to_owned()];
    let now = SystemWallClock.now();
    let addresses = [IpAddr::V4(Ipv4Addr::LOCALHOST)];
    let issued = authority.issue_server_client("node", &names, &addresses, now);
    let (certificate, key) = issued.unwrap();
    std::fs::write(directory.join("ca.crt"), authority.certificate_pem()).unwrap();
    std::fs::write(directory.join("tls.crt"), &certificate).unwrap();
    std::fs::write(directory.join("tls.key"), key.expose()).unwrap();
}

async fn under_mutual_tls_a_caller_without_our_certificate_is_refused(wire: Wire) {
    let owner = TaskOwner::new("test");
    let now = SystemWallClock.now();
    let ours = CertificateAuthority::new("ours", now).unwrap();
    let theirs = CertificateAuthority::new("theirs", now).unwrap();
    let (our_files, their_files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    write_certificates(our_files.path(), &ours);
    write_certificates(their_files.path(), &theirs);
    // The stranger trusts us, but we do not trust the stranger.
    std::fs::write(their_files.path().join("ca.crt"), ours.certificate_pem()).unwrap();

    let files = TlsFiles::in_directory(our_files.path());
    let server = ReloadingServerConfig::load(files, MutualTls::Required, &[ALPN_HTTP2]).unwrap();
    let address = start(Some(server), &owner).await;
    let addresses = wire.addresses(CLUSTER);
    addresses.set(NodeId(1), address);
    let client = |files: &Path| {
        let files = TlsFiles::in_directory(files);
        let tls = ReloadingClientConfig::load(files, MutualTls::Required, &[ALPN_HTTP2]).unwrap();
        RpcClient::new(addresses.clone(), Some(tls), owner.clone())
    };
    let known = client(our_files.path());
    let answer = known.call(NodeId(1), Service::Raft, "ping".into(), soon()).await.unwrap();
    assert_eq!(answer, "Raft ping");
    let stranger = client(their_files.path());
    assert!(stranger.call(NodeId(1), Service::Raft, "ping".into(), soon()).await.is_err());
    let plain = RpcClient::new(addresses.clone(), None, owner.clone());
    assert!(plain.call(NodeId(1), Service::Raft, "ping".into(), soon()).await.is_err());
}

/// Invariant 8: each call is a task of its own, and its panic must not stay there.
async fn a_handler_that_panics_is_seen_by_the_owner(wire: Wire) {
    let owner = TaskOwner::new("test");
    let addresses = wire.addresses(CLUSTER);
    addresses.set(NodeId(1), start(None, &owner).await);
    let client = RpcClient::new(addresses, None, TaskOwner::new("caller"));
    client
        .call(NodeId(1), Service::Data, "panic".into(), Instant::now() + Duration::from_secs(1))
        .await
        .unwrap_err();
    let failure = tokio::time::timeout(Duration::from_secs(5), owner.failed()).await.unwrap();
    assert_eq!((failure.task, &*failure.message), ("rpc call", "met by a handler"));
}
