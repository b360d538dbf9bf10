//! Who sends a request, and whether the caches may answer it (ADR 0020, ADR 0041).
//!
//! A cache only ever decides to *allow*. It passes every other request on as its caller, so the store refuses and audits it.
//! A node decides by the store's snapshot. A sidecar gets no policy: it asks a node for permits.

mod audit;
mod follower;
mod gate;
mod grants;
mod policies;
mod view;

use std::sync::Arc;

use http::HeaderValue;
use stator_access::{Requester, Route};

pub(crate) use self::audit::Auditor;
pub(crate) use self::follower::{SnapshotFollower, may_have_snapshot, wait_until_store_encrypts};
pub(crate) use self::gate::Gate;
pub(crate) use self::policies::{Policies, State};
pub(crate) use self::view::{Access, Decider, View};
use crate::upstream::SigningKey;

/// For whom a request runs. Every call to the upstream names one.
#[derive(Clone)]
pub(crate) enum Sender {
    /// A client of a cache node.
    Client(Requester),
    /// A program in a sidecar's pod. The sidecar signs with that program's key.
    Pod { key: Arc<SigningKey>, user_agent: Option<HeaderValue> },
    /// The cache, for its own needs.
    Itself,
}

impl Sender {
    /// For fetching whole items, after the sender's read was authorised.
    pub(crate) fn filling(&self) -> Self {
        match self {
            Self::Client(requester) if requester.route != Route::Component => {
                Self::Client(Requester { route: Route::Fill, ..requester.clone() })
            }
            other => other.clone(),
        }
    }

    pub(crate) fn has_issued_key(&self) -> bool {
        match self {
            Self::Client(requester) => !requester.identity.is_administrator(),
            Self::Pod { key, .. } => key.is_issued,
            Self::Itself => false,
        }
    }
}
