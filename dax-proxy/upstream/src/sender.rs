//! For whom a request to the upstream runs.

use std::sync::Arc;

use http::HeaderValue;
use stator_access::{Requester, Route};

use crate::SigningKey;

/// For whom a request runs. Every call to the upstream names one.
#[derive(Clone)]
pub enum Sender {
    /// A client of a cache node.
    Client(Requester),
    /// A program in a sidecar's pod. The sidecar signs with that program's key.
    Pod { key: Arc<SigningKey>, user_agent: Option<HeaderValue> },
    /// The cache, for its own needs.
    Itself,
}

impl Sender {
    /// For fetching whole items, after the sender's read was authorised.
    pub fn filling(&self) -> Self {
        match self {
            Self::Client(requester) if requester.route != Route::Component => {
                Self::Client(Requester { route: Route::Fill, ..requester.clone() })
            }
            other => other.clone(),
        }
    }

    pub fn has_issued_key(&self) -> bool {
        match self {
            Self::Client(requester) => !requester.identity.is_administrator(),
            Self::Pod { key, .. } => key.is_issued,
            Self::Itself => false,
        }
    }
}
