//! Collects the grants of a cluster's guests, and gives their pods the cluster's settings.

use std::collections::BTreeMap;

use super::apply_failed;
use crate::{
    children::identity::guest_settings,
    controller::{Context, placement::unless_forbidden, tls},
    crd::StorageCluster,
    names::StorageNames,
    plan::{Health, access::wanted::Objects, guests::admitted},
};

/// Adds the Tables of all guests to `objects`. Returns why the settings cannot be written, by the namespace of the guest.
///
/// A guest's own quotas or policies can refuse that write. It must hold up neither revocations nor the other guests.
pub(super) async fn add(
    cluster: &StorageCluster,
    objects: &mut Objects,
    context: &Context,
) -> kube::Result<BTreeMap<String, Health>> {
    let reference = StorageNames::of(cluster).reference();
    let mut users = Vec::new();
    for guest in admitted(cluster) {
        // A namespace that the operator does not watch gets nothing.
        let tables = unless_forbidden(context.kubernetes.list(&guest.namespace, None).await)?;
        if objects.add_guest(guest, &reference, tables.unwrap_or_default()) {
            users.push(&guest.namespace);
        }
    }
    let mut unreached = BTreeMap::new();
    let authority = if users.is_empty() { None } else { tls::authority(cluster, context).await? };
    for namespace in users {
        let settings = guest_settings(cluster, namespace, authority.as_deref());
        if let Err(error) = context.kubernetes.converge(&settings).await {
            unreached.insert(namespace.clone(), apply_failed(error));
        }
    }
    Ok(unreached)
}
