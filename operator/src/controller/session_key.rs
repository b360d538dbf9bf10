//! The keys under which clusters with guests encrypt their session tokens (ADR 0077).
//!
//! An SDK keeps its session until it expires, whatever errors it gets. So a recovered cluster must accept the sessions of the lost one,
//! and needs its key. That key derives from a Secret in the operator's namespace, which outlives the namespace of the cluster.

use std::collections::BTreeMap;

use aws_lc_rs::hmac;
use k8s_openapi::{ByteString, api::core::v1::Secret};
use kube::api::ObjectMeta;

use super::{Context, ReconcileError};
use crate::{
    children::secrets::{KeyPair, member},
    names::{FIELD_MANAGER, MANAGED_BY, StorageNames},
};

/// The name of the Secret. The chart's Role names it too.
const SECRET: &str = "stator-session-key";
const MEMBER: &str = "key";

/// Returns the key of one cluster. It reveals nothing about those of other clusters.
pub(super) async fn of(names: &StorageNames, context: &Context) -> Result<String, ReconcileError> {
    let secrets = context.kubernetes.namespaced::<Secret>(&context.namespace);
    let live = match secrets.get_opt(SECRET).await? {
        Some(live) => live,
        None => context.kubernetes.create_secret_once(generate(context)).await?,
    };
    let broken = || ReconcileError::BrokenSecret { name: SECRET.to_owned(), member: MEMBER };
    let root = member(&live, MEMBER).filter(|text| !text.is_empty()).ok_or_else(broken)?;
    let root = hmac::Key::new(hmac::HMAC_SHA256, root.as_bytes());
    Ok(hex::encode(hmac::sign(&root, names.reference().as_bytes())))
}

fn generate(context: &Context) -> Secret {
    let random = KeyPair::generate(context.random.as_ref()).secret;
    let metadata = ObjectMeta {
        name: Some(SECRET.to_owned()),
        namespace: Some(context.namespace.clone()),
        labels: Some(BTreeMap::from([(MANAGED_BY.to_owned(), FIELD_MANAGER.to_owned())])),
        ..ObjectMeta::default()
    };
    let data = BTreeMap::from([(MEMBER.to_owned(), ByteString(random.into_bytes()))]);
    Secret { metadata, data: Some(data), ..Secret::default() }
}
