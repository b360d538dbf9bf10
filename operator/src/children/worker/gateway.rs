//! Translates a `RestGateway` into the command `stator gateway`.

use serde_json::Value;

use super::{Duty, Workload, cluster_variables};
use crate::{
    crd::{StorageCluster, rest_gateway::RestGatewaySpec},
    names::WorkerNames,
};

/// The port of the routes, in the pods and in the Service.
pub(super) const PORT: u16 = 8090;

/// Returns the workload that serves the routes of `config` from `cluster`.
pub fn workload(spec: &RestGatewaySpec, config: &Value, cluster: &StorageCluster) -> Workload {
    let mut variables = cluster_variables(cluster);
    variables.push(("STATOR_GATEWAY_JSON", config.to_string()));
    Workload {
        duty: Duty::Gateway,
        replicas: spec.replicas,
        args: vec!["gateway".to_owned()],
        variables,
        secrets: Vec::new(),
        resources: spec.resources.clone(),
        scheduling: spec.scheduling.clone(),
    }
}

/// Returns the URL of the Service.
pub fn endpoint(names: &WorkerNames) -> String {
    format!("http://{}.{}.svc:{PORT}", names.deployment(), names.namespace)
}
