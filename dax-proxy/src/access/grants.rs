//! The reads that one snapshot has allowed. A new snapshot starts without any, so no change of a policy needs an invalidation.

use std::net::IpAddr;
use std::sync::Arc;

use stator_access::{Identity, Requester};
use stator_dax_cache::TableId;
use stator_dax_codec::memo::Memo;
use stator_model::Operation;

/// What an allowed read says about later reads with the same [`Subject`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Grant {
    /// All are allowed, because no condition depends on the request or the time.
    Always,
    /// Each must be decided.
    PerRequest,
}

/// Everything that a decision depends on, apart from the snapshot, the body of the request, the user agent and the time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Subject {
    /// The address of the resolved key. Its entry keeps the key alive, so no other key can have this address.
    key: usize,
    address: Option<IpAddr>,
    is_tls: bool,
    route: u8,
    operation: Operation,
    /// The id that the upstream has confirmed for the table's name, since the snapshot arrived.
    table: TableId,
    /// The position among the table's indexes.
    index: Option<usize>,
}

/// An entry keeps a key alive, which takes a few KB for a session.
#[derive(Default)]
pub(super) struct Grants(Memo<Subject, (Grant, Identity), 8_192>);

impl Subject {
    /// Returns `None` for a requester without a key of its own. A delegated one is resolved anew for each request.
    pub(super) fn new(
        requester: &Requester,
        operation: Operation,
        table: TableId,
        index: Option<usize>,
    ) -> Option<Self> {
        let Requester { identity, peer, route, signer: None, .. } = requester else { return None };
        let key = match identity {
            Identity::Issued(key) => Arc::as_ptr(key).addr(),
            Identity::Administrator(principal) => Arc::as_ptr(principal).addr(),
            Identity::Unverified => return None,
        };
        let (address, is_tls, route) = (peer.address, peer.is_tls, *route as u8);
        Some(Self { key, address, is_tls, route, operation, table, index })
    }
}

impl Grants {
    pub(super) fn get(&self, subject: &Subject) -> Option<Grant> {
        self.0.get(subject).map(|(grant, _)| grant)
    }

    /// `requester` is the one that `subject` was made of.
    pub(super) fn insert(&self, subject: Subject, requester: &Requester, grant: Grant) {
        self.0.insert(subject, (grant, requester.identity.clone()));
    }
}
