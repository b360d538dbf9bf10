//! The permissions boundary that confines the roles and access keys of a guest (ADR 0077).
//!
//! A guest writes the policies of these identities itself. The operator does not read them: whatever they allow, the storage nodes
//! allow only what the boundary allows too.

use serde_json::json;

use super::{
    Entity, Kind,
    grants::{READ, WRITE, allow},
};
use crate::crd::{StorageClusterSpec, guest::Guest};

/// What a guest may do with its tables as a whole, once the storage nodes enforce its quotas.
const MANAGE: [&str; 10] = [
    "CreateTable",
    "UpdateTable",
    "DeleteTable",
    "ListTables",
    "ListStreams",
    "UpdateTimeToLive",
    "TagResource",
    "UntagResource",
    "DescribeContinuousBackups",
    "UpdateContinuousBackups",
];

/// Returns the managed policy that is the boundary of this guest.
pub(super) fn entity(guest: &Guest) -> Entity {
    Entity::of_guest_object(Kind::Policy, "boundary", &guest.namespace, "tables")
}

/// Returns its document: the actions of the highest grant on the tables with the guest's prefix, and [`MANAGE`] if it `manages` them.
///
/// Everything else is denied explicitly, because a resource policy that names the identity would bypass an implicit denial.
pub(super) fn document(guest: &Guest, cluster: &StorageClusterSpec, manages: bool) -> String {
    let StorageClusterSpec { region, account_id, .. } = cluster;
    let own = format!("arn:aws:dynamodb:{region}:{account_id}:table/{}*", guest.table_prefix);
    let deny = json!({"Effect": "Deny", "Action": "*", "NotResource": own});
    let manage: &[&str] = if manages { &MANAGE } else { &[] };
    let allow = allow(&[READ.as_slice(), &WRITE, manage].concat(), true, &[own].into());
    json!({"Version": "2012-10-17", "Statement": [allow, deny]}).to_string()
}
