//! Ways to Services and pods: directly if their names resolve, as for root on our kind clusters, and otherwise by port-forward.

use std::net::ToSocketAddrs;

use stator_launcher::free_port;
use stator_tests::port_forward::PortForward;

use super::kubectl::{NAMESPACE, kubectl};
use super::lifecycle::LIMIT;

/// An address of a Service or pod. It can be used until this is dropped.
pub(crate) struct Endpoint {
    /// `http://host:port`.
    pub(crate) url: String,
    _forward: Option<PortForward>,
}

/// Whether this process can reach what pods can reach, and may do so.
fn inside() -> bool {
    std::env::var_os("STATOR_PORT_FORWARD").is_none()
        && ("kubernetes.default.svc.cluster.local", 443).to_socket_addrs().is_ok()
}

pub(crate) fn service(name: &str, port: u16) -> Endpoint {
    if inside() {
        let url = format!("http://{name}.{NAMESPACE}.svc.cluster.local:{port}");
        return Endpoint { url, _forward: None };
    }
    forward(&format!("service/{name}"), port)
}

/// The endpoint of a storage pod. It stays the same when the pod is recreated.
pub(crate) fn storage_pod(name: &str, port: u16) -> Endpoint {
    if inside() {
        let cluster = name.split_once("-storage-").map_or("default", |(cluster, _)| cluster);
        let url = format!("http://{name}.{cluster}-storage.{NAMESPACE}.svc.cluster.local:{port}");
        return Endpoint { url, _forward: None };
    }
    forward(&format!("pod/{name}"), port)
}

/// A port of a pod that listens on loopback. The port here has the same number, because the pod tells it to native clients.
pub(crate) fn loopback(pod: &str, port: u16) -> Endpoint {
    forward_from(port, &format!("pod/{pod}"), port)
}

/// The object store of `s3.yaml`.
pub(crate) fn object_store() -> Endpoint {
    let port = free_port();
    let command = kubectl(&[
        "port-forward",
        "--namespace=stator-e2e-s3",
        "service/s3",
        &format!("{port}:9000"),
    ]);
    let forward = PortForward::start(command, LIMIT).unwrap();
    Endpoint { url: format!("http://127.0.0.1:{port}"), _forward: Some(forward) }
}

fn forward(object: &str, port: u16) -> Endpoint {
    forward_from(free_port(), object, port)
}

fn forward_from(local_port: u16, object: &str, port: u16) -> Endpoint {
    let command = kubectl(&["port-forward", object, &format!("{local_port}:{port}")]);
    let forward = PortForward::start(command, LIMIT).unwrap();
    Endpoint { url: format!("http://127.0.0.1:{local_port}"), _forward: Some(forward) }
}
