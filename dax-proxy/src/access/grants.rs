//! The reads that one snapshot has allowed. A new snapshot starts without any, so no change of a policy needs an invalidation.

use std::net::IpAddr;
use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use stator_access::{Identity, Requester};
use stator_dax_cache::TableId;
use stator_dax_codec::memo::Memo;
use stator_dax_codec::read::{ReadRequest, Target};
use stator_model::Operation;

/// What an allowed read says about later reads with the same [`Subject`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grant {
    /// All are allowed, because no condition depends on the request or the time.
    Always,
    /// Each must be decided.
    PerRequest,
}

/// Everything that a decision depends on, apart from the snapshot, the body of the request, the user agent and the time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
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
pub(super) struct Grants {
    subjects: Memo<Subject, (Grant, Identity), 8_192>,
    /// The pages that were allowed under [`Grant::PerRequest`]. A hit does not parse its key condition, so it cannot be decided anew.
    pages: Memo<(Subject, PageDigest), Identity, 32_768>,
}

/// SHA-256 of everything in a Query or Scan that a policy can test. Clients choose it, so a weaker hash would not do.
type PageDigest = [u8; 32];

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
        self.subjects.get(subject).map(|(grant, _)| grant)
    }

    /// `requester` is the one that `subject` was made of.
    pub(super) fn insert(&self, subject: Subject, requester: &Requester, grant: Grant) {
        self.subjects.insert(subject, (grant, requester.identity.clone()));
    }

    pub(super) fn has_page(&self, subject: Subject, request: &ReadRequest<'_>) -> bool {
        page_digest(request).is_some_and(|page| self.pages.contains(&(subject, page)))
    }

    /// Does nothing for a read of items.
    pub(super) fn insert_page(
        &self,
        subject: Subject,
        requester: &Requester,
        request: &ReadRequest<'_>,
    ) {
        if let Some(page) = page_digest(request) {
            self.pages.insert((subject, page), requester.identity.clone());
        }
    }
}

fn page_digest(request: &ReadRequest<'_>) -> Option<PageDigest> {
    let Target::Page(page) = &request.target else { return None };
    let mut hash = Context::new(&SHA256);
    hash.update(&[request.capacity as u8]);
    hash.update(page.identity.as_ref()?);
    hash.finish().as_ref().try_into().ok()
}
