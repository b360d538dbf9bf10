//! Reads the objects that can give a pod a role.

use crate::{apply::Kubernetes, plan::access::pods::Grantors};

/// The Tables and Roles of a namespace.
///
/// # Errors
///
/// Those of the API server. It is no error when the CRD of `Role` is not installed.
pub async fn grantors(kubernetes: &Kubernetes, namespace: &str) -> kube::Result<Grantors> {
    let (tables, roles) =
        tokio::join!(kubernetes.list(namespace, None), kubernetes.list(namespace, None));
    let roles = match roles {
        Err(kube::Error::Api(status)) if status.code == 404 => Vec::new(),
        roles => roles?,
    };
    Ok(Grantors { tables: tables?, roles })
}
