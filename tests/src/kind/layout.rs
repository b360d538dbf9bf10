//! The nodes of a cluster, as kind's configuration.

use std::path::Path;

use serde_json::{Value, json};

/// The workers of [`Layout::ThreeZones`], in the zones `zone-1` to `zone-3`.
pub const WORKERS: [&str; 3] = ["node-1", "node-2", "node-3"];
/// The node that runs the API server.
pub(super) const CONTROL_PLANE: &str = "control-plane";
/// A directory that all nodes share.
pub(super) const SHARED: &str = "/shared";

/// With leader election, these components would exit whenever a busy machine delays a renewal.
///
/// kind applies only the patch whose version is that of its own configuration: `v1beta4` from Kubernetes 1.36 on.
const CONTROL_PLANE_FLAGS: [&str; 2] = [
    "
apiVersion: kubeadm.k8s.io/v1beta3
kind: ClusterConfiguration
controllerManager: {extraArgs: {leader-elect: 'false'}}
scheduler: {extraArgs: {leader-elect: 'false'}}
",
    "
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
controllerManager: {extraArgs: [{name: leader-elect, value: 'false'}]}
scheduler: {extraArgs: [{name: leader-elect, value: 'false'}]}
",
];

/// Which nodes a cluster has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// One node, as after `kind create cluster`.
    OneNode,
    /// A control plane, and a worker in each of three zones.
    ThreeZones,
}

impl Layout {
    pub(super) fn workers(self) -> &'static [&'static str] {
        match self {
            Self::OneNode => &[],
            Self::ThreeZones => &WORKERS,
        }
    }

    /// Returns kind's configuration. `shared` is a directory as the container engine sees it.
    pub(super) fn config(self, shared: &Path) -> String {
        let mounts = json!([{"hostPath": shared, "containerPath": SHARED}]);
        let worker = |(name, zone): (&&str, u32)| {
            let registration =
                json!({"kind": "JoinConfiguration", "nodeRegistration": {"name": name}});
            json!({
                "role": "worker", "extraMounts": mounts, "kubeadmConfigPatches": [registration.to_string()],
                "labels": {"topology.kubernetes.io/zone": format!("zone-{zone}")},
            })
        };
        let control_plane = json!({"role": "control-plane", "extraMounts": mounts});
        let workers = self.workers().iter().zip(1..).map(worker);
        let nodes: Vec<Value> = std::iter::once(control_plane).chain(workers).collect();
        let config = json!({
            "apiVersion": "kind.x-k8s.io/v1alpha4", "kind": "Cluster",
            "kubeadmConfigPatches": CONTROL_PLANE_FLAGS, "nodes": nodes,
        });
        config.to_string()
    }
}
