//! Collects the objects of a cluster's guests, and gives their pods the cluster's settings.

use std::collections::BTreeMap;

use futures::future::try_join_all;

use super::{
    apply_failed,
    discovery::{self, Listed},
    grants::Reports,
    problem,
};
use crate::{
    children::identity::guest_settings,
    controller::{
        Context, ReconcileError, guests, placement::unless_forbidden, report::report, tls,
    },
    crd::{Reason, StorageCluster, access::AccessStatus},
    names::StorageNames,
    plan::{
        Health,
        access::wanted::Objects,
        guests::{admitted, not_found},
    },
};

/// The kinds beside Tables with which a guest asks for identities.
const KINDS: [&str; 3] = ["roles", "accesskeys", "triggers"];

/// Adds the objects of all guests to `objects`. Returns why the settings cannot be written, by the namespace of the guest.
///
/// A guest's own quotas or policies can refuse that write. It must hold up neither revocations nor the other guests.
pub(super) async fn add(
    cluster: &StorageCluster,
    objects: &mut Objects,
    context: &Context,
) -> kube::Result<BTreeMap<String, Health>> {
    let reference = StorageNames::of(cluster).reference();
    let guests = Vec::from_iter(admitted(cluster));
    if guests.is_empty() {
        return Ok(BTreeMap::new());
    }
    let mut plurals = discovery::installed(context).await?;
    plurals.retain(|plural| KINDS.contains(&plural.as_str()));
    // Side by side, because every revocation waits for these lists.
    let lists = guests.iter().map(|guest| async {
        // A namespace that the operator does not watch gets nothing.
        unless_forbidden(discovery::list(&guest.namespace, false, &plurals, context).await)
    });
    let mut users = Vec::new();
    for (guest, listed) in guests.iter().zip(try_join_all(lists).await?) {
        let Listed { objects: own, triggers, .. } = listed.unwrap_or_default();
        if objects.add_guest(guest, &reference, own, &triggers) {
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

/// Tells the Roles and AccessKeys of `namespace` that name the cluster of another one, if that cluster does not admit them.
///
/// The reconcile of the host reports about the others.
pub(super) async fn report_strangers(
    namespace: &str,
    reference: &str,
    objects: &Objects,
    reports: &mut Reports,
    context: &Context,
) -> Result<(), ReconcileError> {
    reports.add_others(objects);
    if (objects.roles.is_empty() && objects.keys.is_empty())
        || guests::cluster(reference, namespace, context).await?.is_some()
    {
        return Ok(());
    }
    let health = problem(Reason::StorageClusterNotFound, not_found(reference));
    for role in &objects.roles {
        report(role, AccessStatus::default(), &health, context).await?;
    }
    for key in &objects.keys {
        report(key, AccessStatus::default(), &health, context).await?;
    }
    Ok(())
}
